//! The events that other tasks report to the machine of the membership, and what remains of them.

/// What this process has learned of its place in the quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct QuorumSigns {
    /// The first node that was seen with a log of this cluster.
    pub(crate) log_holder: Option<u64>,
    /// The number of the initial voters; 0 if this node is not among them.
    pub(crate) initial_voter_count: usize,
    /// It has started without a log, and has found its own in another directory (`format/nearby.rs`).
    pub(crate) has_nearby_log: bool,
    /// While it was empty, another node has remembered a vote or an entry of its directory id.
    pub(crate) has_reused_directory_id: bool,
    /// Another node has refused its directory id, because `yakt recover` has excluded that.
    pub(crate) is_excluded: bool,
    /// It has replaced its directory id. The two signs above are about the old one, also if they come later.
    pub(crate) has_new_directory_id: bool,
    /// A leader has sent entries for this node id, but for another directory.
    pub(crate) is_called_as_member: bool,
    /// It has led, or a leader has sent it entries while it was a voter.
    pub(crate) has_been_voter: bool,
    /// All its listeners accept connections.
    pub(crate) is_listening: bool,
    pub(crate) leader: Option<u64>,
}

/// An event that changes the [`QuorumSigns`]. The field that it sets describes it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MemberEvent {
    Started { initial_voter_count: usize, has_nearby_log: bool },
    Listening,
    LogSeenAt(u64),
    DirectoryIdReused,
    DirectoryExcluded,
    DirectoryIdRenewed,
    CalledAsMember,
    ServedAsVoter,
    Leader(Option<u64>),
}

impl QuorumSigns {
    /// Applies an event. Only the leader can be forgotten; all other signs last for the process.
    pub(crate) fn apply(&mut self, event: MemberEvent) {
        match event {
            MemberEvent::Started { initial_voter_count, has_nearby_log } => {
                self.initial_voter_count = initial_voter_count;
                self.has_nearby_log = has_nearby_log;
            }
            MemberEvent::Listening => self.is_listening = true,
            MemberEvent::LogSeenAt(node) => self.log_holder = self.log_holder.or(Some(node)),
            MemberEvent::DirectoryIdReused => self.has_reused_directory_id = true,
            MemberEvent::DirectoryExcluded => self.is_excluded = true,
            MemberEvent::DirectoryIdRenewed => self.has_new_directory_id = true,
            MemberEvent::CalledAsMember => self.is_called_as_member = true,
            MemberEvent::ServedAsVoter => self.has_been_voter = true,
            MemberEvent::Leader(leader) => self.leader = leader,
        }
    }

    /// Whether this node must neither vote nor take entries before it has replaced its directory id. An excluded directory
    /// with a log is the one that was excluded, and keeps its id.
    pub(crate) fn needs_new_directory_id(&self, has_log: bool) -> bool {
        !self.has_new_directory_id && (self.has_reused_directory_id || self.is_excluded && !has_log)
    }
}

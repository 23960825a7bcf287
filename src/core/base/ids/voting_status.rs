//! Whether a node votes in one membership. A voter is a node id together with a directory id.

use super::{BrokerId, Uuid, Voter};

/// How one membership lists a node with a given directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VotingStatus {
    /// The membership does not have its node id.
    #[default]
    Absent,
    /// Its node id belongs to another directory, usually one that the node has lost.
    OtherDirectory,
    /// The leader sends it the log, and has not given it a vote yet.
    Learner,
    /// It was absent when the quorum was created, so the membership has no directory id for it.
    /// It votes, but the loss of its disk would not be noticed until a leader adds that id.
    UnconfirmedVoter,
    /// It votes, and the membership has its directory id.
    Voter,
}

impl VotingStatus {
    /// `listed_directory` is what the membership has for the node id, and `directory` what the
    /// node has itself.
    pub fn of(listed_directory: Option<Uuid>, has_vote: bool, directory: Uuid) -> Self {
        match listed_directory {
            None => Self::Absent,
            Some(listed) if listed != directory && !listed.is_nil() => Self::OtherDirectory,
            Some(_) if !has_vote => Self::Learner,
            Some(listed) if listed == directory => Self::Voter,
            Some(_) => Self::UnconfirmedVoter,
        }
    }

    /// The status in a published set of voters, which has no learners.
    pub fn among(voters: &[Voter], node: BrokerId, directory: Uuid) -> Self {
        let entry = voters.iter().find(|voter| voter.id == node);
        Self::of(entry.map(|voter| voter.directory_id), true, directory)
    }

    /// Whether the node counts for a majority.
    pub fn votes(self) -> bool {
        matches!(self, Self::UnconfirmedVoter | Self::Voter)
    }

    /// Whether a leader sends the log to the node.
    pub fn is_member(self) -> bool {
        self == Self::Learner || self.votes()
    }
}

#[cfg(test)]
mod tests {
    use super::VotingStatus::*;
    use super::*;

    #[test]
    fn node_votes_only_with_the_listed_directory_or_while_none_is_listed() {
        let [unknown, own, lost] = [0, 1, 2].map(Uuid::from_u128);
        for (listed, has_vote, expected) in [
            (None, false, (Absent, false, false)),
            (Some(lost), true, (OtherDirectory, false, false)),
            (Some(lost), false, (OtherDirectory, false, false)),
            (Some(own), false, (Learner, true, false)),
            (Some(unknown), false, (Learner, true, false)),
            (Some(unknown), true, (UnconfirmedVoter, true, true)),
            (Some(own), true, (Voter, true, true)),
        ] {
            let status = VotingStatus::of(listed, has_vote, own);
            assert_eq!((status, status.is_member(), status.votes()), expected);
        }
    }
}

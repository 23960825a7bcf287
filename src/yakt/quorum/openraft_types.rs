//! The types that openraft uses for YAKt: ids, entries, members, and the response to a proposal.

use std::fmt;

use bytes::Bytes;
use openraft::OptionalSend;
use openraft::raft::responder::Responder;
use openraft::type_config::alias;
use openraft::vote::leader_id_std;

use yakt_core::base::ids::{BrokerId, Endpoint, Epoch, Uuid, Voter, VotingStatus};

/// The type parameters of openraft. There is one leader per term, so that a term can be Kafka's leader epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeConfig {}

impl openraft::RaftTypeConfig for TypeConfig {
    type D = BatchEntry;
    type R = ApplyResult;
    type NodeId = u64;
    type Node = Member;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = openraft::impls::Vote<LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, Member>;
    type Payload = openraft::EntryPayload<BatchEntry, Membership>;
    type Entry = openraft::Entry<leader_id_std::CommittedLeaderId<u64>, Self::Payload>;
    #[cfg(not(test))]
    type AsyncRuntime = openraft::TokioRuntime;
    #[cfg(test)]
    type AsyncRuntime = crate::system::environment::RaftRuntime;
    type Responder<T>
        = WriteResponder<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>;

pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = alias::VoteOf<TypeConfig>;
pub(crate) type LogEntry = alias::EntryOf<TypeConfig>;
pub(crate) type EntryPayload = alias::EntryPayloadOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type CommittedLeaderId = alias::CommittedLeaderIdOf<TypeConfig>;

/// The term of a log id.
pub(crate) fn log_term(id: &LogId) -> u64 {
    **id.committed_leader_id()
}

/// A log id from its two numbers.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

/// A term as Kafka's leader epoch. Terms that do not fit are refused when they arrive
/// (`peers/identity_check.rs`), so this never fails for a term that raft accepted.
pub(crate) fn term_to_epoch(term: u64) -> Epoch {
    Epoch::try_from(term).unwrap_or(Epoch::MAX)
}

/// A node id as openraft counts it. Kafka's ids are never negative.
pub(crate) fn raft_node_id(id: BrokerId) -> u64 {
    u64::try_from(id.0).unwrap_or(u64::MAX)
}

/// A raft node id as Kafka's.
pub(crate) fn kafka_node_id(id: u64) -> BrokerId {
    BrokerId(i32::try_from(id).unwrap_or(-1))
}

/// The payload of a normal entry: a batch and its accompanying data. Rarely used parts stay encoded, so that
/// a clone costs three reference counts.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct BatchEntry {
    /// The format of the other fields ([`super::encoding::log_format_version`]).
    pub format: u8,
    /// The run in which the leader decided the batch: a time without interruption in which it used one
    /// `ahead`.
    pub run: u32,
    /// The origins of the records ([`super::encoding::raft_values::encode_origins`]).
    pub origins: Bytes,
    /// Brokers that became sessionless ([`super::encoding::raft_values::decode_sessionless_brokers`]).
    pub sessionless: Bytes,
    /// The Kafka record batch, byte for byte as brokers get it.
    pub batch: Bytes,
}

impl BatchEntry {
    /// The approximate size of an entry with this payload in bytes.
    pub(crate) fn size_hint(&self) -> usize {
        24 + self.origins.len() + self.sessionless.len() + self.batch.len()
    }
}

impl fmt::Debug for BatchEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Change(run {}, {} bytes)", self.run, self.batch.len())
    }
}

impl fmt::Display for BatchEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApplyResult {
    /// It was applied.
    Done,
    /// The fence found that the batch was decided on another state, so it was skipped.
    Void,
}

impl fmt::Display for ApplyResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A member of the quorum: its directory id and its endpoints.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Member {
    /// `directory.id`; zero until it is known.
    pub directory_id: Uuid,
    /// Its controller listeners, the default one first.
    pub endpoints: Vec<Endpoint>,
}

impl Member {
    /// A node of unknown identity at this address.
    pub(crate) fn from_address(host: &str, port: u16) -> Self {
        let endpoint = Endpoint { name: String::new(), host: host.to_owned(), port };
        Self { endpoints: vec![endpoint], ..Self::default() }
    }

    /// Whether its metadata directory has this id, as far as is known.
    pub(crate) fn matches_directory(&self, directory_id: Uuid) -> bool {
        VotingStatus::of(Some(self.directory_id), true, directory_id).is_member()
    }

    /// The member as the other modules see it.
    pub(crate) fn to_voter(&self, id: u64) -> Voter {
        Voter {
            id: kafka_node_id(id),
            directory_id: self.directory_id,
            endpoints: self.endpoints.clone(),
        }
    }
}

impl From<&Voter> for Member {
    fn from(voter: &Voter) -> Self {
        Self { directory_id: voter.directory_id, endpoints: voter.endpoints.clone() }
    }
}

/// The voters of a membership; `None` during a change of the voters.
pub(crate) fn uniform_voters(membership: &Membership) -> Option<Vec<Voter>> {
    if membership.get_joint_config().len() != 1 {
        return None;
    }
    let ids = membership.voter_ids();
    Some(ids.filter_map(|id| Some(membership.get_node(&id)?.to_voter(id))).collect())
}

/// Reports the end of one write. Called exactly once: with the result, or with `None` if openraft dropped the
/// write because it stopped.
pub(crate) struct WriteResponder<T>(Option<Box<dyn FnOnce(Option<T>) + Send>>);

impl<T> WriteResponder<T> {
    /// A responder that calls this function.
    pub(crate) fn new(report: impl FnOnce(Option<T>) + Send + 'static) -> Self {
        Self(Some(Box::new(report)))
    }
}

impl<T: OptionalSend + 'static> Responder<TypeConfig, T> for WriteResponder<T> {
    fn on_complete(mut self, result: T) {
        if let Some(report) = self.0.take() {
            report(Some(result));
        }
    }
}

impl<T> Drop for WriteResponder<T> {
    fn drop(&mut self) {
        if let Some(report) = self.0.take() {
            report(None);
        }
    }
}

//! Types that every module uses: ids, offsets, epochs, and the state of the quorum as plain data.
//!
//! They have Kafka's widths (`int32` node ids and leader epochs, `int64` offsets and broker epochs), so
//! requests and records need no conversion.

pub(crate) mod address_range;
pub mod close_reason;
pub mod header;
pub mod varint;
mod voting_status;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

pub use kafka_protocol::messages::ApiKey;

/// The id of a broker or a controller. Both share one range of ids, so a broker cannot have a voter's id. The
/// type is kafka-protocol's, so requests and records need no conversion.
pub use kafka_protocol::messages::BrokerId;
pub use uuid::Uuid;
pub use voting_status::VotingStatus;

/// A topic's id. Kafka writes it as URL-safe base64 without padding: see [`base64()`].
pub type TopicId = Uuid;
/// A partition's number within its topic.
pub type PartitionIndex = i32;
/// A partition: the id of its topic, and its index.
pub type PartitionKey = (TopicId, PartitionIndex);
/// A position in the metadata log: without gaps over all committed records, and the same on every node.
pub type Offset = i64;
/// A leader epoch: Raft's term; for partitions, the number of their leader changes.
pub type Epoch = i32;
/// A migrated or recovered quorum skips this many epochs, so that brokers ignore old controllers that start
/// again by accident. Old controllers may also have used epochs that are in no copy of the log.
pub const SKIPPED_EPOCHS: Epoch = 1_000;
/// A broker's epoch: the base offset of the batch that registered it.
pub type BrokerEpoch = i64;
/// Wall-clock time in milliseconds since 1970, as records carry it.
pub type Millis = i64;

/// The client id in requests of YAKt's own commands.
pub const COMMAND_CLIENT_ID: &str = "yakt";
/// The tagged field of DescribeCluster with which commands request a node's `yakt.http.listeners`. Kafka's own tags are
/// small numbers.
pub const HTTP_LISTENERS_TAG: i32 = 20_101;
/// The topic that holds the metadata log.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// Its id (`AAAAAAAAAAAAAAAAAAAAAQ`).
pub const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);
/// The highest partition index: the partition count, which is one more, must fit Kafka's `int32`.
pub(crate) const PARTITION_INDEX_MAX: PartitionIndex = i32::MAX - 1;
/// "No broker": a leaderless partition, an unknown leader.
pub const NO_BROKER: BrokerId = BrokerId(-1);

/// Directory ids with a special meaning (`DirectoryId`, 4.3.1); the first hundred are reserved.
pub mod directory {
    use super::Uuid;

    /// The replica was assigned by a version without directory ids.
    pub const MIGRATING: Uuid = Uuid::from_u128(0);
    /// The broker has not reported yet which directory it chose.
    pub const UNASSIGNED: Uuid = Uuid::from_u128(1);
    /// The directory failed.
    pub const LOST: Uuid = Uuid::from_u128(2);
    /// YAKt's mark for a replica whose directory has changed while it was in the ELR, or its partition had no leader. To Kafka
    /// it is a directory that is not online. It is read through `image/partition_marks.rs`.
    pub const REPLACED: Uuid = Uuid::from_bytes(*b"yakt-replaced-id");

    /// Whether Kafka reserves this id.
    pub fn is_reserved(id: Uuid) -> bool {
        id.as_u128() < 100
    }
}

/// Secret bytes: a salt or a key. Logs and `Debug` never show them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(pub Vec<u8>);

impl From<Vec<u8>> for Secret {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// When something changed last: the offset of the record, and the log time of its batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// Offset of the record that made the change.
    pub offset: Offset,
    /// Log time of its batch, in milliseconds since 1970; never decreases along the log.
    pub time: Millis,
}

/// Ids as a list for display: `1, 2, 3`.
pub fn listed(ids: impl IntoIterator<Item = BrokerId>) -> String {
    ids.into_iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ")
}

/// Longest string that Kafka's generated classes write or read, in bytes. It is the limit of the non-compact
/// encoding, and applies to compact strings as well.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Most listeners of one node.
pub const ENDPOINTS_MAX: usize = 16;

/// The security protocols of a listener, in the order of Kafka's numbers (`SecurityProtocol`, 4.3.1).
pub const SECURITY_PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// The name of the security protocol with this number, if there is one.
pub fn security_protocol(number: i16) -> Option<&'static str> {
    SECURITY_PROTOCOLS.get(usize::try_from(number).ok()?).copied()
}

/// One listener of a node, with the address that other machines use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Listener name, upper case, for example `CONTROLLER`.
    pub name: String,
    /// Host name or address, without brackets.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

impl Endpoint {
    /// Whether the host means all interfaces, which is not an address that clients can use.
    pub fn is_wildcard(&self) -> bool {
        let is_unspecified = |address: IpAddr| address.is_unspecified();
        self.host.is_empty() || self.host.parse().is_ok_and(is_unspecified)
    }

    /// Whether it can only be reached from its own machine.
    pub fn is_loopback(&self) -> bool {
        is_loopback(&self.host)
    }
}

/// Whether a host always means the local machine.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

/// A voter of the quorum. It is identified by both ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// `node.id`.
    pub id: BrokerId,
    /// `directory.id` of its metadata directory; zero while unknown.
    pub directory_id: Uuid,
    /// Its controller listeners, the default one first.
    pub endpoints: Vec<Endpoint>,
}

/// The progress of a voter or an observer, as the current leader knows it. Unknown times and end offsets are
/// -1. The leader's own row has the time at which the rows were gathered (`LeaderState.describeReplicaState`,
/// 4.3.1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    /// Its node id.
    pub id: BrokerId,
    /// Its metadata directory; zero if it did not send one.
    pub directory_id: Uuid,
    /// The end of its log.
    pub end_offset: Offset,
    /// Time of its last fetch or, for a voter, its last acknowledgement.
    pub last_fetch_ms: Millis,
    /// The last time at which it had the leader's whole log.
    pub last_caught_up_ms: Millis,
}

/// A broker whose metadata log has records that were never committed in this quorum. This happens if the
/// controllers lost their disks or were restored from an older copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DivergedBroker {
    /// Which broker.
    pub broker: BrokerId,
    /// Its metadata directory; zero if it did not send one.
    pub directory_id: Uuid,
    /// The end of its log.
    pub end_offset: Offset,
    /// The epoch of the last record in its log.
    pub last_epoch: Epoch,
    /// The offset at which its log diverges from this quorum's, at the latest.
    pub divergence_offset: Offset,
}

impl Voter {
    /// Whether this replica is that voter: both ids must match; while the voter's directory id is unknown,
    /// only the node id.
    pub fn is_replica(&self, replica: &ReplicaState) -> bool {
        VotingStatus::among(std::slice::from_ref(self), replica.id, replica.directory_id).votes()
    }
}

/// The quorum as this node sees it now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumView {
    /// This node's id.
    pub node_id: i32,
    /// The newest leader epoch (Raft term) that this node knows.
    pub epoch: Epoch,
    /// The leader in that epoch, if known.
    pub leader: Option<BrokerId>,
    /// This node leads and has applied the first entry of its own term. Only then may it answer brokers (the
    /// leader barrier).
    pub active: bool,
    /// The committed voter set; never a joint one.
    pub voters: Arc<Vec<Voter>>,
    /// Voters and observers with their positions; empty on a node that is not the leader.
    pub replicas: Arc<Vec<ReplicaState>>,
}

impl QuorumView {
    /// Whether this is the view of a process that follows Apache's controllers, as `yakt observe`
    /// does. It is no member of their quorum, and has no node id.
    pub fn observes_apache(&self) -> bool {
        self.node_id < 0
    }

    /// Whether this node is the leader of the newest epoch it knows. It may not have passed the leader
    /// barrier yet (`active`), and another leader may have been elected without its knowledge.
    pub fn leads(&self) -> bool {
        self.leader.is_some_and(|leader| leader == self.node_id)
    }

    /// Whether a voter has the id of this node, with any directory. A node without that may never
    /// learn who the current leader is.
    pub fn votes(&self) -> bool {
        self.is_voter(BrokerId(self.node_id))
    }

    /// The leader as a voter, with its endpoints, if both are known.
    pub fn leader_voter(&self) -> Option<&Voter> {
        let leader = self.leader?;
        self.voters.iter().find(|voter| voter.id == leader && !voter.endpoints.is_empty())
    }

    /// Whether this replica is a voter; the same node id with another directory id is not enough.
    pub fn has_vote(&self, replica: &ReplicaState) -> bool {
        self.voters.iter().any(|voter| voter.is_replica(replica))
    }

    /// Whether this id belongs to a voter; brokers must not use it.
    pub fn is_voter(&self, id: BrokerId) -> bool {
        self.voters.iter().any(|voter| voter.id == id)
    }
}

/// The type of a configuration resource (`ConfigResource.Type`, numbered as in records).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigKind {
    /// A topic, by name.
    Topic = 2,
    /// A broker by its id as decimal text; the empty name is the cluster-wide default.
    Broker = 4,
    /// A client-metrics subscription.
    ClientMetrics = 16,
    /// A consumer, share or streams group.
    Group = 32,
}

impl ConfigKind {
    /// The type with this number, if configurations of it are stored (those of loggers are not).
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            2 => Some(Self::Topic),
            4 => Some(Self::Broker),
            16 => Some(Self::ClientMetrics),
            32 => Some(Self::Group),
            _ => None,
        }
    }
}

/// A configuration resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    /// Its type.
    pub kind: ConfigKind,
    /// Its name; empty for the cluster-wide broker default.
    pub name: String,
}

impl ConfigResource {
    /// The configuration of a topic.
    pub fn topic(name: impl Into<String>) -> Self {
        Self { kind: ConfigKind::Topic, name: name.into() }
    }
    /// The configuration of one broker.
    pub fn broker(id: BrokerId) -> Self {
        Self { kind: ConfigKind::Broker, name: id.0.to_string() }
    }
    /// The default for all brokers.
    pub fn cluster() -> Self {
        Self { kind: ConfigKind::Broker, name: String::new() }
    }
}

/// Shows a uuid as Kafka does: 22 characters of URL-safe base64.
pub fn base64(id: Uuid) -> impl fmt::Display {
    struct Base64Uuid(Uuid);
    impl fmt::Display for Base64Uuid {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            const DIGITS: &[u8; 64] =
                b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
            let bits = self.0.as_u128();
            // 21 digits of six bits; the last digit has two bits and four zeros as padding.
            let digits: [u8; 22] = std::array::from_fn(|index| {
                let sextet = if index < 21 { bits >> (122 - 6 * index) } else { bits << 4 };
                DIGITS[(sextet & 0x3f) as usize]
            });
            f.write_str(str::from_utf8(&digits).map_err(|_| fmt::Error)?)
        }
    }
    Base64Uuid(id)
}

/// Reads a uuid from Kafka's base64 form. `None` if it is not one.
pub fn parse_base64(text: &str) -> Option<Uuid> {
    let text = text.strip_suffix("==").unwrap_or(text);
    if text.len() != 22 {
        return None;
    }
    let mut bits: u128 = 0;
    for (index, byte) in text.bytes().enumerate() {
        let sextet = match byte {
            b'A'..=b'Z' => byte - b'A',
            b'a'..=b'z' => byte - b'a' + 26,
            b'0'..=b'9' => byte - b'0' + 52,
            b'-' => 62,
            b'_' => 63,
            _ => return None,
        };
        // The last digit carries only two bits; Java's decoder ignores the others, and so does this one.
        bits = if index < 21 {
            bits << 6 | u128::from(sextet)
        } else {
            bits << 2 | u128::from(sextet >> 4)
        };
    }
    Some(Uuid::from_u128(bits))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_encoding_matches_kafka() {
        assert_eq!(base64(METADATA_TOPIC_ID).to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        for bits in [0, 1, u128::MAX, 0x0102_0304_0506_0708_1112_1314_1516_1718] {
            let id = Uuid::from_u128(bits);
            assert_eq!(parse_base64(&base64(id).to_string()), Some(id));
        }
        assert_eq!(parse_base64("short"), None);
        assert_eq!(parse_base64("AAAAAAAAAAAAAAAAAAAA!Q"), None);
    }
}

//! How the controllers of a static quorum agree on a migration in their own directories, to YAKt or back to Kafka.
//!
//! Where a supervisor restarts controllers at any moment, silence does not show that one has stopped. So every voter runs
//! `yakt migrate-in-place` instead of its controller, at its own address, and reports how far it is. Each stage is on
//! its disk before it is reported:
//!
//! 1. **Stopped.** Nothing has changed, and the old controller can start again.
//! 2. **Sealed**, once all voters report: the old controller refuses the directory. When all are sealed, no log can
//!    grow any more, so all voters select the same one: the newest, by Kafka's rule for votes.
//! 3. To YAKt: the selected voter starts as a quorum of one. The others wait for it, and join with empty directories.
//!    To Kafka: the selected voter **exports** its log, and starts last. The others download it first, because a
//!    majority of empty Kafka controllers would begin an empty log.
//!
//! `next_step` has these rules, `objection` the way back before a seal, and `peer_protocol` the requests.
//! `admin/migration/in_place.rs` carries the steps out.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::objection::Objection;
use yakt_core::base::ids::{Epoch, Offset};

/// The controllers that run after the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MigrationTarget {
    /// YAKt's.
    Yakt,
    /// Apache Kafka's.
    Kafka,
}

impl fmt::Display for MigrationTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Yakt => "YAKt",
            Self::Kafka => "Apache Kafka",
        })
    }
}

/// How far a voter is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MigrationStage {
    /// Its old controller does not run, but could start again.
    Stopped,
    /// Its old controller refuses to start.
    Sealed,
    /// It was selected, and offers its log in Kafka's format.
    Exported,
}

/// The end of a voter's log. The greater one is newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LogEnd {
    /// The epoch of the last batch.
    pub epoch: Epoch,
    /// The offset behind the last batch.
    pub end_offset: Offset,
    /// The latest epoch that the voter knows.
    pub known_epoch: Epoch,
}

/// What a voter reports to the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoterReport {
    /// Its cluster.
    pub cluster_id: String,
    /// Its `node.id`.
    pub node_id: i32,
    /// The ids in its `controller.quorum.voters`, sorted.
    pub voters: Vec<i32>,
    /// The direction of its migration.
    pub target: MigrationTarget,
    /// How far it is.
    pub stage: MigrationStage,
    /// `None`: its directory has no log.
    pub log: Option<LogEnd>,
    /// `None`: it consents to the migration, as releases up to 0.7.0 always do.
    #[serde(default)]
    pub objection: Option<Objection>,
}

/// What answers at the address of a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerState {
    /// `yakt migrate-in-place`.
    Migrating(VoterReport),
    /// A controller of Apache Kafka.
    Kafka,
    /// A YAKt node.
    Yakt {
        /// Whether it has a log of this cluster.
        has_log: bool,
    },
    /// Nothing that could be asked, with the reason.
    Unknown(String),
}

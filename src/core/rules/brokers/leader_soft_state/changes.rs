//! What changes the soft state: reports from the connections of brokers, and the results of decisions.

use crate::base::ids::{BrokerEpoch, BrokerId, Offset, Uuid};
use crate::base::time_and_random::Ticks;
use crate::rules::PlanKind;
use crate::rules::access::mutation_quota::{QuotaBucket, QuotaOwner};
use crate::rules::policy::guard::RuleViolations;

/// A broker that has closed all connections on which it sent heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisconnectedBroker {
    /// The broker.
    pub broker: BrokerId,
    /// Its epoch.
    pub epoch: BrokerEpoch,
    /// When it closed the last one.
    pub at: Ticks,
    /// Whether its listener refuses connections since then, so that its process has ended.
    pub refuses: bool,
}

/// A Fetch of the metadata log by the registered process of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerFetch {
    /// The broker.
    pub broker: BrokerId,
    /// Its epoch.
    pub epoch: BrokerEpoch,
    /// The broker has received all records before this offset.
    pub offset: Offset,
}

/// A block of producer ids that this node allocated for its own clients, without those that are already used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// The next id.
    pub next: i64,
    /// The first id after the block.
    pub end: i64,
}

/// A change of soft state that is part of a decision.
#[derive(Clone, Debug, PartialEq)]
pub enum SoftStateChange {
    /// A broker registered over the Kafka protocol. In a new epoch it begins without a session.
    Registered {
        /// The broker.
        broker: BrokerId,
        /// Its new epoch.
        epoch: BrokerEpoch,
    },
    /// A broker has no session any more, because it was unregistered or registered over HTTP.
    Forgotten {
        /// The broker.
        broker: BrokerId,
    },
    /// A heartbeat with the current epoch.
    Heartbeat {
        /// The broker.
        broker: BrokerId,
        /// Its epoch.
        epoch: BrokerEpoch,
        /// When it arrived.
        at: Ticks,
        /// The offset up to which the broker has applied the metadata log.
        metadata_offset: Offset,
    },
    /// The session of a broker has expired.
    SessionOver {
        /// The broker.
        broker: BrokerId,
    },
    /// A broker may end its process.
    MayStop {
        /// The broker.
        broker: BrokerId,
    },
    /// A broker was fenced, which ends its controlled shutdown.
    Fenced {
        /// The broker.
        broker: BrokerId,
    },
    /// A broker can shut down once every active broker has read the log up to this offset.
    ShuttingDown {
        /// The broker.
        broker: BrokerId,
        /// Offset of the last record that moved its leaderships.
        offset: Offset,
    },
    /// A plan for a broker's partitions has begun.
    PlanBegun {
        /// The broker.
        broker: BrokerId,
        /// The type of the plan.
        kind: PlanKind,
        /// The directories, for [`PlanKind::DirectoriesOffline`].
        directories: Vec<Uuid>,
    },
    /// The plan for a broker's partitions has ended or was aborted.
    PlanOver {
        /// The broker.
        broker: BrokerId,
    },
    /// The remaining producer ids of this node.
    ProducerIds(ProducerIdBlock),
    /// An operator admitted this diverged broker. `feed` is informed too.
    DivergedBrokerAdmitted {
        /// The broker.
        broker: BrokerId,
        /// Its metadata directory.
        directory_id: Uuid,
    },
    /// The request violated these rules for topics. The controller only logs and counts that.
    PolicyViolated(Vec<RuleViolations>),
    /// The remaining controller mutation quota of a user or client.
    Mutations {
        /// The user or client.
        owner: QuotaOwner,
        /// The remaining quota.
        bucket: QuotaBucket,
    },
}

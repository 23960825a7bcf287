//! The rules that several APIs need for their decisions, as pure functions: time and random numbers are
//! arguments, and there is no I/O.
//!
//! A rule reads a [`DecisionContext`] and returns values. It changes nothing: the controller writes the
//! records and applies the [`SoftStateChange`]s.
//!
//! | files | contents |
//! |---|---|
//! | [`placement`] [`new_partitions`] | placement of new replicas |
//! | [`partition_change`] [`leader_eligibility`] [`reassignment`] | changes of a partition, and elections |
//! | [`offline_partitions`] [`replica_logs`] | elections that compare the logs of the replicas |
//! | [`broker_changes`] | changes of all partitions of a broker |
//! | [`leader_soft_state`] [`mutation_quota`] | heartbeats, sessions and quota balances |
//! | [`broker_crash_detection`] | whether the process of a broker has ended |
//! | [`crashed_brokers`] | when such a broker is fenced before its session is over |
//! | [`block_registration_on_divergence`] [`find_stray_replicas`] [`epoch_jump`] | diverged brokers, stray replicas, and epochs after a recovery |
//! | [`periodic_tasks`] [`activation_records`] | the controller's own work, and the first records of a leader |
//! | `catch_up_wait` | when the controller's own preferred elections wait for a broker |
//! | [`moves`] | decommissions and rebalances |
//! | [`maintenance`] | demotion of brokers, and whether nodes can be stopped |
//! | [`configs`] [`config_keys`] [`topic_names`] | configurations and valid names |
//! | [`kafka_3_9`] | brokers of the oldest supported release, and their upgrade |
//! | [`policy`] | rules for topics, and protection against deletion |
//! | `stand_in_brokers` | brokers without a process, and the ISRs of their partitions |
//! | `stored_features` | where YAKt's own features keep their state, and how it is treated |
//! | `undersized_topics` | the marks of internal topics that are to get more replicas |
//! | [`caller`] [`authorize`] | the sender of a request, and its authorization |
//! | [`acls`] [`derive_scram_keys`] [`delegation_tokens`] | stored security data |
//! | [`health`] | the problems of the cluster, for every interface |
//! | [`client_endpoints`] | the nodes in metadata responses |

pub mod acls;
pub mod authorize;
mod caller;
pub mod activation_records;
pub mod broker_changes;
pub mod broker_crash_detection;
pub mod crashed_brokers;
pub mod periodic_tasks;
pub(crate) mod catch_up_wait;
pub mod config_keys;
pub mod configs;
pub mod partition_change;
pub mod leader_eligibility;
pub(crate) mod offline_partitions;
pub(crate) mod marked_partitions;
pub(crate) mod confirmation_code;
pub mod replica_logs;
pub mod block_registration_on_divergence;
pub mod leader_soft_state;
pub mod cached_value;
pub mod mutation_quota;
pub mod topic_names;
pub mod new_partitions;
pub mod client_endpoints;
pub mod placement;
pub mod epoch_jump;
pub mod health;
pub mod kafka_3_9;
pub mod maintenance;
pub mod moves;
pub mod policy;
pub(crate) mod stand_in_brokers;
pub(crate) mod stored_features;
pub(crate) mod undersized_topics;
pub mod reassignment;
#[cfg(test)]
pub(crate) mod test_cluster;
pub mod derive_scram_keys;
pub mod find_stray_replicas;
pub mod delegation_tokens;

use crate::ids::{BrokerId, Millis, QuorumView, Uuid, Voter};
use crate::image::Image;
use crate::observations::broker_files::BrokerFileReports;
use crate::records::Record;
use crate::settings::Settings;
use crate::time_and_random::{RandomSource, Ticks};

pub use caller::{Caller, CallerKind};
pub use leader_soft_state::{BrokerFetch, DisconnectedBroker, LeaderSoftState, SoftStateChange};

/// Most records that one request may write, Kafka's `MAX_RECORDS_PER_USER_OP`.
pub const RECORDS_PER_DECISION_MAX: usize = 10_000;

/// The input of a read.
#[derive(Clone, Copy)]
pub struct ReadContext<'a> {
    /// The committed image; for a decision, the image with all proposed batches.
    pub image: &'a Image,
    /// The leader and the voters.
    pub quorum: &'a QuorumView,
    /// The sender of the request.
    pub caller: &'a Caller,
    /// This node's configuration.
    pub settings: &'a Settings,
    /// What this node knows of the brokers' files.
    pub broker_files: &'a BrokerFileReports,
    /// Version of the request. The response is encoded in the same version.
    pub version: i16,
    /// Random numbers, for the few reads that need them.
    pub random: fn() -> RandomSource,
}

/// The input of a decision: a [`ReadContext`] with the `ahead` image, and the state of the leader.
#[derive(Clone, Copy)]
pub struct DecisionContext<'a> {
    /// The part that reads have too. Its image includes all proposed batches.
    pub view: ReadContext<'a>,
    /// Soft state: heartbeats, sessions.
    pub soft_state: &'a LeaderSoftState,
    /// Wall clock, for records.
    pub now: Millis,
    /// Monotonic clock, for sessions.
    pub ticks: Ticks,
    /// Random numbers, for topic ids and placement.
    pub random: &'a RandomSource,
}

impl<'a> std::ops::Deref for DecisionContext<'a> {
    type Target = ReadContext<'a>;
    fn deref(&self) -> &ReadContext<'a> {
        &self.view
    }
}

/// The result of a decision: the records, and the response to send once they are committed.
#[derive(Debug)]
pub struct Decision<R> {
    /// Written atomically in one batch. If there are none, the response waits only for earlier proposals.
    pub records: Vec<Record>,
    /// Brokers that become sessionless, replicated with the records. If there are no records, a NoOpRecord is
    /// added.
    pub sessionless: Vec<BrokerId>,
    /// Changes of soft state, applied at once.
    pub soft_state_changes: Vec<SoftStateChange>,
    /// An operation that needs several batches before the response is sent.
    pub plan: Option<BrokerChangePlan>,
    /// The new Kafka controllers that take over after these records; empty if there is no migration.
    pub new_controllers: Vec<Voter>,
    /// The response.
    pub response: R,
}

impl<R> Decision<R> {
    /// A response without records.
    pub fn answer(response: R) -> Self {
        Self {
            records: Vec::new(),
            sessionless: Vec::new(),
            soft_state_changes: Vec::new(),
            plan: None,
            new_controllers: Vec::new(),
            response,
        }
    }
    /// These records, and the response.
    pub fn write(records: Vec<Record>, response: R) -> Self {
        Self { records, ..Self::answer(response) }
    }
    /// Adds a change of soft state.
    pub fn with_live(mut self, change: SoftStateChange) -> Self {
        self.soft_state_changes.push(change);
        self
    }
    /// This decision with another response.
    pub fn map<S>(self, f: impl FnOnce(R) -> S) -> Decision<S> {
        Decision {
            records: self.records,
            sessionless: self.sessionless,
            soft_state_changes: self.soft_state_changes,
            plan: self.plan,
            new_controllers: self.new_controllers,
            response: f(self.response),
        }
    }
}

/// An operation on every partition of a broker. It is done in slices, each decided on the image at that time.
/// The last slice writes `last` (the fence, the unregistration, …). If the leader fails before that, the
/// broker is still unfenced and silent, so the next leader fences it.
///
/// [`broker_changes::add_plan`] creates it: the `records` of the decision contain the first slice, unless
/// the plan waits for an earlier one. The controller continues with [`broker_changes::slice`] from `from`, and
/// responds when the last slice is committed.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerChangePlan {
    /// The broker.
    pub broker: BrokerId,
    /// The change of each partition.
    pub kind: PlanKind,
    /// The directories, for [`PlanKind::DirectoriesOffline`].
    pub directories: Vec<Uuid>,
    /// Written in the last slice, after all partitions.
    pub last: Vec<Record>,
    /// Changes of soft state with the last slice.
    pub live: Vec<SoftStateChange>,
    /// Where the next slice begins.
    pub from: broker_changes::PlanCursor,
}

/// The change that a [`BrokerChangePlan`] makes to each partition of its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanKind {
    /// Remove the broker from ISR and leadership, because it is fenced or was restarted.
    Fence,
    /// Do what `Fence` does, and remove it from the ELR, because it lost acknowledged records.
    UncleanRestart,
    /// Elect it if the partition has no leader.
    Unfence,
    /// Move leadership away, because it shuts down.
    Shutdown,
    /// Remove it from ISR, ELR and leadership, because it is unregistered.
    Unregister,
    /// Remove it from ISR and leadership if its replica is in a failed directory.
    DirectoriesOffline,
}

impl PlanKind {
    /// Whether the whole broker is leaving.
    pub fn is_leaving(self) -> bool {
        match self {
            Self::Fence | Self::UncleanRestart | Self::Shutdown | Self::Unregister => true,
            Self::Unfence | Self::DirectoriesOffline => false,
        }
    }
}

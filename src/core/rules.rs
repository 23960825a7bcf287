//! The rules that several APIs need for their decisions, as pure functions: time and random numbers are
//! arguments, and there is no I/O.
//!
//! A rule reads a [`DecisionContext`] and returns values. It changes nothing: the controller writes the
//! records and applies the [`SoftStateChange`]s.
//!
//! | modules | contents |
//! |---|---|
//! | [`access`] | the sender of a request, its authorization and its quota |
//! | [`configs`] | the keys of configurations, and their effective values |
//! | [`topics`] | valid names, placement and reassignment |
//! | [`brokers`] | registrations, sessions and crashes |
//! | [`elections`] | which replica leads |
//! | [`policy`] | rules for topics, and protection against deletion |
//! | [`maintenance`] | demotion of brokers, and whether nodes can be stopped |
//! | [`stored_state`] | what YAKt's own features keep in the metadata log |
//! | [`periodic_tasks`] [`activation_records`] [`epoch_jump`] | the records that no request asks for |

pub mod access;
pub mod configs;
pub mod topics;
pub mod brokers;
pub mod elections;
pub mod policy;
pub mod maintenance;
pub mod stored_state;

pub mod periodic_tasks;
pub mod activation_records;
pub mod epoch_jump;
pub(crate) mod cached_value;
pub mod confirmation_code;
pub mod test_cluster;

use crate::base::ids::{BrokerId, Millis, Offset, QuorumView, Uuid, Voter};
use crate::base::time_and_random::{RandomSource, Ticks};
use crate::image::Image;
use crate::observations::broker_files::BrokerFileReports;
use crate::records::Record;
use crate::settings::Settings;

pub use access::caller::{Caller, CallerKind};
pub use brokers::leader_soft_state::{
    BrokerFetch, DisconnectedBroker, LeaderSoftState, SoftStateChange,
};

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
    /// The last offset of the past that the response shows; `None`: it shows the present.
    pub past_offset: Option<Offset>,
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
    pub(crate) fn with_live(mut self, change: SoftStateChange) -> Self {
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
/// [`brokers::broker_changes::add_plan`] creates it: the `records` of the decision contain the first slice, unless
/// the plan waits for an earlier one. The controller continues with [`brokers::broker_changes::slice`] from `from`, and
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
    pub from: brokers::broker_changes::PlanCursor,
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
    pub(crate) fn is_leaving(self) -> bool {
        match self {
            Self::Fence | Self::UncleanRestart | Self::Shutdown | Self::Unregister => true,
            Self::Unfence | Self::DirectoriesOffline => false,
        }
    }
}

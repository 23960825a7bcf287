//! What a node has observed beside the metadata log. Elections, resignations, the readiness and the health take their evidence from
//! here. The node owns one [`NodeObservations`], and passes it to the parts that observe or decide.

pub mod broker_files;
pub mod broker_listeners;
pub mod broker_measurement;
pub mod broker_processes;
mod ended_processes;
pub mod explanation;
mod failed_logins;
pub mod node_findings;
pub mod observer_report;
pub mod quorum_observation;
pub mod refusals;
mod refused_registrations;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use self::broker_listeners::BrokerListeners;
use self::broker_measurement::BrokerMeasurement;
use self::broker_processes::BrokerProcesses;
use self::ended_processes::EndedProcesses;
use self::failed_logins::FailedLogins;
use self::node_findings::NodeFindings;
use self::observer_report::ObserverReport;
use self::quorum_observation::QuorumObservation;
use self::refusals::{BrokerLogins, RefusedTopics};
use self::refused_registrations::RefusedRegistrations;
use crate::base::ids::{BrokerId, Millis, Offset};
use crate::base::locks::lock;
use crate::base::time_and_random::Ticks;

/// What the periodic checks of a node have found on its host.
#[derive(Clone, Copy, Debug, Default)]
pub struct HostObservation {
    /// Free bytes on the disk of the metadata log; `None`: unknown.
    pub disk_free_bytes: Option<u64>,
    /// The size of that disk; `None`: unknown.
    pub disk_size_bytes: Option<u64>,
    /// When the first of the node's certificates expires; 0: it has none.
    pub certificate_ends_ms: Millis,
    /// Whether the Kafka controllers that this quorum replaced are active again.
    pub old_controller_leads: bool,
}

/// Everything that one node has observed.
#[derive(Debug, Default)]
pub struct NodeObservations {
    /// The results of its periodic checks.
    pub host: Mutex<HostObservation>,
    /// What this node has found wrong with itself.
    pub findings: NodeFindings,
    pub quorum: Arc<Mutex<QuorumObservation>>,
    /// Only `yakt observe` fills it.
    pub observer: Mutex<ObserverReport>,
    heartbeat_times: Mutex<BTreeMap<BrokerId, Ticks>>,
    /// For how long the metadata of each broker has stood still, by its heartbeats.
    pub metadata_standstill_ms: Mutex<BTreeMap<BrokerId, i64>>,
    /// The last offset that each broker has applied, by its heartbeats.
    pub applied_offsets: Mutex<BTreeMap<BrokerId, Offset>>,
    /// The brokers that do not apply their stored configuration, each with a sentence about it. Only a leader has any.
    pub unapplied_configs: Mutex<Vec<(BrokerId, String)>>,
    pub broker_listeners: BrokerListeners,
    /// `None` until a broker has been asked for its sizes.
    pub broker_measurement: Mutex<Option<BrokerMeasurement>>,
    /// The running brokers whose files name the controllers of another quorum that runs.
    pub brokers_of_other_quorums: Mutex<Vec<BrokerId>>,
    pub broker_processes: BrokerProcesses,
    pub ended_processes: EndedProcesses,
    /// The principals whose broker requests were accepted, and those whose requests the ACLs denied.
    pub broker_logins: BrokerLogins,
    pub failed_logins: FailedLogins,
    pub refused_registrations: RefusedRegistrations,
    pub refused_topics: RefusedTopics,
}

impl NodeObservations {
    /// The quorum starts first, and has these parts already.
    pub fn new(findings: NodeFindings, quorum: Arc<Mutex<QuorumObservation>>) -> Self {
        Self { findings, quorum, ..Self::default() }
    }

    /// Stores the time of a registered broker's heartbeat.
    pub fn note_heartbeat(&self, broker: BrokerId, time: Ticks) {
        lock(&self.heartbeat_times).insert(broker, time);
    }

    /// The time of each broker's last heartbeat to this node.
    pub fn heartbeats(&self) -> BTreeMap<BrokerId, Ticks> {
        lock(&self.heartbeat_times).clone()
    }

    /// Removes unregistered brokers, if more brokers are stored than registered.
    pub fn remove_unregistered(
        &self,
        registered_count: usize,
        is_registered: impl Fn(BrokerId) -> bool,
    ) {
        let mut heartbeats = lock(&self.heartbeat_times);
        if heartbeats.len() > registered_count {
            heartbeats.retain(|broker, _| is_registered(*broker));
            lock(&self.metadata_standstill_ms).retain(|broker, _| is_registered(*broker));
            lock(&self.applied_offsets).retain(|broker, _| heartbeats.contains_key(broker));
        }
    }
}

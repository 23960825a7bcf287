//! A broker's host and process: registration, heartbeats, shutdown (`BrokerLifecycleManager`).

use std::collections::BTreeMap;

use kafka_protocol::messages::{BrokerHeartbeatResponse, BrokerRegistrationResponse};
use testkit::broker::heartbeat_request;
use yakt::internals::controller::quorum_controller::{ControllerEvent, SeenHeartbeat};
use yakt_core::api::erase;
use yakt_core::base::ids::{BrokerEpoch, BrokerId, Offset, Uuid};
use yakt_core::image::Image;

use super::cluster::{CLUSTER_ID, Cluster, HEARTBEAT_INTERVAL_MS};
use super::disk::Disk;
use super::file_changes::FileChange;
use super::leadership::Leadership;
use super::partition_log::PartitionLog;
use super::replication::PartitionKey;
use super::requests;

/// A broker repeats a request after this time if it gets no response, or if it waits to register or to stop.
const RETRY_MS: i64 = 400;
/// The time between a controlled shutdown and the next start.
const RESTART_MS: i64 = 1_000;
/// The time between two starts in a crash loop.
pub(super) const CRASH_LOOP_MS: i64 = 5_000;

pub(super) struct Broker {
    pub(super) id: BrokerId,
    pub(super) disk: Disk,
    pub(super) process: Option<Process>,
    /// What its process knows as the leader of partitions.
    pub(super) leaderships: BTreeMap<PartitionKey, Leadership>,
    start_count: u32,
    /// Whether it never starts again.
    pub(super) is_gone: bool,
    /// When it starts or sends its next registration or heartbeat.
    pub(super) next_request_ms: i64,
    /// Until then its host sends and receives nothing.
    pub(super) silent_until_ms: i64,
    pub(super) paused_until_ms: i64,
    /// Until then it fetches no metadata.
    pub(super) stalled_until_ms: i64,
    /// Until then its host answers all packets of the controller with resets.
    pub(super) resets_until_ms: i64,
    /// Until then its host refuses new connections of the controller.
    pub(super) refuses_until_ms: i64,
    /// Until then it reaches no other broker, but the controller.
    pub(super) cut_off_until_ms: i64,
    /// Until then its followers copy each record only after `lag_ms`.
    pub(super) lags_until_ms: i64,
    pub(super) lag_ms: i64,
    /// Until then it answers queries for its logs with errors.
    pub(super) query_errors_until_ms: i64,
    /// Until then it does not respond to these queries.
    pub(super) queries_hang_until_ms: i64,
    /// The last time at which it was fenced, shutting down or not registered.
    pub(super) inactive_at_ms: i64,
    /// The last time at which it was active, but would not have answered a query.
    pub(super) unanswering_at_ms: i64,
    /// For each of its broker epochs, when crash detection saw that the process had ended on a living host.
    pub(super) crash_sightings_ms: BTreeMap<BrokerEpoch, Option<i64>>,
    /// When it lost contact with the controller, unless a heartbeat has succeeded since.
    pub(super) failed_at_ms: Option<i64>,
    pub(super) last_heartbeat_ms: i64,
    /// Whether it began a controlled shutdown since it last started.
    pub(super) is_stopping: bool,
    /// What an operator does to its files before its next start, and until when.
    pub(super) file_change: Option<(FileChange, i64)>,
    /// Until then each of its processes fails after its registration.
    pub(super) crashes_until_ms: i64,
}

pub(super) struct Process {
    incarnation: Uuid,
    pub(super) started_at_ms: i64,
    pub(super) epoch: Option<BrokerEpoch>,
    /// The metadata that it has fetched.
    pub(super) image: Image,
    /// The end offset of the metadata that its disk follows.
    pub(super) applied_offset: Offset,
    /// Whether it has been unfenced, so that it listens and replicates.
    pub(super) is_serving: bool,
}

impl Broker {
    pub(super) fn new(index: usize, directory_count: usize) -> Self {
        let id = BrokerId(index as i32);
        Self {
            id,
            disk: Disk::new(id, directory_count),
            process: None,
            leaderships: BTreeMap::new(),
            start_count: 0,
            is_gone: false,
            next_request_ms: 0,
            silent_until_ms: 0,
            paused_until_ms: 0,
            stalled_until_ms: 0,
            resets_until_ms: 0,
            refuses_until_ms: 0,
            cut_off_until_ms: 0,
            lags_until_ms: 0,
            lag_ms: 0,
            query_errors_until_ms: 0,
            queries_hang_until_ms: 0,
            inactive_at_ms: 0,
            unanswering_at_ms: i64::MIN,
            crash_sightings_ms: BTreeMap::new(),
            failed_at_ms: None,
            last_heartbeat_ms: 0,
            is_stopping: false,
            file_change: None,
            crashes_until_ms: 0,
        }
    }

    /// Its process, if it runs and reaches other brokers.
    pub(super) fn running_process(&self, now_ms: i64) -> Option<&Process> {
        self.process.as_ref().filter(|_| self.silent_until_ms.max(self.paused_until_ms) <= now_ms)
    }

    pub(super) fn reaches_controller(&self, now_ms: i64) -> bool {
        self.running_process(now_ms).is_some() && self.resets_until_ms <= now_ms
    }

    pub(super) fn is_healthy(&self, now_ms: i64) -> bool {
        self.reaches_controller(now_ms)
            && self.failed_at_ms.is_none()
            && !self.is_stopping
            && self.stalled_until_ms <= now_ms
            && !self.disk.has_failed_directory()
    }

    /// Whether the controller can connect to it.
    pub(super) fn accepts_queries(&self, now_ms: i64) -> bool {
        self.process.as_ref().is_some_and(|process| process.is_serving)
            && self.reaches_controller(now_ms)
            && self.refuses_until_ms <= now_ms
    }

    /// Whether a query for its logs gets a usable answer.
    pub(super) fn answers_queries(&self, now_ms: i64) -> bool {
        let fault_ends_ms =
            [self.stalled_until_ms, self.query_errors_until_ms, self.queries_hang_until_ms];
        self.accepts_queries(now_ms) && fault_ends_ms.iter().all(|until_ms| *until_ms <= now_ms)
    }

    pub(super) fn next_action_ms(&self) -> i64 {
        let next_ms = self.next_request_ms.max(self.silent_until_ms).max(self.paused_until_ms);
        if self.is_gone { i64::MAX } else { next_ms }
    }

    pub(super) fn begin_shutdown(&mut self, now_ms: i64) {
        if self.process.as_ref().is_some_and(|process| process.is_serving) {
            self.is_stopping = true;
            self.next_request_ms = now_ms;
        }
    }

    fn start(&mut self, now_ms: i64) {
        self.disk.repair(now_ms);
        if let Some((change, _)) = self.file_change.take() {
            change.apply(&mut self.disk);
        }
        self.start_count += 1;
        self.is_stopping = false;
        let incarnation = Uuid::from_u64_pair(self.id.0 as u64 + 1, u64::from(self.start_count));
        self.process = Some(Process {
            incarnation,
            started_at_ms: now_ms,
            epoch: None,
            image: Image::default(),
            applied_offset: 0,
            is_serving: false,
        });
    }
}

impl Cluster {
    /// Ends the process of a broker, if it has one. The next one starts at `start_ms`.
    pub(super) fn kill_broker(&mut self, index: usize, start_ms: i64) {
        self.close_all_connections(index);
        let broker = &mut self.brokers[index];
        broker.process = None;
        broker.leaderships.clear();
        broker.disk.logs.values_mut().for_each(PartitionLog::reload);
        broker.paused_until_ms = 0;
        broker.next_request_ms = broker.file_change.map_or(start_ms, |it| it.1.max(start_ms));
        broker.failed_at_ms.get_or_insert(self.now_ms);
    }

    /// The broker closes its heartbeat connection, as after a request timeout, and connects again.
    pub(super) fn time_out_heartbeat(&mut self, index: usize) {
        if self.brokers[index].running_process(self.now_ms).is_some() {
            self.close_heartbeat_connection(index);
            self.brokers[index].next_request_ms = self.now_ms + RETRY_MS;
        }
    }

    /// Starts the broker or sends its next request, if that is due.
    pub(super) fn run_broker(&mut self, index: usize) {
        let broker = &mut self.brokers[index];
        if broker.next_action_ms() > self.now_ms {
            return;
        }
        broker.next_request_ms = self.now_ms + RETRY_MS;
        if broker.process.is_none() {
            broker.start(self.now_ms);
        } else if broker.disk.is_repair_due(self.now_ms) {
            broker.is_stopping = true;
        }
        if self.controller.is_none() {
            return;
        }
        if broker.resets_until_ms > self.now_ms {
            broker.failed_at_ms.get_or_insert(self.now_ms);
            return self.close_heartbeat_connection(index);
        }
        let epoch = broker.process.as_ref().and_then(|process| process.epoch);
        if let Some(epoch) = epoch.or_else(|| self.register_broker(index)) {
            if self.brokers[index].crashes_until_ms > self.now_ms {
                return self.kill_broker(index, self.now_ms + CRASH_LOOP_MS);
            }
            self.send_heartbeat(index, epoch);
        }
    }

    fn register_broker(&mut self, index: usize) -> Option<BrokerEpoch> {
        let Broker { id, disk, process, .. } = &self.brokers[index];
        let request =
            requests::broker_registration(id.0, CLUSTER_ID, process.as_ref()?.incarnation)
                .with_log_dirs(disk.online_directories())
                .with_previous_broker_epoch(disk.clean_shutdown_epoch.unwrap_or(-1));
        self.oracle.broker_leaving_elr = disk.clean_shutdown_epoch.is_none().then_some(*id);
        self.oracle.sender = Some(*id);
        let response = self.send_request(erase(request), 4);
        (self.oracle.broker_leaving_elr, self.oracle.sender) = (None, None);
        let Some(response) = response else {
            if self.replays_early {
                self.assign_before_registration(index);
            }
            return None;
        };
        let response = response.downcast::<BrokerRegistrationResponse>().unwrap();
        let broker = &mut self.brokers[index];
        broker.crash_sightings_ms.insert(response.broker_epoch, None);
        broker.disk.clean_shutdown_epoch = None;
        let process = broker.process.as_mut()?;
        process.epoch = Some(response.broker_epoch);
        process.image = self.image.clone();
        // A broker creates its logs, and reports their directory, before it is unfenced.
        self.apply_assignments(index, &self.image.clone());
        Some(response.broker_epoch)
    }

    /// A process that waits for its registration already replays the metadata, and reports its directories with the epoch of
    /// its predecessor. If it creates a lost replica in a directory of that one, no controller can tell that from a move.
    fn assign_before_registration(&mut self, index: usize) {
        let image = self.image.clone();
        self.apply_assignments(index, &image);
        let Broker { id, disk, .. } = &mut self.brokers[index];
        let known_directories = image.broker(*id).map_or(&[][..], |it| &it.log_dirs);
        for (key, log) in &mut disk.logs {
            let partition = image.partition(key.0, key.1).map(|it| it.to_owned());
            let assigned_directory = partition.and_then(|it| it.directory(*id));
            if known_directories.contains(&log.directory)
                && assigned_directory.is_some_and(|it| known_directories.contains(&it))
            {
                (log.is_replacement, log.is_moved) = (false, false);
            }
        }
    }

    fn send_heartbeat(&mut self, index: usize, epoch: BrokerEpoch) {
        if self.image.broker(self.brokers[index].id).is_none() {
            // A decommission has unregistered it while it was cut off. Only a new process registers again.
            return self.kill_broker(index, self.now_ms + RESTART_MS);
        }
        self.record_heartbeat(index, epoch);
        let broker = &self.brokers[index];
        let offset = broker.process.as_ref().map_or(0, |process| process.image.end_offset()) - 1;
        let request = heartbeat_request(broker.id, epoch)
            .with_current_metadata_offset(offset)
            .with_offline_log_dirs(broker.disk.failed_directories())
            .with_want_shut_down(broker.is_stopping);
        let seen_heartbeat = SeenHeartbeat { broker: broker.id, epoch, at: self.ticks() };
        self.step_controller(ControllerEvent::Heartbeats(vec![seen_heartbeat]));
        self.oracle.sender = Some(self.brokers[index].id);
        let response = self.send_request(erase(request), 1);
        self.oracle.sender = None;
        let Some(response) = response else { return };
        let response = response.downcast::<BrokerHeartbeatResponse>().unwrap();
        let broker = &mut self.brokers[index];
        broker.last_heartbeat_ms = self.now_ms;
        broker.failed_at_ms = None;
        if response.should_shut_down {
            broker.disk.shut_down(epoch);
            self.kill_broker(index, self.now_ms + RESTART_MS);
        } else if let Some(process) =
            broker.process.as_mut().filter(|_| !response.is_fenced && !broker.is_stopping)
        {
            process.is_serving = true;
            broker.next_request_ms = self.now_ms + HEARTBEAT_INTERVAL_MS;
        }
    }
}

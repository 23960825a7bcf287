//! The partitions of a broker. In each round a leader gets a record for each partition, and its followers fetch.
//!
//! Each broker acts on its own metadata. A follower's fetch takes no time, and succeeds if its process runs and the links pass a
//! large packet in both directions. Requests to the controller go through TCP.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, AssignReplicasToDirsRequest,
};
use kafka_protocol::protocol::Request;
use tokio::time::{sleep, timeout};

use super::{Broker, BrokerState, REQUEST_TIMEOUT, now_ms};
use crate::broker_data_sim::leadership::{Leadership, alter_partition_request};
use crate::broker_data_sim::partition_log::PartitionLog;
use crate::broker_data_sim::replication::partition_key;
use crate::real_nodes_sim::clients::{LARGE_PACKET_BYTES, connect};
use crate::real_nodes_sim::environment::spawn;
use crate::real_nodes_sim::hosts::Host;
use crate::real_nodes_sim::world;
use yakt_core::base::ids::{BrokerEpoch, BrokerId, ConfigResource};
use yakt_core::base::locks::lock;
use yakt_core::image::PartitionView;

pub(crate) const ROUND_TIME: Duration = Duration::from_secs(1);
/// `replica.high.watermark.checkpoint.interval.ms`.
const ROUNDS_PER_CHECKPOINT: u64 = 5;

impl BrokerState {
    pub(super) fn has_read_registration(&self, id: BrokerId) -> bool {
        self.image.broker(id).is_some_and(|it| Some(it.epoch) == self.memory.epoch)
    }
}

impl Broker {
    pub(super) async fn replicate(self) {
        let mut requests = spawn(async { Ok(()) });
        for round in 1..=u64::MAX {
            sleep(ROUND_TIME).await;
            let state = &mut *self.state();
            let epoch = state.memory.epoch.filter(|_| state.has_read_registration(self.id()));
            let Some(epoch) = epoch else { continue };
            state.disk.logs.retain(|key, _| state.image.topic(key.0).is_some());
            let directories = state.disk.follow_assignments(self.id(), &state.image);
            if state.memory.serving_since.is_some() {
                self.lead_partitions(state, epoch);
            }
            if round.is_multiple_of(ROUNDS_PER_CHECKPOINT) {
                state.disk.online_logs_mut().for_each(PartitionLog::checkpoint_high_watermark);
            }
            let has_requests = !directories.is_empty() || !state.memory.isr_changes.is_empty();
            if has_requests && requests.is_finished() {
                let assignment = AssignReplicasToDirsRequest::default()
                    .with_broker_id(self.id())
                    .with_broker_epoch(epoch)
                    .with_directories(directories);
                let change = AlterPartitionRequest::default()
                    .with_broker_id(self.id())
                    .with_broker_epoch(epoch)
                    .with_topics(state.memory.isr_changes.values().cloned().collect());
                requests = spawn(self.clone().send_requests(assignment, change));
            }
        }
    }

    fn lead_partitions(&self, state: &mut BrokerState, epoch: BrokerEpoch) {
        let BrokerState { disk, image, memory, .. } = state;
        let (id, now_ms, followers) = (self.id(), now_ms(), self.connected_brokers());
        let mut leaderships = std::mem::take(&mut memory.leaderships);
        let mut isr_changes = std::mem::take(&mut memory.isr_changes);
        let is_eligible = |id: &BrokerId| {
            image
                .broker(*id)
                .is_some_and(|it| it.is_active() && followers.get(id) == Some(&it.epoch))
        };
        for view in image.partitions().filter(|it| it.leader() == Some(id)) {
            let key = partition_key(view);
            let log = disk.logs.get_mut(&key).expect("it has followed its assignments");
            let mut leadership =
                Leadership::resume(leaderships.remove(&key), view, log, Host::COUNT, now_ms);
            self.write_record(view, &mut leadership, log, &followers);
            if !leadership.proposed_isr.is_empty() {
                memory.isr_changes.extend(isr_changes.remove_entry(&key));
            } else if let Some(isr) = leadership.wanted_isr(log, is_eligible, now_ms) {
                leadership.proposed_isr.clone_from(&isr);
                let mut request =
                    alter_partition_request(image, &leadership.partition, isr, id, epoch);
                memory.isr_changes.insert(key, request.topics.remove(0));
            }
            memory.leaderships.insert(key, leadership);
        }
    }

    /// Appends a record, lets these brokers fetch, and acknowledges what the ISR has.
    fn write_record(
        &self,
        view: PartitionView<'_>,
        leadership: &mut Leadership,
        log: &mut PartitionLog,
        followers: &BTreeMap<BrokerId, BrokerEpoch>,
    ) {
        let (key, epoch, now_ms) = (partition_key(view), view.leader_epoch(), now_ms());
        let mut records = lock(&self.all.records);
        log.append(records.produce(epoch, now_ms));
        leadership.note_fetch(self.id(), log, 0, now_ms);
        for id in view.replicas().iter().filter(|id| followers.contains_key(*id)) {
            let follower = &mut *self.all.state(Host(id.0 as usize));
            if follower.image.partition(key.0, key.1).is_some_and(|it| it.leader_epoch() == epoch)
                && let Some(copy) = follower.disk.online_log_mut(key)
            {
                copy.fetch_from(log, now_ms, now_ms);
                leadership.note_fetch(*id, copy, 0, now_ms);
            }
        }
        let topic = ConfigResource::topic(view.topic_name());
        let min_isr = view.image().config_value(&topic, "min.insync.replicas");
        let min_isr = min_isr.map_or(1, |text| text.parse().unwrap());
        let end = leadership.acknowledge(log, min_isr, now_ms).map_or(0, |offsets| offsets.end);
        if let Err(text) = records.check_leader(view, min_isr, &log.records, end) {
            self.report("lost records", &text);
        }
    }

    /// The other brokers that can fetch from this one now, with their epochs.
    fn connected_brokers(&self) -> BTreeMap<BrokerId, BrokerEpoch> {
        let passes = |from, to| {
            world::with(|it| {
                !it.network.link(from, to).is_refusing
                    && it.arrival_time(from, to, LARGE_PACKET_BYTES).is_some()
                    && !it.loses_segment(from, to, 1)
            })
        };
        let epoch_if_connected = |host: Host| {
            let memory = &self.all.state(host).memory;
            let serves = memory.serving_since.is_some() && memory.process.as_ref()?.is_running();
            let is_connected = serves && passes(host, self.host) && passes(self.host, host);
            memory.epoch.filter(|_| is_connected).map(|epoch| (BrokerId(host.id()), epoch))
        };
        Host::BROKERS
            .into_iter()
            .filter(|it| *it != self.host)
            .filter_map(epoch_if_connected)
            .collect()
    }

    async fn send_requests(
        self,
        assignment: AssignReplicasToDirsRequest,
        change: AlterPartitionRequest,
    ) -> Result<()> {
        if !assignment.directories.is_empty() {
            let response = self.send_to_leader(0, &assignment).await?;
            self.state().memory.is_ready |= response.error_code == 0;
        }
        if !change.topics.is_empty() {
            self.note_isr_changes(&change, self.send_to_leader(3, &change).await?);
        }
        Ok(())
    }

    async fn send_to_leader<R: Request>(&self, version: i16, request: &R) -> Result<R::Response> {
        let leader = self.state().memory.leader.context("there is no leader")?;
        let mut connection = connect(&self.all.security, leader).await?;
        timeout(REQUEST_TIMEOUT, connection.send(version, request)).await?
    }

    /// After most errors an earlier attempt may have succeeded, so only new metadata ends the change
    /// (`Partition.handleAlterPartitionError`).
    fn note_isr_changes(&self, request: &AlterPartitionRequest, response: AlterPartitionResponse) {
        let memory = &mut self.state().memory;
        for (change, mut topic) in request.topics.iter().zip(response.topics) {
            let result = topic.partitions.remove(0);
            let key = (topic.topic_id, result.partition_index);
            let is_pending = memory.isr_changes.get(&key) == Some(change);
            let Some(leadership) = memory.leaderships.get_mut(&key).filter(|_| is_pending) else {
                continue;
            };
            let partition = &mut leadership.partition;
            if result.error_code == 0 && result.leader_epoch == partition.leader_epoch {
                (partition.isr, partition.partition_epoch) = (result.isr, result.partition_epoch);
                partition.recovering = result.leader_recovery_state != 0;
                leadership.proposed_isr.clear();
            } else if result.error_code == ResponseError::IneligibleReplica.code() {
                leadership.proposed_isr.clear();
            }
        }
    }
}

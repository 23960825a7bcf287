//! A broker as an observer of the metadata log (`KafkaRaftClient`).
//!
//! After a failure it asks the next controller for the leader, as the brokers of `tests/system/gray_failures` do, and not a random one.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId, TopicSnapshot,
};
use kafka_protocol::messages::{FetchRequest, FetchSnapshotRequest, TopicName};
use tokio::time::{Instant, sleep, timeout};

use super::{Broker, RETRY_PAUSE};
use crate::client::kafka_client::KafkaClient;
use crate::real_nodes_sim::clients::connect;
use crate::real_nodes_sim::cluster::CLUSTER_ID;
use crate::real_nodes_sim::hosts::Host;
use yakt_core::base::ids::{Epoch, METADATA_TOPIC, METADATA_TOPIC_ID, Offset, Voter};
use yakt_core::base::locks::lock;
use yakt_core::image::SnapshotLoader;
use yakt_core::records::batch::{Batch, CutTail};

/// `controller.quorum.request.timeout.ms`.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
const FETCH_WAIT_MS: i32 = 500;
const FETCH_BYTES: i32 = 8 << 20;

fn host_of(voter: &Voter) -> Option<Host> {
    Host::with_name(&voter.endpoints.first()?.host)
}

impl Broker {
    pub(super) async fn follow_log(self, servers: Vec<Host>) {
        let (mut turn, mut named_leader) = (self.host.0, None);
        loop {
            let node = named_leader.unwrap_or_else(|| {
                let mut nodes = BTreeSet::from_iter(servers.iter().copied());
                nodes.extend(self.state().image.features().voters().iter().filter_map(host_of));
                turn += 1;
                *nodes.iter().cycle().nth(turn - 1).expect("there is a server")
            });
            named_leader = self.fetch_from(node).await.ok();
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Fetches for as long as this node leads. Returns the leader that it names then.
    pub(super) async fn fetch_from(&self, node: Host) -> Result<Host> {
        let mut connection = timeout(FETCH_TIMEOUT, connect(&self.all.security, node)).await??;
        loop {
            let ((version, request), sent_at) = (self.fetch_request(), Instant::now());
            let mut response = timeout(FETCH_TIMEOUT, connection.send(version, &request)).await??;
            ensure!(sent_at.elapsed() <= FETCH_TIMEOUT, "the request has expired during a pause");
            let topic = response.responses.pop().context("the request is refused")?;
            let partition = topic.partitions.into_iter().next().context("it has no partition")?;
            let endpoint = response.node_endpoints.first().and_then(|it| Host::with_name(&it.host));
            let leader = self.note_leader(&partition, endpoint);
            if partition.error_code != 0 {
                return leader.context("the node knows no newer leader");
            }
            let snapshot = &partition.snapshot_id;
            if snapshot.epoch >= 0 {
                self.load_snapshot(&mut connection, snapshot.end_offset, snapshot.epoch).await?;
            } else {
                self.append(partition)
                    .inspect_err(|it| self.report("records", &format!("{it:#}")))?;
            }
        }
    }

    /// Returns the leader of the response, unless the broker knows a later epoch.
    fn note_leader(&self, response: &PartitionData, endpoint: Option<Host>) -> Option<Host> {
        let (mut state, leader) = (self.state(), &response.current_leader);
        if leader.leader_epoch < state.leader_epoch {
            return None;
        }
        let voter = state.image.features().voters().iter().find(|it| it.id == leader.leader_id);
        let host = endpoint.or_else(|| host_of(voter?));
        (state.leader_epoch, state.memory.leader) = (leader.leader_epoch, host);
        host
    }

    /// Every second broker has the version that names its high watermark.
    fn fetch_request(&self) -> (i16, FetchRequest) {
        let (state, version) = (self.state(), if self.host.0.is_multiple_of(2) { 18 } else { 17 });
        let mut partition = FetchPartition::default()
            .with_current_leader_epoch(state.leader_epoch)
            .with_fetch_offset(state.image.end_offset())
            .with_last_fetched_epoch(state.image.last_epoch())
            .with_partition_max_bytes(FETCH_BYTES)
            .with_replica_directory_id(state.disk.id());
        if version >= 18 {
            let end = state.image.end_offset();
            partition.high_watermark = state.memory.high_watermark.map_or(-1, |it| it.min(end));
        }
        let topic =
            FetchTopic::default().with_topic_id(METADATA_TOPIC_ID).with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_cluster_id(Some(CLUSTER_ID.into()))
            .with_replica_state(ReplicaState::default().with_replica_id(self.id()))
            .with_max_wait_ms(FETCH_WAIT_MS)
            .with_max_bytes(FETCH_BYTES)
            .with_topics(vec![topic]);
        (version, request)
    }

    /// A stock broker would end its process at each of these errors and violations.
    fn append(&self, response: PartitionData) -> Result<()> {
        if response.diverging_epoch.epoch >= 0 {
            bail!("has to truncate its log to {}", response.diverging_epoch.end_offset);
        }
        let (mut state, after) = (self.state(), response.high_watermark);
        // Kafka's brokers ignore a high watermark of -1, which means that it is unknown.
        if after >= 0
            && let Some(before) =
                state.memory.high_watermark.replace(after).filter(|it| *it > after)
        {
            self.report("high watermark", &format!("sees it fall from {before} to {after}"));
        }
        let mut observed = lock(&self.all.observations);
        for batch in Batch::split(response.records.unwrap_or_default(), CutTail::Ignore)? {
            let end = state.image.end_offset();
            ensure!(batch.base_offset() == end, "reads a gap at {end}");
            observed.note_batch(self.host, &batch);
            state.image.apply_batch(&batch, &[]).context("cannot apply a batch")?;
        }
        observed.broker_offsets.insert(self.host, state.image.end_offset());
        Ok(())
    }

    async fn load_snapshot(
        &self,
        leader: &mut KafkaClient,
        end: Offset,
        epoch: Epoch,
    ) -> Result<()> {
        let (mut bytes, mut size) = (Vec::new(), i64::MAX);
        while (bytes.len() as i64) < size {
            let directory_id = self.state().disk.id();
            let partition = PartitionSnapshot::default()
                .with_current_leader_epoch(self.state().leader_epoch)
                .with_snapshot_id(SnapshotId::default().with_end_offset(end).with_epoch(epoch))
                .with_position(bytes.len() as i64)
                .with_replica_directory_id(directory_id);
            let topic = TopicSnapshot::default()
                .with_name(TopicName(METADATA_TOPIC.into()))
                .with_partitions(vec![partition]);
            let request = FetchSnapshotRequest::default()
                .with_replica_id(self.id())
                .with_max_bytes(FETCH_BYTES)
                .with_topics(vec![topic]);
            let response = timeout(FETCH_TIMEOUT, leader.send(1, &request)).await??;
            let part = response.topics.first().and_then(|topic| topic.partitions.first());
            let part = part.filter(|it| it.error_code == 0).context("the request is refused")?;
            bytes.extend_from_slice(&part.unaligned_records);
            size = part.size;
        }
        let load = || {
            let mut loader = SnapshotLoader::new(end, epoch, None)?;
            Batch::split(bytes.into(), CutTail::Ignore)?
                .iter()
                .try_for_each(|it| loader.batch(it))?;
            anyhow::Ok(loader.finish()?)
        };
        let report = |it: &_| self.report("records", &format!("cannot load a snapshot: {it:#}"));
        self.state().image = load().inspect_err(report)?;
        Ok(())
    }
}

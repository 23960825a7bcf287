//! Brokers as observers of the metadata log: they fetch from the node that they consider the leader, by the rules of
//! Kafka's follower (`KafkaRaftClient`, 4.3.1), and are answered by the real [`fetch::decide`].

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use yakt::feed::fetch::{self, DivergenceStatus, FetchContext, FetchDecision};
use yakt::ids::{BrokerId, Epoch, METADATA_TOPIC_ID, Offset};
use yakt::records::batch::Batch;

use super::node::{NODES, node_index};
use super::world::World;

const OBSERVERS: usize = 3;
/// Most bytes of one answer: often less than there is.
const FETCH_BYTES: i32 = 2_000;
/// `controller.quorum.fetch.timeout.ms`.
const FETCH_TIMEOUT_MS: i64 = 2_000;

/// One observer, and everything it has received.
#[derive(Default)]
pub(super) struct Observer {
    id: usize,
    epoch: Epoch,
    target_node: usize,
    pub(super) log: Vec<Batch>,
    pub(super) high_watermark: Offset,
    /// Where it last fetched with success, and in which epoch.
    last_fetch: Option<(usize, Epoch)>,
    /// What would have ended a broker's process.
    pub(super) fatal_error: Option<String>,
}

impl Observer {
    pub(super) fn all_observers() -> Vec<Self> {
        let observer = |id| Self { id, ..Self::default() };
        (0..OBSERVERS).map(observer).collect()
    }

    fn end_offset(&self) -> Offset {
        self.log.last().map_or(0, Batch::next_offset)
    }

    /// Half of them speak the version that names the high watermark.
    fn fetch_version(&self) -> i16 {
        if self.id.is_multiple_of(2) { 18 } else { 17 }
    }

    fn fetch_request(&self) -> FetchRequest {
        let mut partition = FetchPartition::default()
            .with_partition(0)
            .with_current_leader_epoch(self.epoch)
            .with_fetch_offset(self.end_offset())
            .with_last_fetched_epoch(self.log.last().map_or(0, Batch::epoch))
            .with_partition_max_bytes(FETCH_BYTES);
        if self.fetch_version() >= 18 {
            partition.high_watermark = self.high_watermark;
        }
        let topic =
            FetchTopic::default().with_topic_id(METADATA_TOPIC_ID).with_partitions(vec![partition]);
        FetchRequest::default()
            .with_replica_state(
                ReplicaState::default().with_replica_id(BrokerId(self.id as i32 + 1)),
            )
            .with_max_wait_ms(500)
            .with_max_bytes(FETCH_BYTES)
            .with_topics(vec![topic])
    }

    /// An answer has come.
    fn handle_response(&mut self, node: usize, response: &FetchResponse, batches: Vec<Batch>) {
        let Some(partition) = response.responses.first().and_then(|topic| topic.partitions.first())
        else {
            return;
        };
        let leader = &partition.current_leader;
        if leader.leader_epoch < self.epoch {
            return;
        }
        self.epoch = leader.leader_epoch;
        self.target_node = node_index(leader.leader_id).unwrap_or(self.target_node);
        if partition.error_code == 0
            && let Err(error) = self.append_batches(partition, batches)
        {
            self.fatal_error = Some(format!("observer {} of node {node}: {error}", self.id));
        }
    }

    fn append_batches(
        &mut self,
        partition: &PartitionData,
        batches: Vec<Batch>,
    ) -> Result<(), String> {
        let diverging_offset = partition.diverging_epoch.end_offset;
        if partition.diverging_epoch.epoch >= 0 && diverging_offset < self.high_watermark {
            return Err(format!(
                "told to truncate to {diverging_offset}, and {} was committed",
                self.high_watermark
            ));
        }
        for batch in batches {
            if batch.base_offset() != self.end_offset() {
                return Err(format!(
                    "a batch at {} for a log that ends at {}",
                    batch.base_offset(),
                    self.end_offset()
                ));
            }
            self.log.push(batch);
        }
        if partition.high_watermark < 0 {
            // The node knows none yet.
            return Ok(());
        }
        let high_watermark = partition.high_watermark.min(self.end_offset());
        if high_watermark < self.high_watermark {
            return Err(format!(
                "the high watermark fell from {} to {high_watermark}",
                self.high_watermark
            ));
        }
        self.high_watermark = high_watermark;
        Ok(())
    }
}

impl World {
    /// An observer fetches: mostly from the leader it knows, sometimes from any node.
    pub(super) fn step_observer(&mut self) {
        let index = self.random.below(OBSERVERS);
        if self.random.below(4) == 0 {
            self.observers[index].target_node = self.random.below(NODES);
        }
        let observer = &self.observers[index];
        let node = observer.target_node;
        if self.nodes[node].resumes_at.is_some() {
            return;
        }
        let published_state = self.nodes[node].published_state();
        let context = FetchContext {
            version: observer.fetch_version(),
            listener: "CONTROLLER",
            cluster_id: "sim",
            now: self.now.ticks,
            fetch_timeout_ms: FETCH_TIMEOUT_MS,
            fetched_before: observer.last_fetch == Some((node, published_state.quorum.epoch)),
            trust: DivergenceStatus::NotDiverged,
            awaited_snapshot_end: None,
        };
        let decision = fetch::decide(&observer.fetch_request(), &published_state, &context);
        let barrier = published_state.quorum.leads() && !published_state.quorum.active;
        let observer = &mut self.observers[index];
        match decision {
            FetchDecision::Close | FetchDecision::AwaitNewLeader(_) => {
                self.event_counts.count_event("fetches: closed by a leader out of contact");
                observer.target_node = self.random.below(NODES);
            }
            FetchDecision::Ahead(_, _, end) => {
                let error =
                    format!("observer {index} is ahead of node {node}, whose log ends at {end:?}");
                observer.fatal_error = Some(error);
            }
            FetchDecision::Records { response, offset, bytes_max, .. } => {
                self.event_counts.count_event("fetches: records");
                let batches = published_state.log.slice(offset, bytes_max);
                observer.handle_response(node, &response, batches.expect("all of it is in memory"));
                observer.last_fetch = Some((node, published_state.quorum.epoch));
            }
            FetchDecision::Answer(response)
            | FetchDecision::Park(response, _)
            | FetchDecision::AwaitSnapshot(response, ..)
            | FetchDecision::Hold(response, _) => {
                let is_fenced = published_state.quorum.epoch > observer.epoch;
                if barrier {
                    self.event_counts.count_event("fetches: held back at the barrier");
                } else if is_fenced {
                    self.event_counts.count_event("fetches: fenced");
                }
                observer.handle_response(node, &response, Vec::new());
            }
        }
    }
}

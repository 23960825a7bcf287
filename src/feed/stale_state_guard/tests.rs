//! What a broker that is behind gets from the fetch server.

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use tokio::sync::watch;

use super::*;
use crate::feed::PublishedState;
use crate::feed::delayed_fetch::FetchServer;
use crate::feed::metadata_log::MetadataLog;
use crate::feed::metadata_log::tests::batch;
use crate::feed::testing::{CLUSTER, leader, with_snapshots};
use crate::ids::METADATA_TOPIC_ID;
use crate::image::changes_since::TOMBSTONES_MAX;
use crate::records::{NoOpRecord, RemoveTopicRecord, UnregisterBrokerRecord};
use crate::rules::test_cluster::{TestCluster, topic_id};
use crate::time_and_random::ManualClock;

const EPOCH: i32 = 5;

/// Brokers 1 to 3, of which 2 is fenced, and topic `t` on 1 and 2.
fn cluster() -> TestCluster {
    TestCluster::new().brokers(3).topic("t", &[&[1, 2]]).fenced(&[2])
}

fn delete(mut cluster: TestCluster, name: &str) -> TestCluster {
    cluster.write([RemoveTopicRecord { topic_id: topic_id(name) }]);
    cluster
}

fn append_no_ops(mut cluster: TestCluster) -> TestCluster {
    cluster.write([NoOpRecord {}, NoOpRecord {}]);
    cluster
}

fn end(cluster: &TestCluster) -> Offset {
    cluster.image.end_offset()
}

/// A leader with a batch for each record.
struct Leader {
    published: watch::Sender<Arc<PublishedState>>,
    fetch_server: FetchServer,
}

impl Leader {
    fn new(cluster: &TestCluster, snapshots: &[Offset]) -> Self {
        let (published, receiver) = watch::channel(Arc::new(leader()));
        let fetch_server = FetchServer::new(receiver, Arc::new(ManualClock::at(0)), CLUSTER, 2_000);
        let leader = Self { published, fetch_server };
        leader.publish(cluster, snapshots);
        leader
    }

    fn publish(&self, cluster: &TestCluster, snapshots: &[Offset]) {
        let mut log = MetadataLog::default();
        (0..end(cluster)).for_each(|offset| log.push(batch(offset, EPOCH, 1)));
        let before = PublishedState::clone(&self.published.borrow());
        let state = PublishedState { image: cluster.image.clone(), log, ..before };
        let ids: Vec<_> = snapshots.iter().map(|end| (EPOCH, *end)).collect();
        self.published.send_replace(Arc::new(with_snapshots(state, &ids)));
    }

    /// The response to a fetch of one batch, in words.
    async fn fetch(&self, broker: i32, offset: Offset, high_watermark: Offset) -> String {
        let partition = FetchPartition::default()
            .with_current_leader_epoch(EPOCH)
            .with_last_fetched_epoch(EPOCH)
            .with_fetch_offset(offset)
            .with_high_watermark(high_watermark);
        let topic =
            FetchTopic::default().with_topic_id(METADATA_TOPIC_ID).with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_replica_state(ReplicaState::default().with_replica_id(BrokerId(broker)))
            .with_max_bytes(1)
            .with_topics(vec![topic]);
        let response =
            self.fetch_server.fetch(&request, 18, "CONTROLLER").await.expect("a response");
        let partition = &response.responses[0].partitions[0];
        let has_records = partition.records.as_ref().is_some_and(|records| !records.is_empty());
        match (partition.snapshot_id.end_offset, has_records, partition.high_watermark) {
            (-1, false, -1) => "nothing".to_owned(),
            (-1, true, -1) => "records".to_owned(),
            (-1, true, _) => "records and high watermark".to_owned(),
            (end, ..) => format!("snapshot {end}"),
        }
    }

    fn is_snapshot_awaited(&self, offset: Offset) -> bool {
        self.published.borrow().awaited_snapshots.is_any_beyond(offset)
    }
}

#[tokio::test]
async fn starting_broker_gets_watermark_with_last_batch() {
    let cluster = append_no_ops(delete(cluster(), "t"));
    let leader = Leader::new(&cluster, &[]);
    let last = end(&cluster) - 1;
    for (broker, high_watermark) in [(2, 1), (2, -1), (1, -1)] {
        assert_eq!(leader.fetch(broker, last - 3, high_watermark).await, "records");
        assert_eq!(leader.fetch(broker, last, high_watermark).await, "records and high watermark");
    }
    // A running broker, and an observer that is no broker.
    for (broker, high_watermark) in [(1, 1), (9, -1)] {
        let response = leader.fetch(broker, last - 3, high_watermark).await;
        assert_eq!(response, "records and high watermark");
    }
}

#[tokio::test]
async fn snapshot_with_stale_replicas_is_not_served() {
    let old_end = end(&cluster());
    let cluster = delete(cluster(), "t");
    let leader = Leader::new(&cluster, &[old_end]);
    let awaited_end = end(&cluster);
    for unaffected in [3, 9] {
        assert_eq!(leader.fetch(unaffected, 1, -1).await, format!("snapshot {old_end}"));
    }
    assert!(!leader.is_snapshot_awaited(old_end));
    assert_eq!(leader.fetch(2, 1, -1).await, "nothing");
    assert!(leader.is_snapshot_awaited(old_end) && !leader.is_snapshot_awaited(awaited_end));

    // Changes while the snapshot is written do not keep the broker waiting.
    let cluster = delete(cluster.topic("u", &[&[1, 2]]), "u");
    leader.publish(&cluster, &[old_end, awaited_end]);
    assert_eq!(leader.fetch(2, 1, -1).await, format!("snapshot {awaited_end}"));
    assert_eq!(leader.fetch(1, 1, -1).await, "nothing");
}

#[tokio::test]
async fn unregistered_broker_gets_no_stale_state() {
    let mut cluster = cluster();
    let broker_epoch = cluster.image.broker(BrokerId(2)).unwrap().epoch;
    cluster.write([UnregisterBrokerRecord { broker_id: BrokerId(2), broker_epoch }]);
    let old_end = end(&cluster);
    let cluster = append_no_ops(delete(cluster, "t"));
    assert_eq!(Leader::new(&cluster, &[]).fetch(2, old_end, 1).await, "records");
    assert_eq!(Leader::new(&cluster, &[old_end]).fetch(2, 1, -1).await, "nothing");
}

#[tokio::test]
async fn broker_that_missed_restoration_gets_snapshot() {
    let deletion = end(&cluster());
    let cluster = append_no_ops(delete(cluster(), "t").topic("t", &[&[1]]));
    let leader = Leader::new(&cluster, &[]);
    let restored_end = end(&cluster);
    assert_eq!(leader.fetch(1, deletion, deletion).await, "nothing");
    leader.publish(&cluster, &[1, restored_end]);
    assert_eq!(leader.fetch(1, deletion, deletion).await, format!("snapshot {restored_end}"));
    // This one has seen the deletion, and that one has no replica of the topic.
    assert_eq!(leader.fetch(1, deletion + 1, deletion + 1).await, "records and high watermark");
    assert_eq!(leader.fetch(3, deletion, deletion).await, "records and high watermark");

    // The snapshot that it has just loaded would end its process.
    let cluster = delete(cluster, "t").topic("t", &[&[1]]);
    leader.publish(&cluster, &[1, restored_end]);
    assert_eq!(leader.fetch(1, restored_end, restored_end).await, "nothing");
    assert!(leader.is_snapshot_awaited(restored_end));
}

#[test]
fn new_topic_counts_as_restored_after_tombstone_eviction() {
    let offset = end(&cluster());
    let cluster = delete(cluster(), "t").topic("new", &[&[1]]);
    assert!(!has_missed_restoration(&cluster.image, BrokerId(1), offset));
    let cluster = delete(cluster.topic("large", &vec![&[3][..]; TOMBSTONES_MAX]), "large");
    assert!(has_missed_restoration(&cluster.image, BrokerId(1), offset));
    assert!(!has_missed_restoration(&cluster.image, BrokerId(2), offset));
    assert!(have_replicas_changed(&cluster.image, BrokerId(2), offset));
}

#[test]
fn snapshot_wait_expires_without_fetches() {
    let awaited = AwaitedSnapshots::default();
    awaited.add(BrokerId(1), 70, Ticks(0));
    assert_eq!(awaited.end_for(BrokerId(1), Ticks(0).plus_ms(WAITING_MS_MAX)), Some(70));
    let later = Ticks(0).plus_ms(WAITING_MS_MAX + 1);
    assert_eq!(awaited.end_for(BrokerId(1), later), None);
    awaited.add(BrokerId(2), 50, later);
    assert!(awaited.is_any_beyond(49) && !awaited.is_any_beyond(50));
}

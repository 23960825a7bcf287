//! What a broker that is behind gets from the fetch server.

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use tokio::sync::watch;

use super::*;
use crate::feed::PublishedState;
use crate::feed::delayed_fetch::FetchServer;
use crate::feed::metadata_log::MetadataLog;
use crate::feed::metadata_log::tests::test_batch;
use crate::feed::testing::{CLUSTER, leader_state, state_with_snapshots};
use yakt_core::base::ids::METADATA_TOPIC_ID;
use yakt_core::base::time_and_random::ManualClock;
use yakt_core::image::changes_since::TOMBSTONES_MAX;
use yakt_core::records::{NoOpRecord, RemoveTopicRecord, UnregisterBrokerRecord};
use yakt_core::rules::test_cluster::{TestCluster, topic_id};

const EPOCH: i32 = 5;

/// Brokers 1 to 3, of which 2 is fenced, and topic `t` on 1 and 2.
fn cluster_fixture() -> TestCluster {
    TestCluster::new().with_brokers(3).with_topic("t", &[&[1, 2]]).with_fenced_brokers(&[2])
}

fn delete_topic(mut cluster: TestCluster, name: &str) -> TestCluster {
    cluster.write_records([RemoveTopicRecord { topic_id: topic_id(name) }]);
    cluster
}

fn append_no_ops(mut cluster: TestCluster) -> TestCluster {
    cluster.write_records([NoOpRecord {}, NoOpRecord {}]);
    cluster
}

fn end_offset(cluster: &TestCluster) -> Offset {
    cluster.image.end_offset()
}

/// A leader with a batch for each record.
struct Leader {
    published_state: watch::Sender<Arc<PublishedState>>,
    fetch_server: FetchServer,
}

impl Leader {
    fn new(cluster: &TestCluster, snapshots: &[Offset]) -> Self {
        let (published_state, receiver) = watch::channel(Arc::new(leader_state()));
        let fetch_server = FetchServer::new(receiver, Arc::new(ManualClock::at(0)), CLUSTER, 2_000);
        let leader = Self { published_state, fetch_server };
        leader.publish(cluster, snapshots);
        leader
    }

    fn publish(&self, cluster: &TestCluster, snapshots: &[Offset]) {
        let mut log = MetadataLog::default();
        (0..end_offset(cluster)).for_each(|offset| log.push(test_batch(offset, EPOCH, 1)));
        let state_before = PublishedState::clone(&self.published_state.borrow());
        let state = PublishedState { image: cluster.image.clone(), log, ..state_before };
        let ids: Vec<_> = snapshots.iter().map(|end| (EPOCH, *end)).collect();
        self.published_state.send_replace(Arc::new(state_with_snapshots(state, &ids)));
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
            self.fetch_server.handle_fetch(&request, 18, "CONTROLLER").await.expect("a response").0;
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
        self.published_state.borrow().awaited_snapshots.is_any_beyond(offset)
    }
}

#[tokio::test]
async fn starting_broker_gets_watermark_with_last_batch() {
    let cluster = append_no_ops(delete_topic(cluster_fixture(), "t"));
    let leader = Leader::new(&cluster, &[]);
    let last_offset = end_offset(&cluster) - 1;
    for (broker, high_watermark) in [(2, 1), (2, -1), (1, -1)] {
        assert_eq!(leader.fetch(broker, last_offset - 3, high_watermark).await, "records");
        assert_eq!(
            leader.fetch(broker, last_offset, high_watermark).await,
            "records and high watermark"
        );
    }
    // A running broker, and an observer that is not a broker.
    for (broker, high_watermark) in [(1, 1), (9, -1)] {
        let response = leader.fetch(broker, last_offset - 3, high_watermark).await;
        assert_eq!(response, "records and high watermark");
    }
}

#[tokio::test]
async fn snapshot_with_stale_replicas_is_not_served() {
    let old_end = end_offset(&cluster_fixture());
    let cluster = delete_topic(cluster_fixture(), "t");
    let leader = Leader::new(&cluster, &[old_end]);
    let awaited_end = end_offset(&cluster);
    for unaffected_broker in [3, 9] {
        assert_eq!(leader.fetch(unaffected_broker, 1, -1).await, format!("snapshot {old_end}"));
    }
    assert!(!leader.is_snapshot_awaited(old_end));
    assert_eq!(leader.fetch(2, 1, -1).await, "nothing");
    assert!(leader.is_snapshot_awaited(old_end) && !leader.is_snapshot_awaited(awaited_end));

    // Changes while the snapshot is written do not keep the broker waiting.
    let cluster = delete_topic(cluster.with_topic("u", &[&[1, 2]]), "u");
    leader.publish(&cluster, &[old_end, awaited_end]);
    assert_eq!(leader.fetch(2, 1, -1).await, format!("snapshot {awaited_end}"));
    assert_eq!(leader.fetch(1, 1, -1).await, "nothing");
}

#[tokio::test]
async fn unregistered_broker_gets_no_stale_state() {
    let mut cluster = cluster_fixture();
    let broker_epoch = cluster.image.broker(BrokerId(2)).unwrap().epoch;
    cluster.write_records([UnregisterBrokerRecord { broker_id: BrokerId(2), broker_epoch }]);
    let old_end = end_offset(&cluster);
    let cluster = append_no_ops(delete_topic(cluster, "t"));
    assert_eq!(Leader::new(&cluster, &[]).fetch(2, old_end, 1).await, "records");
    assert_eq!(Leader::new(&cluster, &[old_end]).fetch(2, 1, -1).await, "nothing");
}

#[tokio::test]
async fn broker_that_missed_topic_deletion_and_restore_gets_snapshot() {
    let deletion = end_offset(&cluster_fixture());
    let cluster = append_no_ops(delete_topic(cluster_fixture(), "t").with_topic("t", &[&[1]]));
    let leader = Leader::new(&cluster, &[]);
    let restored_end = end_offset(&cluster);
    assert_eq!(leader.fetch(1, deletion, deletion).await, "nothing");
    leader.publish(&cluster, &[1, restored_end]);
    assert_eq!(leader.fetch(1, deletion, deletion).await, format!("snapshot {restored_end}"));
    // This one has seen the deletion, and that one has no replica of the topic.
    assert_eq!(leader.fetch(1, deletion + 1, deletion + 1).await, "records and high watermark");
    assert_eq!(leader.fetch(3, deletion, deletion).await, "records and high watermark");

    // The snapshot that it has just loaded would end its process.
    let cluster = delete_topic(cluster, "t").with_topic("t", &[&[1]]);
    leader.publish(&cluster, &[1, restored_end]);
    assert_eq!(leader.fetch(1, restored_end, restored_end).await, "nothing");
    assert!(leader.is_snapshot_awaited(restored_end));
}

#[test]
fn new_topic_counts_as_restored_after_tombstone_eviction() {
    let offset = end_offset(&cluster_fixture());
    let cluster = delete_topic(cluster_fixture(), "t").with_topic("new", &[&[1]]);
    assert!(!has_missed_restoration(&cluster.image, BrokerId(1), offset));
    let cluster =
        delete_topic(cluster.with_topic("large", &vec![&[3][..]; TOMBSTONES_MAX]), "large");
    assert!(has_missed_restoration(&cluster.image, BrokerId(1), offset));
    assert!(!has_missed_restoration(&cluster.image, BrokerId(2), offset));
    assert!(have_replicas_changed(&cluster.image, BrokerId(2), offset));
}

#[test]
fn snapshot_wait_expires_without_fetches() {
    let awaited_snapshots = AwaitedSnapshots::default();
    awaited_snapshots.add(BrokerId(1), 70, Ticks(0));
    assert_eq!(
        awaited_snapshots.awaited_end_offset(BrokerId(1), Ticks(0).plus_ms(WAITING_MS_MAX)),
        Some(70)
    );
    let later_time = Ticks(0).plus_ms(WAITING_MS_MAX + 1);
    assert_eq!(awaited_snapshots.awaited_end_offset(BrokerId(1), later_time), None);
    awaited_snapshots.add(BrokerId(2), 50, later_time);
    assert!(awaited_snapshots.is_any_beyond(49) && !awaited_snapshots.is_any_beyond(50));
}

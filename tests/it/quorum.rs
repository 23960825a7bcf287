//! Black-box tests of a quorum of one, with an in-process node and a real store. Quorums of several nodes are tested in
//! `tests/sim/real_nodes/scenarios`.

pub(crate) mod node;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};
use yakt::internals::controller::{ProposalOutcome, QuorumEvent, RaftClient};
use yakt::internals::quorum::Quorum;
use yakt::internals::security::ConnectionSecurity;
use yakt::internals::system::clock::SystemClock;
use yakt_core::base::ids::{BrokerId, Uuid};
use yakt_core::base::time_and_random::Clock;
use yakt_core::records::{BeginTransactionRecord, EndTransactionRecord, NoOpRecord, TopicRecord};
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::Settings;

use node::{Decider, Node};

/// A quorum of one, with its metadata here.
pub(crate) fn standalone_settings(directory: &Path) -> Settings {
    let node_id = BrokerId(1);
    Settings {
        identity: NodeIdentity {
            cluster_id: "test-cluster".to_owned(),
            directory_id: Uuid::from_u128(0x1000),
            ..NodeIdentity::default()
        },
        node_id,
        metadata_log_dir: directory.to_owned(),
        controller_quorum_voters: vec![(node_id, "127.0.0.1".to_owned(), 9093)],
        ..Settings::default()
    }
}

/// The last epoch before those of a quorum that begins now: the seconds since the start of 2026.
fn epoch_from_clock() -> i64 {
    (SystemClock::new().now() - 1_767_225_600_000).max(0) / 1_000
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn single_node_leads_commits_and_recovers() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::start(standalone_settings(directory.path())).await;
    let (epoch, image) = node.wait_for_leadership().await;
    // No life of a cluster before this one can have had that epoch.
    let clock_epoch = epoch_from_clock();
    assert!((clock_epoch - 60..=clock_epoch + 1).contains(&i64::from(epoch)), "{epoch}");
    assert_eq!(image.end_offset(), 0);
    assert!(node.state_receiver.borrow().quorum.active);
    assert!(node.is_leader_with_quorum());

    let mut decider = Decider::new(epoch, image);
    for name in ["a", "b", "c"] {
        node.quorum.propose(decider.topic_proposal(name));
    }
    let applied_outcomes: Vec<_> =
        (1..=3).map(|ticket| (ticket, ProposalOutcome::Applied)).collect();
    assert_eq!(node.wait_for_outcomes(3).await, applied_outcomes);
    assert_eq!(node.end_offset(), 3);
    node.quorum.stop().await.unwrap();
    drop(node);

    let mut node = Node::start(standalone_settings(directory.path())).await;
    let (second_epoch, image) = node.wait_for_leadership().await;
    assert!(second_epoch > epoch, "{second_epoch}");
    assert_eq!(image.end_offset(), 3);

    // Brokers have followed other controllers meanwhile.
    let seen_epoch = second_epoch + 100_000;
    node.quorum.exceed_seen_epoch(seen_epoch).await;
    let (third_epoch, _) = node.wait_for_leadership().await;
    assert_eq!(third_epoch, seen_epoch + 1);
    node.quorum.exceed_seen_epoch(third_epoch).await;
    node.quorum.exceed_seen_epoch(i32::MAX).await;
    node.quorum.barrier(third_epoch);
    let QuorumEvent::Barrier { image: Some(image), .. } = node.next_event().await else {
        panic!("it leads on")
    };
    assert!(image.topic_by_name("b").is_some());
    node.quorum.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn stale_batch_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::start(standalone_settings(directory.path())).await;
    let (epoch, image) = node.wait_for_leadership().await;
    let mut decider = Decider::new(epoch, image.clone());
    node.quorum.propose(decider.topic_proposal("a"));
    // This one gets lost on the way: all that was decided on it is void.
    decider.topic_proposal("lost");
    node.quorum.propose(decider.topic_proposal("b"));
    node.quorum.propose(decider.topic_proposal("c"));
    let expected =
        [(1, ProposalOutcome::Applied), (3, ProposalOutcome::Void), (4, ProposalOutcome::Void)];
    assert_eq!(node.wait_for_outcomes(3).await, expected);

    // Settling: a barrier, a new run on what was really applied.
    node.quorum.barrier(epoch);
    let QuorumEvent::Barrier { image: Some(image), .. } = node.next_event().await else {
        panic!("no barrier")
    };
    assert_eq!(image.end_offset(), 1);
    decider.run += 1;
    decider.ahead_image = image;
    node.quorum.propose(decider.topic_proposal("b"));
    assert_eq!(node.wait_for_outcomes(1).await, [(5, ProposalOutcome::Applied)]);
    assert_eq!(node.end_offset(), 2);

    // A proposal of another term is not even appended.
    decider.epoch += 1;
    node.quorum.propose(decider.decide(&[NoOpRecord {}.into()]));
    assert_eq!(node.wait_for_outcomes(1).await, [(6, ProposalOutcome::NotAppended)]);
    node.quorum.stop().await.unwrap();
}

/// Brokers get its batches; readers of the image and snapshots see all of the transaction or none of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn metadata_transaction_is_visible_after_its_end() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::start(standalone_settings(directory.path())).await;
    let (epoch, image) = node.wait_for_leadership().await;
    let mut decider = Decider::new(epoch, image);
    node.quorum.propose(decider.topic_proposal("before"));
    let name = Some("a transaction".to_owned());
    let topic = TopicRecord { name: "within".to_owned(), topic_id: Uuid::from_u128(1) };
    let records = [BeginTransactionRecord { name }.into(), topic.into()];
    node.quorum.propose(decider.decide(&records));
    node.wait_for_outcomes(2).await;
    let visible_topics = |node: &Node| {
        let published_state = node.state_receiver.borrow();
        let has_topic = |name: &str| published_state.image.topic_by_name(name).is_some();
        assert_eq!(published_state.image.open_transaction(), None);
        assert_eq!(published_state.log.end(), 3);
        (has_topic("before"), has_topic("within"))
    };
    assert_eq!(visible_topics(&node), (true, false));
    let snapshot = timeout(Duration::from_secs(2), node.quorum.take_snapshot()).await;
    assert!(snapshot.is_err(), "a snapshot within a transaction");
    node.quorum.stop().await.unwrap();
    drop(node);

    // The next leader knows what it has to abort or continue.
    let mut node = Node::start(standalone_settings(directory.path())).await;
    let (epoch, image) = node.wait_for_leadership().await;
    assert_eq!(image.open_transaction(), Some("a transaction"));
    assert_eq!(visible_topics(&node), (true, false));
    let mut decider = Decider::new(epoch, image);
    node.quorum.propose(decider.decide(&[EndTransactionRecord {}.into()]));
    node.wait_for_outcomes(1).await;
    assert!(node.state_receiver.borrow().image.topic_by_name("within").is_some());
    node.quorum.take_snapshot().await.unwrap();
    node.quorum.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn directory_is_locked_by_one_process() {
    let directory = tempfile::tempdir().unwrap();
    let node = Node::start(standalone_settings(directory.path())).await;
    let clock = Arc::new(SystemClock::new());
    let second_start = Quorum::start(
        Arc::new(standalone_settings(directory.path())),
        ConnectionSecurity::none(),
        clock,
        Vec::new(),
    )
    .await;
    let message = format!("{:#}", second_start.err().unwrap());
    assert!(message.contains(directory.path().to_str().unwrap()), "{message}");
    assert!(message.contains("in use"), "{message}");
    node.quorum.stop().await.unwrap();
}

/// Writes and syncs to its files still succeed, but the files could never be read again.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn node_fails_when_directory_is_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    std::fs::create_dir(&data).unwrap();
    let mut node = Node::start(standalone_settings(&data)).await;
    node.wait_for_leadership().await;
    // A new file may appear while the directory is deleted file by file.
    std::fs::rename(&data, directory.path().join("gone")).unwrap();
    let message = timeout(node::TIMEOUT, node.quorum.fault().raised()).await.unwrap();
    assert!(message.contains("was deleted"), "{message}");
}

/// Proposes topics all at once, and waits until they are applied.
async fn commit_topics(node: &mut Node, decider: &mut Decider, prefix: &str, count: usize) {
    for number in 0..count {
        node.quorum.propose(decider.topic_proposal(&format!("{prefix}{number}")));
    }
    let outcomes = node.wait_for_outcomes(count).await;
    assert!(outcomes.iter().all(|(_, outcome)| *outcome == ProposalOutcome::Applied));
}

#[test]
fn node_restarts_from_snapshot_and_log() {
    let directory = tempfile::tempdir().unwrap();
    let settings = |directory: &Path| Settings {
        metadata_log_max_record_bytes_between_snapshots: 4_096,
        ..standalone_settings(directory)
    };
    let runtime = Runtime::new().unwrap();
    let (node, epoch, state_before) = runtime.block_on(async {
        let mut node = Node::start(settings(directory.path())).await;
        let (epoch, image) = node.wait_for_leadership().await;
        let mut decider = Decider::new(epoch, image);
        for round in 0..4 {
            commit_topics(&mut node, &mut decider, &format!("r{round}-"), 100).await;
            let snapshot_id = node.quorum.take_snapshot().await.unwrap();
            assert_eq!((snapshot_id.end_offset, snapshot_id.epoch), (100 * (round + 1), epoch));
        }
        commit_topics(&mut node, &mut decider, "above", 10).await;
        let state_before = {
            let published_state = node.state_receiver.borrow();
            assert_eq!(published_state.snapshots.len(), 2, "two are kept");
            assert_eq!(published_state.log_start(), 300);
            published_state.image.clone()
        };
        (node, epoch, state_before)
    });
    // The node ends as by `kill -9`.
    runtime.shutdown_timeout(node::TIMEOUT);
    drop(node);

    Runtime::new().unwrap().block_on(async {
        let lock_path = directory.path().join("raft/lock");
        while std::fs::File::open(&lock_path).unwrap().try_lock().is_err() {
            sleep(Duration::from_millis(10)).await;
        }
        let mut node = Node::start(settings(directory.path())).await;
        let (_, image) = node.wait_for_leadership().await;
        assert!(image == state_before, "the image changed over a restart");
        let published_state = node.state_receiver.borrow().clone();
        assert_eq!(published_state.log_start(), 300);
        assert_eq!(published_state.log.epochs().len(), 1, "a term without records has no start");
        // What lies before the snapshot comes from disk: raft has given it up, history has not.
        let old_batches = published_state.log.slice(5, 1).unwrap();
        assert_eq!((old_batches[0].base_offset(), old_batches[0].epoch()), (5, epoch));
        let record_count: i64 = published_state
            .log
            .slice(0, usize::MAX)
            .unwrap()
            .iter()
            .map(|batch| i64::from(batch.record_count()))
            .sum();
        assert_eq!(record_count, 410);
        // What was kept of the past, and what it was in the beginning.
        let history = published_state.log.history().unwrap();
        let ends =
            [(-1, 399), (-1, 299), (300, 399), (-1, 400)].map(|(after_offset, last_offset)| {
                history.state(after_offset, last_offset).unwrap().map(|image| image.end_offset())
            });
        assert_eq!((ends, history.oldest_state()), ([Some(300), Some(0), None, Some(400)], 0));
        node.quorum.stop().await.unwrap();
    });
}

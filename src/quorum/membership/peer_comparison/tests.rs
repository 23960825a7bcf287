use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::*;
use crate::controller::{Proposal, RaftClient};
use crate::ids::{BrokerId, Uuid};
use crate::quorum::OfflineLog;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages::{self, PeerStatus, TRANSFER_LEADER};
use crate::quorum::testing::{TestNode, TestQuorum, wait_until};
use crate::records::batch::Batch;
use crate::records::{FeatureLevelRecord, NoOpRecord, PartitionRecord, Record, TopicRecord};
use crate::settings::Settings;
use crate::time_and_random::SystemClock;

const YEAR_MS: i64 = 365 * 86_400_000;

fn findings(node: &TestNode) -> Vec<String> {
    let findings = node.identities().connection_security().findings().all().into_iter();
    let kinds =
        [FindingKind::DifferentState, FindingKind::WrongClock].map(FindingKind::problem_name);
    let findings = findings.filter(|finding| kinds.contains(&finding.problem.as_str()));
    findings.map(|finding| format!("{}: {}", finding.problem, finding.observation)).collect()
}

/// A topic with so many partitions that a debug build does not check the leader's image against the records.
fn large_topic(name: &str) -> Vec<Record> {
    let (topic_id, replicas) = (Uuid::from_u128(0x7000), vec![BrokerId(1)]);
    let partitions = (0..1_001).map(|partition_id| {
        let (replicas, isr) = (replicas.clone(), replicas.clone());
        PartitionRecord { partition_id, topic_id, replicas, isr, ..Default::default() }.into()
    });
    let version = FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 20 };
    let topic = TopicRecord { name: name.to_owned(), topic_id };
    [version.into(), topic.into()].into_iter().chain(partitions).collect()
}

/// Commits `records` with this time. The leader's own image gets `leader_records` instead.
async fn commit(leader: &TestNode, time: i64, records: &[Record], leader_records: &[Record]) {
    let state = leader.quorum().0.publisher.current_state();
    let (offset, epoch) = (state.image.end_offset(), state.quorum.epoch);
    let batch = |records| Batch::build(offset, epoch, time, 20, records).unwrap();
    let mut after = state.image.clone();
    after.apply_batch(&batch(leader_records), &[]).unwrap();
    let (batch, sessionless, origins) = (batch(records), Vec::new(), Vec::new());
    leader.quorum().propose(Proposal {
        ticket: 1,
        epoch,
        run: 1,
        batch,
        sessionless,
        origins,
        after,
    });
    wait_until("the batch is applied", || end_offset(leader) > offset).await;
}

fn end_offset(node: &TestNode) -> i64 {
    node.quorum().0.publisher.current_state().image.end_offset()
}

fn newest_hash(node: &TestNode) -> Option<StateHash> {
    node.identities().state_hashes().report().hashes.first().copied()
}

async fn offer_leadership(from: &TestNode, to: &TestNode) -> PeerStatus {
    let vote = from.raft().with_raft_state(|state| *state.vote_ref()).await.unwrap();
    let header = from.identities().request_header(to.id(), to.settings.directory_id);
    let mut body = Vec::new();
    peer_messages::write_request_header(&mut body, &header);
    let request = openraft::raft::TransferLeaderRequest::new(vote, to.id(), None);
    peer_messages::write_transfer_request(&mut body, &request);
    let response = to.quorum().answer_peer(TRANSFER_LEADER, 0, body.into()).await.unwrap();
    peer_messages::read_response_header(&mut ByteReader(response)).unwrap().0
}

#[tokio::test]
async fn leader_with_a_wrong_state_resigns_and_is_repaired_by_an_empty_directory() {
    let mut quorum = TestQuorum::new(3);
    for node in &mut quorum.nodes {
        node.start().await;
    }
    let wrong = quorum.wait_for_leader().await;
    let others = [(wrong + 1) % 3, (wrong + 2) % 3];
    let wrong_node = &quorum.nodes[wrong];
    commit(wrong_node, 1_000, &large_topic("orders"), &large_topic("orderr")).await;
    // Otherwise the next comparison may be a minute away.
    for node in &quorum.nodes {
        node.identities().state_hashes().image_capture.request(1_003);
    }
    wait_until("it resigns", || others.iter().any(|index| quorum.nodes[*index].is_leader())).await;
    let [finding] = &findings(wrong_node)[..] else { panic!("{:?}", findings(wrong_node)) };
    assert!(
        finding.starts_with("different_state: the metadata at offset 1003 differs"),
        "{finding}"
    );
    assert!(!wrong_node.identities().can_become_candidate());
    let leader = &quorum.nodes[quorum.wait_for_leader_among(&others).await];
    let wrong_id = wrong_node.id();
    wait_until("the leader knows", || !leader.identities().may_lead(wrong_id)).await;
    assert!(others.iter().all(|index| leader.identities().may_lead(quorum.nodes[*index].id())));
    assert_eq!(offer_leadership(leader, wrong_node).await, PeerStatus::Refused);

    quorum.nodes[wrong].stop().await;
    quorum.nodes[wrong].replace_directory();
    quorum.nodes[wrong].start().await;
    let repaired_node = &quorum.nodes[wrong];
    wait_until("all voters have one hash", || {
        let hash = newest_hash(repaired_node).filter(|hash| hash.end_offset == 1_003);
        repaired_node.identities().is_voter()
            && hash.is_some()
            && others.iter().all(|index| newest_hash(&quorum.nodes[*index]) == hash)
    })
    .await;
    wait_until("nothing is reported", || {
        quorum
            .nodes
            .iter()
            .all(|node| findings(node).is_empty() && node.identities().may_lead(wrong_id))
    })
    .await;
    quorum.stop_all().await;
}

#[tokio::test]
async fn nodes_hash_the_same_offset_while_the_log_grows() {
    let mut quorum = TestQuorum::new(3);
    let leader = quorum.start_all().await;
    let leader = &quorum.nodes[leader];
    let records = large_topic("orders");
    commit(leader, 1_000, &records, &records).await;
    let offset = end_offset(leader) + 2;
    for node in &quorum.nodes {
        node.identities().state_hashes().image_capture.request(offset);
    }
    let records = [NoOpRecord {}.into()];
    let has_common_hash = || {
        let reports = quorum.nodes.iter().map(|node| node.identities().state_hashes().report());
        let reports: Vec<_> = reports.collect();
        let mut hashes = reports[0].hashes.iter().filter(|hash| hash.end_offset >= offset);
        hashes.any(|hash| reports.iter().all(|report| report.hashes.contains(hash)))
    };
    let write = async {
        loop {
            commit(leader, 1_000, &records, &records).await;
        }
    };
    tokio::select! {
        () = wait_until("all have one hash", has_common_hash) => {}
        () = write => {}
    }
    assert!(quorum.nodes.iter().all(|node| findings(node).is_empty()));
    quorum.stop_all().await;
}

#[tokio::test]
async fn wrong_clock_is_reported_and_corrected_by_the_other_voters() {
    let mut quorum = TestQuorum::new(3);
    quorum.start_all().await;
    let error_ms = |node: &TestNode| (node.quorum().clock().now() - SystemClock::new().now()).abs();
    let is_reported = |node: &TestNode| {
        let is_expected = |finding: &String| {
            finding.starts_with("wrong_clocks: the clock is 3153")
                && finding.ends_with(" s ahead of those of a majority of the voters")
        };
        findings(node).iter().any(is_expected)
    };
    quorum.nodes[0].stop().await;
    quorum.nodes[0].clock.shift_ms.store(YEAR_MS, Ordering::Relaxed);
    quorum.nodes[0].start().await;
    let node = &quorum.nodes[0];
    wait_until("it may be elected", || node.identities().can_become_candidate()).await;
    assert!(error_ms(node) < 60_000);
    wait_until("the clock is reported", || is_reported(node)).await;

    node.clock.shift_ms.store(0, Ordering::Relaxed);
    let is_all_well = || quorum.nodes.iter().all(|node| findings(node).is_empty());
    wait_until("the finding ends", is_all_well).await;
    node.clock.shift_ms.store(YEAR_MS, Ordering::Relaxed);
    assert!(quorum.nodes.iter().all(|node| error_ms(node) < 60_000));
    wait_until("the jump is reported", || is_reported(node)).await;
    quorum.stop_all().await;
}

#[tokio::test]
async fn records_are_found_by_time_after_the_log_has_returned_from_the_future() {
    const NOW: i64 = 1_800_000_000_000;
    let mut quorum = TestQuorum::new(1);
    quorum.start_all().await;
    let records = [NoOpRecord {}.into()];
    let times = [NOW, NOW + YEAR_MS, NOW + YEAR_MS, NOW + 10_000, NOW + 20_000, NOW + 30_000];
    for (index, time) in times.into_iter().enumerate() {
        commit(&quorum.nodes[0], time, &records, &records).await;
        if index == 1 {
            quorum.nodes[0].quorum().take_snapshot().await.unwrap();
        }
    }
    for takes_snapshot in [false, true, false] {
        let node = &mut quorum.nodes[0];
        wait_until("the log is applied", || end_offset(node) == 6).await;
        let state = node.quorum().0.publisher.current_state();
        let offset_at = |seconds: i64| {
            state.log.history().unwrap().offset_for_time(NOW + seconds * 1_000).unwrap()
        };
        // The records from the future count as written just before the correction.
        let expected = [Some(0), Some(1), Some(1), Some(4), Some(5), None];
        assert_eq!([0, 5, 10, 15, 25, 35].map(offset_at), expected);
        assert_eq!(state.image.last_time(), NOW + 30_000);
        assert_eq!([5_000, 25_000].map(|ms| state.image.offset_before(NOW + ms)), [0, 4]);
        drop(state);
        if takes_snapshot {
            node.quorum().take_snapshot().await.unwrap();
        }
        node.stop().await;
        node.start().await;
    }
    quorum.stop_all().await;
}

#[tokio::test]
async fn snapshots_of_the_first_release_give_the_hash_of_their_log() {
    let directory = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/released/one.tar.gz");
    let mut tar = std::process::Command::new("tar");
    assert!(tar.args(["-xzf", archive]).current_dir(&directory).status().unwrap().success());
    let (path, format) = (directory.path().join("3000/data"), Settings::default().log_format);
    let stored = OfflineLog::read(&path, format, Arc::new(SystemClock::new())).await.unwrap();
    assert!(stored.published().snapshots_loaded > 0);
    let mut replayed = Image::default();
    for logged in stored.log(0).map(Result::unwrap) {
        replayed.apply_batch(&logged.batch, &logged.sessionless).unwrap();
    }
    assert_eq!(replayed.end_offset(), 152);
    assert_eq!(replayed.state_hash().unwrap(), stored.image().state_hash().unwrap());
}

use std::sync::Arc;

use super::*;
use crate::controller::{Proposal, RaftClient};
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages::{self, PeerStatus, TRANSFER_LEADER};
use crate::quorum::{OfflineLog, Quorum};
use crate::real_nodes_sim::scenarios::quorum_access::{simulate_quorum, wait_until};
use crate::security::ConnectionSecurity;
use crate::system::clock::SystemClock;
use yakt_core::base::ids::{BrokerId, Uuid, VotingStatus};
use yakt_core::records::batch::Batch;
use yakt_core::records::{NoOpRecord, PartitionRecord, Record, TopicRecord};
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::Settings;

const YEAR_MS: i64 = 365 * 86_400_000;

fn context(node: &Quorum) -> QuorumContext {
    node.0.latencies.context.clone()
}

fn findings(node: &Quorum) -> Vec<String> {
    let findings = context(node).connection_security().findings().all().into_iter();
    let kinds = [FindingKind::DifferentState, FindingKind::WrongClock];
    let findings = findings.filter(|finding| kinds.contains(&finding.kind));
    findings.map(|it| format!("{}: {}", it.kind.problem_name(), it.observation)).collect()
}

/// A topic with so many partitions that a debug build does not check the leader's image against the records.
fn large_topic(name: &str) -> Vec<Record> {
    let (topic_id, replicas) = (Uuid::from_u128(0x7000), vec![BrokerId(1)]);
    let partitions = (0..1_001).map(|partition_id| {
        let (replicas, isr) = (replicas.clone(), replicas.clone());
        PartitionRecord { partition_id, topic_id, replicas, isr, ..Default::default() }.into()
    });
    let topic = TopicRecord { name: name.to_owned(), topic_id };
    [topic.into()].into_iter().chain(partitions).collect()
}

/// The batch that follows the leader's log.
fn next_batch(leader: &Quorum, time: i64, records: &[Record]) -> Batch {
    let epoch = leader.0.publisher.current_state().quorum.epoch;
    Batch::build(end_offset(leader), epoch, time, 20, records).unwrap()
}

fn end_offset(node: &Quorum) -> i64 {
    node.0.publisher.current_state().image.end_offset()
}

fn newest_hash(node: &Quorum) -> Option<StateHash> {
    context(node).state_hashes().report().hashes.first().copied()
}

async fn offer_leadership(from: &Quorum, to: &Quorum) -> PeerStatus {
    let vote = from.0.raft.with_raft_state(|state| *state.vote_ref()).await.unwrap();
    let key = context(to).local_key();
    let header = context(from).request_header(key.node_id, key.directory_id);
    let mut body = Vec::new();
    peer_messages::write_request_header(&mut body, &header);
    let request = openraft::raft::TransferLeaderRequest::new(vote, key.node_id, None);
    peer_messages::write_transfer_request(&mut body, &request);
    let response = to.answer_peer(TRANSFER_LEADER, 0, body.into()).await.unwrap();
    peer_messages::read_response_header(&mut ByteReader(response)).unwrap().0
}

#[test]
fn leader_with_a_wrong_state_resigns_and_is_repaired_by_an_empty_directory() {
    simulate_quorum(3, async |nodes, wrong| {
        let node = |id| nodes.quorum(id);
        let others = [0, 1].map(|step| (wrong + step) % 3 + 1);
        let batch = |name| next_batch(&node(wrong), SystemClock::new().now(), &large_topic(name));
        let (batch, wrong_batch) = (batch("orders"), batch("orderr"));
        let offset = batch.next_offset();
        nodes.propose(wrong, batch, &wrong_batch);
        // Otherwise the next comparison may be a minute away.
        (1..=3).for_each(|id| context(&node(id)).state_hashes().image_capture.request(offset));
        let leads = |id: &u64| node(*id).0.publisher.current_state().quorum.active;
        wait_until("it resigns", || others.iter().any(leads)).await;
        let [finding] = &findings(&node(wrong))[..] else { panic!("{:?}", findings(&node(wrong))) };
        let expected = format!("different_state: the metadata at offset {offset} differs");
        assert!(finding.starts_with(&expected), "{finding}");
        assert!(!context(&node(wrong)).check().can_become_candidate());
        let has_wrong_image = |id: &u64| node(*id).0.publisher.current_state().has_wrong_image;
        assert_eq!((1..=3).filter(has_wrong_image).collect::<Vec<_>>(), [wrong]);
        let leader = node(others.into_iter().find(leads).unwrap());
        wait_until("the leader knows", || !context(&leader).check().may_lead(wrong)).await;
        assert!(others.iter().all(|id| context(&leader).check().may_lead(*id)));
        assert_eq!(offer_leadership(&leader, &node(wrong)).await, PeerStatus::Refused);

        nodes.stop(wrong).await;
        nodes.wipe_disk(wrong);
        nodes.start(wrong).await;
        wait_until("all voters have one hash", || {
            let hash = newest_hash(&node(wrong)).filter(|hash| hash.end_offset >= offset);
            context(&node(wrong)).membership().local().status() == VotingStatus::Voter
                && hash.is_some()
                && others.iter().all(|id| newest_hash(&node(*id)) == hash)
        })
        .await;
        let is_well =
            |node: Quorum| findings(&node).is_empty() && context(&node).check().may_lead(wrong);
        wait_until("nothing is reported", || (1..=3).map(node).all(is_well)).await;
        assert!(!has_wrong_image(&wrong));
    });
}

#[test]
fn without_a_majority_the_node_that_differs_from_its_leader_refuses_reads() {
    simulate_quorum(3, async |nodes, leader| {
        let [follower, stopped] = [0, 1].map(|step| (leader + step) % 3 + 1);
        nodes.stop(stopped).await;
        let node = |id| nodes.quorum(id);
        let batch = |name| next_batch(&node(leader), SystemClock::new().now(), &large_topic(name));
        let (batch, other_batch) = (batch("orders"), batch("orderr"));
        let offset = batch.next_offset();
        nodes.propose(leader, batch, &other_batch);
        let ids = [leader, follower];
        ids.iter().for_each(|id| context(&node(*id)).state_hashes().image_capture.request(offset));
        wait_until("both know", || ids.iter().all(|id| !findings(&node(*id)).is_empty())).await;
        let has_wrong_image = |id| node(id).0.publisher.current_state().has_wrong_image;
        assert_eq!(ids.map(has_wrong_image), [false, true]);
    });
}

#[test]
fn nodes_hash_the_same_offset_while_the_log_grows() {
    simulate_quorum(3, async |nodes, leader| {
        let all_nodes = [1, 2, 3].map(|id| nodes.quorum(id));
        let has_hash = |node| newest_hash(node).is_some();
        wait_until("the first comparison is over", || all_nodes.iter().all(has_hash)).await;
        let offset = end_offset(&nodes.quorum(leader)) + 2;
        for node in &all_nodes {
            context(node).state_hashes().image_capture.request(offset);
        }
        let has_common_hash = || {
            let reports = all_nodes.each_ref().map(|node| context(node).state_hashes().report());
            let mut hashes = reports[0].hashes.iter().filter(|hash| hash.end_offset >= offset);
            hashes.any(|hash| reports.iter().all(|report| report.hashes.contains(hash)))
        };
        let write = async {
            loop {
                nodes.write(leader).await;
                sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::select! {
            () = wait_until("all have one hash", has_common_hash) => {}
            () = write => {}
        }
        assert!(all_nodes.iter().all(|node| findings(node).is_empty()));
    });
}

/// Starts a quorum of one, and waits until it leads.
async fn start_alone(directory: &std::path::Path) -> Quorum {
    let settings = Settings {
        identity: NodeIdentity { directory_id: Uuid::from_u128(0x1001), ..NodeIdentity::default() },
        node_id: BrokerId(1),
        metadata_log_dir: directory.to_owned(),
        controller_quorum_voters: vec![(BrokerId(1), "127.0.0.1".to_owned(), 9093)],
        ..Settings::default()
    };
    let (security, clock) = (ConnectionSecurity::none(), Arc::new(SystemClock::new()));
    let (node, _, mut state) =
        Quorum::start(Arc::new(settings), security, clock, Vec::new()).await.unwrap();
    state.wait_for(|state| state.quorum.active).await.unwrap();
    node
}

async fn commit_at_time(leader: &Quorum, time: i64) {
    let batch = next_batch(leader, time, &[NoOpRecord {}.into()]);
    let (epoch, end, mut after) =
        (batch.epoch(), batch.next_offset(), leader.0.publisher.committed_image());
    after.apply_batch(&batch, &[]).unwrap();
    let (sessionless, origins) = (Vec::new(), Vec::new());
    leader.propose(Proposal { ticket: 1, epoch, run: 1, batch, sessionless, origins, after });
    leader.0.publisher.subscribe().wait_for(|state| state.image.end_offset() == end).await.unwrap();
}

#[tokio::test]
async fn records_are_found_by_time_after_the_log_has_returned_from_the_future() {
    const NOW: i64 = 1_800_000_000_000;
    let directory = tempfile::tempdir().unwrap();
    let mut node = start_alone(directory.path()).await;
    let times = [NOW, NOW + YEAR_MS, NOW + YEAR_MS, NOW + 10_000, NOW + 20_000, NOW + 30_000];
    for (index, time) in times.into_iter().enumerate() {
        commit_at_time(&node, time).await;
        if index == 1 {
            node.take_snapshot().await.unwrap();
        }
    }
    for takes_snapshot in [false, true, false] {
        let state = node.0.publisher.current_state();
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
            node.take_snapshot().await.unwrap();
        }
        node.stop().await.unwrap();
        drop(node);
        let lock_path = directory.path().join("raft/lock");
        while std::fs::File::open(&lock_path).unwrap().try_lock().is_err() {
            sleep(Duration::from_millis(10)).await;
        }
        node = start_alone(directory.path()).await;
    }
    node.stop().await.unwrap();
}

#[tokio::test]
async fn snapshots_of_the_first_release_give_the_hash_of_their_log() {
    let directory = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/released/cd7b911/one.tar.gz");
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

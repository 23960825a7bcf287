use super::*;
use crate::quorum::log::sync_times::SyncTimes;
use crate::quorum::openraft_types::EntryPayload;
use crate::quorum::testing::{TestQuorum, wait_until};

/// A leader that finds the removal of a voter half done. Returns the voter that stays and the one that is removed.
async fn leader_with_unfinished_removal(quorum: &mut TestQuorum) -> (MembershipChanges, u64, u64) {
    let leader = quorum.start_all().await;
    let [leader, staying, removed] = [0, 1, 2].map(|step| &quorum.nodes[(leader + step) % 3]);
    for node in &quorum.nodes {
        node.stop_background_tasks().await;
    }
    let changes = MembershipChanges::new(
        leader.raft().clone(),
        PeerLinks::default(),
        Latencies { sync_times: SyncTimes::default(), identities: leader.identities().clone() },
        Duration::ZERO,
    );
    wait_until("the membership is committed", || changes.committed_membership().is_some()).await;
    let nodes = changes.effective_membership();
    let nodes: BTreeMap<_, _> = nodes.nodes().map(|(id, member)| (*id, member.clone())).collect();
    let voter_sets = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([leader.id(), staying.id()])];
    let joint = Membership::new(voter_sets, nodes).unwrap();
    leader.raft().append_membership(joint, EntryPayload::Blank, []).await.unwrap();
    let is_joint = || changes.effective_membership().membership().get_joint_config().len() == 2;
    wait_until("the membership is joint", is_joint).await;
    (changes, staying.id(), removed.id())
}

fn with_second_endpoint(changes: &MembershipChanges, id: u64) -> Member {
    let mut member = changes.effective_membership().membership().get_node(&id).unwrap().clone();
    member.endpoints.extend(Member::from_address("127.0.0.1", member.endpoints[0].port).endpoints);
    member.endpoints[1].name = "SECOND".to_owned();
    member
}

#[tokio::test]
async fn new_address_does_not_keep_a_removed_voter_as_learner() {
    let mut quorum = TestQuorum::new(3);
    let (changes, staying, removed) = leader_with_unfinished_removal(&mut quorum).await;
    let member = with_second_endpoint(&changes, staying);
    changes.make_voter(staying, member.clone()).await.unwrap();
    let has_new_address =
        || changes.effective_membership().membership().get_node(&staying) == Some(&member);
    wait_until("the address is changed", has_new_address).await;
    assert_eq!(changes.effective_membership().membership().get_node(&removed), None);
    drop(changes);
    quorum.stop_all().await;
}

#[tokio::test]
async fn new_address_of_a_removed_voter_does_not_add_it_again() {
    let mut quorum = TestQuorum::new(3);
    let (changes, _, removed) = leader_with_unfinished_removal(&mut quorum).await;
    let result = changes.make_voter(removed, with_second_endpoint(&changes, removed)).await;
    assert_eq!(result.unwrap_err().to_string(), format!("node {removed} has been removed"));
    assert_eq!(changes.effective_membership().membership().get_node(&removed), None);
    drop(changes);
    quorum.stop_all().await;
}

#[test]
fn learner_is_given_up_only_without_progress() {
    let start = time::Instant::now();
    let mut progress = CatchUpProgress::new(start);
    // A long snapshot transfer, then entries, then a lag that grows and a transfer that begins again.
    let positions =
        [(u64::MAX, 10, 9), (u64::MAX, 20, 18), (900, 0, 27), (950, 0, 36), (990, 15, 38)];
    let results = positions.map(|(lag, snapshot_bytes, minutes)| {
        progress.has_stopped(lag, snapshot_bytes, start + Duration::from_secs(60 * minutes))
    });
    assert_eq!(results, [false, false, false, false, true]);
}

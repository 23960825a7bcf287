use super::*;
use crate::quorum::openraft_types::EntryPayload;
use crate::real_nodes_sim::scenarios::quorum_access::{
    SimulatedNodes, simulate_quorum, wait_until,
};
use yakt_core::base::locks::lock;

/// A leader that finds the removal of a voter half done. Returns the voter that stays and the one that is removed.
async fn leave_removal_unfinished(
    nodes: &SimulatedNodes<'_>,
    leader: u64,
) -> (MembershipChanges, u64, u64) {
    let [staying, removed] = [0, 1].map(|step| (leader + step) % 3 + 1);
    // Nothing but the test changes the membership from now on.
    for id in 1..=3 {
        let tasks =
            std::mem::take(&mut lock(&nodes.quorum(id).0.running_state).as_mut().unwrap().tasks);
        tasks.iter().for_each(|task| task.abort());
    }
    let quorum = nodes.quorum(leader);
    let (raft, latencies) = (&quorum.0.raft, quorum.0.latencies.clone());
    let changes =
        MembershipChanges::new(raft.clone(), PeerLinks::default(), latencies, Duration::ZERO);
    let members = changes.committed_membership().unwrap();
    let members: BTreeMap<_, _> =
        members.nodes().map(|(id, member)| (*id, member.clone())).collect();
    let voter_sets = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([leader, staying])];
    let joint = Membership::new(voter_sets, members).unwrap();
    raft.append_membership(joint, EntryPayload::Blank, []).await.unwrap();
    let is_joint = || changes.effective_membership().membership().get_joint_config().len() == 2;
    wait_until("the membership is joint", is_joint).await;
    (changes, staying, removed)
}

fn with_second_endpoint(changes: &MembershipChanges, id: u64) -> Member {
    let mut member = changes.effective_membership().membership().get_node(&id).unwrap().clone();
    member.endpoints.push(member.endpoints[0].clone());
    member.endpoints[1].name = "SECOND".to_owned();
    member
}

#[test]
fn new_address_does_not_keep_a_removed_voter_as_learner() {
    simulate_quorum(3, async |nodes, leader| {
        let (changes, staying, removed) = leave_removal_unfinished(nodes, leader).await;
        let member = with_second_endpoint(&changes, staying);
        changes.make_voter(staying, member.clone()).await.unwrap();
        let has_new_address =
            || changes.effective_membership().membership().get_node(&staying) == Some(&member);
        wait_until("the address is changed", has_new_address).await;
        assert_eq!(changes.effective_membership().membership().get_node(&removed), None);
    });
}

#[test]
fn new_address_of_a_removed_voter_does_not_add_it_again() {
    simulate_quorum(3, async |nodes, leader| {
        let (changes, _, removed) = leave_removal_unfinished(nodes, leader).await;
        let result = changes.make_voter(removed, with_second_endpoint(&changes, removed)).await;
        assert_eq!(result.unwrap_err().to_string(), format!("node {removed} has been removed"));
        assert_eq!(changes.effective_membership().membership().get_node(&removed), None);
    });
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

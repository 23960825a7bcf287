//! A quorum that was migrated to Kafka controllers stays migrated, whatever happens to its nodes afterwards.

use yakt::controller::{Proposal, RaftClient};
use yakt::ids::{BrokerId, Endpoint, Uuid, Voter};
use yakt::records::batch::Batch;
use yakt::records::control::ControlRecord;

use super::cluster::{Cluster, topic_names};
use super::node::Decider;

fn test_voter(id: i32) -> Voter {
    let endpoint = Endpoint { name: "CONTROLLER".into(), host: format!("c{id}"), port: 9093 };
    Voter { id: BrokerId(id), directory_id: Uuid::from_u128(1), endpoints: vec![endpoint] }
}

/// The last batch, as the leader writes it.
fn migration_proposal(decider: &mut Decider, leader: BrokerId) -> Proposal {
    let records =
        [vec![test_voter(leader.0)], vec![test_voter(41)]].map(ControlRecord::KRaftVoters);
    let ahead = &mut decider.ahead_image;
    let batch = Batch::control(ahead.end_offset(), decider.epoch, 1_000, &records).unwrap();
    ahead.apply_batch(&batch, &[]).unwrap();
    decider.last_proposal_id += 1;
    Proposal {
        ticket: decider.last_proposal_id,
        epoch: decider.epoch,
        run: decider.run,
        batch,
        sessionless: Vec::new(),
        origins: Vec::new(),
        after: ahead.clone(),
    }
}

/// The leader crashes before it can inform any node. The others elect a new leader to commit the record, and all
/// respond as the old leader would have, also after they have all restarted from a snapshot.
#[test]
fn migrated_nodes_report_last_leader_and_epoch() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 3));
    let id = cluster.nodes[leader].settings.node_id;
    let proposal = migration_proposal(&mut decider, id);
    let (runtime, node) = cluster.node(leader);
    node.quorum.propose(proposal);
    runtime.block_on(node.wait_for_outcomes(1));
    assert!(node.state_receiver.borrow().is_transferred());
    cluster.kill_node(leader);

    let (_, second_epoch, image) = cluster.wait_for_newer_leader(epoch);
    assert!(second_epoch > epoch && image.features().handed_over_by() == Some(id));
    cluster.start_node(leader);
    for index in 0..3 {
        let (runtime, node) = cluster.node(index);
        let state = runtime.block_on(node.wait_until(|state| state.is_transferred()));
        assert_eq!((state.quorum.epoch, state.quorum.leader), (epoch, Some(id)), "node {index}");
        assert!(!state.quorum.active && !node.is_leader_with_quorum());
        runtime.block_on(node.quorum.take_snapshot()).unwrap();
    }
    (0..3).for_each(|index| cluster.kill_node(index));
    (0..3).for_each(|index| cluster.start_node(index));
    let (_, third_epoch, _) = cluster.wait_for_newer_leader(second_epoch);
    assert!(third_epoch > second_epoch);
    for index in 0..3 {
        let (runtime, node) = cluster.node(index);
        let state = runtime.block_on(node.wait_until(|state| state.is_transferred()));
        assert_eq!((state.quorum.epoch, state.quorum.leader), (epoch, Some(id)), "node {index}");
    }
}

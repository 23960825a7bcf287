//! Tests adding and removing voters, also when one of them stops responding.

use std::time::Duration;

use kafka_protocol::messages::RemoveRaftVoterRequest;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep, timeout};
use yakt::controller::RaftClient;
use yakt::controller::voter_requests::VoterRequests;
use yakt::feed::PublishedState;
use yakt::ids::{BrokerId, Endpoint, Epoch, Uuid, Voter};
use yakt::quorum::Quorum;
use yakt::records::batch::Batch;
use yakt::records::control::ControlRecord;
use yakt::refusal::Refusal;
use yakt::settings::Settings;

use super::cluster::{
    Change, Cluster, Link, TIMED_OUT, serve_peer_connection, topic_names,
    with_long_election_timeout,
};
use super::node::{Decider, Node, TIMEOUT};

#[test]
fn voters_are_added_and_removed_one_by_one() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout);
    let configured_voters = cluster.nodes[0].settings.controller_quorum_voters.clone();
    cluster.nodes[0].settings.controller_quorum_voters.truncate(1);
    // These two know no voters: they wait until they are called.
    cluster.nodes[1].settings.controller_quorum_voters.clear();
    cluster.nodes[2].settings.controller_quorum_voters.clear();
    (0..3).for_each(|index| cluster.start_node(index));
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    assert_eq!(leader, 0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(0, &mut decider, &topic_names("a", 50));
    for (index, (id, host, port)) in configured_voters.into_iter().enumerate().skip(1) {
        let endpoint = Endpoint { name: "CONTROLLER".to_owned(), host, port };
        let directory_id = cluster.nodes[index].settings.directory_id;
        let voter = Voter { id, directory_id, endpoints: vec![endpoint] };
        let (runtime, node) = cluster.node(0);
        // A change that takes longer than Kafka waits gets `REQUEST_TIMED_OUT`, and continues.
        let add_result = runtime.block_on(node.quorum.add_voter(voter.clone()));
        assert!(
            add_result.as_ref().map_or_else(|refusal| refusal.code() == 7, |()| true),
            "{add_result:?}"
        );
        runtime.block_on(node.wait_until(|state| state.quorum.voters.len() == index + 1));
        let duplicate = runtime.block_on(node.quorum.add_voter(voter)).unwrap_err();
        assert_eq!(duplicate.code(), 126);
    }
    cluster.commit_topics(0, &mut decider, &topic_names("b", 50));
    cluster.assert_converged(100);

    let directory_id = cluster.nodes[2].settings.directory_id;
    let (runtime, node) = cluster.node(0);
    let remove = |directory_id| node.quorum.remove_voter(BrokerId(3), directory_id);
    let other_directory_error = runtime.block_on(remove(Uuid::from_u128(5))).unwrap_err();
    assert_eq!(other_directory_error.code(), 127, "another directory id is another voter");
    runtime.block_on(remove(directory_id)).unwrap();
    runtime.block_on(node.wait_until(|state| state.quorum.voters.len() == 2));
    cluster.commit_topics(0, &mut decider, &topic_names("c", 10));
}

/// The follower never receives the entry that removes it.
#[test]
fn removed_follower_stops_following_and_auto_joins() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 10));
    cluster.assert_converged(10);
    let removed_node = (leader + 1) % 3;
    let Settings { node_id, directory_id, .. } = cluster.nodes[removed_node].settings;
    cluster.change_voters(leader, 2, &Change::Remove(node_id, directory_id));
    let (runtime, node) = cluster.node(removed_node);
    runtime
        .block_on(node.wait_until(|state| state.quorum.leader.is_none() && !state.quorum.votes()));

    cluster.kill_node(removed_node);
    cluster.nodes[removed_node].settings.controller_quorum_auto_join_enable = true;
    cluster.start_node(removed_node);
    let (runtime, node) = cluster.node(leader);
    runtime.block_on(node.wait_until(|state| state.quorum.voters.len() == 3));
    cluster.commit_topics(leader, &mut decider, &topic_names("b", 10));
    cluster.assert_converged(20);
}

#[test]
fn removed_leader_cannot_change_voters() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 10));
    let settings = cluster.nodes[leader].settings.clone();
    let (id, host, port) = settings.controller_quorum_voters[leader].clone();
    let leader_voter = Voter {
        id,
        directory_id: settings.directory_id,
        endpoints: vec![Endpoint { name: "CONTROLLER".to_owned(), host, port }],
    };
    let (runtime, node) = cluster.node(leader);
    let removal = async {
        // It may be busy with its housekeeping.
        let is_busy = |refusal: Refusal| refusal.code() == TIMED_OUT;
        while node.quorum.remove_voter(id, settings.directory_id).await.is_err_and(is_busy) {}
    };
    runtime.block_on(async { timeout(TIMEOUT, removal).await }).expect("it stays busy");
    // It may lead on for a moment.
    let refusal = runtime.block_on(node.quorum.add_voter(leader_voter)).unwrap_err();
    assert_eq!(refusal.code(), 6, "{refusal}");
    let (new_leader, ..) = cluster.wait_for_newer_leader(epoch);
    assert_ne!(new_leader, leader);
    // No node informs it of the next term.
    let (runtime, node) = cluster.node(leader);
    runtime.block_on(node.wait_until(|state| !state.quorum.leads()));
    // It does not join again, even if it was removed before its first check of the membership.
    let (runtime, node) = cluster.node(new_leader);
    runtime.block_on(node.wait_until(|state| state.quorum.voters.len() == 2));
    runtime.block_on(async { sleep(Duration::from_secs(3)).await });
    assert_eq!(node.state_receiver.borrow().quorum.voters.len(), 2);
}

/// This happens when a node is started with another node's id, and keeps asking to join.
#[test]
fn running_voter_cannot_be_replaced() {
    const RETRY_DURATION: Duration = Duration::from_secs(12);
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (leader, ..) = cluster.wait_for_newer_leader(0);
    for target in [leader, (leader + 1) % 3] {
        let id = cluster.nodes[target].settings.node_id;
        let endpoint =
            Endpoint { name: "CONTROLLER".to_owned(), host: "127.0.0.1".to_owned(), port: 1 };
        let voter = Voter { id, directory_id: Uuid::from_u128(9), endpoints: vec![endpoint] };
        let (runtime, node) = cluster.node(leader);
        let add_attempts = async {
            let start = Instant::now();
            loop {
                let refusal = node.quorum.add_voter(voter.clone()).await.unwrap_err();
                // The leader may be busy with its housekeeping.
                if refusal.code() != TIMED_OUT && start.elapsed() > RETRY_DURATION {
                    return refusal.code();
                }
                sleep(Duration::from_millis(500)).await;
            }
        };
        let code = runtime.block_on(async { timeout(TIMEOUT, add_attempts).await });
        assert_eq!(code.expect("it is let in, and cannot be reached"), 126);
    }
}

#[test]
fn controller_joins_with_auto_join() {
    let mut cluster = Cluster::with_settings(2, with_long_election_timeout);
    let (_, host, port) = cluster.nodes[0].settings.controller_quorum_voters[0].clone();
    cluster.nodes[0].settings.controller_quorum_voters.truncate(1);
    let new_settings = &mut cluster.nodes[1].settings;
    new_settings.controller_quorum_voters.clear();
    new_settings.controller_quorum_bootstrap_servers = vec![(host, port)];
    new_settings.controller_quorum_auto_join_enable = true;
    (0..2).for_each(|index| cluster.start_node(index));
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 20));
    let (runtime, node) = cluster.node(leader);
    runtime.block_on(node.wait_until(|state| state.quorum.voters.len() == 2));
    cluster.assert_converged(20);
}

/// The first node leads alone. The second answered once, and was cut off before it had caught up. The third
/// could be a voter.
fn cluster_with_unresponsive_learner() -> (Cluster, Voter) {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout);
    let configured_voters = cluster.nodes[0].settings.controller_quorum_voters.clone();
    cluster.nodes[0].settings.controller_quorum_voters.truncate(1);
    (1..3).for_each(|index| cluster.nodes[index].settings.controller_quorum_voters.clear());
    cluster.start_node(0);
    let healthy_voter = configured_voter(&cluster, &configured_voters, 2);
    let unresponsive_voter = configured_voter(&cluster, &configured_voters, 1);
    let refusal = add_unresponsive_voter(&mut cluster, unresponsive_voter, async |_, _| {
        std::future::pending().await
    });
    assert_eq!(refusal.code(), TIMED_OUT);
    (cluster, healthy_voter)
}

fn configured_voter(
    cluster: &Cluster,
    configured_voters: &[(BrokerId, String, u16)],
    index: usize,
) -> Voter {
    let (id, host, port) = configured_voters[index].clone();
    let directory_id = cluster.nodes[index].settings.directory_id;
    Voter {
        id,
        directory_id,
        endpoints: vec![Endpoint { name: "CONTROLLER".to_owned(), host, port }],
    }
}

/// Makes the leader add a node that responds once, and stops responding before it has caught up.
fn add_unresponsive_voter(
    cluster: &mut Cluster,
    unresponsive_voter: Voter,
    concurrent_task: impl AsyncFnOnce(&Quorum, Epoch),
) -> Refusal {
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    // More than a learner may be behind.
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 100));
    let listener =
        std::net::TcpListener::bind(("127.0.0.1", unresponsive_voter.endpoints[0].port)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let is_unresponsive = |settings: &Settings| settings.node_id == unresponsive_voter.id;
    let slot = cluster.nodes.iter().find(|slot| is_unresponsive(&slot.settings));
    let settings = slot.unwrap().settings.clone();
    let (runtime, node) = cluster.node(leader);
    runtime.block_on(async {
        let added_node = Node::start(settings).await;
        let listener = TcpListener::from_std(listener).unwrap();
        let serve_once = async {
            let (stream, _) = listener.accept().await.unwrap();
            serve_peer_connection(stream, added_node.quorum.clone(), Link::default()).await;
            drop(listener);
            std::future::pending::<()>().await;
        };
        let concurrent_task = async {
            concurrent_task(&node.quorum, epoch).await;
            std::future::pending::<()>().await;
        };
        let refusal = tokio::select! {
            refusal = node.quorum.add_voter(unresponsive_voter) => refusal,
            () = serve_once => unreachable!(),
            () = concurrent_task => unreachable!(),
        };
        added_node.quorum.stop().await.unwrap();
        refusal.unwrap_err()
    })
}

/// The next leader makes it a voter as soon as it answers.
#[test]
fn leader_change_makes_voter_change_outcome_unknown() {
    let mut cluster = Cluster::with_settings(4, |settings| {
        with_long_election_timeout(settings);
        settings.controller_quorum_request_timeout_ms = 60_000;
    });
    let configured_voters = cluster.nodes[0].settings.controller_quorum_voters.clone();
    (0..3).for_each(|index| cluster.nodes[index].settings.controller_quorum_voters.truncate(3));
    cluster.nodes[3].settings.controller_quorum_voters.clear();
    (0..3).for_each(|index| cluster.start_node(index));
    let unresponsive_voter = configured_voter(&cluster, &configured_voters, 3);
    let refusal =
        add_unresponsive_voter(&mut cluster, unresponsive_voter, async |quorum, epoch| {
            sleep(Duration::from_secs(1)).await;
            quorum.resign(epoch);
        });
    assert_eq!(refusal.code(), TIMED_OUT);
    assert!(refusal.to_string().contains("It is not known"), "{refusal}");
}

#[test]
fn unresponsive_learner_can_be_removed() {
    let (mut cluster, _) = cluster_with_unresponsive_learner();
    let settings = cluster.nodes[0].settings.clone();
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(2)
        .with_voter_directory_id(cluster.nodes[1].settings.directory_id);
    let (runtime, node) = cluster.node(0);
    let mut published_state = PublishedState::clone(&node.state_receiver.borrow());
    // There is no controller here, so the test writes the voters record.
    let voters = ControlRecord::KRaftVoters(published_state.quorum.voters.to_vec());
    let end = published_state.image.end_offset();
    let batch = Batch::control(end, published_state.quorum.epoch, 1_000, &[voters]).unwrap();
    published_state.image.apply_batch(&batch, &[]).unwrap();
    let voters =
        VoterRequests { published: &published_state, settings: &settings, propose: &node.quorum };
    // It is busy for as long as it waits for the unresponsive node.
    let removal = async {
        loop {
            let code = voters.remove(&request).await.error_code;
            if code != TIMED_OUT {
                return code;
            }
        }
    };
    let removal_result = runtime.block_on(async { timeout(TIMEOUT, removal).await });
    assert_eq!(removal_result.expect("the leader stays busy"), 0);
    assert_eq!(runtime.block_on(voters.remove(&request)).error_code, 127, "it is gone");
}

#[test]
fn unresponsive_learner_does_not_block_voter_changes() {
    let (mut cluster, healthy_voter) = cluster_with_unresponsive_learner();
    cluster.start_node(2);
    cluster.change_voters(0, 2, &Change::Add(healthy_voter));

    cluster.start_node(1);
    let (runtime, node) = cluster.node(0);
    runtime.block_on(node.wait_until(|state| state.quorum.voters.len() == 3));
}

/// The node does not even know that it is a learner, so it cannot report its new address.
#[test]
fn learner_is_added_again_at_new_address() {
    let (mut cluster, _) = cluster_with_unresponsive_learner();
    let port = cluster.change_port(1);
    cluster.start_node(1);
    let Settings { node_id: id, directory_id, .. } = cluster.nodes[1].settings;
    let host = "127.0.0.1".to_owned();
    let endpoints = vec![Endpoint { name: "CONTROLLER".to_owned(), host, port }];
    cluster.change_voters(0, 2, &Change::Add(Voter { id, directory_id, endpoints }));
}

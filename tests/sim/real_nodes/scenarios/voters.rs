//! Voters are added and removed, also if one of them stops responding.

use std::sync::Arc;

use super::proxy::{APPEND, Proxy};
use super::*;
use crate::cli::voters::VoterCommand;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::controller::RaftClient;

fn timed_out() -> i16 {
    ResponseError::RequestTimedOut.code()
}

#[test]
fn voters_are_added_and_removed_one_by_one() {
    simulate(Setup::voters(1), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        for host in [Host(2), Host(3)] {
            cluster.add_spare_node(host);
            cluster.start_nodes(&[host]).await;
            within_ms(100, cluster.add_voter(leader, host)).await.unwrap();
            within_ms(20, cluster.wait_for_voters(&cluster.hosts())).await;
            let (code, _) = cluster.add_voter(leader, host).await.unwrap_err();
            assert_eq!(code, ResponseError::DuplicateVoter.code());
        }
        cluster.write(leader, 3).await;
        check_final_states(cluster).await;

        let other_directory = cluster.clients.remove_voter(leader, Host(3), Uuid::from_u128(5));
        assert_eq!(other_directory.await.unwrap(), Some(ResponseError::VoterNotFound.code()));
        assert_eq!(within_ms(50, cluster.remove_voter(leader, Host(3))).await, 0);
        within_ms(20, cluster.wait_for_voters(&[Host(1), Host(2)])).await;
        cluster.write(leader, 3).await;
        cluster.assert_leads(leader, epoch);
    });
}

/// The follower never receives the entry that removes it.
#[test]
#[ignore = "it is a long simulation"]
fn removed_follower_observes_and_auto_joins_only_after_a_restart() {
    simulate(Setup::voters(3).with(AUTO_JOIN), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let removed = cluster.others(leader)[0];
        assert_eq!(cluster.remove_voter(leader, removed).await, 0);
        let knows = cluster.wait_until(removed, "it knows that it is removed", |state| {
            state.quorum.leader.is_some() && !state.quorum.votes()
        });
        within_ms(2_000, knows).await;
        sleep_ms(10_000).await;
        within_ms(0, cluster.wait_for_voters(&cluster.others(removed))).await;
        cluster.write(removed, 1).await;

        cluster.kill_nodes(&[removed]).await;
        cluster.start_nodes(&[removed]).await;
        within_ms(4_500, cluster.wait_for_voters(&cluster.hosts())).await;
        cluster.write(leader, 3).await;
        check_final_states(cluster).await;
        cluster.assert_leads(leader, epoch);
    });
}

#[test]
fn removed_leader_cannot_change_voters() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let voter = cluster.read(leader, |state| state.quorum.leader_voter().unwrap().clone());
        // It leads on for a moment after its removal, which a request over the network would miss.
        let refusal = run_on_host(leader, async || {
            let quorum = cluster.quorum(leader);
            quorum.remove_voter(voter.id, voter.directory_id).await.unwrap();
            quorum.add_voter(voter).await.unwrap_err()
        });
        assert_eq!(refusal.await.code(), ResponseError::NotLeaderOrFollower.code());
        let (next_leader, epoch) = within_ms(300, cluster.wait_for_leader_after(epoch)).await;
        assert_ne!(next_leader, leader);
        within_ms(200, cluster.wait_until(leader, "it follows", |it| !it.quorum.leads())).await;
        // It does not join again, although it was removed before its first check of the membership.
        sleep_ms(3_000).await;
        within_ms(0, cluster.wait_for_voters(&cluster.others(leader))).await;
        cluster.assert_leads(next_leader, epoch);
    });
}

/// Only the leader may have the entry that removes it. The other voter then needs its vote, and does not get it.
#[test]
#[ignore = "it is a long simulation"]
fn leader_that_fails_during_its_removal_completes_it() {
    for delay_ms in (0..=240).step_by(20) {
        simulate(Setup { round_trip_ms: 60, ..Setup::voters(2) }, async |cluster| {
            let (leader, epoch) = cluster.form_quorum().await;
            cluster.clients.remove_voter(leader, leader, cluster.directory_id(leader));
            sleep_ms(delay_ms).await;
            cluster.kill_nodes(&cluster.hosts()).await;
            sleep_ms(100).await;
            cluster.start_nodes(&cluster.hosts()).await;
            within_ms(5_000, cluster.wait_for_leader_after(epoch)).await;
            sleep_ms(3_000).await;
            cluster.write(cluster.others(leader)[0], 1).await;
        });
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn voter_is_not_removed_if_the_others_could_not_commit_that() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let followers = cluster.others(leader);
        cluster.kill_nodes(&followers[..1]).await;
        assert_eq!(cluster.remove_voter(leader, followers[1]).await, timed_out());
        sleep_ms(5_000).await;
        cluster.write(leader, 1).await;
        cluster.assert_leads(leader, epoch);
    });
}

/// This happens when a node is started with another node's id, and keeps asking to join.
#[test]
#[ignore = "it is a long simulation"]
fn running_voter_cannot_be_replaced() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, _) = cluster.form_quorum().await;
        // A silent voter is replaced after requests for ten seconds.
        for _ in 0..12 {
            for voter in [leader, cluster.others(leader)[0]] {
                let code = cluster.clients.add_voter(leader, voter, Uuid::from_u128(9)).await;
                assert_eq!(code.unwrap(), Some(ResponseError::DuplicateVoter.code()));
            }
            sleep_ms(1_000).await;
        }
    });
}

#[test]
fn controller_joins_with_auto_join() {
    simulate(Setup::voters(1), async |cluster| {
        cluster.add_node(Host(2), &cluster.bootstrap_servers());
        cluster.configure(Host(2), AUTO_JOIN);
        within_ms(2_500, cluster.form_quorum()).await;
    });
}

/// Starts a node that passes the leader's check of a new voter, and gets no entry.
async fn start_unresponsive_node(cluster: &Cluster, host: Host) -> Arc<Proxy> {
    cluster.add_spare_node(host);
    let proxy = cluster.add_proxy(host);
    proxy.close_at(|_, key| key == APPEND);
    cluster.start_nodes(&[host]).await;
    proxy
}

/// Node 1 leads alone. Node 2 is its learner, and has ended before it has caught up.
async fn leave_unresponsive_learner(cluster: &Cluster) -> (Host, Host) {
    let ((leader, _), learner) = (cluster.form_quorum().await, Host(2));
    let proxy = start_unresponsive_node(cluster, learner).await;
    let (code, message) = within_ms(2_200, cluster.add_voter(leader, learner)).await.unwrap_err();
    assert_eq!(code, timed_out());
    assert!(message.contains("still in progress"), "{message}");
    cluster.kill_nodes(&[learner]).await;
    proxy.pass_all();
    (leader, learner)
}

/// Repeats a request while the leader waits for the learner, which it does for five seconds from its addition.
async fn repeat_while_busy(request: impl AsyncFn() -> i16) -> i16 {
    for _ in 0..12 {
        match request().await {
            code if code == timed_out() => sleep_ms(200).await,
            code => return code,
        }
    }
    panic!("the leader stays busy");
}

async fn add_voter_when_idle(cluster: &Cluster, leader: Host, voter: Host) {
    let add = async || cluster.add_voter(leader, voter).await.err().map_or(0, |(code, _)| code);
    assert_eq!(repeat_while_busy(add).await, 0);
}

#[test]
fn leader_change_makes_voter_change_outcome_unknown() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let proxy = start_unresponsive_node(cluster, Host(4)).await;
        let resign = async {
            sleep_ms(500).await;
            on_host(leader, || cluster.quorum(leader).resign(epoch));
        };
        let (result, ()) = tokio::join!(cluster.add_voter(leader, Host(4)), resign);
        let (code, message) = result.unwrap_err();
        assert_eq!(code, timed_out());
        assert!(message.contains("It is not known"), "{message}");
        // The next leader makes it a voter as soon as it answers.
        proxy.pass_all();
        within_ms(1_500, cluster.wait_for_voters(&cluster.hosts())).await;
    });
}

#[test]
fn unresponsive_learner_can_be_removed() {
    simulate(Setup::voters(1), async |cluster| {
        let (leader, learner) = leave_unresponsive_learner(cluster).await;
        let remove = async || cluster.remove_voter(leader, learner).await;
        assert_eq!(repeat_while_busy(&remove).await, 0);
        assert_eq!(remove().await, ResponseError::VoterNotFound.code());
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn unresponsive_learner_does_not_block_voter_changes() {
    simulate(Setup::voters(1), async |cluster| {
        let (leader, learner) = leave_unresponsive_learner(cluster).await;
        cluster.add_spare_node(Host(3));
        cluster.start_nodes(&[Host(3)]).await;
        add_voter_when_idle(cluster, leader, Host(3)).await;
        cluster.wait_for_voters(&[leader, Host(3)]).await;
        cluster.start_nodes(&[learner]).await;
        within_ms(1_500, cluster.wait_for_voters(&cluster.hosts())).await;
    });
}

/// The node does not even know that it is a learner, so it cannot report its new address.
#[test]
fn learner_is_added_again_at_new_address() {
    simulate(Setup::voters(1), async |cluster| {
        let (leader, learner) = leave_unresponsive_learner(cluster).await;
        cluster.move_node(learner, Host(3));
        cluster.start_nodes(&[Host(3)]).await;
        add_voter_when_idle(cluster, leader, Host(3)).await;
        within_ms(20, cluster.wait_for_voters(&[leader, Host(3)])).await;
    });
}

#[test]
fn history_names_who_has_added_and_removed_a_voter() {
    simulate(Setup::voters(1), async |cluster| {
        let (leader, _) = cluster.form_quorum().await;
        cluster.add_spare_node(Host(2));
        cluster.start_nodes(&[Host(2)]).await;
        cluster.add_voter(leader, Host(2)).await.unwrap();
        cluster.wait_for_voters(&cluster.hosts()).await;
        assert_eq!(cluster.remove_voter(leader, Host(2)).await, 0);
        cluster.wait_for_voters(&[leader]).await;
        let batches =
            cluster.read(leader, |it| it.log.history().unwrap().logged(0, 1 << 20).unwrap());
        let origins = batches.iter().filter(|it| it.batch.is_control()).flat_map(|it| &it.origins);
        let authors: Vec<_> =
            origins.map(|(_, it)| format!("{:?} {}", it.source, it.principal)).collect();
        let expected =
            ["Kafka(AddRaftVoter) User:ANONYMOUS", "Kafka(RemoveRaftVoter) User:ANONYMOUS"];
        assert_eq!(authors[authors.len() - 2..], expected);
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn status_is_not_healthy_until_a_replaced_voter_has_its_vote() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, _) = cluster.form_quorum().await;
        let host = cluster.others(leader)[0];
        cluster.clients.write_megabyte(leader).await.unwrap();
        cluster.kill_nodes(&[host]).await;
        cluster.wipe_disk(host);
        cluster.begin(Thin { kbit_per_second: 1_000 }.at(Scope::Node(Role::Node(host))));
        cluster.start_nodes(&[host]).await;
        cluster.wait_for_voters(&cluster.others(host)).await;
        sleep_ms(1_000).await;
        let problems = cluster.clients.status(leader).await.unwrap().flatten().unwrap().problems;
        assert!(problems.iter().any(|it| it.hint.contains("is being added")), "{problems:?}");
        cluster.wait_for_voters(&cluster.hosts()).await;
    });
}

/// The disk of the new node hangs, so it cannot catch up.
#[test]
#[ignore = "it is a long simulation"]
fn failed_addition_is_cancelled_by_a_removal() {
    // The leader waits for the node at first, and has given up later.
    for pause_ms in [0, 20_000] {
        simulate(Setup::voters(3), async |cluster| {
            let (leader, _) = cluster.form_quorum().await;
            let (new, voters) = (Host(4), cluster.hosts());
            cluster.add_spare_node(new);
            cluster.start_nodes(&[new]).await;
            check_final_states(cluster).await;
            let remove = async || {
                let settings = cluster.settings(leader);
                let controllers = BootstrapControllers::find(None, None, None, &settings)?;
                VoterCommand::begin(&controllers, true, |_| {}).await?.remove(BrokerId(4)).await
            };
            let error = run_on_host(Host::CLIENTS, &remove).await.unwrap_err().to_string();
            assert_eq!(error, "node 4 is not a voter; the voters are 1, 2, 3");
            let fault = cluster.begin(HangingSyncs.at(node(new)));
            cluster.add_voter(leader, new).await.unwrap_err();
            sleep_ms(pause_ms).await;
            let text =
                within_ms(1_000, run_on_host(Host::CLIENTS, &remove)).await.unwrap().unwrap();
            assert!(text.starts_with("Controller 4 was being added, and is removed."), "{text}");
            cluster.end(fault);
            sleep_ms(10_000).await;
            within_ms(1, cluster.wait_for_voters(&voters)).await;
        });
    }
}

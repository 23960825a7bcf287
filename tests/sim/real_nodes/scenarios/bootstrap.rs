//! The first start of a quorum.

use tokio::time::timeout;

use super::*;
use crate::system::environment::bind_socket;

#[test]
#[ignore = "it is a long simulation"]
fn voters_form_quorum_and_converge() {
    for voter_count in [3, 5] {
        simulate(Setup::voters(voter_count), async |cluster| {
            let (leader, epoch) = within_ms(500, cluster.form_quorum()).await;
            cluster.write(leader, 20).await;
            within_ms(100, check_final_states(cluster)).await;
            for host in cluster.hosts() {
                let quorum = cluster.read(host, |state| state.quorum.clone());
                assert_eq!((quorum.leader, quorum.epoch), (Some(BrokerId(leader.id())), epoch));
                assert_eq!((quorum.voters.len(), quorum.active), (voter_count, host == leader));
                assert!(cluster.read(host, |state| state.log.end() == state.image.end_offset()));
            }
        });
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn formatted_majority_bootstraps_without_missing_voter() {
    for missing in [1, 2, 3].map(Host) {
        simulate(Setup::voters(3), async |cluster| {
            for host in cluster.hosts() {
                cluster.format(host, InitialControllers::Configured);
            }
            cluster.start_nodes(&cluster.others(missing)).await;
            let (leader, _) = within_ms(500, cluster.wait_for_leader()).await;
            cluster.write(leader, 3).await;
            cluster.start_nodes(&[missing]).await;
            within_ms(200, check_final_states(cluster)).await;
        });
    }
}

#[test]
fn voter_joins_quorum_that_began_while_it_waited_for_a_response() {
    simulate(Setup::voters(3), async |cluster| {
        for host in cluster.hosts() {
            cluster.format(host, InitialControllers::Configured);
        }
        // The second voter finds the third one empty, and still waits for the first one when that begins the log.
        let silent_listener = on_host(Host(1), || bind_socket(Host(1).address())?.listen(1));
        let (silent_listener, mut unanswered) = (silent_listener.unwrap(), Vec::new());
        cluster.start_nodes(&[Host(3)]).await;
        cluster.start_nodes(&[Host(2)]).await;
        while let Ok(stream) = timeout(Duration::from_millis(100), silent_listener.accept()).await {
            unanswered.push(stream.unwrap());
        }
        assert!(unanswered.iter().any(|(_, peer)| peer.ip() == Host(2).address().ip()));
        drop(silent_listener);
        cluster.start_nodes(&[Host(1)]).await;
        let (leader, epoch) = within_ms(500, cluster.wait_for_leader()).await;
        cluster.write(leader, 3).await;
        check_final_states(cluster).await;

        drop(unanswered);
        sleep_ms(1_000).await;
        assert!(cluster.is_running(Host(2)));
        cluster.assert_leads(leader, epoch);
    });
}

#[test]
fn foreign_node_does_not_block_bootstrap() {
    for foreign in [1, 3].map(Host) {
        simulate(Setup::voters(3), async |cluster| {
            cluster.edit_node(foreign, |node| {
                node.adjust = |it| it.identity.cluster_id = "another".into()
            });
            cluster.start_nodes(&[foreign]).await;
            cluster.start_nodes(&cluster.others(foreign)).await;
            let (leader, _) = within_ms(500, cluster.wait_for_leader()).await;
            assert_ne!(leader, foreign);
            cluster.write(leader, 3).await;
            sleep_ms(500).await;
            assert_eq!(cluster.read(foreign, |state| state.quorum.leader), None);
        });
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn replaced_voter_with_slow_name_servers_logs_its_start_only_with_its_vote() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, _) = cluster.form_quorum().await;
        let host = cluster.others(leader)[0];
        sleep_ms(1_000).await;
        cluster.kill_nodes(&[host]).await;
        cluster.wipe_disk(host);
        let start_lines =
            || world::logged_lines(&format!("Kafka Server started: controller {}", host.0));
        // The others do not reach it either, as if its name had a new address.
        let faults = [SlowLookups { ms: 10_000 }, Cut];
        let [_, cut] = faults.map(|kind| cluster.begin(kind.at(Scope::Node(Role::Node(host)))));
        cluster.start_nodes(&[host]).await;
        sleep_ms(20_000).await;
        cluster.end(cut);
        let line = wait_for("its second start line", || start_lines().get(1).cloned()).await;
        assert!(line.ends_with("is a voter, and has caught up"), "{line}");
    });
}

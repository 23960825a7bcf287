//! Leaders that stop or resign: the next leader continues where they have ended.

use super::waiting::wait_for_line;
use super::*;

const RESIGNATION: &str = "this node resigns from epoch";

#[test]
fn shutdown_transfers_leadership_without_loss() {
    // Without a transfer, the others would wait for the election timeout.
    simulate(Setup::voters(3).with("yakt.crash.detection.enable=false"), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        cluster.terminate(leader);
        let (next_leader, _) = within_ms(100, cluster.wait_for_leader_after(epoch)).await;
        assert_ne!(next_leader, leader);
        assert_eq!(cluster.write_count(next_leader), 3);
        cluster.write(next_leader, 3).await;
        within_ms(100, cluster.stop_node(leader)).await;
        cluster.start_nodes(&[leader]).await;
        check_final_states(cluster).await;
    });
}

#[test]
fn leader_stops_without_ready_successor() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let followers = cluster.others(leader);
        cluster.kill_nodes(&followers).await;
        within_ms(1_000, cluster.stop_node(leader)).await;
        cluster.start_nodes(&followers).await;
        // They wait two seconds for an answer of the third voter.
        let (next_leader, _) = within_ms(3_000, cluster.wait_for_leader_after(epoch)).await;
        cluster.write(next_leader, 3).await;
        cluster.start_nodes(&[leader]).await;
        check_final_states(cluster).await;
    });
}

/// A leader that has resigned accepts nothing more in its epoch. The others must not depend on it, even if the only node that
/// returns has a shorter log.
#[test]
#[ignore = "it is a long simulation"]
fn election_succeeds_after_resignation_with_lagging_voter() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let followers = cluster.others(leader);
        cluster.kill_nodes(&followers).await;
        assert_ne!(cluster.try_write(leader, 0).await, Some(0));
        // The error is NOT_CONTROLLER, as with Kafka, but the write is in the leader's log and may take effect.
        cluster.observed().rejected_writes.clear();
        wait_for_line(RESIGNATION).await;
        cluster.start_nodes(&followers[..1]).await;
        let (next_leader, _) = within_ms(3_000, cluster.wait_for_leader_after(epoch)).await;
        cluster.write(next_leader, 3).await;
        cluster.start_nodes(&followers[1..]).await;
        check_final_states(cluster).await;
    });
}

/// Its log is the longest, and no entry reaches the only other voter that runs.
#[test]
fn resigned_leader_can_be_elected_again() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let [follower, other] = cluster.others(leader)[..] else { unreachable!() };
        cluster.kill_nodes(&[other]).await;
        let dropped_entries = cluster.begin(LargePacketsDropped.at(link(leader, follower)));
        let cut = cluster.begin(Cut.at(link(leader, follower)));
        assert_ne!(cluster.try_write(leader, LARGE_PACKET_BYTES).await, Some(0));
        wait_for_line(RESIGNATION).await;
        cluster.end(cut);
        let is_elected = cluster.wait_until(leader, "it is elected again", |state| {
            state.quorum.epoch > epoch && state.quorum.leads()
        });
        within_ms(6_000, is_elected).await;
        cluster.end(dropped_entries);
        assert_eq!(within_ms(500, cluster.wait_for_leader_after(epoch)).await.0, leader);
        assert_eq!(cluster.write_count(leader), 4);
    });
}

/// An initial voter that returns without its directory creates a second quorum, unless another node calls it in time.
#[test]
fn resigned_leader_keeps_contacting_peers() {
    simulate(Setup::voters(1), async |cluster| {
        let (initial_voter, epoch) = cluster.form_quorum().await;
        cluster.add_spare_node(Host(2));
        cluster.start_nodes(&[Host(2)]).await;
        cluster.add_voter(initial_voter, Host(2)).await.unwrap();
        cluster.stop_node(initial_voter).await;
        cluster.start_nodes(&[initial_voter]).await;
        assert_eq!(cluster.wait_for_leader_after(epoch).await.0, Host(2));
        cluster.kill_nodes(&[initial_voter]).await;
        wait_for_line(RESIGNATION).await;
        let last_leader = cluster.last_leader();
        // The returns meet different moments of the periodic requests.
        for _ in 0..3 {
            cluster.wipe_disk(initial_voter);
            cluster.start_nodes(&[initial_voter]).await;
            sleep_ms(1_500).await;
            assert_eq!(cluster.last_leader(), last_leader, "a second log begins");
            cluster.kill_nodes(&[initial_voter]).await;
        }
    });
}

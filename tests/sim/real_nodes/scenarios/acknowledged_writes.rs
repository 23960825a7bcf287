//! Acknowledged writes survive the end of any node.

use futures::future::join_all;

use super::*;

#[test]
#[ignore = "it is a long simulation"]
fn nothing_acknowledged_is_lost_when_any_node_is_killed() {
    const WRITE_COUNT: usize = 40;
    simulate(Setup::voters(3).with(MANY_SNAPSHOTS), async |cluster| {
        cluster.form_quorum().await;
        for round in 0..6 {
            let (leader, _) = cluster.wait_for_leader().await;
            let victim = [&[leader], &cluster.others(leader)[..]].concat()[round % 3];
            cluster.write(leader, 1).await;
            let half = cluster.observed().acknowledged_writes.len() + WRITE_COUNT / 2;
            let mut writes = Vec::new();
            for _ in 0..WRITE_COUNT {
                writes.push(cluster.clients.write(leader, 100));
                sleep_ms(1).await;
                if cluster.observed().acknowledged_writes.len() >= half {
                    cluster.kill(victim);
                }
            }
            assert!(!cluster.is_running(victim), "it ends amid the writes");
            let codes = within_ms(20, join_all(writes)).await;
            let success_count = codes.iter().filter(|code| matches!(code, Ok(Some(0)))).count();
            assert_eq!(success_count == WRITE_COUNT, victim != leader, "{codes:?}");
            check_final_states(cluster).await;
            if round >= 3 {
                // From now on, nodes return by a snapshot, and start from one.
                for host in cluster.others(victim) {
                    cluster.take_snapshot(host).await;
                }
            }
            cluster.start_nodes(&[victim]).await;
            check_final_states(cluster).await;
        }
    });
}

#[test]
fn stopping_follower_completes_forwarded_requests() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, _) = cluster.form_quorum().await;
        let follower = cluster.others(leader)[0];
        cluster.write(follower, 1).await;
        let count_before = cluster.write_count(leader);
        let slow_responses = Slow { ms: 100 }.at(link(leader, follower));
        cluster.begin(Fault { direction: Direction::Outgoing, ..slow_responses });
        // Some responses are on their way whenever it begins to close its connections.
        let mut writes = Vec::new();
        while cluster.is_running(follower) {
            writes.push(cluster.clients.write(follower, 0));
            sleep_ms(30).await;
            cluster.terminate(follower);
        }
        let codes = join_all(writes).await;
        let success_count = codes.iter().filter(|code| matches!(code, Ok(Some(0)))).count();
        assert!(success_count > 0);
        assert_eq!(cluster.write_count(leader) - count_before, success_count, "{codes:?}");
    });
}

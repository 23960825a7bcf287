//! When a leader resigns because brokers cannot reach it, and when it stays.

use futures::future::join_all;

use super::*;
use crate::real_nodes_sim::brokers;
use crate::real_nodes_sim::faults::FaultId;

/// Runs a scenario with so many brokers. It gets the leader and the two followers.
#[track_caller]
fn simulate_brokers(broker_count: usize, scenario: impl AsyncFnOnce(&Cluster, [Host; 3]) + Send) {
    // Reports are late between distant voters.
    let setup = Setup { broker_count, round_trip_ms: 300, ..Setup::voters(3) };
    simulate(setup, async |cluster| {
        cluster.start_all().await;
        let followers = cluster.followers();
        scenario(cluster, [cluster.last_leader(), followers[0], followers[1]]).await;
    });
}

impl Cluster {
    fn cut_brokers(&self, node: Host, indexes: &[usize]) -> Vec<FaultId> {
        let cut = |index: &usize| self.begin(Cut.at(Scope::BrokerLink(Role::Node(node), *index)));
        indexes.iter().map(cut).collect()
    }

    /// The number of resignations so far, and the indexes of the brokers that were ever fenced.
    fn resignations_and_fencings(&self) -> (usize, Vec<usize>) {
        let fenced = self.observed().fenced_brokers.clone();
        let indexes = (0..Host::BROKERS.len()).filter(|it| fenced.contains(&Host::BROKERS[*it]));
        (world::logged_lines("this node resigns").len(), indexes.collect())
    }

    async fn successor_of(&self, leader: Host) -> Host {
        wait_for("another node leads", || Some(self.last_leader()).filter(|it| *it != leader)).await
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn leadership_does_not_stay_with_a_node_that_most_brokers_cannot_reach() {
    for (broker_count, indexes) in [(1, &[0][..]), (3, &[0, 1])] {
        simulate_brokers(broker_count, async |cluster, [leader, ..]| {
            cluster.cut_brokers(leader, indexes);
            let successor = cluster.successor_of(leader).await;
            sleep_ms(5_000).await;
            cluster.inject(Stop.at(node(successor)), Duration::from_secs(2)).await;
            sleep_ms(10_000).await;
            assert_ne!(cluster.last_leader(), leader);
            assert_eq!(cluster.resignations_and_fencings().1, [0; 0]);
        });
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn broker_that_reaches_only_a_follower_is_fenced_and_never_decides() {
    for others in [&[1][..], &[1, 2]] {
        simulate_brokers(1 + others.len(), async |cluster, [leader, follower, _]| {
            cluster.cut_brokers(leader, &[0]);
            cluster.cut_brokers(follower, others);
            sleep_ms(11_000).await;
            assert_eq!(cluster.resignations_and_fencings(), (0, vec![0]));
            for index in others {
                cluster.begin(Pause.at(Scope::Broker(*index)));
            }
            sleep_ms(11_000).await;
            assert_eq!(cluster.resignations_and_fencings().0, 0);
        });
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn leader_fences_a_dead_broker_before_it_resigns_for_the_only_other_one() {
    simulate_brokers(2, async |cluster, [leader, ..]| {
        cluster.begin(Pause.at(Scope::Broker(0)));
        sleep_ms(4_000).await;
        cluster.cut_brokers(leader, &[1]);
        within_ms(9_000, cluster.successor_of(leader)).await;
        assert_eq!(cluster.resignations_and_fencings(), (1, vec![0]));
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn brokers_that_pause_cause_no_election() {
    for broker_count in [1, 3] {
        simulate_brokers(broker_count, async |cluster, _| {
            let faults = (0..broker_count).map(|it| Pauses { ms: 6_000 }.at(Scope::Broker(it)));
            join_all(faults.map(|fault| cluster.inject(fault, Duration::from_secs(24)))).await;
            assert_eq!(cluster.resignations_and_fencings(), (0, vec![]));
        });
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn no_leader_resigns_for_a_broker_that_dies_during_an_election() {
    for broker_count in [1, 3] {
        simulate_brokers(broker_count, async |cluster, [leader, ..]| {
            cluster.begin(Stop.at(node(leader)));
            let successor = cluster.successor_of(leader).await;
            let follower = cluster.hosts().into_iter().find(|it| ![leader, successor].contains(it));
            cluster.begin(Pause.at(Scope::Broker(0)));
            brokers::ask_for_leader(Host::BROKERS[0], follower.unwrap());
            sleep_ms(10_000).await;
            assert_eq!(cluster.resignations_and_fencings(), (0, vec![0]));
        });
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn brokers_that_start_slowly_cause_no_election() {
    simulate_brokers(2, async |cluster, [_, follower, _]| {
        cluster.begin(Pause.at(Scope::Broker(0)));
        cluster.begin(Pause.at(Scope::Broker(1)));
        sleep_ms(10_000).await;
        cluster.brokers().iter().for_each(|broker| brokers::ask_for_leader(*broker, follower));
        sleep_ms(8_000).await;
        assert_eq!(cluster.resignations_and_fencings(), (0, vec![0, 1]));
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn leadership_returns_if_most_brokers_lose_the_successor() {
    simulate_brokers(3, async |cluster, [leader, first, second]| {
        let cuts = cluster.cut_brokers(leader, &[0, 1, 2]);
        let successor = cluster.successor_of(leader).await;
        cuts.into_iter().for_each(|id| cluster.end(id));
        cluster.cut_brokers(first, &[0, 1]);
        cluster.cut_brokers(second, &[0, 1]);
        assert_eq!(within_ms(15_000, cluster.successor_of(successor)).await, leader);
        sleep_ms(10_000).await;
        assert_eq!(cluster.observed().unfenced_brokers.len(), 3);
        assert_eq!(cluster.resignations_and_fencings().0, 2);
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn resignations_that_do_not_help_become_rare_and_dead_brokers_are_fenced() {
    simulate_brokers(3, async |cluster, _| {
        for index in 0..3 {
            cluster.begin(Pause.at(Scope::Broker(index)));
        }
        for second in 0..60 {
            for follower in cluster.followers() {
                Host::BROKERS[..2].iter().for_each(|it| brokers::ask_for_leader(*it, follower));
            }
            sleep_ms(1_000).await;
            assert!(second < 45 || cluster.resignations_and_fencings().1.contains(&2));
        }
        assert!((5..=7).contains(&cluster.resignations_and_fencings().0));
    });
}

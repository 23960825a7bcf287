//! A quorum that was migrated to Kafka controllers stays migrated, whatever happens to its nodes afterwards.

use super::*;
use crate::real_nodes_sim::hosts::PORT;
use yakt_core::base::ids::{Endpoint, Voter};
use yakt_core::records::batch::Batch;
use yakt_core::records::control::ControlRecord;

fn voters_record(host: Host) -> ControlRecord {
    let endpoints = vec![Endpoint { name: "CONTROLLER".into(), host: host.name(), port: PORT }];
    let (id, directory_id) = (BrokerId(host.id()), Uuid::from_u128(1));
    ControlRecord::KRaftVoters(vec![Voter { id, directory_id, endpoints }])
}

/// The leader crashes before it can inform any node. The others elect a new leader to commit the record, and all respond as the
/// old leader would have, also after they have all restarted from a snapshot.
#[test]
#[ignore = "it is a long simulation"]
fn migrated_nodes_report_last_leader_and_epoch() {
    let setup = Setup { round_trip_ms: 20, ..Setup::voters(3) };
    simulate(setup.with(NO_IDLE_RECORDS), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let assert_all_report_the_migration = async || {
            for host in cluster.hosts() {
                cluster.wait_until(host, "it is migrated", |state| state.is_transferred()).await;
                let quorum = cluster.read(host, |state| state.quorum.clone());
                let expected = (epoch, Some(BrokerId(leader.id())), false);
                assert_eq!((quorum.epoch, quorum.leader, quorum.active), expected, "{host}");
            }
        };
        // No Kafka controller runs here, so the scenario writes the last batch as the leader would.
        let (end_offset, time) =
            cluster.read(leader, |state| (state.image.end_offset(), state.image.last_time()));
        let records = [leader, Host(9)].map(voters_record);
        let batch = Batch::control(end_offset, epoch, time, &records).unwrap();
        cluster.propose(leader, batch.clone(), &batch);
        sleep_ms(5).await;
        let cut = cluster.begin(Fault { direction: Direction::Outgoing, ..Cut.at(node(leader)) });
        cluster.wait_until(leader, "it has committed", |state| state.is_transferred()).await;
        cluster.kill_nodes(&[leader]).await;
        sleep_ms(100).await;
        for host in cluster.others(leader) {
            assert!(!cluster.read(host, |state| state.is_transferred()));
        }
        for host in cluster.others(leader) {
            let commit = cluster.wait_until(host, "it is migrated", |it| it.is_transferred());
            within_ms(1_500, commit).await;
        }
        cluster.end(cut);
        cluster.start_nodes(&[leader]).await;
        assert_all_report_the_migration().await;

        for host in cluster.hosts() {
            cluster.take_snapshot(host).await;
        }
        cluster.kill_nodes(&cluster.hosts()).await;
        cluster.start_nodes(&cluster.hosts()).await;
        // They elect a leader in this time.
        for _ in 0..20 {
            sleep_ms(100).await;
            assert_all_report_the_migration().await;
        }
    });
}

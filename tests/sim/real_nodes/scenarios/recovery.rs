//! Recovery after the majority is lost: one node continues alone from the newest remaining copy.

use std::path::PathBuf;

use super::*;
use crate::admin::recovery::RecoveryPlan;
use crate::system::environment::bind_socket;

/// The file of the recovered node no longer names the lost voter.
#[test]
#[ignore = "it is a long simulation"]
fn address_of_a_former_voter_is_asked_only_without_a_password() {
    let plain = Setup::voters(2)
        .with("listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT")
        .with("sasl.enabled.mechanisms=PLAIN")
        .with("sasl.mechanism.controller.protocol=PLAIN")
        .with(
            "listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"node\" password=\"secret\" user_node=\"secret\";",
        );
    for (setup, is_asked) in [(Setup::voters(2), true), (plain, false)] {
        simulate(setup, async |cluster| {
            let (survivor, lost) = (Host(1), Host(2));
            cluster.start_nodes(&cluster.hosts()).await;
            sleep_ms(3_000).await;
            cluster.kill_nodes(&cluster.hosts()).await;
            cluster.observed().has_several_logs = true;
            cluster.configure_bootstrap_servers(survivor, &[survivor]);
            run_on_host(survivor, async || {
                let plan = RecoveryPlan::plan(cluster.settings(survivor), &[], None).await;
                plan.unwrap().execute().await.unwrap();
            })
            .await;
            sleep_ms(10).await;
            let new_owner = on_host(lost, || bind_socket(lost.address())?.listen(1)).unwrap();
            cluster.start_nodes(&[survivor]).await;
            cluster.wait_for_leader().await;
            let connection = tokio::time::timeout(Duration::from_secs(20), new_owner.accept());
            assert_eq!(connection.await.is_ok(), is_asked);
        });
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn recovery_uses_newest_copy_and_ignores_old_voters() {
    simulate(Setup::voters(3), async |cluster| {
        let (old_leader, epoch) = cluster.form_quorum().await;
        let survivor = cluster.others(old_leader)[0];
        let lost_nodes = cluster.others(survivor);
        cluster.kill_nodes(&[survivor]).await;
        cluster.write(old_leader, 3).await;
        cluster.kill_nodes(&lost_nodes).await;

        run_on_host(survivor, async || {
            let plan = async |from: &[PathBuf]| {
                RecoveryPlan::plan(cluster.settings(survivor), from, None).await.unwrap()
            };
            let counts = |plan: &RecoveryPlan| {
                (plan.best().image().quotas().count(), plan.found_voters().count())
            };
            let local_plan = plan(&[]).await;
            assert_eq!(counts(&local_plan), (3, 1));
            let local_code = local_plan.code();
            drop(local_plan);
            sleep_ms(10).await;
            let merged_plan = plan(&[cluster.disk(old_leader)]).await;
            assert_eq!(counts(&merged_plan), (6, 2));
            assert_ne!(merged_plan.code(), local_code);
            assert!(merged_plan.lacks.is_empty());
            let old_data = merged_plan.execute().await.unwrap().expect("it had a log");
            assert!(old_data.join("raft").exists());
        })
        .await;
        // The threads of the command end.
        sleep_ms(10).await;

        // The old voters are a majority of their own.
        cluster.start_nodes(&lost_nodes).await;
        let (old_leader, old_epoch) = cluster.wait_for_leader_after(epoch).await;
        cluster.start_nodes(&[survivor]).await;
        let (leader, epoch) = within_ms(100, cluster.wait_for_leader_after(old_epoch + 900)).await;
        assert_eq!(leader, survivor);
        cluster.write(old_leader, 1).await;
        cluster.observed().acknowledged_writes.pop();
        cluster.write(survivor, 3).await;
        sleep_ms(1_500).await;
        assert_eq!(cluster.read(survivor, |state| state.quorum.voters.len()), 1);

        // On empty directories they join.
        for host in lost_nodes {
            cluster.kill_nodes(&[host]).await;
            cluster.wipe_disk(host);
            cluster.start_nodes(&[host]).await;
        }
        within_ms(2_500, cluster.wait_for_voters(&cluster.hosts())).await;
        check_final_states(cluster).await;
        assert_eq!(cluster.write_count(survivor), 9);
        cluster.assert_leads(survivor, epoch);
    });
}

//! Recovery after the majority is lost: one node continues alone from the newest remaining copy.

use std::path::PathBuf;

use super::*;
use crate::admin::recovery::RecoveryPlan;

#[test]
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

//! Measures memory and CPU time of new, empty controllers that receive no requests.

use testkit::cluster::{Cluster, Environment, Subject};

use crate::plan::Workload;
use crate::process;
use crate::results::Results;

/// Starts all subjects, leaves them idle, and measures them.
pub(super) async fn measure_idle_usage(
    subjects: &[Subject],
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) {
    let mut clusters = Vec::new();
    for subject in subjects {
        match Cluster::start(env, *subject, 1, "").await {
            Ok(cluster) => clusters.push((*subject, cluster)),
            Err(error) => results.record_failure(*subject, format!("{error:#}")),
        }
    }
    // The first half is for settling down; of the second half the processor time is taken.
    tokio::time::sleep(workload.idle_duration / 2).await;
    let cpu_before: Vec<f64> =
        clusters.iter().map(|(_, cluster)| process::cpu_seconds(cluster.nodes[0].pid())).collect();
    tokio::time::sleep(workload.idle_duration / 2).await;
    for ((subject, cluster), cpu_before) in clusters.iter().zip(cpu_before) {
        let pid = cluster.nodes[0].pid();
        let cpu_share =
            (process::cpu_seconds(pid) - cpu_before) / (workload.idle_duration / 2).as_secs_f64();
        results.record(*subject, "idle.rss", process::resident_mb(pid));
        results.record(*subject, "idle.cpu", cpu_share * 100.0);
        results.record_duration(*subject, workload.idle_duration);
    }
}

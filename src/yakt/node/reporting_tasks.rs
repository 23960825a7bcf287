//! Runs the tasks that only report. Every leader examines the same state, so a bug in one of them would end all
//! controllers in turn. Such a task starts again instead, and the status names it.
//!
//! A task that holds state or decides is vital (`quorum/fault_handler.rs`).

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{sleep, timeout};

use crate::system::environment::spawn;
use yakt_core::observations::node_findings::{FindingKind, NodeFindings};

/// The pause after a panic doubles from the first value to the second.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// A task that has run for this long counts as working again. Each task does its work more often.
const RECOVERY_TIME: Duration = Duration::from_secs(15 * 60);

/// Spawns the task that `start` makes, and a new one after each panic. `name` is the subject of a sentence.
pub(super) fn spawn_reporting<F: Future<Output = ()> + Send + 'static>(
    findings: &NodeFindings,
    name: &'static str,
    start: impl Fn() -> F + Send + Sync + 'static,
) {
    spawn(restart_after_panics(findings.clone(), name, Box::new(move || Box::pin(start()))));
}

async fn restart_after_panics(
    findings: NodeFindings,
    name: &'static str,
    start: Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>,
) {
    let mut backoff = BACKOFF_MIN;
    loop {
        let mut task = AssertUnwindSafe(start()).catch_unwind();
        let early_end = timeout(RECOVERY_TIME, &mut task).await;
        if !matches!(early_end, Ok(Err(_))) {
            findings.clear(FindingKind::FailedTask, name);
            backoff = BACKOFF_MIN;
        }
        let result = match early_end {
            Ok(result) => result,
            Err(_) => task.await,
        };
        if result.is_ok() {
            // Its work is done, or the node stops.
            return;
        }
        let observation = format!("{name} has panicked, so its reports may be missing");
        findings.set(FindingKind::FailedTask, name, observation);
        tracing::error!("{name} panicked, and starts again in {backoff:?}; see the log above");
        sleep(backoff).await;
        backoff = (2 * backoff).min(BACKOFF_MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use tokio::time::Instant;

    use super::*;
    use crate::controller::cluster_health_monitor::HealthMonitor;
    use crate::node::{RunningNode, open_directory, spawn_check};
    use yakt_core::base::time_and_random::{Clock, Ticks};
    use yakt_core::health::ProblemKind;

    /// Only the evaluation of the health asks it for the time of day.
    struct PanickingClock;

    impl Clock for PanickingClock {
        fn now(&self) -> i64 {
            panic!("a planted panic")
        }
        fn ticks(&self) -> Ticks {
            Ticks(0)
        }
    }

    #[tokio::test]
    async fn panic_of_a_check_is_in_the_status_and_that_of_a_vital_task_ends_the_node() {
        let directory = tempfile::tempdir().unwrap();
        let keys = [
            format!("log.dirs={}", directory.path().display()),
            "listeners=CONTROLLER://127.0.0.1:0".to_owned(),
            "yakt.http.listeners=http://127.0.0.1:0".to_owned(),
        ];
        let mut settings = crate::load_settings_without_environment(&keys).unwrap();
        let opened_directory = open_directory(&mut settings, None, None).unwrap();
        let node = Box::pin(RunningNode::start(settings, opened_directory)).await.unwrap();
        let context = node.node_context.clone();

        spawn_check(&context, "the planted check", |_| async { panic!("a planted panic") });
        let findings = &context.health.observations().findings;
        while !(node.is_ready().await && findings.kinds().contains(&FindingKind::FailedTask)) {
            assert_eq!(node.quorum.fault().sentence(), None);
            sleep(Duration::from_millis(10)).await;
        }
        let health = context.health.assess(&context.leader).await;
        let problem = health.problem(ProblemKind::FailedTasks).expect("the status names it");
        assert!(problem.hint.contains("the planted check has panicked"), "{problem:?}");

        let failing_monitor = HealthMonitor::new(
            context.feed.clone(),
            context.published.clone(),
            Arc::clone(&context.settings),
            Arc::new(PanickingClock),
            Arc::default(),
        );
        let health = failing_monitor.latest();
        assert!(health.problem(ProblemKind::FailedTasks).is_some() && health.claims.is_empty());
        assert_eq!(node.quorum.fault().sentence(), None);

        node.quorum.fault().spawn_vital("the planted task", async { panic!("a planted panic") });
        assert_eq!(node.fault().await, "the planted task panicked; see the log above");
        drop(Box::pin(node.stop()).await);
    }

    #[tokio::test(start_paused = true)]
    async fn task_starts_again_with_a_backoff_and_is_named_until_it_works() {
        let (findings, starts) = (NodeFindings::default(), Arc::new(Mutex::new(Vec::new())));
        let (first_start, task_starts) = (Instant::now(), Arc::clone(&starts));
        spawn_reporting(&findings, "the check", move || {
            let mut starts = task_starts.lock().unwrap();
            starts.push(first_start.elapsed().as_secs());
            let fails = starts.len() <= 8;
            async move {
                assert!(!fails, "a planted panic");
                std::future::pending().await
            }
        });
        sleep(RECOVERY_TIME).await;
        assert_eq!(*starts.lock().unwrap(), [0, 1, 3, 7, 15, 31, 63, 123, 183]);
        let [finding] = &findings.all()[..] else { panic!("{findings:?}") };
        assert_eq!(finding.observation, "the check has panicked, so its reports may be missing");
        sleep(Duration::from_secs(184)).await;
        assert_eq!(findings.all(), []);
    }
}

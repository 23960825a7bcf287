//! A schedule is a cluster and a list of faults with their times. A seed gives a random one.

mod random;
mod text;

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::cluster::{self, Cluster, Setup};
use super::faults::Fault;
use super::world::{self, Outcome};
use super::{availability, safety, workload};

/// A change of the voters or a decommission ends within this time after the last fault.
const OPERATION_TIME_MAX: Duration = Duration::from_secs(180);

#[derive(Clone, Debug)]
pub(super) struct Schedule {
    pub(super) seed: u64,
    pub(super) setup: Setup,
    pub(super) faults: Vec<TimedFault>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct TimedFault {
    /// Its place in the schedule of the seed, which it keeps in a reduced one.
    pub(super) number: usize,
    /// Both count from the moment at which the cluster has formed.
    pub(super) start_ms: u64,
    pub(super) end_ms: u64,
    pub(super) fault: Fault,
}

impl Schedule {
    /// Runs it under all checks.
    pub(super) fn run(&self) -> Outcome<()> {
        cluster::run(self.seed, self.setup.clone(), async |cluster| {
            cluster.start_all().await;
            let scenario = async {
                self.inject_faults(cluster).await;
                workload::check_recovery(cluster).await;
                availability::check_false_alarm(cluster).await;
            };
            tokio::select! {
                biased;
                () = availability::watch(cluster) => {}
                () = workload::run(cluster) => {}
                () = scenario => {}
            }
            safety::check_final_states(cluster).await;
        })
    }

    async fn inject_faults(&self, cluster: &Cluster) {
        let ms = Duration::from_millis;
        let injections = join_all(self.faults.iter().map(async |it| {
            sleep(ms(it.start_ms)).await;
            cluster.inject(it.fault, ms(it.end_ms - it.start_ms)).await;
        }));
        let end = ms(self.faults.iter().map(|fault| fault.end_ms).max().unwrap_or(0));
        if timeout(end + OPERATION_TIME_MAX, injections).await.is_err() {
            world::fail("operations", "a change of the voters or a decommission does not end");
        }
    }
}

//! An operator who repairs a cluster only by what `yakt status` says. Each step is the first remedy that applies.
//!
//! | check | what holds |
//! |---|---|
//! | `advice` | The cluster is healthy within [`STEPS_MAX`] steps. |
//! | `false advice` | The status does not advise to start a node that runs, or to give up one that has no fault. |
//! | `false health` | The status is not healthy while a voter, or a broker with replicas, is down or paused. |
//!
//! `lost write` and `lost records` accept a further loss only after a remedy that has announced it.

use super::actions::run_command;
use super::{Operator, sleep_ms};
use crate::admin::inspect::{ClusterStatus, status};
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::real_nodes_sim::availability::PROBLEMS_OF_THE_PAST;
use crate::real_nodes_sim::hosts::{Host, PORT};
use crate::real_nodes_sim::world;
use crate::security::ConnectionSecurity;
use yakt_core::health::{AdvisedRemedy, RemedyAction};

const STEPS_MAX: usize = 20;
/// The operator asks for the status so long after each step.
const STEP_PAUSE_MS: u64 = 13_000;

impl Operator<'_> {
    /// Afterwards the files list the voters that the healthy quorum has, and no other node runs.
    pub(super) async fn follow_advice(&self) {
        let mut remedies = Vec::new();
        for step in 0..STEPS_MAX {
            sleep_ms(STEP_PAUSE_MS).await;
            let node_id;
            (node_id, remedies) = self.read_status(step).await;
            if remedies.is_empty() {
                return self.accept_quorum(node_id).await;
            }
            let actions: Vec<_> =
                remedies.iter().map(|it| format!("{} {:?}", it.action, it.targets)).collect();
            world::note("STATUS", format_args!("node {node_id}: {}", actions.join(", ")));
            remedies.iter().for_each(|remedy| self.check_advice(remedy));
            for remedy in &remedies {
                if Box::pin(self.perform_remedy(remedy, node_id)).await {
                    world::note(
                        "OPERATOR",
                        format_args!("has performed {}: {}", remedy.action, remedy.text),
                    );
                    break;
                }
            }
        }
        let last: Vec<_> = remedies
            .iter()
            .map(|it| format!("{}: {} {:?}", it.problem, it.action, it.targets))
            .collect();
        world::fail("advice", format_args!("it does not end healthy: {}", last.join(", ")));
    }

    /// The node that has answered, and its remedies. Another address comes first in each step.
    async fn read_status(&self, step: usize) -> (i32, Vec<AdvisedRemedy>) {
        let mut servers: Vec<_> = self.listed_hosts().iter().map(|it| (it.name(), PORT)).collect();
        let first = step % servers.len().max(1);
        servers.rotate_left(first);
        let controllers = BootstrapControllers::new(servers, ConnectionSecurity::none());
        match run_command(Host::CLIENTS, status(&controllers)).await {
            Ok(ClusterStatus { mut health, .. }) => {
                health.remedies.retain(|it| !PROBLEMS_OF_THE_PAST.contains(&&*it.problem));
                (health.node_id, health.remedies)
            }
            // The manual says to look at the hosts of the controllers.
            Err(error) => {
                let (problem, action) =
                    (format!("{error:#}"), RemedyAction::CheckControllers.name().to_owned());
                let leader =
                    unreachable_leader().filter(|_| problem.contains("removed controller"));
                let remedy = AdvisedRemedy { problem, action, ..AdvisedRemedy::default() };
                let for_leader =
                    leader.map(|id| AdvisedRemedy { targets: vec![id], ..remedy.clone() });
                (-1, [remedy].into_iter().chain(for_leader).collect())
            }
        }
    }

    fn check_advice(&self, remedy: &AdvisedRemedy) {
        use RemedyAction::*;
        let has_no_fault = self.lasting_faults.borrow().is_empty();
        let votes = |host: Host| {
            self.cluster.is_running(host)
                && self.leaders().iter().all(|it| self.has_vote_at(host, *it))
        };
        let mut hosts = self.hosts_of(remedy).into_iter();
        let is_wrong = match action_of(remedy) {
            StartControllers | ReplaceControllerDirectory => {
                has_no_fault && hosts.any(|it| votes(it) && self.has_vote_at(it, it))
            }
            StartBrokers | ReplaceBroker | ElectLeaders => {
                has_no_fault && hosts.any(|it| self.is_broker_running(it))
            }
            ReplaceBrokerDisk | FormatBroker | AdmitDivergedBroker => true,
            _ => false,
        };
        if is_wrong {
            world::fail("false advice", &remedy.text);
        }
    }

    async fn accept_quorum(&self, leader_id: i32) {
        let Some(leader) =
            self.leaders().into_iter().find(|it| self.node_ids.borrow()[it] == leader_id as u64)
        else {
            return world::fail("false health", "no node leads");
        };
        let voters = self.cluster.state(leader).expect("it runs").quorum.voters.clone();
        let host_of = |name: &str| Host::with_name(name).expect("it is simulated");
        self.listed.replace(
            voters.iter().map(|it| (it.id.0 as u64, host_of(&it.endpoints[0].host))).collect(),
        );
        let hosts = [&self.listed_hosts()[..], self.cluster.brokers()].concat();
        let runs = |host: &Host| {
            self.is_broker_running(*host)
                || self.cluster.process_of(*host, |it| it.process.is_running()) == Some(true)
        };
        let state = self.cluster.state(leader).expect("it runs");
        let is_drained = |host: &Host| {
            self.cluster.brokers().contains(host)
                && state.image.replica_count(host.id().into()) == 0
        };
        if !hosts.iter().all(|host| runs(host) || is_drained(host)) {
            world::fail("false health", "a node is down or paused");
        }
        self.end_faults(|_| true);
        for host in self.cluster.hosts().into_iter().filter(|it| !hosts.contains(it)) {
            self.kill(host).await;
        }
        self.observed.borrow_mut().retired_host = None;
    }
}

/// The leader that the newest such error in the logs names. A removed controller without a leader gives no status.
fn unreachable_leader() -> Option<i32> {
    let message = "cannot connect to the leader, controller ";
    let line = world::logged_lines(message).pop()?;
    line.split_once(message)?.1.split(':').next()?.parse().ok()
}

pub(super) fn action_of(remedy: &AdvisedRemedy) -> RemedyAction {
    RemedyAction::from_name(&remedy.action).expect("all nodes have one release")
}

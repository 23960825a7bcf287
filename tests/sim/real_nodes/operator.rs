//! An operator who sets up, changes and recovers a quorum with the real commands, and who slips.
//!
//! | file | what it is |
//! |---|---|
//! | `plan` | the kinds of quorums, the procedures and the slips; a seed gives a random plan |
//! | `procedures` | the actions of each procedure, and what a slip makes of them |
//! | `actions` | how an action is carried out |
//! | `observed_state` | what has really happened to the directories and the voter sets |
//! | `checks` | what must hold after a step, and the way back after a slip |
//! | `outages` | faults that last until they are repaired |
//! | `advice`, `remedies` | the repair by what the status says, and how each remedy is performed |
//! | `remedy_tests` | the test of each remedy |
//! | `regressions` | written plans that have found faults |

mod actions;
mod advice;
mod checks;
mod outages;
mod remedies;
#[cfg(tokio_unstable)]
mod remedy_tests;
mod plan;
mod procedures;
#[cfg(tokio_unstable)]
mod regressions;
mod observed_state;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::timeout;

use self::observed_state::ObservedState;
pub(crate) use self::observed_state::SeenMembership;
use self::outages::LastingFault;
use self::plan::{Incident, Plan, Procedure, Slip, Step};
use super::clients::LARGE_PACKET_BYTES;
use super::clones::Clones;
use super::cluster::{self, Cluster};
use super::faults::{Role, Scope};
use super::hosts::Host;
use super::search::{SearchedSchedule, search};
use super::workload;
use super::world::{self, Outcome};

const WRITE_INTERVAL_MS: u64 = 700;
/// A voter that is down during a step has been so for this time.
const DOWN_TIME_MS: u64 = 8_000;

struct Operator<'a> {
    cluster: &'a Cluster,
    plan: &'a Plan,
    /// The voters as the operator writes them into the files, by node id.
    listed: RefCell<BTreeMap<u64, Host>>,
    /// The node id in the file of each host.
    node_ids: RefCell<BTreeMap<Host, u64>>,
    /// The host that has crashed and will start again, unless the operator stops it.
    crashed_host: RefCell<Option<Host>>,
    observed: RefCell<ObservedState>,
    lasting_faults: RefCell<Vec<LastingFault>>,
    clones: RefCell<Option<Clones>>,
}

async fn sleep_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

impl SearchedSchedule for Plan {
    fn voter_count(&self) -> usize {
        self.setup.voter_count
    }

    fn numbers(&self) -> Vec<usize> {
        let causes = self.outages.iter().flatten().map(|cause| cause.0);
        self.steps.iter().map(|step| step.number).chain(causes).collect()
    }

    fn retain(&mut self, is_kept: impl Fn(usize) -> bool) {
        self.steps.retain(|step| is_kept(step.number));
        self.outages.iter_mut().for_each(|causes| causes.retain(|cause| is_kept(cause.0)));
    }

    fn simulate(&self) -> Outcome<()> {
        cluster::run(self.seed, self.setup.clone(), async |cluster| {
            cluster.nodes.borrow_mut().clear();
            let (listed, node_ids, crashed_host, observed, lasting_faults, clones) =
                Default::default();
            let operator = Operator {
                cluster,
                plan: self,
                listed,
                node_ids,
                crashed_host,
                observed,
                lasting_faults,
                clones,
            };
            tokio::select! {
                biased;
                () = operator.keep_watching() => {}
                () = operator.keep_writing() => {}
                () = Box::pin(operator.follow_plan()) => {}
            }
        })
    }
}

impl Operator<'_> {
    async fn follow_plan(&self) {
        let is_set_up = |step: &&Step| step.procedure == Procedure::SetUp;
        let first = self.plan.steps.iter().find(is_set_up).copied();
        self.take_step(first.unwrap_or_else(|| Step::of(Procedure::SetUp))).await;
        self.cluster.start_brokers();
        let steps = async {
            for step in self.plan.steps.iter().filter(|step| !is_set_up(step)) {
                self.take_step(*step).await;
            }
            for causes in self.plan.outages.iter().filter(|causes| !causes.is_empty()) {
                self.suffer_outage(causes.iter().map(|cause| cause.1)).await;
            }
        };
        if self.cluster.brokers().is_empty() {
            return steps.await;
        }
        let scenario = async {
            workload::check_recovery(self.cluster).await;
            steps.await;
            workload::check_recovery(self.cluster).await;
        };
        tokio::select! {
            biased;
            () = workload::run(self.cluster) => {}
            () = scenario => {}
        }
    }

    /// The cluster is healthy before and after each step.
    async fn take_step(&self, step: Step) {
        let Some(actions) = self.actions_of(step) else { return };
        world::note("STEP", format_args!("{step:?}"));
        let is_correct = step.slip.is_none() && !matches!(step.incident, Some(Incident::Down(_)));
        self.cluster.observed().exits = (!is_correct).then(Vec::new);
        self.cluster.observed().has_several_logs |= step.may_begin_a_log();
        let mut down_host = None;
        if let Some(Incident::Down(index)) = step.incident {
            down_host = Some(self.voter_at(index));
            self.kill(self.voter_at(index)).await;
            sleep_ms(DOWN_TIME_MS).await;
        }
        let work = async {
            for action in actions.iter().filter(|(host, _)| Some(*host) != down_host) {
                match is_correct {
                    true => self.insist(action, step.incident.is_some()).await,
                    false => drop(self.attempt(action).await),
                }
            }
        };
        let limit_ms = if let Some(Slip::BrokenOff(ms)) = step.slip { ms } else { u32::MAX.into() };
        let work = timeout(Duration::from_millis(limit_ms), Box::pin(work));
        tokio::join!(work, self.cause_incident(step)).0.ok();
        if !is_correct {
            Box::pin(self.check_and_repair(step, down_host)).await;
        }
        self.check_healthy_end().await;
    }

    async fn cause_incident(&self, step: Step) {
        let Some(Incident::Fault { kind, target, at_ms, ms }) = step.incident else { return };
        let host = self.voter_at(target);
        // A removed node that joins automatically does so after a restart, as the manual says.
        let would_rejoin = step.procedure == Procedure::Remove
            && self.plan.joins_automatically
            && host == self.voter_at(step.target);
        sleep_ms(at_ms).await;
        if !self.cluster.is_running(host) || self.cluster.is_stopping(host) {
            return;
        }
        self.observed.borrow_mut().has_fault = true;
        if kind != super::faults::FaultKind::Kill {
            let fault = self.cluster.begin(kind.at(Scope::Node(Role::Node(host))));
            sleep_ms(ms).await;
            self.cluster.end(fault);
        } else if !would_rejoin {
            world::note("FAULT", format_args!("{host} crashes"));
            self.look();
            self.cluster.kill(host);
            self.crashed_host.replace(Some(host));
            sleep_ms(ms).await;
            self.crashed_host.take().into_iter().for_each(|host| self.cluster.start(host));
        }
        self.observed.borrow_mut().has_fault = false;
    }

    /// The leader for 0, and the others in a circle.
    fn voter_at(&self, index: usize) -> Host {
        let hosts = self.listed_hosts();
        let leader =
            hosts.iter().position(|host| Some(*host) == self.observed.borrow().first_leader);
        hosts[(leader.unwrap_or(0) + index) % hosts.len()]
    }

    fn listed_hosts(&self) -> Vec<Host> {
        self.listed.borrow().values().copied().collect()
    }

    fn running_hosts(&self) -> Vec<Host> {
        self.cluster.observed().views.keys().copied().collect()
    }

    fn leaders(&self) -> Vec<Host> {
        let leads = |host: &Host| self.cluster.state(*host).is_some_and(|it| it.quorum.active);
        self.running_hosts().into_iter().filter(leads).collect()
    }

    async fn keep_writing(&self) {
        for number in 0..=u64::MAX {
            sleep_ms(WRITE_INTERVAL_MS).await;
            let is_large = self.plan.follows_advice() && number % 10 == 0;
            for leader in self.leaders() {
                self.cluster.clients.write(leader, if is_large { LARGE_PACKET_BYTES } else { 0 });
            }
        }
    }
}

#[cfg(tokio_unstable)]
#[test]
fn random_operations_violate_no_check() {
    search(" --operator", Plan::random);
}

#[cfg(tokio_unstable)]
#[test]
#[ignore = "it is a long simulation"]
fn following_the_status_repairs_random_outages() {
    search(" --advice", Plan::random_with_outages);
}

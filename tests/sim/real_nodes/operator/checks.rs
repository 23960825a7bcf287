//! What must hold after a step. The checks look at the writes of clients and at the status, and know none of YAKt's rules.
//!
//! | check | what holds |
//! |---|---|
//! | `procedure` | A correct procedure succeeds, also during a fault, and ends healthy with the voters that were meant. |
//! | `command result` | A voter command reports success only for a committed change. |
//! | `lost write` | No acknowledged write is lost. After a recovery or a second log, none is that all voters had. |
//! | `majority` | After a slip, any smallest majority of each voter set in effect elects a leader on its current directories. |
//! | `two logs` | Nodes with different writes that know and reach each other are not healthy. |
//! | `clones` | A copy of a static quorum forms a quorum of its own, and never connects to the original controllers. |
//! | `second log` | A node that has run beside the log of its cluster never leads an empty one, unless it has joined a single voter that began it. |

use std::collections::BTreeSet;
use std::time::Duration;

use rand::seq::SliceRandom;

use super::actions::Action::*;
use super::actions::wait_until;
use super::observed_state::{Directory, ObservedState};
use super::plan::{Procedure, Slip, Step};
use super::procedures::{Actions, on, rejoin};
use super::{Operator, sleep_ms};
use crate::real_nodes_sim::availability::PROBLEMS_OF_THE_PAST;
use crate::real_nodes_sim::hosts::Host;
use crate::real_nodes_sim::world;
use yakt_core::base::ids::Uuid;

/// Nodes find another log within this time, and report it to their leader.
const DETECTION_MS: u64 = 12_000;
const HEALTH_TIME: Duration = Duration::from_secs(120);

impl Operator<'_> {
    /// Waits until the listed nodes are the healthy quorum, checks its writes, and takes that state as the start of the next step.
    pub(super) async fn check_healthy_end(&self) {
        let (hosts, started_at) = (self.listed_hosts(), world::elapsed());
        while let Some(obstacle) = self.obstacle(&hosts).await {
            if world::elapsed() - started_at > HEALTH_TIME {
                world::fail("procedure", format_args!("it does not end healthy: {obstacle}"));
            }
            sleep_ms(1_000).await;
        }
        let writes = self.check_writes(&hosts).await;
        self.cluster.observed().acknowledged_writes.clone_from(&writes);
        // A node can apply an entry that the others have committed before its own disk has it.
        sleep_ms(3 * self.cluster.setup.sync_ms).await;
        self.look();
        let observed = &mut *self.observed.borrow_mut();
        let ids = hosts.iter().map(|host| self.cluster.observed().directory_ids[host]);
        (observed.settled_writes, observed.settled_directories) = (writes, ids.collect());
        observed.directories.retain(|id, _| observed.settled_directories.contains(id));
        (observed.first_leader, observed.has_other_log) = (self.leaders().pop(), false);
        (observed.committed, observed.proposed) = Default::default();
    }

    async fn obstacle(&self, hosts: &[Host]) -> Option<String> {
        let [leader] = self.leaders()[..] else {
            return Some("there is no single leader".to_owned());
        };
        let voters = self.cluster.state(leader)?.quorum.voters.clone();
        if voters.len() != hosts.len() || !hosts.iter().all(|host| self.has_vote_at(*host, leader))
        {
            return Some(format!("the voters are {voters:?}, and not on {hosts:?}"));
        }
        if self.cluster.clients.write(leader, 0).await.unwrap() != Some(0) {
            return Some("a write fails".to_owned());
        }
        match self.problems_at(leader).await {
            Some(problems) => problems.into_iter().next(),
            None => Some("the status fails".to_owned()),
        }
    }

    async fn problems_at(&self, host: Host) -> Option<Vec<String>> {
        let problems = self.cluster.clients.status(host).await.unwrap()??.problems.into_iter();
        let problems = problems.filter(|it| !PROBLEMS_OF_THE_PAST.contains(&&*it.name));
        Some(problems.map(|it| format!("{}: {}", it.name, it.summary)).collect())
    }

    /// Returns the writes that all these nodes have.
    async fn check_writes(&self, hosts: &[Host]) -> Vec<String> {
        let mut writes = self.cluster.observed().acknowledged_writes.clone();
        if self.observed.borrow().has_other_log {
            let last_write = writes.pop();
            writes =
                self.observed.borrow().settled_writes.iter().cloned().chain(last_write).collect();
        }
        let lacks_a_write = |host: &&Host| {
            let applied = self.writes_at(**host);
            writes.iter().any(|name| !applied.contains(name))
        };
        if wait_until(|| hosts.iter().find(lacks_a_write).is_none()).await.is_err() {
            world::fail(
                "lost write",
                format_args!("{:?} lacks one", hosts.iter().find(lacks_a_write)),
            );
        }
        writes
    }

    /// Checks the state after a slip. Then it follows the status, or stops all nodes and builds the quorum up again as the manual says.
    pub(super) async fn check_and_repair(&self, step: Step, down_host: Option<Host>) {
        // The nodes of a procedure that is broken off stop in the middle of their work.
        if !matches!(step.slip, Some(Slip::BrokenOff(_))) {
            self.check_two_logs().await;
        }
        // No status can lead to a log of which nothing is left, or of which no node knows.
        if self.plan.follows_advice() && self.survivor().is_some() {
            Box::pin(self.follow_advice()).await;
            let has_other_log = self.observed.borrow().has_other_log;
            if !has_other_log || self.leaders().iter().all(|it| self.has_settled_writes(*it)) {
                return;
            }
        }
        world::note("OPERATOR", "stops all nodes, and repairs the quorum");
        self.stop_all().await;
        self.cluster.observed().exits = None;
        match self.smallest_majority(down_host) {
            Some(majority) => self.restore_quorum(&majority).await,
            None => self.recover_from_survivor().await,
        }
    }

    pub(super) async fn stop_all(&self) {
        self.look();
        self.cluster.hosts().into_iter().for_each(|host| self.cluster.kill(host));
        sleep_ms(2_000).await;
    }

    /// A directory that a voter had at the start of the step.
    fn survivor(&self) -> Option<Directory> {
        let observed = self.observed.borrow();
        observed.settled_directories.iter().find_map(|id| observed.directories.get(id).cloned())
    }

    /// Without a survivor, it sets up a new cluster.
    pub(super) async fn recover_from_survivor(&self) {
        if let Some(survivor) = self.survivor() {
            self.put_in_place(&survivor);
            self.observed.borrow_mut().committed = Default::default();
            self.follow(on(survivor.host, [Recover, Start, AwaitLine])).await;
            self.complete_quorum().await;
        } else {
            self.observed.replace(ObservedState::default());
            self.cluster.observed().acknowledged_writes.clear();
            self.follow(self.actions_of(Step::of(Procedure::SetUp)).expect("it is possible")).await;
        }
    }

    async fn check_two_logs(&self) {
        sleep_ms(DETECTION_MS).await;
        let writes: Vec<_> =
            self.running_hosts().into_iter().map(|it| (it, self.writes_at(it))).collect();
        let knows = |host, other| self.observed.borrow().starts[&host].known_hosts.contains(&other);
        let has_rival = |(host, own): &&(Host, BTreeSet<String>)| {
            writes.iter().any(|(other, theirs)| {
                !own.is_subset(theirs)
                    && !theirs.is_subset(own)
                    && (knows(*host, *other) || knows(*other, *host))
            })
        };
        let hosts: Vec<_> = writes.iter().filter(has_rival).map(|(host, _)| *host).collect();
        sleep_ms(if hosts.is_empty() { 0 } else { DETECTION_MS }).await;
        for host in &hosts {
            if self.problems_at(*host).await.is_some_and(|problems| problems.is_empty()) {
                world::fail("two logs", format_args!("{host} is healthy, and {hosts:?} differ"));
            }
        }
    }

    /// Random directories of which none can be left out. That of the host that was down is left out first.
    fn smallest_majority(&self, down_host: Option<Host>) -> Option<Vec<Directory>> {
        let observed = self.observed.borrow();
        let in_effect = || observed.proposed.values().flatten().chain([&observed.committed]);
        let is_enough =
            |ids: &[Uuid]| in_effect().all(|it| it.has_majorities(|id| ids.contains(id)));
        let mut ids: Vec<Uuid> = observed.directories.keys().copied().collect();
        if observed.has_other_log || observed.settled_writes.is_empty() || !is_enough(&ids) {
            return None;
        }
        world::with(|world| ids.shuffle(&mut world.random));
        ids.sort_by_key(|id| Some(observed.directories[id].host) != down_host);
        for left_out in ids.clone() {
            let others: Vec<_> = ids.iter().copied().filter(|id| *id != left_out).collect();
            if is_enough(&others) {
                ids = others;
            }
        }
        Some(ids.iter().map(|id| observed.directories[id].clone()).collect())
    }

    async fn restore_quorum(&self, majority: &[Directory]) {
        majority.iter().for_each(|directory| self.put_in_place(directory));
        self.follow(majority.iter().map(|directory| (directory.host, Start)).collect()).await;
        let started_at = world::elapsed();
        if wait_until(|| self.cluster.observed().last_write.0 > started_at).await.is_err() {
            let hosts: Vec<_> = majority.iter().map(|directory| directory.host).collect();
            return world::fail("majority", format_args!("{hosts:?} do not restore the quorum"));
        }
        self.check_writes(&self.leaders()).await;
        self.complete_quorum().await;
    }

    /// Starts the other members on their directories, or on empty ones. Then it adds the listed nodes that are not voters.
    async fn complete_quorum(&self) {
        let members = self.observed.borrow().committed.directories.clone();
        for (node_id, id) in members {
            let directory = self.observed.borrow().directories.get(&id).cloned();
            if let Some(directory) = directory.filter(|it| !self.cluster.is_running(it.host)) {
                self.put_in_place(&directory);
                self.follow(on(directory.host, [Start])).await;
            } else if !self.listed.borrow().contains_key(&node_id) {
                let host =
                    self.node_ids.borrow().iter().find(|it| *it.1 == node_id).map(|it| *it.0);
                self.listed.borrow_mut().extend(host.map(|host| (node_id, host)));
            }
        }
        let listed = self.listed.borrow().clone();
        for (id, host) in listed {
            if self.cluster.is_running(host) {
                self.follow(on(host, [AddVoter])).await;
            } else {
                self.follow([on(host, [Install(id)]), rejoin(host)].concat()).await;
            }
        }
    }

    fn put_in_place(&self, directory: &Directory) {
        self.install(directory.host, directory.node_id);
        self.mount(directory.host, directory.path.clone());
        self.listed.borrow_mut().insert(directory.node_id, directory.host);
    }

    async fn follow(&self, actions: Actions) {
        for action in &actions {
            self.insist(action, true).await;
        }
    }
}

//! How the operator performs a remedy. A check finds only the faults that its text names, and only at its targets.

use axum::http::Method;

use super::Operator;
use super::actions::Action::*;
use super::advice::action_of;
use super::observed_state::{Directory, SeenMembership};
use super::outages::LastingFault;
use super::procedures::{Actions, on, rejoin};
use crate::format::InitialControllers;
use crate::real_nodes_sim::faults::FaultKind;
use crate::real_nodes_sim::hosts::Host;
use crate::real_nodes_sim::world;
use yakt_core::base::ids::Uuid;
use yakt_core::health::AdvisedRemedy;
use yakt_core::health::RemedyAction::*;
use yakt_core::rules::maintenance::demotions::Demotions;

impl Operator<'_> {
    /// Returns whether its condition holds, and it has changed something. `node_id` has given the advice.
    pub(super) async fn perform_remedy(&self, remedy: &AdvisedRemedy, node_id: i32) -> bool {
        let (cluster, hosts, action) = (self.cluster, self.hosts_of(remedy), action_of(remedy));
        let is_at_target = |fault: &LastingFault| fault.hosts.iter().any(|it| hosts.contains(it));
        let end = |is_found: fn(FaultKind) -> bool| {
            self.end_faults(|it| is_at_target(it) && is_found(it.kind))
        };
        // A fault of one controller's links is on a link of each other one, too.
        let end_link_faults =
            || self.end_faults(|it| it.kind.hits_links() && !Host::BROKERS.contains(&it.hosts[0]));
        let is_lost =
            |host: &Host| self.cluster.faults.borrow().has(*host, |it| it == FaultKind::LostDisk);
        let demotion = || format!("/v1/brokers/{}/demote", hosts[0].0);
        match action {
            StartControllers | AskController => {
                self.start_controllers(&hosts, node_id).await
                    || end(|it| it == FaultKind::HangingSyncs)
            }
            CheckControllers => {
                end(|it| {
                    matches!(it, FaultKind::SilentHost | FaultKind::Pause | FaultKind::HangingSyncs)
                }) | self.end_faults(|it| it.kind == FaultKind::FailingLookups)
                    | end_link_faults()
                    | self.start_controllers(&hosts, node_id).await
            }
            CheckControllerDisks => {
                end(|it| matches!(it, FaultKind::SlowSyncs { .. } | FaultKind::HangingSyncs))
            }
            CheckControllerLinks => end_link_faults() | end(|it| it == FaultKind::FailingLookups),
            CheckNameServers => end(|it| it == FaultKind::FailingLookups),
            SynchronizeClocks => end(|it| matches!(it, FaultKind::ClockStep { .. })),
            MountControllerDisks => {
                let directories =
                    hosts.iter().filter_map(|it| Some((*it, self.own_directory(*it, node_id)?)));
                let unmounted = directories.filter(|(host, it)| cluster.disk(*host) != it.path);
                self.try_any(
                    unmounted
                        .flat_map(|(host, it)| on(host, [Kill, Mount(it.path), Start]))
                        .collect(),
                )
                .await
            }
            ReplaceControllerDirectory => {
                let lost = hosts.iter().find(|it| self.own_directory(**it, node_id).is_none());
                let actions =
                    lost.map(|it| on(*it, [LoseDisk, Format(InitialControllers::None), Start]));
                self.try_any(actions.unwrap_or_default()).await
            }
            RemoveController => {
                let retired = self.observed.borrow().retired_host.filter(|it| hosts.contains(it));
                self.try_any(retired.map(|it| on(it, [RemoveAbsentVoter])).unwrap_or_default())
                    .await
            }
            RecoverQuorum => {
                let exists = |id: &Uuid| self.observed.borrow().directories.contains_key(id);
                !self.membership_at(node_id).has_majorities(exists)
                    && self.give_up_writes(remedy, None).await
            }
            KeepOneLog => {
                self.give_up_writes(
                    remedy,
                    self.leaders().into_iter().find(|it| self.has_settled_writes(*it)),
                )
                .await
            }

            // A broker that runs and has no connection says so in its log.
            // Simulated brokers have all addresses of the controllers.
            StartBrokers | CheckBrokers | SetBootstrapServers => self
                .end_faults(|it| it.hosts.len() == 1 && is_at_target(it) && !is_lost(&it.hosts[0])),
            CheckBrokerHosts | CheckBrokerListeners | WaitForReplicas => {
                end(|it| it == FaultKind::Cut)
            }
            RestartUnregisteredBrokers => {
                self.end_faults(|it| is_at_target(it) && it.kind == FaultKind::Stop);
                for host in &hosts {
                    cluster.kill(*host);
                    cluster.start(*host);
                }
                true
            }
            DemoteBroker => {
                !self.is_demoted(hosts[0]) && self.send_command(Method::POST, &demotion()).await
            }
            // The maintenance is over when the broker has no fault.
            EndDemotion => {
                !self.lasting_faults.borrow().iter().any(is_at_target)
                    && self.send_command(Method::DELETE, &demotion()).await
            }
            ElectLeaders if hosts.iter().all(is_lost) => {
                let offline_count =
                    || cluster.state(cluster.last_leader()).map(|it| it.image.counts().leaderless);
                let count = offline_count();
                self.send_command(Method::POST, "/v1/elect").await && offline_count() < count
            }
            ReplaceBroker => end(|it| it == FaultKind::LostDisk),
            _ => false,
        }
    }

    /// The hosts of the targets; without targets, those of all controllers.
    pub(super) fn hosts_of(&self, remedy: &AdvisedRemedy) -> Vec<Host> {
        match &remedy.targets[..] {
            [] => self.listed_hosts(),
            ids => ids.iter().filter_map(|id| self.host_of(*id)).collect(),
        }
    }

    fn host_of(&self, id: i32) -> Option<Host> {
        let listed = self.listed.borrow().get(&(id as u64)).copied();
        let node_ids = self.node_ids.borrow();
        let installed = node_ids.iter().filter(|it| *it.1 == id as u64).map(|it| *it.0);
        let observed = self.observed.borrow();
        let member_directory = observed.committed.directories.get(&(id as u64));
        // A copied file gives a second host the same id. The status shows the address of the member.
        let rank = |host: &Host| {
            let on_disk =
                observed.directories.iter().filter(|it| it.1.path == self.cluster.disk(*host));
            on_disk.map(|(directory_id, _)| Some(directory_id) == member_directory).max()
        };
        listed
            .or_else(|| installed.max_by_key(rank))
            .or_else(|| Host::BROKERS.into_iter().find(|it| it.id() == id))
    }

    /// The newest membership of the node that has given the advice, or else the committed one.
    fn membership_at(&self, node_id: i32) -> SeenMembership {
        let view =
            self.host_of(node_id).and_then(|it| self.cluster.observed().views.get(&it).cloned());
        let newest =
            view.map(|it| it.quorum.memberships()[1].clone()).filter(|it| it.position.is_some());
        newest.unwrap_or_else(|| self.observed.borrow().committed.clone())
    }

    /// The directory with which the controller of this host is a member, unless it is lost.
    fn own_directory(&self, host: Host, node_id: i32) -> Option<Directory> {
        let id =
            *self.membership_at(node_id).directories.get(self.node_ids.borrow().get(&host)?)?;
        self.observed.borrow().directories.get(&id).cloned()
    }

    /// A controller that has exited on an empty disk or an older copy gets its current disk, as its error says. One whose disk is lost stays down.
    async fn start_controllers(&self, hosts: &[Host], node_id: i32) -> bool {
        let mut actions = Vec::new();
        for &host in hosts.iter().filter(|it| !self.cluster.is_running(**it)) {
            let is_off = self.observed.borrow().retired_host == Some(host)
                || self.cluster.faults.borrow().has(host, FaultKind::ends_process);
            let directory = self.own_directory(host, node_id);
            if is_off || directory.is_none() && !self.cluster.disk(host).exists() {
                continue;
            }
            let exits = self.cluster.observed().exits.clone().unwrap_or_default();
            let needs_disk = exits.iter().any(|(it, error)| {
                *it == host
                    && ["Mount the current disk", "mount its disk"]
                        .iter()
                        .any(|it| error.contains(it))
            });
            actions.extend(on(
                host,
                directory
                    .filter(|_| needs_disk)
                    .map(|it| Mount(it.path))
                    .into_iter()
                    .chain([Start]),
            ));
        }
        self.try_all(actions.clone()).await;
        actions.iter().any(|(host, _)| self.cluster.is_running(*host))
    }

    /// Keeps the quorum of this leader, or recovers one. Only the writes that all voters had must survive that.
    async fn give_up_writes(&self, remedy: &AdvisedRemedy, leader: Option<Host>) -> bool {
        if remedy.can_lose.is_none() {
            world::fail("false advice", format_args!("{} announces no loss", remedy.action));
        }
        self.cluster.observed().has_several_logs = true;
        self.observed.borrow_mut().has_other_log = true;
        let Some(leader) = leader else {
            self.end_faults(|_| true);
            self.stop_all().await;
            self.recover_from_survivor().await;
            return true;
        };
        let mut others = self.running_hosts();
        others.retain(|host| !self.has_vote_at(*host, leader));
        self.try_all(others.iter().map(|it| (*it, Kill)).collect()).await;
        others.retain(|host| self.listed_hosts().contains(host));
        self.try_all(others.into_iter().flat_map(rejoin).collect()).await;
        true
    }

    pub(super) fn has_settled_writes(&self, host: Host) -> bool {
        let writes = self.writes_at(host);
        self.observed.borrow().settled_writes.iter().all(|it| writes.contains(it))
    }

    fn is_demoted(&self, broker: Host) -> bool {
        let state = self.cluster.state(self.cluster.last_leader());
        state.is_some_and(|it| Demotions::of(&it.image).is_demoted(broker.id().into()))
    }

    pub(super) fn is_broker_running(&self, broker: Host) -> bool {
        self.cluster.broker_processes.borrow().get(&broker).is_some_and(|it| it.is_running())
    }

    pub(super) async fn try_all(&self, actions: Actions) {
        for action in &actions {
            self.attempt(action).await.ok();
        }
    }

    async fn try_any(&self, actions: Actions) -> bool {
        let has_any = !actions.is_empty();
        self.try_all(actions).await;
        has_any
    }
}

//! Faults and slips that last until the operator repairs them. The operator does not know them, and follows the status.

use axum::http::Method;
use kafka_protocol::messages::UnregisterBrokerRequest;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::actions::Action::*;
use super::plan::pick;
use super::procedures::on;
use super::{Operator, sleep_ms};
use crate::real_nodes_sim::faults::{FaultId, FaultKind, Role, Scope};
use crate::real_nodes_sim::hosts::Host;
use crate::real_nodes_sim::world;
use yakt_core::base::ids::BrokerId;

/// Voters are counted from the leader, and brokers from the first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutageCause {
    Controller(FaultKind, usize),
    /// The controller starts without its disk.
    UnmountedDisk(usize),
    /// Its host is switched off for good, although it is still a voter.
    Retired(usize),
    Broker(FaultKind, usize),
    /// The link from this broker to the next one is cut.
    BrokerLink(usize),
    /// A running broker is unregistered.
    Unregistered(usize),
    Demoted(usize),
    /// The next cause follows after so many milliseconds.
    Delay(u64),
}

pub(super) struct LastingFault {
    pub(super) id: FaultId,
    pub(super) kind: FaultKind,
    pub(super) hosts: Vec<Host>,
}

/// One to four causes. The model brokers cannot follow a recovery, so with them only one controller's disk is affected.
pub(super) fn random_outage(random: &mut SmallRng, has_brokers: bool) -> Vec<OutageCause> {
    use FaultKind::*;
    use OutageCause::*;
    let (mut causes, mut has_disk_fault) = (Vec::new(), false);
    for _ in 0..random.random_range(1..=4) {
        let index = random.random_range(0..3);
        let gray = [
            SlowSyncs { ms: 3_000 },
            HangingSyncs,
            FailingLookups,
            ClockStep { ms: 600_000 },
            LargePacketsDropped,
        ];
        let mut choices = vec![
            Controller(pick(random, &[Kill, Kill, SilentHost, Pause, Cut]), index),
            Controller(pick(random, &gray), index),
        ];
        let disk_fault = pick(random, &[UnmountedDisk(index), Controller(LostDisk, index)]);
        choices.extend((!has_brokers || !has_disk_fault).then_some(disk_fault));
        if has_brokers {
            choices.extend(
                [Broker(pick(random, &[Kill, Stop, Pause, Cut, SilentHost, LostDisk]), index); 3],
            );
            choices.push(pick(random, &[BrokerLink(index), Unregistered(index), Demoted(index)]));
        }
        let cause = pick(random, &choices);
        has_disk_fault |= cause == disk_fault;
        causes.extend([cause, Delay(pick(random, &[0, 0, 300, 4_000, 15_000]))]);
    }
    causes
}

impl Operator<'_> {
    pub(super) async fn suffer_outage(&self, causes: impl Iterator<Item = OutageCause>) {
        self.cluster.observed().exits = Some(Vec::new());
        self.observed.borrow_mut().has_fault = true;
        for cause in causes {
            world::note("OUTAGE", format_args!("{cause:?}"));
            Box::pin(self.cause(cause)).await;
        }
        Box::pin(self.follow_advice()).await;
        self.observed.borrow_mut().has_fault = false;
        self.check_healthy_end().await;
    }

    async fn cause(&self, cause: OutageCause) {
        use OutageCause::*;
        let (cluster, broker) = (self.cluster, |index: usize| Host::BROKERS[index]);
        let begin = |kind: FaultKind, scope, hosts| {
            let id = cluster.begin(kind.at(scope));
            self.lasting_faults.borrow_mut().push(LastingFault { id, kind, hosts });
        };
        match cause {
            Controller(FaultKind::LostDisk, index) | UnmountedDisk(index)
                if !self.can_lose_disk(index) => {}
            Controller(FaultKind::LostDisk, index) => {
                self.try_all(on(self.voter_at(index), [LoseDisk])).await
            }
            UnmountedDisk(index) => {
                self.try_all(on(self.voter_at(index), [Kill, Mount(cluster.new_disk()), Start]))
                    .await;
            }
            Controller(FaultKind::Kill, index) => self.kill(self.voter_at(index)).await,
            Controller(kind, index) => {
                let host = self.voter_at(index);
                self.look();
                begin(kind, Scope::Node(Role::Node(host)), vec![host]);
            }
            Retired(index) => {
                let host = self.voter_at(index);
                self.kill(host).await;
                self.observed.borrow_mut().retired_host = Some(host);
            }
            Broker(kind, index) => begin(kind, Scope::Broker(index), vec![broker(index)]),
            BrokerLink(index) => {
                let next = (index + 1) % cluster.brokers().len();
                begin(
                    FaultKind::Cut,
                    Scope::BetweenBrokers(index, next),
                    vec![broker(index), broker(next)],
                );
            }
            Unregistered(index) => {
                let request =
                    UnregisterBrokerRequest::default().with_broker_id(BrokerId(broker(index).id()));
                cluster.clients.send(cluster.last_leader(), 0, request, drop).await.unwrap();
            }
            Demoted(index) => {
                self.send_command(Method::POST, &format!("/v1/brokers/{}/demote", broker(index).0))
                    .await;
            }
            Delay(ms) => sleep_ms(ms).await,
        }
    }

    /// The last voter keeps its disk, because nothing can tell a quorum without any log from a new one.
    fn can_lose_disk(&self, index: usize) -> bool {
        let (count, host) = (self.listed.borrow().len(), self.voter_at(index));
        let has_fault = self.lasting_faults.borrow().iter().any(|it| it.hosts == [host]);
        host != self.voter_at(count - 1)
            && !has_fault
            && (count > 2 || self.cluster.brokers().is_empty())
    }

    /// Ends the faults that `is_found` accepts, and returns whether there were any.
    pub(super) fn end_faults(&self, is_found: impl Fn(&LastingFault) -> bool) -> bool {
        let found: Vec<_> =
            self.lasting_faults.borrow_mut().extract_if(.., |it| is_found(it)).collect();
        found.iter().for_each(|fault| self.cluster.end(fault.id));
        !found.is_empty()
    }

    /// Returns whether the leader has accepted it.
    pub(super) async fn send_command(&self, method: Method, path: &str) -> bool {
        let response = self.cluster.send_http(self.cluster.last_leader(), method, path).await;
        response.is_some_and(|(status, _)| status.is_success())
    }
}

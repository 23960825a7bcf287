//! Faults, and what they do to hosts, links and processes. Several can be in force at once, also at the same node.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use super::cluster::Cluster;
use super::hosts::{Host, HostCondition};
use super::network::LinkCondition;
use super::world;

const TIME_BETWEEN_PAUSES: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultKind {
    // A node or a broker starts again at the end of these.
    Kill,
    /// SIGTERM. If the node has not ended by the end of the fault, it is killed.
    Stop,
    /// A power loss. A broker loses its unflushed records.
    SilentHost,
    /// The node is killed, and returns with an empty disk.
    LostDisk,

    Pause,
    /// Pauses of this length, with [`TIME_BETWEEN_PAUSES`] between them, as in long garbage collections.
    Pauses {
        ms: u64,
    },
    SlowSyncs {
        ms: u64,
    },
    HangingSyncs,
    SlowLookups {
        ms: u64,
    },
    FailingLookups,
    ClockStep {
        ms: i64,
    },
    /// Raft rejects this share of the proposals, and appends the others.
    RejectedProposals {
        percent: u32,
    },

    // These hit links.
    Cut,
    Refusing,
    /// Each packet takes this much longer.
    Slow {
        ms: u64,
    },
    Thin {
        kbit_per_second: u32,
    },
    Lossy {
        percent: u32,
    },
    LargePacketsDropped,
    ForgottenConnections,

    // These are no faults, but a schedule has them in the same list, so that a failure is reduced to those that it needs.
    Burst {
        megabytes: u32,
    },
    /// So many writes at even intervals, to each node in turn.
    SmallWrites {
        count: u32,
    },
    /// A topic exists whose brokers are fenced and unfenced in several batches.
    LargeTopic,
    /// The broker is emptied and replaced, however long that takes.
    Decommission,
    /// The voter is removed, and added again at the end.
    RemovedVoter,
    /// A new node is added as a voter, and removed at the end.
    AddedVoter,
}

/// A node, as of the start of the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Leader,
    /// The other nodes are counted from 0, in a circle.
    Follower(usize),
    Node(Host),
}

/// The nodes that a fault hits, or their links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// The node, or its links to all other nodes.
    Node(Role),
    /// The link from the first node to the second.
    Link(Role, Role),
    /// Both nodes, or their links to all others.
    Site(Role, Role),
    /// The links from the node to the first so many brokers.
    Brokers(Role, usize),
    /// The link from the node to the broker with this index.
    BrokerLink(Role, usize),
    /// The broker with this index, or its links to all nodes.
    Broker(usize),
    /// The link between the brokers with these indexes.
    BetweenBrokers(usize, usize),
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Both,
    Outgoing,
    Incoming,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    pub(super) kind: FaultKind,
    pub(super) scope: Scope,
    /// Of the links.
    pub(super) direction: Direction,
}

/// A fault with the nodes and links that it has hit.
struct ActiveFault {
    kind: FaultKind,
    hosts: Vec<Host>,
    links: Vec<(Host, Host)>,
}

#[derive(Default)]
pub(super) struct ActiveFaults {
    faults: BTreeMap<FaultId, ActiveFault>,
    count: u64,
    /// When the condition or the process of each host has last changed.
    pub(super) host_changed_at: [Duration; Host::COUNT],
    pub(super) link_changed_at: [[Duration; Host::COUNT]; Host::COUNT],
    /// Until when a link of each host was lossy. It is the longest time while one still is.
    pub(super) lossy_until: [Option<Duration>; Host::COUNT],
    /// Since when the look-ups of each host are slow or fail.
    lookup_fault_since: [Option<Duration>; Host::COUNT],
    /// The voter that is being removed or added.
    pub(super) changing_voter: Option<Host>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FaultId(u64);

impl FaultKind {
    pub(super) fn at(self, scope: Scope) -> Fault {
        Fault { kind: self, scope, direction: Direction::Both }
    }

    pub(super) fn hits_links(self) -> bool {
        use FaultKind::*;
        let is_gradual = matches!(self, Slow { .. } | Thin { .. } | Lossy { .. });
        is_gradual || matches!(self, Cut | Refusing | LargePacketsDropped | ForgottenConnections)
    }

    pub(super) fn ends_process(self) -> bool {
        matches!(self, Self::Kill | Self::Stop | Self::SilentHost | Self::LostDisk)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {:?}", self.kind, self.scope)?;
        if self.direction == Direction::Both { Ok(()) } else { write!(f, ", {:?}", self.direction) }
    }
}

impl fmt::Display for ActiveFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.kind)?;
        self.hosts.iter().try_for_each(|host| write!(f, ", {host}"))?;
        self.links.iter().try_for_each(|(from, to)| write!(f, " {}>{}", from.0, to.0))
    }
}

impl ActiveFaults {
    pub(super) fn has(&self, host: Host, is_wanted: impl Fn(FaultKind) -> bool) -> bool {
        self.faults.values().any(|fault| is_wanted(fault.kind) && fault.hosts.contains(&host))
    }

    /// When any host or link has last changed.
    pub(super) fn changed_at(&self) -> Duration {
        let changes = self.host_changed_at.iter().chain(self.link_changed_at.as_flattened());
        changes.copied().max().unwrap_or_default()
    }

    /// Whether a node that has started at this time could resolve the names of all voters before its look-ups went wrong.
    pub(super) fn has_resolved_names(&self, host: Host, started_at: Duration) -> bool {
        let ready_at = started_at + Duration::from_secs(5);
        self.changing_voter.is_none()
            && self.lookup_fault_since[host.0].is_none_or(|it| it > ready_at)
    }
}

impl Cluster {
    /// Keeps a fault in force for this long. A change of the voters lasts until it has been undone.
    pub(super) async fn inject(&self, fault: Fault, duration: Duration) {
        let ends_at = Instant::now() + duration;
        let host = self.resolve(fault).hosts.first().copied();
        match fault.kind {
            FaultKind::Burst { megabytes } => self.write_burst(megabytes, ends_at).await,
            FaultKind::SmallWrites { count } => {
                for node in self.hosts().into_iter().cycle().take(count as usize) {
                    self.clients.write(node, 0);
                    sleep(duration / count).await;
                }
            }
            FaultKind::LargeTopic => Box::pin(self.keep_large_topic(ends_at)).await,
            FaultKind::Decommission => Box::pin(self.decommission(host.unwrap())).await,
            FaultKind::Pauses { ms } => {
                while Instant::now() < ends_at {
                    let id = self.begin(FaultKind::Pause.at(fault.scope));
                    sleep_until(ends_at.min(Instant::now() + Duration::from_millis(ms))).await;
                    self.end(id);
                    sleep(TIME_BETWEEN_PAUSES).await;
                }
            }
            FaultKind::LostDisk | FaultKind::RemovedVoter | FaultKind::AddedVoter
                if !matches!(fault.scope, Scope::Broker(_))
                    && !self.can_spare_a_voter(fault.kind) => {}
            FaultKind::RemovedVoter => self.change_voter_until(host.unwrap(), false, ends_at).await,
            FaultKind::AddedVoter => {
                let host = Host(self.setup.voter_count + 1);
                self.add_spare_node(host);
                self.observed().directory_ids.remove(&host);
                self.start(host);
                self.change_voter_until(host, true, ends_at).await;
                self.kill(host);
                self.nodes.borrow_mut().remove(&host);
            }
            _ => {
                let id = self.begin(fault);
                sleep_until(ends_at).await;
                self.end(id);
            }
        }
    }

    /// Puts a fault of hosts or links in force.
    pub(super) fn begin(&self, fault: Fault) -> FaultId {
        let fault = self.resolve(fault);
        world::note("FAULT", &fault);
        let (kind, hosts, links) = (fault.kind, fault.hosts.clone(), fault.links.clone());
        let id = {
            let mut active = self.faults.borrow_mut();
            active.count += 1;
            let id = FaultId(active.count);
            active.faults.insert(id, fault);
            id
        };
        self.update_conditions();
        for (from, to) in links.into_iter().filter(|_| kind == FaultKind::ForgottenConnections) {
            world::with(|world| world.network.sockets.forget_connections(from, to));
            self.faults.borrow_mut().link_changed_at[from.0][to.0] = world::elapsed();
        }
        for host in hosts {
            match kind {
                FaultKind::Stop => self.terminate(host),
                _ if kind.ends_process() => self.kill(host),
                _ => {}
            }
            if kind == FaultKind::SilentHost {
                world::with(|world| world.network.sockets.remove_host(host));
            }
            match (kind, Host::BROKERS.contains(&host)) {
                (FaultKind::SilentHost, true) => self.broker_states.lose_unflushed_data(host),
                (FaultKind::LostDisk, true) => self.broker_states.replace_disk(host),
                (FaultKind::LostDisk, false) => {
                    self.nodes.borrow_mut().get_mut(&host).unwrap().directory = self.new_disk();
                    self.observed().directory_ids.remove(&host);
                }
                _ => {}
            }
            self.update_process(host);
        }
        id
    }

    pub(super) fn end(&self, id: FaultId) {
        let fault = self.faults.borrow_mut().faults.remove(&id).expect("it is in force");
        world::note("REPAIRED", &fault);
        self.update_conditions();
        let exists = |host: &Host| self.hosts().contains(host) || self.brokers().contains(host);
        for host in fault.hosts.into_iter().filter(exists) {
            if fault.kind.ends_process() && !self.faults.borrow().has(host, FaultKind::ends_process)
            {
                self.kill(host);
                self.start(host);
            }
            self.update_process(host);
        }
    }

    fn update_process(&self, host: Host) {
        let mut active = self.faults.borrow_mut();
        let is_paused = active.has(host, |kind| kind == FaultKind::Pause);
        self.process_of(host, |running| running.process.set_paused(is_paused));
        if let Some(process) = self.broker_processes.borrow().get(&host) {
            process.set_paused(is_paused);
        }
        active.host_changed_at[host.0] = world::elapsed();
    }

    fn resolve(&self, Fault { kind, scope, direction }: Fault) -> ActiveFault {
        let (nodes, leader) = (self.hosts(), self.last_leader());
        let followers: Vec<Host> = nodes.iter().copied().filter(|host| *host != leader).collect();
        let host = |role| match role {
            Role::Follower(index) if !followers.is_empty() => followers[index % followers.len()],
            Role::Node(host) => host,
            _ if nodes.contains(&leader) => leader,
            _ => nodes[0],
        };
        let others =
            |hosts: &[Host]| nodes.iter().copied().filter(|it| !hosts.contains(it)).collect();
        let (mut hosts, peers): (Vec<Host>, Vec<Host>) = match scope {
            Scope::Node(role) => (vec![host(role)], others(&[host(role)])),
            Scope::Link(from, to) => (vec![host(from)], vec![host(to)]),
            Scope::Site(a, b) => (vec![host(a), host(b)], others(&[host(a), host(b)])),
            Scope::Brokers(role, count) => (vec![host(role)], Host::BROKERS[..count].to_vec()),
            Scope::BrokerLink(role, index) => (vec![host(role)], vec![Host::BROKERS[index]]),
            Scope::Broker(index) => (vec![Host::BROKERS[index]], (1..=9).map(Host).collect()),
            Scope::BetweenBrokers(a, b) => (vec![Host::BROKERS[a]], vec![Host::BROKERS[b]]),
            Scope::All => (nodes.clone(), nodes.clone()),
        };
        hosts.dedup();
        if !kind.hits_links() {
            return ActiveFault { kind, hosts, links: Vec::new() };
        }
        let pairs = hosts.iter().flat_map(|from| peers.iter().map(move |to| (*from, *to)));
        let mut links: Vec<_> = pairs
            .flat_map(|(from, to)| {
                let outgoing = (direction != Direction::Incoming).then_some((from, to));
                outgoing.into_iter().chain((direction != Direction::Outgoing).then_some((to, from)))
            })
            .filter(|(from, to)| from != to)
            .collect();
        links.sort();
        links.dedup();
        ActiveFault { kind, hosts: Vec::new(), links }
    }

    /// Derives the conditions of all hosts and links from the setup and the faults.
    pub(super) fn update_conditions(&self) {
        let ms = Duration::from_millis;
        let healthy_host = HostCondition {
            sync_time: ms(self.setup.sync_ms),
            lookup_time: ms(1),
            ..Default::default()
        };
        let mut hosts = [healthy_host; Host::COUNT];
        let mut links: [[LinkCondition; Host::COUNT]; Host::COUNT] = std::array::from_fn(|from| {
            std::array::from_fn(|to| {
                let is_between_nodes = [from, to].iter().all(|host| (1..=9).contains(host));
                let delay = ms(if is_between_nodes { self.setup.round_trip_ms / 2 } else { 1 });
                LinkCondition { delay, ..LinkCondition::default() }
            })
        });
        let active = &mut *self.faults.borrow_mut();
        for fault in active.faults.values() {
            for host in &fault.hosts {
                let host = &mut hosts[host.0];
                match fault.kind {
                    FaultKind::SilentHost => host.is_silent = true,
                    FaultKind::SlowSyncs { ms: time } => {
                        host.sync_time = host.sync_time.max(ms(time))
                    }
                    FaultKind::HangingSyncs => host.sync_time = Duration::MAX,
                    FaultKind::SlowLookups { ms: time } => host.lookup_time += ms(time),
                    FaultKind::FailingLookups => host.do_lookups_fail = true,
                    FaultKind::ClockStep { ms } => host.clock_shift_ms += ms,
                    FaultKind::RejectedProposals { percent } => {
                        host.rejected_proposal_percent = percent
                    }
                    _ => {}
                }
            }
            for (from, to) in &fault.links {
                let link = &mut links[from.0][to.0];
                match fault.kind {
                    FaultKind::Cut => link.is_cut = true,
                    FaultKind::Refusing => link.is_refusing = true,
                    FaultKind::Slow { ms: time } => link.delay += ms(time),
                    FaultKind::Thin { kbit_per_second } => {
                        link.bytes_per_second = Some(kbit_per_second * 125);
                    }
                    FaultKind::Lossy { percent } => {
                        link.loss_percent = link.loss_percent.max(percent)
                    }
                    FaultKind::LargePacketsDropped => link.drops_large_packets = true,
                    _ => {}
                }
            }
        }
        let now = world::elapsed();
        for (since, host) in active.lookup_fault_since.iter_mut().zip(hosts) {
            let has_fault = host.do_lookups_fail || host.lookup_time > healthy_host.lookup_time;
            *since = since.or(Some(now)).filter(|_| has_fault);
        }
        for (until, links) in active.lossy_until.iter_mut().zip(&links) {
            let is_lossy = links.iter().any(|link| link.loss_percent > 0);
            *until = if is_lossy { Some(Duration::MAX) } else { until.map(|end| end.min(now)) };
        }
        world::with(|world| {
            for (from, to) in (0..Host::COUNT).flat_map(|a| (0..Host::COUNT).map(move |b| (a, b))) {
                if world.network.links[from][to] != links[from][to] {
                    active.link_changed_at[from][to] = now;
                }
            }
            (world.conditions, world.network.links) = (hosts, links);
        });
    }

    /// An operator changes one voter at a time, and a quorum survives one lost disk at a time.
    fn can_spare_a_voter(&self, kind: FaultKind) -> bool {
        let observed = self.observed();
        (self.setup.voter_count >= 3 || kind == FaultKind::AddedVoter)
            && self.faults.borrow().changing_voter.is_none()
            && self.initial_voters().all(|host| observed.is_known_voter(host))
    }

    /// Adds or removes a voter, and undoes that after this time.
    async fn change_voter_until(&self, voter: Host, is_added: bool, ends_at: Instant) {
        self.faults.borrow_mut().changing_voter = Some(voter);
        self.change_voter(voter, is_added).await;
        sleep_until(ends_at).await;
        self.change_voter(voter, !is_added).await;
        self.faults.borrow_mut().changing_voter = None;
        self.observed().voters_changed_at = world::elapsed();
    }

    /// Repeats the request until the voter set has changed.
    pub(super) async fn change_voter(&self, voter: Host, is_added: bool) {
        world::note(
            "OPERATOR",
            format_args!("{} {voter}", if is_added { "adds" } else { "removes" }),
        );
        while self.observed().is_known_voter(voter) != is_added {
            let directory_id = self.observed().directory_ids.get(&voter).copied();
            let request = directory_id.map(|id| match is_added {
                true => self.clients.add_voter(self.last_leader(), voter, id),
                false => self.clients.remove_voter(self.last_leader(), voter, id),
            });
            if let Some(request) = request {
                request.await.unwrap();
            }
            sleep(Duration::from_millis(500)).await;
        }
    }

    async fn write_burst(&self, megabytes: u32, ends_at: Instant) {
        world::note(Host::CLIENTS, format_args!("writes {megabytes} MB"));
        for _ in (0..megabytes).take_while(|_| Instant::now() < ends_at) {
            if self.clients.write_megabyte(self.last_leader()).await.unwrap() != Some(0) {
                sleep(Duration::from_secs(1)).await;
            }
        }
    }
}

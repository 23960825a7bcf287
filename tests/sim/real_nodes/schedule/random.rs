//! Draws schedules from seeds. A schedule consists of episodes: the faults of one overlap, and there is a pause after them.

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::{Schedule, TimedFault};
use crate::real_nodes_sim::cluster::Setup;
use crate::real_nodes_sim::faults::FaultKind::{self, *};
use crate::real_nodes_sim::faults::{Direction, Fault, Role, Scope};

const BROKER_EPISODE_COUNT: usize = 2;
/// After this time without faults, the check `calm` applies to the next resignation.
const CALM_START_MS: u64 = 18_000;
/// A shorter fault ends before a voter that does not catch up, or a dead broker that is not fenced, fails a check.
const LONG_FAULT_MS: u64 = 60_000;
const SHORT_FAULTS_EPISODE_MS: u64 = 25_000;
const LARGE_TOPIC_MS: u64 = 30_000;
const LEADER: Scope = Scope::Node(Role::Leader);

/// Each line of the configuration is in one of so many schedules.
const PROPERTIES: [(u32, &str); 3] = [
    // A voter that is away for a few seconds needs a snapshot.
    (3, "metadata.log.max.record.bytes.between.snapshots=16384"),
    (3, "metadata.max.idle.interval.ms=0"),
    (3, "leader.imbalance.check.interval.seconds=5"),
];

impl Schedule {
    /// Three episodes of long faults, one of short ones, and one of brokers, in any order.
    pub(crate) fn random(seed: u64) -> Self {
        let random = &mut SmallRng::seed_from_u64(seed);
        let properties = PROPERTIES.iter().filter(|(count, _)| random.random_ratio(1, *count));
        let setup = Setup {
            properties: properties.map(|(_, line)| (*line).to_owned()).collect(),
            voter_count: pick(random, &[1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5]),
            broker_count: pick(random, &[3, 3, 3, 3, 4]),
            round_trip_ms: pick(random, &[2, 2, 2, 2, 20, 70, 150, 300]),
            sync_ms: pick(random, &[1, 1, 1, 5, 5, 30, 150]),
        };
        let mut schedule = Self { seed, setup, faults: Vec::new() };
        let mut episodes = [
            Self::add_long_faults,
            Self::add_long_faults,
            Self::add_long_faults,
            Self::add_short_faults,
            Self::add_faults_of_both,
        ];
        episodes.shuffle(random);
        let mut now_ms = 0;
        for add_episode in episodes {
            now_ms += pick(random, &[1_000, 5_000, 20_000]) + random.random_range(0..1_000);
            now_ms += add_episode(&mut schedule, random, now_ms);
        }
        schedule
    }

    /// Brokers pause, restart and lose any link. The nodes and the links between them work.
    pub(crate) fn random_for_brokers(seed: u64) -> Self {
        let random = &mut SmallRng::seed_from_u64(seed);
        let setup = Setup {
            broker_count: pick(random, &[1, 2, 3, 3, 5]),
            round_trip_ms: pick(random, &[2, 2, 70, 300]),
            ..Setup::voters(pick(random, &[3, 3, 3, 5]))
        };
        let (mut schedule, mut now_ms) = (Self { seed, setup, faults: Vec::new() }, CALM_START_MS);
        for _ in 0..BROKER_EPISODE_COUNT {
            let length_ms = pick(random, &[7_000, 20_000, 40_000, 90_000]);
            schedule.add_broker_faults(random, now_ms, length_ms);
            if random.random_ratio(1, 3) {
                schedule.add_broker_restarts(random, now_ms, length_ms);
            }
            now_ms += length_ms + pick(random, &[0, 5_000, CALM_START_MS]);
        }
        schedule
    }

    fn add(&mut self, start_ms: u64, end_ms: u64, fault: Fault) {
        self.faults.push(TimedFault { number: self.faults.len(), start_ms, end_ms, fault });
    }

    /// Up to four faults of nodes, which mostly end together. This and the next two return the length of their episode.
    fn add_long_faults(&mut self, random: &mut SmallRng, now_ms: u64) -> u64 {
        let length_ms = pick(random, &[2_000, 8_000, 40_000, 40_000, 40_000, 70_000, 130_000]);
        for _ in 0..pick(random, &[1, 2, 2, 3, 3, 4]) {
            let start_ms_max = length_ms / pick(random, &[3, 3, 100]);
            let start_ms = random.random_range(0..=start_ms_max);
            let end_ms = match random.random_ratio(1, 4) {
                true => random.random_range(start_ms..=length_ms.min(start_ms + 10_000)),
                false => length_ms,
            };
            let (start_ms, end_ms) = (now_ms + start_ms, now_ms + end_ms);
            let fault = place_fault(random_kind(random), random);
            self.add(start_ms, end_ms, fault);
            // Some faults matter only together with something else: a thin link with large writes, and a leader that brokers cannot
            // reach with a broker that dies meanwhile.
            match (fault.kind, fault.scope) {
                _ if end_ms - start_ms < LONG_FAULT_MS => {}
                (Thin { .. }, _) => self.add(start_ms, end_ms, Burst { megabytes: 6 }.at(LEADER)),
                (_, Scope::Brokers(_, 1..=2)) => {
                    self.add(start_ms + start_ms % 10_000, end_ms, Cut.at(Scope::Broker(2)));
                }
                _ => {}
            }
        }
        length_ms
    }

    /// Faults of a few kinds follow each other so quickly that they hit elections, recoveries and writes in flight.
    fn add_short_faults(&mut self, random: &mut SmallRng, now_ms: u64) -> u64 {
        let ms = pick(random, &[150, 600]);
        let other_kinds = [
            Stop,
            SilentHost,
            LostDisk,
            LostDisk,
            Pause,
            HangingSyncs,
            SlowSyncs { ms },
            RejectedProposals { percent: 20 },
            ClockStep { ms: -5_000 },
            Refusing,
            Slow { ms },
            LargePacketsDropped,
            RemovedVoter,
            AddedVoter,
        ];
        let mut kinds = vec![Kill, Cut];
        kinds.extend(other_kinds.sample(random, 3));
        let election_ms = 4 * (self.setup.round_trip_ms + self.setup.sync_ms);
        let mut start_ms = now_ms;
        while start_ms < now_ms + SHORT_FAULTS_EPISODE_MS {
            let length_ms = up_to_one_of(random, &[300, 1_500, 4_000, 8_000]);
            self.add(start_ms, start_ms + length_ms, place_fault(pick(random, &kinds), random));
            if random.random_ratio(1, 3) {
                let first_ms = start_ms - random.random_range(0..200);
                self.add(first_ms, first_ms + 400, SmallWrites { count: 20 }.at(Scope::All));
            }
            start_ms += up_to_one_of(random, &[election_ms, 1_500, 3_000, 6_000]);
        }
        start_ms - now_ms
    }

    /// Brokers fail while the active controller changes, so that failovers and elections of partitions meet.
    fn add_faults_of_both(&mut self, random: &mut SmallRng, now_ms: u64) -> u64 {
        let length_ms = pick(random, &[20_000, 40_000]);
        if self.setup.broker_count > 3 {
            self.setup.properties.push("yakt.moves.broker.timeout.ms=5000".to_owned());
            let start_ms = now_ms + random.random_range(0..length_ms / 2);
            self.add(start_ms, start_ms, Decommission.at(Scope::Broker(3)));
        } else if random.random_ratio(1, 16) {
            self.add(now_ms, now_ms + LARGE_TOPIC_MS, LargeTopic.at(LEADER));
        }
        if random.random_ratio(1, 2) {
            self.add_broker_faults(random, now_ms, length_ms);
        }
        self.add_broker_restarts(random, now_ms, length_ms);
        for _ in 0..random.random_range(0..=2) {
            let start_ms = now_ms + random.random_range(0..length_ms);
            let fault = pick(random, &[Kill, Stop, SilentHost, Pause, Cut]).at(LEADER);
            self.add(start_ms, start_ms + up_to_one_of(random, &[3_000, 12_000]), fault);
        }
        length_ms
    }

    /// In two of three episodes no broker loses data, so that no record may be lost.
    fn add_broker_restarts(&mut self, random: &mut SmallRng, now_ms: u64, length_ms: u64) {
        let kinds = &[Kill, Kill, Stop, SilentHost, LostDisk][..pick(random, &[3, 3, 5])];
        for _ in 0..random.random_range(1..=5) {
            let start_ms = now_ms + random.random_range(0..length_ms * 2 / 3);
            let end_ms = start_ms + up_to_one_of(random, &[3_000, length_ms, length_ms]);
            let broker = Scope::Broker(random.random_range(0..self.setup.broker_count));
            self.add(start_ms, end_ms, pick(random, kinds).at(broker));
        }
    }

    /// Groups of brokers pause, or lose their links to one node, to all nodes, or to another broker.
    fn add_broker_faults(&mut self, random: &mut SmallRng, now_ms: u64, length_ms: u64) {
        let broker_count = self.setup.broker_count;
        for _ in 0..random.random_range(1..=5) {
            let pauses = Pauses { ms: pick(random, &[3_000, 6_000, 12_000]) };
            let lossy = Lossy { percent: 40 };
            let kind = pick(
                random,
                &[Cut, Cut, Cut, Cut, Refusing, LargePacketsDropped, lossy, Pause, pauses],
            );
            let follower = Role::Follower(random.random_range(0..4));
            let role = pick(random, &[Role::Leader, follower]);
            let (choice, peer) = (random.random_range(0..7), random.random_range(0..broker_count));
            let start_ms = now_ms + up_to_one_of(random, &[length_ms / 2, length_ms / 100]);
            let end_ms =
                (start_ms + pick(random, &[7_000, length_ms, length_ms])).min(now_ms + length_ms);
            let count = random.random_range(1..=broker_count);
            for index in rand::seq::index::sample(random, broker_count, count) {
                let scope = match choice {
                    1 if kind.hits_links() => Scope::BetweenBrokers(index, peer),
                    2.. if kind.hits_links() => Scope::BrokerLink(role, index),
                    _ => Scope::Broker(index),
                };
                self.add(start_ms, end_ms, kind.at(scope));
            }
        }
    }
}

fn up_to_one_of(random: &mut SmallRng, limits: &[u64]) -> u64 {
    let limit = pick(random, limits);
    random.random_range(1..=limit)
}

fn pick<T: Copy>(random: &mut SmallRng, values: &[T]) -> T {
    *values.choose(random).expect("there are values")
}

fn random_kind(random: &mut SmallRng) -> FaultKind {
    let weighted_kinds = [
        (3, Kill),
        (2, Stop),
        (1, SilentHost),
        (1, LostDisk),
        (2, Pause),
        (3, SlowSyncs { ms: pick(random, &[150, 600, 1_000, 2_500]) }),
        (2, HangingSyncs),
        (1, SlowLookups { ms: pick(random, &[300, 5_000]) }),
        (1, FailingLookups),
        (1, ClockStep { ms: pick(random, &[-8 * 3_600_000, -5_000, 5_000, 8 * 3_600_000]) }),
        (2, RejectedProposals { percent: 20 }),
        (6, Cut),
        (2, Refusing),
        (2, Slow { ms: pick(random, &[35, 150, 1_100]) }),
        (3, Thin { kbit_per_second: pick(random, &[1_000, 1_000, 5_000]) }),
        (2, Lossy { percent: pick(random, &[1, 5, 30]) }),
        (4, LargePacketsDropped),
        (1, ForgottenConnections),
        (2, Burst { megabytes: pick(random, &[2, 6]) }),
        (1, RemovedVoter),
        (1, AddedVoter),
    ];
    weighted_kinds.choose_weighted(random, |(weight, _)| *weight).unwrap().1
}

fn place_fault(kind: FaultKind, random: &mut SmallRng) -> Fault {
    let follower = Role::Follower(random.random_range(0..4));
    let other_follower = Role::Follower(random.random_range(0..4));
    let role = pick(random, &[Role::Leader, follower]);
    let (node, site) = (Scope::Node(role), Scope::Site(role, other_follower));
    let link = Scope::Link(role, other_follower);
    let brokers = Scope::Brokers(Role::Leader, random.random_range(1..=3));
    let scope = match kind {
        LostDisk | RemovedVoter | AddedVoter | Burst { .. } => node,
        Cut | Refusing | LargePacketsDropped => {
            pick(random, &[node, node, link, link, link, site, brokers])
        }
        _ if kind.hits_links() => pick(random, &[node, node, link, site, Scope::All]),
        SlowSyncs { .. } | SlowLookups { .. } | FailingLookups => {
            pick(random, &[node, node, site, Scope::All])
        }
        _ => pick(random, &[node, node, node, node, node, node, site, Scope::All]),
    };
    let directions = [Direction::Both, Direction::Both, Direction::Outgoing, Direction::Incoming];
    let direction = if kind.hits_links() { pick(random, &directions) } else { Direction::Both };
    Fault { kind, scope, direction }
}

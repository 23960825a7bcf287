//! A schedule is a cluster and a list of faults with their times. A seed gives a random one.

use std::fmt;
use std::time::Duration;

use futures::future::join_all;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use tokio::time::{sleep, timeout};

use super::cluster::{self, Cluster, Setup};
use super::faults::{Direction, Fault, FaultKind, Role, Scope};
use super::world::{self, Outcome};
use super::{availability, safety};

/// A random schedule has so many episodes. The faults of one overlap, and there is a pause after them.
const EPISODE_COUNT: usize = 4;
const BROKER_EPISODE_COUNT: usize = 2;
/// After this time without faults, the check `calm` applies to the next resignation.
const CALM_START_MS: u64 = 18_000;
/// A shorter fault ends before a voter that does not catch up, or a dead broker that is not fenced, fails a check.
const LONG_FAULT_MS: u64 = 60_000;
/// An operator can change the voters within this time after the last fault.
const VOTER_CHANGE_TIME_MAX: Duration = Duration::from_secs(180);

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

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Setup { voter_count, broker_count, round_trip_ms, sync_ms, properties } = &self.setup;
        write!(
            f,
            "{voter_count} voters, {broker_count} brokers, round trips of {round_trip_ms} ms, syncs of {sync_ms} ms"
        )?;
        properties.iter().try_for_each(|line| write!(f, ", {line}"))?;
        self.faults.iter().try_for_each(|TimedFault { number, start_ms, end_ms, fault }| {
            let [start, end] = [start_ms, end_ms].map(|ms| *ms as f64 / 1_000.0);
            write!(f, "\n  fault {number}, from {start:.3} s to {end:.3} s: {fault}")
        })
    }
}

impl Schedule {
    pub(super) fn random(seed: u64) -> Self {
        let random = &mut SmallRng::seed_from_u64(seed);
        let mut setup = Setup {
            voter_count: pick(random, &[1, 3, 3, 3, 3, 3, 3, 5, 5, 5]),
            broker_count: 3,
            round_trip_ms: pick(random, &[2, 2, 2, 2, 20, 70, 150, 300]),
            sync_ms: pick(random, &[1, 1, 1, 5, 5, 30, 150]),
            properties: Vec::new(),
        };
        if random.random_ratio(1, 3) {
            // A voter that is away for a few seconds needs a snapshot.
            setup
                .properties
                .push("metadata.log.max.record.bytes.between.snapshots=16384".to_owned());
        }
        let (mut faults, mut now_ms) = (Vec::new(), 0);
        for _ in 0..EPISODE_COUNT {
            now_ms += pick(random, &[1_000, 5_000, 20_000]) + random.random_range(0..1_000);
            let length_ms = pick(random, &[100, 2_000, 8_000, 40_000, 40_000, 70_000, 130_000]);
            for _ in 0..pick(random, &[1, 2, 2, 3, 3, 4]) {
                let start_ms_max = length_ms / pick(random, &[3, 3, 100]);
                let start_ms = random.random_range(0..=start_ms_max);
                let end_ms = match random.random_ratio(1, 4) {
                    true => random.random_range(start_ms..=length_ms.min(start_ms + 10_000)),
                    false => length_ms,
                };
                let (start_ms, end_ms) = (now_ms + start_ms, now_ms + end_ms);
                let fault = random_fault(random);
                faults.push(TimedFault { number: faults.len(), start_ms, end_ms, fault });
            }
            now_ms += length_ms;
        }
        for index in 0..faults.len() {
            let number = faults.len();
            faults.extend(companion_of(faults[index]).map(|it| TimedFault { number, ..it }));
        }
        Self { seed, setup, faults }
    }

    /// Brokers pause, and lose links to any node. The nodes and the links between them work.
    pub(super) fn random_for_brokers(seed: u64) -> Self {
        use FaultKind::*;
        let random = &mut SmallRng::seed_from_u64(seed);
        let setup = Setup {
            broker_count: pick(random, &[1, 2, 3, 3, 5]),
            round_trip_ms: pick(random, &[2, 2, 70, 300]),
            ..Setup::voters(pick(random, &[3, 3, 3, 5]))
        };
        let (mut faults, mut now_ms) = (Vec::new(), CALM_START_MS);
        for _ in 0..BROKER_EPISODE_COUNT {
            let length_ms = pick(random, &[7_000, 20_000, 40_000, 90_000]);
            for _ in 0..random.random_range(1..=5) {
                let pauses = Pauses { ms: pick(random, &[3_000, 6_000, 12_000]) };
                let lossy = Lossy { percent: 40 };
                let kinds =
                    [Cut, Cut, Cut, Cut, Refusing, LargePacketsDropped, lossy, Pause, pauses];
                let kind = pick(random, &kinds);
                let follower = Role::Follower(random.random_range(0..4));
                let role = pick(random, &[Role::Leader, follower]);
                let hits_one_node = kind.hits_links() && random.random_ratio(5, 6);
                let start_ms_max = length_ms / pick(random, &[2, 100]);
                let start_ms = now_ms + random.random_range(0..=start_ms_max);
                let end_ms = (start_ms + pick(random, &[7_000, length_ms, length_ms]))
                    .min(now_ms + length_ms);
                let count = random.random_range(1..=setup.broker_count);
                for index in rand::seq::index::sample(random, setup.broker_count, count) {
                    let scope = if hits_one_node {
                        Scope::BrokerLink(role, index)
                    } else {
                        Scope::Broker(index)
                    };
                    let fault = kind.at(scope);
                    faults.push(TimedFault { number: faults.len(), start_ms, end_ms, fault });
                }
            }
            now_ms += length_ms + pick(random, &[0, 5_000, CALM_START_MS]);
        }
        Self { seed, setup, faults }
    }

    /// Runs it under all checks.
    pub(super) fn run(&self) -> Outcome<()> {
        cluster::run(self.seed, self.setup.clone(), async |cluster| {
            cluster.start_all().await;
            let scenario = async {
                self.inject_faults(cluster).await;
                availability::check_false_alarm(cluster).await;
            };
            tokio::select! {
                biased;
                () = availability::watch(cluster) => {}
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
        if timeout(end + VOTER_CHANGE_TIME_MAX, injections).await.is_err() {
            world::fail("voters", "a change of the voters does not succeed after the last fault");
        }
    }
}

/// Some faults matter only together with something else: a thin link with large writes, and a leader that brokers cannot reach with
/// a broker that dies meanwhile.
fn companion_of(timed_fault: TimedFault) -> Option<TimedFault> {
    let TimedFault { start_ms, end_ms, fault, .. } = timed_fault;
    let (companion, delay_ms) = match (fault.kind, fault.scope) {
        _ if end_ms - start_ms < LONG_FAULT_MS => return None,
        (FaultKind::Thin { .. }, _) => {
            (FaultKind::Burst { megabytes: 6 }.at(Scope::Node(Role::Leader)), 0)
        }
        (_, Scope::Brokers(_, 1..=2)) => (FaultKind::Cut.at(Scope::Broker(2)), start_ms % 10_000),
        _ => return None,
    };
    Some(TimedFault { start_ms: start_ms + delay_ms, fault: companion, ..timed_fault })
}

fn pick<T: Copy>(random: &mut SmallRng, values: &[T]) -> T {
    *values.choose(random).expect("there are values")
}

fn random_fault(random: &mut SmallRng) -> Fault {
    use FaultKind::*;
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
    let kind = weighted_kinds.choose_weighted(random, |(weight, _)| *weight).unwrap().1;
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

//! The wall clock of a node, checked against its monotonic clock and the clocks of the other voters.
//!
//! Timestamps, retention and the expiry of tokens use it, so one wrong system clock changes none of them. It shows the system's time
//! as long as that is close to the *accepted* time, which advances with the monotonic clock. Otherwise it shows the accepted time.
//!
//! | clocks of the voters | accepted time |
//! |---|---|
//! | a majority agrees, for the first time since the start | theirs, at once |
//! | a majority agrees on another time, as after a correction on all nodes | theirs, after [`ADOPTION_DELAY_MS`] |
//! | no majority agrees any more | unchanged |
//! | no majority has agreed since the start | the earliest one that is not before the end of the log |
//!
//! Voters of releases that report no clock do not count. So a single voter is its own majority, and so is the first upgraded one.
//!
//! Each time is kept as its *origin*: the wall-clock time at tick 0 of this node. The origin of a clock changes only when it jumps
//! or drifts.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use yakt_core::base::ids::Millis;
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::{Clock, Ticks};

/// Clocks that differ by no more than this agree.
const SKEW_MAX_MS: i64 = 3_000;
/// A new time is accepted when a majority has had it for this long.
const ADOPTION_DELAY_MS: i64 = 30_000;
/// A reading is wrong by half of its round trip at most. One that took longer than this is not used.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);
/// Clocks are read every two seconds. An older reading than this is not used.
const READING_AGE_MAX_MS: i64 = 10_000;
/// If two clocks differ, the other voters have this long to decide between them.
const MAJORITY_TIMEOUT_MS: i64 = 5_000;
/// The time is reliable when several voters have agreed on it for this long.
const RELIABLE_AFTER_MS: i64 = 30_000;
/// The time until the clock is reliable, for a node with no other clock to compare. A host that boots with a wrong clock has set it by then.
const RELIABLE_ALONE_AFTER_MS: i64 = 300_000;
/// Maximum number of nodes whose clocks are kept. A quorum has far fewer.
const PEERS_MAX: usize = 1_000;

/// The corrected clock.
pub(crate) struct QuorumClock {
    system_clock: Arc<dyn Clock>,
    accepted_origin: AtomicI64,
    state: Mutex<ClockState>,
}

#[derive(Debug, Default)]
struct ClockState {
    readings: BTreeMap<u64, PeerClockReading>,
    /// The time of the last record in the log.
    log_time: Millis,
    /// Whether a majority has agreed at any time since the start.
    is_confirmed: bool,
    /// The origin on which a majority agrees now, and since when it does.
    agreement: Option<(Millis, Ticks)>,
    /// Since when another clock has differed without a majority for any.
    disputed_since: Option<Ticks>,
    is_reliable: bool,
    problem: Option<String>,
}

/// The clock of another node.
#[derive(Clone, Copy, Debug)]
struct PeerClockReading {
    origin: Millis,
    read_at: Ticks,
    /// It is from a response. A request may have been on its way for any time, so its reading counts for no majority.
    is_exact: bool,
}

impl Clock for QuorumClock {
    fn now(&self) -> Millis {
        let system_time = self.system_clock.now();
        let accepted_time =
            self.accepted_origin.load(Ordering::Relaxed).saturating_add(self.uptime_ms());
        if agree(system_time, accepted_time) { system_time } else { accepted_time }
    }

    fn ticks(&self) -> Ticks {
        self.system_clock.ticks()
    }
}

impl QuorumClock {
    pub(crate) fn new(system_clock: Arc<dyn Clock>) -> Self {
        let clock = Self { system_clock, accepted_origin: 0.into(), state: Mutex::default() };
        clock.accepted_origin.store(clock.origin_of(clock.system_time()), Ordering::Relaxed);
        clock
    }

    /// The time of the operating system. Nodes report this one, so that a wrong correction cannot confirm itself.
    pub(crate) fn system_time(&self) -> Millis {
        self.system_clock.now()
    }

    /// Stores the system time of another node; `None` if its release reports none. `round_trip` is known for a response.
    pub(crate) fn on_peer_time(&self, node: u64, time: Millis, round_trip: Option<Duration>) {
        let mut state = lock(&self.state);
        if state.readings.len() >= PEERS_MAX && !state.readings.contains_key(&node) {
            return;
        }
        let delay =
            round_trip.filter(|round_trip| *round_trip <= ROUND_TRIP_MAX).map(|both| both / 2);
        if delay.is_some() || state.readings.get(&node).is_none_or(|reading| !reading.is_exact) {
            let origin =
                self.origin_of(time.saturating_add(delay.unwrap_or_default().as_millis() as i64));
            let reading =
                PeerClockReading { origin, read_at: self.ticks(), is_exact: delay.is_some() };
            state.readings.insert(node, reading);
        }
    }

    /// Notes the time of the last record in the log.
    pub(crate) fn set_log_time(&self, log_time: Millis) {
        lock(&self.state).log_time = log_time;
    }

    /// Decides which time is accepted. `other_voters` is `None` before the voters are known; then all nodes that reported count.
    pub(crate) fn update(&self, other_voters: Option<Vec<u64>>) {
        let (now, own_origin) = (self.ticks(), self.origin_of(self.system_time()));
        let state = &mut *lock(&self.state);
        state.readings.retain(|_, reading| now.ms_since(reading.read_at) <= READING_AGE_MAX_MS);
        let peers = match other_voters {
            Some(other_voters) => other_voters,
            None if state.readings.is_empty() => return,
            None => state.readings.keys().copied().collect(),
        };
        let readings: Vec<(u64, PeerClockReading)> =
            peers.iter().filter_map(|node| Some((*node, *state.readings.get(node)?))).collect();
        let exact_readings = || readings.iter().filter(|(_, reading)| reading.is_exact);
        let peer_origins = exact_readings().map(|(_, reading)| reading.origin);
        let agreed_origin = majority_origin(own_origin, peer_origins, 1 + peers.len());
        state.agreement = agreed_origin.map(|origin| match state.agreement {
            Some((previous_origin, since)) if agree(origin, previous_origin) => (origin, since),
            _ => (origin, now),
        });

        let mut accepted_origin = self.accepted_origin.load(Ordering::Relaxed);
        state.is_reliable = false;
        if let Some((origin, since)) = state.agreement {
            let duration_ms = now.ms_since(since);
            let is_first = !std::mem::replace(&mut state.is_confirmed, true);
            if is_first || agree(origin, accepted_origin) || duration_ms >= ADOPTION_DELAY_MS {
                accepted_origin = origin;
                state.is_reliable = duration_ms
                    >= if peers.is_empty() { RELIABLE_ALONE_AFTER_MS } else { RELIABLE_AFTER_MS };
            }
        } else if !state.is_confirmed {
            // A time that is too early expires and deletes nothing.
            let log_origin = self.origin_of(state.log_time).saturating_sub(SKEW_MAX_MS);
            let origins = readings.iter().map(|(_, reading)| reading.origin).chain([own_origin]);
            accepted_origin =
                origins.min_by_key(|origin| (*origin < log_origin, *origin)).unwrap_or(own_origin);
        }
        self.accepted_origin.store(accepted_origin, Ordering::Relaxed);

        let dispute = exact_readings().find(|(_, reading)| !agree(reading.origin, own_origin));
        let dispute = dispute.filter(|_| agreed_origin.is_none());
        state.disputed_since = dispute.map(|_| state.disputed_since.unwrap_or(now));
        let is_undecided =
            state.disputed_since.is_some_and(|since| now.ms_since(since) >= MAJORITY_TIMEOUT_MS);
        let distance = |origin| describe_distance(own_origin, origin);
        state.problem = match (agreed_origin, dispute) {
            (Some(origin), _) if !agree(origin, own_origin) => {
                Some(format!("the clock is {} those of a majority of the voters", distance(origin)))
            }
            (_, Some((node, reading))) if is_undecided => Some(format!(
                "the clock is {} that of controller {node}, and no majority of the voters has one time",
                distance(reading.origin)
            )),
            _ if state.is_confirmed && !agree(accepted_origin, own_origin) => Some(format!(
                "the clock has jumped, and is {} its previous time",
                distance(accepted_origin)
            )),
            _ => None,
        };
    }

    /// What is wrong with the system clock, as of the last update.
    pub(crate) fn problem(&self) -> Option<String> {
        lock(&self.state).problem.clone()
    }

    /// Whether the time is certain enough to call the timestamps in the log wrong.
    pub(crate) fn is_reliable(&self) -> bool {
        lock(&self.state).is_reliable
    }

    fn uptime_ms(&self) -> i64 {
        self.ticks().ms_since(Ticks(0))
    }

    /// The origin of a clock that shows this time now.
    fn origin_of(&self, time: Millis) -> Millis {
        time.saturating_sub(self.uptime_ms())
    }
}

impl fmt::Debug for QuorumClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QuorumClock").field("state", &self.state).finish_non_exhaustive()
    }
}

fn agree(a: Millis, b: Millis) -> bool {
    a.abs_diff(b) <= SKEW_MAX_MS.unsigned_abs()
}

/// The origin on which a majority of `voter_count` clocks agrees: this node's if it belongs to one, else their median.
fn majority_origin(
    own_origin: Millis,
    peer_origins: impl Iterator<Item = Millis>,
    voter_count: usize,
) -> Option<Millis> {
    let mut origins: Vec<Millis> = peer_origins.chain([own_origin]).collect();
    origins.sort_unstable();
    let size = voter_count / 2 + 1;
    let mut majorities = origins.windows(size).filter(|group| agree(group[0], group[size - 1]));
    if majorities.clone().any(|group| group.contains(&own_origin)) {
        return Some(own_origin);
    }
    majorities.next().map(|group| group[size / 2])
}

/// "12 s ahead of" or "12 s behind".
fn describe_distance(time: Millis, reference: Millis) -> String {
    let seconds = time.abs_diff(reference).saturating_add(500) / 1_000;
    format!("{seconds} s {}", if time > reference { "ahead of" } else { "behind" })
}

#[cfg(test)]
mod tests;

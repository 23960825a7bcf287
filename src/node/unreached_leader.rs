//! Asks a leader to resign if living brokers cannot reach it, before it fences them.
//!
//! Silent brokers may be down, and then a new leader would only fence them later, and forget the order of their failures. So the
//! leader needs evidence that a broker lives: it has asked a follower for the leader, and still makes no progress here.
//!
//! A broker that has lost the leader tries a random controller, and waits some ten seconds if that is the leader again. So the evidence
//! can come after the broker is fenced. The leader then resigns only for most of the brokers.
//!
//! All brokers ask followers during an election, also one that dies a moment later. So those requests, too, count only for most of the
//! brokers. Otherwise each new leader would resign for the broker that has died at its election.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use crate::feed::PublishedState;
use crate::http::HttpContext;
use crate::ids::{BrokerId, Epoch, Millis, Offset};
use crate::quorum::Quorum;
use crate::time_and_random::Ticks;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A broker with a session arrives at the leader within this time after it has asked a follower, if it can.
const ARRIVAL_MS_MAX: Millis = 1_000;

/// What the leader knows of one broker.
#[derive(Clone, Debug, Default)]
struct BrokerReach {
    is_fenced: bool,
    /// The time since its last heartbeat or Fetch, or since the election.
    silence_ms: Millis,
    /// For how long it has asked for the same offset in vain, as when large responses are dropped.
    standstill_ms: Millis,
    /// The followers that it has asked since its last progress, and the time since it first did.
    asked_voters: Vec<BrokerId>,
    search_ms: Millis,
    /// Whether one of those requests came after the time in which the brokers find a new leader.
    has_asked_after_election: bool,
}

/// What the leader remembers of one broker.
struct BrokerTimes {
    /// Its offset, and since when it has lacked later records.
    position: (Offset, Ticks),
    search_began_at: Option<Ticks>,
}

/// Runs until the node stops.
pub(super) async fn resign_if_unreached(quorum: Quorum, context: HttpContext) {
    // The first session ends up to a heartbeat interval before a whole timeout of silence.
    let silence_ms_max = (context.settings.broker_session_timeout_ms / 2)
        .max(2 * context.settings.broker_heartbeat_interval_ms);
    let mut term_start: Option<(Epoch, Ticks)> = None;
    let mut broker_times = BTreeMap::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let state = context.published.borrow().clone();
        let (epoch, now) = (state.quorum.epoch, context.clock.ticks());
        if term_start.take_if(|(known_epoch, _)| *known_epoch != epoch).is_some()
            || !state.quorum.active
        {
            broker_times.clear();
            continue;
        }
        let (_, elected_at) = *term_start.get_or_insert((epoch, now));
        let brokers =
            observe_brokers(&context, &state, elected_at, silence_ms_max, &mut broker_times);
        let voters = better_reached_voters(&brokers, silence_ms_max);
        if !voters.is_empty() {
            quorum.resign_for_brokers(&voters);
        }
    }
}

/// The brokers that have sessions or can have one. Empty unless some broker has lately asked a follower.
fn observe_brokers(
    context: &HttpContext,
    state: &PublishedState,
    elected_at: Ticks,
    silence_ms_max: Millis,
    broker_times: &mut BTreeMap<BrokerId, BrokerTimes>,
) -> Vec<BrokerReach> {
    let searches = context.health.leader_searches();
    broker_times.retain(|id, _| !searches.is_empty() && state.image.broker(*id).is_some());
    if searches.is_empty() {
        return Vec::new();
    }
    let (ticks, now) = (context.clock.ticks(), context.clock.now());
    let heartbeats = context.metrics.heartbeats();
    let rows = context.feed.observer_rows(state.quorum.epoch);
    let rows: BTreeMap<_, _> = rows.iter().map(|row| (row.id, row)).collect();
    let brokers = state.image.brokers().filter(|broker| !state.image.is_sessionless(broker.id));
    let observe = |(id, is_fenced): (BrokerId, bool)| {
        let heartbeat_age = heartbeats.get(&id).map(|time| ticks.ms_since(*time));
        let ages =
            heartbeat_age.into_iter().chain(rows.get(&id).map(|row| now - row.last_fetch_ms));
        let silence_ms = ages.fold(ticks.ms_since(elected_at), Millis::min);
        let offset = rows.get(&id).map_or(-1, |row| row.end_offset);
        let times = broker_times
            .entry(id)
            .or_insert(BrokerTimes { position: (offset, ticks), search_began_at: None });
        // A broker that starts may read a snapshot for a long time.
        if offset != times.position.0 || offset >= state.log.end() || is_fenced {
            times.position = (offset, ticks);
        }
        let standstill_ms = ticks.ms_since(times.position.1);
        let idle_ms =
            if standstill_ms > silence_ms_max { standstill_ms.max(silence_ms) } else { silence_ms };
        let idle_since = ticks.plus_ms(-idle_ms);
        let asked_voters = searches.voters_asked_by(id, idle_since);
        let settled_at = idle_since.max(elected_at.plus_ms(ARRIVAL_MS_MAX));
        let has_asked_after_election = !searches.voters_asked_by(id, settled_at).is_empty();
        times.search_began_at =
            times.search_began_at.or(Some(ticks)).filter(|_| !asked_voters.is_empty());
        let search_ms = times.search_began_at.map_or(0, |time| ticks.ms_since(time));
        BrokerReach {
            is_fenced,
            silence_ms,
            standstill_ms,
            asked_voters,
            search_ms,
            has_asked_after_election,
        }
    };
    brokers.map(|broker| (broker.id, broker.fenced)).map(observe).collect()
}

/// The voters in whose favour the leader should resign; none if it should stay.
fn better_reached_voters(brokers: &[BrokerReach], silence_ms_max: Millis) -> Vec<BrokerId> {
    let is_silent = |broker: &BrokerReach| broker.silence_ms > silence_ms_max;
    let makes_progress =
        |it: &BrokerReach| !is_silent(it) && it.standstill_ms <= 2 * silence_ms_max;
    // A broker that starts may ask a follower first, and needs longer to arrive.
    let is_stranded = |broker: &&BrokerReach| {
        let arrival_ms_max = if broker.is_fenced { silence_ms_max } else { ARRIVAL_MS_MAX };
        !makes_progress(broker) && broker.search_ms > arrival_ms_max
    };
    let stranded: Vec<_> = brokers.iter().filter(is_stranded).collect();
    let are_most_stranded = stranded.len() > brokers.iter().filter(|it| makes_progress(it)).count();
    let may_be_dead = |broker: &BrokerReach| {
        !broker.is_fenced
            && broker.silence_ms > silence_ms_max / 2
            && !broker.has_asked_after_election
    };
    let saves_a_session = stranded.iter().any(|broker| !broker.is_fenced && is_silent(broker))
        && !brokers.iter().any(may_be_dead);
    let mut counts = BTreeMap::<BrokerId, usize>::new();
    for broker in stranded.iter().filter(|_| are_most_stranded || saves_a_session) {
        broker.asked_voters.iter().for_each(|voter| *counts.entry(*voter).or_default() += 1);
    }
    let count_max = counts.values().copied().max();
    counts
        .into_iter()
        .filter(|(_, count)| Some(*count) == count_max)
        .map(|(voter, _)| voter)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker(is_fenced: bool, silence_ms: Millis, search_ms: Millis) -> BrokerReach {
        let asked_voters = Vec::from_iter((search_ms > 0).then_some(BrokerId(2)));
        let has_asked_after_election = search_ms > 0;
        BrokerReach {
            is_fenced,
            silence_ms,
            standstill_ms: 0,
            asked_voters,
            search_ms,
            has_asked_after_election,
        }
    }

    fn resigns(brokers: &[BrokerReach]) -> bool {
        better_reached_voters(brokers, 4_500) == [BrokerId(2)]
    }

    #[test]
    fn leader_resigns_for_a_session_unless_another_broker_may_be_dead() {
        let (served, stranded) = (broker(false, 100, 0), broker(false, 4_501, 1_001));
        assert!(resigns(&[stranded.clone(), served.clone(), served.clone()]));
        assert!(!resigns(&[broker(false, 4_500, 4_000), served.clone()]));
        assert!(!resigns(&[broker(false, 8_000, 1_000), served.clone()]), "it may still arrive");
        assert!(!resigns(&[broker(false, 8_000, 0)]), "there is no evidence");
        assert!(!resigns(&[stranded, broker(false, 3_000, 0), served]));
    }

    #[test]
    fn requests_during_an_election_count_only_for_most_brokers() {
        let served = broker(false, 100, 0);
        let silent = BrokerReach { has_asked_after_election: false, ..broker(false, 4_501, 4_400) };
        assert!(!resigns(&[silent.clone(), served.clone(), served.clone()]));
        assert!(resigns(&[silent.clone(), silent, served]));
    }

    #[test]
    fn fenced_and_stalled_brokers_count_only_if_they_are_most() {
        let (served, fenced) = (broker(false, 100, 0), broker(true, 60_000, 4_501));
        let stalled = BrokerReach { standstill_ms: 9_001, ..broker(false, 100, 5_000) };
        assert!(!resigns(&[broker(true, 60_000, 4_500)]), "it may be starting");
        assert!(!resigns(&[fenced.clone(), served.clone()]));
        assert!(!resigns(&[stalled.clone(), served.clone()]));
        assert!(resigns(&[fenced, stalled, served]));
    }
}

//! Asks a leader to resign if most brokers cannot reach it. Half of them or fewer are fenced, as in Kafka.
//!
//! A silent broker may be down or paused, and may not reach the successor when it returns. So a broker counts against the leader only
//! if it has asked a follower for the leader, and still makes no progress here. Every other broker counts for the leader, unless
//! it was fenced before one of those: it may be gone for good, and has left the ISRs to them.
//!
//! A broker that has lost the leader tries a random controller, and waits some ten seconds if that is the leader again. So the evidence
//! can come after the brokers are fenced.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use crate::feed::PublishedState;
use crate::http::NodeContext;
use crate::quorum::Quorum;
use yakt_core::base::ids::{BrokerId, Epoch, Millis, Offset};
use yakt_core::base::time_and_random::Ticks;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A broker with a session arrives at the leader within this time after it has asked a follower, if it can.
const ARRIVAL_MS_MAX: Millis = 1_000;
/// A follower reports a request within this time. A report so soon after a broker's progress, or after the election, proves nothing.
const REPORT_DELAY_MS_MAX: Millis = 1_500;

/// What the leader knows of one broker.
#[derive(Clone, Debug, Default)]
struct BrokerReach {
    /// Its offset, and since when it has lacked later records although it is in contact, as when large responses are dropped.
    position: Option<(Offset, Ticks)>,
    /// The first report of a follower since its last progress.
    search_began_at: Option<Ticks>,
    /// The offset at which it was fenced; the highest one while it is not.
    unfenced_until: Offset,
    makes_progress: bool,
    /// The voters that it has asked since its last progress. Empty while it may still arrive.
    asked_voters: Vec<BrokerId>,
    /// It has had time to try the leader between two of those requests.
    has_asked_again: bool,
}

/// Runs until the node stops.
pub(super) async fn resign_if_unreached(quorum: Quorum, context: NodeContext) {
    let mut term_start: Option<(Epoch, Ticks)> = None;
    let mut brokers = BTreeMap::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let state = context.published.borrow().clone();
        let (epoch, now) = (state.quorum.epoch, context.clock.ticks());
        if term_start.take_if(|(known_epoch, _)| *known_epoch != epoch).is_some()
            || !state.quorum.active
        {
            brokers.clear();
            continue;
        }
        let (_, elected_at) = *term_start.get_or_insert((epoch, now));
        brokers = observe_brokers(&context, &state, elected_at, brokers);
        let voters = better_reached_voters(&brokers);
        if !voters.is_empty() {
            quorum.resign_for_brokers(&voters);
        }
    }
}

/// One entry for each registered broker that can have a session. Empty unless some broker has lately asked a follower.
fn observe_brokers(
    context: &NodeContext,
    state: &PublishedState,
    elected_at: Ticks,
    mut known_brokers: BTreeMap<BrokerId, BrokerReach>,
) -> BTreeMap<BrokerId, BrokerReach> {
    let searches = context.health.leader_searches();
    if searches.is_empty() {
        return BTreeMap::new();
    }
    // The first session ends up to a heartbeat interval before a whole timeout of silence.
    let silence_ms_max = (context.settings.broker_session_timeout_ms / 2)
        .max(2 * context.settings.broker_heartbeat_interval_ms);
    let (ticks, now) = (context.clock.ticks(), context.clock.now());
    let heartbeats = context.health.observations().heartbeats();
    let mut rows = context.feed.observer_rows(state.quorum.epoch);
    // A broker with a new disk has two rows, and the newer one counts.
    rows.sort_by_key(|row| row.last_fetch_ms);
    let rows: BTreeMap<_, _> = rows.iter().map(|row| (row.id, row)).collect();

    let mut brokers = BTreeMap::new();
    for registration in state.image.brokers().filter(|it| !state.image.is_sessionless(it.id)) {
        let (id, is_fenced) = (registration.id, registration.fenced);
        let mut broker = known_brokers.remove(&id).unwrap_or_default();
        broker.unfenced_until = if is_fenced { registration.stamp.offset } else { Offset::MAX };

        // A fetch, a heartbeat and this leader's election each count as contact.
        let fetched_at = rows.get(&id).map(|row| ticks.plus_ms(row.last_fetch_ms - now));
        let heard_at = fetched_at.iter().chain(heartbeats.get(&id)).fold(&elected_at, Ord::max);
        let is_silent = ticks.ms_since(*heard_at) > silence_ms_max;

        // A fenced broker may be starting, and may read a snapshot for a long time.
        let offset = rows.get(&id).map_or(-1, |row| row.end_offset);
        let should_advance = offset < state.log.end() && !is_fenced && !is_silent;
        let advanced_at = broker.note_position(offset, should_advance, ticks);
        let is_stuck = ticks.ms_since(advanced_at) > 2 * silence_ms_max;
        broker.makes_progress = !is_silent && !is_stuck;

        // Only what it has asked voters after its last progress counts against this leader.
        let since = advanced_at.min(*heard_at).plus_ms(REPORT_DELAY_MS_MAX);
        let mut reports = searches.voters_asked_by(id, since);
        reports.retain(|asked_node, _| state.quorum.is_voter(*asked_node));
        let arrival_ms_max = if is_fenced { silence_ms_max } else { ARRIVAL_MS_MAX };
        broker.note_search(reports, since, arrival_ms_max, ticks);
        brokers.insert(id, broker);
    }
    brokers
}

impl BrokerReach {
    /// Returns since when the broker has stayed at this offset although it should advance.
    fn note_position(&mut self, offset: Offset, should_advance: bool, now: Ticks) -> Ticks {
        self.position.take_if(|(known_offset, _)| *known_offset != offset || !should_advance);
        let (_, advanced_at) = *self.position.get_or_insert((offset, now));
        advanced_at
    }

    /// `reports` has the voters that it has asked for the leader after `since`, with the times.
    fn note_search(
        &mut self,
        mut reports: BTreeMap<BrokerId, Ticks>,
        since: Ticks,
        arrival_ms_max: Millis,
        now: Ticks,
    ) {
        self.search_began_at.take_if(|began_at| *began_at <= since || reports.is_empty());
        self.search_began_at = self.search_began_at.or_else(|| reports.values().copied().min());
        let began_at = self.search_began_at.unwrap_or(now);

        let may_still_arrive = now.ms_since(began_at) <= arrival_ms_max;
        if self.makes_progress || may_still_arrive {
            reports.clear();
        }
        self.has_asked_again =
            reports.values().any(|time| time.ms_since(began_at) > ARRIVAL_MS_MAX);
        self.asked_voters = reports.into_keys().collect();
    }
}

/// The voters in whose favour the leader should resign; none if it should stay. More brokers have asked each than make progress here.
fn better_reached_voters(brokers: &BTreeMap<BrokerId, BrokerReach>) -> Vec<BrokerId> {
    let (searching, mut others): (Vec<_>, Vec<_>) =
        brokers.values().partition(|it| !it.asked_voters.is_empty());
    let last_fencing = searching.iter().map(|broker| broker.unfenced_until).max();
    others.retain(|broker| broker.makes_progress || Some(broker.unfenced_until) >= last_fencing);
    // One request proves little: its broker may have paused or died since, and fenced brokers may be starting together.
    let is_confirmed = searching.iter().any(|broker| broker.has_asked_again);
    if searching.len() <= others.len() || !is_confirmed {
        return Vec::new();
    }
    let mut counts = BTreeMap::<BrokerId, usize>::new();
    for voter in searching.iter().flat_map(|broker| &broker.asked_voters) {
        *counts.entry(*voter).or_default() += 1;
    }
    let served_count = others.iter().filter(|broker| broker.makes_progress).count();
    let count_min = counts.values().copied().fold(served_count + 1, usize::max);
    counts.into_iter().filter(|(_, count)| *count >= count_min).map(|(voter, _)| voter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The successors if so many brokers make progress, and each other one has asked these voters.
    fn successors(served_count: usize, searches: &[&[i32]]) -> Vec<i32> {
        let served = BrokerReach { makes_progress: true, ..BrokerReach::default() };
        let others = searches.iter().map(|voters| BrokerReach {
            asked_voters: voters.iter().copied().map(BrokerId).collect(),
            has_asked_again: !voters.is_empty(),
            ..BrokerReach::default()
        });
        let brokers = (0..).map(BrokerId).zip(others.chain(vec![served; served_count]));
        better_reached_voters(&brokers.collect()).iter().map(|id| id.0).collect()
    }

    #[test]
    fn leader_resigns_only_for_most_brokers() {
        assert_eq!(successors(0, &[&[2]]), [2]);
        assert_eq!(successors(0, &[&[2], &[2], &[]]), [2]);
        assert_eq!(successors(499, &[&[2][..]; 501]), [2]);
        assert!(successors(500, &[&[2][..]; 500]).is_empty());
        assert!(successors(0, &[&[2], &[]]).is_empty(), "the silent broker may return");
    }

    #[test]
    fn leader_stays_if_each_broker_has_asked_only_once() {
        let paused = BrokerReach {
            asked_voters: vec![BrokerId(2)],
            unfenced_until: Offset::MAX,
            ..BrokerReach::default()
        };
        let brokers = (0..).map(BrokerId).zip(vec![paused; 3]);
        assert!(better_reached_voters(&brokers.collect()).is_empty());
    }

    #[test]
    fn successor_is_reached_by_more_brokers_than_any_other_voter() {
        assert_eq!(successors(0, &[&[2, 3], &[3]]), [3]);
        assert_eq!(successors(0, &[&[2], &[3]]), [2, 3]);
        assert!(successors(1, &[&[2], &[3]]).is_empty());
    }
}

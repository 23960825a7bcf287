//! A leader that no broker reaches transfers its leadership before it fences them all.
//!
//! Silent brokers may be down, and then a new leader would only fence them later, and forget the order of their failures. So the
//! leader needs evidence that they live: a follower that brokers ask for the leader, while no broker arrives here.
//!
//! A broker that has lost the leader tries a random controller, and waits some ten seconds if that is the leader again. So the evidence
//! can come after all brokers are fenced, and the leader then still transfers its leadership.

use std::time::Duration;

use tokio::time::sleep;

use crate::http::HttpContext;
use crate::ids::{BrokerId, Epoch, Millis};
use crate::metrics::node_findings::FindingKind;
use crate::quorum::Quorum;
use crate::time_and_random::Ticks;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A follower must have reported a Fetch within this time.
const EVIDENCE_AGE_MS_MAX: Millis = 4_000;
/// A node resigns for this reason at most once in this time, and reports it for as long.
const RESIGNATION_PAUSE: Duration = Duration::from_secs(60);
const OBSERVATION: &str = "brokers reach other controllers, but not this one";

/// Runs until the node stops.
pub(super) async fn resign_if_unreached(quorum: Quorum, context: HttpContext) {
    let mut term_start = None;
    let mut follower_asked_at = None;
    loop {
        sleep(CHECK_INTERVAL).await;
        let state = context.published.borrow().clone();
        let now = context.clock.ticks();
        let earlier_asked_at = follower_asked_at.take();
        term_start.take_if(|(epoch, _)| *epoch != state.quorum.epoch);
        if !state.quorum.active {
            continue;
        }
        let (epoch, elected_at) = *term_start.get_or_insert((state.quorum.epoch, now));
        // The first session ends up to a heartbeat interval before a whole timeout of silence.
        let silence_ms_max = (context.settings.broker_session_timeout_ms / 2)
            .max(2 * context.settings.broker_heartbeat_interval_ms);
        let voters_with_fetches = |age_ms_max| context.health.voters_with_fetches(age_ms_max);
        if voters_with_fetches(EVIDENCE_AGE_MS_MAX + silence_ms_max).is_empty() {
            continue;
        }
        let image = &state.image;
        let silence = BrokerSilence {
            has_sessions: image
                .brokers()
                .any(|broker| !broker.fenced && !image.is_sessionless(broker.id)),
            ms: broker_silence_ms(&context, epoch, elected_at),
            ms_max: silence_ms_max,
        };
        drop(state);
        let asked_at = earlier_asked_at.unwrap_or(now);
        let reached_voters = match decide(silence, now.ms_since(asked_at), voters_with_fetches) {
            ReachDecision::Lead => continue,
            ReachDecision::AwaitBroker => {
                follower_asked_at = Some(asked_at);
                continue;
            }
            ReachDecision::ResignFor(voters) => voters,
        };
        follower_asked_at = earlier_asked_at;
        if quorum.resign_in_favour_of(&reached_voters, OBSERVATION).await {
            let findings = &context.metrics.findings;
            findings.set(FindingKind::SlowLink, "brokers", OBSERVATION.to_owned());
            sleep(RESIGNATION_PAUSE).await;
            findings.clear(FindingKind::SlowLink, "brokers");
        }
    }
}

/// How long no broker has reached the leader.
#[derive(Clone, Copy)]
struct BrokerSilence {
    /// Whether some broker is not fenced yet.
    has_sessions: bool,
    ms: Millis,
    ms_max: Millis,
}

#[derive(Debug, PartialEq, Eq)]
enum ReachDecision {
    Lead,
    /// A fenced broker has asked a follower, and may still arrive at the leader.
    AwaitBroker,
    /// Brokers reach these voters.
    ResignFor(Vec<BrokerId>),
}

/// `awaited_ms`: how long the decision has been [`ReachDecision::AwaitBroker`]. `voters_with_fetches` returns the followers
/// that a broker has asked within a time.
fn decide(
    silence: BrokerSilence,
    awaited_ms: Millis,
    voters_with_fetches: impl Fn(Millis) -> Vec<BrokerId>,
) -> ReachDecision {
    // A broker that starts may ask a follower first, so it gets the whole time to arrive here, counted from its Fetch.
    let (evidence_age_ms_max, waited_ms) = if silence.has_sessions {
        (EVIDENCE_AGE_MS_MAX, silence.ms)
    } else {
        ((EVIDENCE_AGE_MS_MAX + silence.ms_max).min(silence.ms), silence.ms.min(awaited_ms))
    };
    let reached_voters = voters_with_fetches(evidence_age_ms_max);
    if reached_voters.is_empty() {
        ReachDecision::Lead
    } else if waited_ms > silence.ms_max {
        ReachDecision::ResignFor(reached_voters)
    } else if silence.has_sessions {
        ReachDecision::Lead
    } else {
        ReachDecision::AwaitBroker
    }
}

/// The time since the last heartbeat or Fetch of any broker, or since the election.
fn broker_silence_ms(context: &HttpContext, epoch: Epoch, elected_at: Ticks) -> Millis {
    let (ticks, now) = (context.clock.ticks(), context.clock.now());
    let heartbeats = context.metrics.heartbeats().into_values().map(|time| ticks.ms_since(time));
    let fetches = context.feed.observer_rows(epoch).into_iter().map(|row| now - row.last_fetch_ms);
    heartbeats.chain(fetches).fold(ticks.ms_since(elected_at), Millis::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The decision if a broker asked voter 2 `fetch_age_ms` ago.
    fn decision(
        has_sessions: bool,
        silence_ms: Millis,
        fetch_age_ms: Millis,
        awaited_ms: Millis,
    ) -> ReachDecision {
        let silence = BrokerSilence { has_sessions, ms: silence_ms, ms_max: 4_500 };
        decide(silence, awaited_ms, |age_ms_max| {
            (fetch_age_ms <= age_ms_max).then_some(BrokerId(2)).into_iter().collect()
        })
    }

    #[test]
    fn leader_with_sessions_resigns_after_silence_with_recent_evidence() {
        assert_eq!(decision(true, 4_501, 4_000, 0), ReachDecision::ResignFor(vec![BrokerId(2)]));
        assert_eq!(decision(true, 4_500, 100, 0), ReachDecision::Lead);
        assert_eq!(decision(true, 8_000, 4_001, 0), ReachDecision::Lead);
    }

    #[test]
    fn fenced_broker_gets_time_to_arrive_from_a_follower() {
        assert_eq!(decision(false, 60_000, 100, 0), ReachDecision::AwaitBroker);
        assert_eq!(decision(false, 64_500, 4_600, 4_500), ReachDecision::AwaitBroker);
        assert_eq!(
            decision(false, 64_750, 4_850, 4_750),
            ReachDecision::ResignFor(vec![BrokerId(2)])
        );
    }

    #[test]
    fn fetch_before_the_last_contact_with_a_broker_is_no_evidence() {
        assert_eq!(decision(false, 5_000, 7_000, 6_900), ReachDecision::Lead);
    }
}

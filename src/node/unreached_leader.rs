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
use crate::ids::{Epoch, Millis};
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
        if context.health.voters_with_fetches(EVIDENCE_AGE_MS_MAX + silence_ms_max).is_empty() {
            continue;
        }
        let image = &state.image;
        let has_sessions =
            image.brokers().any(|broker| !broker.fenced && !image.is_sessionless(broker.id));
        let mut silence_ms = broker_silence_ms(&context, epoch, elected_at);
        let evidence_age_ms_max = if has_sessions {
            EVIDENCE_AGE_MS_MAX
        } else {
            (EVIDENCE_AGE_MS_MAX + silence_ms_max).min(silence_ms)
        };
        let reached_voters = context.health.voters_with_fetches(evidence_age_ms_max);
        if reached_voters.is_empty() {
            continue;
        }
        if !has_sessions {
            // A broker that starts may ask a follower first, so it gets the time to arrive here.
            let asked_at = *follower_asked_at.insert(earlier_asked_at.unwrap_or(now));
            silence_ms = silence_ms.min(now.ms_since(asked_at));
        }
        drop(state);
        if silence_ms > silence_ms_max
            && quorum.resign_in_favour_of(&reached_voters, OBSERVATION).await
        {
            let findings = &context.metrics.findings;
            findings.set(FindingKind::SlowLink, "brokers", OBSERVATION.to_owned());
            sleep(RESIGNATION_PAUSE).await;
            findings.clear(FindingKind::SlowLink, "brokers");
        }
    }
}

/// The time since the last heartbeat or Fetch of any broker, or since the election.
fn broker_silence_ms(context: &HttpContext, epoch: Epoch, elected_at: Ticks) -> Millis {
    let (ticks, now) = (context.clock.ticks(), context.clock.now());
    let heartbeats = context.metrics.heartbeats().into_values().map(|time| ticks.ms_since(time));
    let fetches = context.feed.observer_rows(epoch).into_iter().map(|row| now - row.last_fetch_ms);
    heartbeats.chain(fetches).fold(ticks.ms_since(elected_at), Millis::min)
}

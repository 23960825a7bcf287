//! Warns of producers and consumers that come to this controller in place of a stand-in broker. Their
//! error sends them to the same address again, so they retry until their timeout and print nothing.

use std::sync::Mutex;

use kafka_protocol::error::ResponseError;

use super::context::WireContext;
use super::outcome::RequestOutcome;
use crate::controller::read_context::view;
use yakt_core::base::ids::ApiKey;
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::log_rate_limit::LogRateLimit;
use yakt_core::rules::Caller;
use yakt_core::rules::brokers::stand_in_brokers::controller_at_address;

/// The shortest time between two warnings about the same kind of client.
const WARNING_INTERVAL_MS: i64 = 60_000;

/// The time of the last warning about each kind of client.
#[derive(Default)]
pub(super) struct StandInLog(Mutex<LogRateLimit<&'static str, WARNING_INTERVAL_MS>>);

impl StandInLog {
    /// Warns if this request is for records, and a broker with a controller's address leads partitions.
    pub(super) fn note_request(
        &self,
        context: &WireContext,
        api_key: i16,
        outcome: &RequestOutcome,
        caller: &Caller,
    ) {
        let Some(client) = client_kind(api_key, outcome) else { return };
        let now = context.clock.ticks();
        let mut rate_limit = lock(&self.0);
        if !rate_limit.is_due(&client, now) {
            return;
        }
        let state = context.published.borrow().clone();
        let (image, view) = (&state.image, view(&state, &context.settings, caller, 0));
        let stand_in = image.brokers().find(|broker| {
            controller_at_address(&view, broker).is_some() && image.leader_count(broker.id) > 0
        });
        if let Some(broker) = stand_in {
            rate_limit.add_events(client, 1, now);
            let (id, host) = (broker.id.0, &caller.host);
            tracing::warn!(
                "broker {id} stores no records, because it is registered with a controller's address. A {client} at \
                 {host} has reached this controller, and will retry in vain. Start a Kafka broker (\"First record\" in README.md)"
            );
        }
    }
}

/// Who sends such a request first; `None` if it is not for records.
fn client_kind(api_key: i16, outcome: &RequestOutcome) -> Option<&'static str> {
    use ApiKey::{ConsumerGroupHeartbeat, Fetch, JoinGroup, ListOffsets, OffsetFetch, Produce};
    match (ApiKey::try_from(api_key).ok()?, outcome) {
        (Produce, _) => Some("producer"),
        (ListOffsets | OffsetFetch | JoinGroup | ConsumerGroupHeartbeat, _) => Some("consumer"),
        // The other fetches are for the metadata log.
        (Fetch, RequestOutcome::Refused(refusal, _)) => {
            (refusal.code == ResponseError::InvalidRequest).then_some("consumer")
        }
        _ => None,
    }
}

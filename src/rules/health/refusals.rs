//! The problems that follow from refused requests: brokers that the ACLs lock out, and internal topics that cannot be created.

use super::{ClusterHealth, HealthProblem};
use crate::ids::{ApiKey, BrokerId};
use crate::image::Image;
use crate::metrics::refusals::{DeniedBrokers, DeniedFetch, RETRY_PAUSE_MS_MAX};
use crate::rules::authorize::RequestAuthorizer;
use crate::rules::client_endpoints::{own_address, voter_address};
use crate::rules::{Caller, CallerKind, ReadContext};
use crate::settings::listeners::join;
use crate::time_and_random::Ticks;

/// The brokers that the current ACLs still lock out, each with the cause and the remedy.
///
/// A broker exits when its Fetch is denied, so the denial of a fenced one does not expire.
pub(crate) fn explain_denied_brokers(
    view: &ReadContext<'_>,
    brokers: &DeniedBrokers,
    now: Ticks,
) -> Vec<(i32, String)> {
    brokers.explain(|id: BrokerId, fetch: &DeniedFetch| {
        let broker = view.image.broker(id);
        let has_registered_since = broker.is_some_and(|it| it.registered_at >= fetch.end_offset);
        let has_expired = now.ms_since(fetch.denied_at) > RETRY_PAUSE_MS_MAX
            && broker.is_none_or(|broker| !broker.fenced);
        if has_registered_since || has_expired {
            return None;
        }
        let listener = view.settings.controller_listener_names.first()?;
        let caller = Caller::new(CallerKind::KafkaClient(listener), fetch.host.clone());
        let caller = Caller { principal: fetch.principal.clone(), ..caller };
        let view = ReadContext { caller: &caller, ..*view };
        let address = voter_address(&view, view.settings.node_id).or_else(|| own_address(&view));
        let address =
            address.map_or_else(|| "HOST:PORT".to_owned(), |(host, port)| join(&host, port));
        RequestAuthorizer::of(&view, ApiKey::Fetch).explain_lockout(&address)
    })
}

impl ClusterHealth {
    /// Adds these refused internal topics with their explanations, unless they exist by now.
    pub(crate) fn add_refused_topics(&mut self, image: &Image, mut topics: Vec<(&str, String)>) {
        topics.retain(|(topic, _)| image.topic_by_name(topic).is_none());
        let (names, explanations): (Vec<_>, Vec<_>) = topics.into_iter().unzip();
        let objects = names.iter().map(|name| (*name).to_owned());
        if let Some(problem) = HealthProblem::new("refused_internal_topics", names.len(), objects) {
            self.insert(problem.with_hint(explanations));
        }
    }
}

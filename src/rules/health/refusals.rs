//! The problems that follow from refused requests: brokers that the ACLs lock out, and internal topics that cannot be created.
//!
//! Any client can send a request with the id of a broker. So a denial is a lockout only if its principal has acted as a broker,
//! and no longer may. Any other denial is a claim of that id, which is no problem and has no remedy.

use std::collections::{BTreeMap, BTreeSet};

use super::broker_faults::heartbeat_age_ms_max;
use super::{ClusterHealth, HealthProblem, NAMED_MAX, NodeReport};
use crate::ids::{ApiKey, BrokerId};
use crate::image::Image;
use crate::metrics::refusals::{BrokerLogins, ClientIdentity, RETRY_PAUSE_MS_MAX};
use crate::rules::authorize::RequestAuthorizer;
use crate::rules::client_endpoints::{own_address, voter_address};
use crate::rules::{Caller, CallerKind, ReadContext};
use crate::settings::listeners::join;
use crate::text_escaping::escape_line;
use crate::time_and_random::Ticks;

impl NodeReport {
    /// Adds the lockouts and the claims that this node has seen, and that the current ACLs still deny.
    ///
    /// A broker exits when its Fetch is denied, so the denial of a fenced one does not expire.
    pub(crate) fn with_denials(
        mut self,
        view: &ReadContext<'_>,
        logins: &BrokerLogins,
        now: Ticks,
    ) -> Self {
        let denials = logins.current_denials(|id, client, request| {
            let broker = view.image.broker(id);
            let has_registered_since =
                broker.is_some_and(|it| it.registered_at >= request.end_offset);
            let has_expired = now.ms_since(request.denied_at) > RETRY_PAUSE_MS_MAX
                && broker.is_none_or(|broker| !broker.fenced);
            !has_registered_since && !has_expired && is_denied(view, client)
        });
        if denials.is_empty() {
            return self;
        }
        // ACLs can tell brokers from other clients of the same principal by their hosts.
        let brokers = view.image.brokers().filter_map(|it| logins.accepted_client(it.id));
        let locked_out: BTreeSet<_> =
            brokers.filter(|it| is_denied(view, it)).map(|it| it.principal).collect();
        for (BrokerId(id), client) in denials {
            if locked_out.contains(&client.principal) {
                self.denied_brokers.extend(explain_lockout(view, &client).map(|text| (id, text)));
            } else {
                let text = format!(
                    "A client at {} claims the id of broker {id}, but its user {} may not act as a broker.",
                    client.host, client.principal
                );
                self.claimed_brokers.push((id, escape_line(&text).into_owned()));
            }
        }
        self
    }

    /// Removes the denials with the id of a broker that sends heartbeats, and still may. They concern another process.
    pub(crate) fn remove_denials_of_running_brokers(
        &mut self,
        view: &ReadContext<'_>,
        logins: &BrokerLogins,
        heartbeats: &BTreeMap<BrokerId, Ticks>,
        now: Ticks,
    ) {
        let age_ms_max = heartbeat_age_ms_max(view.settings);
        let is_running = |id| {
            heartbeats.get(&id).is_some_and(|time| now.ms_since(*time) <= age_ms_max)
                && logins.accepted_client(id).is_none_or(|client| !is_denied(view, &client))
        };
        self.denied_brokers.retain(|(id, _)| !is_running(BrokerId(*id)));
        self.claimed_brokers.retain(|(id, _)| !is_running(BrokerId(*id)));
    }

    /// The first claims in these reports, as sentences: those of the ids of fenced brokers, or all others.
    pub(crate) fn claims(reports: &[Self], image: &Image, of_fenced: bool) -> Vec<String> {
        let is_fenced = |id| image.broker(BrokerId(id)).is_some_and(|broker| broker.fenced);
        let claims = reports.iter().flat_map(|report| &report.claimed_brokers);
        let claims: BTreeSet<_> = claims.filter(|(id, _)| is_fenced(*id) == of_fenced).collect();
        claims.into_iter().take(NAMED_MAX).map(|(_, text)| text.clone()).collect()
    }
}

fn is_denied(view: &ReadContext<'_>, client: &ClientIdentity) -> bool {
    let caller = kafka_caller(view, client);
    let view = ReadContext { caller: &caller, ..*view };
    !RequestAuthorizer::of(&view, ApiKey::Fetch).may_act_as_broker()
}

fn explain_lockout(view: &ReadContext<'_>, client: &ClientIdentity) -> Option<String> {
    let caller = kafka_caller(view, client);
    let view = ReadContext { caller: &caller, ..*view };
    let address = voter_address(&view, view.settings.node_id).or_else(|| own_address(&view));
    let address = address.map_or_else(|| "HOST:PORT".to_owned(), |(host, port)| join(&host, port));
    RequestAuthorizer::of(&view, ApiKey::Fetch).explain_lockout(&address)
}

fn kafka_caller(view: &ReadContext<'_>, client: &ClientIdentity) -> Caller {
    let listener = view.settings.controller_listener_names.first().map_or("", String::as_str);
    let caller = Caller::new(CallerKind::KafkaClient(listener), client.host.clone());
    Caller { principal: client.principal.clone(), ..caller }
}

impl ClusterHealth {
    /// Adds the claims of the ids of fenced brokers to the hint for these brokers, which may have changed their login.
    pub(crate) fn add_claims(&mut self, image: &Image, reports: &[NodeReport]) {
        if let Some(problem) = self.problems.iter_mut().find(|it| it.name == "fenced_brokers") {
            for claim in NodeReport::claims(reports, image, true) {
                problem.hint = format!("{} {claim}", problem.hint).into();
            }
        }
    }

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::refusals::DeniedRequest;
    use crate::records::AccessControlEntryRecord;
    use crate::rules::acls::{ALL, ALLOW, CLUSTER, CLUSTER_NAME};
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn denial_is_a_lockout_only_for_a_principal_that_has_lost_its_rights_as_a_broker() {
        let mut cluster = TestCluster::new().with_brokers(3).with_fenced_brokers(&[3]);
        cluster.settings.authorizer_is_set = true;
        cluster.write_records([AccessControlEntryRecord {
            id: crate::ids::Uuid::from_u128(500),
            resource_type: CLUSTER,
            resource_name: CLUSTER_NAME.to_owned(),
            pattern_type: crate::image::acls::LITERAL,
            principal: "User:allowed".to_owned(),
            host: "192.0.2.1".to_owned(),
            operation: ALL,
            permission_type: ALLOW,
        }]);
        let (view, now) = (cluster.decision_context(0).view, Ticks(0));
        let client = |user: &str, host| ClientIdentity::new(&format!("User:{user}").into(), host);
        let heartbeats = [(BrokerId(1), now), (BrokerId(2), now)].into();
        // The numbers of lockouts, of claims in the hint for fenced brokers, and of claims in the notes.
        for (user, id, expected) in [
            ("guest", 1, [0, 0, 0]),
            ("guest", 3, [0, 1, 0]),
            ("guest", 9, [0, 0, 1]),
            ("allowed", 3, [0, 1, 0]),
            ("revoked", 1, [0, 0, 0]),
            ("revoked", 2, [1, 0, 0]),
        ] {
            let logins = BrokerLogins::default();
            logins.note_accepted(BrokerId(1), client("allowed", "192.0.2.1"));
            logins.note_accepted(BrokerId(2), client("revoked", "192.0.2.2"));
            let request = DeniedRequest { denied_at: now, end_offset: view.image.end_offset() };
            logins.note_denied(BrokerId(id), client(user, "192.0.2.9"), request);
            let mut reports = [NodeReport::default().with_denials(&view, &logins, now)];
            reports[0].remove_denials_of_running_brokers(&view, &logins, &heartbeats, now);
            let claims = |of_fenced| NodeReport::claims(&reports, view.image, of_fenced).len();
            let counts = [reports[0].denied_brokers.len(), claims(true), claims(false)];
            assert_eq!(counts, expected, "{user} {id}");
        }
    }
}

//! The problems that follow from refused requests: brokers that cannot register, and internal topics that cannot be created.
//!
//! Any client can send a request with the id of a broker. So a denial is a lockout only if its principal has acted as a broker,
//! and no longer may. Any other denial is a claim of that id, which is not a problem and has no remedy.

use std::collections::{BTreeMap, BTreeSet};

use super::broker_faults::heartbeat_age_ms_max;
use super::diagnosis::Diagnosis;
use super::problem_kinds::ProblemKind::*;
use super::remedies::fill_template;
use super::remedy_actions::RemedyAction::*;
use super::{HealthEvidence, NAMED_MAX, NodeReport};
use crate::base::ids::{ApiKey, BrokerId};
use crate::base::text::escaping::{escape_line, quote_shell_argument};
use crate::base::time_and_random::Ticks;
use crate::image::Image;
use crate::observations::explanation::Explanation;
use crate::observations::refusals::{BrokerLogins, ClientIdentity, RETRY_PAUSE_MS_MAX};
use crate::rules::access::authorize::RequestAuthorizer;
use crate::rules::brokers::client_endpoints::{own_address, voter_address};
use crate::rules::{Caller, CallerKind, ReadContext};
use crate::settings::listeners::join;

impl NodeReport {
    /// Adds the lockouts and the claims that this node has seen, and that the current ACLs still deny.
    ///
    /// A broker exits when its Fetch is denied, so the denial of a fenced one does not expire.
    pub fn with_denials(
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
                let Some(lockout) = explain_lockout(view, &client) else { continue };
                self.denied_brokers.push((id, lockout.text));
                self.lockout_commands.extend(lockout.command.map(|command| (id, command)));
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
    pub fn remove_denials_of_running_brokers(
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
    pub fn claims(reports: &[Self], image: &Image, of_fenced: bool) -> Vec<String> {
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

fn explain_lockout(view: &ReadContext<'_>, client: &ClientIdentity) -> Option<Explanation> {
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

pub(super) fn diagnose(evidence: &HealthEvidence<'_>) -> Vec<Option<Diagnosis>> {
    let diverged = || evidence.diverged_brokers.iter().map(|it| it.broker);
    let topics = evidence
        .refused_topics
        .iter()
        .filter(|it| evidence.view.image.topic_by_name(it.0).is_none());
    let explanations = topics.clone().map(|(_, text)| AllowInternalTopic.with_detail([], text));
    vec![
        DivergedBrokers.of_nodes(diverged()).map(|it| {
            it.advise(MountControllerDisks)
                .advise(RecoverQuorum)
                .advise(AdmitDivergedBroker.at(diverged()))
        }),
        refused_brokers(evidence, &(&refused_broker_ids(evidence) - &diverged().collect())),
        RefusedInternalTopics.of_names(topics.map(|it| it.0)).map(|it| it.advise_all(explanations)),
    ]
}

/// The brokers that cannot register, for whatever reason.
pub(super) fn refused_broker_ids(evidence: &HealthEvidence<'_>) -> BTreeSet<BrokerId> {
    let reported =
        evidence.reports.iter().flat_map(|it| it.foreign_brokers.iter().chain(&it.denied_brokers));
    let refused = evidence.refused_brokers.iter().map(|it| it.0);
    let diverged = evidence.diverged_brokers.iter().map(|it| it.broker);
    reported.map(|it| BrokerId(it.0)).chain(refused).chain(diverged).collect()
}

/// Why a broker cannot register.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum RefusalCause<'a> {
    Lockout { text: &'a str, command: Option<&'a String> },
    OtherCluster { cluster_id: &'a str, is_id_taken: bool },
    Registration { reason: &'a str },
}

fn refusal_cause<'a>(evidence: &HealthEvidence<'a>, id: BrokerId) -> Option<RefusalCause<'a>> {
    let entry = |list: &'a [(i32, String)]| list.iter().rfind(|it| it.0 == id.0).map(|it| &it.1);
    let mut reports = evidence.reports.iter().rev();
    Some(
        if let Some((text, report)) =
            reports.clone().find_map(|it| Some((entry(&it.denied_brokers)?, it)))
        {
            RefusalCause::Lockout { text, command: entry(&report.lockout_commands) }
        } else if let Some(cluster_id) = reports.find_map(|it| entry(&it.foreign_brokers)) {
            let is_id_taken = evidence.view.image.broker(id).is_some_and(|it| !it.fenced);
            RefusalCause::OtherCluster { cluster_id, is_id_taken }
        } else {
            let (_, reason) = evidence.refused_brokers.iter().find(|it| it.0 == id)?;
            RefusalCause::Registration { reason }
        },
    )
}

/// Brokers with the same cause share a remedy.
fn refused_brokers(evidence: &HealthEvidence<'_>, ids: &BTreeSet<BrokerId>) -> Option<Diagnosis> {
    let mut problem = RefusedBrokers.of_nodes(ids.clone())?;
    let mut brokers_by_cause = BTreeMap::<_, Vec<_>>::new();
    for id in ids {
        brokers_by_cause.entry(refusal_cause(evidence, *id)?).or_default().push(*id);
    }
    let own_id = &evidence.view.settings.identity.cluster_id;
    for (cause, ids) in brokers_by_cause.into_iter().take(NAMED_MAX) {
        problem = match cause {
            RefusalCause::Lockout { text, command } => {
                problem.advise(GrantClusterAction.with_detail(ids, text).with_command(command))
            }
            RefusalCause::Registration { reason } => {
                problem.advise(CorrectRegistration.with_detail(ids, reason))
            }
            RefusalCause::OtherCluster { cluster_id, is_id_taken } => {
                let (subject, cluster_id) =
                    (fill_template("{Broker}: {It|Each}", &ids), escape_line(cluster_id));
                problem
                    .state([format!(
                        "{subject} has the cluster id {cluster_id}, but this cluster has {own_id}."
                    )])
                    .state(
                        is_id_taken.then(|| {
                            "That is another process than the registered broker.".to_owned()
                        }),
                    )
                    .advise(CorrectBrokersControllers.at(ids.clone()))
                    .advise(
                        (!is_id_taken)
                            .then(|| FormatBroker.with_detail(ids, &quote_shell_argument(own_id))),
                    )
            }
        };
    }
    Some(problem)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observations::refusals::DeniedRequest;
    use crate::records::AccessControlEntryRecord;
    use crate::rules::access::acls::{ALL, ALLOW, CLUSTER, CLUSTER_NAME};
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn denial_is_a_lockout_only_for_a_principal_that_has_lost_its_rights_as_a_broker() {
        let mut cluster = TestCluster::new().with_brokers(3).with_fenced_brokers(&[3]);
        cluster.settings.authorizer_is_set = true;
        cluster.write_records([AccessControlEntryRecord {
            id: crate::base::ids::Uuid::from_u128(500),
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

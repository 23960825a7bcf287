//! Whether this node could ask the brokers for their logs as the active controller. If not, elections after an outage lack the
//! comparison of logs. The cluster works all the same, so no finding here is an error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::time::{Instant, timeout, timeout_at};

use super::Findings;
use super::broker_probe::{BrokerProbe, FailureKind, ProbeFailure};
use crate::admin::backup::fetch_cluster_state::ClusterState;
use crate::client::broker_client::BrokerConnector;
use crate::system::sockets::open_files::OpenFileBudget;
use yakt_core::base::ids::{BrokerId, COMMAND_CLIENT_ID};
use yakt_core::base::text::phrases::{count_text, nodes_text};
use yakt_core::rules::access::mutation_quota::most_specific_quota;
use yakt_core::settings::sasl::OutboundLogin;
use yakt_core::settings::{LOG_COMPARISON_KEY, Settings};

const CATEGORY: &str = "log comparison";
/// The time limit for one broker. A probe with TLS and SCRAM takes about 12 round trips.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
/// The time limit for all brokers. It suffices for 1,000 brokers with 32 connections and a round trip of 300 ms.
const ALL_PROBES_TIMEOUT: Duration = Duration::from_secs(120);
/// Most brokers with the same kind of failure that get a finding each. One more finding names the others.
const DETAILED_BROKERS_MAX: usize = 3;
/// The `consumer_byte_rate` that a comparison needs for each replica of a broker: up to ten responses of 50 bytes in 10 seconds.
const BYTE_RATE_PER_REPLICA: usize = 50;

/// `cluster` has the listeners of the brokers, or the cause for which they are unknown; `None`: the cluster is new.
pub(super) async fn check_brokers(
    findings: &mut Findings,
    settings: &Settings,
    cluster: Option<&Result<ClusterState, String>>,
) {
    if !settings.compares_logs {
        let text = format!(
            "{LOG_COMPARISON_KEY}=false turns it off, so elections are those of Apache Kafka"
        );
        return findings.add_passed(CATEGORY, text);
    }
    let Some(connector) = BrokerConnector::from_settings(&Arc::new(settings.clone())) else {
        return findings.add_warning(
            CATEGORY,
            "no broker can be asked for its logs, because yakt.moves.sizes is false. Remove that key",
        );
    };
    let broker_security = match connector.security().await {
        Ok(broker_security) => broker_security,
        Err(error) => {
            return findings
                .add_warning(CATEGORY, format!("no broker can be asked for its logs: {error:#}"));
        }
    };
    match cluster {
        Some(Ok(ClusterState { cluster_id, image, .. })) => {
            let probe = BrokerProbe {
                connector: &connector,
                security: &broker_security,
                cluster_id,
                image,
            };
            probe_brokers(findings, &probe, ALL_PROBES_TIMEOUT).await;
        }
        Some(Err(cause)) => add_not_checked(findings, cause),
        None => {}
    }
}

fn add_not_checked(findings: &mut Findings, cause: &str) {
    findings.add_warning(
        CATEGORY,
        format!("the access to the brokers is not checked, because {cause}"),
    );
}

async fn probe_brokers(findings: &mut Findings, probe: &BrokerProbe<'_>, time_limit: Duration) {
    let image = probe.image;
    let brokers = image.brokers().filter(|it| it.is_active() && !image.is_sessionless(it.id));
    let brokers: Vec<_> = brokers.collect();
    if brokers.is_empty() {
        return add_not_checked(findings, "no broker runs. Repeat this when they do");
    }
    check_quota(findings, probe);
    let deadline = Instant::now() + time_limit;
    let mut pending_brokers: BTreeSet<_> = brokers.iter().map(|broker| broker.id).collect();
    let mut probes = Vec::new();
    for broker in brokers {
        probes.push(async move {
            let result = timeout(PROBE_TIMEOUT, probe.run(broker)).await;
            let silence =
                |_| Err(FailureKind::UnusableResponse.because("it did not respond in time"));
            (broker.id, result.unwrap_or_else(silence))
        });
    }
    let mut results =
        stream::iter(probes).buffer_unordered(OpenFileBudget::of_process().broker_requests);
    let (mut passed_count, mut checked_topics) = (0, BTreeSet::new());
    let mut failures = BTreeMap::<FailureKind, BTreeMap<BrokerId, String>>::new();
    while let Ok(Some((broker, result))) = timeout_at(deadline, results.next()).await {
        pending_brokers.remove(&broker);
        match result {
            Ok(topics) => {
                passed_count += 1;
                checked_topics.extend(topics);
            }
            Err(ProbeFailure { kind, cause }) => {
                _ = failures.entry(kind).or_default().insert(broker, cause)
            }
        }
    }
    for (kind, causes) in failures {
        add_failures(findings, kind, &causes);
    }
    if !pending_brokers.is_empty() {
        let brokers = nodes_text("broker", &Vec::from_iter(pending_brokers));
        let seconds = time_limit.as_secs();
        findings.add_warning(
            CATEGORY,
            format!("the check of {brokers} did not end within {seconds} seconds"),
        );
    }
    if passed_count > 0 {
        let (brokers, topic_count) =
            (count_text(passed_count, "running broker"), image.counts().topics);
        let permissions = match checked_topics.len() {
            0 => "Read on topics is not checked without replicas".to_owned(),
            count => format!("Read is checked for {count} of {}", count_text(topic_count, "topic")),
        };
        findings.add_passed(CATEGORY, format!("this node can ask {brokers}; {permissions}"));
    }
}

/// Brokers count the queries as a consumer's. They derive the user of a certificate or a token by their own rules, so only the
/// default quotas are checked for those.
fn check_quota(findings: &mut Findings, probe: &BrokerProbe<'_>) {
    let image = probe.image;
    let routes =
        image.brokers().find_map(|it| probe.connector.routes(&it.end_points, probe.security).ok());
    let security = routes.as_ref().map_or(probe.security, |routes| routes[0].security).at("");
    let (user, condition) = match security.sasl.as_ref().and_then(|it| it.outbound.as_ref()) {
        Some(OutboundLogin::Password(_, login)) => (&*login.username, ""),
        None if security.tls.is_none() => ("ANONYMOUS", ""),
        _ => ("", ", unless that user has a quota of its own"),
    };
    let replica_count = image.brokers().map(|it| image.replica_count(it.id)).max().unwrap_or(0);
    let needed_rate = replica_count * BYTE_RATE_PER_REPLICA;
    let quota = most_specific_quota(image, "consumer_byte_rate", user, COMMAND_CLIENT_ID);
    if let Some((_, rate)) = quota.filter(|(_, rate)| *rate < needed_rate as f64) {
        let text = format!(
            "the quota consumer_byte_rate={rate} is too low to ask a broker for {}. Set at least {needed_rate} for \
             the user of the controller's login, or ANONYMOUS without a login, with the client id {COMMAND_CLIENT_ID}{condition}",
            count_text(replica_count, "log")
        );
        findings.add_warning(CATEGORY, text);
    }
}

fn add_failures(findings: &mut Findings, kind: FailureKind, causes: &BTreeMap<BrokerId, String>) {
    let remedy = remedy(kind);
    for (broker, cause) in causes.iter().take(DETAILED_BROKERS_MAX) {
        let cause = cause.trim_end_matches('.');
        findings.add_warning(
            CATEGORY,
            format!("broker {} cannot be asked for its logs: {cause}. {remedy}", broker.0),
        );
    }
    let others: Vec<_> = causes.keys().skip(DETAILED_BROKERS_MAX).copied().collect();
    if !others.is_empty() {
        findings.add_warning(
            CATEGORY,
            format!("the same applies to {}", nodes_text("broker", &others)),
        );
    }
}

fn remedy(kind: FailureKind) -> &'static str {
    match kind {
        FailureKind::NoListener => {
            "Its security.protocol and yakt.moves.listener.name must match a listener of the broker"
        }
        FailureKind::Unreachable => {
            "Open that port for the controllers, or name another listener in yakt.moves.listener.name"
        }
        FailureKind::FailedLogin => {
            "Correct the login or the certificates in the file of yakt.moves.client.config"
        }
        FailureKind::RefusedOwnLogin => {
            "This node has tried its own login. Have the broker accept it, or name another one in yakt.moves.client.config"
        }
        FailureKind::ExpiredCertificate => "Replace it, because clients refuse it too",
        FailureKind::WrongAddress => {
            "Correct its advertised.listeners, or name another listener in yakt.moves.listener.name"
        }
        FailureKind::NoClusterPermission => {
            "Grant the user of the controller's login, or User:ANONYMOUS without a login, DescribeConfigs on the cluster \
             and Read on all topics"
        }
        FailureKind::NoTopicPermission => {
            "Grant the user of the controller's login, or User:ANONYMOUS without a login, Read and Describe on all topics"
        }
        FailureKind::UnusableResponse => {
            "Check the log of the broker, and its advertised.listeners"
        }
    }
}

#[cfg(test)]
mod tests;

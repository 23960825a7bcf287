//! Asks each running broker for the keys with which it finds the controllers, and reports what that shows as findings.
//!
//! The response is compared with the voters (`broker_listener_check.rs`). The request also tries the login that this node needs
//! after an outage. A password can change while all nodes run, so a node with a login repeats the request. Followers ask as well,
//! because each has its own file, and can be the leader in the outage. The node tries its own login by default, so a
//! refusal of that login is only a note. The connector applies a backoff to further attempts.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::join_all;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use tokio::time::{Instant, sleep, timeout};

use super::broker_listener_check::{FileFindings, QuorumKeys, check_running_brokers};
use super::ineffective_settings::{Observations, report};
use crate::client::broker_client::BrokerConnector;
use crate::client::broker_requests::{send_checked, try_fetch};
use crate::client::kafka_client::KafkaClient;
use crate::client::login_backoff::RefusedOwnLogin;
use crate::http::NodeContext;
use crate::security::{ConnectionSecurity, HandshakeRejection};
use yakt_core::api::message_schemas::CONFIGS_RESPONSE;
use yakt_core::base::ids::{BrokerEpoch, BrokerId, ConfigKind, TopicId, Voter};
use yakt_core::base::locks::lock;
use yakt_core::base::text::escaping::escape_line;
use yakt_core::base::text::phrases::nodes_text;
use yakt_core::image::{BrokerRegistration, Image, PartitionCursor};
use yakt_core::observations::node_findings::{FindingKind, NodeFindings};
use yakt_core::rules::configs::ConfigSource;

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
const BROKERS_PER_ROUND_MAX: usize = 4;
/// The time for the connection, the login and the response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time between two logins at one broker.
const LOGIN_INTERVAL: Duration = Duration::from_secs(15);
/// In a large cluster, a login that works is repeated only after this time for each broker.
const LOGIN_INTERVAL_PER_BROKER: Duration = Duration::from_millis(500);
/// The time between two requests without a login, until the broker has told its keys. It logs each denial.
const ANONYMOUS_INTERVAL: Duration = Duration::from_secs(60);
/// The time between two requests that the ACLs deny to the node's own login. The broker logs each denial.
const OWN_LOGIN_DENIED_INTERVAL: Duration = Duration::from_mins(5);
/// The time after a first failure. It doubles with each further one.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(2);
/// A login is reported after this many refusals. The first can be that of a password which the file no longer has.
const REFUSALS_MIN: u32 = 2;
/// Refusals are forgotten after this many attempts in a row that show nothing.
const SILENCES_MAX: u32 = 3;
/// The files are compared with the voters again after this time, because a look-up or a request may have failed.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(30);
const DESCRIBE_CONFIGS_VERSION: i16 = 4;

/// What one request has shown.
enum CheckOutcome {
    /// The broker has accepted the login. `None`: its response has no keys, as if another broker has answered.
    Answered(Option<QuorumKeys>),
    /// It has accepted the login, and denies the request.
    Denied,
    /// TLS or the login has failed, for this reason.
    Refused(String),
    Silent,
}

/// The checks of one process of a broker.
struct BrokerCheck {
    epoch: BrokerEpoch,
    uses_own_login: bool,
    /// `None` before the first request.
    checked_at: Option<Instant>,
    refusal_count: u32,
    silence_count: u32,
    is_denied: bool,
    /// Whether the node's own login may read a topic. `None` until the broker has shown that.
    may_read: Option<bool>,
    keys: Option<QuorumKeys>,
}

/// A broker to ask.
struct DueBroker {
    registration: BrokerRegistration,
    /// One of its partitions, if the permission to read is still to be tried.
    partition: Option<(TopicId, i32)>,
}

/// The checks of the running brokers.
#[derive(Default)]
struct BrokerChecks(BTreeMap<BrokerId, BrokerCheck>);

/// The last comparison of the files with the voters.
#[derive(Default)]
struct FileComparison {
    made_at: Option<Instant>,
    files: BTreeMap<BrokerId, QuorumKeys>,
    voters: Arc<Vec<Voter>>,
    findings: FileFindings,
}

/// Runs until the node stops. `quorum_security` is that of its connections to other controllers.
pub(super) async fn check_brokers(context: NodeContext, quorum_security: ConnectionSecurity) {
    let (settings, observations) = (&context.settings, context.health.observations());
    let findings = &observations.findings;
    let (mut checks, mut comparison) = (BrokerChecks::default(), FileComparison::default());
    let mut reported_notes = Observations::new();
    let Some(connector) = &context.broker_connector else { return std::future::pending().await };
    loop {
        sleep(ROUND_INTERVAL).await;
        // `ineffective_settings.rs` reports a file that cannot be used.
        let security = connector.security().await.ok();
        let (voters, due_brokers) = {
            let state = context.published.borrow();
            // Without a leader, the node may still be replaying old registrations.
            if state.quorum.leader.is_none() {
                continue;
            }
            match security.as_ref().filter(|_| !state.is_transferred()) {
                Some(security) => checks.follow_registrations(&state.image, connector, security),
                None => checks.0.clear(),
            }
            let due_ids =
                checks.due_brokers(security.as_ref().is_some_and(has_login), Instant::now());
            let brokers = due_ids.into_iter().filter_map(|id| state.image.broker(id));
            let brokers: Vec<_> = brokers.map(|it| checks.due_broker(it, &state.image)).collect();
            (Arc::clone(&state.quorum.voters), brokers)
        };
        if let Some(security) = &security
            && checks.run_round(connector, security, &due_brokers).await
        {
            connector.discard_client_config();
        }
        checks.report_refusals(findings);
        comparison.update(&checks, voters, &quorum_security).await;
        lock(&observations.brokers_of_other_quorums)
            .clone_from(&comparison.findings.brokers_of_other_quorums);
        let obstacles = [checks.describe_own_login_refusals(), checks.describe_denials()];
        let obstacles = obstacles.into_iter().flatten().filter(|_| settings.compares_logs);
        let notes = comparison.findings.notes.iter().cloned().chain(obstacles);
        report(
            findings,
            &mut reported_notes,
            notes.map(|it| (FindingKind::Note, it.into())).collect(),
        );
    }
}

fn has_login(security: &ConnectionSecurity) -> bool {
    let listener = security.at("");
    listener.tls.is_some() || listener.sasl.is_some()
}

impl BrokerChecks {
    fn follow_registrations(
        &mut self,
        image: &Image,
        connector: &BrokerConnector,
        security: &ConnectionSecurity,
    ) {
        let is_running = |it: &BrokerRegistration| it.is_active() && !image.is_sessionless(it.id);
        self.0.retain(|id, check| {
            image.broker(*id).is_some_and(|it| is_running(it) && it.epoch == check.epoch)
        });
        for broker in image.brokers().filter(|it| is_running(it)) {
            self.0.entry(broker.id).or_insert_with(|| {
                let routes = connector.routes(&broker.end_points, security).unwrap_or_default();
                BrokerCheck::new(broker.epoch, routes.iter().any(|route| route.is_own_login))
            });
        }
    }

    /// Brokers that have refused the login come first, so that a correction shows soon in a cluster of any size.
    fn due_brokers(&self, has_login: bool, now: Instant) -> Vec<BrokerId> {
        let is_due = |check: &BrokerCheck| {
            check.checked_at.is_none_or(|time| {
                check.interval(has_login, self.0.len()).is_some_and(|it| now - time >= it)
            })
        };
        let mut due: Vec<_> = self.0.iter().filter(|(_, check)| is_due(check)).collect();
        // Refusals of the own login can last for ever, and would leave no turn for the other brokers.
        due.sort_by_key(|(_, it)| (it.refusal_count == 0 || it.uses_own_login, it.checked_at));
        due.into_iter().take(BROKERS_PER_ROUND_MAX).map(|(id, _)| *id).collect()
    }

    /// The node's own login may lack the ACLs for the comparison of logs, so the check also tries Read on one topic.
    fn due_broker(&self, broker: &BrokerRegistration, image: &Image) -> DueBroker {
        let is_unproven = |it: &BrokerCheck| it.uses_own_login && it.may_read != Some(true);
        let mut partitions = image.partitions_on_broker(broker.id, PartitionCursor::default());
        let partition =
            partitions.next().filter(|_| self.0.get(&broker.id).is_some_and(is_unproven));
        DueBroker {
            registration: broker.clone(),
            partition: partition.map(|it| (it.topic_id(), it.index())),
        }
    }

    /// Returns whether one of these brokers has refused the login.
    async fn run_round(
        &mut self,
        connector: &BrokerConnector,
        security: &ConnectionSecurity,
        brokers: &[DueBroker],
    ) -> bool {
        let outcomes = join_all(brokers.iter().map(|it| ask_broker(connector, security, it))).await;
        let has_refusal = outcomes.iter().any(|(it, _)| matches!(it, CheckOutcome::Refused(_)));
        for (DueBroker { registration: broker, .. }, (outcome, may_read)) in
            brokers.iter().zip(outcomes)
        {
            let Some(check) = self.0.get_mut(&broker.id) else { continue };
            if let CheckOutcome::Refused(reason) = &outcome
                && check.refusal_count + 1 == REFUSALS_MIN
            {
                let (id, reason) = (broker.id.0, escape_line(reason));
                tracing::warn!("this node cannot log in to broker {id}: {reason}");
            }
            check.note(outcome, Instant::now());
            check.may_read = may_read.or(check.may_read);
        }
        has_refusal
    }

    /// The finding has no reason, because that can quote the file of the login.
    fn report_refusals(&self, findings: &NodeFindings) {
        let kind = FindingKind::FailedLoginAtBrokers;
        if let Some(brokers) = self.name_brokers(|it| it.is_refused() && !it.uses_own_login) {
            findings.set(kind, "", format!("TLS or its login fails at {brokers}"));
        } else {
            findings.clear(kind, "");
        }
    }

    fn describe_own_login_refusals(&self) -> Option<String> {
        let brokers = self.name_brokers(|it| it.is_refused() && it.uses_own_login)?;
        Some(format!(
            "logs cannot be compared after an outage, because TLS or its own login fails at {brokers}. Name a client \
             configuration in yakt.moves.client.config"
        ))
    }

    fn describe_denials(&self) -> Option<String> {
        let brokers = self.name_brokers(BrokerCheck::lacks_permission)?;
        Some(format!(
            "logs cannot be compared after an outage, because the ACLs deny it DescribeConfigs on the cluster or Read on a \
             topic at {brokers}. `yakt doctor` names the permissions that it needs"
        ))
    }

    fn name_brokers(&self, is_named: impl Fn(&BrokerCheck) -> bool) -> Option<String> {
        let ids: Vec<_> = self.0.iter().filter(|(_, it)| is_named(it)).map(|(id, _)| *id).collect();
        (!ids.is_empty()).then(|| nodes_text("broker", &ids))
    }
}

impl BrokerCheck {
    fn new(epoch: BrokerEpoch, uses_own_login: bool) -> Self {
        Self {
            epoch,
            uses_own_login,
            checked_at: None,
            refusal_count: 0,
            silence_count: 0,
            is_denied: false,
            may_read: None,
            keys: None,
        }
    }

    fn is_refused(&self) -> bool {
        self.refusal_count >= REFUSALS_MIN
    }

    fn lacks_permission(&self) -> bool {
        self.is_denied || self.may_read == Some(false)
    }

    /// The time from the last request to the next one; `None` if none is needed.
    fn interval(&self, has_login: bool, broker_count: usize) -> Option<Duration> {
        if self.uses_own_login && self.lacks_permission() {
            return Some(OWN_LOGIN_DENIED_INTERVAL);
        }
        let has_login = has_login || self.uses_own_login;
        let interval = if has_login { LOGIN_INTERVAL } else { ANONYMOUS_INTERVAL };
        match self.refusal_count.saturating_add(self.silence_count) {
            0 if has_login => Some(interval.max(LOGIN_INTERVAL_PER_BROKER * broker_count as u32)),
            0 => self.keys.is_none().then_some(interval),
            count => Some(interval.min(RETRY_DELAY_MIN * 2_u32.saturating_pow(count - 1))),
        }
    }

    fn note(&mut self, outcome: CheckOutcome, now: Instant) {
        self.checked_at = Some(now);
        self.is_denied = match outcome {
            CheckOutcome::Silent => self.is_denied,
            _ => matches!(outcome, CheckOutcome::Denied),
        };
        (self.refusal_count, self.silence_count) = match outcome {
            CheckOutcome::Answered(_) | CheckOutcome::Denied => (0, 0),
            CheckOutcome::Refused(_) => (self.refusal_count.saturating_add(1), 0),
            CheckOutcome::Silent => {
                let count = self.silence_count.saturating_add(1);
                (if count < SILENCES_MAX { self.refusal_count } else { 0 }, count)
            }
        };
        if let CheckOutcome::Answered(Some(keys)) = outcome {
            self.keys = Some(keys);
        }
    }
}

impl FileComparison {
    async fn update(
        &mut self,
        checks: &BrokerChecks,
        voters: Arc<Vec<Voter>>,
        security: &ConnectionSecurity,
    ) {
        let files = checks.0.iter().filter_map(|(id, check)| Some((id, check.keys.as_ref()?)));
        let is_recent = self.made_at.is_some_and(|it| it.elapsed() < COMPARISON_INTERVAL);
        if is_recent && voters == self.voters && files.clone().eq(&self.files) {
            return;
        }
        let files = files.map(|(id, keys)| (*id, keys.clone())).collect();
        let findings = check_running_brokers(&files, &voters, security).await;
        *self = Self { made_at: Some(Instant::now()), files, voters, findings };
    }
}

/// Also returns whether the login may read the topic, if the broker has shown that.
async fn ask_broker(
    connector: &BrokerConnector,
    security: &ConnectionSecurity,
    broker: &DueBroker,
) -> (CheckOutcome, Option<bool>) {
    // With TLS 1.3, a client learns only at its first read that its certificate is refused.
    let is_tls_alert = |error: &anyhow::Error| {
        security.at("").tls.is_some()
            && error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::InvalidData)
    };
    let mut may_read = None;
    let outcome =
        match timeout(RESPONSE_TIMEOUT, describe_keys(connector, security, &broker.registration))
            .await
        {
            Ok(Ok((result, mut client))) => match ResponseError::try_from_code(result.error_code) {
                None => {
                    may_read = try_read(&mut client, broker.partition).await;
                    CheckOutcome::Answered(Some(QuorumKeys::read(|key| file_value(&result, key))))
                }
                Some(ResponseError::ClusterAuthorizationFailed) => CheckOutcome::Denied,
                Some(_) => CheckOutcome::Answered(None),
            },
            Ok(Err(ref error))
                if let Some(RefusedOwnLogin { cause, .. }) = error.downcast_ref() =>
            {
                CheckOutcome::Refused(cause.clone())
            }
            Ok(Err(error)) if error.is::<HandshakeRejection>() => {
                CheckOutcome::Refused(format!("{error:#}"))
            }
            Ok(Err(error)) if is_tls_alert(&error) => {
                CheckOutcome::Refused(format!("TLS has failed: {}", error.root_cause()))
            }
            Ok(Err(_)) | Err(_) => CheckOutcome::Silent,
        };
    (outcome, may_read)
}

async fn try_read(client: &mut KafkaClient, partition: Option<(TopicId, i32)>) -> Option<bool> {
    let codes = timeout(RESPONSE_TIMEOUT, try_fetch(client, vec![partition?])).await.ok()?.ok()?;
    match ResponseError::try_from_code(*codes.values().next()?) {
        Some(ResponseError::TopicAuthorizationFailed) => Some(false),
        // A broker authorizes only the topics that it knows.
        Some(ResponseError::UnknownTopicId) => None,
        _ => Some(true),
    }
}

async fn describe_keys(
    connector: &BrokerConnector,
    security: &ConnectionSecurity,
    broker: &BrokerRegistration,
) -> Result<(DescribeConfigsResult, KafkaClient)> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(ConfigKind::Broker as i8)
        .with_resource_name(broker.id.0.to_string().into())
        .with_configuration_keys(Some(QuorumKeys::NAMES.map(Into::into).to_vec()));
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true);
    let mut client = connector.connect(broker, security).await?;
    let mut response =
        send_checked(&mut client, &CONFIGS_RESPONSE, DESCRIBE_CONFIGS_VERSION, &request).await?;
    Ok((response.results.pop().context("its response is empty")?, client))
}

fn file_value<'a>(result: &'a DescribeConfigsResult, key: &str) -> Option<&'a str> {
    let mut synonyms = result.configs.iter().flat_map(|config| &config.synonyms);
    let is_in_file = |source| source == ConfigSource::StaticBroker as i8;
    synonyms.find(|it| it.name.as_str() == key && is_in_file(it.source))?.value.as_deref()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checks_of(broker_count: i32) -> BrokerChecks {
        BrokerChecks(
            (1..=broker_count).map(|id| (BrokerId(id), BrokerCheck::new(1, false))).collect(),
        )
    }

    fn answer() -> CheckOutcome {
        CheckOutcome::Answered(Some(QuorumKeys::default()))
    }

    fn refusal() -> CheckOutcome {
        CheckOutcome::Refused(String::new())
    }

    /// Runs a round in each second. Returns the number of requests, and the seconds in which a refusal is reported.
    fn run_rounds(
        mut checks: BrokerChecks,
        has_login: bool,
        outcome_at: impl Fn(u64) -> CheckOutcome,
    ) -> (usize, Vec<u64>) {
        let (start, findings) = (Instant::now(), NodeFindings::default());
        let (mut request_count, mut reported) = (0, Vec::new());
        for second in 0..600 {
            let now = start + Duration::from_secs(second);
            for id in checks.due_brokers(has_login, now) {
                checks.0.get_mut(&id).unwrap().note(outcome_at(second), now);
                request_count += 1;
            }
            checks.report_refusals(&findings);
            reported.extend((!findings.all().is_empty()).then_some(second));
        }
        (request_count, reported)
    }

    #[test]
    fn broker_without_a_login_is_asked_until_it_has_answered() {
        assert_eq!(run_rounds(checks_of(10), false, |_| answer()), (10, vec![]));
        let late = |second| if second < 5 { CheckOutcome::Silent } else { answer() };
        assert_eq!(run_rounds(checks_of(1), false, late), (3, vec![]));
        assert_eq!(run_rounds(checks_of(1), false, |_| CheckOutcome::Denied), (10, vec![]));
    }

    #[test]
    fn own_login_causes_no_problem_and_few_denials() {
        let checks = || BrokerChecks([(BrokerId(1), BrokerCheck::new(1, true))].into());
        assert!(run_rounds(checks(), false, |_| refusal()).1.is_empty());
        assert_eq!(run_rounds(checks(), false, |_| CheckOutcome::Denied), (2, vec![]));
        assert_eq!(run_rounds(checks(), false, |_| answer()), (40, vec![]));
    }

    #[test]
    fn changed_password_and_its_correction_show_soon_in_a_cluster_of_any_size() {
        for broker_count in [1, 3, 1_000] {
            let outcome = |second| if (100..200).contains(&second) { refusal() } else { answer() };
            let (_, reported) = run_rounds(checks_of(broker_count), true, outcome);
            let (first, last) = (reported[0], reported[reported.len() - 1]);
            assert!((100..120).contains(&first) && (199..220).contains(&last), "{first} {last}");
            assert_eq!(reported, Vec::from_iter(first..=last));
        }
    }

    #[test]
    fn one_refusal_is_not_reported_and_one_silence_ends_no_report() {
        let once = |second| if second == 0 { refusal() } else { answer() };
        assert!(run_rounds(checks_of(1), true, once).1.is_empty());
        assert!(run_rounds(checks_of(1), true, |_| CheckOutcome::Silent).1.is_empty());
        let is_silent = |second| (100..115).contains(&second) || second >= 300;
        let outcome = |second| if is_silent(second) { CheckOutcome::Silent } else { refusal() };
        let (_, reported) = run_rounds(checks_of(1), true, outcome);
        let last = reported[reported.len() - 1];
        assert!((300..350).contains(&last) && reported == Vec::from_iter(2..=last), "{reported:?}");
    }
}

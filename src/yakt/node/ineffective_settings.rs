//! Reports the settings of this node that have no effect, in its log and as findings. `yakt doctor` makes the same checks.
//!
//! A dynamic configuration that differs from a file is usual in Kafka. So it is only a note, unless it puts records at risk.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::client::broker_client::BrokerConnector;
use crate::client::broker_files::BrokerFiles;
use crate::feed::PublishedState;
use crate::security::ConnectionSecurity;
use yakt_core::api::describe_configs::configs_applied_by_brokers;
use yakt_core::base::ids::{BrokerId, ConfigResource};
use yakt_core::base::text::escaping::escape_line;
use yakt_core::base::text::phrases::count_text;
use yakt_core::image::Image;
use yakt_core::observations::NodeObservations;
use yakt_core::observations::broker_listeners::BrokerListeners;
use yakt_core::observations::explanation::Explanation;
use yakt_core::observations::node_findings::{FindingKind, NodeFindings};
use yakt_core::rules::configs::overridden_settings::OverriddenSetting;
use yakt_core::rules::configs::{ConfigLayers, Overrides, cluster_defaults, overrides};
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::join;

const OVERRIDE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// This check can read a file.
const LOGIN_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Most overridden settings that a node reports.
const REPORTED_MAX: usize = 10;
/// How the manual calls the file with the login of an administrator.
const LOGIN_OPTION: &str = " --command-config admin.properties";

/// The kind of each finding, and its observation.
pub(super) type Observations = BTreeSet<(FindingKind, Explanation)>;

/// Runs until the node stops.
pub(super) async fn watch_settings(
    published: watch::Receiver<Arc<PublishedState>>,
    settings: Arc<Settings>,
    connector: Option<BrokerConnector>,
    observations: Arc<NodeObservations>,
) {
    let findings = &observations.findings;
    let watch_overrides = async {
        let mut reported = Observations::new();
        loop {
            let state = Arc::clone(&published.borrow());
            // Without a leader, the node may still be replaying old values.
            if state.quorum.leader.is_some() {
                let endpoints = state.quorum.voters.iter().filter_map(|it| it.endpoints.first());
                let endpoints = endpoints.filter(|it| !it.is_wildcard() && it.port != 0);
                let voters: Vec<_> = endpoints.map(|it| (it.host.clone(), it.port)).collect();
                let found = overridden_in_own_file(&state.image, &settings, &voters);
                report(findings, &mut reported, found.into_iter().take(REPORTED_MAX).collect());
            }
            drop(state);
            sleep(OVERRIDE_CHECK_INTERVAL).await;
        }
    };
    let watch_login = async {
        let Some(connector) = connector else { return };
        let mut reported = Observations::new();
        loop {
            let listeners = &observations.broker_listeners;
            let found = check_login_at_brokers(&connector, &settings, &published, listeners).await;
            if found.as_ref().is_some_and(|finding| !reported.contains(finding))
                && let Err(error) = connector.security().await
            {
                tracing::warn!("the login at brokers cannot be used: {error:#}");
            }
            report(findings, &mut reported, found.into_iter().collect());
            sleep(LOGIN_CHECK_INTERVAL).await;
        }
    };
    tokio::join!(watch_overrides, watch_login);
}

/// Replaces the `reported` findings by the `current` ones, and logs those that are new.
pub(super) fn report(findings: &NodeFindings, reported: &mut Observations, current: Observations) {
    for (kind, explanation) in reported.difference(&current) {
        findings.clear(*kind, &explanation.text);
    }
    for (kind, explanation) in current.difference(reported) {
        findings.set(*kind, &explanation.text, explanation.clone());
        tracing::warn!("{}", explanation.text);
    }
    *reported = current;
}

/// The keys of this node's file that the metadata overrides. The remedies connect to these controllers.
pub(crate) fn overridden_in_own_file(
    image: &Image,
    settings: &Settings,
    controllers: &[(String, u16)],
) -> Observations {
    let file = settings.given.iter().map(|(key, text)| (&**key, &**text)).collect();
    let observation = |setting: &OverriddenSetting<'_>| {
        let addresses: Vec<_> = controllers.iter().map(|(host, port)| join(host, *port)).collect();
        let addresses =
            if addresses.is_empty() { settings.bootstrap_server() } else { addresses.join(",") };
        let mut listeners = settings.listener_security.values();
        let is_secured = listeners.any(|keys| keys.tls.is_some() || keys.sasl.is_some());
        let login = if is_secured { LOGIN_OPTION } else { "" };
        let kind = if setting.weakens_durability() {
            FindingKind::IneffectiveSetting
        } else {
            FindingKind::Note
        };
        let connection = format!("--bootstrap-controller {addresses}{login}");
        (kind, setting.describe(settings.node_id, &connection))
    };
    find_overridden(image, settings.node_id, file).iter().map(observation).collect()
}

/// The overridden keys in these files that put records at risk. Brokers that have not answered are left out.
pub(crate) fn overridden_in_broker_files(
    image: &Image,
    settings: &Settings,
    files: &BrokerFiles,
) -> Vec<(BrokerId, Explanation)> {
    let login = if settings.yakt_moves_client_config.is_some() { LOGIN_OPTION } else { "" };
    let connection = format!("--bootstrap-server BROKER{login}");
    let mut found = Vec::new();
    for (id, file) in files {
        let Ok(file) = file else { continue };
        let overridden = find_overridden(image, *id, file.values().collect());
        let overridden = overridden.iter().filter(|setting| setting.weakens_durability());
        found.extend(overridden.map(|setting| (*id, setting.describe(*id, &connection))));
    }
    found
}

fn find_overridden<'a>(
    image: &'a Image,
    node: BrokerId,
    file: Overrides<'a>,
) -> Vec<OverriddenSetting<'a>> {
    OverriddenSetting::find_all(&ConfigLayers {
        node: configs_applied_by_brokers(overrides(image, &ConfigResource::broker(node)), false),
        cluster: configs_applied_by_brokers(cluster_defaults(image), true),
        given: file,
        ..ConfigLayers::default()
    })
}

/// What shows without a further connection that this node cannot ask brokers for their logs.
async fn check_login_at_brokers(
    connector: &BrokerConnector,
    settings: &Settings,
    published: &watch::Receiver<Arc<PublishedState>>,
    listeners: &BrokerListeners,
) -> Option<(FindingKind, Explanation)> {
    let security = match connector.security_with_public_error().await {
        Ok(security) => security,
        Err(error) => {
            let text = format!("the login at brokers cannot be used: {error:#}");
            return Some((FindingKind::IneffectiveSetting, text.into()));
        }
    };
    let state = Arc::clone(&published.borrow());
    let image = &state.image;
    let mut brokers = image.brokers().filter(|broker| !image.is_sessionless(broker.id));
    let error = brokers.find_map(|it| connector.routes(&it.end_points, &security).err());
    let cause = match error {
        Some(error) => format!("a broker cannot be asked: {error}"),
        None if state.quorum.active => unreachable_brokers(connector, &security, image, listeners)?,
        None => return None,
    };
    let text = format!("logs cannot be compared after an outage, because {cause}");
    settings.compares_logs.then_some((FindingKind::Note, text.into()))
}

/// The brokers at which crash detection has failed to reach the listener for queries, and what that means.
fn unreachable_brokers(
    connector: &BrokerConnector,
    security: &ConnectionSecurity,
    image: &Image,
    listeners: &BrokerListeners,
) -> Option<String> {
    let mut unreachable = image.brokers().filter(|it| it.is_active()).filter_map(|broker| {
        let routes = connector.routes(&broker.end_points, security).ok()?;
        let mut ports = routes.iter().map(|route| route.listener.port);
        let is_unreachable = ports.all(|it| listeners.is_unreachable(broker.id, broker.epoch, it));
        is_unreachable.then_some((broker.id, routes.first()?.listener))
    });
    let (BrokerId(id), listener) = unreachable.next()?;
    let others = match unreachable.count() {
        0 => String::new(),
        count => format!(" and {}", count_text(count, "other broker")),
    };
    Some(format!(
        "it cannot connect to broker {id} at {}{others}. Elections would take 25 s longer, and need your decision after a \
         lost disk. Open the firewall for the controllers, or set yakt.log.comparison.enable=false",
        escape_line(&join(&listener.host, listener.port))
    ))
}

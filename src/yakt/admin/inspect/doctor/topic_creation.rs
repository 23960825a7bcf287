//! Whether a client that bootstraps at this node gets its missing topics, and its first coordinators.

use std::sync::Arc;

use super::Findings;
use crate::client::broker_client::{BrokerConnector, NO_CONNECTIONS};
use crate::client::broker_files::BrokerFiles;
use crate::client::coordinator_requests::check_request_is_allowed;
use crate::node::creation_settings::{ask_any_broker, creation_settings, unknown_files_cause};
use yakt_core::api::auto_topic_creation::{
    AUTO_CREATE_KEY, has_own_creation_key, unknown_settings_text, unreached_brokers_text,
};
use yakt_core::api::internal_topics::InternalTopic;
use yakt_core::image::Image;
use yakt_core::rules::configs::broker_values::unfenced_kafka_brokers;
use yakt_core::settings::Settings;

const CATEGORY: &str = "topic creation";

/// `files` are those of the running brokers, unless they took too long.
pub(super) async fn check_topic_creation(
    findings: &mut Findings,
    settings: &Settings,
    image: &Image,
    files: Option<&BrokerFiles>,
) {
    check_ordinary_topics(findings, settings, image, files);
    let brokers: Vec<_> = unfenced_kafka_brokers(image).cloned().collect();
    let connector = BrokerConnector::from_settings(&Arc::new(settings.clone()));
    // Only brokers look for the coordinators of share groups, and they ask each other.
    for topic in [InternalTopic::Groups, InternalTopic::Transactions] {
        if brokers.is_empty() || image.topic_by_name(topic.name()).is_some() {
            continue;
        }
        let result = match &connector {
            Some(connector) => {
                let check = |broker| check_request_is_allowed(connector, broker, topic);
                ask_any_broker(&brokers, check).await
            }
            None => Err(NO_CONNECTIONS.to_owned()),
        };
        match result {
            Ok(()) => findings.add_passed(
                CATEGORY,
                format!("this node can ask a broker to create {}", topic.name()),
            ),
            Err(cause) => findings.add_warning(CATEGORY, unreached_brokers_text(topic, &cause)),
        }
    }
}

fn check_ordinary_topics(
    findings: &mut Findings,
    settings: &Settings,
    image: &Image,
    files: Option<&BrokerFiles>,
) {
    let no_files = BrokerFiles::new();
    let is_enabled = creation_settings(settings, image, files.unwrap_or(&no_files)).is_enabled;
    let verb = if is_enabled { "creates" } else { "does not create" };
    let effect = format!("this node {verb} a missing topic that a client asks for");
    let cause = match files {
        None => Some("they did not respond in time".to_owned()),
        Some(files) if files.is_empty() => Some(NO_CONNECTIONS.to_owned()),
        Some(files) => unknown_files_cause(image, files, |_| true),
    };
    let has_kafka_broker = unfenced_kafka_brokers(image).next().is_some();
    let text = match (has_own_creation_key(settings), cause) {
        (true, _) => format!("{effect}, because its file has {AUTO_CREATE_KEY}={is_enabled}"),
        (false, _) if !has_kafka_broker => {
            format!("no Kafka broker runs, so {AUTO_CREATE_KEY} has its default, and {effect}")
        }
        (false, None) => format!("{effect}, as {AUTO_CREATE_KEY} of the brokers says"),
        (false, Some(cause)) => {
            return findings.add_warning(CATEGORY, unknown_settings_text(&cause));
        }
    };
    findings.add_passed(CATEGORY, text);
}

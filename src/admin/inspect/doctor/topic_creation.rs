//! Whose settings decide whether this node creates a missing topic for a client.

use super::Findings;
use crate::api::auto_topic_creation::{AUTO_CREATE_KEY, has_own_creation_key};
use crate::image::Image;
use crate::node::BrokerFiles;
use crate::node::creation_settings::creation_settings;
use crate::settings::Settings;
use crate::text_escaping::escape_line;

const CATEGORY: &str = "topic creation";

/// `files` are those of the running brokers, unless they took too long.
pub(super) fn check_topic_creation(
    findings: &mut Findings,
    settings: &Settings,
    image: &Image,
    files: Option<&BrokerFiles>,
) {
    let effect = |is_enabled| {
        let verb = if is_enabled { "creates" } else { "does not create" };
        format!("this node {verb} a missing topic that a client asks for")
    };
    if has_own_creation_key(settings) {
        let is_enabled = settings.auto_create_topics_enable;
        let text =
            format!("{}, because its file has {AUTO_CREATE_KEY}={is_enabled}", effect(is_enabled));
        return findings.add_passed(CATEGORY, text);
    }
    if let Some(brokers) = files.and_then(creation_settings) {
        let text =
            format!("{}, as {AUTO_CREATE_KEY} of the brokers says", effect(brokers.is_enabled));
        return findings.add_passed(CATEGORY, text);
    }
    let Some(broker) = image.brokers().find(|it| !it.fenced && !image.is_sessionless(it.id)) else {
        let text = format!(
            "no Kafka broker runs, so {AUTO_CREATE_KEY} has its default, and {}",
            effect(true)
        );
        return findings.add_passed(CATEGORY, text);
    };
    let cause = match files.map(|files| files.get(&broker.id)) {
        None => "it did not respond in time",
        Some(Some(Err(cause))) => cause.trim_end_matches('.'),
        Some(_) => "yakt.moves.sizes is false",
    };
    findings.add_warning(
        CATEGORY,
        format!(
            "{} even if the brokers forbid that, because their settings are unknown (broker {}: {}). Set \
             {AUTO_CREATE_KEY} in this file to the value of the brokers",
            effect(true),
            broker.id.0,
            escape_line(cause)
        ),
    );
}

//! Whether the metadata overrides what the files of this node and of the brokers set.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::Findings;
use crate::image::Image;
use crate::node::ineffective_settings::{overridden_in_broker_files, overridden_in_own_file};
use crate::rules::configs::overridden_settings::postpone_if_replicas_are_missing;
use crate::rules::maintenance::stop_check::nodes_text;
use crate::settings::Settings;

const CATEGORY: &str = "stored settings";
/// The time limit for the files of all brokers. It suffices for 1,000 brokers with 32 connections and a round trip of 300 ms.
const BROKER_FILES_TIMEOUT: Duration = Duration::from_secs(120);

/// `controllers` are those that answer.
pub(super) async fn check_stored_settings(
    findings: &mut Findings,
    settings: &Settings,
    image: &Image,
    controllers: &[(String, u16)],
) {
    let overridden = overridden_in_own_file(image, settings, controllers);
    if overridden.is_empty() {
        findings.add_passed(CATEGORY, "they override no key of this file");
    }
    for (_, advice) in overridden {
        findings.add_warning(CATEGORY, postpone_if_replicas_are_missing(advice, image).text);
    }

    let settings = Arc::new(settings.clone());
    let requests = overridden_in_broker_files(image, &settings);
    let Ok(overridden) = timeout(BROKER_FILES_TIMEOUT, requests).await else {
        return findings.add_warning(CATEGORY, "the brokers did not report their files in time");
    };
    let mut brokers_by_text = BTreeMap::<_, Vec<_>>::new();
    for (broker, advice) in overridden {
        let text = postpone_if_replicas_are_missing(advice, image).text;
        brokers_by_text.entry(text).or_default().push(broker);
    }
    for (text, brokers) in brokers_by_text {
        findings.add_warning(CATEGORY, format!("{}: {text}", nodes_text("broker", &brokers)));
    }
}

//! Whether the metadata overrides what the files of this node and of the brokers set.

use std::collections::BTreeMap;

use super::Findings;
use crate::client::broker_files::BrokerFiles;
use crate::node::ineffective_settings::{overridden_in_broker_files, overridden_in_own_file};
use yakt_core::base::text::phrases::nodes_text;
use yakt_core::image::Image;
use yakt_core::rules::configs::overridden_settings::postpone_if_replicas_are_missing;
use yakt_core::settings::Settings;

const CATEGORY: &str = "stored settings";

/// `controllers` are those that answer. `files` are those of the running brokers, unless they took too long.
pub(super) fn check_stored_settings(
    findings: &mut Findings,
    settings: &Settings,
    image: &Image,
    controllers: &[(String, u16)],
    files: Option<&BrokerFiles>,
) {
    let overridden = overridden_in_own_file(image, settings, controllers);
    if overridden.is_empty() {
        findings.add_passed(CATEGORY, "they override no key of this file");
    }
    for (_, advice) in overridden {
        findings.add_warning(CATEGORY, postpone_if_replicas_are_missing(advice, image).text);
    }

    let Some(files) = files else {
        return findings.add_warning(CATEGORY, "the brokers did not report their files in time");
    };
    let overridden = overridden_in_broker_files(image, settings, files);
    let mut brokers_by_text = BTreeMap::<_, Vec<_>>::new();
    for (broker, advice) in overridden {
        let text = postpone_if_replicas_are_missing(advice, image).text;
        brokers_by_text.entry(text).or_default().push(broker);
    }
    for (text, brokers) in brokers_by_text {
        findings.add_warning(CATEGORY, format!("{}: {text}", nodes_text("broker", &brokers)));
    }
}

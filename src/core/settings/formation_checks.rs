//! Configurations with which no cluster may be created, because keys are missing or implausible that make a
//! controller part of its quorum. Kafka refuses them too. For example, a misspelt `controller.quorum.voters`
//! would otherwise create three clusters with the same id on three machines.
//!
//! Earlier versions created clusters with such configurations. Existing directories continue with a warning;
//! only the first start is refused.

use std::collections::BTreeMap;

use super::Settings;
use super::suggestions::{KafkaKeys, closest_name};
use super::supported_keys;
use super::supported_keys::is_yakt_key;

/// If one of these is set, the configuration describes a controller and does not just use the defaults of
/// `yakt`.
pub(super) const CONTROLLER_KEYS: [&str; 8] = [
    "process.roles",
    "node.id",
    "broker.id",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "controller.listener.names",
    "listeners",
    "advertised.listeners",
];
/// An empty entry in one of these means that a node is missing.
const ADDRESS_KEYS: [&str; 4] = [
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "listeners",
    "advertised.listeners",
];
const DIRECTORY_KEYS: [&str; 3] = ["log.dirs", "log.dir", "metadata.log.dir"];

type Properties = BTreeMap<String, String>;

/// The missing keys of a controller, if `base_properties` contains keys of a controller at all. `properties` also
/// includes the overrides. `source` is the file, or otherwise the environment.
pub(super) fn missing_controller_keys(
    source: &str,
    base_properties: &Properties,
    properties: &Properties,
    kafka_keys: KafkaKeys<'_>,
) -> Option<String> {
    let misspellings: Vec<(&str, &str)> = properties
        .keys()
        .filter(|key| !kafka_keys.contains(key))
        .filter_map(|key| Some((key.as_str(), closest_name(key, CONTROLLER_KEYS)?)))
        .collect();
    if misspellings.is_empty()
        && !CONTROLLER_KEYS.iter().any(|key| base_properties.contains_key(*key))
    {
        return None;
    }
    let is_set = |key: &str| properties.get(key).is_some_and(|value| !value.trim().is_empty());
    let mut missing_keys = Vec::new();
    if !is_set("process.roles") {
        missing_keys.push("process.roles=controller");
    }
    if !is_set("node.id") && !is_set("broker.id") {
        missing_keys.push("node.id");
    }
    if !is_set("listeners") {
        missing_keys.push("listeners");
    }
    let has_quorum =
        is_set("controller.quorum.voters") || is_set("controller.quorum.bootstrap.servers");
    if !has_quorum && !has_random_port(properties) {
        missing_keys.push("controller.quorum.voters or controller.quorum.bootstrap.servers");
    }
    if missing_keys.is_empty() {
        return None;
    }
    let mut text = format!("{source} describes a controller without {}", missing_keys.join(", "));
    for (misspelled_key, suggestion) in misspellings {
        text.push_str(&format!("; it has {misspelled_key}, which is not a key: {suggestion} is"));
    }
    if properties.contains_key("zookeeper.connect") {
        text.push_str("; with zookeeper.connect it is the file of a broker before Kafka 4.0");
    }
    Some(text)
}

/// Whether the system chooses the port. Such a node can only be the single voter, so the voters need not be
/// configured.
fn has_random_port(properties: &Properties) -> bool {
    let listeners = properties.get("listeners").map_or("", String::as_str).trim();
    !listeners.is_empty() && listeners.split(',').all(|listener| listener.trim().ends_with(":0"))
}

/// Values that are probably mistakes.
pub(super) fn implausible_values(settings: &Settings) -> Vec<String> {
    let properties = &settings.given;
    let mut error_texts = Vec::new();
    for key in ADDRESS_KEYS {
        let value = properties.get(key).map_or("", |value| value.trim());
        if !value.is_empty() && value.split(',').any(|entry| entry.trim().is_empty()) {
            error_texts.push(format!(
                "{key}={value}: it has an empty entry; if more was to follow in the next line, the backslash \
                 must be the last character of this one"
            ));
        }
    }
    let migration = "zookeeper.metadata.migration.enable";
    if properties.get(migration).is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
        error_texts.push(format!(
            "{migration}=true: YAKt does not migrate from ZooKeeper. Finalize that migration with Apache Kafka's \
             controllers, remove the key, and use yakt take-over"
        ));
    }
    let voters = &settings.controller_quorum_voters;
    for (index, (id, host, port)) in voters.iter().enumerate() {
        let duplicate = voters[..index]
            .iter()
            .find(|other_voter| (&other_voter.1, other_voter.2) == (host, *port));
        if let Some((other_id, ..)) = duplicate {
            error_texts.push(format!(
                "controller.quorum.voters: {} and {} have the same address, {host}:{port}",
                other_id.0, id.0
            ));
        }
    }
    for key in DIRECTORY_KEYS {
        let directories = properties.get(key).into_iter().flat_map(|value| value.split(','));
        let error_text = |directory| {
            Some(format!("{key}={directory}: {}", implausible_directory_reason(directory)?))
        };
        error_texts.extend(directories.map(str::trim).filter_map(error_text));
    }
    error_texts
}

/// Why this directory name is probably a mistake. As in Kafka, names are used literally.
fn implausible_directory_reason(directory: &str) -> Option<String> {
    let is_drive = directory.len() > 1
        && directory.as_bytes()[0].is_ascii_alphabetic()
        && directory.as_bytes()[1] == b':';
    let quotes = ['"', '\''];
    Some(match directory {
        _ if directory.starts_with(quotes) || directory.ends_with(quotes) => {
            "quotes are part of the name; leave them out".into()
        }
        _ if directory.starts_with(['~', '$']) || directory.contains("${") => {
            "no shell replaces ~ and $ here; write the whole path".into()
        }
        _ if directory.contains(" #") => {
            "what follows the # is part of the name; give a comment a line of its own".into()
        }
        _ if directory.contains("://") || directory.starts_with("file:") => {
            "it must be a path, not a URL".into()
        }
        _ if is_drive && !cfg!(windows) => {
            "there are no drives here; write a path like /srv/kafka".into()
        }
        _ if directory.contains('\u{fffd}') => "its name is not in UTF-8".into(),
        _ => {
            let decoded_name = redecode_as_utf_8(directory)?;
            let escaped_name = super::properties::escape(&decoded_name);
            format!("Java's properties files are no UTF-8; for {decoded_name} write {escaped_name}")
        }
    })
}

/// The original text, if its UTF-8 was read as ISO-8859-1.
pub(super) fn redecode_as_utf_8(text: &str) -> Option<String> {
    let bytes: Option<Vec<u8>> = text.chars().map(|ch| u8::try_from(ch).ok()).collect();
    bytes.filter(|bytes| !bytes.is_ascii()).and_then(|bytes| String::from_utf8(bytes).ok())
}

/// Why a file is not the configuration of a controller: it has keys, but none of Kafka's.
pub(super) fn non_kafka_config_error(
    file: &Properties,
    kafka_keys: KafkaKeys<'_>,
) -> Option<String> {
    let is_known_key = |key: &String| {
        is_yakt_key(key)
            || kafka_keys.contains(key)
            || closest_name(key, kafka_keys.all()).is_some()
    };
    let first_key = file.keys().next()?;
    if file.keys().all(|key| key.starts_with(['{', '}', '[', ']', '"'])) {
        return Some("it must have lines like node.id=1, not JSON".to_owned());
    }
    if file.contains_key("bootstrap.servers")
        && !CONTROLLER_KEYS.iter().any(|key| file.contains_key(*key))
    {
        return Some("with bootstrap.servers it is the file of a client".to_owned());
    }
    let has_no_known_key = !file.keys().any(is_known_key);
    has_no_known_key.then(|| format!("it has no key of a controller; {first_key} is none"))
}

/// Unknown keys, with suggestions.
pub(super) fn unknown_keys_message(
    properties: &Properties,
    kafka_keys: KafkaKeys<'_>,
) -> Option<String> {
    let describe = |key: &String| match closest_name(key, kafka_keys.all()) {
        Some(suggestion) => format!("{key} (is {suggestion} meant?)"),
        None => key.clone(),
    };
    let unknown_names = properties
        .keys()
        .filter(|key| supported_keys::find(key).is_none() && !kafka_keys.contains(key));
    let unknown_names: Vec<String> = unknown_names.map(describe).collect();
    (!unknown_names.is_empty())
        .then(|| format!("neither Kafka nor YAKt has these keys: {}", unknown_names.join(", ")))
}

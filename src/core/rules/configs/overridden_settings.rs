//! Finds the keys of a node's file that a dynamic configuration overrides with another value.
//!
//! That precedence is Kafka's. It surprises operators most with `min.insync.replicas`: a cluster with ELR stores that key at
//! its first start, so a later change of the files has no effect.

use std::borrow::Cow;

use super::values::canonical;
use super::{ConfigLayers, MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION_ENABLE, convert_to_ms};
use crate::base::ids::BrokerId;
use crate::base::text::escaping::escape_line;
use crate::image::Image;
use crate::observations::explanation::Explanation;
use crate::rules::configs::config_keys::{self, BROKER, ConfigKey, TOPIC};

/// The value in the file of a controller applies to these keys whatever is stored.
const ALWAYS_APPLIED_KEYS: [&str; 2] = ["config.providers", "max.connections"];

/// A key of a file that has no effect.
pub struct OverriddenSetting<'a> {
    key: &'static ConfigKey,
    /// The key and the value as they are in the file.
    file_entry: (&'a str, &'a str),
    /// The value of the file, in the unit of the stored key.
    file_value: String,
    stored_name: &'a str,
    stored_value: String,
    is_cluster_wide: bool,
    /// Whether the cluster has a value for the key, which applies if that of the node is deleted.
    has_cluster_value: bool,
}

impl<'a> OverriddenSetting<'a> {
    /// All of one node. The dynamic layers must have only the keys that take effect.
    pub fn find_all(layers: &ConfigLayers<'a>) -> Vec<Self> {
        let node_entries = layers.node.iter().map(|entry| (entry, false));
        let cluster_entries =
            layers.cluster.iter().filter(|(name, _)| !layers.node.contains_key(*name));
        let entries = node_entries.chain(cluster_entries.map(|entry| (entry, true)));
        let overridden_setting = |((&name, &text), is_cluster_wide): ((&&'a str, &&str), bool)| {
            let key = config_keys::find(BROKER, general_name(name))?;
            let (file_entry, file_value) = find_in_file(layers, name)?;
            let (file_value, stored_value) = (canonical(key, &file_value), canonical(key, text));
            (file_value != stored_value && !ALWAYS_APPLIED_KEYS.contains(&name)).then_some(Self {
                key,
                file_entry,
                file_value,
                stored_name: name,
                stored_value,
                is_cluster_wide,
                has_cluster_value: layers.cluster.contains_key(name),
            })
        };
        entries.filter_map(overridden_setting).collect()
    }

    /// Whether acknowledged records are less safe than the file asks for.
    pub fn weakens_durability(&self) -> bool {
        let number = |text: &str| text.parse::<i64>().ok();
        match self.stored_name {
            MIN_INSYNC_REPLICAS => number(&self.stored_value) < number(&self.file_value),
            UNCLEAN_LEADER_ELECTION_ENABLE => {
                self.stored_value == "true" && self.file_value == "false"
            }
            _ => false,
        }
    }

    /// The cause and the remedy, without a full stop. `connection` has the options with which `kafka-configs.sh` reaches
    /// `node`, whose file this is.
    ///
    /// There is a remedy only if it makes records safer. A stored value governs the brokers, so applying a file can delete records.
    pub fn describe(&self, node: BrokerId, connection: &str) -> Explanation {
        let entry = |name: &str, value: &str| {
            // A value with another entry in it can have any secret of the file.
            let is_secret = self.key.is_sensitive() || value.contains('=');
            let text = if is_secret { name.to_owned() } else { format!("{name}={value}") };
            escape_line(&text).to_string()
        };
        let Self { stored_name: name, file_value: value, .. } = self;
        let file_entry = entry(self.file_entry.0, self.file_entry.1.trim());
        let stored_entry = entry(name, &self.stored_value);
        let (scope, entity) = if self.is_cluster_wide {
            ("the cluster", "--entity-default".to_owned())
        } else {
            ("this node", format!("--entity-name {}", node.0))
        };
        if !self.weakens_durability() {
            return format!(
                "{file_entry} in the file has no effect; {stored_entry} is stored for {scope}, and applies"
            ).into();
        }
        // Kafka also refuses to delete the cluster's `min.insync.replicas`.
        let change = if self.has_cluster_value {
            format!("--add-config {name}={value}")
        } else {
            format!("--delete-config {name}")
        };
        let command = format!(
            "kafka-configs.sh {connection} --alter --entity-type brokers {entity} {change}"
        );
        // An operator can read a line of the log much later, during an outage.
        let condition =
            if *name == MIN_INSYNC_REPLICAS { " while all replicas are in sync" } else { "" };
        let text = format!(
            "{file_entry} in the file has no effect, because {stored_entry} is stored for {scope}. To apply the file, run \
             `{command}`{condition}. Otherwise remove the key from the file"
        );
        Explanation { text, command: Some(command) }
    }
}

/// Replaces the advice to change `min.insync.replicas` while a partition may depend on its ELR. The
/// change clears the ELR, so a complete replica would not lead when it returns. Without ELR, a
/// higher minimum would still stop the writes to partitions that lack replicas.
pub fn postpone_if_replicas_are_missing(advice: Explanation, image: &Image) -> Explanation {
    let changes_min_isr = (advice.command.as_ref())
        .is_some_and(|command| command.contains(&format!("-config {MIN_INSYNC_REPLICAS}")));
    let are_replicas_missing = || {
        image.counts().leaderless + image.counts().under_replicated > 0
            || image.reassigning().any(|partition| !partition.elr().is_empty())
    };
    if !(changes_min_isr && are_replicas_missing()) {
        return advice;
    }
    Explanation::from(format!(
        "{MIN_INSYNC_REPLICAS} in the file has no effect, because a lower value is stored. Leave \
         that until all replicas are in sync, because a change clears the eligible leader replicas"
    ))
}

/// The name of a TLS key without its listener. Other keys of a listener override no general key.
fn general_name(name: &str) -> &str {
    let listener_and_key = name.strip_prefix("listener.name.").and_then(|it| it.split_once('.'));
    listener_and_key.map(|(_, key)| key).filter(|key| key.starts_with("ssl.")).unwrap_or(name)
}

/// The entry of the file that would apply without the stored key `name`, and its value in the unit of that key.
fn find_in_file<'a>(
    layers: &ConfigLayers<'a>,
    name: &str,
) -> Option<((&'a str, &'a str), Cow<'a, str>)> {
    let entry = |name: &str| layers.given.get_key_value(name).map(|(name, text)| (*name, *text));
    if let Some(entry) = entry(name).or_else(|| entry(general_name(name))) {
        return Some((entry, Cow::Borrowed(entry.1)));
    }
    let topic_key =
        TOPIC.iter().find(|key| key.behind.first().is_some_and(|it| it.name == name))?;
    topic_key.behind.iter().find_map(|synonym| {
        let entry = entry(synonym.name)?;
        Some((entry, convert_to_ms(*synonym, entry.1)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The arguments have `key=value` pairs, separated by blanks. Returns whether each setting weakens durability, and its text.
    fn find(file: &str, cluster: &str, node: &str) -> Vec<(bool, String)> {
        fn entries(text: &str) -> super::super::Overrides<'_> {
            text.split_whitespace().map(|pair| pair.split_once('=').unwrap()).collect()
        }
        let (given, cluster, node) = (entries(file), entries(cluster), entries(node));
        let layers = ConfigLayers { node, cluster, given, is_kafka_3_9: false };
        let settings = OverriddenSetting::find_all(&layers);
        settings
            .iter()
            .map(|it| (it.weakens_durability(), it.describe(BrokerId(7), "AT").text))
            .collect()
    }

    #[test]
    fn overridden_key_has_a_command_only_if_that_makes_records_safer() {
        let text = "min.insync.replicas=2 in the file has no effect, because min.insync.replicas=1 is stored for the cluster. \
                    To apply the file, run `kafka-configs.sh AT --alter --entity-type brokers --entity-default --add-config \
                    min.insync.replicas=2` while all replicas are in sync. Otherwise remove the key from the file";
        assert_eq!(
            find("min.insync.replicas=2", "min.insync.replicas=1", ""),
            [(true, text.into())]
        );
        let unclean = |value| format!("unclean.leader.election.enable={value}");
        let min_isr = |value| format!("min.insync.replicas={value}");
        for (file, cluster, node, command) in [
            (&*min_isr(2), &*min_isr(10), "", None),
            (&*unclean("false"), &*unclean("TRUE"), "", Some("election.enable=false`")),
            (&*unclean("true"), &*unclean("false"), "", None),
            ("log.retention.hours=168", "log.retention.ms=-1", "", None),
            ("log.cleanup.policy=delete", "log.cleanup.policy=compact", "", None),
            ("ssl.keystore.location=a", "", "listener.name.c.ssl.keystore.location=b", None),
            (&*min_isr(2), "", &*min_isr(1), Some("-name 7 --delete-config min.insync.replicas`")),
            (
                &*min_isr(3),
                &*min_isr(1),
                &*min_isr(2),
                Some("7 --add-config min.insync.replicas=3`"),
            ),
        ] {
            let found = find(file, cluster, node);
            let is_expected = match (&found[..], command) {
                ([(true, text)], Some(command)) => text.contains(command),
                ([(false, text)], None) => !text.contains("kafka-configs"),
                _ => false,
            };
            assert!(is_expected, "{file}: {found:?}");
        }
    }

    #[test]
    fn keys_that_take_effect_are_not_named() {
        for (file, cluster, node) in [
            ("", "min.insync.replicas=2", ""),
            ("min.insync.replicas=02", "min.insync.replicas=2", ""),
            ("min.insync.replicas=2", "min.insync.replicas=1", "min.insync.replicas=2"),
            ("log.retention.hours=1", "log.retention.ms=3600000", ""),
            ("log.retention.hours=9 log.retention.minutes=1", "log.retention.ms=60000", ""),
            ("max.connections=5", "max.connections=9 listener.name.c.max.connections=3", ""),
        ] {
            assert_eq!(find(file, cluster, node), [], "{file}");
        }
    }

    #[test]
    fn passwords_are_not_shown() {
        for (file, node) in [
            ("ssl.key.password=hunter2", "listener.name.c.ssl.key.password=hunter3"),
            (
                "ssl.keystore.location=a,ssl.key.password=hunter2",
                "listener.name.c.ssl.keystore.location=b",
            ),
        ] {
            let found = find(file, "", node);
            assert!(matches!(&found[..], [(false, text)] if !text.contains("hunter")), "{found:?}");
        }
    }
}

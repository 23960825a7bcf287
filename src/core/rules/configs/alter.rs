//! Changes the configuration of one resource, for IncrementalAlterConfigs, AlterConfigs and CreateTopics
//! (`ConfigurationControlManager`, 4.3.1).

use std::collections::BTreeMap;

use kafka_protocol::error::ResponseError;

use super::validate;
use super::{CORDONED_LOG_DIRS, ConfigLayers, MIN_INSYNC_REPLICAS, Overrides};
use crate::base::features::gate;
use crate::base::ids::{BrokerId, ConfigKind, ConfigResource};
use crate::base::refusal::{Refusal, invalid_config};
use crate::base::text::normalization::list;
use crate::records::{ClearElrRecord, Record};
use crate::rules::configs::config_keys;
use crate::rules::stored_state::{StoredFeature, config_record};
use crate::rules::{DecisionContext, RECORDS_PER_DECISION_MAX};

/// Longest name or value that brokers can read in a record, in bytes.
pub const TEXT_BYTES_MAX: usize = 32_767;

/// The requested changes of one resource, ordered by key.
#[derive(Clone, Debug, Default)]
pub struct ConfigChanges<'a> {
    /// The new value of each key in the request; `None` deletes it.
    pub named: BTreeMap<&'a str, Option<String>>,
    /// Keys that are deleted because AlterConfigs replaces the whole set and does not contain them.
    pub unnamed: Vec<&'a str>,
}

/// The records for these changes, with the requested ones before the deletions. If there are more than one
/// decision may write, one too many is returned. A refusal concerns the whole resource. `is_new`: the same
/// decision creates the resource.
pub fn records(
    ctx: &DecisionContext<'_>,
    resource: &ConfigResource,
    old_config: &Overrides<'_>,
    changes: &ConfigChanges<'_>,
    layers: &ConfigLayers<'_>,
    is_new: bool,
) -> Result<Vec<Record>, Refusal> {
    let entries = changed_entries(resource, old_config, changes);
    let elr = ctx.image.features().elr_enabled();
    let mut new_config = known_configs(resource.kind, old_config);
    for (key, value) in &entries {
        check_key(ctx, resource, old_config, key, *value, elr)?;
        match value {
            Some(value) => new_config.insert(key, value),
            None => new_config.remove(key),
        };
    }
    validate::resource(resource.kind, &resource.name, old_config, &new_config, layers)?;
    if !is_new {
        check_resource_exists(ctx, resource)?;
    }
    let record =
        |(key, value): (&str, Option<&str>)| config_record(resource, key, value.map(str::to_owned));
    // Each record repeats the resource name, so all records of a large request might not fit into memory.
    Ok(entries.into_iter().take(RECORDS_PER_DECISION_MAX + 1).map(record).collect())
}

/// The existing configuration without unknown keys. Old logs can contain keys that were removed from Kafka,
/// and those must not prevent other changes (`SupportedConfigChecker`, 4.3.1).
fn known_configs<'a>(kind: ConfigKind, old_config: &Overrides<'a>) -> Overrides<'a> {
    let is_known = |key: &str| {
        kind == ConfigKind::Broker || config_keys::find(config_keys::of(kind), key).is_some()
    };
    old_config.iter().filter(|(key, _)| is_known(key)).map(|(key, value)| (*key, *value)).collect()
}

/// Key and value of each record. Unchanged values are skipped, except for brokers, which reload a key even if
/// its value stays the same (KAFKA-14136). A tool may write back the state of a stored feature, or omit it.
fn changed_entries<'a>(
    resource: &ConfigResource,
    old_config: &Overrides<'_>,
    changes: &'a ConfigChanges<'_>,
) -> Vec<(&'a str, Option<&'a str>)> {
    let named_entries = changes.named.iter().map(|(key, value)| (*key, value.as_deref()));
    let is_protected = |key: &str| StoredFeature::of(resource, key).is_some();
    let is_change = |(key, value): &(&str, Option<&str>)| {
        (resource.kind == ConfigKind::Broker && !is_protected(key))
            || old_config.get(key).copied() != *value
    };
    let unnamed_keys = changes.unnamed.iter().filter(|key| !is_protected(key));
    let deleted_entries = unnamed_keys.map(|key| (*key, None));
    named_entries.filter(is_change).chain(deleted_entries).collect()
}

/// Checks each record, before the resulting configuration is checked as a whole.
fn check_key(
    ctx: &DecisionContext<'_>,
    resource: &ConfigResource,
    old_config: &Overrides<'_>,
    key: &str,
    value: Option<&str>,
    elr: bool,
) -> Result<(), Refusal> {
    let is_broker = resource.kind == ConfigKind::Broker;
    if is_broker && elr && key == MIN_INSYNC_REPLICAS {
        if !resource.name.is_empty() {
            return Err(invalid_config(
                "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
            ));
        }
        if value.is_none() {
            return Err(invalid_config(
                "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
            ));
        }
    }
    if let Some(feature) = StoredFeature::of(resource, key) {
        let commands = feature.row().commands;
        return Err(invalid_config(format!("{key} cannot be altered: use {commands}.")));
    }
    if is_broker && key == CORDONED_LOG_DIRS {
        check_cordoned_dirs(ctx, old_config, value.unwrap_or_default())?;
    }
    let max_length = value.unwrap_or_default().len().max(key.len()).max(resource.name.len());
    if max_length > TEXT_BYTES_MAX {
        return Err(invalid_config(format!(
            "The configuration value cannot be added because it exceeds the maximum value size of \
             {TEXT_BYTES_MAX} bytes."
        )));
    }
    Ok(())
}

/// Checks a change of `cordoned.log.dirs`. Controllers know directories only by id. So requests that did not
/// come through the broker itself can remove entries, but not add any.
fn check_cordoned_dirs(
    ctx: &DecisionContext<'_>,
    old_config: &Overrides<'_>,
    value: &str,
) -> Result<(), Refusal> {
    if ctx.image.features().metadata_version() < Some(gate::CORDONED_DIRECTORIES) {
        return Err(invalid_config(
            "The cordoned.log.dirs configuration value cannot be set because it requires \
             metadata.version >= 4.3-IV0",
        ));
    }
    let old_dirs = old_config.get(CORDONED_LOG_DIRS).copied().unwrap_or_default();
    let is_new = |dir: &str| list(old_dirs).all(|old_dir| old_dir != dir);
    if !ctx.caller.forwarded && list(value).any(is_new) {
        return Err(invalid_config(
            "When updating cordoned.log.dirs via controllers, the new value must be a subset of \
             the current configuration value.",
        ));
    }
    Ok(())
}

/// Checks that the resource exists. Groups and client-metrics subscriptions are created by configuring them.
fn check_resource_exists(
    ctx: &DecisionContext<'_>,
    resource: &ConfigResource,
) -> Result<(), Refusal> {
    let name = &resource.name;
    match resource.kind {
        ConfigKind::Topic if ctx.image.topic_by_name(name).is_none() => Err(Refusal::new(
            ResponseError::UnknownTopicOrPartition,
            format!("The topic '{name}' does not exist."),
        )),
        ConfigKind::Broker if !name.is_empty() && !is_known_node(ctx, name) => Err(Refusal::new(
            ResponseError::BrokerIdNotRegistered,
            format!("No node with id {name} found."),
        )),
        _ => Ok(()),
    }
}

fn is_known_node(ctx: &DecisionContext<'_>, name: &str) -> bool {
    name.parse().map(BrokerId).is_ok_and(|id| {
        ctx.image.broker(id).is_some()
            || ctx.quorum.is_voter(id)
            || ctx.image.controller(id).is_some()
    })
}

/// The records that must follow these while ELR is enabled: a new `min.insync.replicas` invalidates the ELR,
/// of one topic or, if it is a broker default, of all.
pub(crate) fn clear_elr(ctx: &DecisionContext<'_>, records: &[Record]) -> Vec<Record> {
    if !ctx.image.features().elr_enabled() {
        return Vec::new();
    }
    let clear_elr_records = records.iter().filter_map(|record| match record {
        Record::Config(config) if config.name == MIN_INSYNC_REPLICAS => {
            let is_topic = config.resource_type == ConfigKind::Topic as i8;
            let topic_name = if is_topic { config.resource_name.clone() } else { String::new() };
            Some(Record::from(ClearElrRecord { topic_name }))
        }
        _ => None,
    });
    clear_elr_records.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn record_generation_stops_after_limit() {
        let fixture = TestCluster::new().with_brokers(1);
        let keys: Vec<String> = (0..20_000).map(|key| key.to_string()).collect();
        let named_entries = keys.iter().map(|key| (key.as_str(), None)).collect();
        let changes = ConfigChanges { named: named_entries, unnamed: Vec::new() };
        let empty_config = Overrides::new();
        let broker = ConfigResource::broker(BrokerId(1));
        let result = records(
            &fixture.decision_context(1),
            &broker,
            &empty_config,
            &changes,
            &ConfigLayers::default(),
            false,
        );
        assert_eq!(result.unwrap().len(), RECORDS_PER_DECISION_MAX + 1);
    }
}

//! Whether a change can make brokers delete records of a protected topic. It compares, for each broker, the value that the
//! broker applies before and after the change. A value from a file that the broker has not reported can be any value.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::values::{CLEANUP_POLICY, PolicyValue, RETENTION_BYTES, RETENTION_MS, is_retention_key};
use crate::base::ids::{BrokerId, ConfigResource};
use crate::image::TopicView;
use crate::rules::ReadContext;
use crate::rules::configs::broker_values::{BrokerValues, dynamic_value};
use crate::rules::configs::config_keys::{self, ConfigKey, TOPIC};
use crate::rules::configs::{Overrides, UNCLEAN_LEADER_ELECTION_ENABLE};

const REMOTE_STORAGE: &str = "remote.storage.enable";
/// For how long compaction keeps old values of a key, and tombstones.
const COMPACTION_KEYS: [&str; 2] = ["min.compaction.lag.ms", "delete.retention.ms"];

/// The keys that say which records brokers keep. Others, such as `segment.ms`, only say how soon they delete the rest.
pub(super) fn protected_keys() -> impl Iterator<Item = &'static ConfigKey> {
    let names = [CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS].into_iter().chain(COMPACTION_KEYS);
    let names = names.chain([REMOTE_STORAGE, UNCLEAN_LEADER_ELECTION_ENABLE]);
    names.filter_map(|name| config_keys::find(TOPIC, name))
}

/// The value of a key on one node.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum AppliedValue {
    /// With the broker, if the value is its own and not that of the topic or the cluster.
    Known(PolicyValue, Option<BrokerId>),
    /// It is in the file of this broker, which is unknown for this reason.
    Unknown(BrokerId, String),
}

impl AppliedValue {
    /// The value of this key for a message.
    pub(super) fn text(&self, key: &str) -> String {
        match self {
            Self::Known(value, _) => value.display_text(key),
            Self::Unknown(id, _) => format!("the value in the file of broker {}", id.0),
        }
    }
}

/// The element of `cleanup.policy` without which this key has no effect.
pub(super) fn needed_cleanup_policy(key: &str) -> Option<&'static str> {
    match key {
        _ if is_retention_key(key) => Some("delete"),
        _ if COMPACTION_KEYS.contains(&key) => Some("compact"),
        _ => None,
    }
}

/// A change of one key that can make a broker delete records.
#[derive(Clone, Debug)]
pub(super) struct UnsafeChange {
    pub(super) key: &'static str,
    before: AppliedValue,
    after: AppliedValue,
}

impl UnsafeChange {
    pub(super) fn between(
        key: &'static ConfigKey,
        before: AppliedValue,
        after: AppliedValue,
    ) -> Option<Self> {
        use AppliedValue::{Known, Unknown};
        use PolicyValue::Number;
        let is_unsafe = match (&before, &after) {
            (Unknown(..), Unknown(..)) => false,
            (Unknown(..), Known(Number(new), _)) => *new < i64::MAX as f64,
            (Known(Number(old), _), Unknown(..)) => *old > 0.0,
            (Unknown(..), _) | (_, Unknown(..)) => true,
            (Known(Number(old), _), Known(Number(new), _)) => new < old,
            (Known(old, _), Known(new, _)) => {
                old != new
                    && match key.name {
                        REMOTE_STORAGE => !new.has_element("true"),
                        UNCLEAN_LEADER_ELECTION_ENABLE => new.has_element("true"),
                        _ => true,
                    }
            }
        };
        is_unsafe.then_some(Self { key: key.name, before, after })
    }

    /// Whether both values are known.
    pub(super) fn is_certain(&self) -> bool {
        matches!((&self.before, &self.after), (AppliedValue::Known(..), AppliedValue::Known(..)))
    }
}

/// Continues "T is protected, and ".
impl fmt::Display for UnsafeChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.key;
        let (before, after) = (self.before.text(key), self.after.text(key));
        match (&self.before, &self.after) {
            (AppliedValue::Unknown(_, reason), _) | (_, AppliedValue::Unknown(_, reason)) => {
                write!(
                    f,
                    "its {key} cannot be changed from {before} to {after}. The broker has not reported its file: {reason}."
                )
            }
            (_, AppliedValue::Known(value, broker)) => {
                let verb =
                    if matches!(value, PolicyValue::Number(_)) { "lowered" } else { "changed" };
                write!(f, "its {key} cannot be {verb} from {before} to {after}")?;
                match broker {
                    Some(id) => write!(f, ", the default of broker {}.", id.0),
                    None => f.write_str("."),
                }
            }
        }
    }
}

/// The values on all nodes, during one request.
pub(super) struct ProtectionCheck<'a> {
    view: ReadContext<'a>,
    values: BrokerValues<'a>,
    /// The dynamic configurations of brokers after the accepted parts of the request, by the name of the resource. Two
    /// changes can lower a value together although neither does alone.
    changed_defaults: BTreeMap<String, BTreeMap<String, String>>,
}

impl<'a> ProtectionCheck<'a> {
    pub(super) fn new(view: &ReadContext<'a>) -> Self {
        let values = BrokerValues::of(view);
        Self { view: *view, values, changed_defaults: BTreeMap::new() }
    }

    /// What is unsafe about this change of a topic's own configuration: at most one entry for each key.
    pub(super) fn topic_changes(
        &self,
        topic: TopicView<'_>,
        before: &Overrides<'_>,
        after: &Overrides<'_>,
    ) -> Vec<UnsafeChange> {
        let mut brokers: Option<BTreeSet<BrokerId>> = None;
        let mut changes = Vec::new();
        for key in protected_keys().filter(|key| before.get(key.name) != after.get(key.name)) {
            let brokers = brokers.get_or_insert_with(|| {
                topic.partitions().flat_map(|partition| partition.replicas().to_vec()).collect()
            });
            let nodes = self.applying_nodes(key, brokers.iter().copied());
            // A lower retention is refused for compacted topics too.
            let policy = after.get(CLEANUP_POLICY).copied();
            if !is_retention_key(key.name) && !self.has_effect(key.name, policy, &nodes) {
                continue;
            }
            let value = |configs: &Overrides<'_>, node| match configs.get(key.name) {
                Some(text) => AppliedValue::Known(PolicyValue::new(key, text), None),
                None => self.default_on(key, node),
            };
            changes.extend(nodes.into_iter().find_map(|node| {
                UnsafeChange::between(key, value(before, node), value(after, node))
            }));
        }
        changes
    }

    /// What is unsafe about this change of the dynamic configuration of one broker or of all, for topics that do not set
    /// the key. Every broker counts, because replicas can move to it, except an empty one whose file is unknown.
    pub(super) fn default_changes(
        &self,
        resource: &ConfigResource,
        after: &Overrides<'_>,
    ) -> Vec<UnsafeChange> {
        let image = self.view.image;
        let changed_node = resource.name.parse().ok().map(BrokerId);
        let first_change = |key: &'static ConfigKey| {
            let new_value = dynamic_value(key, |name| after.get(name).copied());
            if new_value == self.dynamic_default(key, resource) {
                return None;
            }
            let mut nodes = self.applying_nodes(key, image.brokers().map(|broker| broker.id));
            nodes.retain(|node| changed_node.is_none_or(|id| id == *node));
            nodes.into_iter().find_map(|node| {
                let layer = |layer: &ConfigResource| {
                    if layer == resource { new_value } else { self.dynamic_default(key, layer) }
                };
                let after = self.default_in_layers(key, node, layer);
                UnsafeChange::between(key, self.default_on(key, node), after)
                    .filter(|change| change.is_certain() || image.replica_count(node) > 0)
            })
        };
        protected_keys().filter_map(first_change).collect()
    }

    /// Lets the rest of the request see an accepted change of defaults.
    pub(super) fn accept_defaults(&mut self, resource: &ConfigResource, after: &Overrides<'_>) {
        let entries =
            protected_keys().filter_map(|key| after.get_key_value(key.behind.first()?.name));
        let entries = entries.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        self.changed_defaults.insert(resource.name.clone(), entries.collect());
    }

    /// What is known to be unsafe about a replica of this topic on `new_broker`: it keeps less than all of `old_brokers`.
    pub(super) fn replica_changes(
        &self,
        topic: &str,
        old_brokers: &[BrokerId],
        new_broker: BrokerId,
    ) -> Vec<UnsafeChange> {
        let resource = ConfigResource::topic(topic);
        let own_value = |name| self.view.image.config_value(&resource, name);
        let is_inherited = |key: &&ConfigKey| {
            key.name != UNCLEAN_LEADER_ELECTION_ENABLE
                && own_value(key.name).is_none()
                && self.has_effect(key.name, own_value(CLEANUP_POLICY), &[new_broker])
        };
        let change = |key: &'static ConfigKey| {
            let after = self.default_on(key, new_broker);
            // A broker that is down, and whose file is unknown, must not hide what the others keep.
            let known_values = old_brokers
                .iter()
                .map(|id| self.default_on(key, *id))
                .filter(|value| matches!(value, AppliedValue::Known(..)));
            let changes: Option<Vec<_>> = known_values
                .map(|before| UnsafeChange::between(key, before, after.clone()))
                .collect();
            changes?.pop().filter(UnsafeChange::is_certain)
        };
        protected_keys().filter(is_inherited).filter_map(change).collect()
    }

    /// Whether this key can have an effect on one of these nodes, for a topic with this `cleanup.policy` of its own.
    pub(super) fn has_effect(
        &self,
        key: &str,
        own_policy: Option<&str>,
        nodes: &[BrokerId],
    ) -> bool {
        let Some(needed_policy) = needed_cleanup_policy(key) else { return true };
        if let Some(policy) = own_policy {
            return policy.contains(needed_policy);
        }
        let Some(policy_key) = config_keys::find(TOPIC, CLEANUP_POLICY) else { return true };
        nodes.is_empty()
            || nodes.iter().any(|node| match self.default_on(policy_key, *node) {
                AppliedValue::Known(policy, _) => policy.has_element(needed_policy),
                AppliedValue::Unknown(..) => true,
            })
    }

    /// The nodes that apply this key, for replicas on these brokers. Unclean elections are decided by the active controller.
    /// Without brokers, this node stands in for later ones.
    fn applying_nodes(
        &self,
        key: &ConfigKey,
        brokers: impl Iterator<Item = BrokerId>,
    ) -> Vec<BrokerId> {
        let mut nodes: Vec<_> = match key.name {
            UNCLEAN_LEADER_ELECTION_ENABLE => {
                self.view.quorum.voters.iter().map(|voter| voter.id).collect()
            }
            _ => brokers.collect(),
        };
        if nodes.is_empty() {
            nodes.push(self.view.settings.node_id);
        }
        nodes
    }

    /// The value of a key on this node, for topics that do not set it.
    fn default_on(&self, key: &'static ConfigKey, node: BrokerId) -> AppliedValue {
        self.default_in_layers(key, node, |layer| self.dynamic_default(key, layer))
    }

    fn dynamic_default(&self, key: &ConfigKey, layer: &ConfigResource) -> Option<&str> {
        dynamic_value(key, |name| match self.changed_defaults.get(&layer.name) {
            Some(config) => config.get(name).map(String::as_str),
            None => self.view.image.config_value(layer, name),
        })
    }

    /// Works like `default_on`, but with these values of the dynamic layers.
    fn default_in_layers<'v>(
        &self,
        key: &'static ConfigKey,
        node: BrokerId,
        value_in: impl Fn(&ConfigResource) -> Option<&'v str>,
    ) -> AppliedValue {
        let image = self.view.image;
        let is_controller = node == self.view.settings.node_id || self.view.quorum.is_voter(node);
        let own_source = (!is_controller).then_some(node);
        let known = |text: &str, source| AppliedValue::Known(PolicyValue::new(key, text), source);
        if let Some(text) = value_in(&ConfigResource::broker(node)) {
            return known(text, own_source);
        }
        if let Some(text) = value_in(&ConfigResource::cluster()) {
            return known(text, None);
        }
        // A broker that was registered over HTTP has no file.
        if is_controller || key.behind.is_empty() || image.is_sessionless(node) {
            return known(&self.values.local_value(key).unwrap_or_default(), None);
        }
        match self.values.file_of(node).map(|values| values.get(key.name)) {
            Ok(Some(text)) => known(text, own_source),
            Ok(None) => AppliedValue::Unknown(node, "it has not responded yet".to_owned()),
            Err(reason) => AppliedValue::Unknown(node, reason.to_owned()),
        }
    }
}

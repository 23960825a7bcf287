//! Whether brokers can delete or lose more records of a topic under one state of the configurations than under another.
//!
//! No decision of the controller depends on this: `yakt restore` asks it. It judges values as protection does, and also
//! counts a lower `min.insync.replicas`, with which fewer replicas hold an acknowledged record.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use super::protection::{AppliedValue, UnsafeChange, needed_cleanup_policy, protected_keys};
use super::values::{CLEANUP_POLICY, PolicyValue};
use crate::base::ids::{BrokerId, ConfigKind, ConfigResource};
use crate::image::{Image, PartitionView, TopicView};
use crate::rules::configs::broker_values::dynamic_value;
use crate::rules::configs::config_keys::{self, ConfigKey, TOPIC};
use crate::rules::configs::{MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION_ENABLE};

/// The topic keys that say which records are kept.
static KEYS: LazyLock<Vec<&'static ConfigKey>> = LazyLock::new(|| {
    protected_keys().chain(config_keys::find(TOPIC, MIN_INSYNC_REPLICAS)).collect()
});

/// The topic key that this key of a topic or of brokers sets, if it says which records are kept.
pub fn record_keeping_key(kind: ConfigKind, name: &str) -> Option<&'static str> {
    let is_set = |key: &&&ConfigKey| match kind {
        ConfigKind::Topic => key.name == name,
        ConfigKind::Broker => key.behind.first().is_some_and(|synonym| synonym.name == name),
        ConfigKind::Group | ConfigKind::ClientMetrics => false,
    };
    KEYS.iter().find(is_set).map(|key| key.name)
}

/// What nodes apply where nothing is set dynamically.
#[derive(Clone, Debug, Default)]
pub struct NodeFiles {
    /// The active controller, which holds the unclean elections.
    pub controller: BrokerId,
    /// The values of the controller and of each broker by topic key, or the reason why they are unknown.
    pub values: BTreeMap<BrokerId, Result<BTreeMap<&'static str, String>, String>>,
}

/// What each broker applies to topics that do not set a key, in one state.
pub struct InheritedValues(BTreeMap<BrokerId, Vec<AppliedValue>>);

impl InheritedValues {
    /// Those of this image, for all brokers that are registered or have replicas.
    pub fn of(image: &Image, files: &NodeFiles) -> Self {
        let mut brokers: BTreeSet<_> = image.brokers().map(|broker| broker.id).collect();
        image.partitions().for_each(|partition| brokers.extend(partition.replicas().iter()));
        Self::of_brokers(brokers, image, files)
    }

    /// Those of the same brokers under the configurations of another image. It reads no partitions.
    pub fn under(&self, image: &Image, files: &NodeFiles) -> Self {
        Self::of_brokers(self.0.keys().copied().collect(), image, files)
    }

    fn of_brokers(brokers: BTreeSet<BrokerId>, image: &Image, files: &NodeFiles) -> Self {
        let values =
            |broker| KEYS.iter().map(|key| inherited_value(image, files, key, broker)).collect();
        Self(brokers.into_iter().map(|broker| (broker, values(broker))).collect())
    }
}

fn inherited_value(
    image: &Image,
    files: &NodeFiles,
    key: &ConfigKey,
    broker: BrokerId,
) -> AppliedValue {
    let node = if key.name == UNCLEAN_LEADER_ELECTION_ENABLE { files.controller } else { broker };
    let stored =
        |layer: ConfigResource| dynamic_value(key, |name| image.config_value(&layer, name));
    let text = stored(ConfigResource::broker(node)).or_else(|| stored(ConfigResource::cluster()));
    let text = match (text, files.values.get(&node)) {
        (Some(text), _) => Ok(text),
        _ if key.behind.is_empty() => Ok(key.default.unwrap_or_default()),
        (_, Some(Ok(values))) => {
            values.get(key.name).map(String::as_str).ok_or("it did not report this key")
        }
        (_, Some(Err(reason))) => Err(reason.as_str()),
        (_, None) => Err("it is down"),
    };
    match text {
        Ok(text) => AppliedValue::Known(PolicyValue::new(key, text), None),
        Err(reason) => AppliedValue::Unknown(node, reason.to_owned()),
    }
}

/// The configurations that apply to topics. The two parts can be of different states, as in the middle of a restore.
#[derive(Clone, Copy)]
pub struct ConfigState<'a> {
    /// It has the topics' own values.
    pub topics: &'a Image,
    pub inherited: &'a InheritedValues,
}

/// The values of one topic in one state, in the order of [`KEYS`].
struct KeepingValues<'a> {
    own: Vec<Option<AppliedValue>>,
    inherited: &'a InheritedValues,
}

impl<'a> ConfigState<'a> {
    fn values_of(self, topic: &str) -> KeepingValues<'a> {
        let config = self.topics.config(&ConfigResource::topic(topic));
        let value =
            |key| Some(AppliedValue::Known(PolicyValue::new(key, config?.get(key.name)?), None));
        KeepingValues { own: KEYS.iter().copied().map(value).collect(), inherited: self.inherited }
    }
}

impl KeepingValues<'_> {
    fn on_broker(&self, broker: BrokerId) -> Vec<&AppliedValue> {
        let values = self.own.iter().zip(self.inherited.0.get(&broker).into_iter().flatten());
        values.map(|(own, inherited)| own.as_ref().unwrap_or(inherited)).collect()
    }
}

fn value_of<'a>(values: &[&'a AppliedValue], name: &str) -> Option<&'a AppliedValue> {
    KEYS.iter().zip(values).find(|(key, _)| key.name == name).map(|(_, value)| *value)
}

/// Whether a key has an effect under the cleanup policy among these values; `None` if that is unknown.
fn has_effect(key: &str, values: &[&AppliedValue]) -> Option<bool> {
    match (needed_cleanup_policy(key), value_of(values, CLEANUP_POLICY)) {
        (None, _) => Some(true),
        (Some(needed), Some(AppliedValue::Known(policy, _))) => Some(policy.has_element(needed)),
        (Some(_), _) => None,
    }
}

/// The brokers that have a replica of this topic.
pub fn replica_brokers(topic: TopicView<'_>) -> BTreeSet<BrokerId> {
    let mut brokers = BTreeSet::new();
    topic.partitions().for_each(|partition| brokers.extend(partition.replicas().iter().copied()));
    brokers
}

/// The topic keys whose values say, together with that of this key, which records are kept.
pub fn coupled_keys(name: &str) -> impl Iterator<Item = &'static str> {
    let is_coupled = move |other: &&str| match name {
        CLEANUP_POLICY => needed_cleanup_policy(other).is_some(),
        _ => *other == CLEANUP_POLICY && needed_cleanup_policy(name).is_some(),
    };
    KEYS.iter().map(|key| key.name).filter(is_coupled)
}

/// Whether one of these brokers can lose a record of the topic in `state` that it keeps in both of the `references`.
pub fn loses_more_than_both(
    topic: &str,
    brokers: impl IntoIterator<Item = BrokerId>,
    state: ConfigState<'_>,
    references: [ConfigState<'_>; 2],
) -> bool {
    let (values, references) = (state.values_of(topic), references.map(|it| it.values_of(topic)));
    brokers.into_iter().any(|broker| {
        let values = values.on_broker(broker);
        let references = references.each_ref().map(|it| it.on_broker(broker));
        // The policy deletes records only through the other keys.
        let mut keys = KEYS.iter().enumerate().filter(|(_, key)| key.name != CLEANUP_POLICY);
        !references.contains(&values)
            && keys.any(|(index, key)| {
                let effect = has_effect(key.name, &values);
                let loses_as_much = |reference: &Vec<&AppliedValue>| {
                    [Some(true), effect].contains(&has_effect(key.name, reference))
                        && judge_change(key, reference[index], values[index]).is_none()
                };
                effect != Some(false) && !references.iter().any(loses_as_much)
            })
    })
}

/// The number of partitions whose ISR is too small for a higher `min.insync.replicas` in `after`. An unknown value can
/// be any.
pub fn count_stopped_partitions(
    topic: TopicView<'_>,
    before: ConfigState<'_>,
    after: ConfigState<'_>,
) -> usize {
    let values = [before, after].map(|state| state.values_of(topic.name()));
    let degraded = topic.partitions().filter(|it| it.isr().len() < it.replica_count());
    let is_stopped = |partition: &PartitionView<'_>| {
        let Some(broker) = partition.leader().or_else(|| partition.replicas().first().copied())
        else {
            return false;
        };
        let [old, new] = values.each_ref().map(|it| it.on_broker(broker));
        let [old, new] = [&old, &new].map(|values| value_of(values, MIN_INSYNC_REPLICAS));
        let number = |value: Option<&AppliedValue>| match value {
            Some(AppliedValue::Known(PolicyValue::Number(number), _)) => Some(*number as usize),
            _ => None,
        };
        let required_before = number(old).unwrap_or(0).max(partition.isr().len());
        old != new && number(new).unwrap_or(usize::MAX) > required_before
    };
    degraded.filter(is_stopped).count()
}

/// A change of an effective value with which a topic can lose records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordLoss {
    /// The topic key.
    pub key: &'static str,
    /// `retention.ms changes from 604800000 (7d) to 3600000 (1h)`.
    pub text: String,
    /// The new values, on all brokers that can lose records by them.
    pub new_values: BTreeSet<String>,
}

/// The changes from `before` to `after` with which a broker of this topic can lose records: at most one for each key.
pub fn find_record_losses(
    topic: TopicView<'_>,
    before: ConfigState<'_>,
    after: ConfigState<'_>,
) -> Vec<RecordLoss> {
    let values = [before, after].map(|state| state.values_of(topic.name()));
    let mut losses: Vec<RecordLoss> = Vec::new();
    for broker in replica_brokers(topic) {
        let [old_values, new_values] = values.each_ref().map(|it| it.on_broker(broker));
        let has_effect = |key: &str| has_effect(key, &new_values) != Some(false);
        for ((key, old), new) in KEYS.iter().zip(old_values).zip(&new_values) {
            let is_changed = old != *new && has_effect(key.name);
            let Some(loss) = is_changed.then(|| judge_change(key, old, new)).flatten() else {
                continue;
            };
            match losses.iter_mut().find(|known| known.key == key.name) {
                Some(known) => known.new_values.extend(loss.new_values),
                None => losses.push(loss),
            }
        }
    }
    losses
}

fn judge_change(
    key: &'static ConfigKey,
    old: &AppliedValue,
    new: &AppliedValue,
) -> Option<RecordLoss> {
    use AppliedValue::{Known, Unknown};
    let is_harmless = match (old, new) {
        // Each element of the policy is a way to delete records.
        (Known(old, _), Known(PolicyValue::Texts(new), _)) if key.name == CLEANUP_POLICY => {
            new.iter().all(|element| old.has_element(element))
        }
        (Known(old, _), _)
            if key.name == UNCLEAN_LEADER_ELECTION_ENABLE && old.has_element("true") =>
        {
            true
        }
        (_, Known(new, _)) if key.name == UNCLEAN_LEADER_ELECTION_ENABLE => {
            !new.has_element("true")
        }
        _ => false,
    };
    UnsafeChange::between(key, old.clone(), new.clone()).filter(|_| !is_harmless)?;
    let mut text =
        format!("{} changes from {} to {}", key.name, old.text(key.name), new.text(key.name));
    if let (Unknown(_, reason), _) | (_, Unknown(_, reason)) = (old, new) {
        text += &format!(" (that file is unknown: {reason})");
    }
    Some(RecordLoss { key: key.name, text, new_values: [new.text(key.name)].into() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::TestCluster;

    /// `t:KEY=VALUE` for the topic, `all:` for all brokers, `1:` for broker 1.
    fn image(spec: &str) -> Image {
        let mut cluster = TestCluster::new().with_brokers(3).with_topic("t", &[&[1, 2]]);
        for (name, entry) in spec.split_whitespace().map(|entry| entry.split_once(':').unwrap()) {
            let resource = match name {
                "t" => ConfigResource::topic("t"),
                "all" => ConfigResource::cluster(),
                id => ConfigResource::broker(BrokerId(id.parse().unwrap())),
            };
            let (key, value) = entry.split_once('=').unwrap();
            cluster = cluster.with_config(resource, key, value);
        }
        cluster.image
    }

    fn losses(before: &str, after: &str, files: &NodeFiles) -> String {
        let images = [before, after].map(image);
        let inherited = images.each_ref().map(|image| InheritedValues::of(image, files));
        let state =
            |index: usize| ConfigState { topics: &images[index], inherited: &inherited[index] };
        let losses = find_record_losses(images[0].topic_by_name("t").unwrap(), state(0), state(1));
        losses.into_iter().map(|loss| loss.text).collect::<Vec<_>>().join("; ")
    }

    /// Kafka's defaults, but broker 2 keeps records for an hour. The file of broker 3, which has no replica, is unknown.
    fn files() -> NodeFiles {
        let defaults: BTreeMap<_, _> =
            KEYS.iter().map(|key| (key.name, key.default.unwrap().to_owned())).collect();
        let mut short = defaults.clone();
        short.insert("retention.ms", "3600000".to_owned());
        let values = [(9, defaults.clone()), (1, defaults), (2, short)];
        NodeFiles {
            controller: BrokerId(9),
            values: values.map(|(id, file)| (BrokerId(id), Ok(file))).into(),
        }
    }

    #[test]
    fn effective_values_are_judged_on_each_broker_of_the_topic() {
        for (before, after, expected) in [
            ("t:retention.ms=60000", "", ""),
            (
                "t:retention.ms=86400000",
                "",
                "retention.ms changes from 86400000 (1d) to 3600000 (1h)",
            ),
            ("t:retention.ms=86400000", "all:log.retention.ms=86400000", ""),
            ("all:log.retention.ms=-1", "all:log.retention.ms=-1 3:log.retention.ms=1", ""),
            (
                "all:log.retention.ms=7200000",
                "all:log.retention.ms=7200000 1:log.retention.ms=1000",
                "retention.ms changes from 7200000 (2h) to 1000 (1s)",
            ),
            ("t:retention.ms=5", "t:retention.ms=5 all:log.retention.ms=1", ""),
            ("t:cleanup.policy=compact", "t:cleanup.policy=compact t:retention.ms=1", ""),
            ("t:cleanup.policy=compact", "", "cleanup.policy changes from compact to delete"),
            ("t:cleanup.policy=compact,delete", "", ""),
            (
                "",
                "t:retention.bytes=1024",
                "retention.bytes changes from -1 (unlimited) to 1024 (1KiB)",
            ),
            ("t:min.insync.replicas=2", "", "min.insync.replicas changes from 2 to 1"),
            ("", "t:min.insync.replicas=2", ""),
            ("t:unclean.leader.election.enable=true", "", ""),
            (
                "",
                "9:unclean.leader.election.enable=true",
                "unclean.leader.election.enable changes from false to true",
            ),
            (
                "t:remote.storage.enable=true",
                "",
                "remote.storage.enable changes from true to false",
            ),
            ("", "t:segment.ms=1", ""),
        ] {
            assert_eq!(losses(before, after, &files()), expected, "{before} to {after}");
        }
    }

    #[test]
    fn unknown_file_can_have_any_value() {
        let unknown = NodeFiles::default();
        assert_eq!(
            losses("t:retention.ms=60000", "", &unknown),
            "retention.ms changes from 60000 (1m) to the value in the file of broker 1 (that file is unknown: it is down)"
        );
        assert_ne!(losses("", "t:retention.ms=999999999999", &unknown), "");
        assert_eq!(losses("", "t:retention.ms=-1", &unknown), "");
        assert_eq!(losses("t:unclean.leader.election.enable=true", "", &unknown), "");
        assert_eq!(losses("t:retention.ms=1", "all:log.retention.ms=2", &unknown), "");
    }
}

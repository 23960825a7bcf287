//! Replication throttles (KIP-73) of the controller's own moves.
//!
//! A throttle needs a rate on the brokers and an entry in two lists of the topic. The rates are cluster-wide defaults,
//! because `kafka-reassign-partitions --verify` deletes those of single brokers. They are set once for an operation,
//! because each change makes every broker log its whole configuration.
//!
//! The entries of a partition come with one for broker 2147483647. It has no effect on brokers, and tells any later
//! leader that this move and its entries are the controller's. Entries of partitions without it belong to other tools
//! and are never removed, as with Apache's controllers.
//!
//! Entries that a partition has before its move stay in effect. Each is saved as an entry for a partition that does not
//! exist, 2147483647 minus the index, so that any leader can tell it from the controller's when the move ends.

use std::collections::{BTreeMap, BTreeSet};

use super::move_intent::{MoveIntent, SAVED_RATES};
use crate::base::ids::{BrokerId, ConfigKind, ConfigResource, PartitionIndex};
use crate::base::text::normalization::list;
use crate::image::{Image, Partition, PartitionView};
use crate::records::Record;
use crate::rules::configs::alter::TEXT_BYTES_MAX;
use crate::rules::elections::leader_eligibility::is_online;
use crate::rules::stored_state::{StoredState, config_change};

/// The rate in bytes per second unless the operator names one: the example of Kafka's manual.
pub(crate) const THROTTLE_DEFAULT: u64 = 50_000_000;
/// The keys of the rates.
pub(crate) const RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
/// The keys of the lists.
pub(crate) const LEADER_LIST: &str = "leader.replication.throttled.replicas";
pub(crate) const FOLLOWER_LIST: &str = "follower.replication.throttled.replicas";
/// The broker id of the entry that marks a move.
const MARK: i32 = i32::MAX;

/// Partitions and brokers.
type Entries = BTreeSet<(PartitionIndex, i32)>;

/// Changes of the topics' lists within one decision.
pub struct ThrottleLists<'a> {
    image: &'a Image,
    /// By topic and key; `None` for a list that must stay as it is.
    lists: BTreeMap<(&'a str, &'static str), Option<Entries>>,
}

impl<'a> ThrottleLists<'a> {
    /// No changes yet.
    pub fn new(image: &'a Image) -> Self {
        Self { image, lists: BTreeMap::new() }
    }

    /// Saves the entries that a partition has before its move.
    pub(crate) fn save_entries(&mut self, topic: &'a str, index: PartitionIndex) {
        for key in [LEADER_LIST, FOLLOWER_LIST] {
            if let Some(entries) =
                self.entries(topic, key).filter(|entries| !entries.contains(&(index, MARK)))
            {
                let saved_brokers: Vec<_> = throttled_brokers(entries, index).collect();
                entries
                    .extend(saved_brokers.into_iter().map(|broker| (saved_index(index), broker)));
            }
        }
    }

    /// Marks and throttles the reassignment of a partition. A leader throttles every follower that is out of sync, so
    /// the leader's side is left out while an old replica catches up. The new replicas stay throttled.
    pub fn throttle(&mut self, topic: &'a str, partition: &Partition) {
        let is_old = |broker: &&BrokerId| !partition.adding.contains(broker);
        let is_recovering = recovering_replica(self.image, partition).is_some();
        let old_replicas = partition.replicas.iter().filter(is_old).filter(|_| !is_recovering);
        self.replace_entries(
            topic,
            LEADER_LIST,
            partition.index,
            old_replicas.map(|id| id.0).chain([MARK]),
        );
        let new_replicas = partition.adding.iter().map(|id| id.0);
        self.replace_entries(topic, FOLLOWER_LIST, partition.index, new_replicas.chain([MARK]));
    }

    /// Removes the entries of a partition, except those that its remaining replicas had before the move.
    pub fn release(&mut self, topic: &'a str, index: PartitionIndex) {
        let partition = self.image.topic_by_name(topic).and_then(|topic| topic.partition(index));
        let is_replica =
            |id| partition.is_some_and(|partition| partition.replicas().contains(&BrokerId(id)));
        for key in [LEADER_LIST, FOLLOWER_LIST] {
            if let Some(entries) = self.entries(topic, key) {
                let restored_brokers: Vec<_> = throttled_brokers(entries, saved_index(index))
                    .filter(|id| is_replica(*id))
                    .collect();
                entries
                    .retain(|(entry_index, _)| ![index, saved_index(index)].contains(entry_index));
                entries.extend(restored_brokers.into_iter().map(|broker| (index, broker)));
            }
        }
    }

    /// Whether this partition has the controller's mark. `None`: the lists of its topic cannot hold one.
    pub fn has_mark(&mut self, partition: PartitionView<'a>) -> Option<bool> {
        let marks = [LEADER_LIST, FOLLOWER_LIST].map(|key| {
            let entries = self.entries(partition.topic_name(), key)?;
            Some(entries.contains(&(partition.index(), MARK)))
        });
        marks.into_iter().flatten().max()
    }

    /// The records for the lists that have changed.
    pub fn records(self) -> Vec<Record> {
        let record = |((topic, key), entries): ((&str, &str), Option<Entries>)| {
            let entries = entries.filter(|entries| {
                Some(entries) != stored_entries(self.image, topic, key).as_ref()
            })?;
            let texts: Vec<_> = entries.iter().map(|(index, id)| format!("{index}:{id}")).collect();
            let value = (!texts.is_empty()).then(|| texts.join(","));
            let fits = value.as_ref().is_none_or(|text| text.len() <= TEXT_BYTES_MAX);
            config_change(self.image, &ConfigResource::topic(topic), key, value).filter(|_| fits)
        };
        self.lists.into_iter().filter_map(record).collect()
    }

    fn replace_entries(
        &mut self,
        topic: &'a str,
        key: &'static str,
        index: PartitionIndex,
        brokers: impl IntoIterator<Item = i32>,
    ) {
        if let Some(entries) = self.entries(topic, key) {
            let saved_brokers: Vec<_> = throttled_brokers(entries, saved_index(index)).collect();
            entries.retain(|(entry_index, _)| *entry_index != index);
            entries.extend(brokers.into_iter().chain(saved_brokers).map(|broker| (index, broker)));
        }
    }

    /// A list is parsed once, since another tool may have filled it with thousands of entries.
    fn entries(&mut self, topic: &'a str, key: &'static str) -> Option<&mut Entries> {
        self.lists
            .entry((topic, key))
            .or_insert_with(|| stored_entries(self.image, topic, key))
            .as_mut()
    }
}

/// An old replica that is out of sync although its broker and its directory work.
pub(crate) fn recovering_replica(image: &Image, partition: &Partition) -> Option<BrokerId> {
    let is_healthy = |id: BrokerId| {
        let broker = image.broker(id).filter(|broker| broker.is_active());
        broker.zip(partition.directory(id)).is_some_and(|(broker, dir)| is_online(broker, dir))
    };
    let old_replicas =
        partition.replicas.iter().copied().filter(|id| !partition.adding.contains(id));
    old_replicas.filter(|id| !partition.isr.contains(id)).find(|id| is_healthy(*id))
}

/// The index under which the earlier entries of this partition are saved.
fn saved_index(index: PartitionIndex) -> PartitionIndex {
    PartitionIndex::MAX.saturating_sub(index)
}

fn throttled_brokers(entries: &Entries, index: PartitionIndex) -> impl Iterator<Item = i32> + '_ {
    entries.range((index, i32::MIN)..=(index, i32::MAX)).map(|(_, broker)| *broker)
}

/// The entries of a list. `None` for `*`, which throttles everything already.
fn stored_entries(image: &Image, topic: &str, key: &str) -> Option<Entries> {
    let text = image.config_value(&ConfigResource::topic(topic), key);
    list(text.unwrap_or_default()).map(parse_entry).collect()
}

fn parse_entry(entry: &str) -> Option<(PartitionIndex, i32)> {
    let (index, broker) = entry.split_once(':')?;
    Some((index.parse().ok()?, broker.parse().ok()?))
}

/// Whether this list has the controller's mark for any partition.
pub(crate) fn has_marked_entry(entries: &str) -> bool {
    list(entries).filter_map(parse_entry).any(|(_, id)| id == MARK)
}

/// The partitions with the controller's mark, by topic name. Their reassignments may have ended.
pub fn marked_partitions(image: &Image) -> BTreeSet<(&str, PartitionIndex)> {
    let mut marked_keys = BTreeSet::new();
    for (resource, config) in
        image.configs().filter(|(resource, _)| resource.kind == ConfigKind::Topic)
    {
        let texts = [LEADER_LIST, FOLLOWER_LIST].into_iter().filter_map(|key| config.get(key));
        let marks = texts.flat_map(list).filter_map(parse_entry).filter(|(_, id)| *id == MARK);
        marked_keys.extend(marks.map(|(index, _)| (resource.name.as_str(), index)));
    }
    marked_keys
}

/// Whether the controller's rates are set.
pub fn has_rates(image: &Image) -> bool {
    StoredState::of(image).get(SAVED_RATES).is_some()
}

/// The rate of the moves in bytes per second. A cluster-wide rate that an operator has set with Kafka's tools counts,
/// before the operation unless the intent names one, and at any time during it.
pub fn rate(image: &Image, intent: &MoveIntent) -> u64 {
    let stored_rates =
        RATES.iter().filter_map(|key| image.config_value(&ConfigResource::cluster(), key));
    let lowest_rate = stored_rates.filter_map(|text| text.trim().parse().ok()).min();
    let rate = if has_rates(image) {
        lowest_rate.or(intent.throttle)
    } else {
        intent.throttle.or(lowest_rate)
    };
    rate.unwrap_or(THROTTLE_DEFAULT)
}

/// The rate that is set for this broker alone, for what it receives or for what it sends. It wins over [`rate`].
pub(crate) fn broker_throttle_rate(image: &Image, broker: BrokerId, receives: bool) -> Option<u64> {
    let key = RATES[usize::from(receives)];
    image.config_value(&ConfigResource::broker(broker), key)?.trim().parse().ok()
}

/// The records that set both rates, and save the previous ones the first time.
pub(crate) fn set_rates(image: &Image, rate: u64) -> Vec<Record> {
    let cluster = ConfigResource::cluster();
    let previous_rates =
        RATES.map(|key| image.config_value(&cluster, key).unwrap_or_default()).join("/");
    let saved_rates = StoredState::of(image).change(SAVED_RATES, Some(previous_rates));
    let rates = RATES.map(|key| config_change(image, &cluster, key, Some(rate.to_string())));
    saved_rates
        .filter(|_| !has_rates(image))
        .into_iter()
        .chain(rates.into_iter().flatten())
        .collect()
}

/// The records that make sure that there are rates. They change none that is in effect.
pub(crate) fn missing_rate_records(image: &Image, intent: &MoveIntent) -> Vec<Record> {
    let is_set = |key: &&str| image.config_value(&ConfigResource::cluster(), key).is_some();
    if has_rates(image) && RATES.iter().all(is_set) {
        Vec::new()
    } else {
        set_rates(image, rate(image, intent))
    }
}

/// The records that bring back the rates from before the operation.
pub(crate) fn restore_rate_records(image: &Image) -> Vec<Record> {
    let cluster = ConfigResource::cluster();
    let state = StoredState::of(image);
    let Some(saved_rates) = state.get(SAVED_RATES) else { return Vec::new() };
    let (leader, follower) = saved_rates.split_once('/').unwrap_or_default();
    let values = RATES.into_iter().zip([leader, follower]);
    let change = |(key, value): (&str, &str)| {
        config_change(image, &cluster, key, (!value.is_empty()).then(|| value.to_owned()))
    };
    values.filter_map(change).chain(state.change(SAVED_RATES, None)).collect()
}

//! Groups records that did the same to the same object, and describes each group.

use std::collections::{BTreeMap, BTreeSet};

use super::ChangeDescription;
use super::stored_state::ChangeAuthor;
use crate::base::text::phrases::count_text;
use crate::rules::stored_state::StoredFeature;

/// What stands in place of a leader where there is none.
pub(super) const NO_LEADER: &str = "no broker";

/// Up to this many partitions are listed one by one.
const LISTED_PARTITIONS_MAX: usize = 8;

/// Records that did the same to the same object.
pub(super) struct ChangeGroup {
    pub(super) action: &'static str,
    pub(super) resource_key: String,
    pub(super) topic: Option<String>,
    pub(super) user: Option<String>,
    pub(super) text: String,
    /// The feature whose state its values are.
    pub(super) stored_feature: Option<StoredFeature>,
    pub(super) new_values: BTreeMap<String, Option<String>>,
    pub(super) old_values: BTreeMap<String, Option<String>>,
    /// Names that are known to have had no value.
    previously_unset_names: BTreeSet<String>,
    /// The partitions with each change of replicas, and the order in which the change first appeared.
    moves: BTreeMap<String, (usize, Vec<i32>)>,
    pub(super) partitions: Vec<i32>,
    pub(super) replica_count: usize,
}

impl ChangeGroup {
    pub(super) fn new(action: &'static str, key: &str) -> Self {
        Self {
            action,
            resource_key: key.to_owned(),
            topic: None,
            user: None,
            text: String::new(),
            stored_feature: None,
            new_values: BTreeMap::new(),
            old_values: BTreeMap::new(),
            previously_unset_names: BTreeSet::new(),
            moves: BTreeMap::new(),
            partitions: Vec::new(),
            replica_count: 0,
        }
    }

    /// Adds a partition with the same kind of change.
    pub(super) fn add_partition(&mut self, partition: i32, text: String) {
        self.partitions.push(partition);
        self.text = match self.partitions.len() {
            1 => text,
            _ if self.text == text => text,
            _ if self.action == "partition.leader" => "several brokers".to_owned(),
            _ => String::new(),
        };
    }

    /// Adds a partition whose replicas change.
    pub(super) fn add_move(&mut self, partition: i32, text: String) {
        self.partitions.push(partition);
        let order = self.moves.len();
        self.moves.entry(text).or_insert((order, Vec::new())).1.push(partition);
    }

    /// Adds the old and the new value. `None`: there was none, or is none.
    pub(super) fn add_value(
        &mut self,
        name: &str,
        old_value: Option<String>,
        new_value: Option<String>,
    ) {
        self.new_values.insert(name.to_owned(), new_value);
        if old_value.is_some() {
            self.old_values.entry(name.to_owned()).or_insert(old_value);
        }
    }

    /// Adds the old value of a configuration or a quota. `None`: it was not set.
    pub(super) fn set_old_value(&mut self, name: &str, old_value: Option<String>, is_secret: bool) {
        if old_value.is_some() {
            self.old_values.insert(name.to_owned(), old_value.filter(|_| !is_secret));
        } else {
            self.previously_unset_names.insert(name.to_owned());
        }
    }

    pub(super) fn into_description(self, author: ChangeAuthor) -> ChangeDescription {
        let is_config = self.action.starts_with("config.");
        let text = is_config.then(|| self.stored_state_text(author)).flatten();
        let text = text.unwrap_or_else(|| self.format_text());
        let Self {
            action,
            resource_key: mut key,
            topic,
            user,
            new_values: values,
            old_values,
            partitions,
            ..
        } = self;
        if let ([partition], true) = (&*partitions, action.starts_with("partition.")) {
            key = format!("{key}-{partition}");
        }
        let defaults = BTreeMap::new();
        ChangeDescription { action, key, topic, user, text, values, before: old_values, defaults }
    }

    fn format_text(&self) -> String {
        let Self { resource_key: key, text, .. } = self;
        let count = self.partitions.len();
        match self.action {
            "topic.create" => {
                let summary = format!("created {key}{}", self.size_text());
                let values = self.settings_text();
                if values.is_empty() { summary } else { format!("{summary}, {values}") }
            }
            "topic.delete" => format!("deleted {key}{}", self.size_text()),
            "partition.add" => match (self.partitions.iter().min(), self.partitions.iter().max()) {
                // Indexes begin at 0, so the first new one is the old number of partitions.
                (Some(first_partition), Some(last_partition))
                    if (last_partition - first_partition) as usize == count - 1 =>
                {
                    format!("{key}: partitions {first_partition} → {}", last_partition + 1)
                }
                _ => format!("{key} has {} more", count_text(count, "partition")),
            },
            "partition.remove" => format!("{key} has {} fewer", count_text(count, "partition")),
            "partition.move" => {
                let mut moves: Vec<_> = self.moves.iter().collect();
                moves.sort_by_key(|(_, (order, _))| *order);
                let moves = moves.iter().map(|(text, (_, partitions))| {
                    format!("{}: {text}", self.format_partitions(partitions))
                });
                moves.collect::<Vec<_>>().join("; ")
            }
            "partition.leader" if text == NO_LEADER => {
                format!(
                    "{} offline: no leader{}",
                    self.partitions_text(),
                    self.single_old_value_suffix()
                )
            }
            "partition.leader" => {
                format!(
                    "{} is led by {text}{}",
                    self.partitions_text(),
                    self.single_old_value_suffix()
                )
            }
            "partition.isr" if text.is_empty() => {
                format!("ISR of {} changed", self.partitions_text())
            }
            "partition.isr" => {
                format!(
                    "{}: ISR is {text}{}",
                    self.partitions_text(),
                    self.single_old_value_suffix()
                )
            }
            "partition.directory" => format!("{}: log directory changed", self.partitions_text()),
            "partition.elr" if count > 0 => {
                format!("{}: eligible leader replicas changed", self.partitions_text())
            }
            "config.set" | "quota.set" => format!("{text}: {}", self.settings_text()),
            "config.unset" | "quota.unset" => {
                let name = |name: &String| format!("{name}{}", self.old_value_suffix(name));
                let names: Vec<_> = self.new_values.keys().map(name).collect();
                format!("{text}: {} reset to default", names.join(", "))
            }
            "acl.remove" => format!("deleted ACL: {text}"),
            _ => format!("{text}{}", self.single_old_value_suffix()),
        }
    }

    /// The size of a topic, if it is known.
    fn size_text(&self) -> String {
        let partitions = self.partitions.len();
        let replicas = self.replica_count;
        match partitions {
            0 => String::new(),
            _ => format!(
                ": {}, {} each",
                count_text(partitions, "partition"),
                count_text(replicas, "replica")
            ),
        }
    }

    /// The old value, if it is known and not secret.
    pub(super) fn old_value_suffix(&self, name: &str) -> String {
        let old_value = self.old_values.get(name).and_then(Option::as_deref);
        let old_value =
            old_value.or_else(|| self.previously_unset_names.contains(name).then_some("not set"));
        old_value.map_or_else(String::new, |old_value| format!(" (was {old_value})"))
    }

    /// Works like `old_value_suffix`, but if there is only one value.
    fn single_old_value_suffix(&self) -> String {
        match self.new_values.first_key_value() {
            Some((name, _)) if self.new_values.len() == 1 => self.old_value_suffix(name),
            _ => String::new(),
        }
    }

    fn settings_text(&self) -> String {
        let pair = |(name, value): (&String, &Option<String>)| match value {
            Some(value) => format!("{name} = {value}{}", self.old_value_suffix(name)),
            None => format!("{name} (secret)"),
        };
        self.new_values.iter().map(pair).collect::<Vec<_>>().join(", ")
    }

    /// `orders-3`, or several partitions of a topic.
    fn partitions_text(&self) -> String {
        match self.partitions.len() {
            ..=LISTED_PARTITIONS_MAX => self.format_partitions(&self.partitions),
            count => format!("{} ({count} partitions)", self.resource_key),
        }
    }

    /// `orders-3` or `orders-{0,1,2}`.
    fn format_partitions(&self, partitions: &[i32]) -> String {
        let mut sorted_partitions = partitions.to_vec();
        sorted_partitions.sort_unstable();
        let numbers: Vec<_> = sorted_partitions.iter().map(i32::to_string).collect();
        match &*numbers {
            [index] => format!("{}-{index}", self.resource_key),
            _ => format!("{}-{{{}}}", self.resource_key, numbers.join(",")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_named_in_order() {
        let mut group = ChangeGroup::new("partition.move", "orders");
        [2, 0, 1]
            .into_iter()
            .for_each(|partition| group.add_move(partition, "replicas 1,2".to_owned()));
        assert_eq!(
            group.into_description(ChangeAuthor::Other).text,
            "orders-{0,1,2}: replicas 1,2"
        );
    }
}

//! The changes of the topics and groups with certain names. The search costs what those objects cost, however large the
//! cluster is, and however many other objects have changed.

use std::collections::BTreeSet;

use super::Image;
use super::acls::{LITERAL, WILDCARD};
use crate::base::ids::{ConfigKind, ConfigResource, Offset};
use crate::records::AccessControlEntryRecord;

/// Names and prefixes, of which none includes another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamePatterns(Vec<NameOrPrefix>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct NameOrPrefix {
    text: String,
    /// A prefix is ordered before the equal name, which it includes.
    is_literal: bool,
}

impl NameOrPrefix {
    fn matches(&self, name: &str) -> bool {
        if self.is_literal { name == self.text } else { name.starts_with(&self.text) }
    }
}

impl NamePatterns {
    /// The resources of these entries; `None`: one applies to all names.
    pub(crate) fn of_acls<'a>(
        entries: impl Iterator<Item = &'a AccessControlEntryRecord>,
    ) -> Option<Self> {
        let pattern = |entry: &AccessControlEntryRecord| {
            let (text, is_literal) = (entry.resource_name.clone(), entry.pattern_type == LITERAL);
            (!is_literal || text != WILDCARD).then_some(NameOrPrefix { text, is_literal })
        };
        let mut patterns = Vec::from_iter(entries.map(pattern).collect::<Option<BTreeSet<_>>>()?);
        patterns.dedup_by(|later, earlier| earlier.matches(&later.text));
        Some(Self(patterns))
    }

    /// The number of names and prefixes.
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

/// The topics, partitions and configurations that a search has found in one image, each in the order of offsets. Only
/// their positions are kept, because a slow reader holds them for long.
#[derive(Clone, Debug, Default)]
pub struct SelectedChanges {
    pub(super) topic_slots: Vec<u32>,
    pub(super) partition_slots: Vec<u32>,
    pub(super) configs: Vec<ConfigResource>,
}

impl Image {
    /// What has changed after this offset among these topics, the configurations of these topics and groups, and all
    /// other configurations. `None`: the search would look at more than `items_max` names and objects.
    pub fn select_changes(
        &self,
        after_offset: Offset,
        [topics, groups]: [&NamePatterns; 2],
        items_max: usize,
    ) -> Option<SelectedChanges> {
        let mut items_left = items_max.checked_sub(topics.count() + groups.count())?;
        let mut count_items = |count| items_left.checked_sub(count).map(|it| items_left = it);
        let (mut topic_slots, mut partition_slots) = (Vec::new(), Vec::new());
        for pattern in &topics.0 {
            for topic in self.topics_from(&pattern.text).take_while(|it| pattern.matches(it.name()))
            {
                count_items(1 + topic.partition_count())?;
                topic_slots.push((topic.stamp().offset, topic.slot()));
                let partitions = topic.partitions().map(|it| (it.last_change_offset(), it.slot()));
                partition_slots.extend(partitions.filter(|(offset, _)| *offset > after_offset));
            }
        }
        let all_names = NamePatterns(vec![NameOrPrefix { text: String::new(), is_literal: false }]);
        let kinds = [
            (ConfigKind::Topic, topics),
            (ConfigKind::Group, groups),
            (ConfigKind::Broker, &all_names),
            (ConfigKind::ClientMetrics, &all_names),
        ];
        let mut configs = Vec::new();
        let changed_kinds = kinds.iter().filter(|_| self.configs.last_change_offset > after_offset);
        for &(kind, patterns) in changed_kinds {
            for pattern in &patterns.0 {
                let first = ConfigResource { kind, name: pattern.text.clone() };
                let resources = self.configs.resources.range(first..);
                for (resource, config) in
                    resources.take_while(|(it, _)| it.kind == kind && pattern.matches(&it.name))
                {
                    count_items(1)?;
                    configs.push((config.stamp().offset, resource));
                }
            }
        }
        Some(SelectedChanges {
            topic_slots: sorted_after(after_offset, topic_slots).collect(),
            partition_slots: sorted_after(after_offset, partition_slots).collect(),
            configs: sorted_after(after_offset, configs).cloned().collect(),
        })
    }
}

fn sorted_after<T: Ord>(offset: Offset, mut objects: Vec<(Offset, T)>) -> impl Iterator<Item = T> {
    objects.retain(|(changed_at, _)| *changed_at > offset);
    objects.sort_unstable();
    objects.shrink_to_fit();
    objects.into_iter().map(|(_, object)| object)
}

#[cfg(test)]
mod tests {
    use super::super::acls::PREFIXED;
    use super::*;
    use crate::image::{ChangedObject, ObjectChange, ObjectKinds};
    use crate::rules::test_cluster::TestCluster;

    /// A text that ends with a dot is a prefix.
    fn patterns(texts: &[&str]) -> Option<NamePatterns> {
        let entry = |text: &&str| AccessControlEntryRecord {
            resource_name: (*text).to_owned(),
            pattern_type: if text.ends_with('.') { PREFIXED } else { LITERAL },
            ..Default::default()
        };
        NamePatterns::of_acls(Vec::from_iter(texts.iter().map(entry)).iter())
    }

    #[test]
    fn selection_has_the_changes_of_its_names_once_and_in_order() {
        let mut cluster = TestCluster::new().with_brokers(1);
        for name in ["a.2", "b", "a", "b1", "a.b.1", "c"] {
            let group = ConfigResource { kind: ConfigKind::Group, name: name.to_owned() };
            cluster = (cluster.with_topic(name, &[&[1], &[1]]))
                .with_config(ConfigResource::topic(name), "retention.ms", "1")
                .with_config(group, "consumer.session.timeout.ms", "50000");
        }
        let image = cluster.with_config(ConfigResource::cluster(), "log.retention.ms", "1").image;
        assert_eq!(patterns(&["a", "*"]), None);
        let names =
            [patterns(&["a.b.", "b", "a.", "a.2", "b", "x"]).unwrap(), patterns(&["c"]).unwrap()];
        assert_eq!(names[0].count(), 3);
        let is_selected = |change: &ObjectChange<'_>| {
            let is_topic = |name: &str| ["a.2", "a.b.1", "b"].contains(&name);
            match change.what {
                ChangedObject::Topic(topic) => is_topic(topic.name()),
                ChangedObject::Partition(partition) => is_topic(partition.topic_name()),
                ChangedObject::Config(it, _) if it.kind == ConfigKind::Topic => is_topic(&it.name),
                ChangedObject::Config(it, _) if it.kind == ConfigKind::Group => it.name == "c",
                _ => true,
            }
        };
        for offset in -1..image.end_offset() {
            let selection = image.select_changes(offset, names.each_ref(), 100).unwrap();
            let actual =
                image.selected_changes_in_order(offset, ObjectKinds::ALL, None, Some(&selection));
            let expected =
                image.changes_in_order(offset, ObjectKinds::ALL, None).filter(is_selected);
            assert_eq!(
                format!("{:?}", Vec::from_iter(actual)),
                format!("{:?}", Vec::from_iter(expected))
            );
        }
        // The search looks at 4 patterns, 3 topics with 6 partitions, and the configurations of 3 topics, a group and brokers.
        let broker_config_count = image.configs_of_kind(ConfigKind::Broker).count();
        let fits = |items_max| {
            image.select_changes(-1, names.each_ref(), items_max + broker_config_count).is_some()
        };
        assert_eq!([fits(16), fits(17)], [false, true]);
    }
}

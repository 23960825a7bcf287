//! Finds the partitions of `GET /v1/partitions`. Where the counters and the index of the image allow it, a page costs
//! about what it returns.

use super::partition_conditions::{
    ConditionContext, ConditionCounts, PartitionCondition, PartitionConditions,
    are_all_replicas_in_sync,
};
use crate::http::history::work_queue::{ITEMS_PER_ELEMENT, ItemBudget};
use yakt_core::base::ids::{BrokerId, PartitionIndex};
use yakt_core::image::{Image, PartitionCursor, PartitionView, TopicView};

/// An index is used if it has at most one in this many partitions. Otherwise reading all of them in order is faster than
/// looking up and sorting those of the index.
const INDEX_SHARE_DIVISOR: usize = 8;

/// Which partitions are wanted.
pub(super) struct PartitionFilter {
    pub(super) condition: Option<PartitionCondition>,
    pub(super) broker: Option<(BrokerId, BrokerRole)>,
    pub(super) topic: Option<String>,
    pub(super) should_include_counts: bool,
    /// The [`sort_key`] at which the page begins.
    pub(super) start: (String, PartitionIndex),
    pub(super) limit: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum BrokerRole {
    Replica,
    Leader,
    OutOfSync,
}

/// One search in one image.
pub(super) struct PartitionSearch<'a> {
    pub(super) filter: &'a PartitionFilter,
    pub(super) image: &'a Image,
    pub(super) context: ConditionContext<'a>,
    /// Whether the caller may describe a topic.
    pub(super) can_describe: &'a dyn Fn(&str) -> bool,
    pub(super) can_describe_all: bool,
    pub(super) budget: &'a ItemBudget,
}

/// Partitions are listed by topic and index.
pub(super) fn sort_key(partition: PartitionView<'_>) -> (&str, PartitionIndex) {
    (partition.topic_name(), partition.index())
}

impl<'a> PartitionSearch<'a> {
    /// The requested page with the first partition of the next one, and the number of matches on all pages.
    pub(super) fn find_page(&self) -> (Vec<(PartitionView<'a>, PartitionConditions)>, usize) {
        let counted_total = self.total_from_counters();
        if counted_total == Some(0) {
            return (Vec::new(), 0);
        }
        // If the matches are spread evenly, the page ends after this many partitions.
        let partitions = self.image.counts().partitions;
        let scan_size = counted_total
            .map_or(usize::MAX, |total| self.filter.limit.saturating_mul(partitions / total));
        let (page, total) = match self.index_size(self.filter.condition) {
            Some(index_size) if index_size < scan_size => self.page_from_index(),
            _ => self.page_from_scan(counted_total),
        };
        let page = page.into_iter().take_while(|_| self.budget.try_consume(ITEMS_PER_ELEMENT));
        (page.map(|candidate| (candidate, self.conditions(candidate))).collect(), total)
    }

    /// Counts the conditions of the partitions that match the topic and the broker.
    pub(super) fn count_conditions(&self) -> ConditionCounts {
        let mut counts = ConditionCounts::default();
        let mut count = |candidate: PartitionView<'a>| {
            if self.is_on_broker(candidate) {
                counts.add(self.conditions(candidate));
            }
        };
        if self.index_size(None).is_some() {
            self.indexed_candidates(None).for_each(count);
        } else {
            for topic in self.visible_topics("") {
                self.topic_partitions(topic).for_each(&mut count);
            }
        }
        counts
    }

    /// The number of matches, if the counters of the image have it.
    fn total_from_counters(&self) -> Option<usize> {
        let PartitionFilter { condition, broker, .. } = *self.filter;
        let image = self.image;
        let in_condition = condition.and_then(|condition| condition.count_from_counters(image));
        match (condition, broker) {
            _ if in_condition == Some(0) => Some(0),
            (_, Some((_, BrokerRole::OutOfSync))) if are_all_replicas_in_sync(image) => Some(0),
            _ if !self.can_describe_all || self.filter.topic.is_some() => None,
            (None, None) => Some(image.counts().partitions),
            (None, Some((id, BrokerRole::Replica))) => Some(image.replica_count(id)),
            (None, Some((id, BrokerRole::Leader))) => Some(image.leader_count(id)),
            (Some(_), None) => in_condition,
            _ => None,
        }
    }

    /// The number of [`Self::indexed_candidates`], if there is an index that is worth using.
    fn index_size(&self, condition: Option<PartitionCondition>) -> Option<usize> {
        let size = match (condition, self.filter.broker) {
            _ if self.filter.topic.is_some() => return None,
            (Some(PartitionCondition::Reassigning), _) => self.image.reassigning().count(),
            (_, Some((id, _))) => self.image.replica_count(id),
            _ => return None,
        };
        Some(size).filter(|size| *size <= self.image.counts().partitions / INDEX_SHARE_DIVISOR)
    }

    /// The visible partitions that are being reassigned, or else those of the broker, in no defined order.
    fn indexed_candidates(
        &self,
        condition: Option<PartitionCondition>,
    ) -> impl Iterator<Item = PartitionView<'a>> {
        let image = self.image;
        let broker =
            self.filter.broker.filter(|_| condition != Some(PartitionCondition::Reassigning));
        let partitions: Box<dyn Iterator<Item = PartitionView<'a>> + 'a> = match broker {
            Some((id, _)) => Box::new(image.partitions_on_broker(id, PartitionCursor::default())),
            None => Box::new(image.reassigning()),
        };
        // The partitions of a topic mostly follow each other.
        let mut last_topic: Option<(&str, bool)> = None;
        partitions.take_while(|_| self.budget.try_consume(1)).filter(move |partition| {
            let name = partition.topic_name();
            let topic = last_topic.filter(|(last_name, _)| *last_name == name);
            let topic = topic.unwrap_or_else(|| (name, (self.can_describe)(name)));
            last_topic.insert(topic).1
        })
    }

    fn page_from_index(&self) -> (Vec<PartitionView<'a>>, usize) {
        let candidates = self.indexed_candidates(self.filter.condition);
        let mut matching_partitions: Vec<_> =
            candidates.filter(|candidate| self.matches(*candidate)).collect();
        let total = matching_partitions.len();
        matching_partitions.retain(|partition| !self.is_before_page(*partition));
        if self.budget.try_consume(total) {
            matching_partitions.sort_by_cached_key(|partition| sort_key(*partition));
        }
        matching_partitions.truncate(self.filter.limit + 1);
        (matching_partitions, total)
    }

    /// Reads the topics in order: those of the page if the total is known, else all of them.
    fn page_from_scan(&self, counted_total: Option<usize>) -> (Vec<PartitionView<'a>>, usize) {
        let PartitionFilter {
            condition, broker, limit, start: (ref first_topic, first_index), ..
        } = *self.filter;
        let is_unfiltered = condition.is_none() && broker.is_none();
        let (mut page, mut total) = (Vec::new(), 0);
        for topic in self.visible_topics(if counted_total.is_some() { first_topic } else { "" }) {
            if is_unfiltered {
                // All its partitions match, so those outside of the page need not be read.
                total += topic.partition_count();
                if topic.name() >= first_topic.as_str() {
                    let partitions = topic.partitions_from(if topic.name() == first_topic {
                        first_index
                    } else {
                        0
                    });
                    let partitions = partitions
                        .take(limit + 1 - page.len())
                        .take_while(|_| self.budget.try_consume(1));
                    page.extend(partitions);
                }
            } else {
                let candidates = self.topic_partitions(topic);
                for candidate in candidates.filter(|candidate| self.matches(*candidate)) {
                    total += 1;
                    if page.len() <= limit && !self.is_before_page(candidate) {
                        page.push(candidate);
                    }
                    if counted_total.is_some() && page.len() > limit {
                        break;
                    }
                }
            }
            if counted_total.is_some() && page.len() > limit {
                break;
            }
        }
        (page, counted_total.unwrap_or(total))
    }

    fn is_before_page(&self, partition: PartitionView<'_>) -> bool {
        sort_key(partition) < (&self.filter.start.0, self.filter.start.1)
    }

    /// The requested topics that the caller may describe, from this name on.
    fn visible_topics(&self, first_name: &str) -> impl Iterator<Item = TopicView<'a>> {
        let (single, all_topics) = match &self.filter.topic {
            Some(name) => (self.image.topic_by_name(name), None),
            None => (None, Some(self.image.topics_from(first_name))),
        };
        let topics = single.into_iter().chain(all_topics.into_iter().flatten());
        let topics = topics.take_while(|_| self.budget.try_consume(1));
        topics.filter(|topic| (self.can_describe)(topic.name()))
    }

    fn topic_partitions(&self, topic: TopicView<'a>) -> impl Iterator<Item = PartitionView<'a>> {
        topic.partitions().take_while(|_| self.budget.try_consume(1))
    }

    fn conditions(&self, partition: PartitionView<'_>) -> PartitionConditions {
        PartitionConditions::new(partition, &self.context)
    }

    fn matches(&self, partition: PartitionView<'_>) -> bool {
        let holds = |condition: PartitionCondition| condition.finds(partition, &self.context);
        self.is_on_broker(partition) && self.filter.condition.is_none_or(holds)
    }

    fn is_on_broker(&self, partition: PartitionView<'_>) -> bool {
        let Some((broker, role)) = self.filter.broker else { return true };
        match role {
            BrokerRole::Leader => partition.leader() == Some(broker),
            BrokerRole::Replica => partition.replicas().contains(&broker),
            BrokerRole::OutOfSync => {
                partition.replicas().contains(&broker) && !partition.is_in_sync(broker)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::BrokerRole::{Leader, OutOfSync, Replica};
    use super::PartitionCondition::{Reassigning, UnderMinIsr, UnderReplicated};
    use super::*;
    use crate::http::v1::partition_conditions::NAMES;
    use yakt_core::base::ids::{ConfigKind, Stamp, Uuid};
    use yakt_core::records::{ConfigRecord, PartitionRecord, Record, TopicRecord};
    use yakt_core::rules::configs::broker_values::BrokerValues;

    const BROKERS: i32 = 40;

    /// Topics of 10 partitions, not created in the order of their names. `has_problems`: some partitions are offline, out
    /// of sync or being reassigned.
    fn cluster_image(topics: i32, has_problems: bool) -> Image {
        let mut image = Image::default();
        let mut apply_record = |record: Record| {
            let stamp = Stamp { offset: image.end_offset(), time: 0 };
            image.apply(&record, stamp).unwrap();
        };
        apply_record(Record::Config(ConfigRecord {
            resource_type: ConfigKind::Broker as i8,
            resource_name: String::new(),
            name: "min.insync.replicas".to_owned(),
            value: Some("2".to_owned()),
        }));
        for topic in 0..topics {
            let topic_id = Uuid::from_u128(1_000 + topic as u128);
            let name = format!("t{:05}", topic * 7 % topics);
            apply_record(Record::Topic(TopicRecord { name, topic_id }));
            for partition_id in 0..10 {
                let number = topic * 10 + partition_id;
                let has_problem = |divisor| has_problems && number % divisor == 0;
                let replicas: Vec<_> = (0..3)
                    .map(|replica_index| BrokerId((number + replica_index) % BROKERS))
                    .collect();
                apply_record(Record::Partition(PartitionRecord {
                    topic_id,
                    partition_id,
                    leader: if has_problem(17) { BrokerId(-1) } else { replicas[0] },
                    isr: replicas[..if has_problem(7) { 1 } else { 3 }].to_vec(),
                    adding_replicas: replicas[if has_problem(49) { 2 } else { 3 }..].to_vec(),
                    replicas,
                    ..PartitionRecord::default()
                }));
            }
        }
        image
    }

    fn partition_filter(
        condition: Option<PartitionCondition>,
        broker: Option<(i32, BrokerRole)>,
        start: i32,
    ) -> PartitionFilter {
        let broker = broker.map(|(id, role)| (BrokerId(id), role));
        PartitionFilter {
            condition,
            broker,
            topic: None,
            should_include_counts: false,
            start: (format!("t{:05}", start / 10), start % 10),
            limit: 13,
        }
    }

    fn partition_search<'a>(
        image: &'a Image,
        filter: &'a PartitionFilter,
        sees_all_topics: bool,
        budget: &'a ItemBudget,
    ) -> PartitionSearch<'a> {
        let can_describe: &dyn Fn(&str) -> bool = match sees_all_topics {
            true => &|_| true,
            false => &|topic| !topic.ends_with('3'),
        };
        let context = ConditionContext::new(
            &BrokerValues::without_files(image),
            &[].into(),
            Default::default(),
        );
        PartitionSearch {
            filter,
            image,
            context,
            can_describe,
            can_describe_all: sees_all_topics,
            budget,
        }
    }

    fn assert_equals_full_scan(search: &PartitionSearch<'_>) {
        let PartitionFilter { condition, broker, ref start, limit, .. } = *search.filter;
        let topics = search.image.topics();
        let visible_topics = topics.filter(|topic| (search.can_describe)(topic.name()));
        let on_broker: Vec<_> = visible_topics
            .flat_map(TopicView::partitions)
            .filter(|partition| search.is_on_broker(*partition))
            .collect();
        let key = |partition: &PartitionView<'_>| (partition.topic_id(), partition.index());
        let matching_partitions = on_broker.iter().filter(|partition| search.matches(**partition));
        let expected: Vec<_> = matching_partitions
            .clone()
            .filter(|it| (it.topic_name().to_owned(), it.index()) >= *start)
            .take(limit + 1)
            .map(key)
            .collect();
        let (page, total) = search.find_page();
        let page: Vec<_> = page.iter().map(|(partition, _)| key(partition)).collect();
        assert_eq!(
            (page, total),
            (expected, matching_partitions.count()),
            "{condition:?} {broker:?} {start:?}"
        );
        if condition.is_none() {
            let mut counts = ConditionCounts::default();
            on_broker.iter().for_each(|partition| counts.add(search.conditions(*partition)));
            assert_eq!(search.count_conditions(), counts, "{broker:?}");
        }
    }

    #[test]
    fn indexed_partition_search_matches_full_scan() {
        let budget = ItemBudget::new(usize::MAX);
        let brokers = [(1, Replica), (1, Leader), (1, OutOfSync), (BROKERS, Replica)];
        for image in [cluster_image(60, false), cluster_image(60, true)] {
            for condition in NAMES.map(PartitionCondition::from_name).into_iter().chain([None]) {
                for broker in brokers.map(Some).into_iter().chain([None]) {
                    for from in [0, 8, 40, 595, 600] {
                        let filter = partition_filter(condition, broker, from);
                        assert_equals_full_scan(&partition_search(&image, &filter, true, &budget));
                        assert_equals_full_scan(&partition_search(&image, &filter, false, &budget));
                    }
                }
            }
        }
    }

    #[test]
    fn paged_partition_search_avoids_full_scan() {
        let (healthy_image, unhealthy_image) =
            (cluster_image(2_000, false), cluster_image(2_000, true));
        for (image, condition, broker, items_max) in [
            (&healthy_image, None, None, 100),
            (&healthy_image, None, Some((1, Replica)), 1_000),
            (&healthy_image, None, Some((1, Leader)), 1_000),
            (&healthy_image, None, Some((1, OutOfSync)), 0),
            (&healthy_image, Some(UnderMinIsr), None, 0),
            (&unhealthy_image, Some(UnderReplicated), None, 300),
            (&unhealthy_image, Some(Reassigning), None, 1_000),
            (&unhealthy_image, Some(UnderMinIsr), Some((1, Replica)), 2_000),
        ] {
            let budget = ItemBudget::new(items_max);
            partition_search(image, &partition_filter(condition, broker, 0), true, &budget)
                .find_page();
            assert!(!budget.is_exceeded(), "{condition:?} {broker:?}");
        }
    }
}

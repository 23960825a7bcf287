//! DescribeTopicPartitions (75): topics in pages, with eligible leader replicas.
//!
//! The response is that of a broker (`DescribeTopicPartitionsRequestHandler` and
//! `KRaftMetadataCache.describeTopicResponse`, 4.3.1): topics ordered by name, from the cursor on, up to a
//! limit of partitions, and a cursor if more are left. Nodes are described as in [`super::metadata`].

use std::collections::BTreeSet;

use bytes::{Buf, Bytes};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};

use crate::api::metadata::{self, topic_name};
use crate::api::{ReadRequest, authorized_operations};
use crate::base::ids::{ApiKey, NO_BROKER, PartitionIndex};
use crate::image::{PartitionView, TopicCounts, TopicView};
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::brokers::client_endpoints::{ReachableBrokers, broker_items};
use crate::rules::topics::topic_names;

/// `max.request.partition.size.limit`: most partitions in one response.
const PARTITIONS_MAX: usize = 2000;

/// A tagged field with which `yakt status` requests the numbers of all topics and partitions, so that it need not read all
/// pages. Like the health and `/v1/cluster`, they need Describe on the cluster. Kafka and older releases ignore the field.
pub const COUNTS_TAG: i32 = 20_101;

impl ReadRequest for DescribeTopicPartitionsRequest {
    fn answer(&self, view: &ReadContext<'_>) -> DescribeTopicPartitionsResponse {
        let (start_topic, start_index) = match &self.cursor {
            Some(cursor) => (cursor.topic_name.as_str(), cursor.partition_index),
            None => ("", 0),
        };
        let requested_names: BTreeSet<&str> =
            self.topics.iter().map(|topic| topic.name.as_str()).collect();
        let is_cursor_valid = requested_names.is_empty()
            || self.cursor.is_none()
            || requested_names.contains(start_topic);
        if start_index < 0 || !is_cursor_valid {
            return invalid_request_response(self);
        }
        let mut page = TopicPartitionsPage {
            read_context: view,
            authorizer: RequestAuthorizer::of(view, ApiKey::DescribeTopicPartitions),
            reachable_brokers: ReachableBrokers::of(view),
            remaining_capacity: page_capacity(self),
            response: DescribeTopicPartitionsResponse::default(),
        };
        if requested_names.is_empty() {
            for topic in view.image.topics_from(start_topic) {
                if !page
                    .authorizer
                    .may_also(AclOperation::Describe, AclResource::Topic(topic.name()))
                {
                    continue;
                }
                let start = if topic.name() == start_topic { start_index } else { 0 };
                if !page.add_topic(topic, start) {
                    break;
                }
            }
        } else {
            for name in requested_names.range(start_topic..) {
                let start = if *name == start_topic { start_index } else { 0 };
                let has_capacity = match view.image.topic_by_name(name) {
                    _ if !page.authorizer.may(AclOperation::Describe, AclResource::Topic(name)) => {
                        page.add_denied_topic(name);
                        true
                    }
                    Some(topic) => page.add_topic(topic, start),
                    None => page.add_missing_topic(name),
                };
                if !has_capacity {
                    break;
                }
            }
        }
        if self.unknown_tagged_fields.contains_key(&COUNTS_TAG)
            && page.authorizer.may_also(AclOperation::Describe, AclResource::Cluster)
        {
            page.response
                .unknown_tagged_fields
                .insert(COUNTS_TAG, encode_counts(view.image.counts()));
        }
        page.response
    }

    /// A page is short, but finding it may require checking all topics that the caller may not describe.
    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize {
        let authorizer = RequestAuthorizer::of(view, ApiKey::DescribeTopicPartitions);
        let counts = view.image.counts();
        let (topic_count, partition_count) = match self.topics.len() {
            0 if authorizer.allows_everything() => (0, counts.topics + counts.partitions),
            0 => (counts.topics, counts.partitions),
            count => {
                let names = self.topics.iter().take(PARTITIONS_MAX);
                let topics = names.filter_map(|topic| view.image.topic_by_name(&topic.name));
                (count, topics.map(TopicView::partition_count).sum())
            }
        };
        broker_items(view) + topic_count + partition_count.min(page_capacity(self))
    }
}

/// Most partitions in the response to this request.
fn page_capacity(request: &DescribeTopicPartitionsRequest) -> usize {
    usize::try_from(request.response_partition_limit).unwrap_or(0).clamp(1, PARTITIONS_MAX)
}

fn encode_counts(counts: TopicCounts) -> Bytes {
    let TopicCounts { topics, partitions, leaderless, not_preferred, under_replicated } = counts;
    let numbers = [topics, partitions, leaderless, not_preferred, under_replicated];
    numbers.into_iter().flat_map(|number| (number as u64).to_be_bytes()).collect()
}

/// The numbers in the field [`COUNTS_TAG`] of this response, if it has them.
pub fn decode_counts(response: &DescribeTopicPartitionsResponse) -> Option<TopicCounts> {
    let mut field = response.unknown_tagged_fields.get(&COUNTS_TAG)?.clone();
    let mut next_number = || usize::try_from(field.try_get_u64().ok()?).ok();
    Some(TopicCounts {
        topics: next_number()?,
        partitions: next_number()?,
        leaderless: next_number()?,
        not_preferred: next_number()?,
        under_replicated: next_number()?,
    })
}

/// A response under construction.
struct TopicPartitionsPage<'a> {
    read_context: &'a ReadContext<'a>,
    authorizer: RequestAuthorizer<'a>,
    reachable_brokers: ReachableBrokers,
    /// Number of partitions that still fit.
    remaining_capacity: usize,
    response: DescribeTopicPartitionsResponse,
}

impl TopicPartitionsPage<'_> {
    /// Adds a topic from this partition on, as far as it fits. Returns `false` if the page is full.
    fn add_topic(&mut self, topic: TopicView<'_>, start: PartitionIndex) -> bool {
        if self.remaining_capacity == 0 {
            self.set_next_cursor(topic.name(), 0);
            return false;
        }
        let mut remaining_partitions = topic.partitions_from(start);
        let partitions: Vec<_> = remaining_partitions
            .by_ref()
            .take(self.remaining_capacity)
            .map(|candidate| partition_row(candidate, self.read_context, &self.reachable_brokers))
            .collect();
        self.remaining_capacity -= partitions.len();
        self.response.topics.push(
            DescribeTopicPartitionsResponseTopic::default()
                .with_name(Some(topic_name(topic.name())))
                .with_topic_id(topic.id())
                .with_is_internal(topic_names::is_internal(topic.name()))
                .with_partitions(partitions)
                .with_topic_authorized_operations(authorized_operations::topic_operations(
                    &self.authorizer,
                    topic.name(),
                    true,
                )),
        );
        if let Some(next_partition) = remaining_partitions.next() {
            self.set_next_cursor(topic.name(), next_partition.index());
            return false;
        }
        true
    }

    /// Adds an unknown topic name. Returns `false` if the page is full.
    fn add_missing_topic(&mut self, name: &str) -> bool {
        if self.remaining_capacity == 0 {
            self.set_next_cursor(name, 0);
            return false;
        }
        let error = topic_names::check_topic_name(name)
            .map_or_else(|refusal| refusal.code, |()| ResponseError::UnknownTopicOrPartition);
        self.response.topics.push(
            DescribeTopicPartitionsResponseTopic::default()
                .with_error_code(error.code())
                .with_name(Some(topic_name(name)))
                .with_is_internal(topic_names::is_internal(name))
                .with_topic_authorized_operations(authorized_operations::topic_operations(
                    &self.authorizer,
                    name,
                    true,
                )),
        );
        true
    }

    /// Adds an authorization error for a name, without showing whether the topic exists.
    fn add_denied_topic(&mut self, name: &str) {
        self.response.topics.push(
            DescribeTopicPartitionsResponseTopic::default()
                .with_error_code(ResponseError::TopicAuthorizationFailed.code())
                .with_name(Some(topic_name(name))),
        );
    }

    fn set_next_cursor(&mut self, name: &str, index: PartitionIndex) {
        let cursor =
            Cursor::default().with_topic_name(topic_name(name)).with_partition_index(index);
        self.response.next_cursor = Some(cursor);
    }
}

fn partition_row(
    partition: PartitionView<'_>,
    view: &ReadContext<'_>,
    reachable_brokers: &ReachableBrokers,
) -> DescribeTopicPartitionsResponsePartition {
    let leader = partition.leader().filter(|id| reachable_brokers.get(*id).is_some());
    DescribeTopicPartitionsResponsePartition::default()
        .with_partition_index(partition.index())
        .with_leader_id(leader.unwrap_or(NO_BROKER))
        .with_leader_epoch(partition.leader_epoch())
        .with_replica_nodes(partition.replicas().to_vec())
        .with_isr_nodes(partition.isr().to_vec())
        .with_eligible_leader_replicas(Some(partition.elr().to_vec()))
        .with_last_known_elr(Some(partition.last_known_elr().to_vec()))
        .with_offline_replicas(metadata::offline_replicas(partition, view, reachable_brokers))
}

/// INVALID_REQUEST for every requested topic, because the response has no field for a general error.
fn invalid_request_response(
    request: &DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let topics = request.topics.iter().map(|topic| {
        DescribeTopicPartitionsResponseTopic::default()
            .with_error_code(ResponseError::InvalidRequest.code())
            .with_name(Some(topic.name.clone()))
            .with_is_internal(false)
    });
    DescribeTopicPartitionsResponse::default().with_topics(topics.collect())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::describe_topic_partitions_request::{
        Cursor as Start, TopicRequest,
    };

    use super::*;
    use crate::api::testing::{ReadFixture, broker_record, partition_record, topic_record};

    fn read_fixture() -> ReadFixture {
        let mut records = vec![
            broker_record(1),
            broker_record(2),
            topic_record("a", 10),
            topic_record("b", 11),
            topic_record("c", 12),
        ];
        records.extend((0..3).map(|index| partition_record(10, index, &[1, 2])));
        records.extend((0..2).map(|index| partition_record(12, index, &[2])));
        ReadFixture::from_records(records)
    }

    /// Checks `topic!error:first..last` for each topic, then the cursor.
    #[track_caller]
    fn assert_page(names: &[&str], limit: i32, cursor: Option<(&str, i32)>, expected: &str) {
        let topic_request = |name: &&str| TopicRequest::default().with_name(topic_name(name));
        let start = |(name, index)| {
            Start::default().with_topic_name(topic_name(name)).with_partition_index(index)
        };
        let request = DescribeTopicPartitionsRequest::default()
            .with_topics(names.iter().map(topic_request).collect())
            .with_response_partition_limit(limit)
            .with_cursor(cursor.map(start));
        let response = read_fixture().respond(&request, 0);
        let mut actual = Vec::new();
        for topic in &response.topics {
            let name = topic.name.as_ref().expect("a name").as_str();
            let indexes: Vec<_> = topic
                .partitions
                .iter()
                .map(|partition| partition.partition_index.to_string())
                .collect();
            actual.push(format!("{name}!{}:{}", topic.error_code, indexes.join(",")));
        }
        if let Some(next_cursor) = response.next_cursor {
            actual.push(format!(
                "-> {} {}",
                next_cursor.topic_name.as_str(),
                next_cursor.partition_index
            ));
        }
        assert_eq!(actual.join(" "), expected);
    }

    #[test]
    fn response_includes_topic_and_partition_counts_when_requested() {
        let mut fixture = read_fixture();
        let mut request =
            DescribeTopicPartitionsRequest::default().with_response_partition_limit(1);
        assert!(fixture.respond(&request, 0).unknown_tagged_fields.is_empty());
        request.unknown_tagged_fields.insert(COUNTS_TAG, Bytes::new());
        let expected = TopicCounts { topics: 3, partitions: 5, ..TopicCounts::default() };
        assert_eq!(decode_counts(&fixture.respond(&request, 0)), Some(expected));
        fixture.settings.authorizer_is_set = true;
        fixture.caller =
            fixture.caller.with_kind(crate::rules::CallerKind::KafkaClient("CONTROLLER"));
        assert_eq!(decode_counts(&fixture.respond(&request, 0)), None);
    }

    #[test]
    fn topics_are_paginated() {
        assert_page(&[], 2000, None, "a!0:0,1,2 b!0: c!0:0,1");
        assert_page(&[], 2, None, "a!0:0,1 -> a 2");
        assert_page(&[], 2, Some(("a", 2)), "a!0:2 b!0: c!0:0 -> c 1");
        assert_page(&[], 2, Some(("c", 1)), "c!0:1");
        assert_page(&[], 3, None, "a!0:0,1,2 -> b 0");
        assert_page(&[], -5, Some(("b", 0)), "b!0: c!0:0 -> c 1");
        assert_page(&[], 9, Some(("bb", 0)), "c!0:0,1");
    }

    #[test]
    fn named_topics_are_sorted_and_cursor_is_validated() {
        assert_page(
            &["c", "nosuch", "a", "bad name"],
            9,
            None,
            "a!0:0,1,2 bad name!17: c!0:0,1 nosuch!3:",
        );
        assert_page(&["c", "nosuch", "a"], 5, None, "a!0:0,1,2 c!0:0,1 -> nosuch 0");
        assert_page(&["c", "nosuch"], 9, Some(("nosuch", 0)), "nosuch!3:");
        assert_page(&["c"], 9, Some(("a", 0)), "c!42:");
        assert_page(&["c"], 9, Some(("c", -1)), "c!42:");
    }

    /// A request that skips many topics without permission must not run on the connection's own task.
    #[test]
    fn response_cost_estimate_counts_topics_needing_authorization() {
        let mut fixture = read_fixture();
        let all_topics = DescribeTopicPartitionsRequest::default().with_response_partition_limit(4);
        let topic = TopicRequest::default().with_name(topic_name("a"));
        let named_topics = DescribeTopicPartitionsRequest::default().with_topics(vec![topic; 7]);
        let max_items = |fixture: &ReadFixture| {
            [
                all_topics.max_items_in_response(&fixture.read_context(0)),
                named_topics.max_items_in_response(&fixture.read_context(0)),
            ]
        };
        // The brokers, the topics to check, and the partitions of the page.
        let (page_items, named_items) = (2 + 4, 2 + 7 + 7 * 3);
        assert_eq!(max_items(&fixture), [page_items, named_items]);
        fixture.settings.authorizer_is_set = true;
        assert_eq!(max_items(&fixture), [page_items + 3, named_items]);
        fixture.settings.super_users.insert("User:ANONYMOUS".to_owned());
        assert_eq!(max_items(&fixture), [page_items, named_items]);
    }

    #[test]
    fn partition_has_same_fields_as_from_broker() {
        let request = DescribeTopicPartitionsRequest::default().with_response_partition_limit(1);
        let response = read_fixture().respond(&request, 0);
        let described_topic = &response.topics[0];
        assert_eq!(
            (described_topic.topic_authorized_operations, described_topic.is_internal),
            (3576, false)
        );
        let ids =
            |ids: &[i32]| ids.iter().copied().map(kafka_protocol::messages::BrokerId).collect();
        let expected = DescribeTopicPartitionsResponsePartition::default()
            .with_leader_id(1.into())
            .with_leader_epoch(7)
            .with_replica_nodes(ids(&[1, 2]))
            .with_isr_nodes(ids(&[1, 2]))
            .with_eligible_leader_replicas(Some(vec![]))
            .with_last_known_elr(Some(vec![]));
        assert_eq!(described_topic.partitions, [expected]);
    }
}

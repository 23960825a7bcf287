//! ListPartitionReassignments (46): the partitions with a reassignment in progress; any node answers
//! (`ReplicationControlManager.listPartitionReassignments`, 4.3.1).

use std::collections::BTreeMap;

use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName,
};

use super::ReadRequest;
use crate::image::{Image, PartitionView};
use crate::rules::ReadContext;

impl ReadRequest for ListPartitionReassignmentsRequest {
    /// Omits unknown topics and partitions, and partitions without a reassignment.
    fn answer(&self, view: &ReadContext<'_>) -> Self::Response {
        let image = view.image;
        let topics = match &self.topics {
            None => all_reassignments(image),
            Some(requested_topics) => requested_topics
                .iter()
                .filter_map(|requested_topic| {
                    let topic = image.topic_by_name(&requested_topic.name)?;
                    let indexes = requested_topic.partition_indexes.iter();
                    let partitions = indexes.filter_map(|index| topic.partition(*index));
                    ongoing_reassignments(topic.name(), partitions)
                })
                .collect(),
        };
        ListPartitionReassignmentsResponse::default().with_error_message(None).with_topics(topics)
    }

    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize {
        match &self.topics {
            None => super::count_items(view.image.reassigning()),
            Some(topics) => topics.iter().map(|topic| 1 + topic.partition_indexes.len()).sum(),
        }
    }
}

fn all_reassignments(image: &Image) -> Vec<OngoingTopicReassignment> {
    let mut by_topic: BTreeMap<&str, Vec<PartitionView<'_>>> = BTreeMap::new();
    for partition in image.reassigning() {
        let partitions = by_topic.entry(partition.topic_name()).or_default();
        partitions.push(partition);
    }
    by_topic
        .into_iter()
        .filter_map(|(name, partitions)| ongoing_reassignments(name, partitions))
        .collect()
}

/// The partitions of a topic with a reassignment in progress; `None` if there are none.
fn ongoing_reassignments<'a>(
    topic: &str,
    partitions: impl IntoIterator<Item = PartitionView<'a>>,
) -> Option<OngoingTopicReassignment> {
    let reassigning_partitions =
        partitions.into_iter().filter(|partition| partition.is_reassigning());
    let partitions: Vec<_> = reassigning_partitions
        .map(|partition| {
            OngoingPartitionReassignment::default()
                .with_partition_index(partition.index())
                .with_replicas(partition.replicas().to_vec())
                .with_adding_replicas(partition.adding().to_vec())
                .with_removing_replicas(partition.removing().to_vec())
        })
        .collect();
    (!partitions.is_empty()).then(|| {
        OngoingTopicReassignment::default()
            .with_name(TopicName(topic.to_owned().into()))
            .with_partitions(partitions)
    })
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;

    use super::*;
    use crate::api::testing::{
        ReadFixture, broker_directory, broker_record, partition_record, topic_record,
    };
    use crate::records::PartitionChangeRecord;
    use crate::rules::test_cluster::broker_ids;

    /// Checks the listed partitions as `topic-index replicas adding removing`.
    #[track_caller]
    fn assert_listed_reassignments(topics: Option<&[(&'static str, &[i32])]>, expected: &[&str]) {
        let mut fixture = ReadFixture::from_records((1..=3).map(broker_record).collect());
        fixture.apply_records(vec![topic_record("b", 2), topic_record("a", 1)]);
        fixture.apply_records(vec![
            partition_record(2, 0, &[1]),
            partition_record(2, 1, &[1]),
            partition_record(1, 0, &[1, 2]),
        ]);
        let reassignment =
            |topic: u128, partition_id, replicas: &[i32], adding: &[i32], removing: &[i32]| {
                PartitionChangeRecord {
                    topic_id: crate::base::ids::Uuid::from_u128(topic),
                    partition_id,
                    directories: Some(replicas.iter().map(|id| broker_directory(*id)).collect()),
                    replicas: Some(broker_ids(replicas)),
                    adding_replicas: Some(broker_ids(adding)),
                    removing_replicas: Some(broker_ids(removing)),
                    ..PartitionChangeRecord::default()
                }
                .into()
            };
        fixture.apply_records(vec![
            reassignment(2, 1, &[3, 2, 1], &[2, 3], &[1]),
            reassignment(1, 0, &[1, 2], &[], &[2]),
        ]);
        let requested_topics = topics.map(|topics| {
            let topic_filter = |(name, indexes): &(&'static str, &[i32])| {
                ListPartitionReassignmentsTopics::default()
                    .with_name(TopicName((*name).into()))
                    .with_partition_indexes(indexes.to_vec())
            };
            topics.iter().map(topic_filter).collect()
        });
        let request = ListPartitionReassignmentsRequest::default().with_topics(requested_topics);
        let response = fixture.respond(&request, 0);
        let listed_partitions: Vec<String> = response
            .topics
            .iter()
            .flat_map(|topic| {
                topic.partitions.iter().map(|partition| {
                    let numbers =
                        |list: &[_]| format!("{:?}", crate::rules::test_cluster::raw_ids(list));
                    format!(
                        "{}-{} {} {} {}",
                        topic.name.as_str(),
                        partition.partition_index,
                        numbers(&partition.replicas),
                        numbers(&partition.adding_replicas),
                        numbers(&partition.removing_replicas)
                    )
                })
            })
            .collect();
        assert_eq!(listed_partitions, expected);
        assert_eq!((response.error_code, response.error_message), (0, None));
    }

    #[test]
    fn ongoing_reassignments_are_listed() {
        let reassignment_a = "a-0 [1, 2] [] [2]";
        let reassignment_b = "b-1 [3, 2, 1] [2, 3] [1]";
        assert_listed_reassignments(None, &[reassignment_a, reassignment_b]);
        assert_listed_reassignments(
            Some(&[("b", &[0, 1, 9]), ("a", &[0]), ("no", &[0])]),
            &[reassignment_b, reassignment_a],
        );
        assert_listed_reassignments(Some(&[("b", &[0])]), &[]);
        assert_listed_reassignments(Some(&[]), &[]);
    }
}

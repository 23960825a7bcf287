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
            Some(requested) => requested
                .iter()
                .filter_map(|requested| {
                    let topic = image.topic_by_name(&requested.name)?;
                    let indexes = requested.partition_indexes.iter();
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
    let reassigning = partitions.into_iter().filter(|partition| partition.is_reassigning());
    let partitions: Vec<_> = reassigning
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
    use crate::api::testing::{ReadFixture, broker, directory, partition, topic};
    use crate::records::PartitionChangeRecord;
    use crate::rules::test_cluster::ids;

    /// Checks the listed partitions as `topic-index replicas adding removing`.
    #[track_caller]
    fn check(topics: Option<&[(&'static str, &[i32])]>, expected: &[&str]) {
        let mut fixture = ReadFixture::from_records((1..=3).map(broker).collect());
        fixture.write(vec![topic("b", 2), topic("a", 1)]);
        fixture.write(vec![partition(2, 0, &[1]), partition(2, 1, &[1]), partition(1, 0, &[1, 2])]);
        let reassignment =
            |topic: u128, partition_id, replicas: &[i32], adding: &[i32], removing: &[i32]| {
                PartitionChangeRecord {
                    topic_id: crate::ids::Uuid::from_u128(topic),
                    partition_id,
                    directories: Some(replicas.iter().map(|id| directory(*id)).collect()),
                    replicas: Some(ids(replicas)),
                    adding_replicas: Some(ids(adding)),
                    removing_replicas: Some(ids(removing)),
                    ..PartitionChangeRecord::default()
                }
                .into()
            };
        fixture.write(vec![
            reassignment(2, 1, &[3, 2, 1], &[2, 3], &[1]),
            reassignment(1, 0, &[1, 2], &[], &[2]),
        ]);
        let requested = topics.map(|topics| {
            let topic_filter = |(name, indexes): &(&'static str, &[i32])| {
                ListPartitionReassignmentsTopics::default()
                    .with_name(TopicName((*name).into()))
                    .with_partition_indexes(indexes.to_vec())
            };
            topics.iter().map(topic_filter).collect()
        });
        let request = ListPartitionReassignmentsRequest::default().with_topics(requested);
        let response = fixture.respond(&request, 0);
        let listed: Vec<String> = response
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
        assert_eq!(listed, expected);
        assert_eq!((response.error_code, response.error_message), (0, None));
    }

    #[test]
    fn ongoing_reassignments_are_listed() {
        let a = "a-0 [1, 2] [] [2]";
        let b = "b-1 [3, 2, 1] [2, 3] [1]";
        check(None, &[a, b]);
        check(Some(&[("b", &[0, 1, 9]), ("a", &[0]), ("no", &[0])]), &[b, a]);
        check(Some(&[("b", &[0])]), &[]);
        check(Some(&[]), &[]);
    }
}

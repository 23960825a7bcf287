//! The topics with which a cluster begins. The last broker begins empty.

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopicConfig,
};
use yakt_core::base::ids::BrokerId;
use yakt_core::image::PartitionView;

use super::requests;

#[derive(Clone, Copy, Debug)]
pub(super) struct TopicSpec {
    pub(super) name: &'static str,
    /// `min.insync.replicas`.
    pub(super) min_isr: usize,
    /// `unclean.leader.election.enable`.
    pub(super) is_unclean: bool,
    /// The replicas of each partition.
    partitions: &'static [&'static [i32]],
}

pub(super) const TOPICS: [TopicSpec; 3] = [
    TopicSpec::new("one", 1, &[&[0]]),
    TopicSpec::new("two", 1, &[&[0, 1], &[1, 0], &[1, 2]]),
    TopicSpec::new("three", 2, &[&[0, 1, 2], &[2, 1, 0]]),
];

/// The topics of the random schedules for elections.
pub(super) const ELECTION_TOPICS: [TopicSpec; 4] = [
    TopicSpec::new("pair", 1, &[&[0, 1], &[0, 2]]),
    TopicSpec::new("min-one", 1, &[&[0, 1, 2], &[0, 2, 1]]),
    TopicSpec::new("min-two", 2, &[&[0, 1, 2], &[1, 2, 0]]),
    TopicSpec { is_unclean: true, ..TopicSpec::new("unclean", 1, &[&[0, 1, 2], &[2, 0, 1]]) },
];

impl TopicSpec {
    const fn new(name: &'static str, min_isr: usize, partitions: &'static [&[i32]]) -> Self {
        Self { name, min_isr, is_unclean: false, partitions }
    }

    /// The topic of this partition. One that was created later has Kafka's defaults.
    pub(super) fn of(partition: PartitionView<'_>) -> Self {
        let name = partition.topic_name();
        let topic = TOPICS.iter().chain(&ELECTION_TOPICS).find(|topic| topic.name == name);
        topic.copied().unwrap_or(const { Self::new("", 1, &[]) })
    }

    pub(super) fn create_request(&self) -> CreateTopicsRequest {
        let assignment = |(index, replicas): (i32, &&[i32])| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(replicas.iter().copied().map(BrokerId).collect())
        };
        let config = |key: &'static str, value: String| {
            CreatableTopicConfig::default().with_name(key.into()).with_value(Some(value.into()))
        };
        let mut request = requests::create_topic_request(self.name, -1, -1);
        let topic = &mut request.topics[0];
        topic.assignments = (0..).zip(self.partitions).map(assignment).collect();
        topic.configs.push(config("min.insync.replicas", self.min_isr.to_string()));
        if self.is_unclean {
            topic.configs.push(config("unclean.leader.election.enable", "true".to_owned()));
        }
        request
    }
}

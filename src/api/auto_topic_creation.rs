//! Automatic topic creation: a read finds that a topic is missing
//! ([`ReadRequest::topics_to_create`](super::ReadRequest::topics_to_create)), and YAKt creates it for the
//! client, as a broker does (`DefaultAutoTopicCreationManager`, 4.3.1).
//!
//! The request is CreateTopics with a tagged field of YAKt's own. It is refused while the controllers may
//! lack topics that brokers still have: a new topic with the same name and another id would make the brokers
//! delete their data.

use std::collections::BTreeMap;
use std::str::FromStr;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use crate::refusal::Refusal;
use crate::rules::{DecisionContext, topic_names};
use crate::settings::Settings;

/// Newest version of CreateTopics; the client's mutation quota applies.
const VERSION: i16 = 7;
/// Newest version without mutation quotas: internal topics are not the client's request.
const UNLIMITED_VERSION: i16 = 5;
/// The tagged field that marks the request; Kafka numbers its own fields from 0.
const TAG: i32 = 5_012;

/// Most partitions that are created for one request, except for a single topic with more. Clients retry,
/// which creates the remaining topics.
pub(super) const CREATED_PARTITIONS_MAX: usize = 1_000;

pub(crate) const AUTO_CREATE_KEY: &str = "auto.create.topics.enable";
const NUM_PARTITIONS_KEY: &str = "num.partitions";
const REPLICATION_FACTOR_KEY: &str = "default.replication.factor";

/// What the files of the running brokers set for automatic creation. It applies to all topics but the internal ones, and
/// only for keys that the controller's own file does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BrokerCreationSettings {
    pub(crate) is_enabled: bool,
    /// `None` leaves the value to the active controller, as a broker without the key does.
    num_partitions: Option<i32>,
    replication_factor: Option<i16>,
}

impl BrokerCreationSettings {
    /// From the keys of these files; `None` if there is no file. One broker that forbids the creation suffices, because
    /// a client can still ask another broker. The first file that sets a default decides it.
    pub(crate) fn from_files<'a>(
        files: impl Iterator<Item = &'a BTreeMap<String, Option<String>>> + Clone,
    ) -> Option<Self> {
        files.clone().next()?;
        let values = |key| files.clone().filter_map(move |file| file.get::<str>(key)?.as_deref());
        Some(Self {
            is_enabled: !values(AUTO_CREATE_KEY).any(|it| it.trim().eq_ignore_ascii_case("false")),
            num_partitions: values(NUM_PARTITIONS_KEY).find_map(parse_positive),
            replication_factor: values(REPLICATION_FACTOR_KEY).find_map(parse_positive),
        })
    }

    /// These settings, without those that the controller's own file decides.
    pub(crate) fn without_keys_of(self, settings: &Settings) -> Self {
        let is_left_to_brokers = |key| !settings.given.contains_key(key);
        Self {
            is_enabled: self.is_enabled || has_own_creation_key(settings),
            num_partitions: self.num_partitions.filter(|_| is_left_to_brokers(NUM_PARTITIONS_KEY)),
            replication_factor: (self.replication_factor)
                .filter(|_| is_left_to_brokers(REPLICATION_FACTOR_KEY)),
        }
    }

    /// Removes the topics that may not be created, and gives the others the defaults of the brokers.
    pub(crate) fn apply_to(self, topics: &mut Vec<CreatableTopic>) {
        let mut remaining_count = match self.num_partitions {
            _ if !self.is_enabled => 0,
            Some(partition_count) => topics_per_request_max(partition_count),
            None => topics.len(),
        };
        topics.retain_mut(|topic| {
            if topic_names::is_internal(&topic.name) {
                return true;
            }
            topic.num_partitions = self.num_partitions.unwrap_or(topic.num_partitions);
            topic.replication_factor = self.replication_factor.unwrap_or(topic.replication_factor);
            remaining_count.checked_sub(1).inspect(|count| remaining_count = *count).is_some()
        });
    }
}

fn parse_positive<T: FromStr + Default + Ord>(text: &str) -> Option<T> {
    text.trim().parse().ok().filter(|number| *number > T::default())
}

/// Whether the controller's own file decides if topics are created.
pub(crate) fn has_own_creation_key(settings: &Settings) -> bool {
    settings.given.contains_key(AUTO_CREATE_KEY)
}

/// Whether the controller's own file leaves any setting to the brokers.
pub(crate) fn depends_on_brokers(settings: &Settings) -> bool {
    let keys = [AUTO_CREATE_KEY, NUM_PARTITIONS_KEY, REPLICATION_FACTOR_KEY];
    keys.iter().any(|key| !settings.given.contains_key(*key))
}

/// How many topics of this size one request creates.
pub(super) fn topics_per_request_max(partition_count: i32) -> usize {
    (CREATED_PARTITIONS_MAX / partition_count.max(1) as usize).max(1)
}

/// The CreateTopics request for these topics, and its version.
pub fn auto_creation_request(topics: Vec<CreatableTopic>) -> (CreateTopicsRequest, i16) {
    let all_internal = topics.iter().all(|topic| topic_names::is_internal(&topic.name));
    let version = if all_internal { UNLIMITED_VERSION } else { VERSION };
    let mut request = CreateTopicsRequest::default().with_topics(topics);
    request.unknown_tagged_fields.insert(TAG, Bytes::new());
    (request, version)
}

/// Whether a YAKt node has made this request.
pub(super) fn is_automatic(request: &CreateTopicsRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&TAG)
}

/// Refuses automatic creation until a broker has shown that it follows this log, and while a diverged broker
/// is known.
pub(super) fn check_creation_allowed(
    request: &CreateTopicsRequest,
    ctx: &DecisionContext<'_>,
) -> Result<(), Refusal> {
    if !is_automatic(request) || ctx.soft_state.is_followed(ctx.image) {
        return Ok(());
    }
    Err(Refusal::new(
        ResponseError::BrokerNotAvailable,
        "Topics are not created automatically yet: no broker follows this metadata log, or a \
         broker is ahead of it.",
    ))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TopicName;

    use super::*;
    use crate::api::WriteRequest;
    use crate::rules::LeaderSoftState;
    use crate::rules::test_cluster::TestCluster;

    /// The topics `a`, `b` and `__consumer_offsets` as they are created with these files of brokers and of the controller.
    fn created_topics(broker_files: &[&str], own_file: &str) -> String {
        let entries = |file: &str| -> Vec<(String, String)> {
            let pairs = file.split_whitespace().filter_map(|line| line.split_once('='));
            pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        };
        let file = |text: &&str| entries(text).into_iter().map(|(k, v)| (k, Some(v))).collect();
        let files: Vec<BTreeMap<_, _>> = broker_files.iter().map(file).collect();
        let given = entries(own_file).into_iter().collect();
        let settings = Settings { given, ..Settings::default() };
        let topic = |(name, count): (&'static str, i16)| {
            let topic = CreatableTopic::default().with_name(TopicName(name.into()));
            topic.with_num_partitions(count.into()).with_replication_factor(count)
        };
        let mut topics = [("a", -1), ("b", -1), ("__consumer_offsets", 2)].map(topic).to_vec();
        if let Some(brokers) = BrokerCreationSettings::from_files(files.iter()) {
            brokers.without_keys_of(&settings).apply_to(&mut topics);
        }
        let text = |it: &CreatableTopic| {
            format!("{}:{}x{}", *it.name, it.num_partitions, it.replication_factor)
        };
        topics.iter().map(text).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn files_of_brokers_decide_the_keys_that_the_controller_lacks() {
        let (forbids, allows) =
            ("auto.create.topics.enable=FALSE", "auto.create.topics.enable=true");
        let defaults = "num.partitions=6 default.replication.factor=3";
        let cases: [(&[&str], &str, &str); 10] = [
            (&[], "", "a:-1x-1 b:-1x-1 "),
            (&[""], "", "a:-1x-1 b:-1x-1 "),
            (&[forbids], "", ""),
            (&[allows, forbids], "num.partitions=2", ""),
            (&[forbids], allows, "a:-1x-1 b:-1x-1 "),
            (&["", defaults, "num.partitions=9"], allows, "a:6x3 b:6x3 "),
            (&[defaults], "num.partitions=2", "a:-1x3 b:-1x3 "),
            (&[defaults], "default.replication.factor=1", "a:6x-1 b:6x-1 "),
            (&["num.partitions=0 default.replication.factor=70000"], "", "a:-1x-1 b:-1x-1 "),
            (&["num.partitions=5000"], "", "a:5000x-1 "),
        ];
        for (broker_files, own_file, expected) in cases {
            assert_eq!(
                created_topics(broker_files, own_file),
                format!("{expected}__consumer_offsets:2x2"),
                "{broker_files:?}, {own_file}"
            );
        }
    }

    #[test]
    fn auto_creation_waits_for_non_diverged_brokers() {
        let topic = || CreatableTopic::default().with_name(TopicName("new".into()));
        let topics = || vec![topic().with_num_partitions(1).with_replication_factor(1)];
        let is_created = |fixture: &TestCluster| {
            let (request, version) = auto_creation_request(topics());
            let result = request.decide(&fixture.decision_context(version));
            result.is_ok_and(|decision| !decision.records.is_empty())
        };
        let mut fixture = TestCluster::new().with_brokers(2).clear_records();
        assert!(is_created(&fixture));
        // A new leader, perhaps with an older log, has no heartbeats or fetches yet.
        fixture.soft_state = LeaderSoftState::begin(&fixture.image, fixture.ticks);
        assert!(!is_created(&fixture));
        let explicit = CreateTopicsRequest::default().with_topics(topics());
        assert!(
            !explicit.decide(&fixture.decision_context(7)).expect("as ever").records.is_empty()
        );
        fixture.receive_heartbeat(1);
        assert!(is_created(&fixture));
        let mut other_cluster = TestCluster::new().with_brokers(3).with_topic("new", &[&[1]]);
        other_cluster.receive_heartbeat(2);
        std::mem::swap(&mut fixture.soft_state, &mut other_cluster.soft_state);
        assert!(!is_created(&fixture), "broker 2 knows a topic that is missing here");
    }
}

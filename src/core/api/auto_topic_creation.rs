//! Automatic topic creation: a read finds that a topic is missing
//! ([`ReadRequest::topics_to_create`](super::ReadRequest::topics_to_create)), and YAKt creates it for the
//! client, as a broker does (`DefaultAutoTopicCreationManager`, 4.3.1).
//!
//! The request is CreateTopics with a tagged field of YAKt's own. It is refused while the controllers may
//! lack topics that brokers still have: a new topic with the same name and another id would make the brokers
//! delete their data. It never creates an internal topic (`internal_topics.rs`).

use std::collections::BTreeMap;
use std::str::FromStr;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use super::internal_topics::InternalTopic;
use crate::base::refusal::{Refusal, invalid_request};
use crate::rules::DecisionContext;
use crate::rules::topics::topic_names;
use crate::settings::Settings;

/// Newest version of CreateTopics; the client's mutation quota applies.
const VERSION: i16 = 7;
/// The tagged field that marks the request; Kafka numbers its own fields from 0.
const TAG: i32 = 5_012;

/// Most partitions that are created for one request, except for a single topic with more. Clients retry,
/// which creates the remaining topics.
pub(super) const CREATED_PARTITIONS_MAX: usize = 1_000;

pub const AUTO_CREATE_KEY: &str = "auto.create.topics.enable";
const NUM_PARTITIONS_KEY: &str = "num.partitions";
const REPLICATION_FACTOR_KEY: &str = "default.replication.factor";

/// Whether and how a missing topic is created. `auto.create.topics.enable` in the controller's own file decides whether; without
/// that key, the running Kafka brokers do. The numbers in their files come before those of the controller, as in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CreationSettings {
    pub is_enabled: bool,
    /// `None` leaves the value to the active controller, as a broker without the key does.
    num_partitions: Option<i32>,
    replication_factor: Option<i16>,
}

/// The keys of a broker's file.
type FileEntries = BTreeMap<String, Option<String>>;

impl CreationSettings {
    /// `files` has an element for each running Kafka broker: `None` if it has not reported its file. One broker that forbids
    /// the creation suffices, because a client can still ask another broker. The first file that sets a number decides it.
    pub fn new(settings: &Settings, files: &[Option<&FileEntries>]) -> Self {
        let values =
            |key| files.iter().flatten().filter_map(move |it| it.get::<str>(key)?.as_deref());
        let is_enabled = if has_own_creation_key(settings) || files.is_empty() {
            settings.auto_create_topics_enable
        } else {
            files.iter().any(Option::is_some)
                && !values(AUTO_CREATE_KEY).any(|it| it.trim().eq_ignore_ascii_case("false"))
        };
        Self {
            is_enabled,
            num_partitions: values(NUM_PARTITIONS_KEY).find_map(parse_positive),
            replication_factor: values(REPLICATION_FACTOR_KEY).find_map(parse_positive),
        }
    }

    /// Removes the topics that may not be created, and gives the others the numbers of the brokers.
    pub fn apply_to(self, topics: &mut Vec<CreatableTopic>) {
        topics.truncate(match self.num_partitions {
            _ if !self.is_enabled => 0,
            Some(partition_count) => topics_per_request_max(partition_count),
            None => topics.len(),
        });
        for topic in topics {
            topic.num_partitions = self.num_partitions.unwrap_or(topic.num_partitions);
            topic.replication_factor = self.replication_factor.unwrap_or(topic.replication_factor);
        }
    }
}

fn parse_positive<T: FromStr + Default + Ord>(text: &str) -> Option<T> {
    text.trim().parse().ok().filter(|number| *number > T::default())
}

/// Whether the controller's own file decides if topics are created.
pub fn has_own_creation_key(settings: &Settings) -> bool {
    settings.given.contains_key(AUTO_CREATE_KEY)
}

/// What the log and `yakt doctor` say if no broker can be asked for this topic.
pub fn unreached_brokers_text(topic: InternalTopic, cause: &str) -> String {
    format!(
        "this node cannot ask a broker to create {} ({cause}). Clients that know only the controllers wait for their \
         coordinator. Correct that cause, or let one client bootstrap at a broker",
        topic.name()
    )
}

/// What the log and `yakt doctor` say if no broker has reported its settings.
pub fn unknown_settings_text(cause: &str) -> String {
    format!(
        "this node creates no missing topic for a client, because the settings of the brokers are unknown ({cause}). Correct \
         that cause, or set {AUTO_CREATE_KEY} in the files of the controllers to the value of the brokers"
    )
}

/// How many topics of this size one request creates.
pub(super) fn topics_per_request_max(partition_count: i32) -> usize {
    (CREATED_PARTITIONS_MAX / partition_count.max(1) as usize).max(1)
}

/// The CreateTopics request for these topics, and its version.
pub fn auto_creation_request(topics: Vec<CreatableTopic>) -> (CreateTopicsRequest, i16) {
    let mut request = CreateTopicsRequest::default().with_topics(topics);
    request.unknown_tagged_fields.insert(TAG, Bytes::new());
    (request, VERSION)
}

/// Whether a YAKt node has made this request.
fn is_automatic(request: &CreateTopicsRequest) -> bool {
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

/// Refuses the internal topics that nodes up to release 0.7.0 ask for during a rolling upgrade.
pub(super) fn check_not_internal(
    request: &CreateTopicsRequest,
    topic: &CreatableTopic,
) -> Result<(), Refusal> {
    if is_automatic(request) && topic_names::is_internal(&topic.name) {
        return Err(invalid_request("Only brokers create the internal topics automatically."));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TopicName;

    use super::*;
    use crate::api::WriteRequest;
    use crate::rules::LeaderSoftState;
    use crate::rules::test_cluster::TestCluster;

    /// The topics `a` and `b` as they are created with these files of brokers and of the controller. A file `?` is unknown.
    fn created_topics(broker_files: &[&str], own_file: &str) -> String {
        let entries = |file: &str| -> Vec<(String, String)> {
            let pairs = file.split_whitespace().filter_map(|line| line.split_once('='));
            pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        };
        let file = |text: &&str| {
            (*text != "?").then(|| entries(text).into_iter().map(|(k, v)| (k, Some(v))).collect())
        };
        let files: Vec<Option<FileEntries>> = broker_files.iter().map(file).collect();
        let settings = Settings {
            given: entries(own_file).into_iter().collect(),
            auto_create_topics_enable: !own_file.contains("enable=false"),
            ..Settings::default()
        };
        let mut topics = ["a", "b"].map(|name| creatable_topic(name, -1)).to_vec();
        let files: Vec<_> = files.iter().map(Option::as_ref).collect();
        CreationSettings::new(&settings, &files).apply_to(&mut topics);
        let text = |it: &CreatableTopic| {
            format!("{}:{}x{}", *it.name, it.num_partitions, it.replication_factor)
        };
        topics.iter().map(text).collect::<Vec<_>>().join(" ")
    }

    fn creatable_topic(name: &'static str, count: i16) -> CreatableTopic {
        let topic = CreatableTopic::default().with_name(TopicName(name.into()));
        topic.with_num_partitions(count.into()).with_replication_factor(count)
    }

    #[test]
    fn files_of_brokers_decide_the_creation() {
        let (forbids, allows) =
            ("auto.create.topics.enable=FALSE", "auto.create.topics.enable=true");
        let defaults = "num.partitions=6 default.replication.factor=3";
        let cases: [(&[&str], &str, &str); 13] = [
            (&[], "", "a:-1x-1 b:-1x-1"),
            (&[""], "", "a:-1x-1 b:-1x-1"),
            (&[forbids], "", ""),
            (&[allows, forbids], "num.partitions=2", ""),
            (&[forbids], allows, "a:-1x-1 b:-1x-1"),
            (&[allows], "auto.create.topics.enable=false", ""),
            (&["", defaults, "num.partitions=9"], allows, "a:6x3 b:6x3"),
            (&[defaults], "num.partitions=1 default.replication.factor=1", "a:6x3 b:6x3"),
            (&["num.partitions=0 default.replication.factor=70000"], "", "a:-1x-1 b:-1x-1"),
            (&["num.partitions=5000"], "", "a:5000x-1"),
            (&["?", "?"], "num.partitions=2", ""),
            (&["?", "?"], allows, "a:-1x-1 b:-1x-1"),
            (&["?", defaults], "", "a:6x3 b:6x3"),
        ];
        for (broker_files, own_file, expected) in cases {
            assert_eq!(
                created_topics(broker_files, own_file),
                expected,
                "{broker_files:?}, {own_file}"
            );
        }
    }

    #[test]
    fn only_an_explicit_request_creates_an_internal_topic() {
        let names = ["__consumer_offsets", "__transaction_state", "__share_group_state", "orders"];
        let topics = || names.map(|name| creatable_topic(name, 1)).to_vec();
        let error_codes = |request: &CreateTopicsRequest| -> Vec<_> {
            let response = TestCluster::new().with_brokers(1).send_request(request, 5);
            response.topics.iter().map(|topic| topic.error_code).collect()
        };
        assert_eq!(error_codes(&auto_creation_request(topics()).0), [42, 42, 42, 0]);
        assert_eq!(error_codes(&CreateTopicsRequest::default().with_topics(topics())), [0; 4]);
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

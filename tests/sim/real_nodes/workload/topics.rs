//! Clients that create, change and delete topics.
//!
//! | check | what holds |
//! |---|---|
//! | `topics` | The leader has each acknowledged creation, change and deletion, until the client asks for the opposite. |
//! | `repeated write` | A request that was sent once does not fail because of its own effect. |

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use kafka_protocol::error::ResponseError::{
    InvalidPartitions, TopicAlreadyExists, UnknownTopicOrPartition,
};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;
use kafka_protocol::messages::{CreatePartitionsRequest, TopicName};
use tokio::time::{Instant, sleep, sleep_until};

use super::sleep_up_to;
use crate::broker_data_sim::requests::{
    TOPIC, create_topic_request, delete_topic_request, set_config_request, str_bytes,
};
use crate::real_nodes_sim::clients::NAME_PREFIX;
use crate::real_nodes_sim::cluster::Cluster;
use yakt_core::base::ids::ConfigResource;
use yakt_core::image::Image;

/// These topics stay for the whole run. Each has a name, a replication factor and `min.insync.replicas`.
const LASTING_TOPICS: [(&str, usize, usize); 3] = [("one", 1, 1), ("two", 2, 1), ("three", 3, 2)];
const CLIENT_COUNT: usize = 3;
/// The longest time between two requests of a client.
const PAUSE_MAX: Duration = Duration::from_secs(6);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CHANGED_CONFIG: (&str, &str) = ("retention.ms", "86400000");
/// A broker with so many replicas is fenced and unfenced in several batches.
const LARGE_TOPIC_PARTITIONS: i32 = 1_100;

/// What follows from an acknowledged request.
#[derive(Clone, Copy, Debug)]
enum TopicFact {
    HasPartitions(usize),
    HasConfig,
    IsDeleted,
}

struct TopicClients<'a> {
    cluster: &'a Cluster,
    facts: RefCell<BTreeMap<String, Vec<TopicFact>>>,
}

pub(super) async fn run(cluster: &Cluster) {
    let clients = TopicClients { cluster, facts: RefCell::default() };
    let creations = LASTING_TOPICS.map(|topic| clients.create_lasting_topic(topic));
    let changes = (0..CLIENT_COUNT).map(|_| clients.keep_changing_topics());
    tokio::join!(join_all(creations), join_all(changes), clients.keep_checking());
}

impl TopicClients<'_> {
    async fn create_lasting_topic(&self, (name, replicas, min_isr): (&str, usize, usize)) {
        let count = self.cluster.brokers().len();
        let exists = |code| code == 0 || code == TopicAlreadyExists.code();
        while !self
            .cluster
            .create_topic(name, count as i32, replicas, min_isr)
            .await
            .is_some_and(exists)
        {
            sleep_up_to(PAUSE_MAX).await;
        }
        self.note(name, TopicFact::HasPartitions(count));
    }

    /// A request without success can take effect at any later time, so its name is not used again.
    async fn keep_changing_topics(&self) {
        loop {
            let name = format!("{NAME_PREFIX}topic-{}", self.cluster.clients.next_number());
            while self.create_and_change(&name).await && self.delete(&name).await {}
            sleep_up_to(PAUSE_MAX).await;
            self.facts.borrow_mut().remove(&name);
            self.cluster.remove_topic(&name).await;
        }
    }

    /// Returns whether all requests have succeeded.
    async fn create_and_change(&self, name: &str) -> bool {
        sleep_up_to(PAUSE_MAX).await;
        self.facts.borrow_mut().remove(name);
        let code = self.cluster.create_topic(name, 1, 2, 1).await;
        if !self.note_response(name, code, TopicFact::HasPartitions(1)) {
            return false;
        }
        sleep_up_to(PAUSE_MAX).await;
        let request = set_config_request(TOPIC, name, CHANGED_CONFIG.0, CHANGED_CONFIG.1);
        let response = self.cluster.send_to_any_node(1, request).await;
        if !self.note_response(
            name,
            response.map(|it| it.responses[0].error_code),
            TopicFact::HasConfig,
        ) {
            return false;
        }
        sleep_up_to(PAUSE_MAX).await;
        let topic = CreatePartitionsTopic::default()
            .with_name(TopicName(str_bytes(name)))
            .with_count(2)
            .with_assignments(None);
        let request =
            CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
        let response = self.cluster.send_to_any_node(3, request).await;
        self.note_response(
            name,
            response.map(|it| it.results[0].error_code),
            TopicFact::HasPartitions(2),
        )
    }

    async fn delete(&self, name: &str) -> bool {
        sleep_up_to(PAUSE_MAX).await;
        self.facts.borrow_mut().remove(name);
        self.note_response(name, self.cluster.delete_topic(name).await, TopicFact::IsDeleted)
    }

    /// Returns whether the request has succeeded.
    fn note_response(&self, name: &str, code: Option<i16>, fact: TopicFact) -> bool {
        let impossible_errors = [TopicAlreadyExists, InvalidPartitions, UnknownTopicOrPartition];
        if code == Some(0) {
            self.note(name, fact);
        } else if let Some(error) = impossible_errors.iter().find(|it| Some(it.code()) == code) {
            let text = format!("the only request for {fact:?} of {name} fails with {error}");
            self.cluster.observed().fail_in_one_log("repeated write", &text);
        }
        code == Some(0)
    }

    fn note(&self, name: &str, fact: TopicFact) {
        self.facts.borrow_mut().entry(name.to_owned()).or_default().push(fact);
    }

    async fn keep_checking(&self) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let Some(image) = self.cluster.leader_image() else { continue };
            for (name, facts) in self.facts.borrow().iter() {
                if let Some(fact) = facts.iter().find(|fact| !fact.holds(name, &image)) {
                    let text = format!("{fact:?} of {name} was acknowledged, and does not hold");
                    self.cluster.observed().fail_in_one_log("topics", &text);
                }
            }
        }
    }
}

impl TopicFact {
    fn holds(self, name: &str, image: &Image) -> bool {
        let (topic, (key, value)) = (image.topic_by_name(name), CHANGED_CONFIG);
        match self {
            Self::HasPartitions(count) => topic.is_some_and(|it| it.partition_count() >= count),
            Self::HasConfig => image.config_value(&ConfigResource::topic(name), key) == Some(value),
            Self::IsDeleted => topic.is_none(),
        }
    }
}

impl Cluster {
    /// Tries once to create a large topic on all brokers, and deletes it at this time.
    pub(crate) async fn keep_large_topic(&self, ends_at: Instant) {
        let name = format!("{NAME_PREFIX}large-{}", self.clients.next_number());
        self.create_topic(&name, LARGE_TOPIC_PARTITIONS, self.brokers().len(), 2).await;
        sleep_until(ends_at).await;
        self.remove_topic(&name).await;
    }

    /// A small cluster gets fewer replicas. The result is the error code.
    async fn create_topic(
        &self,
        name: &str,
        partitions: i32,
        replicas: usize,
        min_isr: usize,
    ) -> Option<i16> {
        let replicas = replicas.min(self.brokers().len());
        let config = CreatableTopicConfig::default()
            .with_name("min.insync.replicas".into())
            .with_value(Some(min_isr.min(replicas).to_string().into()));
        let mut request = create_topic_request(name, partitions, replicas as i16);
        request.topics[0].configs.push(config);
        Some(self.send_to_any_node(7, request).await?.topics[0].error_code)
    }

    async fn delete_topic(&self, name: &str) -> Option<i16> {
        Some(self.send_to_any_node(6, delete_topic_request(name)).await?.responses[0].error_code)
    }

    /// Repeats the deletion until the topic does not exist.
    async fn remove_topic(&self, name: &str) {
        let is_gone = |code| code == 0 || code == UnknownTopicOrPartition.code();
        while !self.delete_topic(name).await.is_some_and(is_gone) {
            sleep_up_to(PAUSE_MAX).await;
        }
    }
}

//! Runs clients that write continuously, and records which writes were acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, BrokerId, DeleteTopicsRequest, MetadataRequest, TopicName,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use testkit::broker::BrokerIdentity;
use testkit::client::Client;
use testkit::http;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use uuid::Uuid;

use crate::node::QuorumConfig;

/// Clients that write at the same time.
const CLIENTS: usize = 6;
/// An answer that takes longer counts as none.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Before asking another node.
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// Topics that are asked for at once.
const NAMES_MAX: usize = 500;
/// The default timeout of a Kafka request, in milliseconds.
const TIMEOUT_MS: i32 = 2_000;

/// Kafka's code for a topic that is not there.
const UNKNOWN_TOPIC: i16 = 3;

/// Whether a topic must be there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TopicState {
    Created,
    Deleted,
    /// It was asked for, and no answer came.
    Unknown,
}

/// What was acknowledged since the disks were empty.
#[derive(Debug, Default)]
pub(crate) struct AcknowledgedWrites {
    topics: BTreeMap<String, TopicState>,
    /// Topics that were written since [`Self::take_recent_topics`] was asked last.
    recent_topics: Vec<String>,
    /// First ids of blocks of producer ids.
    producer_id_blocks: BTreeSet<i64>,
    /// Epochs of registrations, which are offsets.
    broker_epochs: BTreeSet<i64>,
    /// Invariant violations that were observed.
    pub(crate) findings: Vec<String>,
    pub(crate) acknowledged_count: u64,
}

impl AcknowledgedWrites {
    fn mark_pending(&mut self, name: &str) {
        self.topics.insert(name.to_owned(), TopicState::Unknown);
        self.recent_topics.push(name.to_owned());
    }

    fn acknowledge_topic(&mut self, name: &str, state: TopicState) {
        self.topics.insert(name.to_owned(), state);
        self.acknowledged_count += 1;
    }

    fn acknowledge_block(&mut self, first_producer_id: i64) {
        self.acknowledged_count += 1;
        if !self.producer_id_blocks.insert(first_producer_id) {
            let finding = format!("the producer ids from {first_producer_id} on were given twice");
            self.findings.push(finding);
        }
    }

    fn acknowledge_epoch(&mut self, epoch: i64) {
        self.acknowledged_count += 1;
        if !self.broker_epochs.insert(epoch) {
            let finding = format!("offset {epoch} was given to two registrations");
            self.findings.push(finding);
        }
    }

    /// The topics that were written since this was asked last.
    pub(crate) fn take_recent_topics(&mut self) -> Vec<String> {
        let mut recent_topics = std::mem::take(&mut self.recent_topics);
        recent_topics.sort_unstable();
        recent_topics.dedup();
        recent_topics
    }

    /// All topics.
    pub(crate) fn all_topics(&self) -> Vec<String> {
        self.topics.keys().cloned().collect()
    }
}

/// The clients of one cluster. Dropping them ends them.
pub(crate) struct Clients {
    pub(crate) writes: Arc<Mutex<AcknowledgedWrites>>,
    is_paused: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<()>>,
}

impl Clients {
    pub(crate) fn start(quorum: &Arc<QuorumConfig>, seed: u64) -> Self {
        let writes = Arc::<Mutex<AcknowledgedWrites>>::default();
        let is_paused = Arc::new(AtomicBool::new(false));
        let start = |id| {
            let worker = Worker {
                id,
                quorum: Arc::clone(quorum),
                writes: Arc::clone(&writes),
                is_paused: Arc::clone(&is_paused),
                random: SmallRng::seed_from_u64(seed ^ (id as u64) << 32),
                topic_name_count: 0,
                broker_epoch: None,
                created_topics: Vec::new(),
            };
            tokio::spawn(worker.run())
        };
        let tasks = (1..=CLIENTS).map(start).collect();
        Self { writes, is_paused, tasks }
    }

    /// Lets the clients rest, or go on.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.is_paused.store(is_paused, Ordering::Release);
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

struct Worker {
    id: usize,
    quorum: Arc<QuorumConfig>,
    writes: Arc<Mutex<AcknowledgedWrites>>,
    is_paused: Arc<AtomicBool>,
    random: SmallRng,
    topic_name_count: u64,
    /// Epoch of this client's registration.
    broker_epoch: Option<i64>,
    /// Topics of its own that are there.
    created_topics: Vec<String>,
}

impl Worker {
    async fn run(mut self) {
        loop {
            let index = self.random.random_range(0..self.quorum.kafka_addresses.len());
            // Whatever goes wrong: what was asked has no answer, and another node is asked next.
            drop(self.write_to_node(index).await);
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn write_to_node(&mut self, index: usize) -> Result<()> {
        let address = self.quorum.kafka_addresses[index].clone();
        let mut client = timeout(REQUEST_TIMEOUT, Client::connect(&address)).await??;
        loop {
            while self.is_paused.load(Ordering::Acquire) {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            match self.random.random_range(0..20) {
                0..11 => self.create_topic(index).await?,
                11..14 => self.delete_topic(&mut client).await?,
                14..17 => self.allocate_producer_ids(&mut client).await?,
                17..19 => self.register_broker(&mut client).await?,
                _ => {
                    // Refused where one is being taken, or by a node that follows.
                    http_post(&self.quorum.http_addresses[index], "/v1/snapshots", "").await?;
                }
            }
        }
    }

    async fn create_topic(&mut self, index: usize) -> Result<()> {
        self.topic_name_count += 1;
        let name = format!("topic-{}-{}", self.id, self.topic_name_count);
        lock_mutex(&self.writes).mark_pending(&name);
        let body = format!(r#"{{"name": "TopicRecord", "fields": {{"name": "{name}"}}}}"#);
        let status = http_post(&self.quorum.http_addresses[index], "/create_topic", &body).await?;
        ensure!(status == 200, "status {status}");
        lock_mutex(&self.writes).acknowledge_topic(&name, TopicState::Created);
        self.created_topics.push(name);
        Ok(())
    }

    async fn delete_topic(&mut self, client: &mut Client) -> Result<()> {
        if self.created_topics.is_empty() {
            return Ok(());
        }
        let name =
            self.created_topics.swap_remove(self.random.random_range(0..self.created_topics.len()));
        lock_mutex(&self.writes).mark_pending(&name);
        let topic = TopicName(name.clone().into());
        let topics = vec![DeleteTopicState::default().with_name(Some(topic))];
        let request =
            DeleteTopicsRequest::default().with_topics(topics).with_timeout_ms(TIMEOUT_MS);
        let response = timeout(REQUEST_TIMEOUT, client.call_api(&request)).await??;
        let code = response.responses.first().context("no topic")?.error_code;
        if code == UNKNOWN_TOPIC {
            // No other client deletes it, and this request changed nothing, so it must exist.
            lock_mutex(&self.writes).acknowledge_topic(&name, TopicState::Created);
        }
        ensure!(code == 0, "error {code}");
        lock_mutex(&self.writes).acknowledge_topic(&name, TopicState::Deleted);
        Ok(())
    }

    async fn register_broker(&mut self, client: &mut Client) -> Result<()> {
        let identity = BrokerIdentity {
            id: 100 + self.id as i32,
            host: "127.0.0.1",
            port: 30_000 + self.id as u16,
            incarnation_id: Uuid::from_u128(self.random.random()),
            directory: Uuid::from_u128(self.random.random()),
        };
        let features = client.versions().supported_features();
        let request = identity.registration_request(&self.quorum.cluster_id, features);
        self.broker_epoch = None;
        let response = timeout(REQUEST_TIMEOUT, client.call_api(&request)).await??;
        ensure!(response.error_code == 0, "error {}", response.error_code);
        self.broker_epoch = Some(response.broker_epoch);
        lock_mutex(&self.writes).acknowledge_epoch(response.broker_epoch);
        Ok(())
    }

    async fn allocate_producer_ids(&self, client: &mut Client) -> Result<()> {
        let Some(epoch) = self.broker_epoch else {
            return Ok(());
        };
        let request = AllocateProducerIdsRequest::default()
            .with_broker_id(BrokerId(100 + self.id as i32))
            .with_broker_epoch(epoch);
        let response = timeout(REQUEST_TIMEOUT, client.call_api(&request)).await??;
        ensure!(response.error_code == 0, "error {}", response.error_code);
        lock_mutex(&self.writes).acknowledge_block(response.producer_id_start.0);
        Ok(())
    }
}

/// Sends a POST request; returns the status of the response.
async fn http_post(address: &str, path: &str, body: &str) -> Result<u16> {
    let request =
        http::send_request(address, "POST", path, &[("Content-Type", "application/json")], body);
    Ok(timeout(REQUEST_TIMEOUT, request).await??.status)
}

/// Compares the topics on this node with the acknowledged writes.
pub(crate) async fn compare_topics(
    address: &str,
    names: &[String],
    writes: &Mutex<AcknowledgedWrites>,
) -> Result<()> {
    let mut client = Client::connect(address).await?;
    for names in names.chunks(NAMES_MAX) {
        let topic = |name: &String| {
            let name = TopicName(name.clone().into());
            MetadataRequestTopic::default().with_name(Some(name))
        };
        let request = MetadataRequest::default()
            .with_topics(Some(names.iter().map(topic).collect()))
            .with_allow_auto_topic_creation(false);
        // What is still under way may be answered at any moment: only what was known before and is
        // known after counts.
        let topic_state = |name: &String| lock_mutex(writes).topics.get(name).copied();
        let states_before: BTreeMap<_, _> =
            names.iter().map(|name| (name.clone(), topic_state(name))).collect();
        let response = client.call_api(&request).await?;
        if response.topics.len() < names.len() {
            bail!("{} topics of {}", response.topics.len(), names.len());
        }
        let mut writes = lock_mutex(writes);
        for topic in response.topics {
            let name = topic.name.context("a topic without name")?.to_string();
            let exists = topic.error_code != UNKNOWN_TOPIC;
            let current_state = writes.topics.get(&name).copied();
            let unchanged_state =
                current_state.filter(|_| states_before.get(&name) == Some(&current_state));
            let finding = match unchanged_state {
                Some(TopicState::Created) if !exists => "was created and is lost",
                Some(TopicState::Deleted) if exists => "was deleted and is back",
                _ => continue,
            };
            writes.findings.push(format!("topic {name} {finding}"));
        }
    }
    Ok(())
}

pub(crate) fn lock_mutex<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

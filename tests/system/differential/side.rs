//! One of the two subjects: its connection, and the image built from its metadata log.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{BrokerId, FetchRequest, TopicName};
use testkit::client::{Client, check_error_code};
use testkit::cluster::{Cluster, Environment, Subject, quorum_state};
use yakt_core::base::ids::{METADATA_TOPIC, METADATA_TOPIC_ID};
use yakt_core::image::Image;
use yakt_core::records::Record;
use yakt_core::records::batch::{Batch, CutTail};

use super::encoded_request::{EncodedRequest, Reply};

/// Most bytes of the log in one answer.
const FETCH_BYTES_MAX: i32 = 16 * 1024 * 1024;
/// NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH: there was an election.
const LEADER_CHANGE_ERRORS: [i16; 3] = [6, 74, 75];
/// Attempts to find out the leader's epoch, and the time between two of them.
const FETCH_ATTEMPTS_MAX: usize = 200;
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// How far from the leader's epoch the draws go.
const EPOCH_DELTAS: &[i32] = &[-1, 0, 1, 1_000];

/// A controller and everything that is known of it.
pub(crate) struct Side<'a> {
    pub(crate) cluster: Cluster<'a>,
    name: &'static str,
    /// What its log adds up to.
    pub(crate) image: Image,
    client: Client,
    observer: Client,
    leader_epoch: i32,
}

/// What a request led to.
pub(crate) struct Outcome {
    pub(crate) reply: Reply,
    pub(crate) records: Vec<Record>,
}

impl<'a> Side<'a> {
    /// Formats and starts it.
    pub(crate) async fn start(
        env: &'a Environment,
        subject: Subject,
        format: &str,
        extra_properties: &str,
    ) -> Result<Self> {
        let cluster = Cluster::start_standalone(env, subject, format, extra_properties).await?;
        let address = &cluster.nodes[0].address;
        Ok(Self {
            client: Client::connect(address).await?,
            observer: Client::connect(address).await?,
            leader_epoch: 0,
            image: Image::default(),
            name: subject.name(),
            cluster,
        })
    }

    fn address(&self) -> &str {
        &self.cluster.nodes[0].address
    }

    /// Where its metadata log is.
    pub(crate) fn metadata_log_dir(&self) -> PathBuf {
        self.cluster.nodes[0].metadata_log_dir()
    }

    /// Texts that only this subject has, and what they are.
    pub(crate) fn cluster_specific_values(&self) -> Vec<(String, String)> {
        let port = self.address().rsplit(':').next().unwrap_or_default();
        let directory = format!("{}-0", self.cluster.id);
        vec![(port.to_owned(), "its port".to_owned()), (directory, "its directory".to_owned())]
    }

    /// The epochs that requests name, and those of the other subject that they stand for: YAKt's begin with the
    /// time, so that no other number is taken for one.
    pub(crate) fn epoch_mapping(
        &self,
        other_side: &Self,
    ) -> impl Iterator<Item = (String, String)> {
        let (epoch, other_epoch) = (self.leader_epoch, other_side.leader_epoch);
        EPOCH_DELTAS
            .iter()
            .map(move |delta| ((epoch + delta).to_string(), (other_epoch + delta).to_string()))
    }

    /// The oldest and newest version of an API that it serves.
    pub(crate) fn version_range(&self, api_key: i16) -> Option<(i16, i16)> {
        self.client.versions().version_range(api_key)
    }

    /// Asks, and reads what that wrote into the log.
    pub(crate) async fn send_request(
        &mut self,
        encoded_request: &EncodedRequest,
    ) -> Result<Outcome> {
        let reply = encoded_request.send(&mut self.client).await?;
        let records = self.reconnect_and_read_log(&reply).await;
        let records = records
            .with_context(|| format!("{} after {}", self.name, encoded_request.field_tree))?;
        Ok(Outcome { reply, records })
    }

    async fn reconnect_and_read_log(&mut self, reply: &Reply) -> Result<Vec<Record>> {
        if !matches!(reply, Reply::Response(_)) {
            self.client = Client::connect(self.address()).await?;
        }
        self.read_log().await
    }

    /// What is new in the log. Everything that was answered for is committed, and so is everything
    /// that a quorum of one has written.
    pub(crate) async fn read_log(&mut self) -> Result<Vec<Record>> {
        let mut records = Vec::new();
        loop {
            let batches = self.fetch_batches().await?;
            if batches.is_empty() {
                return Ok(records);
            }
            for batch in batches {
                batch.verify()?;
                self.image
                    .apply_batch(&batch, &[])
                    .with_context(|| format!("at offset {}", batch.base_offset()))?;
                records.extend(batch.decode()?);
            }
        }
    }

    async fn fetch_batches(&mut self) -> Result<Vec<Batch>> {
        for _ in 0..FETCH_ATTEMPTS_MAX {
            let partition = self.fetch_next_records().await?;
            if LEADER_CHANGE_ERRORS.contains(&partition.error_code) {
                tokio::time::sleep(RETRY_DELAY).await;
                let state = quorum_state(self.address()).await;
                self.leader_epoch = state.map_or(self.leader_epoch, |state| state.leader_epoch);
                continue;
            }
            check_error_code(partition.error_code)?;
            let start = partition.snapshot_id.end_offset;
            ensure!(start < 0, "the log begins at {start}");
            let records = partition.records.unwrap_or_default();
            return Ok(Batch::split(records, CutTail::Ignore)?);
        }
        bail!("nobody leads for long")
    }

    async fn fetch_next_records(&mut self) -> Result<PartitionData> {
        let partition = FetchPartition::default()
            .with_current_leader_epoch(self.leader_epoch)
            .with_fetch_offset(self.image.end_offset())
            .with_last_fetched_epoch(self.image.last_epoch())
            .with_partition_max_bytes(FETCH_BYTES_MAX);
        let topic = FetchTopic::default()
            .with_topic(TopicName(METADATA_TOPIC.into()))
            .with_topic_id(METADATA_TOPIC_ID)
            .with_partitions(vec![partition]);
        let replica_state =
            ReplicaState::default().with_replica_id(BrokerId(-1)).with_replica_epoch(-1);
        let request = FetchRequest::default()
            .with_replica_state(replica_state)
            .with_max_bytes(FETCH_BYTES_MAX)
            .with_topics(vec![topic]);
        let response = self.observer.call_api(&request).await?;
        check_error_code(response.error_code)?;
        let topic = response.responses.into_iter().next();
        let partition = topic.and_then(|topic| topic.partitions.into_iter().next());
        partition.context("an empty response to Fetch")
    }
}

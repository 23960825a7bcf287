//! Measures a broker crash: two Kafka brokers host a partition, Kafka's producer writes to it, and its leader is
//! killed.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use testkit::client::{Client, check_error_code};
use testkit::cluster::{self, Cluster, Environment, Subject};

use super::stock_broker::{start_broker, wait_for_brokers};
use crate::background_command::BackgroundCommand;
use crate::results::Results;

const TOPIC: &str = "orders";
const LEADER: BrokerId = BrokerId(1);
const FOLLOWER: BrokerId = BrokerId(2);
/// The producer runs for so long before the crash, and after the partition has a new leader. It is longer than the
/// interval of heartbeats, and than the longest backoff of the producer.
const STEADY_DURATION: Duration = Duration::from_secs(4);
/// Between two questions to a broker.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Kafka's tool turns retries off. These are the defaults of the producer again.
const PRODUCER: &str = "retries=2147483647\nenable.idempotence=true\n";
const ACKNOWLEDGED: &str = "producer_send_success";

/// Brokers, producer and controller have their default timeouts.
pub(super) async fn measure_broker_crash(
    subject: Subject,
    env: &Environment,
    results: &mut Results,
) -> Result<()> {
    if !env.has_apache() {
        results.add_remark(
            "No broker was killed, because Apache Kafka's jars are missing.".to_owned(),
        );
        return Ok(());
    }
    // The brokers know only a bootstrap server, which is not enough for Apache's static voters.
    let mut cluster = Cluster::start_standalone(env, subject, "", "").await?;
    let work_dir = tempfile::tempdir_in(env.work_dir())?;
    let work_dir = work_dir.path();
    cluster::configure_logging(work_dir)?;
    let (leader, _) = start_broker(env, &cluster, work_dir, LEADER, "")?;
    let (_follower, address) = start_broker(env, &cluster, work_dir, FOLLOWER, "")?;
    let mut follower = wait_for_brokers(&address, 2).await;
    let response = cluster.connect().await?.call_api(&create_topic_request()).await?;
    response.topics.iter().try_for_each(|topic| check_error_code(topic.error_code))?;

    let mut producer = start_producer(env, work_dir, &address)?;
    producer.wait_for_output(ACKNOWLEDGED).await?;
    tokio::time::sleep(STEADY_DURATION).await;
    let acks_before_crash = acknowledgement_times(&producer.output()?).len();
    let killed_at = Instant::now();
    drop(leader);
    while leader_of_topic(&mut follower).await? != Some(FOLLOWER) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    results.record(subject, "crash.leader", killed_at.elapsed().as_secs_f64());
    let acks_before_election = acknowledgement_times(&producer.output()?).len();
    tokio::time::sleep(STEADY_DURATION).await;
    let times = acknowledgement_times(&producer.output()?);
    ensure!(times.len() > acks_before_election, "the producer does not write to the new leader");
    let gaps =
        times[acks_before_crash.saturating_sub(1)..].windows(2).map(|pair| pair[1] - pair[0]);
    results.record(subject, "crash.producer", gaps.max().context("no record")? as f64 / 1e3);
    Ok(())
}

fn create_topic_request() -> CreateTopicsRequest {
    let replicas = CreatableReplicaAssignment::default().with_broker_ids(vec![LEADER, FOLLOWER]);
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![replicas]);
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000)
}

fn all_topics_request() -> MetadataRequest {
    MetadataRequest::default().with_topics(None)
}

async fn leader_of_topic(broker: &mut Client) -> Result<Option<BrokerId>> {
    let metadata = broker.call_api(&all_topics_request()).await?;
    let partition = metadata.topics.first().and_then(|topic| topic.partitions.first());
    Ok(partition.map(|partition| partition.leader_id))
}

/// `kafka-verifiable-producer` with `acks=all` and 100 records a second.
fn start_producer(env: &Environment, work_dir: &Path, address: &str) -> Result<BackgroundCommand> {
    let properties = work_dir.join("producer.properties");
    std::fs::write(&properties, PRODUCER)?;
    let mut java =
        env.java_command(work_dir, "org.apache.kafka.tools.VerifiableProducer", &["-Xmx256m"]);
    java.args(["--bootstrap-server", address, "--topic", TOPIC, "--acks", "-1"]);
    java.args(["--throughput", "100", "--command-config"]).arg(properties);
    BackgroundCommand::start(&mut java, &work_dir.join("producer.log"))
}

/// When the producer got each acknowledgement, in milliseconds.
fn acknowledgement_times(output: &str) -> Vec<i64> {
    let events = output.lines().filter_map(|line| line.parse::<serde_json::Value>().ok());
    let acknowledgements = events.filter(|event| event["name"] == ACKNOWLEDGED);
    acknowledgements.filter_map(|event| event["timestamp"].as_i64()).collect()
}

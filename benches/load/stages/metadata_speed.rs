//! Measures Metadata requests at YAKt, and at a warm stock broker behind Apache's controller, which does not serve them.
//!
//! Simulated brokers have the replicas, so the stock broker only responds from its image. The metadata changes all the
//! time, so neither side can repeat an earlier response.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{BrokerId, MetadataRequest, TopicName};
use testkit::client::Client;
use testkit::cluster::{self, Cluster, Environment, Subject};
use tokio::time::sleep;

use super::scale::{LONG_SESSION_TIMEOUT, add_partitions};
use super::stock_broker::{start_broker, wait_for_brokers};
use super::topics::{CREATE_ONE_TOPIC, Delete, topic_name};
use crate::closed_loop::Job;
use crate::fake_brokers::FakeBrokers;
use crate::kafka_reader::{KafkaReader, PARTITION_BYTES_MIN, encode_frame};
use crate::plan::Workload;
use crate::process;
use crate::results::Results;
use crate::warm_up::warm_up;

/// A topic is created or deleted after each such pause.
const CHANGE_INTERVAL: Duration = Duration::from_millis(50);
/// The number of that topic. No other topic has it.
const CHANGED_TOPIC: u64 = 1_000_000;
/// The time for the broker to learn of all partitions.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// One kind of request.
struct Row {
    key: &'static str,
    /// The partitions of the cluster.
    cluster_size: usize,
    /// Whether it requests one topic of 100 partitions, or all topics.
    is_for_one_topic: bool,
    connection_count: usize,
}

const ROWS: [Row; 3] = [
    Row { key: "one", cluster_size: 10_000, is_for_one_topic: true, connection_count: 64 },
    Row { key: "10k", cluster_size: 10_000, is_for_one_topic: false, connection_count: 8 },
    Row { key: "100k", cluster_size: 100_000, is_for_one_topic: false, connection_count: 8 },
];

/// The process that gets the requests, and its controller.
struct Server {
    address: String,
    pid: u32,
    controller: Client,
}

pub(super) async fn measure_metadata_speed(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let mut cluster = Cluster::start_standalone(env, subject, "", LONG_SESSION_TIMEOUT).await?;
    let _holders = FakeBrokers::register(&mut cluster, 1..=3).await?;
    let controller = cluster.connect().await?;
    let node = &cluster.nodes[0];
    let mut server = Server { address: node.address.clone(), pid: node.pid(), controller };
    let work_dir = tempfile::tempdir_in(env.work_dir())?;
    let _broker = if subject == Subject::Yakt {
        None
    } else {
        cluster::configure_logging(work_dir.path())?;
        // New replicas are not placed on a broker whose directories are all cordoned.
        let (broker, address) =
            start_broker(env, &cluster, work_dir.path(), BrokerId(4), "cordoned.log.dirs=*\n")?;
        wait_for_brokers(&address, 4).await;
        (server.address, server.pid) = (address, broker.pid());
        let remark = "In the rows of Metadata with a comparison, Apache is a stock broker.";
        results.add_remark_about(subject, remark.to_owned());
        Some(broker)
    };

    let mut cluster_size = 0;
    for row in &ROWS {
        add_partitions(&mut cluster, cluster_size..row.cluster_size).await?;
        cluster_size = row.cluster_size;
        server.wait_for_partitions(cluster_size).await?;
        let round = async || Ok([server.measure(row, workload.warm_up_duration).await?.1]);
        warm_up(subject, workload, ROWS.len() as u32, round).await?;
        for _ in 0..workload.run_count {
            let (rate, cpu_us) = server.measure(row, workload.load_duration).await?;
            results.record(subject, &format!("metadata.{}.rate", row.key), rate);
            results.record(subject, &format!("metadata.{}.cpu", row.key), cpu_us);
        }
    }
    Ok(())
}

/// The request for the first topic of 100 partitions.
pub(super) fn one_topic_request() -> MetadataRequest {
    let name = TopicName(topic_name(0, 0).into());
    let topic = MetadataRequestTopic::default().with_name(Some(name));
    MetadataRequest::default().with_topics(Some(vec![topic]))
}

impl Server {
    async fn wait_for_partitions(&self, count: usize) -> Result<()> {
        let (mut client, start) = (Client::connect(&self.address).await?, Instant::now());
        loop {
            let topics =
                client.call_api(&MetadataRequest::default().with_topics(None)).await?.topics;
            if topics.iter().map(|topic| topic.partitions.len()).sum::<usize>() >= count {
                return Ok(());
            }
            ensure!(start.elapsed() < CATCH_UP_TIMEOUT, "the broker does not list all partitions");
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the requests in a second, and the CPU time of the process for each, in microseconds.
    async fn measure(&mut self, row: &Row, duration: Duration) -> Result<(f64, f64)> {
        let (request, partition_count) = if row.is_for_one_topic {
            (one_topic_request(), 100)
        } else {
            (MetadataRequest::default().with_topics(None), row.cluster_size)
        };
        let frame = encode_frame(&request, Client::connect(&self.address).await?.versions())?;
        let readers = (0..row.connection_count).map(|_| KafkaReader::connect(&self.address));
        let readers = try_join_all(readers).await?;

        let (start, cpu_before) = (Instant::now(), process::cpu_seconds(self.pid));
        let bytes_min = partition_count * PARTITION_BYTES_MIN;
        let reads = async {
            let latencies =
                KafkaReader::repeat_on_all(readers, &frame, bytes_min, duration).await?;
            let cpu_us = (process::cpu_seconds(self.pid) - cpu_before) * 1e6;
            let count = latencies.len() as f64;
            anyhow::Ok((count / start.elapsed().as_secs_f64(), cpu_us / count))
        };
        let changes = async {
            let delete = Delete { topic_count: 1 };
            while start.elapsed() < duration {
                let creation = CREATE_ONE_TOPIC.build_request(CHANGED_TOPIC);
                CREATE_ONE_TOPIC.check_response(&self.controller.call_api(&creation).await?)?;
                sleep(CHANGE_INTERVAL).await;
                let deletion = delete.build_request(CHANGED_TOPIC);
                delete.check_response(&self.controller.call_api(&deletion).await?)?;
                sleep(CHANGE_INTERVAL).await;
            }
            Ok(())
        };
        Ok(tokio::try_join!(reads, changes)?.0)
    }
}

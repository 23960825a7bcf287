//! Measures writes, heartbeats and small reads at the leader of three controllers, while 1,000 clients request the
//! Metadata of all topics there without a pause. Each size takes another path in the controller.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures::future::try_join_all;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use testkit::client::Client;
use testkit::cluster::{Environment, Subject, quorum_state};

use super::BROKERS;
use super::metadata_speed::one_topic_request;
use super::topics::{Allocate, Create, Heartbeat};
use crate::canary::{self, Canary};
use crate::closed_loop::Job;
use crate::fake_brokers::start;
use crate::kafka_reader::{KafkaReader, PARTITION_BYTES_MIN, encode_frame};
use crate::plan::Workload;
use crate::results::Results;

const CLIENTS: usize = 1_000;
const SIZES: [(usize, &str); 4] = [(100, "100"), (1_000, "1k"), (10_000, "10k"), (100_000, "100k")];
const TOPIC: Create = Create { topic_count: 1, partition_count: 100 };
/// Between two writes, two heartbeats, and two small reads.
const CANARY_INTERVAL: Duration = Duration::from_millis(5);

/// Requests the Metadata of no topic, as a client does that only looks for the brokers.
#[derive(Clone, Copy)]
struct SmallRead;

impl Job for SmallRead {
    type Request = MetadataRequest;

    fn build_request(self, _: u64) -> MetadataRequest {
        MetadataRequest::default().with_topics(Some(Vec::new()))
    }

    fn check_response(self, response: &MetadataResponse) -> Result<()> {
        anyhow::ensure!(!response.brokers.is_empty(), "Metadata lists no broker");
        Ok(())
    }
}

pub(super) async fn measure_metadata_storm(
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, brokers) = start(env, Subject::Yakt, 3, "", BROKERS).await?;
    let leader = cluster.wait_for_leader().await?;
    let address = cluster.nodes[leader].address.clone();
    let mut client = Client::connect(&address).await?;
    let frame = encode_frame(&MetadataRequest::default().with_topics(None), client.versions())?;
    let first_epoch = quorum_state(&address).await?.leader_epoch;

    let mut topic_count = 0;
    for (partition_count, size) in SIZES {
        while topic_count * (TOPIC.partition_count as usize) < partition_count {
            TOPIC.check_response(
                &client.call_api(&TOPIC.build_request(topic_count as u64)).await?,
            )?;
            topic_count += 1;
        }
        for _ in 0..workload.run_count {
            let readers =
                try_join_all((0..CLIENTS).map(|_| KafkaReader::connect(&address))).await?;
            let broker = brokers.broker(0);
            let writes = Canary::start(&address, Allocate(broker), CANARY_INTERVAL, 0).await;
            let heartbeats = Canary::start(&address, Heartbeat(broker), CANARY_INTERVAL, 0).await;
            let small_reads = Canary::start(&address, SmallRead, CANARY_INTERVAL, 0).await;

            let (start, bytes_min) = (Instant::now(), partition_count * PARTITION_BYTES_MIN);
            let latencies =
                KafkaReader::repeat_on_all(readers, &frame, bytes_min, workload.load_duration)
                    .await?;
            let mut record = |name: &str, value| {
                results.record(Subject::Yakt, &format!("storm.{size}.{name}"), value);
            };
            record("rate", latencies.len() as f64 / start.elapsed().as_secs_f64());
            for (name, canary) in
                [("write", writes), ("heartbeat", heartbeats), ("read", small_reads)]
            {
                record(name, canary::request_latencies(&canary.stop().await?).quantile_ms(0.99));
            }
        }
    }

    let elections = quorum_state(&address).await?.leader_epoch - first_epoch;
    results.record(Subject::Yakt, "storm.elections", f64::from(elections));
    // No leader adds a simulated broker to an ISR again, so one that was ever fenced is still missing there.
    let topics = client.call_api(&one_topic_request()).await?.topics;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let fenced_brokers: BTreeSet<_> = partitions
        .flat_map(|it| it.replica_nodes.iter().filter(|id| !it.isr_nodes.contains(id)))
        .collect();
    results.record(Subject::Yakt, "storm.fenced", fenced_brokers.len() as f64);
    Ok(())
}

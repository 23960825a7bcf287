//! Measures writes and heartbeats while clients request the Metadata of all topics without a pause.

use std::time::Instant;

use anyhow::Result;
use futures::future::try_join_all;
use kafka_protocol::messages::MetadataRequest;
use testkit::client::Client;
use testkit::cluster::Subject;

use super::{CHANGE_INTERVAL, LargeCluster};
use crate::canary::{self, Canary};
use crate::kafka_reader::{KafkaReader, PARTITION_BYTES_MIN, encode_frame};
use crate::plan::Workload;
use crate::results::Results;
use crate::stages::topics::Heartbeat;

const CLIENTS: [usize; 3] = [0, 1, 8];

pub(super) async fn measure_metadata_requests(
    node: &mut LargeCluster<'_>,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let client = Client::connect(&node.address).await?;
    let frame = encode_frame(&MetadataRequest::default().with_topics(None), client.versions())?;
    let duration = workload.load_duration * 2 / 3;
    for clients in (0..workload.run_count).flat_map(|_| CLIENTS) {
        let heartbeat = Heartbeat(node.fake_brokers.broker(0));
        let heartbeats = Canary::start(&node.address, heartbeat, CHANGE_INTERVAL, 0).await;
        let changes = node.start_creating_topics().await;
        let readers =
            try_join_all((0..clients).map(|_| KafkaReader::connect(&node.address))).await?;
        let (start, bytes_min) = (Instant::now(), node.partition_count * PARTITION_BYTES_MIN);
        let requests = KafkaReader::repeat_on_all(readers, &frame, bytes_min, duration);
        let (responses, ()) = tokio::join!(requests, tokio::time::sleep(duration));
        let seconds = start.elapsed().as_secs_f64();
        let mut record = |name: &str, value| {
            results.record(Subject::Yakt, &format!("metadata.{clients}.{name}"), value);
        };
        record("create", canary::request_latencies(&changes.stop().await?).quantile_ms(1.0));
        record("heartbeat", canary::request_latencies(&heartbeats.stop().await?).quantile_ms(1.0));
        let responses = responses?;
        if clients > 0 {
            record("rate", responses.len() as f64 / seconds);
            record("max", responses.quantile_ms(1.0));
        }
    }
    Ok(())
}

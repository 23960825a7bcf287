//! The stages that share one node, which grows from 100,000 to a million partitions.

mod deltas;
mod metadata;
mod past;
mod polls;
mod reads;

use std::time::{Duration, Instant};

use anyhow::Result;
use testkit::cluster::{Cluster, Environment, Subject};
use testkit::http;

use super::topics::CREATE_ONE_TOPIC;
use super::{BROKERS, Stage, run_catching_panic_and_timeout, scale};
use crate::canary::Canary;
use crate::fake_brokers::{FakeBrokers, start};
use crate::plan::Workload;
use crate::process;
use crate::results::Results;

/// The longest wait for the snapshots and compactions that follow a load.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
/// 200 changes a second.
const CHANGE_INTERVAL: Duration = Duration::from_millis(5);
/// Each canary names its topics from a range of this size.
const CANARY_NUMBERS: u64 = 1 << 32;

/// The node, with its brokers and topics.
struct LargeCluster<'a> {
    cluster: Cluster<'a>,
    fake_brokers: FakeBrokers,
    address: String,
    http_address: String,
    partition_count: usize,
    /// Whether the cluster has the second of its two sizes.
    is_large: bool,
    /// The first topic number of the last canary.
    canary_topic_number: u64,
}

impl<'a> LargeCluster<'a> {
    async fn start(env: &'a Environment) -> Result<Self> {
        // The brokers are simulated, and cannot report the sizes of their replicas.
        let properties = format!("{}yakt.moves.sizes=false\n", scale::LONG_SESSION_TIMEOUT);
        let (cluster, fake_brokers) = start(env, Subject::Yakt, 1, &properties, BROKERS).await?;
        Ok(Self {
            address: cluster.nodes[0].address.clone(),
            http_address: cluster.nodes[0].http_address().await?,
            cluster,
            fake_brokers,
            partition_count: 0,
            is_large: false,
            canary_topic_number: 0,
        })
    }

    async fn grow_to_partitions(&mut self, partitions: usize) -> Result<()> {
        scale::add_partitions(&mut self.cluster, self.partition_count..partitions).await?;
        self.partition_count = partitions;
        process::wait_until_idle(self.pid(), SETTLE_TIMEOUT).await;
        Ok(())
    }

    fn pid(&self) -> u32 {
        self.cluster.nodes[0].pid()
    }

    async fn end_offset(&self) -> Result<i64> {
        Ok(http::http_get(&self.http_address, "/v1/quorum").await?.metadata_offset())
    }

    /// Starts to create 200 topics a second, numbered from `canary_topic_number`.
    async fn start_creating_topics(&mut self) -> Canary {
        self.canary_topic_number += CANARY_NUMBERS;
        Canary::start(&self.address, CREATE_ONE_TOPIC, CHANGE_INTERVAL, self.canary_topic_number)
            .await
    }
}

/// Measures these stages. One that fails does not end the others.
pub(super) async fn measure_large_cluster(
    stages: &[Stage],
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) {
    for stage in stages {
        results.clear_stage(*stage, Subject::Yakt);
    }
    if let Err(error) = measure_cluster_sizes(stages, env, workload, results).await {
        for stage in stages {
            results.enter_stage(*stage);
            results.record_failure(Subject::Yakt, format!("{error:#}"));
        }
    }
}

async fn measure_cluster_sizes(
    stages: &[Stage],
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let mut node = LargeCluster::start(env).await?;
    for (is_large, partitions) in [false, true].into_iter().zip(workload.read_partition_counts) {
        node.grow_to_partitions(partitions).await?;
        node.is_large = is_large;
        for stage in stages {
            if !is_large && !matches!(stage, Stage::Deltas | Stage::Reads) {
                continue;
            }
            results.enter_stage(*stage);
            let start = Instant::now();
            let work = async {
                match stage {
                    Stage::Past => past::measure_past_states(&node, results).await,
                    Stage::Deltas => deltas::measure_deltas(&node, workload, results).await,
                    Stage::Reads => reads::measure_reads(&node, env, results).await,
                    Stage::Metadata => {
                        metadata::measure_metadata_requests(&mut node, workload, results).await
                    }
                    _ => polls::measure_polls(&mut node, workload, results).await,
                }
            };
            if let Err(error) = run_catching_panic_and_timeout(work, workload).await {
                results.record_failure(Subject::Yakt, format!("{error:#}"));
            }
            process::wait_until_idle(node.pid(), SETTLE_TIMEOUT).await;
            results.record_duration(Subject::Yakt, start.elapsed());
        }
    }
    Ok(())
}

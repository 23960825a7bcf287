//! Measures small writes against one warm controller and against the leader of three.
//!
//! All runs use the same processes, because a JVM needs minutes to get warm. The topics of each load are deleted
//! after it, so that every load finds an empty cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::Request;
use testkit::client::{Client, check_error_code};
use testkit::cluster::{Cluster, Environment, Subject, quorum_state};

use super::BROKERS;
use super::topics::{Allocate, CREATE_ONE_TOPIC, Register, delete_request, topic_name};
use crate::closed_loop::{Job, LoadConfig, LoadResult, run_load};
use crate::fake_brokers::start;
use crate::floor;
use crate::plan::Workload;
use crate::process;
use crate::results::Results;
use crate::warm_up::{measure_warm, warm_up};

/// The names of these topics begin above those that others have made.
const FIRST_NUMBER: u64 = 1 << 32;
/// CPU time is reported per this number of requests.
const CPU_TIME_REQUESTS: f64 = 10_000.0;
/// A round of the warm-up has four loads of this length.
const WARM_UP_LOAD: Duration = Duration::from_secs(1);
/// Topics in one DeleteTopics request.
const DELETE_BATCH: usize = 1_000;
/// The longest wait before a measured load for the work that follows a deletion.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);

/// One controller.
pub(super) async fn measure_single_node(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, fake_brokers) = start(env, subject, 1, "", BROKERS).await?;
    let bench = Bench::new(&mut cluster, workload).await?;
    let allocate = Allocate(fake_brokers.broker(0));
    let warm_up = bench.warm_up(subject, allocate).await?;
    results.record(subject, "load.warm_up", warm_up.as_secs_f64());
    let disk = floor::measure_disk_sync(env.work_dir(), workload.disk_sync_count)?;
    results.record(subject, "floor.p50", disk.quantile_ms(0.5));
    results.record(subject, "floor.p99", disk.quantile_ms(0.99));
    let baseline = floor::measure_round_trip(env.work_dir(), workload.disk_sync_count, 0)?;
    results.record(subject, "floor.way", baseline.quantile_ms(0.5));
    for _ in 0..workload.run_count {
        let measurement = bench.measure_topic_creation(1, 1).await?;
        results.record(subject, "create.1.p50", measurement.result.latencies.quantile_ms(0.5));
        results.record(subject, "create.1.p99", measurement.result.latencies.quantile_ms(0.99));
        results.record(subject, "create.1.cpu", measurement.cpu_seconds);
        results.record(subject, "create.1.disk", measurement.written_disk_bytes);
        let measurement = bench.measure_topic_creation(64, 1).await?;
        results.record(subject, "create.64", measurement.result.requests_per_second);
        results.record(subject, "create.64.p99", measurement.result.latencies.quantile_ms(0.99));
        results.record(subject, "create.64.cpu", measurement.cpu_seconds);
        results.record(subject, "create.64.disk", measurement.written_disk_bytes);
    }
    results.record(
        subject,
        "create.8x8",
        bench.measure_topic_creation(8, 8).await?.result.requests_per_second,
    );
    process::wait_until_idle(bench.pid, SETTLE_TIMEOUT).await;
    let measurement = bench.run_load(1, 1, workload.load_duration, allocate).await?;
    results.record(subject, "allocate.1.p50", measurement.result.latencies.quantile_ms(0.5));
    let measurement = bench.run_load(64, 1, workload.load_duration, allocate).await?;
    results.record(subject, "allocate.64", measurement.result.requests_per_second);
    results.record(subject, "allocate.64.p99", measurement.result.latencies.quantile_ms(0.99));
    results.record(subject, "allocate.64.cpu", measurement.cpu_seconds);
    Ok(())
}

/// One controller. Each of 64 brokers registers again and again.
pub(super) async fn measure_registration(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let mut cluster = Cluster::start(env, subject, 1, "").await?;
    let bench = Bench::new(&mut cluster, workload).await?;
    let register = Register::new(&cluster.id, bench.client.versions());
    for connections in [64, 1] {
        let run = async || bench.run_load(connections, 1, workload.load_duration, register).await;
        for seconds in
            measure_warm(subject, workload, async || Ok(run().await?.cpu_seconds)).await?
        {
            results.record(subject, &format!("register.{connections}.cpu"), seconds);
        }
        results.record(
            subject,
            &format!("register.{connections}"),
            run().await?.result.requests_per_second,
        );
    }
    Ok(())
}

/// Three controllers; the connections go to the leader.
pub(super) async fn measure_three_nodes(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, fake_brokers) = start(env, subject, 3, "", BROKERS).await?;
    let bench = Bench::new(&mut cluster, workload).await?;
    let warm_up = bench.warm_up(subject, Allocate(fake_brokers.broker(0))).await?;
    results.record(subject, "three.warm_up", warm_up.as_secs_f64());
    let baseline = floor::measure_round_trip(env.work_dir(), workload.disk_sync_count, 2)?;
    results.record(subject, "floor.way.three", baseline.quantile_ms(0.5));
    for _ in 0..workload.run_count {
        let result = bench.measure_topic_creation(1, 1).await?.result;
        results.record(subject, "three.1.p50", result.latencies.quantile_ms(0.5));
        results.record(subject, "three.1.p99", result.latencies.quantile_ms(0.99));
        let result = bench.measure_topic_creation(64, 1).await?.result;
        results.record(subject, "three.64", result.requests_per_second);
        results.record(subject, "three.64.p99", result.latencies.quantile_ms(0.99));
    }
    results.record(subject, "three.elections", bench.election_count().await?);
    Ok(())
}

/// A leader under load.
pub(super) struct Bench {
    client: Client,
    address: String,
    /// Its term when it was found.
    epoch: i32,
    pid: u32,
    workload: Workload,
    next_sequence_number: Arc<AtomicU64>,
}

/// What a closed loop came to.
pub(super) struct Measurement {
    pub(super) result: LoadResult,
    /// Processor time that the controller spends on ten thousand requests.
    pub(super) cpu_seconds: f64,
    /// What it writes to the disk for each.
    pub(super) written_disk_bytes: f64,
}

impl Bench {
    /// The leader of this cluster.
    pub(super) async fn new(cluster: &mut Cluster<'_>, workload: &Workload) -> Result<Self> {
        let leader = cluster.wait_for_leader().await?;
        let node = &cluster.nodes[leader];
        let state = quorum_state(&node.address).await;
        Ok(Self {
            client: Client::connect(&node.address).await?,
            address: node.address.clone(),
            epoch: state.context("the leader has just changed")?.leader_epoch,
            pid: node.pid(),
            workload: *workload,
            next_sequence_number: Arc::new(AtomicU64::new(FIRST_NUMBER)),
        })
    }

    /// Finds the leader again after an election.
    pub(super) async fn reconnect_to_leader(&mut self, cluster: &mut Cluster<'_>) -> Result<()> {
        let bench = Self::new(cluster, &self.workload).await?;
        *self = Self {
            epoch: self.epoch,
            next_sequence_number: Arc::clone(&self.next_sequence_number),
            ..bench
        };
        Ok(())
    }

    /// How many elections there have been since it was found first.
    pub(super) async fn election_count(&self) -> Result<f64> {
        let state = quorum_state(&self.address).await?;
        Ok(f64::from(state.leader_epoch - self.epoch))
    }

    /// Alternates between the measured loads until none of them gets faster. Returns how long that took.
    async fn warm_up(&self, subject: Subject, allocate: Allocate) -> Result<Duration> {
        let round = async || {
            let loads = [
                self.create_and_delete_topics(64, 1, WARM_UP_LOAD).await?,
                self.run_load(64, 1, WARM_UP_LOAD, allocate).await?,
                self.create_and_delete_topics(1, 1, WARM_UP_LOAD).await?,
                self.run_load(1, 1, WARM_UP_LOAD, allocate).await?,
            ];
            Ok(loads.map(|load| load.result.latencies.quantile_ms(0.5)))
        };
        warm_up(subject, &self.workload, 1, round).await
    }

    /// One measured load of CreateTopics.
    pub(super) async fn measure_topic_creation(
        &self,
        connections: usize,
        depth: usize,
    ) -> Result<Measurement> {
        process::wait_until_idle(self.pid, SETTLE_TIMEOUT).await;
        self.create_and_delete_topics(connections, depth, self.workload.load_duration).await
    }

    /// Measures a load of CreateTopics, and then deletes its topics.
    async fn create_and_delete_topics(
        &self,
        connections: usize,
        depth: usize,
        duration: Duration,
    ) -> Result<Measurement> {
        let first_number = self.next_sequence_number.load(Ordering::Relaxed);
        let measurement = self.run_load(connections, depth, duration, CREATE_ONE_TOPIC).await?;
        let numbers: Vec<u64> =
            (first_number..self.next_sequence_number.load(Ordering::Relaxed)).collect();
        let mut client =
            Client::connect_with_versions(&self.address, self.client.versions()).await?;
        for batch in numbers.chunks(DELETE_BATCH) {
            let request = delete_request(batch.iter().map(|number| topic_name(*number, 0)));
            for topic in client.call_api(&request).await?.responses {
                // A load that reaches its limit of requests skips some numbers.
                if topic.error_code != ResponseError::UnknownTopicOrPartition.code() {
                    check_error_code(topic.error_code)?;
                }
            }
        }
        Ok(measurement)
    }

    /// Keeps so many connections busy with so many requests each.
    pub(super) async fn run_load<J>(
        &self,
        connection_count: usize,
        pipeline_depth: usize,
        duration: Duration,
        job: J,
    ) -> Result<Measurement>
    where
        J: Job,
        <J::Request as Request>::Response: Send,
    {
        let config = LoadConfig {
            connection_count,
            pipeline_depth,
            duration,
            requests_max: self.workload.requests_max,
        };
        let read_usage = || (process::cpu_seconds(self.pid), process::written_bytes(self.pid));
        let usage_before = read_usage();
        let versions = self.client.versions();
        let result =
            run_load(&self.address, versions, config, job, &self.next_sequence_number).await?;
        let usage_after = read_usage();
        let requests = result.latencies.len() as f64;
        Ok(Measurement {
            result,
            cpu_seconds: (usage_after.0 - usage_before.0) * CPU_TIME_REQUESTS / requests,
            written_disk_bytes: (usage_after.1 - usage_before.1) / requests,
        })
    }
}

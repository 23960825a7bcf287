//! Measures CreateTopics with 100 rules for topics, and writes beside the list of violations among 100,000 topics.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Result, ensure};
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use testkit::client::check_error_code;
use testkit::cluster::{self, Cluster, Environment, Subject};
use testkit::http;

use super::BROKERS;
use super::load::Bench;
use super::scale;
use super::topics::{BROKER_RESOURCE, CREATE_ONE_TOPIC, Create, config_change};
use crate::closed_loop::{LoadConfig, run_load};
use crate::fake_brokers::start;
use crate::plan::Workload;
use crate::results::Results;
use crate::stats::median;

const RULES: usize = 100;
/// So many of them apply to all topics; each of the others applies to the topics of one team.
const GENERAL_RULES: usize = 10;
const TOPICS: u64 = 100_000;
const BATCH: Create = Create { topic_count: 1_000, partition_count: 1 };
const CONNECTIONS: usize = 64;
/// Loads with and without the rules alternate so many times, because the cluster grows with each.
const ROUNDS: usize = 4;
const SEVEN_DAYS_MS: &str = "604800000";

pub(super) async fn measure_policy(
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let few_brokers = measure_topic_creation(env, workload, BROKERS).await?;
    results.record(Subject::Yakt, "policy.create.1", few_brokers.one_in_flight);
    results.record(Subject::Yakt, "policy.create.64", few_brokers.many_connections);
    let fleet = measure_topic_creation(env, workload, workload.fleet_size).await?;
    results.record(Subject::Yakt, "policy.create.64.fleet", fleet.many_connections);
    measure_violation_listing(env, workload, results).await
}

/// The time for a topic with the rules, divided by that without them.
struct TimeRatios {
    one_in_flight: f64,
    many_connections: f64,
}

async fn measure_topic_creation(
    env: &Environment,
    workload: &Workload,
    broker_count: i32,
) -> Result<TimeRatios> {
    let (mut cluster, _fake_brokers) =
        start(env, Subject::Yakt, 1, scale::LONG_SESSION_TIMEOUT, broker_count).await?;
    store_default_retention(&mut cluster).await?;
    let bench = Bench::new(&mut cluster, workload).await?;
    bench.run_load(1, 1, workload.warm_up_duration, CREATE_ONE_TOPIC).await?;
    let (mut latencies, mut rates) = (Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        let (mut latency, mut rate) = ([0.0; 2], [0.0; 2]);
        for with_rules in [round % 2, 1 - round % 2] {
            set_rules(env, &cluster, (with_rules == 1).then(|| policy_rules(""))).await?;
            latency[with_rules] = bench
                .run_load(1, 1, workload.load_duration / 4, CREATE_ONE_TOPIC)
                .await?
                .result
                .latencies
                .quantile_ms(0.5);
            rate[with_rules] = bench
                .run_load(CONNECTIONS, 1, workload.load_duration / 4, CREATE_ONE_TOPIC)
                .await?
                .result
                .requests_per_second;
        }
        latencies.push(latency[1] / latency[0]);
        rates.push(rate[0] / rate[1]);
    }
    Ok(TimeRatios { one_in_flight: median(&latencies), many_connections: median(&rates) })
}

async fn measure_violation_listing(
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, _fake_brokers) =
        start(env, Subject::Yakt, 1, scale::LONG_SESSION_TIMEOUT, BROKERS).await?;
    store_default_retention(&mut cluster).await?;
    let client = cluster.connect().await?;
    let requests_max = TOPICS / BATCH.topic_count;
    let config = LoadConfig {
        connection_count: 1,
        pipeline_depth: 1,
        duration: scale::CREATE_TIMEOUT,
        requests_max,
    };
    run_load(&cluster.nodes[0].address, client.versions(), config, BATCH, &Arc::default()).await?;
    // The topics above violate this rule. Those of the load have longer numbers.
    let violated_rule = "old.topics=bench-[0-9]{1,3}-.*\nold.partitions=2..\n";
    set_rules(env, &cluster, Some(policy_rules(violated_rule))).await?;
    let http_address = cluster.nodes[0].http_address().await?;
    let list = async || {
        let response = http::http_get(&http_address, "/v1/policy?limit=100").await?;
        ensure!(
            response.body.contains(&format!("\"violation_count\":{TOPICS},")),
            "violations are missing"
        );
        Ok(())
    };
    let start = Instant::now();
    list().await?;
    results.record(Subject::Yakt, "policy.list", start.elapsed().as_secs_f64() * 1e3);

    let bench = Bench::new(&mut cluster, workload).await?;
    let load = async |duration| {
        anyhow::Ok(bench.run_load(1, 1, duration, CREATE_ONE_TOPIC).await?.result.latencies)
    };
    let mut baseline = load(workload.load_duration / 2).await?;
    let lists = async {
        loop {
            list().await?;
        }
    };
    let with_listing = tokio::select! {
        latencies = load(workload.load_duration) => latencies?,
        failure = lists => return failure,
    };
    // The last list continues in the node; this one waits for it.
    list().await?;
    baseline.append(load(workload.load_duration / 2).await?);
    results.record(
        Subject::Yakt,
        "policy.list.p50",
        with_listing.quantile_ms(0.5) / baseline.quantile_ms(0.5),
    );
    results.record(
        Subject::Yakt,
        "policy.list.p99",
        with_listing.quantile_ms(0.99) / baseline.quantile_ms(0.99),
    );
    Ok(())
}

/// Simulated brokers do not report their files, and an unknown retention would violate the rules.
async fn store_default_retention(cluster: &mut Cluster<'_>) -> Result<()> {
    let change =
        config_change(BROKER_RESOURCE, "".into(), "log.retention.ms", SEVEN_DAYS_MS.into());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![change]);
    let response = cluster.connect().await?.call_api(&request).await?;
    check_error_code(response.responses[0].error_code)
}

/// Rules that the topics of the load meet, and these lines.
fn policy_rules(extra_lines: &str) -> String {
    let rule = |number| {
        let topics =
            if number < GENERAL_RULES { ".*".to_owned() } else { format!("team{number}[.].*") };
        let fields = [
            &format!("topics={topics}"),
            "except=.*-(changelog|repartition)",
            "name=[a-z0-9.-]+",
            "partitions=..200",
            "replication.factor=3..",
            "config.retention.ms=..30d",
            "config.unclean.leader.election.enable=false",
        ];
        fields.map(|field| format!("r{number}.{field}\n")).concat()
    };
    (0..RULES).map(rule).collect::<String>() + extra_lines
}

/// Replaces the rules, or deletes them. The brokers keep sending heartbeats meanwhile.
async fn set_rules(env: &Environment, cluster: &Cluster<'_>, rules: Option<String>) -> Result<()> {
    let (mut command, file) = (env.yakt_command(), env.work_dir().join("rules.properties"));
    command.args(["policy", &cluster.nodes[0].address, "--yes"]);
    match rules {
        Some(rules) => std::fs::write(&file, rules).map(|()| command.arg("--file").arg(&file))?,
        None => command.arg("--clear"),
    };
    tokio::task::spawn_blocking(move || cluster::command_output(&mut command)).await?.map(drop)
}

//! Measures CreateTopics with 100 rules for topics, and writes beside the list of violations among 100,000 topics.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Result, ensure};

use super::BROKERS;
use super::load::Bench;
use super::scale;
use super::topics::{Create, ONE};
use crate::closed_loop::{Pressure, press};
use crate::http_client;
use crate::plan::Size;
use crate::report::Sheet;
use crate::stats::median;
use crate::subject::{self, Cluster, Site, Subject};

const RULES: usize = 100;
/// So many of them apply to all topics; each of the others applies to the topics of one team.
const GENERAL_RULES: usize = 10;
const TOPICS: u64 = 100_000;
const BATCH: Create = Create { topics: 1_000, partitions: 1 };
const CONNECTIONS: usize = 64;
/// Loads with and without the rules alternate so many times, because the cluster grows with each.
const ROUNDS: usize = 6;

pub(super) async fn measure(site: &Site, size: &Size, sheet: &mut Sheet) -> Result<()> {
    measure_creation(site, size, sheet).await?;
    measure_list(site, size, sheet).await
}

async fn measure_creation(site: &Site, size: &Size, sheet: &mut Sheet) -> Result<()> {
    let (mut cluster, _fleet) =
        Cluster::with_fleet(site, Subject::Yakt, 1, scale::PATIENT, BROKERS).await?;
    let bench = Bench::new(&mut cluster, size).await?;
    bench.press(1, 1, size.warm_up, ONE).await?;
    let (mut latencies, mut rates) = (Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        let (mut latency, mut rate) = ([0.0; 2], [0.0; 2]);
        for with_rules in [round % 2, 1 - round % 2] {
            set_rules(site, &cluster, (with_rules == 1).then(|| rules(""))).await?;
            latency[with_rules] =
                bench.press(1, 1, size.time / 4, ONE).await?.felt.latencies.ms(0.5);
            rate[with_rules] =
                bench.press(CONNECTIONS, 1, size.time / 4, ONE).await?.felt.per_second;
        }
        latencies.push(latency[1] / latency[0]);
        rates.push(rate[0] / rate[1]);
    }
    sheet.note(Subject::Yakt, "policy.create.1", median(&latencies));
    sheet.note(Subject::Yakt, "policy.create.64", median(&rates));
    Ok(())
}

async fn measure_list(site: &Site, size: &Size, sheet: &mut Sheet) -> Result<()> {
    let (mut cluster, _fleet) =
        Cluster::with_fleet(site, Subject::Yakt, 1, scale::PATIENT, BROKERS).await?;
    let client = cluster.connect().await?;
    let requests_max = TOPICS / BATCH.topics;
    let pressure = Pressure { connections: 1, depth: 1, time: scale::PATIENCE, requests_max };
    press(&cluster.nodes[0].address, client.versions(), pressure, BATCH, &Arc::default()).await?;
    // The topics above violate this rule. Those of the load have longer numbers.
    let violated = "old.topics=bench-[0-9]{1,3}-.*\nold.partitions=2..\n";
    set_rules(site, &cluster, Some(rules(violated))).await?;
    let web = cluster.nodes[0].web()?;
    let list = async || {
        let response = http_client::get(&web, "/v1/policy?limit=100").await?;
        ensure!(
            response.contains(&format!("\"violation_count\":{TOPICS},")),
            "violations are missing"
        );
        Ok(())
    };
    let began = Instant::now();
    list().await?;
    sheet.note(Subject::Yakt, "policy.list", began.elapsed().as_secs_f64() * 1e3);

    let bench = Bench::new(&mut cluster, size).await?;
    let load = async |time| anyhow::Ok(bench.press(1, 1, time, ONE).await?.felt.latencies);
    let mut alone = load(size.time / 2).await?;
    let lists = async {
        loop {
            list().await?;
        }
    };
    let beside = tokio::select! {
        latencies = load(size.time) => latencies?,
        failed = lists => return failed,
    };
    // The last list continues in the node; this one waits for it.
    list().await?;
    alone.append(load(size.time / 2).await?);
    sheet.note(Subject::Yakt, "policy.list.p50", beside.ms(0.5) / alone.ms(0.5));
    sheet.note(Subject::Yakt, "policy.list.p99", beside.ms(0.99) / alone.ms(0.99));
    Ok(())
}

/// Rules that the topics of the load meet, and these lines.
fn rules(more: &str) -> String {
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
    (0..RULES).map(rule).collect::<String>() + more
}

/// Replaces the rules, or deletes them. The brokers keep sending heartbeats meanwhile.
async fn set_rules(site: &Site, cluster: &Cluster<'_>, rules: Option<String>) -> Result<()> {
    let (mut command, file) = (site.yakt(), site.work().join("rules.properties"));
    command.args(["policy", &cluster.nodes[0].address, "--yes"]);
    match rules {
        Some(rules) => std::fs::write(&file, rules).map(|()| command.arg("--file").arg(&file))?,
        None => command.arg("--clear"),
    };
    tokio::task::spawn_blocking(move || subject::output(&mut command)).await?.map(drop)
}

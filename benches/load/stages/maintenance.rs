//! Measures `can-stop` with 1,000 brokers and a million partitions, and writes beside it.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::load::Bench;
use super::scale;
use super::topics::ONE;
use crate::http_client;
use crate::plan::Size;
use crate::report::Sheet;
use crate::stats::median;
use crate::subject::{Cluster, Site, Subject};

const BROKERS: i32 = 1_000;
const PARTITIONS: usize = 1_000_000;
const REQUESTS: usize = 9;
/// Pause between two checks beside the writes: as many checks as five commands with `--wait` send.
const PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn measure(site: &Site, size: &Size, sheet: &mut Sheet) -> Result<()> {
    let subject = Subject::Yakt;
    let (mut cluster, _fleet) =
        Cluster::with_fleet(site, subject, 1, scale::PATIENT, BROKERS).await?;
    scale::fill(&mut cluster, PARTITIONS).await?;
    let web = cluster.nodes[0].web()?;
    // Some partitions have all their replicas on the first third of the brokers.
    let third: Vec<_> = (1..=BROKERS / 3).map(|id| id.to_string()).collect();
    let third = third.join(",");
    let check = async |ids: &str, can_stop: bool| {
        let began = Instant::now();
        let response = http_client::get(&web, &format!("/v1/brokers/{ids}/can-stop")).await?;
        ensure!(response.contains(&format!("\"can_stop\":{can_stop},")), "the result is wrong");
        Ok(began.elapsed().as_secs_f64() * 1e3)
    };
    for (key, ids, can_stop) in [("can_stop.1", "1", true), ("can_stop.333", &third, false)] {
        let mut times = Vec::new();
        for _ in 0..REQUESTS {
            times.push(check(ids, can_stop).await?);
        }
        sheet.note(subject, key, median(&times));
    }

    let bench = Bench::new(&mut cluster, size).await?;
    let load = async |time| anyhow::Ok(bench.press(1, 1, time, ONE).await?.felt.latencies);
    load(size.warm_up).await?;
    let mut alone = load(size.time / 2).await?;
    let checks = async {
        loop {
            check(&third, false).await?;
            tokio::time::sleep(PAUSE).await;
        }
    };
    let beside = tokio::select! {
        latencies = load(size.time) => latencies?,
        failed = checks => return failed,
    };
    // The last check continues in the node; this one waits for it.
    check("1", true).await?;
    alone.append(load(size.time / 2).await?);
    sheet.note(subject, "can_stop.create.p50", beside.ms(0.5) / alone.ms(0.5));
    sheet.note(subject, "can_stop.create.p99", beside.ms(0.99) / alone.ms(0.99));
    Ok(())
}

//! Measures past states: one in the middle of the history, and then several different ones at once.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use testkit::cluster::Subject;

use super::LargeCluster;
use crate::http_reader::HttpReader;
use crate::process;
use crate::results::Results;

/// States that are requested at once.
const STATES: i64 = 8;
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The statuses with which a node refuses work beyond its limits.
const REFUSED: [u16; 2] = [429, 503];

/// The cost of requests that were sent together.
struct Cost {
    elapsed_ms: f64,
    peak_resident_mb: f64,
    refused_count: usize,
}

pub(super) async fn measure_past_states(
    node: &LargeCluster<'_>,
    results: &mut Results,
) -> Result<()> {
    let end_offset = node.end_offset().await?;
    let baseline_mb = process::resident_mb(node.pid());
    let cost = request_past_states(node, &[end_offset / 2]).await?;
    ensure!(cost.refused_count == 0, "the only request for a past state was refused");
    results.record(Subject::Yakt, "past.one", cost.elapsed_ms);
    results.record(Subject::Yakt, "past.one.rss", cost.peak_resident_mb - baseline_mb);

    // The newest comes first, so that no state can be built from the one before it.
    let offsets: Vec<i64> =
        (1..=STATES).rev().map(|step| end_offset * step / (STATES + 1)).collect();
    let cost = request_past_states(node, &offsets).await?;
    ensure!(cost.refused_count < offsets.len(), "all requests for past states were refused");
    results.record(Subject::Yakt, "past.several", cost.elapsed_ms);
    results.record(Subject::Yakt, "past.several.rss", cost.peak_resident_mb - baseline_mb);
    results.record(Subject::Yakt, "past.several.refused", cost.refused_count as f64);
    Ok(())
}

async fn request_past_states(node: &LargeCluster<'_>, offsets: &[i64]) -> Result<Cost> {
    let is_refused = async |offset| {
        let mut reader = HttpReader::connect(&node.http_address).await?;
        let response = reader.send("GET", &format!("/v1/topics?limit=5&at={offset}"), "").await?;
        if REFUSED.contains(&response.status) {
            return Ok(true);
        }
        response.require_ok().map(|_| false)
    };
    let start = Instant::now();
    let mut requests = Box::pin(try_join_all(offsets.iter().map(is_refused)));
    let mut peak_mb = 0.0_f64;
    loop {
        let refusals = tokio::time::timeout(MEMORY_POLL_INTERVAL, &mut requests).await;
        peak_mb = peak_mb.max(process::resident_mb(node.pid()));
        if let Ok(refusals) = refusals {
            let refused_count = refusals?.into_iter().filter(|is_refused| *is_refused).count();
            return Ok(Cost {
                elapsed_ms: start.elapsed().as_secs_f64() * 1e3,
                peak_resident_mb: peak_mb,
                refused_count,
            });
        }
    }
}

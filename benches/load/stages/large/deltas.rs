//! Measures a program that reads all of `/v1/deltas` from offset 0, page by page.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::cluster::Subject;

use super::LargeCluster;
use crate::http_reader::HttpReader;
use crate::plan::Workload;
use crate::results::Results;
use crate::stats::Samples;

const PAGE_CHANGES: usize = 5_000;
/// No further run begins after this time.
const RUNS_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn measure_deltas(
    node: &LargeCluster<'_>,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let size = if node.is_large { "large" } else { "small" };
    let end_offset = node.end_offset().await?;
    let mut reader = HttpReader::connect(&node.http_address).await?;
    let deadline = Instant::now() + RUNS_TIMEOUT;
    for _ in (0..workload.run_count).take_while(|_| Instant::now() < deadline) {
        let start = Instant::now();
        let mut pages = Samples::default();
        let (mut offset, mut cursor) = (0, "0".to_owned());
        while offset < end_offset {
            let path = format!("/v1/deltas?after={cursor}&limit={PAGE_CHANGES}");
            let sent_at = Instant::now();
            let response = reader.send("GET", &path, "").await?.require_ok()?;
            pages.push(sent_at.elapsed());
            let next_offset = response.offset.context("a page has no offset")?;
            cursor = response.cursor.context("a page has no cursor")?;
            ensure!(next_offset > offset, "the page after {offset} ends at {next_offset}");
            offset = next_offset;
        }
        let seconds = start.elapsed().as_secs_f64();
        ensure!(pages.len() >= node.partition_count / PAGE_CHANGES, "only {} pages", pages.len());
        results.record(Subject::Yakt, &format!("deltas.{size}.page"), pages.quantile_ms(0.5));
        results.record(Subject::Yakt, &format!("deltas.{size}.all"), seconds);
    }
    Ok(())
}

//! Writes the results of one run into `benches/RESULTS.md`, the manual, and the chart of the README.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use testkit::cluster::Subject;

use crate::report::{self, format_number};
use crate::results::{APACHE, Results};
use crate::stages::{Stage, scale};
use crate::{chart, figures};

const RESULTS: &str = "benches/RESULTS.md";
const BENCHMARKS: &str = "docs/benchmarks.md";
const INSTALL: &str = "docs/install.md";
const README: &str = "README.md";
const CHART: &str = "docs/benchmarks.svg";

/// The last row of the sizing table. The stage `fleet` has the published figures of larger clusters.
const SIZING_PARTITIONS_MAX: usize = 1_000_000;

/// The tables of figures: the page, the name in its marker, and the rows.
#[rustfmt::skip]
const TABLES: &[(&str, &str, &[&str])] = &[
    (BENCHMARKS, "writes", &["create.1.cold", "create.1.p50", "create.1.p99", "create.64", "three.1.p50", "three.64"]),
    (BENCHMARKS, "registration", &["register.1.cpu", "register.64", "register.64.cpu"]),
    (BENCHMARKS, "secured", &["secured.connect.rsa", "secured.connect.ec", "secured.create", "secured.metadata", "secured.snapshot"]),
    (BENCHMARKS, "metadata", &[
        "metadata.one.rate", "metadata.one.cpu", "metadata.10k.rate", "metadata.10k.cpu", "metadata.100k.rate", "metadata.100k.cpu",
    ]),
    (BENCHMARKS, "storm", &[
        "storm.100.write", "storm.1k.write", "storm.10k.write", "storm.100k.write", "storm.100k.read", "storm.elections", "storm.fenced",
    ]),
    (BENCHMARKS, "crashes", &[
        "failover.kill.p50", "failover.early.max", "failover.term.p50", "failover.lan.p50", "crash.producer", "fence.100k",
    ]),
    (BENCHMARKS, "size", &[
        "idle.rss", "scale.1m.took", "scale.1m.rss", "scale.1m.restart",
    ]),
    (BENCHMARKS, "streams", &[
        "stream.config.500.cpu", "stream.acl.500.cpu", "stream.isr.500.cpu", "stream.config.500.seen", "stream.config.500.missed",
    ]),
    (BENCHMARKS, "downloads", &[
        "catch_up.snapshot.big", "catch_up.snapshot.far", "catch_up.log.big", "catch_up.snapshot.rss",
    ]),
    (BENCHMARKS, "fleet", &[
        "fleet.2m.rss", "fleet.2m.failover", "fleet.2m.voter", "fleet.2m.broker", "fleet.2m.rack",
        "fleet.10m.rss", "fleet.10m.failover", "fleet.10m.rack", "fleet.10m.fenced",
    ]),
    (BENCHMARKS, "outage", &["power_loss.1m", "power_loss.1m.rss", "power_loss.1m.best"]),
    (BENCHMARKS, "reads", &[
        "deltas.large.all", "past.one", "past.several.rss", "metadata.8.create", "reads.write.max", "backup.share",
    ]),
    (BENCHMARKS, "follower", &[
        "follower.confirmed.64", "follower.unconfirmed.64", "follower.etcd.64", "follower.confirmed.1", "follower.etcd.1",
    ]),
    (BENCHMARKS, "polls", &[
        "many.deltas.all", "many.deltas.write", "many.deltas.http_write", "many.deltas.kb",
        "many.watch.all", "many.watch.write", "many.watch.http_write", "many.watch.kb",
        "many.filters.cpu", "many.slow.mb",
    ]),
    (BENCHMARKS, "teams", &[
        "teams.full.small", "teams.full.large", "teams.failure.all", "teams.failure.cpu", "teams.failure.administrators_cpu",
    ]),
];

/// A generated part of a page: all that stands between two fixed texts.
struct Passage {
    page_file: &'static str,
    start_marker: String,
    end_marker: String,
    text: String,
}

impl Passage {
    fn from_text_block(page_file: &'static str, name: &str, text: &str) -> Self {
        Self {
            page_file,
            start_marker: format!("<!-- {name}: written by scripts/bench --write -->\n"),
            end_marker: format!("<!-- end of {name} -->"),
            text: format!("\n{}\n\n", text.trim_end()),
        }
    }

    fn value(page_file: &'static str, start_marker: &str, value: f64, end_marker: &str) -> Self {
        Self {
            page_file,
            start_marker: start_marker.to_owned(),
            end_marker: end_marker.to_owned(),
            text: format_number(value, 0),
        }
    }

    /// The alternative text of the chart.
    fn chart_description(text: String) -> Self {
        Self {
            page_file: README,
            start_marker: "![Chart of the main figures.\n".to_owned(),
            end_marker: format!("]({CHART})"),
            text,
        }
    }

    fn write(&self) -> Result<()> {
        Ok(std::fs::write(page_path(self.page_file), self.updated_page()?)?)
    }

    /// The page with the new text of this passage.
    fn updated_page(&self) -> Result<String> {
        let Self { page_file: page, start_marker, end_marker, text } = self;
        let old_page = std::fs::read_to_string(page_path(page)).context(*page)?;
        let parts = old_page.split_once(start_marker).and_then(|(head, remaining_text)| {
            let (old_text, tail) = remaining_text.split_once(end_marker)?;
            // A value is one word.
            (start_marker.ends_with('\n') || !old_text.contains(' ')).then_some((head, tail))
        });
        let (head, tail) =
            parts.with_context(|| format!("{page} lacks {start_marker:?} … {end_marker:?}"))?;
        Ok(format!("{head}{start_marker}{text}{end_marker}{tail}"))
    }
}

/// Fails before anything is measured if [`write`] would fail, or would lack a stage after these have run.
pub(crate) fn check_docs_writable(
    stages: &[Stage],
    subjects: &[Subject],
    results: &Results,
) -> Result<()> {
    let is_missing = |stage: &&Stage| {
        [Subject::Yakt, APACHE].into_iter().any(|subject| {
            let will_run = stages.contains(stage) && subjects.contains(&subject);
            stage.applies_to(subject) && !will_run && !results.has_stage(**stage, subject)
        })
    };
    let missing_stages = Stage::value_variants().iter().filter(is_missing);
    let missing_stages: Vec<String> = missing_stages.map(|stage| stage.name()).collect();
    ensure!(
        missing_stages.is_empty(),
        "--write needs all stages for both controllers, and {} lacks {}. Measure them, or name another file with --results",
        results.path().display(),
        missing_stages.join(",")
    );
    Passage::chart_description(String::new()).updated_page()?;
    generated_passages(results).iter().try_for_each(|passage| passage.updated_page().map(drop))
}

/// Replaces all generated parts of the pages.
pub(crate) fn write_pages(results: &Results) -> Result<()> {
    generated_passages(results).iter().try_for_each(Passage::write)?;
    write_chart()
}

/// Draws the chart of the README from `benches/RESULTS.md`.
pub(crate) fn write_chart() -> Result<()> {
    let results = std::fs::read_to_string(page_path(RESULTS)).context(RESULTS)?;
    std::fs::write(page_path(CHART), chart::draw_svg(&results)).context(CHART)?;
    Passage::chart_description(chart::describe(&results)).write()
}

fn generated_passages(results: &Results) -> Vec<Passage> {
    let heartbeat_percent = results.median(Subject::Yakt, "beats.1k.cpu").ceil();
    let mut passages = vec![
        Passage::from_text_block(RESULTS, "results", &report::format_results(results)),
        Passage::from_text_block(BENCHMARKS, "host", &results.machine.description),
        Passage::from_text_block(INSTALL, "sizing", &sizing_table(results)),
        Passage::value(INSTALL, "1,000 idle brokers take ", heartbeat_percent, " %"),
    ];
    for (page, name, keys) in TABLES {
        let figures: Vec<_> = keys.iter().map(|key| figures::find_figure(key)).collect();
        passages.push(Passage::from_text_block(
            page,
            name,
            &report::figure_table(results, &figures),
        ));
    }
    passages
}

fn sizing_table(results: &Results) -> String {
    let value = |size, name| results.median(Subject::Yakt, &format!("scale.{size}.{name}"));
    let sizes = scale::SIZES.into_iter().filter(|(partitions, size)| {
        *partitions <= SIZING_PARTITIONS_MAX && value(*size, "rss").is_finite()
    });
    let rows = sizes.map(|(partitions, size)| {
        vec![
            format_number(partitions as f64, 0),
            format!("{} MB", format_number(resident_mb(results, size), 0)),
            // This is about twice the peak of the stage power-loss.
            format!("{} GB", (partitions as f64 / 1e6).ceil()),
            format!("{} MB", format_number(value(size, "disk").ceil(), 0)),
        ]
    });
    report::markdown_table(&["partitions", "memory at rest", "memory limit", "data on disk"], rows)
}

/// The larger of the memory before and after a restart, rounded up to 5 MB.
fn resident_mb(results: &Results, size: &str) -> f64 {
    let value = |name| results.median(Subject::Yakt, &format!("scale.{size}.{name}"));
    (value("rss").max(value("rss.again")) / 5.0).ceil() * 5.0
}

fn page_path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

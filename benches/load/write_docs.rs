//! Writes figures into the documentation: a table for each section of `docs/benchmarks.md`, charts, and rows of README.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use testkit::cluster::Subject;

use crate::chart;
use crate::figures::{self, Better, TABLE};
use crate::growth::{self, GROWTHS};
use crate::report::{self, CHARTS, Results};
use crate::stages::Stage;

const BENCHMARKS: &str = "docs/benchmarks.md";
const README: &str = "README.md";
const TABLE_END_MARKER: &str = "<!-- end of table -->";

/// The rows of README, each with the controller that YAKt is compared with: the faster one, where both are measured.
const README_ROWS: &[(&str, Subject)] = &[
    ("idle.rss", Subject::Apache),
    ("crash.producer", Subject::Apache),
    ("failover.kill.p90", Subject::Apache),
    ("create.1.cold", Subject::Tuned),
    ("create.1.p50", Subject::Tuned),
];

/// Stages that are measured together and share a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Writes,
    Crashes,
    Size,
    History,
    Secured,
    Recovery,
    Moves,
    Policy,
    CanStop,
}

impl Section {
    const ALL: [Self; 9] = [
        Self::Writes,
        Self::Crashes,
        Self::Size,
        Self::History,
        Self::Secured,
        Self::Recovery,
        Self::Moves,
        Self::Policy,
        Self::CanStop,
    ];

    fn from_stage(stage: Stage) -> Self {
        match stage {
            Stage::Load | Stage::Three => Self::Writes,
            Stage::Failover | Stage::BrokerCrash => Self::Crashes,
            Stage::Start
            | Stage::Idle
            | Stage::Image
            | Stage::Propagate
            | Stage::Scale
            | Stage::Heartbeats
            | Stage::Fencing
            | Stage::Hostile
            | Stage::Lan => Self::Size,
            Stage::History => Self::History,
            Stage::Locked => Self::Secured,
            Stage::Backup | Stage::Switch => Self::Recovery,
            Stage::Moves => Self::Moves,
            Stage::Policy => Self::Policy,
            Stage::CanStop => Self::CanStop,
        }
    }

    /// Those of these stages that belong to this section.
    fn select(self, stages: &[Stage]) -> Vec<Stage> {
        stages.iter().copied().filter(|stage| Self::from_stage(*stage) == self).collect()
    }

    /// The line of the page after which its table stands.
    fn marker(self) -> String {
        let stages = self.select(Stage::value_variants());
        let names = stages.iter().filter_map(Stage::to_possible_value);
        let names: Vec<_> = names.map(|value| value.get_name().to_owned()).collect();
        format!("<!-- table: written by scripts/bench --write --only {} -->", names.join(","))
    }
}

/// These stages, grouped by their sections.
pub(crate) fn by_section(stages: &[Stage]) -> impl Iterator<Item = (Section, Vec<Stage>)> {
    let sections = Section::ALL.into_iter().map(|section| (section, section.select(stages)));
    sections.filter(|(_, stages)| !stages.is_empty())
}

/// Fails before anything is measured if [`write`] would fail, or would lose rows.
pub(crate) fn check(stages: &[Stage]) -> Result<()> {
    for (section, _) in by_section(stages) {
        let required = section.select(Stage::value_variants());
        ensure!(
            required.iter().all(|stage| stages.contains(stage)),
            "--write needs all of {required:?}: they share a table"
        );
        with_table(section, "")?;
    }
    let readme = std::fs::read_to_string(path(README))?;
    for (key, _) in README_ROWS {
        ensure!(readme.contains(&chart_link(key)), "{README} has no row for {key}");
    }
    Ok(())
}

/// Replaces the table of this section, and the charts and rows of README that were measured.
pub(crate) fn write(section: Section, text: &str, results: &Results) -> Result<()> {
    std::fs::write(path(BENCHMARKS), with_table(section, text)?)?;
    let readme = std::fs::read_to_string(path(README))?;
    let lines =
        readme.lines().map(|line| readme_row(line, results).unwrap_or_else(|| line.to_owned()));
    std::fs::write(path(README), lines.map(|line| line + "\n").collect::<String>())?;
    draw_charts(results)
}

/// The new text of this line, if it is the row of a figure that was measured.
fn readme_row(line: &str, results: &Results) -> Option<String> {
    let (key, other) = README_ROWS.iter().find(|(key, _)| line.contains(&chart_link(key)))?;
    results.values_of(Subject::Yakt, key).first()?;
    let cells =
        report::cells(results, figures::find(key), &[Subject::Yakt, *other], &[*other], true);
    Some(format!("| [{}]{} | {} |", cells[0], chart_link(key), cells[1..4].join(" | ")))
}

fn chart_link(key: &str) -> String {
    format!("(docs/{CHARTS}/{key}.svg)")
}

/// A chart of each figure that compares.
fn draw_charts(results: &Results) -> Result<()> {
    let directory = path("docs").join(CHARTS);
    std::fs::create_dir_all(&directory)?;
    for figure in TABLE.iter().filter(|figure| figure.better != Better::Neither) {
        let values = results.subjects().iter();
        let values =
            values.map(|subject| (subject.name(), results.values_of(*subject, figure.key)));
        let values: Vec<_> = values.filter(|(_, values)| !values.is_empty()).collect();
        if !values.is_empty() {
            let file = directory.join(format!("{}.svg", figure.key));
            std::fs::write(file, chart::draw(figure, &values))?;
        }
    }
    for growth in GROWTHS {
        if let Some(svg) = growth::draw(growth, results) {
            std::fs::write(directory.join(format!("{}.svg", growth.key)), svg)?;
        }
    }
    Ok(())
}

/// The page with this text as the table of this section.
fn with_table(section: Section, text: &str) -> Result<String> {
    let old = std::fs::read_to_string(path(BENCHMARKS)).context(BENCHMARKS)?;
    let marker = section.marker();
    let parts = old.split_once(&marker).and_then(|(before, rest)| {
        let (_, after) = rest.split_once(TABLE_END_MARKER)?;
        Some((before, after))
    });
    let (before, after) = parts.with_context(|| format!("{BENCHMARKS} lacks the line {marker}"))?;
    Ok(format!("{before}{marker}\n\n{text}\n{TABLE_END_MARKER}{after}"))
}

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

//! Writes figures into the documentation: a table for each section of `docs/benchmarks.md`, charts, and rows of README.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::chart;
use crate::figures::{self, Better, TABLE};
use crate::growth::{self, GROWTHS};
use crate::report::{self, CHARTS, Sheet};
use crate::stages::Stage;
use crate::subject::Subject;

const BENCHMARKS: &str = "docs/benchmarks.md";
const README: &str = "README.md";
const TABLE_ENDS: &str = "<!-- end of table -->";

/// The rows of README, each with the controller that YAKt is compared with: the faster one, where both are measured.
const IN_README: &[(&str, Subject)] = &[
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

    fn of(stage: Stage) -> Self {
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
        stages.iter().copied().filter(|stage| Self::of(*stage) == self).collect()
    }

    /// The line of the page after which its table stands.
    fn mark(self) -> String {
        let stages = self.select(Stage::value_variants());
        let names = stages.iter().filter_map(Stage::to_possible_value);
        let names: Vec<_> = names.map(|value| value.get_name().to_owned()).collect();
        format!("<!-- table: written by scripts/bench --write --only {} -->", names.join(","))
    }
}

/// These stages, grouped by their sections.
pub(crate) fn by_section(stages: &[Stage]) -> impl Iterator<Item = (Section, Vec<Stage>)> {
    let all = Section::ALL.into_iter().map(|section| (section, section.select(stages)));
    all.filter(|(_, stages)| !stages.is_empty())
}

/// Fails before anything is measured if [`write`] would fail, or would lose rows.
pub(crate) fn check(stages: &[Stage]) -> Result<()> {
    for (section, _) in by_section(stages) {
        let all = section.select(Stage::value_variants());
        ensure!(
            all.iter().all(|it| stages.contains(it)),
            "--write needs all of {all:?}: they share a table"
        );
        with_table(section, "")?;
    }
    let readme = std::fs::read_to_string(path(README))?;
    for (key, _) in IN_README {
        ensure!(readme.contains(&chart_link(key)), "{README} has no row for {key}");
    }
    Ok(())
}

/// Replaces the table of this section, and the charts and rows of README that were measured.
pub(crate) fn write(section: Section, text: &str, sheet: &Sheet) -> Result<()> {
    std::fs::write(path(BENCHMARKS), with_table(section, text)?)?;
    let readme = std::fs::read_to_string(path(README))?;
    let lines =
        readme.lines().map(|line| readme_row(line, sheet).unwrap_or_else(|| line.to_owned()));
    std::fs::write(path(README), lines.map(|line| line + "\n").collect::<String>())?;
    draw_charts(sheet)
}

/// The new text of this line, if it is the row of a figure that was measured.
fn readme_row(line: &str, sheet: &Sheet) -> Option<String> {
    let (key, other) = IN_README.iter().find(|(key, _)| line.contains(&chart_link(key)))?;
    sheet.of(Subject::Yakt, key).first()?;
    let cells = report::cells(sheet, figures::find(key), &[Subject::Yakt, *other], &[*other], true);
    Some(format!("| [{}]{} | {} |", cells[0], chart_link(key), cells[1..4].join(" | ")))
}

fn chart_link(key: &str) -> String {
    format!("(docs/{CHARTS}/{key}.svg)")
}

/// A chart of each figure that compares.
fn draw_charts(sheet: &Sheet) -> Result<()> {
    let directory = path("docs").join(CHARTS);
    std::fs::create_dir_all(&directory)?;
    for figure in TABLE.iter().filter(|it| it.better != Better::Neither) {
        let values = sheet.subjects().iter();
        let values = values.map(|subject| (subject.name(), sheet.of(*subject, figure.key)));
        let values: Vec<_> = values.filter(|(_, values)| !values.is_empty()).collect();
        if !values.is_empty() {
            let file = directory.join(format!("{}.svg", figure.key));
            std::fs::write(file, chart::draw(figure, &values))?;
        }
    }
    for growth in GROWTHS {
        if let Some(picture) = growth::draw(growth, sheet) {
            std::fs::write(directory.join(format!("{}.svg", growth.key)), picture)?;
        }
    }
    Ok(())
}

/// The page with this text as the table of this section.
fn with_table(section: Section, text: &str) -> Result<String> {
    let old = std::fs::read_to_string(path(BENCHMARKS)).context(BENCHMARKS)?;
    let mark = section.mark();
    let parts = old.split_once(&mark).and_then(|(before, rest)| {
        let (_, after) = rest.split_once(TABLE_ENDS)?;
        Some((before, after))
    });
    let (before, after) = parts.with_context(|| format!("{BENCHMARKS} lacks the line {mark}"))?;
    Ok(format!("{before}{mark}\n\n{text}\n{TABLE_ENDS}{after}"))
}

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

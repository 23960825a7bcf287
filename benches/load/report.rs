//! Formats the results as Markdown.

use std::fmt::Write as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::figures::{self, Better, Figure, TABLE};
use crate::growth;
use crate::process::Machine;
use crate::stats::median;
use crate::subject::Subject;

/// Where the charts are, beside `docs/benchmarks.md`.
pub(crate) const CHARTS: &str = "charts";

/// All values of all figures, one for each run of each subject (several for the floor).
pub(crate) struct Sheet {
    subjects: Vec<Subject>,
    values: Vec<(Subject, &'static str, f64)>,
    troubles: Vec<String>,
    remarks: Vec<String>,
}

impl Sheet {
    pub(crate) fn new(subjects: &[Subject]) -> Self {
        Self {
            subjects: subjects.to_vec(),
            values: Vec::new(),
            troubles: Vec::new(),
            remarks: Vec::new(),
        }
    }

    pub(crate) fn note(&mut self, subject: Subject, key: &'static str, value: f64) {
        let figure = figures::find(key);
        let digits = figure.digits;
        eprintln!("  {}: {}: {value:.digits$}", subject.name(), figure.about);
        self.values.push((subject, key, value));
    }

    /// Something could not be measured.
    pub(crate) fn trouble(&mut self, subject: Subject, what: String) {
        let trouble = format!("{}: {what}", subject.name());
        eprintln!("  {trouble}");
        self.troubles.push(trouble);
    }

    /// Something was left out on purpose. Said once.
    pub(crate) fn remark(&mut self, remark: String) {
        if !self.remarks.contains(&remark) {
            self.remarks.push(remark);
        }
    }

    pub(crate) fn troubles(&self) -> &[String] {
        &self.troubles
    }

    /// The value noted last.
    pub(crate) fn last(&self, subject: Subject, key: &str) -> f64 {
        self.of(subject, key).last().copied().unwrap_or(f64::NAN)
    }

    /// The values of all runs.
    pub(crate) fn of(&self, subject: Subject, key: &str) -> Vec<f64> {
        let mine = self.values.iter().filter(|it| it.0 == subject && it.1 == key);
        mine.map(|it| it.2).collect()
    }

    /// Who was measured, in the order of the table.
    pub(crate) fn subjects(&self) -> &[Subject] {
        &self.subjects
    }

    /// The middle of all runs; not a number where it was not measured.
    pub(crate) fn median(&self, subject: Subject, key: &str) -> f64 {
        median(&self.of(subject, key))
    }
}

/// All figures, with what must be known to read them.
pub(crate) fn markdown(sheet: &Sheet, machine: &Machine, runs: u32, took: Duration) -> String {
    let mut text = format!(
        "{}: median (least to most) of {runs} runs on {}, load average {:.1} to {:.1}, {} s in all; \
         generator and controllers share the cores. × is how many times better YAKt is. {}\n\n",
        today(),
        machine.name,
        machine.load.0,
        machine.load.1,
        took.as_secs(),
        machine.versions,
    );
    table(&mut text, sheet);
    growth::tables(&mut text, sheet, CHARTS);
    for remark in &sheet.remarks {
        let _ = writeln!(text, "\n{remark}");
    }
    for trouble in &sheet.troubles {
        let _ = writeln!(text, "\nNot measured: {trouble}");
    }
    text
}

/// A table of all figures that were measured.
fn table(text: &mut String, sheet: &Sheet) {
    let is_measured = |subject: &Subject| sheet.values.iter().any(|it| it.0 == *subject);
    let subjects: Vec<Subject> = sheet.subjects.iter().copied().filter(is_measured).collect();
    let others = subjects.iter().filter(|it| **it != Subject::Yakt);
    let others: Vec<Subject> = others.copied().collect();
    let compares = others.len() < subjects.len();
    let mut head = vec!["Figure".to_owned()];
    head.extend(subjects.iter().map(|it| it.name().to_owned()));
    if compares {
        head.extend(others.iter().map(|it| format!("× {}", it.name())));
    }
    row(text, &head);
    row(text, &vec!["---".to_owned(); head.len()]);
    for figure in TABLE.iter().filter(|figure| sheet.values.iter().any(|it| it.1 == figure.key)) {
        let mut cells = cells(sheet, figure, &subjects, &others, compares);
        if compares && figure.better != Better::Neither {
            cells[0] = format!("[{}]({CHARTS}/{}.svg)", cells[0], figure.key);
        }
        row(text, &cells);
    }
}

/// The project's targets for the measured figures. They are printed, and not written into the manual.
pub(crate) fn targets(sheet: &Sheet) -> String {
    let mut text = String::new();
    for figure in TABLE.iter().filter(|figure| figure.target.is_some()) {
        let value = sheet.median(Subject::Yakt, figure.key);
        if value.is_finite() {
            let _ = writeln!(text, "Target: {}: {}", figure.about, target(figure, value));
        }
    }
    text
}

/// The name of a figure, its values, and with `compares` its ratios.
pub(crate) fn cells(
    sheet: &Sheet,
    figure: &Figure,
    subjects: &[Subject],
    others: &[Subject],
    compares: bool,
) -> Vec<String> {
    let mut cells = vec![figure.about.to_owned()];
    let value = |subject: &Subject| {
        let values = sheet.of(*subject, figure.key);
        let least = values.iter().copied().fold(f64::INFINITY, f64::min);
        let most = values.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        let digits = figure.digits;
        match values.len() {
            0 => "–".to_owned(),
            1 => format!("{:.digits$}", values[0]),
            _ => format!("{:.digits$} ({least:.digits$} to {most:.digits$})", median(&values)),
        }
    };
    cells.extend(subjects.iter().map(value));
    if !compares {
        return cells;
    }
    let mine = sheet.median(Subject::Yakt, figure.key);
    for other in others {
        let theirs = sheet.median(*other, figure.key);
        let ratio = match figure.better {
            Better::Less => theirs / mine,
            Better::More => mine / theirs,
            Better::Neither => f64::NAN,
        };
        let shown = ratio.is_finite() && mine > 0.0 && theirs > 0.0;
        cells.push(if shown { format!("{ratio:.1}") } else { String::new() });
    }
    cells
}

/// What was asked for, and whether it was reached, or by how much not.
fn target(figure: &Figure, mine: f64) -> String {
    let Some(target) = figure.target else {
        return String::new();
    };
    let sign = if figure.better == Better::More { "≥" } else { "≤" };
    if figure.is_met(mine) {
        return format!("{sign} {target}: met");
    }
    let (digits, off) = (figure.digits, (mine - target).abs());
    format!("{sign} {target}: **missed** by {off:.digits$}")
}

fn row(text: &mut String, cells: &[String]) {
    let _ = writeln!(text, "| {} |", cells.join(" | "));
}

/// The day, as people write it.
fn today() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let days = now.map_or(0, |now| now.as_secs() / 86_400) as i64;
    date(days)
}

/// The day so many days after 1970-01-01, by counting eras of 400 years that begin in March.
fn date(days: i64) -> String {
    let shifted = days + 719_468;
    let (era, day) = (shifted.div_euclid(146_097), shifted.rem_euclid(146_097));
    let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let (month, later) = if month < 10 { (month + 3, 0) } else { (month - 9, 1) };
    format!("{:04}-{month:02}-{day:02}", year + era * 400 + later)
}

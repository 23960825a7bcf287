//! Formats the results as Markdown.

use std::fmt::Write as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use testkit::cluster::Subject;

use crate::figures::{self, Better, Figure, TABLE};
use crate::growth;
use crate::process::Machine;
use crate::stats::median;

/// Where the charts are, beside `docs/benchmarks.md`.
pub(crate) const CHARTS: &str = "charts";

/// All values of all figures, one for each run of each subject (several for the floor).
pub(crate) struct Results {
    subjects: Vec<Subject>,
    values: Vec<(Subject, &'static str, f64)>,
    failures: Vec<String>,
    remarks: Vec<String>,
}

impl Results {
    pub(crate) fn new(subjects: &[Subject]) -> Self {
        Self {
            subjects: subjects.to_vec(),
            values: Vec::new(),
            failures: Vec::new(),
            remarks: Vec::new(),
        }
    }

    pub(crate) fn record(&mut self, subject: Subject, key: &'static str, value: f64) {
        let figure = figures::find(key);
        let digits = figure.digits;
        eprintln!("  {}: {}: {value:.digits$}", subject.name(), figure.description);
        self.values.push((subject, key, value));
    }

    /// Something could not be measured.
    pub(crate) fn record_failure(&mut self, subject: Subject, reason: String) {
        let failure = format!("{}: {reason}", subject.name());
        eprintln!("  {failure}");
        self.failures.push(failure);
    }

    /// Something was left out on purpose. Said once.
    pub(crate) fn add_remark(&mut self, remark: String) {
        if !self.remarks.contains(&remark) {
            self.remarks.push(remark);
        }
    }

    pub(crate) fn failures(&self) -> &[String] {
        &self.failures
    }

    /// The value noted last.
    pub(crate) fn last(&self, subject: Subject, key: &str) -> f64 {
        self.values_of(subject, key).last().copied().unwrap_or(f64::NAN)
    }

    /// The values of all runs.
    pub(crate) fn values_of(&self, subject: Subject, key: &str) -> Vec<f64> {
        let entries = self.values.iter().filter(|entry| entry.0 == subject && entry.1 == key);
        entries.map(|entry| entry.2).collect()
    }

    /// Who was measured, in the order of the table.
    pub(crate) fn subjects(&self) -> &[Subject] {
        &self.subjects
    }

    /// The middle of all runs; not a number where it was not measured.
    pub(crate) fn median(&self, subject: Subject, key: &str) -> f64 {
        median(&self.values_of(subject, key))
    }
}

/// All figures, with what must be known to read them.
pub(crate) fn markdown(
    results: &Results,
    machine: &Machine,
    runs: u32,
    elapsed: Duration,
) -> String {
    let mut text = format!(
        "{}: median (least to most) of {runs} runs on {}, load average {:.1} to {:.1}, {} s in all; \
         generator and controllers share the cores. × is how many times better YAKt is. {}\n\n",
        today(),
        machine.name,
        machine.load.0,
        machine.load.1,
        elapsed.as_secs(),
        machine.versions,
    );
    write_table(&mut text, results);
    growth::tables(&mut text, results, CHARTS);
    for remark in &results.remarks {
        let _ = writeln!(text, "\n{remark}");
    }
    for failure in &results.failures {
        let _ = writeln!(text, "\nNot measured: {failure}");
    }
    text
}

/// A table of all figures that were measured.
fn write_table(text: &mut String, results: &Results) {
    let is_measured = |subject: &Subject| results.values.iter().any(|entry| entry.0 == *subject);
    let subjects: Vec<Subject> = results.subjects.iter().copied().filter(is_measured).collect();
    let others = subjects.iter().filter(|subject| **subject != Subject::Yakt);
    let others: Vec<Subject> = others.copied().collect();
    let with_ratios = others.len() < subjects.len();
    let mut header = vec!["Figure".to_owned()];
    header.extend(subjects.iter().map(|subject| subject.name().to_owned()));
    if with_ratios {
        header.extend(others.iter().map(|subject| format!("× {}", subject.name())));
    }
    write_row(text, &header);
    write_row(text, &vec!["---".to_owned(); header.len()]);
    for figure in
        TABLE.iter().filter(|figure| results.values.iter().any(|entry| entry.1 == figure.key))
    {
        let mut cells = cells(results, figure, &subjects, &others, with_ratios);
        if with_ratios && figure.better != Better::Neither {
            cells[0] = format!("[{}]({CHARTS}/{}.svg)", cells[0], figure.key);
        }
        write_row(text, &cells);
    }
}

/// The project's targets for the measured figures. They are printed, and not written into the manual.
pub(crate) fn targets(results: &Results) -> String {
    let mut text = String::new();
    for figure in TABLE.iter().filter(|figure| figure.target.is_some()) {
        let value = results.median(Subject::Yakt, figure.key);
        if value.is_finite() {
            let _ =
                writeln!(text, "Target: {}: {}", figure.description, target_status(figure, value));
        }
    }
    text
}

/// The name of a figure, its values, and with `with_ratios` its ratios.
pub(crate) fn cells(
    results: &Results,
    figure: &Figure,
    subjects: &[Subject],
    others: &[Subject],
    with_ratios: bool,
) -> Vec<String> {
    let mut cells = vec![figure.description.to_owned()];
    let value = |subject: &Subject| {
        let values = results.values_of(*subject, figure.key);
        let min = values.iter().copied().fold(f64::INFINITY, f64::min);
        let max = values.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        let digits = figure.digits;
        match values.len() {
            0 => "–".to_owned(),
            1 => format!("{:.digits$}", values[0]),
            _ => format!("{:.digits$} ({min:.digits$} to {max:.digits$})", median(&values)),
        }
    };
    cells.extend(subjects.iter().map(value));
    if !with_ratios {
        return cells;
    }
    let yakt_value = results.median(Subject::Yakt, figure.key);
    for other in others {
        let other_value = results.median(*other, figure.key);
        let ratio = match figure.better {
            Better::Less => other_value / yakt_value,
            Better::More => yakt_value / other_value,
            Better::Neither => f64::NAN,
        };
        let is_valid = ratio.is_finite() && yakt_value > 0.0 && other_value > 0.0;
        cells.push(if is_valid { format!("{ratio:.1}") } else { String::new() });
    }
    cells
}

/// What was asked for, and whether it was reached, or by how much not.
fn target_status(figure: &Figure, yakt_value: f64) -> String {
    let Some(target) = figure.target else {
        return String::new();
    };
    let sign = if figure.better == Better::More { "≥" } else { "≤" };
    if figure.is_met(yakt_value) {
        return format!("{sign} {target}: met");
    }
    let (digits, shortfall) = (figure.digits, (yakt_value - target).abs());
    format!("{sign} {target}: **missed** by {shortfall:.digits$}")
}

fn write_row(text: &mut String, cells: &[String]) {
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
    let (month, year_carry) = if month < 10 { (month + 3, 0) } else { (month - 9, 1) };
    format!("{:04}-{month:02}-{day:02}", year + era * 400 + year_carry)
}

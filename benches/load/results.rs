//! The measured values, by stage and subject. They are kept in a file, so that one stage can be repeated alone.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use testkit::cluster::Subject;

use crate::figures;
use crate::process::{self, Machine};
use crate::stages::Stage;
use crate::stats::median;

/// The controller that YAKt is compared with: Apache's with its fastest setting.
pub(crate) const APACHE: Subject = Subject::Tuned;

/// All results of one binary.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Results {
    #[serde(skip)]
    path: PathBuf,
    /// The stage that gets the recorded values.
    #[serde(skip)]
    current_stage: String,
    pub(crate) machine: Machine,
    pub(crate) stages: Vec<StageResult>,
}

/// The results of one stage for one subject.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct StageResult {
    pub(crate) stage: String,
    pub(crate) subject: String,
    pub(crate) seconds: f64,
    /// The machine's load average at the end.
    pub(crate) load_average: f64,
    /// The key of a figure with the value of one run.
    values: Vec<(String, f64)>,
    pub(crate) reads: Vec<ReadResult>,
    pub(crate) failures: Vec<String>,
    pub(crate) remarks: Vec<String>,
}

/// The cost of one read at one size of the cluster.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadResult {
    pub(crate) name: String,
    pub(crate) partitions: usize,
    pub(crate) first_ms: f64,
    pub(crate) median_ms: f64,
    pub(crate) longest_write_ms: f64,
    pub(crate) response_bytes: Option<usize>,
}

impl StageResult {
    fn matches_stage_and_subject(&self, stage: &str, subject: Subject) -> bool {
        self.stage == stage && self.subject == subject.name()
    }
}

impl Results {
    /// The results in this file; none if it does not exist.
    pub(crate) fn load(path: PathBuf) -> Result<Self> {
        if !path.exists() {
            return Ok(Self { path, ..Self::default() });
        }
        let results = serde_json::from_slice(&std::fs::read(&path)?);
        let results = results.with_context(|| path.display().to_string())?;
        Ok(Self { path, ..results })
    }

    pub(crate) fn save(&self) -> Result<()> {
        let temporary = self.path.with_extension("tmp");
        std::fs::write(&temporary, serde_json::to_vec_pretty(self)?)?;
        Ok(std::fs::rename(temporary, &self.path)?)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn set_machine(&mut self, machine: Machine) {
        self.machine = machine;
    }

    /// Only the results of these stages and subjects.
    pub(crate) fn select(mut self, stages: &[Stage], subjects: &[Subject]) -> Self {
        self.stages.retain(|result| {
            stages.iter().any(|stage| stage.name() == result.stage)
                && subjects.iter().any(|subject| subject.name() == result.subject)
        });
        self
    }

    pub(crate) fn has_stage(&self, stage: Stage, subject: Subject) -> bool {
        self.stages.iter().any(|result| result.matches_stage_and_subject(&stage.name(), subject))
    }

    /// Discards the earlier results of this stage and subject.
    pub(crate) fn clear_stage(&mut self, stage: Stage, subject: Subject) {
        self.stages.retain(|result| !result.matches_stage_and_subject(&stage.name(), subject));
    }

    /// Assigns all that is recorded from now on to this stage.
    pub(crate) fn enter_stage(&mut self, stage: Stage) {
        eprintln!("{}: {}", stage.name(), stage.description());
        self.current_stage = stage.name();
    }

    fn current_stage_result(&mut self, subject: Subject) -> &mut StageResult {
        let stage = &self.current_stage;
        let index =
            self.stages.iter().position(|result| result.matches_stage_and_subject(stage, subject));
        let index = index.unwrap_or_else(|| {
            self.stages.push(StageResult {
                stage: stage.clone(),
                subject: subject.name().to_owned(),
                ..StageResult::default()
            });
            self.stages.len() - 1
        });
        &mut self.stages[index]
    }

    /// Adds the value of one run.
    pub(crate) fn record(&mut self, subject: Subject, key: &str, value: f64) {
        let figure = figures::find_figure(key);
        if !value.is_finite() {
            return self.record_failure(subject, format!("no value for {}", figure.description));
        }
        eprintln!(
            "  {}: {}: {value:.*}",
            subject.name(),
            figure.description,
            figure.decimal_digit_count
        );
        self.current_stage_result(subject).values.push((key.to_owned(), value));
    }

    pub(crate) fn record_read(&mut self, read_result: ReadResult) {
        let ReadResult { name, median_ms, longest_write_ms, .. } = &read_result;
        eprintln!("  {name}: {median_ms:.1} ms, longest write {longest_write_ms:.1} ms");
        self.current_stage_result(Subject::Yakt).reads.push(read_result);
    }

    pub(crate) fn record_duration(&mut self, subject: Subject, duration: Duration) {
        let result = self.current_stage_result(subject);
        result.seconds += duration.as_secs_f64();
        result.load_average = process::load_average();
    }

    /// Notes that something could not be measured.
    pub(crate) fn record_failure(&mut self, subject: Subject, reason: String) {
        eprintln!("  {}: FAILED: {reason}", subject.name());
        self.current_stage_result(subject).failures.push(reason);
    }

    /// Adds a sentence that is needed to read YAKt's figures, once.
    pub(crate) fn add_remark(&mut self, remark: String) {
        self.add_remark_about(Subject::Yakt, remark);
    }

    /// The same for the figures of any subject.
    pub(crate) fn add_remark_about(&mut self, subject: Subject, remark: String) {
        let remarks = &mut self.current_stage_result(subject).remarks;
        if !remarks.contains(&remark) {
            remarks.push(remark);
        }
    }

    /// The names of the stages with a failure.
    pub(crate) fn failed_stages(&self) -> Vec<&str> {
        let failed_results = self.stages.iter().filter(|result| !result.failures.is_empty());
        let mut names: Vec<&str> = failed_results.map(|result| result.stage.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// The values of all runs.
    pub(crate) fn figure_values(&self, subject: Subject, key: &str) -> Vec<f64> {
        let results = self.stages.iter().filter(|result| result.subject == subject.name());
        let values = results.flat_map(|result| &result.values);
        values.filter(|(value_key, _)| value_key == key).map(|(_, value)| *value).collect()
    }

    /// The median of all runs; not a number if the figure was not measured.
    pub(crate) fn median(&self, subject: Subject, key: &str) -> f64 {
        median(&self.figure_values(subject, key))
    }
}

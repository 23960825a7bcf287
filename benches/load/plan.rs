//! Defines what is measured, how often, and in which order the subjects run.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum};
use testkit::cluster::{Environment, Subject};

use crate::process::Machine;
use crate::report::{self, Results};
use crate::stages::{self, Stage};
use crate::write_docs;

/// Measures YAKt, and Apache Kafka's controller beside it in the same run: first YAKt, then Apache
/// with its append linger at 0 where that is felt, then Apache with its defaults; in the next run the
/// other way about.
/// Prints a table of medians (least to most) with ratios and targets.
#[derive(Parser)]
#[command(name = "scripts/bench")]
pub(crate) struct Plan {
    /// One run of short loads: shows that everything works; its figures mean little.
    #[arg(long)]
    quick: bool,
    /// Only these stages, as a list with commas.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "STAGE")]
    only: Vec<Stage>,
    /// Who is measured.
    #[arg(long, value_enum, default_value_t = SubjectSelection::Both)]
    subject: SubjectSelection,
    /// How many runs; of each figure the table has the median.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=20))]
    runs: Option<u32>,
    /// Also into docs/benchmarks.md and README.md. With --only, all stages of a section or none.
    #[arg(long, conflicts_with = "subject")]
    write: bool,
    /// So many minutes of load with LAN timeouts, in which no election may happen.
    #[arg(long, value_name = "MINUTES")]
    steady: Option<u64>,
    /// Apache Kafka's jars.
    #[arg(long, value_name = "DIR", default_value = "target/compat/libs")]
    kafka_libs: PathBuf,
    /// The binary to measure; else the one built beside this program.
    #[arg(long, value_name = "FILE", default_value = env!("CARGO_BIN_EXE_yakt"))]
    yakt: PathBuf,
    /// Cargo says this to every benchmark.
    #[arg(long, hide = true)]
    bench: bool,
    /// What the stage `image` asks of a process of its own.
    #[arg(long, hide = true)]
    image_shape: Option<usize>,
}

/// The value of `--subject`.
#[derive(Clone, Copy, ValueEnum)]
enum SubjectSelection {
    Yakt,
    Apache,
    Both,
}

impl SubjectSelection {
    fn subjects(self) -> &'static [Subject] {
        match self {
            Self::Yakt => &[Subject::Yakt],
            Self::Apache => &[Subject::Tuned, Subject::Apache],
            Self::Both => &[Subject::Yakt, Subject::Tuned, Subject::Apache],
        }
    }
}

/// How long and how much each stage may.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    /// Before anything is measured under load; a JVM needs it.
    pub(crate) warm_up: Duration,
    /// The stages of single writes warm up until their latency stops falling, but no longer than this.
    pub(crate) warm_up_max: Duration,
    /// Of each closed loop.
    pub(crate) duration: Duration,
    /// Of each closed loop.
    pub(crate) requests_max: u64,
    /// Until resident memory is read.
    pub(crate) idle_duration: Duration,
    pub(crate) restarts: usize,
    pub(crate) propagations: usize,
    /// Partitions that others than YAKt are asked to hold.
    pub(crate) apache_partitions_max: usize,
    /// Partitions of a cluster whose past is looked at.
    pub(crate) history_partitions: usize,
    /// Partitions that a broker leads when it stops sending heartbeats.
    pub(crate) fenced_max: usize,
    /// Heartbeats are counted for so long.
    pub(crate) heartbeat_duration: Duration,
    pub(crate) hostile_duration: Duration,
    pub(crate) failovers: usize,
    /// Load before the fail-overs of a LAN.
    pub(crate) steady_duration: Duration,
    pub(crate) syncs: usize,
}

const FULL: Workload = Workload {
    warm_up: Duration::from_secs(6),
    warm_up_max: Duration::from_secs(150),
    duration: Duration::from_secs(4),
    requests_max: 200_000,
    idle_duration: Duration::from_secs(60),
    restarts: 3,
    propagations: 200,
    apache_partitions_max: 1_000_000,
    history_partitions: 100_000,
    fenced_max: 100_000,
    heartbeat_duration: Duration::from_secs(6),
    hostile_duration: Duration::from_secs(5),
    failovers: 10,
    steady_duration: Duration::from_secs(20),
    syncs: 1_000,
};

const QUICK: Workload = Workload {
    warm_up: Duration::from_secs(1),
    warm_up_max: Duration::from_secs(1),
    duration: Duration::from_millis(1_500),
    requests_max: 50_000,
    idle_duration: Duration::from_secs(3),
    restarts: 2,
    propagations: 50,
    apache_partitions_max: 100_000,
    history_partitions: 10_000,
    fenced_max: 100_000,
    heartbeat_duration: Duration::from_secs(4),
    hostile_duration: Duration::from_secs(2),
    failovers: 2,
    steady_duration: Duration::from_secs(4),
    syncs: 300,
};

/// Runs of a full measurement.
const RUNS: u32 = 3;

impl Plan {
    /// Measures, and shows the table.
    pub(crate) async fn execute(self) -> Result<()> {
        if let Some(shape) = self.image_shape {
            return stages::image::print_shape(shape);
        }
        let stages = if self.only.is_empty() { Stage::value_variants() } else { &self.only };
        if self.write {
            write_docs::check(stages)?;
        }
        let subjects = self.subject.subjects();
        let env = Environment::new(&self.yakt, &self.kafka_libs)?;
        ensure!(
            subjects == [Subject::Yakt] || env.has_apache(),
            "Apache Kafka's jars are not in {}: scripts/setup brings them",
            self.kafka_libs.display()
        );
        let mut workload = if self.quick { QUICK } else { FULL };
        workload.steady_duration =
            self.steady.map_or(workload.steady_duration, Duration::from_mins);
        let runs = self.runs.unwrap_or(if self.quick { 1 } else { RUNS });
        let mut is_complete = true;
        for (section, stages) in write_docs::by_section(stages) {
            let (text, results) = self.measure(&stages, runs, &env, &workload).await?;
            println!("{text}\n{}", report::targets(&results));
            if self.write {
                write_docs::write(section, &text, &results)?;
            }
            is_complete &= results.failures().is_empty();
        }
        ensure!(is_complete, "not everything could be measured");
        Ok(())
    }

    /// Runs these stages so many times. Returns their figures, as Markdown and as values.
    async fn measure(
        &self,
        stages: &[Stage],
        runs: u32,
        env: &Environment,
        workload: &Workload,
    ) -> Result<(String, Results)> {
        let subjects = self.subject.subjects();
        let (start, mut results, mut machine) =
            (Instant::now(), Results::new(subjects), Machine::detect(&self.kafka_libs));
        let mut text = String::new();
        for run in 1..=runs {
            let mut order = subjects.to_vec();
            if run % 2 == 0 {
                order.reverse();
            }
            for stage in stages {
                eprintln!("run {run} of {runs}: {}", stage.description());
                stages::measure(*stage, run, &order, env, workload, &mut results).await;
                machine.update_load();
                text = report::markdown(&results, &machine, run, start.elapsed());
                // Should this program end early, here is what it knew.
                std::fs::write(env.work_dir().join("table.md"), &text)?;
            }
        }
        Ok((text, results))
    }
}

//! The options of the benchmark, and the size of each load.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use testkit::cluster::{Environment, Subject};

use crate::process::{self, Machine};
use crate::results::{APACHE, Results};
use crate::stages::{self, Stage};
use crate::{report, write_docs};

/// Measures YAKt and Apache Kafka's controller, stage by stage, and prints a table of medians.
#[derive(Parser)]
#[command(name = "scripts/bench")]
pub(crate) struct Plan {
    /// One run of short loads and small clusters: shows that everything works; its figures mean little.
    #[arg(long)]
    quick: bool,
    /// Only these stages, as a list with commas. Their results replace the kept ones.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "STAGE")]
    only: Vec<Stage>,
    /// The controllers that are measured.
    #[arg(long, value_enum, default_value_t = SubjectSelection::Both)]
    subject: SubjectSelection,
    /// Measure each of YAKt's stages so many times, instead of the main figures three times and the others once.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=20))]
    runs: Option<u32>,
    /// Write the kept results of all stages into benches/RESULTS.md, the manual and the chart of README.md.
    #[arg(long)]
    write: bool,
    /// Measure nothing, and only draw that chart again from benches/RESULTS.md.
    #[arg(long, conflicts_with_all = ["only", "runs", "write", "report"])]
    chart: bool,
    /// Measure nothing, and use the kept results.
    #[arg(long, conflicts_with_all = ["only", "runs"])]
    report: bool,
    /// The file of the kept results; by default one for each binary in target/bench.
    #[arg(long, value_name = "FILE")]
    results: Option<PathBuf>,
    /// Also ten million partitions in the stages scale and fleet.
    #[arg(long)]
    ten_million: bool,
    /// So many minutes of load with LAN timeouts, in which no election may happen.
    #[arg(long, value_name = "MINUTES")]
    steady: Option<u64>,
    /// Apache Kafka's jars.
    #[arg(long, value_name = "DIR", default_value = "target/compat/libs")]
    kafka_libs: PathBuf,
    /// The binary to measure; by default $YAKT, or the one built beside this program.
    #[arg(long, value_name = "FILE")]
    yakt: Option<PathBuf>,
    /// Cargo passes this to every benchmark.
    #[arg(long, hide = true)]
    bench: bool,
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
            Self::Apache => &[APACHE],
            Self::Both => &[Subject::Yakt, APACHE],
        }
    }
}

/// The durations and sizes of the loads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    /// Measurements of each main figure.
    pub(crate) run_count: u32,
    /// Measurements of YAKt's other figures.
    pub(crate) minor_run_count: u32,
    /// Load before a measurement of YAKt alone.
    pub(crate) warm_up_duration: Duration,
    /// The longest warm-up of YAKt in the stages of writes. It has no compiler that needs more.
    pub(crate) yakt_warm_up_max: Duration,
    /// Apache's controller warms up until it has stopped getting faster, within these limits.
    pub(crate) apache_warm_up_min: Duration,
    pub(crate) apache_warm_up_max: Duration,
    /// Of each closed loop.
    pub(crate) load_duration: Duration,
    /// Of each closed loop.
    pub(crate) requests_max: u64,
    /// Until resident memory is read.
    pub(crate) idle_duration: Duration,
    pub(crate) propagation_count: usize,
    /// The largest size in the stage `scale`.
    pub(crate) partitions_max: usize,
    /// The two sizes of the cluster whose reads are measured.
    pub(crate) read_partition_counts: [usize; 2],
    /// The brokers of the stage `fleet`.
    pub(crate) fleet_size: i32,
    /// Heartbeats are counted for so long.
    pub(crate) heartbeat_duration: Duration,
    pub(crate) hostile_duration: Duration,
    /// Failures of each kind.
    pub(crate) failover_count: usize,
    /// Load before the failovers with LAN timeouts.
    pub(crate) steady_load_duration: Duration,
    pub(crate) disk_sync_count: usize,
}

const FULL: Workload = Workload {
    run_count: 3,
    minor_run_count: 1,
    warm_up_duration: Duration::from_secs(2),
    yakt_warm_up_max: Duration::from_secs(8),
    apache_warm_up_min: Duration::from_secs(90),
    apache_warm_up_max: Duration::from_secs(150),
    load_duration: Duration::from_secs(3),
    requests_max: 200_000,
    idle_duration: Duration::from_secs(20),
    propagation_count: 200,
    partitions_max: 2_000_000,
    read_partition_counts: [100_000, 1_000_000],
    fleet_size: 2_000,
    heartbeat_duration: Duration::from_secs(6),
    hostile_duration: Duration::from_secs(3),
    failover_count: 5,
    steady_load_duration: Duration::from_secs(12),
    disk_sync_count: 1_000,
};

const QUICK: Workload = Workload {
    run_count: 1,
    minor_run_count: 1,
    warm_up_duration: Duration::from_secs(1),
    yakt_warm_up_max: Duration::from_secs(1),
    apache_warm_up_min: Duration::ZERO,
    apache_warm_up_max: Duration::from_secs(1),
    load_duration: Duration::from_millis(1_500),
    requests_max: 50_000,
    idle_duration: Duration::from_secs(3),
    propagation_count: 50,
    partitions_max: 100_000,
    read_partition_counts: [10_000, 100_000],
    fleet_size: 100,
    heartbeat_duration: Duration::from_secs(4),
    hostile_duration: Duration::from_secs(2),
    failover_count: 1,
    steady_load_duration: Duration::from_secs(4),
    disk_sync_count: 300,
};

impl Plan {
    /// Measures, keeps the results, and prints or writes them.
    pub(crate) async fn execute(self) -> Result<()> {
        if self.chart {
            return write_docs::write_chart();
        }
        let binary = self.yakt.clone().or_else(|| std::env::var_os("YAKT").map(PathBuf::from));
        let binary = binary.unwrap_or_else(|| env!("CARGO_BIN_EXE_yakt").into());
        let bytes = std::fs::read(&binary).with_context(|| binary.display().to_string())?;
        let checksum = crc32c::crc32c(&bytes);
        drop(bytes);
        let env = Environment::new(&binary, &self.kafka_libs)?;
        let suffix = if self.quick { "-quick" } else { "" };
        let default_path = env.work_dir().join(format!("results-{checksum:08x}{suffix}.json"));
        let mut results = Results::load(self.results.clone().unwrap_or(default_path))?;
        eprintln!("Results of {} are kept in {}", binary.display(), results.path().display());

        let mut stages = Stage::value_variants().to_vec();
        stages.retain(|stage| !self.report && (self.only.is_empty() || self.only.contains(stage)));
        let subjects = self.subject.subjects();
        if self.write {
            write_docs::check_docs_writable(&stages, subjects, &results)?;
        }
        if !self.report {
            ensure!(
                subjects == [Subject::Yakt] || env.has_apache(),
                "Apache Kafka's jars are not in {}: run scripts/setup",
                self.kafka_libs.display()
            );
            results.set_machine(Machine::detect(&env, &self.kafka_libs, self.quick)?);
            self.measure_stages(&stages, &env, &mut results).await?;
        }
        if self.write {
            write_docs::write_pages(&results)?;
        }
        if !self.report && !self.write {
            results = results.select(&stages, subjects);
        }
        println!("{}", report::format_results(&results));
        let failed_stages = results.failed_stages().join(",");
        ensure!(
            failed_stages.is_empty(),
            "not everything was measured: repeat the command with --only {failed_stages}"
        );
        Ok(())
    }

    async fn measure_stages(
        &self,
        stages: &[Stage],
        env: &Environment,
        results: &mut Results,
    ) -> Result<()> {
        process::raise_open_file_limit();
        let (start, workload) = (Instant::now(), self.workload());
        for group in stages.chunk_by(|a, b| a.shares_cluster() && b.shares_cluster()) {
            stages::measure_stage_group(group, self.subject.subjects(), env, &workload, results)
                .await;
            results.save()?;
            eprintln!("{} s so far", start.elapsed().as_secs());
        }
        Ok(())
    }

    fn workload(&self) -> Workload {
        let mut workload = if self.quick { QUICK } else { FULL };
        if let Some(runs) = self.runs {
            workload.run_count = runs;
            workload.minor_run_count = runs;
        }
        if let Some(minutes) = self.steady {
            workload.steady_load_duration = Duration::from_mins(minutes);
        }
        if self.ten_million {
            workload.partitions_max = 10_000_000;
        }
        workload
    }
}

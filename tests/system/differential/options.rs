//! Parses the command line, and sums the results of all seeds.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Parser;
use testkit::cluster::Environment;

use super::coverage::Coverage;
use super::known_differences::KnownDifferences;
use super::{run, tables};

/// Sends the same admin requests to YAKt and to Apache Kafka's controller, and compares.
#[derive(Parser)]
#[command(name = "scripts/suites/differential")]
pub(crate) struct Plan {
    /// The seed of the requests; the same seed makes the same requests.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// So many seeds, from this one on, each with clusters of its own.
    #[arg(long, default_value_t = 1, value_name = "K")]
    pub(crate) seeds: u64,
    /// Number of random requests for each seed.
    #[arg(long, default_value_t = 1_000, value_name = "M")]
    pub(crate) requests: u64,
    /// Everything: ten seeds of a thousand requests and the epilogue. All that is listed, known
    /// differences and error codes, must be seen then.
    #[arg(long, conflicts_with_all = ["seed", "seeds", "requests"])]
    pub(crate) all: bool,
    /// The epilogue alone: requests on which Kafka fails, or after which the clusters diverge.
    #[arg(long, conflicts_with = "all")]
    pub(crate) epilogue: bool,
    /// Most requests come from users who may do some things and not others.
    #[arg(long, conflicts_with_all = ["all", "epilogue"])]
    pub(crate) rights: bool,
    /// Sends no requests: writes what is listed into the tables of tests/system/differential/README.md.
    #[arg(long)]
    write: bool,
    /// YAKt alone: shows what it answers, compares nothing, needs neither Java nor jars.
    #[arg(long)]
    pub(crate) subject_only: bool,
    /// Shows every request with its answer and its records.
    #[arg(long)]
    pub(crate) verbose: bool,
    /// Apache Kafka's jars.
    #[arg(long, value_name = "DIR", default_value = "target/compat/libs")]
    kafka_libs: PathBuf,
    /// The binary to compare; else the one built beside this program.
    #[arg(long, value_name = "FILE", default_value = env!("CARGO_BIN_EXE_yakt"))]
    yakt: PathBuf,
}

/// How many seeds `--all` takes.
const ALL_SEEDS: u64 = 10;

/// What all runs together found.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) known_differences: KnownDifferences,
    pub(crate) coverage: Coverage,
    pub(crate) request_count: u64,
    /// Differences that no line of `known.txt` explains.
    pub(crate) unexplained_difference_count: u64,
}

impl Plan {
    /// Whether no difference was found but known ones.
    pub(crate) async fn execute(&self) -> Result<bool> {
        let (coverage, known_table) =
            (Coverage::default().markdown_table(), KnownDifferences::default().markdown_table());
        tables::write_or_check_tables(
            &[("answers", &coverage), ("known", &known_table)],
            self.write,
        )?;
        if self.write {
            return Ok(true);
        }
        let env = Environment::new(&self.yakt, &self.kafka_libs)?;
        ensure!(
            self.subject_only || env.has_apache(),
            "Apache Kafka's jars are not in {}: scripts/setup brings them",
            self.kafka_libs.display()
        );
        let mut findings = Findings::default();
        for seed in self.seed..self.seed + self.seed_count() {
            let start = Instant::now();
            run::run_seed(self, &env, seed, &mut findings).await?;
            println!("seed {seed}: {} s", start.elapsed().as_secs());
        }
        if self.all || self.epilogue {
            run::run_epilogue(self, &env, &mut findings).await?;
        }
        Ok(self.subject_only || self.print_summary(&findings))
    }

    fn seed_count(&self) -> u64 {
        match (self.all, self.epilogue) {
            (true, _) => ALL_SEEDS,
            (_, true) => 0,
            _ => self.seeds,
        }
    }

    /// Prints what was found. Whether it is as it should be.
    fn print_summary(&self, findings: &Findings) -> bool {
        findings.known_differences.print_report();
        findings.coverage.print_report(self.all);
        let gaps =
            [findings.coverage.gap_messages(), findings.known_differences.stale_entries()].concat();
        // One seed cannot see everything that is listed.
        if self.all {
            println!("Listed and not seen, or seen and not listed:");
            gaps.iter().for_each(|gap| println!("  {gap}"));
        }
        let (requests, differences) =
            (findings.request_count, findings.unexplained_difference_count);
        println!("{requests} requests, {differences} unlisted differences, {} gaps", gaps.len());
        differences == 0 && (gaps.is_empty() || !self.all)
    }
}

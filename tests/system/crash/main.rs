//! Tests the real binary against power loss at arbitrary times: `scripts/suites/crash`.
//!
//! Clients write continuously. At a time chosen by the seed, a node is killed, or its disk loses power and all unsynced
//! data. The node restarts, and every acknowledged write is verified. Snapshots are continuously taken and sent, and
//! the log is purged behind them.
//!
//! | file | what |
//! |---|---|
//! | `options` | the command line: the number of rounds, split among successive clusters |
//! | `run` | the rounds of one cluster |
//! | `disk` | a node's file system: `lossy-fs/`, a separate program |
//! | `node` | the YAKt process on that disk |
//! | `writers` | the clients and their acknowledged writes |
//! | `log` | checks of the committed log: no offset ever changes, and no term has a second leadership |

#![allow(clippy::unwrap_used, reason = "a test that cannot go on may panic")]
#![expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a program that reports to people"
)]

mod disk;
mod log;
mod node;
mod options;
mod run;
mod writers;

use std::process::ExitCode;
use std::time::Instant;

use anyhow::Result;
use clap::Parser;

use options::{Environment, Plan};
use run::Stats;

/// Findings shown per cluster; the rest are mostly consequences of these.
const PRINTED_FINDINGS_MAX: usize = 5;

fn main() -> ExitCode {
    match execute_plan(&Plan::parse()) {
        Ok(stats) if stats.findings.is_empty() => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            println!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn execute_plan(plan: &Plan) -> Result<Stats> {
    let env = Environment::new(plan)?;
    let start = Instant::now();
    let runtime = tokio::runtime::Runtime::new()?;
    let mut total = Stats::default();
    let mut rounds = 0;
    for (nodes, seed, count) in plan.cluster_runs() {
        let stats = runtime.block_on(run::run_cluster(&env, nodes, seed, count));
        for finding in stats.findings.iter().take(PRINTED_FINDINGS_MAX) {
            println!("FOUND: {finding}");
        }
        if let Some(omitted_count) = stats.findings.len().checked_sub(PRINTED_FINDINGS_MAX + 1) {
            println!("... and {} more", omitted_count + 1);
        }
        if !stats.findings.is_empty() {
            let directory = env.work_dir.join(format!("{seed}-{nodes}"));
            println!("its files are in {}", directory.display());
        }
        rounds += count;
        total.add(stats);
        if plan.until_finding && !total.findings.is_empty() {
            break;
        }
    }
    let faults: Vec<_> =
        total.fault_counts.iter().map(|(fault, count)| format!("{count} {fault:?}")).collect();
    println!(
        "{rounds} rounds in {} s: {}; {} acknowledged, {} batches compared, {} findings",
        start.elapsed().as_secs(),
        faults.join(", "),
        total.acknowledged_write_count,
        total.compared_batch_count,
        total.findings.len()
    );
    Ok(total)
}

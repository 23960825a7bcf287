//! Benchmarks YAKt and Apache Kafka's controller under the same load: see `scripts/bench --help`.
//!
//! The benchmark uses only the wire protocol, starts and stops the controllers, and measures every latency at the
//! client's socket. Load generator and subject share the machine's cores, as for every figure in `docs/benchmarks.md`.
//! Controller processes and clients come from the test kit, `tests/common`.
//!
//! | file | what |
//! |---|---|
//! | `plan` | what each stage measures, and the order of the subjects |
//! | `stages` | one file per stage: start, idle, image, load, propagate, scale, history, heartbeats, locked, fencing |
//! | | and hostile, failover, broker_crash, backup, switch, moves, policy, maintenance |
//! | `figures` `report` | the figures with their targets; medians and ratios as Markdown |
//! | `chart` `growth` | a chart of each figure; how figures scale |
//! | `write_docs` | `--write`: updates README and the sections of `docs/benchmarks.md` |
//! | `warm_up` | when a controller counts as warm |
//! | `process` | statistics of processes and of the machine, from Linux |
//! | `fake_brokers` | simulated brokers that register and send heartbeats |
//! | `observer` `catch_up` | an observer of the log; a cold observer |
//! | `background_command` | commands that run during a load |
//! | `tls_and_login` | TLS and authentication, for controllers and clients |
//! | `idle_and_hostile_clients` | idle connections and hostile clients |
//! | `closed_loop` `stats` | closed-loop load with fixed numbers of connections and requests; percentiles |
//! | `floor` | baseline latency of the disk |
//! | `shape` | images of a million partitions; shared with `benches/image` |

#![expect(clippy::disallowed_methods, clippy::print_stdout, reason = "a benchmark tells the time")]

mod catch_up;
mod chart;
mod idle_and_hostile_clients;
mod figures;
mod fake_brokers;
mod floor;
mod growth;
mod tls_and_login;
mod observer;
mod write_docs;
mod plan;
mod closed_loop;
mod process;
mod report;
#[allow(dead_code, reason = "shared with benches/image")]
#[path = "../image/shape.rs"]
mod shape;
mod stages;
mod stats;
mod background_command;
mod warm_up;

use std::process::ExitCode;

use clap::Parser;
use testkit::foreground;

fn main() -> ExitCode {
    match foreground::run(plan::Plan::parse().execute()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

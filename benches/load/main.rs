//! Benchmarks YAKt and Apache Kafka's controller under the same load: see `scripts/bench --help`.
//!
//! The benchmark uses only the wire protocol, starts and stops the controllers, and measures every latency at the
//! client's socket. Load generator and subject share the machine's cores, as for every figure in `docs/benchmarks.md`.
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
//! | `subject` `process` | controller processes: format, start, kill; their statistics from Linux |
//! | `client` `fake_brokers` | one Kafka protocol connection; simulated brokers that register and send heartbeats |
//! | `observer` `catch_up` | an observer of the log; a cold observer |
//! | `background_command` | commands that run during a load |
//! | `http_client` | HTTP requests and change streams |
//! | `tls_and_login` | TLS and authentication, for controllers and clients |
//! | `idle_and_hostile_clients` | idle connections and hostile clients |
//! | `closed_loop` `stats` | closed-loop load with fixed numbers of connections and requests; percentiles |
//! | `floor` | baseline latency of the disk |
//! | `foreground` | one thread that can be interrupted |
//! | `shape` | images of a million partitions; shared with `benches/image` |

#![expect(clippy::disallowed_methods, clippy::print_stdout, reason = "a benchmark tells the time")]

mod catch_up;
mod chart;
#[allow(dead_code, reason = "shared with tests/differential")]
mod client;
mod idle_and_hostile_clients;
mod figures;
mod fake_brokers;
mod floor;
mod foreground;
mod growth;
mod tls_and_login;
mod observer;
mod write_docs;
mod plan;
mod ports;
mod closed_loop;
mod process;
mod report;
#[allow(dead_code, reason = "shared with benches/image")]
#[path = "../image/shape.rs"]
mod shape;
mod stages;
mod stats;
#[allow(dead_code, reason = "shared with tests/differential")]
mod subject;
mod background_command;
mod warm_up;
mod http_client;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    match foreground::run(plan::Plan::parse().execute()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

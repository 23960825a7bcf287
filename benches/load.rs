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
//! | `shape` | images of a million partitions; shared with `benches/image.rs` |

#![expect(clippy::disallowed_methods, clippy::print_stdout, reason = "a benchmark tells the time")]

#[path = "load/catch_up.rs"]
mod catch_up;
#[path = "load/chart.rs"]
mod chart;
#[allow(dead_code, reason = "shared with tests/differential")]
#[path = "load/client.rs"]
mod client;
#[path = "load/idle_and_hostile_clients.rs"]
mod idle_and_hostile_clients;
#[path = "load/figures.rs"]
mod figures;
#[path = "load/fake_brokers.rs"]
mod fake_brokers;
#[path = "load/floor.rs"]
mod floor;
#[path = "load/foreground.rs"]
mod foreground;
#[path = "load/growth.rs"]
mod growth;
#[path = "load/tls_and_login.rs"]
mod tls_and_login;
#[path = "load/observer.rs"]
mod observer;
#[path = "load/write_docs.rs"]
mod write_docs;
#[path = "load/plan.rs"]
mod plan;
#[path = "load/ports.rs"]
mod ports;
#[path = "load/closed_loop.rs"]
mod closed_loop;
#[path = "load/process.rs"]
mod process;
#[path = "load/report.rs"]
mod report;
#[allow(dead_code, reason = "shared with benches/image.rs")]
#[path = "image/shape.rs"]
mod shape;
#[path = "load/stages/mod.rs"]
mod stages;
#[path = "load/stats.rs"]
mod stats;
#[allow(dead_code, reason = "shared with tests/differential")]
#[path = "load/subject.rs"]
mod subject;
#[path = "load/background_command.rs"]
mod background_command;
#[path = "load/warm_up.rs"]
mod warm_up;
#[path = "load/http_client.rs"]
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

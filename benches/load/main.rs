//! Benchmarks YAKt and Apache Kafka's controller under the same load: see `scripts/bench --help`.
//!
//! The benchmark starts and stops the controllers, uses only their listeners and commands, and measures every latency
//! at the client's socket. Load generator and subject share the machine's cores, so the generator decodes as little as
//! it can. Controller processes and clients come from the test kit, `tests/common`.
//!
//! | file | contents |
//! |---|---|
//! | `plan` | the options, and the size of each load |
//! | `stages` | one file for each stage; which subjects run it, and how often |
//! | `figures` `results` | the figures; their values, which are kept in `target/bench` |
//! | `report` `chart` `write_docs` | the values as Markdown; the main ones as SVG; `--write` |
//! | `warm_up` | when a controller counts as warm |
//! | `process` | statistics of processes and of the machine, from Linux |
//! | `fake_brokers` | simulated brokers that register and send heartbeats |
//! | `broker_fleet` | thousands of them, each with its own connections, that follow the log |
//! | `observer` `catch_up` | an observer of the log; a cold observer |
//! | `canary` | writes at a fixed rate, whose latency is measured beside another load |
//! | `http_reader` `kafka_reader` | clients that discard large responses |
//! | `background_command` | commands that run during a load |
//! | `tls_and_login` | TLS and authentication, for controllers and clients |
//! | `idle_and_hostile_clients` | idle connections and hostile clients |
//! | `closed_loop` `stats` | closed-loop load with fixed numbers of connections and requests; percentiles |
//! | `floor` | baseline latency of the disk |

#![expect(clippy::disallowed_methods, clippy::print_stdout, reason = "a benchmark tells the time")]

mod broker_fleet;
mod canary;
mod catch_up;
mod chart;
mod idle_and_hostile_clients;
mod figures;
mod etcd;
mod fake_brokers;
mod floor;
mod http_reader;
mod kafka_reader;
mod tls_and_login;
mod observer;
mod write_docs;
mod plan;
mod closed_loop;
mod process;
mod report;
mod results;
mod stages;
mod stats;
mod background_command;
mod warm_up;

use std::process::ExitCode;

use clap::Parser;
use testkit::foreground;

fn main() -> ExitCode {
    match foreground::run_single_threaded(plan::Plan::parse().execute()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

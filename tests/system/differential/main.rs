//! Sends the same requests to YAKt and Apache Kafka's controller, and compares them: `scripts/suites/differential`.
//!
//! A seeded generator makes requests, valid and invalid; each goes to a YAKt node and to Kafka's
//! controller, and the answers and the records that came out are compared, with uuids, epochs and
//! times paired by their first appearance. A difference is a bug of YAKt's, or a line of `known.txt`
//! gives the reason for it.
//!
//! | file | what |
//! |---|---|
//! | `options` | the command line: numbers of seeds and requests |
//! | `run` | one history: fixed setup, random requests, snapshot comparison; and the epilogue |
//! | `draw` | the generator, a file for each family of requests |
//! | `encoded_request` | one encoded request, with what is needed to decode its response |
//! | `side` | one subject: its connection, and the image built from its log |
//! | `tree` `normalize` | responses and records as trees; removal of cluster-specific values |
//! | `random_placement` | the properties of a random replica placement that can be compared |
//! | `snapshots` | after the same history both snapshots hold the same records |
//! | `known_differences` `coverage` | differences with a reason; which error codes were seen |
//! | `tables` | both, as tables for the documentation |
//! | `print_results` | the output |

#![allow(clippy::unwrap_used, reason = "a test that cannot go on may panic")]
#![expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a program that reports to people"
)]

mod random_placement;
mod coverage;
mod draw;
mod known_differences;
mod normalize;
mod options;
mod encoded_request;
mod run;
mod print_results;
mod side;
mod snapshots;
mod tables;
mod tree;

use std::process::ExitCode;

use clap::Parser;
use testkit::foreground;

fn main() -> ExitCode {
    match foreground::run_single_threaded(options::Plan::parse().execute()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("differential: {error:#}");
            ExitCode::FAILURE
        }
    }
}

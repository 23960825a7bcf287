//! Tests every input path with hostile input: recorded data and seeded mutations of it.
//!
//! `scripts/suites/fuzz` fuzzes the same paths for any length of time.

mod corpus;
mod mutations;
mod targets;

use std::panic::{AssertUnwindSafe, catch_unwind};

use mutations::Mutator;
use targets::TARGETS;

/// Mutations of each target in one run.
const MUTATIONS: usize = 10_000;
/// Longest input that is grown.
const BYTES_MAX: usize = 16 * 1024;

#[track_caller]
fn check(name: &str) {
    let target = TARGETS.iter().find(|target| target.name == name);
    let target = target.unwrap_or_else(|| panic!("no target is called {name}"));
    let feed = |bytes: &[u8], how: &str| {
        if catch_unwind(AssertUnwindSafe(|| target.feed(bytes))).is_err() {
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            panic!("{name}: harm was done by {how}: {hex}");
        }
    };
    let seeds = corpus::of(name);
    assert!(!seeds.is_empty(), "nothing is known for {name}");
    for (place, seed) in seeds.iter().enumerate() {
        feed(seed, &format!("seed {place}"));
    }
    let mut mutator = Mutator::seeded(1, BYTES_MAX);
    for round in 0..MUTATIONS {
        feed(&mutator.mutate(&seeds), &format!("mutation {round}"));
    }
}

#[test]
fn requests() {
    check("requests");
}

#[test]
fn batches() {
    check("batches");
}

#[test]
fn records() {
    check("records");
}

#[test]
fn snapshots() {
    check("snapshots");
}

#[test]
fn peers() {
    check("peers");
}

#[test]
fn properties() {
    check("properties");
}

#[test]
fn http() {
    check("http");
}

#[test]
fn certificates() {
    check("certificates");
}

#[test]
fn certificate_chains() {
    check("certificate_chains");
}

#[test]
fn names() {
    check("names");
}

#[test]
fn rules() {
    check("rules");
}

#[test]
fn logins() {
    check("logins");
}

#[test]
fn peer_logins() {
    check("peer_logins");
}

#[test]
fn jaas() {
    check("jaas");
}

#[test]
fn apaches_directories() {
    check("apaches_directories");
}

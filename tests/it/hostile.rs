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
fn run_fuzz_target(name: &str) {
    let target = TARGETS.iter().find(|target| target.name == name);
    let target = target.unwrap_or_else(|| panic!("no target is called {name}"));
    let run_input = |bytes: &[u8], label: &str| {
        if catch_unwind(AssertUnwindSafe(|| target.run_input(bytes))).is_err() {
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            panic!("{name}: harm was done by {label}: {hex}");
        }
    };
    let seeds = corpus::target_seeds(name);
    assert!(!seeds.is_empty(), "nothing is known for {name}");
    for (index, seed) in seeds.iter().enumerate() {
        run_input(seed, &format!("seed {index}"));
    }
    let mut mutator = Mutator::from_seed(1, BYTES_MAX);
    for round in 0..MUTATIONS {
        run_input(&mutator.mutate(&seeds), &format!("mutation {round}"));
    }
}

#[test]
fn fuzz_requests() {
    run_fuzz_target("requests");
}

#[test]
fn fuzz_batches() {
    run_fuzz_target("batches");
}

#[test]
fn fuzz_records() {
    run_fuzz_target("records");
}

#[test]
#[ignore = "it tries many inputs"]
fn fuzz_snapshots() {
    run_fuzz_target("snapshots");
}

#[test]
#[ignore = "it tries many inputs"]
fn fuzz_peer_messages() {
    run_fuzz_target("peers");
}

#[test]
#[ignore = "it tries many inputs"]
fn fuzz_properties() {
    run_fuzz_target("properties");
}

#[test]
#[ignore = "it tries many inputs"]
fn fuzz_http_requests() {
    run_fuzz_target("http");
}

#[test]
fn fuzz_certificates() {
    run_fuzz_target("certificates");
}

#[test]
#[ignore = "it tries many inputs"]
fn fuzz_certificate_chains() {
    run_fuzz_target("certificate_chains");
}

#[test]
#[ignore = "it tries many inputs"]
fn fuzz_principal_names() {
    run_fuzz_target("names");
}

#[test]
#[ignore = "it tries many inputs"]
fn fuzz_policy_rules() {
    run_fuzz_target("rules");
}

#[test]
#[ignore = "it tries many inputs"]
fn fuzz_sasl_server() {
    run_fuzz_target("logins");
}

#[test]
#[ignore = "it tries many inputs"]
fn fuzz_sasl_client() {
    run_fuzz_target("peer_logins");
}

#[test]
fn fuzz_jaas_config() {
    run_fuzz_target("jaas");
}

#[test]
fn fuzz_kafka_directories() {
    run_fuzz_target("apaches_directories");
}

//! Schedules that have found a fault, or that must run in each `scripts/test`. They are stored as text, because a seed changes its
//! meaning with the generator.

use std::fs;

use super::schedule::Schedule;

#[test]
#[ignore = "it is a long simulation"]
fn stored_schedules_violate_no_check() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/sim/real_nodes/regressions");
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let outcome = Schedule::parse(&fs::read_to_string(&path).unwrap()).run();
        assert!(outcome.result.is_ok(), "{}\n{} fails", outcome.timeline, path.display());
    }
}

/// `docs/reference/failures.md` states this difference from Apache's controller. If the schedule
/// passes, move it to `regressions`, and delete the statement.
#[test]
#[ignore = "it is a long simulation"]
fn brokers_that_hardly_run_cause_a_needless_hand_over() {
    let outcome = Schedule::parse(include_str!("known_differences/overlapping-pauses.txt")).run();
    let failed_check = outcome.result.err().map(|violation| violation.check);
    assert_eq!(failed_check, Some("calm"), "{}", outcome.timeline);
}

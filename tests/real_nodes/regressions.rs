//! Schedules that have found a fault, or that must run in each `scripts/test`. They are stored as text, because a seed changes its
//! meaning with the generator.

use std::fs;

use super::schedule::Schedule;

#[test]
fn stored_schedules_violate_no_check() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/real_nodes/regressions");
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let outcome = Schedule::parse(&fs::read_to_string(&path).unwrap()).run();
        assert!(outcome.result.is_ok(), "{}\n{} fails", outcome.timeline, path.display());
    }
}

//! How `scripts/test` counts a step. A copy of it runs one group of steps, with a stand-in for `cargo`.

use std::fs;
use std::process::Command;

use crate::binary::temp_directory;

/// Returns the numbers of passed and of failed tests, if `cargo` is this shell script.
fn counts_with_cargo(script: &str) -> String {
    let root = temp_directory();
    let commands = r#"
        mkdir -p scripts target/test
        cp "$0/scripts/test" scripts/test
        printf '#!/bin/sh\n%s\n' "$1" >scripts/cargo
        chmod +x scripts/cargo
        PATH=$PWD/scripts:$PATH scripts/test --group computing
    "#;
    let arguments = ["-ec", commands, env!("CARGO_MANIFEST_DIR"), script];
    let output = Command::new("sh").args(arguments).current_dir(&root).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let results = fs::read_to_string(root.path().join("target/test/results")).unwrap();
    // The copy has no `scripts/check`, so the second step fails whatever the first one did.
    assert!(results.lines().nth(1).unwrap().starts_with("0 1 "), "{results}");
    results.split(' ').take(2).collect::<Vec<_>>().join(" ")
}

#[test]
fn step_passes_only_with_exit_status_0() {
    for (script, counts) in [
        ("printf ...", "1 0"),
        ("echo '3 passed, 0 failed'", "3 0"),
        ("echo '3 passed, 2 failed'; exit 1", "3 2"),
        ("exit 1", "0 1"),
        // A test harness that is stopped leaves its line of dots without an end.
        ("printf ...; exit 1", "0 1"),
        ("echo '3 passed, 0 failed'; printf ...; kill -TERM $$", "3 1"),
    ] {
        assert_eq!(counts_with_cargo(script), counts, "{script}");
    }
}

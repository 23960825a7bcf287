//! What a test needs from the host. `scripts/test` installs the programs; with Rust alone such a test is skipped.

use std::io::Write;

/// Reports a test that passes without having tested anything. The message bypasses the harness, which shows only what
/// failing tests print; `scripts/test` repeats it at its end.
pub fn report_skipped(reason: &str) {
    writeln!(std::io::stderr(), "skipped: {reason}").ok();
}

/// Whether one of these programs is not in `PATH`. Then the test is reported as skipped.
pub fn lacks_program(programs: &[&str]) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_installed =
        |name| std::env::split_paths(&path).any(|folder| folder.join(name).is_file());
    let missing_program = programs.iter().find(|program| !is_installed(**program));
    missing_program
        .inspect(|program| report_skipped(&format!("tests that need {program}")))
        .is_some()
}

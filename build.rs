//! Finds the commit that is built, for `yakt --version`.
//!
//! The variable `YAKT_COMMIT` takes precedence, for a build from an archive. Without it and without git, the
//! commit is "unknown". A debug build has "development", so that a commit does not recompile the tests.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=YAKT_COMMIT");
    let given = std::env::var("YAKT_COMMIT").ok().filter(|commit| !commit.is_empty());
    let is_debug = std::env::var("PROFILE").is_ok_and(|profile| profile == "debug");
    let given = given.or_else(|| is_debug.then(|| "development".to_owned()));
    let commit = given.or_else(checked_out_commit).unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env=YAKT_BUILD_COMMIT={commit}");
}

fn checked_out_commit() -> Option<String> {
    // Sources that are unpacked within another repository must not get that repository's commit.
    if !Path::new(".git").exists() {
        return None;
    }
    // A commit appends to `logs/HEAD`, and a checkout writes `HEAD`. Cargo would build every time if it
    // watched a file that does not exist.
    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

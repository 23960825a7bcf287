//! Runs the tools with which operators make certificates.

use std::io::Write;
use std::process::{Command, Stdio};

/// What `openssl` answers to this input.
#[track_caller]
pub(super) fn run_openssl(arguments: &[&str], input: &[u8]) -> Vec<u8> {
    run_program("openssl", arguments, input)
}

#[track_caller]
pub(super) fn run_program(program: &str, arguments: &[&str], input: &[u8]) -> Vec<u8> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap_or_else(|error| panic!("{program}: {error}"));
    child.stdin.take().unwrap().write_all(input).unwrap();
    let output = child.wait_with_output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {arguments:?}: {stderr}");
    output.stdout
}

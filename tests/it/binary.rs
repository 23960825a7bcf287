//! Runs the `yakt` binary of this tree, as a command or as a node.

use std::path::Path;
use std::process::{Command, Output, Stdio};

use testkit::node::Node;

pub(super) const YAKT: &str = env!("CARGO_BIN_EXE_yakt");

/// The binary, in a directory of its own and with an environment that sets nothing.
pub(super) fn yakt_command(directory: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(YAKT);
    command.args(args).current_dir(directory).env_clear().stdin(Stdio::null());
    command
}

pub(super) fn temp_directory() -> tempfile::TempDir {
    tempfile::tempdir().expect("a directory")
}

/// Runs to the end; must fail with status 1 and this sentence alone on standard error.
#[track_caller]
pub(super) fn assert_refused(directory: &Path, args: &[&str], expected: &str) {
    let output = yakt_command(directory, args).output().expect("yakt runs");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let stderr = String::from_utf8(output.stderr).expect("text");
    let path = format!("{}/", directory.display());
    assert_eq!(stderr.replace(&path, "").trim_end(), format!("yakt: {expected}"));
    assert_eq!(stderr.lines().count(), 1, "{stderr}");
}

#[track_caller]
pub(super) fn successful_stdout(output: Output) -> String {
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Starts a node with these arguments. Its standard error is a pipe.
pub(super) fn start_node(directory: &Path, args: &[&str]) -> Node {
    Node::from_command(yakt_command(directory, args))
}

/// Starts node 3000 as a quorum of one, with these further lines in its configuration file, and waits until it is ready.
pub(super) fn start_standalone(directory: &Path, log_level: &str, extra_config: &str) -> Node {
    let text = format!(
        "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://127.0.0.1:0\n{extra_config}\n"
    );
    let node = Node::spawn(Path::new(YAKT), directory, log_level, &text);
    node.wait_until_ready();
    node
}

/// A properties file for one node on ports that the system chooses.
pub(super) fn write_properties(directory: &Path, extra_config: &str) {
    let text = format!(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:0\n\
         yakt.http.listeners=http://127.0.0.1:0\nlog.dirs=data\n{extra_config}\n"
    );
    std::fs::write(directory.join("node.properties"), text).expect("written");
}

/// The binary that this variable names, or else the one that `scripts/build-release` makes of the commit.
pub(crate) fn released_binary(variable: &str, commit: &str) -> std::path::PathBuf {
    if let Some(path) = std::env::var_os(variable) {
        return path.into();
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/build-release");
    successful_stdout(Command::new(script).arg(commit).output().unwrap()).trim_end().into()
}

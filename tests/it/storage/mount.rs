//! A private file system for one test, in a mount namespace that ends with the test.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use tempfile::TempDir;

/// A file system that other processes do not see.
pub(super) struct Mount {
    /// A shell that lives in the namespace, and keeps it alive.
    shell: Child,
    stdout: BufReader<ChildStdout>,
    directory: TempDir,
}

impl Mount {
    /// Mounts with a line of shell; `$AT` is the mount point, `$DISK` a file that may be the disk.
    pub(super) fn new(line: &str) -> Self {
        // A user other than root can be root in its own user namespace.
        let mounted_disk = ["-m", "-Urm"].iter().find_map(|namespaces| {
            let mut mount = Self::spawn_shell(namespaces)?;
            mount.run_command(line).then_some(mount)
        });
        mounted_disk.unwrap_or_else(|| panic!("this host does not allow: {line}"))
    }

    fn spawn_shell(namespaces: &str) -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        let mount_point = directory.path().join("at");
        std::fs::create_dir(&mount_point).unwrap();
        let mut shell = Command::new("unshare")
            .args([namespaces, "sh"])
            .env("AT", mount_point)
            .env("DISK", directory.path().join("disk"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .ok()?;
        let stdout = BufReader::new(shell.stdout.take()?);
        Some(Self { shell, stdout, directory })
    }

    /// Runs a line of shell where the file system is mounted; whether it went well.
    pub(super) fn run_command(&mut self, line: &str) -> bool {
        let stdin = self.shell.stdin.as_mut().unwrap();
        // A shell that failed to start reads no input and prints no answer.
        writeln!(stdin, "{{ {line}; }} >/dev/null && echo yes || echo no").ok();
        let mut result = String::new();
        self.stdout.read_line(&mut result).unwrap();
        result == "yes\n"
    }

    /// Where every process finds the file system.
    pub(super) fn path(&self) -> PathBuf {
        let root = Path::new("/proc").join(self.shell.id().to_string()).join("root");
        let mount_point = self.directory.path().join("at");
        root.join(mount_point.strip_prefix("/").unwrap())
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        self.shell.kill().ok();
        self.shell.wait().ok();
    }
}

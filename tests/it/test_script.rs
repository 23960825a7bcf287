//! How `scripts/test` selects, counts and continues its steps. A copy of it runs a small table.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::binary::temp_directory;

/// A repository with the script, and with stand-ins for `cargo` and `scripts/setup`.
struct ScriptCopy(TempDir);

impl ScriptCopy {
    fn with_table(table: &str) -> Self {
        let copy = Self(temp_directory());
        fs::create_dir(copy.0.path().join("tests")).unwrap();
        fs::write(copy.0.path().join("tests/suites.txt"), table).unwrap();
        let (is_created, _) = copy.shell(
            r#"mkdir scripts target && cp "$0/scripts/test" scripts
            echo '#!/bin/sh' | tee scripts/cargo >scripts/setup && chmod +x scripts/*
            echo target >.gitignore && git init -q"#,
        );
        assert!(is_created);
        copy.commit();
        copy
    }

    fn commit(&self) {
        let commit =
            "git add . && git -c user.name=test -c user.email=test@example.org commit -qm test";
        assert!(self.shell(commit).0);
    }

    /// Returns whether the commands succeed, and their last line.
    fn shell(&self, commands: &str) -> (bool, String) {
        let output = Command::new("sh")
            .args(["-ec", commands, env!("CARGO_MANIFEST_DIR")])
            // The variables of a git hook would select the real repository.
            .env_clear()
            .env("PATH", format!("scripts:{}", std::env::var("PATH").unwrap()))
            .current_dir(&self.0)
            .output()
            .unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        (output.status.success(), text.lines().last().unwrap_or_default().to_owned())
    }

    /// Returns what the steps of this run have appended to `target/ran`.
    fn steps_of(&self, option: &str) -> String {
        self.shell(&format!(": >target/ran; scripts/test {option} || true; cat target/ran; echo")).1
    }
}

#[test]
#[ignore = "it needs GNU's timeout and sed"]
fn step_passes_only_with_exit_status_0() {
    for (command, passed, failed) in [
        ("printf ...", 1, 0),
        ("echo '3 passed, 0 failed' | cat || exit 1", 3, 0),
        ("echo '3 passed, 2 failed'; exit 1", 3, 2),
        ("exit 1", 0, 1),
        // A test harness that is stopped leaves its line of dots without an end.
        ("printf ...; exit 1", 0, 1),
        ("echo '3 passed, 0 failed'; printf ...; kill -TERM $$", 3, 1),
    ] {
        let table =
            format!("test | computing | - | a | {command}\ntest | computing | - | b | false");
        // The set-up passes, and the second step fails whatever the first one did.
        let summary = format!("{} passed, {} failed", passed + 1, failed + 1);
        assert_eq!(
            ScriptCopy::with_table(&table).shell("scripts/test"),
            (false, summary),
            "{command}"
        );
    }
}

#[test]
#[ignore = "it needs GNU's timeout and sed"]
fn long_tiers_continue_only_on_the_same_commit() {
    let copy = ScriptCopy::with_table(
        "cargo   | first       | - | a | printf a >>target/ran\n\
         test    | comparisons | - | b | printf b >>target/ran\n\
         all     | last        | - | c | printf c >>target/ran; [ -e target/repaired ]\n\
         release | last        | - | d | printf d >>target/ran\n",
    );
    assert_eq!(copy.steps_of("--all"), "abc");
    assert_eq!(copy.steps_of(""), "ab");
    assert_eq!(copy.steps_of("--release"), "cd");
    copy.shell("touch new-file");
    assert_eq!(copy.steps_of("--all"), "abc");
    copy.commit();
    assert_eq!(copy.steps_of("--all"), "abc");
    let result = copy.shell("touch target/repaired; scripts/test --all");
    assert_eq!(result, (true, "4 passed, 0 failed".to_owned()));
    assert_eq!(copy.steps_of("--all"), "abc", "a run that has passed is not continued");
}

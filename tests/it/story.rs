//! Runs stories, which are scenarios in text files: commands, and below the dashes the resulting records and responses.
//!
//! A story runs on the real leader (`Core`), whose proposals commit immediately, with a clock that only the story
//! advances. `scripts/suites/stories --rewrite` writes the actual output into the files; commit only a difference that you can
//! explain.

mod crash_orders;
mod security;
mod single_leader;
mod format_text;

use std::fmt::Write as _;
use std::path::Path;

use single_leader::LeaderFixture;

/// The line between a command and what came of it.
const DASHES: &str = "----";

#[test]
fn scenario_files_match_actual_output() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/stories");
    let rewrite = std::env::var_os("STORIES_REWRITE").is_some();
    let mut count = 0;
    let mut mismatches = Vec::new();
    let mut files: Vec<_> = std::fs::read_dir(&folder)
        .expect("the folder of the stories")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    files.sort();
    for path in files {
        count += 1;
        let expected = std::fs::read_to_string(&path).expect("a readable story");
        let actual = run_story(&expected);
        if actual == expected {
            continue;
        }
        if rewrite {
            std::fs::write(&path, actual).expect("a writable story");
        } else {
            mismatches.push(first_difference(&path, &expected, &actual));
        }
    }
    assert!(count > 0, "there are no stories in {}", folder.display());
    assert!(
        mismatches.is_empty(),
        "{}\nscripts/suites/stories --rewrite accepts it",
        mismatches.join("\n")
    );
}

/// The story with everything below its dashes as it comes out now.
fn run_story(expected: &str) -> String {
    let mut fixture = LeaderFixture::new();
    let mut out = String::new();
    let mut lines = expected.lines().peekable();
    while let Some(line) = lines.next() {
        if line.is_empty() || line.starts_with('#') {
            writeln!(out, "{line}").expect("memory");
            continue;
        }
        // Commands up to the dashes are one scene.
        let mut commands = vec![line];
        while let Some(line) = lines.next_if(|line| *line != DASHES) {
            commands.push(line);
        }
        lines.next();
        while lines.next_if(|line| !line.is_empty()).is_some() {}
        for command in &commands {
            writeln!(out, "{command}").expect("memory");
        }
        writeln!(out, "{DASHES}").expect("memory");
        for command in commands {
            for line in fixture.run_command(command) {
                writeln!(out, "{line}").expect("memory");
            }
        }
    }
    out
}

/// The first line that differs, with its place.
fn first_difference(path: &Path, expected: &str, actual: &str) -> String {
    let mut pairs = expected.lines().zip(actual.lines()).enumerate();
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    match pairs.find(|(_, (expected_line, actual_line))| expected_line != actual_line) {
        Some((index, (expected_line, actual_line))) => {
            format!("{name}:{}: written {expected_line:?}, came out {actual_line:?}", index + 1)
        }
        None => format!("{name}: one is longer"),
    }
}

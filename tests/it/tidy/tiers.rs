//! Checks that `tests/suites.txt` gives every suite and case a tier, so that some job runs it.

use std::collections::BTreeSet;
use std::fs;

use super::{read_file, repository_root, tracked_files};

/// The tiers, each with the lanes in which `scripts/test` runs its steps.
const TIERS: [(&str, &[&str]); 4] = [
    ("cargo", &["first"]),
    ("test", &["first", "second", "computing", "comparisons"]),
    ("all", &["last"]),
    ("release", &["last"]),
];

/// The words of each command. Panics at a row that `scripts/test` would not run.
fn commands() -> Vec<Vec<String>> {
    let table = read_file(&repository_root().join("tests/suites.txt"));
    let mut names = BTreeSet::new();
    let rows = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let parse = |row: &str| {
        let fields: Vec<_> = row.splitn(5, " | ").map(str::trim_end).collect();
        let [tier, lane, "root" | "-", name, command] = fields[..] else {
            panic!("this row is not valid: {row}");
        };
        let is_run = TIERS.iter().any(|(known, lanes)| *known == tier && lanes.contains(&lane));
        assert!(is_run, "the tier {tier} has no lane {lane}: {row}");
        assert!(names.insert(name.to_owned()), "two steps have the name {name}");
        command.split([' ', ';']).map(str::to_owned).collect()
    };
    rows.map(parse).collect()
}

fn has_command(commands: &[Vec<String>], words: &[&str]) -> bool {
    commands.iter().any(|command| words.iter().all(|word| command.iter().any(|it| it == word)))
}

fn file_names(folder: &str) -> Vec<String> {
    let entries = fs::read_dir(repository_root().join(folder)).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| !name.starts_with('.')).collect()
}

#[test]
fn every_suite_has_a_tier() {
    let commands = commands();
    for name in file_names("scripts/suites") {
        let script = format!("scripts/suites/{name}");
        assert!(has_command(&commands, &[&script]), "add {script} to tests/suites.txt");
    }
}

#[test]
fn every_compat_case_has_a_tier_for_each_subject() {
    let commands = commands();
    for case in file_names("compat/cases") {
        let script = read_file(&repository_root().join("compat/cases").join(&case).join("run.sh"));
        let header = |key: &str| script.lines().find_map(|line| line.strip_prefix(key));
        let (Some(subjects), Some(_)) = (header("# subjects: "), header("# stages: ")) else {
            panic!("compat/run does not run {case}, because it has no subjects or no stages");
        };
        for subject in subjects.split(' ') {
            let is_long =
                header("# long: ").is_some_and(|value| value == "yes" || value == subject);
            let words = if is_long { [&*case, subject] } else { ["--subject", "all"] };
            assert!(
                has_command(&commands, &["compat/run", words[0], words[1]]),
                "add compat/run --subject {subject} {case} to tests/suites.txt"
            );
        }
    }
}

#[test]
fn every_ignored_test_has_a_reason() {
    for file in tracked_files().iter().filter(|file| file.extension().is_some_and(|it| it == "rs"))
    {
        let has_no_reason = read_file(file).lines().any(|line| line.trim() == "#[ignore]");
        assert!(!has_no_reason, "{}: say why cargo test omits the test", file.display());
    }
}

//! Rules for the code itself: allowed imports, names, comments.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The top-level modules that every module may use.
const VOCABULARY: &[&str] = &[
    "ids",
    "text_normalization",
    "text_escaping",
    "input_grammar",
    "time_and_random",
    "features",
    "refusal",
    "settings",
    "locks",
    "metrics",
    "sockets",
];

/// Crates and modules with restricted use, each with the top-level modules that may use it.
const RESERVED: &[(&str, &[&str])] = &[
    ("openraft", &["quorum"]),
    ("fjall", &["quorum"]),
    ("lsm_tree", &["quorum"]),
    ("axum", &["http", "node"]),
    // rules: the report of moves is one struct for commands and HTTP.
    ("utoipa", &["rules", "describe", "http"]),
    ("clap", &["cli"]),
    ("clap_complete", &["cli"]),
    ("clap_mangen", &["cli"]),
    ("tracing_subscriber", &["cli"]),
    ("prometheus_client", &["metrics", "http"]),
    (
        "serde_json",
        &["sasl", "client", "backup", "takeover", "controller", "http", "quorum", "cli"],
    ),
    (
        "tokio",
        &[
            "sockets",
            "security",
            "feed",
            "client",
            "backup",
            "takeover",
            "controller",
            "quorum",
            "wire",
            "http",
            "node",
            "cli",
        ],
    ),
    (
        "std::fs",
        // http reads /proc and how large files are, for the metrics page; security, what identity providers leave.
        &[
            "settings",
            "tls",
            "security",
            "format",
            "replica_dirs",
            "feed",
            "client",
            "backup",
            "takeover",
            "quorum",
            "http",
            "node",
            "cli",
        ],
    ),
    (
        "std::time",
        &[
            "time_and_random",
            "sockets",
            "security",
            "feed",
            "client",
            "backup",
            "takeover",
            "controller",
            "quorum",
            "wire",
            "http",
            "node",
            "cli",
        ],
    ),
    ("std::thread", &["feed", "client", "controller", "quorum", "wire", "http", "node", "cli"]),
    ("rand", &["time_and_random"]),
    ("x509_parser", &["tls"]),
    ("p12_keystore", &["tls"]),
];

/// Which top-level modules each one may import, besides [`VOCABULARY`] and itself. ARCHITECTURE.md says why.
const MAY_IMPORT: &[(&str, &[&str])] = &[
    ("ids", &[]),
    ("text_normalization", &[]),
    ("text_escaping", &[]),
    ("input_grammar", &[]),
    ("time_and_random", &[]),
    ("features", &[]),
    ("refusal", &[]),
    ("settings", &[]),
    ("locks", &[]),
    ("metrics", &[]),
    ("sockets", &[]),
    ("tls", &[]),
    ("records", &[]),
    ("image", &["records"]),
    ("rules", &["image", "records"]),
    ("sasl", &["rules", "image", "records"]),
    ("security", &["tls", "sasl"]),
    ("api", &["rules", "image", "records"]),
    ("describe", &["rules", "image", "records"]),
    ("format", &["rules", "records"]),
    ("replica_dirs", &["format", "rules"]),
    ("feed", &["image", "records"]),
    ("client", &["feed", "security", "records"]),
    ("backup", &["client", "feed", "format", "security", "image", "records"]),
    ("takeover", &["backup", "client", "feed", "format", "security", "image", "records"]),
    // The trait by which the controller asks for replication is the controller's own.
    ("controller", &["feed", "describe", "api", "rules", "image", "records"]),
    ("quorum", &["controller", "feed", "security", "image", "records"]),
    ("wire", &["controller", "feed", "api", "security", "sasl", "rules", "image", "records"]),
    (
        "http",
        &[
            "controller",
            "client",
            "feed",
            "describe",
            "api",
            "security",
            "rules",
            "image",
            "records",
        ],
    ),
];

/// These modules connect the others, so they may import everything.
const ASSEMBLY: &[&str] = &["node", "cli", "main", "lib"];

#[test]
fn rooms_import_only_what_they_may() {
    let mut wrong = BTreeSet::new();
    for file in sources() {
        let room = room_of(&file);
        if is_test_code(&file) || ASSEMBLY.contains(&room.as_str()) {
            continue;
        }
        let code = without_tests(&read(&file));
        wrong.extend(
            forbidden_imports(&room, &code).map(|what| format!("{room} must not import {what}")),
        );
    }
    assert!(wrong.is_empty(), "{}", wrong.into_iter().collect::<Vec<_>>().join("\n"));
}

fn forbidden_imports<'a>(room: &'a str, code: &'a str) -> impl Iterator<Item = String> + 'a {
    let allowed = MAY_IMPORT.iter().find(|(name, _)| *name == room).map(|(_, allowed)| *allowed);
    let allowed = allowed.unwrap_or_else(|| panic!("{room} has no row in MAY_IMPORT"));
    let rooms = imported_rooms(code).into_iter().filter(move |other| {
        other != room && !VOCABULARY.contains(&other.as_str()) && !allowed.contains(&other.as_str())
    });
    let reserved = RESERVED
        .iter()
        .filter(move |(what, who)| !who.contains(&room) && mentions(code, what))
        .map(|(what, _)| (*what).to_owned());
    rooms.chain(reserved)
}

/// The top-level modules named in `crate::module` and `use crate::{module, other::…}`.
fn imported_rooms(code: &str) -> BTreeSet<String> {
    let known = |room: &String| {
        MAY_IMPORT.iter().any(|(name, _)| name == room) || ASSEMBLY.contains(&room.as_str())
    };
    names_below("crate::", code).into_iter().filter(known).collect()
}

/// What comes next in `path::name` and `path::{name, other::…}`.
fn names_below(path: &str, code: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (place, _) in code.match_indices(path) {
        let rest = &code[place + path.len()..];
        match rest.strip_prefix('{') {
            None => names.extend(first_word(rest)),
            Some(list) => names.extend(top_level_entries(list).filter_map(first_word)),
        }
    }
    names
}

/// Cuts `a, b::{c, d}} …` into `a` and `b::{c, d}`.
fn top_level_entries(list: &str) -> impl Iterator<Item = &str> {
    let (mut depth, mut start, mut entries) = (0, 0, Vec::new());
    for (place, letter) in list.char_indices() {
        match letter {
            '{' => depth += 1,
            '}' if depth == 0 => {
                entries.push(&list[start..place]);
                break;
            }
            '}' => depth -= 1,
            ',' if depth == 0 => {
                entries.push(&list[start..place]);
                start = place + 1;
            }
            _ => {}
        }
    }
    entries.into_iter()
}

fn first_word(text: &str) -> Option<String> {
    let word: String =
        text.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    (!word.is_empty()).then_some(word)
}

/// Whether the code (not its comments) goes into this crate or module.
fn mentions(code: &str, what: &str) -> bool {
    let path = format!("{what}::");
    let is_code = |line: &&str| !line.trim_start().starts_with("//");
    code.lines().filter(is_code).any(|line| {
        line.match_indices(&path).any(|(place, _)| {
            let before = line[..place].chars().next_back();
            !before.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == ':')
        })
    })
}

#[test]
fn the_import_check_sees_what_it_should() {
    let found = |room: &str, code: &str| forbidden_imports(room, code).collect::<Vec<_>>();
    assert_eq!(found("image", "use tokio::sync::watch;"), ["tokio"]);
    assert_eq!(found("image", "use crate::records::Record;"), Vec::<String>::new());
    assert_eq!(
        found("image", "use crate::{ids, rules::{View, live::Live}, api};"),
        ["api", "rules"]
    );
    assert_eq!(found("rules", "let x = crate::feed::Published::new();"), ["feed"]);
    assert_eq!(found("rules", "// tokio::spawn is not for us"), Vec::<String>::new());
    assert_eq!(found("feed", "openraft::Raft::new()"), ["openraft"]);
}

#[test]
fn no_file_of_the_quorum_needs_itself() {
    let room = root().join("src/quorum");
    let mut needs = BTreeMap::<String, BTreeSet<String>>::new();
    for file in sources() {
        let Ok(inside) = file.strip_prefix(&room) else { continue };
        let name = inside.components().next().expect("a file").as_os_str().to_string_lossy();
        let name = name.trim_end_matches(".rs");
        if name != "mod" && !is_test_code(&file) {
            let code = without_tests(&read(&file));
            let code: Vec<_> =
                code.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
            let is_in_folder = inside.components().count() > 1;
            let path = if is_in_folder { "crate::quorum::" } else { "super::" };
            let others = names_below(path, &code.join("\n"));
            needs.entry(name.to_owned()).or_default().extend(others);
        }
    }
    // A module without a remaining import belongs to no circle.
    let mut before = usize::MAX;
    while needs.len() < before {
        before = needs.len();
        let left: BTreeSet<_> = needs.keys().cloned().collect();
        needs.retain(|name, others| others.iter().any(|it| it != name && left.contains(it)));
    }
    assert!(needs.is_empty(), "these import each other, or files that do: {:?}", needs.keys());
}

#[test]
fn every_room_has_a_row() {
    let known: BTreeSet<&str> =
        MAY_IMPORT.iter().map(|(room, _)| *room).chain(ASSEMBLY.iter().copied()).collect();
    for file in sources() {
        let room = room_of(&file);
        assert!(known.contains(room.as_str()), "{} belongs to no room", file.display());
    }
}

#[test]
fn every_source_file_says_what_it_is() {
    for file in sources() {
        let text = read(&file);
        assert!(
            text.starts_with("//! ") || is_test_code(&file),
            "{} must begin with a //! sentence",
            file.display()
        );
    }
}

/// Type names that identify several types, with the reason.
const SHARED_TYPE_NAMES: &[&str] = &[];

#[test]
fn a_type_name_identifies_one_type() {
    let mut found = BTreeMap::<String, Vec<String>>::new();
    for file in sources().into_iter().filter(|file| !is_test_code(file)) {
        for line in without_tests(&read(&file)).lines() {
            let words = line.trim_start().trim_start_matches("pub(crate) ");
            let words = words.trim_start_matches("pub(super) ").trim_start_matches("pub ");
            let kinds = ["struct ", "enum ", "trait "];
            let name = kinds.iter().find_map(|kind| words.strip_prefix(kind)).and_then(first_word);
            if let Some(name) = name.filter(|name| !SHARED_TYPE_NAMES.contains(&name.as_str())) {
                found.entry(name).or_default().push(file.display().to_string());
            }
        }
    }
    found.retain(|_, files| files.len() > 1);
    assert!(found.is_empty(), "several types have one name: {found:#?}");
}

#[test]
fn what_only_one_file_refuses_stands_in_that_file() {
    let shared = root().join("src/refusal.rs");
    let others: Vec<String> =
        sources().iter().filter(|file| **file != shared).map(|file| read(file)).collect();
    for line in read(&shared).lines() {
        let Some(name) = line.strip_prefix("pub fn ").and_then(first_word) else {
            continue;
        };
        let users = others.iter().filter(|code| takes_refusal(code, &name)).count();
        assert!(users > 1, "refusal::{name} has {users} users: what one file says stands there");
    }
}

/// Whether the code names this constructor of `refusal.rs`, in a call or an import.
fn takes_refusal(code: &str, name: &str) -> bool {
    let is_between_words = |c: char| !c.is_alphanumeric() && c != '_';
    let mut named = code.lines().filter_map(|line| line.split_once("refusal::"));
    named.any(|(_, rest)| rest.split(is_between_words).any(|word| word == name))
}

#[test]
fn nothing_points_outside_of_the_repository() {
    let words = [
        concat!("/wo", "rk/"),
        concat!("sha", "red/facts"),
        concat!("sha", "red/golden"),
        concat!("../sha", "red"),
    ];
    for file in tracked() {
        // Recorded data and lock files are what they are.
        let Ok(text) = fs::read_to_string(&file) else {
            continue;
        };
        for word in words {
            assert!(!text.contains(word), "{} names {word}", file.display());
        }
    }
}

#[test]
fn every_script_can_be_run_and_explains_itself() {
    let root = root();
    for file in tracked() {
        let relative = file.strip_prefix(&root).expect("below the root");
        let is_script = relative.starts_with("scripts")
            || relative == Path::new("compat/run")
            || relative == Path::new(".ci/run");
        if !is_script {
            continue;
        }
        let help = Command::new(&file).arg("--help").output();
        let help =
            help.unwrap_or_else(|error| panic!("{} cannot be run: {error}", relative.display()));
        let text = String::from_utf8_lossy(&help.stdout);
        assert!(
            help.status.success() && text.contains("usage:"),
            "{} --help: {text}",
            relative.display()
        );
    }
}

/// The top-level module of a file: the first part of its path below `src`.
fn room_of(file: &Path) -> String {
    let relative = file.strip_prefix(root().join("src")).expect("below src");
    let first = relative.components().next().expect("a file");
    first.as_os_str().to_string_lossy().trim_end_matches(".rs").to_owned()
}

fn is_test_code(file: &Path) -> bool {
    let name = file.file_stem().unwrap_or_default().to_string_lossy();
    name == "tests"
        || name == "testing"
        || name.ends_with("_test")
        || name.ends_with("_tests")
        || file
            .components()
            .any(|part| part.as_os_str() == "tests" || part.as_os_str() == "testing")
}

/// The code without its test modules, which may import anything.
fn without_tests(code: &str) -> String {
    let mut parts = code.split("#[cfg(test)]\nmod ");
    let first = parts.next().unwrap_or_default();
    let after_module = |part: &str| {
        let (declaration, rest) = part.split_once('\n').unwrap_or((part, ""));
        let after_body = rest.split_once("\n}\n").map_or("", |(_, after)| after);
        if declaration.ends_with(';') { rest } else { after_body }.to_owned()
    };
    first.to_owned() + &parts.map(after_module).collect::<String>()
}

#[test]
fn code_after_a_test_module_is_checked() {
    let code = "use a;\n#[cfg(test)]\nmod testing;\nuse b;\n#[cfg(test)]\nmod tests {\n    use c;\n}\nuse d;\n";
    assert_eq!(without_tests(code), "use a;\nuse b;\nuse d;\n");
}

fn sources() -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut todo = vec![root().join("src")];
    while let Some(directory) = todo.pop() {
        for entry in fs::read_dir(&directory).expect("a directory of the sources") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                todo.push(path);
            } else if path.extension().is_some_and(|kind| kind == "rs") {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// All files under version control.
fn tracked() -> Vec<PathBuf> {
    let output = Command::new("git")
        .args(["ls-files", "-z"])
        .current_dir(root())
        .output()
        .expect("git runs");
    let names = String::from_utf8(output.stdout).expect("file names are UTF-8");
    names
        .split('\0')
        .filter(|name| !name.is_empty())
        .map(|name| root().join(name))
        .filter(|file| file.exists())
        .collect()
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

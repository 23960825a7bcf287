//! Rules for the code itself: allowed imports, names, comments.

mod cost_subjects;
mod secured_routes;
mod tiers;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The top-level modules that every module may use.
const BASE_MODULES: &[&str] = &["base", "settings", "observations"];

/// The modules of the crate `yakt`, which do I/O. Cargo keeps the core away from them.
const IO: &[&str] = &[
    "system",
    "security",
    "format",
    "feed",
    "client",
    "controller",
    "quorum",
    "wire",
    "http",
    "node",
    "admin",
    "cli",
];

/// Crates and modules with restricted use, each with the top-level modules that may use it.
const RESERVED: &[(&str, &[&str])] = &[
    ("openraft", &["quorum"]),
    ("fjall", &["quorum"]),
    ("lsm_tree", &["quorum"]),
    ("axum", &["http", "node"]),
    // The reports of the core are one struct for commands and HTTP.
    ("utoipa", &["rules", "moves", "health", "describe", "http"]),
    ("clap", &["cli"]),
    ("clap_complete", &["cli"]),
    ("clap_mangen", &["cli"]),
    ("tracing_subscriber", &["cli"]),
    ("serde_json", &["security", "client", "controller", "http", "quorum", "admin", "cli"]),
    (
        "std::fs",
        // http reads how large files are, for the metrics page; security, what identity providers leave.
        &[
            "base", "settings", "security", "format", "feed", "client", "quorum", "http", "node",
            "admin", "cli",
        ],
    ),
    ("std::time", IO),
    ("std::thread", IO),
    ("rand", &["base", "system"]),
    ("encoding_rs", &["base"]),
    ("x509_parser", &["security"]),
    ("p12_keystore", &["security"]),
];

/// Which top-level modules each one may import, besides [`BASE_MODULES`] and itself. ARCHITECTURE.md says why.
#[rustfmt::skip]
const MAY_IMPORT: &[(&str, &[&str])] = &[
    ("base", &[]),
    ("settings", &[]),
    ("observations", &[]),
    ("records", &[]),
    ("image", &["records"]),
    ("rules", &["image", "records"]),
    ("moves", &["rules", "image", "records"]),
    ("health", &["moves", "rules", "image", "records"]),
    ("api", &["moves", "rules", "image", "records"]),
    ("describe", &["moves", "rules", "image", "records"]),

    ("system", &[]),
    ("security", &["system", "rules", "image", "records"]),
    ("format", &["system", "rules", "records"]),
    ("feed", &["system", "image", "records"]),
    // api: the schemas against which the responses of brokers are checked. rules: the keys of their files.
    ("client", &["feed", "security", "system", "api", "rules", "image", "records"]),
    // The trait by which the controller asks for replication is the controller's own.
    ("controller", &["feed", "system", "describe", "api", "health", "moves", "rules", "image", "records"]),
    // format: the membership looks for a log in other directories, and renews the directory id.
    ("quorum", &["controller", "feed", "format", "security", "system", "image", "records"]),
    ("wire", &["controller", "feed", "security", "system", "api", "rules", "image", "records"]),
    ("http", &[
        "controller", "client", "feed", "security", "system",
        "describe", "api", "health", "moves", "rules", "image", "records",
    ]),
    // Not admin: a running node uses no command.
    ("node", &[
        "http", "wire", "quorum", "controller", "client", "feed", "format", "security", "system",
        "api", "health", "moves", "rules", "image", "records",
    ]),
    // node: yakt doctor makes the node's checks of disk space and certificates.
    ("admin", &[
        "node", "quorum", "controller", "client", "feed", "format", "security", "system",
        "describe", "api", "health", "moves", "rules", "image", "records",
    ]),
];

/// These modules connect the others, so they may import everything.
const WIRING_MODULES: &[&str] = &["cli", "internals", "main", "lib"];

#[test]
fn modules_import_only_allowed_modules() {
    let mut violations = BTreeSet::new();
    for file in source_files() {
        let module = top_level_module(&file);
        if is_test_code(&file) || WIRING_MODULES.contains(&module.as_str()) {
            continue;
        }
        let code = strip_test_modules(&read_file(&file));
        violations.extend(
            forbidden_imports(&module, &code)
                .map(|import| format!("{module} must not import {import}")),
        );
    }
    assert!(violations.is_empty(), "{}", violations.into_iter().collect::<Vec<_>>().join("\n"));
}

fn forbidden_imports<'a>(module: &'a str, code: &'a str) -> impl Iterator<Item = String> + 'a {
    let allowed_modules = MAY_IMPORT
        .iter()
        .find(|(name, _)| *name == module)
        .map(|(_, allowed_modules)| *allowed_modules);
    let allowed_modules =
        allowed_modules.unwrap_or_else(|| panic!("{module} has no row in MAY_IMPORT"));
    let modules = imported_modules(code).into_iter().filter(move |other_module| {
        other_module != module
            && !BASE_MODULES.contains(&other_module.as_str())
            && !allowed_modules.contains(&other_module.as_str())
    });
    let reserved_imports = RESERVED
        .iter()
        .filter(move |(import, permitted_modules)| {
            !permitted_modules.contains(&module) && uses_import(code, import)
        })
        .map(|(import, _)| (*import).to_owned());
    modules.chain(reserved_imports)
}

/// The top-level modules named in `crate::module`, `yakt_core::module` and `use crate::{module, other::…}`.
fn imported_modules(code: &str) -> BTreeSet<String> {
    let is_known = |module: &String| {
        MAY_IMPORT.iter().any(|(name, _)| name == module)
            || WIRING_MODULES.contains(&module.as_str())
    };
    let names =
        ["crate::", "yakt_core::"].into_iter().flat_map(|path| names_after_path(path, code));
    names.filter(is_known).collect()
}

/// What comes next in `path::name` and `path::{name, other::…}`.
fn names_after_path(path: &str, code: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (index, _) in code.match_indices(path) {
        let remaining_code = &code[index + path.len()..];
        match remaining_code.strip_prefix('{') {
            None => names.extend(first_word(remaining_code)),
            Some(list) => names.extend(top_level_entries(list).filter_map(first_word)),
        }
    }
    names
}

/// Cuts `a, b::{c, d}} …` into `a` and `b::{c, d}`.
fn top_level_entries(list: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let mut start = 0;
    let mut entries = Vec::new();
    for (index, character) in list.char_indices() {
        match character {
            '{' => depth += 1,
            '}' if depth == 0 => {
                entries.push(&list[start..index]);
                break;
            }
            '}' => depth -= 1,
            ',' if depth == 0 => {
                entries.push(&list[start..index]);
                start = index + 1;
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
fn uses_import(code: &str, import: &str) -> bool {
    let path = format!("{import}::");
    let is_code = |line: &&str| !line.trim_start().starts_with("//");
    code.lines().filter(is_code).any(|line| {
        line.match_indices(&path).any(|(index, _)| {
            let previous_char = line[..index].chars().next_back();
            !previous_char.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == ':')
        })
    })
}

#[test]
fn import_check_finds_forbidden_imports() {
    let violations = |module: &str, code: &str| forbidden_imports(module, code).collect::<Vec<_>>();
    assert_eq!(violations("image", "use std::time::Instant;"), ["std::time"]);
    assert_eq!(violations("image", "use crate::records::Record;"), Vec::<String>::new());
    assert_eq!(
        violations("image", "use crate::{base, rules::{View, live::Live}, api};"),
        ["api", "rules"]
    );
    assert_eq!(violations("rules", "let x = crate::health::assess();"), ["health"]);
    assert_eq!(violations("feed", "use yakt_core::rules::Caller;"), ["rules"]);
    assert_eq!(violations("rules", "// std::thread::spawn is not for us"), Vec::<String>::new());
    assert_eq!(violations("feed", "openraft::Raft::new()"), ["openraft"]);
}

/// Programs may rely on `Node` alone, so nothing else may look public.
#[test]
fn library_has_no_public_module_but_its_internals() {
    let library = read_file(&repository_root().join("src/yakt/lib.rs"));
    let is_export = |line: &&str| line.starts_with("pub mod ") || line.starts_with("pub use ");
    assert_eq!(library.lines().filter(is_export).collect::<Vec<_>>(), ["pub mod internals;"]);
}

/// `cargo test` runs the example of the library, and so that of the manual.
#[test]
fn manual_shows_the_example_of_the_library() {
    let manual = read_file(&repository_root().join("docs/programs.md"));
    let example = manual.split("```rust\n").nth(1).unwrap().split("```").next().unwrap();
    let comment: String = example.lines().map(|line| format!("//! {line}\n")).collect();
    let library = read_file(&repository_root().join("src/yakt/lib.rs"));
    assert!(library.contains(&format!("//! ```\n{comment}//! ```")), "{example}");
}

#[test]
fn quorum_has_no_import_cycles() {
    let quorum_dir = repository_root().join("src/yakt/quorum");
    let mut imports = BTreeMap::<String, BTreeSet<String>>::new();
    for file in source_files() {
        let Ok(relative) = file.strip_prefix(&quorum_dir) else { continue };
        let name = relative.components().next().expect("a file").as_os_str().to_string_lossy();
        let name = name.trim_end_matches(".rs");
        if name != "mod" && !is_test_code(&file) {
            let code = strip_test_modules(&read_file(&file));
            let code: Vec<_> =
                code.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
            let is_in_folder = relative.components().count() > 1;
            let path = if is_in_folder { "crate::quorum::" } else { "super::" };
            let imported_names = names_after_path(path, &code.join("\n"));
            imports.entry(name.to_owned()).or_default().extend(imported_names);
        }
    }
    // A module without a remaining import belongs to no circle.
    let mut count_before = usize::MAX;
    while imports.len() < count_before {
        count_before = imports.len();
        let remaining_modules: BTreeSet<_> = imports.keys().cloned().collect();
        imports.retain(|name, imported_names| {
            imported_names.iter().any(|other_module| {
                other_module != name && remaining_modules.contains(other_module)
            })
        });
    }
    assert!(imports.is_empty(), "these import each other, or files that do: {:?}", imports.keys());
}

#[test]
fn every_module_has_import_rules() {
    let known_modules: BTreeSet<&str> = MAY_IMPORT
        .iter()
        .map(|(module, _)| *module)
        .chain(WIRING_MODULES.iter().copied())
        .collect();
    for file in source_files() {
        let module = top_level_module(&file);
        assert!(known_modules.contains(module.as_str()), "{} belongs to no room", file.display());
    }
}

#[test]
fn every_source_file_has_module_doc() {
    for file in source_files() {
        let text = read_file(&file);
        assert!(
            text.starts_with("//! ") || is_test_code(&file),
            "{} must begin with a //! sentence",
            file.display()
        );
    }
}

/// A user can name any file, also an endless one. The quorum reads only what it has written, and `/proc` is the system's.
#[test]
fn whole_files_are_read_with_a_size_limit() {
    let mut violations = Vec::new();
    for file in source_files() {
        if is_test_code(&file) || top_level_module(&file) == "quorum" {
            continue;
        }
        let is_unbounded = |line: &&str| {
            (line.contains("fs::read(") || line.contains("fs::read_to_string("))
                && !line.contains("(\"/proc/")
        };
        let code = strip_test_modules(&read_file(&file));
        let lines = code.lines().filter(is_unbounded);
        violations.extend(lines.map(|line| format!("{}: {}", file.display(), line.trim())));
    }
    assert!(violations.is_empty(), "use files::read_small_file: {violations:#?}");
}

#[test]
fn no_decision_reads_metrics() {
    let getters = r"get|count|\w+_ms|policy_violations|connections_closed|logins_failed";
    let pattern = format!(r"(?-u)metrics(?:\(\))?\.((?:\w+(?:\(\w*\))?\.)*(?:{getters}))\(");
    let (pattern, mut reads) = (regex::Regex::new(&pattern).unwrap(), BTreeSet::new());
    for file in source_files().into_iter().filter(|file| !is_test_code(file)) {
        let name = file.strip_prefix(repository_root().join("src")).unwrap().display().to_string();
        let text = strip_test_modules(&read_file(&file));
        // In files that use openraft, `metrics` is its name for the state of Raft.
        if !name.starts_with("yakt/http/metrics_page") && !uses_import(&text, "openraft") {
            let code: String = text.split_whitespace().collect();
            reads.extend(pattern.captures_iter(&code).map(|it| (name.clone(), it[1].to_owned())));
        }
    }
    assert!(reads.is_empty(), "evidence belongs in `observations`: {reads:?}");
}

/// These tools take `--topic` as a regular expression, so `orders.v1` also selects `orders-v1`. Only `--create` takes a name.
#[test]
fn no_printed_command_selects_topics_by_a_pattern() {
    let command = regex::Regex::new(r#"kafka-(?:topics|get-offsets)(?:\.sh)? -[^`"]*"#).unwrap();
    let is_source = |file: &PathBuf| file.starts_with(repository_root().join("src"));
    let mut commands = Vec::new();
    for file in tracked_files().into_iter().filter(is_source) {
        commands.extend(command.find_iter(&read_file(&file)).map(|it| it.as_str().to_owned()));
    }
    assert!(!commands.is_empty(), "the console shows how to create a topic");
    commands.retain(|it| {
        it.contains("--delete") || (it.contains("--topic") && !it.contains("--create"))
    });
    assert!(commands.is_empty(), "{commands:#?}");
}

/// Type names that identify several types, with the reason.
const SHARED_TYPE_NAMES: &[&str] = &[];

#[test]
fn type_names_are_unique() {
    let mut files_by_name = BTreeMap::<String, Vec<String>>::new();
    for file in source_files().into_iter().filter(|file| !is_test_code(file)) {
        for line in strip_test_modules(&read_file(&file)).lines() {
            let declaration = line.trim_start().trim_start_matches("pub(crate) ");
            let declaration =
                declaration.trim_start_matches("pub(super) ").trim_start_matches("pub ");
            let kinds = ["struct ", "enum ", "trait "];
            let name =
                kinds.iter().find_map(|kind| declaration.strip_prefix(kind)).and_then(first_word);
            if let Some(name) = name.filter(|name| !SHARED_TYPE_NAMES.contains(&name.as_str())) {
                files_by_name.entry(name).or_default().push(file.display().to_string());
            }
        }
    }
    files_by_name.retain(|_, files| files.len() > 1);
    assert!(files_by_name.is_empty(), "several types have one name: {files_by_name:#?}");
}

#[test]
fn shared_error_constructors_are_used_by_several_files() {
    let refusal_file = repository_root().join("src/core/base/refusal.rs");
    let other_sources: Vec<String> = source_files()
        .iter()
        .filter(|file| **file != refusal_file)
        .map(|file| read_file(file))
        .collect();
    for line in read_file(&refusal_file).lines() {
        let function = line.strip_prefix("pub fn ").or_else(|| line.strip_prefix("pub(crate) fn "));
        let Some(name) = function.and_then(first_word) else {
            continue;
        };
        let users =
            other_sources.iter().filter(|code| uses_refusal_constructor(code, &name)).count();
        // Another constructor can be a user, too.
        let users =
            users + usize::from(read_file(&refusal_file).matches(&format!(" {name}(")).count() > 1);
        assert!(users > 1, "refusal::{name} has {users} users: what one file says stands there");
    }
}

/// Whether the code names this constructor of `base/refusal.rs`, in a call or an import.
fn uses_refusal_constructor(code: &str, name: &str) -> bool {
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    let mut uses = code.lines().filter_map(|line| line.split_once("refusal::"));
    uses.any(|(_, remaining_code)| remaining_code.split(is_separator).any(|word| word == name))
}

#[test]
fn no_file_references_external_paths() {
    let forbidden = [
        concat!("/wo", "rk/"),
        concat!("sha", "red/facts"),
        concat!("sha", "red/golden"),
        concat!("../sha", "red"),
    ];
    for file in tracked_files() {
        // Recorded data and lock files are what they are.
        let Ok(text) = fs::read_to_string(&file) else {
            continue;
        };
        for pattern in forbidden {
            assert!(!text.contains(pattern), "{} names {pattern}", file.display());
        }
    }
}

#[test]
fn every_script_prints_usage() {
    let root = repository_root();
    for file in tracked_files() {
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

/// The top-level module of a file: the first part of its path below the folder of its crate.
fn top_level_module(file: &Path) -> String {
    let relative = file.strip_prefix(repository_root().join("src")).expect("below src");
    let first_component = relative.components().nth(1).expect("a file");
    first_component.as_os_str().to_string_lossy().trim_end_matches(".rs").to_owned()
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
fn strip_test_modules(code: &str) -> String {
    let mut parts = code.split("#[cfg(test)]\nmod ");
    let first_part = parts.next().unwrap_or_default();
    let after_module = |part: &str| {
        let (declaration, remaining_code) = part.split_once('\n').unwrap_or((part, ""));
        let after_body =
            remaining_code.split_once("\n}\n").map_or("", |(_, code_after)| code_after);
        if declaration.ends_with(';') { remaining_code } else { after_body }.to_owned()
    };
    first_part.to_owned() + &parts.map(after_module).collect::<String>()
}

#[test]
fn code_after_a_test_module_is_checked() {
    let code = "use a;\n#[cfg(test)]\nmod testing;\nuse b;\n#[cfg(test)]\nmod tests {\n    use c;\n}\nuse d;\n";
    assert_eq!(strip_test_modules(code), "use a;\nuse b;\nuse d;\n");
}

fn source_files() -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut todo = vec![repository_root().join("src")];
    while let Some(directory) = todo.pop() {
        for entry in fs::read_dir(&directory).expect("a directory of the sources") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                todo.push(path);
            } else if path.extension().is_some_and(|kind| kind == "rs") {
                files.push(path);
            }
        }
    }
    files.sort();
    files
}

/// All files under version control.
fn tracked_files() -> Vec<PathBuf> {
    let output = Command::new("git")
        .args(["ls-files", "-z"])
        .current_dir(repository_root())
        .output()
        .expect("git runs");
    assert!(output.status.success(), "git ls-files: {}", String::from_utf8_lossy(&output.stderr));
    let names = String::from_utf8(output.stdout).expect("file names are UTF-8");
    names
        .split('\0')
        .filter(|name| !name.is_empty())
        .map(|name| repository_root().join(name))
        .filter(|file| file.exists())
        .collect()
}

fn repository_root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn read_file(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

//! The binary must be distributed with the notices of everything that is linked into it. The file
//! `THIRD-PARTY-LICENSES` holds them, and `yakt licenses` prints it. With `UPDATE_EXPECT=1` this test writes it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::process::Command;

use expect_test::expect_file;
use serde_json::Value;

/// What is passed on most. Others link less of the same.
const TARGET: &str = "x86_64-unknown-linux-gnu";

#[test]
fn license_notices_match_linked_crates() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let apache = fs::read_to_string(root.join("LICENSE")).unwrap();
    let mut under_apache = vec!["YAKt".to_owned(), "the Rust standard library".to_owned()];
    let mut by_text: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for package in linked_crates(root) {
        let field = |key: &str| package[key].as_str().unwrap_or_default();
        let license = field("license");
        let name = format!("{} ({license}) {}", field("name"), field("repository"));
        let is_apache = license.contains("Apache-2.0") && !license.contains(" AND ");
        let mut texts = Vec::new();
        find_license_texts(
            Path::new(field("manifest_path")).parent().unwrap(),
            is_apache,
            &mut texts,
        );
        if license == "0BSD" {
            texts.push("Zero-Clause BSD: it asks for no notice.".to_owned());
        }
        assert!(is_apache || !texts.is_empty(), "{name} holds no notice");
        for text in texts {
            by_text.entry(text).or_default().push(name.clone());
        }
        if is_apache {
            under_apache.push(name);
        }
    }
    // The page for people brings its own.
    under_apache.push("htm (Apache-2.0) https://github.com/developit/htm".to_owned());
    let preact =
        fs::read_to_string(root.join("src/yakt/http/console/vendor/preact.LICENSE")).unwrap();
    let name = "preact (MIT) https://github.com/preactjs/preact";
    by_text.entry(preact).or_default().push(name.to_owned());
    let mut notices = String::from(
        "The program yakt is made of the following. Each is named with its licences and with where its source is.\n",
    );
    let other_licenses = by_text.into_iter().map(|(text, names)| (names, text));
    for (names, text) in std::iter::once((under_apache, apache)).chain(other_licenses) {
        let line = "=".repeat(80);
        let names: BTreeSet<_> = names.into_iter().collect();
        let names = names.into_iter().collect::<Vec<_>>().join("\n");
        write!(notices, "\n{line}\n{names}\n{line}\n\n{}\n", text.trim_matches('\n')).unwrap();
    }
    expect_file![root.join("THIRD-PARTY-LICENSES")].assert_eq(&notices);
}

/// The crates in the binary, as cargo describes them; macros only help to build it.
fn linked_crates(root: &Path) -> Vec<Value> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version=1", "--locked", "--filter-platform", TARGET])
        .current_dir(root)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let by_id = |list: &Value| -> BTreeMap<String, Value> {
        let list = list.as_array().unwrap().iter();
        list.map(|item| (item["id"].as_str().unwrap().to_owned(), item.clone())).collect()
    };
    let (packages, nodes) = (by_id(&metadata["packages"]), by_id(&metadata["resolve"]["nodes"]));
    let mut pending_packages = vec![metadata["resolve"]["root"].as_str().unwrap()];
    let mut linked_ids = BTreeSet::new();
    while let Some(id) = pending_packages.pop() {
        let mut targets = packages[id]["targets"].as_array().unwrap().iter();
        if targets.any(|target| target["kind"][0] == "proc-macro") || !linked_ids.insert(id) {
            continue;
        }
        for dependency in nodes[id]["deps"].as_array().unwrap() {
            let mut kinds = dependency["dep_kinds"].as_array().unwrap().iter();
            if kinds.any(|kind| kind["kind"].is_null()) {
                pending_packages.push(dependency["pkg"].as_str().unwrap());
            }
        }
    }
    // What has no source lies in this tree.
    let packages = linked_ids.into_iter().map(|id| packages[id].clone());
    packages.filter(|package| !package["source"].is_null()).collect()
}

/// The notices in a crate: its own, unless it is taken under Apache's licence, and those of what it brings along.
fn find_license_texts(directory: &Path, is_apache: bool, texts: &mut Vec<String>) {
    let names = ["license", "licence", "copying", "copyright", "notice"];
    let is_notice = |name: &str| names.iter().any(|notice| name.starts_with(notice));
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    for path in entries.collect::<BTreeSet<_>>() {
        let name = path.file_name().unwrap().to_string_lossy().to_lowercase();
        if path.is_dir() {
            let mut nested_texts = Vec::new();
            find_license_texts(&path, false, &mut nested_texts);
            texts.extend(nested_texts);
        } else if is_notice(&name)
            && !name.contains("apache")
            && (!is_apache || name.starts_with("notice"))
        {
            let text = fs::read_to_string(&path).unwrap().replace("\r\n", "\n");
            if !texts.contains(&text) {
                texts.push(text);
            }
        }
    }
}

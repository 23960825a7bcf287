//! Links between the Markdown files of the repository, with their anchors.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

#[test]
fn all_links_and_anchors_resolve() {
    let pages: BTreeMap<PathBuf, String> = markdown_files()
        .into_iter()
        .map(|path| {
            (
                path.clone(),
                strip_code_blocks(&fs::read_to_string(repository_root().join(path)).unwrap()),
            )
        })
        .collect();
    assert!(pages.len() > 10, "only {} pages were found", pages.len());
    let mut broken_links = Vec::new();
    for (page, text) in &pages {
        for link in find_links(text) {
            if link.contains("://") || link.starts_with("mailto:") {
                continue;
            }
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                page.clone()
            } else {
                normalize_path(&page.with_file_name(file))
            };
            if !repository_root().join(&target).exists() {
                broken_links.push(format!("{}: {link}: there is no such file", page.display()));
            } else if !anchor.is_empty()
                && !pages.get(&target).is_some_and(|text| find_anchors(text).contains(anchor))
            {
                broken_links.push(format!("{}: {link}: there is no such heading", page.display()));
            }
        }
    }
    assert!(broken_links.is_empty(), "\n{}", broken_links.join("\n"));
}

fn repository_root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The Markdown files that git knows, relative to the repository.
fn markdown_files() -> Vec<PathBuf> {
    let output = Command::new("git")
        .arg("-C")
        .arg(repository_root())
        .args(["ls-files", "*.md"])
        .output()
        .unwrap();
    assert!(output.status.success(), "git ls-files: {}", String::from_utf8_lossy(&output.stderr));
    let output = String::from_utf8(output.stdout).unwrap();
    output.lines().map(PathBuf::from).filter(|path| repository_root().join(path).exists()).collect()
}

/// A page without its blocks of code, fenced or indented by four columns outside of lists.
fn strip_code_blocks(text: &str) -> String {
    let mut is_in_code_fence = false;
    let mut prose = String::new();
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            is_in_code_fence = !is_in_code_fence;
        } else if !is_in_code_fence && !line.starts_with("    ") {
            prose.push_str(line);
            prose.push('\n');
        }
    }
    prose
}

/// The text between `](` and `)`.
fn find_links(text: &str) -> Vec<&str> {
    text.split("](")
        .skip(1)
        .filter_map(|remaining_text| remaining_text.split_once(')'))
        .map(|(link, _)| link.split_whitespace().next().unwrap_or_default())
        .collect()
}

/// The anchors that GitHub gives the headings of a page, and those that the page sets itself.
fn find_anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    let mut slug_counts = BTreeMap::<String, usize>::new();
    for heading in text.lines().filter(|line| line.starts_with('#')) {
        let slug: String = heading
            .trim_start_matches('#')
            .trim()
            .to_lowercase()
            .chars()
            .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'))
            .map(|c| if c == ' ' { '-' } else { c })
            .collect();
        let count = slug_counts.entry(slug.clone()).or_default();
        anchors.insert(if *count == 0 { slug } else { format!("{slug}-{count}") });
        *count += 1;
    }
    let explicit =
        text.split("<a id=\"").skip(1).filter_map(|remaining_text| remaining_text.split_once('"'));
    anchors.extend(explicit.map(|(id, _)| id.to_owned()));
    anchors
}

/// A relative path without `.` and `..`.
fn normalize_path(path: &Path) -> PathBuf {
    let mut normalized_path = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => {
                normalized_path.pop();
            }
            Component::CurDir => {}
            other => normalized_path.push(other),
        }
    }
    normalized_path
}

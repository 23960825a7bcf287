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
            (path.clone(), strip_code_blocks(&fs::read_to_string(root().join(path)).unwrap()))
        })
        .collect();
    assert!(pages.len() > 10, "only {} pages were found", pages.len());
    let mut broken_links = Vec::new();
    for (page, text) in &pages {
        for link in links(text) {
            if link.contains("://") || link.starts_with("mailto:") {
                continue;
            }
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target =
                if file.is_empty() { page.clone() } else { normalize(&page.with_file_name(file)) };
            if !root().join(&target).exists() {
                broken_links.push(format!("{}: {link}: there is no such file", page.display()));
            } else if !anchor.is_empty()
                && !pages.get(&target).is_some_and(|text| anchors(text).contains(anchor))
            {
                broken_links.push(format!("{}: {link}: there is no such heading", page.display()));
            }
        }
    }
    assert!(broken_links.is_empty(), "\n{}", broken_links.join("\n"));
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The Markdown files that git knows, relative to the repository.
fn markdown_files() -> Vec<PathBuf> {
    let output =
        Command::new("git").arg("-C").arg(root()).args(["ls-files", "*.md"]).output().unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    output.lines().map(PathBuf::from).filter(|path| root().join(path).exists()).collect()
}

/// A page without its blocks of code, fenced or indented by four columns outside of lists.
fn strip_code_blocks(text: &str) -> String {
    let mut fenced = false;
    let mut prose = String::new();
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        } else if !fenced && !line.starts_with("    ") {
            prose.push_str(line);
            prose.push('\n');
        }
    }
    prose
}

/// The text between `](` and `)`.
fn links(text: &str) -> Vec<&str> {
    text.split("](")
        .skip(1)
        .filter_map(|rest| rest.split_once(')'))
        .map(|(link, _)| link.split_whitespace().next().unwrap_or_default())
        .collect()
}

/// The anchors that GitHub gives the headings of a page, and those that the page sets itself.
fn anchors(text: &str) -> BTreeSet<String> {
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
    let explicit = text.split("<a id=\"").skip(1).filter_map(|rest| rest.split_once('"'));
    anchors.extend(explicit.map(|(id, _)| id.to_owned()));
    anchors
}

/// A relative path without `.` and `..`.
fn normalize(path: &Path) -> PathBuf {
    let mut normalized = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => {
                normalized.pop();
            }
            Component::CurDir => {}
            other => normalized.push(other),
        }
    }
    normalized
}

//! Reads and matches the known differences, which `known.txt` lists with their reasons.

use std::fmt;

use super::normalize::Mismatch;

/// Lines of `API | path | YAKt's value | Kafka's value | reason`; `*` stands for anything. A line that
/// begins with `?` hangs on chance: a run need not see it.
const TEXT: &str = include_str!("known.txt");

/// The lines, and how often each was needed.
pub(crate) struct Known {
    lines: Vec<Line>,
}

struct Line {
    by_chance: bool,
    api: &'static str,
    path: &'static str,
    yakt: &'static str,
    kafka: &'static str,
    reason: &'static str,
    seen: u64,
}

impl Default for Known {
    fn default() -> Self {
        let lines = TEXT.lines().filter(|it| !it.is_empty() && !it.starts_with('#'));
        Self { lines: lines.map(Line::read).collect() }
    }
}

impl Known {
    /// Whether a line explains this; it counts as seen then.
    pub(crate) fn explains(&mut self, api: &str, mismatch: &Mismatch) -> bool {
        let mut lines = self.lines.iter_mut();
        let line = lines.find(|it| is_like(it.api, api) && it.matches(mismatch));
        line.map(|it| it.seen += 1).is_some()
    }

    /// Prints the lines that were needed, and how often.
    pub(crate) fn report(&self) {
        println!("Known differences:");
        for line in self.lines.iter().filter(|it| it.seen > 0) {
            println!("  {:5} × {line}", line.seen);
        }
    }

    /// Differences that are gone: a sentence each.
    pub(crate) fn stale(&self) -> Vec<String> {
        let gone = self.lines.iter().filter(|it| it.seen == 0 && !it.by_chance);
        gone.map(|it| format!("the known difference was not seen: {it}")).collect()
    }

    /// The table of `tests/differential/README.md`.
    pub(crate) fn table(&self) -> String {
        let mut table =
            "| request | where | YAKt | Kafka | why |\n| --- | --- | --- | --- | --- |\n"
                .to_owned();
        for Line { by_chance, api, path, yakt, kafka, reason, .. } in &self.lines {
            let by_chance = if *by_chance { " (by chance)" } else { "" };
            table +=
                &format!("| {api} | `{path}` | `{yakt}` | `{kafka}` | {reason}{by_chance} |\n");
        }
        table
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { api, path, reason, .. } = self;
        write!(f, "{api} {path}: {reason}")
    }
}
impl Line {
    fn read(line: &'static str) -> Self {
        let columns: Vec<&str> = line.split('|').map(str::trim).collect();
        let [api, path, yakt, kafka, reason] = columns[..] else {
            panic!("known.txt: not five columns: {line}");
        };
        let by_chance = api.starts_with('?');
        let api = api.trim_start_matches(['?', ' ']);
        Self { by_chance, api, path, yakt, kafka, reason, seen: 0 }
    }

    fn matches(&self, mismatch: &Mismatch) -> bool {
        is_like(self.path, &mismatch.path)
            && is_like(self.yakt, &mismatch.yakt)
            && is_like(self.kafka, &mismatch.kafka)
    }
}

/// Whether a text has the pieces between the stars, in their order.
fn is_like(pattern: &str, text: &str) -> bool {
    let mut pieces = pattern.split('*');
    let first = pieces.next().unwrap_or_default();
    let Some(mut rest) = text.strip_prefix(first) else {
        return false;
    };
    let mut last = first;
    for piece in pieces {
        let Some(at) = rest.find(piece) else {
            return false;
        };
        rest = &rest[at + piece.len()..];
        last = piece;
    }
    rest.is_empty() || (pattern.contains('*') && last.is_empty())
}

//! Reads and matches the known differences, which `known.txt` lists with their reasons.

use std::fmt;

use super::normalize::Mismatch;

/// Lines of `API | path | YAKt's value | Kafka's value | reason`; `*` stands for anything. A line that
/// begins with `?` hangs on chance: a run need not see it.
const TEXT: &str = include_str!("known.txt");

/// The lines, and how often each was needed.
pub(crate) struct KnownDifferences {
    lines: Vec<KnownDifference>,
}

struct KnownDifference {
    is_random: bool,
    api: &'static str,
    field_path: &'static str,
    yakt_value: &'static str,
    kafka_value: &'static str,
    reason: &'static str,
    hit_count: u64,
}

impl Default for KnownDifferences {
    fn default() -> Self {
        let lines = TEXT.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        Self { lines: lines.map(KnownDifference::parse).collect() }
    }
}

impl KnownDifferences {
    /// Whether a line explains this; it counts as seen then.
    pub(crate) fn explains_mismatch(&mut self, api: &str, mismatch: &Mismatch) -> bool {
        let mut lines = self.lines.iter_mut();
        let line = lines.find(|line| matches_glob(line.api, api) && line.matches(mismatch));
        line.map(|line| line.hit_count += 1).is_some()
    }

    /// Prints the lines that were needed, and how often.
    pub(crate) fn print_report(&self) {
        println!("Known differences:");
        for line in self.lines.iter().filter(|line| line.hit_count > 0) {
            println!("  {:5} × {line}", line.hit_count);
        }
    }

    /// Differences that are gone: a sentence each.
    pub(crate) fn stale_entries(&self) -> Vec<String> {
        let unseen = self.lines.iter().filter(|line| line.hit_count == 0 && !line.is_random);
        unseen.map(|line| format!("the known difference was not seen: {line}")).collect()
    }

    /// The table of `tests/system/differential/README.md`.
    pub(crate) fn markdown_table(&self) -> String {
        let mut table =
            "| request | where | YAKt | Kafka | why |\n| --- | --- | --- | --- | --- |\n"
                .to_owned();
        for KnownDifference {
            is_random,
            api,
            field_path: path,
            yakt_value: yakt,
            kafka_value: kafka,
            reason,
            ..
        } in &self.lines
        {
            let is_random = if *is_random { " (by chance)" } else { "" };
            table +=
                &format!("| {api} | `{path}` | `{yakt}` | `{kafka}` | {reason}{is_random} |\n");
        }
        table
    }
}

impl fmt::Display for KnownDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { api, field_path: path, reason, .. } = self;
        write!(f, "{api} {path}: {reason}")
    }
}
impl KnownDifference {
    fn parse(line: &'static str) -> Self {
        let columns: Vec<&str> = line.split('|').map(str::trim).collect();
        let [api, field_path, yakt_value, kafka_value, reason] = columns[..] else {
            panic!("known.txt: not five columns: {line}");
        };
        let is_random = api.starts_with('?');
        let api = api.trim_start_matches(['?', ' ']);
        Self { is_random, api, field_path, yakt_value, kafka_value, reason, hit_count: 0 }
    }

    fn matches(&self, mismatch: &Mismatch) -> bool {
        matches_glob(self.field_path, &mismatch.field_path)
            && matches_glob(self.yakt_value, &mismatch.yakt_value)
            && matches_glob(self.kafka_value, &mismatch.kafka_value)
    }
}

/// Whether a text has the pieces between the stars, in their order.
fn matches_glob(pattern: &str, text: &str) -> bool {
    let mut pieces = pattern.split('*');
    let first_piece = pieces.next().unwrap_or_default();
    let Some(mut remaining_text) = text.strip_prefix(first_piece) else {
        return false;
    };
    let mut last_piece = first_piece;
    for piece in pieces {
        let Some(position) = remaining_text.find(piece) else {
            return false;
        };
        remaining_text = &remaining_text[position + piece.len()..];
        last_piece = piece;
    }
    remaining_text.is_empty() || (pattern.contains('*') && last_piece.is_empty())
}

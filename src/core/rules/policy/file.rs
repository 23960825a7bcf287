//! The file of rules: a properties file with one entry `RULE.FIELD=VALUE` in each line.

use std::collections::BTreeMap;

use super::values::normalize_durations;
use super::{PolicyEntries, rule};
use crate::base::text::normalization::{self, check_not_replaced, trim};
use crate::rules::configs::alter::TEXT_BYTES_MAX;
use crate::settings::properties;

/// Most bytes and most entries of a file. The active controller compiles all rules in one step.
pub const FILE_BYTES_MAX: usize = 256 << 10;
const ENTRIES_MAX: usize = 2_000;
/// Most errors that are named, and most characters of an entry in an error.
const ERRORS_MAX: usize = 5;
const QUOTED_MAX: usize = 100;

/// The text of a file. [`parse`] refuses invalid bytes outside of comments.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    check_file_size(bytes.len())?;
    Ok(normalization::decode_lossily(bytes))
}

/// The entries of a valid file. The error has one line for each mistake, which begins with the number of its line.
pub fn parse(text: &str) -> Result<PolicyEntries, String> {
    check_file_size(text.len())?;
    let text = escape_backslashes(text);
    let mut entries = PolicyEntries::new();
    let mut line_numbers = BTreeMap::new();
    let mut errors = Vec::new();
    let mut number = 1;
    for line in properties::lines(&text).map_err(|error| format!("{error:#}"))? {
        let line_number = number;
        number += line.text.replace("\r\n", "\n").matches(['\r', '\n']).count();
        let Some((key, value)) = &line.entry else { continue };
        let (key, value) = (trim(key), trim(value));
        // A line of invisible characters, or a comment behind one.
        if (key.is_empty() && value.is_empty()) || key.starts_with('#') {
            continue;
        }
        if let Err(error) = check_not_replaced(line.text) {
            errors.push((line_number, quote_entry(key, value), error.to_string()));
        }
        if let Some(earlier_line) = line_numbers.get(key) {
            errors.push((
                line_number,
                quote_entry(key, value),
                format!("line {earlier_line} has the same key"),
            ));
            continue;
        }
        if has_further_key(value) {
            let reason = "the value contains a further entry. Write each entry in a line of its own; curl keeps \
                          the line ends with --data-binary, and removes them with -d";
            errors.push((line_number, quote_entry(key, value), reason.to_owned()));
        }
        if value.len() > TEXT_BYTES_MAX {
            let reason = format!("a value can have at most {TEXT_BYTES_MAX} bytes");
            errors.push((line_number, quote_entry(key, value), reason));
        }
        line_numbers.insert(key.to_owned(), line_number);
        let is_config = key.contains(".config.");
        let value = if is_config { normalize_durations(key, value) } else { value.to_owned() };
        entries.insert(key.to_owned(), value);
    }
    check_entry_count(&entries)?;
    let compile_errors = rule::compile_rules(&entries).errors.into_iter();
    errors.extend(
        compile_errors
            .map(|(key, reason)| (line_numbers[&key], quote_entry(&key, &entries[&key]), reason)),
    );
    errors.sort_by_key(|(number, ..)| *number);
    errors.dedup_by_key(|(number, ..)| *number);
    if errors.is_empty() {
        return Ok(entries);
    }
    let listed_errors = errors.iter().take(ERRORS_MAX);
    let mut lines: Vec<_> = listed_errors
        .map(|(number, entry, reason)| format!("line {number}: {entry}: {reason}"))
        .collect();
    if errors.len() > ERRORS_MAX {
        lines.push(format!("and {} more lines with errors", errors.len() - ERRORS_MAX));
    }
    Err(lines.join("\n"))
}

/// A file with these entries. [`parse`] returns them again.
pub(super) fn format_entries(entries: &PolicyEntries) -> String {
    let line = |(key, value): (&String, &String)| format!("{key}={}\n", value.replace('\\', r"\\"));
    entries.iter().map(line).collect()
}

/// Whether a value has the end of a key with its separator, such as `.protect=`, as it does if lines were joined. Stored rules
/// are not checked for this, so they apply as before.
fn has_further_key(value: &str) -> bool {
    let is_word = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphabetic());
    let mut texts_before_separators = value.rsplit(['=', ':']).skip(1);
    texts_before_separators
        .any(|text| text.trim_end().rsplit_once('.').is_some_and(|(_, field)| is_word(field)))
}

fn check_entry_count(entries: &PolicyEntries) -> Result<(), String> {
    match entries.len() {
        ..=ENTRIES_MAX => Ok(()),
        count => Err(format!("it has {count} entries, and may have at most {ENTRIES_MAX}")),
    }
}

fn check_file_size(bytes: usize) -> Result<(), String> {
    match bytes {
        ..=FILE_BYTES_MAX => Ok(()),
        _ => Err(format!("it is larger than {FILE_BYTES_MAX} bytes")),
    }
}

/// Doubles single backslashes. Java drops them, so that `prod\..*` would match `products` and `\d` the letter d. Escapes that
/// Java itself writes keep their meaning.
fn escape_backslashes(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        out.push(c);
        if c == '\\' {
            let next_char = chars.next();
            if next_char.is_some_and(|c| !"\\\r\n=:#!u".contains(c)) {
                out.push('\\');
            }
            out.extend(next_char);
        }
    }
    out
}

/// An entry for an error message.
fn quote_entry(key: &str, value: &str) -> String {
    let entry = if value.is_empty() { key.to_owned() } else { format!("{key}={value}") };
    let printable = entry.chars().map(|c| if c.is_control() { ' ' } else { c });
    let mut quoted_entry: String = printable.take(QUOTED_MAX).collect();
    quoted_entry.extend((entry.chars().count() > QUOTED_MAX).then_some('…'));
    quoted_entry
}

//! Java's regular expressions, which some of Kafka's keys contain, for Rust's engine.

mod translate;

use regex::{Regex, RegexBuilder};

/// Most bytes of a compiled pattern.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// A pattern both ways that Java has for it.
#[derive(Clone, Debug)]
pub(crate) struct JavaRegex {
    /// Finds it in a text.
    pub part: Regex,
    /// Matches texts that are nothing else.
    pub whole: Regex,
}

impl JavaRegex {
    /// Parses a `java.util.regex.Pattern`. The error says what is not supported.
    pub(crate) fn of_java(pattern: &str) -> Result<Self, String> {
        let compile = |text: &str| {
            let regex = RegexBuilder::new(text).size_limit(PATTERN_BYTES_MAX).build();
            regex.map_err(|error| error_reason(&error))
        };
        let translated_pattern = translate::translate_java_pattern(pattern)?;
        let part = compile(&translated_pattern)?;
        Ok(Self { part, whole: compile(&format!(r"\A(?:{translated_pattern})\z"))? })
    }
}

/// The reason why a pattern is invalid, in one line.
fn error_reason(error: &regex::Error) -> String {
    let text = error.to_string();
    let last_line = text.lines().next_back().unwrap_or_default();
    last_line.trim_start_matches("error: ").to_owned()
}

//! Makes users' text safe to print: names, racks, client ids and values can contain any character.
//!
//! The escapes are those of JSON, so that a line of JSON has the same value after [`escape_line`].

use std::borrow::Cow;
use std::fmt::{Display, Write};

/// Escapes all characters that end a line, control a terminal, or change the direction of text.
pub fn escape_line(text: &str) -> Cow<'_, str> {
    escape_unsafe_chars(text, &[])
}

/// Works like `escape_line`, but for output of several lines: line feeds and tabs stay. Users' text must have passed [`escape_line`]
/// before it becomes a part of such output.
pub fn escape_lines(text: &str) -> Cow<'_, str> {
    escape_unsafe_chars(text, &['\n', '\t'])
}

fn escape_unsafe_chars<'a>(text: &'a str, exempt: &[char]) -> Cow<'a, str> {
    let is_escaped = |c: char| is_unsafe_char(c) && !exempt.contains(&c);
    if !text.contains(is_escaped) {
        return text.into();
    }
    let mut escaped_text = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            _ if !is_escaped(c) => escaped_text.push(c),
            '\n' | '\r' | '\t' => escaped_text.extend(c.escape_default()),
            _ => write!(escaped_text, "\\u{:04x}", u32::from(c)).expect("a string takes any text"),
        }
    }
    escaped_text.into()
}

/// Control characters, Unicode's line and paragraph separators, and its bidirectional controls.
fn is_unsafe_char(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// One argument of a command line that is printed for copying, quoted if a shell would change or split it.
pub fn quote_shell_argument(word: impl Display) -> String {
    let word = word.to_string();
    let is_plain = |c: char| c.is_alphanumeric() || "%+,-./:=@_".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word;
    }
    if !word.contains(is_unsafe_char) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    format!("$'{}'", word.as_bytes().escape_ascii())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn control_characters_are_escaped_and_other_text_stays() {
        assert_eq!(escape_line("a\nb\r\t\x1b[2J\u{9b}\u{202e}"), r"a\nb\r\t\u001b[2J\u009b\u202e");
        assert_eq!(escape_lines("a\n\tb\r\x7f"), "a\n\tb\\r\\u007f");
        assert_eq!(escape_line(r#"Zürich "東京" C:\ 😀"#), r#"Zürich "東京" C:\ 😀"#);
    }

    proptest! {
        #[test]
        fn escaping_preserves_json_value(text in "[\\x00-\\xff\u{2028}\u{202e}😀]{0,20}") {
            let json = serde_json::to_string(&text).unwrap();
            let escaped_text = escape_line(&json);
            prop_assert!(!escaped_text.contains(is_unsafe_char));
            prop_assert_eq!(serde_json::from_str::<String>(&escaped_text).unwrap(), text);
        }
    }

    #[test]
    fn shell_reads_quoted_arguments_unchanged() {
        let arguments =
            ["/etc/a.properties", "", "a b", "it's", "$(id) `id` \\ ~ * ;", "a\n'\"\x1b1ü\u{9b}"];
        let line = arguments.map(quote_shell_argument).join(" ");
        assert!(
            line.starts_with("/etc/a.properties '' 'a b' ") && !line.contains(is_unsafe_char),
            "{line}"
        );
        let script = format!("printf '%s|' {line}");
        let output = Command::new("bash").args(["-c", &script]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), arguments.join("|") + "|");
    }
}

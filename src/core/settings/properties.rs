//! Java's properties files, parsed exactly like `java.util.Properties.load` (`LineReader`, JDK 17), so that
//! Kafka's files keep their meaning.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::Context;

use crate::base::text::normalization::decode_latin_1;

/// Java's white space within a line.
const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// An entry of a file, or the text between two entries: a comment or an empty line.
#[derive(Debug, PartialEq, Eq)]
pub struct PropertiesLine<'a> {
    /// The original text with its line end, including continuation lines.
    pub text: &'a str,
    /// Key and value, if it is an entry.
    pub entry: Option<(String, String)>,
}

/// Parses a file. If a key occurs twice, the last value applies.
pub fn parse_properties(bytes: &[u8]) -> anyhow::Result<BTreeMap<String, String>> {
    Ok(lines(&letters(bytes)?)?.into_iter().filter_map(|line| line.entry).collect())
}

/// The text of a file. Java decodes each byte as one character (ISO-8859-1), even in UTF-8 files.
pub fn letters(bytes: &[u8]) -> anyhow::Result<String> {
    Ok(decode_latin_1(bytes)?)
}

/// Encodes this text as Java reads it.
pub fn bytes(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for ch in text.chars() {
        match u8::try_from(ch) {
            Ok(byte) => bytes.push(byte),
            Err(_) => bytes.extend(escape(ch.encode_utf8(&mut [0; 4])).into_bytes()),
        }
    }
    bytes
}

/// All entries, comments and empty lines of a file.
pub fn lines(text: &str) -> anyhow::Result<Vec<PropertiesLine<'_>>> {
    let mut lines = Vec::new();
    let mut remaining_text = text;
    let mut line_number = 1;
    while !remaining_text.is_empty() {
        let mut joined_line = String::new();
        let mut length = 0;
        let entry_line = line_number;
        while length < remaining_text.len() {
            let line = first_line(&remaining_text[length..]);
            length += line.len();
            line_number += 1;
            let line = line.trim_end_matches(['\r', '\n']).trim_start_matches(BLANKS);
            // A continuation line is never a comment.
            if joined_line.is_empty() && line.starts_with(['#', '!']) {
                break;
            }
            let backslashes = line.len() - line.trim_end_matches('\\').len();
            let is_continued = backslashes % 2 == 1;
            joined_line.push_str(&line[..line.len() - usize::from(is_continued)]);
            if !is_continued {
                break;
            }
        }
        let (text, remainder) = remaining_text.split_at(length);
        remaining_text = remainder;
        // Java takes any bytes for entries. Those of a binary file, or of UTF-16 without its mark, would all be unknown keys.
        anyhow::ensure!(
            !joined_line.contains('\0'),
            "line {entry_line}: it is no plain text; save it as ASCII or UTF-8"
        );
        let entry = (!joined_line.is_empty()).then(|| parse_entry(&joined_line)).transpose();
        lines.push(PropertiesLine {
            text,
            entry: entry.with_context(|| format!("line {entry_line}"))?,
        });
    }
    Ok(lines)
}

/// The first line with its line end.
fn first_line(text: &str) -> &str {
    let end = text.find(['\r', '\n']).map_or(text.len(), |index| {
        let is_crlf = text[index..].starts_with("\r\n");
        index + if is_crlf { 2 } else { 1 }
    });
    &text[..end]
}

fn parse_entry(line: &str) -> anyhow::Result<(String, String)> {
    let mut is_escaped = false;
    let ends_key = |ch: char| {
        let is_end = !is_escaped && (BLANKS.contains(&ch) || matches!(ch, '=' | ':'));
        is_escaped = ch == '\\' && !is_escaped;
        is_end
    };
    let (key, remaining_text) = line.split_at(line.find(ends_key).unwrap_or(line.len()));
    let remaining_text = remaining_text.trim_start_matches(BLANKS);
    let value = remaining_text
        .strip_prefix(['=', ':'])
        .unwrap_or(remaining_text)
        .trim_start_matches(BLANKS);
    Ok((unescape_text(key)?, unescape_text(value)?))
}

fn unescape_text(text: &str) -> anyhow::Result<String> {
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(mut ch) = chars.next() {
        if ch == '\\' {
            ch = match chars.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\x0c',
                Some('u') => {
                    let digits = chars.as_str().get(..4);
                    let digits =
                        digits.filter(|digit| digit.bytes().all(|digit| digit.is_ascii_hexdigit()));
                    let unit = digits.and_then(|digits| u16::from_str_radix(digits, 16).ok());
                    units.push(unit.context(
                        "\\u must be followed by four hex digits, as in \\u00fc; write a backslash \
                         itself as two, as in C:\\\\users",
                    )?);
                    chars = chars.as_str()[4..].chars();
                    continue;
                }
                Some(other_char) => other_char,
                None => break,
            };
        }
        units.extend_from_slice(ch.encode_utf16(&mut [0; 2]));
    }
    // A single surrogate is valid only in Java.
    Ok(String::from_utf16_lossy(&units))
}

/// Escapes a value like `java.util.Properties.store`.
pub fn escape(value: &str) -> String {
    let mut escaped_text = String::new();
    for (index, unit) in value.encode_utf16().enumerate() {
        match char::from_u32(u32::from(unit)) {
            Some(' ') if index == 0 => escaped_text.push_str("\\ "),
            Some('\t') => escaped_text.push_str("\\t"),
            Some('\n') => escaped_text.push_str("\\n"),
            Some('\r') => escaped_text.push_str("\\r"),
            Some('\x0c') => escaped_text.push_str("\\f"),
            Some(ch @ ('\\' | '=' | ':' | '#' | '!')) => escaped_text.extend(['\\', ch]),
            Some(ch @ ' '..='~') => escaped_text.push(ch),
            _ => write!(escaped_text, "\\u{unit:04X}").expect("a String takes everything"),
        }
    }
    escaped_text
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse_bytes(text: &[u8]) -> BTreeMap<String, String> {
        parse_properties(text).expect("it can be read")
    }

    #[track_caller]
    fn assert_parses_to(text: &str, expected: &[(&str, &str)]) {
        let to_owned_entry = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        assert_eq!(
            parse_bytes(text.as_bytes()),
            expected.iter().map(to_owned_entry).collect(),
            "{text:?}"
        );
    }

    /// The expected values are those of Java 17.
    #[test]
    fn file_is_parsed_as_in_java() {
        assert_parses_to(
            "a=1\nb:2\nc 3\n d = 4 \n",
            &[("a", "1"), ("b", "2"), ("c", "3"), ("d", "4 ")],
        );
        assert_parses_to("a = = 1\nb  :=2\nc", &[("a", "= 1"), ("b", "=2"), ("c", "")]);
        assert_parses_to("a\\ b\\=c\\:d=1\n=2", &[("a b=c:d", "1"), ("", "2")]);
        assert_parses_to("a=1,\\\n   2,\\\r\n\t3\rb=4", &[("a", "1,2,3"), ("b", "4")]);
        assert_parses_to("a=1,\\ \n2=3", &[("a", "1, "), ("2", "3")]);
        assert_parses_to("a=1\\\n\nb=2", &[("a", "1"), ("b", "2")]);
        assert_parses_to(
            "a=\\t\\n\\r\\f\\q\\\\\\u00e4\\ud83d\\ude00",
            &[("a", "\t\n\r\x0cq\\ä😀")],
        );
        assert_parses_to("a=1\na=2", &[("a", "2")]);
        assert_parses_to("a=ä", &[("a", "Ã¤")]);
        assert_eq!(parse_bytes(b"k=caf\xe9\x80")["k"], "caf\u{e9}\u{80}");
        assert_eq!(parse_bytes(b"\xff")["\u{ff}"], "");
    }

    #[test]
    fn comments_are_skipped_without_unescaping() {
        assert_parses_to("# runs as CORP\\user\nk=v", &[("k", "v")]);
        assert_parses_to("  ! \\u\r\n\tk=v", &[("k", "v")]);
        assert_parses_to("# ends in a backslash \\\nk=v", &[("k", "v")]);
        assert_parses_to("#\rk=v", &[("k", "v")]);
        assert_parses_to("k=a\\\n#b", &[("k", "a#b")]);
        assert_parses_to("k=a\\\r\n  !b", &[("k", "a!b")]);
        assert_parses_to("k=a\\\\\n#\\u", &[("k", "a\\")]);
        assert_parses_to("\\\n# after nothing\nk=v", &[("k", "v")]);
        assert_parses_to("k=v\\", &[("k", "v")]);
    }

    #[test]
    fn parse_error_names_the_line() {
        for text in ["# one\r\n# two\nk=\\u", "a=1\n\nk=\\u12", "a=1,\\\n2\nk=C:\\users"] {
            let error = format!("{:#}", parse_properties(text.as_bytes()).expect_err("no number"));
            assert!(error.starts_with("line 3: \\u must be followed by"), "{error}");
        }
    }

    proptest! {
        /// Line ends and blanks depend on the editor, and must not matter.
        #[test]
        fn encoding_and_line_ends_are_irrelevant(
            entries in proptest::collection::btree_map("[a-z.]{1,8}", "[!-~äß€]{0,8}", 0..5),
            end in prop_oneof!["\n", "\r\n", "\r"],
            blanks in "[ \t]{0,2}",
        ) {
            let line = |(key, value): (&String, &String)| {
                format!("{blanks}{key}{blanks}={blanks}{}{end}", escape(value))
            };
            let text: String = entries.iter().map(line).collect();
            let with_bom = format!("\u{feff}{text}");
            let utf_16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
            prop_assert_eq!(&parse_bytes(text.as_bytes()), &entries);
            prop_assert_eq!(&parse_bytes(with_bom.as_bytes()), &entries);
            prop_assert_eq!(&parse_bytes(&utf_16(&with_bom)), &entries);
            let rejoined_text: String = lines(&text).expect("it can be read").iter().map(|line| line.text).collect();
            prop_assert_eq!(rejoined_text, text);
        }

        #[test]
        fn text_round_trips_through_bytes(text in "[ -~\n¡-î]{0,40}") {
            prop_assert_eq!(letters(&bytes(&text)).expect("text"), text);
        }
    }
}

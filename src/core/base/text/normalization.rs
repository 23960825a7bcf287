//! Normalizes text from users and their programs: a byte order mark, UTF-16 as PowerShell saves it, and
//! invisible characters at both ends. Files, environment variables, options and request bodies are all read
//! with these functions, so that they accept the same input.

use encoding_rs::{Encoding, UTF_8};

/// A text has bytes of another encoding, such as ISO-8859-1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is not in UTF-8")]
pub struct InvalidText;

/// Decodes UTF-8, or the UTF-16 that a byte order mark announces.
pub fn decode(bytes: &[u8]) -> Result<String, InvalidText> {
    let (text, _, has_invalid_bytes) = UTF_8.decode(bytes);
    if has_invalid_bytes { Err(InvalidText) } else { Ok(text.into_owned()) }
}

/// Works like [`decode`], but for a file with comments, in which invalid bytes do no harm. They become U+FFFD.
pub fn decode_lossily(bytes: &[u8]) -> String {
    UTF_8.decode(bytes).0.into_owned()
}

pub(crate) fn has_byte_order_mark(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some()
}

/// Decodes ISO-8859-1, as Java does for properties, or the UTF-16 that a byte order mark announces.
pub(crate) fn decode_latin_1(bytes: &[u8]) -> Result<String, InvalidText> {
    match Encoding::for_bom(bytes).unwrap_or((UTF_8, 0)) {
        (encoding, _) if encoding != UTF_8 => decode(bytes),
        (_, mark_length) => Ok(encoding_rs::mem::decode_latin1(&bytes[mark_length..]).into_owned()),
    }
}

/// Fails if a value has U+FFFD, which has replaced invalid bytes of a file with comments, or of an environment variable.
pub(crate) fn check_not_replaced(text: &str) -> Result<(), InvalidText> {
    if text.contains(char::REPLACEMENT_CHARACTER) { Err(InvalidText) } else { Ok(()) }
}

/// The entries of a comma-separated list, trimmed; empty entries are skipped.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

/// Works like [`list`], but a repeated entry counts once, as in Kafka's configurations (`ConfigDef.parseValue`, 4.4.0).
pub fn distinct_list(text: &str) -> impl Iterator<Item = &str> {
    let mut seen_entries = std::collections::BTreeSet::new();
    list(text).filter(move |entry| seen_entries.insert(*entry))
}

/// Removes whitespace, control characters and byte order marks from both ends.
pub fn trim(text: &str) -> &str {
    let is_invisible = |c: char| {
        c.is_whitespace()
            || c.is_control()
            || matches!(c, '\u{feff}' | '\u{200b}'..='\u{200f}' | '\u{2060}')
    };
    text.trim_matches(is_invisible)
}

/// Whether two texts are equal apart from invisible characters at their ends. Some cluster ids were formatted
/// with the line end that their environment variable contained; nodes and brokers configured with the same id
/// must still match.
pub fn is_same(a: &str, b: &str) -> bool {
    trim(a) == trim(b)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn encode_utf_16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    proptest! {
        #[test]
        fn all_encodings_decode_to_same_text(text in "[ -~\n\rä€😀\u{fffd}]{0,40}") {
            let with_bom = format!("\u{feff}{text}");
            for bytes in [
                text.clone().into_bytes(),
                encode_utf_16(&with_bom, u16::to_le_bytes),
                encode_utf_16(&with_bom, u16::to_be_bytes),
                with_bom.into_bytes(),
            ] {
                prop_assert_eq!(decode(&bytes), Ok(text.clone()));
            }
        }
    }

    #[test]
    fn invalid_bytes_fail_only_the_parts_that_have_them() {
        let bytes = b"# f\xfcr\nkey";
        let results: Vec<_> = decode_lossily(bytes).lines().map(check_not_replaced).collect();
        assert_eq!(results, [Err(InvalidText), Ok(())]);
        assert_eq!(decode(bytes), Err(InvalidText));
    }

    #[test]
    fn latin_1_gives_way_only_to_utf_16() {
        for (bytes, expected) in [
            (&b"\xfc\x80"[..], Ok("ü\u{80}")),
            (b"\xef\xbb\xbf\xc3\xbc", Ok("Ã¼")),
            (b"\xff\xfe\xac\x20", Ok("€")),
            (b"\xff\xfe\0\xd8", Err(InvalidText)),
        ] {
            assert_eq!(decode_latin_1(bytes), expected.map(str::to_owned), "{bytes:?}");
        }
    }

    #[test]
    fn trim_removes_invisible_characters() {
        for text in ["a b", " a b\r\n", "\u{feff}a b\u{a0}\u{200b}", "\ta b\0"] {
            assert_eq!(trim(text), "a b", "{text:?}");
            assert!(is_same(text, "a b") && !is_same(text, "ab"), "{text:?}");
        }
    }
}

//! Normalizes text from users and their programs: a byte order mark, UTF-16 as PowerShell saves it, and
//! invisible characters at both ends. Files, environment variables, options and request bodies are all read
//! with these functions, so that they accept the same input.

use encoding_rs::UTF_8;

/// The byte order mark of UTF-8.
const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The bytes are not a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidText {
    /// They contain a zero, as binary files, UTF-32 and UTF-16 without a byte order mark do.
    #[error("it is no plain text; save it as ASCII or UTF-8")]
    Binary,
    /// They are in another encoding, such as ISO-8859-1.
    #[error("it is not in UTF-8")]
    OtherEncoding,
}

/// A decoded text without its byte order mark.
#[derive(Debug)]
pub struct DecodedText {
    /// Invalid bytes are U+FFFD here. They do no harm in a comment; check each value with [`Self::check_part`].
    pub text: String,
    /// Whether the bytes began with a byte order mark.
    pub has_byte_order_mark: bool,
    has_invalid_bytes: bool,
    is_utf_16: bool,
}

impl DecodedText {
    /// Fails if this part of the text stands for invalid bytes.
    pub(crate) fn check_part(&self, part: &str) -> Result<(), InvalidText> {
        if self.has_invalid_bytes { check_not_replaced(part) } else { Ok(()) }
    }

    /// The whole text, if all of it is valid.
    pub fn into_valid(self) -> Result<String, InvalidText> {
        self.check_part(&self.text).map(|()| self.text)
    }
}

/// Decodes UTF-8, or the UTF-16 that a byte order mark announces.
pub fn decode(bytes: &[u8]) -> Result<DecodedText, InvalidText> {
    let (text, encoding, has_invalid_bytes) = UTF_8.decode(bytes);
    if text.contains('\0') {
        return Err(InvalidText::Binary);
    }
    let is_utf_16 = encoding != UTF_8;
    let has_byte_order_mark = is_utf_16 || bytes.starts_with(UTF8_BOM);
    Ok(DecodedText { text: text.into_owned(), has_byte_order_mark, has_invalid_bytes, is_utf_16 })
}

/// Decodes ISO-8859-1, as Java does for properties, or the UTF-16 that a byte order mark announces.
pub(crate) fn decode_latin_1(bytes: &[u8]) -> Result<String, InvalidText> {
    let decoded = decode(bytes)?;
    if decoded.is_utf_16 {
        return decoded.into_valid();
    }
    Ok(encoding_rs::mem::decode_latin1(bytes.strip_prefix(UTF8_BOM).unwrap_or(bytes)).into_owned())
}

/// Fails if a text has U+FFFD, which has replaced invalid bytes, for example those of an environment variable.
pub(crate) fn check_not_replaced(text: &str) -> Result<(), InvalidText> {
    if text.contains(char::REPLACEMENT_CHARACTER) {
        Err(InvalidText::OtherEncoding)
    } else {
        Ok(())
    }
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
            for (bytes, has_mark) in [
                (text.clone().into_bytes(), false),
                (encode_utf_16(&with_bom, u16::to_le_bytes), true),
                (encode_utf_16(&with_bom, u16::to_be_bytes), true),
                (with_bom.into_bytes(), true),
            ] {
                let decoded = decode(&bytes).unwrap();
                prop_assert_eq!(decoded.has_byte_order_mark, has_mark);
                prop_assert_eq!(decoded.into_valid(), Ok(text.clone()));
            }
        }
    }

    #[test]
    fn binary_input_is_rejected() {
        for bytes in [&b"a\0b\0"[..], b"\0a\0b", b"ab\0", b"\xff\xfe\0\0a\0\0\0"] {
            assert_eq!(decode(bytes).unwrap_err(), InvalidText::Binary, "{bytes:?}");
            assert_eq!(decode_latin_1(bytes), Err(InvalidText::Binary), "{bytes:?}");
        }
    }

    #[test]
    fn invalid_bytes_fail_only_the_parts_that_have_them() {
        let decoded = decode(b"# f\xfcr\nkey").unwrap();
        let results: Vec<_> = decoded.text.lines().map(|line| decoded.check_part(line)).collect();
        assert_eq!(results, [Err(InvalidText::OtherEncoding), Ok(())]);
        assert_eq!(decoded.into_valid(), Err(InvalidText::OtherEncoding));
    }

    #[test]
    fn latin_1_gives_way_only_to_utf_16() {
        for (bytes, expected) in [
            (&b"\xfc\x80"[..], Ok("ü\u{80}")),
            (b"\xef\xbb\xbf\xc3\xbc", Ok("Ã¼")),
            (b"\xff\xfe\xac\x20", Ok("€")),
            (b"\xff\xfe\0\xd8", Err(InvalidText::OtherEncoding)),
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

//! Normalizes text from users and their programs: a byte order mark, UTF-16 as PowerShell saves it, and
//! invisible characters at both ends. Files, environment variables, options and request bodies are all read
//! with these functions, so that they accept the same input.

/// The byte order mark of UTF-8.
const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// A text without its byte order mark.
#[derive(Debug, PartialEq, Eq)]
pub enum Text<'a> {
    /// Eight-bit characters. The format defines the encoding of those beyond ASCII.
    Bytes(&'a [u8]),
    /// The text was UTF-16.
    Letters(String),
}

/// The bytes are not a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is no plain text; save it as ASCII or UTF-8")]
pub struct InvalidText;

/// Removes the byte order mark and decodes UTF-16. UTF-16 without a mark is recognized by the zero in every
/// other byte of ASCII text.
pub fn read(bytes: &[u8]) -> Result<Text<'_>, InvalidText> {
    let to_unit = match bytes {
        [0xff, 0xfe, ..] | [1..=255, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, 1..=255, ..] => u16::from_be_bytes,
        _ if bytes.contains(&0) => return Err(InvalidText),
        _ => return Ok(Text::Bytes(bytes.strip_prefix(UTF8_BOM).unwrap_or(bytes))),
    };
    let (pairs, remaining_bytes) = bytes.as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().copied().map(to_unit).collect();
    let text = String::from_utf16(&units).map_err(|_| InvalidText)?;
    if !remaining_bytes.is_empty() || text.contains('\0') {
        return Err(InvalidText);
    }
    Ok(Text::Letters(text.trim_start_matches('\u{feff}').to_owned()))
}

/// The entries of a comma-separated list, trimmed; empty entries are skipped.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|entry| !entry.is_empty())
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

/// `topicId` for `topic_id`: Kafka's field names are in snake case in this code.
pub fn camel_case(name: &str) -> String {
    let mut parts = name.split('_');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (first_char, remaining_text) = part.split_at(part.len().min(1));
        out += &first_char.to_ascii_uppercase();
        out += remaining_text;
    }
    out
}

/// `TOPIC_RECORD` for `TopicRecord`: how Kafka's tools write the names of its classes.
pub fn capitals(name: &str) -> String {
    let mut out = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && !out.is_empty() {
            out.push('_');
        }
        out.push(c.to_ascii_uppercase());
    }
    out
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
        fn all_encodings_decode_to_same_text(text in "[ -~][ -~\n\rä€😀]{0,40}") {
            let with_bom = format!("\u{feff}{text}");
            prop_assert_eq!(read(text.as_bytes()), Ok(Text::Bytes(text.as_bytes())));
            prop_assert_eq!(read(with_bom.as_bytes()), Ok(Text::Bytes(text.as_bytes())));
            for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
                for saved_text in [&text, &with_bom] {
                    let saved_bytes = encode_utf_16(saved_text, to_bytes);
                    prop_assert_eq!(read(&saved_bytes), Ok(Text::Letters(text.clone())));
                }
            }
        }

        #[test]
        fn decoded_utf16_never_contains_nul(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            if let Ok(Text::Letters(text)) = read(&bytes) {
                prop_assert!(!text.contains('\0'));
            }
        }
    }

    #[test]
    fn binary_input_is_rejected() {
        for bytes in [&b"a\0b"[..], b"ab\0", b"\0\0a\0", b"\xff\xfe\0\0a\0\0\0", b"\xff\xfe\0\xd8"]
        {
            assert_eq!(read(bytes), Err(InvalidText), "{bytes:?}");
        }
        assert_eq!(read(b""), Ok(Text::Bytes(b"")));
        assert_eq!(read(b"\xff\xfe"), Ok(Text::Letters(String::new())));
    }

    #[test]
    fn trim_removes_invisible_characters() {
        for text in ["a b", " a b\r\n", "\u{feff}a b\u{a0}\u{200b}", "\ta b\0"] {
            assert_eq!(trim(text), "a b", "{text:?}");
            assert!(is_same(text, "a b") && !is_same(text, "ab"), "{text:?}");
        }
    }
}

//! Reads PEM in all usual forms: with text around the blocks, or in one line of a properties file with blanks
//! or `\n` as line breaks.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);
/// Maximum number of blocks in one text.
const BLOCKS_MAX: usize = 4_096;

/// The content of one block.
#[derive(Clone, PartialEq, Eq)]
pub struct PemBlock {
    /// The text after `BEGIN`.
    pub label: String,
    /// The bytes.
    pub der: Vec<u8>,
    /// A private key that is encrypted in the format before PKCS#8, with the cipher in a header line.
    pub is_encrypted_by_header: bool,
}

/// All blocks of a text, in their order.
pub fn blocks(text: &str) -> Result<Vec<PemBlock>, String> {
    let text = text.replace("\\r", "\r").replace("\\n", "\n");
    let mut blocks = Vec::new();
    let mut remaining_text = text.as_str();
    while let Some((_, block)) = remaining_text.split_once(BEGIN) {
        let (label, block) =
            block.split_once(DASHES).ok_or("a BEGIN line has no dashes at its end")?;
        let (body, after_block) =
            block.split_once(END).ok_or_else(|| format!("BEGIN {label} has no END"))?;
        remaining_text = after_block;
        let is_header = |line: &&str| line.contains(':');
        let lines = || body.lines();
        let data: String =
            lines().filter(|line| !is_header(line)).flat_map(str::split_whitespace).collect();
        let is_encrypted_by_header =
            lines().any(|line| is_header(&line) && line.contains("ENCRYPTED"));
        let der = BASE64
            .decode(&data)
            .map_err(|error| format!("the content after BEGIN {label} is not base64: {error}"))?;
        blocks.push(PemBlock { label: label.trim().to_owned(), der, is_encrypted_by_header });
        if blocks.len() > BLOCKS_MAX {
            return Err(format!("it has more than {BLOCKS_MAX} blocks"));
        }
    }
    Ok(blocks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_parses_with_any_line_ending() {
        let text = "-----BEGIN A B-----\nYWJj\nZGVm\n-----END A B-----\n";
        let blanks = text.replace('\n', " ");
        for text in [
            text.to_owned(),
            text.trim().to_owned(),
            text.replace('\n', "\r\n"),
            text.replace('\n', "\\n"),
            text.replace('\n', ""),
            format!("subject: x\n{text}and more"),
            text.replace("B-----\nY", "B-----\nName: value\n\nY"),
            blanks.clone(),
        ] {
            let parsed_blocks = blocks(&text).unwrap();
            assert_eq!(parsed_blocks.len(), 1, "{text}");
            assert_eq!(
                (parsed_blocks[0].label.as_str(), parsed_blocks[0].der.as_slice()),
                ("A B", &b"abcdef"[..]),
                "{text}"
            );
        }
        assert_eq!(blocks(&blanks.repeat(3)).unwrap().len(), 3);
        assert_eq!(blocks("nothing").unwrap().len(), 0);
    }

    #[test]
    fn truncated_blocks_are_rejected() {
        let parse_error = |text| blocks(text).err().unwrap();
        assert_eq!(parse_error("-----BEGIN A"), "a BEGIN line has no dashes at its end");
        assert_eq!(parse_error("-----BEGIN A-----\nYWJj"), "BEGIN A has no END");
        assert!(
            parse_error("-----BEGIN A-----\nY?Jj-----END A-----")
                .starts_with("the content after BEGIN A is not base64: ")
        );
    }
}

//! Generates the tables of `tests/system/differential/README.md` from `coverage.txt` and `known.txt`.

use anyhow::{Context, Result, bail};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/differential/README.md");
const END: &str = "<!-- end -->";

/// Writes these tables, or makes sure that they stand there.
pub(crate) fn write_or_check_tables(tables: &[(&str, &str)], write: bool) -> Result<()> {
    let text_before = std::fs::read_to_string(FILE).context(FILE)?;
    let mut text_after = text_before.clone();
    for (name, table) in tables {
        let marker = format!("<!-- rows: {name} -->\n");
        let parts = text_after.split_once(&marker).and_then(|(head, after_marker)| {
            let (_, tail) = after_marker.split_once(END)?;
            Some(format!("{head}{marker}{table}{END}{tail}"))
        });
        text_after = parts.with_context(|| format!("{FILE} has no place for {name}"))?;
    }
    if write {
        return std::fs::write(FILE, text_after).context(FILE);
    }
    if text_before != text_after {
        bail!("{FILE} does not say what is listed: scripts/suites/differential --write");
    }
    Ok(())
}

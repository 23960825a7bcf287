//! Generates the tables of `tests/differential/README.md` from `coverage.txt` and `known.txt`.

use anyhow::{Context, Result, bail};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/differential/README.md");
const END: &str = "<!-- end -->";

/// Writes these tables, or makes sure that they stand there.
pub(crate) fn write_or_check(tables: &[(&str, &str)], write: bool) -> Result<()> {
    let before = std::fs::read_to_string(FILE).context(FILE)?;
    let mut after = before.clone();
    for (name, table) in tables {
        let marker = format!("<!-- rows: {name} -->\n");
        let parts = after.split_once(&marker).and_then(|(head, rest)| {
            let (_, tail) = rest.split_once(END)?;
            Some(format!("{head}{marker}{table}{END}{tail}"))
        });
        after = parts.with_context(|| format!("{FILE} has no place for {name}"))?;
    }
    if write {
        return std::fs::write(FILE, after).context(FILE);
    }
    if before != after {
        bail!("{FILE} does not say what is listed: scripts/suites/differential --write");
    }
    Ok(())
}

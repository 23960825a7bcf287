//! Measures the image alone: the memory of a million partitions, and how fast they are built from decoded records.
//! `cargo bench --bench image` gives more detail.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use testkit::cluster::Subject;

use crate::report::Results;
use crate::shape::SHAPES;

/// The option by which this program builds one shape in a process of its own.
pub(crate) const SHAPE_OPTION: &str = "--image-shape";

/// The shapes by their place among all: memory, and partitions a second.
const CASES: [(usize, &str, &str); 2] =
    [(0, "image.1k.rss", "image.1k.rate"), (1, "image.1m.rss", "image.1m.rate")];

pub(super) fn measure(results: &mut Results) -> Result<()> {
    for (shape, resident_key, rate_key) in CASES {
        let executable = std::env::current_exe()?;
        let output = Command::new(executable).args([SHAPE_OPTION, &shape.to_string()]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let stdout = String::from_utf8(output.stdout)?;
        let (resident_mb, per_second) = stdout.trim().split_once(' ').context("no two numbers")?;
        results.record(Subject::Yakt, resident_key, resident_mb.parse()?);
        results.record(Subject::Yakt, rate_key, per_second.parse()?);
    }
    Ok(())
}

/// Builds one shape and prints its two figures.
pub(crate) fn print_shape(shape: usize) -> Result<()> {
    let shape = SHAPES.get(shape).context("there is no such shape")?;
    let built = shape.build();
    let per_second = shape.size() as f64 / built.elapsed.as_secs_f64();
    println!("{} {per_second}", built.resident_mb);
    Ok(())
}

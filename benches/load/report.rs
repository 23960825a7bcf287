//! Formats the results as Markdown.

use std::fmt::Write as _;

use testkit::cluster::Subject;

use crate::figures::{Better, Figure, TABLE};
use crate::results::{APACHE, ReadResult, Results};
use crate::stats::median;

/// The cell of a value that was not measured.
const MISSING: &str = "–";

/// All figures, the table of reads, and the notes and duration of each stage.
pub(crate) fn format_results(results: &Results) -> String {
    let figures = TABLE.iter().filter(|figure| {
        [Subject::Yakt, APACHE]
            .iter()
            .any(|subject| results.median(*subject, figure.key).is_finite())
    });
    let mut text = format!(
        "{}\n\n## Figures\n\n{}",
        results.machine.description,
        figure_table(results, &figures.collect::<Vec<_>>())
    );
    for result in &results.stages {
        for remark in &result.remarks {
            let _ = writeln!(text, "\n{remark}");
        }
        for failure in &result.failures {
            let failure = failure.replace('\n', " ");
            let _ =
                writeln!(text, "\nNot measured: {}, {}: {failure}", result.stage, result.subject);
        }
    }
    write_reads_table(&mut text, results);
    text.push_str("\n## Stages\n\n");
    let rows = results.stages.iter().map(|result| {
        vec![
            result.stage.clone(),
            result.subject.clone(),
            format!("{:.0}", result.seconds),
            format!("{:.1}", result.load_average),
        ]
    });
    text + &markdown_table(&["stage", "controller", "duration, s", "load average"], rows)
}

/// A table of these figures. It has Apache's column if one of them was measured there.
pub(crate) fn figure_table(results: &Results, figures: &[&Figure]) -> String {
    let has_apache = figures.iter().any(|figure| results.median(APACHE, figure.key).is_finite());
    let header = ["figure", "YAKt", "Apache", "times better"];
    let columns = if has_apache { header.len() } else { 2 };
    let rows = figures.iter().map(|figure| {
        let cells = [
            figure.description.to_owned(),
            value_cell(results, Subject::Yakt, figure),
            value_cell(results, APACHE, figure),
            ratio_cell(results, figure),
        ];
        cells[..columns].to_vec()
    });
    markdown_table(&header[..columns], rows)
}

fn value_cell(results: &Results, subject: Subject, figure: &Figure) -> String {
    let values = results.figure_values(subject, figure.key);
    let min_text = format_number(
        values.iter().copied().fold(f64::INFINITY, f64::min),
        figure.decimal_digit_count,
    );
    let max_text = format_number(
        values.iter().copied().fold(f64::NEG_INFINITY, f64::max),
        figure.decimal_digit_count,
    );
    let median = format_number(median(&values), figure.decimal_digit_count);
    if values.len() > 1 { format!("{median} ({min_text} to {max_text})") } else { median }
}

fn ratio_cell(results: &Results, figure: &Figure) -> String {
    let yakt_value = results.median(Subject::Yakt, figure.key);
    let apache_value = results.median(APACHE, figure.key);
    let ratio = match figure.better_direction {
        Better::Less => apache_value / yakt_value,
        Better::More => yakt_value / apache_value,
        Better::Neither => f64::NAN,
    };
    if ratio.is_finite() && ratio > 0.0 {
        format_number(ratio, usize::from(ratio < 10.0))
    } else {
        String::new()
    }
}

fn write_reads_table(text: &mut String, results: &Results) {
    let reads: Vec<&ReadResult> = results.stages.iter().flat_map(|result| &result.reads).collect();
    let sizes = || reads.iter().map(|read_result| read_result.partitions);
    let (Some(smallest_size), Some(largest_size)) = (sizes().min(), sizes().max()) else { return };
    let _ = write!(
        text,
        "\n## Reads\n\nEach cell has the values at {} and at {} partitions. A read is repeated for 0.1 s; a slow one up to \
         three times. Meanwhile another client sends AllocateProducerIds every 2 ms.\n\n",
        format_number(smallest_size as f64, 0),
        format_number(largest_size as f64, 0)
    );
    let mut names: Vec<&str> = Vec::new();
    for read_result in &reads {
        if !names.contains(&read_result.name.as_str()) {
            names.push(&read_result.name);
        }
    }
    let rows = names.into_iter().map(|name| {
        let cell = |value: fn(&ReadResult) -> f64| {
            let values = [smallest_size, largest_size].map(|size| {
                let read_result = reads
                    .iter()
                    .find(|read_result| read_result.name == name && read_result.partitions == size);
                format_number(read_result.map_or(f64::NAN, |read_result| value(read_result)), 1)
            });
            values.join(" / ")
        };
        vec![
            format!("`{name}`"),
            cell(|read_result| read_result.first_ms),
            cell(|read_result| read_result.median_ms),
            cell(|read_result| read_result.longest_write_ms),
            cell(|read_result| {
                read_result.response_bytes.map_or(f64::NAN, |bytes| bytes as f64 / 1e3)
            }),
        ]
    });
    let header = ["read", "first, ms", "median, ms", "longest write, ms", "response, kB"];
    text.push_str(&markdown_table(&header, rows));
}

/// A Markdown table.
pub(crate) fn markdown_table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut text = format!("| {} |\n|{}\n", header.join(" | "), " --- |".repeat(header.len()));
    for cells in rows {
        let _ = writeln!(text, "| {} |", cells.join(" | "));
    }
    text
}

/// A value with so many digits after the point, and commas between thousands.
pub(crate) fn format_number(value: f64, digits: usize) -> String {
    if !value.is_finite() {
        return MISSING.to_owned();
    }
    let mut text = format!("{value:.digits$}");
    let first_digit = usize::from(text.starts_with('-'));
    let mut position = text.find('.').unwrap_or(text.len());
    while position > first_digit + 3 {
        position -= 3;
        text.insert(position, ',');
    }
    text
}

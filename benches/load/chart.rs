//! Draws the chart of the README from the table in `benches/RESULTS.md`, so that both have the same figures.
//!
//! `tests/it/manual.rs` includes this file to check the committed chart, so it uses no other module.

use std::fmt::Write as _;

/// One figure, with a bar for each controller.
struct Panel {
    /// The first cell of its row in the results.
    row: &'static str,
    title: &'static str,
    unit: &'static str,
}

#[rustfmt::skip]
const PANELS: [Panel; 6] = [
    Panel { row: "Fresh and idle: resident, MB", title: "Memory when idle", unit: "MB" },
    Panel { row: "1,000,000 partitions: resident, MB", title: "Memory with a million partitions, at rest", unit: "MB" },
    Panel { row: "Three nodes, kill -9 of the leader to the next write: p50, ms", title: "Failover when the active controller is killed", unit: "ms" },
    Panel { row: "kill -9 of a broker: longest time without writes for a producer, s", title: "Pause of a producer when its broker is killed", unit: "s" },
    Panel { row: "CreateTopics, warm, 1 in flight: p50, ms", title: "Time to create a topic", unit: "ms" },
    Panel { row: "CreateTopics, warm, 64 connections: per second", title: "Topics that 64 clients create (more is better)", unit: "a second" },
];

/// The name and the colour of each controller, in the order of the columns of the results.
const CONTROLLERS: [(&str, &str); 2] = [("YAKt", "#0b62c4"), ("Apache", "#9aa3ad")];

// The layout, in pixels.
const COLUMNS: usize = 2;
const MARGIN: usize = 20;
const PANEL_WIDTH: usize = 420;
const PANEL_HEIGHT: usize = 88;
const LINE_HEIGHT: usize = 23;
const BAR_LEFT: usize = 56;
/// The length of the longer bar of a panel. It leaves room for its value.
const BAR_LENGTH: f64 = 250.0;
/// A shorter bar could not be seen.
const BAR_LENGTH_MIN: f64 = 2.0;

/// The chart as SVG. It has a background of its own, so that it is readable on a dark page.
pub(crate) fn draw_svg(results: &str) -> String {
    let width = 2 * MARGIN + COLUMNS * PANEL_WIDTH;
    let height = MARGIN + PANELS.len().div_ceil(COLUMNS) * PANEL_HEIGHT;
    let mut svg = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1b1f24">
<title>YAKt beside Apache Kafka's controller. scripts/bench --write draws this chart.</title>
<rect x="0.5" y="0.5" width="{}" height="{}" rx="8" fill="#ffffff" stroke="#d8dde3"/>
"##,
        width - 1,
        height - 1
    );
    for (index, panel) in PANELS.iter().enumerate() {
        let left = MARGIN + index % COLUMNS * PANEL_WIDTH;
        let top = MARGIN + index / COLUMNS * PANEL_HEIGHT;
        let _ = writeln!(svg, r#"<g transform="translate({left} {top})">"#);
        panel.draw(&mut svg, results);
        svg.push_str("</g>\n");
    }
    svg + "</svg>\n"
}

/// The same figures as sentences, one in each line: the alternative text of the picture.
pub(crate) fn describe(results: &str) -> String {
    let sentences = PANELS.iter().map(|panel| {
        let [yakt, apache] = panel.medians(results).map(|median| panel.label(median));
        format!("{}: YAKt {yakt}, Apache {apache}.", panel.title)
    });
    sentences.collect::<Vec<_>>().join("\n")
}

impl Panel {
    fn draw(&self, svg: &mut String, results: &str) {
        let _ = writeln!(svg, r#"<text y="12" font-weight="bold">{}</text>"#, self.title);
        let medians = self.medians(results);
        let values = medians.map(|median| median.and_then(parse_number).unwrap_or(0.0));
        let largest = values.into_iter().fold(f64::MIN_POSITIVE, f64::max);
        for (line, (name, colour)) in CONTROLLERS.into_iter().enumerate() {
            let top = (line + 1) * LINE_HEIGHT;
            let baseline = top + 13;
            let length = (values[line] / largest * BAR_LENGTH).max(BAR_LENGTH_MIN);
            let label_left = BAR_LEFT as f64 + length + 6.0;
            let _ = writeln!(
                svg,
                r#"<text y="{baseline}">{name}</text><rect x="{BAR_LEFT}" y="{top}" width="{length:.0}" height="17" fill="{colour}"/><text x="{label_left:.0}" y="{baseline}">{}</text>"#,
                self.label(medians[line])
            );
        }
    }

    /// The medians of both controllers as the results have them. A stage that has failed leaves none.
    fn medians<'a>(&self, results: &'a str) -> [Option<&'a str>; 2] {
        let first_cell = format!("| {} |", self.row);
        let row = results.lines().find_map(|line| line.strip_prefix(&first_cell));
        [0, 1].map(|column| {
            // A range can follow the median.
            let median = row?.split('|').nth(column)?.split_whitespace().next()?;
            parse_number(median).is_some().then_some(median)
        })
    }

    fn label(&self, median: Option<&str>) -> String {
        match median {
            Some(median) => format!("{median} {}", self.unit),
            None => "not measured".to_owned(),
        }
    }
}

fn parse_number(text: &str) -> Option<f64> {
    text.replace(',', "").parse().ok()
}

//! Shows how cost scales: results at several sizes, as a table and as a line chart.

use std::fmt::Write as _;

use testkit::cluster::Subject;

use crate::chart::{COLOURS, escape_xml};
use crate::report::Results;

/// One figure at several sizes.
pub(crate) struct Growth {
    /// Its name in the code, and of its picture.
    pub(crate) key: &'static str,
    /// The title in tables and charts, with the unit of the figure.
    pub(crate) title: &'static str,
    /// What the size counts, for example partitions.
    size_unit: &'static str,
    digits: usize,
    /// Each size, and the figure's key in [`figures`](crate::figures).
    points: &'static [(u32, &'static str)],
}

macro_rules! at_partitions {
    ($key:literal, $title:literal, $digits:literal, $figure:literal) => {
        Growth {
            key: $key,
            title: $title,
            size_unit: "partitions",
            digits: $digits,
            points: &[
                (10_000, concat!("scale.10k.", $figure)),
                (100_000, concat!("scale.100k.", $figure)),
                (1_000_000, concat!("scale.1m.", $figure)),
                (2_000_000, concat!("scale.2m.", $figure)),
            ],
        }
    };
}

/// All of them.
#[rustfmt::skip]
pub(crate) static GROWTHS: &[Growth] = &[
    at_partitions!("growth.rate", "Partitions created per second, 1,000 a request", 0, "rate"),
    at_partitions!("growth.rss", "Resident after kill -9 and restart, MB", 0, "rss.again"),
    at_partitions!("growth.record", "On disk for each record, bytes", 0, "record"),
    at_partitions!("growth.restart", "From exec after kill -9 to the first write, s", 3, "restart"),
    at_partitions!("growth.create", "Topics created per second, 64 connections", 0, "create"),
    at_partitions!("growth.cpu", "CPU time for 10,000 topics, 64 connections, s", 3, "create.cpu"),
    Growth {
        key: "growth.fence",
        title: "From the end of a silent broker's session to the last new leader, ms",
        size_unit: "partitions that it led",
        digits: 0,
        points: &[(1_000, "fence.1k"), (10_000, "fence.10k"), (100_000, "fence.100k")],
    },
    Growth {
        key: "growth.beats",
        title: "CPU use of heartbeats, % of one core",
        size_unit: "brokers",
        digits: 2,
        points: &[(10, "beats.10.cpu"), (100, "beats.100.cpu"), (1_000, "beats.1k.cpu")],
    },
];

impl Growth {
    /// The sizes at which each subject was measured, and the medians.
    fn lines(&self, results: &Results) -> Vec<(Subject, Vec<(u32, f64)>)> {
        let line = |subject: &Subject| {
            let points = self.points.iter();
            let medians = points.map(|(size, key)| (*size, results.median(*subject, key)));
            let measured: Vec<_> = medians.filter(|(_, value)| value.is_finite()).collect();
            (!measured.is_empty()).then_some((*subject, measured))
        };
        results.subjects().iter().filter_map(line).collect()
    }
}

/// A table of growth for each kind of size.
pub(crate) fn tables(text: &mut String, results: &Results, charts: &str) {
    let has_data = GROWTHS.iter().any(|growth| !growth.lines(results).is_empty());
    if has_data {
        text.push_str("\nHow cost grows, in medians:\n");
    }
    for family in GROWTHS.chunk_by(|previous, next| previous.size_unit == next.size_unit) {
        let measured = |growth: &&Growth| !growth.lines(results).is_empty();
        let Some(first_measured) = family.iter().find(measured) else {
            continue;
        };
        let sizes: Vec<u32> = first_measured.points.iter().map(|(size, _)| *size).collect();
        let headers: Vec<String> = sizes.iter().map(|size| format_thousands(*size)).collect();
        let _ = writeln!(text, "\n| {} | | {} |", first_measured.size_unit, headers.join(" | "));
        let _ = writeln!(text, "|{}", " --- |".repeat(headers.len() + 2));
        for growth in family {
            for (subject, points) in growth.lines(results) {
                let cell = |size: &u32| {
                    let point = points.iter().find(|point| point.0 == *size);
                    let digits = growth.digits;
                    point.map_or_else(|| "–".to_owned(), |(_, value)| format!("{value:.digits$}"))
                };
                let cells: Vec<String> = sizes.iter().map(cell).collect();
                let _ = writeln!(
                    text,
                    "| [{}]({charts}/{}.svg) | {} | {} |",
                    growth.title,
                    growth.key,
                    subject.name(),
                    cells.join(" | ")
                );
            }
        }
    }
}

const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 320.0;
const LEFT: f64 = 40.0;
const RIGHT: f64 = 560.0;
const TOP: f64 = 50.0;
const BOTTOM: f64 = 270.0;

/// A line for each subject; both ways are logarithmic, so that what grows in proportion is straight.
/// `None` where nothing was measured.
pub(crate) fn draw(growth: &Growth, results: &Results) -> Option<String> {
    let lines = growth.lines(results);
    let all_points = || lines.iter().flat_map(|(_, points)| points);
    let x = Axis::from_values(all_points().map(|(size, _)| f64::from(*size)), LEFT, RIGHT)?;
    let y = Axis::from_values(all_points().map(|(_, value)| *value), BOTTOM, TOP)?;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" \
         font-family=\"sans-serif\" font-size=\"13\" fill=\"#808080\">\n\
         <text x=\"8\" y=\"22\" font-size=\"15\">{}</text>\n\
         <path d=\"M{LEFT} {BOTTOM}H{RIGHT}\" stroke=\"#808080\"/>\n",
        escape_xml(growth.title)
    );
    for (size, _) in growth.points {
        let (position, label) = (x.position(f64::from(*size)), format_thousands(*size));
        let _ = writeln!(
            svg,
            "<text x=\"{position:.1}\" y=\"{}\" text-anchor=\"middle\">{label}</text>",
            BOTTOM + 18.0
        );
    }
    let _ = writeln!(
        svg,
        "<text x=\"{}\" y=\"{}\">{} (both ways logarithmic)</text>",
        LEFT,
        BOTTOM + 40.0,
        growth.size_unit
    );
    for (index, (subject, points)) in lines.iter().enumerate() {
        draw_line(
            &mut svg,
            COLOURS[index % COLOURS.len()],
            *subject,
            growth.digits,
            &x,
            &y,
            points,
        );
    }
    Some(svg + "</svg>\n")
}

fn draw_line(
    svg: &mut String,
    colour: &str,
    subject: Subject,
    digits: usize,
    x: &Axis,
    y: &Axis,
    points: &[(u32, f64)],
) {
    let positions = points
        .iter()
        .map(|(size, value)| (x.position(f64::from(*size)), y.position(*value), *value));
    let positions: Vec<_> = positions.collect();
    let vertices: Vec<String> =
        positions.iter().map(|(x, y, _)| format!("{x:.1},{y:.1}")).collect();
    let _ = writeln!(
        svg,
        "<polyline points=\"{}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\"/>",
        vertices.join(" ")
    );
    for (x, y, value) in &positions {
        let _ = writeln!(
            svg,
            "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3\" fill=\"{colour}\"/>\n\
             <text x=\"{x:.1}\" y=\"{:.1}\" text-anchor=\"middle\" fill=\"{colour}\">{value:.digits$}</text>",
            y - 8.0
        );
    }
    if let Some((x, y, _)) = positions.last() {
        let _ = writeln!(
            svg,
            "<text x=\"{:.1}\" y=\"{:.1}\" fill=\"{colour}\">{}</text>",
            x + 30.0,
            y + 4.0,
            escape_xml(subject.name())
        );
    }
}

/// From a value to its place, by its logarithm.
struct Axis {
    min: f64,
    max: f64,
    from: f64,
    to: f64,
}

impl Axis {
    fn from_values(values: impl Iterator<Item = f64>, from: f64, to: f64) -> Option<Self> {
        let positive: Vec<f64> = values.filter(|value| *value > 0.0).collect();
        let min = positive.iter().copied().reduce(f64::min)?;
        let max = positive.iter().copied().reduce(f64::max)?;
        Some(Self { min, max: max.max(min * 1.1), from, to })
    }

    fn position(&self, value: f64) -> f64 {
        let value = value.max(self.min);
        let fraction = (value / self.min).ln() / (self.max / self.min).ln();
        self.from + fraction * (self.to - self.from)
    }
}

/// A number with commas between thousands.
fn format_thousands(number: u32) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (position, digit) in digits.char_indices() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

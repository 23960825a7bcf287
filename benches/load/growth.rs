//! Shows how cost scales: results at several sizes, as a table and as a line chart.

use std::fmt::Write as _;

use crate::chart::{COLOURS, escaped};
use crate::report::Sheet;
use crate::subject::Subject;

/// One figure at several sizes.
pub(crate) struct Growth {
    /// Its name in the code, and of its picture.
    pub(crate) key: &'static str,
    /// What it is, for people, with its unit.
    pub(crate) about: &'static str,
    /// What there is more and more of.
    of: &'static str,
    digits: usize,
    /// How much of it, and the figure's key in [`figures`](crate::figures).
    points: &'static [(u32, &'static str)],
}

macro_rules! at_partitions {
    ($key:literal, $about:literal, $digits:literal, $figure:literal) => {
        Growth {
            key: $key,
            about: $about,
            of: "partitions",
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
        about: "From the end of a silent broker's session to the last new leader, ms",
        of: "partitions that it led",
        digits: 0,
        points: &[(1_000, "fence.1k"), (10_000, "fence.10k"), (100_000, "fence.100k")],
    },
    Growth {
        key: "growth.beats",
        about: "CPU use of heartbeats, % of one core",
        of: "brokers",
        digits: 2,
        points: &[(10, "beats.10.cpu"), (100, "beats.100.cpu"), (1_000, "beats.1k.cpu")],
    },
];

impl Growth {
    /// The sizes at which each subject was measured, and the medians.
    fn lines(&self, sheet: &Sheet) -> Vec<(Subject, Vec<(u32, f64)>)> {
        let line = |subject: &Subject| {
            let points = self.points.iter();
            let medians = points.map(|(size, key)| (*size, sheet.median(*subject, key)));
            let measured: Vec<_> = medians.filter(|(_, value)| value.is_finite()).collect();
            (!measured.is_empty()).then_some((*subject, measured))
        };
        sheet.subjects().iter().filter_map(line).collect()
    }
}

/// A table of growth for each kind of size.
pub(crate) fn tables(text: &mut String, sheet: &Sheet, charts: &str) {
    let any = GROWTHS.iter().any(|growth| !growth.lines(sheet).is_empty());
    if any {
        text.push_str("\nHow cost grows, in medians:\n");
    }
    for family in GROWTHS.chunk_by(|one, next| one.of == next.of) {
        let measured = |growth: &&Growth| !growth.lines(sheet).is_empty();
        let Some(widest) = family.iter().find(measured) else {
            continue;
        };
        let sizes: Vec<u32> = widest.points.iter().map(|(size, _)| *size).collect();
        let heads: Vec<String> = sizes.iter().map(|size| grouped(*size)).collect();
        let _ = writeln!(text, "\n| {} | | {} |", widest.of, heads.join(" | "));
        let _ = writeln!(text, "|{}", " --- |".repeat(heads.len() + 2));
        for growth in family {
            for (subject, points) in growth.lines(sheet) {
                let cell = |size: &u32| {
                    let point = points.iter().find(|point| point.0 == *size);
                    let digits = growth.digits;
                    point.map_or_else(|| "–".to_owned(), |(_, value)| format!("{value:.digits$}"))
                };
                let cells: Vec<String> = sizes.iter().map(cell).collect();
                let _ = writeln!(
                    text,
                    "| [{}]({charts}/{}.svg) | {} | {} |",
                    growth.about,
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
pub(crate) fn draw(growth: &Growth, sheet: &Sheet) -> Option<String> {
    let lines = growth.lines(sheet);
    let all = || lines.iter().flat_map(|(_, points)| points);
    let x = Axis::over(all().map(|(size, _)| f64::from(*size)), LEFT, RIGHT)?;
    let y = Axis::over(all().map(|(_, value)| *value), BOTTOM, TOP)?;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" \
         font-family=\"sans-serif\" font-size=\"13\" fill=\"#808080\">\n\
         <text x=\"8\" y=\"22\" font-size=\"15\">{}</text>\n\
         <path d=\"M{LEFT} {BOTTOM}H{RIGHT}\" stroke=\"#808080\"/>\n",
        escaped(growth.about)
    );
    for (size, _) in growth.points {
        let (at, label) = (x.place(f64::from(*size)), grouped(*size));
        let _ = writeln!(
            svg,
            "<text x=\"{at:.1}\" y=\"{}\" text-anchor=\"middle\">{label}</text>",
            BOTTOM + 18.0
        );
    }
    let _ = writeln!(
        svg,
        "<text x=\"{}\" y=\"{}\">{} (both ways logarithmic)</text>",
        LEFT,
        BOTTOM + 40.0,
        growth.of
    );
    for (nth, (subject, points)) in lines.iter().enumerate() {
        line(&mut svg, COLOURS[nth % COLOURS.len()], *subject, growth.digits, &x, &y, points);
    }
    Some(svg + "</svg>\n")
}

fn line(
    svg: &mut String,
    colour: &str,
    subject: Subject,
    digits: usize,
    x: &Axis,
    y: &Axis,
    points: &[(u32, f64)],
) {
    let places =
        points.iter().map(|(size, value)| (x.place(f64::from(*size)), y.place(*value), *value));
    let places: Vec<_> = places.collect();
    let corners: Vec<String> = places.iter().map(|(x, y, _)| format!("{x:.1},{y:.1}")).collect();
    let _ = writeln!(
        svg,
        "<polyline points=\"{}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\"/>",
        corners.join(" ")
    );
    for (x, y, value) in &places {
        let _ = writeln!(
            svg,
            "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3\" fill=\"{colour}\"/>\n\
             <text x=\"{x:.1}\" y=\"{:.1}\" text-anchor=\"middle\" fill=\"{colour}\">{value:.digits$}</text>",
            y - 8.0
        );
    }
    if let Some((x, y, _)) = places.last() {
        let _ = writeln!(
            svg,
            "<text x=\"{:.1}\" y=\"{:.1}\" fill=\"{colour}\">{}</text>",
            x + 30.0,
            y + 4.0,
            escaped(subject.name())
        );
    }
}

/// From a value to its place, by its logarithm.
struct Axis {
    least: f64,
    most: f64,
    from: f64,
    to: f64,
}

impl Axis {
    fn over(values: impl Iterator<Item = f64>, from: f64, to: f64) -> Option<Self> {
        let positive: Vec<f64> = values.filter(|value| *value > 0.0).collect();
        let least = positive.iter().copied().reduce(f64::min)?;
        let most = positive.iter().copied().reduce(f64::max)?;
        Some(Self { least, most: most.max(least * 1.1), from, to })
    }

    fn place(&self, value: f64) -> f64 {
        let value = value.max(self.least);
        let share = (value / self.least).ln() / (self.most / self.least).ln();
        self.from + share * (self.to - self.from)
    }
}

/// A number with commas between thousands.
fn grouped(number: u32) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.char_indices() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

//! Draws a figure as a bar chart: one bar per subject with its minimum and maximum, and the target. The output is plain
//! SVG, readable on light and dark backgrounds.

use std::fmt::Write as _;

use crate::figures::Figure;
use crate::stats::median;

const WIDTH: f64 = 720.0;
/// Left of the bars stand the names, right of them the numbers.
const BARS_LEFT: f64 = 150.0;
const BARS_RIGHT: f64 = 560.0;
const TOP: f64 = 44.0;
const ROW_HEIGHT: f64 = 30.0;
const BAR_HEIGHT: f64 = 16.0;
pub(crate) const COLOURS: [&str; 3] = ["#2a9d6f", "#d9822b", "#b0504d"];
/// Where the largest is so many times the smallest, lengths are logarithms.
const LOGARITHMIC_RATIO_MIN: f64 = 30.0;

/// Draws the values of each named subject.
pub(crate) fn draw(figure: &Figure, subjects: &[(&str, Vec<f64>)]) -> String {
    let bottom = TOP + ROW_HEIGHT * subjects.len() as f64;
    let scale = Scale::new(figure, subjects);
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {}\" \
         font-family=\"sans-serif\" font-size=\"13\" fill=\"#808080\">\n\
         <text x=\"8\" y=\"22\" font-size=\"15\">{}</text>\n",
        bottom + 26.0,
        escape_xml(figure.description)
    );
    for (index, (name, values)) in subjects.iter().enumerate() {
        draw_bar(&mut svg, figure, &scale, (index, name), values);
    }
    if let Some(target) = figure.target {
        let (x, from, to) = (scale.x(target), TOP - 6.0, bottom);
        let _ = writeln!(
            svg,
            "<path d=\"M{x:.1} {from}V{to}\" stroke=\"#808080\" stroke-dasharray=\"4 3\"/>\n\
             <text x=\"{x:.1}\" y=\"{}\" text-anchor=\"middle\">target {target}</text>",
            bottom + 16.0
        );
    }
    if scale.logarithmic {
        let y = bottom + 16.0;
        let _ = writeln!(svg, "<text x=\"8\" y=\"{y}\">logarithmic</text>");
    }
    svg + "</svg>\n"
}

fn draw_bar(svg: &mut String, figure: &Figure, scale: &Scale, row: (usize, &str), values: &[f64]) {
    let (index, name) = row;
    let y = TOP + ROW_HEIGHT * index as f64;
    let (middle, text) = (y + BAR_HEIGHT / 2.0, y + BAR_HEIGHT - 3.0);
    let (value, digits) = (median(values), figure.digits);
    let length = scale.x(value) - BARS_LEFT;
    let colour = COLOURS[index % COLOURS.len()];
    let min = scale.x(values.iter().copied().fold(f64::INFINITY, f64::min));
    let max = scale.x(values.iter().copied().fold(f64::NEG_INFINITY, f64::max));
    let name = escape_xml(name);
    let _ = writeln!(
        svg,
        "<text x=\"8\" y=\"{text}\">{name}</text>\n\
         <rect x=\"{BARS_LEFT}\" y=\"{y}\" width=\"{length:.1}\" height=\"{BAR_HEIGHT}\" fill=\"{colour}\"/>\n\
         <path d=\"M{min:.1} {middle}H{max:.1}\" stroke=\"#404040\" stroke-width=\"2\"/>\n\
         <text x=\"{:.1}\" y=\"{text}\">{value:.digits$}</text>",
        BARS_RIGHT + 8.0
    );
}

/// From a value to its place.
struct Scale {
    min: f64,
    max: f64,
    logarithmic: bool,
}

impl Scale {
    fn new(figure: &Figure, subjects: &[(&str, Vec<f64>)]) -> Self {
        let samples = subjects.iter().flat_map(|(_, values)| values.iter().copied());
        let samples: Vec<f64> = samples.chain(figure.target).collect();
        let max = samples.iter().copied().fold(f64::MIN_POSITIVE, f64::max);
        let positive = samples.iter().copied().filter(|value| *value > 0.0);
        let min = positive.fold(max, f64::min);
        Self {
            // The smallest bar is still seen.
            min: min / 2.0,
            max,
            logarithmic: max / min >= LOGARITHMIC_RATIO_MIN,
        }
    }

    fn x(&self, value: f64) -> f64 {
        let fraction = if self.logarithmic {
            (value.max(self.min) / self.min).ln() / (self.max / self.min).ln()
        } else {
            value.max(0.0) / self.max
        };
        BARS_LEFT + fraction * (BARS_RIGHT - BARS_LEFT)
    }
}

/// Text as it may stand between tags.
pub(crate) fn escape_xml(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

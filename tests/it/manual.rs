//! Tests the links in the documentation, and the chart of the README. `scripts/suites/manual` tests the rest.

#[path = "../../benches/load/chart.rs"]
mod chart;
mod links;

use std::path::Path;

fn read_page(name: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).unwrap()
}

#[test]
fn chart_of_the_readme_has_the_recorded_figures() {
    let results = read_page("benches/RESULTS.md");
    let description = chart::describe(&results);
    assert!(!description.contains("not measured"), "{description}");
    let is_current = read_page("docs/benchmarks.svg") == chart::draw_svg(&results)
        && read_page("README.md").contains(&description);
    assert!(is_current, "the chart differs from benches/RESULTS.md: run scripts/bench --chart");
}

#[test]
fn chart_scales_its_bars_and_names_missing_figures() {
    let results = "| Fresh and idle: resident, MB | 400 (390 to 5,000) | 2,000 | 5.0 |\n\
                   | 1,000,000 partitions: resident, MB | 165 | – |  |\n";
    let svg = chart::draw_svg(results);
    let bars = svg.lines().filter(|line| line.contains("</text><rect"));
    let lengths =
        bars.map(|line| line.split("width=\"").nth(1).unwrap().split('"').next().unwrap());
    assert_eq!(lengths.take(6).collect::<Vec<_>>(), ["50", "250", "250", "2", "2", "2"]);
    let description = chart::describe(results);
    let sentences: Vec<_> = description.lines().collect();
    assert_eq!(sentences[0], "Memory when idle: YAKt 400 MB, Apache 2,000 MB.");
    assert!(sentences[1].ends_with("YAKt 165 MB, Apache not measured."), "{description}");
    assert!(sentences[2].ends_with("YAKt not measured, Apache not measured."), "{description}");
}

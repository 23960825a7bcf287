//! Durations: `90s`, `1h30m`, `1.5h`, `1 day 12 hours`.

use super::split_number;
use crate::base::ids::Millis;
use crate::base::text::normalization::trim;

const UNITS: [(&[&str], Millis); 6] = [
    (&["ms", "msec", "millisecond", "milliseconds"], 1),
    (&["s", "sec", "secs", "second", "seconds"], 1_000),
    (&["m", "min", "mins", "minute", "minutes"], 60_000),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600_000),
    (&["d", "day", "days"], 86_400_000),
    (&["w", "week", "weeks"], 604_800_000),
];

/// Parses numbers with units, and returns their sum in milliseconds.
pub fn parse_duration_ms(text: &str) -> Result<Millis, String> {
    let expected = || "it must be a duration such as 90s, 10m, 1h30m or 7 days".to_owned();
    read_duration(trim(text))?.ok_or_else(expected)
}

/// `None`: the text is not a duration. An error: it is an ambiguous one.
pub(super) fn read_duration(mut remaining_text: &str) -> Result<Option<Millis>, String> {
    let mut sum = None;
    while !remaining_text.is_empty() {
        let Some((count, after_number)) = split_number(remaining_text)? else { return Ok(None) };
        let end = after_number.find(|c: char| !c.is_alphabetic()).unwrap_or(after_number.len());
        let (unit, after_unit) = after_number.split_at(end);
        if unit == "M" {
            return Err("M is ambiguous: write m for minutes, or 30d for a month".to_owned());
        }
        let unit = unit.to_lowercase();
        if ["mo", "month", "months", "y", "year", "years"].contains(&&*unit) {
            return Err("months and years have no fixed length: write days, such as 30d".to_owned());
        }
        let Some((_, unit_ms)) = UNITS.iter().find(|(names, _)| names.contains(&&*unit)) else {
            return Ok(None);
        };
        *sum.get_or_insert(0.0) += count * *unit_ms as f64;
        remaining_text = after_unit.trim_start();
    }
    Ok(sum.map(|ms: f64| ms.round() as Millis))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_duration_formats_are_parsed() {
        for (text, ms) in [
            ("0s", 0),
            ("7d", 604_800_000),
            ("7 days", 604_800_000),
            ("1w", 604_800_000),
            ("1h30m", 5_400_000),
            ("1.5 h", 5_400_000),
            ("36H", 129_600_000),
            ("1 day 12 hours", 129_600_000),
            (" 10min\r\n", 600_000),
            ("86,400,001 ms", 86_400_001),
            ("99999999999999999999d", Millis::MAX),
        ] {
            assert_eq!(parse_duration_ms(text), Ok(ms), "{text}");
        }
    }

    #[test]
    fn duration_errors_name_the_cause() {
        for (text, cause) in [
            ("", "must be a duration"),
            ("10", "must be a duration"),
            ("1h30", "must be a duration"),
            ("-1h", "must be a duration"),
            ("1µ", "must be a duration"),
            ("1M", "ambiguous"),
            ("1,5h", "ambiguous"),
            ("0,500s", "ambiguous"),
            ("2 months", "no fixed length"),
        ] {
            assert!(parse_duration_ms(text).unwrap_err().contains(cause), "{text}");
        }
    }
}

//! Sizes per second: `50MB`, `50 MiB/s`, `400Mbit`, `50,000,000`.

use super::split_number;
use crate::base::text::normalization::trim;

const PREFIXES: [&str; 6] = ["", "k", "m", "g", "t", "p"];

/// A smaller number without a unit is probably meant as kilobytes or megabytes: a gigabyte would take hours.
const PLAUSIBLE_RATE_MIN: u64 = 100_000;

/// Parses a positive size, with or without `/s`, and returns bytes per second. `kB` is 1,000 bytes, `KiB` 1,024.
pub(crate) fn parse_rate(text: &str) -> Result<u64, String> {
    let expected = || {
        "it must be a positive number of bytes per second, such as 80MB, 50MiB/s or 400Mbit"
            .to_owned()
    };
    let size = trim(text).trim_end_matches("/s").trim_start_matches('+');
    let (count, unit) = split_number(size.trim_end())?.ok_or_else(expected)?;
    let lowercase = unit.to_ascii_lowercase();
    let has_prefix = |prefix: &&str| !prefix.is_empty() && lowercase.starts_with(prefix);
    let power = PREFIXES.iter().position(has_prefix).unwrap_or(0);
    let (prefix, unit_suffix) = unit.split_at(power.min(1));
    let (base, unit_suffix) = match unit_suffix.strip_prefix(['i', 'I']).filter(|_| power > 0) {
        Some(unit_suffix) => (1024_f64, unit_suffix),
        None => (1000_f64, unit_suffix),
    };
    let upper_prefix = prefix.to_ascii_uppercase();
    let bits = match (unit_suffix, &*unit_suffix.to_ascii_lowercase()) {
        // `Mi`, as in Kubernetes, has only one meaning.
        ("", _) if power > 0 && base < 1024.0 => {
            return Err(format!(
                "{unit} is ambiguous: write {upper_prefix}B, {upper_prefix}iB or {upper_prefix}bit"
            ));
        }
        ("b", _) if power > 0 && prefix == upper_prefix => {
            return Err(format!(
                "{unit} is ambiguous: write {upper_prefix}B for bytes, or {upper_prefix}bit for bits"
            ));
        }
        ("Bps", _) | (_, "" | "b" | "byte" | "bytes") => 8.0,
        ("bps", _) | (_, "bit" | "bits") => 1.0,
        _ => return Err(expected()),
    };
    let bytes = count * base.powi(power as i32) * bits / 8.0;
    (1.0..i64::MAX as f64).contains(&bytes).then_some(bytes as u64).ok_or_else(expected)
}

/// A warning for a small rate without a unit. It is valid, as in Kafka's tools, which take only bytes per second.
pub fn rate_warning(text: &str) -> Option<String> {
    let rate = parse_rate(text).ok().filter(|rate| *rate < PLAUSIBLE_RATE_MIN)?;
    let number = trim(text).trim_end_matches("/s");
    (!number.contains(char::is_alphabetic)).then(|| {
        format!("{number} has no unit, and is read as {rate} bytes per second. For megabytes, write {number}MB")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_rate_formats_are_parsed() {
        for (texts, bytes) in [
            (&["50MB", "50MB/s", "50.0 MB/s", "50mb", "50MBps", "50,000,000"][..], 50_000_000),
            (&["50 MiB", "50MiB/s", "50Mi", "51,200 KiB/s"], 52_428_800),
            (&["50Mbit", "50Mbps", "50 mbit/s"], 6_250_000),
            (&["1.5GB", "1.5 gb/s"], 1_500_000_000),
            (&["50", "50 B/s", "50 bytes"], 50),
        ] {
            texts.iter().for_each(|text| assert_eq!(parse_rate(text), Ok(bytes), "{text}"));
        }
    }

    #[test]
    fn rate_errors_name_the_cause() {
        for text in ["50Mb/s", "50M", "50k", "1,5GB", "50Mib"] {
            assert!(parse_rate(text).unwrap_err().contains("ambiguous"), "{text}");
        }
        for text in ["", "0", "-1", "MB", "0.5", "1e30", "99999PB", "NaN", "5 µB", "5iB", "5MB/h"]
        {
            assert!(parse_rate(text).unwrap_err().contains("must be a positive"), "{text}");
        }
    }

    #[test]
    fn only_a_small_rate_without_a_unit_causes_a_warning() {
        let warning =
            "50 has no unit, and is read as 50 bytes per second. For megabytes, write 50MB";
        for text in ["50", " 50/s"] {
            assert_eq!(rate_warning(text).as_deref(), Some(warning));
        }
        for text in ["50B", "50 B/s", "50kB", "100000", "50,000,000", "0", "many"] {
            assert_eq!(rate_warning(text), None, "{text}");
        }
    }
}

//! The values that rules compare: single values, ranges, lists of allowed values, and units.

use std::fmt;

use crate::base::text::input_grammar::parse_duration_ms;
use crate::base::text::normalization::{list, trim};
use crate::rules::configs::config_keys::{self, ConfigKey, ConfigType, TOPIC};
use crate::rules::configs::values;

pub(super) const CLEANUP_POLICY: &str = "cleanup.policy";
pub(super) const RETENTION_MS: &str = "retention.ms";
pub(super) const RETENTION_BYTES: &str = "retention.bytes";
/// The value of `local.retention.*` that stands for `retention.*`.
pub(super) const SAME_AS_RETENTION: f64 = -2.0;

/// The units of keys that end in `.ms` and in `.bytes`, the largest first.
const TIME_UNITS: &[(&str, f64)] =
    &[("d", 86_400_000.0), ("h", 3_600_000.0), ("m", 60_000.0), ("s", 1_000.0), ("ms", 1.0)];
const SIZE_UNITS: &[(&str, f64)] = &[
    ("TiB", 1_099_511_627_776.0),
    ("TB", 1e12),
    ("GiB", 1_073_741_824.0),
    ("GB", 1e9),
    ("MiB", 1_048_576.0),
    ("MB", 1e6),
    ("KiB", 1_024.0),
    ("kB", 1e3),
    ("B", 1.0),
];

/// A count, or the value of a configuration. Whole numbers are exact up to 2^53: 285,000 years, or 9 PB.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum PolicyValue {
    /// An unlimited retention is infinite.
    Number(f64),
    /// The sorted elements of a list; other types have one element.
    Texts(Vec<String>),
    /// The topic takes it from the files of the brokers, and none has reported its file. No limit allows it.
    Unknown,
}

impl PolicyValue {
    /// The value of a topic key. Defaults are stored unchecked, so a number can be invalid; it then counts as text.
    pub(super) fn new(key: &ConfigKey, text: &str) -> Self {
        let text = values::canonical(key, text);
        match text.parse::<f64>() {
            Ok(number) if is_numeric_key(key) => {
                Self::Number(normalize_unlimited(key.name, number))
            }
            _ => {
                let mut elements: Vec<String> = list(&text).map(str::to_owned).collect();
                elements.sort_unstable();
                Self::Texts(elements)
            }
        }
    }

    /// Whether it is this text, or a list with it.
    pub(super) fn has_element(&self, text: &str) -> bool {
        matches!(self, Self::Texts(elements) if elements.iter().any(|element| element == text))
    }

    /// The value for a message, with the unit of the field.
    pub(super) fn display_text(&self, field: &str) -> String {
        match self {
            Self::Number(number) => NumberText(*number, field).to_string(),
            Self::Texts(elements) if elements.is_empty() => "empty".to_owned(),
            Self::Texts(elements) => elements.join(","),
            Self::Unknown => "unknown".to_owned(),
        }
    }
}

/// What a field of a rule allows.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum AllowedValues {
    /// Both ends are included.
    Range(Option<f64>, Option<f64>),
    Numbers(Vec<f64>),
    Texts(Vec<String>),
}

impl AllowedValues {
    /// Parses `A..B`, `A..`, `..B` or `A,B,C`. `field` is a topic key or the name of a count. The error continues a
    /// sentence that begins with the entry.
    pub(super) fn parse(field: &str, text: &str) -> Result<Self, String> {
        let key = config_keys::find(TOPIC, field);
        if let Some(key) = key.filter(|key| !is_numeric_key(key)) {
            let element = |text: &str| match values::parse(key, trim(text)) {
                Ok(value) if !trim(text).is_empty() => Ok(value.to_string()),
                Ok(_) => Err("the list has an empty element".to_owned()),
                Err(reason) => Err(reason),
            };
            return text.split(',').map(element).collect::<Result<_, _>>().map(Self::Texts);
        }
        let has_fraction = key.is_some_and(|key| key.kind == ConfigType::Double);
        let number = |text: &str| {
            let number = parse_number(field, trim(text), has_fraction)?;
            if key.is_none() && number < 1.0 {
                Err("a count must be at least 1".to_owned())
            } else {
                Ok(number)
            }
        };
        let Some((lower_bound, upper_bound)) = text.split_once("..") else {
            return text.split(',').map(number).collect::<Result<_, _>>().map(Self::Numbers);
        };
        let end = |text: &str| (!trim(text).is_empty()).then(|| number(text)).transpose();
        match (end(lower_bound)?, end(upper_bound)?) {
            (None, None) => Err("a range needs at least one end, as in 3.. or ..200".to_owned()),
            (Some(f64::INFINITY), _) => {
                Err("-1 means unlimited, so it cannot be the lower end of a range".to_owned())
            }
            (Some(lower_bound), Some(upper_bound)) if lower_bound > upper_bound => {
                Err("the lower end of the range is above the upper end".to_owned())
            }
            (lower_bound, upper_bound) => Ok(Self::Range(lower_bound, upper_bound)),
        }
    }

    /// How far the value is from what is allowed; 0 if it is allowed. For a list, the number of other elements.
    pub(super) fn distance_to_value(&self, value: &PolicyValue) -> f64 {
        let distance_between = |a: f64, b: f64| if a == b { 0.0 } else { (a - b).abs() };
        match (self, value) {
            (Self::Range(Some(lower_bound), _), PolicyValue::Number(number))
                if number < lower_bound =>
            {
                lower_bound - number
            }
            (Self::Range(_, Some(upper_bound)), PolicyValue::Number(number))
                if number > upper_bound =>
            {
                number - upper_bound
            }
            (Self::Range(..), PolicyValue::Number(_)) => 0.0,
            (Self::Numbers(allowed_numbers), PolicyValue::Number(number)) => allowed_numbers
                .iter()
                .map(|allowed_number| distance_between(*number, *allowed_number))
                .fold(f64::INFINITY, f64::min),
            (Self::Texts(allowed_texts), PolicyValue::Texts(elements)) if !elements.is_empty() => {
                elements.iter().filter(|element| !allowed_texts.contains(element)).count() as f64
            }
            _ => f64::INFINITY,
        }
    }

    /// What follows "must be" in a message.
    pub(super) fn display_text(&self, field: &str) -> String {
        let display = |number: &f64| NumberText(*number, field);
        let format_choices = |texts: &[String]| match texts {
            [only] => only.clone(),
            _ => format!("one of {}", texts.join(", ")),
        };
        match self {
            Self::Range(Some(lower_bound), Some(upper_bound)) => {
                format!("between {} and {}", display(lower_bound), display(upper_bound))
            }
            Self::Range(Some(lower_bound), None) => format!("at least {}", display(lower_bound)),
            Self::Range(None, upper_bound) => {
                format!("at most {}", display(&upper_bound.unwrap_or(f64::INFINITY)))
            }
            Self::Numbers(numbers) => format_choices(
                &numbers.iter().map(|number| display(number).to_string()).collect::<Vec<_>>(),
            ),
            Self::Texts(texts) => format_choices(texts),
        }
    }
}

/// The position of a key in [`TOPIC`].
pub(super) fn topic_key_index(name: &str) -> Option<usize> {
    TOPIC.binary_search_by(|key| key.name.cmp(name)).ok()
}

/// Whether this key lists throttled replicas. Rules never refuse a throttle.
pub(super) fn is_throttle_key(name: &str) -> bool {
    name.ends_with(".replication.throttled.replicas")
}

/// Whether this key limits the age or the size of a log.
pub(super) fn is_retention_key(name: &str) -> bool {
    matches!(name.strip_prefix("local.").unwrap_or(name), RETENTION_MS | RETENTION_BYTES)
}

fn is_numeric_key(key: &ConfigKey) -> bool {
    matches!(key.kind, ConfigType::Short | ConfigType::Int | ConfigType::Long | ConfigType::Double)
}

/// Brokers treat every negative retention as unlimited (`UnifiedLog.deleteRetentionSizeBreachedSegments`, 4.3.1).
fn normalize_unlimited(field: &str, number: f64) -> f64 {
    let is_inherited = number == SAME_AS_RETENTION && field.starts_with("local.");
    if number < 0.0 && is_retention_key(field) && !is_inherited { f64::INFINITY } else { number }
}

fn field_units(field: &str) -> &'static [(&'static str, f64)] {
    match field.rsplit_once('.') {
        Some((_, "ms")) => TIME_UNITS,
        Some((_, "bytes")) => SIZE_UNITS,
        _ => &[],
    }
}

fn parse_number(field: &str, text: &str, has_fraction: bool) -> Result<f64, String> {
    let end = text.find(|c: char| !matches!(c, '0'..='9' | '-' | '.')).unwrap_or(text.len());
    let (digits, unit) = (&text[..end], trim(&text[end..]));
    // M could mean minutes or months.
    let known_unit =
        field_units(field).iter().find(|(name, _)| name.eq_ignore_ascii_case(unit) && unit != "M");
    let factor = known_unit.map(|(_, factor)| *factor).or_else(|| unit.is_empty().then_some(1.0));
    // 1,000 and 1.000 would otherwise be read as the values 1 and 0, and as 1.
    let (integer_part, fraction) = digits.split_once('.').unzip();
    let integer_part = integer_part.unwrap_or(digits);
    let is_plain =
        !integer_part.is_empty() && (integer_part.len() == 1 || !integer_part.starts_with('0'));
    let may_be_fraction =
        fraction.is_none_or(|digits| has_fraction || (known_unit.is_some() && digits.len() < 3));
    let number = digits
        .parse::<f64>()
        .ok()
        .filter(|number| number.is_finite() && is_plain && may_be_fraction);
    match number.zip(factor) {
        Some((number, _)) if has_fraction => Ok(number),
        Some((number, factor)) => Ok(normalize_unlimited(field, (number * factor).round())),
        None => {
            let names: Vec<_> = field_units(field).iter().rev().map(|(name, _)| *name).collect();
            let units = if names.is_empty() {
                String::new()
            } else {
                let weeks = if field_units(field) == TIME_UNITS { ", w" } else { "" };
                format!("; the units are {}{weeks}", names.join(", "))
            };
            Err(format!(
                "\"{text}\" is not a number. Write a range such as 3..12, 3.. or ..12, or values separated by commas, \
                 without separators for thousands{units}"
            ))
        }
    }
}

/// Rewrites durations such as `1w` or `1h30m` in the value of a time field with one of [`TIME_UNITS`]. Older releases know
/// only those, and would not enforce the stored rule while they lead.
pub(super) fn normalize_durations(field: &str, value: &str) -> String {
    let normalize = |text: &str| {
        // As in `parse_number`, 1.000s and 1,000s may mean a thousand.
        let has_thousands =
            |fraction: &str| fraction.bytes().take_while(u8::is_ascii_digit).count() >= 3;
        let is_new_form = field_units(field) == TIME_UNITS
            && parse_number(field, trim(text), false).is_err()
            && !text.split('.').skip(1).any(has_thousands)
            && !matches!(trim(text).as_bytes(), [b'0', b'0'..=b'9', ..]);
        let ms = parse_duration_ms(text).ok().filter(|_| is_new_form)?;
        let (unit, factor) = TIME_UNITS.iter().find(|(_, factor)| ms % *factor as i64 == 0)?;
        Some(format!("{}{unit}", ms / *factor as i64))
    };
    let normalize_list = |list: &str| {
        let entries =
            list.split(',').map(|text| normalize(text).unwrap_or_else(|| text.to_owned()));
        entries.collect::<Vec<_>>().join(",")
    };
    // A comma in the end of a range is not a separator of a list, and stays an error.
    match value.split_once("..") {
        Some(_) if value.contains(',') => value.to_owned(),
        Some((lower, upper)) => format!("{}..{}", normalize_list(lower), normalize_list(upper)),
        None => normalize_list(value),
    }
}

/// A number as Kafka's tools take it, and in the largest unit of its field that divides it: `604800000 (7d)`.
struct NumberText<'a>(f64, &'a str);

impl fmt::Display for NumberText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(number, field) = *self;
        if number.is_infinite() {
            return f.write_str("-1 (unlimited)");
        }
        // The largest long, a common default, is rounded up as a float.
        if number >= i64::MAX as f64 {
            return write!(f, "{}", i64::MAX);
        }
        let divides = |factor: f64| factor > 1.0 && number > 0.0 && number % factor == 0.0;
        match field_units(field).iter().find(|(_, factor)| divides(*factor)) {
            Some((unit, factor)) => write!(f, "{number} ({}{unit})", number / factor),
            None => write!(f, "{number}"),
        }
    }
}

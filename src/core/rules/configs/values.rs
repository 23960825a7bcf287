//! Parses a configuration value by the type and the validator of its key, as Kafka does
//! (`ConfigDef.parseType` and its validators, 4.3.1), and formats it as Kafka does.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use crate::rules::configs::config_keys::{
    ConfigKey, ConfigType, ConfigValidator, is_message_format,
};

/// A parsed value.
#[derive(Clone, Debug, PartialEq)]
pub enum ConfigValue {
    /// `true` or `false`.
    Boolean(bool),
    /// A number without fraction: int, short, long.
    Number(i64),
    /// A floating-point number.
    Double(f64),
    /// A string, the name of a class, a password.
    Text(String),
    /// The elements of a list.
    List(Vec<String>),
}

/// Parses `text` as a value of `key`. The error is a sentence that names both.
pub fn parse(key: &ConfigKey, text: &str) -> Result<ConfigValue, String> {
    let value = parse_typed_value(key, java_trim(text)).ok_or_else(|| match key.kind {
        ConfigType::Boolean => {
            invalid_value_message(key, text, "Expected value to be either true or false")
        }
        kind => {
            invalid_value_message(key, text, &format!("Not a number of type {}", type_name(kind)))
        }
    })?;
    validate_value(key, text, &value)?;
    Ok(value)
}

/// The value as Kafka prints it after parsing; unchanged if it cannot be parsed.
pub fn canonical(key: &ConfigKey, text: &str) -> String {
    match parse_typed_value(key, java_trim(text)) {
        Some(value) => value.to_string(),
        None => text.to_owned(),
    }
}

fn parse_typed_value(key: &ConfigKey, text: &str) -> Option<ConfigValue> {
    match key.kind {
        ConfigType::Boolean if text.eq_ignore_ascii_case("true") => {
            Some(ConfigValue::Boolean(true))
        }
        ConfigType::Boolean if text.eq_ignore_ascii_case("false") => {
            Some(ConfigValue::Boolean(false))
        }
        ConfigType::Boolean => None,
        ConfigType::Short => {
            text.parse::<i16>().ok().map(|number| ConfigValue::Number(number.into()))
        }
        ConfigType::Int => {
            text.parse::<i32>().ok().map(|number| ConfigValue::Number(number.into()))
        }
        ConfigType::Long => text.parse::<i64>().ok().map(ConfigValue::Number),
        ConfigType::Double => parse_double(text).map(ConfigValue::Double),
        ConfigType::String | ConfigType::Class | ConfigType::Password => {
            Some(ConfigValue::Text(text.to_owned()))
        }
        ConfigType::List => Some(ConfigValue::List(match key.check {
            // `ConfigDef.parseValue` (4.4.0) does this only for lists with such a validator.
            ConfigValidator::EachOf(_) | ConfigValidator::NoneEmpty => {
                without_repetitions(split_list(text))
            }
            _ => split_list(text),
        })),
    }
}

/// Parses a number like `Double.parseDouble`, including suffixes and hexadecimal notation.
fn parse_double(text: &str) -> Option<f64> {
    if let Some(hex) = text.to_ascii_lowercase().strip_prefix("0x") {
        return parse_hexadecimal(hex.trim_end_matches(['d', 'f']));
    }
    let text = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    let unsigned_text = text.trim_start_matches(['+', '-']);
    let is_number = !unsigned_text.contains(|c: char| c.is_alphabetic() && !"eE".contains(c));
    let is_special = matches!(unsigned_text, "NaN" | "Infinity");
    (is_number || is_special).then(|| text.parse().ok()).flatten()
}

/// Parses `1.8p-3`: hexadecimal digits and a power of 2.
fn parse_hexadecimal(text: &str) -> Option<f64> {
    let (digits, power) = text.split_once('p')?;
    let (integer_part, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let number = u64::from_str_radix(&format!("{integer_part}{fraction}"), 16).ok()?;
    let power = power.parse::<i32>().ok()?.checked_sub(4 * fraction.len() as i32)?;
    Some(number as f64 * 2_f64.powi(power))
}

fn split_list(text: &str) -> Vec<String> {
    if text.is_empty() {
        return Vec::new();
    }
    text.split(',').map(|element| java_trim(element).to_owned()).collect()
}

fn without_repetitions(mut elements: Vec<String>) -> Vec<String> {
    let mut seen_elements = BTreeSet::new();
    elements.retain(|element| seen_elements.insert(element.clone()));
    elements
}

fn validate_value(key: &ConfigKey, text: &str, value: &ConfigValue) -> Result<(), String> {
    match (key.check, value) {
        (ConfigValidator::AtLeast(min), ConfigValue::Number(number)) if *number < min => {
            Err(invalid_value_message(key, text, &format!("Value must be at least {min}")))
        }
        (ConfigValidator::Between(min, _), ConfigValue::Number(number)) if *number < min => {
            Err(invalid_value_message(key, text, &format!("Value must be at least {min}")))
        }
        (ConfigValidator::Between(_, max), ConfigValue::Number(number)) if *number > max => {
            Err(invalid_value_message(key, text, &format!("Value must be no more than {max}")))
        }
        (ConfigValidator::Between(min, max), ConfigValue::Double(number))
            if !(min as f64..=max as f64).contains(number) =>
        {
            let requirement = match number.partial_cmp(&(min as f64)) {
                Some(Ordering::Less) => format!("at least {min}"),
                Some(_) => format!("no more than {max}"),
                None => format!("between {min} and {max}"),
            };
            Err(invalid_value_message(key, text, &format!("Value must be {requirement}")))
        }
        (ConfigValidator::GzipLevel, ConfigValue::Number(number))
            if *number != -1 && !(1..=9).contains(number) =>
        {
            Err(invalid_value_message(key, text, "Value must be between 1 and 9 or equal to -1"))
        }
        (ConfigValidator::OneOf(allowed), ConfigValue::Text(selected))
            if !allowed.contains(&selected.as_str()) =>
        {
            Err(invalid_value_message(
                key,
                text,
                &format!("String must be one of: {}", allowed.join(", ")),
            ))
        }
        (ConfigValidator::EachOf(allowed_values), ConfigValue::List(selected_values)) => {
            check_none_empty(key, selected_values)?;
            check_allowed_values(key, allowed_values, selected_values)
        }
        (ConfigValidator::AnyOf(allowed_values), ConfigValue::List(selected_values)) => {
            check_allowed_values(key, allowed_values, selected_values)
        }
        // Brokers read this value without trimming it.
        (ConfigValidator::MessageFormat, _) if !is_message_format(text) => {
            Err(invalid_value_message(key, text, &format!("Version {text} is not a valid version")))
        }
        (ConfigValidator::NoneEmpty, ConfigValue::List(selected_values)) => {
            check_none_empty(key, selected_values)
        }
        (ConfigValidator::DistinctTags, ConfigValue::List(tags)) => {
            if BTreeSet::from_iter(tags).len() < tags.len() {
                return Err(format!("{} must not contain duplicate tag keys.", key.name));
            }
            check_none_empty(key, tags)
        }
        (ConfigValidator::Replicas, ConfigValue::List(selected_values))
            if !is_replica_list(selected_values) =>
        {
            Err(invalid_value_message(
                key,
                text,
                &format!(
                    "{} must be the literal '*' or a list of replicas in the following format: \
                 [partitionId]:[brokerId],[partitionId]:[brokerId],...",
                    key.name
                ),
            ))
        }
        (ConfigValidator::OffsetReset, ConfigValue::Text(selected))
            if !is_offset_reset(selected) =>
        {
            Err(invalid_value_message(
                key,
                text,
                "The value must be either 'earliest', 'latest' or of the format \
             'by_duration:<PnDTnHnMn.nS>'.",
            ))
        }
        _ => Ok(()),
    }
}

fn check_allowed_values(
    key: &ConfigKey,
    allowed_values: &[&str],
    selected_values: &[String],
) -> Result<(), String> {
    match selected_values.iter().find(|element| !allowed_values.contains(&element.as_str())) {
        Some(unknown_value) => Err(invalid_value_message(
            key,
            unknown_value,
            &format!("String must be one of: {}", allowed_values.join(", ")),
        )),
        None => Ok(()),
    }
}

fn check_none_empty(key: &ConfigKey, selected_values: &[String]) -> Result<(), String> {
    if selected_values.iter().any(String::is_empty) {
        return Err(format!("Configuration '{}' values must not be empty.", key.name));
    }
    Ok(())
}

/// `*`, or elements that are empty or `digits:digits`.
fn is_replica_list(selected_values: &[String]) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_replica = |element: &String| {
        element.is_empty()
            || element
                .split_once(':')
                .is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
    };
    selected_values.iter().all(is_replica) || selected_values.concat() == "*"
}

fn is_offset_reset(text: &str) -> bool {
    matches!(text, "latest" | "earliest")
        || text.strip_prefix("by_duration:").is_some_and(is_positive_duration)
}

/// Whether the text is an ISO 8601 duration that Java reads and that is not negative.
fn is_positive_duration(text: &str) -> bool {
    let text = text.to_ascii_uppercase();
    let Some(remaining_text) = text.strip_prefix('P') else {
        return false;
    };
    let (days, time) = match remaining_text.split_once('T') {
        Some((days, time)) => (days, Some(time)),
        None => (remaining_text, None),
    };
    let mut fields = 0;
    let days_rest = skip_duration_field(days, 'D', false, &mut fields);
    let time_rest = match time {
        None => Some(""),
        Some(time) => {
            let fields_before = fields;
            let remaining_text = skip_duration_field(time, 'H', false, &mut fields)
                .and_then(|remaining_text| {
                    skip_duration_field(remaining_text, 'M', false, &mut fields)
                })
                .and_then(|remaining_text| {
                    skip_duration_field(remaining_text, 'S', true, &mut fields)
                });
            if fields == fields_before { None } else { remaining_text }
        }
    };
    fields > 0 && days_rest == Some("") && time_rest == Some("")
}

/// The rest of `text` after a field like `12D`, or all of it if it does not begin with such a field. `None`
/// if the field is invalid.
fn skip_duration_field<'a>(
    text: &'a str,
    unit: char,
    fraction: bool,
    fields: &mut u32,
) -> Option<&'a str> {
    let Some((number, remaining_text)) = text.split_once(unit) else {
        return Some(text);
    };
    let (integer_part, part) = match number.split_once(['.', ',']) {
        Some((integer_part, part)) if fraction => (integer_part, part),
        Some(_) => return None,
        None => (number, ""),
    };
    let digits = integer_part.strip_prefix('+').unwrap_or(integer_part);
    let is_valid =
        digits.bytes().all(|byte| byte.is_ascii_digit()) && digits.parse::<i64>().is_ok();
    let is_fraction_valid = part.len() <= 9 && part.bytes().all(|byte| byte.is_ascii_digit());
    *fields += 1;
    (is_valid && is_fraction_valid).then_some(remaining_text)
}

/// Java's `trim`: removes all characters up to and including the space.
fn java_trim(text: &str) -> &str {
    text.trim_matches(|character| character <= ' ')
}

fn invalid_value_message(key: &ConfigKey, value: &str, reason: &str) -> String {
    let display_value = if key.is_sensitive() { "[hidden]" } else { value };
    format!("Invalid value {display_value} for configuration {}: {reason}", key.name)
}

fn type_name(kind: ConfigType) -> &'static str {
    match kind {
        ConfigType::Boolean => "BOOLEAN",
        ConfigType::String => "STRING",
        ConfigType::Int => "INT",
        ConfigType::Short => "SHORT",
        ConfigType::Long => "LONG",
        ConfigType::Double => "DOUBLE",
        ConfigType::List => "LIST",
        ConfigType::Class => "CLASS",
        ConfigType::Password => "PASSWORD",
    }
}

impl std::fmt::Display for ConfigValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Boolean(value) => write!(f, "{value}"),
            Self::Number(value) => write!(f, "{value}"),
            Self::Double(value) => f.write_str(&format_java_double(*value)),
            Self::Text(value) => f.write_str(value),
            Self::List(elements) => f.write_str(&elements.join(",")),
        }
    }
}

/// A double as Java prints it: `0.5`, `1.0`, `1.7976931348623157E308`.
fn format_java_double(value: f64) -> String {
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) || !value.is_finite() {
        return format!("{value:?}");
    }
    let scientific = format!("{value:E}");
    match scientific.split_once('E') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        _ => scientific,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::configs::config_keys::{BROKER, CLIENT_METRICS, GROUP, TOPIC, find};

    fn find_key(name: &str) -> &'static ConfigKey {
        let mut rows = [TOPIC, GROUP, CLIENT_METRICS, BROKER].iter().map(|table| find(table, name));
        rows.find_map(|row| row).expect(name)
    }

    #[test]
    fn values_are_read_and_printed_as_kafka_does() {
        for (name, text, printed_text) in [
            ("retention.ms", " 100\n", "100"),
            ("retention.ms", "+5", "5"),
            ("retention.ms", "-1", "-1"),
            ("retention.bytes", "-9223372036854775808", "-9223372036854775808"),
            ("preallocate", "TRUE", "true"),
            ("min.cleanable.dirty.ratio", "1", "1.0"),
            ("min.cleanable.dirty.ratio", "0.0001", "1.0E-4"),
            ("min.cleanable.dirty.ratio", "0x1.8p-1", "0.75"),
            ("min.cleanable.dirty.ratio", "5e-1d", "0.5"),
            (
                "log.cleaner.io.max.bytes.per.second",
                "1.7976931348623157E308",
                "1.7976931348623157E308",
            ),
            ("cleanup.policy", "compact , delete", "compact,delete"),
            ("cleanup.policy", "", ""),
            ("cleanup.policy", "delete, delete", "delete"),
            ("cleanup.policy", "delete,compact,delete", "delete,compact"),
            ("metrics", "b,a,b", "b,a"),
            ("match", "client_id=a,client_id=a", "client_id=a"),
            ("leader.replication.throttled.replicas", "0:1,0:1", "0:1,0:1"),
            ("compression.gzip.level", "-1", "-1"),
            ("compression.zstd.level", "-131072", "-131072"),
            ("leader.replication.throttled.replicas", "*", "*"),
            ("leader.replication.throttled.replicas", "0:1, 1:2,", "0:1,1:2,"),
            ("share.auto.offset.reset", "by_duration:PT1H30M2.5S", "by_duration:PT1H30M2.5S"),
            ("share.auto.offset.reset", "by_duration:p2dt3m", "by_duration:p2dt3m"),
            ("metrics", "", ""),
        ] {
            let value = parse(find_key(name), text).unwrap_or_else(|error| panic!("{error}"));
            assert_eq!(value.to_string(), printed_text, "{name}={text}");
            assert_eq!(canonical(find_key(name), text), printed_text);
        }
    }

    #[test]
    fn invalid_values_report_kafka_errors() {
        for (name, text, expected) in [
            (
                "retention.ms",
                "abc",
                "Invalid value abc for configuration retention.ms: Not a number of type LONG",
            ),
            ("retention.ms", "-2", "Value must be at least -1"),
            ("retention.ms", "9223372036854775808", "Not a number of type LONG"),
            ("segment.bytes", "2147483648", "Not a number of type INT"),
            ("segment.bytes", "1048575", "Value must be at least 1048576"),
            ("min.insync.replicas", "0", "Value must be at least 1"),
            ("preallocate", "yes", "Expected value to be either true or false"),
            ("min.cleanable.dirty.ratio", "1.1", "Value must be no more than 1"),
            ("min.cleanable.dirty.ratio", "-0.1", "Value must be at least 0"),
            ("min.cleanable.dirty.ratio", "NaN", "between 0 and 1"),
            ("min.cleanable.dirty.ratio", "nan", "Not a number of type DOUBLE"),
            ("min.cleanable.dirty.ratio", "0x1", "Not a number of type DOUBLE"),
            ("compression.lz4.level", "18", "Value must be no more than 17"),
            ("compression.gzip.level", "0", "between 1 and 9 or equal to -1"),
            ("compression.type", "lzma", "String must be one of: uncompressed, zstd"),
            ("message.timestamp.type", "createtime", "String must be one of: CreateTime"),
            ("cleanup.policy", "delete,,delete", "values must not be empty"),
            ("streams.rack.aware.assignment.tags", "a,a", "must not contain duplicate tag keys"),
            ("leader.replication.throttled.replicas", "*,*", "must be the literal '*'"),
            ("cleanup.policy", "delete,", "values must not be empty"),
            ("cleanup.policy", "remove", "Invalid value remove for configuration cleanup.policy"),
            ("leader.replication.throttled.replicas", "0-1", "must be the literal '*'"),
            ("leader.replication.throttled.replicas", "*,0:1", "must be the literal '*'"),
            ("share.auto.offset.reset", "none", "must be either 'earliest', 'latest'"),
            ("share.auto.offset.reset", "by_duration:PT", "must be either"),
            ("share.auto.offset.reset", "by_duration:P1H", "must be either"),
            ("share.auto.offset.reset", "by_duration:PT-1S", "must be either"),
            ("share.auto.offset.reset", "by_duration:P", "must be either"),
        ] {
            let error = parse(find_key(name), text).unwrap_err();
            assert!(error.contains(expected), "{name}={text}: {error}");
        }
    }

    #[test]
    fn every_default_is_valid_and_canonical() {
        for row in [TOPIC, GROUP, CLIENT_METRICS, BROKER].into_iter().flatten() {
            let Some(default) = row.default else { continue };
            let value = parse(row, default).unwrap_or_else(|error| panic!("{error}"));
            assert_eq!(value.to_string(), default, "{}", row.name);
        }
    }
}

//! Checks client-metrics subscriptions (`ClientMetricsConfigs.validate`, 4.3.1).

use std::iter::Peekable;
use std::str::Chars;

use super::check_values;
use crate::base::refusal::{Refusal, invalid_config, invalid_request};
use crate::rules::configs::Overrides;
use crate::rules::configs::config_keys::CLIENT_METRICS;

/// Checks the name and the values.
pub(super) fn validate_client_metrics(
    name: &str,
    new_config: &Overrides<'_>,
) -> Result<(), Refusal> {
    if name.is_empty() {
        return Err(invalid_request("Subscription name can't be empty"));
    }
    check_values(CLIENT_METRICS, new_config, |name| {
        invalid_request(format!("Unknown client metrics configuration: {name}"))
    })?;
    if let Some(Ok(interval)) = new_config.get("interval.ms").map(|text| text.trim().parse::<i32>())
        && !(100..=3_600_000).contains(&interval)
    {
        return Err(invalid_request(format!(
            "Invalid value {interval} for interval.ms, interval must be between 100 and 3600000 \
             (1 hour)"
        )));
    }
    let patterns = new_config.get("match").copied().unwrap_or_default();
    for pattern in patterns.split(',').map(str::trim).filter(|_| !patterns.trim().is_empty()) {
        if !is_client_pattern(pattern) {
            return Err(invalid_config(format!("Illegal client matching pattern: {pattern}")));
        }
    }
    Ok(())
}

/// The client attributes that a subscription can match.
const CLIENT_ATTRIBUTES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

fn is_client_pattern(pattern: &str) -> bool {
    let Some((attribute, expression)) = pattern.split_once('=') else {
        return false;
    };
    CLIENT_ATTRIBUTES.contains(&attribute.trim())
        && !expression.is_empty()
        && !expression.contains('=')
        && is_valid_regex(expression.trim())
}

/// A simple syntax check of a regular expression: balanced brackets, valid quantifiers, ascending ranges.
/// Brokers compile the expression with Java's own engine, so this finds common mistakes only. One of them is
/// `{2,3}`, because the list of patterns is split at commas.
fn is_valid_regex(expression: &str) -> bool {
    let mut depth = 0_u32;
    let mut repeatable = false;
    let mut remaining_chars = expression.chars().peekable();
    while let Some(character) = remaining_chars.next() {
        let is_valid = match character {
            '\\' => skip_escape(&mut remaining_chars),
            '[' => skip_class(&mut remaining_chars),
            '(' => {
                depth += 1;
                // The following characters are the type of the group.
                remaining_chars.next_if_eq(&'?');
                true
            }
            ')' if depth == 0 => false,
            ')' => {
                depth -= 1;
                true
            }
            '{' => skip_count(&mut remaining_chars),
            '*' | '+' | '?' => repeatable,
            _ => true,
        };
        if !is_valid {
            return false;
        }
        let repeats = matches!(character, '{' | '*' | '+' | '?');
        if repeats {
            // Makes the quantifier reluctant or possessive.
            remaining_chars.next_if(|c| matches!(c, '?' | '+'));
        }
        repeatable = !repeats && !matches!(character, '(' | '|');
    }
    depth == 0
}

/// Skips an escape sequence after the backslash: `\p{Alpha}`, `\x2D`, `\Qa text\E`.
fn skip_escape(remaining_chars: &mut Peekable<Chars<'_>>) -> bool {
    let Some(kind) = remaining_chars.next() else {
        return false;
    };
    if matches!(kind, 'p' | 'P' | 'x' | 'N' | 'b') && remaining_chars.next_if_eq(&'{').is_some() {
        return remaining_chars.any(|c| c == '}');
    }
    let digits = match kind {
        'x' => 2,
        'u' => 4,
        _ => 0,
    };
    for _ in 0..digits {
        remaining_chars.next_if(char::is_ascii_hexdigit);
    }
    if kind == 'Q' {
        // The quotation may also extend to the end of the expression.
        let mut previous_char = kind;
        remaining_chars.any(|c| std::mem::replace(&mut previous_char, c) == '\\' && c == 'E');
    }
    true
}

/// Skips a count after `{`: a number and the closing brace.
fn skip_count(remaining_chars: &mut Peekable<Chars<'_>>) -> bool {
    let digits = std::iter::from_fn(|| remaining_chars.next_if(char::is_ascii_digit)).count();
    digits > 0 && remaining_chars.next() == Some('}')
}

/// Skips a character class after `[`. A closing bracket at the first position is a member.
fn skip_class(remaining_chars: &mut Peekable<Chars<'_>>) -> bool {
    /// Below every possible end of a range, for members that cannot begin one.
    const NO_START: char = '\0';
    remaining_chars.next_if_eq(&'^');
    let mut previous_char = None;
    while let Some(character) = remaining_chars.next() {
        previous_char = Some(match character {
            ']' if previous_char.is_some() => return true,
            '\\' if !skip_escape(remaining_chars) => return false,
            '\\' => NO_START,
            '-' => match remaining_chars.next_if(|c| !matches!(c, '[' | ']' | '\\')) {
                Some(end) if previous_char > Some(end) => return false,
                _ => NO_START,
            },
            other => other,
        });
    }
    false
}

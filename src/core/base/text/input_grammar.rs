//! The grammars of times, durations, rates and addresses, for commands, HTTP routes and the web console.
//!
//! Each reads all forms that YAKt prints. A form with two meanings is an error that names the forms to use. Errors are
//! the end of a sentence that begins with the option or the parameter.

mod addresses;
mod durations;
pub mod host_names;
mod rates;
mod times;

pub use addresses::{AddressScheme, TypedAddress, parse_addresses};
pub use durations::parse_duration_ms;
pub(crate) use rates::parse_rate;
pub use rates::rate_warning;
pub use times::{TypedTime, parse_time, parse_zone};

/// Splits off the number at the beginning: `1.5`, or `50,000,000` with commas between thousands.
fn split_number(text: &str) -> Result<Option<(f64, &str)>, String> {
    let end = text.find(|c: char| !c.is_ascii_digit() && !".,".contains(c));
    let (digits, suffix) = text.split_at(end.unwrap_or(text.len()));
    let Ok(number) = digits.replace(',', "").parse() else { return Ok(None) };
    let (integer_part, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let is_grouped = integer_part.split_once(',').is_none_or(|(first_group, other_groups)| {
        (1..=3).contains(&first_group.len())
            && !first_group.starts_with('0')
            && other_groups.split(',').all(|group| group.len() == 3)
    });
    if !is_grouped || fraction.contains(',') {
        return Err(format!("the comma in {digits} is ambiguous: write fractions with a point"));
    }
    Ok(Some((number, suffix.trim_start())))
}

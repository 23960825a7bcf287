//! Times: `-10m`, `10 min ago`, `last week`, `yesterday 6pm`, `06:14`, `2026-12-26 06:14`, `26 Dec 06:14 UTC+1`, `@1798265640`.

use std::sync::LazyLock;

use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use regex::{Captures, Regex};

use super::durations::read_duration;
use crate::base::ids::Millis;
use crate::base::text::normalization::trim;

/// Smaller numbers are not Unix times: this is September 2001 in seconds.
const UNIX_SECONDS_MIN: i64 = 1_000_000_000;
/// From here on, a Unix time is in milliseconds: March 1973, and not the year 5138.
const UNIX_MILLIS_MIN: i64 = 100_000_000_000;
/// Larger numbers are microseconds or nanoseconds.
const UNIX_MILLIS_MAX: i64 = 100_000_000_000_000;
/// The longest interval between two leap years.
const LEAP_YEARS_APART_MAX: i16 = 8;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// The time of day with its zone. The date is the text before and after it.
static CLOCK: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"^(?<before>|.*? |.*?[0-9]t)(?<hour>[0-9]{1,2}):(?<minute>[0-9]{2})(?::(?<second>[0-9]{2})(?:[.,](?<fraction>[0-9]+))?)? ?(?<half>am|pm)? ?(?<zone>(?:utc|gmt)?[+-][0-9:]+|z|utc|gmt)?(?<after>| .*)$";
    Regex::new(pattern).expect("the pattern is valid")
});
/// A full hour without its minutes: `6pm`.
static FULL_HOUR: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(^| )([0-9]{1,2}) ?(am|pm)( |$)").expect("the pattern is valid"));
/// The form in the names of backups.
static COMPACT: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"^([0-9]{4})([0-9]{2})([0-9]{2})t([0-9]{2})([0-9]{2})([0-9]{2})";
    Regex::new(pattern).expect("the pattern is valid")
});
/// A query turns the plus sign of a zone into a space.
static LOST_PLUS: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(:[0-9]{2}:[0-9.]+) ([0-9]{2}:[0-9]{2})$|(utc) ([0-9]{1,2}(?::[0-9]{2})?)$";
    Regex::new(pattern).expect("the pattern is valid")
});

/// A time that a user has typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypedTime {
    /// Milliseconds since 1970.
    pub time: Millis,
    /// Whether it is a distance from now, like `-10m`.
    pub is_relative: bool,
    /// Whether it is a date or a time of day without a zone.
    pub uses_default_zone: bool,
}

/// Parses a time. Text without a zone is in `default_zone`. A time of day without a date, or a date without a year,
/// is the last one that has begun.
pub fn parse_time(text: &str, now: Millis, default_zone: &TimeZone) -> Result<TypedTime, String> {
    let text = trim(text).split_whitespace().collect::<Vec<_>>().join(" ");
    let lowercase = text.to_ascii_lowercase();
    let absolute = |time| TypedTime { time, is_relative: false, uses_default_zone: false };
    let relative =
        |ms: Millis| TypedTime { is_relative: true, ..absolute(now.saturating_sub(ms).max(0)) };
    if lowercase == "now" {
        return Ok(relative(0));
    }
    if let Some(time) = parse_unix_time(&text) {
        return time.map(absolute);
    }
    let begin =
        ["now-", "-"].into_iter().find(|prefix| lowercase.starts_with(prefix)).map_or(0, str::len);
    let end = lowercase.strip_suffix(" ago").map_or(text.len(), str::len).max(begin);
    if let Some(ms) = read_duration(text[begin..end].trim())? {
        return Ok(relative(ms));
    }
    if let Some(ms) = read_duration_in_words(&text, &lowercase)? {
        return Ok(relative(ms));
    }
    let extended_text = COMPACT.replace(&lowercase, "$1-$2-$3 $4:$5:$6");
    let extended_text = FULL_HOUR.replace(&extended_text, "${1}${2}:00 ${3}${4}");
    parse_calendar_time(&LOST_PLUS.replace(&extended_text, "${1}${3}+${2}${4}"), now, default_zone)
}

/// The distance from now in `last week`, `past 2 hours` or `an hour ago`; `None`: the text has another form.
fn read_duration_in_words(text: &str, lowercase: &str) -> Result<Option<Millis>, String> {
    let forms = [("last ", ""), ("past ", ""), ("a ", " ago"), ("an ", " ago")];
    let duration = forms.into_iter().find_map(|(prefix, suffix)| {
        let length = lowercase.strip_prefix(prefix)?.strip_suffix(suffix)?.len();
        text.get(prefix.len()..prefix.len() + length)
    });
    match duration {
        Some(unit) if unit.starts_with(char::is_alphabetic) => read_duration(&format!("1 {unit}")),
        Some(duration) => read_duration(duration),
        None => Ok(None),
    }
}

/// Parses a zone such as `Z`, `UTC`, `+01:00` or `UTC-5`.
pub fn parse_zone(text: &str) -> Option<TimeZone> {
    let text = text.to_ascii_lowercase();
    let offset =
        ["utc", "gmt", "z"].iter().find_map(|prefix| text.strip_prefix(prefix)).unwrap_or(&text);
    if offset.is_empty() {
        return Some(TimeZone::UTC);
    }
    let digits = offset.strip_prefix(['+', '-', ' '])?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "0"),
    };
    let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok()?);
    let sign = if offset.starts_with('-') { -1 } else { 1 };
    let seconds = sign * (i32::from(hours) * 3_600 + i32::from(minutes) * 60);
    Offset::from_seconds(seconds).ok().filter(|_| hours < 24 && minutes < 60).map(TimeZone::fixed)
}

fn invalid_time_error() -> String {
    "it must be a time such as -10m, 2h ago, yesterday, 06:14 or 2026-12-26 06:14".to_owned()
}

/// Seconds or milliseconds since 1970; `None`: the text is not a number.
fn parse_unix_time(text: &str) -> Option<Result<Millis, String>> {
    let digits = text.strip_prefix('@').unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some(match digits.parse().unwrap_or(i64::MAX) {
        UNIX_MILLIS_MAX.. => Err("a Unix time must be in seconds or milliseconds".to_owned()),
        millis @ UNIX_MILLIS_MIN.. => Ok(millis),
        seconds if seconds >= UNIX_SECONDS_MIN || text.starts_with('@') => Ok(seconds * 1_000),
        _ => Err(format!("the number has no unit: write {digits}m, or {digits}:00")),
    })
}

/// A date, a time of day, or both, in lowercase.
fn parse_calendar_time(
    text: &str,
    now: Millis,
    default_zone: &TimeZone,
) -> Result<TypedTime, String> {
    let (day, clock, typed_zone) = match CLOCK.captures(text) {
        Some(captures) => {
            let text_before = captures["before"].trim_end_matches('t');
            let zone = captures
                .name("zone")
                .map(|capture| parse_zone(capture.as_str()).ok_or_else(invalid_time_error));
            let clock = parse_time_of_day(&captures).ok_or_else(invalid_time_error)?;
            (format!("{text_before}{}", &captures["after"]), Some(clock), zone.transpose()?)
        }
        None if text.is_empty() => return Err(invalid_time_error()),
        None => (text.to_owned(), None, None),
    };
    let zone = typed_zone.as_ref().unwrap_or(default_zone);
    let now = zone.to_datetime(Timestamp::from_millisecond(now).map_err(|_| invalid_time_error())?);
    let today = now.date();
    let yesterday = today.yesterday().map_err(|_| invalid_time_error())?;
    let words = day.split([' ', ',']).filter(|word| {
        !["", "at"].contains(word) && find_name_by_prefix(&WEEKDAYS, word).is_none()
    });
    let date = match words.collect::<Vec<_>>()[..] {
        // A weekday alone is not a date.
        [] if !day.trim().is_empty() => return Err(invalid_time_error()),
        [] if clock > Some(now.time()) => yesterday,
        [] | ["today"] => today,
        ["yesterday"] => yesterday,
        [date] => parse_numeric_date(date)?,
        ref words => parse_named_date(words, today)?,
    };
    let time = instant_in_zone(date, clock, zone)?;
    Ok(TypedTime { time, is_relative: false, uses_default_zone: typed_zone.is_none() })
}

/// Without `clock`, the beginning of the day. A time that a change of the clocks skips or repeats is an error.
fn instant_in_zone(date: Date, clock: Option<Time>, zone: &TimeZone) -> Result<Millis, String> {
    let datetime = date.to_datetime(clock.unwrap_or_default());
    let instant = zone.to_ambiguous_timestamp(datetime);
    if let AmbiguousOffset::Gap { before, after } | AmbiguousOffset::Fold { before, after } =
        instant.offset()
        && clock.is_some()
    {
        return Err(format!(
            "the clocks change at {}, so that time is ambiguous: add {before} or {after}",
            datetime.strftime("%F %R")
        ));
    }
    instant.compatible().map(Timestamp::as_millisecond).map_err(|_| invalid_time_error())
}

fn parse_time_of_day(captures: &Captures<'_>) -> Option<Time> {
    let number =
        |name| captures.name(name).map_or(Some(0), |capture| capture.as_str().parse::<i8>().ok());
    let hour = match (number("hour")?, captures.name("half").map(|capture| capture.as_str())) {
        (hour, None) => hour,
        (hour @ 1..=12, Some(half)) => hour % 12 + if half == "pm" { 12 } else { 0 },
        _ => return None,
    };
    let fraction = captures.name("fraction").map_or("", |capture| capture.as_str());
    let nanoseconds = format!("{fraction:0<9.9}").parse().ok()?;
    Time::new(hour, number("minute")?, number("second")?, nanoseconds).ok()
}

/// `2026-12-26`, `26.12.2026`, and `12/26/2026` or `26/12/2026` if only one number can be the month.
fn parse_numeric_date(text: &str) -> Result<Date, String> {
    let ambiguous_date_error =
        || format!("{text} is ambiguous: write a date as 2026-12-26, and a time as 06:14");
    let parts: Vec<_> = text.split(['-', '/', '.']).collect();
    let numbers: Option<Vec<i16>> = parts.iter().map(|part| part.parse().ok()).collect();
    let is_year = |index: usize| parts[index].len() == 4;
    let (year, month, day) = match numbers.ok_or_else(invalid_time_error)?[..] {
        [year, month, day] if is_year(0) => (year, month, day),
        [day, month, year] if is_year(2) && (text.contains('.') || day > 12 || day == month) => {
            (year, month, day)
        }
        [month, day, year] if is_year(2) && day > 12 => (year, month, day),
        [_, _] | [_, _, _] => return Err(ambiguous_date_error()),
        _ => return Err(invalid_time_error()),
    };
    calendar_date(year, month, day).ok_or_else(|| format!("{text} is not a day of the calendar"))
}

/// `26 dec` or `dec 26`, with or without a year.
fn parse_named_date(words: &[&str], today: Date) -> Result<Date, String> {
    let is_zone = |word: &&&str| {
        let is_name = word.bytes().all(|c| c.is_ascii_lowercase());
        is_name
            && (3..=4).contains(&word.len())
            && word.ends_with('t')
            && !["last", "past", "next"].contains(*word)
            && find_name_by_prefix(&MONTHS, word).is_none()
    };
    if let Some(zone) = words.iter().find(is_zone) {
        let zone = zone.to_uppercase();
        return Err(format!(
            "names of zones such as {zone} are ambiguous: write UTC, or an offset such as +01:00"
        ));
    }
    let (first_word, second_word, year) = match *words {
        [first_word, second_word] => (first_word, second_word, None),
        [first_word, second_word, year] if year.len() == 4 => (first_word, second_word, Some(year)),
        _ => return Err(invalid_time_error()),
    };
    let day_and_month = |day: &str, month| {
        let day = Some(day.trim_end_matches('.')).filter(|day| day.len() <= 2)?;
        Some((day.parse().ok()?, i16::try_from(find_name_by_prefix(&MONTHS, month)? + 1).ok()?))
    };
    let parsed_day_month =
        day_and_month(first_word, second_word).or_else(|| day_and_month(second_word, first_word));
    let (day, month) = parsed_day_month.ok_or_else(invalid_time_error)?;
    let parsed_date = match year {
        Some(year) => calendar_date(year.parse().map_err(|_| invalid_time_error())?, month, day),
        None => {
            let dates = (0..=LEAP_YEARS_APART_MAX)
                .filter_map(|years_back| calendar_date(today.year() - years_back, month, day));
            { dates }.find(|date| *date <= today)
        }
    };
    parsed_date.ok_or_else(|| format!("{} is not a day of the calendar", words.join(" ")))
}

/// The name that begins with this word of at least three letters.
fn find_name_by_prefix(names: &[&str], word: &str) -> Option<usize> {
    names.iter().position(|name| word.len() >= 3 && name.starts_with(word))
}

fn calendar_date(year: i16, month: i16, day: i16) -> Option<Date> {
    Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::base::time_and_random::utc;

    /// Saturday, 2026-12-26T06:24:00Z.
    const NOW: Millis = 1_798_266_240_000;

    /// Reads a time in the zone that is this many minutes east of UTC.
    fn parse_time(text: &str, now: Millis, zone_minutes: i32) -> Result<TypedTime, String> {
        super::parse_time(
            text,
            now,
            &Offset::from_seconds(60 * zone_minutes).unwrap().to_time_zone(),
        )
    }

    #[test]
    fn time_has_the_offset_of_its_own_day() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let read = |text| super::parse_time(text, NOW, &berlin).map(|typed| utc(typed.time));
        assert_eq!(read("2026-12-01 12:00").unwrap(), "2026-12-01T11:00:00Z");
        assert_eq!(read("2026-07-01 12:00").unwrap(), "2026-07-01T10:00:00Z");
        assert_eq!(read("2026-10-25 02:30 +01").unwrap(), "2026-10-25T01:30:00Z");
        assert!(read("2026-10-25 02:30").unwrap_err().ends_with("ambiguous: add +02 or +01"));
        assert!(read("2026-03-29 02:30").unwrap_err().ends_with("ambiguous: add +01 or +02"));
    }

    #[track_caller]
    fn assert_parses_to(zone_minutes: i32, expected: &str, texts: &[&str]) {
        for text in texts {
            let parsed_time =
                parse_time(text, NOW, zone_minutes).map(|parsed_time| utc(parsed_time.time));
            assert_eq!(parsed_time.as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn relative_times_are_parsed() {
        let texts = [
            "-10m",
            "-600s",
            "10 min ago",
            "10 Minutes Ago",
            "10m",
            "-10min",
            "-10 m",
            "- 10m",
            "now-10m",
        ];
        assert_parses_to(0, "2026-12-26T06:14:00Z", &texts);
        assert_parses_to(0, "2026-12-26T04:54:00Z", &["-1h30m", "-1.5h"]);
        assert_parses_to(
            0,
            "2026-12-19T06:24:00Z",
            &["-1w", "last week", "a week ago", "Last 7 days"],
        );
        assert_parses_to(0, "2026-12-26T05:24:00Z", &["past hour", "an hour ago", "last 60m"]);
        assert_parses_to(0, "2026-12-26T06:24:00Z", &["now", "-0s"]);
        assert_parses_to(0, "1970-01-01T00:00:00Z", &["-4000000000d"]);
    }

    #[test]
    fn times_with_a_zone_ignore_the_default() {
        let texts = [
            "2026-12-26T06:14:00Z",
            "2026-12-26T06:14:00.123456Z",
            "2026-12-26T07:14:00+01:00",
            "2026-12-26T07:14:00 01:00",
            "2026-12-26t01:14:00.5-05:00",
            "2026-12-26 07:14 +0100",
            "Sat Dec 26 06:14:00 UTC 2026",
            "Sat, 26 Dec 2026 06:14:00 GMT",
            "26 Dec 2026 11:44:00 UTC+5:30",
            "26 Dec 2026 11:44:00 UTC 5:30",
            "20261226T061400Z",
            "06:14z",
            "1798265640",
            "@1798265640",
            "1798265640000",
        ];
        assert_parses_to(-300, "2026-12-26T06:14:00Z", &texts);
    }

    #[test]
    fn times_without_zone_use_default_zone() {
        let texts = [
            "07:14",
            "7:14 am",
            "today 7:14",
            "2026-12-26 07:14",
            "2026-12-26T07:14",
            "2026-12-26T07:14:00",
            "2026-12-26 07:14:00,123",
            "26.12.2026 07:14",
            "12/26/2026 07:14",
            "26/12/2026, 07:14",
            "26 Dec 07:14",
            "December 26, 2026 7:14 AM",
        ];
        assert_parses_to(60, "2026-12-26T06:14:00Z", &texts);
        assert_parses_to(
            60,
            "2026-12-25T23:00:00Z",
            &["today", "2026-12-26", "26.12.2026", "26 Dec", "12:00 am"],
        );
        assert_parses_to(0, "2026-12-25T00:00:00Z", &["yesterday"]);
        assert_parses_to(-480, "2026-12-25T08:00:00Z", &["today"]);
        assert!(parse_time("07:14", NOW, 0).unwrap().uses_default_zone);
        assert!(!parse_time("07:14 UTC", NOW, 0).unwrap().uses_default_zone);
    }

    #[test]
    fn incomplete_time_resolves_to_latest_past_match() {
        assert_parses_to(0, "2026-12-25T18:00:00Z", &["18:00", "6:00 pm", "yesterday 18:00"]);
        let texts =
            ["6pm", "yesterday 6pm", "yesterday at 6 PM", "6pm yesterday", "25 Dec 7pm UTC+1"];
        assert_parses_to(0, "2026-12-25T18:00:00Z", &texts);
        assert_parses_to(0, "2025-12-31T10:00:00Z", &["31 Dec 10:00"]);
        assert_parses_to(0, "2024-02-29T00:00:00Z", &["29 Feb"]);
    }

    #[test]
    fn time_errors_name_the_cause() {
        for (texts, cause) in [
            (
                &[
                    "06.15",
                    "05/12/2026 06:15",
                    "26.12.26",
                    "-1M",
                    "06:14 CST 26 Dec",
                    "2026-12-26 06:14 CET",
                ][..],
                "ambiguous",
            ),
            (&["2026-02-31", "2023-02-29T00:00:00Z", "2026-13-01", "31 Apr"], "not a day"),
            (&["10"], "no unit"),
            (&["last month", "a year ago"], "no fixed length"),
            (
                &["last night", "last friday", "next week", "13pm", "last", "a ago"],
                "must be a time",
            ),
            (&["1798265640000000", "99999999999999999999"], "seconds or milliseconds"),
            (
                &["", "-", "-5", "- ago", "-m", "soon", "sat", "sat 10:00", "25:00", "13:00 pm"],
                "must be a time",
            ),
            (
                &["2023-11-14T22:13:20+24:00", "2023-11-14T22:13:20.Z", "10:00 11:00", "Dec 2026"],
                "must be a time",
            ),
        ] {
            for text in texts {
                let parsed_time = parse_time(text, NOW, 0);
                assert!(
                    parsed_time.as_ref().is_err_and(|error| error.contains(cause)),
                    "{text}: {parsed_time:?}"
                );
            }
        }
    }

    proptest! {
        #[test]
        fn printed_times_parse_back(seconds in UNIX_SECONDS_MIN..4 * UNIX_SECONDS_MIN) {
            let time = seconds * 1_000;
            for text in [utc(time), time.to_string()] {
                prop_assert_eq!(parse_time(&text, NOW, 60).map(|parsed_time| parsed_time.time), Ok(time), "{}", text);
            }
        }

        #[test]
        fn arbitrary_text_does_not_panic(text in "(now|ago|last |pm|dec|utc|[0-9]{1,4}|[-+:.,/@ tzmäİ]){0,9}") {
            parse_time(&text, NOW, 0).ok();
        }
    }
}

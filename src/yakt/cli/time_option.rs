//! Options that name a time or an offset of the log. A time without a zone is local time, as for `journalctl`.

use anyhow::Result;
use jiff::tz::TimeZone;

use super::history_source::print_warning;
use crate::http::OffsetOrTime;
use crate::system::clock::SystemClock;
use yakt_core::base::ids::{Millis, Offset};
use yakt_core::base::text::input_grammar::{TypedTime, parse_time};
use yakt_core::base::text::normalization::trim;
use yakt_core::base::time_and_random::{Clock, format_time, utc};

/// The value of `--since`, `--until` or `--at`.
#[derive(Clone, Debug)]
pub(super) struct TimeOption {
    text: String,
    now: Millis,
    /// `None`: a number, whose meaning depends on the length of the log.
    parsed_time: Option<TypedTime>,
}

impl TimeOption {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let text = trim(text).to_owned();
        let now = SystemClock::new().now();
        OffsetOrTime::parse(&text, now, 0)?;
        let mut parsed_time = text
            .parse::<u64>()
            .is_err()
            .then(|| parse_time(&text, now, &TimeZone::UTC))
            .transpose()?;
        if parsed_time.is_some_and(|typed_time| typed_time.uses_default_zone) {
            parsed_time = Some(parse_time(&text, now, &local_zone()?)?);
        }
        Ok(Self { text, now, parsed_time })
    }

    /// Says which instant a time without a zone is.
    pub(super) fn print_instant_of_local_time(&self) {
        if let Some(typed_time) = self.parsed_time.filter(|typed_time| typed_time.uses_default_zone)
        {
            print_warning(&format!(
                "{} is read as local time, which is {}",
                self.text,
                utc(typed_time.time)
            ));
        }
    }

    pub(super) fn is_now(&self) -> bool {
        self.parsed_time
            .is_some_and(|typed_time| typed_time.is_relative && typed_time.time == self.now)
    }

    /// The value for a query, in a form that all releases read. A relative time is counted by the node's clock.
    pub(super) fn query_value(&self) -> String {
        match self.parsed_time {
            Some(typed_time) if typed_time.is_relative => {
                format!("-{}s", self.now.abs_diff(typed_time.time).div_ceil(1_000))
            }
            _ => self.fixed_query_value(),
        }
    }

    /// Works like `query_value`, but for a time that must not advance between two requests.
    pub(super) fn fixed_query_value(&self) -> String {
        self.parsed_time.map_or_else(
            || self.text.clone(),
            |typed_time| format_time(typed_time.time, "%Y-%m-%dT%H:%M:%S%.3fZ"),
        )
    }

    /// The position in a log that ends at this offset.
    fn log_position(&self, log_end: Offset) -> Result<OffsetOrTime> {
        if let Some(typed_time) = self.parsed_time {
            return Ok(OffsetOrTime::Time(typed_time.time));
        }
        let (position, warning) =
            OffsetOrTime::parse(&self.text, self.now, log_end).map_err(anyhow::Error::msg)?;
        warning.iter().for_each(|message| print_warning(message));
        Ok(position)
    }

    /// Works like `log_position`, but refuses an offset beyond the end: nothing would seem to have changed since then.
    pub(super) fn start_position(&self, log_end: Offset) -> Result<OffsetOrTime> {
        let position = self.log_position(log_end)?;
        position.beyond_end_text(log_end).map_or(Ok(position), |text| Err(anyhow::Error::msg(text)))
    }

    /// Works like `start_position`, but takes a large offset for the end of the log, unless it looks like a date.
    pub(super) fn end_position(&self, log_end: Offset) -> Result<OffsetOrTime> {
        let position = self.log_position(log_end)?;
        if position.as_date().is_some() { self.start_position(log_end) } else { Ok(position) }
    }

    /// The position, unless it is a number that can be an offset or a Unix time.
    pub(super) fn position_in_any_log(&self) -> Option<OffsetOrTime> {
        let number_position = || match OffsetOrTime::parse(&self.text, self.now, 0) {
            Ok((position, None)) => Some(position),
            _ => None,
        };
        self.parsed_time
            .map(|typed_time| OffsetOrTime::Time(typed_time.time))
            .or_else(number_position)
    }
}

/// The zone of `TZ`, or else of this machine. A machine without one, such as a container, is in UTC.
fn local_zone() -> Result<TimeZone, String> {
    TimeZone::try_system().or_else(|_| match std::env::var_os("TZ") {
        Some(name) => Err(format!(
            "this machine does not know the zone in TZ={}: add a zone to the time, such as UTC or +01:00",
            name.display()
        )),
        None => Ok(TimeZone::UTC),
    })
}

#[cfg(test)]
mod tests {
    /// jiff uses these zones if the host has no database.
    #[test]
    fn binary_has_the_time_zones() {
        let zones = jiff::tz::TimeZoneDatabase::bundled();
        assert!(zones.get("UTC").is_ok() && zones.get("Europe/Berlin").is_ok());
    }
}

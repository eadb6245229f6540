//! Times, durations and sizes as every option takes them.
//!
//! An option says by the name of its value which of them it takes: `TIME`, `DURATION`, `BYTES`, or `WHERE` for a time
//! or an offset. The walk over all commands gives each such option the same spellings.

use std::time::Duration;

use klamm_backlog::time::{ParseError, now_ms, parse_duration, parse_time};
use klamm_operations::units::parse_bytes;

/// A smaller number is no time since March 1973 in milliseconds. It is more likely seconds, or a year.
const RECENT_MS_MIN: i64 = 100_000_000_000;

/// Parses a `DURATION`.
pub(crate) fn duration(text: &str) -> Result<Duration, ParseError> {
    parse_duration(text).map(|ms| Duration::from_millis(ms.unsigned_abs()))
}

/// Parses a `DURATION` of an option that was released with plain seconds.
pub(crate) fn duration_or_seconds(text: &str) -> Result<Duration, ParseError> {
    let seconds = text.parse::<u32>().map(u64::from);
    seconds.map(Duration::from_secs).or_else(|_| duration(text))
}

/// Parses a `TIME` to milliseconds since 1970.
pub(crate) fn time(text: &str) -> Result<i64, ParseError> {
    parse_time(text.strip_prefix('@').unwrap_or(text), now_ms())
}

/// Like [`time`], but refuses a number that is too small to be meant as milliseconds.
pub(crate) fn recent_time(text: &str) -> Result<i64, String> {
    if text.parse().is_ok_and(|number: i64| number < RECENT_MS_MIN) {
        return Err(format!(
            "'{text}' needs a unit, such as {text}m; a plain number means milliseconds since 1970"
        ));
    }
    time(text).map_err(|error| error.to_string())
}

/// Parses the time of a `WHERE`, in which a plain number is an offset. `None` if the text is no time.
pub(crate) fn time_unless_number(text: &str) -> Option<i64> {
    let is_number = text.parse::<i64>().is_ok();
    if is_number { None } else { time(text).ok() }
}

/// Parses `BYTES`, which are above 0.
pub(crate) fn size(text: &str) -> Result<i64, &'static str> {
    let bytes = text.parse().ok().or_else(|| parse_bytes(text));
    bytes
        .filter(|bytes| *bytes > 0)
        .ok_or("expected a number of bytes above 0, such as 50MB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_number_means_what_the_option_says() {
        assert_eq!(duration_or_seconds("90"), duration("1m30s"));
        assert!(duration("90").is_err());

        assert_eq!(time_unless_number("17"), None);
        assert_eq!(time_unless_number("@17"), Some(17));
        assert_eq!(time_unless_number("1970-01-02"), Some(86_400_000));

        assert!(recent_time("1774980000").is_err());
        assert_eq!(recent_time("1774980000000"), Ok(1_774_980_000_000));
    }
}

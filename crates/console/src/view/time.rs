//! Times and durations. All times are in UTC, so that a shared address means the same to everybody.
//! The script `times.js` can show each `time` element in the browser's zone.

use jiff::Timestamp;
pub(crate) use klamm_backlog::time::now_ms;
use klamm_backlog::time::parse_time;
use maud::{Html, html};

use crate::problem::{Problem, Result};
use crate::text::{UNKNOWN, known};

pub(crate) fn date_time(time_ms: i64) -> String {
    formatted(time_ms, "%F %T%.3f")
}

pub(crate) fn clock(time_ms: i64) -> String {
    formatted(time_ms, "%T")
}

/// Returns a date and time for a page.
pub(crate) fn stamp(time_ms: i64) -> Html {
    html! { time datetime=[machine_readable(time_ms)] { (date_time(time_ms)) } }
}

/// Returns a time of day for a page.
pub(crate) fn clock_stamp(time_ms: i64) -> Html {
    html! { time datetime=[machine_readable(time_ms)] data-clock { (clock(time_ms)) } }
}

fn machine_readable(time_ms: i64) -> Option<String> {
    Some(formatted(time_ms, "%FT%T%.3fZ")).filter(|text| text != UNKNOWN)
}

fn formatted(time_ms: i64, format: &str) -> String {
    let time = if time_ms >= 0 {
        Timestamp::from_millisecond(time_ms).ok()
    } else {
        None
    };
    known(time, |time| time.strftime(format).to_string())
}

pub(crate) fn duration(ms: i64) -> String {
    let units = [
        (86_400_000, "d"),
        (3_600_000, "h"),
        (60_000, "min"),
        (1000, "s"),
    ];
    let (unit_ms, unit) = units
        .into_iter()
        .find(|(unit_ms, _)| ms >= *unit_ms)
        .unwrap_or((1, "ms"));
    format!(
        "{} {unit}",
        format!("{:.1}", ms as f64 / unit_ms as f64).trim_end_matches(".0")
    )
}

pub(crate) fn ago(time_ms: i64) -> String {
    if time_ms < 0 {
        UNKNOWN.to_owned()
    } else {
        format!("{} ago", duration((now_ms() - time_ms).max(0)))
    }
}

/// Reads a date and time, `now`, an age, or milliseconds since 1970.
pub(crate) fn parse(text: &str) -> Result<i64> {
    let text = text.trim();
    // Negative timestamps have special meanings in ListOffsets.
    parse_time(text, now_ms())
        .ok()
        .filter(|time_ms| *time_ms >= 0)
        .ok_or_else(|| {
            Problem::invalid(format!(
                "“{text}” is not a valid time. Enter 2025-01-31 14:00 (UTC), or an age such as 15m."
            ))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_write_them() {
        for text in [
            "86400000",
            "1970-01-02",
            " 1970-01-02 00:00",
            "1970-01-02T02:00+02:00",
            &date_time(86_400_000),
        ] {
            assert_eq!(parse(text).unwrap(), 86_400_000, "{text}");
        }
        for text in [
            "",
            "-2",
            "14:00:00",
            "1969-01-01",
            "soon",
            "99999999999999999999d",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
        assert!(parse("2d").unwrap() <= now_ms() - 172_800_000);
        assert!(parse("now").unwrap() >= parse("1h 30m").unwrap() + 5_000_000);
        assert_eq!(date_time(i64::MAX), UNKNOWN);
    }
}

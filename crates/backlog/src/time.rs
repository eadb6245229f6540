//! Times and durations as people write and read them. Times are milliseconds since 1970-01-01T00:00 UTC, as
//! Kafka's.
//!
//! A datetime without a zone is taken as UTC: the same text means the same records on every machine.

use jiff::civil::{DateTime, Time, date};
use jiff::fmt::temporal::Pieces;
use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp};

/// Times are counted from it as `DateTime`s, since a `Timestamp` ends a day before the year 9999 does.
const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60 * SECOND_MS;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;
const WEEK_MS: i64 = 7 * DAY_MS;

/// A text that is not a time or not a duration. The message lists the accepted forms.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ParseError(String);

/// Returns the time of this machine's clock.
pub fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

/// Parses a point in time: `now`, an ISO-8601 date or datetime, milliseconds since 1970, or a
/// duration, which means that long before `now_ms`.
pub fn parse_time(text: &str, now_ms: i64) -> Result<i64, ParseError> {
    if text == "now" {
        return Ok(now_ms);
    }
    if let Ok(ms) = text.parse::<i64>() {
        return Ok(ms);
    }
    if let Some(ms) = parse_datetime(text) {
        return Ok(ms);
    }

    match parse_duration(text.strip_suffix(" ago").unwrap_or(text)) {
        Ok(ms) => Ok(now_ms.saturating_sub(ms)),
        Err(_) => Err(ParseError(format!(
            "'{text}' is not a valid time: use 2026-03-31, 2026-03-31T18:00:00Z, milliseconds since 1970, or an age \
             such as 90s or 2h"
        ))),
    }
}

/// Parses an ISO-8601 date or datetime to milliseconds; `None` for any other text. The form is
/// `YYYY-MM-DD`, then optionally `T` (or a blank) and `hh:mm[:ss[.fraction]]`, then optionally `Z`
/// or `±hh:mm`.
pub fn parse_datetime(text: &str) -> Option<i64> {
    // The parser also takes 20260331, an hour without minutes, a leap second, and a zone's name in brackets,
    // which would be ignored here.
    let has = |at: usize, part: &str| text.get(at..).is_some_and(|rest| rest.starts_with(part));
    if !has(4, "-") || (text.len() > 10 && !has(13, ":")) || has(16, ":60") || text.contains('[') {
        return None;
    }

    let pieces = Pieces::parse(text).ok()?;
    let local = pieces
        .date()
        .to_datetime(pieces.time().unwrap_or(Time::midnight()));
    let local_ms =
        i64::try_from(local.duration_since(EPOCH).as_nanos().div_euclid(1_000_000)).ok()?;
    Some(
        local_ms
            - pieces
                .to_numeric_offset()
                .map_or(0, |zone| i64::from(zone.seconds()) * SECOND_MS),
    )
}

/// Parses a duration to milliseconds: units `ms s m h d w`, also several as `1h30m`, or ISO-8601 as
/// `PT1H30M` or `P1DT2H`. Blanks, fractions and whole words work too, as in `1.5 hours`, if whole
/// milliseconds result.
pub fn parse_duration(text: &str) -> Result<i64, ParseError> {
    let parsed = match text.strip_prefix('P') {
        Some(iso) => parse_iso_duration(iso),
        None => parse_units(
            text,
            &[
                ("ms", 1),
                ("s", SECOND_MS),
                ("m", MINUTE_MS),
                ("h", HOUR_MS),
                ("d", DAY_MS),
                ("w", WEEK_MS),
            ],
        ),
    };
    parsed.or_else(|| parse_span(text)).ok_or_else(|| {
        ParseError(format!(
            "'{text}' is not a valid duration: use a number with ms, s, m, h, d or w, such as 90s, 2h or 1d12h"
        ))
    })
}

fn parse_span(text: &str) -> Option<i64> {
    // A time of day would be read as a duration, and the thousands of 604,800s or 604.800s as a fraction.
    let has_thousands = text
        .split('.')
        .skip(1)
        .any(|rest| rest.bytes().take_while(u8::is_ascii_digit).count() == 3);
    if has_thousands || text.contains([':', ',']) {
        return None;
    }

    let span = text
        .parse::<Span>()
        .ok()
        .filter(|span| !span.is_negative())?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    if duration.subsec_nanos() % 1_000_000 != 0 {
        return None;
    }
    duration.as_millis().try_into().ok()
}

/// Parses the text after the `P`.
fn parse_iso_duration(text: &str) -> Option<i64> {
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    if date.is_empty() && time.is_empty() {
        return None;
    }

    let date_ms = if date.is_empty() {
        0
    } else {
        parse_units(date, &[("D", DAY_MS), ("W", WEEK_MS)])?
    };
    let time_ms = if time.is_empty() {
        0
    } else {
        parse_units(time, &[("S", SECOND_MS), ("M", MINUTE_MS), ("H", HOUR_MS)])?
    };
    date_ms.checked_add(time_ms)
}

/// Parses one or more pairs of a number and a unit, without anything between them.
fn parse_units(text: &str, units: &[(&str, i64)]) -> Option<i64> {
    let mut rest = text;
    let mut total_ms = 0i64;
    loop {
        let number_end = rest.find(|c: char| !c.is_ascii_digit())?;
        let (number, tail) = rest.split_at(number_end);
        let unit_end = tail
            .find(|c: char| c.is_ascii_digit())
            .unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(unit_end);

        let (_, unit_ms) = units.iter().find(|(name, _)| *name == unit)?;
        total_ms = total_ms.checked_add(number.parse::<i64>().ok()?.checked_mul(*unit_ms)?)?;
        if tail.is_empty() {
            return Some(total_ms);
        }
        rest = tail;
    }
}

/// Formats a time as `2026-03-31T18:00:00.000Z`. A time before year 0 or after 9999 is shown as its
/// number.
pub fn format_time(ms: i64) -> String {
    match EPOCH.checked_add(SignedDuration::from_millis(ms)) {
        Ok(time) if time.year() >= 0 => format!("{time:.3}Z"),
        _ => ms.to_string(),
    }
}

/// Formats a duration for people, in its two largest units: `45s`, `3m20s`, `2h5m`, `3d4h`.
pub fn shown_duration(ms: i64) -> String {
    let units = [
        ("d", DAY_MS),
        ("h", HOUR_MS),
        ("m", MINUTE_MS),
        ("s", SECOND_MS),
    ];
    let Some(&[(large, large_ms), (small, small_ms)]) =
        units.windows(2).find(|pair| ms >= pair[0].1)
    else {
        return format!("{}s", ms.max(0) / SECOND_MS);
    };

    match ms % large_ms / small_ms {
        0 => format!("{}{large}", ms / large_ms),
        rest => format!("{}{large}{rest}{small}", ms / large_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_shown_in_two_units() {
        let shown = [-5, 999, 59_999, 60_000, 200_000, 7_500_000, 273_600_001].map(shown_duration);
        assert_eq!(shown, ["0s", "0s", "59s", "1m", "3m20s", "2h5m", "3d4h"]);
    }

    #[test]
    fn datetimes() {
        let table = [
            ("1970-01-01", 0),
            ("1970-01-01T00:00", 0),
            ("1970-01-01T00:00:01.5Z", 1_500),
            ("2000-02-29T12:00:00Z", 951_825_600_000),
            ("2000-02-29 12:00:00", 951_825_600_000),
            ("2023-11-14T22:13:20.123Z", 1_700_000_000_123),
            ("2023-11-14T22:13:20.123456789Z", 1_700_000_000_123),
            ("2023-11-14T23:13:20+01:00", 1_700_000_000_000),
            ("2023-11-14T17:43:20-0430", 1_700_000_000_000),
            ("1969-12-31T23:59:59.999Z", -1),
            ("1969-12-31T23:59:59.9999Z", -1),
            ("2023-11-14T23:13:20+01", 1_700_000_000_000),
            ("9999-12-31T23:59:59.999Z", 253_402_300_799_999),
        ];
        for (text, ms) in table {
            assert_eq!(parse_datetime(text), Some(ms), "{text}");
        }
    }

    #[test]
    fn wrong_datetimes() {
        let table = [
            "",
            "2023",
            "2023-1-1",
            "2023-13-01",
            "2023-02-29",
            "2023-01-01T",
            "2023-01-01T24:00",
            "2023-01-01T10",
            "2023-01-01T10:60",
            "2023-01-01T10:00:00.",
            "2023-01-01T10:00:00:00",
            "2023-01-01T10:00+1",
            "2023-01-01T10:00:00Zz",
            "2023-01-01-01",
            "2023-01-01T23:59:60",
            "2023-01-01T10:00[Europe/Berlin]",
            "2023-01-01T10:00+é",
        ];
        for text in table {
            assert_eq!(parse_datetime(text), None, "{text}");
        }
    }

    #[test]
    fn formatted_times_read_back() {
        assert_eq!(format_time(1_700_000_000_123), "2023-11-14T22:13:20.123Z");
        assert_eq!(format_time(-1), "1969-12-31T23:59:59.999Z");
        assert_eq!(format_time(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(format_time(i64::MIN), i64::MIN.to_string());
        assert_eq!(format_time(i64::MAX), i64::MAX.to_string());
        for day in (-200_000..1_000_000).step_by(97) {
            let ms = day * DAY_MS + 12_345_678;
            assert_eq!(parse_datetime(&format_time(ms)), Some(ms));
        }
    }

    #[test]
    fn durations() {
        let table = [
            ("500ms", 500),
            ("0s", 0),
            ("90s", 90_000),
            ("5m", 300_000),
            ("2h", 7_200_000),
            ("1h30m", 5_400_000),
            ("7d", 604_800_000),
            ("1w", 604_800_000),
            ("PT2H", 7_200_000),
            ("PT0S", 0),
            ("1h 30m", 5_400_000),
            ("1.5 hours", 5_400_000),
            ("30m1h", 5_400_000),
            ("P1DT1H1M1S", 90_061_000),
        ];
        for (text, ms) in table {
            assert_eq!(parse_duration(text), Ok(ms), "{text}");
        }
        for text in [
            "",
            "5",
            "h",
            "5x",
            "-5s",
            "5s5",
            "P",
            "PT",
            "P1H",
            "P1M",
            "5us",
            "3,600s",
            "604.800s",
            "PT1,5S",
            "14:00:00",
            "99999999999999999999s",
            "9999999999999999w",
        ] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn times_are_datetimes_or_numbers_or_ages() {
        let now_ms = 1_700_000_000_000;
        assert_eq!(parse_time("now", now_ms), Ok(now_ms));
        assert_eq!(parse_time("1234", now_ms), Ok(1234));
        assert_eq!(parse_time("2h", now_ms), Ok(now_ms - 7_200_000));
        assert_eq!(parse_time("2023-11-14T22:13:20Z", now_ms), Ok(now_ms));
        assert!(parse_time("yesterday", now_ms).is_err());
    }
}

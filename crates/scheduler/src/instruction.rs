//! Reads what a record of the inbox asks for.
//!
//! The *inbox* is the topic of the scheduled records. `append_ms` is the time at which its broker appended a record.

use jiff::Timestamp;
use jiff::fmt::temporal::Pieces;
use klamm_backlog::schedules::format::{CANCEL_ENTRY, EntryKey, TICK};
use klamm_backlog::time::{format_time, shown_duration};
use klamm_client::schedule::{CANCEL, DELAY_MS, DELIVER_AT, SCHEDULE_ID};
use klamm_streams::Headers;

use crate::config::{Config, milliseconds};
use crate::limits::QUOTED_CHARS_MAX;

/// Milliseconds since 1970 have been above this since 2001. Seconds stay below it, and so does 202701011200.
const MILLISECONDS_MIN: i64 = 1_000_000_000_000;

/// What a record asks for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Instruction<'r> {
    Deliver {
        due_ms: i64,
    },
    Cancel {
        id: &'r [u8],
    },
    /// Cancels a pending record by its key in the store, so that it needs no id.
    CancelEntry(EntryKey),
    /// A scheduler wrote the record when its clock showed this time.
    Tick {
        sent_ms: i64,
    },
}

/// Returns the instruction, or the reason why the record is a dead letter. If a header is repeated,
/// the last one counts.
pub(crate) fn read<'r>(
    headers: &'r Headers,
    append_ms: i64,
    config: &Config,
) -> Result<Instruction<'r>, String> {
    let mut given = [DELIVER_AT, DELAY_MS, CANCEL, CANCEL_ENTRY, TICK]
        .into_iter()
        .filter_map(|name| headers.last(name));
    let Some(header) = given.next() else {
        let missing = || format!("the record has neither the header {DELIVER_AT} nor {DELAY_MS}");
        let delay = config.default_delay.ok_or_else(missing)?;
        return Ok(Instruction::Deliver {
            due_ms: append_ms.saturating_add(milliseconds(delay)),
        });
    };
    if let Some(second) = given.next() {
        return Err(format!(
            "the record has both {} and {}; set only one",
            header.name, second.name
        ));
    }

    let bytes = header.value.as_deref().unwrap_or_default();
    let wrong = |reason: &str| {
        let quoted: String = String::from_utf8_lossy(bytes)
            .chars()
            .take(QUOTED_CHARS_MAX)
            .collect();
        format!("{} is {quoted:?}, which {reason}", header.name)
    };
    // An id may be any bytes. The other headers must be text.
    if header.name == CANCEL {
        return cancelled_id(headers, bytes)
            .map(|id| Instruction::Cancel { id })
            .map_err(wrong);
    }

    let text = str::from_utf8(bytes)
        .ok()
        .map(str::trim)
        .filter(|text| !text.contains(char::is_control));
    let text = text.ok_or_else(|| wrong("is not text; write the number in decimal digits"))?;
    let due_ms = match header.name.as_str() {
        TICK => {
            return number(text)
                .map(|sent_ms| Instruction::Tick { sent_ms })
                .ok_or_else(|| wrong("is not a valid time"));
        }
        CANCEL_ENTRY => {
            return EntryKey::from_text(text)
                .map(Instruction::CancelEntry)
                .ok_or_else(|| wrong("is not a valid entry"));
        }
        DELAY_MS => append_ms.saturating_add(
            delay_ms(text).ok_or_else(|| wrong("is not a number of milliseconds"))?,
        ),
        // Only `DELIVER_AT` is left.
        _ => parse_due_time(text).map_err(wrong)?,
    };

    let delay_max_ms = milliseconds(config.delay_max);
    if due_ms.saturating_sub(append_ms) > delay_max_ms {
        let due = format_time(due_ms);
        let limit = shown_duration(delay_max_ms);
        return Err(wrong(&format!(
            "means {due}, and exceeds the maximum delay of {limit}"
        )));
    }
    Ok(Instruction::Deliver { due_ms })
}

/// The id is that of `klamm-schedule-id`, or else the value of `klamm-cancel` itself.
fn cancelled_id<'r>(headers: &'r Headers, value: &'r [u8]) -> Result<&'r [u8], &'static str> {
    let is_flag = matches!(value, b"" | b"1") || value.eq_ignore_ascii_case(b"true");
    match headers
        .last(SCHEDULE_ID)
        .and_then(|header| header.value.as_deref())
    {
        Some(id) if is_flag || id == value => Ok(id),
        Some(_) => Err("is neither empty, true, nor the record's klamm-schedule-id"),
        None if is_flag => Err("also requires the header klamm-schedule-id"),
        None if value == b"0" || value.eq_ignore_ascii_case(b"false") => {
            Err("does not cancel any record; omit the header")
        }
        None => Ok(value),
    }
}

/// A delay below zero means now. Programs compute it as the due time minus their clock.
pub(crate) fn delay_ms(text: &str) -> Option<i64> {
    match text.strip_prefix('-') {
        Some(overdue) => number(overdue).map(|_| 0),
        None => number(text),
    }
}

/// Reads digits with an optional fraction, which is rounded up so that nothing is early. Too many digits saturate.
fn number(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let rounding = i64::from(fraction.bytes().any(|digit| digit != b'0'));
    (is_digits(whole) && is_digits(fraction))
        .then(|| whole.parse().unwrap_or(i64::MAX).saturating_add(rounding))
}

/// Reads the value of `klamm-deliver-at` into milliseconds since 1970. The error continues a sentence about the text.
pub fn parse_due_time(text: &str) -> Result<i64, &'static str> {
    match number(text) {
        // Delivering at once would hide the mistake.
        Some(1..MILLISECONDS_MIN) => {
            return Err("looks like seconds; give milliseconds since 1970");
        }
        Some(ms) => return Ok(ms),
        None => {}
    }

    let unknown = "is neither milliseconds since 1970 nor a time as in RFC 3339, such as 2027-03-31T18:00:00+02:00";
    if Pieces::parse(text).map_err(|_| unknown)?.offset().is_none() {
        return Err("has no offset from UTC; add Z, or an offset such as +02:00");
    }
    let nanoseconds = text
        .parse::<Timestamp>()
        .map_err(|_| unknown)?
        .as_nanosecond();

    // The parser reads a leap second as the second before it.
    let leap_ms = if text.get(16..19) == Some(":60") {
        1000
    } else {
        0
    };

    // Nanoseconds are rounded up, so that nothing is early.
    i64::try_from((nanoseconds + 999_999).div_euclid(1_000_000) + leap_ms).map_err(|_| unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-01-15T08:00:00Z
    const NOW_MS: i64 = 1_800_000_000_000;

    fn headers(given: &[(&str, &[u8])]) -> Headers {
        let mut headers = Headers::default();
        given
            .iter()
            .for_each(|(name, value)| headers.add(*name, Some(value)));
        headers
    }

    fn due_in(name: &str, value: &[u8]) -> Result<i64, String> {
        match read(&headers(&[(name, value)]), NOW_MS, &Config::new("t", "h:1"))? {
            Instruction::Deliver { due_ms } => Ok(due_ms - NOW_MS),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn times_are_read_as_people_and_their_languages_write_them() {
        let table = [
            ("1800000060000", 60_000),
            (" 1800000060000.25\n", 60_001),
            ("2027-01-15T08:01:00Z", 60_000),
            ("2027-01-15t08:01:00z", 60_000),
            ("2027-01-15 08:01:00+00:00", 60_000),
            ("2027-01-15T08:01:00-00:00", 60_000),
            ("2027-01-15T09:01+01:00", 60_000),
            ("2027-01-15T13:31:00+0530", 60_000),
            ("2027-01-15T09:01:00+01:00[Europe/Berlin]", 60_000),
            ("2027-01-15T08:00:00.000000001Z", 1),
            ("2027-01-15T08:00:60Z", 60_000),
            ("2027-01-15T07:00:00Z", -3_600_000),
            ("0", -NOW_MS),
        ];
        for (text, expected) in table {
            assert_eq!(due_in(DELIVER_AT, text.as_bytes()), Ok(expected), "{text}");
        }
        assert_eq!(due_in(DELAY_MS, b"1500.0"), Ok(1500));
        assert_eq!(due_in(DELAY_MS, b"-3.5"), Ok(0));
    }

    #[test]
    fn a_bad_header_is_refused_with_its_reason() {
        let table: [(&str, &[u8], &str); 10] = [
            (DELIVER_AT, b"2027-01-15T08:01:00", "has no offset"),
            (DELIVER_AT, b"2027-01-15", "has no offset"),
            (DELIVER_AT, b"2027-02-30T08:01:00Z", "RFC 3339"),
            (DELIVER_AT, b"1800000060", "looks like seconds"),
            (
                DELIVER_AT,
                b"1800000060000000",
                "exceeds the maximum delay of 400d",
            ),
            (
                DELAY_MS,
                b"99999999999999999999999",
                "exceeds the maximum delay",
            ),
            (DELAY_MS, b"--1", "not a number"),
            (DELAY_MS, b"10m", "not a number"),
            (DELAY_MS, &1500_i64.to_be_bytes(), "is not text"),
            ("other", b"", "neither the header"),
        ];
        for (name, value, reason) in table {
            let refusal = due_in(name, value).unwrap_err();
            assert!(refusal.contains(reason), "{refusal}");
        }
    }

    #[test]
    fn a_cancellation_names_its_id_without_doubt() {
        let cancelled =
            |given: &[(&str, &[u8])]| match read(&headers(given), NOW_MS, &Config::new("t", "h:1"))
            {
                Ok(Instruction::Cancel { id }) => Some(id.to_vec()),
                _ => None,
            };
        assert_eq!(
            cancelled(&[(CANCEL, b"True"), (SCHEDULE_ID, b"a")]),
            Some(b"a".to_vec())
        );
        assert_eq!(cancelled(&[(CANCEL, b"a")]), Some(b"a".to_vec()));
        assert_eq!(cancelled(&[(CANCEL, b"true")]), None);
        assert_eq!(cancelled(&[(CANCEL, b"false")]), None);
        assert_eq!(cancelled(&[(CANCEL, b"false"), (SCHEDULE_ID, b"a")]), None);
        assert_eq!(cancelled(&[(CANCEL, b"a"), (DELAY_MS, b"1")]), None);
    }

    #[test]
    fn damaged_times_are_refused_or_within_the_longest_delay() {
        let mut random = klamm_random::Random::new(1);
        let seeds = [
            "2027-01-15T09:01:00.5+01:00[Europe/Berlin]",
            "1800000060000.5",
            "-009999-01-01T23:59:60Z",
        ];
        for _ in 0..50_000 {
            let mut bytes = seeds[random.index(seeds.len())].as_bytes().to_vec();
            for _ in 0..=random.index(3) {
                let at = random.index(bytes.len());
                match random.index(3) {
                    0 => bytes[at] = random.index(256) as u8,
                    1 => bytes.insert(at, b"0123456789:-+.TZ"[random.index(16)]),
                    _ => drop(bytes.remove(at)),
                }
            }
            assert!(
                due_in(DELIVER_AT, &bytes).unwrap_or(0) <= 400 * 86_400_000,
                "{bytes:?}"
            );
        }
    }
}

//! Reads the numbers and times of a request as Confluent's proxy does: a number may stand in quotes, and a time
//! may be seconds since 1970. That proxy cuts a fraction off a whole number; here a fraction is refused.

use std::str::FromStr;

use jiff::Timestamp;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

pub(crate) fn required<'d, D: Deserializer<'d>, T: FromStr>(input: D) -> Result<T, D::Error> {
    optional(input)?.ok_or_else(|| D::Error::custom("a number is missing"))
}

pub(crate) fn optional<'d, D: Deserializer<'d>, T: FromStr>(
    input: D,
) -> Result<Option<T>, D::Error> {
    let Some(text) = scalar(input)? else {
        return Ok(None);
    };
    let whole = match text.split_once('.') {
        Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole,
        _ => &text,
    };
    let unfit = |_| {
        D::Error::custom(format!(
            "{text:.100} is not an integer in the allowed range"
        ))
    };
    whole.parse().map(Some).map_err(unfit)
}

pub(crate) fn time<'d, D: Deserializer<'d>>(input: D) -> Result<Option<Timestamp>, D::Error> {
    let Some(text) = scalar(input)? else {
        return Ok(None);
    };
    let time = text
        .parse()
        .ok()
        .or_else(|| since_1970(&text))
        .filter(|time| *time >= Timestamp::UNIX_EPOCH);
    let forms = "write 2030-01-02T03:04:05Z, or seconds such as 1893553445.25";
    time.map(Some)
        .ok_or_else(|| D::Error::custom(format!("{text:.100} is not a time since 1970; {forms}")))
}

/// Counts the digits, since a double would round the milliseconds.
fn since_1970(text: &str) -> Option<Timestamp> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;

    let shift = i64::from(exponent.parse::<i8>().ok()?) + 9 - fraction.len() as i64;
    let factor = 10_i128.checked_pow(shift.unsigned_abs().try_into().ok()?)?;
    let nanoseconds = if shift < 0 {
        digits / factor
    } else {
        digits.checked_mul(factor)?
    };

    let second = i64::try_from(nanoseconds.div_euclid(1_000_000_000)).ok()?;
    Timestamp::new(second, nanoseconds.rem_euclid(1_000_000_000) as i32).ok()
}

/// Returns a value's text without quotes; `None` if it is null or empty.
fn scalar<'d, D: Deserializer<'d>>(input: D) -> Result<Option<String>, D::Error> {
    let raw = Box::<RawValue>::deserialize(input)?;
    let text = match serde_json::from_str(raw.get()) {
        Ok(Value::String(text)) => text.trim().to_owned(),
        _ => raw.get().to_owned(),
    };
    Ok(Some(text).filter(|text| !text.is_empty() && text != "null"))
}

#[cfg(test)]
mod tests {
    use serde_json::Deserializer;

    use super::*;

    #[test]
    fn a_number_may_stand_in_quotes_but_is_never_cut() {
        let read = |json: &str| optional::<_, i32>(&mut Deserializer::from_str(json)).ok();
        for json in ["12", "12.0", r#""12""#, r#"" 12 ""#, r#""+12""#, r#""012""#] {
            assert_eq!(read(json), Some(Some(12)), "{json}");
        }
        for json in ["null", r#""""#, r#""null""#] {
            assert_eq!(read(json), Some(None), "{json}");
        }
        for json in ["1.5", "1.0e2", "2147483648", "true", "[1]", r#""x""#] {
            assert_eq!(read(json), None, "{json}");
        }
    }

    #[test]
    fn a_number_is_a_time_in_seconds() {
        let read = |json: &str| {
            Some(
                time(&mut Deserializer::from_str(json))
                    .ok()??
                    .as_millisecond(),
            )
        };
        for json in [
            "1700000000",
            "1.7e9",
            r#""1700000000""#,
            r#""2023-11-14T22:13:20Z""#,
        ] {
            assert_eq!(read(json), Some(1_700_000_000_000), "{json}");
        }
        assert_eq!(read("1700000000.123456"), Some(1_700_000_000_123));
        for json in ["1700000000123", "-1", "1e99", r#""soon""#] {
            assert_eq!(read(json), None, "{json}");
        }
    }
}

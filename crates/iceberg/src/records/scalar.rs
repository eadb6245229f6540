//! Gives a value the form of a primitive column, if that holds it exactly.

use base64::Engine;
use klamm_columns::change::Typed;
use klamm_columns::logical::{self, Form, finer_digits};
use klamm_columns::types::{Kind, from_hex, parse_time};
use klamm_connect_api::data::{DAY_MS, Decimal, Digits, Value};

use super::input::{Input, Scalar};
use crate::format::row::Cell;
use crate::format::schema::Primitive;
use crate::limits::PRECISION_MAX;

/// PostgreSQL's limit for a scale. The text of a decimal may have as many zeros as its scale.
const TEXT_SCALE_MAX: u32 = 16_383;
const DAY_US: i64 = DAY_MS * 1000;
/// Debezium's number for an infinite timestamp. Query engines take the largest integer and its negative.
const INFINITE_US: u64 = 9_223_372_036_825_200_000;

/// The milliseconds since 1970 that are taken for a time: from 1973 to the end of 9999. Smaller numbers are more
/// likely seconds, and larger ones microseconds.
const PLAUSIBLE_MS: std::ops::Range<i64> = 100_000_000_000..253_402_300_800_000;

/// Writes a value that does not fit its column as it is, in the form that declaring the column asks for: any value
/// as its text, and a plain number as milliseconds since 1970.
pub(super) fn write_declared(of: Primitive, input: Input<'_>, out: &mut Vec<u8>) -> Option<()> {
    let has_unit = input.schema().is_some_and(|schema| schema.name().is_some());
    match (of, input.scalar()) {
        // Bytes that are no UTF-8 have no text.
        (Primitive::String, Scalar::Bytes(_)) => None,
        (Primitive::String, _) => write_plain(of, Scalar::Text(&input.text()), false, out),
        (Primitive::Timestamp | Primitive::Timestamptz, number) if !has_unit => {
            let ms = integer(number).filter(|ms| PLAUSIBLE_MS.contains(ms))?;
            write_plain(of, Scalar::Millis(ms), false, out)
        }
        _ => None,
    }
}

/// Writes the cell of a value that is not null. `None` if it does not fit.
#[inline]
pub(super) fn write(of: Primitive, input: Input<'_>, out: &mut Vec<u8>) -> Option<()> {
    if let Input::Typed(typed) = input
        && (typed.schema.is_some_and(|schema| schema.name().is_some())
            || typed.value.as_ms().is_some())
    {
        return write_logical(of, typed, out);
    }
    write_plain(of, input.scalar(), matches!(input, Input::Json(_)), out)
}

/// Writes a value without a logical type. With `is_json`, a text for a column of bytes is Base64. `None` if the value
/// does not fit.
#[inline]
fn write_plain(of: Primitive, scalar: Scalar<'_>, is_json: bool, out: &mut Vec<u8>) -> Option<()> {
    use Primitive as P;
    let cell = match (of, scalar) {
        (P::String, Scalar::Text(text)) => Cell::Bytes(text.as_bytes()),
        (P::Long, _) => Cell::Long(integer(scalar)?),
        (P::Int, _) => Cell::Long(i32::try_from(integer(scalar)?).ok()?.into()),
        (P::Double, _) => Cell::Double(double(scalar)?),
        // Digits fit a float if it prints as them again. Any other number has to be equal after the cast.
        (P::Float, Scalar::Digits(digits)) => {
            let number = digits.parse::<f32>().ok()?;
            if !Digits::parse(digits)?.fits_f32() {
                return None;
            }
            Cell::Double(number.into())
        }
        (P::Float, _) => Cell::Double(
            double(scalar)
                .filter(|number| number.is_nan() || f64::from(*number as f32) == *number)?,
        ),
        (P::Boolean, Scalar::Boolean(truth)) => Cell::Boolean(truth),
        (P::Decimal { precision, scale }, _) => Cell::Decimal(
            unscaled(scalar, scale)
                .filter(|number| number.unsigned_abs() < 10_u128.pow(precision))?,
        ),
        (P::String, Scalar::Decimal(number)) if number.scale().unsigned_abs() <= TEXT_SCALE_MAX => {
            return write_plain(of, Scalar::Text(&number.to_plain_string()), false, out);
        }
        (P::String, Scalar::Bytes(bytes)) => {
            Cell::Bytes(std::str::from_utf8(bytes).ok()?.as_bytes())
        }
        (P::Binary | P::Fixed(_), Scalar::Text(text)) if is_json => {
            return write_plain(
                of,
                Scalar::Bytes(&base64::prelude::BASE64_STANDARD.decode(text).ok()?),
                false,
                out,
            );
        }
        (P::Binary, Scalar::Text(text)) => Cell::Bytes(text.as_bytes()),
        (P::Binary, Scalar::Bytes(bytes)) => Cell::Bytes(bytes),
        (P::Fixed(length), Scalar::Bytes(bytes)) if bytes.len() == length as usize => {
            Cell::Bytes(bytes)
        }
        (P::Uuid, Scalar::Bytes(bytes)) if bytes.len() == 16 => Cell::Bytes(bytes),
        // These are the lengths of a UUID's groups. `from_hex` would take a `+` for a sign.
        (P::Uuid, Scalar::Text(text))
            if text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && !text.contains('+') =>
        {
            return write_plain(
                of,
                Scalar::Bytes(&from_hex(&text.replace('-', ""))?),
                false,
                out,
            );
        }
        (P::Timestamp | P::Timestamptz, Scalar::Millis(ms)) => Cell::Long(ms.checked_mul(1000)?),
        (P::Date | P::Time | P::Timestamp | P::Timestamptz, Scalar::Text(text)) => {
            Cell::Long(iso_time(of, text)?)
        }
        _ => return None,
    };
    cell.write(out);
    Some(())
}

/// A date or time goes only into a column of its own kind, or as text into one of strings.
fn write_logical(of: Primitive, typed: Typed<'_>, out: &mut Vec<u8>) -> Option<()> {
    // This converts some of Debezium's types, such as milliseconds to microseconds. Other values stay as they are.
    let logical = logical::read(typed).ok()?;
    let (kind, value) = match &logical {
        Some(logical) => (logical.kind, &logical.value),
        None => (
            typed
                .schema
                .map(Kind::of_schema)
                .or(Kind::of_value(typed.value))?,
            typed.value,
        ),
    };
    // A time with digits finer than microseconds does not fit.
    let micros = || {
        let us = kind.micros(value)?;
        finer_digits(value).is_empty().then_some(us)
    };

    let number = match (of, kind) {
        (Primitive::Date, Kind::Date) if let Value::Int32(days) = value => {
            // A source's `-infinity` is `i32::MIN`, and query engines take the negative of the largest integer.
            (*days).max(-i32::MAX).into()
        }
        (Primitive::Date, Kind::Date) => {
            i32::try_from(micros().filter(|us| us % DAY_US == 0)? / DAY_US)
                .ok()?
                .into()
        }
        (Primitive::Time, Kind::Time) => {
            // `parse_time` would lose the sign of `-00:30:00`.
            let us = value.as_str().map_or_else(micros, |text| {
                if text.starts_with('-') {
                    return None;
                }
                parse_time(text)
            });
            us.filter(|us| (0..DAY_US).contains(us) && finer_digits(value).is_empty())?
        }
        (Primitive::Timestamp | Primitive::Timestamptz, Kind::Timestamp | Kind::Instant) => {
            match micros()? {
                us if us.unsigned_abs() >= INFINITE_US => us.signum() * i64::MAX,
                us => us,
            }
        }
        (Primitive::String, Kind::Date | Kind::Time | Kind::Timestamp | Kind::Instant)
            if value.as_i64().is_some() =>
        {
            return write_plain(of, Scalar::Text(&typed.text()), false, out);
        }
        // `logical::read` has turned milliseconds into microseconds, but any other column gets the record's number.
        _ if logical
            .as_ref()
            .is_some_and(|logical| logical.form == Form::Millis) =>
        {
            return write_plain(of, Input::Typed(typed).scalar(), false, out);
        }
        _ => {
            return write_plain(
                of,
                Input::Typed(Typed {
                    schema: None,
                    value,
                })
                .scalar(),
                false,
                out,
            );
        }
    };

    Cell::Long(number).write(out);
    Some(())
}

#[inline]
fn integer(scalar: Scalar<'_>) -> Option<i64> {
    match scalar {
        Scalar::Integer(number) => Some(number),
        Scalar::Digits(digits) if let Ok(number) = digits.parse() => Some(number),
        Scalar::Digits(_) | Scalar::Decimal(_) => unscaled(scalar, 0)?.try_into().ok(),
        Scalar::Float(number) if number.fract() == 0.0 => (number as i128).try_into().ok(),
        _ => None,
    }
}

/// Digits fit a double if it prints as them again.
#[inline]
pub(super) fn double(scalar: Scalar<'_>) -> Option<f64> {
    match scalar {
        Scalar::Float(number) => Some(number),
        Scalar::Integer(number) => {
            Some(number as f64).filter(|float| *float as i128 == i128::from(number))
        }
        Scalar::Digits(digits) => {
            let is_short = digits.len() <= f64::DIGITS as usize
                && !digits.bytes().any(|byte| byte | 0x20 == b'e');
            let number = digits.parse().ok()?;
            let fits = is_short || Digits::parse(digits).is_some_and(|parsed| parsed.fits_f64());
            fits.then_some(number)
        }
        _ => None,
    }
}

fn unscaled(scalar: Scalar<'_>, scale: u32) -> Option<i128> {
    let (number, own_scale): (i128, i64) = match scalar {
        Scalar::Integer(number) => (number.into(), 0),
        Scalar::Decimal(number) => (number.unscaled().try_into().ok()?, number.scale().into()),
        Scalar::Digits(text) | Scalar::Text(text) if text.len() <= 4 * PRECISION_MAX as usize => {
            // The check keeps a huge exponent from becoming that many digits.
            Digits::parse(text).filter(|parsed| parsed.scale().abs() <= PRECISION_MAX.into())?;
            let number = text
                .parse::<Decimal>()
                .ok()
                .filter(|decimal| decimal.scale().unsigned_abs() <= 8 * PRECISION_MAX)?;
            return number.with_scale(scale as i32)?.unscaled().try_into().ok();
        }
        _ => return None,
    };

    let factor = 10_i128.checked_pow(
        (i64::from(scale) - own_scale)
            .unsigned_abs()
            .try_into()
            .ok()?,
    )?;
    if own_scale <= scale.into() {
        number.checked_mul(factor)
    } else {
        (number % factor == 0).then_some(number / factor)
    }
}

/// Reads ISO 8601 as microseconds, or as days for a date. A text has an offset if and only if its column is a
/// `timestamptz`.
fn iso_time(of: Primitive, text: &str) -> Option<i64> {
    let whole_micros = |ns: i128| (ns % 1000 == 0).then_some((ns / 1000) as i64);
    // The parsers would silently drop an offset or a time that the column cannot hold, so the text's form is checked
    // first.
    let is_local = |time: &str| {
        time.bytes()
            .all(|byte| byte.is_ascii_digit() || b":.".contains(&byte))
    };
    let since_epoch = |time: jiff::civil::DateTime| {
        time.duration_since(jiff::civil::date(1970, 1, 1).into())
            .as_nanos()
    };

    // The parser would read a leap second as the second before it.
    if text.contains(":60") {
        return None;
    }
    match of {
        Primitive::Timestamptz => {
            // `jiff::Timestamp` ends before 9999-12-31, which often stands for "never". So the offset is applied
            // here.
            let pieces = jiff::fmt::temporal::Pieces::parse(text).ok()?;
            let offset_ns = pieces
                .to_numeric_offset()?
                .duration_since(jiff::tz::Offset::UTC)
                .as_nanos();
            whole_micros(since_epoch(pieces.date().to_datetime(pieces.time()?)) - offset_ns)
        }
        Primitive::Timestamp if is_local(text.get("YYYY-MM-DDT".len()..)?) => {
            whole_micros(since_epoch(text.parse().ok()?))
        }
        Primitive::Date if text.len() == "YYYY-MM-DD".len() => Some(
            whole_micros(since_epoch(text.parse::<jiff::civil::Date>().ok()?.into()))? / DAY_US,
        ),
        Primitive::Time if is_local(text) && text.contains(':') => whole_micros(
            text.parse::<jiff::civil::Time>()
                .ok()?
                .duration_since(jiff::civil::Time::MIN)
                .as_nanos(),
        ),
        _ => None,
    }
}

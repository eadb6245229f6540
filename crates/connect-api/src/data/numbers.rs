//! Conversions between numbers by Java's rules, and the numbers behind dates and times.

use num_bigint::Sign;

use super::{DATE, DAY_MS, Decimal, TIME, Type, Value};
use crate::Error;

/// Converts a number: integers wrap, and floats are clamped to 32 or 64 bits first. `None` unless both are
/// numeric.
pub(crate) fn convert(value: &Value, target: Type) -> Option<Value> {
    let whole = || match value {
        Value::Decimal(number) => Some(low_bits(number)),
        Value::Float32(_) | Value::Float64(_) if target == Type::Int64 => {
            Some(value.as_f64()? as i64)
        }
        Value::Float32(_) | Value::Float64(_) => Some((value.as_f64()? as i32).into()),
        _ => value.as_i64(),
    };

    Some(match (target, value) {
        (Type::Int8, _) => Value::Int8(whole()? as i8),
        (Type::Int16, _) => Value::Int16(whole()? as i16),
        (Type::Int32, _) => Value::Int32(whole()? as i32),
        (Type::Int64, _) => Value::Int64(whole()?),
        (Type::Float32, Value::Decimal(number)) => Value::Float32(number.to_string().parse().ok()?),
        (Type::Float32, Value::Int64(number)) => Value::Float32(*number as f32),
        (Type::Float32, _) => Value::Float32(value.as_f64()? as f32),
        (Type::Float64, Value::Decimal(number)) => Value::Float64(number.to_f64()),
        (Type::Float64, _) => Value::Float64(value.as_f64()?),
        _ => return None,
    })
}

fn low_bits(number: &Decimal) -> i64 {
    // A multiple of 10^64 is one of 2^64. Both cases would need huge powers of ten.
    if number.scale() <= -64 || i64::from(number.scale()) > number.unscaled().bits() as i64 {
        return 0;
    }
    let whole = number.to_integer();
    let low = whole.iter_u64_digits().next().unwrap_or(0) as i64;
    if whole.sign() == Sign::Minus {
        low.wrapping_neg()
    } else {
        low
    }
}

/// Returns the integer that stands for `ms` in the logical type of this name.
pub(crate) fn physical_time(logical: &str, ms: i64) -> Result<i64, Error> {
    match logical {
        DATE if ms % DAY_MS != 0 => Err(Error::data(
            "Kafka Connect Date type should not have any time fields set to non-zero values.",
        )),
        DATE => Ok(ms / DAY_MS),
        TIME if !(0..=DAY_MS).contains(&ms) => Err(Error::data(
            "Kafka Connect Time type should not have any date fields set to non-zero values.",
        )),
        _ => Ok(ms),
    }
}

//! The well-known messages that stand for Connect's logical types.

use std::ops::RangeInclusive;

use klamm_connect_api::data::{
    DATE, DAY_MS, DECIMAL, Schema, TIME, TIMESTAMP, Value, civil_from_ms, ms_from_civil,
};
use prost_reflect::DynamicMessage;

use crate::values::{self, mismatch};

const NANOS_PER_MS: i64 = 1_000_000;
/// The seconds since 1970 that Protobuf's timestamps can have: the years 1 to 9999.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

/// The schemas that `klamm.fine.times` reads times as.
pub(super) const FINE_TIME: &str = "io.debezium.time.MicroTime";
pub(super) const FINE_TIMESTAMP: &str = "io.debezium.time.ZonedTimestamp";

/// Each logical type with its message, and the file that defines the message.
pub(super) const LOGICAL_TYPES: [(&str, &str, &str); 4] = [
    (
        DECIMAL,
        "confluent.type.Decimal",
        "confluent/type/decimal.proto",
    ),
    (DATE, "google.type.Date", "google/type/date.proto"),
    (TIME, "google.type.TimeOfDay", "google/type/timeofday.proto"),
    (
        TIMESTAMP,
        "google.protobuf.Timestamp",
        "google/protobuf/timestamp.proto",
    ),
];

/// Returns the name of the logical type that a message stands for.
pub(super) fn name_of(message: &str) -> Option<&'static str> {
    LOGICAL_TYPES
        .iter()
        .find(|(_, known, _)| *known == message)
        .map(|(name, ..)| *name)
}

/// Returns the values of the message's fields, in the order of their numbers.
pub(super) fn fields(name: &str, value: &Value) -> Result<Vec<Value>, String> {
    let numbers = match (name, value, value.as_ms()) {
        (DECIMAL, Value::Decimal(number), _) => {
            return Ok(vec![
                number.to_bytes().into(),
                (values::digits(number) as i64).into(),
                number.scale().into(),
            ]);
        }
        (DATE, _, Some(ms)) if ms % DAY_MS == 0 => {
            let day = civil_from_ms(ms);
            vec![day.year, day.month.into(), day.day.into()]
        }
        (TIME, _, Some(ms @ 0..=DAY_MS)) => {
            vec![
                ms / 3_600_000,
                ms / 60_000 % 60,
                ms / 1000 % 60,
                ms % 1000 * NANOS_PER_MS,
            ]
        }
        (TIMESTAMP, _, Some(ms)) => vec![ms.div_euclid(1000), ms.rem_euclid(1000) * NANOS_PER_MS],
        _ => return Err(mismatch(name, value)),
    };
    Ok(numbers.into_iter().map(Value::Int64).collect())
}

/// Reads a well-known message as a value of `schema`. A time of day has the fields hours, minutes,
/// seconds and nanoseconds, numbered from 1. A timestamp has seconds and nanoseconds. A decimal has
/// the unscaled bytes, the precision and the scale. With `rounds`, digits that are too fine are cut off.
pub(super) fn value(
    schema: &Schema,
    message: &DynamicMessage,
    rounds: bool,
) -> Result<Value, String> {
    let number = |field| {
        let value = message.get_field_by_number(field);
        value
            .and_then(|value| value.as_i64().or(value.as_i32().map(i64::from)))
            .unwrap_or(0)
    };
    let ms = |nanos: i64| match nanos % NANOS_PER_MS {
        1.. if !rounds => Err(
            "Connect's time types have millisecond precision; rounding.enabled=true truncates finer values",
        ),
        _ => Ok((0..1000 * NANOS_PER_MS)
            .contains(&nanos)
            .then_some(nanos / NANOS_PER_MS)),
    };

    let value = match schema.name() {
        Some(DATE) => {
            let year = number(1);
            let month = number(2);
            let day = number(3);
            // The bounds keep the calendar's arithmetic from overflowing. The four zeros are midnight.
            let ms = (year.abs() < 1_000_000)
                .then(|| ms_from_civil(year, month.clamp(1, 12), day.clamp(1, 31), [0; 4]));
            // A date that does not exist comes back from the calendar as another one.
            let civil = ms
                .map(civil_from_ms)
                .map(|date| (date.year, i64::from(date.month), i64::from(date.day)));
            if civil == Some((year, month, day)) {
                ms.map(Value::Date)
            } else {
                None
            }
        }
        Some(TIME) => {
            let is_valid =
                number(1) >= 0 && [2, 3].iter().all(|field| (0..60).contains(&number(*field)));
            let ms = ms(number(4))?
                .map(|ms| ((number(1) * 60 + number(2)) * 60 + number(3)) * 1000 + ms);
            // Connect's time includes 24:00:00.
            ms.filter(|ms| is_valid && *ms <= DAY_MS).map(Value::Time)
        }
        Some(FINE_TIME) if number(4) % 1000 != 0 && !rounds => {
            return Err(
                "the time has nanoseconds; rounding.enabled=true truncates them".to_owned(),
            );
        }
        // This type counts the microseconds since midnight.
        Some(FINE_TIME) => {
            let is_valid = (1..)
                .zip([24, 60, 60, 1000 * NANOS_PER_MS])
                .all(|(field, end)| (0..end).contains(&number(field)));
            is_valid.then(|| {
                (((number(1) * 60 + number(2)) * 60 + number(3)) * 1_000_000 + number(4) / 1000)
                    .into()
            })
        }
        Some(FINE_TIMESTAMP) => (TIMESTAMP_SECONDS.contains(&number(1))
            && (0..1000 * NANOS_PER_MS).contains(&number(2)))
        .then(|| {
            let day = civil_from_ms(number(1) * 1000);
            let second = number(1).rem_euclid(86_400);
            // The text can hold nanoseconds. Rounding cuts them to microseconds, as for `FINE_TIME`.
            let nanos = if rounds {
                number(2) / 1000 * 1000
            } else {
                number(2)
            };
            let time = format!(
                "{:02}:{:02}:{:02}.{nanos:09}",
                second / 3600,
                second / 60 % 60,
                second % 60
            );
            format!("{:04}-{:02}-{:02}T{time}Z", day.year, day.month, day.day).into()
        }),
        Some(TIMESTAMP) => ms(number(2))?
            .and_then(|ms| number(1).checked_mul(1000)?.checked_add(ms))
            .map(Value::Timestamp),
        _ => {
            // Of the logical types, only the decimal is left.
            let unscaled = message
                .get_field_by_number(1)
                .and_then(|value| value.as_bytes().cloned())
                .unwrap_or_default();
            let decimal = values::decimal(&unscaled, number(3) as i32)?;
            // A field need not state a scale, and then each value has its own.
            Some(
                values::rescaled(&decimal, values::scale(schema)?)
                    .unwrap_or(decimal)
                    .into(),
            )
        }
    };

    value.ok_or_else(|| "there is no such date or time".to_owned())
}

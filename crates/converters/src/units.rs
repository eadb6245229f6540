//! The units of times, so that a count of milliseconds is never written as one of microseconds.

use klamm_connect_api::data::{DATE, TIME, TIMESTAMP};

const MS: i128 = 1_000_000;
const DAY: i128 = 86_400_000 * MS;

/// Avro's logical types, with the Connect schema that has their meaning and their unit in nanoseconds.
const TIMES: [(&str, &str, i128); 12] = [
    ("date", DATE, DAY),
    ("date", "io.debezium.time.Date", DAY),
    ("time-millis", TIME, MS),
    ("time-millis", "io.debezium.time.Time", MS),
    ("time-micros", "io.debezium.time.MicroTime", 1000),
    ("time-nanos", "io.debezium.time.NanoTime", 1),
    ("timestamp-millis", TIMESTAMP, MS),
    ("timestamp-micros", "io.debezium.time.MicroTimestamp", 1000),
    ("timestamp-nanos", "io.debezium.time.NanoTimestamp", 1),
    ("local-timestamp-millis", "io.debezium.time.Timestamp", MS),
    (
        "local-timestamp-micros",
        "io.debezium.time.MicroTimestamp",
        1000,
    ),
    ("local-timestamp-nanos", "io.debezium.time.NanoTimestamp", 1),
];

/// Returns the name of the Connect schema for a logical type that counts time.
pub(crate) fn schema_name(logical_type: &str) -> Option<&'static str> {
    TIMES
        .iter()
        .find(|(known, ..)| *known == logical_type)
        .map(|(_, name, _)| *name)
}

/// The reverse of [`schema_name`].
pub(crate) fn logical_type(schema_name: &str) -> Option<&'static str> {
    TIMES
        .iter()
        .find(|(_, known, _)| *known == schema_name)
        .map(|(logical_type, ..)| *logical_type)
}

/// Converts a number from the unit of a Connect schema to that of a logical type, if both have one.
pub(crate) fn convert(number: i64, schema_name: &str, logical_type: &str) -> Result<i64, String> {
    let from = TIMES.iter().find(|(_, known, _)| *known == schema_name);
    let Some(((.., from), (.., to))) =
        from.zip(TIMES.iter().find(|(known, ..)| *known == logical_type))
    else {
        return Ok(number);
    };
    let nanoseconds = i128::from(number) * from;
    match i64::try_from(nanoseconds / to) {
        Ok(converted) if nanoseconds % to == 0 => Ok(converted),
        _ => Err(format!(
            "{logical_type} cannot hold this {schema_name} exactly"
        )),
    }
}

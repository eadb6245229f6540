//! The JDBC source's offsets, in the form that Confluent's connector stores and reads.

use klamm_connect_api::Error;
use klamm_connect_api::data::{Map, Value, json};

use super::tables::Found;
use crate::sql::dialect::Dialect;
use crate::sql::feed::{INCREMENTING, TIMESTAMP};
use crate::types::{Kind, moment_text};
use crate::zone::Zone;

/// The part of a second; `timestamp` has its milliseconds too.
const NANOS: &str = "timestamp_nanos";
/// SQLite compares times as the text that they were written in. Confluent's connector passes over this field.
const TEXT: &str = "timestamp_text";

/// Returns the partitions under which a table's offset may be stored, the newest form first. The last one is read
/// and never written.
pub(super) fn partitions(found: &Found) -> Vec<Map> {
    let first_protocol = |name: &String| {
        Map::from([("protocol", "1".into()), ("table", name.as_str().into())]).in_java_order()
    };
    found
        .qualified
        .iter()
        .map(first_protocol)
        .chain([Map::from([("table", found.table.1.as_str().into())])])
        .collect()
}

/// Returns the offset of a position.
pub(super) fn stored(position: &Map, dialect: Dialect, zone: &Zone) -> Result<Map, Error> {
    let mut offset = Map::new();
    if let Some(id) = position.get(INCREMENTING) {
        let id = json::to_unquoted(id).parse::<i64>();
        offset.insert(
            INCREMENTING,
            id.map_err(|_| Error::data("the incrementing column does not hold a 64-bit integer"))?,
        );
    }

    if let Some(time) = position.get(TIMESTAMP) {
        let us = match time.as_i64() {
            Some(ms) if dialect == Dialect::Sqlite => ms.checked_mul(1000),
            Some(_) => None,
            None => Kind::Timestamp.micros(time).and_then(|us| zone.instant(us)),
        };
        let us = us.ok_or_else(|| Error::data("the timestamp column does not hold a timestamp"))?;
        offset.insert(TIMESTAMP, us.div_euclid(1000));
        offset.insert(NANOS, us.rem_euclid(1_000_000) * 1000);
        if dialect == Dialect::Sqlite && time.as_str().is_some() {
            offset.insert(TEXT, time.clone());
        }
    }
    Ok(offset.in_java_order())
}

/// Returns the position of an offset: the last row's time and id as the next query compares them with its columns.
/// `zone` is that of the timestamp column.
pub(super) fn position(offset: &Map, dialect: Dialect, zone: &Zone) -> Result<Map, Error> {
    let invalid = || {
        Error::halt(format!(
            "the offset {} is not valid; set or reset it",
            json::to_string(&offset.clone().into())
        ))
    };
    let number = |name| {
        offset
            .get(name)
            .map(|value| value.as_i64().ok_or_else(invalid))
            .transpose()
    };

    let id = number(INCREMENTING)?;
    let Some(ms) = number(TIMESTAMP)? else {
        return Ok(id
            .map(|id| (INCREMENTING.into(), id.into()))
            .into_iter()
            .collect());
    };

    // `NANOS` has the whole fraction of the second, so it replaces the milliseconds.
    let fraction_us = number(NANOS)?.map_or(ms.rem_euclid(1000) * 1000, |ns| ns / 1000);
    let us = ms
        .div_euclid(1000)
        .checked_mul(1_000_000)
        .and_then(|us| zone.local(us.checked_add(fraction_us)?));
    let without_zone = Some("");
    let time: Value = match dialect {
        // Without the text, the column has milliseconds.
        Dialect::Sqlite => offset.get(TEXT).cloned().unwrap_or(ms.into()),
        _ => moment_text(us.ok_or_else(invalid)?, without_zone).into(),
    };
    Ok(Map::from([
        (TIMESTAMP, time),
        // An offset may have only a time. The query then reads the rows of that time from the id 0 on.
        (INCREMENTING, id.unwrap_or(-1).into()),
    ]))
}

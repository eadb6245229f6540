//! The types that Debezium writes and this crate's sources do not.

use klamm_connect_api::data::Decimal;

use crate::change::Typed;
use crate::types::{Kind, clock_text, moment_text};

/// Names and kinds, with the nanoseconds of one unit of a time.
const TYPES: [(&str, Kind, i128); 5] = [
    ("io.debezium.time.Timestamp", Kind::Timestamp, 1_000_000),
    ("io.debezium.time.NanoTimestamp", Kind::Timestamp, 1),
    ("io.debezium.time.Time", Kind::Time, 1_000_000),
    ("io.debezium.time.NanoTime", Kind::Time, 1),
    ("io.debezium.data.VariableScaleDecimal", Kind::Numeric, 0),
];
/// PostgreSQL's limit. A larger scale would be printed as that many zeros.
const SCALE_MAX: i64 = 16_383;

/// Returns the kind of such a field, and its text; `None` as the text of a null or of a malformed value.
pub(super) fn read(field: Typed<'_>) -> Option<(Kind, Option<String>)> {
    let name = field.schema?.name()?;
    let &(_, kind, unit_ns) = TYPES.iter().find(|(known, ..)| *known == name)?;
    Some((kind, text(field, kind, unit_ns)))
}

fn text(Typed { value, .. }: Typed<'_>, kind: Kind, unit_ns: i128) -> Option<String> {
    if kind == Kind::Numeric {
        let scale =
            value.field("scale")?.as_i64().filter(|scale| (-SCALE_MAX..=SCALE_MAX).contains(scale))?;
        return Some(Decimal::from_bytes(value.field("value")?.as_bytes()?, scale as i32).to_plain_string());
    }
    let ns = i128::from(value.as_i64()?) * unit_ns;
    let us = if kind == Kind::Time { ns / 1000 } else { ns.div_euclid(1000) };
    let rest = if ns % 1000 == 0 { String::new() } else { format!("{:03}", (ns - us * 1000).abs()) };
    let us = us.clamp(i64::MIN.into(), i64::MAX.into()) as i64;
    Some(if kind == Kind::Time { clock_text(us) + &rest } else { moment_text(us, Some(&rest)) })
}

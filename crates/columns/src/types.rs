//! The types of columns, their schemas, and their values as the text that databases print.
//!
//! Connect's own time types end at milliseconds, so sources use Debezium's. Sinks understand both.

use klamm_connect_api::data::{
    Civil, DATE, DAY_MS, DECIMAL, Decimal, Schema, TIME, TIMESTAMP, Type, Value, civil_from_ms,
    ms_from_civil,
};

const DAY_US: i64 = DAY_MS * 1000;
/// The parameter by which the Avro converter tells that a timestamp is a moment.
pub const IN_UTC: &str = "klamm.utc";
const PRECISION: &str = "connect.decimal.precision";

/// Debezium's numbers for PostgreSQL's infinite timestamps.
const INFINITY_US: i64 = 9_223_372_036_825_200_000;
const MINUS_INFINITY_US: i64 = -9_223_372_036_832_400_000;

/// The object sink stores these names.
#[derive(Debug, Clone, Copy, PartialEq, serde::Serialize, serde::Deserialize)]
pub enum Kind {
    Boolean,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Text,
    Bytes,
    Decimal {
        precision: Option<i32>,
        scale: i32,
    },
    /// An exact number of any scale, as text.
    Numeric,
    Json,
    Uuid,
    Date,
    Time,
    /// A date and time without a zone.
    Timestamp,
    /// A moment.
    Instant,
}

const SCHEMAS: [(Kind, Type, Option<&str>); 15] = [
    (Kind::Numeric, Type::String, Some("klamm.data.Numeric")),
    (Kind::Json, Type::String, Some("io.debezium.data.Json")),
    (Kind::Uuid, Type::String, Some("io.debezium.data.Uuid")),
    (Kind::Date, Type::Int32, Some("io.debezium.time.Date")),
    (Kind::Time, Type::Int64, Some("io.debezium.time.MicroTime")),
    (
        Kind::Timestamp,
        Type::Int64,
        Some("io.debezium.time.MicroTimestamp"),
    ),
    (
        Kind::Instant,
        Type::String,
        Some("io.debezium.time.ZonedTimestamp"),
    ),
    (Kind::Boolean, Type::Boolean, None),
    (Kind::Int16, Type::Int16, None),
    (Kind::Int32, Type::Int32, None),
    (Kind::Int64, Type::Int64, None),
    (Kind::Float32, Type::Float32, None),
    (Kind::Float64, Type::Float64, None),
    (Kind::Text, Type::String, None),
    (Kind::Bytes, Type::Bytes, None),
];

impl Kind {
    /// Returns the kind of a schema. Arrays, maps and structs are JSON.
    pub fn of_schema(schema: &Schema) -> Self {
        match (schema.name(), schema.kind()) {
            (Some(DATE), Type::Int32) => Self::Date,
            (Some(TIME), Type::Int32) => Self::Time,
            (Some(TIMESTAMP), Type::Int64) => Self::Instant,
            (Some(DECIMAL), Type::Bytes) => {
                let precision = schema
                    .parameters()
                    .get(PRECISION)
                    .and_then(|text| text.parse().ok());
                schema
                    .scale()
                    .map_or(Self::Numeric, |scale| Self::decimal(precision, scale))
            }
            (name, physical) => Self::of_type(physical, name),
        }
    }

    /// Returns the kind of a value that has no schema; `None` for null.
    pub fn of_value(value: &Value) -> Option<Self> {
        Some(match value {
            Value::Decimal(_) => Self::Numeric,
            Value::Date(_) => Self::Date,
            Value::Time(_) => Self::Time,
            Value::Timestamp(_) => Self::Instant,
            _ => Self::of_type(value.kind()?, None),
        })
    }

    fn of_type(physical: Type, name: Option<&str>) -> Self {
        let physical = if physical == Type::Int8 {
            Type::Int16
        } else {
            physical
        };
        let entry = SCHEMAS.iter().find(|(_, known, logical)| {
            *known == physical && (logical.is_none() || *logical == name)
        });
        entry.map_or(Self::Json, |(kind, ..)| *kind)
    }

    /// Returns a decimal if all destinations can declare its scale, and otherwise
    /// [`Kind::Numeric`].
    pub fn decimal(precision: Option<i32>, scale: i32) -> Self {
        let digits = precision.unwrap_or(38);
        if (1..=1000).contains(&digits) && (0..=digits).contains(&scale) {
            Self::Decimal { precision, scale }
        } else {
            Self::Numeric
        }
    }

    pub fn schema(self) -> Schema {
        if let Self::Decimal { precision, scale } = self {
            let Some(precision) = precision else {
                return Schema::decimal(scale);
            };
            // The order of the parameters is in the bytes of a key, so it stays as it was released.
            let schema = Schema::bytes()
                .named(DECIMAL)
                .version(1)
                .parameter(PRECISION, precision.to_string());
            return schema.parameter("scale", scale.to_string());
        }

        match SCHEMAS
            .iter()
            .find(|(kind, ..)| *kind == self)
            .expect("all other kinds are listed")
        {
            (_, physical, Some(name)) => Schema::new(*physical).named(*name).version(1),
            (_, physical, None) => Schema::new(*physical),
        }
    }

    /// Reads the text that a database prints in UTC; `None` if it is no value of this kind.
    pub fn parse(self, text: &str) -> Option<Value> {
        Some(match (self, text) {
            (Self::Boolean, _) => Value::Boolean(parse_truth(text)?),
            (Self::Int16, _) => Value::Int16(text.parse().ok()?),
            (Self::Int32, _) => Value::Int32(text.parse().ok()?),
            (Self::Int64, _) => Value::Int64(text.parse().ok()?),
            (Self::Float32, _) => Value::Float32(text.parse().ok()?),
            (Self::Float64, _) => Value::Float64(text.parse().ok()?),
            (Self::Text | Self::Numeric | Self::Json | Self::Uuid, _) => text.into(),
            (Self::Bytes, _) => Value::Bytes(from_hex(text.strip_prefix("\\x")?)?),
            (Self::Decimal { scale, .. }, _) => {
                text.parse::<Decimal>().ok()?.with_scale(scale)?.into()
            }
            // MySQL's "no date".
            _ if text.starts_with("0000-00-00") => Value::Null,
            (Self::Date, "infinity") => i32::MAX.into(),
            (Self::Date, "-infinity") => i32::MIN.into(),
            (Self::Date, _) => Value::Int32((parse_micros(text)? / DAY_US) as i32),
            (Self::Time, _) => parse_time(text)?.into(),
            (Self::Timestamp, _) => parse_micros(text)?.into(),
            (Self::Instant, _) => moment_text(parse_micros(text)?, Some("Z")).into(),
        })
    }

    /// Returns a date, time or timestamp as microseconds since 1970 or since midnight.
    pub fn micros(self, value: &Value) -> Option<i64> {
        match (self, value) {
            (_, Value::Date(ms) | Value::Time(ms) | Value::Timestamp(ms)) => ms.checked_mul(1000),
            (_, Value::String(text)) => parse_micros(text)
                .or_else(|| Some(text.parse::<jiff::Timestamp>().ok()?.as_microsecond())),
            (Self::Date, _) => Some(value.as_i64()?.saturating_mul(DAY_US)),
            (Self::Time | Self::Timestamp, _) => value.as_i64(),
            _ => None,
        }
    }
}

/// Returns the ISO 8601 text of a date, time or timestamp that is stored as a number; `None` for other
/// values.
pub fn time_text(schema: &Schema, value: &Value) -> Option<String> {
    schema.name().and(value.as_i64())?;
    let kind = Kind::of_schema(schema);
    let us = kind.micros(value)?;
    Some(match kind {
        Kind::Date => moment_text(us, None),
        Kind::Time => clock_text(us),
        _ => moment_text(us, Some("")),
    })
}

/// Prints a date, with its time and `zone` if there is one. Years before 1 are written as PostgreSQL reads
/// them.
pub fn moment_text(us: i64, zone: Option<&str>) -> String {
    if us >= INFINITY_US || us <= MINUS_INFINITY_US {
        return if us > 0 { "infinity" } else { "-infinity" }.to_owned();
    }

    let at = civil_from_ms(us.div_euclid(1000));
    let (year, era) = if at.year > 0 {
        (at.year, "")
    } else {
        (1 - at.year, " BC")
    };
    let time = zone
        .map(|zone| format!("T{}{zone}", clock_text(us.rem_euclid(DAY_US))))
        .unwrap_or_default();
    format!("{year:04}-{:02}-{:02}{time}{era}", at.month, at.day)
}

/// Prints a time of day. MySQL's times may be negative.
pub fn clock_text(us: i64) -> String {
    let sign = if us < 0 { "-" } else { "" };
    let us = us.unsigned_abs();
    let seconds = us / 1_000_000;
    format!(
        "{sign}{:02}:{:02}:{:02}.{:06}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60,
        us % 1_000_000
    )
}

/// SQLite keeps any text or number in a column that is declared as boolean.
fn parse_truth(text: &str) -> Option<bool> {
    let is_any = |words: [&str; 5]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    match text {
        _ if is_any(["t", "true", "y", "yes", "on"]) => Some(true),
        _ if is_any(["f", "false", "n", "no", "off"]) => Some(false),
        _ => text.parse::<i64>().ok().map(|number| number != 0),
    }
}

pub fn parse_micros(text: &str) -> Option<i64> {
    if text.ends_with("infinity") {
        return Some(if text.starts_with('-') {
            MINUS_INFINITY_US
        } else {
            INFINITY_US
        });
    }

    let bare = [" BC", "+00", "Z"]
        .iter()
        .fold(text, |rest, end| rest.strip_suffix(end).unwrap_or(rest));
    let (date, time) = bare.split_once([' ', 'T']).unwrap_or((bare, "0:0:0"));
    let [year, month, day] = three_numbers(date, '-')?;
    let year = if text.ends_with(" BC") {
        1 - year
    } else {
        year
    };

    let ms = ms_from_civil(year, month, day, [0; 4]);
    // MySQL accepts dates such as 2021-00-00, which would roll over into another year.
    let is_in_every_year = (1..=12).contains(&month) && (1..=28).contains(&day);
    let is_same = |civil: Civil| (i64::from(civil.month), i64::from(civil.day)) == (month, day);
    if !is_in_every_year && !is_same(civil_from_ms(ms)) {
        return None;
    }
    ms.checked_mul(1000)?.checked_add(parse_time(time)?)
}

pub fn parse_time(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let [hours, minutes, seconds] = three_numbers(whole, ':')?;
    let unit = 10_i64.pow(9_usize.checked_sub(fraction.len())? as u32);
    let ns = if fraction.is_empty() {
        0
    } else {
        fraction.parse::<i64>().ok()? * unit
    };
    Some(((hours * 60 + minutes) * 60 + seconds) * 1_000_000 + ns / 1000)
}

fn three_numbers(text: &str, separator: char) -> Option<[i64; 3]> {
    let mut numbers = text.splitn(3, separator).map(|part| {
        part.parse()
            .ok()
            .filter(|number| (0..1_000_000).contains(number))
    });
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok())
        .collect()
}

pub fn to_hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

/// A borrowed value with its schema.
#[derive(Clone, Copy)]
pub struct Typed<'r> {
    pub schema: Option<&'r Schema>,
    pub value: &'r Value,
}

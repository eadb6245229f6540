//! The forms of values in Debezium's events: their schemas, and their values from PostgreSQL's text.

use klamm_connect_api::data::{DAY_MS, Decimal, Map, Schema, Type, Value, json};

use super::geometry::Shape;
use super::literals::{self, Interval};
use crate::engine::{DecimalMode, TimeMode, iso_clock, logical, zoned_timestamp};
use crate::postgres::settings::Capture;
use crate::types::{Kind, from_hex, parse_micros, parse_time};

const DAY_US: i64 = DAY_MS * 1000;

/// The form of a column's values. A number in a variant is the digits after the second, or the
/// length of a bit string.
pub(crate) enum Form {
    Boolean,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Decimal {
        schema: Schema,
        scale: Option<i32>,
    },
    Money {
        stored_scale: i32,
    },
    Text(Schema),
    Bytes,
    Bits(i32),
    Date,
    Time(u32),
    ZonedTime,
    Timestamp(u32),
    ZonedTimestamp(u32),
    Interval,
    Hstore,
    Shape(Shape),
    /// The bytes of its text.
    Unknown,
    Array {
        item: Box<Form>,
        has_nulls: bool,
    },
}

impl Form {
    /// The scale of a time is its digits after the second.
    pub(crate) fn of_kind(kind: Kind, length: i32, scale: Option<i32>, capture: &Capture) -> Self {
        let precision = scale.unwrap_or(0).unsigned_abs();
        match kind {
            Kind::Boolean => Self::Boolean,
            Kind::Int16 => Self::Int16,
            Kind::Int32 => Self::Int32,
            Kind::Int64 => Self::Int64,
            Kind::Float32 => Self::Float32,
            Kind::Float64 => Self::Float64,
            Kind::Numeric | Kind::Decimal { .. } => {
                Self::decimal(scale.map(|scale| (length, scale)), capture)
            }
            Kind::Text | Kind::Json | Kind::Uuid => Self::Text(kind.schema()),
            Kind::Bytes => Self::Bytes,
            Kind::Date => Self::Date,
            Kind::Time => Self::Time(precision),
            Kind::Timestamp => Self::Timestamp(precision),
            Kind::Instant => Self::ZonedTimestamp(precision),
        }
    }

    /// `digits` are precision and scale.
    pub(crate) fn decimal(digits: Option<(i32, i32)>, capture: &Capture) -> Self {
        Self::Decimal {
            schema: capture.common.modes.decimal.schema(digits),
            scale: digits.map(|(_, scale)| scale),
        }
    }

    pub(crate) fn schema(&self, capture: &Capture) -> Schema {
        let modes = capture.common.modes;
        let types = capture.types;
        match self {
            Self::Boolean => Schema::boolean(),
            Self::Int16 => Schema::int16(),
            Self::Int32 => Schema::int32(),
            Self::Int64 => Schema::int64(),
            Self::Float32 => Schema::float32(),
            Self::Float64 => Schema::float64(),
            Self::Decimal { schema, .. } | Self::Text(schema) => schema.clone(),
            Self::Money { .. } if modes.decimal == DecimalMode::Precise => {
                Schema::decimal(types.money_scale)
            }
            // The other modes give a string or a double, which needs no precision and scale.
            Self::Money { .. } => modes.decimal.schema(None),
            Self::Bytes | Self::Unknown => modes.binary_schema(),
            Self::Bits(length) => {
                logical(Type::Bytes, "data.Bits").parameter("length", length.to_string())
            }
            Self::Date => modes.time.date_schema(),
            Self::Time(precision) => modes.time.time_schema(*precision),
            Self::ZonedTime => logical(Type::String, "time.ZonedTime"),
            Self::Timestamp(precision) => modes.time.timestamp_schema(*precision),
            Self::ZonedTimestamp(_) => logical(Type::String, "time.ZonedTimestamp"),
            Self::Interval if types.has_text_intervals => logical(Type::String, "time.Interval"),
            Self::Interval => logical(Type::Int64, "time.MicroDuration"),
            Self::Hstore if types.has_hstore_maps => {
                Schema::map(Schema::string(), Schema::string().optional())
            }
            Self::Hstore => logical(Type::String, "data.Json"),
            Self::Shape(shape) => shape.schema(),
            Self::Array { item, has_nulls } => {
                Schema::array(item.schema(capture).set_optional(*has_nulls))
            }
        }
    }

    /// `None` if the schema cannot express the value.
    pub(crate) fn parse(&self, text: &str, capture: &Capture) -> Option<Value> {
        let modes = capture.common.modes;
        let types = capture.types;
        Some(match self {
            // The server prints `t`. The other spellings occur in defaults.
            Self::Boolean => matches!(text, "t" | "true" | "1").into(),
            Self::Int16 => Value::Int16(text.parse().ok()?),
            Self::Int32 => Value::Int32(text.parse().ok()?),
            Self::Int64 => Value::Int64(text.parse().ok()?),
            Self::Float32 => Value::Float32(text.parse().ok()?),
            Self::Float64 => Value::Float64(text.parse().ok()?),
            Self::Decimal { schema, scale } => modes.decimal.value(text, *scale, schema)?,
            Self::Money { stored_scale } => {
                // The text has the locale's format, so only its sign and its digits are read.
                let amount = Decimal::new(literals::money(text)?, *stored_scale).to_plain_string();
                // The schema is a placeholder, since only a decimal without a fixed scale uses it.
                modes
                    .decimal
                    .value(&amount, Some(types.money_scale), &Schema::bytes())?
            }
            Self::Text(_) => text.into(),
            Self::Bytes => modes.binary(from_hex(text.strip_prefix("\\x")?)?),
            Self::Unknown => modes.binary(text.into()),
            Self::Bits(_) => literals::bits(text).into(),
            Self::Date | Self::Timestamp(_)
                if modes.time == TimeMode::Iso && text.ends_with("infinity") =>
            {
                text.into()
            }
            Self::Date => modes.time.date(match text {
                "infinity" => i32::MAX,
                "-infinity" => i32::MIN,
                _ => (parse_micros(text)? / DAY_US) as i32,
            }),
            Self::Time(precision) => modes.time.time(parse_time(text)?, *precision)?,
            // The time is converted to UTC. With 0 digits, its fraction gets only as many as it needs.
            Self::ZonedTime => (iso_clock(literals::zoned_time(text)?, 0) + "Z").into(),
            Self::Timestamp(precision) => modes.time.timestamp(parse_micros(text)?, *precision)?,
            Self::ZonedTimestamp(_) if text.ends_with("infinity") => text.into(),
            Self::ZonedTimestamp(precision) => {
                zoned_timestamp(parse_micros(text)?, *precision).into()
            }
            Self::Interval if types.has_text_intervals && text.ends_with("infinity") => text.into(),
            Self::Interval if types.has_text_intervals => Interval::parse(text)?.to_string().into(),
            Self::Interval => Interval::parse(text)?.micros()?.into(),
            Self::Hstore => hstore(literals::hstore(text)?, capture),
            Self::Shape(shape) => shape.parse(text)?,
            Self::Array { item, has_nulls } => {
                // Debezium drops unusual bounds, as in `[0:1]={5,6}`.
                let items =
                    literals::array(&text[text.find('{')?..], |text| item.parse(text, capture))?;
                Value::Array(
                    Some(items).filter(|items| *has_nulls || !items.iter().any(Value::is_null))?,
                )
            }
        })
    }

    /// Returns the setting that would carry a value which [`Self::parse`] refuses.
    pub(crate) fn remedy(&self) -> &'static str {
        match self {
            Self::Array { .. } => "array.handling.mode=string",
            Self::Decimal { .. } => "decimal.handling.mode=string",
            Self::Money { .. } => "money.fraction.digits",
            Self::Interval => "interval.handling.mode=string",
            Self::Time(_) | Self::Timestamp(_) => "time.precision.mode=microseconds",
            _ => "column.exclude.list",
        }
    }

    /// Returns the stand-in for a large value that is not in the log; null if the type has none.
    pub(crate) fn placeholder(&self, capture: &Capture) -> Value {
        let text = capture.common.placeholder.as_str();
        let numbers = |item: fn(u8) -> Value| Value::Array(text.bytes().map(item).collect());
        match self {
            Self::Text(_) => text.into(),
            Self::Bytes | Self::Unknown
                if capture.common.modes.binary_schema().kind() == Type::String =>
            {
                text.into()
            }
            Self::Bytes | Self::Unknown => text.as_bytes().into(),
            Self::Array { item, .. } => match &**item {
                Self::Int32 => numbers(|byte| Value::Int32(byte.into())),
                Self::Int64 => numbers(|byte| Value::Int64(byte.into())),
                Self::Text(schema) if schema.name() == Some("io.debezium.data.Uuid") => Value::Null,
                Self::Text(_) | Self::Bytes => Value::Array(vec![item.placeholder(capture)]),
                _ => Value::Null,
            },
            _ => Value::Null,
        }
    }
}

fn hstore(pairs: Map, capture: &Capture) -> Value {
    let map = Value::Map(pairs.in_java_order());
    if capture.types.has_hstore_maps {
        map
    } else {
        json::to_string(&map).into()
    }
}

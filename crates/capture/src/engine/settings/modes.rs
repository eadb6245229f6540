//! The forms of decimals, times and bytes, which the `*.mode` settings choose.

use std::fmt::Write;
use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE, Engine};
use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef};
use klamm_connect_api::data::{DAY_MS, Decimal, Schema, Struct, Type, Value, civil_from_ms};

use crate::engine::{choice, chosen};
use crate::types::to_hex;

const DAY_US: i64 = DAY_MS * 1000;

static VARIABLE_SCALE: LazyLock<Schema> = LazyLock::new(|| {
    logical(Type::Struct, "data.VariableScaleDecimal")
        .doc("Variable scaled decimal")
        .field("scale", Schema::int32())
        .field("value", Schema::bytes())
});

#[derive(Clone, Copy)]
pub(crate) struct Modes {
    pub(crate) decimal: DecimalMode,
    pub(crate) time: TimeMode,
    binary: BinaryMode,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum DecimalMode {
    Precise,
    String,
    Double,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum TimeMode {
    /// Milliseconds for a column with up to three digits after the second, and else microseconds.
    Adaptive,
    /// The same, but times of day are always in microseconds.
    AdaptiveTimeMicros,
    Connect,
    Iso,
    Micros,
    Nanos,
}

#[derive(Clone, Copy)]
enum BinaryMode {
    Bytes,
    Base64,
    Base64Url,
    Hex,
}

/// Returns the schema `io.debezium.NAME`.
pub(crate) fn logical(physical: Type, name: &str) -> Schema {
    Schema::new(physical)
        .named(format!("io.debezium.{name}"))
        .version(1)
}

impl Modes {
    pub(in crate::engine) fn config() -> ConfigDef {
        const TIMES: &[&str] = &[
            "adaptive",
            "adaptive_time_microseconds",
            "connect",
            "isostring",
            "microseconds",
            "nanoseconds",
        ];
        let decimals = choice("decimal.handling.mode", &["precise", "string", "double"]);
        let bytes = choice(
            "binary.handling.mode",
            &["bytes", "base64", "base64-url-safe", "hex"],
        );

        ConfigDef::new()
            .define(decimals.doc("How decimals are represented."))
            .define(
                choice("time.precision.mode", TIMES)
                    .doc("How dates and times without a time zone are represented."),
            )
            .define(bytes.doc("How binary columns are represented."))
    }

    pub(in crate::engine) fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            decimal: match chosen(config, "decimal.handling.mode")?.as_str() {
                "string" => DecimalMode::String,
                "double" => DecimalMode::Double,
                _ => DecimalMode::Precise,
            },
            time: match chosen(config, "time.precision.mode")?.as_str() {
                "adaptive_time_microseconds" => TimeMode::AdaptiveTimeMicros,
                "connect" => TimeMode::Connect,
                "isostring" => TimeMode::Iso,
                "microseconds" => TimeMode::Micros,
                "nanoseconds" => TimeMode::Nanos,
                _ => TimeMode::Adaptive,
            },
            binary: match chosen(config, "binary.handling.mode")?.as_str() {
                "base64" => BinaryMode::Base64,
                "base64-url-safe" => BinaryMode::Base64Url,
                "hex" => BinaryMode::Hex,
                _ => BinaryMode::Bytes,
            },
        })
    }

    pub(crate) fn binary_schema(self) -> Schema {
        if matches!(self.binary, BinaryMode::Bytes) {
            Schema::bytes()
        } else {
            Schema::string()
        }
    }

    pub(crate) fn binary(self, bytes: Vec<u8>) -> Value {
        match self.binary {
            BinaryMode::Bytes => bytes.into(),
            BinaryMode::Base64 => BASE64_STANDARD.encode(bytes).into(),
            BinaryMode::Base64Url => BASE64_URL_SAFE.encode(bytes).into(),
            BinaryMode::Hex => to_hex(&bytes).into(),
        }
    }
}

impl DecimalMode {
    /// `digits` are the column's precision and scale; `None` if each value has its own.
    pub(crate) fn schema(self, digits: Option<(i32, i32)>) -> Schema {
        match (self, digits) {
            (Self::String, _) => Schema::string(),
            (Self::Double, _) => Schema::float64(),
            (Self::Precise, None) => VARIABLE_SCALE.clone(),
            (Self::Precise, Some((precision, scale))) => {
                Schema::decimal(scale).parameter("connect.decimal.precision", precision.to_string())
            }
        }
    }

    /// Converts a decimal's text. `schema` is its field's. `None` if that cannot express it, such as `NaN`.
    pub(crate) fn value(self, text: &str, scale: Option<i32>, schema: &Schema) -> Option<Value> {
        Some(match (self, scale, text) {
            (Self::String, _, "NaN") => "NAN".into(),
            (Self::String, _, "Infinity") => "POSITIVE_INFINITY".into(),
            (Self::String, _, "-Infinity") => "NEGATIVE_INFINITY".into(),
            (Self::String, ..) => text.into(),
            (Self::Double, ..) => Value::Float64(text.parse().ok()?),
            (Self::Precise, Some(scale), _) => match text.parse::<Decimal>().ok()? {
                number if number.scale() == scale => number.into(),
                number => number.with_scale(scale)?.into(),
            },
            (Self::Precise, None, _) => {
                let short = if text.contains('.') {
                    text.trim_end_matches('0').trim_end_matches('.')
                } else {
                    text
                };
                let number: Decimal = short.parse().ok()?;
                Struct::from_values(
                    schema,
                    vec![number.scale().into(), number.to_bytes().into()],
                )
                .into()
            }
        })
    }
}

/// A `precision` is the column's number of digits after the second.
impl TimeMode {
    pub(crate) fn date_schema(self) -> Schema {
        match self {
            Self::Connect => Schema::date(),
            Self::Iso => logical(Type::String, "time.IsoDate"),
            _ => logical(Type::Int32, "time.Date"),
        }
    }

    /// Converts days since 1970.
    pub(crate) fn date(self, days: i32) -> Value {
        match self {
            Self::Connect => Value::Date(i64::from(days) * DAY_MS),
            Self::Iso => (iso_date(days.into()) + "Z").into(),
            _ => days.into(),
        }
    }

    pub(crate) fn time_schema(self, precision: u32) -> Schema {
        match self {
            Self::Adaptive if precision <= 3 => logical(Type::Int32, "time.Time"),
            Self::Connect => Schema::time(),
            Self::Iso => logical(Type::String, "time.IsoTime"),
            Self::Nanos => logical(Type::Int64, "time.NanoTime"),
            _ => logical(Type::Int64, "time.MicroTime"),
        }
    }

    /// Converts microseconds since midnight. `None` if the form cannot express a time outside of a day.
    pub(crate) fn time(self, us: i64, precision: u32) -> Option<Value> {
        let is_in_day = (0..=DAY_US).contains(&us);
        match self {
            Self::Adaptive if precision <= 3 => i32::try_from(us / 1000).ok().map(Value::from),
            Self::Connect => is_in_day.then_some(Value::Time(us / 1000)),
            Self::Iso => is_in_day.then(|| (iso_clock(us, 0) + "Z").into()),
            Self::Nanos => us.checked_mul(1000).map(Value::from),
            _ => Some(us.into()),
        }
    }

    pub(crate) fn timestamp_schema(self, precision: u32) -> Schema {
        match self {
            Self::Adaptive | Self::AdaptiveTimeMicros if precision <= 3 => {
                logical(Type::Int64, "time.Timestamp")
            }
            Self::Connect => Schema::timestamp(),
            Self::Iso => logical(Type::String, "time.IsoTimestamp"),
            Self::Nanos => logical(Type::Int64, "time.NanoTimestamp"),
            _ => logical(Type::Int64, "time.MicroTimestamp"),
        }
    }

    /// Converts microseconds since 1970. `None` if nanoseconds would overflow.
    pub(crate) fn timestamp(self, us: i64, precision: u32) -> Option<Value> {
        Some(match self {
            Self::Adaptive | Self::AdaptiveTimeMicros if precision <= 3 => {
                us.div_euclid(1000).into()
            }
            Self::Connect => Value::Timestamp(us.div_euclid(1000)),
            Self::Iso => zoned_timestamp(us, 0).into(),
            Self::Nanos => us.checked_mul(1000)?.into(),
            _ => us.into(),
        })
    }
}

/// Prints microseconds since 1970 as ISO 8601 in UTC. For `digits`, see [`iso_clock`].
pub(crate) fn zoned_timestamp(us: i64, digits: u32) -> String {
    let mut text = iso_date(us.div_euclid(DAY_US));
    text.extend(["T", &iso_clock(us.rem_euclid(DAY_US), digits), "Z"]);
    text
}

/// Prints a time of day with `digits` after the second, or with as many as it needs if that is 0.
pub(crate) fn iso_clock(us: i64, digits: u32) -> String {
    let seconds = us / 1_000_000;
    let mut text = String::with_capacity(16);
    let _ = write!(
        text,
        "{:02}:{:02}:{:02}.{:06}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60,
        us % 1_000_000
    );

    let needed = text.trim_end_matches('0').trim_end_matches('.').len();
    text.truncate(if digits == 0 {
        needed
    } else {
        "00:00:00.".len() + digits as usize
    });
    text
}

fn iso_date(days: i64) -> String {
    let at = civil_from_ms(days * DAY_MS);
    let mut text = String::with_capacity(32);
    let sign = match at.year {
        ..0 => "-",
        0..10_000 => "",
        _ => "+",
    };
    let _ = write!(
        text,
        "{sign}{:04}-{:02}-{:02}",
        at.year.abs(),
        at.month,
        at.day
    );
    text
}

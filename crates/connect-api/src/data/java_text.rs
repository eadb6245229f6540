//! How Java names and prints values: errors, status texts and the file sink show them so.

use std::fmt;

use super::{Schema, Value, civil_from_ms};
use crate::Error;

/// The Java class of a value, as errors name it.
pub(crate) fn class_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Boolean(_) => "java.lang.Boolean",
        Value::Int8(_) => "java.lang.Byte",
        Value::Int16(_) => "java.lang.Short",
        Value::Int32(_) => "java.lang.Integer",
        Value::Int64(_) => "java.lang.Long",
        Value::Float32(_) => "java.lang.Float",
        Value::Float64(_) => "java.lang.Double",
        Value::String(_) => "java.lang.String",
        Value::Bytes(_) => "[B",
        Value::Array(_) => "java.util.ArrayList",
        Value::Map(_) => "java.util.HashMap",
        Value::Struct(_) => "org.apache.kafka.connect.data.Struct",
        Value::Decimal(_) => "java.math.BigDecimal",
        Value::Date(_) | Value::Time(_) | Value::Timestamp(_) => "java.util.Date",
    }
}

/// The error for a value that is used as one of another class.
pub(crate) fn class_cast(value: &Value, wanted: &str) -> Error {
    let found = class_name(value);
    let message = format!(
        "class {found} cannot be cast to class {wanted} ({found} and {wanted} are in module java.base of loader 'bootstrap')"
    );
    Error::of_class("java.lang.ClassCastException", message)
}

pub(crate) fn illegal_argument(message: impl Into<String>) -> Error {
    Error::of_class("java.lang.IllegalArgumentException", message)
}

pub(crate) fn serialization(message: impl Into<String>) -> Error {
    Error::of_class(
        "org.apache.kafka.common.errors.SerializationException",
        message,
    )
}

pub(crate) fn number_format(text: &str) -> Error {
    Error::of_class(
        "java.lang.NumberFormatException",
        format!("For input string: \"{text}\""),
    )
}

/// A schema as errors name it, such as `Schema{STRING}`.
pub(crate) fn schema_text(schema: Option<&Schema>) -> String {
    match schema {
        None => "null".to_owned(),
        Some(schema) => match schema.name() {
            Some(name) => format!("Schema{{{name}:{}}}", schema.kind()),
            None => format!("Schema{{{}}}", schema.kind()),
        },
    }
}

/// The text that Java's `toString` gives.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Boolean(value) => write!(f, "{value}"),
            Self::Int8(value) => write!(f, "{value}"),
            Self::Int16(value) => write!(f, "{value}"),
            Self::Int32(value) => write!(f, "{value}"),
            Self::Int64(value) => write!(f, "{value}"),
            Self::Float32(value) => f.write_str(&float_text(*value)),
            Self::Float64(value) => f.write_str(&double_text(*value)),
            Self::String(value) => f.write_str(value),
            Self::Bytes(bytes) => write!(f, "[B@{:x}", identity(bytes)),
            Self::Array(items) => {
                f.write_str("[")?;
                separated(f, ", ", items.iter(), |f, item| write!(f, "{item}"))?;
                f.write_str("]")
            }
            Self::Map(map) => {
                f.write_str("{")?;
                separated(f, ", ", map.iter(), |f, (key, value)| {
                    write!(f, "{key}={value}")
                })?;
                f.write_str("}")
            }
            Self::Struct(value) => {
                let fields = value.schema().fields().iter().zip(value.values());
                // Kafka's `Struct.toString` leaves null fields out.
                let set = fields.filter(|(_, value)| !value.is_null());
                f.write_str("Struct{")?;
                separated(f, ",", set, |f, (field, value)| {
                    write!(f, "{}={value}", field.name)
                })?;
                f.write_str("}")
            }
            Self::Decimal(value) => write!(f, "{value}"),
            Self::Date(ms) | Self::Time(ms) | Self::Timestamp(ms) => f.write_str(&date_text(*ms)),
        }
    }
}

fn separated<T>(
    f: &mut fmt::Formatter<'_>,
    separator: &str,
    items: impl Iterator<Item = T>,
    write: impl Fn(&mut fmt::Formatter<'_>, T) -> fmt::Result,
) -> fmt::Result {
    for (index, item) in items.enumerate() {
        f.write_str(if index == 0 { "" } else { separator })?;
        write(f, item)?;
    }
    Ok(())
}

/// Java prints an array's identity hash. A hash of the content replaces it here, which at least
/// tells two arrays apart.
fn identity(bytes: &[u8]) -> u32 {
    bytes.iter().fold(1, |hash: u32, byte| {
        hash.wrapping_mul(31).wrapping_add(u32::from(*byte))
    })
}

/// A float as Java prints it, such as `1.0E10`.
pub(crate) fn float_text(value: f32) -> String {
    if value.is_finite() {
        number_text(&format!("{value:e}"))
    } else {
        special_text(value.into())
    }
}

/// A double as Java prints it.
pub(crate) fn double_text(value: f64) -> String {
    if value.is_finite() {
        number_text(&format!("{value:e}"))
    } else {
        special_text(value)
    }
}

fn special_text(value: f64) -> String {
    if value.is_nan() {
        "NaN"
    } else if value > 0.0 {
        "Infinity"
    } else {
        "-Infinity"
    }
    .to_owned()
}

/// Converts the shortest digits, as in `-1.25e-7`, to Java's form. Java writes numbers from a
/// thousandth to ten million without an exponent.
fn number_text(scientific: &str) -> String {
    let (sign, scientific) = scientific
        .strip_prefix('-')
        .map_or(("", scientific), |rest| ("-", rest));
    // Rust's `{:e}` always writes an exponent, so the two fallbacks are never used.
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let digits = mantissa.replace('.', "");
    if digits == "0" {
        return format!("{sign}0.0");
    }

    // Java writes at least one digit after the point.
    let or_zero = |text: &str| {
        if text.is_empty() {
            "0".to_owned()
        } else {
            text.to_owned()
        }
    };
    match exponent {
        -3..=-1 => format!("{sign}0.{}{digits}", "0".repeat((-exponent - 1) as usize)),
        0..=6 => {
            let whole = exponent as usize + 1;
            let padded = format!("{digits:0<whole$}");
            format!("{sign}{}.{}", &padded[..whole], or_zero(&padded[whole..]))
        }
        _ => format!(
            "{sign}{}.{}E{exponent}",
            &digits[..1],
            or_zero(&digits[1..])
        ),
    }
}

/// A `java.util.Date` as Java prints it, such as `Thu Jan 01 00:00:00 UTC 1970`.
fn date_text(ms: i64) -> String {
    let at = civil_from_ms(ms);
    let weekday = at.weekday_name();
    let month = at.month_name();
    format!(
        "{} {} {:02} {:02}:{:02}:{:02} UTC {}",
        &weekday[..3],
        &month[..3],
        at.day,
        at.hour,
        at.minute,
        at.second,
        at.year
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_look_as_in_java() {
        let cases = [
            (0.0, "0.0"),
            (-0.0, "-0.0"),
            (100.0, "100.0"),
            (1e7, "1.0E7"),
            (9999999.5, "9999999.5"),
            (0.001, "0.001"),
            (0.00012, "1.2E-4"),
            (-1234.5, "-1234.5"),
            (f64::NAN, "NaN"),
            (f64::NEG_INFINITY, "-Infinity"),
        ];
        for (number, text) in cases {
            assert_eq!(double_text(number), text);
        }
        assert_eq!(float_text(0.1), "0.1");
    }

    #[test]
    fn dates_look_as_in_java() {
        assert_eq!(
            Value::Timestamp(0).to_string(),
            "Thu Jan 01 00:00:00 UTC 1970"
        );
    }
}

//! The values that a column can hold. Databases round digits and cut times without an error, so the
//! sink checks first.

use klamm_connect_api::data::Digits;

use super::dialect::Dialect;
use crate::types::from_hex;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Capacity {
    /// The database stores a value exactly, or refuses it.
    Any,
    Integer,
    /// Digits after the point.
    Scale(i64),
    /// MySQL's `FLOAT(7,4)`, which stores the float that is nearest to a number with these digits after the point.
    ScaledFloat32(i64),
    Float32,
    Float64,
    /// SQLite makes a double of a number that is no integer of 64 bits.
    IntegerOrFloat64,
    /// SQLite prints a number with too few digits.
    Text,
    Date,
    /// Digits of a second.
    Time(usize),
    Timestamp {
        digits: usize,
        drops_zone: bool,
    },
}

impl Capacity {
    /// Reads a type as the database prints it, such as `timestamp(3) with time zone`.
    pub(super) fn new(dialect: Dialect, column_type: &str) -> Self {
        let name = column_type.to_ascii_lowercase();
        if dialect == Dialect::Sqlite {
            return Self::of_affinity(&name);
        }

        let arguments = name.split(['(', ')']).nth(1).unwrap_or_default();
        let numbers: Vec<i64> = arguments
            .split(',')
            .filter_map(|number| number.parse().ok())
            .collect();
        let is_postgres = dialect == Dialect::Postgres;
        // Unless a type of time says otherwise, it has six digits of a second in PostgreSQL, and none in MySQL.
        let digits = numbers
            .first()
            .map_or(if is_postgres { 6 } else { 0 }, |digits| *digits as usize);

        match (
            name.split(['(', ' ', '[']).next().unwrap_or_default(),
            numbers.as_slice(),
        ) {
            ("tinyint" | "smallint" | "mediumint" | "int" | "integer" | "bigint" | "year", _) => {
                Self::Integer
            }
            ("float", [_, scale]) => Self::ScaledFloat32(*scale),
            ("numeric" | "decimal" | "double", [_, scale]) => Self::Scale(*scale),
            ("numeric" | "decimal", [_]) => Self::Scale(0),
            ("real" | "float", _) => Self::Float32,
            ("double", _) => Self::Float64,
            ("date", _) => Self::Date,
            ("time", _) => Self::Time(digits),
            ("timestamp" | "datetime", _) => Self::Timestamp {
                digits,
                // PostgreSQL's `timestamp without time zone` ignores the offset in a literal.
                drops_zone: is_postgres && name.contains("without"),
            },
            _ => Self::Any,
        }
    }

    /// Applies SQLite's rules for the affinity of a column, in their order.
    fn of_affinity(name: &str) -> Self {
        let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
        if has(&["int"]) {
            Self::IntegerOrFloat64
        } else if has(&["char", "clob", "text"]) {
            Self::Text
        } else if has(&["blob"]) || name.is_empty() {
            Self::Any
        } else if has(&["real", "floa", "doub"]) {
            Self::Float64
        } else {
            Self::IntegerOrFloat64
        }
    }

    pub(super) fn is_integer(self) -> bool {
        matches!(self, Self::Integer | Self::IntegerOrFloat64)
    }

    /// Whether the column would change a literal, or an item of a PostgreSQL array.
    pub(super) fn changes(self, literal: &str) -> bool {
        if matches!(self, Self::Any | Self::Text) {
            return false;
        }
        let text = literal.trim_start_matches('E').trim_matches('\'');
        match text.strip_prefix("{\"").or(text.strip_prefix("{NULL")) {
            Some(items) if literal.starts_with('E') => {
                items.split('"').any(|item| self.changes_text(item))
            }
            _ => self.changes_text(text.trim()),
        }
    }

    /// Whether the column would change this text. A text of another form passes, since the database
    /// refuses it.
    fn changes_text(self, text: &str) -> bool {
        let is_changed_unless = |fits: &dyn Fn(&Digits) -> bool| {
            Digits::parse(text).is_some_and(|digits| !fits(&digits))
        };
        let is_nonzero = |text: &str| text.contains(|c| matches!(c, '1'..='9'));
        match (self, Clock::find(text)) {
            (Self::Integer, _) => is_changed_unless(&|digits| digits.scale() <= 0),
            (Self::Scale(scale), _) => {
                // Zero fits even a column with a negative scale.
                is_changed_unless(&|digits| digits.scale() <= scale || !is_nonzero(text))
            }
            (Self::ScaledFloat32(scale), _) => {
                // Change capture sends the stored float with all its digits. Such a text exceeds the scale, but
                // passes if rounding it to the scale leads back to the same float.
                let stored = |number: f64| {
                    format!("{number:.*}", scale.max(0) as usize)
                        .parse::<f32>()
                        .map(f64::from)
                };
                Self::Scale(scale).changes_text(text)
                    && !text
                        .parse()
                        .is_ok_and(|number| stored(number) == Ok(number))
            }
            (Self::Float32, _) => is_changed_unless(&Digits::fits_f32),
            (Self::Float64, _) => is_changed_unless(&Digits::fits_f64),
            (Self::IntegerOrFloat64, _) => {
                text.parse::<i64>().is_err() && is_changed_unless(&Digits::fits_f64)
            }
            (Self::Date, Some(clock)) => is_nonzero(clock.whole) || is_nonzero(clock.fraction),
            (Self::Time(digits), Some(clock)) => {
                is_nonzero(clock.date) || clock.fraction.len() > digits
            }
            (Self::Timestamp { digits, drops_zone }, Some(clock)) => {
                clock.fraction.len() > digits || (drops_zone && is_nonzero(clock.zone))
            }
            _ => false,
        }
    }
}

/// Returns the first number of a JSON literal that MySQL would round. It keeps only 64-bit integers and doubles.
pub(super) fn rounded_in_json(literal: &str) -> Option<String> {
    let hex = literal.strip_prefix("_utf8mb4 X'");
    let decoded = hex.and_then(|hex| from_hex(hex.trim_end_matches('\'')));
    let json = decoded.as_deref().unwrap_or(literal.as_bytes());

    let mut is_in_string = false;
    let mut is_escaped = false;
    let mut words = json.split(|byte| {
        is_in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_in_string || !(byte.is_ascii_digit() || b"+-.eE".contains(byte))
    });
    words.find_map(|word| {
        let number = str::from_utf8(word).ok()?;
        let is_exact = Digits::parse(number)?.fits_f64()
            || number.parse::<i64>().is_ok()
            || number.parse::<u64>().is_ok();
        (!is_exact).then(|| number.to_owned())
    })
}

/// A text cut around its time of day.
struct Clock<'t> {
    date: &'t str,
    whole: &'t str,
    /// Without zeros at its end.
    fraction: &'t str,
    zone: &'t str,
}

impl<'t> Clock<'t> {
    fn find(text: &'t str) -> Option<Self> {
        let date = text[..text.find(':')?].trim_end_matches(|c: char| c.is_ascii_digit());
        let rest = &text[date.len()..];
        let zone = rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == ':' || c == '.');
        let time = &rest[..rest.len() - zone.len()];
        let (whole, fraction) = time.split_once('.').unwrap_or((time, ""));
        Some(Self {
            date,
            whole,
            fraction: fraction.trim_end_matches('0'),
            zone,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Dialect::{MySql, Postgres, Sqlite};
    use super::*;

    #[test]
    fn only_a_number_outside_of_strings_is_rounded_in_json() {
        const LONG: &str = "12345678901234567890123";
        for (json, expected) in [
            (format!(r#"{{"a":true,"b":[1.5e3,{LONG}]}}"#), Some(LONG)),
            (format!(r#"["it's \\",{LONG}]"#), Some(LONG)),
            (format!(r#"["{LONG}","\"{LONG}"]"#), None),
            (
                "[18446744073709551615,-9223372036854775807,0.1,false]".to_owned(),
                None,
            ),
        ] {
            assert_eq!(
                rounded_in_json(&MySql.string(&json)).as_deref(),
                expected,
                "{json}"
            );
        }
    }

    #[test]
    fn a_column_keeps_the_first_value_and_would_change_the_second() {
        for (dialect, column_type, kept, changed) in [
            (Postgres, "numeric(10,2)", "E'1.2500'", "E'0.0049'"),
            (Postgres, "numeric(10)", "E'0'", "E'1e-1'"),
            (
                Postgres,
                "numeric(10,2)[]",
                r#"E'{"1.25",NULL}'"#,
                r#"E'{NULL,"1.25","0.001"}'"#,
            ),
            (Postgres, "numeric(5,-2)", "E'0'", "E'1234'"),
            (Postgres, "real", "E'0.1'", "E'1234567.891'"),
            (
                Postgres,
                "double precision",
                "E'NaN'",
                "E'9007199254740993'",
            ),
            (
                Postgres,
                "date",
                "E'2024-01-01T00:00:00.000000'",
                "E'2024-01-01T17:30:00.000000'",
            ),
            (
                Postgres,
                "time(3) without time zone",
                "E'09:30:00.123000'",
                "E'09:30:00.123400'",
            ),
            (
                Postgres,
                "timestamp without time zone",
                "E'2024-01-01T17:30:00Z'",
                "E'2024-01-01T17:30:00+02:00'",
            ),
            (
                Postgres,
                "timestamp with time zone",
                "E'2024-01-01 17:30:00+02'",
                "E'2024-01-01 17:30:00.1234567'",
            ),
            (MySql, "float(7,4)", "1.100000023841858", "1.10002"),
            (MySql, "int(11) unsigned", "2.0", "1.5"),
            (
                MySql,
                "datetime",
                "'2024-01-01T17:30:00.000000'",
                "'2024-01-01T17:30:00.999000'",
            ),
            (MySql, "time(6)", "'-100:30:00'", "'2024-01-01T17:30:00'"),
            (
                Sqlite,
                "DECIMAL(30,2)",
                "9007199254740993",
                "'99999999999999.99'",
            ),
        ] {
            let capacity = Capacity::new(dialect, column_type);
            assert_eq!(
                [kept, changed, "NULL"].map(|it| capacity.changes(it)),
                [false, true, false],
                "{column_type}"
            );
        }
        assert_eq!(Capacity::new(Postgres, "numeric"), Capacity::Any);
    }
}

//! A column's schema in Debezium's events, and its values.
//!
//! The `length` of a column of times is its digits after the second.

use std::net::{Ipv4Addr, Ipv6Addr};

use klamm_connect_api::data::{DAY_MS, Decimal, Schema, Struct, Type, Value};

use super::cell::{Cell, CivilDateTime};
use super::charset::Charset;
use crate::engine::{DecimalMode, Modes, iso_clock, logical, zoned_timestamp};
use crate::mysql::binlog::{Uuid, json_text};
use crate::mysql::ddl::NOW;
use crate::mysql::schema::definition::{Column, Family};
use crate::mysql::wire::{Cursor, literal, text};
use crate::types::{from_hex, to_hex};

/// The settings that choose the forms of values.
#[derive(Clone, Copy)]
pub(crate) struct Forms {
    pub(crate) modes: Modes,
    pub(crate) has_exact_bigints: bool,
    /// The years 0 to 99 become 1970 to 2069.
    pub(crate) adjusts_years: bool,
    /// A column that may be NULL has no default in its schema.
    pub(crate) keeps_nulls: bool,
}

/// The reason why a value is not in an event as it is in the table.
pub(crate) enum ConversionError {
    /// Debezium writes this other value.
    Changed(Value, &'static str),
    Inexpressible(&'static str),
}

const UNFIT: ConversionError = ConversionError::Inexpressible("does not fit the column's type");
const OUT_OF_RANGE: ConversionError = ConversionError::Inexpressible(
    "is outside the range that the configured time.precision.mode can represent",
);

pub(crate) struct Converter {
    pub(crate) column: Column,
    pub(crate) family: Family,
    pub(crate) schema: Schema,
    /// A TIMESTAMP of a snapshot has no zeros at its end, as in Debezium. A key must be the same as in the stream.
    pub(crate) trims_fractions: bool,
    charset: Charset,
    forms: Forms,
}

impl Converter {
    pub(crate) fn new(column: Column, family: Family, charset: Charset, forms: Forms) -> Self {
        let schema = schema(&column, family, forms);
        let schema = if column.is_optional() {
            schema.optional()
        } else {
            schema
        };

        let mut converter = Self {
            column,
            family,
            schema,
            trims_fractions: false,
            charset,
            forms,
        };

        if let Some(Ok(default) | Err(ConversionError::Changed(default, _))) = converter.default()
            && !default.is_null()
            && !(forms.keeps_nulls && converter.column.is_optional())
        {
            converter.schema = converter.schema.with_default(default);
        }
        converter
    }

    /// Converts a cell into a value of the column's schema.
    pub(crate) fn value(&self, cell: Cell<'_>) -> Result<Value, ConversionError> {
        let modes = self.forms.modes;
        let digits = self.column.length.unwrap_or(0);
        Ok(match (self.family, cell) {
            (_, Cell::Null) => Value::Null,
            (Family::Integer { width }, Cell::Signed(number)) => self.integer(width, number)?,
            (Family::Integer { width }, Cell::Unsigned(number)) => {
                // The cast may wrap around, which `integer` undoes or reports.
                self.integer(width, number as i64)?
            }
            (Family::Char | Family::VarChar | Family::Text, Cell::Stored(bytes)) => self
                .charset
                .decode(bytes)
                .ok_or(ConversionError::Inexpressible(
                    "is not valid text in its character set",
                ))?
                .into(),
            // `FLOAT(M,D)` has a 64-bit schema, and a plain FLOAT a 32-bit one.
            (Family::Float, Cell::Float(number)) if self.column.scale.is_none() => {
                (number as f32).into()
            }
            (Family::Float, Cell::Float(number)) => f64::from(number as f32).into(),
            (Family::Double, Cell::Float(number)) => number.into(),
            (Family::Decimal, Cell::Decimal(number)) => match modes.decimal {
                DecimalMode::Precise => number.into(),
                DecimalMode::String => number.to_plain_string().into(),
                DecimalMode::Double => number.to_f64().into(),
            },
            (Family::Decimal, Cell::Sent(digits)) => {
                let number = std::str::from_utf8(digits)
                    .ok()
                    .and_then(|digits| digits.parse::<Decimal>().ok());
                let scale = self.column.scale.unwrap_or(0) as i32;
                self.value(Cell::Decimal(
                    number
                        .and_then(|number| number.with_scale(scale))
                        .ok_or(UNFIT)?,
                ))?
            }
            (Family::Boolean, Cell::Unsigned(number)) => self.value(Cell::Signed(number as i64))?,
            (Family::Boolean, Cell::Signed(number @ (0 | 1))) => (number == 1).into(),
            (Family::Boolean, Cell::Signed(_)) => {
                return Err(ConversionError::Changed(
                    true.into(),
                    "is neither 0 nor 1, and became true",
                ));
            }
            (Family::Year, Cell::Signed(year)) => (year as i32).into(),
            (Family::Year, Cell::Unsigned(year)) => (year as i32).into(),
            (Family::Time, Cell::Time(us)) => modes.time.time(us, digits).ok_or(OUT_OF_RANGE)?,
            (Family::Timestamp, Cell::Civil(civil)) if self.trims_fractions && !civil.is_zero() => {
                // With 0 digits, the fraction gets only as many as it needs.
                zoned_timestamp(civil.epoch_us().ok_or(UNFIT)?, 0).into()
            }
            (Family::Date | Family::DateTime | Family::Timestamp, Cell::Civil(civil)) => {
                self.civil(civil)?
            }
            // The binlog has the instant 0 for the zero date, `0000-00-00`.
            (Family::Timestamp, Cell::Instant(0)) => self.civil(CivilDateTime::new([0; 6], 0))?,
            (Family::Timestamp, Cell::Instant(us)) => self.moment(us)?,
            // Options count from 1. The server stores 0 for an invalid value, and shows it as empty.
            (Family::Enum, Cell::Unsigned(0)) => "".into(),
            (Family::Enum, Cell::Unsigned(number)) => {
                self.options(std::iter::once(number as usize - 1))?
            }
            (Family::Set, Cell::Unsigned(bits)) => {
                self.options((0..64).filter(|bit| bits >> bit & 1 == 1))?
            }
            (Family::Json, Cell::Stored(bytes)) => json_text(bytes).map_err(|_| UNFIT)?.into(),
            (Family::Uuid, Cell::Stored(bytes)) => Uuid(&padded(bytes)?).to_string().into(),
            (Family::Address { width: 4 }, Cell::Stored(bytes)) => {
                Ipv4Addr::from(padded::<4>(bytes)?).to_string().into()
            }
            (Family::Address { .. }, Cell::Stored(bytes)) => {
                Ipv6Addr::from(padded::<16>(bytes)?).to_string().into()
            }
            (_, Cell::Sent(bytes)) if self.is_sent_as_text() => {
                Charset::Utf8.decode(bytes).ok_or(UNFIT)?.into()
            }
            (_, Cell::Stored(bytes) | Cell::Sent(bytes)) => self.binary(bytes).ok_or(UNFIT)?,
            _ => return Err(UNFIT),
        })
    }

    fn is_sent_as_text(&self) -> bool {
        use Family::{Address, Char, Enum, Json, Set, Text, Uuid, VarChar};
        matches!(
            self.family,
            Char | VarChar | Text | Enum | Set | Json | Uuid | Address { .. }
        )
    }

    fn integer(&self, width: u8, number: i64) -> Result<Value, ConversionError> {
        Ok(match (width, self.column.is_unsigned) {
            (1, false) => (number as i8).into(),
            (1, true) | (2, false) => (number as i16).into(),
            (2 | 3, _) | (4, false) => (number as i32).into(),
            (8, true) if self.forms.has_exact_bigints => Decimal::new(number as u64, 0).into(),
            (8, true) if number < 0 => {
                let reason =
                    "is above 2^63, and became negative; set bigint.unsigned.handling.mode=precise";
                return Err(ConversionError::Changed(number.into(), reason));
            }
            _ => number.into(),
        })
    }

    fn options(&self, indexes: impl Iterator<Item = usize>) -> Result<Value, ConversionError> {
        let mut text = String::new();
        for (place, index) in indexes.enumerate() {
            text.extend([
                if place > 0 { "," } else { "" },
                self.column.options.get(index).ok_or(UNFIT)?,
            ]);
        }

        if text.contains('?') && self.column.may_have_lost_options {
            let reason = "has a question mark, which the server also shows for an emoji; set binlog_row_metadata=FULL";
            return Err(ConversionError::Changed(text.into(), reason));
        }
        Ok(text.into())
    }

    /// Converts a date. One whose month or day is zero gets the stand-in that Debezium writes.
    fn civil(&self, mut civil: CivilDateTime) -> Result<Value, ConversionError> {
        if civil.is_zero() {
            let stand_in = match self.schema.default_value() {
                _ if self.column.is_nullable => Value::Null,
                Some(default) => default.clone(),
                None => self.moment(0)?,
            };
            return Err(ConversionError::Changed(
                stand_in,
                "is a zero date, and was replaced with null, the column's default or 1970-01-01",
            ));
        }

        let is_adjusted = self.forms.adjusts_years && civil.parts[0] < 100;
        if is_adjusted {
            civil.parts[0] += if civil.parts[0] < 70 { 2000 } else { 1900 };
        }
        let value = self.moment(civil.epoch_us().ok_or(ConversionError::Inexpressible(
            "is not a valid calendar date",
        ))?)?;

        if is_adjusted {
            return Err(ConversionError::Changed(
                value,
                "has a year below 100, which was converted to a four-digit year; set enable.time.adjuster=false",
            ));
        }
        Ok(value)
    }

    fn moment(&self, us: i64) -> Result<Value, ConversionError> {
        let mode = self.forms.modes.time;
        let digits = self.column.length.unwrap_or(0);
        match self.family {
            Family::Date => Ok(mode.date(us.div_euclid(DAY_MS * 1000) as i32)),
            Family::DateTime => mode.timestamp(us, digits).ok_or(OUT_OF_RANGE),
            _ => Ok(zoned_timestamp(us, digits).into()),
        }
    }

    /// Converts the bytes of a type that is no text. `None` if they do not fit the type.
    fn binary(&self, bytes: &[u8]) -> Option<Value> {
        let length = self.column.length.unwrap_or(1) as usize;
        Some(match self.family {
            Family::VarBinary | Family::Blob => self.forms.modes.binary(bytes.to_vec()),
            // The binlog leaves out the zeros at the end. BINARY has at most 255 bytes.
            Family::Binary => self
                .forms
                .modes
                .binary([bytes, &vec![0; length.min(255).saturating_sub(bytes.len())]].concat()),
            Family::Bits if length == 1 => bytes.iter().any(|byte| *byte != 0).into(),
            // The server has the highest byte first, and Debezium the lowest.
            Family::Bits => Vec::from_iter(bytes.iter().rev().copied()).into(),
            Family::Vector => Value::Array(
                bytes
                    .as_chunks()
                    .0
                    .iter()
                    .map(|float| f32::from_le_bytes(*float).into())
                    .collect(),
            ),
            Family::Point | Family::Geometry => {
                // The server stores the id of the reference system, or 0 for none, and then well-known binary.
                let (srid, shape) = bytes.split_first_chunk()?;
                let srid = Some(i32::from_le_bytes(*srid))
                    .filter(|srid| *srid != 0)
                    .into();
                let wkb = shape.into();
                // The byte order and the type of the shape precede its coordinates.
                let mut coordinates = Cursor(shape.get(5..)?);
                let mut coordinate = || {
                    coordinates
                        .array()
                        .ok()
                        .map(|number| f64::from_le_bytes(number).into())
                };
                // The values are in the order of the fields in `schema`.
                let values = match self.family {
                    Family::Point => vec![coordinate()?, coordinate()?, wkb, srid],
                    _ => vec![wkb, srid, Value::Null],
                };
                Struct::from_values(&self.schema, values).into()
            }
            _ => return None,
        })
    }

    /// Returns a value of a query as SQL that compares as the column is ordered.
    pub(crate) fn literal(&self, cell: &Cell<'_>) -> Option<String> {
        let option = |name: &[u8]| {
            self.column
                .options
                .iter()
                .position(|option| option.as_bytes() == name)
        };

        let fraction_digits = 6;
        Some(match (self.family, cell) {
            (_, Cell::Signed(number)) => number.to_string(),
            (_, Cell::Unsigned(number)) => number.to_string(),
            (_, Cell::Float(number)) => format!("{number:e}"),
            (_, Cell::Civil(civil)) => format!("'{civil}'"),
            (_, Cell::Time(us)) => format!(
                "'{}{}'",
                if *us < 0 { "-" } else { "" },
                iso_clock(us.abs(), fraction_digits)
            ),
            (Family::Decimal, Cell::Sent(digits)) => text(digits),
            (Family::Uuid | Family::Address { .. }, Cell::Sent(bytes)) => literal(&text(bytes)),
            (Family::Bits, Cell::Sent(bytes)) => Cursor(bytes).big(bytes.len()).ok()?.to_string(),
            // An ENUM is ordered by its option's number, where the empty value is 0, and a SET by its bits.
            (Family::Enum, Cell::Sent(name)) => option(name)
                .map(|index| index + 1)
                .or(name.is_empty().then_some(0))?
                .to_string(),
            (Family::Set, Cell::Sent(names)) => {
                let names = names
                    .split(|byte| *byte == b',')
                    .filter(|name| !name.is_empty());
                names
                    .map(|name| 1u64.checked_shl(option(name)? as u32))
                    .sum::<Option<u64>>()?
                    .to_string()
            }
            (_, Cell::Sent(bytes)) if self.is_sent_as_text() => {
                format!("_utf8mb4 x'{}'", to_hex(bytes))
            }
            (_, Cell::Sent(bytes)) => format!("x'{}'", to_hex(bytes)),
            _ => return None,
        })
    }

    /// `None` if the column has no default, or one in a form that is not read here.
    fn default(&self) -> Option<Result<Value, ConversionError>> {
        let text = self.column.default.as_deref()?;
        let constant = |mark| text.strip_prefix(mark)?.strip_suffix('\'');
        let bytes = match (constant("x'"), constant("b'")) {
            (Some(digits), _) => from_hex(digits)?,
            (_, Some(bits)) => u64::from_str_radix(bits, 2).ok()?.to_be_bytes().into(),
            _ if self.family == Family::Bits => text.parse::<u64>().ok()?.to_be_bytes().into(),
            _ => text.into(),
        };

        // For dates and times, `parts` are the numbers before the point, and `us` pads or cuts the fraction to six
        // digits.
        let (whole, fraction) = text.trim().split_once('.').unwrap_or((text.trim(), ""));
        let us = || format!("{fraction:0<6.6}").parse().ok();
        let mut numbers = whole
            .split(|c: char| !c.is_ascii_digit())
            .filter_map(|part| part.parse::<u16>().ok());
        let parts: [i64; 6] = std::array::from_fn(|_| numbers.next().unwrap_or(0).into());

        let cell = match self.family {
            Family::Integer { .. } | Family::Boolean | Family::Year => {
                // An `i128` holds an unsigned BIGINT too.
                Cell::Signed(whole.parse::<i128>().ok()? as i64)
            }
            Family::Float | Family::Double => Cell::Float(text.trim().parse().ok()?),
            Family::Bits => {
                let width = self.column.length.unwrap_or(1).div_ceil(8) as usize;
                Cell::Sent(&bytes[bytes.len().saturating_sub(width)..])
            }
            // `NOW` stands for `CURRENT_TIMESTAMP`. Its text is the start of 1970, which the dates read as it is.
            Family::Time if text == NOW => Cell::Time(0),
            Family::Time => Cell::time(
                whole.starts_with('-'),
                [parts[0], parts[1], parts[2]],
                us()?,
            ),
            Family::Date | Family::DateTime | Family::Timestamp => {
                Cell::Civil(CivilDateTime::new(parts, us()?))
            }
            Family::Point | Family::Geometry | Family::Vector => return None,
            _ => Cell::Sent(&bytes),
        };
        Some(self.value(cell))
    }
}

/// Restores the zeros that the binlog leaves out at the end.
fn padded<const N: usize>(bytes: &[u8]) -> Result<[u8; N], ConversionError> {
    let mut whole = [0; N];
    whole
        .get_mut(..bytes.len())
        .ok_or(UNFIT)?
        .copy_from_slice(bytes);
    Ok(whole)
}

fn schema(column: &Column, family: Family, forms: Forms) -> Schema {
    let modes = forms.modes;
    let length = column.length.unwrap_or(0);
    let with_options = |name| {
        let options = column
            .options
            .iter()
            .map(|option| option.replace('\\', "\\\\").replace(',', "\\,"));
        logical(Type::String, name).parameter("allowed", Vec::from_iter(options).join(","))
    };
    match family {
        // Connect has only signed integers, so an unsigned one may need the next wider type.
        Family::Integer { width } => match (width, column.is_unsigned) {
            (1, false) => Schema::int8(),
            (1, true) | (2, false) => Schema::int16(),
            (2 | 3, _) | (4, false) => Schema::int32(),
            // The largest value has 20 digits, and the scale is 0.
            (8, true) if forms.has_exact_bigints => DecimalMode::Precise.schema(Some((20, 0))),
            _ => Schema::int64(),
        },
        Family::Boolean => Schema::boolean(),
        Family::Float if column.scale.is_none() => Schema::float32(),
        Family::Float | Family::Double => Schema::float64(),
        Family::Decimal => modes
            .decimal
            .schema(Some((length as i32, column.scale.unwrap_or(0) as i32))),
        Family::Bits if length == 1 => Schema::boolean(),
        Family::Bits => logical(Type::Bytes, "data.Bits").parameter("length", length.to_string()),
        Family::Year => logical(Type::Int32, "time.Year"),
        Family::Date => modes.time.date_schema(),
        Family::Time => modes.time.time_schema(length),
        Family::DateTime => modes.time.timestamp_schema(length),
        Family::Timestamp => logical(Type::String, "time.ZonedTimestamp"),
        Family::Char | Family::VarChar | Family::Text | Family::Address { .. } => Schema::string(),
        Family::Binary | Family::VarBinary | Family::Blob => modes.binary_schema(),
        Family::Enum => with_options("data.Enum"),
        Family::Set => with_options("data.EnumSet"),
        Family::Json => logical(Type::String, "data.Json"),
        Family::Uuid => logical(Type::String, "data.Uuid"),
        Family::Vector => Schema::array(Schema::float32())
            .named("io.debezium.data.FloatVector")
            .version(1),
        Family::Point => (logical(Type::Struct, "data.geometry.Point").doc("Geometry (POINT)"))
            .field("x", Schema::float64())
            .field("y", Schema::float64())
            .field("wkb", Schema::bytes().optional())
            .field("srid", Schema::int32().optional()),
        Family::Geometry => (logical(Type::Struct, "data.geometry.Geometry")
            .version(2)
            .doc("Geometry")
            .optional())
        .field("wkb", Schema::bytes())
        .field("srid", Schema::int32().optional())
        .field(
            "extensions",
            Schema::map(Schema::string(), Schema::string()).optional(),
        ),
    }
}

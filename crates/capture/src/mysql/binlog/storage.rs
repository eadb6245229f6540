//! The forms in which rows of the binlog hold their values.

use klamm_connect_api::data::Decimal;

use crate::mysql::types::cell::{Cell, CivilDateTime, code};
use crate::mysql::wire::{Cursor, DecodeError};

/// Widths are in bytes, and a number with a time is the digits of its fraction.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Storage {
    Integer {
        width: u8,
    },
    Float,
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Bits {
        count: u16,
    },
    Year,
    Date,
    Time(u8),
    DateTime(u8),
    Timestamp(u8),
    /// The forms before MySQL 5.6.4.
    OldTime,
    OldDateTime,
    OldTimestamp,
    Char {
        bytes_max: u16,
    },
    VarChar {
        bytes_max: u16,
    },
    Enum {
        width: u8,
    },
    Set {
        width: u8,
    },
    /// BLOB, TEXT, JSON, GEOMETRY or VECTOR, with the width of its length.
    Large {
        code: u8,
        width: u8,
    },
}

impl Storage {
    /// Reads a column's part of a table map's metadata. `None` for a type that is not known here.
    pub(crate) fn parse(kind: u8, metadata: &mut Cursor<'_>) -> Result<Option<Self>, DecodeError> {
        // Reads one byte, which must not exceed the servers' limit for that size or number of digits.
        let mut up_to = |max: u8| {
            metadata.byte().and_then(|byte| {
                if byte <= max {
                    Ok(byte)
                } else {
                    Err(DecodeError)
                }
            })
        };

        Ok(Some(match kind {
            code::TINY => Self::Integer { width: 1 },
            code::SHORT => Self::Integer { width: 2 },
            code::INT24 => Self::Integer { width: 3 },
            code::LONG => Self::Integer { width: 4 },
            code::LONGLONG => Self::Integer { width: 8 },
            // The metadata of FLOAT and DOUBLE is their size, which is skipped.
            code::FLOAT => up_to(8).map(|_| Self::Float)?,
            code::DOUBLE => up_to(8).map(|_| Self::Double)?,
            code::DECIMAL => Self::Decimal {
                precision: up_to(65)?,
                scale: up_to(38)?,
            },
            // The leftover bits come first, and then the number of whole bytes.
            code::BIT => Self::Bits {
                count: u16::from(up_to(7)?) + 8 * u16::from(up_to(8)?),
            },
            code::YEAR => Self::Year,
            code::DATE => Self::Date,
            code::TIME2 => Self::Time(up_to(6)?),
            code::DATETIME2 => Self::DateTime(up_to(6)?),
            code::TIMESTAMP2 => Self::Timestamp(up_to(6)?),
            code::TIME => Self::OldTime,
            code::DATETIME => Self::OldDateTime,
            code::TIMESTAMP => Self::OldTimestamp,
            code::VARCHAR => Self::VarChar {
                bytes_max: metadata.little(2)? as u16,
            },
            code::BLOB | code::JSON | code::GEOMETRY | code::VECTOR => Self::Large {
                code: kind,
                width: up_to(4)?,
            },
            // CHAR, ENUM and SET share this code, and the first byte has the real type.
            code::STRING => match metadata.array()? {
                [code::ENUM, width @ ..=2] => Self::Enum { width },
                [code::SET, width @ ..=8] => Self::Set { width },
                // Two bits of the type's byte hold the top of the length, inverted.
                [kind, low] => Self::Char {
                    bytes_max: u16::from(!kind & 0x30) << 4 | u16::from(low),
                },
            },
            _ => return Ok(None),
        }))
    }

    /// Reads one value that is not NULL. A `CivilDateTime` is built from year, month, day, hour, minute and second, and a
    /// `Cell::time` from a sign, hours, minutes and seconds. The last argument of both is the microseconds.
    pub(crate) fn read<'a>(
        self,
        row: &mut Cursor<'a>,
        is_unsigned: bool,
    ) -> Result<Cell<'a>, DecodeError> {
        Ok(match self {
            Self::Integer { width } => Cell::integer(row, width.into(), is_unsigned)?,
            Self::Char { bytes_max } | Self::VarChar { bytes_max } => {
                Cell::Stored(row.prefixed(if bytes_max < 256 { 1 } else { 2 })?)
            }
            Self::Large { width, .. } => Cell::Stored(row.prefixed(width.into())?),
            Self::Float => Cell::Float(f32::from_le_bytes(row.array()?).into()),
            Self::Double => Cell::Float(f64::from_le_bytes(row.array()?)),
            Self::Decimal { precision, scale } => Cell::Decimal(decimal(row, precision, scale)?),
            Self::Bits { count } => Cell::Stored(row.take(usize::from(count).div_ceil(8))?),
            Self::Enum { width } | Self::Set { width } => Cell::Unsigned(row.little(width.into())?),
            Self::Year => Cell::Signed(
                row.byte()
                    .map(|year| if year == 0 { 0 } else { 1900 + i64::from(year) })?,
            ),
            Self::Date => {
                // The day has the lowest five bits, the month the next four, and the year the rest.
                let bits = row.little(3)? as i64;
                Cell::Civil(CivilDateTime::new(
                    [bits >> 9, bits >> 5 & 15, bits & 31, 0, 0, 0],
                    0,
                ))
            }
            Self::DateTime(digits) => Cell::Civil(CivilDateTime::unpack(
                row.big(5)? as i64,
                fraction_us(row, digits)?,
            )),
            Self::Timestamp(digits) => {
                Cell::Instant(row.big(4)? as i64 * 1_000_000 + fraction_us(row, digits)?)
            }
            Self::Time(digits) => {
                // The seconds and their fraction are one number, so a negative fraction borrows from them. It is
                // stored with half its range added. Above the fraction are 10 bits of hours, 6 of minutes and 6 of
                // seconds.
                let width = usize::from(digits).div_ceil(2);
                let number = row.big(3 + width)? as i64 - (0x80_0000 << (8 * width));
                let bits = number.abs() >> (8 * width);
                let fraction = number.abs() & ((1 << (8 * width)) - 1);
                Cell::time(
                    number < 0,
                    [bits >> 12 & 0x3ff, bits >> 6 & 63, bits & 63],
                    fraction * US_PER_UNIT[width],
                )
            }
            Self::OldTimestamp => Cell::Instant(row.little(4)? as i64 * 1_000_000),
            Self::OldTime => {
                // The decimal digits are HHMMSS.
                let number = row.signed(3)?;
                Cell::time(
                    number < 0,
                    [
                        number.abs() / 10_000,
                        number.abs() / 100 % 100,
                        number.abs() % 100,
                    ],
                    0,
                )
            }
            Self::OldDateTime => {
                // The decimal digits are YYYYMMDDhhmmss.
                let number = (row.little(8)? % 10u64.pow(14)) as i64;
                let mut parts = [10, 8, 6, 4, 2, 0].map(|power| number / 10i64.pow(power));
                for part in &mut parts[1..] {
                    *part %= 100;
                }
                Cell::Civil(CivilDateTime::new(parts, 0))
            }
        })
    }
}

/// The microseconds in one unit of a fraction, by the fraction's width.
const US_PER_UNIT: [i64; 4] = [0, 10_000, 100, 1];

fn fraction_us(row: &mut Cursor<'_>, digits: u8) -> Result<i64, DecodeError> {
    let width = usize::from(digits).div_ceil(2);
    Ok(row.big(width)? as i64 * US_PER_UNIT[width])
}

/// Reads groups of nine digits, with a shorter one at each end. The first bit is the sign, and a negative number
/// has all bits inverted.
pub(super) fn decimal(
    row: &mut Cursor<'_>,
    precision: u8,
    scale: u8,
) -> Result<Decimal, DecodeError> {
    // The bytes of a group, by its number of digits.
    const WIDTHS: [usize; 10] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];
    let whole = usize::from(precision.checked_sub(scale).ok_or(DecodeError)?);
    let fraction = usize::from(scale);
    let is_negative = row.0.first().ok_or(DecodeError)? & 0x80 == 0;
    let groups = [whole % 9]
        .into_iter()
        .chain(std::iter::repeat_n(9, whole / 9 + fraction / 9))
        .chain([fraction % 9]);

    // Up to 38 digits fit into an `i128`. Longer numbers are collected as text.
    let mut small = 0i128;
    let mut large = String::new();
    // A positive number has this bit set. Only the first group has it, so `take` leaves 0 for the others.
    let mut sign_bit = 0x80;
    for digits in groups.filter(|digits| *digits > 0) {
        let bits = 8 * WIDTHS[digits];
        let inverted = if is_negative { (1 << bits) - 1 } else { 0 };
        let group =
            row.big(WIDTHS[digits])? ^ inverted ^ (std::mem::take(&mut sign_bit) << (bits - 8));
        let base = 10u64.pow(digits as u32);
        match precision {
            _ if group >= base => return Err(DecodeError),
            ..=38 => small = small * i128::from(base) + i128::from(group),
            _ => large += &format!("{group:0digits$}"),
        }
    }

    if large.is_empty() {
        return Ok(Decimal::new(
            if is_negative { -small } else { small },
            scale.into(),
        ));
    }
    format!("{}{large}E-{scale}", if is_negative { "-" } else { "" })
        .parse()
        .map_err(|_| DecodeError)
}

//! A value as the server gives it, in the binlog or in a query's row. `converter.rs` makes an event's value of it.

use klamm_connect_api::data::{Decimal, ms_from_civil};

use crate::mysql::wire::{Cursor, DecodeError};

/// The server's numbers for types.
pub(crate) mod code {
    pub(crate) const TINY: u8 = 1;
    pub(crate) const SHORT: u8 = 2;
    pub(crate) const LONG: u8 = 3;
    pub(crate) const FLOAT: u8 = 4;
    pub(crate) const DOUBLE: u8 = 5;
    pub(crate) const TIMESTAMP: u8 = 7;
    pub(crate) const LONGLONG: u8 = 8;
    pub(crate) const INT24: u8 = 9;
    pub(crate) const DATE: u8 = 10;
    pub(crate) const TIME: u8 = 11;
    pub(crate) const DATETIME: u8 = 12;
    pub(crate) const YEAR: u8 = 13;
    pub(crate) const VARCHAR: u8 = 15;
    pub(crate) const BIT: u8 = 16;
    pub(crate) const TIMESTAMP2: u8 = 17;
    pub(crate) const DATETIME2: u8 = 18;
    pub(crate) const TIME2: u8 = 19;
    pub(crate) const VECTOR: u8 = 242;
    pub(crate) const JSON: u8 = 245;
    pub(crate) const DECIMAL: u8 = 246;
    pub(crate) const ENUM: u8 = 247;
    pub(crate) const SET: u8 = 248;
    pub(crate) const BLOB: u8 = 252;
    pub(crate) const STRING: u8 = 254;
    pub(crate) const GEOMETRY: u8 = 255;
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Cell<'a> {
    Null,
    Signed(i64),
    /// Also the number of an ENUM's option, and the bits of a SET.
    Unsigned(u64),
    Float(f64),
    Decimal(Decimal),
    Civil(CivilDateTime),
    /// Microseconds, which may be negative or more than a day.
    Time(i64),
    /// A TIMESTAMP in microseconds since 1970; 0 is the zero date.
    Instant(i64),
    /// Bytes as the table stores them: text in the column's character set, JSON in binary form.
    Stored(&'a [u8]),
    /// Bytes as a query gives them: text is UTF-8.
    Sent(&'a [u8]),
}

impl Cell<'_> {
    pub(crate) fn integer(
        bytes: &mut Cursor<'_>,
        width: usize,
        is_unsigned: bool,
    ) -> Result<Self, DecodeError> {
        if is_unsigned {
            bytes.little(width).map(Self::Unsigned)
        } else {
            bytes.signed(width).map(Self::Signed)
        }
    }

    pub(crate) fn time(is_negative: bool, [hours, minutes, seconds]: [i64; 3], us: i64) -> Self {
        let us = ((hours * 60 + minutes) * 60 + seconds) * 1_000_000 + us;
        Self::Time(if is_negative { -us } else { us })
    }
}

/// A date and time without a zone. Any part may be zero.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct CivilDateTime {
    /// Year, month, day, hour, minute and second.
    pub(crate) parts: [i64; 6],
    pub(crate) us: i64,
}

impl CivilDateTime {
    pub(crate) fn new(parts: [i64; 6], us: i64) -> Self {
        Self { parts, us }
    }

    /// Reads the form in which DATETIME columns and JSON documents keep all but the microseconds.
    pub(crate) fn unpack(bits: i64, us: i64) -> Self {
        let months = bits >> 22 & 0x1_ffff;
        Self::new(
            [
                months / 13,
                months % 13,
                bits >> 17 & 31,
                bits >> 12 & 31,
                bits >> 6 & 63,
                bits & 63,
            ],
            us,
        )
    }

    /// Whether the month or the day is zero.
    pub(crate) fn is_zero(&self) -> bool {
        self.parts[1] == 0 || self.parts[2] == 0
    }

    /// Returns the microseconds since 1970, or `None` for a day that the calendar does not have.
    pub(crate) fn epoch_us(&self) -> Option<i64> {
        let [year, month, day, hour, minute, second] = self.parts;
        let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
        let days = match month {
            2 => 28 + i64::from(is_leap),
            4 | 6 | 9 | 11 => 30,
            1..=12 => 31,
            _ => 0,
        };
        (1..=days)
            .contains(&day)
            .then(|| ms_from_civil(year, month, day, [hour, minute, second, 0]) * 1000 + self.us)
    }
}

impl std::fmt::Display for CivilDateTime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [year, month, day, hour, minute, second] = self.parts;
        write!(
            f,
            "{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{:06}",
            self.us
        )
    }
}

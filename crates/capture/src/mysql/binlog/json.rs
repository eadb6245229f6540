//! MySQL's binary JSON as compact text.

use std::fmt::Write;

use super::storage::decimal;
use crate::mysql::types::cell::{CivilDateTime, code};
use crate::mysql::wire::{Cursor, DecodeError};

/// MySQL allows 100 levels.
const DEPTH_MAX: usize = 150;

// The types of values.
const SMALL_OBJECT: u8 = 0;
const LARGE_OBJECT: u8 = 1;
const SMALL_ARRAY: u8 = 2;
const LARGE_ARRAY: u8 = 3;
const LITERAL: u8 = 4;
const INT16: u8 = 5;
const UINT16: u8 = 6;
const INT32: u8 = 7;
const UINT32: u8 = 8;
const INT64: u8 = 9;
const UINT64: u8 = 10;
const DOUBLE: u8 = 11;
const STRING: u8 = 12;
const OPAQUE: u8 = 15;

pub(crate) fn json_text(stored: &[u8]) -> Result<String, DecodeError> {
    // A NOT NULL column that was added later, or filled under INSERT IGNORE, is empty and reads as null.
    let Some((kind, value)) = stored.split_first() else {
        return Ok("null".to_owned());
    };
    let mut writer = Writer {
        text: String::with_capacity(stored.len()),
        text_bytes_max: 64 + 16 * stored.len(),
    };
    writer.value(*kind, Cursor(value), 0)?;
    Ok(writer.text)
}

struct Writer {
    text: String,
    /// Members that share their bytes could otherwise make a small document endless.
    text_bytes_max: usize,
}

impl Writer {
    fn value(&mut self, kind: u8, mut value: Cursor<'_>, depth: usize) -> Result<(), DecodeError> {
        if depth > DEPTH_MAX || self.text.len() > self.text_bytes_max {
            return Err(DecodeError);
        }

        match kind {
            SMALL_OBJECT => self.container(true, 2, value.0, depth),
            LARGE_OBJECT => self.container(true, 4, value.0, depth),
            SMALL_ARRAY => self.container(false, 2, value.0, depth),
            LARGE_ARRAY => self.container(false, 4, value.0, depth),
            LITERAL => self.put(
                ["null", "true", "false"]
                    .get(usize::from(value.byte()?))
                    .ok_or(DecodeError)?,
            ),
            INT16 => self.put(value.signed(2)?),
            UINT16 => self.put(value.little(2)?),
            INT32 => self.put(value.signed(4)?),
            UINT32 => self.put(value.little(4)?),
            INT64 => self.put(value.signed(8)?),
            UINT64 => self.put(value.little(8)?),
            DOUBLE => self.double(f64::from_le_bytes(value.array()?)),
            STRING => self.string(sized(&mut value)?),
            OPAQUE => self.opaque(value.byte()?, Cursor(sized(&mut value)?)),
            _ => Err(DecodeError),
        }
    }

    /// Writes an object or an array. `bytes` start with its count and its size, then an entry for each key (an offset
    /// and a length of two bytes), and one for each value (a type and an offset). The count, the size and the offsets
    /// are little-endian and have `width` bytes.
    fn container(
        &mut self,
        is_object: bool,
        width: usize,
        bytes: &[u8],
        depth: usize,
    ) -> Result<(), DecodeError> {
        let at = |offset: u64| bytes.get(offset as usize..).map(Cursor).ok_or(DecodeError);
        let mut values = Cursor(bytes);
        let count = values.little(width)? as usize;
        let _size = values.take(width)?;
        let mut keys = Cursor(values.take(if is_object { count * (width + 2) } else { 0 })?);

        self.text.push(if is_object { '{' } else { '[' });
        for index in 0..count {
            if index > 0 {
                self.text.push(',');
            }
            if is_object {
                self.string(at(keys.little(width)?)?.take(keys.little(2)? as usize)?)?;
                self.text.push(':');
            }

            let kind = values.byte()?;
            let mut entry = Cursor(values.take(width)?);
            // A value that fits takes the place of its offset.
            let is_inline = matches!(kind, LITERAL | INT16 | UINT16)
                || (width == 4 && matches!(kind, INT32 | UINT32));
            self.value(
                kind,
                if is_inline {
                    entry
                } else {
                    at(entry.little(width)?)?
                },
                depth + 1,
            )?;
        }
        self.put(if is_object { '}' } else { ']' })
    }

    fn string(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        let text = std::str::from_utf8(bytes).map_err(|_| DecodeError)?;
        if bytes
            .iter()
            .all(|byte| !matches!(byte, ..b' ' | b'"' | b'\\'))
        {
            self.text.extend(["\"", text, "\""]);
            return Ok(());
        }
        self.put(serde_json::Value::from(text))
    }

    /// Writes a number as Java does, since Debezium's documents have that form.
    fn double(&mut self, number: f64) -> Result<(), DecodeError> {
        if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
            return self.put(format_args!("{number:?}"));
        }
        let text = format!("{number:E}");
        self.put(if text.contains('.') {
            text
        } else {
            text.replace('E', ".0E")
        })
    }

    /// Writes a value of an SQL type as the server prints it.
    fn opaque(&mut self, kind: u8, mut value: Cursor<'_>) -> Result<(), DecodeError> {
        if kind == code::DECIMAL {
            let [precision, scale] = value.array()?;
            return self.put(decimal(&mut value, precision, scale)?.to_plain_string());
        }
        if ![code::DATE, code::DATETIME, code::TIMESTAMP, code::TIME].contains(&kind) {
            let encoded = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, value.0);
            return self.put(format_args!("\"base64:type{kind}:{encoded}\""));
        }

        let packed = value.signed(8)?;
        let bits = (packed.unsigned_abs() >> 24) as i64;
        let us = (packed.unsigned_abs() & 0xff_ffff) as i64;
        let mut text = CivilDateTime::unpack(bits, us).to_string();
        if kind == code::DATE {
            text.truncate(10);
        } else if kind == code::TIME {
            let sign = if packed < 0 { "-" } else { "" };
            text = format!(
                "{sign}{:02}:{:02}:{:02}.{us:06}",
                bits >> 12 & 0x3ff,
                bits >> 6 & 63,
                bits & 63
            );
        }
        self.string(text.as_bytes())
    }

    fn put(&mut self, value: impl std::fmt::Display) -> Result<(), DecodeError> {
        write!(self.text, "{value}").map_err(|_| DecodeError)
    }
}

/// Reads bytes that follow their count, which has seven bits in each of its bytes.
fn sized<'a>(value: &mut Cursor<'a>) -> Result<&'a [u8], DecodeError> {
    let mut count = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = value.byte()?;
        count |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return value.take(count);
        }
    }
    Err(DecodeError)
}

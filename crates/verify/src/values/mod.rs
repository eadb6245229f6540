//! The one form in which values are compared. Two values mean the same if and only if they are equal.
//!
//! Each side reads a cell by the type that its own column has. The [`Kind`] of the source's column then
//! [adopts](Kind::adopt) it, since a copy may hold a number or a date as text.

mod array;
#[cfg(feature = "mongodb")]
pub(crate) mod document;
mod json;
mod kind;
pub(crate) mod number;
#[cfg(test)]
mod tests;
pub(crate) mod time;

use std::fmt::{self, Write};

pub(crate) use self::kind::Kind;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    Null,
    /// An exact number without needless zeros. A truth value is 0 or 1, as in MySQL.
    Number(String),
    /// The bits of a double. There is only one zero and one NaN.
    Float(u64),
    /// Also the text of a value that its kind cannot read, such as `infinity` or MySQL's zero date.
    Text(String),
    Bytes(Vec<u8>),
    /// A date or a timestamp, in microseconds since 1970.
    Moment(i128),
    /// A time of day, or a duration of MySQL, in microseconds.
    Clock(i128),
    /// JSON without blanks, with sorted members and with numbers as in [`Value::Number`].
    Json(String),
    /// The BSON of a document whose only field holds the value.
    Bson(Vec<u8>),
    List(Vec<Value>),
}

const NULL: u8 = 0;
const NUMBER: u8 = 1;
const FLOAT: u8 = 2;
const TEXT: u8 = 3;
const BYTES: u8 = 4;
const MOMENT: u8 = 5;
const CLOCK: u8 = 6;
const JSON: u8 = 7;
const BSON: u8 = 8;
const LIST: u8 = 9;

impl Value {
    pub(crate) fn float(number: f64) -> Self {
        let number = if number.is_nan() { f64::NAN } else { number };
        Self::Float(if number == 0.0 { 0 } else { number.to_bits() })
    }

    pub(crate) fn truth(is_true: bool) -> Self {
        Self::Number(u8::from(is_true).to_string())
    }

    /// Bytes that are no UTF-8 stay bytes, so that two broken texts do not look alike.
    pub(crate) fn text(bytes: &[u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self::Text(text.to_owned()),
            Err(_) => Self::Bytes(bytes.to_vec()),
        }
    }

    /// Appends a tag, a length and the content. So different rows never have the same bytes.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let mut put = |tag: u8, content: &[u8]| {
            out.push(tag);
            out.extend_from_slice(&(content.len() as u32).to_le_bytes());
            out.extend_from_slice(content);
        };
        match self {
            Self::Null => put(NULL, &[]),
            Self::Number(text) => put(NUMBER, text.as_bytes()),
            Self::Float(bits) => put(FLOAT, &bits.to_le_bytes()),
            Self::Text(text) => put(TEXT, text.as_bytes()),
            Self::Bytes(bytes) => put(BYTES, bytes),
            Self::Moment(us) => put(MOMENT, &us.to_le_bytes()),
            Self::Clock(us) => put(CLOCK, &us.to_le_bytes()),
            Self::Json(text) => put(JSON, text.as_bytes()),
            Self::Bson(bytes) => put(BSON, bytes),
            Self::List(items) => {
                let mut content = Vec::new();
                items.iter().for_each(|item| item.encode(&mut content));
                put(LIST, &content);
            }
        }
    }

    /// Reads the values that [`Value::encode`] has appended. `None` if the bytes are damaged.
    pub(crate) fn decode_all(mut rest: &[u8]) -> Option<Vec<Self>> {
        let mut values = Vec::new();
        while let Some(&tag) = rest.split_off_first() {
            let length = u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?);
            let content = rest.split_off(..length as usize)?;
            let text = || String::from_utf8(content.to_vec()).ok();

            values.push(match tag {
                NULL => Self::Null,
                NUMBER => Self::Number(text()?),
                FLOAT => Self::Float(u64::from_le_bytes(content.try_into().ok()?)),
                TEXT => Self::Text(text()?),
                BYTES => Self::Bytes(content.to_vec()),
                MOMENT => Self::Moment(i128::from_le_bytes(content.try_into().ok()?)),
                CLOCK => Self::Clock(i128::from_le_bytes(content.try_into().ok()?)),
                JSON => Self::Json(text()?),
                BSON => Self::Bson(content.to_vec()),
                LIST => Self::List(Self::decode_all(content)?),
                _ => return None,
            });
        }
        Some(values)
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("NULL"),
            Self::Number(text) | Self::Json(text) => f.write_str(text),
            Self::Float(bits) => write!(f, "{:?}", f64::from_bits(*bits)),
            Self::Text(text) => write!(f, "'{text}'"),
            Self::Moment(us) => f.write_str(&time::moment_text(*us)),
            Self::Clock(us) => f.write_str(&time::clock_text(*us)),
            #[cfg(feature = "mongodb")]
            Self::Bson(bytes) if let Some(value) = document::to_bson(bytes) => value.fmt(f),
            Self::Bytes(bytes) | Self::Bson(bytes) => write!(f, "0x{}", to_hex(bytes)),
            Self::List(items) => {
                let items = Vec::from_iter(items.iter().map(Self::to_string));
                write!(f, "[{}]", items.join(", "))
            }
        }
    }
}

pub(crate) fn to_hex(bytes: &[u8]) -> String {
    let mut digits = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        let _ = write!(digits, "{byte:02x}");
    }
    digits
}

pub(crate) fn from_hex(digits: &[u8]) -> Option<Vec<u8>> {
    let (pairs, []) = digits.as_chunks::<2>() else {
        return None;
    };
    let digit = |letter: u8| char::from(letter).to_digit(16);
    let byte = |&[high, low]: &[u8; 2]| Some((digit(high)? * 16 + digit(low)?) as u8);
    pairs.iter().map(byte).collect()
}

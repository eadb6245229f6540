//! Values: data of any of Connect's types.

use super::{Decimal, Map, Struct};

/// Data. Integers of different sizes are different values, as in Java.
#[derive(Debug, Clone, PartialEq, Default)]
#[allow(missing_docs)]
pub enum Value {
    #[default]
    Null,
    Boolean(bool),
    Int8(i8),
    Int16(i16),
    Int32(i32),
    Int64(i64),
    Float32(f32),
    Float64(f64),
    String(String),
    Bytes(Vec<u8>),
    Array(Vec<Value>),
    Map(Map),
    Struct(Struct),
    Decimal(Decimal),
    /// A calendar day as milliseconds since 1970, always at midnight.
    Date(i64),
    /// A time of day in milliseconds since midnight.
    Time(i64),
    /// Milliseconds since 1970, UTC.
    Timestamp(i64),
}

impl Value {
    /// Estimates the bytes that the value takes in memory.
    pub fn memory_size(&self) -> usize {
        let content = match self {
            Self::Array(items) => items.iter().map(Self::memory_size).sum(),
            Self::Struct(value) => value.values().iter().map(Self::memory_size).sum(),
            Self::Map(map) => map
                .iter()
                .map(|(key, value)| key.memory_size() + value.memory_size())
                .sum(),
            _ => self.as_bytes().map_or(0, <[u8]>::len),
        };
        size_of::<Self>() + content
    }

    /// Whether it is null.
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns the text, if it is one.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the number, if it is an integer of any size.
    pub fn as_i64(&self) -> Option<i64> {
        match *self {
            Self::Int8(number) => Some(number.into()),
            Self::Int16(number) => Some(number.into()),
            Self::Int32(number) => Some(number.into()),
            Self::Int64(number) => Some(number),
            _ => None,
        }
    }

    /// Returns the number, if it is an integer or a float of any size.
    pub fn as_f64(&self) -> Option<f64> {
        match *self {
            Self::Float32(number) => Some(number.into()),
            Self::Float64(number) => Some(number),
            _ => self.as_i64().map(|number| number as f64),
        }
    }

    /// Returns the boolean, if it is one.
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Boolean(truth) => Some(*truth),
            _ => None,
        }
    }

    /// Returns the bytes of a text or of bytes.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::String(text) => Some(text.as_bytes()),
            _ => None,
        }
    }

    /// Returns the milliseconds of a date, a time or a timestamp.
    pub fn as_ms(&self) -> Option<i64> {
        match *self {
            Self::Date(ms) | Self::Time(ms) | Self::Timestamp(ms) => Some(ms),
            _ => None,
        }
    }

    /// Returns the field of a struct or the entry of a map with this name.
    pub fn field(&self, name: &str) -> Option<&Self> {
        match self {
            Self::Struct(value) => value.get(name),
            Self::Map(map) => map.get(name),
            _ => None,
        }
    }

    /// Returns the struct, if it is one.
    pub fn as_struct(&self) -> Option<&Struct> {
        match self {
            Self::Struct(value) => Some(value),
            _ => None,
        }
    }

    /// Returns the map, if it is one.
    pub fn as_map(&self) -> Option<&Map> {
        match self {
            Self::Map(map) => Some(map),
            _ => None,
        }
    }
}

macro_rules! conversions {
    ($($from:ty => $variant:ident),*) => {
        $(impl From<$from> for Value {
            fn from(value: $from) -> Self {
                Self::$variant(value.into())
            }
        })*
    };
}

conversions!(bool => Boolean, i8 => Int8, i16 => Int16, i32 => Int32, i64 => Int64, f32 => Float32, f64 => Float64,
    &str => String, String => String, Vec<u8> => Bytes, &[u8] => Bytes, Vec<Value> => Array, Map => Map,
    Struct => Struct, Decimal => Decimal);

impl<T: Into<Self>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

//! Values: data of any of Connect's types.

use std::collections::HashMap;

use super::{Decimal, Struct};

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
            Self::Map(map) => map.iter().map(|(key, value)| key.memory_size() + value.memory_size()).sum(),
            _ => self.as_bytes().map_or(0, <[u8]>::len),
        };
        size_of::<Self>() + content
    }

    /// Whether it is null.
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// The text, if it is one.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    /// The number, if it is an integer of any size.
    pub fn as_i64(&self) -> Option<i64> {
        match *self {
            Self::Int8(number) => Some(number.into()),
            Self::Int16(number) => Some(number.into()),
            Self::Int32(number) => Some(number.into()),
            Self::Int64(number) => Some(number),
            _ => None,
        }
    }

    /// The number, if it is an integer or a float of any size.
    pub fn as_f64(&self) -> Option<f64> {
        match *self {
            Self::Float32(number) => Some(number.into()),
            Self::Float64(number) => Some(number),
            _ => self.as_i64().map(|number| number as f64),
        }
    }

    /// The truth, if it is a boolean.
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Boolean(truth) => Some(*truth),
            _ => None,
        }
    }

    /// The bytes of a text or of bytes.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::String(text) => Some(text.as_bytes()),
            _ => None,
        }
    }

    /// The milliseconds of a date, a time or a timestamp.
    pub fn as_ms(&self) -> Option<i64> {
        match *self {
            Self::Date(ms) | Self::Time(ms) | Self::Timestamp(ms) => Some(ms),
            _ => None,
        }
    }

    /// The field of a struct or the entry of a map with this name.
    pub fn field(&self, name: &str) -> Option<&Self> {
        match self {
            Self::Struct(value) => value.get(name),
            Self::Map(map) => map.get(name),
            _ => None,
        }
    }

    /// The struct, if it is one.
    pub fn as_struct(&self) -> Option<&Struct> {
        match self {
            Self::Struct(value) => Some(value),
            _ => None,
        }
    }

    /// The map, if it is one.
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

/// Pairs of keys and values, in the order in which they were put in. Two maps are equal if they hold the same
/// pairs.
///
/// ```
/// use klamm_connect_api::data::Map;
///
/// let offset = Map::from([("file", "a.log".into()), ("line", 7.into())]);
/// assert_eq!(offset.get("line").and_then(|line| line.as_i64()), Some(7));
/// ```
#[derive(Debug, Clone, Default)]
pub struct Map(Vec<(Value, Value)>);

impl Map {
    /// An empty map.
    pub fn new() -> Self {
        Self::default()
    }

    /// The value of this text key.
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.0.iter().find(|(known, _)| known.as_str() == Some(key)).map(|(_, value)| value)
    }

    /// The value of this key.
    pub fn get_value(&self, key: &Value) -> Option<&Value> {
        self.0.iter().find(|(known, _)| known == key).map(|(_, value)| value)
    }

    /// Sets a value and returns the one that it replaces.
    pub fn insert(&mut self, key: impl Into<Value>, value: impl Into<Value>) -> Option<Value> {
        let (key, value) = (key.into(), value.into());
        match self.0.iter_mut().find(|(known, _)| *known == key) {
            Some((_, old)) => Some(std::mem::replace(old, value)),
            None => {
                self.0.push((key, value));
                None
            }
        }
    }

    /// Takes out the value of this text key.
    pub fn remove(&mut self, key: &str) -> Option<Value> {
        let index = self.0.iter().position(|(known, _)| known.as_str() == Some(key))?;
        Some(self.0.remove(index).1)
    }

    /// Collects pairs whose keys may repeat: a key keeps its first place and its last value.
    pub fn merged(pairs: impl IntoIterator<Item = (Value, Value)>) -> Self {
        /// Up to this many pairs, a search is faster than an index.
        const SEARCHED_MAX: usize = 32;
        let pairs: Vec<_> = pairs.into_iter().collect();
        let is_small = pairs.len() <= SEARCHED_MAX;
        let mut map = Self(Vec::with_capacity(pairs.len()));
        let mut places = HashMap::new();
        for (key, value) in pairs {
            if is_small {
                map.insert(key, value);
                continue;
            }
            let place = *places.entry(format!("{key:?}")).or_insert(map.len());
            match map.0.get_mut(place) {
                Some(pair) => pair.1 = value,
                None => map.0.push((key, value)),
            }
        }
        map
    }

    /// Sorts the pairs as a Java `HashMap` does. The order decides the bytes of a key, and so its partition.
    #[must_use]
    pub fn in_java_order(self) -> Self {
        self.in_hash_order(16)
    }

    /// Sorts the pairs as a Java `HashMap` of this initial capacity does.
    pub(crate) fn in_hash_order(mut self, capacity: usize) -> Self {
        let buckets = capacity.max((self.len() * 4).div_ceil(3)).next_power_of_two();
        self.0.sort_by_cached_key(|(key, _)| {
            let hash = match key.as_str() {
                Some(text) => text
                    .encode_utf16()
                    .fold(0u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into())),
                None => key.as_i64().unwrap_or(0) as u32,
            };
            (hash ^ (hash >> 16)) as usize % buckets
        });
        self
    }

    /// All pairs in their order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Value, &Value)> {
        self.0.iter().map(|(key, value)| (key, value))
    }

    /// How many pairs there are.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().all(|(key, value)| other.get_value(key) == Some(value))
    }
}

impl<const N: usize> From<[(&str, Value); N]> for Map {
    fn from(pairs: [(&str, Value); N]) -> Self {
        pairs.into_iter().map(|(key, value)| (Value::from(key), value)).collect()
    }
}

/// Keys are taken to be different from each other.
impl FromIterator<(Value, Value)> for Map {
    fn from_iter<I: IntoIterator<Item = (Value, Value)>>(pairs: I) -> Self {
        Self(pairs.into_iter().collect())
    }
}

impl IntoIterator for Map {
    type Item = (Value, Value);
    type IntoIter = std::vec::IntoIter<(Value, Value)>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

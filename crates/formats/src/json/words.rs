//! Gives JSON to a serde type, and the words `NaN`, `Infinity` and `-Infinity` to its floats.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{Deserializer, IntoDeserializer, Visitor};
use serde::forward_to_deserialize_any;
use serde_json::Value;

use crate::ValueError;
use crate::key::Key;

/// A value in which a float may be a word, as [`double`](super::digits::double) writes it.
pub struct Words<'v>(&'v Value);

impl<'v> Words<'v> {
    /// Returns the deserializer of a value.
    pub fn new(value: &'v Value) -> Self {
        Self(value)
    }
}

/// Returns the float that a word stands for.
pub(crate) fn number(word: &str) -> Option<f64> {
    match word {
        "NaN" | "Infinity" | "-Infinity" => word.parse().ok(),
        _ => None,
    }
}

impl<'de> Deserializer<'de> for Words<'de> {
    type Error = ValueError;

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 char str string bytes byte_buf unit unit_struct
        seq tuple tuple_struct map struct identifier ignored_any
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        match self.0 {
            Value::Array(items) => {
                SeqDeserializer::new(items.iter().map(Words)).deserialize_any(visitor)
            }
            Value::Object(members) => {
                let entries = members.iter().map(|(key, value)| (Key(key), Words(value)));
                MapDeserializer::new(entries).deserialize_any(visitor)
            }
            other => other.deserialize_any(visitor).map_err(ValueError::new),
        }
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        self.deserialize_f64(visitor)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        match self.0.as_str().and_then(number) {
            Some(number) => visitor.visit_f64(number),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        match self.0 {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        let read = self.0.deserialize_enum(name, variants, visitor);
        read.map_err(ValueError::new)
    }
}

impl<'de> IntoDeserializer<'de, ValueError> for Words<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

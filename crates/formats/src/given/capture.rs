//! The serializer that turns any value of serde into a [`Given`]. It accepts all that `serde_json` does.

use std::borrow::Cow;

use serde::Serialize;
use serde::ser::{self, Serializer};

use super::{Given, Member};
use crate::ValueError;
use crate::json::PRIVATE_TYPES;
use crate::json::digits::{self, LongAs};

type CaptureResult = Result<Given<'static>, ValueError>;

pub(super) struct Capture;

/// The items of a sequence or a tuple so far.
pub(super) struct Items {
    variant: Option<&'static str>,
    items: Vec<Given<'static>>,
}

/// The members of a struct or a map so far.
#[derive(Default)]
pub(super) struct Members {
    name: Option<&'static str>,
    variant: Option<&'static str>,
    members: Vec<Member<'static>>,
    /// The key whose value comes next.
    key: Cow<'static, str>,
}

macro_rules! integers {
    ($($method:ident $of:ty),*) => {$(
        fn $method(self, number: $of) -> CaptureResult {
            Ok(Given::Integer(number.into()))
        }
    )*};
}

impl Serializer for Capture {
    type Ok = Given<'static>;
    type Error = ValueError;
    type SerializeSeq = Items;
    type SerializeTuple = Items;
    type SerializeTupleStruct = Items;
    type SerializeTupleVariant = Items;
    type SerializeMap = Members;
    type SerializeStruct = Members;
    type SerializeStructVariant = Members;

    integers!(serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64);
    integers!(serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64);

    fn serialize_i128(self, number: i128) -> CaptureResult {
        if (i64::MIN.into()..=u64::MAX.into()).contains(&number) {
            Ok(Given::Integer(number))
        } else {
            Ok(Given::Digits(number.to_string()))
        }
    }

    fn serialize_u128(self, number: u128) -> CaptureResult {
        match u64::try_from(number) {
            Ok(number) => self.serialize_u64(number),
            Err(_) => Ok(Given::Digits(number.to_string())),
        }
    }

    fn serialize_bool(self, truth: bool) -> CaptureResult {
        Ok(Given::Boolean(truth))
    }

    fn serialize_f32(self, number: f32) -> CaptureResult {
        Ok(Given::Double(digits::widened(number)))
    }

    fn serialize_f64(self, number: f64) -> CaptureResult {
        Ok(Given::Double(number))
    }

    fn serialize_char(self, letter: char) -> CaptureResult {
        Ok(Given::Text(letter.to_string().into()))
    }

    fn serialize_str(self, text: &str) -> CaptureResult {
        Ok(Given::Text(text.to_owned().into()))
    }

    fn serialize_bytes(self, bytes: &[u8]) -> CaptureResult {
        Ok(Given::Bytes(bytes.to_vec().into()))
    }

    fn serialize_none(self) -> CaptureResult {
        Ok(Given::Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> CaptureResult {
        value.serialize(self)
    }

    fn serialize_unit(self) -> CaptureResult {
        Ok(Given::Null)
    }

    fn serialize_unit_struct(self, _: &'static str) -> CaptureResult {
        Ok(Given::Null)
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> CaptureResult {
        Ok(Given::Symbol(variant))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> CaptureResult {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> CaptureResult {
        Ok(in_variant(Some(variant), value.serialize(self)?))
    }

    fn serialize_seq(self, count: Option<usize>) -> Result<Items, ValueError> {
        Ok(Items {
            variant: None,
            items: Vec::with_capacity(count.unwrap_or(0)),
        })
    }

    fn serialize_tuple(self, count: usize) -> Result<Items, ValueError> {
        self.serialize_seq(Some(count))
    }

    fn serialize_tuple_struct(self, _: &'static str, count: usize) -> Result<Items, ValueError> {
        self.serialize_seq(Some(count))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        count: usize,
    ) -> Result<Items, ValueError> {
        Ok(Items {
            variant: Some(variant),
            items: Vec::with_capacity(count),
        })
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Members, ValueError> {
        Ok(Members::default())
    }

    fn serialize_struct(self, name: &'static str, count: usize) -> Result<Members, ValueError> {
        Ok(Members {
            name: Some(name),
            members: Vec::with_capacity(count),
            ..Members::default()
        })
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        count: usize,
    ) -> Result<Members, ValueError> {
        Ok(Members {
            variant: Some(variant),
            members: Vec::with_capacity(count),
            ..Members::default()
        })
    }
}

macro_rules! items {
    ($($kind:ident $method:ident),*) => {$(
        impl ser::$kind for Items {
            type Ok = Given<'static>;
            type Error = ValueError;

            fn $method<T: Serialize + ?Sized>(&mut self, item: &T) -> Result<(), ValueError> {
                self.items.push(item.serialize(Capture)?);
                Ok(())
            }

            fn end(self) -> CaptureResult {
                Ok(in_variant(self.variant, Given::List(self.items)))
            }
        }
    )*};
}

items!(SerializeSeq serialize_element, SerializeTuple serialize_element);
items!(SerializeTupleStruct serialize_field, SerializeTupleVariant serialize_field);

macro_rules! fields {
    ($($kind:ident),*) => {$(
        impl ser::$kind for Members {
            type Ok = Given<'static>;
            type Error = ValueError;

            fn serialize_field<T: Serialize + ?Sized>(
                &mut self,
                name: &'static str,
                value: &T,
            ) -> Result<(), ValueError> {
                self.push(name.into(), value.serialize(Capture)?);
                Ok(())
            }

            fn end(self) -> CaptureResult {
                self.finish()
            }
        }
    )*};
}

fields!(SerializeStruct, SerializeStructVariant);

impl ser::SerializeMap for Members {
    type Ok = Given<'static>;
    type Error = ValueError;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), ValueError> {
        self.key = match key.serialize(Capture)? {
            Given::Text(text) => text,
            Given::Symbol(name) => name.into(),
            Given::Boolean(truth) => truth.to_string().into(),
            other => match other.digits() {
                Some(digits) => digits.into_owned().into(),
                None => return Err(other.mismatch("a string or a number as a key")),
            },
        };
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), ValueError> {
        let key = std::mem::take(&mut self.key);
        self.push(key, value.serialize(Capture)?);
        Ok(())
    }

    fn end(self) -> CaptureResult {
        self.finish()
    }
}

impl Members {
    fn push(&mut self, name: Cow<'static, str>, value: Given<'static>) {
        self.members.push(Member { name, value });
    }

    fn finish(self) -> CaptureResult {
        if self
            .name
            .is_some_and(|name| name.starts_with(PRIVATE_TYPES))
            && let [only] = &self.members[..]
            && let Some(json) = only.value.text()
        {
            let parsed = digits::parse(json.as_bytes(), LongAs::Marked);
            return parsed.map(Given::from).map_err(ValueError::new);
        }

        let whole = Given::Members {
            name: self.name,
            members: self.members,
        };
        Ok(in_variant(self.variant, whole))
    }
}

fn in_variant(variant: Option<&'static str>, value: Given<'static>) -> Given<'static> {
    match variant {
        Some(name) => Given::Variant(Box::new(Member {
            name: name.into(),
            value,
        })),
        None => value,
    }
}

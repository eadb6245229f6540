//! A value as a program gives it, before it meets a schema.
//!
//! It keeps what JSON loses: the names of structs, the variants of enums, bytes, and floats that are
//! not finite. A union tries its branches in turn, so a value is held whole and serialized only once.

mod capture;

use std::borrow::Cow;

use serde::Serialize;
use serde_json::Value;

use crate::ValueError;
use crate::json::digits;

/// A value of serde's data model.
#[derive(Debug, Clone)]
#[allow(missing_docs)]
#[non_exhaustive]
pub enum Given<'g> {
    Null,
    Boolean(bool),
    /// A number that an `i64` or a `u64` holds.
    Integer(i128),
    Double(f64),
    /// A number that neither of those two holds.
    Digits(String),
    Text(Cow<'g, str>),
    Bytes(Cow<'g, [u8]>),
    List(Vec<Given<'g>>),
    /// A struct, which has a name, or a map.
    Members {
        name: Option<&'static str>,
        members: Vec<Member<'g>>,
    },
    /// A variant without content.
    Symbol(&'static str),
    /// A variant with its content.
    Variant(Box<Member<'g>>),
}

/// A field of a struct, or an entry of a map.
#[derive(Debug, Clone)]
pub struct Member<'g> {
    pub(crate) name: Cow<'g, str>,
    pub(crate) value: Given<'g>,
}

impl<'g> Given<'g> {
    /// Takes in any value of serde.
    pub fn of<T: Serialize + ?Sized>(value: &T) -> Result<Self, ValueError> {
        value.serialize(capture::Capture)
    }

    /// Returns the value as JSON, in which a number that is too long or not finite is a string.
    pub fn into_json(self) -> Value {
        let pair = |member: Member<'_>| (member.name.into_owned(), member.value.into_json());
        match self {
            Self::Null => Value::Null,
            Self::Boolean(truth) => truth.into(),
            Self::Integer(number) => {
                i64::try_from(number).map_or_else(|_| (number as u64).into(), Value::from)
            }
            Self::Double(number) => digits::double(number),
            Self::Digits(digits) => digits.into(),
            Self::Text(text) => text.into(),
            Self::Bytes(bytes) => bytes.as_ref().into(),
            Self::List(items) => items.into_iter().map(Self::into_json).collect(),
            Self::Members { members, .. } => members.into_iter().map(pair).collect(),
            Self::Symbol(name) => name.into(),
            Self::Variant(variant) => Value::from_iter([pair(*variant)]),
        }
    }

    /// Fails if a float is NaN or infinite. `serde_json` would write null in its place.
    pub fn check_finite(&self) -> Result<(), ValueError> {
        match self {
            Self::Double(number) if !number.is_finite() => {
                Err(ValueError::new(format!("JSON has no number for {number}")))
            }
            Self::List(items) => items.iter().try_for_each(Self::check_finite),
            _ => self.members().into_iter().flatten().try_for_each(|member| {
                let checked = member.value.check_finite();
                checked.map_err(|error| error.within(&member.name))
            }),
        }
    }

    /// Returns a map with one entry.
    pub(crate) fn named(name: Cow<'g, str>, value: Self) -> Self {
        Self::Members {
            name: None,
            members: vec![Member { name, value }],
        }
    }

    /// Returns the members of a struct or a map. A variant counts as a map with one entry.
    pub(crate) fn members(&self) -> Option<&[Member<'g>]> {
        match self {
            Self::Members { members, .. } => Some(members),
            Self::Variant(variant) => Some(std::slice::from_ref(variant)),
            _ => None,
        }
    }

    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Symbol(name) => Some(name),
            _ => None,
        }
    }

    pub(crate) fn integer<T: TryFrom<i128>>(&self) -> Option<T> {
        match self {
            Self::Integer(number) => T::try_from(*number).ok(),
            _ => None,
        }
    }

    /// Returns the text of a number.
    pub(crate) fn digits(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::Integer(number) => Some(number.to_string().into()),
            Self::Double(number) if number.is_finite() => {
                Some(Value::from(*number).to_string().into())
            }
            Self::Double(number) => Some(number.to_string().into()),
            Self::Digits(digits) => Some(digits.into()),
            _ => None,
        }
    }

    /// Bytes may also be a string of the characters 0 to 255, as in Avro's JSON, or a list of numbers,
    /// as serde gives a `Vec<u8>`.
    pub(crate) fn bytes(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Self::Bytes(bytes) => Some(Cow::Borrowed(bytes)),
            Self::List(items) => items.iter().map(Self::integer::<u8>).collect(),
            _ => self.text()?.chars().map(|c| u8::try_from(c).ok()).collect(),
        }
    }

    /// Returns the error for a value that is not of the wanted type.
    pub(crate) fn mismatch(&self, wanted: &str) -> ValueError {
        let found = match self {
            Self::Null => "null".to_owned(),
            Self::Boolean(truth) => truth.to_string(),
            Self::Integer(_) | Self::Double(_) | Self::Digits(_) => {
                format!("{:.40}", self.digits().unwrap_or_default())
            }
            Self::Text(_) | Self::Symbol(_) => {
                format!("\"{:.40}\"", self.text().unwrap_or_default())
            }
            Self::Bytes(_) | Self::List(_) => "an array".to_owned(),
            Self::Members { .. } => "an object".to_owned(),
            Self::Variant(variant) => format!("the variant {}", variant.name),
        };
        ValueError::new(format!("expected {wanted}, found {found}"))
    }
}

/// A long number may be [marked](digits::LongAs::Marked).
impl From<Value> for Given<'_> {
    fn from(json: Value) -> Self {
        if let Some(marked) = json.as_object().and_then(|_| digits::of(&json)) {
            return Self::Digits(marked.into_owned());
        }

        match json {
            Value::Null => Self::Null,
            Value::Bool(truth) => Self::Boolean(truth),
            Value::Number(number) => match number.as_i128() {
                Some(integer) => Self::Integer(integer),
                None => Self::Double(number.as_f64().unwrap_or(f64::NAN)),
            },
            Value::String(text) => Self::Text(text.into()),
            Value::Array(items) => Self::List(items.into_iter().map(Self::from).collect()),
            Value::Object(members) => Self::Members {
                name: None,
                members: members
                    .into_iter()
                    .map(|(name, value)| Member {
                        name: name.into(),
                        value: value.into(),
                    })
                    .collect(),
            },
        }
    }
}

//! Gives Avro's values to serde types, each in the form that its type asks for.
//!
//! A timestamp is a number for an `i64` and a text for a `String`. A union is a variant for an enum,
//! and its branch's value for other types. A `serde_json::Value` gets the JSON of `show.rs`, which
//! names a branch where it must.
//!
//! For `flatten`, `tag` and `untagged`, serde buffers values before it knows their types. Those get
//! that JSON too, since it loses nothing. If the type refuses it, the other forms are tried.

mod entries;
mod variant;

use std::any::type_name;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};

use serde::de::value::SeqDeserializer;
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde_json::{Map, Value};

use self::entries::Entries;
use super::Avro;
use super::decode::{Content, Decoder, Node, Origin};
use super::logical::Logical;
use super::show::{Form, Reading, Shower};
use crate::json::{PRIVATE_TYPES, digits};
use crate::{ValueError, key};

impl Avro {
    /// Decodes one value that was written with this schema into a serde type. The form only applies
    /// to types that ask for none.
    pub fn deserialize<T: DeserializeOwned>(
        &self,
        input: &[u8],
        reading: Reading<'_>,
    ) -> Result<T, ValueError> {
        // The shower turns nodes into JSON. Its allowance bounds the memory of that and of the decoding.
        let mut shower = Shower::new(reading.bytes_max);
        let node = Decoder::new(input, /* is_strict */ false, &mut shower.allowance)
            .whole(self, reading.reader)?;
        let mut attempt = Attempt {
            form: reading.form,
            open_form: OpenForm::Json,
            has_guessed: Cell::new(false),
            aliased_fields: Vec::new(),
            shower: RefCell::new(shower),
        };

        let mut first_error = None;
        loop {
            let allowance_before = attempt.shower.get_mut().allowance.clone();
            let source = Source {
                node: &node,
                attempt: &attempt,
                is_buffered: false,
            };
            let error = match T::deserialize(source) {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };

            // A value that is too large is not tried again. Otherwise the failed attempt's memory is given back.
            let allowance = &mut attempt.shower.get_mut().allowance;
            allowance.check().map_err(ValueError::new)?;
            *allowance = allowance_before;

            // A struct gets a field twice if it takes a writer's field by an alias, and the reader's default too.
            // The next attempt leaves that default out. Any other error leads to the next open form, and the first
            // such error is returned if all fail.
            let repeated = error.repeated_field();
            match repeated.filter(|field| !attempt.aliased_fields.contains(field)) {
                Some(field) => attempt.aliased_fields.push(field),
                None if attempt.guess_again() => _ = first_error.get_or_insert(error),
                None => return Err(first_error.unwrap_or(error)),
            }
        }
    }
}

/// One attempt to give a value to its type.
struct Attempt {
    form: Form,
    open_form: OpenForm,
    /// Whether `open_form` was used.
    has_guessed: Cell<bool>,
    /// Fields that get no default, since their struct has taken a writer's field by `#[serde(alias)]`.
    aliased_fields: Vec<&'static str>,
    shower: RefCell<Shower>,
}

/// The forms for a type that does not say what it wants, in the order in which they are tried.
#[derive(Clone, Copy, PartialEq)]
enum OpenForm {
    /// Buffered values are JSON.
    Json,
    /// No branch is named, and every float is a number.
    Plain,
    /// The same, with the other form of logical types.
    OtherLogical,
}

impl Attempt {
    /// Turns to the next open form. Returns false if there is none, or if it would change nothing.
    fn guess_again(&mut self) -> bool {
        self.open_form = match self.open_form {
            OpenForm::Json => OpenForm::Plain,
            OpenForm::Plain => OpenForm::OtherLogical,
            OpenForm::OtherLogical => return false,
        };
        self.has_guessed.get()
    }
}

/// A node on its way to a type.
#[derive(Clone, Copy)]
struct Source<'s> {
    node: &'s Node<'s>,
    attempt: &'s Attempt,
    /// Whether an enclosing record went to a type that did not name its fields.
    is_buffered: bool,
}

impl<'s> Source<'s> {
    fn child(self, node: &'s Node<'s>) -> Self {
        Self { node, ..self }
    }

    fn json(self) -> Result<Value, ValueError> {
        let mut shower = self.attempt.shower.borrow_mut();
        Ok(shower.show(self.node, self.attempt.form)?.into_json())
    }

    /// Returns the value as people write its logical type.
    fn meaning(self) -> Result<Option<Value>, ValueError> {
        let logical = Logical::of(self.node.of());
        let meaning = logical.and_then(|logical| self.node.content.meaning(logical));
        if let Some(Value::String(text)) = &meaning {
            let allowance = &mut self.attempt.shower.borrow_mut().allowance;
            allowance.spend(text.len());
            allowance.check().map_err(ValueError::new)?;
        }
        Ok(meaning)
    }

    /// Returns the digits of a decimal.
    fn decimal(self) -> Result<Option<String>, ValueError> {
        if !Logical::of(self.node.of()).is_some_and(Logical::is_decimal) {
            return Ok(None);
        }
        Ok(self
            .meaning()?
            .and_then(|text| text.as_str().map(str::to_owned)))
    }

    fn bytes(self) -> Option<&'s [u8]> {
        match &self.node.content {
            Content::Bytes(bytes) => Some(bytes),
            Content::Text(text) if self.node.origin == Origin::Promoted => Some(text.as_bytes()),
            _ => None,
        }
    }

    /// Gives the value in the form of its underlying type.
    fn plain<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        match &self.node.content {
            Content::Null => visitor.visit_unit(),
            Content::Boolean(truth) => visitor.visit_bool(*truth),
            Content::Long(number) => match u64::try_from(*number) {
                Ok(number) => visitor.visit_u64(number),
                Err(_) => visitor.visit_i64(*number),
            },
            Content::Float(_) | Content::Double(_) => {
                visitor.visit_f64(self.node.fraction().unwrap_or(f64::NAN))
            }
            Content::Text(text) => visitor.visit_str(text),
            Content::Bytes(bytes) => numbers(bytes, visitor),
            Content::Items(items) => {
                SeqDeserializer::new(items.iter().map(|item| self.child(item)))
                    .deserialize_any(visitor)
            }
            Content::Entries(entries) => {
                let source = Self {
                    is_buffered: self.is_buffered || self.node.of().is_record(),
                    ..self
                };
                visitor.visit_map(Entries::new(source, entries, None))
            }
        }
    }

    /// An integer may have been written to a `float`, a `double` or a decimal.
    fn integer<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        let digits = match self.node.content {
            Content::Float(number) if number.fract() == 0.0 => Some(format!("{number:.0}")),
            Content::Double(number) if number.fract() == 0.0 => Some(format!("{number:.0}")),
            Content::Bytes(_) => self.decimal()?,
            _ => None,
        };
        let Some(digits) = digits else {
            return self.plain(visitor);
        };

        let whole = match digits.split_once('.') {
            Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole,
            _ => &digits,
        };
        key::visit_integer(whole, visitor)
    }

    fn fraction<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        match self.decimal()?.and_then(|digits| digits.parse().ok()) {
            Some(number) => visitor.visit_f64(number),
            None => self.plain(visitor),
        }
    }

    /// A `duration` is the only logical type with fields.
    fn fields<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        match self.meaning()? {
            Some(parts @ Value::Object(_)) => {
                parts.deserialize_any(visitor).map_err(ValueError::new)
            }
            _ => self.plain(visitor),
        }
    }
}

macro_rules! forward {
    ($target:ident: $($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
            self.$target(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Source<'_> {
    type Error = ValueError;

    forward!(integer: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128);
    forward!(integer: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128);
    forward!(fraction: deserialize_f32 deserialize_f64);
    forward!(plain: deserialize_bool deserialize_unit);
    forward!(deserialize_str: deserialize_string deserialize_char deserialize_identifier);
    forward!(deserialize_bytes: deserialize_byte_buf);

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        let attempt = self.attempt;
        let wants_json = is_json::<V::Value>();
        attempt
            .has_guessed
            .set(attempt.has_guessed.get() || !wants_json);
        if wants_json || self.is_buffered && attempt.open_form == OpenForm::Json {
            return self
                .json()?
                .deserialize_any(visitor)
                .map_err(ValueError::new);
        }

        let is_other = attempt.open_form == OpenForm::OtherLogical;
        if (attempt.form == Form::Logical) != is_other
            && let Some(meaning) = self.meaning()?
        {
            return meaning.deserialize_any(visitor).map_err(ValueError::new);
        }
        self.plain(visitor)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        let word = self.node.fraction().filter(|number| !number.is_finite());
        match (
            self.meaning()?.or(word.map(digits::double)),
            &self.node.content,
        ) {
            (Some(Value::String(text)), _) => visitor.visit_string(text),
            // A string is written to bytes as the characters 0 to 255.
            (_, Content::Bytes(bytes))
                if !Logical::of(self.node.of()).is_some_and(Logical::is_decimal) =>
            {
                visitor.visit_string(bytes.iter().copied().map(char::from).collect())
            }
            _ => self.plain(visitor),
        }
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        match self.bytes() {
            Some(bytes) => visitor.visit_bytes(bytes),
            None => self.plain(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        match self.bytes() {
            Some(bytes) => numbers(bytes, visitor),
            None => self.plain(visitor),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        match self.node.content {
            Content::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        self.plain(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        if name.starts_with(PRIVATE_TYPES) {
            let raw = self.json()?.deserialize_newtype_struct(name, visitor);
            return raw.map_err(ValueError::new);
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        if is_json::<V::Value>() && matches!(self.node.content, Content::Entries(_)) {
            return self.deserialize_any(visitor);
        }
        self.fields(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        let Node {
            declared,
            id,
            origin,
            content,
        } = self.node;
        let Content::Entries(entries) = content else {
            return self.fields(visitor);
        };

        // A foreign record is one that the reader's schema does not know. It is refused if the struct is named
        // after another record of the union: a withdrawal must not pass for a deposit because it has the same
        // fields.
        let meant = declared.avro.branch_named(declared.branches(), name);
        let meant = meant.map(|index| declared.to(declared.branches()[index]));
        if *origin == Origin::Foreign
            && meant.is_some_and(|meant| meant.id != *id && meant.of().is_record())
        {
            return Err(ValueError::new(format!(
                "expected the record {name}, found {}",
                self.node.of().name
            )));
        }

        // The struct's field names choose between the reader's and the writer's name of a field. A map's keys have
        // only one name.
        let fields = self.node.of().is_record().then_some(fields);
        visitor.visit_map(Entries::new(self, entries, fields))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        visitor.visit_enum(variant::of(self, variants)?)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        visitor.visit_unit()
    }
}

impl IntoDeserializer<'_, ValueError> for Source<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Gives bytes as a list of numbers.
fn numbers<'de, V: Visitor<'de>>(bytes: &[u8], visitor: V) -> Result<V::Value, ValueError> {
    SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor)
}

/// Returns whether a type holds any JSON. A visitor's type has no `TypeId`, so names are compared.
fn is_json<T>() -> bool {
    [
        type_name::<Value>(),
        type_name::<Map<String, Value>>(),
        type_name::<BTreeMap<String, Value>>(),
        type_name::<HashMap<String, Value>>(),
    ]
    .contains(&type_name::<T>())
}

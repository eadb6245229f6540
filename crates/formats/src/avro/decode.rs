//! From Avro's binary encoding to JSON. A union gives the value of its branch.

use serde_json::Value;

use super::binary::take_item_count;
use super::logical::Logical;
use super::{Avro, Id, Kind, take_long};
use crate::footprint::{Allowance, VALUE_BYTES};
use crate::json::digits;
use crate::limits::Budget;

/// The form of values in JSON.
#[derive(Clone, Copy, PartialEq)]
pub enum Form {
    /// Logical types as readable text, and other bytes as a string of the characters 0 to 255.
    ForPeople,
    /// The same, but bytes as a list of numbers, which serde reads into a `Vec<u8>`.
    Logical,
    /// Bytes as such a list, and logical types as their underlying types.
    Underlying,
    /// Avro's own JSON encoding: a union names its branch, and logical types are their underlying ones. An
    /// `int` or `boolean` out of range is refused.
    Standard,
}

impl Avro {
    /// Decodes one value, which may take `bytes_max` of memory.
    pub fn decode(&self, input: &[u8], form: Form, bytes_max: usize) -> Result<Value, String> {
        let allowance = Allowance::new(bytes_max);
        let mut decoder = Decoder {
            avro: self,
            rest: input,
            form,
            budget: Budget::default(),
            allowance,
        };
        let value = if self.is_bare_bytes() {
            decoder.bytes(self.root, input.len())
        } else {
            decoder.any(self.root)
        };

        decoder.allowance.check()?;
        value.filter(|_| decoder.rest.is_empty()).ok_or_else(|| {
            if decoder.budget.is_spent() {
                "the value is too large or nested too deeply".to_owned()
            } else {
                format!(
                    "it departs from its schema at byte {}",
                    input.len() - decoder.rest.len()
                )
            }
        })
    }
}

struct Decoder<'a> {
    avro: &'a Avro,
    rest: &'a [u8],
    form: Form,
    budget: Budget,
    allowance: Allowance,
}

impl<'a> Decoder<'a> {
    fn any(&mut self, id: Id) -> Option<Value> {
        if !self.budget.enter() {
            return None;
        }
        self.allowance.spend(VALUE_BYTES)?;

        let value = match &self.avro.types[id].kind {
            Kind::Primitive("boolean") if self.form == Form::Standard => [false, true]
                .get(usize::from(self.take(1)?[0]))
                .copied()?
                .into(),
            Kind::Primitive("int") if self.form == Form::Standard => {
                i32::try_from(take_long(&mut self.rest)?).ok()?.into()
            }
            Kind::Primitive("boolean") => (self.take(1)? != [0]).into(),
            Kind::Primitive("int" | "long") => self.number(id)?,
            Kind::Primitive("float") => {
                digits::float(f32::from_le_bytes(self.take(4)?.try_into().ok()?))
            }
            Kind::Primitive("double") => {
                digits::double(f64::from_le_bytes(self.take(8)?.try_into().ok()?))
            }
            Kind::Primitive("string") => self.text()?.into(),
            Kind::Primitive("bytes") => self.count().and_then(|size| self.bytes(id, size))?,
            Kind::Primitive(_) | Kind::Undefined => Value::Null,
            Kind::Fixed(size) => self.bytes(id, *size)?,
            Kind::Enum { symbols, .. } => {
                let symbol = symbols.get(self.count()?)?;
                self.copied(symbol)?.into()
            }
            Kind::Union(branches) => self
                .count()
                .and_then(|index| self.branch(*branches.get(index)?))?,
            Kind::Array(of) => self.blocks(|decoder| decoder.any(*of))?.into(),
            Kind::Map(of) => {
                Value::from_iter(self.blocks(|decoder| Some((decoder.text()?, decoder.any(*of)?)))?)
            }
            Kind::Record { fields, .. } => fields
                .iter()
                .map(|field| Some((self.copied(&field.name)?, self.any(field.of)?)))
                .collect::<Option<_>>()?,
        };

        self.budget.leave();
        Some(value)
    }

    fn branch(&mut self, id: Id) -> Option<Value> {
        let value = self.any(id)?;
        let label = self.avro.types[id].label();
        if self.form != Form::Standard || label == "null" {
            return Some(value);
        }

        self.allowance.spend(VALUE_BYTES)?;
        Some(Value::from_iter([(self.copied(label)?, value)]))
    }

    fn blocks<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while let count @ 1.. = take_item_count(&mut self.rest)? {
            for _ in 0..count {
                items.push(item(self)?);
            }
        }
        Some(items)
    }

    fn count(&mut self) -> Option<usize> {
        take_long(&mut self.rest)?.try_into().ok()
    }

    fn take(&mut self, size: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..size)
    }

    fn text(&mut self) -> Option<&'a str> {
        let size = self.count()?;
        let text = str::from_utf8(self.take(size)?).ok()?;
        self.copied(text)
    }

    /// Counts a text that goes into the value.
    fn copied<'t>(&mut self, text: &'t str) -> Option<&'t str> {
        self.allowance.spend_text(text.as_bytes()).map(|()| text)
    }

    fn logical(&self, id: Id) -> Option<Logical> {
        Logical::of(&self.avro.types[id])
            .filter(|_| !matches!(self.form, Form::Underlying | Form::Standard))
    }

    fn number(&mut self, id: Id) -> Option<Value> {
        let number = take_long(&mut self.rest)?;
        Some(
            self.logical(id)
                .and_then(|logical| logical.show_number(number))
                .unwrap_or(number.into()),
        )
    }

    fn bytes(&mut self, id: Id, size: usize) -> Option<Value> {
        let bytes = self.take(size)?;
        let logical = self.logical(id);
        if let Some(shown) = logical.and_then(|logical| logical.show_bytes(bytes)) {
            self.allowance
                .spend(shown.as_str().map_or(3 * VALUE_BYTES, str::len))?;
            return Some(shown);
        }

        // A string in place of a decimal would be mistaken for its digits.
        if matches!(self.form, Form::ForPeople | Form::Standard) && logical.is_none() {
            self.allowance.spend_text(bytes)?;
            return Some(
                bytes
                    .iter()
                    .copied()
                    .map(char::from)
                    .collect::<String>()
                    .into(),
            );
        }

        self.allowance
            .spend(size.saturating_mul(size_of::<Value>()))?;
        Some(bytes.into())
    }
}

//! From Avro's binary encoding to JSON. A union gives the value of its branch, and a logical type that of its
//! underlying type.

use serde_json::Value;

use super::{Avro, Id, Kind};
use crate::limits::Budget;
use crate::wire::take_zigzag;

/// How `bytes` and `fixed` appear in JSON.
#[derive(Clone, Copy)]
pub(crate) enum BytesAs {
    /// A string of the characters 0 to 255.
    Text,
    /// A list of numbers, which serde reads into a `Vec<u8>`.
    Numbers,
}

impl Avro {
    pub(crate) fn decode(&self, input: &[u8], bytes_as: BytesAs) -> Result<Value, String> {
        let mut decoder = Decoder { avro: self, rest: input, bytes_as, budget: Budget::default() };
        let value = if self.is_bare_bytes() { decoder.bytes(input.len()) } else { decoder.any(self.root) };
        value.filter(|_| decoder.rest.is_empty()).ok_or_else(|| match decoder.budget.is_spent() {
            true => "the value is too large or nested too deeply".to_owned(),
            false => format!("it departs from its schema at byte {}", input.len() - decoder.rest.len()),
        })
    }
}

struct Decoder<'a> {
    avro: &'a Avro,
    rest: &'a [u8],
    bytes_as: BytesAs,
    budget: Budget,
}

impl<'a> Decoder<'a> {
    fn any(&mut self, id: Id) -> Option<Value> {
        self.budget.enter().then_some(())?;
        let value = match &self.avro.types[id].kind {
            Kind::Primitive("boolean") => (self.take(1)? != [0]).into(),
            Kind::Primitive("int" | "long") => take_zigzag(&mut self.rest)?.into(),
            // Through its shortest text, so that 0.1 does not become 0.10000000149.
            Kind::Primitive("float") => {
                fraction(f32::from_le_bytes(self.take(4)?.try_into().ok()?).to_string().parse().ok()?)
            }
            Kind::Primitive("double") => fraction(f64::from_le_bytes(self.take(8)?.try_into().ok()?)),
            Kind::Primitive("string") => self.text()?.into(),
            Kind::Primitive("bytes") => self.count().and_then(|size| self.bytes(size))?,
            Kind::Primitive(_) | Kind::Undefined => Value::Null,
            Kind::Fixed(size) => self.bytes(*size)?,
            Kind::Enum { symbols, .. } => symbols.get(self.count()?)?.as_str().into(),
            Kind::Union(branches) => self.count().and_then(|index| self.any(*branches.get(index)?))?,
            Kind::Array(of) => self.blocks(|decoder| decoder.any(*of))?.into(),
            Kind::Map(of) => {
                Value::from_iter(self.blocks(|decoder| Some((decoder.text()?, decoder.any(*of)?)))?)
            }
            Kind::Record { fields, .. } => {
                fields.iter().map(|field| Some((&field.name, self.any(field.of)?))).collect::<Option<_>>()?
            }
        };
        self.budget.leave();
        Some(value)
    }

    fn blocks<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        loop {
            let count = take_zigzag(&mut self.rest)?;
            if count == 0 {
                return Some(items);
            }
            // A negative count is followed by the block's size in bytes.
            if count < 0 {
                self.count()?;
            }
            for _ in 0..count.unsigned_abs() {
                items.push(item(self)?);
            }
        }
    }

    fn count(&mut self) -> Option<usize> {
        take_zigzag(&mut self.rest)?.try_into().ok()
    }

    fn take(&mut self, size: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..size)
    }

    fn text(&mut self) -> Option<&'a str> {
        let size = self.count()?;
        str::from_utf8(self.take(size)?).ok()
    }

    fn bytes(&mut self, size: usize) -> Option<Value> {
        let bytes = self.take(size)?;
        Some(match self.bytes_as {
            BytesAs::Text => bytes.iter().copied().map(char::from).collect::<String>().into(),
            BytesAs::Numbers => bytes.into(),
        })
    }
}

fn fraction(number: f64) -> Value {
    if number.is_finite() { number.into() } else { number.to_string().replace("inf", "Infinity").into() }
}

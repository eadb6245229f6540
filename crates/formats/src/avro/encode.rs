//! From JSON to Avro's binary encoding.
//!
//! A union takes the first branch that fits, or the one that the value names as in Avro's JSON encoding:
//! `{"string": "a"}`. A number goes to the branch that holds it best. Only a fraction is ever rounded, and
//! only to a `float` or a `double`.

use serde_json::{Map, Value};

use super::logical::Logical;
use super::{Avro, Encode, Field, Id, Kind, Type};
use crate::json::digits;
use crate::limits::Budget;

impl Avro {
    /// Appends the encoding of a value to `out`. With `is_standard` the value is in Avro's own JSON
    /// encoding: a string is the bytes of a logical type, and an object with the name of a union's
    /// branch is that branch.
    pub fn encode(
        &self,
        value: &Value,
        is_standard: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        if self.is_bare_bytes() {
            let underlying = underlying(&self.types[self.root], value, is_standard)?;
            out.extend(bytes(underlying.as_ref().unwrap_or(value)).ok_or("expected bytes")?);
            return Ok(());
        }

        Encoder {
            avro: self,
            out,
            budget: Budget::default(),
            is_default: false,
            is_standard,
        }
        .any(self.root, value)
    }

    /// Encodes a default, which a schema has in Avro's JSON encoding.
    pub fn encode_default(&self, of: Id, value: &Value) -> Result<Vec<u8>, String> {
        let mut out = Vec::new();
        Encoder {
            avro: self,
            out: &mut out,
            budget: Budget::default(),
            is_default: true,
            is_standard: false,
        }
        .any(of, value)
        .map(|()| out)
    }
}

struct Encoder<'a> {
    avro: &'a Avro,
    out: &'a mut Vec<u8>,
    budget: Budget,
    /// Whether the value is a schema's default, in which a logical type has the form of its underlying one.
    is_default: bool,
    is_standard: bool,
}

impl Encoder<'_> {
    fn any(&mut self, id: Id, value: &Value) -> Result<(), String> {
        if !self.budget.enter() {
            return Err("the value is too large or nested too deeply".to_owned());
        }

        let of = &self.avro.types[id];
        let result = match (&of.kind, value) {
            (Kind::Union(branches), _) => self.union(branches, value),
            (_, Value::Object(_)) if digits::of(value).is_some() => self.leaf(of, value),
            (Kind::Record { fields, .. }, Value::Object(given)) => self.record(fields, given),
            (Kind::Array(of), Value::Array(items)) => {
                self.block(*of, &mut items.iter().map(|item| (None, item)))
            }
            (Kind::Map(of), Value::Object(items)) => {
                self.block(*of, &mut items.iter().map(|(key, item)| (Some(key), item)))
            }
            _ => self.leaf(of, value),
        };
        self.budget.leave();
        result
    }

    fn leaf(&mut self, of: &Type, value: &Value) -> Result<(), String> {
        let underlying = if self.is_default {
            None
        } else {
            underlying(of, value, self.is_standard)?
        };
        self.scalar(&of.kind, underlying.as_ref().unwrap_or(value))
            .ok_or_else(|| mismatch(of.label(), value))
    }

    fn scalar(&mut self, kind: &Kind, value: &Value) -> Option<()> {
        match kind {
            Kind::Primitive("null") => value.as_null()?,
            Kind::Primitive("boolean") => self.out.put_boolean(value.as_bool()?),
            Kind::Primitive("int") => self
                .out
                .put_long(i32::try_from(value.as_i64()?).ok()?.into()),
            Kind::Primitive("long") => self.out.put_long(value.as_i64()?),
            Kind::Primitive("float") => {
                let number = fraction(value)
                    .filter(|wide| wide.is_finite() == (*wide as f32).is_finite())?;
                self.keeps_integer(value, (number as f32).into())?;
                self.out.put_float(number as f32);
            }
            Kind::Primitive("double") => {
                let number = fraction(value)?;
                self.keeps_integer(value, number)?;
                self.out.put_double(number);
            }
            Kind::Primitive("string") => self.out.put_bytes(value.as_str()?.as_bytes()),
            Kind::Primitive("bytes") => self.out.put_bytes(&bytes(value)?),
            Kind::Fixed(size) => self
                .out
                .extend(bytes(value).filter(|bytes| bytes.len() == *size)?),
            Kind::Enum { symbols, .. } => self
                .out
                .put_long(symbols.iter().position(|symbol| value == symbol)? as i64),
            _ => return None,
        }
        Some(())
    }

    /// `None` if the value is an integer that `number` differs from. An id must not be rounded.
    fn keeps_integer(&self, value: &Value, number: f64) -> Option<()> {
        let integer =
            digits::of(value).filter(|text| !self.is_default && !text.contains(['.', 'e', 'E']));
        integer
            .is_none_or(|text| text == format!("{number:.0}") || text == number.to_string())
            .then_some(())
    }

    fn block(
        &mut self,
        of: Id,
        items: &mut dyn ExactSizeIterator<Item = (Option<&String>, &Value)>,
    ) -> Result<(), String> {
        self.out.begin_items(items.len());
        for (index, (key, item)) in items.enumerate() {
            if let Some(key) = key {
                self.out.put_bytes(key.as_bytes());
            }
            self.any(of, item)
                .map_err(|error| format!("{}: {error}", key.unwrap_or(&format!("item {index}"))))?;
        }
        self.out.end_items();
        Ok(())
    }

    /// An unknown field is refused, since dropping it would lose data to a typing error.
    fn record(&mut self, fields: &[Field], given: &Map<String, Value>) -> Result<(), String> {
        if let Some(unknown) = given
            .keys()
            .find(|name| fields.iter().all(|field| field.name != **name))
        {
            return Err(format!("the schema has no field {unknown}"));
        }

        for Field {
            name, of, default, ..
        } in fields
        {
            let value = given.get(name).or(default.as_ref());
            let value =
                value.ok_or_else(|| format!("the field {name} is missing and has no default"))?;

            let outer = self.is_default;
            self.is_default |= !given.contains_key(name);
            let written = self.any(*of, value);
            self.is_default = outer;
            written.map_err(|error| format!("{name}: {error}"))?;
        }
        Ok(())
    }

    fn union(&mut self, branches: &[Id], value: &Value) -> Result<(), String> {
        let types = &self.avro.types;
        let wrapper = value.as_object().filter(|members| members.len() == 1);
        let named = (0..branches.len())
            .filter_map(|index| Some((index, wrapper?.get(types[branches[index]].label())?)));

        let mut order: Vec<_> = (0..branches.len()).collect();
        if !self.is_default && digits::of(value).is_some() {
            order.sort_by_key(|index| loss(&types[branches[*index]], value));
        }
        if self.is_standard && named.clone().next().is_some() {
            order.clear();
        }

        let start = self.out.len();
        let mut nested_error = None;
        for (index, value) in order.into_iter().map(|index| (index, value)).chain(named) {
            self.out.put_long(index as i64);
            let Err(error) = self.any(branches[index], value) else {
                return Ok(());
            };

            // The branch does not fit, so its bytes are taken back.
            self.out.truncate(start);
            let of = &types[branches[index]];
            if !matches!(of.kind, Kind::Primitive(_)) || Logical::of(of).is_some() {
                nested_error = Some(error);
            }
        }

        let labels: Vec<_> = branches
            .iter()
            .map(|branch| types[*branch].label())
            .collect();
        Err(nested_error.unwrap_or_else(|| mismatch(&labels.join(" or "), value)))
    }
}

/// Ranks the branches of a union for a number. Integers and decimals hold it exactly or refuse it.
fn loss(of: &Type, value: &Value) -> u8 {
    match of.kind {
        Kind::Primitive("float")
            if value
                .as_f64()
                .is_some_and(|wide| f64::from(wide as f32) == wide) =>
        {
            1
        }
        Kind::Primitive("double") => 1,
        Kind::Primitive("float") => 2,
        _ => 0,
    }
}

fn underlying(of: &Type, value: &Value, is_standard: bool) -> Result<Option<Value>, String> {
    let Some(logical) = Logical::of(of) else {
        return Ok(None);
    };
    if is_standard
        && value.is_string()
        && matches!(of.kind, Kind::Primitive("bytes") | Kind::Fixed(_))
    {
        // Digits that were meant as a decimal mostly exceed its precision, which is checked here.
        let list = Value::from(bytes(value).ok_or("expected bytes")?);
        return logical.underlying(&list).map(|_| Some(list));
    }
    logical.underlying(value)
}

pub(super) fn mismatch(wanted: &str, value: &Value) -> String {
    if let Some(number) = digits::of(value) {
        return format!("expected {wanted}, found {number:.40}");
    }
    match value {
        Value::Object(_) => format!("expected {wanted}, found an object"),
        Value::Array(_) => format!("expected {wanted}, found an array"),
        Value::String(text) => format!("expected {wanted}, found \"{text:.40}\""),
        _ => format!("expected {wanted}, found {value}"),
    }
}

fn fraction(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some(word @ ("NaN" | "Infinity" | "-Infinity")) => word.parse().ok(),
        _ => value.as_f64().or_else(|| digits::of(value)?.parse().ok()),
    }
}

/// Bytes are a string of the characters 0 to 255, as in Avro's JSON, or a list of numbers, as serde gives
/// them.
pub(super) fn bytes(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => text.chars().map(|c| u8::try_from(c).ok()).collect(),
        _ => value
            .as_array()?
            .iter()
            .map(|item| u8::try_from(item.as_u64()?).ok())
            .collect(),
    }
}

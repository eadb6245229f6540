//! From Avro's binary encoding to Connect's values.

use std::collections::HashMap;

use klamm_connect_api::data::{Map, Schema, Struct, Value};
use klamm_formats::avro::take_long;
use klamm_formats::avro::{Avro, Id, Kind};

use super::UNION;
use crate::format::within;
use crate::limits::{Budget, VALUE_BYTES};
use crate::values::{from_bytes, from_integer, inner, union_of};

const DAMAGED: &str = "the data does not match the schema";

pub(super) struct Decoder<'a> {
    avro: &'a Avro,
    recursive: &'a HashMap<Id, Schema>,
    rest: &'a [u8],
    budget: Budget,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(avro: &'a Avro, recursive: &'a HashMap<Id, Schema>, bytes: &'a [u8]) -> Self {
        Self {
            avro,
            recursive,
            rest: bytes,
            budget: Budget::for_value(bytes.len()),
        }
    }

    /// Decodes all bytes as one value. Left-over bytes mean that the record has another schema than
    /// it names.
    pub(super) fn whole(mut self, id: Id, schema: &Schema) -> Result<Value, String> {
        let value = self.any(id, schema)?;
        if self.rest.is_empty() {
            Ok(value)
        } else {
            Err(format!("{} bytes are left over", self.rest.len()))
        }
    }

    fn any(&mut self, id: Id, schema: &Schema) -> Result<Value, String> {
        self.budget.enter()?;
        let value = match &self.avro.types[id].kind {
            Kind::Primitive("int" | "long") => from_integer(schema, self.number()?)?,
            Kind::Primitive("string") => self.text()?,
            Kind::Primitive("boolean") => (self.array()? != [0]).into(),
            Kind::Primitive("float") => f32::from_le_bytes(self.array()?).into(),
            Kind::Primitive("double") => f64::from_le_bytes(self.array()?).into(),
            Kind::Primitive("bytes") => from_bytes(schema, self.sized()?)?,
            Kind::Primitive(_) | Kind::Undefined => Value::Null,
            Kind::Fixed(size) => from_bytes(schema, self.take(*size)?)?,
            Kind::Enum { symbols, .. } => {
                let symbol = symbols.get(self.count()?).ok_or(DAMAGED)?;
                self.budget.spend(symbol.len())?;
                symbol.as_str().into()
            }
            Kind::Union(branches) => self.union(branches, schema)?,
            Kind::Array(items) => self.list(*items, schema)?,
            Kind::Map(of) => {
                let values = inner(schema.value_schema())?;
                Map::merged(
                    self.blocks(|decoder| Ok((decoder.text()?, decoder.any(*of, values)?)))?,
                )
                .into()
            }
            Kind::Record { .. } => self.record(id, schema)?,
        };
        self.budget.leave();
        Ok(value)
    }

    fn record(&mut self, id: Id, schema: &Schema) -> Result<Value, String> {
        let fields = self.avro.types[id].fields();
        let whole = self.recursive.get(&id);
        let schema = whole.unwrap_or(schema);
        // This happens only for a default within the record that is still being interpreted.
        if schema.fields().len() != fields.len() {
            return Err(DAMAGED.to_owned());
        }

        let mut values = Vec::with_capacity(fields.len());
        for (field, own) in fields.iter().zip(schema.fields()) {
            // In data without a schema, each value gets a copy of its name.
            self.budget.spend(if self.recursive.is_empty() {
                0
            } else {
                field.name.len()
            })?;
            values.push(
                self.any(field.of, &own.schema)
                    .map_err(within(&field.name))?,
            );
        }
        Ok(Struct::from_values(schema, values).into())
    }

    fn union(&mut self, branches: &[Id], schema: &Schema) -> Result<Value, String> {
        let index = self.count()?;
        let types = &self.avro.types;
        let branch = *branches.get(index).ok_or(DAMAGED)?;
        if types[branch].is_null() {
            return Ok(Value::Null);
        }
        if schema.name() != Some(UNION) {
            return self.any(branch, schema);
        }

        self.budget.spend(
            schema
                .fields()
                .iter()
                .map(|field| VALUE_BYTES + field.name.len())
                .sum(),
        )?;

        // The union's struct has no field for the null branch.
        let member = branches[..index]
            .iter()
            .filter(|earlier| !types[**earlier].is_null())
            .count();
        Ok(union_of(
            schema,
            member,
            self.any(branch, &schema.fields()[member].schema)?,
        ))
    }

    fn list(&mut self, items: Id, schema: &Schema) -> Result<Value, String> {
        let values = inner(schema.value_schema())?;
        Ok(
            match (schema.key_schema(), self.avro.types[items].fields()) {
                (Some(keys), [key, value]) => Map::merged(self.blocks(|decoder| {
                    Ok((decoder.any(key.of, keys)?, decoder.any(value.of, values)?))
                })?)
                .into(),
                _ => self.blocks(|decoder| decoder.any(items, values))?.into(),
            },
        )
    }

    fn blocks<T>(
        &mut self,
        item: impl Fn(&mut Self) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        let mut items = Vec::new();
        loop {
            let count = self.number()?;
            if count == 0 {
                return Ok(items);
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

    fn number(&mut self) -> Result<i64, &'static str> {
        take_long(&mut self.rest).ok_or(DAMAGED)
    }

    fn count(&mut self) -> Result<usize, &'static str> {
        self.number()?.try_into().map_err(|_| DAMAGED)
    }

    fn take(&mut self, size: usize) -> Result<&'a [u8], &'static str> {
        self.rest.split_off(..size).ok_or(DAMAGED)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        self.take(N)?.try_into().map_err(|_| DAMAGED)
    }

    fn sized(&mut self) -> Result<&'a [u8], &'static str> {
        self.count().and_then(|size| self.take(size))
    }

    fn text(&mut self) -> Result<Value, &'static str> {
        str::from_utf8(self.sized()?)
            .map(Value::from)
            .map_err(|_| "a string is not UTF-8")
    }
}

//! From a decoded Protobuf message to Connect's values.

use klamm_connect_api::data::{Map, Schema, SchemaAndValue, Struct, Type, Value};
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, OneofDescriptor, ReflectMessage, Value as Proto,
};

use super::interpret::{InterpretedMessage, Member};
use super::{ProtobufFormat, logical};
use crate::format::within;
use crate::limits::{Budget, VALUE_BYTES};
use crate::values::{self, from_integer, inner, union_of};

pub(super) fn root(
    format: &ProtobufFormat,
    of: &InterpretedMessage,
    message: &DynamicMessage,
    encoded: usize,
) -> Result<SchemaAndValue, String> {
    let value = Decoder {
        format,
        of,
        budget: Budget::for_value(encoded),
    }
    .message(&of.schema, message)?;
    Ok(if of.recursive.is_empty() {
        SchemaAndValue::new(of.schema.clone(), value)
    } else {
        values::schemaless(value)
    })
}

struct Decoder<'a> {
    format: &'a ProtobufFormat,
    of: &'a InterpretedMessage,
    /// Bounds the depth and the memory of the value, since a few bytes can stand for a huge one.
    budget: Budget,
}

impl Decoder<'_> {
    fn message(&mut self, schema: &Schema, message: &DynamicMessage) -> Result<Value, String> {
        let descriptor = message.descriptor();
        // A message that is no struct in Connect is a logical type, or a wrapper whose field 1 is the value.
        if schema.kind() != Type::Struct {
            return match logical::name_of(descriptor.full_name()) {
                Some(_) => logical::value(schema, message, self.format.rounds),
                None => self.field(
                    schema,
                    message,
                    &descriptor.get_field(1).ok_or("a wrapper has no value")?,
                ),
            };
        }

        if let Some((extension, _)) = message.extensions().next() {
            return Err(format!(
                "Connect cannot represent the extension {}",
                extension.full_name()
            ));
        }
        if let Some(field) = message.unknown_fields().next()
            && self.format.refuses_unknown
        {
            return Err(format!(
                "{} has no field {}; klamm.fail.unknown.fields=false drops its value",
                descriptor.full_name(),
                field.number()
            ));
        }

        let of = self.of;
        let name = descriptor.full_name();
        // Inside a recursive message, `schema` is an empty placeholder for the whole one.
        let schema = of.recursive.get(name).unwrap_or(schema);
        let mut values = Vec::with_capacity(schema.fields().len());
        // `members` has the Protobuf field or oneof for each field of the struct, in the same order.
        for (member, own) in of.members[name].iter().zip(schema.fields()) {
            self.budget.spend(VALUE_BYTES + own.name.len())?;
            let value = match member {
                // The flag says that an absent field is null, and not Protobuf's default.
                Member::Field(field, true) if !message.has_field(field) => Ok(Value::Null),
                Member::Field(field, _) => self.field(&own.schema, message, field),
                Member::Oneof(oneof) => self.oneof(&own.schema, message, oneof),
            };
            values.push(value.map_err(within(&own.name))?);
        }
        Ok(Struct::from_values(schema, values).into())
    }

    fn oneof(
        &mut self,
        schema: &Schema,
        message: &DynamicMessage,
        oneof: &OneofDescriptor,
    ) -> Result<Value, String> {
        let Some((index, field)) = oneof
            .fields()
            .enumerate()
            .find(|(_, field)| message.has_field(field))
        else {
            return Ok(Value::Null);
        };

        self.budget.spend(
            schema
                .fields()
                .iter()
                .map(|field| VALUE_BYTES + field.name.len())
                .sum(),
        )?;
        Ok(union_of(
            schema,
            index,
            self.field(&schema.fields()[index].schema, message, &field)?,
        ))
    }

    fn field(
        &mut self,
        schema: &Schema,
        message: &DynamicMessage,
        field: &FieldDescriptor,
    ) -> Result<Value, String> {
        self.any(schema, &field.kind(), &message.get_field(field))
    }

    fn any(&mut self, schema: &Schema, kind: &Kind, value: &Proto) -> Result<Value, String> {
        self.budget.enter()?;
        let value = match value {
            Proto::Bool(truth) => (*truth).into(),
            // The schema may narrow it to int8 or int16.
            Proto::I32(number) => from_integer(schema, (*number).into())?,
            Proto::I64(number) => (*number).into(),
            Proto::U32(number) => i64::from(*number).into(),
            Proto::U64(number) => i64::try_from(*number)
                .map_err(|_| "the number is too large for Connect's int64")?
                .into(),
            Proto::F32(number) => (*number).into(),
            Proto::F64(number) => (*number).into(),
            Proto::String(text) => text.as_str().into(),
            Proto::Bytes(bytes) => bytes[..].into(),
            Proto::EnumNumber(number) if schema.kind() == Type::Int32 => (*number).into(),
            Proto::EnumNumber(number) => {
                match kind
                    .as_enum()
                    .and_then(|symbols| symbols.get_value(*number))
                {
                    Some(symbol) => symbol.name().into(),
                    None => {
                        return Err(format!(
                            "the enum has no value {number}; int.for.enums=true reads it as a number"
                        ));
                    }
                }
            }
            Proto::Message(message) => self.message(schema, message)?,
            Proto::List(entries) if schema.kind() == Type::Map => {
                let pairs = entries
                    .iter()
                    .filter_map(Proto::as_message)
                    .map(|entry| self.entry(schema, entry));
                Map::merged(pairs.collect::<Result<Vec<_>, _>>()?).into()
            }
            Proto::List(items) => {
                let schema = inner(schema.value_schema())?;
                items
                    .iter()
                    .map(|item| self.any(schema, kind, item))
                    .collect::<Result<Vec<_>, _>>()?
                    .into()
            }
            Proto::Map(map) => {
                let keys = inner(schema.key_schema())?;
                let values = inner(schema.value_schema())?;
                let of = kind
                    .as_message()
                    .ok_or("a map has no entries")?
                    .map_entry_value_field()
                    .kind();

                // The decoder's order differs from run to run.
                let mut pairs: Vec<_> = map.iter().collect();
                pairs.sort_by_key(|(key, _)| *key);
                // `kind` matters only for enums, which a key cannot be.
                let pairs = pairs.into_iter().map(|(key, value)| {
                    Ok((
                        self.any(keys, kind, &key.clone().into())?,
                        self.any(values, &of, value)?,
                    ))
                });
                pairs.collect::<Result<Map, String>>()?.into()
            }
        };
        self.budget.leave();
        Ok(value)
    }

    /// Reads one pair of a map that is declared as a repeated message.
    fn entry(&mut self, map: &Schema, entry: &DynamicMessage) -> Result<(Value, Value), String> {
        let mut part = |name, schema| {
            let field = entry
                .descriptor()
                .get_field_by_name(name)
                .ok_or("a map entry is not a key-value pair")?;
            if field.supports_presence() && !entry.has_field(&field) {
                Ok(Value::Null)
            } else {
                self.field(inner(schema)?, entry, &field)
            }
        };
        Ok((
            part("key", map.key_schema())?,
            part("value", map.value_schema())?,
        ))
    }
}

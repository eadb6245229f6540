//! From Connect's values to Protobuf's binary encoding, with fields in the order of their numbers as in Java.
//!
//! The message need not be the one that was derived from the data, so fields are matched by name.

use klamm_connect_api::data::{Struct, Value};
use klamm_formats::avro::Encode;
use prost_reflect::prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::{ProtobufFormat, is_union, logical, wrapped};
use crate::format::within;
use crate::values::{self, field_value, in_java_order, mismatch};

type Fields<'v> = Vec<(FieldDescriptor, &'v Value)>;

pub(super) fn message(
    format: &ProtobufFormat,
    of: &MessageDescriptor,
    value: &Value,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    if let Value::Struct(value) = value {
        let mut given = Vec::with_capacity(value.values().len());
        collect(format, of, value, &mut given)?;
        return fields(format, of, given, out);
    }

    match (logical::name_of(of.full_name()), wrapped(of)) {
        (Some(name), _) => fields(
            format,
            of,
            of.fields().zip(&logical::fields(name, value)?).collect(),
            out,
        ),
        (_, Some(only)) => field(format, &only, value, out),
        _ => Err(mismatch(of.full_name(), value)),
    }
}

/// Finds the field for each value that is not null.
fn collect<'v>(
    format: &ProtobufFormat,
    of: &MessageDescriptor,
    from: &'v Struct,
    given: &mut Fields<'v>,
) -> Result<(), String> {
    for (index, own) in from.schema().fields().iter().enumerate() {
        match field_value(from, index, format.keeps_nulls) {
            Value::Null => {}
            Value::Struct(union) if is_union(union.schema()) => collect(format, of, union, given)?,
            value => {
                let scrubbed = || of.get_field_by_name(&format.naming.simple(&own.name).ok()?);
                let lost = || {
                    format!(
                        "the registered schema has no field {}, so its value would be lost",
                        own.name
                    )
                };
                given.push((
                    of.get_field_by_name(&own.name)
                        .or_else(scrubbed)
                        .ok_or_else(lost)?,
                    value,
                ));
            }
        }
    }
    Ok(())
}

fn fields(
    format: &ProtobufFormat,
    of: &MessageDescriptor,
    mut given: Fields<'_>,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let is_given = |field: &FieldDescriptor| given.iter().any(|(known, _)| known == field);
    if let Some(missing) = of
        .fields()
        .find(|field| field.is_required() && !is_given(field))
    {
        return Err(format!("the required field {} is missing", missing.name()));
    }

    // A reader keeps only the last member of a oneof.
    if let Some(oneof) = of
        .oneofs()
        .find(|oneof| oneof.fields().len() > 1 && oneof.fields().filter(is_given).count() > 1)
    {
        return Err(format!(
            "several members of the oneof {} have a value",
            oneof.name()
        ));
    }

    given.sort_by_key(|(field, _)| field.number());
    for (own, value) in &given {
        field(format, own, value, out).map_err(within(own.name()))?;
    }
    Ok(())
}

fn field(
    format: &ProtobufFormat,
    of: &FieldDescriptor,
    value: &Value,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let kind = of.kind();
    let is_repeated = of.is_list() || of.is_map();
    match (value, &kind) {
        (Value::Map(map), Kind::Message(entry)) if is_repeated => {
            // Each pair is a message, in which a null is an absent field. The order of Java's `HashMap` gives the
            // same bytes as Confluent's converter.
            for (key, value) in in_java_order(map) {
                let parts = [("key", key), ("value", value)]
                    .into_iter()
                    .filter(|(_, part)| !part.is_null());
                let given = parts
                    .map(|(name, part)| Some((entry.get_field_by_name(name)?, part)))
                    .collect::<Option<_>>();
                let given = given.ok_or("expected an array, found map")?;
                delimited(of, out, |out| fields(format, entry, given, out))?;
            }
            Ok(())
        }
        // An empty list goes to the next arm, which writes nothing for it.
        (Value::Array(items), _) if of.is_packed() && !items.is_empty() => {
            delimited(of, out, |out| {
                for item in items {
                    scalar(&kind, item, out)?;
                }
                Ok(())
            })
        }
        (Value::Array(items), _) if is_repeated => {
            for item in items {
                single(format, of, item, out)?;
            }
            Ok(())
        }
        _ if is_repeated => Err(mismatch("an array", value)),
        _ => {
            let start = out.len();
            single(format, of, value, out)?;

            // A field without presence leaves out its default. In every type, that is only zero
            // bytes after the key.
            let key_bytes = prost_reflect::prost::encoding::key_len(of.number());
            if !of.supports_presence() && out[start + key_bytes..].iter().all(|byte| *byte == 0) {
                out.truncate(start);
            }
            Ok(())
        }
    }
}

fn single(
    format: &ProtobufFormat,
    of: &FieldDescriptor,
    value: &Value,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    match of.kind() {
        Kind::Message(nested) if of.is_group() => {
            encode_key(of.number(), WireType::StartGroup, out);
            message(format, &nested, value, out)?;
            encode_key(of.number(), WireType::EndGroup, out);
            Ok(())
        }
        Kind::Message(nested) => delimited(of, out, |out| message(format, &nested, value, out)),
        kind => {
            encode_key(of.number(), kind.wire_type(), out);
            scalar(&kind, value, out)
        }
    }
}

fn delimited(
    of: &FieldDescriptor,
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), String>,
) -> Result<(), String> {
    let mut content = Vec::new();
    write(&mut content)?;
    encode_key(of.number(), WireType::LengthDelimited, out);
    sized(&content, out);
    Ok(())
}

fn sized(bytes: &[u8], out: &mut Vec<u8>) {
    encode_varint(bytes.len() as u64, out);
    out.extend(bytes);
}

fn scalar(kind: &Kind, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    match (kind, value) {
        (Kind::Bool, Value::Boolean(truth)) => out.push((*truth).into()),
        (Kind::String | Kind::Bytes, Value::String(text)) => sized(text.as_bytes(), out),
        (Kind::Bytes, Value::Bytes(bytes)) => sized(bytes, out),
        (Kind::Float, _) => out.extend(values::float(value)?.to_le_bytes()),
        (Kind::Double, _) => out.extend(values::double(value)?.to_le_bytes()),
        (Kind::Enum(symbols), Value::String(name)) => {
            let symbol = symbols.get_value_by_name(name).ok_or_else(|| {
                format!("the string is not a value of the enum {}", symbols.name())
            })?;
            encode_varint(i64::from(symbol.number()) as u64, out);
        }
        (Kind::Int32 | Kind::Enum(_), _) => {
            encode_varint(i64::from(integer::<i32>(value)?) as u64, out)
        }
        (Kind::Int64, _) => encode_varint(integer::<i64>(value)? as u64, out),
        (Kind::Uint32, _) => encode_varint(integer::<u32>(value)?.into(), out),
        (Kind::Uint64, _) => encode_varint(integer(value)?, out),
        (Kind::Sint32, _) => out.put_long(integer::<i32>(value)?.into()),
        (Kind::Sint64, _) => out.put_long(integer(value)?),
        (Kind::Fixed32, _) => out.extend(integer::<u32>(value)?.to_le_bytes()),
        (Kind::Fixed64, _) => out.extend(integer::<u64>(value)?.to_le_bytes()),
        (Kind::Sfixed32, _) => out.extend(integer::<i32>(value)?.to_le_bytes()),
        (Kind::Sfixed64, _) => out.extend(integer::<i64>(value)?.to_le_bytes()),
        _ => return Err(mismatch(&format!("{kind:?}"), value)),
    }
    Ok(())
}

fn integer<T: TryFrom<i64>>(value: &Value) -> Result<T, String> {
    let number = value
        .as_i64()
        .ok_or_else(|| mismatch("an integer", value))?;
    number
        .try_into()
        .map_err(|_| "the number is beyond the range of its field".to_owned())
}

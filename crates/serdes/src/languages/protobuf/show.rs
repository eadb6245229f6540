//! A decoded message in Protobuf's JSON mapping, with the field names of its file and all integers as numbers.
//!
//! A well-known type whose value has no JSON form is shown as its fields, and an `Any` of an unknown type as
//! its bytes. So every valid record can be shown.
//!
//! With a reader's version of the message, renamed fields and symbols have the reader's names, and the
//! fields that the writer lacks have their defaults.

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_formats::json::digits;
use prost_reflect::{
    DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage, SerializeOptions,
    Value as Proto,
};
use serde_json::{Map, Value, json};

use super::decode::{packed_type, regrouped_message};
use super::versions::{same_field, same_symbol};

/// The well-known types with a form of their own, besides `Any` and the wrappers.
const SPECIAL: [&str; 6] = [
    "Timestamp",
    "Duration",
    "FieldMask",
    "Struct",
    "Value",
    "ListValue",
];

pub(crate) fn to_json(message: &DynamicMessage, reader: Option<&MessageDescriptor>) -> Value {
    special(message).unwrap_or_else(|| fields(message, reader).into())
}

fn special(message: &DynamicMessage) -> Option<Value> {
    let of = message.descriptor();
    match of.full_name().strip_prefix("google.protobuf.")? {
        "Any" => any(message),
        name if SPECIAL.contains(&name) => message
            .serialize_with_options(serde_json::value::Serializer, &SerializeOptions::new())
            .ok(),
        name if name.ends_with("Value") && of.fields().len() == 1 => {
            fields(message, None).remove("value")
        }
        _ => None,
    }
}

fn any(message: &DynamicMessage) -> Option<Value> {
    let url = message.get_field_by_number(1)?;
    let bytes = message.get_field_by_number(2)?;
    let url = url.as_str()?;
    let bytes = bytes.as_bytes()?;

    let packed = packed_type(&message.descriptor(), url.as_bytes())
        .and_then(|of| regrouped_message(of, bytes).ok());
    Some(
        match packed.as_ref().map(|packed| special(packed).ok_or(packed)) {
            None => json!({"@type": url, "value": BASE64_STANDARD.encode(bytes)}),
            Some(Ok(value)) => json!({"@type": url, "value": value}),
            Some(Err(packed)) => [("@type".to_owned(), url.into())]
                .into_iter()
                .chain(fields(packed, None))
                .collect(),
        },
    )
}

fn fields(message: &DynamicMessage, reader: Option<&MessageDescriptor>) -> Map<String, Value> {
    let of = message.descriptor();
    let mut members = Map::new();
    for field in of.fields() {
        // A field without presence is always shown, since its default cannot be told from an unset value.
        if !field.supports_presence() || message.has_field(&field) {
            let read = reader.and_then(|reader| same_field(reader, &field));
            let read_kind = read.as_ref().map(|read| read.kind());
            members.insert(
                read.as_ref().unwrap_or(&field).name().to_owned(),
                value(
                    &field.kind(),
                    read_kind.as_ref(),
                    &message.get_field(&field),
                ),
            );
        }
    }

    for field in reader.iter().flat_map(|reader| reader.fields()) {
        let is_new =
            of.get_field(field.number()).is_none() && of.get_field_by_name(field.name()).is_none();
        if is_new && !field.supports_presence() {
            let default = Proto::default_value_for_field(&field);
            members.insert(
                field.name().to_owned(),
                value(&field.kind(), None, &default),
            );
        }
    }

    members.extend(message.extensions().map(|(extension, given)| {
        (
            format!("[{}]", extension.full_name()),
            value(&extension.kind(), None, given),
        )
    }));
    members
}

/// A number that neither version has a name for stays a number.
fn symbol(kind: &Kind, read: Option<&Kind>, number: i32) -> Value {
    let written = kind.as_enum().and_then(|symbols| symbols.get_value(number));
    let own = read
        .and_then(Kind::as_enum)
        .and_then(|reader| match &written {
            Some(written) => same_symbol(reader, written),
            None => reader.get_value(number),
        });
    own.or(written)
        .map_or(number.into(), |symbol| symbol.name().into())
}

/// `read` is the reader's type in the place of `kind`.
fn value(kind: &Kind, read: Option<&Kind>, given: &Proto) -> Value {
    match given {
        Proto::Bool(truth) => (*truth).into(),
        Proto::I32(number) => (*number).into(),
        Proto::I64(number) => (*number).into(),
        Proto::U32(number) => (*number).into(),
        Proto::U64(number) => (*number).into(),
        Proto::F32(number) => digits::float(*number),
        Proto::F64(number) => digits::double(*number),
        Proto::String(text) => text.as_str().into(),
        Proto::Bytes(bytes) => BASE64_STANDARD.encode(bytes).into(),
        Proto::EnumNumber(number) => match kind.as_enum() {
            Some(symbols) if symbols.full_name() == "google.protobuf.NullValue" => Value::Null,
            _ => symbol(kind, read, *number),
        },
        Proto::Message(message) => to_json(message, read.and_then(Kind::as_message)),
        Proto::List(items) => items.iter().map(|item| value(kind, read, item)).collect(),
        Proto::Map(map) => {
            // The type of a map is always its entry message, so the fallback is never used.
            let of = kind
                .as_message()
                .map_or(Kind::Bytes, |entry| entry.map_entry_value_field().kind());
            let read = read
                .and_then(Kind::as_message)
                .filter(|entry| entry.is_map_entry())
                .map(|entry| entry.map_entry_value_field().kind());
            let name = |key: &MapKey| {
                key.as_str().map_or_else(
                    || value(kind, None, &key.clone().into()).to_string(),
                    str::to_owned,
                )
            };
            let mut pairs: Vec<_> = map.iter().collect();
            // The decoded map is a hash map, whose order would differ from run to run.
            pairs.sort_by_key(|(key, _)| *key);
            pairs
                .into_iter()
                .map(|(key, item)| (name(key), value(&of, read.as_ref(), item)))
                .collect()
        }
    }
}

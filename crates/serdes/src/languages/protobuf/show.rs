//! A decoded message in Protobuf's JSON mapping, with the field names of its file and all integers as numbers.
//!
//! A well-known type whose value has no JSON form is shown as its fields, and an `Any` of an unknown type as
//! its bytes. So every valid record can be shown.

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_formats::json::digits;
use prost_reflect::{
    DynamicMessage, Kind, MapKey, ReflectMessage, SerializeOptions, Value as Proto,
};
use serde_json::{Map, Value, json};

use super::decode::{packed_type, regrouped_message};

/// The well-known types with a form of their own, besides `Any` and the wrappers.
const SPECIAL: [&str; 6] = [
    "Timestamp",
    "Duration",
    "FieldMask",
    "Struct",
    "Value",
    "ListValue",
];

pub(crate) fn to_json(message: &DynamicMessage) -> Value {
    special(message).unwrap_or_else(|| fields(message).into())
}

fn special(message: &DynamicMessage) -> Option<Value> {
    let of = message.descriptor();
    match of.full_name().strip_prefix("google.protobuf.")? {
        "Any" => any(message),
        name if SPECIAL.contains(&name) => message
            .serialize_with_options(serde_json::value::Serializer, &SerializeOptions::new())
            .ok(),
        name if name.ends_with("Value") && of.fields().len() == 1 => {
            fields(message).remove("value")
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
                .chain(fields(packed))
                .collect(),
        },
    )
}

fn fields(message: &DynamicMessage) -> Map<String, Value> {
    let of = message.descriptor();
    let shown = of
        .fields()
        .filter(|field| !field.supports_presence() || message.has_field(field));
    let own = shown.map(|field| {
        (
            field.name().to_owned(),
            value(&field.kind(), &message.get_field(&field)),
        )
    });
    own.chain(message.extensions().map(|(extension, given)| {
        (
            format!("[{}]", extension.full_name()),
            value(&extension.kind(), given),
        )
    }))
    .collect()
}

fn value(kind: &Kind, given: &Proto) -> Value {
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
            symbols => symbols
                .and_then(|symbols| symbols.get_value(*number))
                .map_or((*number).into(), |symbol| symbol.name().into()),
        },
        Proto::Message(message) => to_json(message),
        Proto::List(items) => items.iter().map(|item| value(kind, item)).collect(),
        Proto::Map(map) => {
            let of = kind
                .as_message()
                .map_or(Kind::Bytes, |entry| entry.map_entry_value_field().kind());
            let name = |key: &MapKey| {
                key.as_str().map_or_else(
                    || value(kind, &key.clone().into()).to_string(),
                    str::to_owned,
                )
            };
            let mut pairs: Vec<_> = map.iter().collect();
            pairs.sort_by_key(|(key, _)| *key);
            pairs
                .into_iter()
                .map(|(key, item)| (name(key), value(&of, item)))
                .collect()
        }
    }
}

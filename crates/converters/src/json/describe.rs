//! From a Connect schema to a JSON Schema. Keywords and properties are in Confluent's order, since
//! the order is part of the registered text.

use klamm_connect_api::data::{DECIMAL, Schema, Type};
use klamm_serdes::unstable::{hash_order, hash_order_from};
use serde_json::{Map, Value as Json, json};

use super::discriminators::Discriminators;
use super::write::Encoder;
use super::{ENUM, JsonFormat, NULL_SYMBOL, UNION};
use crate::format::within;
use crate::values::{has_text_keys, inner, symbols};

/// Describes a schema. `index` is the position of a field in its struct. It is written down, since
/// the properties of an object have no order.
pub(super) fn any(
    format: &JsonFormat,
    schema: &Schema,
    index: Option<usize>,
) -> Result<Json, String> {
    let null = schema.is_optional().then(|| Ok(json!({"type": "null"})));
    let branches: Result<Json, String> = match schema.name() {
        Some(UNION) => {
            let members = schema
                .fields()
                .iter()
                .enumerate()
                .map(|(at, member)| required(format, &member.schema, Some(at)));
            null.into_iter().chain(members).collect()
        }
        _ if null.is_some() => null
            .into_iter()
            .chain([required(format, schema, None)])
            .collect(),
        _ => return required(format, schema, index),
    };

    let index = index.map(|index| ("connect.index", index.into()));
    Ok(index.into_iter().chain([("oneOf", branches?)]).collect())
}

/// Describes a schema as if it were not optional.
fn required(format: &JsonFormat, schema: &Schema, index: Option<usize>) -> Result<Json, String> {
    let is_enum = schema.kind() == Type::String && schema.parameters().contains_key(ENUM);
    let keyword = match schema.kind() {
        Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64 => Some("integer"),
        Type::Bytes if schema.name() == Some(DECIMAL) && format.has_numeric_decimals => {
            Some("number")
        }
        Type::Float32 | Type::Float64 => Some("number"),
        // In Confluent's order a boolean's `type` comes last, so it is set below. An enum has no `type`.
        Type::Boolean => None,
        Type::String | Type::Bytes => (!is_enum).then_some("string"),
        Type::Map if has_text_keys(schema) => Some("object"),
        Type::Array | Type::Map => Some("array"),
        Type::Struct => Some("object"),
    };
    // JSON's type tells these apart. All others need `connect.type` to be read back as they were.
    let is_plain = matches!(
        schema.kind(),
        Type::Boolean | Type::String | Type::Array | Type::Struct
    );

    let mut json = Map::new();
    let mut set =
        |name: &str, value: Option<Json>| json.extend(value.map(|value| (name.to_owned(), value)));
    set("type", keyword.map(Json::from));
    set(
        "additionalProperties",
        (schema.kind() == Type::Struct && !format.is_open).then_some(false.into()),
    );
    set("title", schema.name().map(Json::from));
    set("description", schema.documentation().map(Json::from));
    set("default", default(format, schema)?);
    set("connect.index", index.map(Json::from));
    set("connect.version", schema.schema_version().map(Json::from));
    set(
        "connect.type",
        (!is_plain).then(|| schema.kind().name().into()),
    );
    set("connect.parameters", parameters(schema));

    match schema.kind() {
        Type::Boolean => set("type", Some("boolean".into())),
        Type::String if is_enum => {
            // The symbols are parameters of the schema. `NULL_SYMBOL` becomes JSON's null.
            let values = symbols(schema, ENUM)
                .map(|(symbol, _)| Some(symbol).filter(|symbol| *symbol != NULL_SYMBOL));
            set("enum", Some(values.collect()))
        }
        Type::Array => set(
            "items",
            Some(any(format, inner(schema.value_schema())?, None)?),
        ),
        Type::Map if has_text_keys(schema) => set(
            "additionalProperties",
            Some(any(format, inner(schema.value_schema())?, None)?),
        ),
        Type::Map => {
            let pair = Schema::structure().field("key", inner(schema.key_schema())?.clone());
            let pair = pair.field("value", inner(schema.value_schema())?.clone());
            set(
                "items",
                Some(json!({"type": "object", "properties": properties(format, &pair)?})),
            )
        }
        Type::Struct => set(
            "properties",
            (!schema.fields().is_empty()).then_some(properties(format, schema)?),
        ),
        _ => {}
    }
    Ok(json.into())
}

fn properties(format: &JsonFormat, schema: &Schema) -> Result<Json, String> {
    let names = hash_order(schema.fields().iter().map(|field| &field.name));
    let described = names.into_iter().filter_map(|name| {
        let index = schema.field_index(name)?;
        Some(
            any(format, &schema.fields()[index].schema, Some(index))
                .map(|json| (name, json))
                .map_err(within(name)),
        )
    });
    described.collect()
}

fn parameters(schema: &Schema) -> Option<Json> {
    let names = schema.parameters_in_order().map(|(name, _)| name);
    let names = hash_order_from(
        16,
        names.filter(|name| !name.starts_with("io.confluent.connect.json")),
    );
    // Java copies the names into a second map, which is only as large as it has to be.
    let names = hash_order_from(names.len(), names);
    (!names.is_empty()).then(|| {
        names
            .into_iter()
            .map(|name| (name, schema.parameters()[name].as_str()))
            .collect()
    })
}

fn default(format: &JsonFormat, schema: &Schema) -> Result<Option<Json>, String> {
    let Some(value) = schema.default_value() else {
        return Ok(None);
    };

    let mut encoder = Encoder {
        format,
        discriminators: &Discriminators::default(),
        out: String::new(),
    };
    encoder.any(Some(schema), value, None)?;

    // The tree would round a long decimal, so such a default is left out. Records have its value anyway.
    let text = klamm_connect_api::data::json::with_long_numbers_quoted(encoder.out.as_bytes());
    if text.len() == encoder.out.len() {
        serde_json::from_slice(&text)
            .map(Some)
            .map_err(|error| error.to_string())
    } else {
        Ok(None)
    }
}

//! Data without a schema. It is written as the record `Anything`, which has one optional field for each type.

use klamm_connect_api::data::{Map, Value};
use klamm_formats::avro::Encode;
use serde_json::json;

use super::MAP_ENTRY;
use crate::format::SchemaDescription;
use crate::values::{in_java_order, mismatch};

pub(super) const NAME: &str = "io.confluent.connect.avro.Anything";
const PRIMITIVES: [&str; 7] = [
    "boolean", "bytes", "double", "float", "int", "long", "string",
];
const FIELDS: usize = PRIMITIVES.len() + 2;

pub(super) fn described() -> SchemaDescription {
    let pair = ["key", "value"].map(|name| json!({"name": name, "type": NAME}));
    let lists = [
        ("array", json!(NAME)),
        (
            "map",
            json!({"type": "record", "name": MAP_ENTRY, "fields": pair}),
        ),
    ];
    let lists = lists.map(|(name, items)| (name, json!({"type": "array", "items": items})));

    let types = PRIMITIVES
        .map(|name| (name, json!(name)))
        .into_iter()
        .chain(lists);
    let fields: Vec<_> = types
        .map(|(name, of)| json!({"name": name, "type": ["null", of], "default": null}))
        .collect();

    let text = json!({"type": "record", "name": NAME, "fields": fields}).to_string();
    SchemaDescription {
        text,
        name: Some(NAME.to_owned()),
    }
}

pub(super) fn write(value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    // The number is the field's position in `described`: `PRIMITIVES`, then the array and the map.
    let field = match value {
        Value::Null => {
            out.extend([0; FIELDS]);
            return Ok(());
        }
        Value::Boolean(_) => 0,
        Value::Bytes(_) => 1,
        Value::Float64(_) => 2,
        Value::Float32(_) => 3,
        Value::Int8(_) | Value::Int16(_) | Value::Int32(_) => 4,
        Value::Int64(_) => 5,
        Value::String(_) => 6,
        Value::Array(_) => 7,
        Value::Map(_) => 8,
        _ => {
            return Err(mismatch(
                "a primitive, array or map, since the value has no schema",
                value,
            ));
        }
    };

    // Each field is a union of null and its type. A 0 chooses null, and a 1 the value that follows.
    out.extend(&[0; FIELDS][..field]);
    out.put_long(1);
    match value {
        Value::Boolean(truth) => out.put_boolean(*truth),
        Value::Float64(number) => out.put_double(*number),
        Value::Float32(number) => out.put_float(*number),
        Value::Array(items) => block(items.len(), &mut items.iter(), out)?,
        // The order of Java's `HashMap` gives the same bytes as Confluent's converter.
        Value::Map(map) => block(
            map.len(),
            &mut in_java_order(map)
                .into_iter()
                .flat_map(|(key, value)| [key, value]),
            out,
        )?,
        // Integers, strings and bytes are left. Avro encodes an int like a long, and a string like bytes.
        _ => match value.as_i64() {
            Some(number) => out.put_long(number),
            None => out.put_bytes(value.as_bytes().unwrap_or_default()),
        },
    }

    out.extend(&[0; FIELDS][field + 1..]);
    Ok(())
}

fn block(
    count: usize,
    values: &mut dyn Iterator<Item = &Value>,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    out.begin_items(count);
    for value in values {
        write(value, out)?;
    }
    out.end_items();
    Ok(())
}

/// Returns the value that a decoded `Anything` stands for.
pub(super) fn unwrapped(value: Value) -> Value {
    match value {
        Value::Struct(of) => of
            .into_values()
            .into_iter()
            .find(|field| !field.is_null())
            .map_or(Value::Null, unwrapped),
        Value::Array(items) => Value::Array(items.into_iter().map(unwrapped).collect()),
        Value::Map(map) => Map::merged(
            map.into_iter()
                .map(|(key, value)| (unwrapped(key), unwrapped(value))),
        )
        .into(),
        _ => value,
    }
}

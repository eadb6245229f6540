//! Writes Avro container files.

use klamm_connect_api::data::Value;
use klamm_formats::avro::{Codec, Encode, FileWriter};
use serde_json::{Value as Json, json};

use super::format::Draft;
use super::shape::{PRECISION, Shape};
use crate::types::Kind;

pub(super) fn encode(draft: &Draft, is_deflated: bool) -> Result<Vec<u8>, &'static str> {
    let codec = if is_deflated {
        Codec::Deflate
    } else {
        Codec::Null
    };
    let mut file = FileWriter::new(&schema(&draft.shape, "Value").to_string(), codec, &[]);
    for value in &draft.values {
        put(file.next_record(), &draft.shape, value)?;
    }
    Ok(file.finish())
}

fn schema(shape: &Shape, name: &str) -> Json {
    let logical =
        |physical: &str, logical: &str| json!({ "type": physical, "logicalType": logical });
    match shape {
        Shape::Struct(fields) => record_schema(fields, name),
        Shape::List(items) => json!({ "type": "array", "items": ["null", schema(items, name)] }),
        Shape::Unknown | Shape::Scalar(Kind::Text | Kind::Numeric | Kind::Json | Kind::Uuid) => {
            "string".into()
        }
        Shape::Scalar(Kind::Boolean) => "boolean".into(),
        Shape::Scalar(Kind::Int16 | Kind::Int32) => "int".into(),
        Shape::Scalar(Kind::Int64) | Shape::LargeInteger => "long".into(),
        Shape::Scalar(Kind::Float32) => "float".into(),
        Shape::Scalar(Kind::Float64) => "double".into(),
        Shape::Scalar(Kind::Bytes) => "bytes".into(),
        Shape::Scalar(Kind::Date) => logical("int", "date"),
        Shape::Scalar(Kind::Time) => logical("long", "time-micros"),
        Shape::Scalar(Kind::Timestamp) => logical("long", "local-timestamp-micros"),
        Shape::Scalar(Kind::Instant) => logical("long", "timestamp-micros"),
        Shape::Scalar(Kind::Decimal { precision, scale }) => {
            json!({ "type": "bytes", "logicalType": "decimal", "precision": precision.unwrap_or(PRECISION), "scale": scale })
        }
    }
}

/// Avro's names have only letters, digits and underscores, and do not begin with a digit. A changed one has
/// the original as its `doc`.
fn record_schema(fields: &[(String, Shape)], record: &str) -> Json {
    let mut list: Vec<Json> = Vec::new();
    for (original, shape) in fields {
        let mut name = original.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        while !name.starts_with(|c: char| !c.is_ascii_digit())
            || list.iter().any(|field| field["name"] == name)
        {
            name.insert(0, '_');
        }

        let branches = json!(["null", schema(shape, &format!("{record}.{name}.Value"))]);
        let mut field = json!({ "name": name, "type": branches, "default": null });
        if name != *original {
            field["doc"] = original.as_str().into();
        }
        list.push(field);
    }
    json!({ "type": "record", "name": record, "fields": list })
}

/// Writes a value with the type that [`schema`] gives to its shape, the type of its column. The value is already
/// converted for storage: a struct is a map without its nulls, a date or time a number, and a decimal bytes.
fn put(out: &mut Vec<u8>, shape: &Shape, value: &Value) -> Result<(), &'static str> {
    match (shape, value) {
        (Shape::Struct(fields), Value::Map(_)) => {
            for (name, shape) in fields {
                put_nullable(out, shape, value.field(name).unwrap_or(&Value::Null))?;
            }
        }
        (Shape::List(shape), Value::Array(items)) => {
            out.begin_items(items.len());
            for item in items {
                put_nullable(out, shape, item)?;
            }
            out.end_items();
        }
        (
            Shape::Scalar(Kind::Text | Kind::Numeric | Kind::Json | Kind::Uuid),
            Value::String(text),
        ) => out.put_bytes(text.as_bytes()),
        (Shape::Scalar(Kind::Bytes | Kind::Decimal { .. }), Value::Bytes(bytes)) => {
            out.put_bytes(bytes)
        }
        (Shape::Scalar(Kind::Boolean), Value::Boolean(truth)) => out.put_boolean(*truth),
        // Avro encodes an `int` as it does a `long`.
        (Shape::Scalar(Kind::Int16 | Kind::Int32 | Kind::Date), Value::Int32(number)) => {
            out.put_long((*number).into())
        }
        (
            Shape::Scalar(Kind::Int64 | Kind::Time | Kind::Timestamp | Kind::Instant)
            | Shape::LargeInteger,
            Value::Int64(number),
        ) => out.put_long(*number),
        (Shape::Scalar(Kind::Float32), Value::Float32(number)) => out.put_float(*number),
        (Shape::Scalar(Kind::Float64), Value::Float64(number)) => out.put_double(*number),
        // A column of doubles may have integers too. The cast is exact, since an integer that a double would change
        // has the shape `LargeInteger`.
        (Shape::Scalar(Kind::Float64), Value::Int64(number)) => out.put_double(*number as f64),
        _ => return Err("a value does not have the type of its field"),
    }
    Ok(())
}

fn put_nullable(out: &mut Vec<u8>, shape: &Shape, value: &Value) -> Result<(), &'static str> {
    out.put_long((!value.is_null()).into());
    if value.is_null() {
        Ok(())
    } else {
        put(out, shape, value)
    }
}

//! The notation of schemas and values in the vectors, and a canonical text to compare them by.

use klamm_connect::Error;
use klamm_connect::data::{DATE, Schema, SchemaAndValue, Struct, TIME, Type, Value};
use serde_json::Value as Json;

pub(crate) fn data(schema_json: &Json, value_json: &Json) -> Result<SchemaAndValue, Error> {
    let schema = schema(schema_json);
    Ok(SchemaAndValue {
        value: value(schema.as_ref(), value_json)?,
        schema,
    })
}

pub(crate) fn hex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}

fn short_schema(name: &str) -> Schema {
    let schema = match name.trim_end_matches('?') {
        "date" => Schema::date(),
        "time" => Schema::time(),
        "timestamp" => Schema::timestamp(),
        other => match other.strip_prefix("decimal:") {
            Some(scale) => Schema::decimal(scale.parse().unwrap()),
            None => Schema::new(Type::named(other).expect(other)),
        },
    };
    schema.set_optional(name.ends_with('?'))
}

fn schema(json: &Json) -> Option<Schema> {
    let Some(members) = json.as_object() else {
        return json.as_str().map(short_schema);
    };
    let bare = match (
        schema(&json["items"]),
        schema(&json["keys"]),
        schema(&json["values"]),
    ) {
        (Some(items), ..) => Schema::array(items),
        (_, Some(keys), Some(values)) => Schema::map(keys, values),
        (_, Some(keys), None) => Schema::map_of_keys(keys),
        _ => schema(&json["type"])?,
    };
    let built = members.iter().fold(bare, |built, (name, member)| {
        match (name.as_str(), member) {
            ("optional", Json::Bool(is_optional)) => built.set_optional(*is_optional),
            ("name", Json::String(name)) => built.named(name),
            ("doc", Json::String(doc)) => built.doc(doc),
            ("version", Json::Number(version)) => built.version(version.as_i64().unwrap() as i32),
            ("params", Json::Object(all)) => all.iter().fold(built, |built, (name, text)| {
                built.parameter(name, text.as_str().unwrap())
            }),
            ("fields", Json::Array(all)) => all.iter().fold(built, |built, field| {
                built.field(field[0].as_str().unwrap(), schema(&field[1]).unwrap())
            }),
            _ => built,
        }
    });
    Some(match value(Some(&built), &json["default"]).unwrap() {
        Value::Null => built,
        default => built.with_default(default),
    })
}

fn value(schema: Option<&Schema>, json: &Json) -> Result<Value, Error> {
    let inner = |json| value(schema.and_then(Schema::value_schema), json);
    Ok(match json {
        Json::Array(items) => Value::Array(items.iter().map(inner).collect::<Result<_, _>>()?),
        Json::Object(tagged) => {
            match tagged
                .iter()
                .next()
                .map(|(tag, content)| (tag.as_str(), content))
                .unwrap()
            {
                ("map", Json::Array(pairs)) => {
                    let pairs = pairs.iter().map(|pair| {
                        Ok((
                            value(schema.and_then(Schema::key_schema), &pair[0])?,
                            inner(&pair[1])?,
                        ))
                    });
                    Value::Map(pairs.collect::<Result<_, Error>>()?)
                }
                ("struct", Json::Object(fields)) => {
                    let schema = schema.expect("a struct has a schema");
                    let mut set = fields.iter().filter(|(_, json)| !json.is_null());
                    set.try_fold(Struct::new(schema), |built, (name, json)| {
                        built.with(name, value(schema.field_schema(name), json)?)
                    })?
                    .into()
                }
                (tag, content) => scalar(
                    tag,
                    schema.and_then(Schema::name),
                    content.to_string().trim_matches('"'),
                ),
            }
        }
        _ => klamm_connect::data::json::from_json(json.clone()),
    })
}

fn scalar(tag: &str, logical: Option<&str>, text: &str) -> Value {
    match (tag, logical) {
        ("i8", _) => Value::Int8(text.parse().unwrap()),
        ("i16", _) => Value::Int16(text.parse().unwrap()),
        ("i32", _) => Value::Int32(text.parse().unwrap()),
        ("i64", _) => Value::Int64(text.parse().unwrap()),
        ("f32", _) => Value::Float32(text.parse().unwrap()),
        ("f64", _) => Value::Float64(text.parse().unwrap()),
        ("bytes" | "buffer", _) => Value::Bytes(hex(text)),
        ("decimal" | "bigint", _) => Value::Decimal(text.parse().unwrap()),
        ("ms", Some(DATE)) => Value::Date(text.parse().unwrap()),
        ("ms", Some(TIME)) => Value::Time(text.parse().unwrap()),
        ("ms", _) => Value::Timestamp(text.parse().unwrap()),
        _ => panic!("unknown tag {tag}"),
    }
}

/// Whether the vector's input can exist in Rust: a `Value` cannot hold an arbitrary Java object.
pub(crate) fn is_expressible(vector: &Json) -> bool {
    !vector.to_string().contains("{\"object\":")
}

/// Maps are sorted, and the three kinds of `java.util.Date` look alike.
pub(crate) fn canonical(data: &SchemaAndValue) -> String {
    format!(
        "{} = {}",
        schema_text(data.schema.as_ref()),
        value_text(&data.value)
    )
}

fn schema_text(schema: Option<&Schema>) -> String {
    let Some(schema) = schema else {
        return String::new();
    };
    let fields = schema.fields().iter().map(|field| Some(&field.schema));
    let inner: String = fields
        .chain([schema.key_schema(), schema.value_schema()])
        .map(schema_text)
        .collect();
    let details = (
        schema.schema_version(),
        schema.documentation(),
        schema.parameters(),
        schema.default_value().map(value_text),
    );
    format!("<{schema:?} {details:?}{inner}>")
}

fn value_text(value: &Value) -> String {
    let list = |items: &[Value]| items.iter().map(value_text).collect::<Vec<_>>().join(", ");
    match value {
        Value::Array(items) => format!("[{}]", list(items)),
        Value::Struct(value) => format!("struct({})", list(value.values())),
        Value::Map(map) => {
            let mut pairs: Vec<_> = map
                .iter()
                .map(|(key, value)| format!("{}: {}", value_text(key), value_text(value)))
                .collect();
            pairs.sort();
            format!("map({})", pairs.join(", "))
        }
        _ => value
            .as_ms()
            .map_or_else(|| format!("{value:?}"), |ms| format!("{ms} ms")),
    }
}

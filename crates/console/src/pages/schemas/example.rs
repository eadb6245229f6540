//! Makes up a value that has the form of a schema, as the JSON that the produce form takes.
//!
//! It knows types, defaults, lengths and lower bounds, but no patterns. So a JSON Schema may still refuse it.

use klamm_formats::avro::{Avro, Id, Kind};
use klamm_serdes::unstable::{Import, Parsed};
use klamm_serdes::{Schema, SchemaType};
use prost_reflect::{FieldDescriptor, Kind as ProtoKind, MessageDescriptor};
use serde_json::{Map, Value, json};

use crate::connect::{items, text};
use crate::limits::{EXAMPLE_DEPTH_MAX, EXAMPLE_VALUES_MAX};

const INSTANT: &str = "2030-01-02T03:04:05Z";
const UUID: &str = "00112233-4455-6677-8899-aabbccddeeff";
/// Lists and optional fields are filled only above this depth, which ends a recursive type.
const FILLED_DEPTH_MAX: usize = 4;

/// Counts the values, since a few nested types can stand for a huge one.
struct Maker {
    values_left: usize,
}

/// `None` for a schema that cannot be parsed, or whose smallest value is too large.
pub(super) fn example(schema: &Schema, imports: &[Import]) -> Option<Value> {
    let mut maker = Maker {
        values_left: EXAMPLE_VALUES_MAX,
    };
    if schema.schema_type == SchemaType::Json {
        let document = serde_json::from_str(&schema.text).ok()?;
        return maker.json(&document, &document, imports, 0);
    }

    match Parsed::new(schema, imports).ok()? {
        Parsed::Avro(avro) => maker.avro(&avro, avro.root, 0),
        Parsed::Protobuf(protobuf) => maker.message(&protobuf.link().ok()?.messages().next()?, 0),
        Parsed::Json(_) => None,
    }
}

impl Maker {
    fn spend(&mut self, depth: usize) -> Option<()> {
        self.values_left = self.values_left.checked_sub(1)?;
        (depth < EXAMPLE_DEPTH_MAX).then_some(())
    }

    fn avro(&mut self, avro: &Avro, id: Id, depth: usize) -> Option<Value> {
        self.spend(depth)?;
        let of = &avro.types[id];
        let is_filled = depth < FILLED_DEPTH_MAX;
        let logical = of.notes.properties.get("logicalType").map_or("", text);

        Some(match (&of.kind, logical) {
            // Avro ignores a logical type on another type than its own.
            (Kind::Primitive("bytes") | Kind::Fixed(_), "decimal" | "big-decimal") => json!("0"),
            (Kind::Primitive("int"), "date") => json!("2030-01-02"),
            (Kind::Primitive("int"), "time-millis") | (Kind::Primitive("long"), "time-micros") => {
                json!("03:04:05")
            }
            (Kind::Primitive("string") | Kind::Fixed(_), "uuid") => json!(UUID),
            (Kind::Fixed(_), "duration") => json!({"months": 0, "days": 0, "milliseconds": 0}),
            (Kind::Primitive("long"), _) if logical.starts_with("timestamp-") => json!(INSTANT),
            (Kind::Primitive("long"), _) if logical.starts_with("local-timestamp-") => {
                json!(INSTANT.trim_end_matches('Z'))
            }
            (Kind::Primitive("null") | Kind::Undefined, _) => Value::Null,
            (Kind::Primitive("boolean"), _) => json!(false),
            (Kind::Primitive("string" | "bytes"), _) => json!("text"),
            (Kind::Primitive(_), _) => json!(0),
            (Kind::Fixed(size), _) => {
                // A schema can name any size, so a large one gets no example.
                json!("0".repeat(Some(*size).filter(|size| *size <= EXAMPLE_VALUES_MAX)?))
            }
            (Kind::Enum { symbols, .. }, _) => json!(symbols.first()?),
            (Kind::Array(item), _) if is_filled => json!([self.avro(avro, *item, depth + 1)?]),
            (Kind::Array(_), _) => json!([]),
            (Kind::Map(item), _) if is_filled => json!({"key": self.avro(avro, *item, depth + 1)?}),
            (Kind::Map(_), _) => json!({}),
            (Kind::Union(branches), _) => {
                // A filled union takes its first branch that is not null. A deeper one takes null.
                let is_wanted = |branch: &&Id| avro.types[**branch].is_null() != is_filled;
                let branch = branches.iter().find(is_wanted).or(branches.first())?;
                self.avro(avro, *branch, depth + 1)?
            }
            (Kind::Record { fields, .. }, _) => {
                let member = |field: &klamm_formats::avro::Field| {
                    Some((field.name.clone(), self.avro(avro, field.of, depth + 1)?))
                };
                Value::Object(fields.iter().map(member).collect::<Option<_>>()?)
            }
        })
    }

    fn message(&mut self, of: &MessageDescriptor, depth: usize) -> Option<Value> {
        // Well-known types have their own forms in JSON. A wrapper, such as `Int32Value`, is its bare value.
        match of.full_name().strip_prefix("google.protobuf.") {
            Some("Timestamp") => return Some(json!(INSTANT)),
            Some("Duration") => return Some(json!("1s")),
            Some("FieldMask") => return Some(json!("name")),
            Some("Struct" | "Value" | "Empty") => return Some(json!({})),
            Some("ListValue") => return Some(json!([])),
            Some(name) if name.ends_with("Value") => {
                return self.field(&of.fields().next()?, depth);
            }
            _ => {}
        }

        let mut members = Map::new();
        for field in of.fields() {
            // Only one member of a oneof may be set, and an `Any` would have to name a real type.
            let first_choice = field
                .containing_oneof()
                .and_then(|oneof| oneof.fields().next());
            let is_left_out = first_choice.is_some_and(|first| first != field)
                || field.kind().as_message().is_some_and(|inner| {
                    depth >= FILLED_DEPTH_MAX || inner.full_name() == "google.protobuf.Any"
                });
            if is_left_out {
                continue;
            }

            let value = match &field {
                map if map.is_map() => json!({}),
                list if list.is_list() => json!([self.field(list, depth + 1)?]),
                single => self.field(single, depth + 1)?,
            };
            members.insert(field.name().to_owned(), value);
        }
        Some(members.into())
    }

    fn field(&mut self, field: &FieldDescriptor, depth: usize) -> Option<Value> {
        self.spend(depth)?;
        Some(match field.kind() {
            ProtoKind::Message(inner) => self.message(&inner, depth)?,
            ProtoKind::Enum(symbols) => json!(symbols.default_value().name()),
            ProtoKind::Bool => json!(false),
            ProtoKind::String => json!("text"),
            ProtoKind::Bytes => json!(""),
            _ => json!(0),
        })
    }

    /// `document` is the file in which `schema` stands.
    fn json(
        &mut self,
        schema: &Value,
        document: &Value,
        imports: &[Import],
        depth: usize,
    ) -> Option<Value> {
        self.spend(depth)?;
        let given = [
            &schema["const"],
            &schema["examples"][0],
            &schema["default"],
            &schema["enum"][0],
        ];
        if let Some(given) = given.into_iter().find(|given| !given.is_null()) {
            return Some(given.clone());
        }

        if let Some(target) = schema["$ref"].as_str() {
            let (file, pointer) = target.split_once('#').unwrap_or((target, ""));
            let import = imports.iter().find(|import| import.name == file);
            let imported: Option<Value> =
                import.and_then(|import| serde_json::from_str(&import.text).ok());
            let document = imported.as_ref().unwrap_or(document);
            return self.json(document.pointer(pointer)?, document, imports, depth + 1);
        }

        let mut value = self.json_of_type(schema, document, imports, depth)?;
        // The objects of `allOf` are merged. Of any other values, the first one stays.
        for part in items(&schema["allOf"]) {
            match (&mut value, self.json(part, document, imports, depth + 1)?) {
                (Value::Object(members), Value::Object(more)) => members.extend(more),
                (Value::Null, first) => value = first,
                _ => {}
            }
        }
        Some(value)
    }

    fn json_of_type(
        &mut self,
        schema: &Value,
        document: &Value,
        imports: &[Import],
        depth: usize,
    ) -> Option<Value> {
        // The example takes the first alternative and the first type that is not null. `type` is a name or a list
        // of names.
        let branches = ["oneOf", "anyOf"]
            .iter()
            .flat_map(|word| items(&schema[word]));
        let branch = branches.into_iter().find(|branch| branch["type"] != "null");
        let types = std::iter::once(&schema["type"]).chain(items(&schema["type"]));
        let kind = types.filter_map(Value::as_str).find(|kind| *kind != "null");
        let is_filled = depth < FILLED_DEPTH_MAX;

        Some(match (kind, schema["properties"].as_object(), branch) {
            (Some("object") | None, Some(properties), _) => {
                let is_required = |name: &str| {
                    items(&schema["required"])
                        .iter()
                        .any(|required| required == name)
                };
                let mut members = Map::new();
                for (name, property) in properties
                    .iter()
                    .filter(|(name, _)| is_filled || is_required(name))
                {
                    members.insert(
                        name.clone(),
                        self.json(property, document, imports, depth + 1)?,
                    );
                }
                members.into()
            }
            (Some("object") | None, None, Some(branch)) => {
                self.json(branch, document, imports, depth + 1)?
            }
            (Some("object"), ..) => json!({}),
            (Some("array"), ..) if schema["items"].is_object() => {
                let count = schema["minItems"]
                    .as_u64()
                    .unwrap_or(0)
                    .max(u64::from(is_filled));
                let item = |_| self.json(&schema["items"], document, imports, depth + 1);
                Value::Array((0..count).map(item).collect::<Option<_>>()?)
            }
            (Some("array"), ..) => json!([]),
            (Some("boolean"), ..) => json!(false),
            (Some("integer" | "number"), ..) => match schema["exclusiveMinimum"].as_f64() {
                Some(bound) => json!((bound.floor() as i64).saturating_add(1)),
                None => schema.get("minimum").cloned().unwrap_or(json!(0)),
            },
            (Some("string"), ..) => json_string(schema),
            _ => Value::Null,
        })
    }
}

fn json_string(schema: &Value) -> Value {
    match text(&schema["format"]) {
        "date-time" => json!(INSTANT),
        "date" => json!("2030-01-02"),
        "email" => json!("name@example.org"),
        "uri" => json!("https://example.org/"),
        "uuid" => json!(UUID),
        _ => {
            let word = "text";
            let bound = |name: &str| usize::try_from(schema[name].as_u64()?).ok();
            let length = bound("minLength")
                .unwrap_or(0)
                .clamp(word.len(), EXAMPLE_VALUES_MAX);
            let length = length.min(bound("maxLength").unwrap_or(length));
            Value::String(word.chars().cycle().take(length).collect())
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_serdes::{Client, Registered, Serializer};

    use super::*;

    const AVRO: &str = r#"{"type":"record","name":"Node","fields":[
        {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}},
        {"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
        {"name":"state","type":{"type":"enum","name":"State","symbols":["NEW"]}},
        {"name":"hash","type":{"type":"fixed","name":"Hash","size":2}},
        {"name":"tags","type":{"type":"map","values":{"type":"array","items":"double"}}},
        {"name":"ignored","type":{"type":"long","logicalType":"date"}},
        {"name":"next","type":["null","Node"]}]}"#;
    const PROTOBUF: &str = "syntax = 'proto3'; import 'google/protobuf/timestamp.proto';
        import 'google/protobuf/wrappers.proto';
        message Node { oneof way { string card = 1; int64 cash = 2; } repeated Node next = 3; bytes hash = 4;
        google.protobuf.Timestamp at = 5; google.protobuf.Int32Value count = 6; map<int32, Node> map = 7; }";
    const JSON: &str = r##"{"type":"object","required":["id"],"properties":{"id":{"type":"integer","minimum":5},
        "state":{"enum":["new"]},"note":{"oneOf":[{"type":"null"},{"type":"string"}]},"next":{"$ref":"#"},
        "country":{"type":"string","maxLength":2},"zip":{"type":"string","minLength":5},
        "point":{"type":"array","minItems":2,"items":{"type":"number","exclusiveMinimum":0.5}},
        "both":{"allOf":[{"type":"object"},{"required":["b"],"properties":{"b":{"type":"boolean"}}}]}}}"##;

    #[tokio::test]
    async fn the_serializer_takes_the_example_of_a_recursive_schema() {
        let client = Client::new("http://127.0.0.1:1").unwrap();
        for (schema_type, text, start) in [
            (SchemaType::Avro, AVRO, r#"{"price":"0","at":"2030-"#),
            (
                SchemaType::Protobuf,
                PROTOBUF,
                r#"{"card":"text","next":[{"#,
            ),
            (
                SchemaType::Json,
                JSON,
                r#"{"id":5,"state":"new","note":"text""#,
            ),
        ] {
            let schema = Schema::new(schema_type, text);
            let made = example(&schema, &[]).unwrap().to_string();
            assert!(made.starts_with(start), "{made}");

            let version = Registered {
                subject: "s".to_owned(),
                version: 1,
                id: 1,
                guid: schema.guid(),
                schema,
            };
            let serializer = Serializer::new(&client, &version).await.unwrap();
            serializer.serialize_json(&made).unwrap();
        }

        let endless = r#"{"type":"record","name":"A","fields":[{"name":"a","type":"A"}]}"#;
        assert_eq!(example(&Schema::new(SchemaType::Avro, endless), &[]), None);
    }
}

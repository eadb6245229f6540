//! From a Connect schema to an Avro schema. Attributes are in Confluent's order, since the order is
//! part of the registered text.

use std::collections::HashMap;

use klamm_connect_api::data::{DATE, DECIMAL, Schema, TIME, TIMESTAMP, Type, Value};
use serde_json::{Map, Value as Json, json};

use super::{
    AvroFormat, DEFAULT_PRECISION, ENUM, ENUM_DEFAULT, ENUM_DOC, FIELD_DEFAULT, FIELD_DOC,
    MAP_ENTRY, RECORD_DOC, UNION, UNNAMED,
};
use crate::format::{SchemaDescription, within};
use crate::names::split;
use crate::values::{
    self, FIXED_SIZE, PRECISION, chosen_member, has_same_shape, has_text_keys, inner, symbols,
};

pub(super) fn schema(format: &AvroFormat, schema: &Schema) -> Result<SchemaDescription, String> {
    let mut describer = Describer {
        format,
        defined: HashMap::new(),
        unnamed: Vec::new(),
        entries: Vec::new(),
    };
    let json = describer.any(schema)?;

    let name = match [&json["type"], &json["namespace"], &json["name"]].map(Json::as_str) {
        [Some("record"), Some(""), name] => name.map(str::to_owned),
        [Some("record"), Some(namespace), Some(name)] => Some(format!("{namespace}.{name}")),
        _ => None,
    };
    Ok(SchemaDescription {
        text: json.to_string(),
        name,
    })
}

struct Describer<'f> {
    format: &'f AvroFormat,
    /// Named types are defined once, and named at each later use.
    defined: HashMap<String, Schema>,
    /// The structs without names, in the order of their numbers.
    unnamed: Vec<Schema>,
    /// The same for maps that are lists of pairs.
    entries: Vec<Schema>,
}

impl Describer<'_> {
    fn any(&mut self, schema: &Schema) -> Result<Json, String> {
        if schema.name() == Some(UNION) {
            let null = schema.is_optional().then(|| Ok(json!("null")));
            let members = schema
                .fields()
                .iter()
                .map(|field| self.required(&field.schema));
            return null.into_iter().chain(members).collect();
        }

        let base = self.required(schema)?;
        Ok(match (schema.is_optional(), schema.default_value()) {
            (false, _) => base,
            // In Avro, a union's default has the type of its first branch.
            (true, Some(_)) if schema.kind() != Type::Struct => json!([base, "null"]),
            (true, _) => json!(["null", base]),
        })
    }

    fn required(&mut self, schema: &Schema) -> Result<Json, String> {
        let parameter = |name: &str| schema.parameters().get(name);
        let mut json = match schema.kind() {
            Type::Int8 | Type::Int16 | Type::Int32 => json!({"type": "int"}),
            Type::Int64 => json!({"type": "long"}),
            Type::Float32 => json!({"type": "float"}),
            Type::Float64 => json!({"type": "double"}),
            Type::String if self.format.is_enhanced && parameter(ENUM).is_some() => {
                self.enumeration(schema)?
            }
            Type::Bytes if schema.name().is_some() && parameter(FIXED_SIZE).is_some() => {
                self.fixed(schema)?
            }
            Type::Boolean | Type::String | Type::Bytes => json!({"type": schema.kind().name()}),
            Type::Array => {
                json!({"type": "array", "items": self.any(inner(schema.value_schema())?)?})
            }
            Type::Map if self.is_avro_map(schema) => {
                json!({"type": "map", "values": self.any(inner(schema.value_schema())?)?})
            }
            Type::Map => json!({"type": "array", "items": self.map_entry(schema)?}),
            Type::Struct => self.record(schema)?,
        };

        if let Json::Object(attributes) = &mut json {
            self.annotate(attributes, schema)?;
        }
        Ok(json)
    }

    fn is_avro_map(&self, map: &Schema) -> bool {
        let has_strings = map
            .key_schema()
            .is_some_and(|keys| keys.kind() == Type::String);
        has_text_keys(map) || (has_strings && self.format.allows_optional_keys)
    }

    /// Returns the head of a definition, or only the name if the type is defined already.
    fn define(&mut self, keyword: &str, full_name: &str, schema: &Schema) -> Result<Json, String> {
        if let Some(earlier) = self.defined.get(full_name) {
            return if has_same_shape(earlier, schema) {
                Ok(full_name.into())
            } else {
                Err(format!("two different types have the name {full_name}"))
            };
        }

        self.defined.insert(full_name.to_owned(), schema.clone());
        let (namespace, name) = split(full_name);
        Ok(json!({"type": keyword, "name": name, "namespace": namespace}))
    }

    fn record(&mut self, schema: &Schema) -> Result<Json, String> {
        let name = match schema.name() {
            Some(name) => self.format.naming.full(name)?,
            None => numbered(UNNAMED, &mut self.unnamed, schema),
        };

        let mut json = self.define("record", &name, schema)?;
        if json.is_object() {
            copy(&mut json, "doc", schema, RECORD_DOC);

            let mut fields = Vec::new();
            for field in schema.fields() {
                let mut described = self
                    .field(&field.name, &field.schema)
                    .map_err(within(&field.name))?;
                copy(
                    &mut described,
                    "doc",
                    schema,
                    &format!("{FIELD_DOC}{}", field.name),
                );
                fields.push(described);
            }
            json["fields"] = fields.into();
        }
        Ok(json)
    }

    fn field(&mut self, name: &str, schema: &Schema) -> Result<Json, String> {
        let mut json = json!({"name": self.format.naming.simple(name)?, "type": self.any(schema)?});
        match schema.default_value() {
            Some(default) => json["default"] = self.default(schema, default)?,
            None if schema.is_optional() => json["default"] = Json::Null,
            None => {}
        }
        Ok(json)
    }

    fn map_entry(&mut self, map: &Schema) -> Result<Json, String> {
        let keys = inner(map.key_schema())?;
        let values = inner(map.value_schema())?;
        let pair = Schema::structure()
            .field("key", keys.clone())
            .field("value", values.clone());
        let name = match map.name() {
            Some(name) => self.format.naming.full(name)?,
            None => numbered(MAP_ENTRY, &mut self.entries, &pair),
        };

        let mut json = self.define("record", &name, &pair)?;
        if json.is_object() {
            json["fields"] = json!([self.field("key", keys)?, self.field("value", values)?]);
            if name != MAP_ENTRY {
                json["connect.internal.type"] = "MapEntry".into();
            }
        }
        Ok(json)
    }

    fn enumeration(&mut self, schema: &Schema) -> Result<Json, String> {
        let name = &schema.parameters()[ENUM];
        let mut json = self.define("enum", name, schema)?;
        if json.is_object() {
            copy(
                &mut json,
                "doc",
                schema,
                &format!("{ENUM_DOC}{}", split(name).1),
            );
            json["symbols"] = symbols(schema, ENUM).map(|(symbol, _)| symbol).collect();
            copy(
                &mut json,
                "default",
                schema,
                &format!("{ENUM_DEFAULT}{}", split(name).1),
            );
        }
        Ok(json)
    }

    fn fixed(&mut self, schema: &Schema) -> Result<Json, String> {
        let size = number_parameter(schema, FIXED_SIZE)?;
        let mut name = self.format.naming.full(schema.name().unwrap_or_default())?;
        // All decimals have one name in Connect, so those of other sizes or scales need a suffix.
        while schema.name() == Some(DECIMAL)
            && self
                .defined
                .get(&name)
                .is_some_and(|earlier| !has_same_shape(earlier, schema))
        {
            name.push('_');
        }

        let mut json = self.define("fixed", &name, schema)?;
        if json.is_object() {
            json["size"] = size.into();
        }
        Ok(json)
    }

    /// Adds the attributes of a logical type, and with `connect.meta.data` those that keep the Connect schema.
    fn annotate(&self, json: &mut Map<String, Json>, schema: &Schema) -> Result<(), String> {
        let mut set = |name: &str, value: Option<Json>| {
            json.extend(value.map(|value| (name.to_owned(), value)))
        };

        if schema.name() == Some(DECIMAL) {
            set("scale", Some(values::scale(schema)?.into()));
            set(
                "precision",
                Some(
                    number_parameter(schema, PRECISION)?
                        .unwrap_or(DEFAULT_PRECISION)
                        .into(),
                ),
            );
        }

        if self.format.has_metadata {
            // `FIELD_DEFAULT` marks a default that an Avro schema had on the field alone. Neither the mark nor that
            // default goes on the type.
            let parameters = schema
                .parameters_in_order()
                .filter(|(name, _)| *name != FIELD_DEFAULT);
            let default = if schema.parameters().contains_key(FIELD_DEFAULT) {
                None
            } else {
                schema.default_value()
            };
            set("connect.doc", schema.documentation().map(Json::from));
            set("connect.version", schema.schema_version().map(Json::from));
            set(
                "connect.parameters",
                Some(Json::from_iter(parameters)).filter(|object| *object != json!({})),
            );
            set(
                "connect.default",
                default
                    .map(|value| self.default(schema, value))
                    .transpose()?,
            );
            set("connect.name", schema.name().map(Json::from));
            set(
                "connect.type",
                matches!(schema.kind(), Type::Int8 | Type::Int16)
                    .then(|| schema.kind().name().into()),
            );
        }

        let logical_type = match schema.name() {
            Some(DECIMAL) => Some("decimal"),
            Some(DATE) => Some("date"),
            Some(TIME) => Some("time-millis"),
            Some(TIMESTAMP) => Some("timestamp-millis"),
            _ => None,
        };
        set("logicalType", logical_type.map(Json::from));

        // Reading keeps attributes such as `avro.java.string` as parameters. They become attributes again.
        for (name, value) in schema
            .parameters_in_order()
            .filter(|(name, _)| name.starts_with("avro"))
        {
            set(name, Some(value.into()));
        }
        Ok(())
    }

    /// Returns a default value as the JSON that an Avro schema has for it.
    fn default(&self, schema: &Schema, value: &Value) -> Result<Json, String> {
        let nested = |schema: Option<&Schema>, value| self.default(inner(schema)?, value);
        // Avro writes default bytes as a string with one code point for each byte.
        let latin =
            |bytes: &[u8]| Json::from(bytes.iter().copied().map(char::from).collect::<String>());

        Ok(match value {
            Value::Null => Json::Null,
            Value::Boolean(truth) => (*truth).into(),
            Value::String(text) => text.as_str().into(),
            Value::Bytes(bytes) => latin(bytes),
            Value::Decimal(number) => {
                latin(&values::rescaled(number, values::scale(schema)?)?.to_bytes())
            }
            Value::Float32(_) | Value::Float64(_) => {
                let text = value.to_string();
                // The number goes through its text, so that a float of 0.1 does not become 0.10000000149. JSON has
                // no NaN or infinity, so those stay text.
                let number = text.parse::<f64>().ok();
                number
                    .filter(|number| number.is_finite())
                    .map_or(text.into(), Json::from)
            }
            Value::Array(items) => items
                .iter()
                .map(|item| nested(schema.value_schema(), item))
                .collect::<Result<_, _>>()?,
            Value::Map(map) if self.is_avro_map(schema) => {
                let pairs = map.iter().map(|(key, entry)| {
                    Ok((key.to_string(), nested(schema.value_schema(), entry)?))
                });
                pairs.collect::<Result<_, String>>()?
            }
            Value::Map(map) => {
                let pairs = map.iter().map(|(key, entry)| {
                    Ok(json!({"key": nested(schema.key_schema(), key)?, "value": nested(schema.value_schema(), entry)?}))
                });
                pairs.collect::<Result<_, String>>()?
            }
            // A union is a struct in which at most one field is set.
            Value::Struct(of) if schema.name() == Some(UNION) => match chosen_member(of) {
                Some((index, member)) => nested(Some(&of.schema().fields()[index].schema), member)?,
                None => Json::Null,
            },
            Value::Struct(of) => {
                let fields = of
                    .schema()
                    .fields()
                    .iter()
                    .enumerate()
                    .map(|(index, field)| {
                        Ok((
                            self.format.naming.simple(&field.name)?,
                            nested(Some(&field.schema), of.value_at(index))?,
                        ))
                    });
                fields.collect::<Result<_, String>>()?
            }
            // Integers, dates, times and timestamps are left.
            _ => values::integer(Some(schema), value)?.into(),
        })
    }
}

/// Returns the name of a type without one. Equal types share it.
fn numbered(stem: &str, known: &mut Vec<Schema>, schema: &Schema) -> String {
    let schema = schema.clone().set_optional(false);
    let index = match known.iter().position(|earlier| *earlier == schema) {
        Some(index) => index,
        None => {
            known.push(schema);
            known.len() - 1
        }
    };

    if index == 0 {
        stem.to_owned()
    } else {
        format!("{stem}{}", index + 1)
    }
}

fn copy(json: &mut Json, attribute: &str, schema: &Schema, parameter: &str) {
    if let Some(value) = schema.parameters().get(parameter) {
        json[attribute] = value.as_str().into();
    }
}

fn number_parameter(schema: &Schema, name: &str) -> Result<Option<i64>, String> {
    let number = schema.parameters().get(name).map(|text| text.parse());
    number
        .transpose()
        .map_err(|_| format!("the parameter {name} is not a number"))
}

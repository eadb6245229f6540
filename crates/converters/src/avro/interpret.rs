//! From an Avro schema to a Connect schema.
//!
//! A union of null and one type is an optional value. Any other union is a struct with one optional field
//! for each branch.

use std::collections::HashMap;

use klamm_connect_api::data::{
    DATE, DECIMAL, Schema, SchemaAndValue, TIME, TIMESTAMP, Type as ConnectType, Value,
};
use klamm_formats::avro::{Avro, Field, Id, Kind, Type};
use serde_json::Value as Json;

use super::read::Decoder;
use super::{
    AvroFormat, DEFAULT_PRECISION, ENUM, ENUM_DEFAULT, ENUM_DOC, FIELD_DEFAULT, FIELD_DOC,
    RECORD_DOC, UNION, UNNAMED, anything, is_map_entry, number_property, text_property,
};
use crate::format::within;
use crate::limits::Budget;
use crate::names::split;
use crate::units;
use crate::values::{self, FIXED_SIZE, PRECISION};

/// An Avro schema with its meaning in Connect.
pub(super) struct InterpretedSchema {
    pub(super) avro: Avro,
    schema: Schema,
    /// The records that contain themselves. Inside them, an empty struct stands in their place.
    recursive: HashMap<Id, Schema>,
}

impl InterpretedSchema {
    pub(super) fn new(
        format: &AvroFormat,
        avro: Avro,
        version: Option<i32>,
    ) -> Result<Self, String> {
        let mut interpreter = Interpreter {
            format,
            avro: &avro,
            open: Vec::new(),
            recursive: HashMap::new(),
            budget: Budget::for_schema(),
        };
        let mut schema = interpreter.any(avro.root, None)?;
        if let (None, Some(version), None) = (
            schema.schema_version(),
            version,
            sole_branch(format, &avro, avro.root),
        ) {
            schema = schema.version(version);
        }

        let recursive = interpreter.recursive;
        Ok(Self {
            avro,
            schema,
            recursive,
        })
    }

    pub(super) fn read(&self, bytes: &[u8]) -> Result<SchemaAndValue, String> {
        let data = self.read_typed(bytes)?;
        Ok(match data.value {
            Value::Null => SchemaAndValue::null(),
            value if self.avro.types[self.avro.root].name == anything::NAME => {
                SchemaAndValue::schemaless(anything::unwrapped(value))
            }
            value if !self.recursive.is_empty() => values::schemaless(value),
            _ => data,
        })
    }

    /// Returns structs even for a recursive type, although their schemas do not describe them fully.
    pub(super) fn read_typed(&self, bytes: &[u8]) -> Result<SchemaAndValue, String> {
        let value = if self.avro.is_bare_bytes() {
            values::from_bytes(&self.schema, bytes)?
        } else {
            Decoder::new(&self.avro, &self.recursive, bytes).whole(self.avro.root, &self.schema)?
        };
        Ok(SchemaAndValue::new(self.schema.clone(), value))
    }
}

struct Interpreter<'a> {
    format: &'a AvroFormat,
    avro: &'a Avro,
    /// The records whose fields are being interpreted.
    open: Vec<Id>,
    recursive: HashMap<Id, Schema>,
    /// Bounds the depth and the size of the result, since a type is written out at each use. A type costs 1, and so
    /// do 8 symbols, 64 bytes of a field's name, or 256 bytes of other text.
    budget: Budget,
}

impl Interpreter<'_> {
    /// `default` is that of the field that has this type.
    fn any(&mut self, id: Id, default: Option<&Json>) -> Result<Schema, String> {
        self.budget.enter()?;
        let schema = if let Some((branch, is_optional)) = sole_branch(self.format, self.avro, id) {
            self.any(branch, None)?.set_optional(is_optional)
        } else if self.open.contains(&id) {
            self.recursive.entry(id).or_insert_with(Schema::structure);
            Schema::structure()
        } else {
            let plain = self.plain(id)?;
            let schema = self.annotated(plain, id, default)?;
            self.recursive
                .entry(id)
                .and_modify(|whole| *whole = schema.clone());
            schema
        };
        self.budget.leave();
        Ok(schema)
    }

    /// Returns the schema of a type, without the name, version and default that `annotated` adds.
    fn plain(&mut self, id: Id) -> Result<Schema, String> {
        let of = &self.avro.types[id];
        Ok(match &of.kind {
            Kind::Primitive(keyword) => self.primitive(keyword, of)?,
            Kind::Fixed(size) => bytes(of)?.parameter(FIXED_SIZE, size.to_string()),
            Kind::Enum { symbols, default } => {
                let (_namespace, name) = split(&of.name);
                let schema = self.noted(
                    Schema::string(),
                    format!("{ENUM_DOC}{name}"),
                    of.notes.doc.as_ref(),
                )?;
                let schema =
                    self.noted(schema, format!("{ENUM_DEFAULT}{name}"), default.as_ref())?;

                self.budget.spend(symbols.len() / 8)?;
                let schema = schema.parameter(ENUM, &of.name);
                symbols.iter().fold(schema, |schema, symbol| {
                    schema.parameter(format!("{ENUM}.{symbol}"), symbol)
                })
            }
            Kind::Array(items) => match self.avro.types[*items].fields() {
                // Avro's maps have string keys, so any other map is an array of marked pairs.
                [key, value] if is_map_entry(&self.avro.types[*items]) => {
                    Schema::map(self.any(key.of, None)?, self.any(value.of, None)?)
                }
                _ => Schema::array(self.any(*items, None)?),
            },
            Kind::Map(values) => Schema::map(Schema::string(), self.any(*values, None)?),
            Kind::Union(branches) => self.union(branches)?,
            Kind::Record { fields, .. } => self.record(id, fields)?,
            Kind::Undefined => return Err(format!("the type {} is not defined", of.name)),
        })
    }

    fn primitive(&self, keyword: &str, of: &Type) -> Result<Schema, String> {
        let logical_type = text_property(of, "logicalType").unwrap_or_default();
        // With `klamm.logical.types`, a logical type that Connect lacks gets Debezium's name.
        let named = |schema: Schema, name: Option<&str>| match name {
            Some(name) if self.format.names_logical_types => schema.named(name).version(1),
            _ => schema,
        };

        Ok(
            match (keyword, logical_type, text_property(of, "connect.type")) {
                ("boolean", ..) => Schema::boolean(),
                ("int", "date", _) => Schema::date(),
                ("int", "time-millis", _) => Schema::time(),
                ("int", _, Some("int8")) => Schema::int8(),
                ("int", _, Some("int16")) => Schema::int16(),
                ("int", ..) => Schema::int32(),
                ("long", "timestamp-millis", _) => Schema::timestamp(),
                // These logical types are valid only on an int, so they must not get a name below.
                ("long", "date" | "time-millis", _) => Schema::int64(),
                // Debezium's name does not say that the time is in UTC, so a parameter does.
                ("long", "timestamp-micros", _) if self.format.has_fine_times => {
                    named(Schema::int64(), units::schema_name(logical_type))
                        .parameter("klamm.utc", "true")
                }
                ("long", ..) => named(Schema::int64(), units::schema_name(logical_type)),
                ("float", ..) => Schema::float32(),
                ("double", ..) => Schema::float64(),
                ("bytes", ..) => bytes(of)?,
                ("string", ..) => named(
                    Schema::string(),
                    (logical_type == "uuid").then_some("io.debezium.data.Uuid"),
                ),
                // Connect has no type for null alone.
                _ => Schema::string().optional(),
            },
        )
    }

    fn record(&mut self, id: Id, fields: &[Field]) -> Result<Schema, String> {
        let doc = self.avro.types[id].notes.doc.as_ref();
        let mut schema = self.noted(Schema::structure(), RECORD_DOC.to_owned(), doc)?;

        self.open.push(id);
        for field in fields {
            self.budget.spend(field.name.len() / 64)?;
            schema = self.noted(
                schema,
                format!("{FIELD_DOC}{}", field.name),
                field.notes.doc.as_ref(),
            )?;
            if self.format.tells_aliases && !field.notes.aliases.is_empty() {
                let aliases = field.notes.aliases.join(",");
                self.budget.spend(aliases.len() / 256)?;
                schema = schema.parameter(format!("klamm.aliases.{}", field.name), aliases);
            }
            schema = schema.field(
                &field.name,
                self.any(field.of, field.default.as_ref())
                    .map_err(within(&field.name))?,
            );
        }
        self.open.pop();
        Ok(schema)
    }

    fn union(&mut self, branches: &[Id]) -> Result<Schema, String> {
        let mut schema = Schema::structure().named(UNION);
        for &branch in branches {
            let of = &self.avro.types[branch];
            let name = if self.format.is_enhanced {
                of.label()
            } else {
                split(of.label()).1
            };

            if schema.field_index(name).is_some() {
                return Err(format!(
                    "a union has two branches named {name}; set enhanced.avro.schema.support=true"
                ));
            }
            schema = if of.is_null() {
                schema.optional()
            } else {
                schema.field(name, self.any(branch, None)?.optional())
            };
        }
        Ok(schema)
    }

    fn noted(
        &mut self,
        schema: Schema,
        name: String,
        value: Option<&String>,
    ) -> Result<Schema, String> {
        if !self.format.has_metadata {
            return Ok(schema);
        }
        let Some(value) = value else {
            return Ok(schema);
        };
        self.budget.spend(value.len() / 256)?;
        Ok(schema.parameter(name, value))
    }

    /// Adds the doc, version, parameters, name and default from the type's attributes. `has_metadata` is the
    /// setting `connect.meta.data`, and `default` is that of the field that has this type.
    fn annotated(
        &mut self,
        mut schema: Schema,
        id: Id,
        default: Option<&Json>,
    ) -> Result<Schema, String> {
        let of = &self.avro.types[id];
        let has_metadata = self.format.has_metadata;
        let properties = &of.notes.properties;
        self.budget.spend(
            properties
                .values()
                .chain(default)
                .map(|json| json.to_string().len() / 256)
                .sum(),
        )?;

        if let Some(doc) = text_property(of, "connect.doc")
            && has_metadata
        {
            schema = schema.doc(doc);
        }
        if let Some(version) =
            number_property(of, "connect.version").and_then(|number| number.try_into().ok())
        {
            schema = schema.version(version);
        }

        let parameters = if has_metadata {
            properties
                .get("connect.parameters")
                .and_then(Json::as_object)
        } else {
            None
        };
        // Attributes such as `avro.java.string` are kept as parameters, so that they can be written again.
        let of_avro = properties
            .iter()
            .filter(|(name, _)| name.starts_with("avro"));
        for (name, value) in parameters.into_iter().flatten().chain(of_avro) {
            schema = schema.parameter(
                name,
                value
                    .as_str()
                    .map_or_else(|| value.to_string(), str::to_owned),
            );
        }

        // `UNNAMED` begins the names that a converter has made up for structs without one.
        let own_name =
            Some(of.name.as_str()).filter(|name| !name.is_empty() && !name.starts_with(UNNAMED));
        if let (None, Some(name)) = (
            schema.name(),
            text_property(of, "connect.name").or(own_name),
        ) {
            schema = schema.named(name);
        }
        check_logical_type(&schema, of)?;

        // The mark keeps a field's default from being written back as `connect.default` of its type.
        let of_type = properties.get("connect.default");
        if has_metadata && default.is_some() && of_type.is_none() {
            schema = schema.parameter(FIELD_DEFAULT, "true");
        }

        // Like Confluent, ignore a default that does not fit: it is only an annotation here. Encoding and
        // decoding turn its JSON into a Connect value.
        let default = default
            .or(of_type)
            .and_then(|json| self.avro.encode_default(id, json).ok());
        let default = default
            .map(|bytes| Decoder::new(self.avro, &self.recursive, &bytes).whole(id, &schema));
        Ok(match default {
            Some(Ok(value)) if !value.is_null() => schema.with_default(value),
            _ => schema,
        })
    }
}

/// Returns the one type that a union stands for, and whether it is optional.
fn sole_branch(format: &AvroFormat, avro: &Avro, id: Id) -> Option<(Id, bool)> {
    let Kind::Union(branches) = &avro.types[id].kind else {
        return None;
    };
    match branches[..] {
        [only] if format.flattens_singletons => Some((only, avro.types[only].is_null())),
        [null, other] | [other, null] if avro.types[null].is_null() => Some((other, true)),
        _ => None,
    }
}

fn bytes(of: &Type) -> Result<Schema, String> {
    if text_property(of, "logicalType") != Some("decimal") {
        return Ok(Schema::bytes());
    }
    let scale = number_property(of, "scale")
        .unwrap_or(0)
        .try_into()
        .map_err(|_| "a decimal's scale is too large")?;
    Ok(match number_property(of, "precision") {
        None | Some(DEFAULT_PRECISION) => Schema::decimal(scale),
        Some(precision) => Schema::decimal(scale).parameter(PRECISION, precision.to_string()),
    })
}

/// Sinks rely on the name of a logical type, so the name must not be on another physical type or
/// scale.
fn check_logical_type(schema: &Schema, of: &Type) -> Result<(), String> {
    let fits = match schema.name() {
        Some(DATE | TIME) => schema.kind() == ConnectType::Int32,
        Some(TIMESTAMP) => schema.kind() == ConnectType::Int64,
        Some(DECIMAL) => {
            let scale = i64::from(values::scale(schema)?);
            schema.kind() == ConnectType::Bytes
                && number_property(of, "scale").is_none_or(|own| own == scale)
        }
        Some(UNION) => matches!(of.kind, Kind::Union(_)),
        _ => true,
    };
    if fits {
        Ok(())
    } else {
        Err(format!(
            "Connect's attributes contradict the type {}",
            of.label()
        ))
    }
}

//! `Cast`: converts fields, or a whole key or value, to another primitive type.

use std::collections::BTreeMap;

use super::checks::{colon_parts, items, null_replacement};
use super::fields::{Nulls, edit_map, inferred_type, into_struct, rebuild_schema, update};
use super::{PartTransform, Rest};
use crate::Error;
use crate::config::{Config, ConfigDef, Importance, Setting};
use crate::data::java_text::{class_name, number_format};
use crate::data::{Field, Schema, SchemaAndValue, SchemaCache, Type, Value, literal, numbers};

/// Names this transform in the error for a value that is no map or no struct.
const PURPOSE: &str = "cast types";
const TARGETS: &str = "INT8, INT16, INT32, INT64, FLOAT32, FLOAT64, BOOLEAN, STRING";

pub(super) struct Cast {
    spec: Spec,
    nulls: Nulls,
    schemas: SchemaCache,
}

enum Spec {
    Whole(Type),
    Fields(BTreeMap<String, Type>),
}

impl PartTransform for Cast {
    fn config() -> ConfigDef {
        let spec = Setting::list("spec")
            .importance(Importance::High)
            .check_whole(|list| parse(list.unwrap_or_default()).map(drop));
        ConfigDef::new()
            .define(spec.doc("Fields and their target types, such as age:int32, or a single type for the whole key or \
                value."))
            .define(null_replacement())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let spec = parse(&config.get::<String>("spec")?).map_err(Error::config)?;
        Ok(Self {
            spec,
            nulls: Nulls::new(config)?,
            schemas: SchemaCache::default(),
        })
    }

    fn apply(&self, part: SchemaAndValue, _: Rest<'_>) -> Result<SchemaAndValue, Error> {
        if part.value.is_null() {
            return Ok(part);
        }

        // The new schema is built once for each old one, and then comes from the cache.
        let old = part.schema.as_ref();
        let schema = old
            .map(|old| self.schemas.get(old, || self.schema(old)))
            .transpose()?;
        match (&self.spec, schema) {
            (Spec::Whole(target), schema) => Ok(SchemaAndValue {
                schema,
                value: cast(old, part.value, *target)?,
            }),
            // Without a schema the value is a map. A field that it lacks is added as null.
            (Spec::Fields(targets), None) => edit_map(part.value, PURPOSE, |map| {
                for (name, target) in targets {
                    update(map, name, |value| cast(None, value, *target))?;
                }
                Ok(())
            }),
            (Spec::Fields(targets), Some(schema)) => {
                // `rebuild` applies `replace.null.with.default` to each field, and then this. `Some` keeps the
                // field.
                let change = |field: &Field, value| match targets.get(&field.name) {
                    Some(target) => cast(Some(&field.schema), value, *target).map(Some),
                    None => Ok(Some(value)),
                };
                Ok(self
                    .nulls
                    .rebuild(into_struct(part.value, PURPOSE)?, &schema, change)?
                    .into())
            }
        }
    }
}

impl Cast {
    fn schema(&self, old: &Schema) -> Result<Schema, Error> {
        let new = match &self.spec {
            Spec::Whole(target) => old.described_as(*target),
            Spec::Fields(targets) => rebuild_schema(old, |mut field| {
                if let Some(target) = targets.get(&field.name) {
                    field.schema = inherit(Schema::new(*target), &field.schema)?;
                }
                Ok(Some(field))
            })?,
        };
        inherit(new, old)
    }
}

/// Carries over whether `old` is optional, and its default.
fn inherit(new: Schema, old: &Schema) -> Result<Schema, Error> {
    let target = new.kind();
    let new = new.set_optional(old.is_optional());
    match old.default_value() {
        Some(default) => new.try_default(cast(Some(old), default.clone(), target)?),
        None => Ok(new),
    }
}

fn parse(list: &str) -> Result<Spec, String> {
    let mut whole = None;
    let mut fields = BTreeMap::new();
    for item in items(list) {
        let parts = Vec::from_iter(colon_parts(item).into_iter().map(str::trim));
        match parts[..] {
            [name] if !name.is_empty() => whole = Some(target(item, name)?),
            [field, name] if !field.is_empty() && !name.is_empty() => {
                fields.insert(field.to_owned(), target(item, name)?);
            }
            _ => {
                let problem = "Expected a field and its type, such as age:int32, or a single type";
                return Err(invalid_item(item, problem));
            }
        }
    }

    match (whole, items(list).count()) {
        (_, 0) => Err("Must specify at least one field to cast.".to_owned()),
        (None, _) => Ok(Spec::Fields(fields)),
        (Some(target), 1) => Ok(Spec::Whole(target)),
        _ => Err(
            "Cast transformations that specify a type to cast the entire value to may only specify a single \
                  cast in their spec"
                .to_owned(),
        ),
    }
}

fn invalid_item(item: &str, problem: &str) -> String {
    Error::invalid_value("spec", item, problem).to_string()
}

/// Returns the type that an item of `spec` names.
fn target(item: &str, name: &str) -> Result<Type, String> {
    match Type::named(&name.to_lowercase()) {
        Some(kind) if kind.is_primitive() && kind != Type::Bytes => Ok(kind),
        Some(kind) => Err(format!(
            "Cast transformation does not support casting to {kind}; supported types are [{TARGETS}]"
        )),
        None => Err(invalid_item(item, &format!("Unknown type: {name}"))),
    }
}

fn cast(schema: Option<&Schema>, mut value: Value, target: Type) -> Result<Value, Error> {
    if value.is_null() {
        return Ok(value);
    }

    let source =
        schema.map_or_else(|| inferred_type(&value, "Cast"), |schema| Ok(schema.kind()))?;
    if !source.is_primitive() {
        return Err(Error::data(format!(
            "Cast transformation does not support casting from {source}; supported types are [{TARGETS}, BYTES]"
        )));
    }

    if target == Type::String {
        return Ok(literal::print(&value).into());
    }
    // A date or a time is cast from the integer that stores it: days for a date, and otherwise milliseconds.
    if let (Some(logical), Some(ms)) = (schema.and_then(Schema::name), value.as_ms()) {
        value = numbers::physical_time(logical, ms)?.into();
    }

    let converted = match (&value, target) {
        (Value::String(text), _) => {
            let message = || format!("Value ({text}) was out of range for requested data type");
            return parse_text(text, target)
                .ok_or_else(|| Error::data(message()).caused_by(number_format(text)));
        }
        (Value::Boolean(_), Type::Boolean) => return Ok(value),
        (Value::Boolean(truth), _) => numbers::convert(&Value::Int8((*truth).into()), target),
        // The fraction is cut off first, so 0.5 is false.
        (_, Type::Boolean) => {
            numbers::convert(&value, Type::Int64).map(|whole| (whole != Value::Int64(0)).into())
        }
        _ => numbers::convert(&value, target),
    };
    converted.ok_or_else(|| {
        Error::data(format!(
            "Unexpected type in Cast transformation: class {}",
            class_name(&value)
        ))
    })
}

fn parse_text(text: &str, target: Type) -> Option<Value> {
    match target {
        Type::Int8 => text.parse().ok().map(Value::Int8),
        Type::Int16 => text.parse().ok().map(Value::Int16),
        Type::Int32 => text.parse().ok().map(Value::Int32),
        Type::Int64 => text.parse().ok().map(Value::Int64),
        Type::Float32 => java_float(text.trim())?.parse().ok().map(Value::Float32),
        Type::Float64 => java_float(text.trim())?.parse().ok().map(Value::Float64),
        _ => Some(text.eq_ignore_ascii_case("true").into()),
    }
}

/// Java allows a suffix as in `1.5f`, and only one spelling of `NaN` and `Infinity`.
fn java_float(text: &str) -> Option<&str> {
    if text.ends_with("NaN") || text.ends_with("Infinity") {
        return Some(text);
    }
    Some(text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text))
        .filter(|text| !text.contains(['n', 'N']))
}

//! `TimestampConverter`: converts moments between text, Unix time and the logical types.

use super::checks::null_replacement;
use super::fields::{Nulls, edit_map, into_struct, rebuild_schema, update};
use super::{PartTransform, Rest};
use crate::Error;
use crate::config::{Config, ConfigDef, Importance, Setting};
use crate::data::java_text::{class_name, schema_text};
use crate::data::{
    DATE, DAY_MS, DateFormat, Schema, SchemaAndValue, SchemaCache, Struct, TIME, TIMESTAMP, Type,
    Value,
};
use crate::wording::INVALID_VALUE;

const PURPOSE: &str = "converting timestamp formats";
const NS_PER_MS: i128 = 1_000_000;
/// Each is a thousand times the one before.
const PRECISIONS: &[&str] = &["nanoseconds", "microseconds", "milliseconds", "seconds"];

pub(super) struct TimestampConverter {
    /// Empty for the whole key or value.
    field: String,
    target: Schema,
    pattern: String,
    format: DateFormat,
    unit_ns: i128,
    nulls: Nulls,
    schemas: SchemaCache,
}

impl PartTransform for TimestampConverter {
    fn config() -> ConfigDef {
        let field = Setting::string("field")
            .default("")
            .doc("Field to convert; the whole key or value if empty.");
        let target =
            Setting::string("target.type").one_of(&["string", "unix", "Date", "Time", "Timestamp"]);
        let precision = Setting::string("unix.precision")
            .default("milliseconds")
            .one_of(PRECISIONS);
        ConfigDef::new()
            .define(field.importance(Importance::High))
            .define(
                target
                    .importance(Importance::High)
                    .doc("The target type: string, unix, Date, Time or Timestamp."),
            )
            .define(
                Setting::string("format")
                    .default("")
                    .doc("SimpleDateFormat pattern of strings, in UTC."),
            )
            .define(
                precision
                    .importance(Importance::Low)
                    .doc("The unit of Unix times."),
            )
            .define(null_replacement())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let pattern: String = config.get("format")?;
        let target = match config.get::<String>("target.type")?.as_str() {
            "string" if pattern.is_empty() => return Err(no_format()),
            "string" => Schema::string(),
            "unix" => Schema::int64(),
            "Date" => Schema::date(),
            "Time" => Schema::time(),
            // Of the values that `config` allows, only `Timestamp` is left.
            _ => Schema::timestamp(),
        };

        let format = DateFormat::new(&pattern).map_err(|error| {
            Error::config(format!(
                "{INVALID_VALUE} {}: {error} for configuration TimestampConverter requires a \
                 SimpleDateFormat-compatible pattern for string timestamps: {pattern}",
                error.class()
            ))
        })?;

        let precision: String = config.get("unix.precision")?;
        // Each finer precision adds a factor of 1000, so a millisecond has 1000 × 1000 nanoseconds.
        let unit_ns = PRECISIONS
            .iter()
            .take_while(|finer| **finer != precision)
            .map(|_| 1000)
            .product();

        Ok(Self {
            field: config.get("field")?,
            target,
            pattern,
            format,
            unit_ns,
            nulls: Nulls::new(config)?,
            schemas: SchemaCache::default(),
        })
    }

    fn apply(
        &self,
        SchemaAndValue { schema, value }: SchemaAndValue,
        _: Rest<'_>,
    ) -> Result<SchemaAndValue, Error> {
        match &schema {
            None if self.field.is_empty() || value.is_null() => {
                self.convert(value).map(SchemaAndValue::schemaless)
            }
            None => edit_map(value, PURPOSE, |map| {
                update(map, &self.field, |value| self.convert(value))
            }),
            Some(old) if self.field.is_empty() => Ok(SchemaAndValue::new(
                self.target_for(old),
                self.convert_typed(old, value)?,
            )),
            Some(old) => {
                let value = (!value.is_null())
                    .then(|| into_struct(value, PURPOSE))
                    .transpose()?;
                let schema = self.schemas.get(old, || self.struct_schema(old))?;
                let value = value
                    .map(|value| self.convert_field(value, &schema))
                    .transpose()?;
                Ok(SchemaAndValue::new(schema, value))
            }
        }
    }
}

impl TimestampConverter {
    fn target_for(&self, old: &Schema) -> Schema {
        self.target.clone().set_optional(old.is_optional())
    }

    fn struct_schema(&self, old: &Schema) -> Result<Schema, Error> {
        let new = rebuild_schema(old, |mut field| {
            if field.name == self.field {
                field.schema = self.target_for(&field.schema);
            }
            Ok(Some(field))
        })?;

        let new = new.set_optional(old.is_optional());
        let Some(Value::Struct(default)) = old.default_value() else {
            return Ok(new);
        };
        self.convert_field(default.clone(), &new)
            .map(|default| new.with_default(default))
    }

    fn convert_field(&self, old: Struct, schema: &Schema) -> Result<Struct, Error> {
        self.nulls.rebuild(old, schema, |field, value| {
            Ok(Some(if field.name == self.field {
                self.convert_typed(&field.schema, value)?
            } else {
                value
            }))
        })
    }

    fn convert_typed(&self, schema: &Schema, value: Value) -> Result<Value, Error> {
        let (expected, fits) = match (schema.name(), schema.kind()) {
            (Some(DATE), _) => ("Date to be a java.util.Date", value.as_ms().is_some()),
            (Some(TIME), _) => ("Time to be a java.util.Date", value.as_ms().is_some()),
            (Some(TIMESTAMP), _) => ("Timestamp to be a java.util.Date", value.as_ms().is_some()),
            (_, Type::String) => ("string timestamp to be a String", value.as_str().is_some()),
            (_, Type::Int64) => (
                "Unix timestamp to be a Long",
                matches!(value, Value::Int64(_)),
            ),
            _ => {
                return Err(Error::new(format!(
                    "Schema {} does not correspond to a known timestamp type format",
                    schema_text(Some(schema))
                )));
            }
        };

        if !fits && !value.is_null() {
            return Err(Error::data(format!(
                "Expected {expected}, but found class {}",
                class_name(&value)
            )));
        }
        self.convert(value)
    }

    fn convert(&self, value: Value) -> Result<Value, Error> {
        let ms = match &value {
            Value::Null => return Ok(value),
            Value::Int64(units) => rescale(*units, self.unit_ns, NS_PER_MS),
            Value::String(text) => self.parse(text)?,
            Value::Date(ms) | Value::Time(ms) | Value::Timestamp(ms) => *ms,
            _ => {
                return Err(Error::data(format!(
                    "TimestampConverter does not support class {} objects as timestamps",
                    class_name(&value)
                )));
            }
        };

        Ok(match (self.target.name(), self.target.kind()) {
            (Some(DATE), _) => Value::Date(ms.saturating_sub(ms.rem_euclid(DAY_MS))),
            (Some(TIME), _) => Value::Time(ms.rem_euclid(DAY_MS)),
            (Some(_), _) => Value::Timestamp(ms),
            (None, Type::String) => self.format.format(ms).into(),
            (None, _) => rescale(ms, NS_PER_MS, self.unit_ns).into(),
        })
    }

    fn parse(&self, text: &str) -> Result<i64, Error> {
        if self.pattern.is_empty() {
            let message = "Cannot invoke \"java.text.SimpleDateFormat.parse(String)\" because \"config.format\" is null";
            return Err(
                Error::of_class("java.lang.NullPointerException", message).caused_by(no_format())
            );
        }
        self.format.parse(text).ok_or_else(|| {
            Error::data(format!(
                "Could not parse timestamp: value ({text}) does not match pattern ({})",
                self.pattern
            ))
            .caused_by(Error::of_class(
                "java.text.ParseException",
                format!("Unparseable date: \"{text}\""),
            ))
        })
    }
}

fn rescale(count: i64, from_ns: i128, to_ns: i128) -> i64 {
    (i128::from(count) * from_ns / to_ns).clamp(i64::MIN.into(), i64::MAX.into()) as i64
}

fn no_format() -> Error {
    Error::config(
        "TimestampConverter requires format option to be specified when using string timestamps",
    )
}

//! From schemas and values to JSON, byte for byte as Kafka writes it: a key's bytes decide its partition.

use std::fmt;
use std::io::Write;

use parking_lot::Mutex;

use super::{KnownStruct, Rules, tokens};
use crate::Error;
use crate::data::java_text::class_name;
use crate::data::{
    DATE, DECIMAL, Decimal, Map, Schema, Struct, TIME, TIMESTAMP, Type, Value, numbers,
};

pub(super) struct Writer<'c> {
    pub(super) out: Vec<u8>,
    pub(super) rules: Rules,
    pub(super) last_shared: &'c Mutex<Option<KnownStruct>>,
}

impl Writer<'_> {
    /// Writes a schema; `field` is its name in the struct that holds it.
    pub(super) fn schema(
        &mut self,
        schema: Option<&Schema>,
        field: Option<&str>,
    ) -> Result<(), Error> {
        let Some(schema) = schema else {
            return self.null(None);
        };

        self.out.extend_from_slice(b"{\"type\":");
        self.schema_type(schema)?;
        self.member("optional").plain(schema.is_optional());
        if let Some(name) = schema.name() {
            self.member("name").string(name);
        }
        if let Some(version) = schema.schema_version() {
            self.member("version").plain(version);
        }
        if let Some(doc) = schema.documentation() {
            self.member("doc").string(doc);
        }

        if !schema.parameters().is_empty() {
            let pairs = schema
                .parameters_in_order()
                .map(|(name, value)| (name.into(), value.into()));
            self.member("parameters").map(None, &pairs.collect())?;
        }
        if let Some(default) = schema.default_value() {
            self.member("default").value(Some(schema), default)?;
        }
        if let Some(field) = field {
            self.member("field").string(field);
        }

        self.out.push(b'}');
        Ok(())
    }

    fn schema_type(&mut self, schema: &Schema) -> Result<(), Error> {
        self.string(match schema.kind() {
            Type::Float32 => "float",
            Type::Float64 => "double",
            kind => kind.name(),
        });
        match schema.kind() {
            Type::Array => self.member("items").schema(schema.value_schema(), None),
            Type::Map => {
                self.member("keys").schema(schema.key_schema(), None)?;
                self.member("values").schema(schema.value_schema(), None)
            }
            Type::Struct => self
                .member("fields")
                .list("[]", schema.fields(), |writer, field| {
                    writer.schema(Some(&field.schema), Some(&field.name))
                }),
            _ => Ok(()),
        }
    }

    /// Writes the commonest values, which have a schema without a name, and leaves the rest to `any_value`.
    #[inline]
    pub(super) fn value(&mut self, schema: Option<&Schema>, value: &Value) -> Result<(), Error> {
        match (
            schema
                .filter(|schema| schema.name().is_none())
                .map(Schema::kind),
            value,
        ) {
            (Some(Type::String), Value::String(text)) => self.string(text),
            (Some(Type::Int64), Value::Int64(number)) => tokens::integer(&mut self.out, *number),
            (Some(Type::Int32), Value::Int32(number)) => {
                tokens::integer(&mut self.out, (*number).into())
            }
            (_, Value::Null) => return self.null(schema),
            _ => return self.any_value(schema, value),
        }
        Ok(())
    }

    /// Writes a value that is not null. Fails if it does not fit the schema.
    fn any_value(&mut self, schema: Option<&Schema>, value: &Value) -> Result<(), Error> {
        if let Some(schema) = schema
            && let Some(name @ (DATE | TIME | TIMESTAMP | DECIMAL)) = schema.name()
        {
            return self.logical(name, schema, value);
        }

        // A decimal, date or time has no `kind`, and can only be written with its logical schema.
        if value
            .kind()
            .is_none_or(|found| schema.is_some_and(|schema| schema.kind() != found))
        {
            return Err(wrong_type(schema, value));
        }

        match value {
            Value::String(text) => self.string(text),
            Value::Bytes(bytes) => tokens::base64(&mut self.out, bytes),
            Value::Boolean(true) => self.out.extend_from_slice(b"true"),
            Value::Boolean(false) => self.out.extend_from_slice(b"false"),
            Value::Array(items) => self.list("[]", items, |writer, item| {
                writer.value(schema.and_then(Schema::value_schema), item)
            })?,
            Value::Map(map) => self.map(schema, map)?,
            Value::Struct(value) => self.structure(schema, value)?,
            // Only numbers are left. JSON has none for NaN and the infinities, so those become strings.
            _ if value.as_f64().is_some_and(|number| !number.is_finite()) => {
                self.string(&value.to_string())
            }
            _ => match value.as_i64() {
                Some(number) => tokens::integer(&mut self.out, number),
                // A float's `Display` gives Java's text, such as `1.0E10`.
                None => self.plain(value),
            },
        }
        Ok(())
    }

    fn null(&mut self, schema: Option<&Schema>) -> Result<(), Error> {
        if let Some(default) = schema.and_then(Schema::default_value)
            && !self.rules.keeps_nulls
            && !default.is_null()
        {
            return self.value(schema, default);
        }
        if schema.is_some_and(|schema| !schema.is_optional()) {
            return Err(Error::data(
                "Conversion error: null value for field that is required and has no default value",
            ));
        }
        self.out.extend_from_slice(b"null");
        Ok(())
    }

    fn logical(&mut self, name: &str, schema: &Schema, value: &Value) -> Result<(), Error> {
        match (name, value, value.as_ms()) {
            (DECIMAL, Value::Decimal(number), _) if self.rules.has_numeric_decimals => {
                self.plain(number)
            }
            (DECIMAL, Value::Decimal(number), _) => {
                tokens::base64(&mut self.out, &decimal_bytes(schema, number)?)
            }
            (DATE | TIME | TIMESTAMP, _, Some(ms)) => {
                tokens::integer(&mut self.out, numbers::physical_time(name, ms)?)
            }
            _ => {
                let expected = if name == DECIMAL {
                    "BigDecimal"
                } else {
                    "Date"
                };
                let name = name.rsplit('.').next().unwrap_or(name);
                let class = class_name(value);
                return Err(Error::data(format!(
                    "Invalid type for {name}, expected {expected} but was class {class}"
                )));
            }
        }
        Ok(())
    }

    fn map(&mut self, schema: Option<&Schema>, map: &Map) -> Result<(), Error> {
        let keys = schema.and_then(Schema::key_schema);
        let values = schema.and_then(Schema::value_schema);
        let is_object = keys.map_or_else(
            || map.iter().all(|(key, _)| key.as_str().is_some()),
            |keys| keys.kind() == Type::String,
        );

        if !is_object {
            return self.list("[]", map.iter(), |writer, (key, value)| {
                writer.list(
                    "[]",
                    [(keys, key), (values, value)],
                    |writer, (schema, part)| writer.value(schema, part),
                )
            });
        }

        self.list("{}", map.iter(), |writer, (key, value)| {
            match key {
                Value::Null if keys.is_some_and(Schema::is_optional) => writer.string("null"),
                _ => writer.value(keys, key)?,
            }
            writer.out.push(b':');
            writer.value(values, value)
        })
    }

    fn structure(&mut self, schema: Option<&Schema>, value: &Struct) -> Result<(), Error> {
        let schema = schema
            .filter(|schema| schema.describes(value))
            .ok_or_else(|| Error::data("Mismatching schema."))?;
        if !value.is_shared() {
            return self.fields(schema, value);
        }

        if let Some(known) = &*self.last_shared.lock()
            && known.value.is_same(value)
        {
            self.out.extend_from_slice(&known.text);
            return Ok(());
        }
        let start = self.out.len();
        self.fields(schema, value)?;
        *self.last_shared.lock() = Some(KnownStruct {
            value: value.clone(),
            text: self.out[start..].to_vec(),
        });
        Ok(())
    }

    fn fields(&mut self, schema: &Schema, value: &Struct) -> Result<(), Error> {
        // The first field writes the opening brace, so a struct without fields needs its own.
        if schema.fields().is_empty() {
            self.out.push(b'{');
        }
        let fields = schema
            .fields()
            .iter()
            .zip(schema.labels())
            .zip(value.values());
        for (index, ((field, label), value)) in fields.enumerate() {
            self.out.push(if index == 0 { b'{' } else { b',' });
            match label {
                Some(label) => tokens::prefix(&mut self.out, &label.text, label.length.into()),
                None => {
                    self.string(&field.name);
                    self.out.push(b':');
                }
            }
            self.value(Some(&field.schema), value)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn list<T>(
        &mut self,
        brackets: &str,
        items: impl IntoIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.out.push(brackets.as_bytes()[0]);
        for (index, item) in items.into_iter().enumerate() {
            if index > 0 {
                self.out.push(b',');
            }
            write(self, item)?;
        }
        self.out.push(brackets.as_bytes()[1]);
        Ok(())
    }

    fn member(&mut self, name: &str) -> &mut Self {
        self.plain(format_args!(",\"{name}\":"));
        self
    }

    fn plain(&mut self, value: impl fmt::Display) {
        write!(self.out, "{value}").expect("a vector takes any text");
    }

    fn string(&mut self, text: &str) {
        tokens::string(&mut self.out, text);
    }
}

#[cold]
fn wrong_type(schema: Option<&Schema>, value: &Value) -> Error {
    let class = class_name(value);
    Error::data(match schema.map(Schema::kind) {
        None => format!("Java class class {class} does not have corresponding schema type."),
        Some(Type::Bytes) => format!("Invalid type for bytes type: class {class}"),
        Some(wanted) => format!("Invalid type for {wanted}: class {class}"),
    })
}

fn decimal_bytes(schema: &Schema, number: &Decimal) -> Result<Vec<u8>, Error> {
    let wanted = super::read::scale(schema)?;
    let found = number.scale();
    if wanted != found {
        return Err(Error::data(format!(
            "Decimal value has mismatching scale for given Decimal schema. Schema has scale {wanted}, value has scale {found}."
        )));
    }
    Ok(number.to_bytes())
}

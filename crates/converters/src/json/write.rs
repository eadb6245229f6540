//! From Connect's values to JSON text, with the digits and escapes that Confluent's converter writes.

use std::fmt::Write;

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_connect_api::data::{Map, Schema, Struct, Value};
use klamm_connect_api::unstable::put_json_string;
use klamm_formats::json::Raw;

use super::discriminators::Discriminators;
use super::{JsonFormat, UNION, read};
use crate::format::within;
use crate::units;
use crate::values::{self, chosen_member, has_text_keys, in_java_order};

pub(super) struct Encoder<'a> {
    pub(super) format: &'a JsonFormat,
    /// Those of the registered schema.
    pub(super) discriminators: &'a Discriminators,
    pub(super) out: String,
}

impl Encoder<'_> {
    /// `registered` is the schema that readers will use, if it is not the data's own.
    pub(super) fn any(
        &mut self,
        schema: Option<&Schema>,
        value: &Value,
        registered: Option<&Schema>,
    ) -> Result<(), String> {
        // A registered union has scales and units only in its alternatives. JSON does not name the alternative, so
        // the value is first written by its own schema, to see which one readers take.
        if let Some(union) = registered.filter(|registered| registered.name() == Some(UNION))
            && schema.is_some()
        {
            let start = self.out.len();
            self.any(schema, value, None)?;
            let Some(index) = self.alternative(union, &self.out[start..]) else {
                return Ok(());
            };

            let unconverted = self.out.split_off(start);
            self.any(schema, value, Some(&union.fields()[index].schema))?;
            let converted = &self.out[start..];
            if converted != unconverted && self.alternative(union, converted) != Some(index) {
                return Err(
                    "the value no longer matches its union branch once converted to the registered schema's scale or \
                     unit".to_owned(),
                );
            }
            return Ok(());
        }

        match value {
            // Null becomes the default, except in an optional field with `ignore.default.for.nullables`.
            Value::Null => match schema
                .and_then(Schema::default_value)
                .filter(|default| !default.is_null())
            {
                Some(default)
                    if !(self.format.keeps_nulls && schema.is_some_and(Schema::is_optional)) =>
                {
                    self.any(schema, default, registered)?
                }
                _ => self.plain("null"),
            },
            Value::Boolean(truth) => self.plain(truth),
            Value::String(text) => put_json_string(&mut self.out, text),
            Value::Bytes(bytes) => self.base64(bytes),
            Value::Float32(_) | Value::Float64(_) if value.as_f64().is_some_and(f64::is_finite) => {
                self.plain(value)
            }
            // JSON has no NaN or infinity, so they are strings.
            Value::Float32(_) | Value::Float64(_) => self.plain(format_args!("\"{value}\"")),
            Value::Decimal(number) => {
                // Base64 holds only the digits, so they need the scale that readers will assume.
                match registered
                    .and_then(Schema::scale)
                    .or(schema.and_then(Schema::scale))
                {
                    Some(scale) if !self.format.has_numeric_decimals => {
                        self.base64(&values::rescaled(number, scale)?.to_bytes())
                    }
                    _ => self.plain(number),
                }
            }
            Value::Array(items) => {
                let schema = schema.and_then(Schema::value_schema);
                let registered = registered.and_then(Schema::value_schema);
                self.list(['[', ']'], items, |encoder, item| {
                    encoder.any(schema, item, registered)
                })?
            }
            Value::Map(map) => self.map(schema, map, registered)?,
            // A union is a struct in which at most one field is set. Only that field is written.
            Value::Struct(of) if of.schema().name() == Some(UNION) => match chosen_member(of) {
                Some((index, member)) => self.any(
                    Some(&of.schema().fields()[index].schema),
                    member,
                    registered,
                )?,
                None => self.plain("null"),
            },
            Value::Struct(of) => self.object(of, registered)?,
            _ => {
                // Integers and times are left. A schema's name tells a time's unit, which may be another in the
                // registered schema.
                let number = values::integer(schema, value)?;
                let unit = registered
                    .and_then(Schema::name)
                    .and_then(units::logical_type);
                let number = match schema.and_then(Schema::name).zip(unit) {
                    Some((name, unit)) => units::convert(number, name, unit)?,
                    None => number,
                };
                self.plain(number)
            }
        }
        Ok(())
    }

    /// Returns the index of the alternative that readers take for this text; `None` if they take none.
    fn alternative(&self, union: &Schema, text: &str) -> Option<usize> {
        // A reader's settings may accept a text that this converter's would refuse.
        let lenient = JsonFormat {
            refuses_unknown: false,
            rounds: true,
            ..*self.format
        };
        let text = Raw::whole(text.as_bytes()).ok()?;
        let value = read::whole(self.format, self.discriminators, union, text)
            .or_else(|_| read::whole(&lenient, self.discriminators, union, text));
        match &value {
            Ok(Value::Struct(of)) => chosen_member(of).map(|(index, _)| index),
            _ => None,
        }
    }

    fn object(&mut self, of: &Struct, registered: Option<&Schema>) -> Result<(), String> {
        let has_form = |schema: &Schema| schema.is_optional() || schema.default_value().is_some();
        // A property that was missing when it was read stays missing.
        let fields = of
            .schema()
            .fields()
            .iter()
            .zip(of.values())
            .filter(|(field, value)| !value.is_null() || has_form(&field.schema));

        self.list(['{', '}'], fields, |encoder, (field, value)| {
            encoder.name(&field.name);
            let registered = registered.and_then(|schema| schema.field_schema(&field.name));
            encoder
                .any(Some(&field.schema), value, registered)
                .map_err(within(&field.name))
        })
    }

    fn map(
        &mut self,
        schema: Option<&Schema>,
        map: &Map,
        registered: Option<&Schema>,
    ) -> Result<(), String> {
        let [keys, registered_keys] =
            [schema, registered].map(|schema| schema.and_then(Schema::key_schema));
        let [values, registered] =
            [schema, registered].map(|schema| schema.and_then(Schema::value_schema));

        if schema.is_none_or(has_text_keys) && map.iter().all(|(key, _)| key.as_str().is_some()) {
            return self.list(['{', '}'], in_java_order(map), |encoder, (key, value)| {
                encoder.name(key.as_str().unwrap_or_default());
                encoder.any(values, value, registered)
            });
        }

        self.list(['[', ']'], in_java_order(map), |encoder, (key, value)| {
            encoder.plain("{\"key\":");
            encoder.any(keys, key, registered_keys)?;
            encoder.plain(",\"value\":");
            encoder.any(values, value, registered)?;
            encoder.plain('}');
            Ok(())
        })
    }

    fn list<T>(
        &mut self,
        [open, close]: [char; 2],
        items: impl IntoIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result<(), String>,
    ) -> Result<(), String> {
        self.out.push(open);
        for (index, item) in items.into_iter().enumerate() {
            if index > 0 {
                self.out.push(',');
            }
            write(self, item)?;
        }
        self.out.push(close);
        Ok(())
    }

    fn name(&mut self, name: &str) {
        put_json_string(&mut self.out, name);
        self.out.push(':');
    }

    fn base64(&mut self, bytes: &[u8]) {
        self.out.push('"');
        BASE64_STANDARD.encode_string(bytes, &mut self.out);
        self.out.push('"');
    }

    fn plain(&mut self, text: impl std::fmt::Display) {
        // Writing to a string cannot fail.
        let _ = write!(self.out, "{text}");
    }
}

//! Reads change events in the JSON of Connect's converter, in which each record has its schema.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_connect_api::{Context, Error};
use serde_json::Value as Json;
use serde_json::value::RawValue;

use crate::values::time::DAY_US;
use crate::values::{Kind, Value, number};

const NO_EVENT: &str = "the record is not a change event in JSON with a schema";
/// Debezium's numbers for infinite timestamps lie beyond these, in microseconds and in milliseconds alike.
const INFINITE_TIME: i128 = 9_223_372_036_000_000_000;

type Members<'j> = BTreeMap<String, &'j RawValue>;

pub(super) struct Events {
    columns: Vec<String>,
    /// The text of the last record's schema, and the schemas that it has for the columns. Null for one that it lacks.
    schema: String,
    fields: Vec<Json>,
}

/// The effect of a record on its table.
pub(super) struct Entry {
    pub(super) key: Key,
    /// `None` for a delete.
    pub(super) row: Option<Vec<Value>>,
}

pub(super) struct Key {
    /// The names of the fields, and which of them are texts. No form is the start of another.
    pub(super) form: Vec<u8>,
    pub(super) values: Vec<u8>,
}

impl Events {
    pub(super) fn new(columns: Vec<String>) -> Self {
        Self {
            columns,
            schema: String::new(),
            fields: Vec::new(),
        }
    }

    /// `None` for a record that has only a definition.
    pub(super) fn read(
        &mut self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<Option<Entry>, Error> {
        let Some(value) = value else {
            return Ok(Some(Entry {
                key: Key::read(key)?,
                row: None,
            }));
        };

        let whole: Members<'_> = serde_json::from_slice(value).map_err(|_| Error::new(NO_EVENT))?;
        let event = members(&whole, "payload")?;
        let row = match event.get("op").map(|op| op.get().trim_matches('"')) {
            Some("s") => return Ok(None),
            Some("d") => None,
            Some("c" | "u" | "r") => Some(self.row(&whole, &members(&event, "after")?)?),
            _ => return Err(Error::new(NO_EVENT)),
        };
        Ok(Some(Entry {
            key: Key::read(key)?,
            row,
        }))
    }

    fn row(&mut self, whole: &Members<'_>, after: &Members<'_>) -> Result<Vec<Value>, Error> {
        let schema = whole
            .get("schema")
            .ok_or_else(|| Error::new(NO_EVENT))?
            .get();
        if schema != self.schema {
            let envelope: Json = serde_json::from_str(schema).context(NO_EVENT)?;
            let row = field(&envelope, "after");
            self.fields = self
                .columns
                .iter()
                .map(|name| field(row, name).clone())
                .collect();
            schema.clone_into(&mut self.schema);
        }

        let cell = |(name, schema): (&String, &Json)| match after.get(name) {
            Some(raw) => value(schema, raw.get()).ok_or_else(|| {
                Error::new(format!(
                    "the change event's field {name} does not match its schema"
                ))
            }),
            None => Ok(Value::Null),
        };
        self.columns.iter().zip(&self.fields).map(cell).collect()
    }
}

impl Key {
    fn read(key: Option<&[u8]>) -> Result<Self, Error> {
        let whole = key.and_then(|key| serde_json::from_slice(key).ok());
        let fields = members(&whole.ok_or_else(|| Error::new(NO_EVENT))?, "payload")?;

        let mut form = Vec::new();
        let mut values = Vec::new();
        for (name, value) in fields {
            form.extend(name.as_bytes());
            form.extend([0, u8::from(value.get().starts_with('"'))]);
            Value::Json(value.get().to_owned()).encode(&mut values);
        }
        form.push(0);
        Ok(Self { form, values })
    }
}

fn members<'j>(outer: &Members<'j>, name: &str) -> Result<Members<'j>, Error> {
    let inner = outer
        .get(name)
        .and_then(|raw| serde_json::from_str(raw.get()).ok());
    inner.ok_or_else(|| Error::new(NO_EVENT))
}

/// Returns the schema of a struct's field, or null.
fn field<'j>(schema: &'j Json, name: &str) -> &'j Json {
    let mut fields = schema["fields"].as_array().into_iter().flatten();
    fields
        .find(|field| field["field"] == name)
        .unwrap_or(&Json::Null)
}

/// Reads a field's JSON by its schema. Texts stay texts, for the kind of their column to read.
fn value(schema: &Json, json: &str) -> Option<Value> {
    let text = || serde_json::from_str::<String>(json).ok();
    let name = schema["name"].as_str().unwrap_or_default();
    let name = name.rsplit('.').next().unwrap_or(name);

    Some(match schema["type"].as_str()? {
        _ if json == "null" => Value::Null,
        "boolean" => Value::truth(json.parse().ok()?),
        "int8" | "int16" | "int32" | "int64" => integer(name, json.parse().ok()?),
        // JSON has NaN and the infinities as strings.
        "float" => Kind::Float32.read(json.trim_matches('"')),
        "double" => Kind::Float64.read(json.trim_matches('"')),
        "string" => Value::Text(text()?),
        "bytes" if name == "Decimal" && !json.starts_with('"') => Kind::Number.read(json),
        "bytes" => binary(
            name,
            &schema["parameters"],
            BASE64_STANDARD.decode(text()?).ok()?,
        )?,
        "array" => {
            let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
            let items = items
                .into_iter()
                .map(|item| value(&schema["items"], item.get()));
            Value::List(items.collect::<Option<_>>()?)
        }
        _ => Kind::Json.read(json),
    })
}

fn integer(name: &str, number: i128) -> Value {
    let infinity = || Value::Text(if number < 0 { "-infinity" } else { "infinity" }.to_owned());
    match name {
        "Date" if number.abs() >= i128::from(i32::MAX) => infinity(),
        "Timestamp" | "MicroTimestamp" if number.abs() >= INFINITE_TIME => infinity(),
        "Date" => Value::Moment(number * DAY_US),
        "Timestamp" => Value::Moment(number * 1000),
        "MicroTimestamp" => Value::Moment(number),
        "Time" => Value::Clock(number * 1000),
        "MicroTime" => Value::Clock(number),
        _ => Value::Number(number.to_string()),
    }
}

fn binary(name: &str, parameters: &Json, bytes: Vec<u8>) -> Option<Value> {
    let parameter = |name: &str| parameters[name].as_str()?.parse::<i32>().ok();
    Some(match name {
        "Decimal" => {
            let digits = number::from_twos_complement(&bytes);
            Value::Number(number::normalized(&format!(
                "{digits}e{}",
                -i64::from(parameter("scale")?)
            ))?)
        }
        // The least significant byte comes first.
        "Bits" => {
            let bits = String::from_iter(bytes.iter().rev().map(|byte| format!("{byte:08b}")));
            let width = usize::from(u16::try_from(parameter("length")?).ok()?);
            Value::Text(format!("{:0>width$}", bits.trim_start_matches('0')))
        }
        _ => Value::Bytes(bytes),
    })
}

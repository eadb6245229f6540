//! Avro's values as serde types and as JSON, with and without a reader's schema.

mod evolutions;
mod keys;
mod seeded;
mod types;

use klamm_formats::ValueError;
use klamm_formats::avro::{Avro, Form, Reading};
use klamm_formats::given::Given;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const BYTES_MAX: usize = 1 << 20;

fn schema(json: &Value) -> Avro {
    Avro::parse(&json.to_string(), &[]).unwrap()
}

fn record(name: &str, fields: Value) -> Value {
    json!({"type": "record", "name": name, "fields": fields})
}

fn field(name: &str, of: impl Into<Value>) -> Value {
    json!({"name": name, "type": of.into()})
}

fn write(avro: &Avro, value: &impl Serialize) -> Result<Vec<u8>, ValueError> {
    let mut out = Vec::new();
    avro.encode(&Given::of(value)?, false, &mut out)?;
    Ok(out)
}

fn read<T: DeserializeOwned>(writer: &Avro, reader: &Avro, bytes: &[u8]) -> Result<T, ValueError> {
    let reading = Reading::new(Form::Underlying, BYTES_MAX);
    writer.deserialize(bytes, reading.with_reader(reader))
}

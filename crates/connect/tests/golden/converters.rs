//! The converters write and read what Kafka's do, and survive damaged bytes.

use std::sync::Arc;

use klamm_connect::Converter;
use serde_json::Value as Json;

use crate::golden::notation::{canonical, data, hex, is_expressible};
use crate::golden::vectors::{self, Failure};

#[test]
fn converters_match_kafka() {
    let mut all = vectors::read("converters");
    all.retain(is_expressible);
    // For the header `null` Kafka returns no object at all. Its worker takes that as null; the recorder trips
    // over it.
    for vector in all
        .iter_mut()
        .filter(|vector| vector["converter"] == "SimpleHeaderConverter")
    {
        if vector["error"]["class"] == "NullPointerException" {
            vector.as_object_mut().unwrap().remove("error");
        }
    }
    vectors::check(&all, run, |vector| match vector["run"].as_str() {
        None => "configured".to_owned(),
        Some("to_bytes") => shown(bytes(vector)),
        Some(_) => canonical(&data(&vector["data"]["schema"], &vector["data"]["value"]).unwrap()),
    });
}

#[test]
fn damaged_bytes_are_read_or_refused_as_data() {
    const NOISE: &[u8] = b"{}[]\":,\\-.e09 \xff\xf0";
    for vector in vectors::read("converters") {
        let (Ok(converter), Some(intact)) = (converter(&vector), bytes(&vector)) else {
            continue;
        };
        for at in (0..intact.len()).step_by(1 + intact.len() / 16) {
            let mut damaged = intact.clone();
            damaged[at] = NOISE[(at * 7 + intact.len()) % NOISE.len()];
            for error in [&damaged[..], &intact[..at]]
                .into_iter()
                .filter_map(|input| converter.decode("t", Some(input)).err())
            {
                assert!(
                    error
                        .class()
                        .starts_with("org.apache.kafka.connect.errors."),
                    "{error:?}"
                );
            }
        }
    }
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    let deep = "[".repeat(10_000) + &"]".repeat(10_000);
    let decode = |name| {
        let vector =
            serde_json::json!({ "converter": name, "config": { "schemas.enable": false } });
        converter(&vector)
            .unwrap()
            .decode("t", Some(deep.as_bytes()))
    };
    assert!(
        decode("JsonConverter")
            .unwrap_err()
            .to_string()
            .contains("nested deeper")
    );
    assert_eq!(
        decode("SimpleHeaderConverter").unwrap().value.as_str(),
        Some(&*deep)
    );
}

#[test]
fn floats_that_json_lacks_come_back() {
    let converter = converter(&serde_json::json!({ "converter": "JsonConverter" })).unwrap();
    for text in ["NaN", "Infinity", "-Infinity"] {
        let float = data(&"float64".into(), &serde_json::json!({ "f64": text })).unwrap();
        let bytes = converter.encode("t", &float).unwrap();
        assert_eq!(
            converter
                .decode("t", bytes.as_deref())
                .unwrap()
                .value
                .to_string(),
            text
        );
    }
}

fn converter(vector: &Json) -> Result<Arc<dyn Converter>, Failure> {
    vectors::plugin(&vector["converter"])
        .new_converter(vectors::settings(vector), vector["key"] == true)
        .map_err(|error| ("configure", error))
}

fn run(vector: &Json) -> Result<String, Failure> {
    let converter = converter(vector)?;
    if vector["run"].is_null() {
        return Ok("configured".to_owned());
    }
    if vector["run"] == "to_data" {
        return converter
            .decode("t", bytes(vector).as_deref())
            .map(|data| canonical(&data))
            .map_err(|error| ("to_connect", error));
    }
    let data = data(&vector["data"]["schema"], &vector["data"]["value"])
        .map_err(|error| ("build", error))?;
    converter
        .encode("t", &data)
        .map(shown)
        .map_err(|error| ("from_connect", error))
}

fn bytes(vector: &Json) -> Option<Vec<u8>> {
    vector["bytes"]["hex"]
        .as_str()
        .map(hex)
        .or_else(|| vector["bytes"]["text"].as_str().map(Vec::from))
}

/// Java prints a byte array as `[B@` and its address, which differs in each run.
fn shown(bytes: Option<Vec<u8>>) -> String {
    match bytes {
        Some(bytes) if bytes.starts_with(b"[B@") => "an address".to_owned(),
        Some(bytes) => format!("'{}'", bytes.escape_ascii()),
        None => "no bytes".to_owned(),
    }
}

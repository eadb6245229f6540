//! The transforms and predicates do to a record what Kafka's do.

use klamm_connect::data::DateFormat;
use klamm_connect::{Header, Record};
use serde_json::{Value as Json, json};

use crate::golden::notation::{canonical, data, is_expressible};
use crate::golden::vectors::{self, Failure};

#[test]
fn transforms_and_predicates_match_kafka() {
    let mut all = vectors::read("transforms");
    all.retain(is_expressible);
    vectors::check(&all, run, |vector| {
        let Some(changes) = vector["out"].as_object() else {
            return vector["out"].to_string();
        };
        let mut changed = vector["in"].clone();
        changed.as_object_mut().unwrap().extend(changes.clone());
        shown(record(&changed))
    });
}

#[test]
fn a_malformed_cast_is_rejected_under_the_name_of_its_setting() {
    let configure = |spec: &str| {
        let settings = vectors::settings(&json!({ "config": { "spec": spec } }));
        let cast = vectors::plugin(&json!("Cast$Value"));
        cast.new_transform(settings).map(drop)
    };
    for item in [":", ":int8", "a::int8", "a:int8:b", "a: :"] {
        let error = configure(&format!("b:string,{item}")).expect_err(item);
        let start = format!("Invalid value {item} for configuration spec: Expected a field");
        assert!(error.message().starts_with(&start), "{error}");
    }
    for spec in ["int8:", "a:int8:", "a : int8"] {
        configure(spec).expect(spec);
    }
}

#[test]
fn date_formats_read_what_they_print() {
    for pattern in [
        "G yyyy-MM-dd HH:mm:ss.SSSXXX",
        "EEEE, d MMM yyyy G h:mm:ss.S a z",
        "GyyyyMMddkkmmssSSS",
    ] {
        let format = DateFormat::new(pattern).unwrap();
        for ms in (-70_000_000_000_000..9_000_000_000_000).step_by(98_765_432_101) {
            assert_eq!(
                format.parse(&format.format(ms)),
                Some(ms),
                "{}",
                format.format(ms)
            );
        }
    }
    let last_julian_day = DateFormat::new("yyyy-MM-dd")
        .unwrap()
        .format(-12_219_292_800_001);
    assert_eq!(last_julian_day, "1582-10-04");
}

fn run(vector: &Json) -> Result<String, Failure> {
    let (settings, input) = (vectors::settings(vector), &vector["in"]);
    let record = input.is_object().then(|| record(input));
    let outcome = if let Some(name) = vector.get("predicate") {
        let predicate = vectors::plugin(name)
            .new_predicate(settings)
            .map_err(|error| ("configure", error))?;
        record.map(|record| Ok(predicate.test(&record)?.to_string()))
    } else {
        let transform = vectors::plugin(&vector["transform"])
            .new_transform(settings)
            .map_err(|error| ("configure", error))?;
        let offset = (input["source"] != true).then(|| input["offset"].as_i64().unwrap_or(0));
        record.map(|record| {
            Ok(transform
                .apply(record, offset)?
                .map_or_else(|| "null".to_owned(), shown))
        })
    };
    outcome
        .unwrap_or_else(|| Ok("\"configured\"".to_owned()))
        .map_err(|error| ("apply", error))
}

fn record(json: &Json) -> Record {
    let header = |json: &Json| Header {
        key: json["key"].as_str().unwrap().to_owned(),
        value: data(&json["schema"], &json["value"]).unwrap(),
    };
    Record {
        topic: json
            .get("topic")
            .map_or(Some("t"), Json::as_str)
            .unwrap_or_default()
            .into(),
        partition: json
            .get("partition")
            .map_or(Some(0), Json::as_i64)
            .map(|partition| partition as i32),
        key: data(&json["key_schema"], &json["key"]).unwrap(),
        value: data(&json["value_schema"], &json["value"]).unwrap(),
        timestamp_ms: json["timestamp"].as_i64(),
        headers: json["headers"]
            .as_array()
            .into_iter()
            .flatten()
            .map(header)
            .collect(),
    }
}

fn shown(
    Record {
        topic,
        partition,
        key,
        value,
        timestamp_ms,
        headers,
    }: Record,
) -> String {
    let headers: Vec<_> = headers
        .iter()
        .map(|header| (&header.key, canonical(&header.value)))
        .collect();
    format!(
        "{topic} {partition:?} {timestamp_ms:?} key {} value {} {headers:?}",
        canonical(&key),
        canonical(&value)
    )
}

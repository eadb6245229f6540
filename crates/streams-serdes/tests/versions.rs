//! Serdes across versions of their schemas: values are resolved, and keys keep their stored id.

use std::collections::HashMap;

use klamm_client::{NewTopic, ProducerRecord};
use klamm_harness::waiting::PATIENCE;
use klamm_serdes::{Deserializer, Payload};
use klamm_streams::{
    HasSerde, Headers, Materialized, Produced, SerdeContext, SerdeError, SharedSerde, Streams,
    StreamsBuilder,
};
use klamm_streams_serdes::Registry;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{Outcome, Stage};

const CUSTOMERS: usize = 12;
const KEY: &str =
    r#"{"type": "record", "name": "Customer", "fields": [{"name": "id", "type": "string"}]}"#;
const DOCUMENTED_KEY: &str = r#"{"type": "record", "name": "Customer", "doc": "From the shop.",
    "fields": [{"name": "id", "type": "string"}]}"#;
const WIDER_KEY: &str = r#"{"type": "record", "name": "Customer", "fields": [
    {"name": "id", "type": "string"}, {"name": "region", "type": "string", "default": ""}]}"#;

#[derive(Clone, Serialize, Deserialize)]
struct Customer {
    id: String,
}

fn stored<T>(serde: &SharedSerde<T>, value: &T) -> Outcome<Vec<u8>> {
    let mut bytes = Vec::new();
    serde.serialize(value, &mut bytes)?;
    Ok(bytes)
}

/// Starts a version of an application that counts each customer's purchases behind a repartition.
fn spawn_counting(stage: &Stage, key_schema: &str) -> Outcome<Streams> {
    let key = Registry::from(stage.client.clone()).avro::<Customer>(key_schema);
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("purchases")
        .select_key(|_, id| Customer { id: id.clone() })
        .group_by_key_with(key.clone(), String::serde())
        .count("counts")
        .to_stream()
        .to_with("out", Produced::with(key, i64::serde()));
    Ok(Streams::spawn(builder.build()?, stage.config())?)
}

/// Sends a purchase of each customer. Checks that each count is then `count`, under the first schema's id.
async fn purchase(stage: &Stage, count: i64) -> Outcome {
    for customer in 0..CUSTOMERS {
        let id = customer.to_string();
        let record = ProducerRecord::new("purchases").key(&id).value(&id);
        stage.producer.send(record).await?.await?;
    }

    let mut counts = HashMap::new();
    let mut keys = Deserializer::new(stage.client.clone());
    while counts.len() < CUSTOMERS {
        let record = timeout(PATIENCE, stage.out.recv()).await??;
        let record = record.as_record();
        let key = Payload::key_of(&record).ok_or("no key")?;
        let first = stage.client.version("out-key", 1).await?.id;
        assert_eq!(key.bytes[1..5], first.to_be_bytes());

        let customer: Customer = keys.deserialize(key).await?;
        counts.insert(
            customer.id,
            i64::serde().deserialize(record.value.ok_or("no count")?)?,
        );
    }
    assert!(counts.values().all(|found| *found == count), "{counts:?}");
    Ok(())
}

#[tokio::test]
async fn counts_go_on_under_a_new_schema_id_and_other_keys_are_refused() -> Outcome {
    let stage = Stage::new().await?;
    let purchases = NewTopic {
        partitions: Some(4),
        ..NewTopic::new("purchases")
    };
    stage
        .producer
        .admin()
        .create_topics(&[purchases], false)
        .await?;

    for (count, schema) in (1..).zip([KEY, DOCUMENTED_KEY, DOCUMENTED_KEY]) {
        let streams = spawn_counting(&stage, schema)?;
        purchase(&stage, count).await?;
        streams.close().await?;
    }

    let refused = spawn_counting(&stage, WIDER_KEY)?;
    let error = timeout(PATIENCE, refused.wait())
        .await?
        .unwrap_err()
        .to_string();
    assert!(error.contains("is now Customer (id, region)"), "{error}");
    Ok(())
}

/// Starts a version that counts in an Avro aggregate with this one field.
fn spawn_aggregating(stage: &Stage, field: &Value) -> Outcome<Streams> {
    let schema = json!({"type": "record", "name": "Total", "fields": [field]});
    let serde = Registry::from(stage.client.clone()).avro::<Value>(&schema.to_string());
    let name = field["name"].as_str().ok_or("no name")?.to_owned();
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in")
        .group_by_key()
        .aggregate(
            || json!({}),
            move |_, _, total| json!({name.as_str(): total[&name].as_i64().unwrap_or(0) + 1}),
            Materialized::named("totals").value_serde(serde),
        )
        .to_stream()
        .map_values(Value::to_string)
        .to("out");
    Ok(Streams::spawn(builder.build()?, stage.config())?)
}

#[tokio::test]
async fn an_avro_aggregate_must_resolve_even_if_its_type_accepts_anything() -> Outcome {
    let stage = Stage::new().await?;
    let first = json!({"name": "count", "type": "int"});
    let renamed = json!({"name": "orders", "aliases": ["count"], "type": "long"});
    let replaced = json!({"name": "visits", "type": "long"});

    for (field, expected) in [(first, r#"{"count":1}"#), (renamed, r#"{"orders":2}"#)] {
        let streams = spawn_aggregating(&stage, &field)?;
        let record = ProducerRecord::new("in").key("ada").value("");
        stage.producer.send(record).await?.await?;
        let total = timeout(PATIENCE, stage.out.recv()).await??;
        assert_eq!(total.value(), Some(expected.as_bytes()));
        streams.close().await?;

        let rejected = spawn_aggregating(&stage, &replaced)?;
        let error = timeout(PATIENCE, rejected.wait()).await?.unwrap_err();
        let words = "the field visits is missing and has no default";
        assert!(error.to_string().contains(words), "{error}");
    }
    Ok(())
}

// The serdes block this thread, so the registry needs another.
#[tokio::test(flavor = "multi_thread")]
async fn all_serdes_of_a_registry_keep_one_prefix_for_a_schema() -> Outcome {
    let stage = Stage::new().await?;
    let registry = Registry::from(stage.client.clone());
    let ada = json!({"id": "ada"});
    let earlier = stored(&registry.avro(KEY), &ada)?;
    let serde = registry.avro::<Value>(DOCUMENTED_KEY);
    let own = stored(&serde, &ada)?;
    assert_eq!(serde.stored_prefix()?.as_deref(), Some(&own[..5]));

    let is_refused = |earlier: &[u8], words: &str| matches!(serde.keep_prefix(earlier), Err(SerdeError::Unwritable(reason)) if reason.contains(words));
    assert!(is_refused(b"ada", "has no schema"));
    assert!(is_refused(
        &stored(&registry.avro(WIDER_KEY), &ada)?,
        "was Customer (id, region)"
    ));

    serde.keep_prefix(&earlier)?;
    serde.keep_prefix(&earlier[..5])?;
    assert!(is_refused(&own, "its own Registry"));

    // The subject of a topic that this version is the first to write to has only its own schema.
    let headers = Headers::default();
    let mut output = Vec::new();
    serde.serialize_in(
        &mut SerdeContext::of_key("new", &headers),
        &ada,
        &mut output,
    )?;
    assert_eq!(output, own);

    let reformatted = DOCUMENTED_KEY.replace(": ", ":");
    let later = registry.with_logical_types().avro::<Value>(&reformatted);
    assert_eq!(stored(&later, &ada)?, earlier);
    assert_eq!(later.stored_prefix()?.as_deref(), Some(&earlier[..5]));
    assert_eq!(
        stored(
            &Registry::from(stage.client.clone()).avro(DOCUMENTED_KEY),
            &ada
        )?,
        own
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_serde_reads_with_its_own_schema() -> Outcome {
    let stage = Stage::new().await?;
    let registry = Registry::from(stage.client.clone());
    let order = |fields| json!({"type": "record", "name": "Order", "fields": fields}).to_string();
    let date = json!({"type": "int", "logicalType": "date"});
    let old = order(json!([{"name": "at", "type": date}]));
    let new = order(json!([
        {"name": "day", "aliases": ["at"], "type": date}, {"name": "quantity", "type": "int", "default": 1}]));

    let bytes = stored(&registry.avro(&old), &json!({"at": "1970-01-03"}))?;
    let read = |registry: &Registry, schema| registry.avro::<Value>(schema).deserialize(&bytes);
    assert_eq!(read(&registry, &new)?, json!({"day": 2, "quantity": 1}));
    assert_eq!(
        read(&registry.with_logical_types(), &new)?["day"],
        "1970-01-03"
    );
    assert_eq!(read(&registry, "no schema")?, json!({"at": 2}));
    Ok(())
}

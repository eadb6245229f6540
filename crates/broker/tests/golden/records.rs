//! Record batches as flows write them: one object for each batch.

use std::time::{SystemTime, UNIX_EPOCH};

use klamm_records::{
    BatchBuilder, ControlType, DecompressLimits, EndTxnMarker, NO_PRODUCER_EPOCH, NO_PRODUCER_ID,
    NO_SEQUENCE, NewRecord, batches,
};
use serde_json::{Map, Value, json};

/// Bytes of the batches, stamped with the present time.
pub(crate) fn encode(described: &Value) -> Vec<u8> {
    described
        .as_array()
        .expect("batches")
        .iter()
        .flat_map(batch)
        .collect()
}

fn batch(described: &Value) -> Vec<u8> {
    let number = |name: &str, absent: i64| {
        described
            .get(name)
            .map_or(absent, |value| value.as_i64().unwrap())
    };
    let timestamp = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis() as i64;
    let mut builder = BatchBuilder::new(0)
        .producer(
            number("ProducerId", NO_PRODUCER_ID),
            number("ProducerEpoch", i64::from(NO_PRODUCER_EPOCH)) as i16,
            number("BaseSequence", i64::from(NO_SEQUENCE)) as i32,
        )
        .transactional(described.get("Transactional") == Some(&json!(true)));
    let keys = described.get("Keys");
    for (index, value) in described["Values"]
        .as_array()
        .expect("values")
        .iter()
        .enumerate()
    {
        let key = keys
            .and_then(|keys| keys[index].as_str())
            .map(str::as_bytes);
        let value = value.as_str().map(str::as_bytes);
        builder.append(&NewRecord {
            timestamp,
            key,
            value,
            headers: &[],
        });
    }
    builder.build()
}

/// Describes batches; what a plain batch has not is left out.
pub(crate) fn decode(bytes: &[u8]) -> Value {
    let mut described = Vec::new();
    for batch in batches(bytes) {
        let Ok(batch) = batch else { break };
        let header = batch.header();
        let mut fields = Map::from_iter([("BaseOffset".to_owned(), json!(header.base_offset))]);
        let mut put = |name: &str, value: Value, absent: Value| {
            if value != absent {
                fields.insert(name.to_owned(), value);
            }
        };
        put(
            "ProducerId",
            json!(header.producer_id),
            json!(NO_PRODUCER_ID),
        );
        put(
            "ProducerEpoch",
            json!(header.producer_epoch),
            json!(NO_PRODUCER_EPOCH),
        );
        put(
            "BaseSequence",
            json!(header.base_sequence),
            json!(NO_SEQUENCE),
        );
        put(
            "Transactional",
            json!(header.attributes.is_transactional()),
            json!(false),
        );
        let (mut keys, mut values, mut headers) = (Vec::new(), Vec::new(), Vec::new());
        let mut records = batch.records(DecompressLimits::default()).unwrap();
        while let Some(record) = records.next_record().unwrap() {
            if header.attributes.is_control() {
                let marker = EndTxnMarker::parse(&record).unwrap();
                let name = if marker.control_type() == ControlType::Commit {
                    "COMMIT"
                } else {
                    "ABORT"
                };
                put("Control", json!(name), Value::Null);
                put(
                    "CoordinatorEpoch",
                    json!(marker.coordinator_epoch),
                    Value::Null,
                );
                continue;
            }
            keys.push(text(record.key));
            values.push(text(record.value));
            let named = record
                .headers
                .into_iter()
                .map(|header| (header.key_str().into_owned(), text(header.value)));
            headers.push(Value::Object(named.collect()));
        }
        put("Values", json!(values), json!([]));
        put("Keys", json!(keys), json!(vec![Value::Null; keys.len()]));
        put(
            "Headers",
            json!(headers),
            json!(vec![json!({}); headers.len()]),
        );
        described.push(Value::Object(fields));
    }
    json!(described)
}

fn text(bytes: Option<&[u8]>) -> Value {
    bytes.map_or(Value::Null, |bytes| json!(String::from_utf8_lossy(bytes)))
}

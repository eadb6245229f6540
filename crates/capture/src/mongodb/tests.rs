//! Values, connection strings and replies, without a server. `proof/systems/capture` has the real one.

use bson::{Bson, RawDocument, RawDocumentBuf, doc, rawdoc};
use klamm_connect_api::Record;
use klamm_connect_api::data::{Decimal, Map, Schema, SchemaAndValue, Value, validate};
use klamm_random::Random;

use super::failure::Failure;
use super::sink::Format;
use super::to_bson::Timestamps;
use super::url::Url;
use super::{connection, extended_json, from_bson, login};
use crate::change::{Typed, UNAVAILABLE};

const EVERY_TYPE: &str = r#"{"_id": {"$oid": "65f000000000000000000001"}, "text": "a", "null": null, "truth": true,
    "int": 1, "long": {"$numberLong": "1"}, "double": -0.0, "decimal": {"$numberDecimal": "1.50E+3"},
    "date": {"$date": {"$numberLong": "-9223372036854775808"}}, "time": {"$timestamp": {"t": 4294967295, "i": 1}},
    "bytes": {"$binary": {"base64": "AAE=", "subType": "00"}}, "own": {"$binary": {"base64": "AAE=", "subType": "80"}},
    "uuid": {"$uuid": "00112233-4455-6677-8899-aabbccddeeff"}, "min": {"$minKey": 1}, "max": {"$maxKey": 1},
    "regex": {"$regularExpression": {"pattern": "a", "options": "i"}}, "code": {"$code": "f", "$scope": {"a": 1}},
    "symbol": {"$symbol": "s"}, "undefined": {"$undefined": true},
    "pointer": {"$dbPointer": {"$ref": "a.b", "$id": {"$oid": "65f000000000000000000001"}}},
    "empty": {}, "none": [], "same": [null, {"a": [1]}, {"a": [2]}], "mixed": [1, {"$numberLong": "1"}, {"a": null}]}"#;

fn every_type() -> RawDocumentBuf {
    extended_json::read(EVERY_TYPE)
        .unwrap()
        .as_document()
        .unwrap()
        .try_into()
        .unwrap()
}

fn as_struct(
    document: &RawDocument,
    last: Option<&Schema>,
) -> Result<SchemaAndValue, klamm_connect_api::Error> {
    from_bson::document(document, &Schema::structure(), last).map(Into::into)
}

fn as_bson(timestamps: Timestamps, data: SchemaAndValue) -> Result<Bson, String> {
    timestamps
        .value(Typed::from(&data))
        .map_err(|error| error.to_string())
}

fn bytes(document: Bson) -> Vec<u8> {
    RawDocumentBuf::try_from(document.as_document().unwrap())
        .unwrap()
        .into_bytes()
}

#[test]
fn every_type_comes_back_from_a_struct_and_from_text() {
    let document = every_type();
    let data = as_struct(&document, None).unwrap();
    let schema = data.schema.clone().unwrap();
    validate(None, &schema, &data.value).unwrap();
    assert_eq!(
        bytes(as_bson(Timestamps::Date, data).unwrap()),
        document.as_bytes()
    );
    assert!(
        as_struct(&document, Some(&schema))
            .unwrap()
            .schema
            .unwrap()
            .is_same(&schema)
    );
    let text = extended_json::write((&document).into()).unwrap();
    assert_eq!(
        bytes(extended_json::read(&text).unwrap()),
        document.as_bytes()
    );
}

#[test]
fn documents_that_would_change_are_refused() {
    assert!(as_struct(&rawdoc! { "a": 1, "a": 2 }, None).is_err());
    assert!(extended_json::write((&rawdoc! { "a": { "$numberLong": "1" } }).into()).is_err());
    assert!(extended_json::read(r#"{"a": 18446744073709551615}"#).is_err());
    let deep = (0..1000).fold(rawdoc! {}, |inner, _| rawdoc! { "a": inner });
    assert!(as_struct(&deep, None).is_err() && extended_json::write((&deep).into()).is_err());
}

#[test]
fn numbers_and_times_are_exact_or_refused() {
    let decimal = |text: &str| {
        as_bson(
            Timestamps::Date,
            SchemaAndValue::schemaless(text.parse::<Decimal>().unwrap()),
        )
    };
    assert_eq!(
        decimal("-0.00490").unwrap(),
        Bson::Decimal128("-0.00490".parse().unwrap())
    );
    assert!(decimal(&"1".repeat(35)).unwrap_err().contains("34 digits"));
    let time = |mode, name: &str, value: Value| {
        let schema = Schema::new(value.kind().unwrap()).named(format!("io.debezium.time.{name}"));
        as_bson(mode, SchemaAndValue::new(schema, value))
    };
    let date = |ms| Ok(Bson::DateTime(bson::DateTime::from_millis(ms)));
    assert_eq!(time(Timestamps::Date, "Date", 1.into()), date(86_400_000));
    assert_eq!(
        time(Timestamps::Date, "Timestamp", (-1i64).into()),
        date(-1)
    );
    assert_eq!(
        time(
            Timestamps::Date,
            "ZonedTimestamp",
            "1970-01-01T01:00:00.001+01:00".into()
        ),
        date(1)
    );
    assert!(
        time(Timestamps::Date, "NanoTimestamp", 1_000_001i64.into())
            .unwrap_err()
            .contains("finer")
    );
    assert!(
        time(Timestamps::Truncate, "Date", i32::MAX.into())
            .unwrap_err()
            .contains("not a valid MongoDB date")
    );
    assert_eq!(
        time(Timestamps::Truncate, "MicroTimestamp", (-1i64).into()),
        date(-1)
    );
    assert_eq!(
        time(Timestamps::Text, "MicroTimestamp", 1i64.into()),
        Ok("1970-01-01T00:00:00.000001".into())
    );
}

#[test]
fn a_record_is_written_under_its_key() {
    let write = |key: Value, value: Map| {
        let (key, value) = (
            SchemaAndValue::schemaless(key),
            SchemaAndValue::schemaless(value),
        );
        let format = Format {
            is_json: false,
            timestamps: Timestamps::Date,
        };
        let write = format.write(&Record {
            key,
            value,
            ..Record::default()
        });
        write.map(|write| {
            bson::Document::try_from(write.statement)
                .unwrap()
                .remove("u")
                .unwrap()
        })
    };
    let id = Value::from(Map::from([("id", 1.into())]));
    assert_eq!(
        write(id.clone(), Map::from([("a", 2.into())])).unwrap(),
        doc! { "_id": 1, "a": 2 }.into()
    );
    assert!(
        write(id.clone(), Map::from([("a", UNAVAILABLE.into())]))
            .unwrap()
            .as_array()
            .is_some()
    );
    assert!(
        write(id, Map::from([("_id", "1".into())]))
            .unwrap_err()
            .is_data()
    );
    assert!(write(Value::Null, Map::new()).unwrap_err().is_data());
}

#[test]
fn connection_strings_are_read_or_refused_without_their_passwords() {
    let url = Url::parse("mongodb://me:p%40ss@a,[::1]:5/db?REPLICASET=rs&w=1").unwrap();
    assert_eq!(url.hosts, [("a".to_owned(), 27017), ("::1".to_owned(), 5)]);
    assert_eq!(
        (url.password.unwrap(), &*url.options["replicaSet"]),
        ("p@ss".to_owned(), "rs")
    );
    for (text, words) in [
        ("mongodb+srv://me:secret@a:1", "without a port"),
        ("mongodb://me:1/secret@a", "%XX"),
        ("mongodb://me:1?secret=@a", "%XX"),
        ("mongodb://me:a@secret@a", "%XX"),
        ("mongodb://me:secret@a/?loadBalanced=true", "loadBalanced"),
    ] {
        let error = Url::parse(text).err().unwrap().to_string();
        assert!(
            error.contains(words) && !error.contains("secret"),
            "{error}"
        );
    }
}

/// The example of RFC 5802.
#[test]
fn scram_gives_the_proof_of_its_standard() {
    let nonce = "fyko+d2lbbFgONRv9qkxdawL";
    let prove = |challenge: &str| {
        login::prove(
            true,
            "pencil",
            nonce,
            &format!("n=user,r={nonce}"),
            challenge,
        )
    };
    let (proof, signature) = prove(&format!(
        "r={nonce}3rfcNHYJY1ZVvWVs7j,s=QSXCR+Q6sek8bf92,i=4096"
    ))
    .unwrap();
    assert!(proof.ends_with(",p=v0X8v3Bz2T0CJGbJQyF0X+HI4Ts="));
    assert_eq!(signature, "v=rmF9pqV8S7suAoZWja4dJRkFsKQ=");
    assert_eq!(prove("r=other,s=QSXCR+Q6sek8bf92,i=4096"), None);
}

#[test]
fn codes_decide_between_a_retry_a_bad_record_and_a_failure() {
    let kind = |reply: RawDocumentBuf| {
        Failure::of_reply(&reply).map(|it| (it.error.is_retriable(), it.error.is_data()))
    };
    assert_eq!(kind(rawdoc! { "ok": 1.0 }), None);
    assert_eq!(
        kind(rawdoc! { "ok": 0.0, "code": 10107 }),
        Some((true, false))
    );
    assert_eq!(
        kind(rawdoc! { "ok": 1.0, "writeConcernError": { "code": 64 } }),
        Some((true, false))
    );
    assert_eq!(
        kind(rawdoc! { "ok": 1.0, "writeErrors": [{ "code": 121 }] }),
        Some((false, true))
    );
    assert_eq!(
        kind(rawdoc! { "ok": 1.0, "writeErrors": [{ "code": 14031 }] }),
        Some((false, false))
    );
    assert_eq!(kind(rawdoc! { "ok": 0.0, "code": 2 }), Some((false, false)));
}

#[tokio::test]
async fn damaged_replies_cause_no_panic() {
    read_damaged_replies(450).await;
}

#[tokio::test]
#[ignore = "stress: many inputs"]
async fn stress_damaged_replies_cause_no_panic() {
    read_damaged_replies(3000).await;
}

async fn read_damaged_replies(count: usize) {
    let document = every_type();
    let head = [21 + document.as_bytes().len() as i32, 0, 7, 2013, 0].map(i32::to_le_bytes);
    let message = [head.as_flattened(), &[0], document.as_bytes()].concat();
    let (mut random, mut read) = (Random::new(1), 0);
    for _ in 0..count {
        let mut damaged = message.clone();
        for _ in 0..2 {
            damaged[random.next_u64() as usize % message.len()] =
                (random.next_u64() >> (56 + random.next_u64() % 8)) as u8;
        }
        let Ok(reply) = connection::read_reply(&mut damaged.as_slice(), 7).await else {
            continue;
        };
        drop((
            Failure::of_reply(&reply),
            extended_json::write((&reply).into()),
        ));
        read += usize::from(as_struct(&reply, None).is_ok());
    }
    assert!(read > count / 30, "{read}");
}

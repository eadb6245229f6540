//! The choice of subjects and schemas, and failures of the registry.

use std::sync::atomic::Ordering;

use klamm_connect_api::data::{Schema, SchemaAndValue};
use klamm_registry::{Reference, Schema as Registered, SchemaType};

use super::exact::row;
use super::{FORMATS, Node, assert_has};

const OLD: &str = r#"{"type": "record", "name": "R", "fields": [{"name": "id", "type": "int"}, {"name": "gone", "type": "int"}]}"#;
const NEW: &str = r#"{"type": "record", "name": "R", "fields": [{"name": "note", "type": "string", "default": "n"},
    {"name": "key", "aliases": ["id"], "type": "long"}]}"#;

fn order() -> SchemaAndValue {
    row(&[("id", Schema::int32(), 7.into())])
}

#[tokio::test]
async fn a_failure_of_the_registry_is_no_bad_record() {
    for format in FORMATS {
        let node = Node::start().await;
        let record = node.converter(format, &[]).write(&order()).await.unwrap();
        let converter = node.converter(
            format,
            &[("value.subject.name.strategy", "TopicNameStrategy")],
        );
        for (status, is_passing) in [
            (503, true),
            (429, true),
            (401, false),
            (403, false),
            (404, false),
            (200, true),
        ] {
            node.refusal.store(status, Ordering::SeqCst);
            for error in [
                converter.write(&order()).await.unwrap_err(),
                converter.read(&record).await.unwrap_err(),
            ] {
                assert_eq!(
                    (error.is_data(), error.is_retriable()),
                    (false, is_passing),
                    "{status}: {error}"
                );
            }
        }
        node.refusal.store(0, Ordering::SeqCst);
        assert_eq!(converter.write(&order()).await.unwrap(), record);
        converter.read(&record).await.unwrap();
        // Known schemas need no registry.
        node.refusal.store(503, Ordering::SeqCst);
        converter
            .read(&converter.write(&order()).await.unwrap())
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn an_unknown_id_is_a_bad_record_only_in_a_registry_that_knows_the_topic() {
    let (node, unknown) = (Node::start().await, [0, 0, 0, 0, 9, 2]);
    let by_topic = node.converter("AVRO", &[]);
    let by_record = node.converter(
        "AVRO",
        &[("value.subject.name.strategy", "RecordNameStrategy")],
    );
    assert_has(
        by_record
            .read(&unknown)
            .await
            .err()
            .filter(|it| !it.is_data())
            .unwrap(),
        "any subject",
    );
    node.client
        .register("other", &Registered::new(SchemaType::Avro, OLD))
        .await
        .unwrap();
    assert!(by_record.read(&unknown).await.unwrap_err().is_data());
    assert_has(
        by_topic
            .read(&unknown)
            .await
            .err()
            .filter(|it| !it.is_data())
            .unwrap(),
        "schema.registry.url",
    );
    // A copied topic has no subject, and proves the registry by its other records.
    by_topic.read(&[0, 0, 0, 0, 1, 2, 2]).await.unwrap();
    assert!(by_topic.read(&unknown).await.unwrap_err().is_data());
}

#[tokio::test]
async fn foreign_bytes_are_bad_records_and_refused_schemas_are_not() {
    let node = Node::start().await;
    let json = node.register("JSON", "{}").await;
    let avro = node.converter("AVRO", &[]);
    for (bytes, reason) in [
        (&b"text"[..], "magic byte"),
        (&[0, 0, 0, 0, 9], "does not have"),
        (&json, "type JSON"),
    ] {
        assert_has(
            avro.read(bytes)
                .await
                .err()
                .filter(|error| error.is_data())
                .unwrap(),
            reason,
        );
    }
    assert_has(
        avro.write(&order())
            .await
            .err()
            .filter(|error| !error.is_data())
            .unwrap(),
        "40901",
    );
    let misnamed = row(&[("a b", Schema::int32(), 7.into())]);
    assert_has(
        avro.write(&misnamed)
            .await
            .err()
            .filter(|error| !error.is_data())
            .unwrap(),
        "scrub.invalid.names",
    );
    assert_eq!(avro.0.encode("t", &SchemaAndValue::null()), Ok(None));
}

#[tokio::test]
async fn without_registration_the_schema_is_looked_up_or_given() {
    let node = Node::start().await;
    let (old, new) = (
        node.register("AVRO", OLD).await,
        node.register("AVRO", NEW).await,
    );
    let manual = |more: &[_]| {
        node.converter(
            "AVRO",
            &[&[("auto.register.schemas", "false")], more].concat(),
        )
    };
    assert_has(manual(&[]).write(&order()).await.unwrap_err(), "40403");
    let latest = manual(&[("use.latest.version", "true")]);
    assert_eq!(
        latest.write(&order()).await.unwrap(),
        [&new[..], b"\x02n\x0e"].concat()
    );
    assert_eq!(latest.show(&old, &[14, 2]).await, r#"{"note":"n","key":7}"#);
    let by_id = manual(&[("use.schema.id", "1")]);
    assert_has(
        by_id.write(&order()).await.unwrap_err(),
        "id.compatibility.strict",
    );
    let reordered = row(&[
        ("gone", Schema::int32(), 1.into()),
        ("id", Schema::int32(), 7.into()),
    ]);
    assert_eq!(
        by_id.write(&reordered).await.unwrap(),
        [&old[..], &[14, 2]].concat()
    );
    assert_eq!(node.client.versions("t-value").await.unwrap(), [1, 2]);
}

#[tokio::test]
async fn references_are_followed() {
    let cases: [(_, _, _, _, &[u8]); 3] = [
        (
            "AVRO",
            "R",
            OLD,
            r#"{"type": "record", "name": "O", "fields": [{"name": "r", "type": "R"}]}"#,
            &[14, 2],
        ),
        (
            "PROTOBUF",
            "r.proto",
            "syntax = 'proto3'; message R { int32 id = 1; int32 gone = 2; }",
            "syntax = 'proto3'; import 'r.proto'; message O { R r = 1; }",
            &[0, 10, 4, 8, 7, 16, 1],
        ),
        (
            "JSON",
            "r.json",
            r#"{"properties": {"id": {"type": "integer", "connect.index": 0}, "gone": {"type": "integer"}}}"#,
            r#"{"properties": {"r": {"$ref": "r.json"}}}"#,
            br#"{"r": {"gone": 1, "id": 7}}"#,
        ),
    ];
    for (format, name, inner, outer, body) in cases {
        let (node, of) = (
            Node::start().await,
            serde_json::from_value::<SchemaType>(format.into()).unwrap(),
        );
        node.client
            .register("r", &Registered::new(of.clone(), inner))
            .await
            .unwrap();
        let references = vec![Reference {
            name: name.to_owned(),
            subject: "r".to_owned(),
            version: 1,
        }];
        node.client
            .register(
                "t-value",
                &Registered {
                    references,
                    ..Registered::new(of, outer)
                },
            )
            .await
            .unwrap();
        assert_eq!(
            node.converter(format, &[])
                .show(&[0, 0, 0, 0, 2], body)
                .await,
            r#"{"r":{"id":7,"gone":1}}"#
        );
    }
}

#[tokio::test]
async fn settings_that_would_be_ignored_are_refused() {
    let node = Node::start().await;
    for (name, value, reason) in [
        (
            "value.subject.name.strategy",
            "com.example.TopicNameStrategy",
            "supported values",
        ),
        (
            "subject.name.strategy",
            "RecordNameStrategy",
            "did you mean value.subject.name.strategy",
        ),
        (
            "auto.register.schema",
            "false",
            "did you mean auto.register.schemas",
        ),
        ("generalized.sum.type.support", "true", "supported values"),
        (
            "basic.auth.credentials.source",
            "SASL_INHERIT",
            "supported values",
        ),
        ("rule.executors", "encrypt", "does not support"),
        ("converter.type", "header", "must be one of"),
    ] {
        assert_has(
            node.try_converter("AVRO", &[(name, value)]).err().unwrap(),
            reason,
        );
    }
    node.converter(
        "AVRO",
        &[
            ("schemas.enable", "true"),
            ("basic.auth.credentials.source", "USER_INFO"),
        ],
    );
}

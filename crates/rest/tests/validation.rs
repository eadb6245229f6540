//! The checks that brokers get from the registry, and the proxy's routes, on damaged input.

use klamm_random::Random;
use klamm_serdes::unstable::Rules;
use klamm_serdes::{Client, Schema, SchemaId, SchemaType, Serializer};
use klamm_text::subject::SubjectStrategy;

use crate::stage::{ORDER, Stage};

fn damaged(random: &mut Random, bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    let at = random.below(bytes.len() as u64) as usize;
    match random.below(3) {
        0 => bytes.truncate(at),
        1 => bytes[at] = random.below(256) as u8,
        _ => bytes.insert(at, random.below(256) as u8),
    }
    bytes
}

#[tokio::test]
async fn damaged_input_is_refused_without_a_panic() {
    let (stage, mut random) = (Stage::start(&[]).await, Random::new(1));
    let client = Client::new(&stage.registry.replace("://", "://admin:secret@")).unwrap();
    let schemas = [
        (SchemaType::Avro, ORDER),
        (
            SchemaType::Json,
            r#"{"properties":{"note":{"type":"string"}},"additionalProperties":false}"#,
        ),
        (
            SchemaType::Protobuf,
            "syntax = \"proto3\"; message Order { string note = 1; Order next = 2; }",
        ),
    ];
    for (kind, text) in schemas {
        let topic: std::sync::Arc<str> = kind.to_string().into();
        let version = client
            .register(&format!("{topic}-value"), &Schema::new(kind, text))
            .await
            .unwrap();
        let good = Serializer::new(&client, &version)
            .await
            .unwrap()
            .serialize_json(r#"{"note":"ä"}"#)
            .unwrap();
        let rules = Rules {
            topic,
            is_key: false,
            strategy: SubjectStrategy::TopicName,
            checks_content: true,
        };
        let check = rules
            .admit(&client, SchemaId::Guid(version.guid))
            .await
            .unwrap()
            .unwrap()
            .unwrap();
        assert_eq!(check(None, &good), Ok(()));
        let refused = (0..1000)
            .filter(|_| check(None, &damaged(&mut random, &good)).is_err())
            .count();
        assert!(refused > 500, "{refused}");
        let of_keys = Rules {
            is_key: true,
            ..rules
        }
        .admit(&client, SchemaId::Id(version.id))
        .await
        .unwrap();
        assert!(
            of_keys
                .err()
                .unwrap()
                .contains("is not registered under the subject")
        );
    }

    stage.create("orders").await;
    let cluster = stage.ok("GET /v3/clusters", "", "").await["data"][0]["cluster_id"].take();
    let v3 = format!(
        "POST /v3/clusters/{}/topics/orders/records",
        cluster.as_str().unwrap()
    );
    let record = r#"{"partition_id":0,"timestamp":"2020-01-02T03:04:05Z","value":{"type":"BINARY","data":"AA=="}}"#;
    let requests = [
        (
            "POST /topics/orders",
            "binary",
            r#"{"records":[{"key":"AA==","partition":0}]}"#,
        ),
        (&v3, "", record),
    ];
    for (line, media_type, body) in requests.into_iter().cycle().take(200) {
        let request = stage
            .request("admin", line, media_type, "")
            .body(damaged(&mut random, body.as_bytes()));
        let (status, text) = crate::stage::send(request).await;
        assert!(
            status < 500 && text.contains("error_code"),
            "{status} {text}"
        );
    }
}

//! Producing in both versions, and the same records as events.

use serde_json::{Value, json};

use crate::stage::{ORDER, Stage, send};

#[tokio::test]
async fn each_format_comes_back_as_it_was_sent() {
    let stage = Stage::start(&[]).await;
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#;
    let proto = "syntax = \"proto3\"; message Line { int64 unit_price = 1; }";
    let cases = [
        ("binary", "", r#""AP8=""#),
        ("json", "", r#"{"exact":12345678901234567890.10}"#),
        ("avro", ORDER, r#"{"note":{"string":"a"}}"#),
        (
            "avro",
            r#"[{"type":"map","values":"string"},"string"]"#,
            r#"{"string":"a"}"#,
        ),
        ("avro", decimal, r#""\u0004â""#),
        ("jsonschema", r#"{"type":"number"}"#, "1.50"),
        ("protobuf", proto, r#"{"unitPrice":"7"}"#),
    ];
    for (index, (format, schema, value)) in cases.into_iter().enumerate() {
        let topic = format!("t{index}");
        stage.create(&topic).await;
        let named = if schema.is_empty() {
            String::new()
        } else {
            format!(r#""value_schema":{},"#, json!(schema))
        };
        let body = format!(r#"{{{named}"records":[{{"value":{value}}},{{"value":null}}]}}"#);
        let answer = stage
            .ok(&format!("POST /topics/{topic}/partitions/0"), format, body)
            .await;
        assert_eq!(
            answer["offsets"][1],
            json!({"partition": 0, "offset": 1, "error_code": null, "error": null})
        );
        let line = format!("GET /topics/{topic}/events?from=earliest&format={format}");
        let (mut events, mut text) = (
            stage.request("admin", &line, "", "").send().await.unwrap(),
            String::new(),
        );
        while !text.contains(r#""value":null}"#) {
            text += str::from_utf8(&events.chunk().await.unwrap().unwrap()).unwrap();
        }
        assert!(
            text.contains(&format!(r#""key":null,"value":{value}}}"#)),
            "{text}"
        );
    }

    let refused = [
        (
            "t0",
            "binary",
            json!({"records": [{"value": "AA=="}, {"value": "?"}]}),
            400,
        ),
        (
            "t0",
            "binary",
            json!({"records": [{"value": "AA=="}, {"value": "AA==", "partition": 1}]}),
            40402,
        ),
        (
            "t0",
            "binary",
            json!({"records": [{"value": "AA==", "headers": []}]}),
            422,
        ),
        ("t0", "binary", json!({"records": []}), 422),
        ("t0", "", json!({"records": [{"value": "AA=="}]}), 415),
        ("t0", "avro", json!({"records": [{"value": 1}]}), 42202),
        (
            "t0",
            "avro",
            json!({"records": [{"value": 1}], "value_schema": "{"}),
            42205,
        ),
        (
            "t2",
            "avro",
            json!({"records": [{"value": {"note": 1}}], "value_schema_id": 1}),
            42203,
        ),
        (
            "t2",
            "protobuf",
            json!({"records": [{"value": {}}], "value_schema_id": 1}),
            42205,
        ),
        (
            "t4",
            "avro",
            json!({"records": [{"value": "12.50"}], "value_schema": decimal}),
            42203,
        ),
    ];
    for (topic, format, body, code) in refused {
        let answer = stage
            .call("admin", &format!("POST /topics/{topic}"), format, &body)
            .await
            .1;
        assert_eq!(answer["error_code"], code, "{body}: {answer}");
    }
    assert_eq!(
        stage
            .ok("GET /topics/t0/partitions/0/offsets", "", "")
            .await["end_offset"],
        2
    );
}

#[tokio::test]
async fn a_stream_has_a_result_for_each_record_in_order() {
    let stage = Stage::start(&[]).await;
    stage.create("orders").await;
    let cluster = stage.ok("GET /v3/clusters", "", "").await["data"][0]["cluster_id"].take();
    let note = json!({"note": null});
    let records = [
        json!({"key": {"type": "STRING", "data": "k"}, "timestamp": "2020-01-02T03:04:05.678Z", "headers": [{"name": "h", "value": "AQ=="}]}),
        json!({"value": {"type": "AVRO", "schema": ORDER, "subject_name_strategy": "RECORD_NAME", "data": note}}),
        json!({"value": {"type": "BINARY", "data": 1}}),
        json!({"value": {"subject": "Order", "schema_version": 1, "data": note}}),
        json!({"value": {"subject": "Order", "data": note}, "partition_id": 3}),
        json!({"value": {"schema_id": 1, "data": note}}),
    ];
    let body = records.map(|record| record.to_string()).concat() + "{\"broken";
    let line = format!(
        "POST /v3/clusters/{}/topics/orders/records",
        cluster.as_str().unwrap()
    );
    let (_, text) = send(stage.request("admin", &line, "", body)).await;
    let results: Vec<Value> = text.lines().map(|line| line.parse().unwrap()).collect();
    let codes: Value = results
        .iter()
        .map(|result| result["error_code"].clone())
        .collect();
    assert_eq!(
        codes,
        json!([200, 200, 400, 200, 40402, 42207, 400]),
        "{text}"
    );
    assert_eq!(results[0]["timestamp"], "2020-01-02T03:04:05.678Z");
    let value =
        json!({"type": "AVRO", "subject": "Order", "schema_id": 1, "schema_version": 1, "size": 6});
    assert_eq!(
        (&results[3]["offset"], &results[3]["value"]),
        (&json!(2), &value)
    );
}

#[tokio::test]
async fn a_json_key_has_one_spelling_unless_the_setting_keeps_what_was_sent() {
    let sent = r#"["a\u002Bb",1.50]"#;
    for (choice, expected) in [("confluent", r#"["a+b",1.5]"#), ("verbatim", sent)] {
        let stage = Stage::start(&[("klamm.json.keys", choice)]).await;
        stage.create("keys").await;
        let cluster = stage.ok("GET /v3/clusters", "", "").await["data"][0]["cluster_id"].take();
        let v3 = format!(
            "POST /v3/clusters/{}/topics/keys/records",
            cluster.as_str().unwrap()
        );
        let requests = [
            (
                "POST /topics/keys",
                "json",
                r#"{"records":[{"key":@,"value":@,"partition":"0"}]}"#,
            ),
            (
                "POST /topics/keys",
                "jsonschema",
                r#"{"key_schema":"{}","value_schema":"{}","records":[{"key":@,"value":@}]}"#,
            ),
            (
                &v3,
                "",
                r#"{"key":{"schema_id":"1","data":@},"value":{"schema_version":"1","data":@}}"#,
            ),
            (
                &v3,
                "",
                r#"{"key":{"type":"JSON","data":@},"value":{"type":"JSON","data":@},"timestamp":1.7e9}"#,
            ),
        ];
        for (line, format, body) in requests {
            let answer = stage.ok(line, format, body.replace('@', sent)).await;
            assert!(
                answer["offset"].is_number() || answer["offsets"][0]["offset"].is_number(),
                "{answer}"
            );
        }
        stage
            .ok(
                "POST /consumers/group",
                "",
                json!({"name": "one", "format": "string"}),
            )
            .await;
        let (consumer, place) = (
            "/consumers/group/instances/one",
            json!([{"topic": "keys", "partition": "0", "offset": "0"}]),
        );
        stage
            .ok(
                &format!("POST {consumer}/assignments"),
                "",
                json!({"partitions": place}),
            )
            .await;
        stage
            .ok(
                &format!("POST {consumer}/positions"),
                "",
                json!({"offsets": place}),
            )
            .await;
        for record in stage.read(consumer, requests.len()).await {
            let ends_with = |part: &str, text| record[part].as_str().unwrap().ends_with(text);
            assert!(
                ends_with("key", expected) && ends_with("value", sent),
                "{choice}: {record}"
            );
        }
    }
}

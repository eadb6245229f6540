//! A record that the broker refuses fails alone. A compacted topic refuses each record without a key.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use klamm_client::NewTopic;
use serde_json::{Value, json};

use crate::stage::{Stage, send};

async fn stage() -> Stage {
    let stage = Stage::start(&[]).await;
    let configs = BTreeMap::from([("cleanup.policy".to_owned(), "compact".to_owned())]);
    let topic = NewTopic {
        partitions: Some(1),
        configs,
        ..NewTopic::new("state")
    };
    stage
        .admin
        .create_topics(&[topic], false)
        .await
        .unwrap()
        .remove(0)
        .1
        .unwrap();
    stage
}

async fn end(stage: &Stage) -> Value {
    stage
        .ok("GET /topics/state/partitions/0/offsets", "", "")
        .await["end_offset"]
        .take()
}

#[tokio::test]
async fn good_requests_pass_beside_bad_ones() {
    let stage = stage().await;
    let is_bad = |number: &usize| number.is_multiple_of(10);
    let produce = async |number| {
        let record = json!({"key": (!is_bad(&number)).then_some(number), "value": number});
        stage
            .ok("POST /topics/state", "json", json!({"records": [record]}))
            .await
    };
    for (number, answer) in join_all((0..100).map(produce)).await.iter().enumerate() {
        assert_eq!(
            answer["offsets"][0]["offset"].is_null(),
            is_bad(&number),
            "{number}: {answer}"
        );
    }
    assert_eq!(end(&stage).await, 90);
}

#[tokio::test]
async fn the_records_of_one_key_keep_their_order_around_bad_ones() {
    const COUNT: usize = 600;
    let stage = stage().await;
    let cluster = stage.ok("GET /v3/clusters", "", "").await["data"][0]["cluster_id"].take();
    // Together they fill several batches.
    let value = "v".repeat(1000);
    let keys = || (0..COUNT).map(|number| (number % 100 != 7).then_some("k"));

    let records: Value = keys()
        .map(|key| json!({"key": key, "value": value}))
        .collect();
    let mut answer = stage
        .ok("POST /topics/state", "string", json!({"records": records}))
        .await;
    let of_version_2 = serde_json::from_value(answer["offsets"].take()).unwrap();
    let record = |key| json!({"key": {"type": "STRING", "data": key}, "value": {"type": "STRING", "data": value}});
    let line = format!(
        "POST /v3/clusters/{}/topics/state/records",
        cluster.as_str().unwrap()
    );
    let body: String = keys().map(|key| record(key).to_string()).collect();
    let (_, text) = send(stage.request("admin", &line, "", body)).await;
    let of_version_3: Vec<Value> = text.lines().map(|line| line.parse().unwrap()).collect();

    let mut offsets = 0..;
    for results in [of_version_2, of_version_3] {
        assert_eq!(results.len(), COUNT);
        for (key, result) in keys().zip(results) {
            assert_eq!(
                result["offset"].as_i64(),
                key.and_then(|_| offsets.next()),
                "{result}"
            );
        }
    }
    assert_eq!(end(&stage).await, offsets.start);
}

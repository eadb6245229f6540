//! Consumers and events lose no record and repeat none, whatever the caller does between two reads.

use serde_json::{Value, json};

use crate::stage::Stage;

async fn filled() -> Stage {
    let stage = Stage::start(&[]).await;
    stage.create("orders").await;
    let values = ["0", "1", "2", "no JSON", "4"].map(|value| json!({"value": value}));
    stage
        .ok("POST /topics/orders", "string", json!({"records": values}))
        .await;
    stage
}

#[tokio::test]
async fn a_consumer_commits_only_what_it_gave_and_stops_at_what_it_cannot_decode() {
    let stage = filled().await;
    let settings = json!({"name": "a b", "format": "json", "auto.offset.reset": "earliest", "auto.commit.enable": false});
    let base = stage.ok("POST /consumers/group", "", &settings).await["base_uri"]
        .as_str()
        .unwrap()
        .to_owned();
    assert_eq!(
        stage
            .call("admin", "POST /consumers/group", "", &settings)
            .await
            .1["error_code"],
        40902
    );
    let ok = async |line: &str, body: Value| {
        stage
            .ok(&line.replacen(' ', &format!(" {base}"), 1), "", body)
            .await
    };
    let place = |offset: i64| json!([{"topic": "orders", "partition": 0, "offset": offset}]);
    let committed = async || {
        ok("GET /offsets", json!({"partitions": place(0)})).await["offsets"][0]["offset"].take()
    };

    ok("POST /assignments", json!({"partitions": place(0)})).await;
    let first = ok("GET /records?timeout=60000&max_bytes=1", Value::Null).await;
    assert_eq!(
        first,
        json!([{"topic": "orders", "key": null, "value": 0, "partition": 0, "offset": 0}])
    );
    ok("POST /offsets", Value::Null).await;
    assert_eq!(committed().await, 1);
    ok("POST /assignments", json!({"partitions": place(0)})).await;
    assert_eq!(
        Vec::from_iter(
            stage
                .read(&base, 2)
                .await
                .iter()
                .map(|it| it["value"].clone())
        ),
        [1, 2]
    );
    for _ in 0..2 {
        let (status, answer) = stage
            .call(
                "admin",
                &format!("GET {base}/records?timeout=60000"),
                "",
                "",
            )
            .await;
        assert!(
            status == 500 && answer["message"].as_str().unwrap().contains("at offset 3"),
            "{answer}"
        );
    }
    ok("POST /offsets", Value::Null).await;
    assert_eq!(committed().await, 3);
    ok("POST /positions", json!({"offsets": place(4)})).await;
    assert_eq!(stage.read(&base, 1).await[0]["value"], 4);
    ok("POST /offsets", json!({"offsets": place(1)})).await;
    assert_eq!(committed().await, 2);

    let binary = stage.request("admin", &format!("GET {base}/records"), "", "");
    assert_eq!(
        binary
            .header("Accept", "application/vnd.kafka.binary.v2+json")
            .send()
            .await
            .unwrap()
            .status(),
        406
    );
    ok("DELETE ", Value::Null).await;
    assert_eq!(
        stage
            .call("admin", &format!("GET {base}/records"), "", "")
            .await
            .1["error_code"],
        40403
    );
}

#[tokio::test]
async fn the_next_member_of_a_group_goes_on_behind_the_last_answer() {
    let stage = filled().await;
    for (offset, source) in [
        json!({"topics": ["orders"]}),
        json!({"topic_pattern": "ord.*"}),
    ]
    .iter()
    .enumerate()
    {
        let made = stage
            .ok(
                "POST /consumers/group",
                "",
                json!({"auto.offset.reset": "earliest"}),
            )
            .await;
        let base = made["base_uri"].as_str().unwrap();
        stage
            .ok(&format!("POST {base}/subscription"), "", source)
            .await;
        assert_eq!(
            stage
                .ok(
                    &format!("GET {base}/records?timeout=60000&max_bytes=1"),
                    "",
                    ""
                )
                .await[0]["offset"],
            offset
        );
        assert_eq!(
            stage.ok(&format!("GET {base}/subscription"), "", "").await,
            json!({"topics": ["orders"]})
        );
        stage.ok(&format!("DELETE {base}"), "", "").await;
    }
}

#[tokio::test]
async fn events_go_on_behind_their_id_or_say_that_they_cannot() {
    let stage = filled().await;
    let open = async |id: &str| {
        let request = stage.request(
            "admin",
            "GET /topics/orders/events?format=json&from=earliest",
            "",
            "",
        );
        request.header("Last-Event-ID", id).send().await.unwrap()
    };
    let read = async |id: &str| {
        let (mut events, mut text) = (open(id).await, String::new());
        while !text.ends_with("\"value\":4}\n\n") {
            text += str::from_utf8(&events.chunk().await.unwrap().unwrap()).unwrap();
        }
        text
    };
    let all = read("").await;
    let ids: Vec<_> = all
        .lines()
        .filter_map(|line| line.strip_prefix("id: "))
        .collect();
    let rest = read(ids[3]).await;
    assert!(
        ids.len() == 6 && rest.matches("data: ").count() == 2,
        "{all}"
    );
    assert!(
        rest.contains("event: undecodable\n") && rest.contains("\"value\":\"bm8gSlNPTg==\""),
        "{rest}"
    );

    stage
        .admin
        .delete_records(&[(klamm_client::TopicPartition::new("orders", 0), Some(2))].into())
        .await
        .unwrap();
    assert_eq!(
        [open(ids[1]).await.status(), open(ids[2]).await.status()],
        [410, 200]
    );
    assert_eq!(
        [
            open("other/0:2").await.status(),
            open("nonsense").await.status()
        ],
        [410, 400]
    );
}

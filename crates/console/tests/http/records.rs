//! The message browser, its live tail, and produced records.

use klamm_client::{Producer, ProducerConfig, ProducerRecord};
use klamm_serdes::{Schema, SchemaType};
use reqwest::Method;

use crate::{Site, Visitor, open_config};

/// Follows a search through all its pages, and returns the numbers of the records.
async fn numbers(site: &Site, query: &str) -> Vec<i64> {
    let (mut numbers, mut next) = (Vec::new(), Some(format!("/topics/t?{query}")));
    while let Some(address) = next {
        let page = site.visitor.get(&address).await.is(200);
        numbers.extend(
            page.find(r">Value-(\d+);")
                .iter()
                .map(|it| it.parse::<i64>().unwrap()),
        );
        next = page.find(r#"rel="next" href="(.*?)""#).pop();
    }
    numbers
}

#[tokio::test]
async fn pages_show_every_match_once_and_in_order() {
    let site = Site::new().await;
    site.fill(400).await;
    let cases: [(&str, Vec<i64>); 9] = [
        ("", (0..400).rev().collect()),
        ("from=oldest", (0..400).collect()),
        ("key=k0", (0..400).rev().step_by(3).collect()),
        ("key=k1&from=oldest", (1..400).step_by(3).collect()),
        ("key=k", vec![]),
        ("q=VALUE-7;", vec![7]),
        ("from=offset&at=38&partitions=1-", vec![380, 390]),
        ("from=offset&at=9223372036854775807", vec![]),
        ("from=time&at=1970-01-01+00:00:00.395", (395..400).collect()),
    ];
    for (query, expected) in cases {
        assert_eq!(numbers(&site, query).await, expected, "{query}");
    }
    for query in [
        "partitions=3",
        "partitions=2-1",
        "from=time&at=soon",
        "from=offset&at=x",
        "cursor=0--1",
    ] {
        site.visitor
            .get(&format!("/topics/t?{query}"))
            .await
            .is(400)
            .has("role=\"search\"");
    }
    for place in ["0/360", "0/9999", "0/-1", "3/0", "-1/0", "x/y"] {
        site.visitor
            .get(&format!("/topics/t/records/{place}"))
            .await
            .is(404);
    }
    site.visitor.get("/topics/absent").await.is(404);
    assert_eq!(site.admin().list_topics(false).await.unwrap().len(), 1);
}

#[tokio::test]
async fn an_open_transaction_is_shown_and_aborted() {
    let site = Site::new().await;
    site.fill(2).await;
    let settings = [
        ("bootstrap.servers", site.broker.bootstrap_servers()),
        ("transactional.id", "a/b"),
    ];
    let producer = Producer::new(ProducerConfig::from_properties(settings).unwrap()).unwrap();
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    producer
        .send(ProducerRecord::new("t").partition(0).value("Value-2;"))
        .await
        .unwrap()
        .await
        .unwrap();
    let page = site
        .visitor
        .get("/transactions/a%2Fb")
        .await
        .has("Ongoing")
        .has("from=offset&amp;at=1");
    assert_eq!(numbers(&site, "committed=on").await, [1, 0]);
    site.visitor
        .get("/topics/t")
        .await
        .has("holds back the newest 1 offset")
        .lacks("Value-2;");
    site.visitor
        .get("/topics/t?uncommitted=on")
        .await
        .has("Value-2;")
        .has("Not committed yet");

    site.visitor
        .post("/transactions/a%2Fb", &[("began", "1")])
        .await
        .is(400)
        .has("Ongoing");
    let began = page.find(r#"name="began" value="(.*?)""#).remove(0);
    site.visitor
        .post("/transactions/a%2Fb", &[("began", &began)])
        .await
        .is(303);
    assert!(producer.commit_transaction().await.is_err());
    assert_eq!(numbers(&site, "committed=on").await, [1, 0]);
    assert_eq!(numbers(&site, "uncommitted=on").await, [2, 1, 0]);

    // The next transaction of the same id begins only after the abort has ended.
    let producer = Producer::new(ProducerConfig::from_properties(settings).unwrap()).unwrap();
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    producer
        .send(ProducerRecord::new("t").partition(0).value("Value-3;"))
        .await
        .unwrap()
        .await
        .unwrap();
    producer.commit_transaction().await.unwrap();
    let visitor = &site.visitor;
    visitor
        .watch("/topics/t?cursor=0-0", "Value-3;")
        .await
        .lacks("Value-2;");
    assert_eq!(numbers(&site, "").await, [3, 1, 0]);
    let marked = visitor
        .get("/topics/t?uncommitted=on")
        .await
        .find(r"Aborted</span>.*?Value-(\d);");
    assert_eq!(marked, ["2"]);
    visitor
        .get("/topics/t/export.jsonl")
        .await
        .has("Value-3;")
        .lacks("Value-2;");
    visitor
        .get("/topics/t/export.jsonl?uncommitted=on")
        .await
        .is(400);
    visitor
        .get("/topics/t/records/0/3")
        .await
        .has("Value-3;")
        .lacks("Aborted");
    let aborted = visitor
        .get("/topics/t/records/0/1/send")
        .await
        .has("Aborted");
    let timestamp = aborted.find(r#"name="timestamp" value="(.*?)""#).remove(0);
    let form = [("topic", "t"), ("timestamp", &timestamp), ("anyway", "on")];
    visitor
        .post("/topics/t/records/0/1/send", &form[..2])
        .await
        .is(400)
        .has("not committed");
    visitor
        .post("/topics/t/records/0/1/send", &form)
        .await
        .is(303);
}

#[tokio::test]
async fn the_tail_goes_on_from_the_page_and_names_its_gaps() {
    let site = Site::new().await;
    let tail = site
        .visitor
        .get("/topics/t")
        .await
        .find(r#"data-tail="(.*?)""#)
        .remove(0);
    site.fill(200).await;
    site.visitor
        .watch(&format!("{tail}&q=-199"), "Value-199;")
        .await
        .lacks("Value-198;")
        .lacks("skipped");
    site.visitor
        .watch(&tail, "skipped")
        .await
        .has("id: 0-180.1-20.2-0");
}

#[tokio::test]
async fn values_stay_text_and_large_ones_are_cut() {
    let Site {
        visitor,
        broker: _broker,
        ..
    } = Site::new().await;
    let value = format!("<b>\u{1b}\u{202e}\n{}", "ä".repeat(400_000));
    let fields = [
        ("partition", "0"),
        ("key", "00 00 01 00"),
        ("key-format", "hex"),
        ("value", &value),
        ("headers", "<b>=trace"),
    ];
    visitor.post("/topics/t/produce", &fields).await.is(303);
    for (address, bytes_max) in [
        ("/topics/t?key=256&q=trace", 10_000),
        ("/topics/t/records/0/0", 150_000),
    ] {
        let page = visitor
            .get(address)
            .await
            .has(r"&lt;b&gt;\u{1b}\u{202e}")
            .lacks("<b>");
        assert!(page.html.len() < bytes_max);
    }
    let download = visitor
        .request(Method::GET, "/topics/t/records/0/0/value")
        .send()
        .await
        .unwrap();
    assert_eq!(download.headers()["content-disposition"], "attachment");
    assert!(download.text().await.unwrap() == value);
    visitor
        .post(
            "/topics/t/produce",
            &[("value", "abc"), ("value-format", "hex")],
        )
        .await
        .is(400)
        .has("abc</textarea>");
    visitor.post("/topics/absent/produce", &[]).await.is(404);
}

#[tokio::test]
async fn registered_schemas_encode_and_decode() {
    let site = Site::new().await;
    let mut config = klamm_registry::Config::default();
    config.set("listeners", "127.0.0.1:0").unwrap();
    config
        .set(
            "kafkastore.bootstrap.servers",
            site.broker.bootstrap_servers(),
        )
        .unwrap();
    let registry = klamm_registry::Server::start(config).await.unwrap();
    let mut config = open_config(site.broker.bootstrap_servers());
    let client = klamm_serdes::Client::new(&format!("http://{}", registry.address())).unwrap();
    config.registry = Some(client.clone());
    let message = "syntax = \"proto3\"; message Order { int32 amount = 1; }";
    client
        .register("t-key", &Schema::new(SchemaType::Avro, "\"string\""))
        .await
        .unwrap();
    client
        .register("t-value", &Schema::new(SchemaType::Protobuf, message))
        .await
        .unwrap();

    let visitor = Visitor::of(config);
    let form = |value| {
        [
            ("key", "\"a\""),
            ("key-format", "schema"),
            ("value", value),
            ("value-format", "schema"),
        ]
    };
    visitor
        .post("/topics/t/produce", &form(r#"{"amount": "x"}"#))
        .await
        .is(400)
        .has("does not fit");
    visitor
        .post("/topics/t/produce", &form(r#"{"amount": 4711}"#))
        .await
        .is(303);
    visitor
        .get("/topics/t/produce")
        .await
        .has(r#"<option value="schema" selected>"#)
        .has("message Order")
        .has("&quot;amount&quot;: 0\n}</textarea>");
    visitor
        .post("/topics/t/produce", &[("value", "plain")])
        .await
        .is(400)
        .has("t-value has a schema");
    visitor
        .post(
            "/topics/t/produce",
            &[("value", "plain"), ("without-schema", "on")],
        )
        .await
        .is(303);
    visitor
        .get("/topics/t?key=a&q=4711")
        .await
        .has(">amount</th>")
        .has("<div>4711</div>");
    site.visitor
        .get("/topics/t")
        .await
        .has("has no schema registry configured")
        .has("00 00 00 00 02");
}

#[tokio::test]
async fn a_batch_that_is_huge_once_decompressed_is_named_and_passed_over() {
    let site = Site::new().await;
    let settings = [
        ("bootstrap.servers", site.broker.bootstrap_servers()),
        ("compression.type", "zstd"),
        ("max.request.size", "30000000"),
    ];
    let producer = Producer::new(ProducerConfig::from_properties(settings).unwrap()).unwrap();
    for value in [
        "Value-1;".to_owned(),
        "0".repeat(17 << 20),
        "Value-2;".to_owned(),
    ] {
        producer
            .send(ProducerRecord::new("t").partition(0).value(&value))
            .await
            .unwrap()
            .await
            .unwrap();
    }
    let note = "The offsets 1 to 1 of partition 0 are not shown";
    site.visitor
        .get("/topics/t")
        .await
        .is(200)
        .has(note)
        .has("Value-1;")
        .has("Value-2;");
    site.visitor
        .watch("/topics/t?cursor=0-0", "Value-2;")
        .await
        .has(note);
}

//! The common headers of a source task reach its topics as if each record had them.

use klamm_connect::config::{Config, ConfigDef};
use klamm_connect::data::Map;
use klamm_connect::{
    Error, Header, Outbox, Plugin, Plugins, Reader, SourceRecord, SourceTaskContext, Worker,
};

use super::wait_for;
use crate::golden::broker::{Broker, items, settings};

/// Writes to the topic of its name, and to that with `-other` behind it.
struct Marked;

impl Reader for Marked {
    fn config() -> ConfigDef {
        ConfigDef::new()
    }

    fn new(_: &Config) -> Result<Self, Error> {
        Ok(Self)
    }

    async fn run(self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
        let header = |key: &str| Header {
            key: key.to_owned(),
            value: "x".into(),
        };
        let (topic, other) = (
            context.connector(),
            format!("{}-other", context.connector()),
        );
        context
            .common_headers()
            .set(vec![header("a"), header("b")], vec![other.clone()]);
        let mut records = [topic, topic, &other].map(|topic| SourceRecord::new(topic, "value"));
        records[1].headers.push(header("own"));
        outbox.send(records.into()).await?;
        outbox.delivery().await?;
        outbox
            .send(vec![SourceRecord::offset_only(
                Map::new(),
                Map::from([("at", 7.into())]),
            )])
            .await
    }
}

#[tokio::test]
async fn common_headers_follow_the_own_ones_and_pass_transforms_and_converters() {
    let broker = Broker::start().await;
    let own = [
        ("offset.storage.partitions", "1"),
        ("status.storage.partitions", "1"),
    ];
    let converters = [
        ("key.converter", "StringConverter"),
        ("value.converter", "StringConverter"),
    ];
    let plugins = Plugins::built_in().with(Plugin::reader::<Marked>("marked"));
    let worker = Worker::distributed(broker.worker_settings(&[own, converters].concat()), plugins)
        .await
        .unwrap();
    let dropping = [
        ("transforms", "drop"),
        (
            "transforms.drop.type",
            "org.apache.kafka.connect.transforms.DropHeaders",
        ),
        ("transforms.drop.headers", "a"),
    ];
    let quoting = [
        ("header.converter", "JsonConverter"),
        ("header.converter.schemas.enable", "false"),
    ];
    for (name, more, expected) in [
        ("plain", &[][..], ["a=x b=x", "own=x a=x b=x", ""]),
        ("dropping", &dropping, ["b=x", "own=x b=x", ""]),
        (
            "quoting",
            &quoting,
            [r#"a="x" b="x""#, r#"own="x" a="x" b="x""#, ""],
        ),
    ] {
        worker
            .put_connector(
                name,
                settings(&[&[("connector.class", "marked")], more].concat()),
            )
            .await
            .unwrap();
        wait_for(&worker, [name, "offsets"], r#""at":7"#).await;
        let records = [
            broker.read(name).await,
            broker.read(&format!("{name}-other")).await,
        ]
        .concat();
        let pair = |it: &serde_json::Value| {
            ["key", "value"]
                .map(|part| it[part].as_str().unwrap())
                .join("=")
        };
        let headers = records
            .iter()
            .map(|it| Vec::from_iter(items(&it["headers"]).iter().map(pair)).join(" "));
        assert_eq!(Vec::from_iter(headers), expected, "{name}");
    }
}

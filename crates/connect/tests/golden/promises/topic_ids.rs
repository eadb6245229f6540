//! A sink gets a topic's records only under that topic's id.

use klamm_client::NewTopic;
use klamm_connect::config::{Config, ConfigDef};
use klamm_connect::{Error, SinkRecord, SinkTaskContext, Writer};
use klamm_harness::waiting::until_async;
use serde_json::json;

use super::{wait_for, worker};
use crate::golden::broker::{Broker, settings};

/// Each record's value is the id of its topic. The status shows the last one, with the id that the sink was told.
pub(super) struct Checker(SinkTaskContext);

impl Writer for Checker {
    fn config() -> ConfigDef {
        ConfigDef::new()
    }

    fn new(_: &Config) -> Result<Self, Error> {
        Ok(Self(SinkTaskContext::detached()))
    }

    fn attach(&mut self, context: &SinkTaskContext) {
        self.0 = context.clone();
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        for record in records {
            let (own, told) = (
                record.value.value.as_str().unwrap(),
                self.0.topic_id("t").unwrap(),
            );
            if own != told {
                return Err(Error::halt(format!("got {own} under the id {told}")));
            }
            self.0.warnings().set("last", &format!("got {own}"));
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_sink_opens_a_recreated_topic_before_it_gets_its_records() {
    let broker = Broker::start().await;
    let own = [
        ("offset.flush.interval.ms", "600000"),
        ("consumer.metadata.max.age.ms", "50"),
        ("consumer.allow.auto.create.topics", "false"),
    ];
    let worker = worker(&broker, &own).await;
    for round in 0..5 {
        broker
            .admin
            .create_topics(&[NewTopic::new("t")], false)
            .await
            .unwrap()
            .remove(0)
            .1
            .unwrap();
        let described = async || {
            broker
                .admin
                .describe_topics(["t"])
                .await
                .unwrap()
                .remove(0)
                .1
        };
        let id = until_async("the topic exists", described)
            .await
            .id
            .to_string();
        broker.produce("t", &json!([{ "value": id }])).await;
        if round == 0 {
            let connector = [("connector.class", "topic-ids"), ("topics", "t")];
            worker
                .put_connector("c", settings(&connector))
                .await
                .unwrap();
        }
        let status = wait_for(&worker, ["c", "status"], &format!("got {id}")).await;
        assert_eq!(status["tasks"][0]["state"], "RUNNING", "{status}");
        broker.admin.delete_topics(["t"]).await.unwrap();
    }
}

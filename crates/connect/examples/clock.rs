//! A worker with a connector of its own. Its arguments are worker settings:
//! `clock bootstrap.servers=broker:9092`.

use std::time::Duration;

use klamm_connect::config::{Config, ConfigDef, Setting};
use klamm_connect::data::Map;
use klamm_connect::{Error, Outbox, Plugin, Plugins, Reader, SourceRecord, SourceTaskContext};

struct Clock {
    topic: String,
    interval: Duration,
}

impl Reader for Clock {
    fn config() -> ConfigDef {
        ConfigDef::new()
            .define(Setting::string("topic").doc("Topic that the ticks go to."))
            .define(
                Setting::long("interval.ms")
                    .default("1000")
                    .at_least(1)
                    .doc("Time between two ticks."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            topic: config.get("topic")?,
            interval: config.get("interval.ms")?,
        })
    }

    async fn run(self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
        let stored = context.offset(&Map::new()).await?;
        let mut ticks = stored
            .and_then(|offset| offset.get("ticks")?.as_i64())
            .unwrap_or(0);
        let mut timer = tokio::time::interval(self.interval);
        loop {
            timer.tick().await;
            ticks += 1;
            let record = SourceRecord::new(self.topic.as_str(), format!("tick {ticks}"));
            outbox
                .send(vec![
                    record.at(Map::new(), Map::from([("ticks", ticks.into())])),
                ])
                .await?;
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    tracing_subscriber::fmt::init();
    let setting = |text: String| {
        text.split_once('=')
            .map(|(name, value)| (name.into(), value.into()))
    };
    let plugins =
        Plugins::built_in().with(Plugin::reader::<Clock>("example.ClockConnector").alias("clock"));
    klamm_connect::run(
        std::env::args().skip(1).filter_map(setting).collect(),
        plugins,
    )
    .await
}

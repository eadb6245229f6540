//! A worker with a connector of its own. Its arguments are worker settings:
//! `clock bootstrap.servers=broker:9092`.

use std::time::Duration;

use klamm_connect::config::{Config, ConfigDef, Setting, Settings};
use klamm_connect::data::Map;
use klamm_connect::{
    Error, Plugin, Plugins, SourceConnector, SourceConnectorContext, SourceRecord, SourceTask,
    SourceTaskContext,
};

struct Clock(Config);

impl SourceConnector for Clock {
    type Task = ClockTask;

    fn config() -> ConfigDef {
        ConfigDef::new()
            .define(Setting::string("topic").doc("Topic that the ticks go to."))
            .define(Setting::long("interval.ms").default("1000").at_least(1).doc("Time between two ticks."))
    }

    async fn start(config: Config, _context: SourceConnectorContext) -> Result<Self, Error> {
        Ok(Self(config))
    }

    async fn task_configs(&self, _max_tasks: usize) -> Result<Vec<Settings>, Error> {
        Ok(vec![self.0.settings().clone()])
    }
}

struct ClockTask {
    topic: String,
    timer: tokio::time::Interval,
    ticks: i64,
}

impl SourceTask for ClockTask {
    async fn start(config: Config, context: SourceTaskContext) -> Result<Self, Error> {
        let stored = context.offset(&Map::new()).await?;
        let ticks = stored.and_then(|offset| offset.get("ticks")?.as_i64()).unwrap_or(0);
        let timer = tokio::time::interval(config.get::<Duration>("interval.ms")?);
        Ok(Self { topic: config.get("topic")?, timer, ticks })
    }

    async fn poll(&mut self) -> Result<Vec<SourceRecord>, Error> {
        self.timer.tick().await;
        self.ticks += 1;
        let record = SourceRecord::new(self.topic.as_str(), format!("tick {}", self.ticks));
        Ok(vec![record.at(Map::new(), Map::from([("ticks", self.ticks.into())]))])
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    tracing_subscriber::fmt::init();
    let setting = |text: String| text.split_once('=').map(|(name, value)| (name.into(), value.into()));
    let plugins = Plugins::built_in().with(Plugin::source::<Clock>("example.ClockConnector").alias("clock"));
    klamm_connect::run(std::env::args().skip(1).filter_map(setting).collect(), plugins).await
}

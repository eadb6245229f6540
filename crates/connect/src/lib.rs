//! Kafka Connect without a JVM: its runtime, and the API that connectors are written against.
//!
//! A connector is two small types. The connector decides how its work is divided among tasks, and a task moves records.
//! This source brings the time every second:
//!
//! ```
//! use std::time::Duration;
//!
//! use klamm_connect::config::{Config, ConfigDef, Setting, Settings};
//! use klamm_connect::data::Map;
//! use klamm_connect::{
//!     Error, Plugin, Plugins, SourceConnector, SourceConnectorContext, SourceRecord, SourceTask, SourceTaskContext,
//! };
//!
//! struct Clock(Config);
//!
//! impl SourceConnector for Clock {
//!     type Task = ClockTask;
//!
//!     fn config() -> ConfigDef {
//!         ConfigDef::new()
//!             .define(Setting::string("topic").doc("Topic that the ticks go to."))
//!             .define(Setting::long("interval.ms").default("1000").at_least(1).doc("Time between two ticks."))
//!     }
//!
//!     async fn start(config: Config, _context: SourceConnectorContext) -> Result<Self, Error> {
//!         Ok(Self(config))
//!     }
//!
//!     async fn task_configs(&self, _max_tasks: usize) -> Result<Vec<Settings>, Error> {
//!         Ok(vec![self.0.settings().clone()])
//!     }
//! }
//!
//! struct ClockTask {
//!     topic: String,
//!     interval: Duration,
//!     ticks: i64,
//! }
//!
//! impl SourceTask for ClockTask {
//!     async fn start(config: Config, context: SourceTaskContext) -> Result<Self, Error> {
//!         let stored = context.offset(&Map::new()).await?;
//!         let ticks = stored.and_then(|offset| offset.get("ticks")?.as_i64()).unwrap_or(0);
//!         Ok(Self { topic: config.get("topic")?, interval: config.get("interval.ms")?, ticks })
//!     }
//!
//!     async fn poll(&mut self) -> Result<Vec<SourceRecord>, Error> {
//!         tokio::time::sleep(self.interval).await;
//!         self.ticks += 1;
//!         let record = SourceRecord::new(self.topic.as_str(), format!("tick {}", self.ticks));
//!         Ok(vec![record.at(Map::new(), Map::from([("ticks", self.ticks.into())]))])
//!     }
//! }
//!
//! let plugins = Plugins::built_in().with(Plugin::source::<Clock>("example.ClockConnector").alias("clock"));
//! assert!(plugins.connector("clock").is_some());
//! ```
//!
//! A sink is written the same way with [`SinkConnector`] and [`SinkTask`]. [`run`] starts a worker with such plug-ins.
//!
//! Inside a worker, `rest` checks requests with `validation` and writes them to the config topic (`store`). The `group` assigns
//! connectors and tasks to workers, and the `herder` keeps a `runner` going for each one that is assigned here.

pub mod config;
pub mod data;

mod background;
mod clients;
mod connector_events;
mod connector_file;
mod converter;
mod converters;
mod error;
mod file_stream;
mod group;
mod herder;
mod job;
mod limits;
mod loggers;
mod metrics;
mod plugins;
mod predicates;
mod record;
mod rest;
mod runner;
mod sink;
mod source;
mod store;
mod time;
mod transforms;
mod validation;
mod worker;
mod worker_settings;

pub use klamm_client::TopicPartition;

pub use self::connector_file::{NewConnector, read_properties};
pub use self::converter::{
    Converter, ConverterPlugin, Predicate, PredicatePlugin, Transform, TransformPlugin,
};
pub use self::error::{Context, Error};
pub use self::plugins::{Plugin, Plugins};
pub use self::record::{Header, Record, SinkRecord, SourceRecord};
pub use self::rest::RestClient;
pub use self::sink::{
    ErrantRecordReporter, Offsets, SinkConnector, SinkConnectorContext, SinkTask, SinkTaskContext,
};
pub use self::source::{
    OffsetReader, RecordMetadata, SourceConnector, SourceConnectorContext, SourceTask, SourceTaskContext,
    TransactionContext,
};
pub use self::store::config_state::TargetState;
pub use self::worker::{Progress, Worker, run};

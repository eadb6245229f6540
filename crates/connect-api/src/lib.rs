//! The API that connectors, converters and transforms are written against. `klamm-connect` is the worker that
//! runs them, and re-exports all of this.
//!
//! A source is a [`Reader`], a loop that sends records. A sink is a [`Writer`], which writes one batch. This
//! is one of each:
//!
//! ```
//! use std::io::Write;
//!
//! use klamm_connect_api::config::{Config, ConfigDef, Setting};
//! use klamm_connect_api::data::{Map, json};
//! use klamm_connect_api::{
//!     Context, Error, Outbox, Plugin, Plugins, Reader, SinkRecord, SourceRecord, SourceTaskContext, Writer,
//! };
//!
//! /// Counts to a thousand, and goes on after a restart where it stopped.
//! struct Counter {
//!     topic: String,
//! }
//!
//! impl Reader for Counter {
//!     fn config() -> ConfigDef {
//!         ConfigDef::new().define(Setting::string("topic").doc("Topic that the numbers go to."))
//!     }
//!
//!     fn new(config: &Config) -> Result<Self, Error> {
//!         Ok(Self { topic: config.get("topic")? })
//!     }
//!
//!     async fn run(self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
//!         let stored = context.offset(&Map::new()).await?;
//!         let last = stored.and_then(|offset| offset.get("last")?.as_i64()).unwrap_or(0);
//!         for number in last + 1..=1000 {
//!             let record = SourceRecord::new(self.topic.as_str(), number.to_string());
//!             outbox.send(vec![record.at(Map::new(), Map::from([("last", number.into())]))]).await?;
//!         }
//!         Ok(())
//!     }
//! }
//!
//! /// Prints each value.
//! struct Printer;
//!
//! impl Writer for Printer {
//!     fn config() -> ConfigDef {
//!         ConfigDef::new()
//!     }
//!
//!     fn new(_: &Config) -> Result<Self, Error> {
//!         Ok(Self)
//!     }
//!
//!     async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
//!         let lines: String =
//!             records.iter().map(|record| json::to_unquoted(&record.value.value) + "\n").collect();
//!         std::io::stdout().write_all(lines.as_bytes()).retriable("cannot print")
//!     }
//! }
//!
//! let plugins =
//!     Plugins::built_in().with(Plugin::reader::<Counter>("counter")).with(Plugin::writer::<Printer>("printer"));
//! assert!(plugins.connector("counter").is_some());
//! ```
//!
//! `klamm_connect::run(settings, plugins)` starts a worker with them. A connector that divides its work among
//! tasks or keeps offsets itself implements Kafka's own interfaces instead: [`SourceConnector`] and
//! [`SourceTask`], or [`SinkConnector`] and [`SinkTask`].
//!
//! Kafka's converters, transforms, predicates and FileStream connectors are here too ([`Plugins::built_in`]),
//! so a connector can be tested with them without a worker.

pub mod config;
pub mod data;
#[doc(hidden)]
pub mod unstable;

mod background;
mod built_in;
mod connector_events;
mod converter;
mod converters;
mod error;
mod file_stream;
mod limits;
mod plugins;
mod predicates;
mod problem;
mod record;
mod samples;
mod sink;
mod source;
mod transforms;
mod warnings;
mod wording;

pub use klamm_client::TopicPartition;

pub use self::background::Background;
pub use self::converter::{
    Converter, ConverterPlugin, Predicate, PredicatePlugin, Transform, TransformPlugin,
};
pub use self::error::{Context, Error};
pub use self::plugins::{Plugin, Plugins};
pub use self::problem::Problem;
pub use self::record::{Header, Record, SinkRecord, SourceBatch, SourceRecord};
pub use self::samples::{MetricSource, Samples};
pub use self::sink::{
    ErrantRecordReporter, Offsets, SinkConnector, SinkConnectorContext, SinkTask, SinkTaskContext,
    Writer, WriterConnector, WriterTask,
};
pub use self::source::{
    Copied, OffsetReader, Outbox, Reader, ReaderConnector, ReaderTask, RecordMetadata,
    SourceConnector, SourceConnectorContext, SourceTask, SourceTaskContext, TransactionContext,
};
pub use self::warnings::Warnings;

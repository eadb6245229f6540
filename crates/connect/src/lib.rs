//! Kafka Connect without a JVM: its runtime, and the API that connectors are written against.
//!
//! A connector is two small types. The connector decides how its work is divided among tasks, and a task
//! moves records. This program is a worker with a source of its own, which brings a tick every second:
//!
//! ```no_run
#![doc = include_str!("../examples/clock.rs")]
//! ```
//!
//! A sink is written the same way with [`SinkConnector`] and [`SinkTask`].
//!
//! Inside a worker, `rest` checks requests with `validation` and writes them to the config topic (`store`).
//! The `group` assigns connectors and tasks to workers, and the `herder` keeps a `runner` going for each one
//! that is assigned here.

pub mod config;
pub mod data;

mod background;
mod clients;
mod connector_events;
mod connector_file;
mod converter;
mod converters;
mod dedicated;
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
mod samples;
mod sink;
mod source;
mod store;
mod time;
mod transforms;
mod validation;
mod worker;
mod worker_settings;

pub use klamm_client::TopicPartition;

pub use self::background::Background;
pub use self::clients::ensure_topic;
pub use self::connector_file::{NewConnector, read_properties};
pub use self::converter::{
    Converter, ConverterPlugin, Predicate, PredicatePlugin, Transform, TransformPlugin,
};
pub use self::dedicated::{DedicatedListener, DedicatedNode, DedicatedWorker};
pub use self::error::{Context, Error};
pub use self::plugins::{Plugin, Plugins};
pub use self::record::{Header, Record, SinkRecord, SourceRecord};
pub use self::rest::RestClient;
pub use self::samples::{MetricSource, Samples};
pub use self::sink::{
    ErrantRecordReporter, Offsets, SinkConnector, SinkConnectorContext, SinkTask, SinkTaskContext,
};
pub use self::source::{
    Copied, OffsetReader, RecordMetadata, SourceBatch, SourceConnector, SourceConnectorContext, SourceTask,
    SourceTaskContext, TransactionContext,
};
pub use self::store::config_state::TargetState;
pub use self::time::now_ms;
pub use self::worker::{Progress, Worker, run};

//! Kafka Connect without a JVM: its runtime. The API that connectors are written against is
//! [`klamm_connect_api`], which this crate re-exports.
//!
//! This program is a worker with a source of its own, which brings a tick every second:
//!
//! ```no_run
#![doc = include_str!("../examples/clock.rs")]
//! ```
//!
//! A sink is written the same way as a [`Writer`].
//!
//! Inside a worker, `rest` checks requests with `rights` and `validation`, and writes them to the config
//! topic (`store`). The `group` assigns connectors and tasks to workers, and the `herder` keeps a `runner` going
//! for each one that is assigned here.

mod clients;
mod connector_file;
mod dedicated;
mod exposure;
mod group;
mod herder;
mod https;
mod java_worker;
mod job;
mod limits;
mod loggers;
mod metrics;
mod rest;
mod rest_client;
mod rights;
mod runner;
mod store;
mod time;
mod topic_scope;
mod validation;
mod worker;
mod worker_settings;

pub use klamm_connect_api::*;

pub use self::clients::ensure_topic;
pub use self::connector_file::{NewConnector, read_properties};
pub use self::dedicated::{DedicatedListener, DedicatedNode, DedicatedWorker};
pub use self::rest_client::RestClient;
pub use self::store::config_state::TargetState;
pub use self::time::now_ms;
pub use self::worker::{Progress, Worker, run};

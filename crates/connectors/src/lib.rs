//! Connectors for files, databases, object stores, HTTP, search indexes, Redis and programs.
//!
//! ```
//! let plugins = klamm_connectors::plugins();
//! assert!(plugins.connector("file-source").is_some());
//! assert!(plugins.connector("exec-source").is_none());
//! ```
//!
//! A source is a plain loop that sends batches (`source.rs`). A sink writes one batch durably, and `sink.rs`
//! adds retries and the dead-letter queue. Only the object sink buffers and keeps offsets itself.
//! `docs/connectors.md` is the manual.

// The modules for types and connections serve several optional connectors.
#![cfg_attr(not(feature = "all"), allow(dead_code))]

mod change;
mod dial;
mod exec;
mod files;
mod http;
mod limits;
#[cfg(feature = "objects")]
mod objects;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "redis")]
mod redis;
mod sink;
mod source;
#[cfg(any(feature = "postgres", feature = "mysql", feature = "sqlite"))]
mod sql;
mod text_format;
mod types;

use klamm_connect::config::{Config, ConfigDef, Report, Settings};
use klamm_connect::{Error, Plugin, Plugins};

use self::sink::Sink;
use self::source::Source;

/// Returns Kafka's built-in plug-ins and the connectors of this crate, except those of [`exec_plugins`].
pub fn plugins() -> Plugins {
    Plugins::built_in().with_all([
        Plugin::source::<Source<files::FileSource>>("file-source"),
        Plugin::sink::<Sink<files::FileSink>>("file-sink"),
        Plugin::source::<Source<http::Webhook>>("webhook-source"),
        Plugin::source::<Source<http::Poller>>("http-source"),
        Plugin::sink::<Sink<http::HttpSink>>("http-sink"),
        Plugin::sink::<Sink<http::SearchSink>>("opensearch-sink").alias("elasticsearch-sink"),
        #[cfg(feature = "postgres")]
        Plugin::source::<Source<postgres::Capture>>("postgres-source"),
        #[cfg(any(feature = "postgres", feature = "mysql", feature = "sqlite"))]
        Plugin::source::<Source<sql::SqlSource>>("sql-source"),
        #[cfg(any(feature = "postgres", feature = "mysql", feature = "sqlite"))]
        Plugin::sink::<Sink<sql::SqlSink>>("sql-sink"),
        #[cfg(feature = "objects")]
        Plugin::sink::<objects::ObjectSink>("object-sink").alias("s3-sink"),
        #[cfg(feature = "redis")]
        Plugin::sink::<Sink<redis::RedisSink>>("redis-sink"),
    ])
}

/// Returns the connectors that run shell commands.
///
/// With them, every client of the REST API can run programs as the worker's user. Add them only if the
/// operator asks.
pub fn exec_plugins() -> Vec<Plugin> {
    vec![
        Plugin::source::<Source<exec::ExecSource>>("exec-source"),
        Plugin::sink::<Sink<exec::ExecSink>>("exec-sink"),
    ]
}

/// Reports settings that are valid one by one but that `build` refuses, under the first one that the error
/// names.
fn validate<T>(
    definition: ConfigDef,
    settings: &Settings,
    report: &mut Report,
    build: fn(&Config) -> Result<T, Error>,
) {
    let Ok(Err(error)) = Config::new(definition.clone(), settings.clone()).map(|config| build(&config))
    else {
        return;
    };
    let message = error.to_string();
    let name = message.split([' ', ':', '=', ',']).find(|word| definition.setting(word).is_some());
    report.error(name.unwrap_or("connector.class"), &message);
}

/// Runs work that waits for a disk or computes for long, away from the threads that all tasks share.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
    Ok(tokio::task::spawn_blocking(work).await.map_err(std::io::Error::from)?)
}

#[cfg(test)]
mod tests;

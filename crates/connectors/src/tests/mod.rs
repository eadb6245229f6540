//! Tasks driven as a worker drives them, against files, SQLite and local servers. `proof/systems` tests the real
//! systems.

mod exec;
mod files;
mod http;
#[cfg(feature = "objects")]
mod objects;
#[cfg(feature = "all")]
mod settings;
#[cfg(feature = "sqlite")]
mod sqlite;
mod transforms;
mod types;

use std::time::Duration;

use klamm_connect_api::config::{Config, ConfigDef};
use klamm_connect_api::data::{SchemaAndValue, json};
use klamm_connect_api::{
    Error, OffsetReader, Reader, ReaderTask, SinkConnector, SinkRecord, SinkTask, SinkTaskContext,
    SourceRecord, SourceTask, SourceTaskContext,
};

/// Parses `a=1 & b=2`.
fn config(definition: ConfigDef, settings: &str) -> Config {
    let pairs = settings
        .split(" & ")
        .map(|pair| pair.split_once('=').unwrap());
    Config::new(
        definition,
        pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
    )
    .unwrap()
}

/// Starts a source task with the offsets of the `delivered` records.
async fn source<R: Reader>(settings: &str, delivered: &[SourceRecord]) -> ReaderTask<R> {
    let offsets = delivered.iter().rev().map(|record| {
        (
            record.source_partition.clone(),
            record.source_offset.clone(),
        )
    });
    let config = config(
        R::config(),
        &format!("topic=t & poll.interval.ms=2 & {settings}"),
    );
    ReaderTask::start(
        config,
        SourceTaskContext::detached(OffsetReader::fixed(offsets)),
    )
    .await
    .unwrap()
}

/// Polls until there are at least `count` records.
async fn take(task: &mut impl SourceTask, count: usize) -> Result<Vec<SourceRecord>, Error> {
    let polling = async {
        let mut records = Vec::new();
        while records.len() < count {
            records.extend(task.poll().await?);
        }
        Ok(records)
    };
    tokio::time::timeout(Duration::from_secs(60), polling)
        .await
        .expect("the records never came")
}

fn texts(records: &[SourceRecord]) -> Vec<String> {
    records
        .iter()
        .map(|record| json::to_unquoted(&record.value.value))
        .collect()
}

async fn sink<C: SinkConnector>(settings: &str) -> C::Task {
    C::Task::start(config(C::config(), settings), SinkTaskContext::detached())
        .await
        .unwrap()
}

/// Puts records, and then none, as an idle worker does.
async fn deliver(task: &mut impl SinkTask, records: Vec<SinkRecord>) -> Result<(), Error> {
    task.put(records).await?;
    task.put(Vec::new()).await
}

/// Returns one record for each item of a JSON array, with offsets from `first` on. A field `id` is also the
/// key.
fn records(first: i64, values: serde_json::Value) -> Vec<SinkRecord> {
    let data =
        |value: &serde_json::Value| SchemaAndValue::schemaless(json::from_json(value.clone()));
    let record = |(value, offset)| {
        let mut record = SinkRecord::new("t", 0, offset, data(value));
        record.key = data(&value["id"]);
        record
    };
    values
        .as_array()
        .unwrap()
        .iter()
        .zip(first..)
        .map(record)
        .collect()
}

#[track_caller]
fn assert_fails<T>(outcome: Result<T, Error>, words: &str) {
    let error = outcome.err().expect("it did not fail").to_string();
    assert!(error.contains(words), "{error}");
}

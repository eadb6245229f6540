//! Sink connectors: they take records out of topics.

pub(crate) mod context;
mod lost_starts;
mod writer;

use std::collections::BTreeMap;
use std::future::Future;

use klamm_client::TopicPartition;

pub use self::context::{ErrantRecordReporter, SinkConnectorContext, SinkTaskContext};
pub use self::writer::{Writer, WriterConnector, WriterTask};
use crate::config::{self, Config, ConfigDef, Settings};
use crate::{Error, Problem, SinkRecord};

/// Offsets by partition: the next record to read.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// A sink connector: it divides the work among tasks, which do it. Partitions are shared among tasks by
/// Connect.
///
/// Most sinks are easier to write as a [`Writer`]. Methods may be written as `async fn`.
pub trait SinkConnector: Sized + Send + Sync + 'static {
    /// Writes the records.
    type Task: SinkTask;

    /// Returns the settings that the connector accepts, besides those that Connect has for every
    /// connector.
    fn config() -> ConfigDef;

    /// Starts the connector with settings that passed validation.
    fn start(
        config: Config,
        context: SinkConnectorContext,
    ) -> impl Future<Output = Result<Self, Error>> + Send;

    /// Returns the settings of each task, for at most `max_tasks` tasks.
    fn task_configs(
        &self,
        max_tasks: usize,
    ) -> impl Future<Output = Result<Vec<Settings>, Error>> + Send;

    /// Stops what `start` began.
    fn stop(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Adds problems that no single setting shows to the report, such as a contradiction or an
    /// unreachable server.
    fn validate(
        _config: &Settings,
        _report: &mut config::Report,
    ) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Inspects the other system for `klamm connect validate`, and changes nothing there.
    fn check(_config: Config) -> impl Future<Output = Result<Vec<Problem>, Error>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Checks offsets that a user wants to set (`None` is a reset), for sinks that keep offsets themselves.
    /// Returns whether the connector knows that the offsets are right.
    fn alter_offsets(
        _config: &Settings,
        _offsets: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> impl Future<Output = Result<bool, Error>> + Send {
        async { Ok(false) }
    }

    /// Forgets all offsets that the sink keeps itself. A reset calls it before `alter_offsets`, which gets only
    /// the partitions that the consumer group knows.
    fn reset_offsets(_config: &Settings) -> impl Future<Output = Result<(), Error>> + Send {
        async { Ok(()) }
    }
}

/// A task of a sink connector.
///
/// Connect calls `open`, then `put` as records come, and `pre_commit` from time to time; it commits what that
/// returns. After a crash records come again from the committed offsets on.
pub trait SinkTask: Sized + Send + 'static {
    /// Opens the destination.
    fn start(
        config: Config,
        context: SinkTaskContext,
    ) -> impl Future<Output = Result<Self, Error>> + Send;

    /// Called when these partitions are assigned to the task. A sink that keeps offsets itself
    /// seeks here.
    fn open(
        &mut self,
        _partitions: &[TopicPartition],
    ) -> impl Future<Output = Result<(), Error>> + Send {
        async { Ok(()) }
    }

    /// Takes records, and writes them at once or by the next `flush`. It may be called without
    /// records, so that a task can do work that is due.
    ///
    /// After a [retriable](Error::retriable) error the same records come again. After any other
    /// error the task fails. A single bad record can be handed to
    /// [`SinkTaskContext::errant_records`].
    fn put(&mut self, records: Vec<SinkRecord>) -> impl Future<Output = Result<(), Error>> + Send;

    /// Makes all records taken so far durable.
    fn flush(&mut self, _offsets: &Offsets) -> impl Future<Output = Result<(), Error>> + Send {
        async { Ok(()) }
    }

    /// Returns the offsets that may be committed: all of them after a `flush`, unless the task knows better.
    ///
    /// It is also called after `put` has failed, and has to fail if records of earlier calls were lost. After
    /// a retriable error the partitions are closed, rewound to their committed offsets and opened again.
    fn pre_commit(
        &mut self,
        offsets: Offsets,
    ) -> impl Future<Output = Result<Offsets, Error>> + Send {
        async move {
            self.flush(&offsets).await?;
            Ok(offsets)
        }
    }

    /// Called when these partitions are revoked. Offsets were committed before, unless the
    /// partitions are lost already.
    fn close(
        &mut self,
        _partitions: &[TopicPartition],
    ) -> impl Future<Output = Result<(), Error>> + Send {
        async { Ok(()) }
    }

    /// Closes the destination.
    fn stop(&mut self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

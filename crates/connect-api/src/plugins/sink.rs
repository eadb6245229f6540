//! Sink connectors and their tasks without their types, so that a worker can keep any of them.

#![allow(missing_docs)]

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

use klamm_client::TopicPartition;

use super::source::{Later, StartedConnector};
use crate::config::{Config, Report, Settings};
use crate::sink::{Offsets, SinkConnector, SinkConnectorContext, SinkTask, SinkTaskContext};
use crate::{Error, Problem, SinkRecord};

/// Makes connectors and tasks of one class.
pub trait SinkFactory: Send + Sync {
    fn start(
        &self,
        config: Settings,
        context: SinkConnectorContext,
    ) -> Later<'_, Result<Box<dyn StartedConnector>, Error>>;
    fn start_task(
        &self,
        config: Settings,
        context: SinkTaskContext,
    ) -> Later<'_, Result<Box<dyn SinkTaskHandle>, Error>>;
    fn validate<'a>(&'a self, config: &'a Settings, report: &'a mut Report) -> Later<'a, ()>;
    fn check(&self, config: Settings) -> Later<'_, Result<Vec<Problem>, Error>>;
    fn alter_offsets<'a>(
        &'a self,
        config: &'a Settings,
        offsets: &'a BTreeMap<TopicPartition, Option<i64>>,
    ) -> Later<'a, Result<bool, Error>>;
    fn reset_offsets<'a>(&'a self, config: &'a Settings) -> Later<'a, Result<(), Error>>;
}

/// A running task.
pub trait SinkTaskHandle: Send {
    fn open<'a>(&'a mut self, partitions: &'a [TopicPartition]) -> Later<'a, Result<(), Error>>;
    fn put(&mut self, records: Vec<SinkRecord>) -> Later<'_, Result<(), Error>>;
    fn pre_commit(&mut self, offsets: Offsets) -> Later<'_, Result<Offsets, Error>>;
    fn close<'a>(&'a mut self, partitions: &'a [TopicPartition]) -> Later<'a, Result<(), Error>>;
    fn stop(&mut self) -> Later<'_, ()>;
}

pub(super) fn factory<C: SinkConnector>() -> Arc<dyn SinkFactory> {
    Arc::new(Factory::<C>(PhantomData))
}

struct Factory<C>(PhantomData<fn() -> C>);

impl<C: SinkConnector> SinkFactory for Factory<C> {
    fn start(
        &self,
        config: Settings,
        context: SinkConnectorContext,
    ) -> Later<'_, Result<Box<dyn StartedConnector>, Error>> {
        Box::pin(async move {
            let config = Config::new(C::config(), config)?;
            Ok(Box::new(StartedSink(C::start(config, context).await?))
                as Box<dyn StartedConnector>)
        })
    }

    fn start_task(
        &self,
        config: Settings,
        context: SinkTaskContext,
    ) -> Later<'_, Result<Box<dyn SinkTaskHandle>, Error>> {
        Box::pin(async move {
            let config = Config::new(C::config(), config)?;
            Ok(Box::new(Task(C::Task::start(config, context).await?)) as Box<dyn SinkTaskHandle>)
        })
    }

    fn validate<'a>(&'a self, config: &'a Settings, report: &'a mut Report) -> Later<'a, ()> {
        Box::pin(C::validate(config, report))
    }

    fn check(&self, config: Settings) -> Later<'_, Result<Vec<Problem>, Error>> {
        Box::pin(async move { C::check(Config::new(C::config(), config)?).await })
    }

    fn alter_offsets<'a>(
        &'a self,
        config: &'a Settings,
        offsets: &'a BTreeMap<TopicPartition, Option<i64>>,
    ) -> Later<'a, Result<bool, Error>> {
        Box::pin(C::alter_offsets(config, offsets))
    }

    fn reset_offsets<'a>(&'a self, config: &'a Settings) -> Later<'a, Result<(), Error>> {
        Box::pin(C::reset_offsets(config))
    }
}

struct StartedSink<C>(C);

impl<C: SinkConnector> StartedConnector for StartedSink<C> {
    fn task_configs(&self, max_tasks: usize) -> Later<'_, Result<Vec<Settings>, Error>> {
        Box::pin(self.0.task_configs(max_tasks))
    }

    fn stop(&self) -> Later<'_, ()> {
        Box::pin(self.0.stop())
    }
}

struct Task<T>(T);

impl<T: SinkTask> SinkTaskHandle for Task<T> {
    fn open<'a>(&'a mut self, partitions: &'a [TopicPartition]) -> Later<'a, Result<(), Error>> {
        Box::pin(self.0.open(partitions))
    }

    fn put(&mut self, records: Vec<SinkRecord>) -> Later<'_, Result<(), Error>> {
        Box::pin(self.0.put(records))
    }

    fn pre_commit(&mut self, offsets: Offsets) -> Later<'_, Result<Offsets, Error>> {
        Box::pin(self.0.pre_commit(offsets))
    }

    fn close<'a>(&'a mut self, partitions: &'a [TopicPartition]) -> Later<'a, Result<(), Error>> {
        Box::pin(self.0.close(partitions))
    }

    fn stop(&mut self) -> Later<'_, ()> {
        Box::pin(self.0.stop())
    }
}

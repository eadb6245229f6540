//! Source connectors and their tasks without their types, so that a worker can keep any of them.

#![allow(missing_docs)]

use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;

use crate::config::{Config, Report, Settings};
use crate::data::Map;
use crate::source::{
    RecordMetadata, SourceConnector, SourceConnectorContext, SourceTask, SourceTaskContext,
};
use crate::{Copied, Error, MetricSource, Problem, SourceRecord, TopicPartition};

pub(crate) type Later<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Makes connectors and tasks of one class.
pub trait SourceFactory: Send + Sync {
    fn start(
        &self,
        config: Settings,
        context: SourceConnectorContext,
    ) -> Later<'_, Result<Box<dyn StartedConnector>, Error>>;
    fn start_task(
        &self,
        config: Settings,
        context: SourceTaskContext,
    ) -> Later<'_, Result<Box<dyn SourceTaskHandle>, Error>>;
    fn validate<'a>(&'a self, config: &'a Settings, report: &'a mut Report) -> Later<'a, ()>;
    fn check(&self, config: Settings) -> Later<'_, Result<Vec<Problem>, Error>>;
    fn exactly_once_support(&self, config: &Settings) -> Option<bool>;
    fn can_define_transaction_boundaries(&self, config: &Settings) -> bool;
    fn alter_offsets<'a>(
        &'a self,
        config: &'a Settings,
        offsets: &'a [(Map, Option<Map>)],
    ) -> Later<'a, Result<bool, Error>>;
}

/// A running connector.
pub trait StartedConnector: Send + Sync {
    fn task_configs(&self, max_tasks: usize) -> Later<'_, Result<Vec<Settings>, Error>>;
    fn stop(&self) -> Later<'_, ()>;
}

/// A running task.
pub trait SourceTaskHandle: Send {
    fn poll(&mut self) -> Later<'_, Result<Vec<SourceRecord>, Error>>;
    fn commit_record(&mut self, record: &SourceRecord, delivered: Option<RecordMetadata>);
    fn commit_copies(&mut self, from: &TopicPartition, copies: &[Copied]);
    fn metrics(&self) -> Option<Arc<dyn MetricSource>>;
    fn commit(&mut self) -> Later<'_, Result<(), Error>>;
    fn stop(&mut self) -> Later<'_, ()>;
}

pub(super) fn factory<C: SourceConnector>() -> Arc<dyn SourceFactory> {
    Arc::new(Factory::<C>(PhantomData))
}

struct Factory<C>(PhantomData<fn() -> C>);

impl<C: SourceConnector> SourceFactory for Factory<C> {
    fn start(
        &self,
        config: Settings,
        context: SourceConnectorContext,
    ) -> Later<'_, Result<Box<dyn StartedConnector>, Error>> {
        Box::pin(async move {
            let config = Config::new(C::config(), config)?;
            Ok(Box::new(StartedSource(C::start(config, context).await?))
                as Box<dyn StartedConnector>)
        })
    }

    fn start_task(
        &self,
        config: Settings,
        context: SourceTaskContext,
    ) -> Later<'_, Result<Box<dyn SourceTaskHandle>, Error>> {
        Box::pin(async move {
            let config = Config::new(C::config(), config)?;
            Ok(Box::new(Task(C::Task::start(config, context).await?)) as Box<dyn SourceTaskHandle>)
        })
    }

    fn validate<'a>(&'a self, config: &'a Settings, report: &'a mut Report) -> Later<'a, ()> {
        Box::pin(C::validate(config, report))
    }

    fn check(&self, config: Settings) -> Later<'_, Result<Vec<Problem>, Error>> {
        Box::pin(async move { C::check(Config::new(C::config(), config)?).await })
    }

    fn exactly_once_support(&self, config: &Settings) -> Option<bool> {
        C::exactly_once_support(config)
    }

    fn can_define_transaction_boundaries(&self, config: &Settings) -> bool {
        C::can_define_transaction_boundaries(config)
    }

    fn alter_offsets<'a>(
        &'a self,
        config: &'a Settings,
        offsets: &'a [(Map, Option<Map>)],
    ) -> Later<'a, Result<bool, Error>> {
        Box::pin(C::alter_offsets(config, offsets))
    }
}

struct StartedSource<C>(C);

impl<C: SourceConnector> StartedConnector for StartedSource<C> {
    fn task_configs(&self, max_tasks: usize) -> Later<'_, Result<Vec<Settings>, Error>> {
        Box::pin(self.0.task_configs(max_tasks))
    }

    fn stop(&self) -> Later<'_, ()> {
        Box::pin(self.0.stop())
    }
}

struct Task<T>(T);

impl<T: SourceTask> SourceTaskHandle for Task<T> {
    fn poll(&mut self) -> Later<'_, Result<Vec<SourceRecord>, Error>> {
        Box::pin(self.0.poll())
    }

    fn commit_record(&mut self, record: &SourceRecord, delivered: Option<RecordMetadata>) {
        self.0.commit_record(record, delivered);
    }

    fn commit_copies(&mut self, from: &TopicPartition, copies: &[Copied]) {
        self.0.commit_copies(from, copies);
    }

    fn metrics(&self) -> Option<Arc<dyn MetricSource>> {
        self.0.metrics()
    }

    fn commit(&mut self) -> Later<'_, Result<(), Error>> {
        Box::pin(self.0.commit())
    }

    fn stop(&mut self) -> Later<'_, ()> {
        Box::pin(self.0.stop())
    }
}

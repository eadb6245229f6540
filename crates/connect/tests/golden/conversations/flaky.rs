//! The sink and the transform with which failures were recorded.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use klamm_connect::config::{Config, ConfigDef, Settings};
use klamm_connect::{
    Error, Plugin, Plugins, Record, SinkConnector, SinkConnectorContext, SinkRecord, SinkTask,
    SinkTaskContext, Transform, TransformPlugin,
};

pub(super) fn plugins() -> Plugins {
    Plugins::built_in()
        .with_all(klamm_mirror::plugins())
        .with(Plugin::sink::<FlakySink>("golden.FlakySink").version("1.0"))
        .with(Plugin::transform::<FlakyTransform>("golden.FlakyTransform"))
}

fn fail_if(config: &Config, setting: &str, message: &str) -> Result<(), Error> {
    if config.settings().contains_key(setting) {
        Err(Error::new(message))
    } else {
        Ok(())
    }
}

struct FlakySink(Config);

impl SinkConnector for FlakySink {
    type Task = FlakyTask;

    fn config() -> ConfigDef {
        ConfigDef::new()
    }

    async fn start(config: Config, _: SinkConnectorContext) -> Result<Self, Error> {
        fail_if(
            &config,
            "fail.connector.start",
            "the connector does not start",
        )
        .map(|()| Self(config))
    }

    async fn task_configs(&self, max_tasks: usize) -> Result<Vec<Settings>, Error> {
        fail_if(&self.0, "fail.task.configs", "no task configs")?;
        let mut settings = self.0.settings().clone();
        settings.insert("task.class".into(), "golden.FlakySink$FlakyTask".into());
        Ok(vec![
            settings;
            self.0.get::<Option<_>>("tasks")?.unwrap_or(max_tasks)
        ])
    }
}

struct FlakyTask {
    context: SinkTaskContext,
    retries: usize,
}

impl SinkTask for FlakyTask {
    async fn start(config: Config, context: SinkTaskContext) -> Result<Self, Error> {
        fail_if(&config, "fail.task.start", "the task does not start")?;
        Ok(Self {
            context,
            retries: config.get::<Option<_>>("put.retriable")?.unwrap_or(0),
        })
    }

    async fn put(&mut self, records: Vec<SinkRecord>) -> Result<(), Error> {
        if self.retries > 0 && !records.is_empty() {
            self.retries -= 1;
            self.context.retry_after(Duration::from_millis(50));
            return Err(Error::retriable("try again"));
        }
        for record in records {
            let value = record.value.value.as_str().unwrap_or_default();
            if value.starts_with("fatal") {
                return Err(Error::new("fatal value"));
            }
            if let Some(reporter) = self.context.errant_records()
                && value.starts_with("errant")
            {
                let inner = Error::of_class("java.lang.IllegalStateException", "inner");
                reporter
                    .report(record, Error::data("errant value").caused_by(inner))
                    .await?;
            }
        }
        Ok(())
    }
}

struct FlakyTransform {
    times: usize,
    calls: AtomicUsize,
}

impl TransformPlugin for FlakyTransform {
    fn config() -> ConfigDef {
        ConfigDef::new()
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            times: config.get("times")?,
            calls: AtomicUsize::new(0),
        })
    }
}

impl Transform for FlakyTransform {
    fn apply(&self, record: Record, _: Option<i64>) -> Result<Option<Record>, Error> {
        let is_due = self.calls.fetch_add(1, Ordering::Relaxed) % (self.times + 1) == self.times;
        if is_due {
            Ok(Some(record))
        } else {
            Err(Error::retriable("try again"))
        }
    }
}

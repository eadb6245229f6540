//! The FileStream sink. Unlike Kafka's, it syncs before offsets are committed and fails when a write fails.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsFd;
use std::sync::Arc;

use super::{file_error, file_name, file_setting};
use crate::config::{Config, ConfigDef, Settings};
use crate::{
    Context, Error, Offsets, SinkConnector, SinkConnectorContext, SinkRecord, SinkTask,
    SinkTaskContext, TopicPartition,
};

pub(super) struct FileStreamSink(Config);

impl SinkConnector for FileStreamSink {
    type Task = Task;

    fn config() -> ConfigDef {
        ConfigDef::new().define(file_setting("File to append to; standard output if unset."))
    }

    async fn start(config: Config, _: SinkConnectorContext) -> Result<Self, Error> {
        Ok(Self(config))
    }

    async fn task_configs(&self, max_tasks: usize) -> Result<Vec<Settings>, Error> {
        Ok(vec![self.0.settings().clone(); max_tasks])
    }

    async fn alter_offsets(
        _: &Settings,
        _: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<bool, Error> {
        Ok(true)
    }
}

pub(super) struct Task {
    name: String,
    file: Arc<File>,
}

impl SinkTask for Task {
    async fn start(config: Config, _: SinkTaskContext) -> Result<Self, Error> {
        let Some(name) = file_name(config.settings()) else {
            let file = Arc::new(io::stdout().as_fd().try_clone_to_owned()?.into());
            return Ok(Self {
                name: "standard output".to_owned(),
                file,
            });
        };

        let file = tokio::fs::File::options()
            .create(true)
            .append(true)
            .open(name)
            .await
            .map_err(|error| {
                Error::new(format!(
                    "Couldn't find or create file '{name}' for FileStreamSinkTask"
                ))
                .caused_by(file_error(name, &error))
            })?;
        Ok(Self {
            name: name.to_owned(),
            file: Arc::new(file.into_std().await),
        })
    }

    async fn put(&mut self, records: Vec<SinkRecord>) -> Result<(), Error> {
        if records.is_empty() {
            return Ok(());
        }

        let mut text = String::new();
        for record in records {
            writeln!(text, "{}", record.value.value).expect("a string takes any text");
        }
        // One write for all lines, so that those of several tasks do not mix.
        self.with_file(move |mut file| file.write_all(text.as_bytes()))
            .await
    }

    async fn flush(&mut self, _: &Offsets) -> Result<(), Error> {
        self.with_file(|file| {
            if file.metadata()?.is_file() {
                file.sync_data()
            } else {
                Ok(())
            }
        })
        .await
    }
}

impl Task {
    async fn with_file(
        &self,
        work: impl FnOnce(&File) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Error> {
        let file = Arc::clone(&self.file);
        let outcome = tokio::task::spawn_blocking(move || work(&file))
            .await
            .map_err(io::Error::from)?;
        outcome.context(format!("could not write to {}", self.name))
    }
}

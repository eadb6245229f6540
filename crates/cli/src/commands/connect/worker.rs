//! `klamm connect` and `klamm connect run`: a distributed and a standalone worker.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::pin;
use std::time::{Duration, Instant};

use clap::Args;
use klamm_connect::config::{Config, ConfigDef, Settings};
use klamm_connect::{NewConnector, Plugins, Progress, Worker, read_properties};

use crate::connection::{BOOTSTRAP_VARIABLE, with_ports};
use crate::features;
use crate::logging;
use crate::runtime::noting_delay;
use crate::signals;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Failure, note};
use crate::terminal::printable::printable;
use crate::terminal::progress_line::ProgressLine;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Args, Debug, Default)]
pub(super) struct WorkerOptions {
    /// A Kafka Connect worker's properties file
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// A worker setting; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    /// The address of the REST API [default: from the settings, or 127.0.0.1:8083]
    #[arg(short, long, value_name = "HOST:PORT")]
    listen: Option<String>,

    /// Bootstrap servers [env: KLAMM_BOOTSTRAP] [default: 127.0.0.1:9092]
    #[arg(short, long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,

    /// A properties file of client settings, for the worker and all its connectors
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,

    /// Enable the exec connectors: anyone who may create a connector can then run programs as this user
    #[arg(long)]
    allow_exec: bool,
}

/// Run connectors from files in a standalone worker
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm connect run lines.properties copy.json
  # the same arguments as connect-standalone.sh
  klamm connect run worker.properties lines.properties

Source offsets are kept in ./connect.offsets (offset.storage.file.filename).")]
pub(super) struct Run {
    /// Connectors, as properties or JSON
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,

    #[command(flatten)]
    worker: WorkerOptions,
}

/// The worker's settings from a leading file, and the connectors.
type Standalone = (Settings, Vec<NewConnector>);

impl Run {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let is_workers = |settings: &Settings| {
            settings.contains_key("bootstrap.servers") && !settings.contains_key("connector.class")
        };
        // As for connect-standalone.sh, the first file may have the worker's settings.
        let leading = if self.files[0].is_file() {
            read_properties(&self.files[0]).ok().filter(is_workers)
        } else {
            None
        };

        let connectors = self
            .files
            .iter()
            .skip(leading.is_some().into())
            .map(|path| NewConnector::read(path));
        self.worker
            .serve(Some((
                leading.unwrap_or_default(),
                connectors.collect::<Result<_, _>>()?,
            )))
            .await
    }
}

impl WorkerOptions {
    /// Runs a worker until it is asked to stop.
    pub(super) async fn serve(&self, standalone: Option<Standalone>) -> Result<(), Failure> {
        let began = Instant::now();
        let shows_progress = standalone.is_some();
        klamm_node::process::raise_open_files_limit();

        let mut stop = pin!(signals::server_asked_to_stop());
        // The start may wait long for the cluster. `noting_delay` tells the user so, and a signal ends the wait.
        let worker = tokio::select! {
            started = noting_delay(self.start(standalone)) => started?,
            _ = &mut stop => return Ok(()),
        };
        // A change through `/admin/loggers` sets the log filter of this process.
        worker.on_log_levels(logging::set_filter);
        note(&format!(
            "the Connect worker is ready on {} after {} ms",
            worker.url(),
            began.elapsed().as_millis()
        ));

        let mut line = ProgressLine::new(shows_progress);
        while tokio::time::timeout(PROGRESS_INTERVAL, &mut stop)
            .await
            .is_err()
        {
            line.show(|| progress(&worker));
        }

        line.clear();
        if shows_progress {
            note(&progress(&worker));
        }
        worker.stop().await;
        Ok(())
    }

    async fn start(&self, standalone: Option<Standalone>) -> Result<Worker, Failure> {
        let (leading, connectors) = standalone.unzip();
        let settings = self.settings(leading.unwrap_or_default())?;
        let plugins = self.plugins(&settings)?;
        let Some(connectors) = connectors else {
            return Ok(Worker::distributed(settings, plugins).await?);
        };

        let worker = Worker::standalone(settings, plugins).await?;
        worker.create_connectors(&connectors).await?;
        Ok(worker)
    }

    /// Returns the worker's settings. `--set` overrides the other flags, those override the files,
    /// and the files override the environment.
    fn settings(&self, leading: Settings) -> Result<Settings, Failure> {
        let servers = |list: &str| ("bootstrap.servers".to_owned(), with_ports(list));
        let read =
            |path: &Option<PathBuf>| path.as_deref().map_or(Ok(Settings::new()), read_properties);
        let variable = std::env::var(BOOTSTRAP_VARIABLE)
            .ok()
            .filter(|list| !list.is_empty());
        let mut settings: BTreeMap<_, _> = variable.as_deref().into_iter().map(servers).collect();

        for (name, value) in read(&self.command_config)?
            .into_iter()
            .filter(|(name, _)| name != "group.id")
        {
            if name != "bootstrap.servers" {
                settings.extend(
                    ["producer", "consumer", "admin"]
                        .map(|client| (format!("{client}.{name}"), value.clone())),
                );
            }
            settings.insert(name, value);
        }

        settings.extend(leading.into_iter().chain(read(&self.config)?));
        settings.extend(self.bootstrap_server.as_deref().map(servers));
        if let Some(address) = &self.listen {
            settings.insert("listeners".to_owned(), format!("http://{address}"));
        }
        settings.extend(self.set.iter().cloned());
        Ok(settings)
    }

    fn plugins(&self, settings: &Settings) -> Result<Plugins, Failure> {
        let is_set: Option<bool> =
            Config::new(ConfigDef::new(), settings.clone())?.get("klamm.exec.allow")?;
        let plugins = klamm_connectors::plugins()
            .with_build_advice(features::ADVICE)
            .with_copy_verifier(klamm_verify::verify_in_background);
        #[cfg(feature = "klamm-capture")]
        let plugins = plugins.with_all(klamm_capture::plugins());
        let plugins = plugins
            .with_all(klamm_mirror::plugins())
            .with_all(klamm_converters::plugins());
        #[cfg(feature = "iceberg")]
        let plugins = plugins.with(klamm_iceberg::plugin());

        Ok(if self.allow_exec || is_set == Some(true) {
            plugins.with_all(klamm_connectors::exec_plugins())
        } else {
            plugins
        })
    }
}

/// Returns the plug-ins of a worker with these settings.
pub(crate) fn plugins_for(settings: &Settings) -> Result<Plugins, Failure> {
    WorkerOptions::default().plugins(settings)
}

fn progress(worker: &Worker) -> String {
    let text = |progress: Progress| {
        let Progress {
            connector,
            records,
            skipped,
            is_failed,
        } = progress;
        let skipped = if skipped > 0 {
            format!(", {skipped} skipped")
        } else {
            String::new()
        };
        format!(
            "{}: {records} records{skipped}{}",
            printable(&connector),
            if is_failed { ", FAILED" } else { "" }
        )
    };

    worker
        .progress()
        .into_iter()
        .map(text)
        .collect::<Vec<_>>()
        .join("; ")
}

//! `klamm backup` and `klamm restore`.

mod inspect;
mod restore;

use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use klamm_backup::{BackupOptions, Round, Selection};
use klamm_operations::time::{format_time, parse_duration};
use klamm_remote::Place;

pub(crate) use self::restore::Restore;
use crate::arguments::key_value;
use crate::connection::Connection;
use crate::count::counted;
use crate::failure::{Context, Failure, note};
use crate::output::Output;
use crate::progress_line::ProgressLine;
use crate::signals;
use crate::units::shown_bytes;

/// Copy a cluster into an object store or a folder
#[derive(Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "\
Examples:
  # one restore point
  klamm backup --to /mnt/backup --once
  # one every minute, kept for 30 days
  klamm backup --to s3://bucket/prod --store-config s3.conf --retention 30d
  # read and check every object
  klamm backup verify --from /mnt/backup"
)]
pub(crate) struct Backup {
    #[command(subcommand)]
    command: Option<inspect::Inspect>,

    /// A folder, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(long, value_name = "PLACE", required = true)]
    to: Option<String>,

    /// Make one restore point and end
    #[arg(long)]
    once: bool,

    /// The time between restore points
    #[arg(long, value_name = "DURATION", default_value = "1m", conflicts_with = "once")]
    interval: String,

    /// Every time within this span stays restorable; or 'forever'
    #[arg(long, value_name = "DURATION", default_value = "7d")]
    retention: String,

    /// Only this topic, or ^PATTERN; may be given several times
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,

    /// Not this topic, or ^PATTERN
    #[arg(long, value_name = "TOPIC")]
    exclude: Vec<String>,

    /// Copy everything again, as after a check has found damage
    #[arg(long)]
    anew: bool,

    /// Write nothing to the cluster; 'backup status' and the console then do not show this backup
    #[arg(long)]
    no_status: bool,

    #[command(flatten)]
    store: StoreOptions,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Debug)]
struct StoreOptions {
    /// A properties file with the store's klamm.remote.* settings, such as a node's
    #[arg(long, value_name = "FILE")]
    store_config: Option<PathBuf>,

    /// A klamm.remote.* setting, with or without that prefix, such as endpoint=URL
    #[arg(long, value_name = "NAME=VALUE", value_parser = key_value)]
    store: Vec<(String, String)>,
}

impl Backup {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        if let Some(command) = &self.command {
            return command.run().await;
        }
        let duration = |text: &str| parse_duration(text).map_err(|error| Failure::usage(error.to_string()));
        let interval = Duration::from_millis(duration(&self.interval)?.max(1).unsigned_abs());
        let mut options = BackupOptions::default();
        options.selection = selection(&self.topic, &self.exclude)?;
        options.retention_ms =
            (self.retention != "forever").then(|| duration(&self.retention)).transpose()?;
        (options.is_anew, options.reports) = (self.anew, !self.no_status);
        let (to, admin) = (self.to.as_deref().unwrap_or_default(), self.connection.admin()?);
        if let Some(folder) = Place::folder_of(to) {
            // It will hold the users' keys. A missing parent is more likely a volume that is not mounted.
            let _ = std::fs::DirBuilder::new().mode(0o700).create(folder);
        }
        let mut backup = klamm_backup::Backup::open(admin, self.store.open(to)?, options).await?;
        if self.once {
            let round = backup.once(&progress()).await?;
            round.unread.iter().chain(&round.point.lacks).for_each(|sentence| note(sentence));
            let mut output = Output::stdout();
            output.line(summary(&round))?;
            output.flush()?;
            return match round.point.lacks.is_empty() {
                true => Ok(()),
                false => Err(Failure::new("the restore point is not whole")),
            };
        }
        let mut said = None;
        let mut done = |round: &Round| {
            let sentences = [&round.unread[..], &round.point.lacks[..]].concat();
            if said.as_ref() == Some(&sentences) {
                return tracing::info!("{}", summary(round));
            }
            sentences.iter().chain([&summary(round)]).for_each(|sentence| note(sentence));
            said = Some(sentences);
        };
        tokio::select! {
            _ = signals::server_asked_to_stop() => Ok(()),
            Err(error) = backup.run(interval, &mut done) => Err(error.into()),
        }
    }
}

impl StoreOptions {
    fn open(&self, url: &str) -> Result<Place, Failure> {
        const PREFIX: &str = "klamm.remote.";
        let whole = |name: &str| format!("{PREFIX}{}", name.strip_prefix(PREFIX).unwrap_or(name));
        let mut values: Vec<(String, String)> = Vec::new();
        if let Some(path) = &self.store_config {
            let name = || path.display().to_string();
            let file = klamm_config::properties::parse(&std::fs::read(path).context(name)?).context(name)?;
            // A passed-over `endpoint` would send the backup to the provider's own address.
            let is_own = |key: &str| {
                key.starts_with(PREFIX)
                    || matches!(klamm_config::classify(&whole(key)), klamm_config::Name::Known(_))
            };
            let own = file.into_iter().filter(|it| is_own(&it.key));
            values.extend(own.map(|it| (whole(&it.key), it.value.trim().to_owned())));
            if values.is_empty() {
                return Err(Failure::usage(format!("{} has no {PREFIX}* setting", name())));
            }
        }
        values.extend(self.store.iter().map(|(name, value)| (whole(name), value.clone())));
        let config = klamm_remote::settings(values).map_err(|error| Failure::usage(error.reason()))?;
        Place::open(url, &config, &[]).map_err(|error| Failure::new(error.reason()))
    }
}

fn selection(included: &[String], excluded: &[String]) -> Result<Selection, Failure> {
    Selection::new(included, excluded).map_err(|error| Failure::usage(error.to_string()))
}

fn progress() -> impl Fn(u64) {
    let line = std::cell::RefCell::new(ProgressLine::new(true));
    move |bytes| line.borrow_mut().show(|| format!("{} copied", shown_bytes(bytes)))
}

fn summary(round: &Round) -> String {
    let (point, copied) = (&round.point, shown_bytes(round.copied_bytes));
    let (topics, groups) = (counted(point.topics as u64, "topic"), counted(point.groups as u64, "group"));
    let (time, bytes) = (format_time(point.taken_ms), shown_bytes(point.bytes));
    format!("restore point {} of {time}: {topics}, {groups}, {bytes}; copied {copied}", point.number)
}

impl From<klamm_backup::Error> for Failure {
    fn from(error: klamm_backup::Error) -> Self {
        Self::new(error.to_string())
    }
}

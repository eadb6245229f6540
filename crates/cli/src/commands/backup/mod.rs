//! `klamm backup` and `klamm restore`.

mod drill;
mod inspect;
mod restore;

use std::collections::BTreeSet;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use clap::Args;
use klamm_backlog::time::{ParseError, format_time, parse_duration};
use klamm_backup::{BackupOptions, Key, Retention, Round, Selection, Store};
use klamm_client::Admin;
use klamm_operations::units::shown_bytes;
use klamm_remote::StoreLocation;
use klamm_text::providers::Providers;

pub(crate) use self::restore::Restore;
use crate::connection::Connection;
use crate::signals;
use crate::terminal::arguments::key_value;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;
use crate::terminal::quantities::size;
use crate::terminal::question::Caution;

/// Back up a cluster to an object store or a directory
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
  klamm backup verify --from /mnt/backup
  # restore it into a temporary node, and compare
  klamm backup drill --from /mnt/backup

The backup location stores --retention, --interval, the topic selection and
--allow-torn-transactions. Later runs that omit one of these options use the
stored value."
)]
pub(crate) struct Backup {
    #[command(subcommand)]
    command: Option<inspect::Inspect>,

    /// The backup location: a directory, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(long, value_name = "LOCATION", required = true)]
    to: Option<String>,

    /// Create one restore point and exit
    #[arg(long)]
    once: bool,

    /// The time between restore points; with --once, the expected time until the next run [default: the value stored in
    /// the backup location, or 1m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    interval: Option<i64>,

    /// How far back in time a restore must be possible, or 'forever' [default: the value stored in the backup location,
    /// or 7d]
    #[arg(long, value_name = "DURATION", value_parser = retention)]
    retention: Option<Retention>,

    /// Only this topic, or ^PATTERN; may be repeated
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,

    /// Exclude this topic, or ^PATTERN
    #[arg(long, value_name = "TOPIC")]
    exclude: Vec<String>,

    /// Back up all topics, replacing the selection stored in the backup location
    #[arg(long, conflicts_with_all = ["topic", "exclude"])]
    all_topics: bool,

    /// Never pause transaction commits, and treat a restore point as complete even if it may contain only part of a
    /// transaction
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    allow_torn_transactions: Option<bool>,

    /// The maximum copy rate in bytes per second, such as 50MB
    #[arg(long, value_name = "BYTES", value_parser = size)]
    throttle: Option<i64>,

    /// Copy everything again, for example after verification has found damage
    #[arg(long)]
    anew: bool,

    /// Write nothing to the cluster; 'backup status' and the console then do not show this backup
    #[arg(long)]
    no_status: bool,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    store: StoreOptions,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Clone, Debug)]
struct StoreOptions {
    /// A properties file with the object store's klamm.remote.* settings, such as a node's server.properties
    #[arg(long, value_name = "FILE")]
    store_config: Option<PathBuf>,

    /// A klamm.remote.* setting, with or without that prefix, such as endpoint=URL
    #[arg(long, value_name = "NAME=VALUE", value_parser = key_value)]
    store: Vec<(String, String)>,

    /// A file with the key of an encrypted backup: 32 random bytes in Base64
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

impl Backup {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        if let Some(command) = &self.command {
            return command.run().await;
        }

        let mut options = BackupOptions::default();
        // An option that stays `None` has the value that the location stores.
        if self.all_topics || !self.topic.is_empty() || !self.exclude.is_empty() {
            options.selection = Some(selection(&self.topic, &self.exclude)?);
        }
        options.retention = self.retention;
        options.interval_ms = self.interval;
        options.allows_torn_transactions = self.allow_torn_transactions;
        options.throttle = self.throttle.map(i64::unsigned_abs);
        options.is_anew = self.anew;
        options.reports = !self.no_status;

        // Without a subcommand, clap requires `--to`.
        let to = self.to.as_deref().unwrap_or_default();
        let admin = self.connection.admin()?;
        if self.caution.dry_run {
            let outlook = self.outlook(admin, to, options).await?;
            return self.caution.announce(|| outlook);
        }
        if let Some(folder) = StoreLocation::folder_of(to) {
            // The folder is private because it will hold the users' keys. Its parent is not created: a missing one is
            // more likely a volume that is not mounted. The folder usually exists, so the result is ignored.
            let _ = std::fs::DirBuilder::new().mode(0o700).create(folder);
        }
        let mut backup = klamm_backup::Backup::open(admin, self.store.open(to)?, options).await?;

        // A shorter retention or fewer topics than the location stores would delete data, and a lifted exclusion would
        // copy what was kept out. A person is asked, and a script only gets a note.
        let consequences = backup.consequences()?.join("\n");
        if !consequences.is_empty() {
            if self.caution.consent.asks() {
                self.caution.confirm(|| consequences)?
            } else {
                note(&consequences)
            }
        }

        if self.once {
            let round = backup.once(&progress()).await?;
            for sentence in sentences(&round) {
                note(&sentence);
            }
            let mut output = Output::stdout();
            output.line(summary(&round))?;
            output.flush()?;
            // The problems are what this point lacks, and the earlier gaps that nobody has accepted.
            return match (round.point.lacks.is_empty(), round.problems.is_empty()) {
                (false, _) => Err(Failure::new("the restore point is incomplete")),
                (true, false) => Err(Failure::new(
                    "the restore point is complete, but an earlier gap has not been accepted: records were \
                     lost before they could be backed up. Acknowledge the loss with `klamm backup accept`",
                )),
                (true, true) => Ok(()),
            };
        }

        // Each round makes one restore point. It is printed only if its warnings differ from the last round's.
        let mut last_sentences = None;
        let mut done = |round: &Round| {
            let sentences = sentences(round);
            if last_sentences.as_ref() == Some(&sentences) {
                return tracing::info!(target: "klamm::backup", "{}", summary(round));
            }
            for sentence in &sentences {
                note(sentence);
            }
            note(&summary(round));
            last_sentences = Some(sentences);
        };

        tokio::select! {
            _ = signals::server_asked_to_stop() => Ok(()),
            Err(error) = backup.run(&mut done) => Err(error.into()),
        }
    }

    /// Returns what a run would give up of the location's restore points.
    async fn outlook(
        &self,
        admin: Admin,
        to: &str,
        options: BackupOptions,
    ) -> Result<String, Failure> {
        let is_empty = |folder: &Path| {
            !folder
                .read_dir()
                .is_ok_and(|mut files| files.next().is_some())
        };
        if StoreLocation::folder_of(to).is_some_and(is_empty) {
            return Ok(format!("The first restore point will be created in {to}."));
        }

        // Opening marks a location that has no backup yet, and listing refuses such a one.
        klamm_backup::points(self.store.open_existing(to)?, 1).await?;
        let backup = klamm_backup::Backup::open(admin, self.store.open(to)?, options).await?;
        let mut sentences = backup.consequences()?;
        sentences.push(format!("Another restore point will be created in {to}."));
        Ok(sentences.join("\n"))
    }
}

impl StoreOptions {
    /// Tells the running backup what a check has found. A user who may only read can still check.
    async fn note_damage(&self, url: &str, objects: BTreeSet<String>, is_complete: bool) {
        let has_damage = !objects.is_empty();
        let noted = async {
            Ok::<_, Failure>(
                klamm_backup::note_damage(self.open_existing(url)?, objects, is_complete).await?,
            )
        };
        match noted.await {
            Ok(()) if has_damage => {
                note(
                    "if the newest restore point depends on the damaged objects, the backup fails until \
                     you run `klamm backup --anew`",
                );
            }
            Ok(()) => {}
            Err(failure) => note(&format!(
                "cannot report this result to the cluster, so the backup's status will not show it: {failure}"
            )),
        }
    }

    fn open(&self, url: &str) -> Result<Store, Failure> {
        let location = self.location(url, &[])?;
        let key = self.key_file.as_deref().map(read_key).transpose()?;

        let settings = self.clone();
        let url = url.to_owned();
        Ok(Store::new(location, key)
            .reopening(move |options| settings.location(&url, options).ok()))
    }

    /// Opens the store with its settings and credentials as their files have them now. `options` are further ones for
    /// the store's client.
    fn location(&self, url: &str, options: &[(&str, &str)]) -> Result<StoreLocation, Failure> {
        const PREFIX: &str = "klamm.remote.";
        let whole = |name: &str| format!("{PREFIX}{}", name.strip_prefix(PREFIX).unwrap_or(name));
        let mut values: Vec<(String, String)> = Vec::new();

        if let Some(path) = &self.store_config {
            let name = || path.display().to_string();
            let file =
                klamm_text::properties::parse(&std::fs::read(path).context(name)?).context(name)?;
            // Names without the prefix count too. Skipping an `endpoint` would send the backup to
            // the provider's own address.
            let is_own = |key: &str| {
                key.starts_with(PREFIX)
                    || matches!(
                        klamm_config::classify(&whole(key)),
                        klamm_config::Name::Known(_)
                    )
            };
            let setting = |name: &str| Some(&*file.iter().rfind(|line| line.key == name)?.value);
            let providers = Providers::new(setting);
            for line in file.iter().filter(|line| is_own(&line.key)) {
                // Without providers, `${a:b}` is part of the value.
                let resolved = match setting("config.providers") {
                    Some(_) => providers.resolve(&line.value).context(name)?,
                    None => None,
                };
                let value = resolved.as_ref().unwrap_or(&line.value);
                values.push((whole(&line.key), value.trim().to_owned()));
            }
            if values.is_empty() {
                return Err(Failure::usage(format!(
                    "{} has no {PREFIX}* setting",
                    name()
                )));
            }
        }

        values.extend(
            self.store
                .iter()
                .map(|(name, value)| (whole(name), value.clone())),
        );

        let config =
            klamm_remote::settings(values).map_err(|error| Failure::usage(error.reason()))?;
        StoreLocation::open(url, &config, options).map_err(|error| Failure::new(error.reason()))
    }

    /// Opens a location to read from. A folder that is missing there is a mistake in its name, or is not mounted.
    fn open_existing(&self, url: &str) -> Result<Store, Failure> {
        match StoreLocation::folder_of(url)
            .filter(|folder| folder.try_exists().is_ok_and(|exists| !exists))
        {
            Some(folder) => Err(Failure::new(format!(
                "directory {} does not exist; is its volume mounted?",
                folder.display()
            ))),
            None => self.open(url),
        }
    }
}

fn retention(text: &str) -> Result<Retention, ParseError> {
    match text {
        "forever" => Ok(Retention::Forever),
        span => parse_duration(span).map(Retention::Ms),
    }
}

fn read_key(path: &Path) -> Result<Key, Failure> {
    let name = || path.display().to_string();
    Key::parse(&klamm_text::encoding::read_file(path).context(name)?).context(name)
}

fn selection(included: &[String], excluded: &[String]) -> Result<Selection, Failure> {
    Selection::new(included, excluded).map_err(|error| Failure::usage(error.to_string()))
}

fn progress() -> impl Fn(u64) {
    let line = std::cell::RefCell::new(ProgressLine::new(true));
    move |bytes| {
        line.borrow_mut()
            .show(|| format!("{} copied", shown_bytes(bytes)))
    }
}

/// Returns a round's warnings: the parts that the cluster does not show, and the problems.
fn sentences(round: &Round) -> Vec<String> {
    [&round.unread[..], &round.problems[..]].concat()
}

fn summary(round: &Round) -> String {
    let point = &round.point;
    let copied = shown_bytes(round.copied_bytes);
    let topics = counted(point.topics as u64, "topic");
    let groups = counted(point.groups as u64, "group");
    let time = format_time(point.taken_ms);
    let bytes = shown_bytes(point.bytes);
    format!(
        "restore point {} of {time}: {topics}, {groups}, {bytes}; copied {copied}",
        point.number
    )
}

impl From<klamm_backup::Error> for Failure {
    fn from(error: klamm_backup::Error) -> Self {
        Self::new(error.to_string())
    }
}

//! `klamm schedule run`.
//!
//! An inbox is a topic from which the scheduler delivers records to a target topic when they are due.

use std::future::pending;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use klamm_backlog::schedules::{self, NewInbox};
use klamm_client::{Admin, AdminConfig};
use klamm_scheduler::{Config, Error};
use klamm_text::endpoint::HostPort;
use tokio::net::TcpListener;

use super::{Queue, command_for};
use crate::connection::Connection;
use crate::signals;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::quantities::duration;

const EXAMPLES: &str = "\
Examples:
  klamm schedule run orders
  # at most 500 deliveries a second, with /metrics
  klamm schedule run orders --max-rate 500 --metrics 127.0.0.1:9404

Run two or more instances for failover: they share the inbox's partitions, and
take over from each other. --property also accepts Streams settings.";

/// More instances on one folder are a mistake in a script.
const INSTANCES_PER_FOLDER_MAX: u32 = 64;

/// Run a scheduler, which delivers delayed records from the inbox topic to the target topic when they are due
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Run {
    #[command(flatten)]
    queue: Queue,

    /// Create any missing topics first, like klamm schedule create
    #[arg(long)]
    create: bool,

    /// The maximum delay; records that request a longer one go to the dead-letter topic
    #[arg(long, value_name = "DURATION", default_value = "400d", value_parser = duration)]
    max_delay: Duration,

    /// The delay for records without a scheduling header [default: send them to the dead-letter topic]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    default_delay: Option<Duration>,

    /// The maximum number of records per second that this instance delivers
    #[arg(long, value_name = "N")]
    max_rate: Option<NonZeroU32>,

    /// How long consumed records are retained in the inbox, for backups and mirrors
    #[arg(long, value_name = "DURATION", default_value = "2d", value_parser = duration)]
    inbox_retention: Duration,

    /// The directory for this instance's local state; it is rebuilt if lost
    #[arg(long, value_name = "DIR", default_value = "klamm-scheduler")]
    state_dir: PathBuf,

    /// Serve /metrics, /health and /ready at this address
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<HostPort>,

    #[command(flatten)]
    connection: Connection,
}

impl Run {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let config = self.config()?;
        let admin = admin_of(&config)?;
        if self.create {
            let mut new = NewInbox::of(&config.target);
            new.inbox = config.inbox.clone();
            for done in schedules::create(&admin, &new).await? {
                note(&done);
            }
        }

        let mut serving = format!(
            "the scheduler delivers delayed records from {} to {}",
            config.inbox.name(),
            config.target
        );
        let mut listener = None;
        if let Some(HostPort { host, port }) = &self.metrics {
            let what = || "cannot listen on --metrics".to_owned();
            let bound = TcpListener::bind((host.as_str(), *port))
                .await
                .context(what)?;
            serving += &format!(
                "; metrics at http://{}/metrics",
                bound.local_addr().context(what)?
            );
            listener = Some((bound, host.clone()));
        }
        note(&serving);

        let metrics = async {
            match listener {
                Some((listener, host)) => {
                    klamm_scheduler::serve_metrics(listener, host, admin, &config).await
                }
                None => pending().await,
            }
        };
        tokio::select! {
            ended = self.serve(&config) => ended,
            never = metrics => match never {},
        }
    }

    fn config(&self) -> Result<Config, Failure> {
        if self
            .default_delay
            .is_some_and(|delay| delay > self.max_delay)
        {
            return Err(Failure::usage("--default-delay is longer than --max-delay"));
        }

        let mut config = Config::new(&self.queue.target(), "");
        config.inbox = self.queue.inbox();
        config.delay_max = self.max_delay;
        config.default_delay = self.default_delay;
        config.rate_max = self.max_rate.map(NonZeroU32::get);
        config.inbox_retention = self.inbox_retention;
        config.settings = self.connection.server_settings()?;
        config.secrets = self.connection.secrets();
        Ok(config)
    }

    /// Runs the scheduler in the first numbered folder that no other instance on this machine uses.
    async fn serve(&self, config: &Config) -> Result<(), Failure> {
        for instance in 1..=INSTANCES_PER_FOLDER_MAX {
            let mut config = config.clone();
            let folder = self.state_dir.join(instance.to_string());
            config.settings.insert(
                0,
                (
                    "state.dir".to_owned(),
                    folder.to_string_lossy().into_owned(),
                ),
            );

            let create = command_for("create", &config.target, &config.inbox);
            match klamm_scheduler::run(config, async { _ = signals::server_asked_to_stop().await })
                .await
            {
                Ok(()) => return Ok(()),
                Err(error) if error.is_folder_in_use() => {}
                Err(error @ Error::NotPrepared(_)) => {
                    return Err(Failure::new(format!("{error}; run {create}")));
                }
                Err(Error::Cluster(error)) => return Err(error.into()),
                Err(error) => return Err(Failure::new(error.to_string())),
            }
        }

        Err(Failure::new(
            "the state directory is in use by other instances; give this one its own with --state-dir",
        ))
    }
}

fn admin_of(config: &Config) -> Result<Admin, Failure> {
    let known = AdminConfig::names();
    let settings = config
        .settings
        .iter()
        .filter(|(name, _)| known.contains(&name.as_str()));
    let config =
        AdminConfig::from_properties(settings.map(|(name, value)| (name.as_str(), value.as_str())));
    Ok(Admin::new(
        config.map_err(|error| Failure::new(error.to_string()))?,
    ))
}

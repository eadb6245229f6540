//! `klamm streams reset`.

use clap::Args;
use klamm_client::Admin;
use klamm_operations::applications::{ResetError, StoppedApplication};

use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::quantities;
use crate::terminal::question::{Consent, listed};

const EXAMPLES: &str = "\
Stop all instances first.

Examples:
  # discard all state, and reprocess the input
  klamm streams reset word-count --execute
  # the same, but reprocess only the last two days
  klamm streams reset word-count --from 2d --execute
  # accept a changed topology, keeping offsets and stores with unchanged names
  klamm streams reset word-count --topology-only --execute

Output topics are kept. Rust instances discard their local stores
automatically; Java instances must call cleanUp().";

/// Reset a stopped application: delete its internal topics and rewind its input
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Reset {
    /// The application.id
    application: String,

    /// Rewind to a time instead of the oldest records: a datetime, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = quantities::time)]
    from: Option<i64>,

    /// Only clear the group's stored topology; offsets and topics are kept
    #[arg(long, conflicts_with = "from")]
    topology_only: bool,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    connection: Connection,
}

impl Reset {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let found = StoppedApplication::find(&admin, &self.application).await;
        let application = found.map_err(|error| self.failure(error))?;

        let mut output = Output::stdout();
        output.line(format!("forget the topology of {}", self.application))?;
        if self.topology_only {
            self.keep_state(&application, &mut output).await?;
        } else {
            self.begin_anew(&admin, &application, &mut output).await?;
        }

        output.line(if self.execute {
            "Done."
        } else {
            "Nothing was changed; add --execute to do it."
        })?;
        output.flush()
    }

    /// Makes the group forget its topology, and keeps offsets and topics. Only the application's next version knows
    /// which stores it still uses, so this names the changelogs of all.
    async fn keep_state(
        &self,
        application: &StoppedApplication,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let changelogs = application.changelogs();
        for topic in changelogs {
            output.line(format!(
                "keep topic {topic}; a version of the application that lacks this changelog's store will no \
                 longer use the state in it"
            ))?;
        }
        output.flush()?;
        if !self.execute {
            return Ok(());
        }

        if !changelogs.is_empty() {
            self.consent.confirm(|| {
                format!(
                    "The next version of {} will start with an empty store wherever the store's name has \
                     changed. An unnamed store is renamed when an operator is added before it. The \
                     current changelogs are:{}",
                    self.application,
                    listed(changelogs)
                )
            })?;
        }

        // The group forgets its topology when a plain consumer joins it for a moment.
        let config = self
            .connection
            .consumer_config(&[("group.id", self.application.clone())])?;
        application
            .forget_topology(config)
            .await
            .map_err(|error| self.failure(error))
    }

    async fn begin_anew(
        &self,
        admin: &Admin,
        application: &StoppedApplication,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let reset = application.plan_reset(admin, self.from).await?;
        for topic in reset.topics() {
            output.line(format!("delete topic {topic}"))?;
        }
        for (partition, offset) in reset.starts() {
            output.line(format!("read {partition} from offset {offset}"))?;
        }
        output.flush()?;
        if !self.execute {
            return Ok(());
        }

        self.consent.confirm(|| {
            format!(
                "Application {} will lose its state and its offsets.",
                self.application
            )
        })?;
        Ok(reset.carry_out(admin).await?)
    }

    fn failure(&self, error: ResetError) -> Failure {
        match error {
            ResetError::Cluster(error) => error.into(),
            ResetError::Running(threads) => Failure::new(format!(
                "{} still has {}: stop all instances, or wait until the sessions of crashed ones end",
                self.application,
                counted(threads as u64, "thread")
            )),
            error => Failure::new(error.to_string()),
        }
    }
}

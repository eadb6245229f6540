//! `klamm cluster restart`.

use std::process::Command;
use std::time::Duration;

use clap::Args;
use futures_util::future::BoxFuture;
use klamm_client::Admin;
use klamm_operations::health::Node;
use klamm_operations::rolling::{Operator, OperatorError, Progress, RestartError, RollingRestart};

use super::health::note_unchecked_disks;
use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;
use crate::terminal::quantities::duration;

const EXAMPLES: &str = "\
The --command runs in sh, once per node, with KLAMM_NODE_ID and KLAMM_NODE_HOST
set. The next node is restarted once the previous one has stopped and rejoined,
and the cluster is healthy. A preferred leader election runs at the end.

Examples:
  klamm cluster restart --command 'ssh $KLAMM_NODE_HOST sudo systemctl restart klamm' --execute
  klamm cluster restart --command 'kubectl delete pod klamm-$KLAMM_NODE_ID' --execute";

/// Perform a rolling restart, using your own command to restart each node
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Restart {
    /// The shell command that restarts one node
    #[arg(long, value_name = "COMMAND")]
    command: String,

    /// Restart only these nodes [default: all]
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    nodes: Vec<i32>,

    /// How long to wait for a node to stop, and for the cluster to be healthy
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration)]
    timeout: Duration,

    /// Continue even if partitions without a spare replica would reject writes while their broker is down
    #[arg(long)]
    allow_interruption: bool,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Restart {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let restart = RollingRestart::plan(&admin, &self.nodes, self.timeout).await?;
        say(&format!(
            "the order of the nodes is {} for the rolling restart",
            listed(&restart.order())
        ))?;
        self.check_interruptions(&restart).await?;
        if !self.execute {
            return say("Nothing was changed; add --execute to do it.");
        }

        let mut shell = Shell {
            options: self,
            line: ProgressLine::new(true),
        };
        let changed = restart.carry_out(&mut shell).await?;
        say(&format!(
            "all nodes were restarted; {} went back to the preferred leader",
            counted(changed as u64, "partition")
        ))
    }

    async fn check_interruptions(&self, restart: &RollingRestart<'_>) -> Result<(), Failure> {
        if let Some(voters) = restart.too_few_voters() {
            say(&format!(
                "the metadata quorum has {}, so the cluster has no controller while a voter restarts: no \
                 leaders can be elected, and brokers close client connections if the outage lasts",
                counted(voters as u64, "voter")
            ))?;
        }

        let tight = restart.interrupted().await?;
        let Some(first) = tight.first() else {
            return Ok(());
        };
        let warning = format!(
            "{}, such as {first}, would refuse writes during a restart, because there is no spare replica \
             beyond min.insync.replicas",
            counted(tight.len() as u64, "partition")
        );
        if self.execute && !self.allow_interruption {
            Err(Failure::new(format!(
                "{warning}; add replicas, or --allow-interruption to restart anyway"
            )))
        } else {
            say(&warning)
        }
    }

    async fn run_command(&self, node: &Node) -> Result<(), Failure> {
        let id = node.id;
        say(&format!("restarting node {id}"))?;

        let address = node
            .address
            .as_deref()
            .and_then(|address| address.rsplit_once(':'));
        let host = address.map_or("", |(host, _)| host.trim_matches(['[', ']']));
        let mut command = Command::new("sh");
        command
            .args(["-c", &self.command])
            .env("KLAMM_NODE_ID", id.to_string())
            .env("KLAMM_NODE_HOST", host);

        let status = tokio::task::spawn_blocking(move || command.status()).await;
        let status = status
            .context(|| "the command".to_owned())?
            .context(|| "cannot run sh".to_owned())?;
        if !status.success() {
            return Err(Failure::new(format!(
                "the command for node {id} failed with {status}"
            )));
        }
        Ok(())
    }
}

/// Restarts nodes with the user's shell command, and shows the progress.
struct Shell<'a> {
    options: &'a Restart,
    line: ProgressLine,
}

impl Operator for Shell<'_> {
    fn restart<'a>(&'a mut self, node: &'a Node) -> BoxFuture<'a, Result<(), OperatorError>> {
        Box::pin(async move { Ok(self.options.run_command(node).await?) })
    }

    fn controller_admin(&mut self, address: &str) -> Result<Admin, OperatorError> {
        Ok(self.options.connection.controllers_admin(address)?)
    }

    fn tell(&mut self, progress: Progress<'_>) -> Result<(), OperatorError> {
        self.line.clear();
        match progress {
            Progress::Healthy(Ok(findings)) => note_unchecked_disks(findings),
            Progress::Healthy(Err(error)) => note(&format!(
                "cannot determine whether all disks were checked: {error}"
            )),
            Progress::StopUnchecked(id) => say(&format!(
                "controller {id} is unreachable from this machine, so its shutdown cannot be verified"
            ))?,
            Progress::Back(id) => say(&format!("node {id} is back, and the cluster is healthy"))?,
            _ => {}
        }
        Ok(())
    }

    fn waiting(&mut self, problems: &str) {
        self.line.show(|| format!("waiting: {problems}"));
    }
}

impl From<RestartError> for Failure {
    fn from(error: RestartError) -> Self {
        match error {
            RestartError::Cluster(error) => error.into(),
            RestartError::Operator(error) => Self::recover(error),
            RestartError::NoSuchNode(_) => {
                Self::usage(format!("{error}; klamm cluster describe shows the nodes"))
            }
            RestartError::NotStopped(_) => {
                Self::new(format!("the restart command succeeded, but {error}"))
            }
            RestartError::Unfinished { left, source, .. } => Self::new(format!(
                "{}; resume with --nodes {}",
                Self::from(*source),
                listed(&left)
            )),
            _ => Self::new(error.to_string()),
        }
    }
}

fn listed(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

fn say(line: &str) -> Result<(), Failure> {
    let mut output = Output::stdout();
    output.line(line)?;
    output.flush()
}

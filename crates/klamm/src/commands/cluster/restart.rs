//! `klamm cluster restart`.

use std::process::Command;
use std::time::Duration;

use clap::Args;
use klamm_client::{Admin, BrokerConnection};
use klamm_operations::health::{self, Node, Picture};
use klamm_operations::restart;
use tokio::time::timeout;

use super::duration;
use super::health::note_unchecked_disks;
use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;

const EXAMPLES: &str = "\
The command runs in sh, once for each node, with KLAMM_NODE_ID and
KLAMM_NODE_HOST set. The next node follows when this one has stopped, is back,
and the cluster is healthy. At the end the preferred leaders are elected.

Examples:
  klamm cluster restart --command 'ssh $KLAMM_NODE_HOST sudo systemctl restart klamm' --execute
  klamm cluster restart --command 'kubectl delete pod klamm-$KLAMM_NODE_ID' --execute";

/// Restart the nodes one after the other, with a command of yours
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Restart {
    /// The shell command that restarts one node
    #[arg(long, value_name = "COMMAND")]
    command: String,

    /// Only these nodes
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    nodes: Vec<i32>,

    /// How long to wait for a node to stop, and for the cluster to be healthy
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration)]
    timeout: Duration,

    /// Go on although partitions without a replica to spare refuse writes while their broker is down
    #[arg(long)]
    allow_interruption: bool,

    /// Carry the plan out
    #[arg(short = 'x', long)]
    execute: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Restart {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let picture = Picture::take(&admin).await?;
        if picture.quorum.leader < 0 {
            return Err(Failure::new(
                "the metadata quorum has no leader, so the controllers are not known",
            ));
        }
        let mut nodes = restart::order(&picture);
        if let Some(id) = self
            .nodes
            .iter()
            .find(|id| nodes.iter().all(|node| node.id != **id))
        {
            return Err(Failure::usage(format!(
                "there is no node {id}; klamm cluster describe shows the nodes"
            )));
        }
        nodes.retain(|node| self.nodes.is_empty() || self.nodes.contains(&node.id));
        say(&format!("the order of the nodes is {}", listed(&nodes)))?;
        self.check_interruptions(&admin, &picture, &nodes).await?;
        if !self.execute {
            return say("Nothing was changed; add --execute to do it.");
        }
        let brokers = picture.cluster.brokers.len();
        self.until_healthy(&admin, brokers).await?;
        for (at, node) in nodes.iter().enumerate() {
            let restarted = self.restart(&admin, node, brokers).await;
            restarted.map_err(|why| {
                Failure::new(format!(
                    "{why}; go on with --nodes {}",
                    listed(&nodes[at..])
                ))
            })?;
        }
        let changed = restart::restore_leaders(&admin).await?;
        say(&format!(
            "all are restarted; {} went back to the preferred leader",
            counted(changed as u64, "partition")
        ))
    }

    async fn check_interruptions(
        &self,
        admin: &Admin,
        picture: &Picture,
        nodes: &[Node],
    ) -> Result<(), Failure> {
        let ids: Vec<_> = nodes.iter().map(|node| node.id).collect();
        // The restart begins only when all voters keep up, so only their number counts.
        let voters = picture.quorum.voters.len();
        if voters < 3 && nodes.iter().any(|node| node.is_voter) {
            say(&format!(
                "the metadata quorum has {}, so the cluster has no controller while one restarts: no leader is \
                 elected, and brokers send their clients away if that lasts",
                counted(voters as u64, "voter")
            ))?;
        }
        let tight = restart::interrupted(admin, picture, &ids).await?;
        let Some(first) = tight.first() else {
            return Ok(());
        };
        let warning = format!(
            "{}, such as {first}, would refuse writes during a restart, for lack of a replica beyond \
             min.insync.replicas",
            counted(tight.len() as u64, "partition")
        );
        match self.execute && !self.allow_interruption {
            true => Err(Failure::new(format!(
                "{warning}; add replicas, or --allow-interruption"
            ))),
            false => say(&warning),
        }
    }

    async fn restart(&self, admin: &Admin, node: &Node, brokers: usize) -> Result<(), Failure> {
        let id = node.id;
        let witness = self.connect(admin, node).await?;
        say(&format!("restarting node {id}"))?;
        let address = node.address.as_deref().and_then(|it| it.rsplit_once(':'));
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
                "the command for node {id} has failed with {status}"
            )));
        }
        match witness {
            Some(connection) => timeout(self.timeout, restart::until_closed(&connection))
                .await
                .map_err(|_| {
                    Failure::new(format!(
                        "the command has succeeded, but node {id} has not stopped"
                    ))
                })??,
            None => say(&format!(
                "controller {id} cannot be reached from here, so its stop is not checked"
            ))?,
        }
        self.until_healthy(admin, brokers).await?;
        say(&format!("node {id} is back, and the cluster is healthy"))
    }

    /// Opens a connection that ends with the node's process. A controller's port may be closed to clients.
    async fn connect(
        &self,
        admin: &Admin,
        node: &Node,
    ) -> Result<Option<BrokerConnection>, Failure> {
        if node.is_broker {
            return admin
                .dedicated_connection(node.id)
                .await
                .map(Some)
                .context(|| format!("node {}", node.id));
        }
        let Some(address) = &node.address else {
            return Ok(None);
        };
        let controllers = self.connection.controllers_admin(address)?;
        // The answer tells the client the ids of the controllers.
        let _ = controllers.describe_quorum().await;
        Ok(controllers.dedicated_connection(node.id).await.ok())
    }

    async fn until_healthy(&self, admin: &Admin, brokers: usize) -> Result<(), Failure> {
        let (mut line, mut last) = (ProgressLine::new(true), "it did not answer".to_owned());
        let mut waiting = |problems: String| {
            line.show(|| format!("waiting: {problems}"));
            last = problems;
        };
        let waited = timeout(
            self.timeout,
            restart::until_healthy(admin, brokers, &mut waiting),
        )
        .await;
        waited
            .map_err(|_| Failure::new(format!("the cluster has not become healthy: {last}")))??;
        // The cluster was healthy, so a failure of this last look must not end the restart.
        match health::check(admin, brokers).await {
            Ok(findings) => note_unchecked_disks(&findings),
            Err(error) => note(&format!(
                "it is not known whether all disks were checked: {error}"
            )),
        }
        Ok(())
    }
}

fn listed(nodes: &[Node]) -> String {
    nodes
        .iter()
        .map(|node| node.id.to_string())
        .collect::<Vec<_>>()
        .join(",")
}

fn say(line: &str) -> Result<(), Failure> {
    let mut output = Output::stdout();
    output.line(line)?;
    output.flush()
}

//! `klamm mirror`: replication between clusters, described by a MirrorMaker 2 file.

mod drill;
mod exact;
mod losses;
mod offsets;
mod promote;
mod status;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use klamm_connect::read_properties;
use klamm_mirror::{Flow, MirrorFile, Node};

use crate::signals;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::output::Output;

const READY_INTERVAL: Duration = Duration::from_millis(50);
/// After this time, a start says which flows it waits for.
const SLOW_START: Duration = Duration::from_secs(8);

const EXAMPLES: &str = "\
Examples:
  # use an existing MirrorMaker 2 file; nodes with the same file share the work
  klamm mirror --config mm2.properties
  # only the flows into cluster B, with /metrics
  klamm mirror --config mm2.properties --clusters B --listen 127.0.0.1:9404
  # preserve offsets on the target, for failover with `klamm mirror promote`
  klamm mirror --config mm2.properties --exact
  klamm mirror status --config mm2.properties

A minimal file:
  clusters = A, B
  A.bootstrap.servers = a:9092
  B.bootstrap.servers = b:9092
  A->B.enabled = true";

/// Replicate topics and group offsets between clusters
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub(crate) struct Mirror {
    #[command(subcommand)]
    command: Option<MirrorCommand>,

    #[command(flatten)]
    file: FileOptions,

    /// Keep topic names, offsets and group offsets identical, in read-only copies on a Klamm cluster
    #[arg(long)]
    exact: bool,

    /// Serve /metrics and /health at this address
    #[arg(short, long, value_name = "HOST:PORT")]
    listen: Option<String>,
}

#[derive(Subcommand, Debug)]
enum MirrorCommand {
    Status(status::Status),
    Offsets(offsets::Offsets),
    Promote(promote::Promote),
    Drill(drill::Drill),
}

#[derive(Args, Debug)]
struct FileOptions {
    /// A MirrorMaker 2 properties file
    #[arg(short, long, value_name = "FILE", default_value = "mm2.properties")]
    config: PathBuf,

    /// A setting that overrides the file's; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    /// Only the replication flows into these clusters
    #[arg(long, value_name = "ALIAS", num_args = 1.., value_delimiter = ',')]
    clusters: Vec<String>,
}

impl Mirror {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        klamm_node::process::raise_open_files_limit();
        let runtime = crate::runtime::on_all_cores()?;
        let mut output = Output::stdout();
        runtime
            .block_on(self.dispatch(&mut output))
            .and(output.flush())
    }

    async fn dispatch(&self, output: &mut Output) -> Result<(), Failure> {
        match &self.command {
            None if self.exact => exact::serve(&self.file, self.listen.as_deref()).await,
            None => self.serve().await,
            Some(MirrorCommand::Promote(command)) => command.run(output).await,
            Some(MirrorCommand::Drill(command)) => command.run(output).await,
            Some(MirrorCommand::Status(command)) => command.run(output).await,
            Some(MirrorCommand::Offsets(command)) => command.run(output).await,
        }
    }

    /// Runs a node until it is asked to stop.
    async fn serve(&self) -> Result<(), Failure> {
        let file = self.file.read()?;
        for name in file.ignored_settings() {
            note(&format!(
                "setting {name} has no effect; {}",
                file.advice_on(name)
            ));
        }

        let flows = self.file.select(&file)?;
        let node = Node::start(&file, &self.file.clusters, self.listen.as_deref()).await?;
        tokio::select! {
            biased;
            _ = signals::server_asked_to_stop() => {}
            () = announce(&node, &flows) => {}
        }
        node.stop().await;
        Ok(())
    }
}

/// Prints a note when all workers run. It never returns.
async fn announce(node: &Node, flows: &[Flow]) {
    let began = Instant::now();
    let mut is_noted = false;
    while !node.waiting().is_empty() {
        if began.elapsed() > SLOW_START && !is_noted {
            is_noted = true;
            note(&format!(
                "still waiting for the target cluster of {}",
                node.waiting().join(", ")
            ));
        }
        tokio::time::sleep(READY_INTERVAL).await;
    }

    let names: Vec<_> = flows.iter().map(Flow::to_string).collect();
    let work = if names.is_empty() {
        "heartbeats only, no replication flow is enabled".to_owned()
    } else {
        names.join(", ")
    };
    let metrics = node
        .url()
        .map(|url| format!("; metrics at {url}/metrics"))
        .unwrap_or_default();
    note(&format!(
        "the mirror is ready after {} ms: {work}{metrics}",
        began.elapsed().as_millis()
    ));
    std::future::pending().await
}

impl FileOptions {
    fn read(&self) -> Result<MirrorFile, Failure> {
        let mut settings = read_properties(&self.config)?;
        settings.extend(self.set.iter().cloned());
        let file = MirrorFile::new(settings).context(|| self.config.display().to_string())?;
        for alias in &self.clusters {
            file.check_cluster(alias)
                .context(|| "--clusters".to_owned())?;
        }
        Ok(file)
    }

    /// Returns the enabled flows into the chosen clusters. There is at least one.
    fn flows(&self) -> Result<Vec<Flow>, Failure> {
        let flows = self.select(&self.read()?)?;
        if flows.is_empty() {
            let target = self.clusters.first().map_or("TARGET", String::as_str);
            return Err(Failure::new(format!(
                "no replication flow is enabled: {} has no line SOURCE->{target}.enabled = true",
                self.config.display()
            )));
        }
        Ok(flows)
    }

    fn select(&self, file: &MirrorFile) -> Result<Vec<Flow>, Failure> {
        file.flows_into(&self.clusters)
            .context(|| self.config.display().to_string())
    }
}

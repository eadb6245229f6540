//! `klamm start`: the broker.

use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use klamm_broker::Server;
use klamm_config::load::{LoadError, LoadedConfig, Options};
use klamm_node::container;
use klamm_node::process::{self, supervisor};

use crate::terminal::failure::{Failure, note};
use crate::{logging, signals};

const EXAMPLES: &str = "\
Examples:
  # on 127.0.0.1:9092, data in ./klamm-data
  klamm start
  klamm start --data /var/lib/klamm --listen 192.168.1.7:9092
  # use an existing Kafka broker configuration
  klamm start --config server.properties
  klamm start --set num.partitions=3 --set log.retention.hours=24

--set overrides --data, and both override the file. A single-node cluster
formats its log directory on first startup; format the nodes of a larger
cluster with klamm format. Ctrl-C or SIGTERM stops a single-node cluster within
a second. SIGHUP reloads certificates. To list all settings, run klamm
settings.";

/// Run a node: broker, controller, or both
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Start {
    /// A Kafka server.properties file
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// A node setting that overrides the file; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE")]
    set: Vec<String>,

    /// The directory for all data (log.dirs) [default: from the settings, or ./klamm-data]
    #[arg(short, long, value_name = "DIR")]
    data: Option<PathBuf>,

    /// The address to serve clients on [default: from the settings, or 127.0.0.1:9092]
    #[arg(short, long, value_name = "HOST:PORT")]
    listen: Option<String>,

    /// Read KAFKA_* variables and CLUSTER_ID as Kafka's images do, and format new log directories
    #[arg(long)]
    from_env: bool,

    /// Stop when standard input is closed, for example because the parent process has exited
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

impl Start {
    /// Runs the broker until it is asked to stop, or cannot go on.
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let began = Instant::now();
        let loaded = self.load()?;
        let stop = signals::asked_to_stop_or(self.stop_with_stdin.then(signals::stdin_closed));
        run_node(loaded, stop, move |server| tell_ready(server, began))
    }

    /// Loads and checks the settings of the file and the flags. It logs those that have no effect.
    fn load(&self) -> Result<LoadedConfig, Failure> {
        let options = Options {
            file: self.config.clone(),
            set: self.set.clone(),
            data: self.data.clone(),
            listen: self.listen.clone(),
        };
        if self.from_env {
            return Ok(container::load_from_variables(options)?);
        }
        container::warn_of_unread_variables("use klamm start --from-env to read them");
        Ok(process::load_settings(&options)?)
    }
}

/// Runs a node with this process's log until `stop`, or until it cannot go on. Calls `ready` once it serves.
pub(crate) fn run_node(
    loaded: LoadedConfig,
    stop: impl Future<Output = ()> + Send + 'static,
    ready: impl FnOnce(&Server) + Send + 'static,
) -> Result<(), Failure> {
    Ok(process::run(
        loaded,
        logging::for_node(),
        Box::pin(stop),
        Box::new(ready),
    )?)
}

/// Returns a failure with a line for each problem of the settings.
pub(crate) fn all_problems(error: LoadError) -> Failure {
    klamm_node::Error::from(error).into()
}

/// Tells systemd, and writes the one line that a healthy broker writes.
pub(crate) fn tell_ready(server: &Server, began: Instant) {
    announcement(server, began)();
}

/// Returns a function that does what [`tell_ready`] does, for a node that has more to do first.
pub(crate) fn announcement(server: &Server, began: Instant) -> impl FnOnce() + Send + use<> {
    let addresses: Vec<_> = server
        .addresses()
        .iter()
        .map(|(name, address)| format!("{name}://{address}"))
        .collect();
    let node = server.node_id();
    let cluster = server.cluster_id().to_owned();
    let addresses = addresses.join(", ");

    move || {
        supervisor::notify("READY=1");
        let took = began.elapsed().as_millis();
        note(&format!(
            "node {node} of cluster {cluster} is ready on {addresses} after {took} ms"
        ));
    }
}

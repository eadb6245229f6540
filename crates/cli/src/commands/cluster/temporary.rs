//! `klamm cluster test`: a cluster for one test, in one process, on free ports and in a temporary folder.
//!
//! The test packages for Python and Node.js start it, and read its line of JSON.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Instant;

use clap::Args;
use futures_util::FutureExt;
use klamm_embedded::Cluster;
use klamm_embedded::faults::Faults;
use klamm_node::faults::Port;
use klamm_node::process::raise_open_files_limit;
use klamm_node::services::validation;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use crate::signals;
use crate::terminal::arguments::key_value;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  klamm cluster test
  klamm cluster test --nodes 3 --faults --set num.partitions=3

Once the cluster is ready, the command prints one line of JSON with
bootstrap_servers, registry_url and faults_url. The registry starts on its
first request, so the cluster has no topics until then. Ctrl-C or SIGTERM stops
the cluster and deletes its data. Records are never synced to disk.";

const FREE_PORT: &str = "127.0.0.1:0";
const OWN_REGISTRY: &str = "klamm.registry.listener";

/// Run a temporary cluster for a test, on free ports
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Test {
    /// The number of nodes; each is both broker and controller
    #[arg(short, long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,

    /// Enable fault injection; see klamm fault
    #[arg(long)]
    faults: bool,

    /// A setting for all nodes; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    /// Also exit when standard input is closed, so that a killed test leaves nothing behind
    #[arg(long)]
    stop_with_stdin: bool,
}

impl Test {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        if self.setting("listeners").is_some() {
            return Err(Failure::usage(
                "listeners cannot be set, because a test cluster picks free ports; use klamm start for \
                 custom listeners",
            ));
        }

        let began = Instant::now();
        raise_open_files_limit();
        // The signals are caught from now on, so that one during the start leaves no folder behind.
        let closed = self.stop_with_stdin.then(signals::stdin_closed);
        let stop = tokio::spawn(signals::asked_to_stop_or(closed));
        // The task installs its handlers only once it runs, and the start below blocks this thread.
        tokio::task::yield_now().await;

        let what = || "the schema registry".to_owned();
        let registry = TcpListener::bind(FREE_PORT).await.context(what)?;
        // The settings may give a node a registry of its own. If that has port 0, its real port is not known here.
        // The URL is then that of this command's registry, which serves the same schemas.
        let own = self.setting(OWN_REGISTRY);
        let registry_url = match own.filter(|address| !address.ends_with(":0")) {
            Some(url) if url.contains("://") => url.to_owned(),
            Some(address) => format!("http://{address}"),
            None => format!("http://{}", registry.local_addr().context(what)?),
        };
        let port = self.faults.then(|| Port::bind(FREE_PORT)).transpose()?;
        let (cluster, faults) = self.start(&registry_url)?;

        let servers = cluster.bootstrap_servers();
        let nodes = counted(self.nodes, "node");
        let took = began.elapsed().as_millis();
        note(&format!(
            "cluster of {nodes} is ready on {servers} after {took} ms"
        ));
        let addresses = json!({
            "bootstrap_servers": servers,
            "registry_url": registry_url,
            "faults_url": port.as_ref().map(|port| format!("http://{}", port.address())),
        });
        let mut output = Output::stdout();
        output.line(addresses.to_string())?;
        output.flush()?;

        // Without `--faults` this returns `None`, which only turns off its branch below.
        let serve_faults = async {
            let (port, faults) = port.zip(faults)?;
            Some(port.serve(faults).await)
        };
        tokio::select! {
            _ = stop => Ok(()),
            Err(failure) = serve_registry(registry, servers) => Err(failure),
            Some(Err(error)) = serve_faults => Err(error.into()),
        }
    }

    fn setting(&self, wanted: &str) -> Option<&str> {
        let (_, value) = self.set.iter().rfind(|(name, _)| name == wanted)?;
        Some(value)
    }

    fn start(&self, registry_url: &str) -> Result<(Cluster, Option<Faults>), Failure> {
        let replicas = self.nodes.min(3).to_string();
        let mut settings = Vec::new();
        // Topics may validate only where the nodes know a registry.
        if self.setting(OWN_REGISTRY).is_none() {
            settings.push((validation::URL, registry_url));
        }
        if self.setting("remote.log.storage.system.enable").is_some() {
            let name = "rlmm.config.remote.log.metadata.topic.replication.factor";
            settings.push((name, &replicas));
        }
        settings.extend(self.set.iter().map(|(name, value)| (&**name, &**value)));

        let count = self.nodes.into();
        let started = if self.faults {
            Cluster::start_with_faults(count, &settings)
                .map(|(cluster, faults)| (cluster, Some(faults)))
        } else {
            Cluster::start_with(count, &settings).map(|cluster| (cluster, None))
        };
        started.map_err(|error| Failure::new(error.to_string()))
    }
}

/// Passes each connection on to a registry. It starts one for the first connection, and after one has failed.
async fn serve_registry(socket: TcpListener, servers: &str) -> Result<Infallible, Failure> {
    let mut running: Option<klamm_registry::Server> = None;
    loop {
        let accepted = socket.accept().await;
        let (client, _) = accepted.context(|| "the schema registry".to_owned())?;
        running.take_if(|registry| registry.failed().now_or_never().is_some());

        if running.is_none() {
            let started = start_registry(servers).await;
            running = started
                .inspect_err(|failure| note(&failure.to_string()))
                .ok();
        }
        if let Some(registry) = &running {
            tokio::spawn(pass_on(client, registry.address()));
        }
    }
}

async fn start_registry(servers: &str) -> Result<klamm_registry::Server, Failure> {
    let what = || "the schema registry".to_owned();
    let mut config = klamm_registry::Config::default();
    config.set("listeners", FREE_PORT).context(what)?;
    config
        .set("kafkastore.bootstrap.servers", servers)
        .context(what)?;
    klamm_registry::Server::start(config).await.context(what)
}

async fn pass_on(mut client: TcpStream, registry: SocketAddr) -> std::io::Result<()> {
    let mut registry = TcpStream::connect(registry).await?;
    client.set_nodelay(true)?;
    registry.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut registry).await?;
    Ok(())
}

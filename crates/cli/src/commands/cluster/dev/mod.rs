//! `klamm cluster dev`: a whole cluster on one machine, each node a process of this binary.

mod folder;
mod processes;

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use klamm_config::load::{Options, load};
use klamm_node::services::ServiceHandle;
use klamm_node::services::console::{LISTENER, OfNode};

use self::folder::{Folder, Node};
use self::processes::{Event, Processes};
use crate::commands::console;
use crate::terminal::failure::Failure;

const EXAMPLES: &str = "\
Examples:
  klamm cluster dev  # 3 nodes on 127.0.0.1:9092 to 9094, the console on 8080
  klamm cluster dev --nodes 5 --data /tmp/five --base-port 19000
  klamm cluster dev --set num.partitions=6

Each node has a directory with its own server.properties, which you can edit:
it is written once and never overwritten. Controller ports are 100 higher than
broker ports. A node that exits is not restarted. Ctrl-C stops all nodes, and
running the same command again reuses their data. If you increase --nodes, the
new nodes join as brokers and are not voters. Records are not synced to disk, so
a power loss can take acknowledged ones.";

/// How long nodes may take to stop before they are killed.
const STOP_TIME_MAX: Duration = Duration::from_secs(30);

/// A second signal within this time is the same one arriving twice: at the process and at its
/// group.
const SAME_WISH: Duration = Duration::from_secs(1);

/// Run a multi-node cluster on this machine, for development and testing
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Dev {
    /// The number of nodes; each is both broker and controller
    #[arg(short, long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,

    /// The parent directory for all nodes
    #[arg(short, long, value_name = "DIR", default_value = "klamm-cluster")]
    data: PathBuf,

    /// The first node's port; the other nodes use the following ports
    #[arg(long, value_name = "PORT", default_value_t = 9092, value_parser = clap::value_parser!(u16).range(1..=65000))]
    base_port: u16,

    /// A setting for all nodes; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE")]
    set: Vec<String>,

    /// Use a static quorum (controller.quorum.voters) instead of storing the voters in the metadata log
    #[arg(long)]
    static_voters: bool,

    /// The address of the web console; if its port is taken, a free one is used
    #[arg(long, value_name = "HOST:PORT", default_value = console::DEFAULT_ADDRESS)]
    console: String,

    /// Do not run the web console
    #[arg(long, conflicts_with = "console")]
    no_console: bool,
}

impl Dev {
    /// Runs until it is asked to stop, or no node is left. `verbose` is passed on.
    pub(crate) fn run(&self, verbose: u8) -> Result<(), Failure> {
        let began = Instant::now();
        let folder = Folder {
            path: self.data.clone(),
            nodes: self.nodes,
            base_port: self.base_port,
            has_static_voters: self.static_voters,
        };
        // This writes the settings and formats the storage of the nodes that are new.
        let nodes = folder.prepare()?;

        let mut options: Vec<String> = self
            .set
            .iter()
            .flat_map(|set| ["--set".to_owned(), set.clone()])
            .collect();
        options.extend(std::iter::repeat_n("-v".to_owned(), usize::from(verbose)));
        let mut processes = Processes::start(&nodes, &options)?;

        let mut is_announced = false;
        // The console runs until this variable is dropped.
        let mut _console = None;
        while processes.running() > 0 {
            match processes.next() {
                Event::Line(node, line) => say(&format!("node {node} | {line}")),
                Event::Ended(node, status) => {
                    say(&format!(
                        "klamm: node {node} exited ({status}); {} of {} still running",
                        processes.running(),
                        nodes.len()
                    ));
                }
                Event::AskedToStop => return stop(&mut processes),
            }

            if !is_announced && processes.are_ready() {
                is_announced = true;
                say(&ready_line(&folder, &processes, began));
                _console = self.start_console(&nodes);
            }
        }
        Err(Failure::new("all nodes have exited"))
    }

    /// Starts the console in this process, so that it outlives any node. Starts none if a node is
    /// set to run its own.
    fn start_console(&self, nodes: &[Node]) -> Option<ServiceHandle> {
        let options = |node: &Node| Options {
            file: Some(node.file.clone()),
            set: self.set.clone(),
            ..Options::default()
        };
        let loaded: Vec<_> = nodes
            .iter()
            .filter_map(|node| load(&options(node)).ok())
            .collect();
        if self.no_console
            || loaded
                .iter()
                .any(|node| node.layers.text(LISTENER).is_some())
        {
            return None;
        }

        let console = OfNode::new(loaded.first()?, &self.console);
        console
            .inspect_err(|failure| say(&format!("klamm: {failure}")))
            .ok()?
            .start_beside(&loaded)
    }
}

fn ready_line(folder: &Folder, processes: &Processes, began: Instant) -> String {
    let took = began.elapsed().as_millis();
    let running = processes.running();
    let all = folder.nodes;
    let nodes = match (running == usize::from(all), all) {
        (true, 1) => "1 node".to_owned(),
        (true, _) => format!("{all} nodes"),
        (false, _) => format!("{running} of {all} nodes"),
    };
    format!(
        "klamm: cluster of {nodes} is ready on {} after {took} ms",
        processes.bootstrap()
    )
}

/// Asks all nodes to stop. Kills those that take too long, and all of them on a second signal.
fn stop(processes: &mut Processes) -> Result<(), Failure> {
    let asked = Instant::now();
    let deadline = asked + STOP_TIME_MAX;
    processes.terminate();

    let mut unclean = Vec::new();
    while processes.running() > 0 {
        match processes.next_before(deadline) {
            // Nodes report each other's end while all of them stop, which is not worth showing.
            Some(Event::Line(_, line)) if line.contains("its process has ended") => {}
            Some(Event::Line(node, line)) => say(&format!("node {node} | {line}")),
            Some(Event::Ended(_, status)) if status.success() => {}
            Some(Event::Ended(node, status)) => {
                unclean.push(format!("node {node} exited with {status}"))
            }
            Some(Event::AskedToStop) if asked.elapsed() < SAME_WISH => {}
            Some(Event::AskedToStop) | None => processes.kill(),
        }
    }

    if unclean.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(unclean.join(", ")))
    }
}

/// Prints a line to standard error. A failure is ignored, because it cannot be reported anywhere.
fn say(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}

//! Nodes that a run starts itself: Klamm, or Apache Kafka for comparison. Both take the same
//! `server.properties`.

use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use klamm_harness::process::{self, Process};

use crate::peers::{Peers, QUICK_JVM, java};
use crate::program::{self, End};
use crate::verdict::{Fault, Verdict};

mod cluster;
mod folder;

pub(crate) use cluster::{Cluster, Voters};
pub(crate) use folder::{NodeFolder, Plan, free_ports};
pub(crate) use klamm_harness::process::tail;

/// A JVM on a busy machine takes its time.
const START_TIME_MAX: Duration = Duration::from_secs(180);
const STOP_TIME_MAX: Duration = Duration::from_secs(60);

/// Whose broker.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Software {
    /// The binary.
    Klamm(PathBuf),
    Kafka,
}

impl Software {
    /// As the scorecard calls it.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Klamm(_) => "Klamm",
            Self::Kafka => "Apache Kafka",
        }
    }

    /// Runs a node there until it accepts connections. Kafka's storage is formatted first where it is not.
    pub(crate) fn start(&self, folder: &NodeFolder, peers: &Peers) -> Verdict<Node> {
        self.start_with(folder, peers, QUICK_JVM)
    }

    /// The same for a node that is going to be overloaded. Kafka's JVM keeps its defaults, to do its best.
    pub(crate) fn start_for_overload(&self, folder: &NodeFolder, peers: &Peers) -> Verdict<Node> {
        self.start_with(folder, peers, &[])
    }

    fn start_with(&self, folder: &NodeFolder, peers: &Peers, jvm: &[&str]) -> Verdict<Node> {
        let mut node = self.launch(folder, peers, jvm)?;
        node.wait_until_ready(folder)?;
        Ok(node)
    }

    /// The same without waiting.
    fn launch(&self, folder: &NodeFolder, peers: &Peers, jvm: &[&str]) -> Verdict<Node> {
        let mut command = match self {
            Self::Klamm(binary) => process::start_command(binary, &folder.settings()),
            Self::Kafka => {
                if !folder.data().join("meta.properties").exists() {
                    format(folder, peers, &[])?;
                }
                let mut command = java(peers.broker_jars()?, jvm, "kafka.Kafka");
                // Kafka reads signing keys only from URLs that its JVM is given.
                let allowed = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file://";
                command.env(
                    "JDK_JAVA_OPTIONS",
                    format!("{allowed}{}", folder.jwks().display()),
                );
                command.arg(folder.settings());
                command
            }
        };
        Ok(Node(Process::spawn_logged(
            command.stdin(Stdio::null()),
            &folder.log(),
        )?))
    }
}

/// Formats the folder with Kafka's own tool, and these options.
pub(crate) fn format(folder: &NodeFolder, peers: &Peers, options: &[&str]) -> Verdict {
    let mut command = peers.broker_jvm("kafka.tools.StorageTool")?;
    command
        .args(["format", "-t", CLUSTER_ID, "-c"])
        .arg(folder.settings())
        .args(options);
    let output = program::run(&mut command, b"", START_TIME_MAX)?;
    match output.end {
        End::Exit(0) => Ok(()),
        _ => Err(Fault::failed(
            "StorageTool to format the folder",
            format!("{output:?}"),
        )),
    }
}

/// Formats the folder with its software's own tool; the options are the same.
pub(crate) fn format_with(
    software: &Software,
    folder: &NodeFolder,
    peers: &Peers,
    options: &[&str],
) -> Verdict {
    let Software::Klamm(binary) = software else {
        return format(folder, peers, options);
    };
    let mut command = process::format_command(binary, CLUSTER_ID, &folder.settings());
    command.args(options);
    let output = program::run(&mut command, b"", START_TIME_MAX)?;
    output.successful("klamm format").map(drop)
}

/// The id that folders are formatted with.
pub(crate) const CLUSTER_ID: &str = "a2xhbW0tY29uZm9ybWl0eQ";

/// A running process; killed when dropped.
pub(crate) struct Node(Process);

impl Node {
    fn wait_until_ready(&mut self, folder: &NodeFolder) -> Verdict {
        self.0
            .wait_until_it_accepts(folder.address(), START_TIME_MAX)
            .map_err(|error| {
                Fault::failed(
                    "the node to accept connections",
                    format!("{error}; {}", tail(&folder.log())),
                )
            })
    }

    /// The process's id.
    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    /// SIGTERM, and its end waited for.
    pub(crate) fn stop(mut self) -> Verdict {
        let status = self.0.stop(STOP_TIME_MAX)?;
        status
            .map(drop)
            .ok_or_else(|| Fault::failed("the node to stop after SIGTERM", "it ran on"))
    }

    /// SIGKILL, and its end waited for.
    pub(crate) fn kill(mut self) -> io::Result<()> {
        self.0.kill_and_wait()
    }
}

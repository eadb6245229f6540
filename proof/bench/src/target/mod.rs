//! What is measured: Klamm, Apache Kafka, and two floors that show what the machine itself costs.

mod cluster;
mod kafka;
mod node;
pub(crate) mod null;
pub(crate) mod segments;
pub(crate) mod sendfile;
mod settings;

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use klamm_harness::process::Commands;
use tempfile::TempDir;

pub(crate) use cluster::{Cluster, Route};
pub(crate) use kafka::VERSION as KAFKA_VERSION;
pub(crate) use node::{Node, wait_until_gone};

use crate::failure::{Failure, Result};

/// A node with very many partitions takes minutes to stop.
pub(crate) const STOP_TIME_MAX: Duration = Duration::from_secs(300);

/// Whose process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, clap::ValueEnum)]
pub(crate) enum Target {
    Klamm,
    /// A second binary of Klamm, such as the static one or an earlier release.
    OtherBuild,
    Kafka,
    /// Frames, checksums and appends; nothing else of a broker's duties.
    Null,
    /// Canned heads and file contents.
    Sendfile,
    /// The C client, which is the floor for `klamm-client`. It is no broker.
    Librdkafka,
}

impl Target {
    /// Floors have no topics and no settings.
    pub(crate) fn is_floor(self) -> bool {
        matches!(self, Self::Null | Self::Sendfile | Self::Librdkafka)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Klamm => "Klamm",
            Self::OtherBuild => "other build",
            Self::Kafka => "Apache Kafka",
            Self::Null => "null broker",
            Self::Sendfile => "sendfile",
            Self::Librdkafka => "librdkafka",
        })
    }
}

/// Starts targets, each in a folder of its own.
#[derive(Debug)]
pub(crate) struct Launcher {
    /// The broker's binary.
    pub(crate) klamm: PathBuf,
    /// The binary of [`Target::OtherBuild`].
    pub(crate) other_build: Option<PathBuf>,
    /// Where the nodes' data goes.
    pub(crate) folder: PathBuf,
}

impl Launcher {
    /// Returns the binary of Klamm that a target runs.
    pub(crate) fn binary(&self, target: Target) -> Result<&Path> {
        match target {
            Target::OtherBuild => self
                .other_build
                .as_deref()
                .ok_or_else(|| Failure::Other("no other build is named".to_owned())),
            _ => Ok(&self.klamm),
        }
    }

    /// Returns the commands of a target's nodes. A floor replaces them with its own.
    pub(crate) fn commands(&self, target: Target) -> Result<Commands> {
        match target {
            Target::Kafka => kafka::commands(),
            _ => self.binary(target).map(Commands::klamm),
        }
    }

    fn new_folder(&self) -> Result<TempDir> {
        TempDir::with_prefix_in("klamm-bench-", &self.folder).map_err(Failure::doing("a folder"))
    }

    /// A new node on a free port, with these settings besides the usual ones; runs once it accepts
    /// connections.
    pub(crate) fn launch(&self, target: Target, settings: &[(&str, &str)]) -> Result<Node> {
        let mut node = Node::create(self, target, settings)?;
        node.start()?;
        Ok(node)
    }

    /// Starts a null broker with retention; `expired` names a [`segments::Expired`].
    pub(crate) fn launch_null_with_retention(
        &self,
        expired: &str,
        reader: Option<SocketAddr>,
    ) -> Result<Node> {
        let mut node = Node::create(self, Target::Null, &[])?;
        let mut command = null::command(node.address(), node.data())?;
        command.arg(expired);
        command.args(reader.map(|address| address.to_string()));
        node.set_command(command);
        node.start()?;
        Ok(node)
    }

    /// Starts a new node whose loads go through a TLS listener.
    pub(crate) fn launch_with_tls(&self, target: Target) -> Result<Node> {
        let mut node = Node::create(self, target, &[])?;
        node.add_tls(self)?;
        node.start()?;
        Ok(node)
    }
}

/// Returns the named binary, or builds Klamm from these sources.
pub(crate) fn named_or_built(named: Option<&Path>) -> Result<PathBuf> {
    named.map_or_else(
        || klamm_peers::build_klamm().map_err(Failure::Other),
        existing,
    )
}

/// Returns the absolute path of a binary, or fails if there is no such file.
pub(crate) fn existing(path: &Path) -> Result<PathBuf> {
    path.canonicalize()
        .map_err(Failure::doing(path.display().to_string()))
}

//! The one launcher of nodes, for the tests of the binary, conformance, chaos and benchmarks: ports, the
//! commands that format and start a node, and its process.

use std::path::Path;
use std::process::Command;

mod child;
mod ports;

pub use child::{Process, Ready, read_aside, tail};
pub use ports::{free_port, free_ports_from, free_ports_in_steps};
pub use rustix::process::Signal;

/// Returns the command that runs a node of Klamm on a `server.properties`.
pub fn start_command(binary: &Path, settings: &Path) -> Command {
    let mut command = Command::new(binary);
    command.args(["start", "--config"]).arg(settings);
    command
}

/// Returns the command that formats the folders that a `server.properties` names.
pub fn format_command(binary: &Path, cluster_id: &str, settings: &Path) -> Command {
    let mut command = Command::new(binary);
    command
        .args(["format", "--cluster-id", cluster_id, "--config"])
        .arg(settings);
    command
}

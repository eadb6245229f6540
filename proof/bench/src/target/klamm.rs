//! Klamm: the release build of this workspace, or another binary if one is named.

use std::path::Path;
use std::process::Command;

use super::{CLUSTER_ID, run_to_end};
use crate::failure::Result;

/// The broker's command line.
pub(super) fn command(binary: &Path, settings: &Path) -> Command {
    let mut command = Command::new(binary);
    command.arg("start").arg("--config").arg(settings);
    command
}

/// Makes an authority and a node's certificate in a folder.
pub(super) fn make_certificates(binary: &Path, folder: &Path) -> Result<()> {
    run_to_end(Command::new(binary).args(["cert", "dev"]).arg(folder), "making certificates")
}

/// Makes the folder that the settings name ready for a cluster.
pub(super) fn format(binary: &Path, settings: &Path) -> Result<()> {
    let mut command = Command::new(binary);
    command.args(["format", "--cluster-id", CLUSTER_ID, "--config"]).arg(settings);
    run_to_end(&mut command, "formatting Klamm's folder")
}

//! Klamm: the release build of this workspace, or another binary if one is named.

use std::path::Path;
use std::process::Command;

use klamm_harness::process;

use super::{CLUSTER_ID, run_to_end};
use crate::failure::Result;

/// Makes an authority and a node's certificate in a folder.
pub(super) fn make_certificates(binary: &Path, folder: &Path) -> Result<()> {
    run_to_end(
        Command::new(binary).args(["cert", "dev"]).arg(folder),
        "making certificates",
    )
}

/// Makes the folder that the settings name ready for a cluster.
pub(super) fn format(binary: &Path, settings: &Path) -> Result<()> {
    run_to_end(
        &mut process::format_command(binary, CLUSTER_ID, settings),
        "formatting Klamm's folder",
    )
}

//! Apache Kafka, fetched as jars from Maven's registry into `$KLAMM_PEERS` (`~/.cache/klamm-peers`) on first
//! use. Needs Java 17 and `mvn`. It runs with a heap of 1 GB and the collector that its own start script
//! chooses.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use klamm_peers::jars::{self, Jars};

use super::{CLUSTER_ID, run_to_end};
use crate::failure::{Failure, Result};

/// The release that is compared with.
pub(crate) const VERSION: &str = Jars::BROKER.version;
const JVM: [&str; 7] = [
    "-Xms1g",
    "-Xmx1g",
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    // The time of a compiler's thread that has ended could not be read.
    "-XX:-UseDynamicNumberOfCompilerThreads",
];

/// The broker's command line.
pub(super) fn command(settings: &Path) -> Result<Command> {
    let mut command = java()?;
    command.arg("kafka.Kafka").arg(settings);
    Ok(command)
}

/// Formats the folder that the settings name.
pub(super) fn format(settings: &Path) -> Result<()> {
    let mut command = java()?;
    command
        .args(["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"])
        .arg(settings);
    run_to_end(&mut command, "formatting Kafka's folder")
}

fn java() -> Result<Command> {
    jvm(&JVM)
}

/// A JVM that finds Kafka's classes.
pub(crate) fn jvm(options: &[&str]) -> Result<Command> {
    // Fetching starts a JVM, which must not count towards the start that is measured.
    static FOLDER: LazyLock<std::result::Result<PathBuf, String>> =
        LazyLock::new(|| jars::fetch(&klamm_peers::folder(), &Jars::BROKER));
    Ok(jars::jvm(&FOLDER.clone().map_err(Failure::Other)?, options))
}

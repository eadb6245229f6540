//! Apache Kafka, fetched as jars from Maven's registry into `$KLAMM_PEERS` (`~/.cache/klamm-peers`) on first
//! use. Needs a JDK and `mvn`. It runs with a heap of 1 GB and the collector that its own start script
//! chooses.

use klamm_harness::process::Commands;
use klamm_peers::jars::{self, Jars};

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

/// Returns the commands of a node. Fetching starts a JVM, so it is done before anything is measured.
pub(super) fn commands() -> Result<Commands> {
    let folder = jars::fetch(&klamm_peers::folder(), &Jars::BROKER).map_err(Failure::Other)?;
    Ok(Commands::kafka(&jars::jvm(&folder, &JVM)))
}

//! A command of `klamm` or its counterpart among Kafka's tools, run beside the brokers.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use klamm_harness::process::{Process, Signal};
use klamm_harness::waiting::Wait;
use klamm_peers::jars::{self, Jars};

use super::Stage;
use crate::failure::{Failure, Result};
use crate::target::Target;

const TIME_MAX: Duration = Duration::from_secs(300);
/// The options of Kafka's connect-distributed.sh.
const JVM_OPTIONS: [&str; 4] = [
    "-Xms256M",
    "-Xmx2G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
];

/// A process that is killed when this is dropped.
pub(super) struct Program {
    process: Process,
    pub(super) began: Instant,
}

impl Program {
    /// Runs `klamm` with these arguments, or Kafka's class, on a properties file. The log goes beside it.
    pub(super) fn start(
        stage: &Stage<'_>,
        arguments: &[&str],
        class: &str,
        file: &Path,
    ) -> Result<Self> {
        let mut command = Command::new(stage.launcher.binary(stage.target)?);
        command.args(arguments);
        if stage.target == Target::Kafka {
            let jars = jars::fetch(&klamm_peers::folder(), &Jars::TOOLS).map_err(Failure::Other)?;
            command = jars::jvm(&jars, &JVM_OPTIONS);
            command.arg(class);
        }
        command
            .arg(file)
            .stderr(File::create(file.with_extension("log"))?);
        Ok(Self {
            began: Instant::now(),
            process: Process::spawn(&mut command)?,
        })
    }

    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(self.process.signal(signal)?)
    }

    pub(super) fn id(&self) -> u32 {
        self.process.id()
    }
}

pub(super) fn wait_for(what: &str, look: Duration, is_done: &dyn Fn() -> bool) -> Result<()> {
    let wait = Wait::new(what).within(TIME_MAX).every(look);
    wait.until(|| Ok(is_done()))
}

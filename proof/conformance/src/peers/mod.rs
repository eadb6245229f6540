//! Foreign software: fetched from its own registry on first use, into a folder that outlives the run.
//!
//! Nothing of it is part of this repository. What cannot be had on this machine makes the checks that need it
//! skip, with the reason.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use klamm_peers::jars::{self, Jars};
use klamm_peers::{fetch_step, python};

use crate::program::Output;
use crate::verdict::{Fault, Verdict};

mod crates;
mod go;
mod maven;
mod tool_server;

pub(crate) use crates::{Crate, EXECUTABLES};
pub(crate) use maven::Engine;
use tool_server::ToolServer;

/// Most JVMs of a run live for seconds, in which the optimising compiler costs more than it gains.
pub(crate) const QUICK_JVM: &[&str] = &["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

/// What has been found or fetched so far, each at most once in a run. Checks may ask at the same time.
pub(crate) struct Peers {
    folder: PathBuf,
    kcat: OnceLock<Found>,
    python: OnceLock<Found>,
    franz_go: OnceLock<Found>,
    broker_jars: OnceLock<Found>,
    tool_jars: OnceLock<Found>,
    idle_tool_servers: Mutex<Vec<ToolServer>>,
}

/// Where it is, or why it is not there.
type Found = Result<PathBuf, String>;

impl Peers {
    /// Fetched software goes to `$KLAMM_PEERS`, or to `~/.cache/klamm-peers`.
    pub(crate) fn new() -> Self {
        Self {
            folder: klamm_peers::folder(),
            kcat: OnceLock::new(),
            python: OnceLock::new(),
            franz_go: OnceLock::new(),
            broker_jars: OnceLock::new(),
            tool_jars: OnceLock::new(),
            idle_tool_servers: Mutex::default(),
        }
    }

    pub(crate) fn kcat(&self) -> Verdict<&Path> {
        found(
            self.kcat
                .get_or_init(|| on_path("kcat", "-V").or_else(|_| on_path("kafkacat", "-V"))),
        )
    }

    /// A Python that can import `confluent_kafka`.
    pub(crate) fn python(&self) -> Verdict<&Path> {
        found(self.python.get_or_init(|| python::fetch(&self.folder)))
    }

    /// The folder of an engine's jars.
    pub(crate) fn engine_jars(&self, engine: &Engine) -> Verdict<PathBuf> {
        maven::fetch(&self.folder, engine).map_err(Fault::Skipped)
    }

    /// The folder of franz-go's package `kgo`, its tests built.
    pub(crate) fn franz_go(&self) -> Verdict<&Path> {
        found(self.franz_go.get_or_init(|| go::fetch(&self.folder)))
    }

    /// The folder of a crate, its tests built.
    pub(crate) fn tests_of(&self, of: &Crate) -> Verdict<PathBuf> {
        crates::fetch(&self.folder, of).map_err(Fault::Skipped)
    }

    /// Apache Kafka's broker and its storage tool.
    pub(crate) fn broker_jars(&self) -> Verdict<&Path> {
        found(
            self.broker_jars
                .get_or_init(|| jars::fetch(&self.folder, &Jars::BROKER)),
        )
    }

    fn tool_jars(&self) -> Verdict<&Path> {
        found(
            self.tool_jars
                .get_or_init(|| jars::fetch(&self.folder, &Jars::TOOLS)),
        )
    }

    /// Runs one of Kafka's tools, in a JVM that is kept for the next one.
    pub(crate) fn run_tool(&self, class: &str, args: &[String], input: &[u8]) -> Verdict<Output> {
        let idle = lock(&self.idle_tool_servers).pop();
        let mut server = match idle {
            Some(server) => server,
            None => ToolServer::start(self.tool_jars()?)?,
        };
        match server.run(class, args, input)? {
            Some(output) => {
                lock(&self.idle_tool_servers).push(server);
                Ok(output)
            }
            None => Err(Fault::failed(
                format!("{class} to end"),
                server.last_words(),
            )),
        }
    }

    /// A JVM of its own for a tool that ends it, or that is killed.
    pub(crate) fn tool_in_own_jvm(&self, class: &str) -> Verdict<Command> {
        Ok(java(self.tool_jars()?, QUICK_JVM, class))
    }

    /// A class of the broker's jars in a JVM of its own.
    pub(crate) fn broker_jvm(&self, class: &str) -> Verdict<Command> {
        Ok(java(self.broker_jars()?, QUICK_JVM, class))
    }
}

/// Returns a JVM with these options for a class of the jars in this folder.
pub(crate) fn java(folder: &Path, options: &[&str], class: &str) -> Command {
    let mut command = jars::jvm(folder, options);
    command.arg(class);
    command
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn found(found: &Found) -> Verdict<&Path> {
    found
        .as_deref()
        .map_err(|reason| Fault::Skipped(reason.clone()))
}

/// The program's name, if it can be run.
fn on_path(program: &str, harmless: &str) -> Found {
    match Command::new(program).arg(harmless).output() {
        Ok(_) => Ok(PathBuf::from(program)),
        Err(error) => Err(format!("{program} is not installed ({error})")),
    }
}

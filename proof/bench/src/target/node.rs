//! A process under test and the folder it lives in.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use klamm_harness::process::{Process, Signal, free_port, start_command, tail};
use klamm_net::SecuritySettings;
use klamm_net::tls::TlsConnector;
use tempfile::TempDir;

use super::{Launcher, Target, kafka, klamm, null, sendfile};
use crate::failure::{Failure, Result};
use crate::wire::{Endpoint, Topic};

const START_TIME_MAX: Duration = Duration::from_secs(300);
const STOP_TIME_MAX: Duration = Duration::from_secs(300);
const GONE_TIME_MAX: Duration = Duration::from_secs(15);
const LOOK: Duration = Duration::from_millis(20);

/// A node: its folder, and its process while it runs. Dropping it ends the process and deletes the folder.
pub(crate) struct Node {
    target: Target,
    /// Stands before the folder, so that it ends before its files are deleted.
    process: Option<Process>,
    folder: TempDir,
    address: SocketAddr,
    tls: Option<Endpoint>,
    /// Added to the command line.
    pub(super) arguments: Vec<String>,
    /// Put before the command line.
    runner: Vec<String>,
}

/// Where the nodes of a cluster listen, on free ports.
pub(super) struct Places(Vec<Place>);

struct Place {
    broker: SocketAddr,
    controller: SocketAddr,
}

impl Places {
    pub(super) fn free(nodes: usize) -> Result<Self> {
        let address = || free_port().map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let place = |_| {
            Ok(Place {
                broker: address()?,
                controller: address()?,
            })
        };
        (0..nodes).map(place).collect::<Result<_>>().map(Self)
    }

    fn voters(&self) -> String {
        let voter = |(index, place): (usize, &Place)| format!("{}@{}", index + 1, place.controller);
        self.0
            .iter()
            .enumerate()
            .map(voter)
            .collect::<Vec<_>>()
            .join(",")
    }
}

impl Node {
    /// A folder with settings for one of the nodes of a cluster, each of which is broker and controller.
    pub(super) fn create(
        launcher: &Launcher,
        target: Target,
        (places, index): (&Places, usize),
        settings: &[(&str, &str)],
    ) -> Result<Self> {
        let folder = TempDir::with_prefix_in("klamm-bench-", &launcher.folder);
        let folder = folder.map_err(Failure::doing("a folder"))?;
        let node = Self {
            target,
            folder,
            address: places.0[index].broker,
            tls: None,
            arguments: Vec::new(),
            runner: Vec::new(),
            process: None,
        };
        fs::create_dir_all(node.data()).map_err(Failure::doing("a folder"))?;
        let text = properties(places, index, &node.data(), settings);
        fs::write(node.settings(), text).map_err(Failure::doing("the settings"))?;
        match target {
            Target::Kafka => kafka::format(&node.settings())?,
            // A node alone formats its folder when it starts.
            Target::Klamm | Target::OtherBuild if places.0.len() > 1 => {
                klamm::format(launcher.binary(target)?, &node.settings())?;
            }
            Target::Klamm
            | Target::OtherBuild
            | Target::Null
            | Target::Sendfile
            | Target::Librdkafka => {}
        }
        Ok(node)
    }

    /// Makes an authority and a certificate for the loopback address, and returns their folder.
    pub(super) fn make_certificates(&self, launcher: &Launcher) -> Result<PathBuf> {
        klamm::make_certificates(&launcher.klamm, self.folder.path())?;
        Ok(self.folder.path().to_owned())
    }

    /// Adds a TLS listener with the certificates in a folder, and further lines, to the settings of a node that
    /// has not started yet.
    pub(super) fn add_tls_listener(&mut self, folder: &Path, lines: &str) -> Result<()> {
        let address = Places::free(1)?.0[0].broker;
        let settings = fs::read_to_string(self.settings())?
            .replace("listeners=", &format!("listeners=SSL://{address},"))
            .replace("protocol.map=", "protocol.map=SSL:SSL,");
        fs::write(
            self.settings(),
            settings + lines + &fs::read_to_string(folder.join("node.properties"))?,
        )?;
        let mut client = SecuritySettings::default();
        client.set(
            "ssl.truststore.location",
            &folder.join("ca.pem").to_string_lossy(),
        );
        client.set("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384");
        let connector =
            TlsConnector::new(&client).map_err(|error| Failure::Other(error.to_string()))?;
        self.tls = Some(Endpoint {
            address,
            tls: Some(connector.config()),
        });
        Ok(())
    }

    /// Lets another program, with its options, run the node from its next start on.
    pub(crate) fn run_under(&mut self, runner: Vec<String>) {
        self.runner = runner;
    }

    /// Runs the process until it accepts connections.
    pub(crate) fn start(&mut self, launcher: &Launcher) -> Result<()> {
        self.spawn(launcher)?;
        self.wait_until_it_accepts()
    }

    /// Waits until the process accepts connections.
    pub(crate) fn wait_until_it_accepts(&mut self) -> Result<()> {
        let process = self
            .process
            .as_mut()
            .ok_or_else(|| Failure::Other(format!("{} was not started", self.target)))?;
        let accepts = process.wait_until_it_accepts(self.address, START_TIME_MAX);
        accepts.map_err(|error| {
            Failure::Other(format!(
                "{} did not start: {error}; {}",
                self.target,
                tail(&self.log())
            ))
        })
    }

    /// Runs the process without waiting for it.
    pub(crate) fn spawn(&mut self, launcher: &Launcher) -> Result<()> {
        let mut command = match self.target {
            Target::Klamm | Target::OtherBuild => {
                start_command(launcher.binary(self.target)?, &self.settings())
            }
            Target::Kafka => kafka::command(&self.settings())?,
            Target::Null => null::command(self.address, &self.data())?,
            Target::Sendfile => sendfile::command(self.address, &self.records_file())?,
            Target::Librdkafka => return Err(Failure::Other("librdkafka is no broker".to_owned())),
        };
        if let Some((runner, options)) = self.runner.split_first() {
            let mut outer = Command::new(runner);
            outer
                .args(options)
                .arg(command.get_program())
                .args(command.get_args());
            command = outer;
        }
        let spawned = Process::spawn_logged(
            command.args(&self.arguments).stdin(Stdio::null()),
            &self.log(),
        );
        self.process = Some(spawned.map_err(Failure::doing(format!("starting {}", self.target)))?);
        Ok(())
    }

    /// Fails if the process has ended.
    pub(crate) fn check_alive(&mut self) -> Result<()> {
        let status = self
            .process
            .as_mut()
            .map(|process| process.try_wait())
            .transpose()?
            .flatten();
        match status {
            None => Ok(()),
            Some(status) => Err(Failure::Other(format!(
                "{} ended: {status}; {}",
                self.target,
                tail(&self.log())
            ))),
        }
    }

    /// Asks the process to end, and waits until it has.
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| {
            Ok(process.stop(STOP_TIME_MAX).map(drop)?)
        })
    }

    /// Ends the process as a crash would.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.process
            .take()
            .map_or(Ok(()), |mut process| Ok(process.kill_and_wait()?))
    }

    /// Ends the process as a crash would and gives the folder away, for the caller to say when its files are
    /// deleted.
    pub(crate) fn into_folder(mut self) -> Result<TempDir> {
        self.kill()?;
        let empty = TempDir::with_prefix("klamm-bench-").map_err(Failure::doing("a folder"))?;
        Ok(std::mem::replace(&mut self.folder, empty))
    }

    /// Waits until the files of a deleted topic are deleted too, so that the next turn does not share the disk
    /// with them. A broker that takes longer than a while is not waited for.
    pub(crate) fn wait_until_gone(&self, topic: &Topic) {
        let is_there = || {
            let names = fs::read_dir(self.data())
                .into_iter()
                .flatten()
                .flatten()
                .map(|entry| entry.file_name());
            names.into_iter().any(|name| {
                name.to_string_lossy()
                    .starts_with(&format!("{}-", topic.name))
            })
        };
        let begin = Instant::now();
        while is_there() && begin.elapsed() < GONE_TIME_MAX {
            thread::sleep(LOOK);
        }
    }

    /// Keeps the process from running, as a machine that swaps would.
    pub(crate) fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// Lets a paused process go on.
    pub(crate) fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        self.process
            .as_ref()
            .map_or(Ok(()), |process| Ok(process.signal(signal)?))
    }

    pub(crate) fn target(&self) -> Target {
        self.target
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the listener for closed-loop loads: the one with TLS, if there is one.
    pub(crate) fn endpoint(&self) -> Endpoint {
        self.tls.clone().unwrap_or(Endpoint {
            address: self.address,
            tls: None,
        })
    }

    /// The process's number; 0 while it does not run.
    pub(crate) fn pid(&self) -> u32 {
        self.process.as_ref().map_or(0, |process| process.id())
    }

    /// The folder of the partitions.
    pub(crate) fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// What the `sendfile` floor sends.
    pub(crate) fn records_file(&self) -> PathBuf {
        self.data().join("records")
    }

    fn settings(&self) -> PathBuf {
        self.folder.path().join("server.properties")
    }

    fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }
}

/// The same settings for Klamm and Kafka. Retention is looked at and files are deleted often enough for a
/// measurement to see it.
fn properties(places: &Places, index: usize, data: &Path, settings: &[(&str, &str)]) -> String {
    let Place {
        broker: address,
        controller,
    } = places.0[index];
    let usual = format!(
        "process.roles=broker,controller\n\
         node.id={}\n\
         controller.quorum.voters={}\n\
         listeners=PLAINTEXT://{address},CONTROLLER://{controller}\n\
         advertised.listeners=PLAINTEXT://{address}\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         log.dirs={}\n\
         offsets.topic.replication.factor={}\n\
         transaction.state.log.replication.factor={3}\n\
         transaction.state.log.min.isr=1\n\
         group.consumer.assignment.interval.ms=0\n\
         log.retention.check.interval.ms=1000\n\
         log.segment.delete.delay.ms=1000\n",
        index + 1,
        places.voters(),
        data.display(),
        places.0.len(),
    );
    let more = settings
        .iter()
        .map(|(name, value)| format!("{name}={value}\n"));
    more.fold(usual, |text, line| text + &line)
}

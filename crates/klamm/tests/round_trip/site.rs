//! An embedded cluster with a schema registry and an authorizer, and the commands that run against it.

use std::cell::Cell;
use std::path::Path;
use std::process::Command;

use klamm_client::{Admin, AdminConfig};
use klamm_embedded::Broker;
use klamm_harness::process::{Process, free_address};
use klamm_harness::waiting::until;
use klamm_random::Random;
use klamm_registry::Client;
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use super::tripwire::{Steps, Tripwire};
use crate::binary::{Run, command};

pub(super) struct Site {
    /// The address of the proxy, which the broker advertises.
    pub(super) address: String,
    pub(super) registry_url: String,
    pub(super) admin: Admin,
    pub(super) registry: Client,
    pub(super) runtime: Runtime,
    directory: TempDir,
    crashes: Cell<u64>,
    _broker: Broker,
    tripwire: Tripwire,
}

impl Site {
    /// Starts a cluster. Only one that `compacts` runs its log cleaner during the test.
    pub(super) fn start(compacts: bool) -> Self {
        let tripwire = Tripwire::bind();
        let address = tripwire.address().to_string();
        let registry_address = free_address().unwrap().to_string();
        let broker = Broker::start_with(&[
            ("advertised.listeners", &format!("PLAINTEXT://{address}")),
            ("klamm.registry.listener", &registry_address),
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("super.users", "User:ANONYMOUS"),
            (
                "log.cleaner.backoff.ms",
                if compacts { "50" } else { "3600000" },
            ),
        ])
        .unwrap();
        tripwire.forward_to(broker.port());

        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let config = AdminConfig::from_properties([("bootstrap.servers", &*address)]).unwrap();
        let registry_url = format!("http://{registry_address}");
        let site = Self {
            admin: runtime.block_on(async { Admin::new(config) }),
            registry: Client::new(&registry_url).unwrap(),
            address,
            registry_url,
            runtime,
            directory: tempfile::tempdir().unwrap(),
            crashes: Cell::new(0),
            _broker: broker,
            tripwire,
        };
        until("the registry serves", || {
            site.runtime.block_on(site.registry.subjects())
        });
        site
    }

    /// Returns the directory in which its commands run.
    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn crashes(&self) -> u64 {
        self.crashes.get()
    }

    /// Returns a command against this cluster. The words of `line` are separated by spaces.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = command(&line.split(' ').collect::<Vec<_>>());
        command
            .current_dir(self.directory())
            .env("KLAMM_BOOTSTRAP", &self.address)
            .env("KLAMM_CONFIG_DIR", self.directory());
        command
    }

    pub(super) fn run(&self, line: &str) -> Run {
        let mut process = Process::spawn_with_input(&mut self.command(line), b"").unwrap();
        process.output().unwrap().into()
    }

    /// Returns what a command prints that has to succeed.
    #[track_caller]
    pub(super) fn succeed(&self, line: &str) -> String {
        let run = self.run(line);
        assert_eq!(run.code, 0, "{line}: {run:?}");
        run.out
    }

    /// Runs a command, and kills it at one of its first `steps_max` steps in this cluster. `None` if it was killed.
    /// A server is also killed once it `has_finished`.
    pub(super) fn interrupt(
        &self,
        mut command: Command,
        (steps, steps_max): (Steps, u64),
        random: &mut Random,
        has_finished: impl Fn() -> bool,
    ) -> Option<Run> {
        let step = random.below(steps_max);
        let is_request_delivered = random.percent(50);
        let sprung = self.tripwire.arm(steps, step);
        let mut process = Process::spawn_with_input(&mut command, b"").unwrap();

        let mut verdict = None;
        until("the command ends or reaches its step", || {
            verdict = sprung.try_recv().ok();
            verdict.is_some() || process.has_ended() || has_finished()
        });
        self.tripwire.disarm();
        if verdict.is_none() && process.has_ended() {
            return Some(process.output().unwrap().into());
        }

        process.kill_and_wait().unwrap();
        if let Some(verdict) = verdict {
            println!(
                "killed at step {step}, delivered: {is_request_delivered}: {:?}",
                command.get_args()
            );
            self.crashes.set(self.crashes.get() + 1);
            verdict.send(is_request_delivered).unwrap();
        }
        None
    }

    /// Sends a request to the registry. `None` if that has no such thing.
    pub(super) fn ask_registry(&self, method: &str, path: &str, body: Value) -> Option<Value> {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let segments: Vec<_> = path.split('/').collect();
        match self
            .runtime
            .block_on(self.registry.request(method, &segments, query, body))
        {
            Err(klamm_registry::Error::Refused {
                code: 40400..40500, ..
            }) => None,
            response => Some(response.unwrap()),
        }
    }
}

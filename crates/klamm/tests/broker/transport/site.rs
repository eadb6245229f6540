//! A folder with certificates, and nodes and commands that run in it.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use klamm_harness::process::Server;
use tempfile::TempDir;

use crate::binary::{Run, command};

pub(super) const PATIENCE: Duration = Duration::from_secs(60);
pub(super) const PLAIN_USERS: &str = "sasl.enabled.mechanisms=PLAIN
    listener.name.secured.plain.sasl.jaas.config=PlainLoginModule required user_alice=\"alice-secret\";";
pub(super) const ALICE: &str = "security.protocol=SASL_SSL
    sasl.mechanism=PLAIN
    sasl.jaas.config=PlainLoginModule required username=\"alice\" password=\"alice-secret\";";

pub(super) struct Site(TempDir);

/// The commands, with one file of client settings.
pub(super) struct Client<'s> {
    site: &'s Site,
    pub(super) settings: String,
}

impl Site {
    /// Has certificates in `certs`, also for the clients alice and bob.
    pub(super) fn new() -> Self {
        let site = Self(tempfile::tempdir().unwrap());
        site.run("cert dev certs --client alice,bob");
        site
    }

    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    pub(super) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap()
    }

    pub(super) fn write(&self, file: &str, text: &str) {
        fs::write(self.path(file), text).unwrap();
    }

    pub(super) fn run(&self, line: &str) {
        let run = Run::from(self.command(line).output().unwrap());
        assert_eq!(run.code, 0, "{line}: {}", run.err);
    }

    /// Starts a cluster of one node, whose listener SECURED speaks `protocol`.
    pub(super) fn single_node(&self, protocol: &str, settings: &str) -> Server {
        self.spawn(self.single_node_command(protocol, settings))
    }

    pub(super) fn single_node_command(&self, protocol: &str, settings: &str) -> Command {
        let listeners = format!(
            "listeners=PLAINTEXT://127.0.0.1:0,SECURED://127.0.0.1:0,CONTROLLER://127.0.0.1:0
            listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SECURED:{protocol},CONTROLLER:PLAINTEXT"
        );
        let certificates = self.read("certs/node.properties");
        let lines = [&certificates, &listeners, settings]
            .into_iter()
            .flat_map(str::lines);
        let mut start = self.command("start --data data --set offsets.topic.num.partitions=1");
        start.args(lines.flat_map(|line| ["--set", line.trim()]));
        start
    }

    pub(super) fn spawn(&self, mut start: Command) -> Server {
        start.env(
            "RUST_LOG",
            "info,klamm_broker::security::authentication=debug",
        );
        Server::launch(start).unwrap()
    }

    /// Returns a client of the listener SECURED that trusts the site's authority.
    pub(super) fn client(&self, node: &Server, settings: &str) -> Client<'_> {
        let (trust, address) = (
            self.read("certs/client.properties"),
            node.address_of("SECURED"),
        );
        let patience = format!(
            "default.api.timeout.ms={0}\nmax.block.ms={0}",
            PATIENCE.as_millis()
        );
        Client {
            site: self,
            settings: format!("{trust}bootstrap.servers={address}\n{patience}\n{settings}"),
        }
    }

    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = command(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(&self.0);
        command
    }
}

/// Expects the node to end with status 1, and to give this reason.
#[track_caller]
pub(super) fn assert_does_not_start(mut node: Server, reason: &str) {
    node.wait_for(reason);
    assert_eq!(node.wait().unwrap().unwrap().code(), Some(1));
}

impl Client<'_> {
    /// Runs a command that has to succeed, and returns its output.
    #[track_caller]
    pub(super) fn out(&self, line: &str) -> String {
        let run = self.run(line, "");
        assert_eq!(run.code, 0, "{line}: {}", run.err);
        run.out
    }

    #[track_caller]
    pub(super) fn assert_fails(&self, line: &str, reason: &str) {
        let run = self.run(line, "one\n");
        assert!(
            run.code == 1 && run.err.contains(reason) && !run.err.contains("-secret"),
            "{line}: {reason}: {run:?}"
        );
    }

    /// Produces records of 1 KB to a topic of one partition, and reads them back.
    #[track_caller]
    pub(super) fn assert_round_trip(&self, topic: &str, count: usize) {
        let lines: Vec<_> = (0..count)
            .map(|number| format!("{number:01000}\n"))
            .collect();
        let produced = self.run(&format!("produce {topic}"), &lines.concat());
        assert_eq!(produced.code, 0, "{}", produced.err);
        assert!(
            self.out(&format!("consume {topic} --from-beginning --until-end")) == lines.concat()
        );
    }

    pub(super) fn run(&self, line: &str, input: &str) -> Run {
        self.site.write("command.properties", &self.settings);
        self.site.write("input", input);
        let mut command = self
            .site
            .command(&format!("{line} --command-config command.properties"));
        command
            .stdin(File::open(self.site.path("input")).unwrap())
            .output()
            .unwrap()
            .into()
    }
}

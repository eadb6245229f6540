//! A broker that the built binary runs, and the client commands against it.

use std::path::Path;
use std::process::Command;

use klamm_harness::isolation::ANY_DISK;
use klamm_harness::process::{Process, READY, Server};

use super::{Run, command, on_real_disk};

/// A running broker, killed when dropped.
pub(crate) struct Broker {
    pub(crate) server: Server,
    pub(crate) address: String,
}

impl Broker {
    /// Starts a broker on a free port and waits until it is ready.
    pub(crate) fn start(data: &Path) -> Self {
        Self::start_with(&["--data", data.to_str().unwrap()])
    }

    pub(crate) fn start_with(options: &[&str]) -> Self {
        Self::run(start_command("127.0.0.1:0", options))
    }

    /// The same for any command that starts a broker with the listener PLAINTEXT.
    pub(crate) fn run(start: Command) -> Self {
        let server = Server::launch(start).unwrap();
        let address = server.address_of("PLAINTEXT");
        Self { server, address }
    }

    pub(crate) fn klamm(&self, arguments: &[&str]) -> Run {
        self.klamm_with_input(arguments, b"")
    }

    pub(crate) fn klamm_with_input(&self, arguments: &[&str], input: &[u8]) -> Run {
        let mut client = command(arguments);
        client.env("KLAMM_BOOTSTRAP", &self.address);
        let mut client = Process::spawn_with_input(&mut client, input).unwrap();
        client.output().unwrap().into()
    }

    /// Returns what a command prints that has to succeed.
    #[track_caller]
    pub(crate) fn out(&self, arguments: &[&str]) -> String {
        self.out_with_input(arguments, b"")
    }

    #[track_caller]
    pub(crate) fn out_with_input(&self, arguments: &[&str], input: &[u8]) -> String {
        let Run { code, out, err } = self.klamm_with_input(arguments, input);
        assert_eq!((code, err.as_str()), (0, ""), "{arguments:?}");
        out
    }

    /// Returns the offset and the value of each record of a topic.
    #[track_caller]
    pub(crate) fn consume(&self, topic: &str) -> Vec<String> {
        let out = self.out(&[
            "consume",
            topic,
            "--from-beginning",
            "--until-end",
            "--format",
            "%o %s\\n",
        ]);
        out.lines().map(str::to_owned).collect()
    }

    /// Returns the lines that it wrote before it was ready.
    pub(crate) fn warnings_of_start(&self) -> Vec<String> {
        let log = self.server.log();
        let lines = log.lines().take_while(|line| !line.contains(READY));
        lines.map(str::to_owned).collect()
    }

    /// Sends SIGTERM, expects a clean end, and returns what it wrote since it was ready.
    #[track_caller]
    pub(crate) fn stop(mut self) -> String {
        let status = self.server.stop().unwrap().expect("it runs");
        assert!(status.success(), "{status}");

        let log = self.server.log();
        let lines = log.split_inclusive('\n');
        lines
            .skip_while(|line| !line.contains(READY))
            .skip(1)
            .collect()
    }

    /// Sends SIGKILL.
    pub(crate) fn kill(mut self) {
        self.server.kill().unwrap();
    }
}

/// Returns the command of a broker on the real disk, whose groups form at once.
pub(crate) fn start_command(listen: &str, options: &[&str]) -> Command {
    let mut start = on_real_disk(command(&["start", "--listen", listen]));
    start.args(ANY_DISK.map(|setting| format!("--set={setting}")));
    start.args(options);
    start.args(["--set", "offsets.topic.num.partitions=1"]);
    start.args(["--set", "group.initial.rebalance.delay.ms=0"]);
    start
}

//! Unpacks an archive of `proof/systems/upgrade/fixtures.py`, and runs nodes and commands in it.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use klamm_harness::process::{Process, Server};
use serde_json::Value;
use tempfile::TempDir;

use super::unpack;
use crate::binary::{Run, command};

/// The directories that have the archives.
const RELEASES: [&str; 2] = ["0.3.0", "0.4.0"];

pub(super) struct Fixture {
    /// Declared before the directory, so that the node ends before its files are removed.
    node: Option<Server>,
    /// The variables that point commands to the node.
    addresses: Vec<(&'static str, String)>,
    root: TempDir,
}

impl Fixture {
    pub(super) fn of_each_release(archive: &str) -> impl Iterator<Item = Self> {
        Self::since(RELEASES[0], archive)
    }

    /// Returns the archive of this release and of each later one.
    pub(super) fn since(first: &str, archive: &str) -> impl Iterator<Item = Self> {
        let position = RELEASES.iter().position(|release| *release == first);
        let releases = &RELEASES[position.expect("a release")..];
        releases.iter().map(move |release| {
            let root = tempfile::tempdir().unwrap();
            unpack(&format!("released/{release}/{archive}.tar.gz"), root.path());
            Self {
                node: None,
                addresses: Vec::new(),
                root,
            }
        })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(super) fn start(&mut self) {
        let node = self.launch("start --listen=127.0.0.1:0");
        self.addresses = vec![("KLAMM_BOOTSTRAP", node.address_of("PLAINTEXT"))];
        self.node = Some(node);
    }

    pub(super) fn start_with_services(&mut self) {
        let node = self.launch("dev --port=0 --registry-port=0 --connect-port=0 --console-port=0");
        node.wait_for("everything is ready");

        let log = node.log();
        for (variable, label) in [
            ("KLAMM_BOOTSTRAP", "  broker"),
            ("KLAMM_REGISTRY", "  registry"),
            ("KLAMM_CONNECT_URL", "  Connect"),
        ] {
            let address = log.lines().find_map(|line| line.strip_prefix(label));
            self.addresses
                .push((variable, address.unwrap().trim().to_owned()));
        }
        self.node = Some(node);
    }

    fn launch(&self, line: &str) -> Server {
        let settings = fs::read_to_string(self.path("settings")).unwrap();
        let mut node = self.command(line);
        node.arg("--data=data");
        node.args(settings.lines().map(|setting| format!("--set={setting}")));
        Server::launch(node).unwrap()
    }

    /// Returns the binary with the words of `line` as its arguments.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut klamm = command(&Vec::from_iter(line.split(' ')));
        klamm.current_dir(self.root.path());
        klamm.env("KLAMM_CONFIG_DIR", self.path("config"));
        klamm.envs(self.addresses.clone());
        klamm
    }

    pub(super) fn run(&self, line: &str, input: &str) -> Run {
        let process = Process::spawn_with_input(&mut self.command(line), input.as_bytes());
        process.unwrap().output().unwrap().into()
    }

    #[track_caller]
    pub(super) fn out_with_input(&self, line: &str, input: &str) -> String {
        let Run { code, out, err } = self.run(line, input);
        assert_eq!(code, 0, "{line}: {err}");
        out
    }

    #[track_caller]
    pub(super) fn out(&self, line: &str) -> String {
        self.out_with_input(line, "")
    }

    #[track_caller]
    pub(super) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.out(&format!("{line} --json"))).unwrap()
    }

    /// Returns the committed records as `OFFSET:KEY=VALUE`.
    #[track_caller]
    pub(super) fn records(&self, topic: &str) -> Vec<String> {
        let line = format!("consume {topic} -e --read-committed --null-marker= -f %o:%k=%s\\n");
        self.out(&line).lines().map(str::to_owned).collect()
    }
}

/// Returns these fields of each object in a list. A later release may print more fields.
#[track_caller]
pub(super) fn columns(list: &Value, fields: &[&str]) -> Value {
    let row = |object: &Value| Value::from_iter(fields.iter().map(|field| object[field].clone()));
    list.as_array().expect("a list").iter().map(row).collect()
}

//! Partitions' folders on real processes: the trash and its commands, and topics that come and go under load.

mod churn;
mod commands;

use std::fs;
use std::path::PathBuf;

use klamm_harness::isolation::ANY_DISK;
use klamm_harness::process::{Cluster, Commands, Member, Process, Roles, Voters};
use klamm_harness::waiting::until;
use tempfile::TempDir;

use crate::binary::{Run, command, on_real_disk};

const BROKERS: [usize; 3] = [1, 2, 3];

/// Three brokers with two log directories each, and a controller of its own.
struct Site {
    cluster: Cluster,
    folder: TempDir,
}

impl Site {
    /// `FOLDER` in a setting stands for the site's folder. The nodes log at the level `info`.
    fn start(settings: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let commands = Commands::isolated(on_real_disk(command(&[])).env("RUST_LOG", "info"));
        let mut members = Member::several(&commands, Roles::Broker, BROKERS.len()).unwrap();
        members.push(Member::new(commands, Roles::Controller).unwrap());

        let usual = [
            ("offsets.topic.num.partitions", "3"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("auto.create.topics.enable", "false"),
            ("replica.fetch.backoff.ms", "100"),
        ];
        let cluster = Cluster::create(folder.path(), members, Voters::Static, &usual).unwrap();
        let mut site = Self { cluster, folder };
        let settings = [&ANY_DISK, settings].concat().join("\n");
        let settings = settings.replace("FOLDER", site.folder.path().to_str().unwrap());
        for node in site.cluster.nodes() {
            node.add_settings(&settings).unwrap();
        }
        for id in BROKERS {
            let [first, second] = site.directories(id).map(|path| path.display().to_string());
            let line = format!("log.dirs={first},{second}");
            site.cluster.node(id).add_settings(&line).unwrap();
        }

        fs::create_dir(site.folder.path().join("store")).unwrap();
        site.cluster.format().unwrap();
        site.start_all();
        site
    }

    fn start_all(&mut self) {
        self.cluster.start_all().unwrap();
        self.wait_for_health();
    }

    fn wait_for_health(&self) {
        until("a healthy cluster", || {
            let run = self.klamm("cluster health --brokers 3");
            if run.code == 0 {
                Ok(())
            } else {
                Err(run.out + &run.err)
            }
        });
    }

    fn directories(&self, id: usize) -> [PathBuf; 2] {
        let data = self.cluster.node(id).data();
        [data.to_owned(), data.with_file_name("second")]
    }

    /// Returns a broker's folders whose names begin so.
    fn folders(&self, id: usize, prefix: &str) -> Vec<PathBuf> {
        let directories = self.directories(id).into_iter();
        let entries = directories.flat_map(|path| fs::read_dir(path).unwrap().flatten());
        entries
            .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
            .map(|entry| entry.path())
            .collect()
    }

    /// Runs a command whose arguments have no blanks.
    fn klamm(&self, line: &str) -> Run {
        self.klamm_with_input(line, "")
    }

    fn klamm_with_input(&self, line: &str, input: &str) -> Run {
        let mut client = command(&Vec::from_iter(line.split(' ')));
        client.env("KLAMM_BOOTSTRAP", self.cluster.bootstrap());
        let mut client = Process::spawn_with_input(&mut client, input.as_bytes()).unwrap();
        client.output().unwrap().into()
    }

    /// Returns what a command prints that has to succeed.
    #[track_caller]
    fn out(&self, line: &str) -> String {
        let run = self.klamm(line);
        assert_eq!(run.code, 0, "{line}: {run:?}");
        run.out
    }

    /// Returns the logs of all nodes, from their latest starts.
    fn logs(&self) -> String {
        let nodes = self.cluster.nodes().iter();
        nodes.map(|node| node.log()).collect()
    }
}

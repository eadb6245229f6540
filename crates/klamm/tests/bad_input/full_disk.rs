//! A disk that fills up while the broker runs.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use klamm_harness::waiting::until;

use crate::binary::{Broker, Run, command, on_real_disk};

/// A volume of a few megabytes, unmounted when dropped.
struct SmallVolume {
    folder: tempfile::TempDir,
}

impl SmallVolume {
    fn mount() -> Self {
        Self::mount_with("size=8m")
    }

    fn mount_with(options: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", options, "klamm-test"])
            .arg(folder.path())
            .status();
        assert!(
            mounted.unwrap().success(),
            "mounting needs root, or `unshare --map-root-user --mount`"
        );
        Self { folder }
    }

    /// Starts a broker with the default settings for free disk space.
    fn start_broker(&self) -> Broker {
        self.start_broker_with(&[])
    }

    fn start_broker_with(&self, options: &[&str]) -> Broker {
        let mut start = on_real_disk(command(&["start", "--listen=127.0.0.1:0", "--data"]));
        start.arg(self.path("data")).args(options);
        Broker::run(start)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

impl Drop for SmallVolume {
    fn drop(&mut self) {
        // What stays mounted is told by the folder that cannot be removed.
        let _ = Command::new("umount")
            .arg("-l")
            .arg(self.folder.path())
            .status();
    }
}

#[test]
#[ignore = "needs the right to mount; `.ci/run` runs it"]
fn a_full_disk_refuses_records_and_takes_them_again_when_there_is_room() {
    let volume = SmallVolume::mount();
    let ballast = volume.path("ballast");
    fs::write(&ballast, vec![1; 3 << 20]).unwrap();
    // By default the producer would be stopped before an append fails.
    let broker = volume.start_broker_with(&["--set=klamm.disk.free.bytes.min=0"]);
    broker.out(&["topic", "create", "t"]);
    let lines: String = (0..8000)
        .map(|number| format!("{number} {}\n", "x".repeat(1000)))
        .collect();
    let give_up = [
        "--property",
        "delivery.timeout.ms=2500",
        "--property",
        "request.timeout.ms=2000",
    ];
    let produce = [&["produce", "t", "--print-offsets"][..], &give_up].concat();
    let Run {
        code,
        out: acknowledged,
        err,
    } = broker.klamm_with_input(&produce, lines.as_bytes());
    assert_eq!(code, 1, "{err}");
    assert!(err.contains("KAFKA_STORAGE_ERROR"), "{err}");
    let count = acknowledged.lines().count();
    assert!(count > 1000 && count < 8000, "{count}");
    check(&broker, count);

    fs::remove_file(&ballast).unwrap();
    assert_eq!(
        broker.out_with_input(&produce, format!("{count} after\n").as_bytes()),
        format!("0 {count}\n")
    );
    check(&broker, count + 1);
    let said = broker.stop();
    // The disk probe and the checkpoints report it too, if they were due while the disk was full.
    let is_periodic = |line: &&str| line.contains(" the disk of ") || line.contains("-checkpoint");
    let of_appends = said.lines().filter(|line| !is_periodic(line));
    assert_eq!(of_appends.count(), 1, "{said}");
    assert!(
        said.contains("t-0 cannot be appended to") && said.contains("No space left"),
        "{said}"
    );

    let broker = volume.start_broker();
    assert_eq!(broker.warnings_of_start(), [""; 0]);
    check(&broker, count + 1);
}

/// Only a node that runs can delete what fills its disk.
#[test]
#[ignore = "needs the right to mount; `.ci/run` runs it"]
fn a_node_starts_on_a_full_disk() {
    let volume = SmallVolume::mount();
    let broker = volume.start_broker();
    broker.out(&["topic", "create", "kept"]);
    broker.out_with_input(&["produce", "kept"], b"0 kept\n");
    broker.out(&[
        "topic",
        "create",
        "big",
        "--config",
        "segment.bytes=1048576",
    ]);
    let lines = format!("{}\n", "x".repeat(1000)).repeat(4000);
    broker.out_with_input(&["produce", "big"], lines.as_bytes());
    broker.kill();
    let rest = volume.path("rest");
    fs::write(&rest, vec![1; 16 << 20]).unwrap_err();

    let broker = volume.start_broker();
    assert_eq!(broker.consume("kept"), ["0 0 kept"]);
    broker.out(&["topic", "delete", "big"]);
    fs::remove_file(&rest).unwrap();
    assert_eq!(
        broker.out_with_input(&["produce", "kept", "--print-offsets"], b"1 after\n"),
        "0 1\n"
    );
}

#[test]
#[ignore = "needs the right to mount; `.ci/run` runs it"]
fn a_topic_that_is_created_on_a_full_disk_works_once_there_is_room() {
    let volume = SmallVolume::mount();
    let broker = volume.start_broker();
    let ballast = volume.path("ballast");
    fs::write(&ballast, vec![1; 16 << 20]).unwrap_err();
    broker.out(&["topic", "create", "late"]);
    fs::remove_file(&ballast).unwrap();
    assert_eq!(
        broker.out_with_input(&["produce", "late", "--print-offsets"], b"first\n"),
        "0 0\n"
    );
    let said = broker.stop();
    assert_eq!(said.matches("late-0 cannot be opened").count(), 1, "{said}");
}

#[test]
#[ignore = "needs the right to mount; `.ci/run` runs it"]
fn a_partition_that_gets_no_inode_makes_the_cluster_unhealthy() {
    let volume = SmallVolume::mount_with("size=8m,nr_inodes=200");
    let broker = volume.start_broker();
    let ballast = volume.path("ballast");
    fs::create_dir(&ballast).unwrap();
    (0..)
        .map_while(|number| fs::write(ballast.join(format!("{number}")), b"").ok())
        .for_each(drop);
    broker.out(&["topic", "create", "late"]);
    let health = || broker.klamm(&["cluster", "health"]);
    until("the cluster is unhealthy", || health().code == 1);
    let Run { out, err, .. } = health();
    assert_eq!(
        out,
        format!("full disk: {} of broker 1\n", volume.path("data").display()),
        "{err}"
    );
    let Run { out, .. } = broker.klamm(&["doctor"]);
    assert!(out.contains("is full: new partitions fail"), "{out}");
    fs::remove_dir_all(&ballast).unwrap();
    until("the cluster is healthy", || health().out == "healthy\n");
    assert_eq!(
        broker.out_with_input(&["produce", "late", "--print-offsets"], b"first\n"),
        "0 0\n"
    );
}

/// The records with these numbers are there, in order, and no others.
fn check(broker: &Broker, count: usize) {
    let read = broker.consume("t");
    assert_eq!(read.len(), count);
    for (offset, line) in read.iter().enumerate() {
        assert!(
            line.starts_with(&format!("{offset} {offset} ")),
            "{offset}: {}",
            &line[..20]
        );
    }
}

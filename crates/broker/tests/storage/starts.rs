//! Starts on directories that are new, half new, lost, or another's.

use std::io;
use std::path::Path;

use klamm_harness::in_process::{Node, requests};
use klamm_log::disk::simulated::{Crash, Fault, Operation, SimulatedDisk};
use klamm_log::disk::{self, Disk};
use klamm_net::{Network, TcpNetwork};
use klamm_protocol::messages::MetadataRequest;

const ONE: &[&str] = &["log.dirs=/a"];
const TWO: &[&str] = &["log.dirs=/a,/b", "metadata.log.dir=/a"];
/// The voters stand in the metadata log, by node and directory.
const DYNAMIC: &[&str] = &[
    "log.dirs=/b,/a",
    "metadata.log.dir=/a",
    "controller.quorum.bootstrap.servers=127.0.0.1:0",
];

/// A disk with the directories of a broker that ran and was stopped.
fn used(settings: &[&str]) -> SimulatedDisk {
    let disk = SimulatedDisk::seeded(1);
    Node::on_disk(&disk, settings).started().stop();
    disk
}

/// Why a start is refused.
fn refused(disk: &SimulatedDisk, settings: &[&str]) -> String {
    let mut node = Node::on_disk(disk, settings);
    node.begin();
    node.refusal()
}

fn replace(disk: &SimulatedDisk, path: &str, content: &str) {
    disk::replace_file(disk, Path::new(path), content.as_bytes(), true).unwrap();
}

#[test]
fn a_broker_starts_again_where_it_stopped() {
    let disk = used(TWO);
    for _ in 0..2 {
        disk.restart(Crash::Power);
        Node::on_disk(&disk, TWO).started().stop();
    }
}

#[test]
fn lost_metadata_is_no_new_cluster() {
    let disk = used(TWO);
    let (folder, lost) = (
        Path::new("/a/__cluster_metadata-0"),
        Path::new("/b/__cluster_metadata-0"),
    );
    disk.rename(folder, lost).unwrap();
    assert_eq!(
        refused(&disk, TWO),
        "log directory /b has the metadata log, but metadata.log.dir is /a. Set metadata.log.dir to /b"
    );
    disk.rename(lost, Path::new("/lost")).unwrap();
    let error = "/a/__cluster_metadata-0: the metadata log is missing. This node is the only voter, so it cannot \
        fetch the metadata from offset 0 onward from another node. Run `klamm quorum recover` with this node's \
        configuration, and with `--from` for the \
        directory of each other node. If the cluster has never run, empty the directory instead";
    assert_eq!(refused(&disk, TWO), error);
    disk.create_dir(folder).unwrap();
    assert_eq!(refused(&disk, TWO), error);
    disk.remove(Path::new("/a/.klamm-quorum")).unwrap();
    assert_eq!(refused(&disk, TWO), error);

    disk.remove_dir(folder).unwrap();
    disk.remove(Path::new("/a/meta.properties")).unwrap();
    assert_eq!(
        refused(&disk, TWO),
        "log directory /b belongs to a cluster, but the metadata directory /a has no meta.properties. If it is a new \
         disk, run `klamm format --ignore-formatted`. Otherwise write /a/meta.properties again, with the lines \
         version=1, node.id=1 and the cluster.id of the other nodes"
    );
}

#[test]
fn a_damaged_identity_is_written_again_as_the_refusal_says() {
    let disk = used(DYNAMIC);
    replace(&disk, "/a/meta.properties", "");
    let error = refused(&disk, DYNAMIC);
    let (_, lines) = error.split_once("with the lines ").expect(&error);

    let text = lines.replace(", ", "\n").replace(" and ", "\n");
    replace(&disk, "/a/meta.properties", &text);
    Node::on_disk(&disk, DYNAMIC).started().stop();
}

#[test]
fn a_damaged_bootstrap_checkpoint_is_named_with_the_next_step() {
    let disk = used(ONE);
    replace(&disk, "/a/bootstrap.checkpoint", "no snapshot");
    disk.erase(Path::new("/a/__cluster_metadata-0")).unwrap();
    disk.erase(Path::new("/a/.klamm-quorum")).unwrap();
    disk.erase(Path::new("/a/recovery-point-offset-checkpoint"))
        .unwrap();
    let error = refused(&disk, ONE);
    assert!(error.starts_with("/a/bootstrap.checkpoint: "), "{error}");
    assert!(error.ends_with("or format the node again"), "{error}");
}

#[test]
fn directories_with_partitions_are_not_formatted() {
    let disk = SimulatedDisk::seeded(1);
    disk.create_dir(Path::new("/a/topic-0")).unwrap();
    let error = "log directory /a has no meta.properties, but is not empty: it has topic-0";
    assert_unformatted(&refused(&disk, ONE), error);

    let disk = used(ONE);
    disk.remove(Path::new("/a/meta.properties")).unwrap();
    let error =
        "log directory /a has no meta.properties, but is not empty: it has __cluster_metadata-0";
    assert_unformatted(&refused(&disk, ONE), error);

    let disk = used(ONE);
    disk.create_dir(Path::new("/b/topic-0")).unwrap();
    let error = "log directory /b has no meta.properties, but is not empty: it has topic-0";
    assert_unformatted(&refused(&disk, TWO), error);
}

fn assert_unformatted(refusal: &str, cause: &str) {
    let advised = format!("{cause}. If the directory belongs to this node, write ");
    assert!(refusal.starts_with(&advised), "{refusal}");
}

/// Wherever the power fails during the first start, the next one succeeds.
#[test]
fn the_first_start_may_be_interrupted_anywhere() {
    interrupt_first_start(7);
}

#[test]
#[ignore = "stress: starts a node 320 times"]
fn stress_the_first_start_may_be_interrupted_anywhere() {
    interrupt_first_start(1);
}

fn interrupt_first_start(stride: usize) {
    for stop in (0..60).chain((60..240).step_by(9)).step_by(stride) {
        for settings in [TWO, DYNAMIC] {
            let disk = SimulatedDisk::seeded(stop);
            disk.crash_after(stop);
            let mut node = Node::on_disk(&disk, settings);
            node.begin();
            let _ = node.end_of_start();
            node.kill();

            disk.restart(Crash::Power);
            node.begin();
            node.end_of_start()
                .unwrap_or_else(|error| panic!("stop {stop}: {error}"));
            node.stop();
        }
    }
}

#[test]
fn a_directory_that_is_named_twice_counts_once() {
    let disk = used(&["log.dirs=/a"]);
    Node::on_disk(&disk, &["log.dirs=/a,/a/"]).started().stop();
}

#[test]
fn directories_of_several_clusters_are_refused() {
    let disk = used(&["log.dirs=/a", "metadata.log.dir=/m"]);
    Node::on_disk(&disk, &["log.dirs=/b", "metadata.log.dir=/n"])
        .started()
        .stop();
    let error = refused(&disk, &["log.dirs=/a", "metadata.log.dir=/n"]);
    assert!(
        error.starts_with("log directory /n: belongs to node 1 of cluster "),
        "{error}"
    );
}

#[test]
fn a_wrong_log_start_in_the_checkpoint_deletes_no_metadata() {
    let disk = used(ONE);
    let segment = Path::new("/a/__cluster_metadata-0/00000000000000000000.log");
    for offset in [5, 5000] {
        let before = disk::read_file(&disk, segment, 100_000).unwrap();
        let checkpoint = format!("0\n1\n__cluster_metadata 0 {offset}\n");
        replace(&disk, "/a/log-start-offset-checkpoint", &checkpoint);
        Node::on_disk(&disk, ONE).started().stop();
        let after = disk::read_file(&disk, segment, 100_000).unwrap();
        assert!(after.starts_with(&before));
    }
}

/// A node that stopped while a loaded snapshot took the log's place: to followers the older one would stand
/// for the log's beginning.
#[test]
fn snapshots_before_the_metadata_logs_start_are_removed() {
    let disk = used(ONE);
    let folder = Path::new("/a/__cluster_metadata-0");
    let [older, newer] = [
        "00000000000000000000-0000000000",
        "00000000000000001000-0000000001",
    ]
    .map(|id| folder.join(format!("{id}.checkpoint")));
    let snapshot = disk::read_file(&disk, &older, 10_000).unwrap();
    disk::replace_file(&disk, &newer, &snapshot, true).unwrap();
    Node::on_disk(&disk, ONE).started().stop();
    assert!(disk.metadata(&newer).is_ok());
    assert!(disk.metadata(&older).is_err());
}

#[test]
fn a_node_that_is_no_voter_does_not_wait_for_ever() {
    let disk = used(DYNAMIC);
    let path = Path::new("/a/meta.properties");
    let meta = String::from_utf8(disk::read_file(&disk, path, 1000).unwrap()).unwrap();
    let id = meta
        .lines()
        .find_map(|line| line.strip_prefix("directory.id="))
        .unwrap();
    replace(
        &disk,
        "/a/meta.properties",
        &meta.replace(id, "AAAAAAAAAAAAAAAAAAAABw"),
    );
    assert_eq!(
        refused(&disk, DYNAMIC),
        "/a/__cluster_metadata-0: node 1 with directory id AAAAAAAAAAAAAAAAAAAABw is not a voter of the metadata quorum. \
         List the other controllers in controller.quorum.bootstrap.servers. If none is left, run `klamm \
         quorum recover`"
    );
}

#[test]
fn a_start_whose_controller_ends_says_why() {
    let disk = used(ONE);
    disk.inject(Fault::always(
        Operation::Sync,
        "/a/__cluster_metadata-0",
        io::ErrorKind::Other,
    ));
    let error = refused(&disk, ONE);
    assert!(error.contains("/a/__cluster_metadata-0"), "{error}");
}

/// A directory of its own for the metadata log is unclean while the broker runs.
#[test]
fn the_metadata_directory_loses_its_mark_of_a_clean_stop() {
    let settings = &["log.dirs=/a", "metadata.log.dir=/m"];
    let disk = used(settings);
    let mark = Path::new("/m/.kafka_cleanshutdown");
    assert!(disk.metadata(mark).is_ok());
    let mut node = Node::on_disk(&disk, settings).started();
    assert!(disk.metadata(mark).is_err());
    node.stop();
    assert!(disk.metadata(mark).is_ok());
}

#[test]
fn listeners_without_a_host_are_found_under_the_machines_name() {
    let everywhere = [DYNAMIC, &["listeners=PLAINTEXT://:0,CONTROLLER://:0"]].concat();
    let mut node = Node::on_disk(&SimulatedDisk::seeded(1), &everywhere).started();
    let name = TcpNetwork
        .host_name()
        .unwrap_or_else(|| "localhost".to_owned());
    let metadata = node.ask(&MetadataRequest::default(), 12);
    assert_eq!(metadata.brokers[0].host, name);
    let quorum = node.ask(&requests::describe_quorum(), 2);
    assert_eq!(quorum.nodes[0].listeners[0].host, name);
    node.stop();
}

//! A stack from one file: `klamm dev` and the image apply it once, and come back after a kill or lost topics.

use std::fs;
use std::path::Path;

use klamm_harness::process::{Server, free_port};
use klamm_harness::waiting::until;

use super::container::{entry, health};
use super::dev::get;
use crate::binary::{Broker, Run, command};

const STACK: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../examples/definitions/stack.yaml"
);
const READY: &str = "everything is ready";

/// A running `klamm dev`, with the URLs of its services.
pub(super) struct Dev {
    pub(super) broker: Broker,
    registry: String,
    connect: String,
}

impl Dev {
    pub(super) fn start(folder: &Path, options: &[&str]) -> Self {
        Self::start_on(0, folder, options)
    }

    /// The same with this port for the broker, and the next one for the controller.
    pub(super) fn start_on(port: u16, folder: &Path, options: &[&str]) -> Self {
        // Services that start again take the same ports, which no other test may get meanwhile.
        let services = ["registry", "connect", "console", "catalog"]
            .map(|service| format!("--{service}-port={}", free_port().unwrap()));
        let mut dev = command(&["dev", "--set=offsets.topic.num.partitions=1"]);
        dev.arg(format!("--port={port}"))
            .args(services)
            .args(options)
            .env("NOTES_FILE", folder.join("notes.txt"))
            .current_dir(folder);
        let server = Server::launch(dev).unwrap();
        server.wait_for(READY);

        Self {
            registry: address(&server, "registry"),
            connect: address(&server, "Connect"),
            broker: Broker {
                address: address(&server, "broker"),
                server,
            },
        }
    }

    fn apply(&self, file: &str, options: &[&str]) -> Run {
        let services = ["--registry", &self.registry, "--connect", &self.connect];
        self.broker
            .klamm(&[&["apply", file], &services[..], options].concat())
    }
}

/// Returns the address that `klamm dev` has printed for a part.
pub(super) fn address(server: &Server, part: &str) -> String {
    let line = server.wait_for(&format!("  {part} "));
    line.split_whitespace().last().unwrap().to_owned()
}

fn wait_for_note(folder: &Path, note: &str) {
    until(note, || {
        let notes = fs::read_to_string(folder.join("notes.txt")).unwrap_or_default();
        notes.contains(note).then_some(())
    });
}

#[test]
fn a_start_after_a_kill_repeats_nothing_and_waits_for_no_session() {
    let folder = tempfile::tempdir().unwrap();
    // With these sessions, a start that waited for the members of the killed run would never be ready.
    let options = [
        &format!("--apply={STACK}"),
        "--connect-set=session.timeout.ms=1800000",
        "--connect-set=rebalance.timeout.ms=1800000",
        "--connect-set=consumer.session.timeout.ms=1800000",
        "--connect-set=consumer.max.poll.interval.ms=1800000",
        "--connect-set=offset.storage.partitions=2",
    ];
    let dev = Dev::start(folder.path(), &options);
    assert!(get(&dev.connect, "/connectors").contains("notes-to-file"));
    assert!(dev.broker.out(&["topic", "list"]).contains("dlq.mails"));
    let offsets = dev
        .broker
        .out(&["topic", "offsets", "connect-offsets", "--json"]);
    assert_eq!(offsets.matches("\"end\"").count(), 2, "{offsets}");
    wait_for_note(folder.path(), "hello");
    dev.broker.kill();

    let dev = Dev::start(folder.path(), &options);
    let orders = [
        "consume",
        "orders",
        "-e",
        "--schema",
        "--registry",
        &dev.registry,
    ];
    assert_eq!(
        dev.broker.out(&orders),
        "{\"id\":1,\"item\":\"tea\"}\n{\"id\":2,\"item\":\"rope\"}\n"
    );
    assert_eq!(dev.apply(STACK, &["--check"]).code, 0);
    dev.broker.out_with_input(&["produce", "notes"], b"again\n");
    wait_for_note(folder.path(), "again");

    // A record that does not fit its schema keeps all records out of its topic.
    let changed = fs::read_to_string(STACK)
        .unwrap()
        .replace("orders", "returns")
        .replace("id: 2", "id: two")
        .replace("topics: notes", "topics: returns");
    let file = folder.path().join("changed.yaml");
    fs::write(&file, changed).unwrap();
    let run = dev.apply(file.to_str().unwrap(), &["--execute"]);
    assert!(
        run.out.contains("~ connector notes-to-file: topics\n")
            && run.err.contains("the value of record 2"),
        "{run:?}"
    );
    assert_eq!(dev.broker.consume("returns"), [""; 0]);
}

#[test]
fn the_services_outlast_the_deletion_of_their_topics() {
    let folder = tempfile::tempdir().unwrap();
    let options = ["--connect-set=offset.storage.partitions=1"];
    let dev = Dev::start(folder.path(), &options);
    dev.broker.out(&["topic", "create", "orders"]);
    let spared = dev.broker.klamm(&["topic", "delete", "^.*"]);
    assert_eq!(spared.out, "deleted orders\n");

    let listed = dev.broker.out(&["topic", "list"]);
    assert_eq!(listed.lines().count(), 4, "{listed}");
    let delete = ["topic", "delete"].into_iter().chain(listed.lines());
    dev.broker.out(&delete.collect::<Vec<_>>());
    dev.broker.server.wait_for_nth(READY, 1);
    assert!(get(&dev.connect, "/connectors").contains("[]"));
    assert!(get(&dev.registry, "/subjects").contains("[]"));

    // Another client may create such a topic first, without compaction.
    let wrong = [
        "config",
        "set",
        "--topic",
        "_schemas",
        "cleanup.policy=delete",
    ];
    dev.broker.out(&wrong);
    dev.broker.stop();
    let dev = Dev::start(folder.path(), &options);
    let settings = dev
        .broker
        .out(&["config", "describe", "--topic", "_schemas"]);
    assert!(settings.contains("compact"), "{settings}");
}

#[test]
fn the_image_applies_a_file_and_its_services_work_behind_a_mapped_port() {
    let root = tempfile::tempdir().unwrap();
    let [bound, published, registry, console, rest] = [(); 5].map(|()| free_port().unwrap());
    let file = root.path().join("stack.yaml");
    let variables = format!(
        "KAFKA_NODE_ID=1 KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
        KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:{bound},CONTROLLER://127.0.0.1:0
        KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{published}
        KAFKA_CONTROLLER_QUORUM_VOTERS=1@127.0.0.1:0 KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0
        KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1 KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS=1
        KAFKA_KLAMM_REGISTRY_LISTENER=127.0.0.1:{registry} KAFKA_KLAMM_CONSOLE_LISTENER=127.0.0.1:{console}
        KAFKA_KLAMM_REST_LISTENER=127.0.0.1:{rest} KLAMM_APPLY={}",
        file.display()
    );
    let failure = |stack: &str| {
        fs::write(&file, stack).unwrap();
        let mut start = entry(root.path(), &variables);
        let run = Run::from(start.output().unwrap());
        assert!(run.code != 0 && !run.out.contains("started"), "{run:?}");
        run.err
    };
    let stack = fs::read_to_string(STACK).unwrap();
    assert!(failure(&stack).contains("KLAMM_CONNECT_URL"));
    assert!(failure("records: {lost: [{value: x}]}").contains("add it to the topics section"));
    let keyless = "topics: {a: {settings: {cleanup.policy: compact}}}\nrecords: {a: [{value: x}]}";
    assert!(failure(keyless).contains("each of its records needs a key"));

    fs::write(&file, stack.split_once("connectors:").unwrap().0).unwrap();
    let server = Server::launch(entry(root.path(), &variables)).unwrap();
    server.wait_for("Kafka Server started");
    assert_eq!(health(root.path()), 0);
    let page = |port: u16, path| get(&format!("127.0.0.1:{port}"), path);
    assert!(page(registry, "/subjects").contains("orders-value"));
    assert!(page(console, "/topics/orders").contains("rope"));
    assert!(page(rest, "/topics").contains("dlq.mails"));
}

//! Nodes that are started as an image starts them: from variables, under a script's name, with a health check.

use std::fs::File;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use klamm_harness::process::{Process, Server, free_ports_from};
use klamm_harness::waiting::until;

use crate::binary::{Broker, Run, command};

const ID: &str = "q1Sh-9_ISia_zwGINzRvyQ";
const ALONE: &str = "KAFKA_NODE_ID=7 KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
    KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0 KAFKA_CONTROLLER_QUORUM_VOTERS=7@127.0.0.1:0";

fn with(mut command: Command, variables: &str) -> Command {
    command
        .envs(
            variables
                .split_whitespace()
                .filter_map(|pair| pair.split_once('=')),
        )
        .stderr(Stdio::piped());
    command
}

/// The entry command of Apache's image, with `root` for the container's file system.
pub(super) fn entry(root: &Path, variables: &str) -> Command {
    let mut entry = with(command(&["--root", root.to_str().unwrap()]), variables);
    entry
        .arg0("/etc/kafka/docker/run")
        .env("KLAMM_HEALTH_SOCKET", root.join("health"));
    entry
}

pub(super) fn health(root: &Path) -> i32 {
    Run::from(
        command(&["container", "health"])
            .env("KLAMM_HEALTH_SOCKET", root.join("health"))
            .output()
            .unwrap(),
    )
    .code
}

/// Returns the node and its log so far.
fn start(command: Command) -> (Broker, String) {
    let broker = Broker::run(command);
    let said = broker.server.log();
    (broker, said)
}

#[test]
fn the_first_start_formats_and_later_ones_keep_to_that_cluster() {
    let root = tempfile::tempdir().unwrap();
    assert_eq!(health(root.path()), 1);
    let (broker, said) = start(entry(root.path(), &format!("{ALONE} CLUSTER_ID={ID}")));
    assert!(said.contains(&format!("node 7 of cluster {ID}")), "{said}");
    assert_eq!(health(root.path()), 0);
    broker.out(&["topic", "create", "kept"]);
    broker.stop();
    assert_eq!(health(root.path()), 1);

    let other: Run = entry(root.path(), &format!("{ALONE} CLUSTER_ID=another"))
        .output()
        .unwrap()
        .into();
    assert!(
        other.code == 1 && other.err.contains(&format!("belongs to cluster {ID}")),
        "{other:?}"
    );
    let (broker, _) = start(entry(root.path(), ALONE));
    assert_eq!(broker.out(&["topic", "list"]), "kept\n");
    assert_eq!(health(root.path()), 0);
    drop(broker);

    std::fs::remove_file(root.path().join("var/lib/kafka/data/meta.properties")).unwrap();
    let damaged: Run = entry(root.path(), ALONE).output().unwrap().into();
    assert!(
        damaged.code == 1 && damaged.err.contains("has no meta.properties"),
        "{damaged:?}"
    );
}

#[test]
fn a_file_for_zookeeper_starts_in_confluents_steps_and_says_so_on_standard_output() {
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(root.path().join("etc/kafka")).unwrap();
    let variables = "KAFKA_ZOOKEEPER_CONNECT=127.0.0.1:1 KAFKA_BROKER_ID=0
        KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0,";
    for step in ["configure", "ensure"] {
        let done: Run = entry(root.path(), variables)
            .args(["--step", step])
            .output()
            .unwrap()
            .into();
        assert_eq!((done.code, done.err.as_str()), (0, ""));
    }

    // A `Server` would put both outputs into one log.
    let out = root.path().join("out");
    let err = root.path().join("err");
    let mut launch = entry(root.path(), variables);
    launch.args(["--step", "launch"]);
    launch.stdout(File::create(&out).unwrap());
    launch.stderr(File::create(&err).unwrap());
    let _broker = Process::spawn(&mut launch).unwrap();

    let read = |file: &Path| std::fs::read_to_string(file).unwrap();
    until("a line on standard output", || read(&out).contains('\n'));
    let said = read(&err);
    assert!(said.contains("runs as a cluster of its own"), "{said}");
    let line = read(&out);
    assert!(
        line.starts_with("[KafkaServer id=0] started: Kafka Server started"),
        "{line}"
    );
}

#[test]
fn three_nodes_in_bitnamis_spelling_form_a_quorum_with_logins() {
    let base = free_ports_from(&[0, 1, 2]).unwrap();
    let directories = [
        "AAAAAAAAAAAAAAAAAAAB0A",
        "AAAAAAAAAAAAAAAAAAAB0Q",
        "AAAAAAAAAAAAAAAAAAAB0g",
    ];
    let servers = [0, 1, 2].map(|id| format!("127.0.0.1:{}", base + id));
    let voters = [0, 1, 2]
        .map(|id| format!("{id}@{}:{}", servers[id], directories[id]))
        .join(",");
    let roots = [0, 1, 2].map(|_| tempfile::tempdir().unwrap());
    let passwords = roots[0].path().join("passwords");
    std::fs::write(&passwords, "first,second\n").unwrap();
    let launched = [0, 1, 2].map(|id| {
        let variables = format!(
            "KAFKA_CFG_NODE_ID={id} KAFKA_CFG_PROCESS_ROLES=controller,broker KAFKA_KRAFT_CLUSTER_ID={ID}
            KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS={} KAFKA_INITIAL_CONTROLLERS={voters}
            KAFKA_CFG_LISTENERS=INTERNAL://127.0.0.1:0,CONTROLLER://{} KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
            KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
            KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INTERNAL KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256
            KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN KAFKA_CONTROLLER_PASSWORD=c KAFKA_INTER_BROKER_PASSWORD=b
            KAFKA_CLIENT_USERS=ann,bo KAFKA_CLIENT_PASSWORDS_FILE={}",
            servers.join(","),
            servers[id],
            passwords.display()
        );
        Server::launch(entry(roots[id].path(), &variables)).unwrap()
    });
    let nodes = launched.map(|server| Broker {
        address: server.address_of("INTERNAL"),
        server,
    });
    let as_bo = |mechanism: &str, module: &str, password: &str| {
        let settings = [
            "security.protocol=SASL_PLAINTEXT".to_owned(),
            format!("sasl.mechanism={mechanism}"),
            format!(
                "sasl.jaas.config={module}LoginModule required username=\"bo\" password=\"{password}\";"
            ),
        ];
        let mut arguments = vec![
            "kafka-metadata-quorum",
            "--bootstrap-server",
            &nodes[0].address,
            "describe",
            "--replication",
        ];
        arguments.extend(
            settings
                .iter()
                .flat_map(|setting| ["--command-property", setting.as_str()]),
        );
        nodes[0].klamm(&arguments)
    };
    for (mechanism, module) in [("PLAIN", "Plain"), ("SCRAM-SHA-512", "Scram")] {
        let quorum = as_bo(mechanism, module, "second");
        assert_eq!(
            (
                quorum.out.matches("Leader").count(),
                quorum.out.matches("Follower").count()
            ),
            (1, 2),
            "{quorum:?}"
        );
        assert_eq!(as_bo(mechanism, module, "bitnami").code, 1);
    }
    assert!(
        roots[2]
            .path()
            .join("bitnami/kafka/data/meta.properties")
            .exists()
    );
}

#[test]
fn outside_an_image_variables_are_read_on_request_and_otherwise_named() {
    let folder = tempfile::tempdir().unwrap();
    let (own, named) = (folder.path().join("own"), folder.path().join("named"));
    let variables = format!("{ALONE} CLUSTER_ID={ID} KAFKA_LOG_DIRS={}", named.display());
    let plain = command(&[
        "start",
        "--listen",
        "127.0.0.1:0",
        "--data",
        own.to_str().unwrap(),
    ]);
    let (_broker, said) = start(with(plain, &variables));
    assert!(
        said.contains("KAFKA_LOG_DIRS, KAFKA_NODE_ID") && said.contains("node 1 of"),
        "{said}"
    );
    assert!(!named.exists());
    let (_broker, said) = start(with(command(&["start", "--from-env"]), &variables));
    assert!(
        said.contains(&format!("node 7 of cluster {ID}")) && named.join("meta.properties").exists(),
        "{said}"
    );
}

#[test]
fn systemd_hears_of_readiness_and_of_the_stop() {
    let folder = tempfile::tempdir().unwrap();
    let systemd = UnixDatagram::bind(folder.path().join("notify")).unwrap();
    systemd
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let heard = || {
        let mut bytes = [0; 64];
        let count = systemd.recv(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes[..count]).into_owned()
    };
    let node = command(&[
        "start",
        "--listen",
        "127.0.0.1:0",
        "--data",
        folder.path().join("data").to_str().unwrap(),
    ]);
    let (broker, _) = start(with(
        node,
        &format!("NOTIFY_SOCKET={}/notify", folder.path().display()),
    ));
    assert_eq!(heard(), "READY=1");
    broker.stop();
    assert_eq!(heard(), "STOPPING=1");
}

#[test]
fn a_running_node_feeds_the_watchdog_of_systemd() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let data = folder.path().join("data");
    let mut node = command(&["start", "--listen", "127.0.0.1:0", "--data"]);
    node.arg(data)
        .env("NOTIFY_SOCKET", socket)
        .env("WATCHDOG_USEC", "100000");
    let (_broker, _) = start(node);

    for expected in ["READY=1", "WATCHDOG=1", "WATCHDOG=1"] {
        let mut bytes = [0; 64];
        let count = systemd.recv(&mut bytes).unwrap();
        assert_eq!(String::from_utf8_lossy(&bytes[..count]), expected);
    }
}

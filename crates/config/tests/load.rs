//! From files and flags to a node: defaults, warnings, and every message.

use std::path::PathBuf;

use klamm_config::load::{self, LoadError, LoadedConfig, Options};
use klamm_config::{Listener, TopicConfig};

fn load_file(text: &str, options: Options) -> Result<LoadedConfig, LoadError> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("server.properties");
    std::fs::write(&path, text).unwrap();
    load::load(&Options {
        file: Some(path.clone()),
        ..options
    })
    .map_err(|error| shorten(error, &path))
}

/// Messages without the folder that holds the file.
fn shorten(mut error: LoadError, path: &std::path::Path) -> LoadError {
    for problem in &mut error.problems {
        use load::{Origin, Problem};
        match problem {
            Problem::Unknown {
                origin: Origin::File(file, _),
                ..
            }
            | Problem::Value {
                origin: Origin::File(file, _),
                ..
            }
            | Problem::ZooKeeper {
                origin: Origin::File(file, _),
            }
            | Problem::Unresolved {
                origin: Origin::File(file, _),
                ..
            }
            | Problem::File { path: file, .. }
                if file == path =>
            {
                *file = PathBuf::from("f")
            }
            _ => {}
        }
    }
    error
}

fn refused(text: &str) -> String {
    load_file(text, Options::default())
        .map(drop)
        .unwrap_err()
        .to_string()
}

fn shown(listeners: &[Listener]) -> Vec<String> {
    let host = |listener: &Listener| listener.host.clone().unwrap_or_default();
    listeners
        .iter()
        .map(|l| format!("{}://{}:{}", l.name, host(l), l.port))
        .collect()
}

const BROKER_AND_CONTROLLER: &str = "
process.roles=broker,controller
node.id=3
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
controller.quorum.voters=3@c3:9093,4@c4:9093
log.dirs=/a,/b
";

#[test]
fn without_settings_a_node_is_of_its_own() {
    let LoadedConfig {
        node,
        broker,
        warnings,
        ..
    } = load::load(&Options::default()).unwrap();
    assert_eq!(
        (node.node_id, node.roles.broker, node.roles.controller),
        (1, true, true)
    );
    assert_eq!(
        shown(&node.broker_listeners),
        ["PLAINTEXT://127.0.0.1:9092"]
    );
    assert_eq!(
        shown(&node.controller_listeners),
        ["CONTROLLER://127.0.0.1:9093"]
    );
    assert_eq!(
        shown(&node.advertised_broker_listeners),
        ["PLAINTEXT://127.0.0.1:9092"]
    );
    assert_eq!(node.voters[0].address.to_string(), "127.0.0.1:9093");
    assert_eq!((node.voters[0].id, node.voters.len()), (1, 1));
    let data = std::env::current_dir().unwrap().join("klamm-data");
    assert_eq!(
        (&node.log_dirs[..], &node.metadata_log_dir),
        (std::slice::from_ref(&data), &data)
    );
    assert_eq!(
        (
            broker.offsets_topic_replication_factor,
            broker.group_initial_rebalance_delay_ms
        ),
        (1, 0)
    );
    assert_eq!(
        (node.metrics_listener, node.worker_threads, warnings),
        (None, 0, vec![])
    );
}

#[test]
fn flags_come_before_the_file_and_the_file_before_defaults() {
    let options = Options {
        set: [
            "num.partitions=7",
            "log.retention.hours = 1",
            "klamm.metrics.listener=127.0.0.1:9644",
        ]
        .map(String::from)
        .into(),
        data: Some(PathBuf::from("/data")),
        listen: Some("[::1]:19092".to_owned()),
        file: None,
    };
    let loaded = load_file(
        "num.partitions=3\nlog.dir=/old\nbroker.id=5\nnum.io.threads=4\n",
        options,
    )
    .unwrap();
    assert_eq!(loaded.broker.num_partitions, 7);
    assert_eq!(
        TopicConfig::defaults(&loaded.layers).retention_ms,
        3_600_000
    );
    assert_eq!(loaded.node.node_id, 5);
    assert_eq!(loaded.node.voters[0].id, 5);
    assert_eq!(loaded.node.log_dirs, [PathBuf::from("/data")]);
    assert_eq!(
        shown(&loaded.node.broker_listeners),
        ["PLAINTEXT://::1:19092"]
    );
    assert_eq!(
        shown(&loaded.node.controller_listeners),
        ["CONTROLLER://127.0.0.1:19093"]
    );
    assert_eq!(
        loaded.node.metrics_listener.unwrap().to_string(),
        "127.0.0.1:9644"
    );
}

#[test]
fn a_server_properties_file_works_as_it_is() {
    let LoadedConfig { node, broker, .. } =
        load_file(BROKER_AND_CONTROLLER, Options::default()).unwrap();
    assert_eq!(node.log_dirs, ["/a", "/b"].map(PathBuf::from));
    assert_eq!(
        shown(&node.advertised_broker_listeners),
        ["PLAINTEXT://:9092"]
    );
    assert_eq!(
        shown(&node.advertised_controller_listeners),
        ["CONTROLLER://c3:9093"]
    );
    assert_eq!(node.inter_broker_listener, "PLAINTEXT");
    assert_eq!(broker.offsets_topic_replication_factor, 3);
}

#[test]
fn what_has_no_effect_is_told() {
    let text = "num.io.threads=9\nnum.network.threads=3\nsasl.login.class=a.B\nsuper.users=User:a\n\
                zookeeper.session.timeout.ms=1\nlistener.name.a.num.partitions=5\nnum.partitions=2\nnum.partitions=3\n";
    let loaded = load_file(text, Options::default()).unwrap();
    let warnings: Vec<_> = loaded.warnings.iter().map(ToString::to_string).collect();
    let texts: Vec<_> = warnings
        .iter()
        .map(|text| text.rsplit_once("server.properties").unwrap().1)
        .collect();
    assert_eq!(
        texts,
        [
            ":7: num.partitions is set again later, which overrides this value",
            ":6: listener.name.a.num.partitions has no effect: set it for the node, without a \
             listener.name.<listener> prefix",
            ":1: num.io.threads has no effect: it does not apply to Klamm",
            ":3: sasl.login.class has no effect: Klamm loads no Java classes",
            ":5: zookeeper.session.timeout.ms no longer exists since Kafka 4.0 and has no effect",
        ]
    );
    assert_eq!(loaded.broker.num_partitions, 3);
}

#[test]
fn all_that_is_wrong_is_told_with_its_place() {
    let text = "num.partitions=0\n\nlog.dirrs=/a\nlistener.name.x.max.connections=-1\n";
    assert_eq!(
        refused(text),
        "f:4: Invalid value -1 for configuration listener.name.x.max.connections: must be at least 0\n\
         f:3: there is no setting log.dirrs; did you mean log.dirs?\n\
         f:1: Invalid value 0 for configuration num.partitions: must be at least 1"
    );
    assert_eq!(
        refused("a=\\u00"),
        "f: line 1: \\u must be followed by four hexadecimal digits"
    );
    assert_eq!(
        refused("zookeeper.connect=z:2181"),
        "f:1: zookeeper.connect is for ZooKeeper clusters; since Kafka 4.0 a node needs process.roles"
    );
}

/// Editors add marks, images and plugins add names of their own; Kafka starts with all of these.
#[test]
fn files_that_kafka_starts_with_are_taken() {
    let lines = [
        "# a comment",
        "broker.rack=Z\u{fc}rich",
        "kraft.mode=true",
        "port=9092",
        "num.partitions=4",
        "",
        "",
    ];
    let utf_8 = format!("\u{feff}{}", lines.join("\r\n")).into_bytes();
    let utf_16 = String::from_utf8(utf_8.clone())
        .unwrap()
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for (bytes, rack, notes) in [(utf_8, "Z\u{c3}\u{bc}rich", 3), (utf_16, "Z\u{fc}rich", 2)] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), &bytes).unwrap();
        let options = Options {
            file: Some(file.path().to_owned()),
            ..Options::default()
        };
        let loaded = load::load(&options).unwrap();
        assert_eq!(
            (loaded.node.rack.as_deref(), loaded.broker.num_partitions),
            (Some(rack), 4)
        );
        let warnings: Vec<_> = loaded.warnings.iter().map(ToString::to_string).collect();
        assert_eq!(warnings.len(), notes, "{warnings:?}");
        assert!(
            warnings
                .iter()
                .any(|text| text.contains(":3: kraft.mode is not a setting")),
            "{warnings:?}"
        );
    }
}

#[test]
fn values_that_stand_elsewhere_are_filled_in_or_refused() {
    let provider = "config.providers=env\n\
                    config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n";
    let text =
        format!("{provider}broker.rack=${{env:CARGO_PKG_NAME}}-1\nmy.own=${{env:NO_SUCH}}\n");
    let loaded = load_file(&text, Options::default()).unwrap();
    assert_eq!(loaded.node.rack.as_deref(), Some("klamm-config-1"));
    assert_eq!(
        loaded
            .warnings
            .iter()
            .map(|warning| &*warning.name)
            .collect::<Vec<_>>(),
        ["my.own"]
    );
    assert_eq!(
        refused(&format!("{provider}log.dirs=/a,${{env:NO_SUCH}}\n")),
        "f:3: log.dirs: ${env:NO_SUCH} has no value: the environment variable NO_SUCH is not set"
    );
    assert!(refused("log.dirs=${env:HOME}\n").contains("config.providers does not list env"));
}

#[test]
fn flags_that_are_wrong_are_told() {
    let cases = [
        (
            Some("num.partitions"),
            None,
            "--set num.partitions: write it as name=value",
        ),
        (
            Some("ssl.client.aut=required"),
            None,
            "--set: there is no setting ssl.client.aut; did you mean ssl.client.auth?",
        ),
        (
            None,
            Some("9092"),
            "--listen 9092: 9092 is not of the form host:port",
        ),
        (
            None,
            Some("h:99999"),
            "--listen h:99999: 99999 is not a port: it must be from 0 to 65535",
        ),
        (
            Some("listeners=A://:1"),
            Some("h:1"),
            "--listen h:1: the setting listeners is set as well; use either it or --listen",
        ),
        (
            Some("process.roles=broker"),
            Some("h:1"),
            "--listen h:1: the settings specify process.roles; set listeners there instead",
        ),
    ];
    for (set, listen, expected) in cases {
        let set = set.map(str::to_owned).into_iter().collect();
        let error = load::load(&Options {
            set,
            listen: listen.map(str::to_owned),
            ..Options::default()
        })
        .unwrap_err();
        assert_eq!(error.to_string(), expected);
    }
    let missing = Options {
        file: Some(PathBuf::from("/no/such")),
        ..Options::default()
    };
    assert_eq!(
        load::load(&missing).unwrap_err().to_string(),
        "/no/such: No such file or directory (os error 2)"
    );
}

/// Each change to a good file, and what is then wrong.
const CONFLICTS: &[(&str, &str)] = &[
    (
        "broker.id=4",
        "node.id (3) and its old name broker.id (4) must be the same",
    ),
    (
        "controller.quorum.voters=4@c4:9093",
        "controller.quorum.voters must contain this node, 3, because process.roles includes controller",
    ),
    (
        "controller.quorum.voters=",
        "either controller.quorum.voters or controller.quorum.bootstrap.servers must name the controllers",
    ),
    (
        "controller.listener.names=OTHER",
        "listeners contains CONTROLLER, but listener.security.protocol.map defines no security protocol for it",
    ),
    (
        "controller.listener.names=CONTROLLER,PLAINTEXT",
        "a broker needs a listener that is not in controller.listener.names",
    ),
    (
        "controller.listener.names=CONTROLLER,OTHER",
        "controller.listener.names contains OTHER, but listeners does not",
    ),
    (
        "process.roles=broker",
        "controller.quorum.voters must not contain this node, 3, because process.roles does not include controller",
    ),
    (
        "process.roles=broker\ncontroller.quorum.voters=4@c:1",
        "listeners contains the controller listener CONTROLLER (see controller.listener.names), but this node \
         is not a controller",
    ),
    (
        "process.roles=controller",
        "listeners contains PLAINTEXT, but a dedicated controller may have only the listeners in \
         controller.listener.names",
    ),
    (
        "listeners=PLAINTEXT://:9092",
        "controller.listener.names contains CONTROLLER, but listeners does not",
    ),
    (
        "listeners=CONTROLLER://:9093",
        "a broker needs a listener that is not in controller.listener.names",
    ),
    (
        "listeners=PLAINTEXT:9092",
        "listeners: PLAINTEXT:9092 is not of the form NAME://host:port",
    ),
    (
        "listeners=PLAINTEXT://:1,CONTROLLER://:1",
        "listeners: PLAINTEXT and CONTROLLER have the same port, 1",
    ),
    (
        "listeners=PLAINTEXT://:1,PLAINTEXT://:2,CONTROLLER://:3",
        "listeners contains PLAINTEXT twice",
    ),
    (
        "listeners=X://:1,CONTROLLER://:3",
        "listeners contains X, but listener.security.protocol.map defines no security protocol for it",
    ),
    (
        "advertised.listeners=PLAINTEXT://0.0.0.0:9092",
        "advertised.listeners cannot use 0.0.0.0, because clients cannot connect to it: specify an address that \
         they can reach",
    ),
    (
        "listeners=PLAINTEXT://0.0.0.0:9092,CONTROLLER://:1",
        "advertised.listeners cannot use 0.0.0.0, because clients cannot connect to it: specify an address that \
         they can reach",
    ),
    (
        "listener.security.protocol.map=PLAINTEXT:TLS",
        "listener.security.protocol.map: TLS is not a security protocol; expected one of PLAINTEXT, SSL, \
         SASL_PLAINTEXT, SASL_SSL",
    ),
    (
        "listener.security.protocol.map=PLAINTEXT",
        "listener.security.protocol.map: PLAINTEXT is not of the form NAME:PROTOCOL",
    ),
    (
        "inter.broker.listener.name=X",
        "inter.broker.listener.name is X, but listener.security.protocol.map defines no security protocol for it",
    ),
    (
        "inter.broker.listener.name=SSL",
        "inter.broker.listener.name is SSL, but the advertised listeners are PLAINTEXT",
    ),
    (
        "inter.broker.listener.name=PLAINTEXT\nsecurity.inter.broker.protocol=PLAINTEXT",
        "only one of inter.broker.listener.name and security.inter.broker.protocol can be set",
    ),
    (
        "listener.security.protocol.map=A:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         advertised.listeners=PLAINTEXT://h:1,A://h:2",
        "advertised.listeners contains A, PLAINTEXT, not all of which are in listeners",
    ),
    (
        "replica.selector.class=com.example.Nearest",
        "replica.selector.class is com.example.Nearest, but Klamm supports only \
         org.apache.kafka.common.replica.RackAwareReplicaSelector",
    ),
    (
        "authorizer.class.name=org.example.Mine",
        "authorizer.class.name is org.example.Mine, but Klamm supports only \
         org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    (
        "create.topic.policy.class.name=a.B",
        "create.topic.policy.class.name is a.B, but Klamm cannot run Java classes, so its restrictions would not be \
         enforced; remove the setting and use topic rules instead, see `klamm manual topic-rules`",
    ),
    (
        "alter.config.policy.class.name=a.B",
        "alter.config.policy.class.name is a.B, but Klamm cannot run Java classes, so its restrictions would not be \
         enforced; remove the setting and use topic rules instead, see `klamm manual topic-rules`",
    ),
    (
        "client.quota.callback.class=a.B",
        "client.quota.callback.class is a.B, but Klamm cannot run Java classes, so its restrictions would not be \
         enforced; remove the setting and use quotas for users and client ids instead, see `klamm manual quotas`",
    ),
    (
        "security.providers=a.B",
        "security.providers is a.B, but Klamm cannot run Java classes, so its restrictions would not be enforced; \
         remove the setting and use the built-in TLS settings instead, see `klamm manual tls`",
    ),
    (
        "klamm.metrics.listener=9644",
        "klamm.metrics.listener: 9644 is not of the form host:port",
    ),
    ("log.roll.ms=0", "log.roll.ms (0) must be at least 1"),
    (
        "log.roll.jitter.ms=-1",
        "log.roll.jitter.ms (-1) must be at least 0",
    ),
    (
        "log.retention.minutes=0",
        "log.retention.ms must be -1 or at least 1",
    ),
    (
        "log.cleaner.dedupe.buffer.size=1048576",
        "log.cleaner.dedupe.buffer.size must be more than 1 MiB for each of log.cleaner.threads",
    ),
    (
        "log.cleaner.min.compaction.lag.ms=2\nlog.cleaner.max.compaction.lag.ms=1",
        "log.cleaner.min.compaction.lag.ms (2) must not be greater than log.cleaner.max.compaction.lag.ms (1)",
    ),
    (
        "replica.fetch.wait.max.ms=30001",
        "replica.fetch.wait.max.ms (30001) must not be greater than replica.socket.timeout.ms (30000)",
    ),
    (
        "queued.max.request.bytes=5",
        "queued.max.request.bytes (5) must be at least socket.request.max.bytes (104857600)",
    ),
    (
        "max.connections.per.ip=0",
        "max.connections.per.ip can be 0 only when max.connections.per.ip.overrides is set",
    ),
    (
        "connections.max.idle.ms=100",
        "connection.failed.authentication.delay.ms (100) must be less than connections.max.idle.ms (100)",
    ),
];

#[test]
fn what_does_not_go_together_is_refused() {
    for (change, expected) in CONFLICTS {
        assert_eq!(
            &refused(&format!("{BROKER_AND_CONTROLLER}{change}\n")),
            expected,
            "{change}"
        );
    }
    assert_eq!(
        refused("process.roles=broker\ncontroller.listener.names=C"),
        "node.id is missing: it must be unique in the cluster"
    );
    assert_eq!(
        refused("process.roles=broker\nnode.id=1\ncontroller.quorum.voters=2@c:1"),
        "controller.listener.names must name the listener of the controllers, even on a node that is only a broker"
    );
}

fn notes(text: &str) -> Vec<String> {
    let loaded = load_file(text, Options::default()).unwrap();
    loaded
        .warnings
        .iter()
        .map(|warning| format!("{} {}", warning.name, warning.note))
        .collect()
}

#[test]
fn a_near_name_stops_the_start_only_where_the_default_would_do_harm() {
    for (text, nearest) in [
        ("log.dir=/data\nlogs.dir=/logs", "log.dir"),
        ("log.dirs=/data\nlogs.dir=/logs", "log.dir"),
        (
            "log.unclean.leader.election.enable=false",
            "unclean.leader.election.enable",
        ),
        ("num.partitons=3", "num.partitions"),
    ] {
        let notes = notes(text);
        let ending = format!("has no effect; did you mean {nearest}?");
        assert!(
            matches!(&notes[..], [note] if note.ends_with(&ending)),
            "{text}: {notes:?}"
        );
    }
    for (text, nearest) in [
        ("logs.dir=/data", "log.dir"),
        ("authorizer.classname=a", "authorizer.class.name"),
        ("listener=SSL://:9093", "listeners"),
    ] {
        assert!(
            refused(text).ends_with(&format!("did you mean {nearest}?")),
            "{text}"
        );
    }
}

#[test]
fn a_setting_of_no_listener_is_told() {
    let of = |name| {
        notes(&format!(
            "{BROKER_AND_CONTROLLER}listener.name.{name}.ssl.client.auth=required"
        ))
    };
    assert_eq!([of("plaintext"), of("controller")].concat(), [""; 0]);
    assert!(of("PLAINTEXT")[0].ends_with("write the listener's name in lower case here"));
    assert!(of("plaintxt")[0].contains("this node has no such listener"));
}

#[test]
fn relative_log_dirs_are_known_by_their_absolute_paths() {
    let here = std::env::current_dir().unwrap();
    let text = format!(
        "log.dirs=a,./b,{}/a\nmetadata.log.dir=b\ncordoned.log.dirs=a",
        here.display()
    );
    let LoadedConfig { node, broker, .. } = load_file(&text, Options::default()).unwrap();
    assert_eq!(node.log_dirs, [here.join("a"), here.join("b")]);
    assert_eq!(node.metadata_log_dir, here.join("b"));
    assert_eq!(
        broker.cordoned_log_dirs,
        [here.join("a").display().to_string()]
    );
}

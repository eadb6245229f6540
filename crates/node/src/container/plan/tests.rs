//! Settings as compose files write them for each of the three images.

use super::*;

fn plan_in(root: &Path, variables: &str) -> Result<Plan, Error> {
    let pairs = variables
        .split_whitespace()
        .filter_map(|pair| pair.split_once('='));
    let variables = Variables::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))?;
    let mut plan = Plan::new(variables, Options::default(), root)?;
    plan.complete_for_image(&Mounts::parse(""))?;
    Ok(plan)
}

fn plan(variables: &str) -> Plan {
    plan_in(Path::new("/nowhere"), variables).unwrap()
}

fn refusal(variables: &str) -> String {
    plan_in(Path::new("/nowhere"), variables)
        .and_then(|plan| plan.load())
        .map(drop)
        .unwrap_err()
        .to_string()
}

fn write(root: &Path, path: &str, text: &str) {
    std::fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
    std::fs::write(root.join(path), text).unwrap();
}

const BITNAMI: &str = "KAFKA_CFG_NODE_ID=0 KAFKA_CFG_PROCESS_ROLES=controller,broker
    KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@k:9093 KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
    KAFKA_CFG_LISTENERS=INTERNAL://:9092,CONTROLLER://:9093,CLIENT://:9094
    KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INTERNAL";

#[test]
fn without_variables_a_node_stands_alone_for_the_containers_host() {
    let LoadedConfig { node, broker, .. } = plan("").load().unwrap();
    assert_eq!(
        (
            node.broker_listeners[0].host.as_deref(),
            node.broker_listeners[0].port
        ),
        (None, 9092)
    );
    assert_eq!(
        node.advertised_broker_listeners[0].host.as_deref(),
        Some("localhost")
    );
    assert_eq!(node.log_dirs, [Path::new("/nowhere/var/lib/kafka/data")]);
    assert_eq!(broker.offsets_topic_replication_factor, 1);
}

#[test]
fn listeners_follow_the_advertised_ones() {
    let alone = plan("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://k:19092");
    assert_eq!(
        alone.get("listeners"),
        Some("PLAINTEXT://:19092,CONTROLLER://localhost:9093")
    );
    let broker = plan("KAFKA_PROCESS_ROLES=broker KAFKA_ADVERTISED_LISTENERS=A://k:1,B://[::1]:2");
    assert_eq!(broker.get("listeners"), Some("A://:1,B://:2"));
    assert_eq!(broker.get("offsets.topic.replication.factor"), None);
}

#[test]
fn only_a_lone_node_replicates_transactions_and_queues_like_its_offsets() {
    let alone = "KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_QUORUM_VOTERS=1@k:9093
        KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1";
    for name in ONE_REPLICA {
        assert_eq!(plan(alone).get(name), Some("1"), "{name}");
    }

    for variables in [
        alone.replace("1@k:9093", "1@k:9093,2@l:9093"),
        alone.replace("broker,controller", "broker"),
        alone.replace("FACTOR=1", "FACTOR=3"),
        format!("{alone} KAFKA_DEFAULT_REPLICATION_FACTOR=3"),
        format!("{alone} KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=3"),
    ] {
        let plan = plan(&variables);
        assert_eq!(
            plan.get("transaction.state.log.min.isr"),
            None,
            "{variables}"
        );
    }
}

#[test]
fn refusals_name_the_variable() {
    let table = [
        ("KAFKA_NUM_PARTITIONS=many", "KAFKA_NUM_PARTITIONS: "),
        (
            "KAFKA_ZOOKEEPER_CONNECT=z:2181 KAFKA_BROKER_ID=2",
            "KAFKA_ZOOKEEPER_CONNECT asks for ZooKeeper",
        ),
        (
            "KAFKA_CFG_ZOOKEEPER_CONNECT=z:2181 KAFKA_CFG_ZOOKEEPER_METADATA_MIGRATION_ENABLE=true",
            "KAFKA_CFG_ZOOKEEPER_CONNECT asks for ZooKeeper",
        ),
        (
            "KAFKA_ENABLE_KRAFT=no KAFKA_CFG_PROCESS_ROLES=broker",
            "KAFKA_ENABLE_KRAFT asks for ZooKeeper",
        ),
        (
            "KAFKA_NODE_ID_COMMAND=hostname",
            "KAFKA_NODE_ID_COMMAND is a shell command",
        ),
        (
            "KAFKA_INITIAL_CONTROLLERS=1@k:9093",
            "KAFKA_INITIAL_CONTROLLERS: ",
        ),
    ];
    for (variables, start) in table {
        assert!(
            refusal(variables).starts_with(start),
            "{variables}: {}",
            refusal(variables)
        );
    }
}

#[test]
fn variables_count_over_apaches_mounted_file_and_not_over_bitnamis() {
    for (path, partitions) in [
        (MOUNTED_FILE, 7),
        ("bitnami/kafka/config/server.properties", 5),
    ] {
        let root = tempfile::tempdir().unwrap();
        write(root.path(), path, "num.partitions=5\nlog.dirs=/data\n");
        let plan = plan_in(root.path(), "KAFKA_NUM_PARTITIONS=7").unwrap();
        let LoadedConfig { node, broker, .. } = plan.load().unwrap();
        assert_eq!(
            (broker.num_partitions, node.log_dirs),
            (partitions, vec![PathBuf::from("/data")])
        );
        assert_eq!(
            plan.warnings
                .iter()
                .any(|it| it.ends_with("KAFKA_NUM_PARTITIONS")),
            partitions == 5
        );
    }
}

#[test]
fn stores_and_their_passwords_come_from_the_folder_of_secrets() {
    let root = tempfile::tempdir().unwrap();
    let variables = "KAFKA_ADVERTISED_LISTENERS=SSL://k:9092 KAFKA_SSL_KEYSTORE_FILENAME=k.jks
        KAFKA_SSL_KEYSTORE_CREDENTIALS=creds";
    let missing = plan_in(root.path(), variables)
        .map(drop)
        .unwrap_err()
        .to_string();
    assert!(
        missing.starts_with("KAFKA_SSL_KEYSTORE_CREDENTIALS: "),
        "{missing}"
    );
    write(root.path(), "etc/kafka/secrets/creds", "secret\n");
    let plan = plan_in(root.path(), variables).unwrap();
    assert_eq!(plan.get("ssl.keystore.password"), Some("secret"));
    assert!(
        plan.get("ssl.keystore.location")
            .unwrap()
            .ends_with("/etc/kafka/secrets/k.jks")
    );
}

#[test]
fn bitnamis_security_variables_are_obeyed_or_named_beside_apaches() {
    let plan = plan(
        "KAFKA_PROCESS_ROLES=broker KAFKA_TLS_CLIENT_AUTH=required KAFKA_TLS_SASL_SSL_CLIENT_AUTH=requested
        KAFKA_CLIENT_USERS=a",
    );
    assert_eq!(plan.get("ssl.client.auth"), Some("required"));
    assert_eq!(
        plan.get("listener.name.sasl_ssl.ssl.client.auth"),
        Some("requested")
    );
    assert!(
        plan.warnings.concat().ends_with("KAFKA_CLIENT_USERS"),
        "{:?}",
        plan.warnings
    );
}

#[test]
fn bitnamis_users_become_logins() {
    let plan = plan(&format!(
        "{BITNAMI} KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=1;2
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENT:SASL_PLAINTEXT"
    ));
    let jaas = plan
        .get("listener.name.client.plain.sasl.jaas.config")
        .unwrap();
    assert!(
        jaas.ends_with(r#"PlainLoginModule required "user_a"="1" "user_b"="2";"#),
        "{jaas}"
    );
    assert_eq!((plan.users.len(), plan.warnings.len()), (4, 0));
    assert_eq!(
        plan.load().unwrap().node.log_dirs,
        [Path::new("/nowhere/bitnami/kafka/data")]
    );
}

#[test]
fn bitnamis_public_passwords_are_named() {
    let sasl = format!(
        "{BITNAMI} KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=INTERNAL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENT:PLAINTEXT"
    );
    let warnings = plan(&sasl).warnings.join("\n");
    assert!(
        warnings.contains("KAFKA_CLIENT_PASSWORDS")
            && warnings.contains("KAFKA_INTER_BROKER_PASSWORD")
    );
    assert!(refusal(&format!("{sasl} KAFKA_CLIENT_USERS=a,b")).contains("as many passwords"));
}

#[test]
fn a_comma_may_end_the_listeners() {
    let plan = plan("KAFKA_LISTENERS=PLAINTEXT://:1, KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://k:1,");
    assert_eq!(
        plan.load().unwrap().node.advertised_broker_listeners.len(),
        1
    );
}

#[test]
fn the_only_broker_of_a_zookeeper_file_runs_alone_with_or_without_that_line() {
    let map = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT,B:PLAINTEXT KAFKA_INTER_BROKER_LISTENER_NAME=A";
    let table = [
        (
            format!("{map} KAFKA_BROKER_ID=0 KAFKA_ADVERTISED_LISTENERS=A://k:9093,B://h:9094"),
            "k:9093",
            9095,
        ),
        (
            format!("{map} KAFKA_LISTENERS=A://:1,B://:2 KAFKA_ADVERTISED_LISTENERS=A://k:1"),
            "k:1",
            9093,
        ),
        (
            "KAFKA_BROKER_ID=-1 KAFKA_ADVERTISED_HOST_NAME=k KAFKA_ADVERTISED_PORT=7".to_owned(),
            "k:7",
            9093,
        ),
        (
            "KAFKA_CFG_LISTENERS=PLAINTEXT://k:1,SASL_PLAINTEXT://k:9093".to_owned(),
            "k:1",
            9094,
        ),
    ];
    for (variables, advertised, controller_port) in table {
        for line in [
            "",
            "KAFKA_ZOOKEEPER_CONNECT=z:2181",
            "KAFKA_ENABLE_KRAFT=no",
        ] {
            let plan = plan(&format!("{variables} {line}"));
            let node = plan.load().unwrap().node;
            let (first, controller) = (
                &node.advertised_broker_listeners[0],
                &node.controller_listeners[0],
            );
            assert_eq!(
                format!("{}:{}", first.host.as_deref().unwrap(), first.port),
                advertised
            );
            assert_eq!(
                (controller.host.as_deref(), controller.port),
                (Some("localhost"), controller_port)
            );
            assert_eq!(
                plan.warnings.concat().contains("cluster of its own"),
                !line.is_empty(),
                "{variables}"
            );
        }
    }
}

#[test]
fn a_controller_that_other_hosts_reach_gets_no_protocol_by_default() {
    let variables =
        "KAFKA_ADVERTISED_LISTENERS=SASL_PLAINTEXT://k:1 KAFKA_CONTROLLER_QUORUM_VOTERS=1@k:9093";
    assert!(
        refusal(variables).contains("defines no security protocol for it"),
        "{}",
        refusal(variables)
    );
}

#[test]
fn each_sign_of_other_brokers_is_named() {
    for sign in [
        "KAFKA_BROKER_ID=2",
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=3",
        "KAFKA_BROKER_RACK=a",
    ] {
        let said = refusal(&format!("KAFKA_ZOOKEEPER_CONNECT=z {sign}"));
        assert!(said.contains(&format!(
            "{}, so this broker is one of several",
            sign.replace('=', " is ")
        )));
    }
}

#[test]
fn the_printed_lines_give_a_broker_of_bitnamis_image_no_public_password() {
    let given = "KAFKA_CFG_BROKER_ID=2 KAFKA_CFG_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer";
    let said = refusal(&format!("{given} KAFKA_CFG_ZOOKEEPER_CONNECT=z"))
        .replace("${CONTROLLER_PASSWORD:?}", "pw");
    let lines = said
        .lines()
        .skip(2)
        .map_while(|line| line.trim().strip_suffix('\'')?.split_once(": '"));
    let pairs = given
        .split(' ')
        .filter_map(|pair| pair.split_once('='))
        .chain(lines);
    let variables =
        Variables::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned()))).unwrap();
    let plan = Plan::new(variables, Options::default(), Path::new("/nowhere")).unwrap();
    assert!(
        plan.get("listener.name.controller.plain.sasl.jaas.config")
            .unwrap()
            .ends_with("=\"pw\";")
    );
    assert_eq!(plan.warnings, [""; 0]);
}

#[test]
fn zookeepers_data_is_refused_whatever_the_variables_say() {
    for folder in [
        "var/lib/kafka/data",
        "bitnami/kafka/data",
        "kafka/kafka-logs-host",
    ] {
        let root = tempfile::tempdir().unwrap();
        write(
            root.path(),
            &format!("{folder}/meta.properties"),
            "version=0\nbroker.id=1\n",
        );
        for variables in ["", "KAFKA_ZOOKEEPER_CONNECT=z KAFKA_BROKER_ID=2", BITNAMI] {
            let said = plan_in(root.path(), variables)
                .map(drop)
                .unwrap_err()
                .to_string();
            assert!(
                said.contains(&format!("{folder} has the data of a broker with ZooKeeper")),
                "{said}"
            );
        }
        // Kafka's own migration leaves this behind, until the broker's first start with roles.
        write(
            root.path(),
            &format!("{folder}/__cluster_metadata-0/quorum-state"),
            "",
        );
        assert_eq!(
            plan_in(root.path(), BITNAMI).is_ok(),
            !folder.starts_with("kafka/")
        );
    }
}

#[test]
fn the_file_of_confluents_steps_holds_each_value_and_its_edits_count() {
    let root = tempfile::tempdir().unwrap();
    let variables = "KAFKA_NUM_PARTITIONS=7 KAFKA_BROKER_RACK=a KAFKA_SSL_KEY_PASSWORD=ü=#😀 KAFKA_SSL_KEYSTORE_PASSWORD=a\\\\b";
    let mut plan = plan_in(root.path(), variables).unwrap();
    std::fs::create_dir_all(root.path().join("etc/kafka")).unwrap();
    plan.write_settings_file().unwrap();
    let file = "etc/kafka/kafka.properties";
    let written = std::fs::read_to_string(root.path().join(file)).unwrap();
    write(
        root.path(),
        file,
        &(written.replace("broker.rack=a\n", "") + "num.partitions=2\n"),
    );
    plan.take_settings_file().unwrap();
    assert_eq!(
        (plan.get("ssl.key.password"), plan.get("broker.rack")),
        (Some("ü=#😀"), None)
    );
    assert_eq!(plan.get("ssl.keystore.password"), Some("a\\b"));
    assert_eq!(plan.load().unwrap().broker.num_partitions, 2);
}

#[test]
fn no_variables_panic() {
    let names = [
        "KAFKA_LISTENERS",
        "KAFKA_ADVERTISED_LISTENERS",
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP",
    ];
    let names = [
        &names[..],
        &[
            "KAFKA_CFG_LISTENERS",
            "KAFKA_INITIAL_CONTROLLERS",
            "KAFKA_CFG_",
            "KAFKA__",
            "KAFKA_ZOOKEEPER_CONNECT",
        ],
    ]
    .concat();
    let pieces = [
        "SSL",
        "CONTROLLER",
        "://",
        ":",
        ",",
        "@",
        "1",
        "\\",
        "\\u",
        "ü",
        "[",
        "${",
        "=",
    ];
    let mut state = 1_usize;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(1_103_515_245).wrapping_add(12_345);
        (state >> 16) % bound
    };
    for _ in 0..300 {
        let mut variables = String::new();
        for _ in 0..3 {
            variables += &format!(" {}=", names[below(names.len())]);
            (0..below(7)).for_each(|_| variables += pieces[below(pieces.len())]);
        }
        let _ = plan_in(Path::new("/nowhere"), &variables).and_then(|plan| plan.load());
    }
}

//! Kafka's scripts as init containers call them. The expected text is that of Kafka 4.3's tools.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use klamm_harness::process::Process;
use klamm_harness::waiting::until;

use crate::binary::{Broker, Run, command, klamm};

/// Runs each line as a script, and compares exit code and standard output.
fn check(broker: &Broker, input: &str, table: &[(&str, i32, &str)]) {
    for (line, expected_code, expected) in table {
        let line = format!("kafka-{line} --bootstrap-server {}", broker.address);
        let input = if line.contains("console-producer") {
            input
        } else {
            ""
        };
        let Run { code, out, err } =
            broker.klamm_with_input(&line.split(' ').collect::<Vec<_>>(), input.as_bytes());
        let fields: Vec<_> = out
            .split('\t')
            .filter(|field| !field.starts_with("TopicId: "))
            .collect();
        assert_eq!(
            (code, fields.join("\t").as_str()),
            (*expected_code, *expected),
            "{line}: {err}"
        );
    }
}

#[test]
fn topics_are_created_described_and_deleted() {
    let data = tempfile::tempdir().unwrap();
    let described = "Topic: t\tPartitionCount: 2\tReplicationFactor: 1\tConfigs: min.insync.replicas=1\n\
        \tTopic: t\tPartition: 0\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n\
        \tTopic: t\tPartition: 1\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n";
    let table = [
        ("topics.sh --list", 0, "\n"),
        (
            "topics --create --topic t --partition 1",
            0,
            "Created topic t.\n",
        ),
        (
            "topics --create --topic t",
            1,
            "Error while executing topic command : Topic 't' already exists.\n",
        ),
        ("topics --create --topic t --if-not-exists", 0, ""),
        ("topics --alter --topic t --partitions 2", 0, ""),
        ("topics --describe", 0, described),
        ("topics --describe --under-replicated-partitions", 0, ""),
        ("get-offsets --topic t", 0, "t:0:0\nt:1:0\n"),
        ("topics --list --topic u,t.*", 0, "t\n"),
        ("topics --list --create", 1, ""),
        ("topics --list --zookeeper z:2181", 1, ""),
        ("topics --delete --topic t", 0, ""),
        ("topics --delete --topic t --if-exists", 0, ""),
        (
            "topics --describe --topic t",
            1,
            "Error while executing topic command : Topic 't' does not exist as expected\n",
        ),
    ];
    check(&Broker::start(data.path()), "", &table);
}

/// Kafka 4.4's tool compares with the setting alone, and so lists a partition that accepts writes.
#[test]
fn the_minimum_isr_of_a_partition_is_at_most_its_number_of_replicas() {
    let data = tempfile::tempdir().unwrap();
    let partition =
        "\tTopic: t\tPartition: 0\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n";
    let table = [
        (
            "topics --create --topic t --config min.insync.replicas=2",
            0,
            "Created topic t.\n",
        ),
        ("topics --describe --under-min-isr-partitions", 0, ""),
        ("topics --describe --at-min-isr-partitions", 0, partition),
    ];
    check(&Broker::start(data.path()), "", &table);
}

#[test]
fn records_pass_through_the_console_tools() {
    let data = tempfile::tempdir().unwrap();
    let produce = "console-producer --topic t --property parse.key=true --property key.separator== \
        --property parse.headers=true --property headers.delimiter=; --property null.marker=N";
    let consume = "console-consumer --topic t --from-beginning --max-messages 2 --group g \
        --property print.key=true --property print.headers=true --property print.offset=true";
    let table = [
        (produce, 0, ""),
        (
            consume,
            0,
            "Offset:0\th:1,i:null\tk\tv\nOffset:1\tx:y\tnull\tw\n",
        ),
        (
            "console-consumer --topic t --max-messages 1 --group g",
            0,
            "null\n",
        ),
        (
            "console-consumer --include t.* --from-beginning --max-messages 1",
            0,
            "v\n",
        ),
        (
            "console-consumer --topic t --partition 0 --timeout-ms 1",
            0,
            "",
        ),
        (
            "console-consumer --topic t --partition 0 --offset 0 --value-deserializer LongDeserializer",
            1,
            "",
        ),
    ];
    check(
        &Broker::start(data.path()),
        "h:1,i:N;k=v\nx:y;N=w\nz:z;l=N\n",
        &table,
    );
}

#[test]
fn groups_show_their_state_and_members() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    let state = format!(
        "\nGROUP           COORDINATOR (ID)          ASSIGNMENT-STRATEGY  STATE                #MEMBERS\n\
         g               {:<25} -                    Empty                0\n",
        format!("{}  (1)", broker.address)
    );
    let heading = "GROUP                     STATE\n";
    let table = [
        ("topics --create --topic t", 0, "Created topic t.\n"),
        ("console-producer --topic t", 0, ""),
        (
            "console-consumer --topic t --from-beginning --max-messages 1 --group g --command-property group.protocol=classic",
            0,
            "v\n",
        ),
        (
            "consumer-groups --describe --group g --state --timeout 60000",
            0,
            &state,
        ),
        (
            "consumer-groups --list --state empty",
            0,
            &format!("{heading}g                         Empty\n"),
        ),
        ("consumer-groups --list --state stable", 0, heading),
        ("consumer-groups --list --state asleep", 1, ""),
        (
            "consumer-groups --describe --group g --state --members",
            1,
            "",
        ),
    ];
    check(&broker, "v\n", &table);

    let consume = [
        "kafka-console-consumer",
        "--bootstrap-server",
        &broker.address,
        "--topic",
        "t",
        "--group",
        "g",
    ];
    let _member =
        Process::spawn(command(&consume).args(["--command-property", "client.id=me"])).unwrap();
    let describe = [
        "kafka-consumer-groups",
        "--bootstrap-server",
        &broker.address,
        "--describe",
        "--members",
    ];
    until("the member has its partition", || {
        let members = broker
            .klamm(&[&describe[..], &["--group", "g"]].concat())
            .out;
        match members.ends_with(" me              1\n") {
            true => Ok(()),
            false => Err(members),
        }
    });
}

#[test]
fn cub_waits_until_a_service_answers_well() {
    let service = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = service.local_addr().unwrap().port().to_string();
    let answers = std::thread::spawn(move || {
        ["503 Service Unavailable", "200 OK"].map(|status| {
            let (mut caller, _) = service.accept().unwrap();
            let lines = BufReader::new(&caller).lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            write!(
                caller,
                "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"
            )
            .unwrap();
            head[0].clone()
        })
    });
    assert_eq!(
        klamm(&["cub", "sr-ready", "127.0.0.1", &port, "120"]).code,
        0
    );
    assert_eq!(answers.join().unwrap(), ["GET /config HTTP/1.1"; 2]);
    let gone = klamm(&["cub", "sr-ready", "127.0.0.1", &port, "1"]);
    assert!(
        gone.code == 1 && gone.err.contains(&format!("127.0.0.1:{port}/config")),
        "{gone:?}"
    );
}

#[test]
fn settings_quotas_and_users_are_changed() {
    let data = tempfile::tempdir().unwrap();
    let of_topic = "Dynamic configs for topic t are:\n  cleanup.policy=compact,delete sensitive=false \
        synonyms={DYNAMIC_TOPIC_CONFIG:cleanup.policy=compact,delete, DEFAULT_CONFIG:log.cleanup.policy=delete}\n";
    let of_users = "Quota configs for user-principal 'a' are producer_byte_rate=1.048576E7\n\
        SCRAM credential configs for user-principal 'a' are SCRAM-SHA-256=iterations=8192\n";
    let table = [
        (
            "topics --create --topic t --config segment.ms=100000",
            0,
            "Created topic t.\n",
        ),
        (
            "configs --alter --entity-type topics --entity-name t --add-config cleanup.policy=[compact,delete] --delete-config segment.ms",
            0,
            "Completed updating config for topic t.\n",
        ),
        ("configs --describe --topic t", 0, of_topic),
        ("configs --alter --topic t --add-config nothing=1", 1, ""),
        (
            "configs --alter --user a --add-config SCRAM-SHA-256=[iterations=8192,password=s],producer_byte_rate=10485760",
            0,
            "Completed updating config for user a.\n",
        ),
        ("configs --describe --entity-type users", 0, of_users),
    ];
    check(&Broker::start(data.path()), "", &table);
}

#[test]
fn acls_are_added_and_removed() {
    let data = tempfile::tempdir().unwrap();
    let authorizer =
        "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let broker = Broker::start_with(&[
        "--data",
        data.path().to_str().unwrap(),
        authorizer,
        "--set=super.users=User:ANONYMOUS",
    ]);
    let resource =
        "resource `ResourcePattern(resourceType=TRANSACTIONAL_ID, name=x, patternType=LITERAL)`:";
    let entry = "\t(principal=User:a, host=*, operation=ALL, permissionType=ALLOW)";
    let (added, listed) = (
        format!("Adding ACLs for {resource} \n {entry}\n\n"),
        format!("Current ACLs for {resource}\n{entry}\n\n"),
    );
    let table = [
        (
            "acls --add --allow-principal User:a --transactional-id x",
            0,
            added.as_str(),
        ),
        (
            "acls --remove --force --allow-principal User:a --operation Write --transactional-id x",
            0,
            "",
        ),
        ("acls --remove --force", 1, ""),
        ("acls --list", 0, &listed),
        ("acls --remove --force --transactional-id x", 0, ""),
        ("acls --list", 0, ""),
    ];
    check(&broker, "", &table);
}

#[test]
fn health_checks_tell_a_running_broker_from_a_stopped_one() {
    let data = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(data.path());
    let address = broker.address.clone();
    let versions = [
        "kafka-broker-api-versions.sh",
        "--bootstrap-server",
        &address,
    ];
    let head = format!("{address} (id: 1 rack: null isFenced: false) -> (\n\tProduce(0): 0 to ");
    assert!(broker.out(&versions).starts_with(&head));
    assert!(
        broker
            .out(&["kafka-cluster", "cluster-id", "-b", &address])
            .starts_with("Cluster ID: ")
    );
    assert_eq!(
        broker.out(&["cub", "kafka-ready", "-b", &address, "1", "60"]),
        ""
    );
    assert_eq!(
        broker
            .klamm(&["cub", "kafka-ready", "-b", &address, "2", "1"])
            .code,
        1
    );
    broker.server.kill().unwrap();
    assert_eq!(broker.klamm(&versions).code, 1);
}

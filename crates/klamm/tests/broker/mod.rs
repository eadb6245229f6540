//! The way through the README: start a broker, produce, consume, look at groups and settings, stop it.

mod access;
mod advice;
mod backup;
mod closed_pipe;
mod connect;
mod container;
mod copying;
mod decommission;
mod deletion;
mod dev;
mod embedded;
mod faults;
mod features;
mod groups;
mod kafka_tools;
mod logging;
pub(crate) mod manual;
#[cfg(target_os = "linux")]
mod memory;
mod migrate;
mod mirror;
mod queues;
mod reading;
pub(crate) mod registry;
mod released;
mod restart;
mod stack;
mod stopping;
mod streams;
mod subjects;
mod tables;
mod tiered;
mod tokens;
mod transactions;
mod transport;

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crate::binary::{Broker, Run, command};

#[test]
fn records_come_back_as_they_were_produced() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    assert!(
        broker
            .out(&["topic", "create", "greetings", "--partitions", "3"])
            .contains("created greetings")
    );
    let lines = r#"{"key":"k","value":"v","headers":[{"name":"h","value":null}],"partition":2,"timestamp":1700000000000}
{"key":null,"value_base64":"/wA=","partition":2,"timestamp":1700000000001}
"#;
    let produced = broker.klamm_with_input(
        &["produce", "greetings", "--json", "--print-offsets"],
        lines.as_bytes(),
    );
    assert_eq!(
        (produced.out.as_str(), produced.err.as_str()),
        ("2 0\n2 1\n", "")
    );
    let consumed = broker.out(&[
        "consume",
        "greetings",
        "--from-beginning",
        "--until-end",
        "--json",
    ]);
    let expected = r#"{"topic":"greetings","partition":2,"offset":0,"timestamp":1700000000000,"timestamp_type":"create","headers":[{"name":"h","value":null}],"key":"k","value":"v"}
{"topic":"greetings","partition":2,"offset":1,"timestamp":1700000000001,"timestamp_type":"create","key":null,"value_base64":"/wA="}
"#;
    assert_eq!(consumed, expected);
    let by_time = [
        "consume",
        "greetings",
        "--from",
        "@1700000000001",
        "-e",
        "--format",
        "%p/%o\\n",
    ];
    assert_eq!(broker.out(&by_time), "2/1\n");
}

#[test]
fn groups_go_on_where_they_stopped_and_can_be_reset() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&["topic", "create", "t"]);
    broker.klamm_with_input(&["produce", "t"], b"1\n2\n3\n4\n5\n");
    let consume = [
        "consume",
        "t",
        "--group",
        "g",
        "--from-beginning",
        "--max-count",
        "2",
    ];
    assert_eq!(broker.out(&consume), "1\n2\n");
    assert_eq!(broker.out(&consume), "3\n4\n");
    let described: serde_json::Value =
        serde_json::from_str(&broker.out(&["group", "describe", "g", "--json"])).unwrap();
    assert_eq!(described[0]["offsets"][0]["lag"], 1, "{described}");
    let reset = [
        "group",
        "reset-offsets",
        "g",
        "--topic",
        "t",
        "--shift-by",
        "-3",
    ];
    assert!(broker.out(&reset).contains("Nothing was changed"));
    broker.out(&[&reset[..], &["--execute"]].concat());
    assert_eq!(broker.out(&consume), "2\n3\n");
    let file = data.path().join("offsets.csv");
    let keep = [
        "group",
        "reset-offsets",
        "g",
        "--all-topics",
        "--to-current",
        "--export",
    ];
    std::fs::write(&file, broker.out(&keep)).unwrap();
    assert_eq!(broker.out(&consume), "4\n5\n");
    broker.out(&[
        "group",
        "reset-offsets",
        "g",
        "--from-file",
        file.to_str().unwrap(),
        "--execute",
    ]);
    assert_eq!(broker.out(&consume), "4\n5\n");
    assert_eq!(broker.out(&["group", "delete", "g"]), "deleted g\n");
}

#[test]
fn settings_change_while_the_broker_runs() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&["topic", "create", "t", "--config", "retention.ms=1000"]);
    broker.out(&["config", "set", "--topic", "t", "cleanup.policy=compact"]);
    let described = broker.out(&["config", "describe", "--topic", "t"]);
    assert!(
        described.contains("retention.ms    1000 ") && described.contains("compact"),
        "{described}"
    );
    broker.out(&["config", "delete", "--topic", "t", "retention.ms"]);
    assert!(!broker.out(&["config", "list"]).contains("retention.ms"));
    let idle = broker.klamm(&[
        "config",
        "set",
        "--cluster",
        "log.preallocate=true",
        "log.retention.ms=1000",
    ]);
    assert_eq!(idle.code, 0, "{}", idle.err);
    assert!(
        idle.err.contains("log.preallocate has no effect"),
        "{}",
        idle.err
    );
    assert!(!idle.err.contains("log.retention.ms"), "{}", idle.err);
    let wrong = broker.klamm(&["config", "set", "--topic", "t", "retention.mss=1"]);
    assert_eq!(wrong.code, 1, "{}", wrong.err);
    assert_eq!(wrong.err.lines().count(), 1, "{}", wrong.err);
}

/// Each of these once did something else than was asked, and said that it had done it.
#[test]
fn slips_are_refused_before_anything_changes() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&["topic", "create", "orders"]);
    let refused = |arguments: &[&str], part: &str| {
        let Run { code, out, err } = broker.klamm_with_input(arguments, b"x\n");
        assert_eq!((code, out.as_str()), (1, ""), "{arguments:?}: {err}");
        assert!(err.contains(part), "{arguments:?}: {err}");
    };
    refused(&["produce", "ordes"], "did you mean orders?");
    refused(
        &["topic", "alter", "__consumer_offsets", "--partitions", "99"],
        "would lose them",
    );
    refused(
        &["config", "delete", "--topic", "orders", "retention.mss"],
        "did you mean retention.ms?",
    );
    refused(
        &["topic", "alter", "orders", "--delete-config", "nosuch"],
        "there is no setting nosuch",
    );
    refused(
        &[
            "topic",
            "alter",
            "orders",
            "--partitions",
            "9",
            "--config",
            "retention.ms=abc",
        ],
        "retention.ms",
    );
    let topics: serde_json::Value =
        serde_json::from_str(&broker.out(&["topic", "list", "--json"])).unwrap();
    assert_eq!(
        (topics.as_array().unwrap().len(), &topics[0]["partitions"]),
        (1, &1.into()),
        "{topics}"
    );
    let made = broker.klamm_with_input(&["produce", "ordes", "--create"], b"x\n");
    assert_eq!(made.code, 0, "{}", made.err);
    assert_eq!(broker.out(&["topic", "list"]), "orders\nordes\n");
}

#[test]
fn producers_that_create_one_topic_at_once_all_write_to_it() {
    const PRODUCERS: usize = 8;
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());

    std::thread::scope(|scope| {
        for _ in 0..PRODUCERS {
            scope.spawn(|| broker.out_with_input(&["produce", "t", "--create"], b"x\n"));
        }
    });
    assert_eq!(broker.out(&["consume", "t", "-e"]), "x\n".repeat(PRODUCERS));
}

#[test]
fn topics_tell_their_offsets_and_sizes_and_lose_old_records() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&[
        "topic",
        "create",
        "log-a",
        "log-b",
        "--config",
        "retention.ms=7d",
    ]);
    broker.klamm_with_input(&["produce", "log-a"], b"1\n2\n3\n");
    let json = |arguments: &[&str]| -> serde_json::Value {
        serde_json::from_str(&broker.out(&[arguments, &["--json"]].concat())).unwrap()
    };
    let ranges = json(&["topic", "offsets", "^log-"]);
    assert_eq!(
        (&ranges[0]["end"], &ranges[1]["end"]),
        (&3.into(), &0.into()),
        "{ranges}"
    );
    assert_eq!(
        json(&["topic", "offsets", "log-a", "--at", "1h"])[0]["offset"],
        0
    );
    assert_eq!(
        json(&["topic", "describe", "log-b"])[0]["settings"]["retention.ms"],
        "604800000"
    );
    let sizes = json(&["topic", "size", "^log-"]);
    assert!(
        sizes[0]["topic"] == "log-a" && sizes[0]["on_disk_bytes"].as_u64() > Some(0),
        "{sizes}"
    );

    let delete = ["topic", "delete-records", "^log-", "--before", "end"];
    assert!(broker.out(&delete).contains("Nothing was deleted"));
    broker.out(&[&delete[..], &["--execute"]].concat());
    assert_eq!(json(&["topic", "offsets", "log-a"])[0]["first"], 3);
    assert_eq!(
        broker.out(&[&delete[..], &["-x"]].concat()),
        "there are no such records\n"
    );
}

#[test]
fn replicas_move_between_the_disks_of_a_broker() {
    let data = tempfile::tempdir().unwrap();
    let folders = ["one", "two"].map(|name| data.path().join(name).to_str().unwrap().to_owned());
    let broker = Broker::start_with(&["--set", &format!("log.dirs={}", folders.join(","))]);
    broker.out(&["topic", "create", "t", "--partitions", "4"]);
    let count = |folder: &str| {
        let directories: serde_json::Value =
            serde_json::from_str(&broker.out(&["broker", "log-dirs", "--json"])).unwrap();
        let found = directories
            .as_array()
            .unwrap()
            .iter()
            .find(|entry| entry["directory"] == folder);
        found.unwrap()["replicas"].as_array().unwrap().len()
    };
    assert_eq!(count(&folders[0]) + count(&folders[1]), 4);
    let move_dir = [
        "partition",
        "move-dir",
        "t",
        "--broker",
        "1",
        "--to",
        &folders[1],
        "--execute",
    ];
    assert!(broker.out(&move_dir).ends_with("moved\n"));
    assert_eq!((count(&folders[0]), count(&folders[1])), (0, 4));
    let plan = data.path().join("plan.json");
    let text = format!(
        r#"{{"partitions":[{{"topic":"t","partition":2,"replicas":[1],"log_dirs":["{}"]}}],"version":1}}"#,
        folders[0]
    );
    std::fs::write(&plan, text).unwrap();
    broker.out(&[
        "partition",
        "reassign",
        "--plan",
        plan.to_str().unwrap(),
        "--execute",
    ]);
    assert_eq!((count(&folders[0]), count(&folders[1])), (1, 3));
}

#[test]
fn a_groups_offsets_can_be_forgotten_topic_by_topic() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    for topic in ["first", "other"] {
        broker.klamm_with_input(&["produce", topic], b"1\n2\n");
    }
    broker.out(&["consume", "first", "other", "--group", "g", "-e"]);
    broker.klamm_with_input(&["produce", "other"], b"3\n");
    assert!(
        broker
            .out(&["group", "describe", "g"])
            .contains("lag 1: first 0, other 1\n")
    );
    assert_eq!(
        broker.out(&["group", "delete-offsets", "g", "--topic", "first"]),
        "deleted the offset of first-0\n"
    );
    assert!(
        !broker
            .out(&["group", "--describe", "--group", "g"])
            .contains("first")
    );
}

#[test]
fn a_client_file_names_the_cluster_and_may_hold_more() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&["topic", "create", "here"]);
    let file = data.path().join("client.properties");
    let text = format!(
        "\u{feff}# shared\r\nbootstrap.servers={}\r\nschema.registry.url=http://localhost\r\nshop.region=eu\r\n\
         ssl.endpoint.identification.algorithm=\r\nacks=all\r\ntransactional.id=x\r\n",
        broker.address
    );
    std::fs::write(&file, text).unwrap();
    let list = ["topic", "list", "--command-config", file.to_str().unwrap()];
    let listed: Run = command(&list)
        .env("KLAMM_BOOTSTRAP", "127.0.0.1:1")
        .output()
        .unwrap()
        .into();
    assert_eq!(
        (listed.code, listed.out.as_str()),
        (0, "here\n"),
        "{}",
        listed.err
    );
    let notes: Vec<&str> = listed.err.lines().collect();
    assert!(
        notes.len() == 1 && notes[0].contains("client.properties:4: shop.region"),
        "{notes:?}"
    );
    let flag: Run = command(&[&list[..], &["-b", "127.0.0.1:1"]].concat())
        .output()
        .unwrap()
        .into();
    assert!(
        flag.code == 1 && flag.err.contains("127.0.0.1:1"),
        "{}",
        flag.err
    );
}

#[test]
fn files_of_windows_give_the_same_records() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    let text = "alice:ü\r\nbob:2\r\n\r\n";
    let utf_16: Vec<u8> = format!("\u{feff}{text}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for (topic, input) in [
        ("utf-8", format!("\u{feff}{text}").into_bytes()),
        ("utf-16", utf_16),
    ] {
        let produced = broker.klamm_with_input(&["produce", topic, "--create", "-K", ":"], &input);
        assert_eq!(produced.code, 0, "{}", produced.err);
        assert_eq!(
            broker.out(&["consume", topic, "-e", "-K", "="]),
            "alice=ü\nbob=2\n"
        );
    }
}

#[test]
fn consuming_ends_when_nobody_reads_any_more() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.klamm_with_input(&["produce", "quiet"], b"only\n");
    let mut consumer = command(&[
        "consume",
        "--topic",
        "quiet",
        "--from-beginning",
        "-b",
        &broker.address,
    ])
    .stdout(Stdio::piped())
    .spawn()
    .unwrap();
    let mut line = String::new();
    BufReader::new(consumer.stdout.take().unwrap())
        .read_line(&mut line)
        .unwrap();
    assert_eq!(line, "only\n");
    assert!(consumer.wait().unwrap().success());
}

#[test]
fn a_cluster_of_one_is_described_and_healthy() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&["topic", "create", "t", "--partitions", "2"]);
    let described: serde_json::Value =
        serde_json::from_str(&broker.out(&["cluster", "describe", "--json"])).unwrap();
    assert_eq!(
        described["nodes"][0]["roles"],
        serde_json::json!(["broker", "voter"]),
        "{described}"
    );
    let node = &described["nodes"][0];
    let software = format!(
        "{} {}\n",
        node["software"].as_str().unwrap(),
        node["version"].as_str().unwrap()
    );
    assert_eq!(software, broker.out(&["--version"]));
    let table = broker.out(&["cluster", "describe"]);
    assert!(
        table.contains("  REPLICAS\n") && table.contains("  2\n"),
        "{table}"
    );
    assert!(
        broker
            .out(&["cluster", "describe", "--versions"])
            .contains(&format!("  2  {software}"))
    );
    assert_eq!(described["partitions"]["total"], 2, "{described}");
    assert_eq!(
        described["controller"], described["nodes"][0]["id"],
        "{described}"
    );
    assert_eq!(broker.out(&["cluster", "health"]), "healthy\n");
    assert_eq!(
        broker.out(&["cluster", "health", "--brokers", "1"]),
        "healthy\n"
    );
    let partial = broker.klamm(&["cluster", "health", "--brokers", "3"]);
    assert_eq!(
        (partial.code, partial.out.as_str()),
        (1, "expected brokers missing: 2\n")
    );
    assert!(
        partial.err.contains("2 expected brokers are missing"),
        "{}",
        partial.err
    );
    let quorum: serde_json::Value =
        serde_json::from_str(&broker.out(&["quorum", "describe", "--json"])).unwrap();
    assert_eq!(quorum["replicas"][0]["role"], "leader", "{quorum}");
    assert_eq!(
        broker.out(&["partition", "list-offline"]),
        "every partition has a leader\n"
    );
    assert!(
        broker
            .out(&["partition", "elect-leader", "t:1"])
            .contains("t-1 needs no election")
    );
    assert_eq!(
        broker.out(&["partition", "reassign", "--status"]),
        "no reassignments are in progress\n"
    );
}

#[test]
fn a_formatted_folder_belongs_to_its_cluster() {
    let data = tempfile::tempdir().unwrap();
    let file = data.path().join("server.properties");
    let folder = data.path().join("data");
    let settings = format!(
        "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:19093\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=127.0.0.1:19093\nlog.dirs={}\n",
        folder.display()
    );
    std::fs::write(&file, settings).unwrap();
    let format = [
        "format",
        "--config",
        file.to_str().unwrap(),
        "--cluster-id",
        "vJFxmYduShmm2svOZLeA8Q",
    ];
    let standalone = [&format[..], &["--standalone", "--json"]].concat();
    let undecided: Run = command(&format).output().unwrap().into();
    assert_eq!(undecided.code, 1, "{}", undecided.err);
    let done: Run = command(&standalone).output().unwrap().into();
    assert_eq!((done.code, done.err.as_str()), (0, ""), "{}", done.out);
    let done: serde_json::Value = serde_json::from_str(&done.out).unwrap();
    assert_eq!(done["cluster_id"], "vJFxmYduShmm2svOZLeA8Q");
    let properties = std::fs::read_to_string(folder.join("meta.properties")).unwrap();
    assert!(
        properties.contains("cluster.id=vJFxmYduShmm2svOZLeA8Q"),
        "{properties}"
    );
    let again: Run = command(&standalone).output().unwrap().into();
    assert_eq!(again.code, 1, "{}", again.out);
    let ignored: Run = command(&[&standalone[..], &["--ignore-formatted"]].concat())
        .output()
        .unwrap()
        .into();
    assert_eq!(ignored.code, 0, "{}", ignored.err);
}

#[test]
fn what_was_acknowledged_survives_sigkill_and_sigterm_stops_cleanly() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.klamm_with_input(&["produce", "kept", "--acks", "1"], b"a\nb\n");
    broker.kill();
    let broker = Broker::start(data.path());
    assert_eq!(
        broker.out(&["consume", "kept", "--from-beginning", "-e"]),
        "a\nb\n"
    );
    broker.stop();
    assert!(data.path().join(".kafka_cleanshutdown").exists());
    let sound = command(&["log", "dump", "--verify", data.path().to_str().unwrap()])
        .output()
        .unwrap();
    assert!(
        sound.status.success(),
        "{}",
        String::from_utf8_lossy(&sound.stdout)
    );
}

#[test]
fn a_second_broker_on_the_same_folder_or_port_says_so() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    let other = tempfile::tempdir().unwrap();
    let table = [
        (data.path(), "127.0.0.1:0", data.path().to_str().unwrap()),
        (other.path(), &broker.address, &broker.address),
    ];
    for (folder, listen, part) in table {
        let Run { code, err, .. } = command(&[
            "start",
            "--data",
            folder.to_str().unwrap(),
            "--listen",
            listen,
        ])
        .output()
        .unwrap()
        .into();
        assert_eq!(code, 1, "{err}");
        assert!(err.starts_with("klamm: ") && err.contains(part), "{err}");
    }
}

//! What `consume` finds and decodes, and `topic copy` within a cluster.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{Producer, ProducerConfig, ProducerRecord};
use klamm_harness::waiting::until;

use super::registry::with_registry;
use crate::binary::Broker;

const EVENT: &str = concat!(
    r#"{"schema":{"type":"struct","fields":[{"type":"struct","field":"after","fields":[{"type":"bytes","#,
    r#""name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":"price"}]}]},"#,
    r#""payload":{"after":{"id":1,"price":"BOI="},"source":{},"op":"c"}}"#
);

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Writes `key:value` pairs to the topic `t`, a transaction for each text. One with `!` is aborted.
fn write_transactions(broker: &Broker, transactions: &[&str]) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let settings = [
            ("bootstrap.servers", &*broker.address),
            ("transactional.id", "x"),
        ];
        let producer = Producer::new(ProducerConfig::from_properties(settings).unwrap()).unwrap();
        producer.init_transactions().await.unwrap();
        for text in transactions {
            producer.begin_transaction().unwrap();
            for (key, value) in text.split(' ').filter_map(|pair| pair.split_once(':')) {
                let record = ProducerRecord::new("t").key(key).value(value);
                producer.send(record).await.unwrap().await.unwrap();
            }
            if text.contains('!') {
                producer.abort_transaction().await.unwrap();
            } else {
                producer.commit_transaction().await.unwrap();
            }
        }
    });
}

/// Returns the partitions of each key.
fn placement(broker: &Broker, topic: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut placement = BTreeMap::<_, BTreeSet<_>>::new();
    for line in broker
        .out(&["consume", topic, "-e", "-f", "%k %p\\n"])
        .lines()
    {
        let (key, partition) = line.split_once(' ').unwrap();
        placement
            .entry(key.to_owned())
            .or_default()
            .insert(partition.to_owned());
    }
    placement
}

#[test]
fn markers_and_aborted_records_are_neither_counted_nor_latest_nor_copied() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(&[
        "--data",
        data.path().to_str().unwrap(),
        "-stransaction.state.log.num.partitions=1",
    ]);
    broker.out(&words("topic create t"));
    write_transactions(&broker, &["a:1 b:2", "c:3", "a:4", "b:5 b:6 !"]);
    until("the last marker", || {
        broker
            .out(&words("topic offsets t --json"))
            .contains("\"end\": 10")
    });
    let out = |line: &str| broker.out(&words(line)).replace('\n', " ");

    assert_eq!(out("consume t -e --from -1"), "6 ");
    assert_eq!(out("consume t -e --from -4"), "3 4 5 6 ");
    assert_eq!(out("consume t -e --from -3 --read-committed"), "2 3 4 ");
    assert_eq!(out("consume t -e --from -9 --read-committed"), "1 2 3 4 ");
    assert_eq!(out("consume t -e --from -0"), "");
    out("topic copy t copy --property max.partition.fetch.bytes=9999 --property linger.ms=1");
    assert_eq!(out("consume copy -e"), "1 2 3 4 ");

    broker.out_with_input(&words("produce t -K : -Z -"), b"c:-\n");
    assert_eq!(out("consume t --latest"), "b\t2 a\t4 ");
    assert_eq!(out("consume t --latest --filter @value<4"), "b\t2 ");

    out("topic delete-records t --before 3 --execute");
    let rest = broker.klamm(&words("consume t -e --from 0 --read-committed"));
    assert_eq!(rest.out, "3\n4\nNULL\n");
    assert!(rest.err.contains("t-0 begins at offset 3"), "{}", rest.err);
    assert_eq!(broker.klamm(&words("consume t -e --from 99")).out, "");
    let gone = broker.klamm(&words("topic copy t gone --until 2"));
    assert!(gone.err.contains("no record in this range"), "{}", gone.err);
}

#[test]
fn a_filter_sees_decoded_fields_and_a_pipe_gets_the_stored_bytes() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.klamm_with_input(&words("produce t"), EVENT.as_bytes());
    let out = |line: &str| broker.out(&words(line));

    for filter in ["after.price=12.5", "payload.after.price='BOI='"] {
        assert_eq!(
            out(&format!("consume t -e --filter {filter}")),
            format!("{EVENT}\n")
        );
    }
    let payload = r#"{"after":{"id":1,"price":"12.50"},"source":{},"op":"c"}"#;
    assert_eq!(out("consume t -e --decode"), format!("{payload}\n"));
    assert!(out("consume t -e --decode --json").ends_with(&format!("\"value\":{payload}}}\n")));

    let misspelt = broker.klamm(&words("consume t -e --filter id=1"));
    assert!(
        misspelt.err.contains("Did you mean after.id?"),
        "{}",
        misspelt.err
    );
}

#[test]
fn a_bad_record_is_passed_on_request_and_a_copy_gets_its_subject() {
    let folder = tempfile::tempdir().unwrap();
    let (broker, url) = with_registry(&folder.path().join("data"));
    let file = folder.path().join("id.avsc");
    std::fs::write(&file, "\"int\"").unwrap();
    let file = file.to_str().unwrap();

    let encoded = format!("produce t --registry {url} --schema {file}");
    broker.klamm_with_input(&words(&encoded), b"1\n");
    let plain = format!("produce t --registry {url}");
    // A slow registry gives no warning. Only the first attempt has input, so the topic gets one bad record.
    let mut input = "{}\n";
    until("the warning of an unused schema", || {
        let run = broker.klamm_with_input(&words(&plain), input.as_bytes());
        input = "";
        let has_warned = run.err.contains("t-value has a schema");
        if has_warned { Ok(()) } else { Err(run.err) }
    });
    broker.klamm_with_input(&words(&encoded), b"2\n");

    for schema in [
        format!("--schema --registry {url}"),
        format!("--schema-file {file}"),
    ] {
        let stopped = broker.klamm(&words(&format!("consume t -e {schema}")));
        assert_eq!((stopped.code, &*stopped.out), (1, "1\n"));
        let passed = broker.klamm(&words(&format!("consume t -e {schema} --skip-bad-records")));
        assert_eq!((passed.code, &*passed.out), (0, "1\n2\n"));
        assert!(
            passed.err.contains("skipped t-0, offset 1"),
            "{}",
            passed.err
        );
    }
    for options in [
        "--schema --skip-bad-records",
        "--decode",
        "--filter @value=2 --group billing",
    ] {
        let outage = format!("consume t -e {options} --registry http://127.0.0.1:1");
        let stopped = broker.klamm(&words(&outage));
        assert_eq!((stopped.code, &*stopped.out), (1, ""), "{options}");
    }
    assert!(
        broker
            .out(&words("group describe billing"))
            .contains("Empty")
    );
    let again = format!("consume t -e --decode --group billing --registry {url}");
    assert_eq!(broker.out(&words(&again)), "1\n{}\n2\n");

    let copied = broker.out(&words(&format!(
        "topic copy t u --filter @value=2 --registry {url}"
    )));
    assert!(
        copied.contains("schemas of u-value\ncopied 1 record of 3"),
        "{copied}"
    );
    broker.out_with_input(
        &words(&format!("produce u --schema latest --registry {url}")),
        b"3\n",
    );
    assert_eq!(
        broker.out(&words(&format!("consume u -e --decode --registry {url}"))),
        "2\n3\n"
    );
}

#[test]
fn references_are_named_before_they_fail_a_check_or_a_deletion() {
    let folder = tempfile::tempdir().unwrap();
    let (broker, url) = with_registry(&folder.path().join("data"));
    let file = |name: &str, field_type: &str| {
        let path = folder.path().join(format!("{name}.avsc"));
        let fields = format!(r#"[{{"name": "f", "type": "{field_type}"}}]"#);
        let schema = format!(r#"{{"type": "record", "name": "{name}", "fields": {fields}}}"#);
        std::fs::write(&path, schema).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let schema = |line: &str| broker.klamm(&words(&format!("schema {line} --registry {url}")));
    let (money, order) = (file("Money", "int"), file("Order", "Money"));
    let reference = "--reference Money=money:1";
    assert_eq!(schema(&format!("register money {money}")).code, 0);
    assert_eq!(
        schema(&format!("register order {order} {reference}")).code,
        0
    );

    for command in ["check", "register"] {
        let refused = schema(&format!("{command} order {order}"));
        assert!(refused.err.contains(reference), "{}", refused.err);
    }
    assert_eq!(schema("delete money --dry-run").code, 1);
    assert_eq!(schema("delete order --dry-run").code, 0);
}

#[test]
fn a_copy_is_created_alike_and_keeps_each_key_in_one_partition() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&words("topic create t -p 2 -c cleanup.policy=compact"));
    let lines = String::from_iter((0..30).map(|number| format!("key-{number}:{number}\n")));
    broker.out_with_input(
        &words("produce t -K : -H h=1 --timestamp 5"),
        lines.as_bytes(),
    );

    assert!(
        broker
            .out(&words("topic copy t same --dry-run"))
            .contains("would copy 30 records")
    );
    assert_eq!(broker.out(&words("topic list")), "t\n");
    broker.out(&words("topic copy t same"));
    let records = |topic| {
        let all = broker.out(&["consume", topic, "-e", "-f", "%p %o %T %h %k %s\\n"]);
        BTreeSet::from_iter(all.lines().map(str::to_owned))
    };
    assert_eq!(records("same"), records("t"));
    assert!(
        broker
            .out(&words("topic describe same"))
            .contains("compact")
    );
    for (again, reason) in [("same", "--append"), ("t", "into itself")] {
        assert!(
            broker
                .klamm(&["topic", "copy", "t", again])
                .err
                .contains(reason)
        );
    }

    broker.out(&words("topic copy t wide --to-partitions 6"));
    broker.out_with_input(&words("produce wide -K :"), lines.as_bytes());
    let placed = placement(&broker, "wide");
    assert!(placed.len() == 30 && placed.values().all(|partitions| partitions.len() == 1));

    broker.out(&words("topic copy t single --to-partitions 1"));
    let guessed = broker.klamm(&words("topic copy single spread --to-partitions 3"));
    assert!(guessed.err.contains("--partitioner crc32"), "{guessed:?}");

    let json = broker.out(&words("consume t -e --json"));
    broker.out_with_input(&words("produce same --json"), json.as_bytes());
    let piped = broker.klamm_with_input(&words("produce wide --json"), json.as_bytes());
    assert_eq!(
        piped.err.matches("a key may end up in two").count(),
        1,
        "{}",
        piped.err
    );

    let part = broker.out(&words("topic copy t part -p 1 --from 2 --until 5 --json"));
    assert!(part.contains("\"copied\": 3"), "{part}");
}

#[test]
fn a_filtered_copy_brings_no_deleted_key_back_and_a_look_changes_nothing() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&words("topic create t -c cleanup.policy=compact"));
    let records = b"a:1\nb:2\nc:3\nd:9\na:-\nb:9\nd:-\n";
    broker.out_with_input(&words("produce t -K : -Z -"), records);

    let stopped = broker.klamm(&words("topic copy t u --filter @value<5"));
    assert!(
        stopped.code == 1 && stopped.err.contains("--allow-stale-values"),
        "{stopped:?}"
    );
    assert_eq!(broker.out(&words("topic list")), "t\n");

    let copied = broker.klamm(&words(
        "topic copy t u --filter @value<5 --allow-stale-values",
    ));
    assert!(copied.err.contains("an old value for 1 key,"), "{copied:?}");
    assert_eq!(
        broker.out(&words("consume u -e -K :")),
        "a:1\nb:2\nc:3\na:NULL\n"
    );

    broker.out(&words(
        "consume t -n 1 --from-beginning --property group.id=billing",
    ));
    assert!(!broker.out(&words("group list")).contains("billing"));

    let tried = broker.klamm(&words("topic delete t missing --dry-run"));
    assert_eq!((tried.code, &*tried.out), (1, "would delete t\n"));
    assert_eq!(
        broker.out(&words("topic delete missing --if-exists --dry-run")),
        ""
    );
}

#[test]
fn a_field_that_a_proto_file_lacks_is_named_once() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(&folder.path().join("data"));
    let file = folder.path().join("order.proto");
    let messages = "syntax = 'proto3'; message Empty {} message Old { Empty sum = 2; }
        message Money { int64 cents = 1; } message Order { Money sum = 2; }";
    std::fs::write(&file, messages).unwrap();
    broker.klamm_with_input(&words("produce t"), &b"\x12\x02\x08\x05\n".repeat(2));

    let read = |message: &str| {
        let file = file.display();
        broker.klamm(&words(&format!(
            "consume t -e --schema-file {file} --message {message}"
        )))
    };
    assert_eq!(read("Order").err, "");
    assert_eq!(read("Empty").err.matches("Empty has no field 2").count(), 1);
    assert_eq!(read("Old").err.matches("Empty has no field 1").count(), 1);
}

#[test]
fn a_copy_carries_a_history_that_breaks_the_compatibility_level() {
    let folder = tempfile::tempdir().unwrap();
    let (broker, url) = with_registry(&folder.path().join("data"));
    let out = |line: &str| broker.out(&words(&format!("{line} --registry {url}")));
    let produce = |field: &str| {
        let file = folder.path().join("avro.json");
        let fields = format!(r#"[{{"name": "{field}", "type": "int"}}]"#);
        let schema = format!(r#"{{"type": "record", "name": "R", "fields": {fields}}}"#);
        std::fs::write(&file, schema).unwrap();
        let line = format!(
            "produce t --create --registry {url} --schema {}",
            file.display()
        );
        broker.out_with_input(&words(&line), format!(r#"{{"{field}":1}}"#).as_bytes());
    };
    produce("old");
    out("schema delete t-value");
    produce("new");

    out("topic copy t u");
    out("topic copy t u --append");
    assert_eq!(
        out("consume u -e --schema"),
        "{\"old\":1}\n{\"new\":1}\n".repeat(2)
    );
    let subject = out("schema show u-value --json");
    assert!(
        subject.contains("new") && subject.contains("BACKWARD"),
        "{subject}"
    );
}

#[test]
fn until_stops_before_an_offset_or_a_time() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&words("topic create t -p 2"));
    let lines = (0..8).map(|number| {
        let record = serde_json::json!({"value": number, "partition": number % 2, "timestamp": 1000 + number});
        format!("{record}\n")
    });
    broker.out_with_input(
        &words("produce t --json"),
        String::from_iter(lines).as_bytes(),
    );
    let values = |options: &str| {
        let printed = broker.out(&words(&format!("consume t {options}")));
        String::from_iter(BTreeSet::from_iter(printed.lines()))
    };

    assert_eq!(values("--until 1"), "01");
    assert_eq!(values("--until 0"), "");
    assert_eq!(values("--until 99"), "01234567");
    assert_eq!(values("--from @1002 --until @1005"), "234");
    assert_eq!(values("--from -1 --until 3"), "45");
    assert_eq!(values("--group g --until 2"), "0123");
    assert_eq!(values("--group g --until 1"), "");
    assert_eq!(values("--group g -e"), "4567");
    assert_eq!(broker.klamm(&words("consume t --from 3 --until 1")).code, 2);
}

#[test]
fn tombstones_reach_the_keys_of_librdkafka_or_the_user_is_told() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&words("topic create right wrong -p 6"));
    let lines = |value: &str| String::from_iter((0..30).map(|key| format!("{key}:{value}\n")));
    let produce = |options: &str, value| {
        let line = format!("produce -K : -Z - {options}");
        broker.klamm_with_input(&words(&line), lines(value).as_bytes())
    };
    for topic in ["right", "wrong"] {
        assert_eq!(
            produce(&format!("{topic} --partitioner crc32"), "data").err,
            ""
        );
    }

    assert_eq!(produce("right --partitioner auto", "-").err, "");
    assert!(
        placement(&broker, "right")
            .values()
            .all(|partitions| partitions.len() == 1)
    );
    assert_eq!(broker.out(&words("consume right --latest")), "");

    let missed = produce("wrong", "-");
    assert!(
        missed.code == 0 && missed.err.contains("--partitioner crc32"),
        "{missed:?}"
    );
    let latest = broker.klamm(&words("consume wrong --latest"));
    assert!(
        latest.err.contains("keys in several partitions"),
        "{latest:?}"
    );
    assert_eq!(produce("wrong --partitioner auto", "-").code, 1);
}

#[test]
fn a_filter_finds_the_integer_keys_of_java() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    let lines = r#"{"key_base64":"AAAAAAAAEmc=","value":"long"}
{"key_base64":"AAASZw==","value":"int"}
{"key_base64":"AAAAAAAAEmg=","value":"other"}"#;
    broker.out_with_input(&words("produce t --create --json"), lines.as_bytes());

    assert_eq!(
        broker.out(&words("consume t -e --filter @key=4711")),
        "long\nint\n"
    );
    broker.out(&words("topic copy t u --filter @key>4711"));
    assert_eq!(broker.out(&words("consume u -e")), "other\n");
}

//! Consumer groups (KIP-848) and share groups through `klamm-client` and the commands.

use std::path::Path;

use klamm_client::{Acknowledgement, ConsumerConfig, ShareConsumer};
use klamm_harness::waiting::{containing, soon, until_async};

use crate::binary::Broker;

/// Starts a broker with small internal topics, short intervals and these settings.
pub(crate) fn start_quick(data: &Path, more: &[&str]) -> Broker {
    let quick = [
        "transaction.state.log.num.partitions=1",
        "share.coordinator.state.topic.num.partitions=1",
        "group.consumer.assignment.interval.ms=0",
        "group.share.assignment.interval.ms=0",
        "group.share.min.heartbeat.interval.ms=50",
        "group.share.heartbeat.interval.ms=50",
    ];
    let settings = quick
        .iter()
        .chain(more)
        .flat_map(|setting| ["--set", setting]);
    Broker::start_with(
        &settings
            .chain(["--data", data.to_str().unwrap()])
            .collect::<Vec<_>>(),
    )
}

/// Runs clients, and fails instead of hanging.
pub(crate) fn in_time(work: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(soon(work));
}

/// Repeats a command until it prints `part`.
pub(crate) async fn until_printed(broker: &Broker, arguments: &[&str], part: &str) {
    until_async("the output", async || {
        containing(broker.klamm(arguments).out, part)
    })
    .await;
}

fn worker(broker: &Broker, topics: &[&str]) -> ShareConsumer {
    let settings = [
        ("bootstrap.servers", &*broker.address),
        ("group.id", "workers"),
    ];
    let consumer = ShareConsumer::new(ConsumerConfig::from_properties(settings).unwrap()).unwrap();
    consumer.subscribe(topics);
    consumer
}

#[test]
fn groups_of_each_type_are_listed_reset_and_deleted() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &[]);
    broker.out(&["topic", "create", "t", "--partitions", "2"]);
    broker.klamm_with_input(&["produce", "t", "--partition", "0"], b"1\n2\n3\n");
    broker.out(&[
        "config",
        "set",
        "--group",
        "share",
        "share.auto.offset.reset=earliest",
    ]);
    let consumer = [
        "--group",
        "consumer",
        "--group-protocol",
        "consumer",
        "--from-beginning",
    ];
    for (group, options) in [
        ("consumer", &consumer[..]),
        ("share", &["--share", "share"]),
    ] {
        let consume = [&["consume", "t", "--max-count", "2"], options].concat();
        assert_eq!(broker.out(&consume), "1\n2\n");
        assert!(
            broker
                .out(&["group", "describe", group])
                .contains("lag 1\n"),
            "{group}"
        );
        broker.out(&[
            "group",
            "reset-offsets",
            group,
            "--topic",
            "t:0",
            "--to-offset",
            "1",
            "--execute",
        ]);
        assert_eq!(broker.out(&consume), "2\n3\n");
        let listed = broker.out(&["group", "list", "--type", group, "--state", "Empty"]);
        assert!(
            listed
                .lines()
                .skip(1)
                .map(|row| row.split(' ').next())
                .eq([Some(group)]),
            "{listed}"
        );
    }
    let part = broker.klamm(&["group", "delete-offsets", "share", "--topic", "t:0"]);
    assert!(
        part.code == 1 && part.err.contains("whole topics"),
        "{part:?}"
    );
    for group in ["consumer", "share"] {
        broker.out(&["group", "delete-offsets", group, "--topic", "t"]);
        assert!(
            !broker.out(&["group", "describe", group]).contains("lag"),
            "{group}"
        );
        broker.out(&["group", "delete", group]);
    }
}

#[test]
fn a_protocol_that_is_turned_off_is_refused() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(
        data.path(),
        &["group.coordinator.rebalance.protocols=classic"],
    );
    broker.klamm_with_input(&["produce", "t"], b"1\n");
    let run = broker.klamm(&[
        "consume",
        "t",
        "--group",
        "g",
        "--group-protocol",
        "consumer",
        "-e",
    ]);
    assert_eq!((run.code, run.out.as_str()), (1, ""), "{}", run.err);
}

#[test]
fn shared_records_of_interleaved_topics_come_under_their_own_partitions() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &[]);
    broker.out(&["topic", "create", "a", "b", "--partitions", "2"]);
    broker.out(&[
        "config",
        "set",
        "--group",
        "workers",
        "share.auto.offset.reset=earliest",
    ]);
    let places = [("a", "0"), ("b", "0"), ("a", "1"), ("b", "1")];
    in_time(async {
        let mut consumer = worker(&broker, &["a", "b"]);
        // A partition with records moves to the end of its session, which interleaves the topics.
        for round in places.chunks(1).chain([&places[..]]) {
            for (topic, index) in round {
                broker.klamm_with_input(
                    &["produce", topic, "--partition", index],
                    format!("{topic}-{index}").as_bytes(),
                );
            }
            for _ in round {
                let records = consumer.next().await.unwrap();
                let value = records.iter().next().unwrap().unwrap().value.unwrap();
                assert_eq!(
                    String::from_utf8_lossy(value),
                    records.partition().to_string()
                );
            }
        }
    });
}

#[test]
fn a_share_group_that_began_at_the_end_loses_nothing_by_sigkill() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &[]);
    broker.klamm_with_input(&["produce", "t"], b"before\n");
    in_time(async {
        let mut consumer = worker(&broker, &["t"]);
        tokio::select! {
            early = consumer.next() => panic!("{early:?}"),
            () = until_printed(&broker, &["group", "describe", "workers", "--json"], "\"offset\": 1") => {}
        }
    });
    drop(broker);
    let broker = start_quick(data.path(), &[]);
    broker.klamm_with_input(&["produce", "t"], b"after\n");
    assert_eq!(
        broker.out(&["consume", "t", "--share", "workers", "--max-count", "1"]),
        "after\n"
    );
}

#[test]
fn rejected_records_are_copied_to_the_dead_letter_topic() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &[]);
    broker.out(&[
        "topic",
        "create",
        "dlq.t",
        "--config",
        "errors.deadletterqueue.group.enable=true",
    ]);
    for setting in [
        "share.auto.offset.reset=earliest",
        "errors.deadletterqueue.topic.name=dlq.t",
        "errors.deadletterqueue.copy.record.enable=true",
    ] {
        broker.out(&["config", "set", "--group", "workers", setting]);
    }
    // More than one read of the log holds.
    let lines = ["a", "b", "c"]
        .map(|letter| letter.repeat(400_000) + "\n")
        .concat();
    broker.klamm_with_input(&["produce", "t"], lines.as_bytes());
    in_time(async {
        let mut consumer = worker(&broker, &["t"]);
        for (delivery, answer) in [(1, Acknowledgement::Release), (2, Acknowledgement::Reject)] {
            let records = consumer.next().await.unwrap();
            assert_eq!((records.len(), records.delivery_count(0)), (3, delivery));
            assert!((0..3).all(|offset| consumer.acknowledge(offset, answer)));
        }
        consumer.close().await.unwrap();
    });
    assert!(broker.out(&["consume", "dlq.t", "--from-beginning", "--max-count", "3"]) == lines);
}

#[test]
fn a_dead_letter_is_kept_until_it_is_written_with_its_headers() {
    keep_a_dead_letter("errors.deadletterqueue.copy.record.enable=true");
}

#[test]
fn a_lossless_group_copies_its_records_without_kafkas_setting() {
    keep_a_dead_letter("klamm.share.dead.letters.lossless=true");
}

/// Rejects a record before the dead-letter topic exists, in a group that copies records because of `copying`.
fn keep_a_dead_letter(copying: &str) {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &[]);
    let settings = [
        "share.auto.offset.reset=earliest",
        "errors.deadletterqueue.topic.name=dlq.t",
        copying,
    ];
    broker.out(&[&["config", "set", "--group", "workers"], &settings[..]].concat());
    broker.klamm_with_input(
        &["produce", "t", "--key", "k", "--header", "trace=7"],
        b"bad\n",
    );
    in_time(async {
        let mut consumer = worker(&broker, &["t"]);
        consumer.next().await.unwrap();
        assert!(consumer.acknowledge(0, Acknowledgement::Reject));
        consumer.close().await.unwrap();
        // The status shows the unwritten letter, also once the group has no members.
        let describe = ["group", "describe", "workers"];
        until_printed(&broker, &describe, "t-0: the next attempt is made when").await;
        broker.out(&[
            "topic",
            "create",
            "dlq.t",
            "--config",
            "errors.deadletterqueue.group.enable=true",
        ]);
        broker.klamm_with_input(&["produce", "t"], b"good\n");
        worker(&broker, &["t"]).next().await.unwrap();
        until_printed(
            &broker,
            &["consume", "dlq.t", "--from-beginning", "--until-end"],
            "bad",
        )
        .await;
    });
    let letter = broker.out(&[
        "consume",
        "dlq.t",
        "--from-beginning",
        "--max-count",
        "1",
        "--json",
    ]);
    assert!(letter.contains(r#""key":"k""#), "{letter}");
    for (name, value) in [("trace", "7"), ("__dlq.errors.group", "workers")] {
        assert!(
            letter.contains(&format!(r#"{{"name":"{name}","value":"{value}"}}"#)),
            "{letter}"
        );
    }
}

#[test]
fn an_oversized_dead_letter_loses_its_value_and_then_its_headers() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &[]);
    for line in [
        "topic create dlq.t --config errors.deadletterqueue.group.enable=true --config max.message.bytes=2000 \
         --config compression.type=uncompressed",
        "config set --group workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.t \
         errors.deadletterqueue.copy.record.enable=true",
    ] {
        broker.out(&Vec::from_iter(line.split(' ')));
    }
    let large = "x".repeat(5000);
    for header in ["trace=7".to_owned(), format!("trace={large}")] {
        let produce = ["produce", "t", "--key", "k", "--header", &header];
        broker.klamm_with_input(&produce, large.as_bytes());
    }

    in_time(async {
        let mut consumer = worker(&broker, &["t"]);
        let mut rejected = 0;
        while rejected < 2 {
            for record in consumer.next().await.unwrap().iter() {
                assert!(consumer.acknowledge(record.unwrap().offset, Acknowledgement::Reject));
                rejected += 1;
            }
        }
        consumer.close().await.unwrap();
    });
    let letters = broker.out(&["consume", "dlq.t", "--from-beginning", "-n", "2", "--json"]);
    let counts = ["klamm-dlq-value-refused", r#""key":"k""#, "trace", "xxx"]
        .map(|part| letters.matches(part).count());
    assert_eq!(counts, [2, 2, 1, 0], "{letters}");
}

#[test]
fn a_lossless_group_keeps_a_record_that_is_too_large_to_copy() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &[]);
    let run = |line: &str| broker.out(&Vec::from_iter(line.split(' ')));
    run("topic create dlq.t --config errors.deadletterqueue.group.enable=true");
    run(
        "config set --group workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.t \
         errors.deadletterqueue.copy.record.enable=true klamm.share.dead.letters.lossless=true",
    );
    let produce = "produce t --compression zstd --property max.request.size=50000000 \
                   --property buffer.memory=50000000";
    let produce = Vec::from_iter(produce.split(' '));
    broker.klamm_with_input(&produce, &vec![b'x'; 33 << 20]);

    in_time(async {
        let mut consumer = worker(&broker, &["t"]);
        consumer.next().await.unwrap();
        assert!(consumer.acknowledge(0, Acknowledgement::Reject));
        consumer.commit().await.unwrap();
        let describe = ["group", "describe", "workers"];
        until_printed(&broker, &describe, "too large to copy").await;
        let consume = [
            "consume",
            "dlq.t",
            "--from-beginning",
            "--until-end",
            "--json",
        ];
        assert_eq!(broker.out(&consume), "");

        run("config set --group workers klamm.share.dead.letters.lossless=false");
        until_printed(&broker, &consume, "klamm-dlq-value-refused").await;
    });
}

#[test]
fn a_group_without_its_dead_letter_topic_setting_finishes_the_kept_records() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &[]);
    let set = |setting| broker.out(&["config", "set", "--group", "workers", setting]);
    set("share.auto.offset.reset=earliest");
    set("errors.deadletterqueue.topic.name=dlq.missing");
    broker.klamm_with_input(&["produce", "t"], b"bad\n");

    in_time(async {
        let mut consumer = worker(&broker, &["t"]);
        consumer.next().await.unwrap();
        assert!(consumer.acknowledge(0, Acknowledgement::Reject));
        consumer.commit().await.unwrap();
        let describe = ["group", "describe", "workers"];
        until_printed(&broker, &describe, "t-0: the topic does not exist").await;

        set("errors.deadletterqueue.topic.name=");
        until_printed(&broker, &describe, "lag 0\n").await;
    });
}

#[test]
fn a_share_group_whose_state_log_is_lost_has_an_unknown_lag_and_then_starts_again() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &[]);
    let earliest = "share.auto.offset.reset=earliest";
    broker.out(&["config", "set", "--group", "workers", earliest]);
    broker.klamm_with_input(&["produce", "t"], b"a\nb\n");
    let consume = ["consume", "t", "--share", "workers", "-n", "2"];
    assert_eq!(broker.out(&consume), "a\nb\n");
    broker.kill();

    let folder = data.path().join("__share_group_state-0");
    std::fs::write(folder.join("00000000000000000000.log"), b"").unwrap();
    let broker = start_quick(data.path(), &[]);
    in_time(until_printed(
        &broker,
        &["group", "describe", "workers"],
        "lag unknown\n",
    ));

    assert_eq!(broker.out(&consume), "a\nb\n");
    let events = broker.out(&["cluster", "events", "--kind", "repair"]);
    assert!(
        events.contains("share group workers has lost its state for t-0"),
        "{events}"
    );
}

#[test]
fn a_record_that_backs_off_lets_the_others_pass() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &[]);
    let settings = [
        "share.auto.offset.reset=earliest",
        "share.partition.max.record.locks=100",
        "klamm.share.retry.backoff.ms=900000",
    ];
    broker.out(&[&["config", "set", "--group", "workers"], &settings[..]].concat());
    broker.klamm_with_input(
        &["produce", "t", "--property", "batch.size=200"],
        "job\n".repeat(1000).as_bytes(),
    );
    in_time(async {
        let (mut consumer, mut offsets) = (worker(&broker, &["t"]), Vec::new());
        while offsets.len() < 1000 {
            for offset in consumer
                .next()
                .await
                .unwrap()
                .iter()
                .map(|record| record.unwrap().offset)
            {
                consumer.acknowledge(
                    offset,
                    if offset == 0 {
                        Acknowledgement::Release
                    } else {
                        Acknowledgement::Accept
                    },
                );
                offsets.push(offset);
            }
        }
        assert_eq!(offsets, Vec::from_iter(0..1000));
        consumer.commit().await.unwrap();
        broker.out(&[
            "config",
            "set",
            "--group",
            "workers",
            "klamm.share.retry.backoff.ms=0",
        ]);
        assert_eq!(consumer.next().await.unwrap().delivery_count(0), 2);
    });
}

#[test]
fn locks_are_renewed_where_the_group_allows_it() {
    let data = tempfile::tempdir().unwrap();
    let broker = start_quick(data.path(), &[]);
    in_time(async {
        let mut consumer = worker(&broker, &["t"]);
        for is_allowed in [true, false] {
            let setting = format!("share.renew.acknowledge.enable={is_allowed}");
            broker.out(&[
                "config",
                "set",
                "--group",
                "workers",
                "share.auto.offset.reset=earliest",
                &setting,
            ]);
            broker.klamm_with_input(&["produce", "t"], b"slow\n");
            assert_eq!(consumer.next().await.unwrap().len(), 1);
            assert_eq!(consumer.renew().await.is_ok(), is_allowed);
            consumer.commit().await.unwrap();
        }
    });
}

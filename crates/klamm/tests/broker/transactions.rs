//! Transactions through `klamm-client` and the commands.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;

use klamm_client::{
    Consumer, ConsumerConfig, Event, GroupOffset, Producer, ProducerConfig, ProducerRecord,
    TopicPartition, TransactionError,
};

use crate::binary::{Broker, command};
use crate::broker::groups::{in_time, start_quick, until_printed};

fn start(data: &Path) -> Broker {
    let broker = start_quick(
        data,
        &["transaction.abort.timed.out.transaction.cleanup.interval.ms=50"],
    );
    broker.out(&["topic", "create", "input", "output"]);
    broker
}

async fn producer(broker: &Broker, timeout_ms: &str) -> Producer {
    let settings = [
        ("bootstrap.servers", &*broker.address),
        ("transactional.id", "id"),
        ("transaction.timeout.ms", timeout_ms),
    ];
    let producer = Producer::new(ProducerConfig::from_properties(settings).unwrap()).unwrap();
    producer.init_transactions().await.unwrap();
    producer
}

async fn begin_with(producer: &Producer, value: &str) {
    producer.begin_transaction().unwrap();
    producer
        .send(ProducerRecord::new("output").value(value))
        .await
        .unwrap()
        .await
        .unwrap();
}

/// Returns the first committed record of a topic.
fn first_committed(broker: &Broker, topic: &str) -> String {
    broker.out(&[
        "consume",
        topic,
        "--from-beginning",
        "--max-count",
        "1",
        "--property",
        "isolation.level=read_committed",
    ])
}

#[test]
fn aborted_and_fenced_transactions_stay_unseen_after_sigkill() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path());
    in_time(async {
        let old = producer(&broker, "600000").await;
        begin_with(&old, "aborted").await;
        old.abort_transaction().await.unwrap();
        begin_with(&old, "fenced").await;
        let new = producer(&broker, "600000").await;
        assert!(matches!(
            old.commit_transaction().await,
            Err(TransactionError::Fenced)
        ));
        begin_with(&new, "committed").await;
        new.commit_transaction().await.unwrap();
    });
    drop(broker);
    assert_eq!(
        first_committed(&start_quick(data.path(), &[]), "output"),
        "committed\n"
    );
}

#[test]
fn a_producer_goes_on_after_its_transaction_timed_out() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path());
    in_time(async {
        let producer = producer(&broker, "1000").await;
        producer.begin_transaction().unwrap();
        drop(
            producer
                .send(ProducerRecord::new("output").value("late"))
                .await
                .unwrap(),
        );
        until_printed(&broker, &["transaction", "describe", "id"], "CompleteAbort").await;
        assert!(matches!(
            producer.commit_transaction().await,
            Err(TransactionError::MustAbort { .. })
        ));
        producer.abort_transaction().await.unwrap();
        producer.begin_transaction().unwrap();
    });
}

#[test]
fn an_operator_aborts_a_transaction_on_all_of_its_partitions() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path());
    for which in [["input", "0"], ["--transactional-id", "id"]] {
        in_time(async {
            let producer = producer(&broker, "600000").await;
            begin_with(&producer, "open").await;
            producer
                .send(ProducerRecord::new("input").value("open"))
                .await
                .unwrap()
                .await
                .unwrap();
            assert!(
                broker
                    .out(&["transaction", "list", "--state", "Ongoing"])
                    .contains("\nid ")
            );
            let hanging = broker.out(&["transaction", "find-hanging", "--longer-than-ms", "0"]);
            assert_eq!(hanging, "no hanging transactions found\n");
            broker.out(&[["transaction", "abort"], which].concat());
            assert!(matches!(
                producer.commit_transaction().await,
                Err(TransactionError::Fenced)
            ));
        });
    }
    broker.klamm_with_input(&["produce", "output"], b"after\n");
    assert_eq!(first_committed(&broker, "output"), "after\n");
    assert_eq!(
        broker
            .klamm(&["transaction", "list", "--state", "Open"])
            .code,
        1
    );
}

#[test]
fn produce_writes_all_input_or_nothing() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path());
    let produce = [
        "produce",
        "output",
        "--transactional",
        "-K",
        ":",
        "--print-offsets",
        "-b",
        &broker.address,
    ];
    assert_eq!(
        broker.klamm_with_input(&produce, b"k:first\nno key\n").code,
        1
    );

    let mut running = command(&produce)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut input = running.stdin.take().unwrap();
    input.write_all(b"k:interrupted\n").unwrap();
    BufReader::new(running.stdout.as_mut().unwrap())
        .read_line(&mut String::new())
        .unwrap();
    rustix::process::kill_process(
        rustix::process::Pid::from_child(&running),
        rustix::process::Signal::TERM,
    )
    .unwrap();
    assert_eq!(running.wait().unwrap().code(), Some(1));
    assert!(!broker.out(&["transaction", "list"]).contains("Ongoing"));

    assert_eq!(broker.klamm_with_input(&produce, b"k:whole\n").code, 0);
    assert_eq!(first_committed(&broker, "output"), "whole\n");
}

#[test]
fn offsets_count_only_while_the_consumer_has_its_partitions() {
    let data = tempfile::tempdir().unwrap();
    let broker = start(data.path());
    broker.klamm_with_input(&["produce", "input"], b"1\n");
    let offset = GroupOffset {
        offset: 1,
        leader_epoch: None,
        metadata: String::new(),
    };
    let offsets = BTreeMap::from([(TopicPartition::new("input", 0), offset)]);
    for protocol in ["classic", "consumer"] {
        in_time(async {
            let producer = producer(&broker, "600000").await;
            let slow = member_with_records(&broker, protocol, "500").await;
            until_printed(&broker, &["group", "describe", protocol], "Empty").await;
            producer.begin_transaction().unwrap();
            let sent = producer
                .send_offsets_to_transaction(&offsets, &slow.group_metadata().unwrap())
                .await;
            assert!(
                matches!(sent, Err(TransactionError::MustAbort { .. })),
                "{protocol}: {sent:?}"
            );
            producer.abort_transaction().await.unwrap();

            let next = member_with_records(&broker, protocol, "600000").await;
            producer.begin_transaction().unwrap();
            producer
                .send_offsets_to_transaction(&offsets, &next.group_metadata().unwrap())
                .await
                .unwrap();
            producer.commit_transaction().await.unwrap();
            assert_eq!(next.committed(&next.assignment()).await.unwrap(), offsets);
        });
    }
}

/// Joins a group that is named after its protocol, and waits for records.
async fn member_with_records(broker: &Broker, protocol: &str, poll_interval_ms: &str) -> Consumer {
    let settings = [
        ("bootstrap.servers", &*broker.address),
        ("group.id", protocol),
        ("group.protocol", protocol),
        ("auto.offset.reset", "earliest"),
        ("enable.auto.commit", "false"),
        ("max.poll.interval.ms", poll_interval_ms),
    ];
    let mut consumer = Consumer::new(ConsumerConfig::from_properties(settings).unwrap()).unwrap();
    consumer.subscribe(["input"]).unwrap();
    while !matches!(consumer.next().await, Ok(Event::Records(_))) {}
    consumer
}

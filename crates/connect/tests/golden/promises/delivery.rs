//! Records are not lost, and with exactly-once not repeated, when tasks and workers fail.

use std::fs;

use klamm_client::{NewTopic, Producer, ProducerConfig, ProducerRecord};
use klamm_connect::{Plugins, RestClient, Worker};
use klamm_harness::waiting::until_async;
use serde_json::json;

use super::{wait_for, wait_for_file, worker};
use crate::golden::broker::{Broker, settings};

const EXACTLY_ONCE: (&str, &str) = ("exactly.once.source.support", "enabled");

/// Waits until a task has counted on for more than one of its lives. Returns all its numbers.
async fn counts_on(broker: &Broker, task: usize) -> Vec<usize> {
    let read = async || -> Vec<usize> {
        let records = broker.read(&format!("numbers-{task}")).await;
        records
            .iter()
            .map(|it| it["value"].as_str().unwrap().parse().unwrap())
            .collect()
    };
    let aim = read().await.into_iter().max().unwrap_or(0) + 20;
    until_async("the task counts on", async || read().await.contains(&aim)).await;
    read().await
}

#[tokio::test]
async fn exactly_once_holds_through_panics_a_rebalance_and_a_crash_of_the_leader() {
    let broker = Broker::start().await;
    let own = [EXACTLY_ONCE, ("klamm.restart.backoff.max.ms", "300")];
    let leader = worker(&broker, &own).await;
    let connector = [
        ("connector.class", "numbers"),
        ("tasks.max", "2"),
        ("transaction.boundary", "connector"),
    ];
    leader
        .put_connector("n", settings(&connector))
        .await
        .unwrap();
    counts_on(&broker, 1).await;
    let follower = worker(&broker, &own).await;
    wait_for(
        &leader,
        ["n", "status"],
        follower.url().trim_start_matches("http://"),
    )
    .await;
    drop(leader);
    for task in 0..2 {
        let numbers = counts_on(&broker, task).await;
        assert_eq!(numbers, Vec::from_iter(0..numbers.len()));
    }
}

#[tokio::test]
async fn the_producer_of_a_removed_task_is_fenced_before_new_tasks_start() {
    let broker = Broker::start().await;
    let worker = worker(&broker, &[EXACTLY_ONCE, ("klamm.restart.enable", "false")]).await;
    let connector = |tasks| settings(&[("connector.class", "numbers"), ("tasks.max", tasks)]);
    worker.put_connector("n", connector("2")).await.unwrap();
    wait_for(&worker, ["n", "status"], r#""id":1,"state":"FAILED""#).await;
    wait_for(&worker, ["n", "status"], r#""id":0,"state":"FAILED""#).await;
    let transactional_id = Some("connect-cluster-n-1".to_owned());
    let zombie = Producer::new(ProducerConfig {
        transactional_id,
        ..ProducerConfig::new(&broker.address).unwrap()
    })
    .unwrap();
    zombie.init_transactions().await.unwrap();
    zombie.begin_transaction().unwrap();
    zombie
        .send(ProducerRecord::new("numbers-1").value("late"))
        .await
        .unwrap()
        .await
        .unwrap();
    worker.put_connector("n", connector("1")).await.unwrap();
    wait_for(&worker, ["n", "offsets"], r#""last":33"#).await;
    assert!(zombie.commit_transaction().await.is_err());
}

#[tokio::test]
async fn a_source_offset_never_passes_a_refused_record() {
    let broker = Broker::start().await;
    let worker = worker(
        &broker,
        &[
            ("producer.max.request.size", "2000"),
            ("producer.batch.size", "1000"),
        ],
    )
    .await;
    let path = broker.path("in");
    fs::write(&path, format!("a\n{}\nb\n", "x".repeat(3000))).unwrap();
    let connector = |tolerance| {
        settings(&[
            ("connector.class", "FileStreamSource"),
            ("file", &path),
            ("topic", "t"),
            ("errors.tolerance", tolerance),
        ])
    };
    worker.put_connector("c", connector("none")).await.unwrap();
    wait_for(&worker, ["c", "status"], "exceeds max.request.size").await;
    wait_for(&worker, ["c", "offsets"], r#"{"position":2}"#).await;
    worker.put_connector("c", connector("all")).await.unwrap();
    wait_for(&worker, ["c", "offsets"], r#"{"position":3005}"#).await;
    wait_for(
        &worker,
        ["c", "status"],
        "errors.tolerance=all has skipped 1 or more records",
    )
    .await;
    assert_eq!(
        Vec::from_iter(broker.read("t").await.iter().map(|it| it["value"].clone())),
        ["a", "b"]
    );
}

#[tokio::test]
async fn a_record_that_the_dead_letter_queue_refuses_is_not_committed() {
    let broker = Broker::start().await;
    let queue = NewTopic {
        configs: settings(&[("max.message.bytes", "100")]),
        ..NewTopic::new("dead")
    };
    broker.admin.create_topics(&[queue], false).await.unwrap();
    broker
        .produce("t", &json!([{ "value": "not JSON ".repeat(50) }]))
        .await;
    let worker = worker(&broker, &[]).await;
    let connector = [
        ("connector.class", "FileStreamSink"),
        ("file", &broker.path("out")),
        ("topics", "t"),
        ("value.converter", "JsonConverter"),
        ("errors.tolerance", "all"),
        ("errors.deadletterqueue.topic.name", "dead"),
    ];
    worker
        .put_connector("c", settings(&connector))
        .await
        .unwrap();
    wait_for(
        &worker,
        ["c", "status"],
        "Could not produce message to dead letter queue",
    )
    .await;
    worker.stop().await;
    assert!(
        broker
            .admin
            .list_group_offsets("connect-c", None)
            .await
            .unwrap()
            .is_empty()
    );
}

#[tokio::test]
async fn a_sink_on_a_full_disk_says_so_and_catches_up_by_itself() {
    let broker = Broker::start().await;
    broker
        .produce("t-1", &json!([{ "value": "a" }, { "value": "b" }]))
        .await;
    broker.produce("not-t-1", &json!([{ "value": "c" }])).await;
    let (worker, path) = (worker(&broker, &[]).await, broker.path("out"));
    std::os::unix::fs::symlink("/dev/full", &path).unwrap();
    let connector = [
        ("connector.class", "FileStreamSink"),
        ("file", &path),
        ("topics.regex", "t-.*"),
    ];
    worker
        .put_connector("c", settings(&connector))
        .await
        .unwrap();
    wait_for(&worker, ["c", "status"], "No space left").await;
    fs::remove_file(&path).unwrap();
    wait_for_file(&path, "a\nb\n").await;
}

#[tokio::test]
async fn a_standalone_worker_continues_where_it_stopped_and_shares_its_file_with_nobody() {
    let broker = Broker::start().await;
    let (input, output) = (broker.path("in"), broker.path("out"));
    let start = async || {
        Worker::standalone(
            broker.worker_settings(&[("offset.flush.interval.ms", "600000")]),
            Plugins::built_in(),
        )
        .await
    };
    for lines in ["a\n", "a\nb\n"] {
        fs::write(&input, lines).unwrap();
        let worker = start().await.unwrap();
        assert!(
            start()
                .await
                .err()
                .unwrap()
                .to_string()
                .contains("is in use by another worker")
        );
        for (class, file) in [("FileStreamSource", &input), ("FileStreamSink", &output)] {
            let connector = [
                ("connector.class", class),
                ("file", file),
                ("topic", "t"),
                ("topics", "t"),
            ];
            worker
                .put_connector(class, settings(&connector))
                .await
                .unwrap();
        }
        wait_for_file(&output, lines).await;
        worker.stop().await;
    }
}

#[tokio::test]
async fn paused_tasks_move_nothing_and_catch_up_when_resumed() {
    let broker = Broker::start().await;
    let (worker, input) = (worker(&broker, &[]).await, broker.path("in"));
    let client = RestClient::new(worker.url()).unwrap();
    fs::write(&input, "a\n").unwrap();
    // The running pair shows when the paused connectors would have moved the second line.
    for name in ["running", "paused"] {
        let source = [
            ("connector.class", "FileStreamSource"),
            ("file", &input),
            ("topic", name),
        ];
        let sink = [
            ("connector.class", "FileStreamSink"),
            ("file", &broker.path(name)),
            ("topics", "running"),
        ];
        worker
            .put_connector(&format!("{name}-source"), settings(&source))
            .await
            .unwrap();
        wait_for(&worker, [&format!("{name}-source"), "offsets"], "position").await;
        worker
            .put_connector(&format!("{name}-sink"), settings(&sink))
            .await
            .unwrap();
        wait_for_file(&broker.path(name), "a\n").await;
    }
    let set = async |action, state| {
        for name in ["paused-source", "paused-sink"] {
            client
                .call("PUT", &["connectors", name, action], "", None)
                .await
                .unwrap();
            wait_for(
                &worker,
                [name, "status"],
                &format!(r#""id":0,"state":"{state}""#),
            )
            .await;
        }
    };
    set("pause", "PAUSED").await;
    fs::write(&input, "a\nb\n").unwrap();
    wait_for(&worker, ["running-sink", "offsets"], r#""kafka_offset":2"#).await;
    assert_eq!(broker.read("paused").await.len(), 1);
    assert_eq!(fs::read_to_string(broker.path("paused")).unwrap(), "a\n");
    set("resume", "RUNNING").await;
    wait_for(&worker, ["paused-source", "offsets"], r#""position":4"#).await;
    wait_for_file(&broker.path("paused"), "a\nb\n").await;
}

#[tokio::test]
async fn a_status_that_the_topic_lacks_is_written_again() {
    let broker = Broker::start().await;
    let worker = worker(&broker, &[]).await;
    let connector = [
        ("connector.class", "FileStreamSink"),
        ("file", &broker.path("out")),
        ("topics", "t"),
    ];
    worker
        .put_connector("c", settings(&connector))
        .await
        .unwrap();
    let running = wait_for(&worker, ["c", "status"], r#""id":0,"state":"RUNNING""#).await;
    // The topic ends like this if the write after a restart of the task has timed out.
    let earlier = json!({ "state": "UNASSIGNED", "worker_id": running["tasks"][0]["worker_id"], "generation": 1 });
    broker
        .produce(
            "connect-status",
            &json!([{ "key": "status-task-c-0", "value": earlier.to_string() }]),
        )
        .await;
    wait_for(&worker, ["c", "status"], r#""id":0,"state":"UNASSIGNED""#).await;
    wait_for(&worker, ["c", "status"], r#""id":0,"state":"RUNNING""#).await;
}

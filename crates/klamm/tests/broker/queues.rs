//! `klamm queue` and `consume --share`: no job is lost, or run twice. `proof/systems/queues` has real workers.

use std::io::Read;
use std::process::Stdio;

use klamm_harness::process::Process;
use klamm_harness::waiting::{equal, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::binary::{Broker, command};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn with_queue() -> (Broker, TempDir) {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(&[
        "--data",
        data.path().to_str().unwrap(),
        "-sshare.coordinator.state.topic.num.partitions=1",
    ]);
    broker.out(&words(
        "queue create jobs --config klamm.share.retry.backoff.ms=0",
    ));
    (broker, data)
}

fn json_of(broker: &Broker, line: &str) -> Value {
    serde_json::from_str(&broker.out(&words(&format!("{line} --json")))).unwrap()
}

/// Does what `klamm consume jobs --share jobs | head -1` does, for a job of one digit.
fn read_one_job(broker: &Broker) -> [u8; 2] {
    let mut consume = command(&["consume", "jobs", "--share", "jobs", "-b", &broker.address]);
    let mut worker = Process::spawn(consume.stdout(Stdio::piped())).unwrap();
    let mut line = [0; 2];
    worker.stdout.take().unwrap().read_exact(&mut line).unwrap();
    assert!(worker.wait().unwrap().success());
    line
}

/// Writes a dead letter as a broker does. Its timestamp is 5.
fn write_letter(broker: &Broker, value: &str, more_headers: &str) {
    let origin =
        "-H __dlq.errors.topic=jobs -H __dlq.errors.group=jobs -H __dlq.errors.partition=0";
    let line =
        format!("produce dlq.jobs --timestamp 5 -H x-exception-own=1 {origin}{more_headers}");
    broker.out_with_input(&words(&line), value.as_bytes());
}

#[test]
fn a_compacted_topic_becomes_a_queue_only_on_request() {
    let (broker, _data) = with_queue();
    broker.out(&words("topic create table -c cleanup.policy=compact"));
    broker.out(&words("config set --cluster log.cleanup.policy=compact"));
    for arguments in [
        "table",
        "by-default",
        "asked --config cleanup.policy=compact,delete",
    ] {
        let run = broker.klamm(&words(&format!("queue create {arguments}")));
        assert!(
            run.code == 1 && run.err.contains("--allow-data-loss"),
            "{run:?}"
        );
    }
    assert_eq!(broker.out(&words("queue list")), "jobs\n");

    broker.out(&words("queue create table --allow-data-loss"));
    assert!(
        broker
            .klamm(&words("queue describe table"))
            .err
            .contains("compacted")
    );
    broker.out(&words("queue create table --config cleanup.policy=delete"));
    broker.out(&words("queue describe table"));
}

#[test]
fn a_closed_pipe_takes_only_the_jobs_that_were_read_and_a_peek_takes_none() {
    let (broker, _data) = with_queue();
    let jobs = String::from_iter((0..100).map(|number| format!("{number}\n")));
    broker.out_with_input(&words("produce jobs"), jobs.as_bytes());
    let first = json_of(&broker, "queue peek jobs -n 2");
    assert_eq!(first, json_of(&broker, "queue peek jobs -n 2"));
    assert_eq!(
        [&first[1]["value"], &first[1]["deliveries"]],
        [&json!("1"), &json!(0)]
    );

    assert_eq!(&read_one_job(&broker), b"0\n");

    let described = json_of(&broker, "queue describe jobs");
    assert_eq!(
        [&described["workers"], &described["ready"]],
        [0, 99],
        "{described}"
    );
    // A reader that is slow to exit costs only the next job a delivery.
    let next = json_of(&broker, "queue peek jobs -n 2");
    assert_eq!([&next[0]["offset"], &next[1]["deliveries"]], [1, 0]);
    assert_eq!(
        broker.out(&words("consume jobs --share jobs -n 99")),
        jobs[2..]
    );
    assert_eq!(json_of(&broker, "queue peek jobs"), json!([]));
}

#[test]
fn jobs_that_were_never_printed_keep_their_deliveries() {
    let (broker, _data) = with_queue();
    broker.out(&words(
        "config set --group jobs share.delivery.count.limit=2",
    ));
    let jobs = String::from_iter((0..300).map(|number| format!("{number}\n")));
    broker.out_with_input(&words("produce jobs"), jobs.as_bytes());

    let mut printed = Vec::new();
    for _ in 0..3 {
        printed.extend(read_one_job(&broker));
    }
    // The last count is reached with fetches of several jobs.
    for count in [2, 2, 2, 200] {
        let line = format!("consume jobs --share jobs --timeout 20s -n {count}");
        printed.extend(broker.out(&words(&line)).bytes());
    }
    let next = json_of(&broker, "queue peek jobs -n 1");
    assert_eq!([&next[0]["offset"], &next[0]["deliveries"]], [209, 0]);

    printed.extend(
        broker
            .out(&words("consume jobs --share jobs -n 91"))
            .bytes(),
    );
    assert_eq!(String::from_utf8(printed).unwrap(), jobs);
    assert_eq!(broker.out(&words("consume dlq.jobs -e")), "");
}

#[test]
fn a_dead_letter_that_was_sent_back_does_not_run_again() {
    let (broker, _data) = with_queue();
    broker.out(&words("config set --topic dlq.jobs retention.ms=-1"));
    for value in ["by-console", "new", "failed-again"] {
        write_letter(&broker, value, "");
    }
    // This is the mark of the console of 0.3.0. The copy of the third letter is gone, and only its own letter is left.
    broker.out_with_input(
        &words("produce jobs -H klamm.sent.from=dlq.jobs/0/0@5"),
        b"by-console",
    );
    write_letter(
        &broker,
        "failed-again",
        " -H klamm.sent.from=dlq.jobs/0/2@5",
    );

    assert_eq!(
        broker.out(&words("queue retry jobs --dead --dry-run")),
        "would send 2 jobs back, and would delete 2 letters sent back before\n"
    );
    assert_eq!(
        json_of(&broker, "queue peek jobs --dead")
            .as_array()
            .unwrap()
            .len(),
        4
    );

    broker.out(&words("queue retry jobs --dead"));
    assert_eq!(
        broker.out(&["consume", "jobs", "-e", "-f", "%s %h\\n"]),
        "by-console klamm.sent.from=dlq.jobs/0/0@5\n\
         new x-exception-own=1,klamm.sent.from=dlq.jobs/0/1@5\n\
         failed-again x-exception-own=1,klamm.sent.from=dlq.jobs/0/3@5\n"
    );
    until("no letter is left", || {
        equal(json_of(&broker, "queue describe jobs")["dead"].clone(), 0)
    });
}

#[test]
fn a_dead_letter_without_its_job_is_deleted_only_on_request() {
    let (broker, _data) = with_queue();
    broker.out(&words("config set --topic dlq.jobs retention.ms=-1"));
    write_letter(&broker, "intact", "");
    write_letter(&broker, "cut", " -H klamm-dlq-value-refused=1");

    for line in [
        "queue retry jobs --dead",
        "queue retry jobs --dead --dry-run",
    ] {
        let run = broker.klamm(&words(line));
        assert!(
            run.code == 1 && run.err.contains("--discard-incomplete"),
            "{run:?}"
        );
    }
    assert_eq!(
        [
            broker.consume("jobs").len(),
            broker.consume("dlq.jobs").len()
        ],
        [0, 2]
    );

    broker.out(&words("queue retry jobs --dead --discard-incomplete"));
    assert_eq!(broker.consume("jobs"), ["0 intact"]);
}

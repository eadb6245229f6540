//! `Consumer::run` against a real broker.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klamm_client::{
    CloseError, Consumer, ConsumerRecord, Error, FailedRecord, HandlerError, Run, StartAt,
    TopicPartition,
};
use klamm_embedded::Broker;
use klamm_harness::waiting::until_async;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::acknowledgements::{committed, fill, keys, quick_broker};
use crate::embedded::{consumer, member, producer};
use crate::waits::soon;

const SHORT: Duration = Duration::from_millis(1);
const LONG: Duration = Duration::from_secs(600);

/// A run in a task of its own.
struct Service {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), Error>>,
}

impl Service {
    fn start(run: Run) -> Self {
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(run.until(stopped));
        Self { stop, task }
    }

    async fn stop(self) -> Result<(), Error> {
        drop(self.stop);
        soon(self.task).await.unwrap()
    }
}

/// A call of a handler, which runs until the test answers it.
struct Call {
    offset: i64,
    answer: oneshot::Sender<Result<(), HandlerError>>,
}

impl Call {
    fn end(self, result: Result<(), HandlerError>) {
        self.answer.send(result).unwrap();
    }
}

struct Calls(mpsc::UnboundedReceiver<Call>);

impl Calls {
    async fn expect(&mut self, offset: i64) -> Call {
        let call = soon(self.0.recv()).await.unwrap();
        assert_eq!(call.offset, offset);
        call
    }

    /// Leaves the run time for a wrong call. A slow machine can only make this miss one.
    async fn expect_none(&mut self) {
        tokio::time::sleep(50 * SHORT).await;
        assert_eq!(self.0.try_recv().ok().map(|call| call.offset), None);
    }
}

/// Returns a run whose handler passes each call to the test, and panics if the test drops it.
fn scripted(consumer: Consumer) -> (Run, Calls) {
    let (called, calls) = mpsc::unbounded_channel();
    let run = consumer.run(move |record| {
        let (answer, answered) = oneshot::channel();
        let offset = record.offset();
        let _ = called.send(Call { offset, answer });
        async move { answered.await.expect("out of tea") }
    });
    (run.backoff(SHORT, SHORT), Calls(calls))
}

async fn filled(partitions: i32, keys: &[String]) -> Broker {
    let broker = quick_broker(&[]);
    fill(&producer(&broker, &[]), "t", partitions, keys).await;
    broker
}

/// Returns a consumer that is assigned to the start of a topic's first partition.
pub(crate) fn reader(broker: &Broker, topic: &str) -> Consumer {
    let reader = consumer(broker, &[("group.id", topic)]);
    let start = (TopicPartition::new(topic, 0), StartAt::Earliest);
    reader.assign([start]).unwrap();
    reader
}

type PartitionKey = (i32, Vec<u8>);

/// Notes what the handlers of all members do.
#[derive(Default)]
struct Ledger {
    running: AtomicUsize,
    running_max: AtomicUsize,
    /// The offsets of each partition's keys, at the start and again at the end of their calls.
    calls: Mutex<BTreeMap<PartitionKey, Vec<i64>>>,
    handled: AtomicUsize,
}

impl Ledger {
    fn run(self: &Arc<Self>, consumer: Consumer) -> Run {
        let ledger = Arc::clone(self);
        consumer.run(move |record| Arc::clone(&ledger).handle(record))
    }

    async fn handle(self: Arc<Self>, record: ConsumerRecord) -> Result<(), HandlerError> {
        let running = self.running.fetch_add(1, Ordering::Relaxed) + 1;
        self.running_max.fetch_max(running, Ordering::Relaxed);
        self.note(&record);
        tokio::time::sleep(SHORT * (record.offset() as u32 % 3 + 1)).await;
        self.note(&record);
        self.running.fetch_sub(1, Ordering::Relaxed);
        self.handled.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn note(&self, record: &ConsumerRecord) {
        let key = (record.partition(), record.key().unwrap().to_vec());
        let mut calls = self.calls.lock().unwrap();
        calls.entry(key).or_default().push(record.offset());
    }

    async fn wait_for(&self, records: usize) {
        let is_reached = async || self.handled.load(Ordering::Relaxed) >= records;
        until_async("the records are handled", is_reached).await;
    }

    /// Returns whether each record has run once, and after the one before it with its key.
    fn is_in_order(&self) -> bool {
        self.calls.lock().unwrap().values().all(|offsets| {
            let is_alone = offsets.chunks(2).all(|call| call[0] == call[1]);
            is_alone
                && offsets
                    .iter()
                    .step_by(2)
                    .is_sorted_by(|one, next| one < next)
        })
    }
}

#[tokio::test]
async fn the_order_and_the_concurrency_decide_what_runs_at_once() {
    let keys = Vec::from_iter((0..60).map(|index| (index % 2).to_string()));
    let broker = filled(2, &keys).await;
    // The two partitions need not be fetched at the same time.
    for (order, running) in [("partition", 1..=2), ("key", 2..=2), ("none", 7..=7)] {
        let member = consumer(&broker, &[("group.id", order)]);
        member.subscribe(["t"]).unwrap();
        let ledger = Arc::<Ledger>::default();
        let run = ledger.run(member).concurrency(7);
        let run = match order {
            "key" => run.ordered_by_key(),
            "none" => run.unordered(),
            _ => run,
        };
        run.until(ledger.wait_for(120)).await.unwrap();

        let reached = ledger.running_max.load(Ordering::Relaxed);
        assert!(running.contains(&reached), "{order}: {reached}");
        assert_eq!(ledger.is_in_order(), order != "none", "{order}");
    }
}

/// One member has the key in two partitions, and the other in a second topic.
#[tokio::test]
async fn a_key_never_runs_twice_at_once_in_a_process() {
    const RECORDS: usize = 200;
    let broker = filled(2, &keys(RECORDS, 1)).await;
    fill(&producer(&broker, &[]), "u", 1, &keys(RECORDS, 1)).await;
    let ledger = Arc::<Ledger>::default();
    let services = ["t", "u"].map(|topic| {
        let member = consumer(&broker, &[("group.protocol", "consumer")]);
        member.subscribe([topic]).unwrap();
        Service::start(ledger.run(member).ordered_by_key())
    });

    ledger.wait_for(3 * RECORDS).await;
    for service in services {
        service.stop().await.unwrap();
    }
    assert_eq!(ledger.running_max.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_key_does_not_wait_for_another_group() {
    let broker = filled(1, &keys(1, 1)).await;
    let mut running = Vec::new();
    for group in ["billing", "shipping"] {
        let member = consumer(&broker, &[("group.id", group)]);
        member.subscribe(["t"]).unwrap();
        let (run, mut calls) = scripted(member);
        let service = Service::start(run.ordered_by_key());
        running.push((service, calls.expect(0).await));
    }

    for (service, call) in running {
        call.end(Ok(()));
        service.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_rolling_deployment_repeats_nothing_however_busy_a_key_is() {
    const RECORDS: usize = 1500;
    for settings in [
        ("partition.assignment.strategy", "range"),
        ("partition.assignment.strategy", "cooperative-sticky"),
        ("group.protocol", "consumer"),
    ] {
        let broker = filled(2, &keys(RECORDS, 2)).await;
        let ledger = Arc::<Ledger>::default();
        let deploy = || {
            let member = consumer(&broker, &[settings]);
            member.subscribe(["t"]).unwrap();
            Service::start(ledger.run(member).ordered_by_key())
        };

        // The other keys are soon done, far ahead of the busy one.
        let mut old = deploy();
        for handled in [1600, 2000, 2400] {
            ledger.wait_for(handled).await;
            let new = deploy();
            ledger.wait_for(handled + 200).await;
            std::mem::replace(&mut old, new).stop().await.unwrap();
        }
        ledger.wait_for(2 * RECORDS).await;
        old.stop().await.unwrap();

        assert_eq!(ledger.handled.load(Ordering::Relaxed), 2 * RECORDS);
        assert!(ledger.is_in_order(), "{settings:?}");
        assert_eq!(committed(&broker, "t").await.offset, RECORDS as i64);
    }
}

#[tokio::test]
async fn a_failure_is_retried_and_then_becomes_a_dead_letter() {
    let broker = filled(1, &keys(4, 1)).await;
    let member = member(&broker);
    let monitor = member.monitor();
    let (run, mut calls) = scripted(member);
    let service = Service::start(run.retries(1).dead_letters(producer(&broker, &[]), "dead"));

    calls.expect(0).await.end(Err("busy".into()));
    calls.expect(0).await.end(Ok(()));
    calls.expect(1).await.end(Err("busy".into()));
    drop(calls.expect(1).await);
    let malformed = HandlerError::permanent("malformed");
    calls.expect(2).await.end(Err(malformed));
    calls.expect(3).await.end(Ok(()));
    let metrics = monitor.metrics().unwrap();
    assert_eq!((metrics.retries, metrics.dead_letters), (2, 2));
    service.stop().await.unwrap();
    assert_eq!(committed(&broker, "t").await.offset, 4);

    let reader = reader(&broker, "dead");
    for expected in [
        "t 0 1 test 2 the handler panicked: out of tea",
        "t 0 2 test 1 malformed",
    ] {
        let letter = soon(reader.recv()).await.unwrap();
        let names = "topic partition offset group delivery.count message".split(' ');
        let header = |name| letter.header(&format!("__dlq.errors.{name}")).unwrap();
        let headers = Vec::from_iter(names.map(|name| str::from_utf8(header(name)).unwrap()));
        assert!(headers.join(" ").starts_with(expected), "{headers:?}");
        assert_eq!(letter.key(), Some(&b"busy"[..]));
    }
}

#[tokio::test]
async fn a_failure_without_a_dead_letter_ends_the_run_and_is_not_committed() {
    for has_unwritable_topic in [false, true] {
        let broker = filled(1, &keys(3, 2)).await;
        let (mut run, mut calls) = scripted(member(&broker));
        if has_unwritable_topic {
            run = run.dead_letters(producer(&broker, &[]), "no valid name");
        }
        let task = tokio::spawn(run.ordered_by_key().retries(0).into_future());
        let failing = calls.expect(0).await;
        let running = calls.expect(1).await;
        failing.end(Err("declined".into()));
        running.end(Ok(()));

        let error = soon(task).await.unwrap().unwrap_err();
        let text = error.to_string();
        assert_eq!(error.downcast_ref().map(FailedRecord::offset), Some(0));
        assert!(
            text.starts_with("t-0: offset 0 failed in attempt 1: declined"),
            "{text}"
        );
        assert_eq!(text.contains("was not written"), has_unwritable_topic);
        assert!(
            calls.0.try_recv().is_err(),
            "a record passed its key's failure"
        );

        let (run, mut calls) = scripted(member(&broker));
        let _successor = Service::start(run);
        calls.expect(0).await.end(Ok(()));
        calls.expect(2).await.end(Ok(()));
    }
}

#[tokio::test]
async fn a_key_in_its_backoff_stops_no_other_and_no_stop() {
    let broker = filled(1, &keys(3000, 1000)).await;
    let (run, mut calls) = scripted(member(&broker));
    let run = run.ordered_by_key().concurrency(2).backoff(LONG, LONG);
    let service = Service::start(run.stop_timeout(LONG));
    calls.expect(0).await.end(Err("busy".into()));
    for offset in (0..3000).filter(|offset| offset % 1000 != 0) {
        calls.expect(offset).await.end(Ok(()));
    }
    service.stop().await.unwrap();
    assert!(calls.0.try_recv().is_err(), "the retry did not wait");
    assert_eq!(committed(&broker, "t").await.offset, 0);
}

#[tokio::test]
async fn a_revocation_and_a_stop_cancel_a_handler_that_hangs() {
    let broker = filled(1, &keys(2, 1)).await;
    fill(&producer(&broker, &[]), "other", 1, &[]).await;
    let (run, mut calls) = scripted(member(&broker));
    let run = run.drain_timeout(SHORT);
    let service = Service::start(run.stop_timeout(Duration::from_secs(4)));
    let revoked = calls.expect(0).await;

    let joiner = consumer(&broker, &[]);
    joiner.subscribe(["other"]).unwrap();
    let _joiner = Service::start(joiner.run(|_| pending()));
    let again = calls.expect(0).await;
    assert!(revoked.answer.is_closed());
    again.end(Ok(()));

    let mut stopped = calls.expect(1).await;
    let error = service.stop().await.unwrap_err();
    let unclosed = error.downcast_ref::<CloseError>().unwrap();
    assert_eq!(unclosed.unacknowledged_records(), 1, "{error}");
    soon(stopped.answer.closed()).await;
}

#[tokio::test]
async fn a_waiting_retry_does_not_block_its_key_in_another_topic() {
    let broker = filled(1, &keys(1, 1)).await;
    let producer = producer(&broker, &[]);
    fill(&producer, "u", 1, &[]).await;
    let member = consumer(&broker, &[]);
    member.subscribe(["t", "u"]).unwrap();
    let (run, mut calls) = scripted(member);
    let service = Service::start(run.ordered_by_key().backoff(LONG, LONG));

    calls.expect(0).await.end(Err("too early".into()));
    fill(&producer, "u", 1, &keys(1, 1)).await;
    calls.expect(0).await.end(Ok(()));
    service.stop().await.unwrap();
    assert_eq!(committed(&broker, "u").await.offset, 1);
}

#[tokio::test]
async fn a_waiting_retry_occupies_no_slot_and_blocks_only_what_the_order_requires() {
    type SetOrder = fn(Run) -> Run;
    // In both partitions, offsets 0 and 2 have the same key.
    let broker = filled(2, &keys(4, 2)).await;
    let cases: [(&str, SetOrder, &[i64]); 3] = [
        ("partition", |run| run, &[0, 0]),
        ("key", Run::ordered_by_key, &[0, 0, 1, 1, 3, 3]),
        ("none", Run::unordered, &[0, 0, 1, 1, 2, 2, 3, 3]),
    ];
    for (group, ordered, expected) in cases {
        let member = consumer(&broker, &[("group.id", group)]);
        member.subscribe(["t"]).unwrap();
        let (run, mut calls) = scripted(member);
        let service = Service::start(ordered(run).concurrency(1).backoff(LONG, LONG));

        let mut offsets = Vec::new();
        for _ in expected {
            let call = soon(calls.0.recv()).await.unwrap();
            offsets.push(call.offset);
            call.end(Err("busy".into()));
        }
        calls.expect_none().await;
        service.stop().await.unwrap();
        offsets.sort();
        assert_eq!(offsets, expected, "{group}");
    }
}

#[tokio::test]
async fn a_due_retry_waits_for_its_key_and_for_a_slot() {
    let limits: [fn(Run) -> Run; 2] = [Run::ordered_by_key, |run| run.concurrency(1)];
    for limited in limits {
        let broker = filled(2, &keys(1, 1)).await;
        let (run, mut calls) = scripted(member(&broker));
        let service = Service::start(limited(run));
        for result in [Err("busy".into()), Err("busy".into()), Ok(()), Ok(())] {
            let call = calls.expect(0).await;
            calls.expect_none().await;
            call.end(result);
        }
        service.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_handler_that_times_out_is_cancelled_and_retried() {
    let broker = filled(1, &keys(1, 1)).await;
    let (run, mut calls) = scripted(member(&broker));
    let task = tokio::spawn(run.handler_timeout(SHORT).retries(1).into_future());
    let first = calls.expect(0).await;
    let _second = calls.expect(0).await;
    assert!(first.answer.is_closed());

    let error = soon(task).await.unwrap().unwrap_err();
    assert_eq!(
        error.to_string(),
        "t-0: offset 0 failed in attempt 2: the handler timed out after 1ms"
    );
}

#[tokio::test]
async fn a_paused_run_starts_no_record_and_no_retry_and_can_be_stopped() {
    let broker = filled(1, &keys(3, 3)).await;
    let (run, mut calls) = scripted(member(&broker));
    let control = run.control();
    let service = Service::start(run.unordered().concurrency(1).stop_timeout(LONG));

    // The next record is already waiting for the slot when the pause begins.
    let running = calls.expect(0).await;
    control.pause();
    running.end(Ok(()));
    calls.expect_none().await;

    control.resume();
    let running = soon(calls.0.recv()).await.unwrap();
    control.pause();
    running.end(Err("busy".into()));
    calls.expect_none().await;
    service.stop().await.unwrap();
    assert_eq!(committed(&broker, "t").await.offset, 1);
}

#[tokio::test]
async fn a_run_needs_a_subscription_a_pattern_or_an_assignment() {
    let broker = filled(1, &keys(1, 1)).await;
    let (run, _calls) = scripted(consumer(&broker, &[]));
    let error = soon(run.into_future()).await.unwrap_err();
    assert!(error.to_string().contains("call subscribe"), "{error}");

    let matching = consumer(&broker, &[("group.id", "matching")]);
    matching.subscribe_matching(|topic| topic == "t").unwrap();
    for consumer in [matching, reader(&broker, "t")] {
        let (run, mut calls) = scripted(consumer);
        let service = Service::start(run);
        calls.expect(0).await.end(Ok(()));
        service.stop().await.unwrap();
    }
}

#[tokio::test]
async fn an_outage_does_not_send_the_backlog_to_the_dead_letter_topic() {
    const RECORDS: usize = 100;
    let broker = filled(1, &keys(RECORDS, RECORDS)).await;
    let (run, mut calls) = scripted(member(&broker));
    let run = run.unordered().concurrency(1).retries(1);
    let run = run.backoff(500 * SHORT, 500 * SHORT);
    let service = Service::start(run.dead_letters(producer(&broker, &[]), "dead"));

    // The outage ends once the handler is left alone. Without turns, that takes every last attempt.
    let mut attempts = [0; RECORDS];
    loop {
        match tokio::time::timeout(100 * SHORT, calls.0.recv()).await {
            Ok(call) => {
                let call = call.unwrap();
                attempts[call.offset as usize] += 1;
                call.end(Err("offline".into()));
            }
            Err(_) if attempts.contains(&2) => break,
            Err(_) => {}
        }
    }

    let spared = attempts.iter().filter(|&&count| count < 2).count();
    assert!(spared > RECORDS / 2, "{attempts:?}");
    for _ in 0..spared {
        soon(calls.0.recv()).await.unwrap().end(Ok(()));
    }
    service.stop().await.unwrap();
    assert_eq!(committed(&broker, "t").await.offset, RECORDS as i64);
}

//! The forms of a run's handler, its errors, its dead-letter records and its traces.

use std::io::Read;
use std::sync::{Arc, Mutex};

use anyhow::{Context, anyhow};
use klamm_client::unstable::is_incomplete_dead_letter;
use klamm_client::{
    ConsumerRecord, ErrorKind, HandlerError, Header, NewTopic, Nullable, OwnedRecord,
    PermanentError, ProducerRecord, Run, TraceContext,
};
use klamm_embedded::Broker;
use tracing::Instrument;

use crate::acknowledgements::committed;
use crate::embedded::{member, producer};
use crate::run::reader;
use crate::waits::soon;

const TRACE_ID: &str = "000102030405060708090a0b0c0d0e0f";

#[derive(serde::Deserialize)]
struct Order {
    item: String,
}

fn record() -> OwnedRecord {
    OwnedRecord::new("t")
}

/// Returns a broker with these records in one batch of `t`, and an empty topic `out`.
async fn broker_with(records: &[OwnedRecord]) -> Broker {
    limited_broker_with(records, "100000").await
}

async fn limited_broker_with(records: &[OwnedRecord], out_bytes_max: &str) -> Broker {
    let broker = Broker::start();
    let producer = producer(&broker, &[("linger.ms", "60000")]);
    for record in records {
        drop(producer.send_owned(record).await.unwrap());
    }
    producer.try_flush().await.unwrap();

    let out = NewTopic {
        configs: [("max.message.bytes".into(), out_bytes_max.into())].into(),
        ..NewTopic::new("out")
    };
    producer.admin().create_topics(&[out], false).await.unwrap();
    broker
}

/// Runs until `out` has this many records, and returns them.
async fn outputs(broker: &Broker, run: Run, count: usize) -> Vec<ConsumerRecord> {
    let reader = reader(broker, "out");
    let mut records = Vec::new();
    let reading = async {
        while records.len() < count {
            records.push(reader.recv().await.unwrap());
        }
    };
    soon(run.until(reading)).await.unwrap();
    records
}

fn header<'r>(record: &'r ConsumerRecord, name: &str) -> &'r str {
    str::from_utf8(record.header(name).unwrap_or(b"none")).unwrap()
}

#[tokio::test]
async fn a_typed_handler_captures_handles_and_returns_any_error() {
    let values = [r#"{"item": "tea"}"#, "no JSON", r#"{"item": ""}"#];
    let records = values.map(|value| record().value(value));
    let broker = broker_with(&[&records[..], &[record()]].concat()).await;
    let invoices = producer(&broker, &[]);
    let pool = Arc::new(tokio::sync::Semaphore::new(1));

    let json = |bytes: &[u8]| serde_json::from_slice(bytes);
    let run = member(&broker).run_typed(json, async move |order: Order, _record| {
        let _connection = pool.acquire().await?;
        if order.item.is_empty() {
            return Err(PermanentError::new("no item")).context("cannot bill");
        }
        invoices
            .send(ProducerRecord::new("out").value(&order.item))
            .await?
            .await?;
        Ok(())
    });

    let out = outputs(&broker, run.dead_letters(producer(&broker, &[]), "out"), 4).await;
    assert_eq!(out[0].value(), Some(&b"tea"[..]));
    let expected = [
        "cannot decode the value: expected ident at line 1 column 2",
        "cannot bill: permanent failure: no item",
        "the record is a tombstone; wrap the decoder in `Nullable` to accept it",
    ];
    for (dead, message) in out[1..].iter().zip(expected) {
        assert_eq!(header(dead, "__dlq.errors.message"), message);
        assert_eq!(header(dead, "__dlq.errors.delivery.count"), "1");
    }
}

#[tokio::test]
async fn a_nullable_decoder_passes_tombstones_on() {
    let broker = broker_with(&[record().value("7"), record()]).await;
    let decoder = Nullable::new(|bytes: &[u8]| serde_json::from_slice(bytes));
    let run = member(&broker).run_typed(decoder, async |number: Option<u8>, _record| {
        Err(HandlerError::permanent(format!("{number:?}")))
    });

    let out = outputs(&broker, run.dead_letters(producer(&broker, &[]), "out"), 2).await;
    assert_eq!(header(&out[0], "__dlq.errors.message"), "Some(7)");
    assert_eq!(header(&out[1], "__dlq.errors.message"), "None");
}

#[tokio::test]
async fn an_oversized_dead_letter_is_shortened_and_marked() {
    let large = "x".repeat(5000);
    let small = record().key("k").value("v").header("own", "h");
    let records = [
        small.clone().value(&*large),
        small.clone().header("large", &*large),
        small.clone().key(&*large),
        small,
    ];

    // The producer rejects the record in the first round, and the broker in the second.
    for (request_bytes, topic_bytes) in [("3000", "100000"), ("100000", "3000")] {
        let broker = limited_broker_with(&records, topic_bytes).await;
        let producer = producer(&broker, &[("max.request.size", request_bytes)]);

        let verbose = async |_| Err(anyhow!("root cause").context("é".repeat(5000)));
        let run = member(&broker).run_cloned(verbose).retries(0);
        let out = outputs(&broker, run.dead_letters(producer, "out"), 4).await;
        assert_eq!(committed(&broker, "t").await.offset, 4);

        let expected = [
            (Some("k"), "", "h"),
            (Some("k"), "", "none"),
            (None, "", "none"),
            (Some("k"), "v", "h"),
        ];
        for (dead, (key, value, own)) in out.iter().zip(expected) {
            assert_eq!(dead.key(), key.map(str::as_bytes));
            assert_eq!(dead.value(), Some(value.as_bytes()));
            assert_eq!(header(dead, "own"), own);
            assert_eq!(is_incomplete_dead_letter(dead.headers()), value.is_empty());
            assert_eq!(
                header(dead, "__dlq.errors.offset"),
                dead.offset().to_string()
            );
            assert!(header(dead, "__dlq.errors.message").ends_with("é: root cause"));
        }
    }
}

#[tokio::test]
async fn batches_keep_their_order_and_only_the_bad_record_is_given_up() {
    let broker = broker_with(&vec![record(); 7]).await;
    let batches = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&batches);
    let handler = async move |records: Vec<ConsumerRecord>| {
        let offsets = Vec::from_iter(records.iter().map(ConsumerRecord::offset));
        seen.lock().unwrap().push(format!("{offsets:?}"));
        anyhow::ensure!(!offsets.contains(&4) && !offsets.contains(&6));
        Ok(())
    };

    let run = member(&broker).run_batches(3, handler.clone()).retries(1);
    let out = outputs(&broker, run.dead_letters(producer(&broker, &[]), "out"), 2).await;
    assert_eq!(header(&out[0], "__dlq.errors.offset"), "4");
    assert_eq!(
        batches.lock().unwrap().concat(),
        "[0, 1, 2][3, 4, 5][3, 4, 5][3][4][4][5][6][6]"
    );
    assert_eq!(committed(&broker, "t").await.offset, 7);

    let by_key = member(&broker).run_batches(3, handler).ordered_by_key();
    assert_eq!(
        soon(by_key.into_future()).await.unwrap_err().kind(),
        ErrorKind::Usage
    );
}

#[tokio::test]
async fn no_commit_passes_the_bad_record_of_a_batch() {
    let broker = broker_with(&vec![record(); 3]).await;
    let run = member(&broker).run_batches(3, async |records| {
        anyhow::ensure!(records.iter().all(|record| record.offset() != 1));
        Ok(())
    });
    soon(run.retries(0).into_future()).await.unwrap_err();
    let committed = committed(&broker, "t").await;
    assert_eq!((committed.offset, &*committed.metadata), (1, ""));
}

#[tokio::test]
async fn a_handler_runs_in_a_span_and_its_producer_propagates_the_trace() {
    let parent = format!("00-{TRACE_ID}-00000000000000aa-01");
    let traced = record()
        .header("traceparent", &*parent)
        .header("tracestate", "shop=1");
    let broker = broker_with(&[traced, record()]).await;

    let (mut log, writer) = std::io::pipe().unwrap();
    let subscriber = tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(Mutex::new(writer));
    // With a single subscriber, `tracing` would cache that other tests' threads want no spans.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let _default = tracing::subscriber::set_default(subscriber.finish());

    let plain = producer(&broker, &[]);
    let propagating = plain.clone().with_trace_context(TraceContext::current);
    let run = member(&broker).run_cloned(async move |_| {
        tracing::info!("billed");
        let invoice = OwnedRecord::new("out");
        propagating.send_owned(&invoice).await?.await?;
        plain.send_owned(&invoice).await?.await?;
        propagating
            .send_owned(&invoice.header("traceparent", "own"))
            .await?
            .await?;
        anyhow::Ok(())
    });
    let out = outputs(&broker, run, 6)
        .instrument(tracing::info_span!("service"))
        .await;

    let parents = Vec::from_iter(out.iter().map(|record| header(record, "traceparent")));
    assert_eq!(parents, [&*parent, "none", "own", "none", "none", "own"]);
    assert_eq!(header(&out[0], "tracestate"), "shop=1");

    let mut bytes = vec![0; 1 << 16];
    let size = log.read(&mut bytes).unwrap();
    let log = String::from_utf8_lossy(&bytes[..size]);
    let fields = format!(r#"topic="t" partition=0 offset=0 attempt=1 trace_id="{TRACE_ID}""#);
    assert!(
        log.contains(&format!("service:handle{{{fields}}}")),
        "{log}"
    );
}

#[test]
fn a_malformed_traceparent_is_no_context() {
    for (version, rest, is_valid) in [
        ("00", "00000000000000aa-00", true),
        ("01", "00000000000000aa-01-more", true),
        ("00", "00000000000000aa-01-more", false),
        ("ff", "00000000000000aa-01", false),
        ("00", "0000000000000000-01", false),
        ("00", "+0000000000000aa-01", false),
        ("00", "00000000000000aa", false),
    ] {
        let text = format!("{version}-{TRACE_ID}-{rest}");
        assert_eq!(TraceContext::new(&text, None).is_some(), is_valid, "{text}");
    }
}

#[test]
fn a_record_is_constructed_without_a_broker() {
    let headers = [Header {
        key: b"source",
        value: Some(b"shop"),
    }];
    let sent = ProducerRecord::new("t")
        .partition(3)
        .timestamp_ms(5)
        .key("ada")
        .headers(&headers);
    let record = ConsumerRecord::new(sent, 7);
    assert_eq!(format!("{record:?}"), "ConsumerRecord(t-3 at offset 7)");
    assert_eq!((record.key(), record.value()), (Some(&b"ada"[..]), None));
    assert_eq!((record.timestamp_ms(), record.leader_epoch()), (5, None));
    assert_eq!(header(&record, "source"), "shop");
}

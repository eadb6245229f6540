//! Clients that would take more memory than a node has.

use std::io::Write;
use std::net::TcpStream;

use klamm_harness::in_process::{Client, read_frame, requests};
use klamm_harness::waiting::until;
use klamm_protocol::{ApiKey, ErrorCode};
use klamm_records::{BatchBuilder, Compression, NewRecord, batches};

use crate::running::{FETCH_VERSION, RunningBroker, peak_growth};
use crate::slow_peers::write_until_stuck;

const MIB: usize = 1 << 20;
const LIMIT_BYTES: usize = 64 * MIB;

fn limited_broker(settings: &[&str]) -> RunningBroker {
    let mut running = RunningBroker::start_alone(settings);
    running.node.stop();
    running.node.memory_limit = Some(LIMIT_BYTES as u64);
    running.node.start();
    until("the topic has a leader", || {
        let written = running.node.client().produce("t", 0, &batch_of(1));
        written.is_ok()
    });
    running
}

fn batch_of(value_bytes: usize) -> Vec<u8> {
    requests::batch(1000, &[vec![1; value_bytes]])
}

/// Returns a frame of zeros that lacks its last byte.
fn unfinished(api: ApiKey, size: usize) -> Vec<u8> {
    let mut frame = (size as i32).to_be_bytes().to_vec();
    frame.extend(api.as_i16().to_be_bytes());
    frame.extend(9_i16.to_be_bytes());
    frame.resize(4 + size - 1, 0);
    frame
}

/// Opens connections that send as much of `bytes` as the broker accepts.
fn flood(running: &RunningBroker, count: usize, bytes: &[u8]) -> Vec<TcpStream> {
    let open = |_| {
        let mut peer = running.connect();
        // The broker may already have closed a stalled connection.
        let _ = write_until_stuck(&mut peer, bytes, bytes.len());
        peer
    };
    (0..count).map(open).collect()
}

#[test]
fn small_unfinished_requests_stay_within_the_budget_and_lock_nobody_out() {
    let running = limited_broker(&[]);
    let grown = peak_growth(|| {
        let _stalled = flood(&running, 800, &unfinished(ApiKey::Produce, 60_000));
        for value_bytes in [100, 20_000, 500_000] {
            let batch = batch_of(value_bytes);
            running.node.client().produce("t", 0, &batch).unwrap();
        }
    });
    assert!(grown < LIMIT_BYTES / 2, "{grown} bytes");
}

#[test]
fn unfinished_fetches_of_clients_stay_within_the_budget() {
    let running = limited_broker(&[]);
    let fetch = unfinished(ApiKey::Fetch, 20 * MIB);
    let grown = peak_growth(|| {
        let _stalled = flood(&running, 8, &fetch);
        let batch = batch_of(500_000);
        running.node.client().produce("t", 0, &batch).unwrap();
    });
    assert!(grown < LIMIT_BYTES, "{grown} bytes");
}

#[test]
fn pipelined_long_polls_stay_within_the_budget() {
    const PARTITIONS: i32 = 100;
    let running = limited_broker(&[]);
    let mut client = running.node.client();
    client.create(requests::topic("polled", PARTITIONS, 1, &[]));

    let mut poll = requests::fetch("polled", 0);
    let partitions = &mut poll.topics[0].partitions;
    partitions.resize(PARTITIONS as usize, partitions[0].clone());
    for (index, partition) in (0..).zip(partitions) {
        partition.partition = index;
    }
    until("every partition has a leader", || {
        let response = client.ask(&poll, FETCH_VERSION);
        let mut partitions = response.responses[0].partitions.iter();
        partitions.all(|partition| partition.error_code == ErrorCode::NONE)
    });
    poll.min_bytes = 1;
    poll.max_wait_ms = i32::MAX;
    let poll = Client::encode(&poll, FETCH_VERSION);

    let grown = peak_growth(|| {
        let _waiting = flood(&running, 20, &poll.repeat(128));
        running.serves_others();

        // A further long poll finds no memory to wait in, and is answered without records.
        let mut late = running.connect();
        late.write_all(&poll).unwrap();
        read_frame(&mut late).unwrap();
    });
    assert!(grown < LIMIT_BYTES / 2, "{grown} bytes");
}

/// Returns a zstd batch with a small record of the key `small`, and one of the key `large`.
fn inflating(value_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(0).codec(Compression::Zstd);
    for (key, size) in [(b"small", 1), (b"large", value_bytes)] {
        builder.append(&NewRecord {
            timestamp: 1000,
            key: Some(key),
            value: Some(&vec![0; size]),
            headers: &[],
        });
    }
    builder.build()
}

#[test]
fn the_cleaner_rewrites_a_batch_without_holding_its_large_record() {
    let running = limited_broker(&["log.cleaner.backoff.ms=50", "log.initial.task.delay.ms=0"]);
    let settings = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    running.node.create_topic("table", &settings);
    let mut client = running.node.client();
    let large = inflating(2 * LIMIT_BYTES);

    let grown = peak_growth(|| {
        client.produce("table", 0, &large).unwrap();
        let mut timestamp = 1000;
        until("only the large record is left of its batch", || {
            timestamp += 1000;
            let mut newer = BatchBuilder::new(0);
            newer.append(&NewRecord {
                timestamp,
                key: Some(b"small"),
                value: Some(b"newer"),
                headers: &[],
            });
            client.produce("table", 0, &newer.build()).unwrap();

            let response = client.ask(&requests::fetch("table", 0), FETCH_VERSION);
            let records = response.responses[0].partitions[0].records.as_ref();
            let bytes = records.unwrap().as_bytes().unwrap();
            let first = *batches(bytes).next().unwrap().unwrap().header();
            (first.base_offset, first.count) == (0, 1)
        });
    });
    assert!(grown < LIMIT_BYTES, "{grown} bytes");
}

#[test]
fn a_large_record_gets_its_topics_codec_without_being_held() {
    let running = limited_broker(&[]);
    running
        .node
        .create_topic("gzipped", &[("compression.type", "gzip")]);
    let large = inflating(200 * MIB);

    let grown = peak_growth(|| {
        assert_eq!(running.node.client().produce("gzipped", 0, &large), Ok(0));
    });
    assert!(grown < 150 * MIB, "{grown} bytes");
}

#[test]
fn a_request_whose_batches_grow_with_their_topics_codec_is_appended_in_part() {
    let running = limited_broker(&[]);
    running
        .node
        .create_topic("plain", &[("compression.type", "uncompressed")]);
    let batch = inflating(1_000_000);
    let mut request = requests::produce("plain", 0, &batch);
    let partitions = &mut request.topic_data[0].partition_data;
    partitions.resize(100, partitions[0].clone());

    let response = running.node.client().ask(&request, 9);
    let results = &response.responses[0].partition_responses;
    assert_eq!(results[0].error_code, ErrorCode::NONE);
    assert_eq!(results[99].error_code, ErrorCode::NOT_ENOUGH_REPLICAS);
}

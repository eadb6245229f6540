//! A follower with several fetches in flight gets each record once, and commits only what it names. Replicas that catch up
//! have connections of their own, and a transaction's requests are replicated at the same time.

use std::sync::mpsc::channel;

use klamm_harness::in_process::requests::{self, topic_on};
use klamm_harness::in_process::{Client, Cluster, PLAINTEXT, Role};
use klamm_harness::waiting::{PATIENCE, until};
use klamm_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use klamm_protocol::messages::fetch_request::{KlammPipeline, ReplicaState};
use klamm_protocol::messages::fetch_response::PartitionData;
use klamm_protocol::messages::{
    AlterPartitionReassignmentsRequest, FetchRequest, FetchResponse, FindCoordinatorRequest,
    InitProducerIdRequest, ProduceRequest,
};
use klamm_protocol::{ApiKey, ErrorCode, Reader, Uuid, header};
use klamm_records::{BatchBuilder, NewRecord, batches};

use crate::cluster::replicated::{ALL, LEADER};
use crate::cluster::transactions::accepted;

const VERSION: i16 = 17;
/// No fetch of these tests is answered because its time is over.
const HOUR_MS: i32 = 3_600_000;

/// Returns two brokers, of which no follower leaves an ISR, and no fetcher gives up.
fn two_brokers() -> Cluster {
    let set = [
        "replica.socket.timeout.ms=3600000",
        "replica.lag.time.max.ms=3600000",
        "transaction.state.log.num.partitions=1",
        "transaction.state.log.replication.factor=1",
        "transaction.state.log.min.isr=1",
    ];
    let cluster = Cluster::started_with(&[Role::Both, Role::Broker], &set);
    until("all brokers are alive", || cluster.alive(1) == [1, 2]);
    cluster
}

/// Keeps the fetches with this client id from broker 1, and calls `on_held` at the first one of each connection.
fn hold_fetches(
    cluster: &Cluster,
    client_id: &'static str,
    on_held: impl Fn() + Clone + Send + 'static,
) {
    cluster.intercept(1, PLAINTEXT, move |request| {
        let Ok((key, header)) = header::decode_request(&mut Reader::new(request)) else {
            return;
        };
        if key == ApiKey::Fetch && header.client_id.as_deref() == Some(client_id) {
            on_held();
            loop {
                std::thread::park();
            }
        }
    });
}

fn create(cluster: &Cluster, topic: &str, brokers: &[i32]) -> Uuid {
    let created = cluster.client(1).create(topic_on(topic, 1, brokers));
    assert_eq!(created.error_code, ErrorCode::NONE);
    until("broker 1 leads it", || {
        let response = cluster.ask(1, &requests::fetch(topic, 0), 12);
        response.responses[0].partitions[0].error_code == ErrorCode::NONE
    });

    let mut topics = cluster.metadata(1).topics.into_iter();
    let known = topics.find(|known| known.name.as_deref() == Some(topic));
    known.unwrap().topic_id
}

fn produce(cluster: &Cluster, topic: &str, acks: i16) {
    let batch = requests::batch(1000, &["record"]);
    let mut request = requests::produce(topic, 0, &batch);
    request.acks = acks;

    let response = cluster.ask(1, &request, 9);
    let answer = &response.responses[0].partition_responses[0];
    assert_eq!(answer.error_code, ErrorCode::NONE);
}

/// Plays broker 2 as the follower of the topic `t`, whose own fetches do not arrive.
struct Follower {
    client: Client,
    cluster: Cluster,
    topic_id: Uuid,
    session_id: i32,
    session_epoch: i32,
    pipeline: KlammPipeline,
}

impl Follower {
    /// Begins a session at offset 0, in run 1.
    fn begin(window_bytes: i32) -> Self {
        let cluster = two_brokers();
        hold_fetches(&cluster, "broker-2-fetcher", || {});
        let mut follower = Self {
            topic_id: create(&cluster, "t", &[1, 2]),
            client: cluster.client(1),
            cluster,
            session_id: 0,
            session_epoch: 0,
            pipeline: KlammPipeline {
                fetches: 8,
                window_bytes,
                taken_answers: 0,
            },
        };

        follower.send(Some((1, 0)), HOUR_MS);
        let first = follower.receive();
        assert!(first.klamm_offer.fetches_max > 8, "{first:?}");
        follower.session_id = first.session_id;
        follower
    }

    /// Sends a fetch, which may name a run and an offset.
    fn send(&mut self, named: Option<(i32, i64)>, max_wait_ms: i32) {
        let mut request = requests::fetch("", 0);
        request.topics[0].topic_id = self.topic_id;
        match named {
            Some((run, fetch_offset)) => {
                request.topics[0].partitions[0].klamm_run = run;
                request.topics[0].partitions[0].fetch_offset = fetch_offset;
            }
            None => request.topics.clear(),
        }

        let request = FetchRequest {
            replica_state: ReplicaState {
                replica_id: 2,
                replica_epoch: -1,
            },
            max_wait_ms,
            min_bytes: 1,
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            klamm_pipeline: self.pipeline.clone(),
            ..request
        };
        self.client.send(&request, VERSION);
        self.session_epoch += 1;
    }

    fn receive(&mut self) -> FetchResponse<'static> {
        let response = self.client.receive::<FetchRequest<'_>>(VERSION);
        assert_eq!(response.error_code, ErrorCode::NONE);
        self.pipeline.taken_answers += 1;
        response
    }

    /// Returns the run and the offsets of the next answer's records; `None` if it has none.
    fn receive_records(&mut self) -> Option<(i32, Vec<i64>)> {
        let response = self.receive();
        let data = response.responses.first()?.partitions.first()?;
        let offsets = base_offsets(data);
        assert_eq!(data.klamm_run.fetch_offset, *offsets.first()?);
        assert_eq!(data.klamm_run.next_offset, offsets.last()? + 1);
        Some((data.klamm_run.number, offsets))
    }

    fn produce(&self) {
        produce(&self.cluster, "t", LEADER);
    }

    fn high_watermark(&self) -> i64 {
        let response = self.cluster.ask(1, &requests::fetch("t", 0), 12);
        response.responses[0].partitions[0].high_watermark
    }
}

fn base_offsets(data: &PartitionData<'_>) -> Vec<i64> {
    let records = data.records.as_ref().and_then(|records| records.as_bytes());
    batches(records.unwrap_or_default())
        .map(|batch| batch.unwrap().header().base_offset)
        .collect()
}

#[test]
fn records_are_sent_ahead_and_committed_only_when_the_follower_names_them() {
    let mut follower = Follower::begin(1 << 20);
    for _ in 0..4 {
        follower.send(None, HOUR_MS);
    }
    for offset in 0..2 {
        follower.produce();
        assert_eq!(follower.receive_records(), Some((1, vec![offset])));
    }
    assert_eq!(follower.high_watermark(), 0);

    // Two earlier fetches still wait, and this one behind them.
    follower.send(Some((1, 1)), HOUR_MS);
    until("the first record is committed", || {
        follower.high_watermark() == 1
    });
    follower.produce();
    assert_eq!(follower.receive_records(), Some((1, vec![2])));
    assert_eq!(follower.high_watermark(), 1);
}

#[test]
fn a_new_run_ends_the_wait_and_goes_back_to_the_followers_offset() {
    let mut follower = Follower::begin(1 << 20);
    follower.produce();
    follower.produce();
    follower.send(None, HOUR_MS);
    follower.send(None, HOUR_MS);
    assert_eq!(follower.receive_records(), Some((1, vec![0, 1])));

    // The fetch that is left gets the new run only if its turn has not begun yet.
    follower.send(Some((2, 1)), HOUR_MS);
    let records = follower
        .receive_records()
        .or_else(|| follower.receive_records());
    assert_eq!(records, Some((2, vec![1])));
}

#[test]
fn a_full_window_holds_records_back_and_a_fetch_without_a_wait_ends_all_waits() {
    let mut follower = Follower::begin(1);
    follower.produce();
    for _ in 0..3 {
        follower.send(None, HOUR_MS);
    }
    assert_eq!(follower.receive_records(), Some((1, vec![0])));

    // This fetch leaves as if the answer were still under way.
    follower.produce();
    follower.pipeline.taken_answers -= 1;
    follower.send(None, 0);
    follower.pipeline.taken_answers += 1;
    for _ in 0..3 {
        assert_eq!(follower.receive_records(), None);
    }

    follower.send(Some((1, 1)), HOUR_MS);
    assert_eq!(follower.receive_records(), Some((1, vec![1])));
}

#[test]
fn a_follower_that_asks_for_no_pipeline_gets_kafkas_answers() {
    let mut follower = Follower::begin(1 << 20);
    follower.produce();
    follower.pipeline = KlammPipeline::default();
    follower.session_epoch = 0;

    for named in [Some((0, 0)), None] {
        follower.send(named, HOUR_MS);
        let response = follower.receive();
        follower.pipeline = KlammPipeline::default();
        follower.session_id = response.session_id;

        let data = &response.responses[0].partitions[0];
        assert_eq!(base_offsets(data), [0]);
        assert_eq!(data.klamm_run, Default::default());
        assert_eq!(response.klamm_offer, Default::default());
    }
}

/// Returns a batch for each of the first two records of the transaction `id`.
fn transactional_batches(cluster: &Cluster) -> [Vec<u8>; 2] {
    let find = FindCoordinatorRequest {
        key: "id".into(),
        key_type: 1,
        ..Default::default()
    };
    until("broker 1 knows the coordinator", || {
        cluster.ask(1, &find, 3).error_code == ErrorCode::NONE
    });
    let init = InitProducerIdRequest {
        transactional_id: Some("id".into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let (_, given) = accepted(cluster, &init, 5, |answer| answer.error_code);

    [0, 1].map(|sequence| {
        let mut batch = BatchBuilder::new(0)
            .producer(given.producer_id, given.producer_epoch, sequence)
            .transactional(true);
        batch.append(&NewRecord {
            timestamp: 1000,
            ..NewRecord::default()
        });
        batch.build()
    })
}

#[test]
fn a_produce_that_adds_its_partition_holds_the_next_one_only_until_it_is_appended() {
    let mut follower = Follower::begin(1 << 20);
    let mut producer = follower.cluster.client(1);
    for batch in transactional_batches(&follower.cluster) {
        let request = ProduceRequest {
            transactional_id: Some("id".into()),
            timeout_ms: HOUR_MS,
            ..requests::produce("t", 0, &batch)
        };
        producer.send(&request, 12);
    }

    // The follower acknowledges nothing until it has both records.
    let mut offsets: Vec<i64> = Vec::new();
    while offsets.len() < 2 {
        follower.send(None, HOUR_MS);
        let (_, received) = follower.receive_records().unwrap();
        offsets.extend(received);
    }
    assert_eq!(follower.high_watermark(), 0);

    follower.send(Some((1, 2)), HOUR_MS);
    for offset in offsets {
        let response = producer.receive::<ProduceRequest<'_>>(12);
        let answer = &response.responses[0].partition_responses[0];
        assert_eq!(answer.error_code, ErrorCode::NONE);
        assert_eq!(answer.base_offset, offset);
    }
}

#[test]
fn a_replica_that_cannot_catch_up_holds_up_no_partition_in_sync() {
    let cluster = two_brokers();
    let (hold, held) = channel();
    hold_fetches(&cluster, "broker-2-catch-up-fetcher", move || {
        let _ = hold.send(());
    });
    create(&cluster, "in-sync", &[1, 2]);
    create(&cluster, "moving", &[1]);
    produce(&cluster, "moving", LEADER);

    let partition = ReassignablePartition {
        replicas: Some(vec![1, 2]),
        ..Default::default()
    };
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 10_000,
        topics: vec![ReassignableTopic {
            name: "moving".into(),
            partitions: vec![partition],
        }],
        ..Default::default()
    };
    assert_eq!(cluster.ask(1, &request, 1).error_code, ErrorCode::NONE);

    held.recv_timeout(PATIENCE).unwrap();
    produce(&cluster, "in-sync", ALL);
}

//! Clients with `client.rack`, and a broker that advertises an address which does not answer.

use std::collections::BTreeSet;

use klamm_client::{
    Consumer, ConsumerConfig, ErrorCode, Producer, ProducerConfig, ProducerRecord, StartAt,
    TopicPartition,
};
use klamm_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use klamm_protocol::messages::{FetchRequest, FetchResponse};
use klamm_protocol::{ApiKey, Records};
use klamm_records::{BatchBuilder, NewRecord};

use crate::scripted::fake_broker::{
    FakeCluster, IncomingRequest, Reply, TOPIC, TOPIC_ID, metadata,
};
use crate::waits::soon;

/// Broker 1 is in the rack `a` and leads the even partitions; broker 2 is in `b` and leads the odd ones.
fn two_racks(request: &IncomingRequest) -> Reply {
    let mut answer = metadata(&request.ports, 4, |partition| (1 + partition % 2, 0));
    (answer.brokers[0].rack, answer.brokers[1].rack) = (Some("a".into()), Some("b".into()));
    answer.topics[0]
        .partitions
        .iter_mut()
        .for_each(|partition| partition.isr_nodes = vec![1, 2]);
    Reply::answer(answer)
}

/// A record's value is the id of the broker that served it. The follower has only two records.
fn fetch(request: &IncomingRequest) -> Reply {
    let asked: FetchRequest<'_> = request.decode();
    let offset = asked.topics[0].partitions[0].fetch_offset;
    let mut partition = PartitionData {
        high_watermark: 100,
        ..PartitionData::default()
    };
    match request.broker {
        _ if offset >= 4 => return Reply::Silence,
        1 if asked.rack_id == "b" => partition.preferred_read_replica = 2,
        2 if offset >= 2 => partition.error_code = ErrorCode::OFFSET_OUT_OF_RANGE,
        broker => {
            let mut batch = BatchBuilder::new(offset);
            batch.append(&NewRecord {
                value: Some(&[broker as u8]),
                ..NewRecord::default()
            });
            partition.records = Some(Records::Bytes(batch.build().into()));
        }
    }
    let topic = FetchableTopicResponse {
        topic_id: TOPIC_ID,
        partitions: vec![partition],
        ..Default::default()
    };
    Reply::answer(FetchResponse {
        responses: vec![topic],
        ..Default::default()
    })
}

#[tokio::test]
async fn a_consumer_reads_from_the_replica_in_its_rack_and_believes_only_the_leaders_errors() {
    let cluster = FakeCluster::start(2, 4, |request| match request.key {
        ApiKey::Metadata => Some(two_racks(request)),
        ApiKey::Fetch => Some(fetch(request)),
        _ => None,
    })
    .await;
    let config = ConsumerConfig::builder(&cluster.bootstrap()).set("client.rack", "b");
    let consumer = Consumer::new(config.set("auto.offset.reset", "none").build().unwrap()).unwrap();
    consumer
        .assign([(TopicPartition::new(TOPIC, 0), StartAt::Offset(0))])
        .unwrap();
    for (offset, broker) in [(0, 2), (1, 2), (2, 1), (3, 1)] {
        let record = soon(consumer.recv()).await.unwrap();
        assert_eq!(
            (record.offset(), record.value()),
            (offset, Some(&[broker][..]))
        );
    }
}

#[tokio::test]
async fn a_rack_aware_producer_sends_records_without_a_key_to_leaders_in_its_rack() {
    let cluster = FakeCluster::start(2, 4, |request| match request.key {
        ApiKey::Metadata => Some(two_racks(request)),
        ApiKey::Produce => Some(Reply::Silence),
        _ => None,
    })
    .await;
    let settings = [
        ("client.rack", "b"),
        ("partitioner.rack.aware", "true"),
        ("acks", "0"),
        ("batch.size", "1"),
    ];
    let config = ProducerConfig::builder(&cluster.bootstrap())
        .set_all(settings)
        .build()
        .unwrap();
    let (producer, mut partitions) = (Producer::new(config).unwrap(), BTreeSet::new());
    for _ in 0..20 {
        let delivery = producer
            .send(ProducerRecord::new(TOPIC).value("v"))
            .await
            .unwrap();
        partitions.insert(soon(delivery).await.unwrap().partition);
    }
    assert_eq!(partitions, [1, 3].into());
}

#[tokio::test]
async fn a_record_that_expires_names_the_advertised_address_that_it_waited_for() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = silent.local_addr().unwrap().port();
    let cluster = FakeCluster::start(1, 1, move |request| {
        (request.key == ApiKey::Metadata).then(|| Reply::answer(metadata(&[port], 1, |_| (1, 0))))
    })
    .await;
    let config = ProducerConfig::builder(&cluster.bootstrap())
        .set("socket.connection.setup.timeout.ms", "500");
    let config = config
        .set("enable.idempotence", "false")
        .set("message.timeout.ms", "3000");
    let producer = Producer::new(config.build().unwrap()).unwrap();
    let error = soon(producer.send(ProducerRecord::new("t")).await.unwrap())
        .await
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains(&format!("127.0.0.1:{port} (broker 1)")),
        "{error}"
    );
}

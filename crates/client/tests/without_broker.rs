//! Tests of a client that has not reached a broker yet.

use klamm_client::{
    Acks, Assignor, AutoOffsetReset, Compression, ConfigError, ConsumerConfig, Header, Producer,
    ProducerConfig, ProducerRecord, SendError, murmur2, partition_for_key,
};

#[test]
fn settings_are_made_from_names_and_checked() {
    let mut producer = ProducerConfig::new("localhost:9092").unwrap();
    producer.set("linger.ms", "5").unwrap();
    producer.set("compression.type", "zstd").unwrap();
    (producer.acks, producer.compression) = (Acks::All, Compression::Lz4);
    assert!(producer.idempotent() && producer.validate().is_ok());
    assert!(matches!(
        producer.set("linger.sm", "5"),
        Err(ConfigError::Unknown { .. })
    ));

    let properties = [
        ("bootstrap.servers", "localhost:9092"),
        ("group.id", "g"),
        ("enable.auto.commit", "false"),
    ];
    let mut consumer = ConsumerConfig::from_properties(properties).unwrap();
    consumer.auto_offset_reset = AutoOffsetReset::Earliest;
    consumer.assignors = vec![Assignor::Range, Assignor::CooperativeSticky];
    consumer.client.request_timeout_ms = 10_000;
    assert_eq!(
        (consumer.group_id.as_deref(), consumer.enable_auto_commit),
        (Some("g"), false)
    );
    assert_eq!(Assignor::ALL.map(Assignor::name)[0], "range");
    assert!(ConsumerConfig::names().contains(&"fetch.min.bytes"));
}

#[test]
fn keys_go_to_kafkas_partitions() {
    assert_eq!(murmur2(b"21"), -973_932_308);
    assert_eq!(partition_for_key(b"21", 1), 0);
}

#[tokio::test]
async fn a_producer_without_a_broker_says_so() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    drop(listener);
    let mut config = ProducerConfig::new(&address).unwrap();
    config.max_block_ms = 50;
    let producer = Producer::new(config).unwrap();
    let headers = [Header {
        key: b"h",
        value: Some(b"v"),
    }];
    let record = ProducerRecord::new("orders")
        .key("k")
        .value("v")
        .partition(0)
        .timestamp_ms(1)
        .headers(&headers);
    let sent = producer.send(record).await;
    assert!(matches!(sent, Err(SendError::Lookup { .. })));
}

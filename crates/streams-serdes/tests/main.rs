//! The serdes in running applications, with an embedded broker and registry.

mod versions;

use std::net::SocketAddr;

use klamm_client::{
    Consumer, ConsumerConfig, Header, NewTopic, Producer, ProducerConfig, ProducerRecord, StartAt,
    TopicPartition,
};
use klamm_embedded::Broker;
use klamm_harness::waiting::{PATIENCE, until_async};
use klamm_registry::Server;
use klamm_serdes::{Client, Deserializer, Payload, Schema, SchemaType, Serializer, VALUE_HEADER};
use klamm_streams::{
    BoxError, Consumed, HasSerde, Materialized, Produced, Repartitioned, SharedSerde, State,
    Streams, StreamsBuilder, StreamsConfig,
};
use klamm_streams_serdes::Registry;
use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

type Outcome<T = ()> = Result<T, BoxError>;

const AVRO: &str =
    r#"{"type": "record", "name": "Order", "fields": [{"name": "cents", "type": "long"}]}"#;
const JSON: &str = r#"{"type": "object", "properties": {"cents": {"type": "integer"}}}"#;
const PROTOBUF: &str =
    r#"syntax = "proto3"; message Order { int64 cents = 1; } message Sum { int64 cents = 1; }"#;

#[derive(Clone, PartialEq, Serialize, Deserialize, prost::Message)]
struct Order {
    #[prost(int64, tag = "1")]
    cents: i64,
}

/// A broker with the topics `in` and `out`, and a registry that applications reach through a gate.
struct Stage {
    broker: Broker,
    _server: Server,
    client: Client,
    producer: Producer,
    out: Consumer,
    registry: Registry,
    /// While it is false, the gate closes each new connection.
    is_open: watch::Sender<bool>,
    turned_away: watch::Receiver<usize>,
}

impl Stage {
    async fn new() -> Outcome<Self> {
        let broker = Broker::start_with(&[("group.streams.initial.rebalance.delay.ms", "0")])?;
        let mut config = klamm_registry::Config::default();
        config.set("listeners", "127.0.0.1:0")?;
        config.set("kafkastore.bootstrap.servers", broker.bootstrap_servers())?;
        let server = Server::start(config).await?;
        let producer = Producer::new(ProducerConfig::new(broker.bootstrap_servers())?)?;
        producer
            .admin()
            .create_topics(&["in", "out"].map(NewTopic::new), false)
            .await?;
        let out = Consumer::new(ConsumerConfig::new(broker.bootstrap_servers())?)?;
        out.assign([(TopicPartition::new("out", 0), StartAt::Earliest)])?;

        let gate = TcpListener::bind("127.0.0.1:0").await?;
        let registry = Registry::new(&format!("http://{}", gate.local_addr()?))?;
        let ((is_open, opened), (count, turned_away)) = (watch::channel(true), watch::channel(0));
        tokio::spawn(guard(gate, server.address(), opened, count));
        let client = Client::new(&server.urls())?;
        Ok(Self {
            broker,
            _server: server,
            client,
            producer,
            out,
            registry,
            is_open,
            turned_away,
        })
    }

    fn config(&self) -> StreamsConfig {
        let mut config = StreamsConfig::new("app", self.broker.bootstrap_servers());
        (config.state_dir, config.cache_size_max) = ("".into(), 0);
        config
    }

    /// Starts an application that sums the orders of each key, and skips all that its handlers may skip.
    fn spawn_summing(&self, serde: &SharedSerde<Order>) -> Outcome<Streams> {
        let builder = StreamsBuilder::new();
        let orders = builder.stream_with("in", Consumed::with(String::serde(), serde.clone()));
        let add = |sum: Order, order: &Order| Order {
            cents: sum.cents + order.cents,
        };
        let sums = orders
            .group_by_key_with(String::serde(), serde.clone())
            .reduce(add, Materialized::named("sums"));
        sums.to_stream()
            .to_with("out", Produced::with(String::serde(), serde.clone()));
        let mut config = self.config();
        config.set("processing.guarantee", "exactly_once_v2")?;
        config.set(
            "deserialization.exception.handler",
            "LogAndContinueExceptionHandler",
        )?;
        config.set(
            "processing.exception.handler",
            "LogAndContinueProcessingExceptionHandler",
        )?;
        config.set(
            "production.exception.handler",
            "LogAndContinueExceptionHandler",
        )?;
        Ok(Streams::spawn(builder.build()?, config)?)
    }

    async fn serializer(&self, language: SchemaType, schema: &str) -> Outcome<Serializer> {
        Ok(Serializer::register(&self.client, "in-value", &Schema::new(language, schema)).await?)
    }

    async fn send(&self, value: &[u8], headers: &[Header<'_>]) -> Outcome {
        let record = ProducerRecord {
            headers,
            ..ProducerRecord::new("in").key("ada").value(value)
        };
        self.producer.send(record).await?.await?;
        Ok(())
    }

    /// Reads the next sum as any consumer would.
    async fn next_cents(&self) -> Outcome<i64> {
        let record = timeout(PATIENCE, self.out.recv()).await??;
        let payload = Payload::value_of(&record.as_record()).ok_or("a tombstone")?;
        Ok(Deserializer::new(self.client.clone())
            .deserialize::<Order>(payload)
            .await?
            .cents)
    }

    async fn await_failed_attempts(&mut self, count: usize) -> Outcome {
        timeout(
            PATIENCE,
            self.turned_away
                .wait_for(|turned_away| *turned_away >= count),
        )
        .await??;
        Ok(())
    }
}

async fn guard(
    gate: TcpListener,
    registry: SocketAddr,
    is_open: watch::Receiver<bool>,
    turned_away: watch::Sender<usize>,
) {
    while let Ok((mut caller, _)) = gate.accept().await {
        if !*is_open.borrow() {
            turned_away.send_modify(|count| *count += 1);
            continue;
        }
        tokio::spawn(async move {
            tokio::io::copy_bidirectional(&mut caller, &mut TcpStream::connect(registry).await?)
                .await
        });
    }
}

async fn sums_with(
    language: SchemaType,
    schema: &str,
    serde: fn(&Registry) -> SharedSerde<Order>,
) -> Outcome {
    let stage = Stage::new().await?;
    let serializer = stage.serializer(language.clone(), schema).await?;
    stage
        .send(&serializer.serialize(&Order { cents: 250 })?, &[])
        .await?;
    stage.send(b"no schema id", &[]).await?;
    stage.send(&[0, 0, 0, 0, 99, 7], &[]).await?;
    let id = serializer.header();
    let header = Header {
        key: VALUE_HEADER.as_bytes(),
        value: Some(&id),
    };
    stage
        .send(
            &serializer.serialize_bare(&Order { cents: 1 << 60 })?,
            &[header],
        )
        .await?;

    let streams = stage.spawn_summing(&serde(&stage.registry))?;
    assert_eq!(
        [stage.next_cents().await?, stage.next_cents().await?],
        [250, 250 + (1 << 60)]
    );
    assert_eq!(
        stage.client.latest("out-value").await?.schema.schema_type,
        language
    );
    Ok(streams.close().await?)
}

#[tokio::test]
async fn avro_is_read_stored_and_written() -> Outcome {
    sums_with(SchemaType::Avro, AVRO, |registry| registry.avro(AVRO)).await
}

#[tokio::test]
async fn json_schema_is_read_stored_and_written() -> Outcome {
    sums_with(SchemaType::Json, JSON, |registry| {
        registry.json_schema(JSON)
    })
    .await
}

#[tokio::test]
async fn protobuf_is_read_stored_and_written() -> Outcome {
    sums_with(SchemaType::Protobuf, PROTOBUF, |registry| {
        registry.protobuf(PROTOBUF, "Order")
    })
    .await
}

#[tokio::test]
async fn a_record_of_another_protobuf_message_is_read_only_on_request() -> Outcome {
    let stage = Stage::new().await?;
    let sums = stage
        .serializer(SchemaType::Protobuf, PROTOBUF)
        .await?
        .with_message("Sum")?;
    let orders = stage.serializer(SchemaType::Protobuf, PROTOBUF).await?;
    for (serializer, cents) in [(&sums, 7), (&orders, 250)] {
        stage
            .send(&serializer.serialize(&Order { cents })?, &[])
            .await?;
    }
    let strict = stage.spawn_summing(&stage.registry.protobuf(PROTOBUF, "Order"))?;
    assert_eq!(stage.next_cents().await?, 250);
    strict.close().await?;

    stage
        .send(&sums.serialize(&Order { cents: 7 })?, &[])
        .await?;
    let lenient = stage.spawn_summing(
        &stage
            .registry
            .with_any_message()
            .protobuf(PROTOBUF, "Order"),
    )?;
    assert_eq!(stage.next_cents().await?, 257);
    Ok(lenient.close().await?)
}

#[tokio::test]
async fn a_table_is_restored_from_records_that_name_their_schema_in_a_header() -> Outcome {
    let stage = Stage::new().await?;
    let serializer = stage.serializer(SchemaType::Avro, AVRO).await?;
    let id = serializer.header();
    let header = Header {
        key: VALUE_HEADER.as_bytes(),
        value: Some(&id),
    };
    stage
        .send(
            &serializer.serialize_bare(&Order { cents: 250 })?,
            &[header],
        )
        .await?;
    for is_restored in [false, true] {
        let (builder, mut config) = (StreamsBuilder::new(), stage.config());
        config.set("topology.optimization", "all")?;
        let consumed = Consumed::with(String::serde(), stage.registry.avro::<Order>(AVRO));
        let produced = Produced::with(String::serde(), stage.registry.avro::<Order>(AVRO));
        builder
            .table_with("in", consumed, "orders")
            .to_stream()
            .to_with("out", produced);
        let streams = Streams::start(builder.build_with(&config)?, config).await?;
        if !is_restored {
            assert_eq!(stage.next_cents().await?, 250);
        }
        let order = streams
            .store::<String, Order>("orders")
            .get("ada".to_owned())
            .await?;
        assert_eq!(order.value, Some(Order { cents: 250 }));
        streams.close().await?;
    }
    Ok(())
}

/// Joins two topics whose keys have different schemas. Returns the count of keys with another schema, once all
/// records are read; and if the inputs are repartitioned, once all rows are joined.
async fn join_keys_of_two_schemas(repartitions: bool) -> Outcome<f64> {
    const KEYS: usize = 20;
    const NAME: &str = r#"{"type": "string"}"#;
    let stage = Stage::new().await?;
    for (topic, schema) in [
        ("left", NAME),
        ("right", r#"{"type": "string", "title": "Name"}"#),
    ] {
        let wide = NewTopic {
            partitions: Some(3),
            ..NewTopic::new(topic)
        };
        stage.producer.admin().create_topics(&[wide], false).await?;
        let schema = Schema::new(SchemaType::Json, schema);
        let keys = Serializer::register(&stage.client, &format!("{topic}-key"), &schema).await?;
        for key in 0..KEYS {
            let key = keys.serialize(&key.to_string())?;
            stage
                .producer
                .send(ProducerRecord::new(topic).key(&key).value("row"))
                .await?
                .await?;
        }
    }
    let builder = StreamsBuilder::new();
    let [left, right] = ["left", "right"].map(|topic| {
        let rows = builder.stream_with(
            topic,
            Consumed::with(stage.registry.json_schema::<String>(NAME), String::serde()),
        );
        if repartitions {
            rows.repartition(Repartitioned::default())
        } else {
            rows
        }
        .to_table(topic)
    });
    left.join(&right, |row, _| row.clone())
        .to_stream()
        .to("out");
    let streams = Streams::start(builder.build()?, stage.config()).await?;
    if repartitions {
        for _ in 0..KEYS {
            timeout(PATIENCE, stage.out.recv()).await??;
        }
    }
    let total = |name| {
        let metrics = streams.metrics().into_iter();
        let counted = metrics.filter(|metric| {
            metric.name == name && metric.group != "stream-processor-node-metrics"
        });
        counted
            .filter(|metric| metric.tags.iter().any(|(tag, _)| *tag == "task-id"))
            .map(|metric| metric.value)
            .sum::<f64>()
    };
    let records = if repartitions { 4 * KEYS } else { 2 * KEYS };
    let is_all_read = async || total("process-total") >= records as f64;
    until_async("all records are processed", is_all_read).await;
    let others = total("other-key-schema-records-total");
    streams.close().await?;
    Ok(others)
}

#[tokio::test]
async fn keys_of_two_schemas_in_a_join_are_counted_and_repartitioning_joins_them() -> Outcome {
    assert!(join_keys_of_two_schemas(false).await? > 0.0);
    assert_eq!(join_keys_of_two_schemas(true).await?, 0.0);
    Ok(())
}

#[tokio::test]
async fn a_registry_that_is_down_is_waited_for_and_no_record_is_skipped() -> Outcome {
    let mut stage = Stage::new().await?;
    stage
        .send(
            &stage
                .serializer(SchemaType::Avro, AVRO)
                .await?
                .serialize(&Order { cents: 250 })?,
            &[],
        )
        .await?;
    stage.is_open.send_replace(false);

    let closing = stage.spawn_summing(&stage.registry.avro(AVRO))?;
    stage.await_failed_attempts(2).await?;
    assert_eq!(closing.state(), State::Rebalancing);
    let error = closing
        .close()
        .await
        .expect_err("the record is neither processed nor skipped")
        .to_string();
    assert!(
        error.contains("no answer from the schema registry: http://127.0.0.1"),
        "{error}"
    );

    let attempts = *stage.turned_away.borrow();
    let streams = stage.spawn_summing(&stage.registry.avro(AVRO))?;
    stage.await_failed_attempts(attempts + 2).await?;
    stage.is_open.send_replace(true);
    assert_eq!(stage.next_cents().await?, 250);
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_schema_that_the_registry_refuses_fails_the_instance_whatever_its_handlers_say() -> Outcome
{
    let stage = Stage::new().await?;
    stage
        .send(
            &stage
                .serializer(SchemaType::Avro, AVRO)
                .await?
                .serialize(&Order { cents: 250 })?,
            &[],
        )
        .await?;
    stage
        .client
        .register("out-value", &Schema::new(SchemaType::Avro, r#""string""#))
        .await?;
    let incompatible = stage.spawn_summing(&stage.registry.avro(AVRO))?;
    let error = timeout(PATIENCE, incompatible.wait())
        .await?
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("cannot use the schema for subject out-value"),
        "{error}"
    );

    let lookups = stage.registry.without_registering();
    let unregistered = stage.spawn_summing(&lookups.with_subject("missing").avro(AVRO))?;
    let error = timeout(PATIENCE, unregistered.wait())
        .await?
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("cannot use the schema for subject missing"),
        "{error}"
    );

    let streams = stage.spawn_summing(&lookups.with_subject("in-value").avro(AVRO))?;
    assert_eq!(stage.next_cents().await?, 250);
    Ok(streams.close().await?)
}

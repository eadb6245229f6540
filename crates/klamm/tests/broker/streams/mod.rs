//! An application of `klamm-streams` against a running broker: nothing is lost or counted twice while its instances come and go.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use klamm_client::{
    Admin, AdminConfig, Consumer, ConsumerConfig, Event, NewTopic, Producer, ProducerConfig, ProducerRecord,
    StartAt, TopicPartition,
};
use klamm_streams::{BoxError, KafkaStreams, State, StreamsBuilder, StreamsConfig};

use crate::Broker;

const PARTITIONS: i32 = 4;
const KEYS: usize = 100;
/// Records of one of the three parts of the test.
const PART: usize = 5000;

/// One instance of an application that counts values.
fn start(broker: &Broker, state_dir: &Path) -> Result<KafkaStreams, BoxError> {
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("numbers")
        .group_by(|_, value| value.clone())
        .count("totals")
        .to_stream()
        .to("totals");
    let mut config = StreamsConfig::new("counting", &broker.address);
    config.commit_interval = Some(Duration::from_millis(200));
    config.stream_threads = 2;
    config.state_dir = state_dir.to_owned();
    let streams = KafkaStreams::start(builder.build()?, config)?;
    assert_eq!(streams.wait_until_running(), State::Running);
    Ok(streams)
}

async fn send(producer: &Producer, from: usize) -> Result<(), BoxError> {
    for number in from..from + PART {
        let (key, value) = (number.to_string(), (number % KEYS).to_string());
        producer.send(ProducerRecord::new("numbers").key(&key).value(&value)).await?;
    }
    producer.flush().await;
    Ok(())
}

/// Reads the latest total of each key until they add up to `sum`.
async fn totals(broker: &Broker, sum: usize) -> Result<BTreeMap<String, i64>, BoxError> {
    let mut consumer = Consumer::new(ConsumerConfig::new(&broker.address)?)?;
    let partitions = (0..PARTITIONS).map(|partition| TopicPartition::new("totals", partition));
    consumer.assign(partitions.map(|partition| (partition, StartAt::Earliest)))?;
    let mut totals = BTreeMap::new();
    while totals.values().sum::<i64>() < sum as i64 {
        if let Event::Records(records) = consumer.next().await? {
            for record in &records {
                let record = record?;
                let key = String::from_utf8(record.key.unwrap_or_default().to_vec())?;
                totals.insert(key, i64::from_be_bytes(record.value.unwrap_or_default().try_into()?));
            }
        }
    }
    Ok(totals)
}

#[test]
fn counts_are_exact_while_instances_of_an_application_come_and_go() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let broker = Broker::start(&folder.path().join("data"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let producer = runtime.block_on(async {
        let admin = Admin::new(AdminConfig::new(&broker.address)?);
        let topic = |name: &str| NewTopic { partitions: Some(PARTITIONS), ..NewTopic::new(name) };
        admin.create_topics(&[topic("numbers"), topic("totals")], false).await?;
        let producer = Producer::new(ProducerConfig::new(&broker.address)?)?;
        send(&producer, 0).await?;
        Ok::<_, BoxError>(producer)
    })?;

    let first = start(&broker, &folder.path().join("one"))?;
    let second = start(&broker, &folder.path().join("two"))?;
    runtime.block_on(send(&producer, PART))?;
    first.close()?;
    runtime.block_on(send(&producer, 2 * PART))?;

    let waiting = async { tokio::time::timeout(Duration::from_secs(120), totals(&broker, 3 * PART)).await };
    let totals = runtime.block_on(waiting)??;
    assert_eq!(totals.len(), KEYS);
    assert!(totals.values().all(|total| *total == (3 * PART / KEYS) as i64), "{totals:?}");
    second.close()?;
    Ok(())
}

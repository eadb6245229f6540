//! The program of `scripts/test-install`: a record passes through a Streams application, on the broker in the first
//! argument or on an embedded one.

use klamm_client::{
    Consumer, ConsumerConfig, Producer, ProducerConfig, ProducerRecord, StartAt, TopicPartition,
};
use klamm_streams::{BoxError, Streams, StreamsBuilder, StreamsConfig};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    match std::env::args().nth(1) {
        Some(servers) => shout(&servers).await,
        None => shout(klamm_embedded::Broker::start().bootstrap_servers()).await,
    }
}

async fn shout(servers: &str) -> Result<(), BoxError> {
    let producer = Producer::new(ProducerConfig::new(servers)?)?;
    producer
        .send(ProducerRecord::new("quiet").key("greeting").value("hello"))
        .await?
        .await?;
    producer.topic("loud").await?;

    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("quiet")
        .map_values(|text| text.to_uppercase())
        .to("loud");
    let mut config = StreamsConfig::new("shout", servers);
    config.set("state.dir", "state")?;
    let streams = Streams::start(builder.build()?, config).await?;

    let consumer = Consumer::new(ConsumerConfig::new(servers)?)?;
    consumer.assign([(TopicPartition::new("loud", 0), StartAt::Earliest)])?;
    assert_eq!(consumer.recv().await?.value(), Some("HELLO".as_bytes()));
    Ok(streams.close().await?)
}

//! Writes an order as Avro and reads the topic's first records back. It needs a broker and a registry:
//!
//! ```sh
//! klamm start --set klamm.registry.listener=127.0.0.1:8081 &
//! cargo run -p klamm-registry --example typed_orders -- 127.0.0.1:9092 http://127.0.0.1:8081
//! ```

use std::io::Write;

use klamm_client::{
    Consumer, ConsumerConfig, Event, Producer, ProducerConfig, ProducerRecord, StartAt,
    TopicPartition,
};
use klamm_registry::{Client, Deserializer, Payload, Schema, SchemaType, Serializer};

const ORDER: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "long"},
    {"name": "note", "type": ["null", "string"], "default": null}
]}"#;

#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct Order {
    id: i64,
    note: Option<String>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let argument = |index| {
        std::env::args()
            .nth(index)
            .ok_or("usage: orders BROKERS REGISTRY_URL")
    };
    let (brokers, registry) = (argument(1)?, Client::new(&argument(2)?)?);

    let serializer = Serializer::register(
        &registry,
        "orders-value",
        &Schema::new(SchemaType::Avro, ORDER),
    )
    .await?;
    let value = serializer.serialize(&Order {
        id: 1,
        note: Some("a gift".to_owned()),
    })?;
    let producer = Producer::new(ProducerConfig::new(&brokers)?)?;
    producer
        .send(ProducerRecord::new("orders").partition(0).value(&value))
        .await?
        .await?;

    let mut deserializer = Deserializer::new(registry);
    let mut consumer = Consumer::new(ConsumerConfig::new(&brokers)?)?;
    consumer.assign([(TopicPartition::new("orders", 0), StartAt::Earliest)])?;
    if let Event::Records(records) = consumer.next().await? {
        for record in &records {
            if let Some(payload) = Payload::value_of(&record?) {
                writeln!(
                    std::io::stdout(),
                    "{:?}",
                    deserializer.deserialize::<Order>(payload).await?
                )?;
            }
        }
    }
    Ok(())
}

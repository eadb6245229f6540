//! The program of docs/tutorials/rust.md. Below this head it must equal the page's blocks of Rust.
#![allow(clippy::print_stdout, reason = "examples print their results")]

use klamm_client::{Consumer, ConsumerConfig, Producer, ProducerConfig, ProducerRecord};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const EVENTS: [(&str, &str); 4] = [
    ("order-1", "placed"),
    ("order-2", "placed"),
    ("order-1", "paid"),
    ("order-2", "cancelled"),
];

async fn send_events(servers: &str) -> Outcome {
    let producer = Producer::new(ProducerConfig::new(servers)?)?;
    for (order, status) in EVENTS {
        let delivery = producer
            .send(ProducerRecord::new("orders").key(order).value(status))
            .await?;
        let sent = delivery.await?;
        let offset = sent.offset.ok_or("the broker did not report an offset")?;
        println!(
            "sent {order} {status} to partition {}, offset {offset}",
            sent.partition
        );
    }
    producer.close().await;
    Ok(())
}

fn subscribe(servers: &str) -> Outcome<Consumer> {
    let consumer = Consumer::new(ConsumerConfig::from_properties([
        ("bootstrap.servers", servers),
        ("client.id", "billing"),
        ("group.id", "billing"),
        // A new group starts with the oldest record.
        ("auto.offset.reset", "earliest"),
    ])?)?;
    consumer.subscribe(["orders"])?;
    Ok(consumer)
}

fn text(bytes: Option<&[u8]>) -> String {
    String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned()
}

async fn print_events(servers: &str) -> Outcome {
    let consumer = subscribe(servers)?;
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    loop {
        let record = tokio::select! {
            record = consumer.recv() => record?,
            _ = &mut interrupted => break,
        };
        let order = text(record.key());
        let status = text(record.value());
        println!(
            "partition {}, offset {}: {order} {status}",
            record.partition(),
            record.offset()
        );
    }
    // Closing commits, and leaves the group.
    Ok(consumer.close().await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let servers = std::env::var("KLAMM_BOOTSTRAP").unwrap_or_else(|_| "127.0.0.1:9092".to_owned());
    match std::env::args().nth(1).as_deref() {
        Some("produce") => send_events(&servers).await,
        Some("consume") => print_events(&servers).await,
        _ => Err("usage: orders produce|consume".into()),
    }
}

#[tokio::test]
async fn the_events_of_each_order_arrive_in_order() -> Outcome {
    use std::collections::BTreeMap;
    use std::time::Duration;

    let broker = klamm_embedded::Broker::start();
    send_events(broker.bootstrap_servers()).await?;

    let consumer = subscribe(broker.bootstrap_servers())?;
    let mut history: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for _ in EVENTS {
        let record = tokio::time::timeout(Duration::from_secs(60), consumer.recv()).await??;
        history
            .entry(text(record.key()))
            .or_default()
            .push(text(record.value()));
    }
    consumer.close().await?;

    assert_eq!(history["order-1"], ["placed", "paid"]);
    assert_eq!(history["order-2"], ["placed", "cancelled"]);
    Ok(())
}

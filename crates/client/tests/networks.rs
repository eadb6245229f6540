//! Clients dial through a network of the application's, and find their way back to the bootstrap address.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use klamm_client::network::{BoxFuture, Listener, Network, Stream, TcpNetwork};
use klamm_client::{Consumer, ConsumerConfig, Producer, ProducerConfig, ProducerRecord};
use klamm_embedded::Broker;

use crate::waits::soon;

/// Leads the name `bootstrap` to the broker on this port, and refuses all other ports.
struct MovingBootstrap(AtomicU16);

impl Network for MovingBootstrap {
    fn listen(
        &self,
        address: SocketAddr,
        backlog: u32,
    ) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        TcpNetwork.listen(address, backlog)
    }

    fn resolve<'a>(
        &'a self,
        _host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        TcpNetwork.resolve("127.0.0.1", port)
    }

    fn dial<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Stream>> {
        match self.0.load(Ordering::Relaxed) {
            current if host == "bootstrap" || port == current => {
                TcpNetwork.dial("127.0.0.1", current)
            }
            _ => Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) }),
        }
    }
}

#[tokio::test]
async fn clients_go_on_with_a_cluster_that_replaces_theirs_under_other_addresses() {
    let brokers = [Broker::start(), Broker::start()];
    let network = Arc::new(MovingBootstrap(AtomicU16::new(brokers[0].port())));
    let producer = Producer::with_network(
        ProducerConfig::new("bootstrap:9092").unwrap(),
        network.clone(),
    )
    .unwrap();
    let config = ConsumerConfig::builder("bootstrap:9092")
        .group_id("test")
        .set("auto.offset.reset", "earliest");
    let config = config.set("heartbeat.interval.ms", "50").build().unwrap();
    let consumer = Consumer::with_network(config, network.clone()).unwrap();
    consumer.subscribe(["t"]).unwrap();
    for (broker, value) in brokers.into_iter().zip(["first", "second"]) {
        network.0.store(broker.port(), Ordering::Relaxed);
        let delivery = soon(producer.send(ProducerRecord::new("t").value(value)))
            .await
            .unwrap();
        assert_eq!(soon(delivery).await.unwrap().offset, Some(0));
        assert_eq!(
            soon(consumer.recv()).await.unwrap().value(),
            Some(value.as_bytes())
        );
    }
}

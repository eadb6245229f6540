//! The web service bills each order once and in its customer's order, while one instance replaces another.

#[allow(dead_code, reason = "only the example runs `main`")]
#[path = "../web-service/main.rs"]
mod service;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use futures_util::future::join_all;
use klamm_client::{Consumer, ConsumerConfig, Event, NewTopic, StartAt, TopicPartition};
use klamm_embedded::Broker;
use klamm_harness::waiting::{containing, soon, until_async};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const CUSTOMERS: usize = 8;
const ORDERS: usize = 30;

struct Instance {
    address: SocketAddr,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Instance {
    async fn start(broker: &Broker) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, servers) = (
            listener.local_addr().unwrap(),
            broker.bootstrap_servers().to_owned(),
        );
        let (stop, stopped) = oneshot::channel();
        let stopped = async { _ = stopped.await };
        let task =
            tokio::spawn(async move { service::serve(&servers, listener, stopped).await.unwrap() });
        Self {
            address,
            stop,
            task,
        }
    }

    async fn stop(self) {
        drop(self.stop);
        self.task.await.unwrap();
    }

    async fn call(&self, method_and_path: &str, body: &str) -> String {
        let mut socket = TcpStream::connect(self.address).await.unwrap();
        let head = format!(
            "HTTP/1.1\r\nhost: test\r\nconnection: close\r\ncontent-length: {}",
            body.len()
        );
        socket
            .write_all(format!("{method_and_path} {head}\r\n\r\n{body}").as_bytes())
            .await
            .unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).await.unwrap();
        response
    }

    /// Places these orders of every customer, faster than they are billed.
    async fn order(&self, numbers: std::ops::Range<usize>) {
        for number in numbers {
            let place = async |customer| {
                self.call(&format!("POST /orders/{customer}"), &number.to_string())
                    .await
            };
            for response in join_all((0..CUSTOMERS).map(place)).await {
                assert!(response.starts_with("HTTP/1.1 202"), "{response}");
            }
        }
    }

    async fn wait_for_health(&self, text: &str) {
        let health = async || containing(self.call("GET /health", "").await, text);
        until_async("the instance reports its health", health).await;
    }
}

async fn replace_an_instance(broker: &Broker) {
    let first = Instance::start(broker).await;
    first.wait_for_health("4 partitions").await;
    first.order(0..ORDERS / 3).await;
    let second = Instance::start(broker).await;
    second.order(ORDERS / 3..ORDERS / 3 * 2).await;
    second.wait_for_health("2 partitions").await;
    first.order(ORDERS / 3 * 2..ORDERS).await;
    first.stop().await;
    second.wait_for_health("4 partitions, lag 0").await;
    second.stop().await;
}

#[tokio::test]
async fn each_order_is_billed_once_and_in_order_through_a_deployment() {
    let broker = Broker::start_with(&[
        ("group.consumer.min.heartbeat.interval.ms", "50"),
        ("group.consumer.heartbeat.interval.ms", "50"),
    ])
    .unwrap();
    let config =
        ConsumerConfig::builder(broker.bootstrap_servers()).set("enable.partition.eof", "true");
    let mut reader = Consumer::new(config.build().unwrap()).unwrap();
    let topics = [
        NewTopic {
            partitions: Some(4),
            ..NewTopic::new("orders")
        },
        NewTopic::new("invoices"),
    ];
    reader.admin().create_topics(&topics, false).await.unwrap();

    soon(replace_an_instance(&broker)).await;

    reader
        .assign([(TopicPartition::new("invoices", 0), StartAt::Earliest)])
        .unwrap();
    let number = |bytes: Option<&[u8]>| {
        str::from_utf8(bytes.unwrap())
            .unwrap()
            .parse::<usize>()
            .unwrap()
    };
    let mut billed = BTreeMap::<usize, Vec<usize>>::new();
    while let Event::Records(invoices) = reader.next().await.unwrap() {
        for invoice in invoices.iter().map(Result::unwrap) {
            billed
                .entry(number(invoice.key))
                .or_default()
                .push(number(invoice.value));
        }
    }
    assert_eq!(
        billed,
        (0..CUSTOMERS)
            .map(|customer| (customer, Vec::from_iter(0..ORDERS)))
            .collect()
    );
}

//! Clients use a broker and a cluster in this process, and nothing of them is left afterwards.

use klamm_client::{
    Admin, AdminConfig, ConfigResource, Consumer, ConsumerConfig, Event, Producer, ProducerConfig,
    ProducerRecord,
};
use klamm_embedded::{Broker, Cluster};

pub(crate) async fn produce(servers: &str, value: &str) {
    let producer = Producer::new(ProducerConfig::new(servers).unwrap()).unwrap();
    producer
        .send(ProducerRecord::new("greetings").value(value))
        .await
        .unwrap()
        .await
        .unwrap();
}

pub(crate) async fn consume(servers: &str, count: usize) -> Vec<String> {
    let settings = [
        ("bootstrap.servers", servers),
        ("group.id", "test"),
        ("auto.offset.reset", "earliest"),
    ];
    let mut consumer = Consumer::new(ConsumerConfig::from_properties(settings).unwrap()).unwrap();
    consumer.subscribe(["greetings"]).unwrap();
    let mut values = Vec::new();
    while values.len() < count {
        if let Event::Records(records) = consumer.next().await.unwrap() {
            values.extend(
                records
                    .iter()
                    .map(|it| String::from_utf8_lossy(it.unwrap().value.unwrap()).into_owned()),
            );
        }
    }
    values
}

/// Returns the temporary folder above the data of node 1.
async fn folder(servers: &str) -> std::path::PathBuf {
    let admin = Admin::new(AdminConfig::new(servers).unwrap());
    let entries = admin
        .describe_configs(&[ConfigResource::broker(Some(1))], false)
        .await
        .unwrap()
        .remove(0)
        .1
        .unwrap();
    let data = entries
        .into_iter()
        .find(|entry| entry.name == "log.dirs")
        .unwrap()
        .value
        .unwrap();
    std::path::Path::new(&data).parent().unwrap().to_owned()
}

fn assert_gone(folder: &std::path::Path) {
    assert!(!folder.exists());
    let open = std::fs::read_dir("/proc/self/fd")
        .unwrap()
        .filter_map(|entry| entry.ok()?.path().read_link().ok());
    let left: Vec<_> = open.filter(|file| file.starts_with(folder)).collect();
    assert!(left.is_empty(), "{left:?}");
}

#[tokio::test]
async fn a_broker_keeps_records_through_a_restart_and_goes_with_its_value() {
    let mut broker = Broker::start();
    produce(&format!("127.0.0.1:{}", broker.port()), "hello").await;
    broker.restart().unwrap();
    assert_eq!(consume(broker.bootstrap_servers(), 1).await, ["hello"]);
    let folder = folder(broker.bootstrap_servers()).await;
    drop(broker);
    assert_gone(&folder);
}

#[tokio::test]
async fn a_cluster_goes_on_without_one_node() {
    let mut cluster = Cluster::start();
    produce(cluster.bootstrap_servers(), "three").await;
    cluster.stop_node(2).unwrap();
    produce(cluster.bootstrap_servers(), "two").await;
    cluster.start_nodes().unwrap();
    assert_eq!(
        consume(cluster.bootstrap_servers(), 2).await,
        ["three", "two"]
    );
    let folder = folder(cluster.bootstrap_servers()).await;
    drop(cluster);
    assert_gone(&folder);
}

#[test]
fn a_setting_replaces_a_default_and_a_wrong_one_is_named() {
    Broker::start_with(&[("group.initial.rebalance.delay.ms", "5")]).unwrap();
    let error = Broker::start_with(&[("num.partitions", "many")])
        .err()
        .unwrap();
    assert!(error.to_string().contains("num.partitions"), "{error}");
}

#[tokio::test]
async fn the_only_node_takes_the_id_of_its_settings() {
    let mut broker = Broker::start_with(&[("node.id", "7")]).unwrap();
    broker.restart().unwrap();
    let admin = Admin::new(AdminConfig::new(broker.bootstrap_servers()).unwrap());
    let brokers = admin.describe_cluster(false).await.unwrap().brokers;
    assert_eq!(brokers[0].broker.id, 7);
}

//! Clients leave a broker that hangs with open sockets as soon as its cluster has fenced it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use klamm_client::network::{BoxFuture, Listener, Network, Stream, TcpNetwork};
use klamm_client::{Consumer, ConsumerConfig, NewTopic, Producer, ProducerConfig, ProducerRecord};
use klamm_embedded::Cluster;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::waits::soon;

/// Longer than any test waits, so only the fencing can end a request.
const ENDLESS: [(&str, &str); 2] = [
    ("request.timeout.ms", "600000"),
    ("socket.connection.setup.timeout.ms", "600000"),
];

/// Relays all connections. Those to the frozen port stay open, and carry nothing any more.
struct Freezer(watch::Sender<Option<u16>>);

impl Network for Freezer {
    fn listen(
        &self,
        address: SocketAddr,
        backlog: u32,
    ) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        TcpNetwork.listen(address, backlog)
    }

    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        TcpNetwork.resolve(host, port)
    }

    fn dial<'a>(&'a self, _host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move {
            let relay = TcpListener::bind("127.0.0.1:0").await?;
            let relay_port = relay.local_addr()?.port();
            let mut frozen = self.0.subscribe();
            tokio::spawn(async move {
                let (mut client, _) = relay.accept().await.unwrap();
                let carry = async {
                    let mut broker = TcpStream::connect(("127.0.0.1", port)).await?;
                    tokio::io::copy_bidirectional(&mut client, &mut broker).await
                };
                tokio::select! {
                    biased;
                    _ = frozen.wait_for(|frozen| *frozen == Some(port)) => {}
                    _ = carry => return,
                }
                std::future::pending().await
            });
            TcpNetwork.dial("127.0.0.1", relay_port).await
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_follow_a_new_leader_while_the_old_one_hangs() {
    let mut cluster = Cluster::start();
    let network = Arc::new(Freezer(watch::Sender::new(None)));
    let new_producer = || {
        let mut config = ProducerConfig::new(cluster.bootstrap_servers()).unwrap();
        config.set("delivery.timeout.ms", "900000").unwrap();
        for (name, value) in ENDLESS {
            config.set(name, value).unwrap();
        }
        Producer::with_network(config, network.clone()).unwrap()
    };
    let send = async |producer: &Producer, value| {
        let record = ProducerRecord::new("t").value(value);
        producer.send(record).await.unwrap().await.unwrap();
    };

    let connected = new_producer();
    let admin = connected.admin();
    let topic = NewTopic {
        partitions: Some(1),
        replication_factor: Some(3),
        ..NewTopic::new("t")
    };
    admin.create_topics(&[topic], false).await.unwrap();
    soon(send(&connected, "before")).await;

    let mut config = ConsumerConfig::builder(cluster.bootstrap_servers()).group_id("g");
    for (name, value) in ENDLESS
        .into_iter()
        .chain([("auto.offset.reset", "earliest")])
    {
        config = config.set(name, value);
    }
    let consumer = Consumer::with_network(config.build().unwrap(), network.clone()).unwrap();
    consumer.subscribe(["t"]).unwrap();
    soon(consumer.recv()).await.unwrap();

    // This one knows the leader, and may first dial it while it hangs.
    let dialling = new_producer();
    let described = dialling.admin().describe_topics(["t"]).await.unwrap();
    let leader = described[0].1.as_ref().unwrap().partitions[0]
        .leader
        .unwrap();
    let brokers = admin.describe_cluster(false).await.unwrap().brokers;
    let frozen = brokers
        .iter()
        .find(|node| node.broker.id == leader)
        .unwrap();
    network.0.send_replace(Some(frozen.broker.port));

    let stop = async {
        let stopped =
            tokio::task::spawn_blocking(move || cluster.stop_node(leader).map(|()| cluster));
        stopped.await.unwrap().unwrap()
    };
    let all = async {
        tokio::join!(
            send(&connected, "connected"),
            send(&dialling, "dialling"),
            stop
        )
    };
    let ((), (), _cluster) = soon(all).await;

    let mut values = Vec::new();
    while values.len() < 2 {
        let record = soon(consumer.recv()).await.unwrap();
        values.push(String::from_utf8_lossy(record.value().unwrap()).into_owned());
        // The group's coordinator may have moved too, and the first record is then read again.
        values.retain(|value| value != "before");
    }
    values.sort();
    assert_eq!(values, ["connected", "dialling"]);
    soon(consumer.commit()).await.unwrap();
}

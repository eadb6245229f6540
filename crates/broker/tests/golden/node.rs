//! A node in this process, with the settings that flows name.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::channel;

use klamm_broker::environment::{Environment, Place, SystemClock, SystemRandom};
use klamm_broker::{Server, WorkerThreads};
use klamm_config::load::{Options, load};
use klamm_log::disk::RealDisk;
use klamm_net::TcpNetwork;
use serde_json::json;

use crate::golden::connection::Connection;
use crate::golden::layout::Layouts;
use crate::golden::steps;

const ALL: &str = "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0 \
    auto.create.topics.enable=false group.initial.rebalance.delay.ms=0 \
    offsets.topic.replication.factor=1 transaction.state.log.replication.factor=1 \
    transaction.state.log.min.isr=1 share.coordinator.state.topic.replication.factor=1 \
    share.coordinator.state.topic.min.isr=1";
const SYNC: &str = "group.consumer.assignment.interval.ms=0 group.share.assignment.interval.ms=0 \
    group.streams.assignment.interval.ms=0 group.consumer.assignor.offload.enable=false \
    group.share.assignor.offload.enable=false group.streams.assignor.offload.enable=false \
    group.streams.initial.rebalance.delay.ms=0 group.min.session.timeout.ms=100 \
    group.consumer.min.session.timeout.ms=500 group.consumer.min.heartbeat.interval.ms=100 \
    group.share.min.session.timeout.ms=500 group.share.min.heartbeat.interval.ms=100 \
    group.streams.min.session.timeout.ms=500 group.streams.min.heartbeat.interval.ms=100 \
    group.share.min.record.lock.duration.ms=1000 \
    transaction.abort.timed.out.transaction.cleanup.interval.ms=300 \
    group.consumer.regex.refresh.interval.ms=10000 offsets.topic.num.partitions=4 \
    transaction.state.log.num.partitions=4 share.coordinator.state.topic.num.partitions=4";
const DEFAULT: &str = "offsets.topic.num.partitions=4";
const SMALL: &str = "group.max.size=2 group.consumer.max.size=2 group.share.max.size=2 \
    group.streams.max.size=2 group.consumer.migration.policy=disabled";
const TWO_PHASE: &str =
    "unstable.api.versions.enable=true transaction.two.phase.commit.enable=true";

const SECURE: &str = "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0 \
    listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT \
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer \
    super.users=User:ANONYMOUS sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512";
const TOKENS: &str = "delegation.token.secret.key=golden auto.create.topics.enable=true \
    listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0,QUORUM://127.0.0.1:0 \
    listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT,\
    QUORUM:SASL_PLAINTEXT controller.listener.names=CONTROLLER,QUORUM";

fn settings(name: &str) -> String {
    let own = match name {
        "sync" => SYNC,
        "default" => DEFAULT,
        "small" => SMALL,
        "2pc" => TWO_PHASE,
        "secure" => SECURE,
        "tokens" => &format!("{SYNC} {SECURE} {TOKENS}"),
        "quotas" => "quota.window.num=101 offsets.topic.num.partitions=1",
        "tv0" | "tv1" => "",
        _ => panic!("no settings for `broker {name}`"),
    };
    format!("{ALL} {own}")
}

/// Stopped when dropped.
pub(crate) struct Node {
    threads: Arc<WorkerThreads>,
    pub(crate) address: SocketAddr,
    /// The listener on which clients log in, if there is one.
    pub(crate) sasl_address: Option<SocketAddr>,
    /// The controller's listener on which clients log in, if there is one.
    pub(crate) quorum_address: Option<SocketAddr>,
    _data: tempfile::TempDir,
}

impl Node {
    pub(crate) fn start(name: &str, layouts: &Layouts) -> Self {
        let data = tempfile::tempdir().unwrap();
        let set = settings(name)
            .split_whitespace()
            .map(str::to_owned)
            .collect();
        let options = Options {
            file: None,
            set,
            data: Some(data.path().to_owned()),
            listen: None,
        };
        let loaded = load(&options).unwrap();
        let threads = Arc::new(WorkerThreads::start(2).unwrap());
        let environment = Environment {
            network: Arc::new(TcpNetwork),
            disk: Arc::new(RealDisk),
            clock: Arc::new(SystemClock),
            random: Arc::new(SystemRandom),
            executors: threads.clone(),
            log_level: Arc::default(),
        };
        let (report, started) = channel();
        let starting = environment.clone();
        environment.spawn(Place::Control, move || async move {
            let server: Server = klamm_broker::start(loaded, starting).await.unwrap();
            let addresses = server.addresses().iter();
            let address = |wanted: &str| {
                addresses
                    .clone()
                    .find(|(name, _)| name == wanted)
                    .map(|(_, address)| *address)
            };
            report
                .send((
                    address("PLAINTEXT").unwrap(),
                    address("SASL_PLAINTEXT"),
                    address("QUORUM"),
                ))
                .unwrap();
            std::future::pending::<()>().await;
        });
        let (address, sasl_address, quorum_address) = started.recv().unwrap();
        let node = Self {
            threads,
            address,
            sasl_address,
            quorum_address,
            _data: data,
        };
        if let Some(level) = name.strip_prefix("tv") {
            node.lower_transaction_version(level.parse().unwrap(), layouts);
        }
        node
    }

    fn lower_transaction_version(&self, level: i16, layouts: &Layouts) {
        const SAFE_DOWNGRADE: i8 = 2;
        let update = json!({"Feature": "transaction.version", "MaxVersionLevel": level, "UpgradeType": SAFE_DOWNGRADE});
        let mut control = Connection::open(self.address, "control", layouts);
        let answer = control.call("UpdateFeatures", 1, &json!({"FeatureUpdates": [update]}));
        steps::assert_no_error(&answer);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.threads.stop();
    }
}

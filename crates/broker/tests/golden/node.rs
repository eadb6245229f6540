//! A node in this process, with the settings that flows name.

use klamm_harness::in_process::{Node, PLAINTEXT};
use klamm_log::disk::simulated::SimulatedDisk;
use serde_json::json;

use crate::golden::connection::Connection;
use crate::golden::layout::Layouts;
use crate::golden::steps;

/// The listener on which clients log in, with the settings `secure` and `tokens`.
pub(crate) const SASL: &str = "SASL_PLAINTEXT";
/// The controller's listener on which clients log in, with the settings `tokens`.
pub(crate) const QUORUM: &str = "QUORUM";

const ALL: &str = "log.dirs=/data auto.create.topics.enable=false group.initial.rebalance.delay.ms=0 \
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
/// These flows were recorded within one assignment interval. A longer one keeps a busy machine within it too.
const SMALL: &str = "group.max.size=2 group.consumer.max.size=2 group.share.max.size=2 \
    group.streams.max.size=2 group.consumer.migration.policy=disabled \
    group.consumer.assignment.interval.ms=600000 group.consumer.max.assignment.interval.ms=600000";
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

/// Starts a node with the settings that a flow calls `broker NAME`.
///
/// The disk is simulated. Most answers wait for a sync, which on a busy disk can outlast the timeouts in a flow.
pub(crate) fn start(name: &str, layouts: &Layouts) -> Node {
    let settings = settings(name);
    let settings = Vec::from_iter(settings.split_whitespace());
    let mut node = Node::on_disk(&SimulatedDisk::seeded(1), &settings);
    node.workers = 2;
    node.start();

    if let Some(level) = name.strip_prefix("tv") {
        lower_transaction_version(&node, level.parse().unwrap(), layouts);
    }
    node
}

fn lower_transaction_version(node: &Node, level: i16, layouts: &Layouts) {
    const SAFE_DOWNGRADE: i8 = 2;
    let update = json!({"Feature": "transaction.version", "MaxVersionLevel": level, "UpgradeType": SAFE_DOWNGRADE});
    let mut control = Connection::open(node.address(PLAINTEXT), "control", layouts);
    let answer = control.call("UpdateFeatures", 1, &json!({"FeatureUpdates": [update]}));
    steps::assert_no_error(&answer);
}

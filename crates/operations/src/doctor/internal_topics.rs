//! Internal topics that cannot be created, since they want more replicas than there are brokers.

use std::collections::BTreeMap;

use klamm_backlog::shares;

use super::Severity::{Critical, Notice};
use super::{Finding, Patient};
use crate::definitions::Settings;
use crate::health::Picture;

/// A topic that the brokers create when it is first needed.
struct Internal {
    name: &'static str,
    /// The setting with its number of replicas.
    factor: &'static str,
    /// The setting with its `min.insync.replicas`.
    minimum: Option<&'static str>,
    consequence: &'static str,
    need: Need,
}

/// When a cluster needs a topic.
enum Need {
    Always,
    ShareGroups,
    /// A producer that fails to begin its first transaction leaves no trace.
    Unknown,
    /// While this setting is true, and else never.
    Setting(&'static str),
}

const INTERNAL: [Internal; 4] = [
    Internal {
        name: "__consumer_offsets",
        factor: "offsets.topic.replication.factor",
        minimum: None,
        consequence: "consumer groups cannot work",
        need: Need::Always,
    },
    Internal {
        name: "__share_group_state",
        factor: "share.coordinator.state.topic.replication.factor",
        minimum: Some("share.coordinator.state.topic.min.isr"),
        consequence: "share group members receive no records",
        need: Need::ShareGroups,
    },
    Internal {
        name: "__transaction_state",
        factor: "transaction.state.log.replication.factor",
        minimum: Some("transaction.state.log.min.isr"),
        consequence: "producers cannot start transactions",
        need: Need::Unknown,
    },
    Internal {
        name: "__remote_log_metadata",
        factor: "rlmm.config.remote.log.metadata.topic.replication.factor",
        minimum: Some("rlmm.config.remote.log.metadata.topic.min.isr"),
        consequence: "segments cannot be uploaded to tiered storage",
        need: Need::Setting("remote.log.storage.system.enable"),
    },
];

pub(super) async fn examine(
    patient: &Patient<'_>,
    brokers: &BTreeMap<String, Settings>,
) -> Vec<Finding> {
    // The examination of the groups reports a failure of this request.
    let groups = patient
        .admin
        .list_groups(&[], &[])
        .await
        .unwrap_or_default();
    let has_share_groups = groups
        .iter()
        .any(|group| group.protocol_type == shares::PROTOCOL_TYPE);
    judge(&patient.picture, brokers, has_share_groups)
}

/// Reports each missing internal topic whose replication factor exceeds the number of brokers. It is only a notice if
/// nothing is known to need the topic. `brokers` has the settings of each broker.
pub(super) fn judge(
    picture: &Picture,
    brokers: &BTreeMap<String, Settings>,
    has_share_groups: bool,
) -> Vec<Finding> {
    let broker_count = picture.cluster.brokers.len();
    let values = |name: &'static str| {
        brokers
            .values()
            .filter_map(move |settings| settings.get(name))
    };
    // Any broker may be the one that creates the topic, so the highest value counts.
    let highest = |name| {
        values(name)
            .filter_map(|value| value.parse::<usize>().ok())
            .max()
    };

    let findings = INTERNAL.iter().filter_map(|internal| {
        let Internal {
            name,
            factor,
            consequence,
            ..
        } = internal;
        let wanted = highest(factor).filter(|wanted| *wanted > broker_count)?;
        if picture.topics.iter().any(|topic| &*topic.name == *name) {
            return None;
        }
        let severity = match internal.need {
            Need::Always => Critical,
            Need::ShareGroups if has_share_groups => Critical,
            Need::ShareGroups | Need::Unknown => Notice,
            Need::Setting(switch) => values(switch)
                .any(|value| value == "true")
                .then_some(Critical)?,
        };

        let mut command =
            format!("klamm start --config server.properties --set {factor}={broker_count}");
        // The minimum must be below the new factor if possible, or writes would stop whenever one broker is down.
        if let Some(minimum) = internal
            .minimum
            .filter(|minimum| highest(minimum) >= Some(broker_count))
        {
            command += &format!(" --set {minimum}={}", broker_count.saturating_sub(1).max(1));
        }
        let what = format!("{factor} is {wanted}, but the cluster has fewer brokers");
        Some(
            Finding::new(severity, "too-few-brokers", what)
                .because(format!(
                    "The topic {name} cannot be created, so {consequence}."
                ))
                .step("start the other brokers, or restart each node with a lower replication factor:")
                .run(command),
        )
    });
    findings.collect()
}

//! Relayed topics whose bytes go directly, because the store fails.

use super::Finding;
use super::Severity::Warning;
use crate::nodes::Condition;

/// Each broker reports its own troubles. Together they show which one has other settings.
const TROUBLES_SHOWN_MAX: usize = 6;

pub(super) fn judge(conditions: &[&Condition]) -> Vec<Finding> {
    let troubles = conditions
        .iter()
        .flat_map(|condition| &condition.relay_troubles);
    let finding = |trouble: &String| {
        Finding::new(
            Warning,
            "relay-fails",
            format!("Relay replication is failing: {trouble}"),
        )
        .because("No records are lost, but cross-zone traffic costs more.")
        .step(
            "check that the object store works, and that all brokers have broker.rack and the same klamm.remote.* \
             settings",
        )
    };
    troubles.take(TROUBLES_SHOWN_MAX).map(finding).collect()
}

//! Relayed topics whose bytes go directly, because the store fails.

use super::Finding;
use super::Severity::Warning;
use crate::nodes::Condition;

pub(super) fn judge(conditions: &[&Condition]) -> Vec<Finding> {
    let troubles: Vec<_> = conditions.iter().flat_map(|condition| &condition.relay_troubles).collect();
    let finding = |first: &&String| {
        Finding::new(Warning, "relay-fails", format!("The store fails, so {first}"))
            .because("No record is lost, but their replication costs traffic between racks again.")
            .step("check the store, and that all brokers have the same klamm.remote.* settings; this shows the cost:")
            .run("klamm cluster cost")
    };
    troubles.first().map(finding).into_iter().collect()
}

//! Brokers whose tiered storage fails.

use super::Finding;
use super::Severity::Warning;
use crate::nodes::Condition;

pub(super) fn judge(broker: i32, condition: &Condition) -> Option<Finding> {
    let trouble = condition.tier_trouble.as_ref()?;
    let finding = Finding::new(
        Warning,
        "tier-fails",
        format!("Tiered storage is failing on broker {broker} for {trouble}"),
    )
    .because("Segments stay on the local disk, which may fill up, and consumers may be unable to read remote records.")
    .step("check that the object store works, and that all brokers have the same klamm.remote.* settings");
    Some(finding)
}

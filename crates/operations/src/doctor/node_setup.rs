//! Risks in the way that a node's process is configured and run.

use super::Finding;
use super::Severity::{Notice, Warning};
use crate::nodes::Condition;

/// Call it only for a cluster of several nodes, since a single node is meant to format itself.
pub(super) fn judge_formatting(
    node: i32,
    condition: &Condition,
    cluster_id: &str,
) -> Option<Finding> {
    let what = format!("Node {node} would create a new cluster if it started on an empty volume");
    condition.formats_itself.then(|| {
        Finding::new(Warning, "node-formats-itself", what)
            .because("Its configuration lists no other controller. If its volume is not mounted, it accepts writes that this cluster never sees.")
            .step(format!("add klamm.cluster.id={cluster_id} to its configuration file; the finding clears after its next restart"))
    })
}

pub(super) fn judge_log(node: i32, condition: &Condition) -> Option<Finding> {
    let audit = condition.dropped_audit_records;
    let other = condition.dropped_log_lines;
    let what = format!("Node {node} has dropped {audit} audit records and {other} other log lines");
    let severity = if audit > 0 { Warning } else { Notice };
    (audit > 0 || other > 0).then(|| {
        Finding::new(severity, "log-lines-dropped", what)
            .because("The program that reads its standard error stalled or could not keep up.")
            .step("check the log collector; the finding clears after the node's next restart")
    })
}

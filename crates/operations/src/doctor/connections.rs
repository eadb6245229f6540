//! Nodes that cannot accept or open new connections, although their existing ones still work.

use super::Finding;
use super::Severity::{Critical, Warning};
use crate::health::rules;
use crate::nodes::Condition;

pub(super) fn judge_limit(node: i32, condition: &Condition) -> Option<Finding> {
    let used = condition.connections_used;
    let limit = condition.connections_max;
    if !rules::is_near_connection_limit(condition) {
        return None;
    }

    let what = format!("Node {node} uses {used} of its {limit} client connections");
    let finding = Finding::new(Warning, "connection-limit", what)
        .because("At the limit, new clients wait until a connection closes.")
        .step("look for a client that leaks connections:")
        .run("klamm top --only clients")
        .step("or raise max.connections, or the limit on open files if that setting is not set");
    Some(finding)
}

pub(super) fn judge_logins(node: i32, condition: &Condition) -> Option<Finding> {
    let failure = condition.logins.failures.first()?;
    let what = format!("Node {node} cannot open new connections to other nodes: {failure}");
    let finding = Finding::new(Critical, "node-login-fails", what)
        .because("Its existing connections still work, but the next restart or network interruption can cause an outage.")
        .step("do not restart any node; restore the inter-broker user's previous password, or renew the node \
            certificates")
        .run("klamm user create NAME --replace --password-file FILE");
    Some(finding)
}

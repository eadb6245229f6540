//! Services that cannot run: those inside a node, and a schema registry or Connect worker whose address the caller knows.

use super::Finding;
use super::Severity::Warning;
use crate::nodes::Condition;

const CHECK: &str = "service-fails";

pub(super) fn judge(node: i32, condition: &Condition) -> Vec<Finding> {
    let judge = |(service, error): (&String, &String)| {
        Finding::new(Warning, CHECK, format!("The {service} service of node {node} cannot run"))
            .because(format!("The node continues to serve clients without it. It reports: {error}."))
            .step("if the service is the schema registry, grant any permission that the error mentions, and it \
                recovers automatically; otherwise fix the cause and restart the node")
            .run("klamm acl list")
    };
    condition.service_failures.iter().map(judge).collect()
}

/// Returns the finding for a schema registry that has not responded, with this error.
pub fn judge_registry(error: &str) -> Finding {
    Finding::new(Warning, CHECK, "The schema registry does not respond")
        .because(format!("Clients cannot register schemas, or read records with a schema that they have not cached: {error}."))
        .step("read the registry's log, start it, and check it:")
        .run("klamm schema list")
}

/// Returns the finding for a Connect worker that has not responded, with this error.
pub fn judge_connect(error: &str) -> Finding {
    Finding::new(Warning, CHECK, "The Connect worker does not respond")
        .because(format!(
            "Unless other workers are running, its connectors have stopped: {error}."
        ))
        .step("read the worker's log, start it, and check it:")
        .run("klamm connect list")
}

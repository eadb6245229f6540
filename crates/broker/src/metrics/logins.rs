//! Reports the credentials with which this node logs in to other nodes, and any failures.

use serde_json::{Value, json};

use crate::metrics::Metrics;

/// Returns the field `logins` of the node's condition. `logins.rs` of `klamm-operations` reads it.
pub(super) fn fact(metrics: &Metrics) -> Value {
    let security = &metrics.security;
    let scram_users = security.transport().own_scram_users().into_iter();
    let scram_users =
        scram_users.map(|user| json!({ "name": user.name, "mechanism": user.mechanism }));
    let restricted_principal = security.restricted_broker_principal();
    let authorizer = security.authorizer();

    json!({
        "failures": metrics.node().condition().login_failures(),
        "scram_users": Value::from_iter(scram_users),
        "restricted_principal": restricted_principal.map(|principal| principal.to_string()),
        "allows_without_acls": authorizer.is_none_or(|authorizer| authorizer.allows_without_acls()),
    })
}

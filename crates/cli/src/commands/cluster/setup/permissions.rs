//! The ACLs of the services' users, as a file for `klamm apply`.
//!
//! These ACLs do not allow altering the cluster or a user, so no service can grant itself more.

use super::plan::{Plan, Service};

const REGISTRY: &str = "  - allow: User:registry
    operations: [create, read, write, describe-configs]
    topic: _schemas
  - allow: User:registry
    operations: [read]
    group: schema-registry
";

const CONNECT: &str = "  - allow: User:connect
    operations: [create, read, write, describe-configs]
    topic: [connect-configs, connect-offsets, connect-status]
  # The workers' group, and the groups of sink connectors.
  - allow: User:connect
    operations: [read]
    group-prefix: connect-
  - allow: User:connect
    operations: [describe]
    cluster: kafka-cluster
";

const BACKUP: &str = r#"  - allow: User:backup
    operations: [read, describe-configs]
    # The doctor reports users that can read Connect's settings only through the wildcard.
    topic: ["*", connect-configs]
  - allow: User:backup
    operations: [create, write]
    topic: _klamm-backups
  - allow: User:backup
    operations: [describe, describe-configs]
    group: "*"
    cluster: kafka-cluster
  - allow: User:backup
    operations: [describe]
    transactional-id: "*"
  # Reads the users' stored keys, and pauses commits for a consistent restore point.
  - allow: User:backup
    operations: [read]
    user: "*"
"#;

/// `None` if the plan has no service with a user.
pub(super) fn definitions(plan: &Plan) -> Option<String> {
    let all = [
        (Service::Registry, REGISTRY),
        (Service::Connect, CONNECT),
        (Service::Backup, BACKUP),
    ];
    let planned = all
        .iter()
        .filter(|(service, _)| !plan.hosts_of(*service).is_empty());
    let acls: String = planned.map(|(_, acls)| *acls).collect();
    (!acls.is_empty()).then(|| format!("acls:\n{acls}"))
}

//! Finds the sections that a visitor may not use, which the menu then leaves out.
//!
//! This only saves clicks: each page checks its rights itself. While the answer is unknown, all are shown.

use std::time::Duration;

use klamm_client::AclOperation;
use klamm_operations::backups;
use tokio::time::timeout;

use crate::limits::CALL_TIMEOUT;
use crate::problem::Result;
use crate::visit::Visit;

/// A right that somebody else grants or withdraws shows in the menu after this time.
const LIFE: Duration = Duration::from_secs(5);

/// The sections that need a right on the cluster, by the first segment of their address.
const NEEDS: [(AclOperation, &[&str]); 2] = [
    (
        AclOperation::Describe,
        &["doctor", "quorum", "balance", "moves", "acls", "users"],
    ),
    (
        AclOperation::DescribeConfigs,
        &["events", "clients", "quotas", "cost"],
    ),
];

pub(super) async fn refresh(visit: &Visit) {
    let own = visit.clone();
    let find = async move { closed_sections(&own).await };
    if let Ok(Some(closed)) = visit.cluster.slow.get("menu", LIFE, find).await {
        *visit.cluster.closed_sections.lock() = closed;
    }
}

async fn closed_sections(visit: &Visit) -> Result<Vec<&'static str>> {
    let rights = visit.cluster.admin.authorized_cluster_operations().await?;
    let lacking = NEEDS.iter().filter(|(needed, _)| !rights.contains(needed));
    let mut closed: Vec<_> = lacking
        .flat_map(|(_, sections)| *sections)
        .copied()
        .collect();

    // Without DESCRIBE on the cluster, the registry and Connect are open only if they decide, that is, check the
    // visitor's rights themselves. They get a short timeout, since only the menu depends on their answers.
    if !rights.contains(&AclOperation::Describe) {
        if !registry_decides(visit).await {
            closed.push("schemas");
        }

        // A worker that does not answer counts as open, as a registry does.
        let decides = timeout(CALL_TIMEOUT / 4, visit.connect_decides()).await;
        if matches!(decides, Ok(Ok(false))) {
            closed.push("connectors");
            // Without a worker that page only says how to copy a database, which needs no right.
            closed.extend(visit.console.connect.is_some().then_some("databases"));
        }

        // Asking for the rights on a topic that is hidden would put a denial into the brokers' audit log.
        let sees_backups = visit
            .cluster
            .topics()
            .await?
            .iter()
            .any(|topic| &*topic.name == backups::TOPIC);
        if !sees_backups {
            closed.push("backups");
        }
    }
    Ok(closed)
}

/// A registry that does not answer counts as open, so that its page can say so.
async fn registry_decides(visit: &Visit) -> bool {
    let Some(registry) = visit.registry() else {
        return false;
    };
    !matches!(
        timeout(CALL_TIMEOUT / 4, registry.identifies_caller()).await,
        Ok(Ok(false))
    )
}

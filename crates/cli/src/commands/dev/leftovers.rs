//! Removes the members that a killed run has left in its groups.
//!
//! Each group would wait for their sessions to expire: ten seconds for the registry and the worker, and 45 for a sink
//! connector. The members of the user's own applications stay, since those may still run.

use klamm_backlog::schedules::Inbox;
use klamm_client::{Admin, AdminError, GroupDescription, GroupMember};

pub(super) async fn remove(admin: &Admin) {
    if let Err(error) = try_to_remove(admin).await {
        tracing::warn!(
            target: "klamm::dev",
            "cannot remove the group members left over from the last run, so startup may be slower: {error}"
        );
    }
}

async fn try_to_remove(admin: &Admin) -> Result<(), AdminError> {
    for listed in admin.list_groups(&[], &[]).await? {
        if listed.state == "Empty" {
            continue;
        }

        let mut group = admin.describe_group(&listed.id).await?;
        if !is_of_service(&group) {
            group.members.retain(is_sink_task);
        }
        admin.remove_group_members(&group).await?;
    }
    Ok(())
}

fn is_of_service(group: &GroupDescription) -> bool {
    matches!(group.protocol_type.as_str(), "connect" | "sr")
        || Inbox::named(&group.id).usual_target().is_some()
}

fn is_sink_task(member: &GroupMember) -> bool {
    member.client_id.starts_with("connector-consumer-")
}

//! A stream thread's requests to its coordinator about the other threads. They are retried.

use std::collections::BTreeMap;

use crate::group::offsets::PendingOffsetPolicy;
use crate::{Admin, AdminError, GroupOffset, TopicPartition};

/// Returns a group's committed offsets of these partitions, or of all, without waiting for open
/// transactions. A group that commits all the time has one at almost every moment.
pub async fn last_committed(
    admin: &Admin,
    group: &str,
    partitions: Option<&[TopicPartition]>,
) -> Result<BTreeMap<TopicPartition, GroupOffset>, AdminError> {
    admin
        .fetch_group_offsets(group, None, partitions, PendingOffsetPolicy::Ignore)
        .await
}

/// Returns the client tags of each member of a streams group.
pub async fn members_tags(
    admin: &Admin,
    group: &str,
) -> Result<Vec<BTreeMap<String, String>>, AdminError> {
    let (_, described) = admin.streams_group(group).await?;
    let members = described.members.into_iter().map(|member| {
        let tags = member.client_tags.into_iter();
        tags.map(|tag| (tag.key.into_owned(), tag.value.into_owned()))
            .collect()
    });
    Ok(members.collect())
}

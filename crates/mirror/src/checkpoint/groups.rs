//! Reads the offsets of consumer groups, and commits their translations on the target.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use klamm_client::{Admin, AdminError, ErrorCode, GroupOffset, TopicPartition};
use klamm_connect::{Context, Error};

use super::Checkpoints;
use crate::Flow;
use crate::limits::LOOKUPS_MAX;

pub(crate) type CommittedOffsets = BTreeMap<TopicPartition, GroupOffset>;

/// The outcome of [`sync_group`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupSync {
    /// The number of offsets that were committed. The others were at their checkpoints or beyond.
    Moved(usize),
    /// The group has members on the target, so only they may commit its offsets.
    Active,
}

/// Commits a group's checkpoints on the target. No offset moves backwards.
#[inline(never)]
pub fn sync_group<'a>(
    target: &'a Admin,
    group: &'a str,
    checkpoints: &'a Checkpoints,
) -> BoxFuture<'a, Result<GroupSync, Error>> {
    // The boxed future and `#[inline(never)]` keep the callers' machine code small.
    Box::pin(async move {
        let current = committed(target, group).await?;
        let mut ahead = CommittedOffsets::new();
        for checkpoint in checkpoints.of_group(group) {
            let offset = checkpoint.offsets.downstream;
            let metadata = checkpoint.metadata.clone();
            if current
                .get(&checkpoint.partition)
                .is_none_or(|present| present.offset < offset)
            {
                ahead.insert(
                    checkpoint.partition.clone(),
                    GroupOffset {
                        offset,
                        // A checkpoint has no leader epoch of the target.
                        leader_epoch: None,
                        metadata,
                    },
                );
            }
        }

        if ahead.is_empty() {
            return Ok(GroupSync::Moved(0));
        }

        let failed = format!("cannot commit the offsets of group {group}");
        let outcomes: Vec<_> = match target.alter_group_offsets(group, &ahead).await {
            // A refusal of the whole request is judged like that of a partition.
            Err(AdminError::Refused { refusal, .. }) => vec![Err(refusal)],
            answer => answer
                .context(&failed)?
                .into_iter()
                .map(|(_, outcome)| outcome)
                .collect(),
        };

        let mut moved = 0;
        for outcome in outcomes {
            match outcome.as_ref().map_err(|refusal| refusal.code) {
                Err(ErrorCode::UNKNOWN_MEMBER_ID) => return Ok(GroupSync::Active),
                // Checkpoints outlive their topics.
                Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {}
                _ => moved += outcome.map(|()| 1).context(&failed)?,
            }
        }
        Ok(GroupSync::Moved(moved))
    })
}

/// Returns the source's groups that commit offsets, sorted.
pub(crate) async fn consumer_groups(flow: &Flow, source: &Admin) -> Result<Vec<String>, Error> {
    let mut groups = source
        .list_groups(&[], &[])
        .await
        .context(format!("cannot list groups on cluster {}", flow.source))?;
    groups.retain(|group| ["", "consumer", "streams"].contains(&group.protocol_type.as_str()));
    groups.sort_by(|a, b| a.id.cmp(&b.id));
    Ok(groups.into_iter().map(|group| group.id).collect())
}

/// Returns why a group gets no checkpoints.
pub(crate) fn group_refusal(flow: &Flow, group: &str) -> Option<String> {
    if !super::has_checkpoints(flow) {
        Some("gets no checkpoints: emit.checkpoints or emit.offset-syncs is off".to_owned())
    } else if group.is_empty() || group.contains(',') || group.trim() != group {
        Some("gets no checkpoints: its name is empty, contains a comma, or starts or ends with whitespace".to_owned())
    } else {
        flow.groups.refusal(group)
    }
}

pub(crate) async fn committed_offsets(
    admin: &Admin,
    groups: &[String],
) -> BTreeMap<String, Result<CommittedOffsets, Error>> {
    let mut all = BTreeMap::new();
    for chunk in groups.chunks(LOOKUPS_MAX) {
        let lookups: Vec<_> = chunk.iter().map(|group| committed(admin, group)).collect();
        let found = join_all(lookups).await;
        all.extend(chunk.iter().cloned().zip(found));
    }
    all
}

async fn committed(admin: &Admin, group: &str) -> Result<CommittedOffsets, Error> {
    admin
        .list_group_offsets(group, None)
        .await
        .context(format!("cannot list the offsets of group {group}"))
}

//! Committing offsets in the group's name.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_protocol::ErrorCode;
use tokio::time::Instant;

use super::{ConsumerShared, ConsumerState};
use crate::cluster::Cluster;
use crate::group::offsets::{self, Answers, Commit, Committer, Fetched, GroupOffset, OffsetsError};
use crate::group::topic_ids::TopicIds;
use crate::{GroupProtocol, RequestError, TopicPartition};

/// Why offsets are not committed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CommitError {
    /// Committing needs a group.
    #[error("committing needs the setting group.id")]
    NoGroup,
    /// The coordinator refuses, mostly because the group has given the partitions to other members.
    /// The consumer may also return `ILLEGAL_GENERATION` by itself, without asking.
    #[error("{}{}", refusal(*code), of(partition))]
    Refused {
        /// The coordinator's answer.
        code: ErrorCode,
        /// The partition it is about, if not all.
        partition: Option<TopicPartition>,
    },
    /// The coordinator cannot be reached.
    #[error(transparent)]
    Request(#[from] RequestError),
}

fn refusal(code: ErrorCode) -> String {
    match code {
        ErrorCode::ILLEGAL_GENERATION => {
            format!("a rebalance or a seek has outdated the commit ({code})")
        }
        ErrorCode::UNKNOWN_TOPIC_ID => format!("the topic that was read no longer exists ({code})"),
        _ => format!("the coordinator answered {code}"),
    }
}

fn of(partition: &Option<TopicPartition>) -> String {
    partition
        .as_ref()
        .map_or(String::new(), |partition| format!(" for {partition}"))
}

impl From<OffsetsError> for CommitError {
    fn from(error: OffsetsError) -> Self {
        match error {
            OffsetsError::Request(error) => Self::Request(error),
            OffsetsError::Refused(code) => Self::Refused {
                code,
                partition: None,
            },
        }
    }
}

/// The commits that were sent, for the metrics.
#[derive(Debug, Default)]
pub(super) struct CommitCounts {
    pub(super) accepted: u64,
    pub(super) latency_total: Duration,
    pub(super) failed: u64,
}

/// Which records a commit covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Done {
    /// All delivered records, because the application has asked for the commit.
    Delivered,
    /// The records that were delivered before the application last asked for more.
    Processed,
}

/// Commits the positions behind the records that are done. Commits take turns, and each reads its
/// positions when its turn has come, so that a retried commit cannot undo a later one.
pub(super) async fn commit_positions(
    shared: &ConsumerShared,
    done: Done,
) -> Result<(), CommitError> {
    let _turn = shared.committing.lock().await;
    let (offsets, read_from, committer) = {
        let mut state = shared.state.lock();
        if done == Done::Delivered {
            state.positions.note_processed();
        }
        let offsets = state.positions.to_commit(done == Done::Processed);
        check_membership(&state, &offsets)?;
        let read_from = state.positions.topics_of_positions(&offsets);
        (offsets, read_from, state.committer.clone())
    };

    let positions = Commit {
        offsets: &offsets,
        read_from: &read_from,
    };
    let replaced = commit(shared, positions, &committer).await?;
    // A position in a former topic is useless. The partition moves to the new topic with its next
    // fetch.
    for partition in replaced.keys() {
        tracing::warn!(%partition, "the topic was deleted and created again; not committing the former one's offset");
    }
    Ok(())
}

/// Commits these offsets when the earlier commits are done.
pub(super) async fn commit_offsets(
    shared: &ConsumerShared,
    offsets: &BTreeMap<TopicPartition, GroupOffset>,
) -> Result<(), CommitError> {
    let _turn = shared.committing.lock().await;
    let (read_from, committer) = {
        let state = shared.state.lock();
        check_membership(&state, offsets)?;
        (
            state.positions.topics_of_deliveries(offsets),
            state.committer.clone(),
        )
    };

    let replaced = commit(
        shared,
        Commit {
            offsets,
            read_from: &read_from,
        },
        &committer,
    )
    .await?;
    match replaced.into_keys().next() {
        None => Ok(()),
        partition => Err(CommitError::Refused {
            code: ErrorCode::UNKNOWN_TOPIC_ID,
            partition,
        }),
    }
}

/// Refuses two commits of a subscribed consumer that a coordinator would accept:
/// - One without a generation. An empty group takes it, and its offsets could move back.
/// - One after a loss of partitions that the application has not seen. It would leave the lost partitions out and
///   succeed, and the application would take their records for committed.
fn check_membership(
    state: &ConsumerState,
    offsets: &BTreeMap<TopicPartition, GroupOffset>,
) -> Result<(), CommitError> {
    let lacks_generation = !offsets.is_empty() && state.committer.generation < 0;
    if !state.topics.is_empty() && (lacks_generation || state.has_unreported_loss()) {
        return Err(CommitError::Refused {
            code: ErrorCode::ILLEGAL_GENERATION,
            partition: None,
        });
    }
    Ok(())
}

/// Commits offsets unless there are none, and counts the outcome. Returns the partitions that were left out, since
/// their topics were created again.
async fn commit(
    shared: &ConsumerShared,
    commit: Commit<'_>,
    committer: &Committer,
) -> Result<TopicIds, CommitError> {
    let group = shared
        .config
        .group_id
        .as_deref()
        .ok_or(CommitError::NoGroup)?;
    if commit.offsets.is_empty() {
        return Ok(TopicIds::new());
    }

    let began = Instant::now();
    let result = commit_with_retries(shared, group, commit, committer).await;
    let counts = &mut shared.state.lock().commits;
    if result.is_ok() {
        counts.accepted += 1;
        counts.latency_total += began.elapsed();
    } else {
        counts.failed += 1;
    }
    result
}

/// Commits offsets, and retries after retriable errors. All attempts use the generation of the
/// first, since in a later one the partitions may be another member's. Once the partitions are lost
/// there is no further attempt.
async fn commit_with_retries(
    shared: &ConsumerShared,
    group: &str,
    commit: Commit<'_>,
    committer: &Committer,
) -> Result<TopicIds, CommitError> {
    let Answers { codes, replaced } = shared
        .cluster
        .retrying(
            shared.cluster.api_deadline(),
            OffsetsError::is_retriable,
            || async {
                if shared.state.lock().committer.losses != committer.losses {
                    return Err(OffsetsError::Refused(ErrorCode::ILLEGAL_GENERATION));
                }
                attempt(&shared.cluster, group, committer, commit).await
            },
        )
        .await?;

    let mut state = shared.state.lock();
    for (partition, code) in &codes {
        if !code.is_error()
            && let Some(offset) = commit.offsets.get(partition)
        {
            state.positions.note_committed(partition, offset.offset);
        }
    }

    match codes.into_iter().find(|(_, code)| code.is_error()) {
        Some((partition, code)) => Err(CommitError::Refused {
            code,
            partition: Some(partition),
        }),
        None => Ok(replaced),
    }
}

/// Fetches committed offsets from the coordinator, in the member's name where the protocol has epochs.
pub(super) async fn committed(
    shared: &ConsumerShared,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<Fetched, OffsetsError> {
    // The answer to the heartbeat that has raised the epoch may still be on its way.
    let is_retriable = |error: &OffsetsError| {
        error.is_retriable()
            || matches!(error, OffsetsError::Refused(ErrorCode::STALE_MEMBER_EPOCH))
    };
    let has_epochs = shared.config.group_protocol == GroupProtocol::Consumer;
    let cluster = &shared.cluster;

    cluster
        .retrying(cluster.api_deadline(), is_retriable, || async {
            let committer = shared.state.lock().committer.clone();
            let member = (has_epochs && committer.generation > 0).then_some(&committer);
            offsets::fetch(
                cluster,
                group,
                member,
                Some(partitions),
                offsets::Pending::Wait,
            )
            .await
        })
        .await
}

/// Commits once, behind the member's other requests.
pub(super) async fn attempt(
    cluster: &Cluster,
    group: &str,
    committer: &Committer,
    commit: Commit<'_>,
) -> Result<Answers, OffsetsError> {
    let coordinator = cluster.group_coordinator(group).await?;
    let connection = coordinator.connection().await?;
    offsets::commit(cluster, coordinator, &connection, group, committer, commit).await
}

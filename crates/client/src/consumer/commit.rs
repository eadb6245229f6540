//! Committing offsets in the group's name.
//!
//! A dispatcher is the task that reads the consumer for partition streams, whose workers acknowledge records in any
//! order. It stores the first unacknowledged offset, and lists the acknowledged records behind that in the offset's
//! metadata.
//!
//! `committer.losses` counts how often the group has taken the member's partitions without a revocation.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_core::future::BoxFuture;
use klamm_protocol::ErrorCode;
use tokio::time::Instant;

use super::{ConsumerShared, ConsumerState};
use crate::cluster::Cluster;
use crate::group::offsets::{
    self, Answers, Commit, Committer, FetchedOffsets, GroupOffset, OffsetsError,
};
use crate::group::topic_ids::TopicIds;
use crate::{GroupProtocol, RequestError, TopicPartition};

/// How often a dispatcher's commit tries a topic that the coordinator does not know. The topic is
/// deleted, or so new that the coordinator has not heard of it.
const UNKNOWN_TOPIC_ATTEMPTS: u32 = 3;

/// Why offsets are not committed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CommitError {
    /// Committing needs a group.
    #[error("committing offsets requires group.id")]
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
            format!("the commit is stale because of a rebalance or a seek ({code})")
        }
        ErrorCode::UNKNOWN_TOPIC_ID => format!("the topic that was read no longer exists ({code})"),
        _ => format!("the coordinator returned {code}"),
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
pub(super) enum CommitScope {
    /// All delivered records, because the application has asked for the commit.
    Delivered,
    /// The records that were delivered before the application last asked for more.
    Processed,
}

/// Commits the positions behind the records that are done. Commits take turns, and each reads its
/// positions when its turn has come, so that a retried commit cannot undo a later one.
// The future is erased, so that other crates do not compile the commit again.
#[inline(never)]
pub(super) fn commit_positions(
    shared: &ConsumerShared,
    done: CommitScope,
) -> BoxFuture<'_, Result<(), CommitError>> {
    Box::pin(async move {
        let _turn = shared.committing.lock().await;
        if shared.state.lock().has_dispatcher() {
            commit_acknowledged(shared).await
        } else {
            commit_current(shared, done).await
        }
    })
}

/// Commits what a dispatcher has stored, also through a rebalance. Each attempt reads the partitions
/// and the generation again, so it commits only partitions that are still this member's.
async fn commit_acknowledged(shared: &ConsumerShared) -> Result<(), CommitError> {
    let deadline = shared.cluster.api_deadline();
    let mut backoff = shared.cluster.retry_backoff();
    let losses = shared.state.lock().committer.losses;
    let metadata_bytes_max = || shared.state.lock().positions.metadata_bytes_max();
    let mut unknown_topic_attempts = 0;

    loop {
        let tried_bytes_max = metadata_bytes_max();
        let result = commit_current(shared, CommitScope::Processed).await;
        let Err(error @ CommitError::Refused { code, .. }) = &result else {
            return result;
        };

        match *code {
            // The refusal has lowered the limit, so the next attempt has shorter metadata and needs no pause.
            ErrorCode::OFFSET_METADATA_TOO_LARGE if metadata_bytes_max() < tried_bytes_max => {
                let bytes = metadata_bytes_max();
                tracing::warn!(
                    "{error}; limiting commit metadata to {bytes} bytes, so acknowledged records that do not fit may \
                     be redelivered; set metadata_bytes to the brokers' offset.metadata.max.bytes"
                );
                continue;
            }
            // This refusal is reported only if there is no other, so the other topics are committed.
            code if offsets::is_unknown_topic(code) => {
                unknown_topic_attempts += 1;
                if unknown_topic_attempts == UNKNOWN_TOPIC_ATTEMPTS {
                    tracing::warn!("{error}; committing only the other topics");
                    return Ok(());
                }
            }
            ErrorCode::REBALANCE_IN_PROGRESS
            | ErrorCode::ILLEGAL_GENERATION
            | ErrorCode::STALE_MEMBER_EPOCH
                if Instant::now() < deadline && keeps_partitions(shared, losses) => {}
            _ => return result,
        }

        tokio::time::sleep(backoff.next_pause()).await;
        // After a loss the next attempt would leave the lost partitions out, and succeed.
        if shared.state.lock().committer.losses != losses {
            return result;
        }
    }
}

/// Returns whether the consumer is in its group, and has lost nothing since it had counted `losses`.
fn keeps_partitions(shared: &ConsumerShared, losses: u64) -> bool {
    let state = shared.state.lock();
    state.committer.generation >= 0
        && state.committer.losses == losses
        && !state.has_unreported_loss()
}

/// Commits the positions as they are now, in the present generation.
async fn commit_current(shared: &ConsumerShared, done: CommitScope) -> Result<(), CommitError> {
    let (offsets, read_from, committer) = {
        let mut state = shared.state.lock();
        if done == CommitScope::Delivered {
            state.positions.note_processed();
        }
        let offsets = state.positions.to_commit(done == CommitScope::Processed);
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
        tracing::warn!(%partition, "the topic was deleted and created again; not committing the old topic's offset");
    }
    Ok(())
}

/// Commits these offsets when the earlier commits are done.
// The future is erased, so that other crates do not compile the commit again.
#[inline(never)]
pub(super) fn commit_offsets<'a>(
    shared: &'a ConsumerShared,
    offsets: &'a BTreeMap<TopicPartition, GroupOffset>,
) -> BoxFuture<'a, Result<(), CommitError>> {
    Box::pin(async move {
        let _turn = shared.committing.lock().await;
        // The application's offsets belong to the topic ids that its last records came from.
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
    })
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
    let is_dispatched = shared.state.lock().has_dispatcher();
    let is_retriable = |error: &OffsetsError| match error {
        // Retries for a deleted topic would hold up a rebalance until the deadline, also for the other topics.
        // `commit_acknowledged` makes a few attempts instead.
        OffsetsError::Refused(code) if is_dispatched && offsets::is_unknown_topic(*code) => false,
        _ => error.is_retriable(),
    };
    let Answers { codes, replaced } = shared
        .cluster
        .retrying(shared.cluster.api_deadline(), is_retriable, || async {
            if shared.state.lock().committer.losses != committer.losses {
                return Err(OffsetsError::Refused(ErrorCode::ILLEGAL_GENERATION));
            }
            if is_dispatched {
                attempt_beside_join(&shared.cluster, group, committer, commit).await
            } else {
                attempt(&shared.cluster, group, committer, commit).await
            }
        })
        .await?;

    let mut state = shared.state.lock();
    for (partition, code) in &codes {
        // Only a faulty coordinator answers for a partition that was not sent.
        let Some(offset) = commit.offsets.get(partition) else {
            continue;
        };
        if !code.is_error() {
            state.positions.note_committed(partition, offset);
        } else if *code == ErrorCode::OFFSET_METADATA_TOO_LARGE {
            // The coordinator does not name its limit, so later commits keep to half of this size at most.
            state.positions.note_metadata_refused(offset.metadata.len());
        }
    }

    match offsets::first_refusal(&codes).cloned() {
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
) -> Result<FetchedOffsets, OffsetsError> {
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
                offsets::PendingOffsetPolicy::Wait,
            )
            .await
        })
        .await
}

/// Commits once, behind the member's other requests.
// The future is erased, so that other crates do not compile the commit again.
#[inline(never)]
pub(super) fn attempt<'a>(
    cluster: &'a Cluster,
    group: &'a str,
    committer: &'a Committer,
    commit: Commit<'a>,
) -> BoxFuture<'a, Result<Answers, OffsetsError>> {
    Box::pin(async move {
        let coordinator = cluster.group_coordinator(group).await?;
        let connection = coordinator.connection().await?;
        offsets::commit(cluster, coordinator, &connection, group, committer, commit).await
    })
}

/// Commits once, on another connection than the member's join. Behind a join, the commit would wait
/// for the slowest member, and its generation would then be over.
async fn attempt_beside_join(
    cluster: &Cluster,
    group: &str,
    committer: &Committer,
    commit: Commit<'_>,
) -> Result<Answers, OffsetsError> {
    let coordinator = cluster.group_coordinator(group).await?;
    let connection = coordinator.side_connection().await?;
    offsets::commit(cluster, coordinator, &connection, group, committer, commit).await
}

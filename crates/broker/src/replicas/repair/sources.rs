//! Asks the other replicas for the offsets of a hole, and judges their answers.
//!
//! A *hole* is a range of offsets that damage has taken from this log. A replica's *offer* has its batches of that
//! range, or says up to which offset it lacks them too.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use klamm_log::{Filled, Hole, Offer};
use klamm_protocol::ErrorCode;
use klamm_protocol::extensions::{FetchRangeRequest, FetchRangeResponse};

use super::{Repair, RepairThrottle, ShutdownError, spare_bytes_for};
use crate::environment::TaskThread;
use crate::limits::REPAIR_FETCH_MS_MAX;
use crate::peers::PeerError;
use crate::replicas::Replicas;
use crate::replicas::partition::{GapPolicy, Partition};
use crate::replicas::replication::key_of;

/// The outcome of an attempt to repair the start of a hole.
pub(super) enum Outcome {
    Repaired {
        offsets: Range<i64>,
        source: i32,
    },
    /// No replica has these offsets.
    Lost(Range<i64>),
    /// The leader has them, but only a truncation and a new fetch can join them with this log.
    Refetch,
    /// These replicas may have them, and have not said so.
    Waiting(Vec<i32>),
    /// A replica has them, but they would make the disk nearly full.
    NoSpace,
}

/// Why a replica offers nothing.
pub(super) enum NoOffer {
    /// It is down, or doubts its own copy.
    Unavailable,
    /// Its replication throttle is exceeded.
    Throttled,
    /// It is Apache Kafka or an earlier release.
    ServesNoRepairs,
}

/// Fills the start of a hole from the first replica that has it.
pub(super) async fn fetch(repair: &mut Repair<'_>, hole: &Hole) -> Result<Outcome, ShutdownError> {
    let partition = repair.partition;
    let leadership = partition.leadership();
    let Some(sources) = other_replicas(repair.replicas, partition) else {
        return Ok(Outcome::Waiting(Vec::new()));
    };

    let throttle = RepairThrottle::incoming(repair.replicas, partition);
    let allowed_bytes = throttle.allowed_bytes();
    // The replicas are asked even without space, because reads wait until a loss is known.
    let spare_bytes = spare_bytes_for(repair.replicas, partition, hole).await;

    // Each replica that lacks the start of the hole lowers this to the end of what it lacks.
    let mut lacking_to = hole.offsets.end;
    let mut awaited = Vec::new();
    let mut is_refetch_due = false;
    // A follower whose log ends within its leader's hole cannot fetch, and so never learns that its
    // records are committed. The leader takes them as a last resort, the latest leader epoch first.
    let mut uncommitted = BTreeSet::new();
    let mut unasked = sources.into_iter();
    loop {
        let (source, is_last_resort) = match unasked.next() {
            Some(source) => (source, false),
            None => match uncommitted.pop_last() {
                Some((_epoch, source)) if awaited.is_empty() => (source, true),
                _ => break,
            },
        };
        let is_leader = source == leadership.leader_id;
        let offsets = hole.offsets.clone();
        let Some(allowed_bytes) = allowed_bytes else {
            repair.is_throttled = true;
            return Ok(Outcome::Waiting(Vec::new()));
        };
        let bytes_max = allowed_bytes.min(spare_bytes).max(1) as i32;
        let mut offer = match ask(repair.replicas, partition, source, offsets, bytes_max).await {
            Ok(offer) => offer,
            Err(NoOffer::ServesNoRepairs) if is_leader => {
                is_refetch_due = true;
                continue;
            }
            Err(_) if went_offline_before(repair.replicas, partition, source, hole) => continue,
            Err(reason) => {
                repair.is_throttled |= matches!(reason, NoOffer::Throttled);
                awaited.push(source);
                continue;
            }
        };
        throttle.record(offer.batches.len());
        if offer.batches.len() as u64 > spare_bytes {
            return Ok(Outcome::NoSpace);
        }

        if is_last_resort {
            if partition.leadership() != leadership {
                break;
            }
            offer.high_watermark = offer.end_offset;
        }

        let wanted = hole.clone();
        let witness_epoch = offer.witness_epoch;
        let has_holes = offer.has_holes;
        let awaits_leader = offer.awaits_leader;
        let filled = repair
            .on_log(move |log, now_ms| log.repair().fill(&wanted, &offer, now_ms))
            .await?;

        if is_last_resort && let Some(Filled::Repaired(offsets)) = &filled {
            tracing::warn!(
                "{}: offsets {} to {} were copied from broker {source}, which cannot confirm that they were committed",
                partition.name(),
                offsets.start,
                offsets.end - 1
            );
        }

        match filled {
            Some(Filled::Repaired(offsets)) => return Ok(Outcome::Repaired { offsets, source }),
            // `i64::MAX` says that the replica's log ends before the hole. Such a leader has another history there, and
            // the next fetch truncates this log.
            Some(Filled::Lacking(i64::MAX)) if is_leader => awaited.push(source),
            Some(Filled::Lacking(end_offset)) => {
                lacking_to = lacking_to.min(end_offset);
                // Fetching again from a leader that lacks the offsets would gain nothing, and new records need this
                // replica. So it keeps its log, and follows at its end.
                if is_leader {
                    partition.repairs().set_gap_policy(GapPolicy::Keep);
                }
            }
            // A truncation could remove the last copy of what the leader lacks, so its repair comes first.
            Some(refusal @ (Filled::Unsafe | Filled::Uncommitted)) if is_leader && has_holes => {
                if refusal == Filled::Unsafe {
                    partition.repairs().await_leader(leadership.leader_epoch);
                }
                partition.repairs().set_gap_policy(GapPolicy::Keep);
                awaited.push(source);
            }
            Some(Filled::Diverged | Filled::Unsafe | Filled::Uncommitted) if is_leader => {
                is_refetch_due = true
            }
            // Records of another history are not the missing ones.
            Some(Filled::Diverged) => {}
            // Neither log can repair the other, and they must not wait for each other.
            Some(Filled::Unsafe) if awaits_leader && leadership.is_here => {}
            Some(Filled::Uncommitted) if leadership.is_here && !is_last_resort => {
                uncommitted.insert((witness_epoch, source));
            }
            Some(Filled::Unsafe | Filled::Uncommitted) => awaited.push(source),
            Some(Filled::MarkedDirty) => {
                let dirs = Arc::clone(repair.replicas.log_dirs());
                repair
                    .on_log(move |log, _| dirs.checkpointer().checkpoint_cut(log))
                    .await?;
                return Ok(Outcome::Waiting(awaited));
            }
            // The log has changed, or its disk has refused the write. The next attempt begins again.
            Some(Filled::Outdated) | None => return Ok(Outcome::Waiting(awaited)),
        }
    }

    if is_refetch_due {
        return Ok(Outcome::Refetch);
    }
    // Without a leader, this log's history may not be the one that stays.
    let is_decided = leadership.leader_id >= 0 && partition.leadership() == leadership;
    // Offsets are lost only as far as tiered storage lacks them too. `None` says that it may still have them.
    match partition
        .repairs()
        .missing_in_tier_until(hole.offsets.start)
    {
        Some(end_offset) if awaited.is_empty() && is_decided => Ok(Outcome::Lost(
            hole.offsets.start..lacking_to.min(end_offset),
        )),
        _ => Ok(Outcome::Waiting(awaited)),
    }
}

/// Whether a replica is offline, and had left the ISR before the hole's records were committed. An
/// election does not wait for such a replica either.
fn went_offline_before(
    replicas: &Replicas,
    partition: &Partition,
    broker_id: i32,
    hole: &Hole,
) -> bool {
    let image = replicas.node().image();
    let broker = image.cluster.broker(broker_id);
    let state = image.topics.partition(key_of(partition));
    let in_sync_to = state.and_then(|state| state.history.dropped_replica(broker_id)?.end_offset);

    broker.is_none_or(|broker| broker.fenced)
        && in_sync_to.is_some_and(|offset| offset <= hole.offsets.start)
}

/// Has the leader check its log at `offset`, because this follower has got a batch with a wrong CRC from there.
pub(crate) fn have_leader_check(replicas: &Arc<Replicas>, partition: &Arc<Partition>, offset: i64) {
    let asking = replicas.clone();
    let partition = partition.clone();
    let bytes_max = replicas.node().config().replica_fetch_max_bytes;
    replicas
        .node()
        .environment()
        .spawn(TaskThread::Control, move || async move {
            // The leader checks what it offers, and repairs what is wrong. The answer itself is not needed.
            let leader_id = partition.leadership().leader_id;
            let _ = ask(&asking, &partition, leader_id, offset..i64::MAX, bytes_max).await;
        });
}

/// Returns the partition's other replicas, the leader first. `None` if the metadata lacks the partition.
pub(super) fn other_replicas(replicas: &Replicas, partition: &Partition) -> Option<Vec<i32>> {
    let image = replicas.node().image();
    let state = image.topics.partition(key_of(partition))?;
    let mut others = state.replicas.to_vec();
    others.retain(|broker_id| *broker_id != replicas.node().node_id());
    others.sort_by_key(|broker_id| (*broker_id != state.leader, !state.isr.contains(broker_id)));
    Some(others)
}

/// Returns a replica's offer.
pub(super) async fn ask(
    replicas: &Replicas,
    partition: &Partition,
    broker_id: i32,
    offsets: Range<i64>,
    bytes_max: i32,
) -> Result<Offer, NoOffer> {
    let node = replicas.node();
    let image = node.image().clone();
    // A fenced broker would only cost each attempt a time-out.
    let broker = image
        .cluster
        .broker(broker_id)
        .filter(|broker| !broker.fenced);
    let endpoint = broker.and_then(|broker| broker.endpoint(node.inter_broker_listener()));
    let endpoint = endpoint.ok_or(NoOffer::Unavailable)?;

    let request = FetchRangeRequest {
        replica_id: node.node_id(),
        topic_id: partition.topic_id(),
        partition_index: partition.index(),
        start_offset: offsets.start,
        end_offset: offsets.end,
        max_bytes: bytes_max,
    };
    let timeout = Duration::from_millis(REPAIR_FETCH_MS_MAX);
    let answer = replicas
        .peers()
        .call(&endpoint.host, endpoint.port, &request, timeout)
        .await;

    match answer {
        Ok(response) if !response.error_code.is_error() => Ok(offer_of(response)),
        Ok(response) if response.error_code == ErrorCode::THROTTLING_QUOTA_EXCEEDED => {
            Err(NoOffer::Throttled)
        }
        Err(PeerError::Unsupported { .. }) => Err(NoOffer::ServesNoRepairs),
        Ok(response) => {
            tracing::debug!(
                "{}: broker {broker_id} cannot supply records for the repair: {}",
                partition.name(),
                response.error_code
            );
            Err(NoOffer::Unavailable)
        }
        Err(error) => {
            tracing::debug!(
                "{}: broker {broker_id} cannot supply records for the repair: {error}",
                partition.name()
            );
            Err(NoOffer::Unavailable)
        }
    }
}

fn offer_of(response: FetchRangeResponse<'_>) -> Offer {
    Offer {
        batches: response.batches.into_owned(),
        end_offset: response.end_offset,
        is_lacking: response.is_lacking,
        is_known_loss: response.is_known_loss,
        has_holes: response.has_holes,
        awaits_leader: response.awaits_leader,
        witness_offset: response.witness_offset,
        witness_epoch: response.witness_epoch,
        high_watermark: response.high_watermark,
        compacted_to: response.compacted_offset,
        purged_offset: response.purged_offset,
    }
}

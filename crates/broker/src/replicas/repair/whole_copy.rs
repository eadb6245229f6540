//! Copies a compacted log whole from the leader or an in-sync follower.
//!
//! That is how a damaged one is repaired. It is also how a follower recovers that is *overtaken*:
//! its leader has removed tombstones or markers that it has not fetched. If the copy fails, a
//! damaged log is spliced, and an overtaken one is truncated and fetched again.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use klamm_log::{LogDirs, Replacement, ReplacementSource};
use klamm_metadata::TopicIdPartition;
use klamm_replica::Position;
use parking_lot::Mutex;

use super::sources::{self, NoOffer};
use super::{Repair, RepairThrottle, ShutdownError, allowance, tell, tell_of_repair};
use crate::limits::{REPAIR_SOURCE_FAILURES_MAX, REPAIR_TURN_MS};
use crate::replicas::Replicas;
use crate::replicas::partition::Partition;
use crate::replicas::replication::key_of;

const NO_SPACE: &str = "not enough disk space for a second copy of the log";

/// A copy in progress.
pub(super) struct WholeCopy {
    replacement: Replacement,
    source: i32,
    /// The source is only known to have all committed records in this epoch.
    leader_epoch: i32,
    /// The number of consecutive requests that have failed.
    failures: u32,
}

/// The followers whose fetchers wait for a whole copy.
#[derive(Default)]
pub(super) struct OvertakenFollowers(Mutex<BTreeMap<TopicIdPartition, CopyRequest>>);

#[derive(Clone, Copy)]
struct CopyRequest {
    /// The request lapses when the follower leaves this position.
    position: Position,
    leader_start: i64,
    has_failed: bool,
}

impl OvertakenFollowers {
    /// Requests a copy. Returns false if that has already failed at this position.
    pub(super) fn request(
        &self,
        partition: &Partition,
        position: Position,
        leader_start: i64,
    ) -> bool {
        let mut requests = self.0.lock();
        let known = requests.get(&key_of(partition));
        let has_failed = known.is_some_and(|known| known.position == position && known.has_failed);
        requests.insert(
            key_of(partition),
            CopyRequest {
                position,
                leader_start,
                has_failed,
            },
        );
        !has_failed
    }

    /// Returns the leader's log start if this follower is overtaken, and drops a lapsed request.
    pub(super) fn leader_start(&self, partition: &Arc<Partition>) -> Option<i64> {
        let mut requests = self.0.lock();
        let request = *requests.get(&key_of(partition))?;
        if partition.is_retired() || partition.follower().position() != Some(request.position) {
            requests.remove(&key_of(partition));
            return None;
        }
        Some(request.leader_start)
    }

    fn note_failure(&self, partition: &Partition) {
        if let Some(request) = self.0.lock().get_mut(&key_of(partition)) {
            request.has_failed = true;
        }
    }
}

/// Begins or continues a copy if the log needs one. Returns whether its holes must wait for that.
pub(super) async fn run(repair: &mut Repair<'_>) -> Result<bool, ShutdownError> {
    let partition = repair.partition;
    let overtaken = &repair.replicas.repairs.overtaken;
    let leadership = partition.leadership();
    let is_damaged =
        partition.log().config().compact && !partition.log().repair().holes().is_empty();
    let is_overtaken = overtaken.leader_start(partition).is_some();

    let sources = if is_overtaken {
        vec![leadership.leader_id]
    } else if !is_damaged {
        Vec::new()
    } else if leadership.leader_epoch < 0 {
        // After startup the leader is unknown until the metadata has this incarnation.
        return Ok(true);
    } else {
        sources::other_replicas(repair.replicas, partition).unwrap_or_default()
    };

    let was_running = repair.progress.copy.is_some();
    for source in sources {
        if was_running || begin(repair, source).await? {
            break;
        }
    }
    let Some(copy) = repair.progress.copy.take() else {
        overtaken.note_failure(partition);
        return Ok(false);
    };

    // After a failure, the next attempt tries the next source.
    advance(repair, copy).await?;
    Ok(true)
}

/// Begins a copy from `source`. Returns false if that is not possible.
async fn begin(repair: &mut Repair<'_>, source: i32) -> Result<bool, ShutdownError> {
    let replicas = repair.replicas;
    let partition = repair.partition;
    let leadership = partition.leadership();
    let leader_epoch = leadership.leader_epoch;
    let image = replicas.node().image().clone();
    let state = image.topics.partition(key_of(partition));

    let kind = if source == leadership.leader_id {
        let leader_start = replicas.repairs.overtaken.leader_start(partition);
        ReplacementSource::Leader {
            log_start_offset: leader_start.unwrap_or(0),
        }
    } else if state.is_some_and(|state| state.has_leader() && state.isr.contains(&source)) {
        ReplacementSource::Follower
    } else {
        return Ok(false);
    };
    if repair.progress.failed_sources.get(&source) == Some(&leader_epoch) {
        return Ok(false);
    }

    let log = Arc::clone(&partition.log());
    if allowance::spare_bytes(replicas, partition).await < log.size() {
        note_failure(repair, source, leader_epoch, NO_SPACE);
        return Ok(false);
    }

    let name = partition.name();
    let begun = on_disk(replicas, move |dirs, now_ms| {
        Replacement::begin(dirs, &name, &log, kind, now_ms)
    });
    match begun.await? {
        Ok(replacement) => {
            repair.progress.copy = Some(WholeCopy {
                replacement,
                source,
                leader_epoch,
                failures: 0,
            });
        }
        Err(error) => note_failure(repair, source, leader_epoch, error),
    }
    Ok(repair.progress.copy.is_some())
}

/// Continues a copy for the rest of this turn. An unfinished one is left in the repair's progress.
async fn advance(repair: &mut Repair<'_>, mut copy: WholeCopy) -> Result<(), ShutdownError> {
    let replicas = repair.replicas;
    let partition = repair.partition;
    let throttle = RepairThrottle::incoming(replicas, partition);
    let turn_end_ms = repair.now_ms() + REPAIR_TURN_MS;
    loop {
        if copy.is_outdated(partition) {
            return copy.discard(replicas).await;
        }
        let Some(offsets) = copy.replacement.wanted_offsets() else {
            return finish(repair, copy).await;
        };

        let spare_bytes = allowance::spare_bytes(replicas, partition).await;
        if spare_bytes == 0 {
            return copy.fail(repair, NO_SPACE).await;
        }
        let Some(allowed_bytes) = throttle.allowed_bytes() else {
            break;
        };
        if repair.now_ms() >= turn_end_ms {
            break;
        }
        let bytes_max = allowed_bytes.min(spare_bytes);

        let offer =
            match sources::ask(replicas, partition, copy.source, offsets, bytes_max as i32).await {
                Ok(offer) => offer,
                Err(NoOffer::Throttled) => break,
                Err(NoOffer::Unavailable) if copy.failures < REPAIR_SOURCE_FAILURES_MAX => {
                    copy.failures += 1;
                    break;
                }
                Err(NoOffer::Unavailable) => return copy.fail(repair, "it does not respond").await,
                Err(NoOffer::ServesNoRepairs) => {
                    return copy
                        .fail(repair, "that broker does not support replica repair")
                        .await;
                }
            };
        copy.failures = 0;
        throttle.record(offer.batches.len());

        let append = move |_: &LogDirs, now_ms| (copy.replacement.append(&offer, now_ms), copy);
        let appended;
        (appended, copy) = on_disk(replicas, append).await?;
        if let Err(error) = appended {
            return copy.fail(repair, error).await;
        }
    }

    repair.progress.copy = Some(copy);
    Ok(())
}

async fn finish(repair: &mut Repair<'_>, copy: WholeCopy) -> Result<(), ShutdownError> {
    let replicas = repair.replicas;
    let partition = repair.partition;
    let (caught_up, copy) = on_disk(replicas, move |_, now_ms| {
        (copy.replacement.catch_up(now_ms), copy)
    })
    .await?;
    if let Err(error) = caught_up {
        return copy.fail(repair, error).await;
    }

    // The copy may be longer than the old log, so this broker must not begin to lead meanwhile.
    let _following = replicas.hold_metadata().await;
    if copy.is_outdated(partition) {
        return copy.discard(replicas).await;
    }

    let WholeCopy {
        replacement,
        source,
        leader_epoch,
        ..
    } = copy;
    let holes = partition.log().repair().holes();
    let replacing = Arc::clone(partition);
    let finished = on_disk(replicas, move |dirs, now_ms| {
        replacement
            .finish(dirs, now_ms)
            .map(|log| replacing.configurator().replace_log(log))
    });
    if let Err(error) = finished.await? {
        note_failure(repair, source, leader_epoch, error);
        return Ok(());
    }

    let source = format!("broker {source}");
    for hole in &holes {
        tell_of_repair(replicas, partition, &hole.offsets, &source);
    }
    let reason = if holes.is_empty() {
        "it had missed tombstones"
    } else {
        "it was damaged"
    };
    let text = format!("the compacted log was copied again from {source}, because {reason}");
    tell(replicas, partition, /* is_warning */ false, &text);
    partition.repairs().note_repair();
    Ok(())
}

impl WholeCopy {
    fn is_outdated(&self, partition: &Partition) -> bool {
        partition.is_retired() || partition.leadership().leader_epoch != self.leader_epoch
    }

    async fn fail(
        self,
        repair: &mut Repair<'_>,
        reason: impl Display,
    ) -> Result<(), ShutdownError> {
        note_failure(repair, self.source, self.leader_epoch, reason);
        self.discard(repair.replicas).await
    }

    pub(super) async fn discard(self, replicas: &Replicas) -> Result<(), ShutdownError> {
        on_disk(replicas, move |dirs, _| self.replacement.discard(dirs)).await
    }
}

/// Rules a source out for this leader epoch. A disk error needs no more than that, because the
/// repair continues on the same disk, and reports its errors.
fn note_failure(repair: &mut Repair<'_>, source: i32, leader_epoch: i32, reason: impl Display) {
    repair.progress.failed_sources.insert(source, leader_epoch);
    let text = format!("cannot copy the entire compacted log from broker {source}: {reason}");
    repair.tell_once(/* is_warning */ false, text);
}

async fn on_disk<T: Send + 'static>(
    replicas: &Replicas,
    act: impl FnOnce(&LogDirs, i64) -> T + Send + 'static,
) -> Result<T, ShutdownError> {
    let environment = replicas.node().environment();
    let dirs = Arc::clone(replicas.log_dirs());
    let now_ms = environment.clock.now_ms();
    environment
        .blocking(move || act(&dirs, now_ms))
        .await
        .map_err(|_| ShutdownError)
}

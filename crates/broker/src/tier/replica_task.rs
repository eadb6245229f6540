//! Carries out the plans for one replica: evicts local segments, and as the leader copies and removes.
//!
//! A `Plan` is the replica's next step. It is computed from the local log and the catalog, which is the replay of
//! `__remote_log_metadata`. `claim_store` fails unless this broker's store is the cluster's, and marks the first store
//! as that. A replica's trouble is the text that the node's health report shows.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use klamm_config::TopicConfig;
use klamm_layout::epochs::EpochStart;
use klamm_layout::names::RemoteFile;
use klamm_layout::objects::SegmentObjects;
use klamm_log::{ClosedSegment, LocalSegments, Log, SegmentSummary, StorageError};
use klamm_metadata::MetadataImage;
use klamm_protocol::Uuid;
use klamm_replica::tier::{
    Limit, LocalLog, LocalSegment, Plan, Policy, RemoteSegment, SegmentState, Span, Stamp,
    Transition, plan,
};

use super::counters::Figure;
use super::uploads::SegmentUploads;
use super::{Tier, TierError, epochs_of, id_of};
use crate::environment::random_uuid;
use crate::limits::{TIER_DELETION_NEWS_MS, TIER_REQUESTS_PER_REPLICA_MAX};
use crate::replicas::partition::{Leadership, Partition};

/// Works until there is nothing to do or something fails. The next round starts again.
pub(super) async fn run(tier: Tier, partition: Arc<Partition>) {
    let outcome = work(&tier, &partition).await;
    if let Err(error) = &outcome
        && is_of_deletion(&tier, &partition, error).await
    {
        return tracing::debug!("{} is no longer on this broker: {error}", partition.name());
    }

    if let Err(error @ (TierError::Store(_) | TierError::OtherStore { .. })) = &outcome {
        tier.set_trouble(&partition, Some(&error.to_string()));
    }
    match outcome {
        Ok(()) | Err(TierError::Outdated) => {}
        // The file of a segment that retention took meanwhile.
        Err(TierError::Storage(error)) if error.source.kind() == std::io::ErrorKind::NotFound => {
            tracing::info!(
                "{}: a tiered storage operation failed and will be retried: {error}",
                partition.name()
            );
        }
        Err(TierError::Storage(error)) => tier.replicas.note_storage_error(&error),
        Err(error @ TierError::OtherStore { .. }) => {
            tracing::error!("{}: {error}", partition.name())
        }
        Err(error) => tracing::warn!(
            "{}: a tiered storage operation failed and will be retried: {error}",
            partition.name()
        ),
    }
}

/// Whether the replica's deletion explains an error. Another broker may remove a deleted topic's
/// objects before this one has heard of the deletion, so the first missing object waits for that
/// news.
async fn is_of_deletion(tier: &Tier, partition: &Partition, error: &TierError) -> bool {
    if matches!(error, TierError::OtherStore { .. }) && !tier.has_trouble(partition) {
        let is_deleted = |image: &MetadataImage| image.topics.by_id(partition.topic_id()).is_none();
        let node = tier.replicas.node();
        let deletion = async {
            while !is_deleted(&node.image()) {
                node.wait_for_image(is_deleted).await;
            }
        };
        let _ = tokio::time::timeout(Duration::from_millis(TIER_DELETION_NEWS_MS), deletion).await;
    }
    partition.is_retired()
}

async fn work(tier: &Tier, partition: &Partition) -> Result<(), TierError> {
    let mut previous = Plan::default();
    let mut is_repair_tried = false;
    let mut repaired = Ok(());
    loop {
        let (step, plan) = Step::decide(tier, partition).await?;
        tier.state
            .counters
            .lock()
            .copied_to
            .insert(id_of(partition), plan.copied_to);
        // Holes that damage has left in the log are filled from the store, once lost leader epochs are restored. A
        // repair changes the segments, so the plan is made again. Its error waits until the other work is done.
        if plan.earlier_epochs.is_empty()
            && !is_repair_tried
            && !step.log.repair().holes().is_empty()
        {
            is_repair_tried = true;
            repaired = tier.repair(partition).await;
            continue;
        }

        let gap = plan.unlisted_offset.map(|offset| {
            format!(
                "offset {offset} is neither local nor in a segment that __remote_log_metadata lists: either that \
                 internal topic lost records, or an Apache Kafka plugin uploaded the segment; restore \
                 __remote_log_metadata, or delete the affected records"
            )
        });
        if let Some(gap) = &gap {
            tracing::error!("{}: {gap}", partition.name());
        }

        // The same plan twice means that carrying it out has changed nothing.
        let is_done = plan.is_idle() || plan == previous;
        let mut setback = None;
        if !is_done
            && let Some(error) = step.carry_out(&plan).await?
            && !is_of_deletion(tier, partition, &error).await
        {
            setback = note_setback(tier, partition, &error);
        }

        tier.set_trouble(partition, gap.or(setback).as_deref());
        if is_done {
            return repaired;
        }
        previous = plan;
    }
}

/// Returns the replica's trouble for a store's error that copies go on beside. It is logged once, since each
/// step of a backlog has it again. Other errors end the round when no copy is left.
fn note_setback(tier: &Tier, partition: &Partition, error: &TierError) -> Option<String> {
    if !matches!(error, TierError::Store(_) | TierError::OtherStore { .. }) {
        return None;
    }

    if !tier.has_trouble(partition) {
        tracing::warn!(
            "{}: a tiered storage operation failed and will be retried: {error}",
            partition.name()
        );
    }
    Some(error.to_string())
}

/// The replica as it was when a plan was made.
struct Step<'a> {
    tier: &'a Tier,
    partition: &'a Partition,
    leadership: Leadership,
    policy: Policy,
    log: Arc<Log>,
    seen: Arc<LocalSegments>,
    local: LocalLog,
}

impl<'a> Step<'a> {
    /// Looks at the replica and makes its next plan. Fails as outdated if the catalog is not caught up.
    async fn decide(tier: &'a Tier, partition: &'a Partition) -> Result<(Self, Plan), TierError> {
        let (leadership, policy, metadata_offset) = {
            // Partitions follow an image before it is published. New images are held back here, so that the metadata
            // offset is that of the leadership.
            let _following = tier.replicas.hold_metadata().await;
            (
                partition.leadership(),
                policy(&partition.config()),
                tier.replicas.node().image().provenance.last_offset,
            )
        };

        let log = Arc::clone(&partition.log());
        let now_ms = tier.now_ms();
        let looked_at = log.clone();
        let seen = Arc::new(
            tier.on_disk(move || looked_at.tier().local_segments(now_ms))
                .await??,
        );
        let local = LocalLog {
            log_start_offset: seen.log_start_offset,
            high_watermark: log.high_watermark(),
            last_stable_offset: log.last_stable_offset(),
            epochs: epochs_of(&seen.epochs),
            segments: seen.segments.iter().cloned().map(local_segment).collect(),
            leads_at: leadership.is_here.then_some(metadata_offset),
        };

        let step = Self {
            tier,
            partition,
            leadership,
            policy,
            log,
            seen,
            local,
        };
        // The leadership or the settings may have changed during the wait for the disk.
        step.check_unchanged()?;

        let replay = tier.state.replay.lock();
        let id = id_of(partition);
        let plan = replay
            .is_current(id)
            .then(|| plan(replay.catalog.log(id), &step.local, &policy, now_ms));
        Ok((step, plan.ok_or(TierError::Outdated)?))
    }

    fn check_unchanged(&self) -> Result<(), TierError> {
        let now = self.partition.leadership();
        let then = self.leadership;
        let is_same = (now.is_here, now.leader_epoch) == (then.is_here, then.leader_epoch)
            && now.leader_epoch >= 0
            && policy(&self.partition.config()) == self.policy
            && !self.tier.replicas.node().is_stopping();
        if is_same {
            Ok(())
        } else {
            Err(TierError::Outdated)
        }
    }

    /// Returns the error of an eviction or a removal, if a segment was copied in spite of it.
    async fn carry_out(&self, plan: &Plan) -> Result<Option<TierError>, TierError> {
        let name = self.partition.name();
        // The remote segments know leader epochs from before the first one of the local log.
        if !plan.earlier_epochs.is_empty() {
            let epochs = plan
                .earlier_epochs
                .iter()
                .map(|&(epoch, start_offset)| EpochStart {
                    epoch,
                    start_offset,
                });
            self.log
                .tier()
                .restore_epochs(&self.seen, &epochs.collect::<Vec<_>>());
            tracing::info!("{name}: restored leader epochs from tiered storage");
        }

        if let Some(offset) = plan.log_start_offset {
            self.partition
                .leader()
                .delete_records(offset)
                .map_err(|_| TierError::Outdated)?;
            tracing::info!("{name}: the log start offset in tiered storage is now {offset}");
        }
        if plan.roll {
            self.on_log(|log, seen, now_ms| log.tier().roll_for_tier(seen, now_ms))
                .await?;
        }

        // Eviction stops before the first segment whose copy is not found in this broker's store.
        let mut found = Ok(());
        if let Some(mut offset) = plan.evict_below {
            if let Err((missing_from, error)) = self.find_copies(&plan.evicted_copies).await {
                offset = missing_from;
                found = Err(error);
            }
            self.evict(offset).await?;
        }

        // The segments' new states are written to the metadata topic before any objects are removed.
        self.check_unchanged()?;
        self.write(&plan.changes).await?;
        let freed = found.and(self.remove(&plan.remove).await);
        let Some(segment) = &plan.copy else {
            return freed.map(|()| None);
        };

        // A store that refuses removals must not stop copies: the local disk would fill.
        self.copy(segment, plan.copy_follows.as_deref())
            .await
            .inspect_err(|error| {
                self.count(
                    Figure::CopyErrors,
                    u64::from(!matches!(error, TierError::Outdated)),
                );
            })?;
        Ok(freed.err())
    }

    /// Deletes the local segments below `offset`. Those below the log start may have no copy, so
    /// the log start is stored first. A full disk cannot store it, but needs the eviction most. It
    /// then deletes only the segments whose loss leaves no gap.
    async fn evict(&self, mut offset: i64) -> Result<(), TierError> {
        let name = self.partition.name();
        let dirs = Arc::clone(self.tier.replicas.log_dirs());
        match self
            .on_log(move |log, _, _| dirs.checkpointer().checkpoint_start(log))
            .await
        {
            Ok(_) => {}
            Err(TierError::Storage(error)) if error.is_full() => {
                let safe = self.evictable_without_checkpoint(offset)?;
                if safe < offset {
                    tracing::warn!(
                        "{name}: deleted records from offset {safe} onward stay on disk until there is space to \
                         store the log start offset; free some disk space: {error}"
                    );
                }
                offset = safe;
            }
            Err(error) => return Err(error),
        }

        let evicted = self
            .on_log(move |log, seen, now_ms| log.tier().evict(seen, offset, now_ms))
            .await?;
        // This checks only the log's invariants.
        self.partition.check_log();
        tracing::debug!(
            "{name}: removed {} segments below offset {offset} from the local disk",
            evicted.count
        );
        Ok(())
    }

    /// Returns how far towards `offset` the remote segments follow each other from the log start that a restart
    /// would find without any checkpoint.
    fn evictable_without_checkpoint(&self, offset: i64) -> Result<i64, TierError> {
        let replay = self.tier.state.replay.lock();
        let id = id_of(self.partition);
        if !replay.is_current(id) {
            return Err(TierError::Outdated);
        }

        let remote = replay.catalog.log(id);
        let lineage = self.local.lineage();
        // This counts on the first leader epoch, which the log stores before it deletes a segment.
        let start = remote.known_start(0..offset, lineage);
        let reached = remote
            .spans(start, lineage)
            .last()
            .map_or(start, |span| span.offsets.end);

        // A copy that is announced may still be finished, and would then be readable before the gap.
        let announced = remote
            .segments()
            .filter(|(_, state)| *state == SegmentState::Copying);
        Ok(announced
            .map(|(segment, _)| segment.offsets.end)
            .fold(reached.min(offset), i64::min))
    }

    /// Looks for the remote copies in this broker's store. The error has the first offset without one.
    async fn find_copies(&self, copies: &[Span]) -> Result<(), (i64, TierError)> {
        let Some(first) = copies.first() else {
            return Ok(());
        };

        self.tier
            .claim_store()
            .await
            .map_err(|error| (first.offsets.start, error))?;
        for span in copies {
            let found = self
                .tier
                .find_segment(&self.tier.objects(self.partition, &span.segment))
                .await;
            found.map_err(|error| (span.offsets.start, error))?;
        }
        Ok(())
    }

    async fn on_log<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Log, &LocalSegments, i64) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, TierError> {
        let log = self.log.clone();
        let seen = self.seen.clone();
        let now_ms = self.tier.now_ms();
        Ok(self
            .tier
            .on_disk(move || work(&log, &seen, now_ms))
            .await??)
    }

    async fn write(&self, changes: &[(Uuid, Transition)]) -> Result<(), TierError> {
        let author = self
            .tier
            .author(self.partition.topic(), id_of(self.partition));
        let records: Vec<_> = changes
            .iter()
            .map(|(id, change)| author.change(*id, *change))
            .collect();
        self.tier.write(author.partition, &records).await
    }

    async fn remove(&self, segments: &[Arc<RemoteSegment>]) -> Result<(), TierError> {
        if !segments.is_empty() {
            // In another store every removal succeeds, and the objects would stay for ever.
            self.tier
                .recognize_store()
                .await
                .inspect_err(|_| self.count(Figure::DeleteErrors, 1))?;
        }

        let state = &self.tier.state;
        let mut removed = Vec::new();
        let mut result = Ok(());
        for segment in segments {
            let _slot = state.removals.take().await;
            self.count(Figure::DeleteRequests, 1);
            result = state
                .store
                .remove_folder(&self.tier.objects(self.partition, segment).folder)
                .await;
            if result.is_err() {
                self.count(Figure::DeleteErrors, 1);
                break;
            }
            removed.push((segment.id, Transition::Removed));
        }

        self.write(&removed).await?;
        Ok(result?)
    }

    /// Copies a closed segment to the store. `follows` is the remote segment before it.
    async fn copy(
        &self,
        local: &LocalSegment,
        follows: Option<&RemoteSegment>,
    ) -> Result<(), TierError> {
        let tier = self.tier;
        // Only a few partitions whose uploads have failed may copy at once, so such a partition may wait here.
        let uploads = tier.state.uploads.of_segment(id_of(self.partition)).await;
        let _slot = tier.state.copies.take().await;
        self.count(Figure::CopyRequests, 1);

        tier.claim_store().await?;
        // A store that lacks the previous segment is another store, even if it is marked as the cluster's.
        if let Some(before) = follows {
            tier.find_segment(&tier.objects(self.partition, before))
                .await?;
        }
        self.check_unchanged()?;

        // The segment is flushed and checked first. It is `None` if it has changed or gone since the plan.
        let log = self.log.clone();
        let seen = self.seen.clone();
        let offsets = local.offsets.clone();
        let closed = tier
            .on_disk(move || ClosedSegment::open(&log, &seen, offsets))
            .await??;
        let closed = Arc::new(closed.ok_or(TierError::Outdated)?);

        let segment = RemoteSegment {
            id: random_uuid(tier.replicas.node().environment()),
            offsets: local.offsets.clone(),
            max_timestamp: local.max_timestamp,
            epochs: self.local.lineage().within(&local.offsets),
            stamp: Stamp {
                // Only a leader copies, so the offset is set.
                metadata_offset: self.local.leads_at.unwrap_or_default(),
                log_start_offset: self.local.log_start_offset,
                // The size of objects is rounded down to a power of two.
                object_bytes: 1 << tier.config().object_bytes.ilog2(),
                sizes: closed.sizes,
            },
        };

        // The segment is announced before its first object is stored, so the objects of a failed
        // copy are known and can be removed.
        let author = tier.author(self.partition.topic(), id_of(self.partition));
        tier.write(author.partition, &[author.announce(&segment)])
            .await?;
        let objects = tier.objects(self.partition, &segment);
        let parts = stream::iter(objects.parts())
            .map(|part| self.upload(&uploads, closed.clone(), &objects, part));
        parts
            .buffer_unordered(TIER_REQUESTS_PER_REPLICA_MAX)
            .try_collect::<()>()
            .await?;
        uploads.finish();

        // The segment may have been damaged, truncated or deleted during the upload.
        if !tier.on_disk(move || closed.check_again()).await?? {
            return Err(TierError::Outdated);
        }
        // The store may have been unmounted during the upload.
        tier.claim_store().await?;
        self.write(&[(segment.id, Transition::Finish)]).await?;
        self.count(Figure::CopyBytes, segment.bytes());
        tracing::debug!(
            "{}: copied a segment to {}",
            self.partition.name(),
            objects.folder
        );
        Ok(())
    }

    /// Uploads a range of one of the segment's files as an object. It waits for a free upload slot and for the quota.
    async fn upload(
        &self,
        uploads: &SegmentUploads<'_>,
        closed: Arc<ClosedSegment>,
        objects: &SegmentObjects,
        (file, range): (RemoteFile, Range<u64>),
    ) -> Result<(), TierError> {
        let state = &self.tier.state;
        let key = objects.key(file, range.start);
        let _turn = uploads.turn().await;
        let clock = &*self.tier.replicas.node().environment().clock;
        self.count(
            Figure::CopyThrottleMs,
            state.copy_quota.spend(range.end - range.start, clock).await,
        );

        let executors = self.tier.replicas.node().environment().executors.clone();
        let bytes = range.end - range.start;
        // The read returns `None` if the segment has left the log.
        let read = move || {
            let mut content = Ok(None);
            executors.run_at_low_priority(&mut || content = closed.read(file, range.clone()));
            content
        };

        let upload = async {
            self.check_unchanged()?;
            // Reads hang with their disk, so one copy may take only some of the helper threads.
            let turn_to_read = uploads.turn_to_read().await;
            let content = self.tier.on_disk(read).await??.ok_or(TierError::Outdated)?;
            drop(turn_to_read);

            // Failures and durations decide how many partitions may copy at once after a failed upload. Indexes are
            // quick on any network, so only records count as proof of speed.
            let began_ms = clock.monotonic_ms();
            state
                .store
                .put(&key, content)
                .await
                .inspect_err(|_| uploads.note_failure())?;
            let took = Duration::from_millis((clock.monotonic_ms() - began_ms) as u64);
            uploads.note_success(took, file == RemoteFile::Log);
            Ok(())
        };

        // A large upload keeps a core busy, so it waits until one is free.
        state.upload_cores.run(bytes, upload).await
    }

    fn count(&self, figure: Figure, amount: u64) {
        self.tier.count(self.partition, figure, amount);
    }
}

fn local_segment(
    SegmentSummary {
        offsets,
        bytes,
        max_timestamp,
        written_ms,
    }: SegmentSummary,
) -> LocalSegment {
    LocalSegment {
        offsets,
        bytes,
        max_timestamp,
        written_ms,
    }
}

fn policy(topic: &TopicConfig) -> Policy {
    let retention = Limit {
        ms: topic.retention_ms,
        bytes: topic.retention_bytes,
    };
    let local = Limit {
        ms: topic.effective_local_retention_ms(),
        bytes: topic.effective_local_retention_bytes(),
    };
    let or_local = |lag, local| if lag < 0 { local } else { lag };
    let lag = Limit {
        ms: or_local(topic.remote_copy_lag_ms, local.ms),
        bytes: or_local(topic.remote_copy_lag_bytes, local.bytes),
    };
    Policy {
        is_tiered: topic.remote_storage_enable,
        retention: if topic.cleanup_policy.delete {
            retention
        } else {
            Limit::NONE
        },
        local_retention: local,
        copy_lag: if topic.remote_log_copy_disable {
            Limit::NONE
        } else {
            lag
        },
    }
}

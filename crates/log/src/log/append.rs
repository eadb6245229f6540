//! Appending. A leader assigns offsets to the batches; a follower copies them with the offsets that
//! they have.

use std::io;
use std::sync::Arc;

use klamm_records::{AcceptedBatch, TimestampType};
use thiserror::Error;

use super::batches::{Batches, OneBatch};
use super::{LockedState, Log};
use crate::disk::Space;
use crate::error::StorageError;
use crate::files::FileHandle;
use crate::index::TransactionIndex;
use crate::producers::{
    AppendOrigin, BatchMetadata, ProducerError, Rules, StagedAppend, VerificationGuard,
};
use crate::segment::{Appender, Segment};
use crate::sync::MutexGuard;

/// How the leader appends.
#[derive(Clone, Copy, Debug)]
pub struct LeaderAppend {
    /// The leader's epoch, stamped into every batch.
    pub leader_epoch: i32,
    /// The origin of the batches.
    pub origin: AppendOrigin,
    /// The time.
    pub now_ms: i64,
    /// Whether the transaction protocol is the one that bumps epochs: markers must be newer than the data
    /// (KIP-890).
    pub is_transaction_v2: bool,
    /// `None`: transactions are not verified. `Some`: the first batch of a transaction needs this guard.
    pub verification: Option<Option<VerificationGuard>>,
}

impl LeaderAppend {
    /// An append of a producer's batches without verification of transactions.
    pub fn client(leader_epoch: i32, now_ms: i64) -> Self {
        let origin = AppendOrigin::Client;
        Self {
            leader_epoch,
            origin,
            now_ms,
            is_transaction_v2: false,
            verification: None,
        }
    }

    /// An append of this broker's own batches: a coordinator's records, markers, the metadata log.
    pub fn coordinator(leader_epoch: i32, now_ms: i64) -> Self {
        Self {
            origin: AppendOrigin::Coordinator,
            ..Self::client(leader_epoch, now_ms)
        }
    }
}

/// The offsets of the appended batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record.
    pub base_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// The timestamp that the broker gave the records, −1 if they have the producer's.
    pub log_append_time_ms: i64,
    /// The log start offset.
    pub log_start_offset: i64,
    /// Whether the batch is a duplicate. Nothing was appended then, and the offsets are those of
    /// the original.
    pub is_duplicate: bool,
    /// Whether something should be flushed now.
    pub flush_due: FlushDue,
}

/// Whether an append makes a flush due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushDue {
    /// No.
    No,
    /// A segment was finished: it should be flushed in the background, up to this offset, so that recovery
    /// stays short.
    UpTo(i64),
    /// `flush.messages` is reached: the append should be answered after a flush up to this offset.
    BeforeAnswer(i64),
}

/// Why nothing was appended.
#[derive(Clone, Debug, Error)]
pub enum AppendError {
    /// The disk refused; the log is as it was.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The producer's epoch, sequence or transaction does not fit.
    #[error(transparent)]
    Producer(#[from] ProducerError),
    /// The batches together are larger than a segment may be (RECORD_LIST_TOO_LARGE).
    #[error("the batches have {size} bytes, more than the segment size of {segment_bytes}")]
    TooLarge {
        /// Bytes of the batches.
        size: u64,
        /// `segment.bytes`.
        segment_bytes: u64,
    },
    /// A follower got batches that do not continue its log.
    #[error("batch with offset {found} does not follow the log end {log_end_offset}")]
    UnexpectedOffset {
        /// The batch's first offset.
        found: i64,
        /// The log end offset, which is the lowest acceptable offset.
        log_end_offset: i64,
    },
    /// A follower got batches of two histories.
    #[error(
        "the batch at offset {offset} has leader epoch {epoch}, but follows records of epoch {last_epoch}"
    )]
    EpochGoesDown {
        /// The batch's first offset.
        offset: i64,
        /// The batch's leader epoch.
        epoch: i32,
        /// The leader epoch of the records before it.
        last_epoch: i32,
    },
    /// A follower got bytes that are no intact batch.
    #[error("corrupt batch: {0}")]
    Corrupt(#[from] klamm_records::BatchError),
    /// The epoch of the leader is over.
    #[error("leader epoch {leader_epoch} is fenced: the replica is in epoch {current}")]
    Fenced {
        /// The epoch that the append is made in.
        leader_epoch: i32,
        /// The epoch that the replica is in.
        current: i32,
    },
    /// There was no batch.
    #[error("no batch to append")]
    Empty,
    /// The log is closed, or a disk error put an end to changes.
    #[error("the log no longer accepts appends")]
    Closed,
}

/// Appends to a log and rolls its segments.
#[derive(Clone, Copy, Debug)]
pub struct LogWriter<'a> {
    pub(super) log: &'a Log,
}

impl<'a> LogWriter<'a> {
    /// Counts the `bytes` of a coming append, if the disk has the free space that `needed_bytes` returns for the size
    /// of its volume. Most calls do not touch the disk.
    ///
    /// # Errors
    /// The volume's present space, if that is too little.
    pub fn take_space(&self, bytes: u64, needed_bytes: impl Fn(u64) -> u64) -> Result<(), Space> {
        self.log.home.take_space(bytes, needed_bytes)
    }

    /// Appends batches that passed validation, giving them offsets from the log end on. All or none are
    /// appended. Several batches are written with one call. Lost offsets are never reused.
    pub fn append_as_leader(
        &self,
        batches: &[AcceptedBatch<'_>],
        how: LeaderAppend,
    ) -> Result<Appended, AppendError> {
        let mut state = self.lock_for_append(how.leader_epoch)?;
        // This comes before the check of the sequence numbers, which would refuse a retry as out of
        // order.
        if let Some(duplicate) = self.find_duplicate(&state, batches, how.origin) {
            return Ok(duplicate);
        }

        self.log.damage_tracker().skip_lost_offsets_locked(
            &mut state,
            how.leader_epoch,
            how.now_ms,
        )?;
        let batches = Batches::stamped(batches, self.log.log_end_offset(), how.leader_epoch)?;
        let segment_bytes = self.log.config.load().segment_bytes;
        if batches.bytes > segment_bytes {
            return Err(AppendError::TooLarge {
                size: batches.bytes,
                segment_bytes,
            });
        }

        let LeaderAppend {
            origin,
            is_transaction_v2,
            verification,
            ..
        } = how;
        self.append(
            &mut state,
            &batches,
            Rules {
                origin,
                is_transaction_v2,
                verification,
            },
            how.now_ms,
        )
    }

    /// Appends the leader's batches with their own offsets and epochs. An incomplete batch at the
    /// end is left out. So is everything from the first batch whose epoch is above `leader_epoch`,
    /// since the follower has not compared its log with that leader's.
    pub fn append_as_follower(
        &self,
        bytes: &[u8],
        leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let mut state = self.lock_for_append(leader_epoch)?;
        let copied = Batches::copied(bytes, self.log.log_end_offset(), leader_epoch)?;

        // Not the latest epoch: a former leader may have begun one and written nothing in it.
        let last_epoch = self
            .log
            .epoch_for_offset(self.log.log_end_offset() - 1)
            .unwrap_or(-1);
        copied.check_epochs_ascend(last_epoch, &mut state.unverified)?;
        self.append_copied(&mut state, copied, now_ms)
    }

    /// Appends batches of another cluster's log with the offsets they have and this leader's epoch, if the log
    /// ends at `end_offset`.
    pub fn append_as_mirror(
        &self,
        bytes: &[u8],
        end_offset: i64,
        leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let copied = Batches::mirrored(bytes, end_offset, leader_epoch)?;
        let mut state = self.lock_for_append(leader_epoch)?;
        let log_end_offset = self.log.log_end_offset();
        if end_offset != log_end_offset {
            return Err(AppendError::UnexpectedOffset {
                found: end_offset,
                log_end_offset,
            });
        }
        self.append_copied(&mut state, copied, now_ms)
    }

    /// Whether the next append has no need of [`prepare_appends`](Self::prepare_appends).
    pub fn is_ready_for_appends(&self) -> bool {
        let segments = self.log.segments.load();
        segments[segments.len() - 1].is_ready_for_appends()
    }

    /// Loads the indexes that the first append after a start or a truncation needs. Waits for the disk, but not under
    /// the log's lock, as that append would.
    pub fn prepare_appends(&self) {
        self.log.segments.active().prepare_appends();
    }

    fn append_copied(
        &self,
        state: &mut LockedState,
        copied: Batches<'_>,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let mut result: Option<Appended> = None;
        for batches in copied.split(self.log.config.load().segment_bytes) {
            let appended = self.append(state, &batches, Rules::REPLICATION, now_ms)?;
            let base_offset = result.map_or(appended.base_offset, |first| first.base_offset);
            result = Some(Appended {
                base_offset,
                ..appended
            });
        }
        result.ok_or(AppendError::Empty)
    }

    pub(super) fn lock_for_append(
        &self,
        leader_epoch: i32,
    ) -> Result<MutexGuard<'a, LockedState>, AppendError> {
        let state = self.log.lock();
        if state.is_closed || self.log.is_failed() {
            return Err(AppendError::Closed);
        }
        match state.leader_epoch {
            current if leader_epoch < current => Err(AppendError::Fenced {
                leader_epoch,
                current,
            }),
            _ => Ok(state),
        }
    }

    fn find_duplicate(
        &self,
        state: &LockedState,
        batches: &[AcceptedBatch<'_>],
        origin: AppendOrigin,
    ) -> Option<Appended> {
        if origin != AppendOrigin::Client {
            return None;
        }
        let mut of_producers = batches
            .iter()
            .map(AcceptedBatch::header)
            .filter(|header| header.has_producer_id());
        let duplicate: BatchMetadata =
            of_producers.find_map(|header| state.producers.find_duplicate(header))?;
        Some(Appended {
            base_offset: duplicate.first_offset(),
            last_offset: duplicate.last_offset,
            log_append_time_ms: duplicate.timestamp,
            log_start_offset: self.log.log_start_offset(),
            is_duplicate: true,
            flush_due: FlushDue::No,
        })
    }

    /// Writes batches at the log end. Everything that can refuse them comes before the write, and
    /// readers see them only after their state is complete.
    pub(super) fn append(
        &self,
        state: &mut LockedState,
        batches: &Batches<'_>,
        rules: Rules,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        // The topic id is durable before the first record. Otherwise a crash could leave records
        // that a later topic of the same name takes for its own.
        self.log.home.sync_topic_id()?;

        // The checks change only copies of the producers, which are dropped if the write fails.
        let staged = batches.stage(state, rules)?;
        let (first, last) = batches.first_and_last();
        let rolled = self.roll_if_due(state, batches, now_ms)?;
        let segment = self.log.segments.active();
        state.is_changed = true;

        // A full disk has to refuse an abort's index entry before its marker is written.
        let aborts = staged.aborts();
        let transaction_index_file = if aborts > 0 {
            Some(segment.transaction_index().make_room(aborts)?)
        } else {
            None
        };
        if let Err(error) = batches.write(&segment, &mut state.appender, &self.log.config.load()) {
            if let Some(file) = &transaction_index_file {
                segment.transaction_index().give_room_back(file)?;
            }
            return Err(error.into());
        }

        let next_offset = last.last_offset + 1;
        // The epoch is noted after the write, so that a failed write leaves none. It is noted
        // before the log end moves, so that a reader finds an epoch for every offset.
        for header in batches.iter().filter_map(|batch| batch.header.as_ref()) {
            self.log
                .epochs
                .note_batch(header.partition_leader_epoch, header.base_offset);
        }

        // The producer state is updated before the log end moves. Otherwise the last stable offset
        // could pass the first batch of a transaction.
        self.commit(
            state,
            transaction_index_file
                .as_ref()
                .map(|file| (segment.transaction_index(), file)),
            staged,
            next_offset,
        )?;
        debug_assert_eq!(
            state.producers.end_offset(),
            next_offset,
            "the producer state is at the log end"
        );
        self.log.offsets.set_end(next_offset);

        let flush_due = self.flush_due(next_offset, rolled);
        // Without followers the append is committed now. If it must be flushed first, the flush
        // commits it.
        if state.is_alone && !matches!(flush_due, FlushDue::BeforeAnswer(_)) {
            self.log.offsets.commit(&mut state.producers, next_offset);
        }

        Ok(Appended {
            base_offset: first.base_offset,
            last_offset: last.last_offset,
            log_append_time_ms: log_append_time_ms(last),
            log_start_offset: self.log.log_start_offset(),
            is_duplicate: false,
            flush_due,
        })
    }

    fn commit(
        &self,
        state: &mut LockedState,
        index: Option<(&TransactionIndex, &FileHandle)>,
        staged: StagedAppend,
        next_offset: i64,
    ) -> Result<(), StorageError> {
        let is_unchanged = staged.is_empty();
        let aborted = state.producers.commit(staged, next_offset);
        if let Some((index, file)) = index
            && let Err(error) = aborted
                .into_iter()
                .try_for_each(|aborted| index.append_to(file, aborted))
        {
            // Without its index entry an aborted transaction would be read as committed. So this ends all appends, and
            // counts as a broken disk even if it is only full.
            self.log.fail();
            return Err(StorageError::new(
                error.operation,
                &error.path,
                io::Error::other(error.source),
            ));
        }

        if !is_unchanged {
            self.log.offsets.publish_first_unstable(&state.producers);
        }
        Ok(())
    }

    fn flush_due(&self, next_offset: i64, rolled: Option<i64>) -> FlushDue {
        if next_offset - self.log.durable_offset() >= self.log.config.load().flush_messages {
            return FlushDue::BeforeAnswer(next_offset);
        }
        rolled.map_or(FlushDue::No, FlushDue::UpTo)
    }

    fn roll_if_due(
        &self,
        state: &mut LockedState,
        batches: &Batches<'_>,
        now_ms: i64,
    ) -> Result<Option<i64>, StorageError> {
        let (first, last) = batches.first_and_last();
        let max_timestamp = batches
            .iter()
            .map(|batch| batch.max_timestamp)
            .max()
            .unwrap_or(-1);
        let segment = self.log.segments.active();
        let config = self.log.config.load();
        let offset = last.last_offset;

        if !segment.should_roll(
            &mut state.appender,
            &config,
            batches.bytes,
            offset,
            max_timestamp,
            now_ms,
        )? {
            return Ok(None);
        }
        self.roll(state, first.base_offset, now_ms)?;
        Ok(Some(first.base_offset))
    }

    /// Closes the active segment if an append at this time would. It is for logs whose appends are rejected.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn roll_if_overdue(&self, now_ms: i64) -> Result<(), StorageError> {
        let mut state = self.log.lock();
        if state.is_closed || self.log.is_failed() {
            return Ok(());
        }

        let end_offset = self.log.log_end_offset();
        let is_overdue = self.log.segments.active().should_roll(
            &mut state.appender,
            &self.log.config.load(),
            /* bytes */ 0,
            end_offset,
            /* max_timestamp */ now_ms,
            now_ms,
        )?;
        if is_overdue {
            self.roll(&mut state, end_offset, now_ms)
                .map_err(|error| self.log.failed(error))?;
        }
        Ok(())
    }

    /// Starts a new segment at `base_offset`, unless the active one starts there or later, or the log is closed.
    pub(crate) fn begin_segment(&self, base_offset: i64, now_ms: i64) -> Result<(), StorageError> {
        let mut state = self.log.lock();
        if self.log.segments.active().base_offset() < base_offset && !state.is_closed {
            self.roll(&mut state, base_offset, now_ms)
                .map_err(|error| self.log.failed(error))
        } else {
            Ok(())
        }
    }

    /// Finishes the last segment and begins a new one at `base_offset`.
    pub(super) fn roll(
        &self,
        state: &mut LockedState,
        base_offset: i64,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let segments = self.log.segments.load_full();
        let active = &segments[segments.len() - 1];
        state.is_changed = true;
        active.finish(&mut state.appender)?;
        let manifest = self.log.manifest();
        if base_offset > active.end().next_offset && !self.log.damage().borders_hole(base_offset) {
            manifest.allow_gap(state, active, base_offset)?;
        }
        if segments.len() == 1 {
            manifest.set_first_segment(state, active.base_offset())?;
        }
        let next = self.prepare_segment(state, base_offset)?;

        // An empty segment is replaced, unless it marks where missing offsets begin or end. With the same base offset,
        // the new segment takes over its files.
        let is_needed = active.base_offset() != base_offset
            && self.log.damage().borders_hole(active.base_offset());
        if active.size() == 0 && !is_needed {
            let mut rolled = segments[..segments.len() - 1].to_vec();
            if active.base_offset() != base_offset {
                match rolled.last() {
                    Some(previous) => {
                        manifest.withdraw_empty_segment(state, previous, base_offset)?
                    }
                    None => manifest.set_first_segment(state, base_offset)?,
                }
                active.remove_files()?;
            }
            rolled.push(next);
            self.log.segments.publish(rolled);
        } else {
            self.log.segments.push(next);
        }
        state.appender = Appender::new(now_ms);
        // A follower rolls at its leader's next batch, which lies beyond the log end after
        // compaction. If the disk then refuses that batch, no lower one may get into this segment.
        self.log
            .offsets
            .set_end(base_offset.max(self.log.log_end_offset()));
        Ok(())
    }

    /// Creates the files of the next segment. After an error the producer state is as it was.
    fn prepare_segment(
        &self,
        state: &mut LockedState,
        base_offset: i64,
    ) -> Result<Arc<Segment>, StorageError> {
        let end_offset = state.producers.end_offset();
        let next = Arc::new(Segment::empty(&self.log.home, base_offset));

        // With a snapshot at each segment's start, a recovery or a truncation replays at most one
        // segment for the producer state. The empty log file is created now: if retention deletes
        // all other segments, its name is what keeps the log end offset.
        state.producers.set_end_offset(base_offset);
        let snapshot = state.snapshots.take(&self.log.home, &state.producers);
        let Err(error) = snapshot.and_then(|()| next.file().handle_or_create()) else {
            return Ok(next);
        };

        // Another leader may still have batches below `base_offset`, which the snapshot would lack.
        if base_offset > end_offset {
            state.producers.set_end_offset(end_offset);
            state.snapshots.remove(&self.log.home, base_offset)?;
            state.snapshots.set_last_offset(end_offset - 1);
        }
        Err(error)
    }
}

fn log_append_time_ms(last: &OneBatch<'_>) -> i64 {
    match last.header.map(|header| header.attributes.timestamp_type()) {
        Some(TimestampType::LogAppendTime) => last.max_timestamp,
        _ => -1,
    }
}

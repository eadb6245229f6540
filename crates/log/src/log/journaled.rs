//! A log's side of the [journal](crate::journal): it copies its latest bytes there in place of a flush.
//!
//! That raises the [durable offset](Log::durable_offset) and not the recovery point, so a recovery still verifies
//! these records, and rebuilds their indexes, leader epochs and producer state.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use klamm_protocol::Uuid;

use super::Log;
use super::flush::Exclusion;
use super::record_sync::sync_own_files;
use crate::bounds::JOURNAL_RANGE_BYTES_MAX;
use crate::checkpoint::PartitionMetadata;
use crate::disk;
use crate::error::{LEAVE_JOURNAL, StorageError};
use crate::journal::entry::Records;
use crate::journal::{Flushable, Journal, Sequence};
use crate::segment::{Segment, SegmentEnd};
use crate::sync::Mutex;

/// A log's progress in the journal.
#[derive(Debug)]
pub(super) struct JournalState {
    /// The records below it are durable, whatever the recovery point says.
    offset: AtomicI64,
    /// It is never held while the disk works.
    state: Mutex<JournalProgress>,
}

#[derive(Debug, Default)]
/// How much of the log is in the journal.
struct JournalProgress {
    /// The start of the next entry. The bytes before it are synced or in the journal, and the segment's name is
    /// synced. `None` until the next flush.
    next: Option<SegmentPosition>,
    /// It is read before the first entry.
    identity: Option<Identity>,
    era: Era,
}

/// Counts a log's truncations and renames. A sync that began in an earlier era says nothing about
/// the log as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Era(u64);

#[derive(Clone, Copy, Debug)]
/// A position in a segment's log file.
struct SegmentPosition {
    base_offset: i64,
    position: u64,
}

#[derive(Clone, Debug)]
struct Identity {
    folder: Arc<str>,
    topic_id: Uuid,
}

/// An entry that is not durable yet.
struct PendingEntry<'a> {
    journal: &'a Journal,
    sequence: Sequence,
    end_offset: i64,
    era: Era,
}

impl Default for JournalState {
    fn default() -> Self {
        Self {
            offset: AtomicI64::new(i64::MIN),
            state: Mutex::default(),
        }
    }
}

impl JournalState {
    pub(super) fn offset(&self) -> i64 {
        self.offset.load(Ordering::Acquire)
    }

    pub(super) fn era(&self) -> Era {
        self.state.lock().era
    }

    /// Notes that the records below `end_offset` are durable. Returns false if `era` has ended.
    pub(super) fn raise(&self, era: Era, end_offset: i64) -> bool {
        let state = self.state.lock();
        if state.era == era {
            self.offset.fetch_max(end_offset, Ordering::AcqRel);
        }
        state.era == era
    }

    /// Notes that a flush has synced the active segment up to this end.
    pub(super) fn note_flush(&self, segment: &Segment, end: SegmentEnd) {
        self.state.lock().next = Some(SegmentPosition {
            base_offset: segment.base_offset(),
            position: end.size,
        });
    }

    /// Notes that the records from `offset` on are removed. The next ones need a flush of the log itself.
    pub(super) fn note_cut(&self, offset: i64) {
        let mut state = self.state.lock();
        state.next = None;
        state.era.0 += 1;
        self.offset.fetch_min(offset, Ordering::AcqRel);
    }
}

/// Makes all records of these logs durable, with one sync of each directory's journal where that is possible. It waits
/// for the disk, and returns the outcome for each log.
pub fn flush_together(logs: &[Arc<Log>]) -> Vec<Result<(), StorageError>> {
    // A log that is written alone gains nothing from the journal, and would be written twice.
    let is_alone = matches!(logs, [only] if !only.journal_writer().has_journal_entries());
    let added = Vec::from_iter(logs.iter().map(|log| {
        if is_alone {
            None
        } else {
            log.journal_writer().add_to_journal(Arc::downgrade(log))
        }
    }));

    let finish = |(log, added): (&Arc<Log>, Option<PendingEntry<'_>>)| match added
        .map(|added| log.journal_writer().commit_entry(&added))
    {
        Some(Err(error)) if !error.is_full() => Err(log.failed(error)),
        Some(Ok(())) => Ok(()),
        _ => match log.flush_all() {
            // The leader epochs need a new file. The records do not, and commits wait only for them.
            Err(error) if error.is_full() => sync_own_files(log),
            flushed => flushed,
        },
    };
    logs.iter().zip(added).map(finish).collect()
}

impl Flushable for Log {
    fn flush_all(&self) -> Result<(), StorageError> {
        self.flush(self.log_end_offset()).map(drop)
    }
}

/// Makes a log's records durable through its directory's journal.
#[derive(Clone, Copy, Debug)]
pub struct JournalWriter<'a> {
    pub(super) log: &'a Log,
}

impl<'a> JournalWriter<'a> {
    /// Whether [`flush_together`] would probably use the journal for this log now. It does not wait.
    pub fn suits_journal(&self) -> bool {
        let segment = self.log.segments.active();
        self.journal_position(&segment, segment.end()).is_some()
            && self
                .log
                .journal()
                .is_some_and(|journal| journal.takes_records())
    }

    /// Returns the position from which a segment's bytes go into the journal. `None` for a new segment, and for so
    /// many bytes that a sync of their own costs less than writing them twice.
    fn journal_position(&self, segment: &Segment, end: SegmentEnd) -> Option<u64> {
        let next = self
            .log
            .journaled
            .state
            .lock()
            .next
            .filter(|next| next.base_offset == segment.base_offset())?;
        (end.size.saturating_sub(next.position) <= JOURNAL_RANGE_BYTES_MAX).then_some(next.position)
    }

    fn has_journal_entries(&self) -> bool {
        self.journal_with_entries().is_some()
    }

    fn journal_with_entries(&self) -> Option<(&Journal, Arc<str>)> {
        let folder = Arc::clone(&self.log.journaled.state.lock().identity.as_ref()?.folder);
        let journal = self
            .log
            .journal()
            .filter(|journal| journal.has_entries(&folder))?;
        Some((journal, folder))
    }

    /// `None` if the log has to be flushed by itself. That flush meets any error of the disk again, and reports it.
    fn add_to_journal(&self, owner: Weak<Log>) -> Option<PendingEntry<'a>> {
        // `prepare` creates the journal's files at their first use, and returns whether they are there.
        let journal = self
            .log
            .journal()
            .filter(|journal| !self.log.is_failed() && journal.prepare(self.log.home.disk()))?;

        // No flush or truncation may change the position or the bytes until the entry is added.
        let _exclusion = self.log.flush.exclude();
        let (segment, end, end_offset) = self.log.flusher().active_with_ends();
        // The identity is stored before the position is read. So `leave_journal_for_rename` either finds the identity
        // and waits for the exclusion, or has cleared the position, and no entry is added.
        let Identity { folder, topic_id } = self.identity()?;
        let position = self.journal_position(&segment, end)?;

        let mut batches = vec![0; end.size.checked_sub(position)? as usize];
        let file = segment.handle().ok()?;
        // This has the file keep its latest bytes in memory for the next entry, also on a follower, whose file has no
        // other readers.
        file.expect_reads();
        disk::read_exact_at(&*file, &mut batches, position).ok()?;

        let base_offset = segment.base_offset();
        // Even an entry without bytes is added, because the one before it may not be durable yet.
        let records = Records {
            folder: &folder,
            topic_id,
            base_offset,
            position,
            batches: &batches,
        };
        let sequence = journal.add(owner, &folder, records)?;

        let mut state = self.log.journaled.state.lock();
        state.next = Some(SegmentPosition {
            base_offset,
            position: end.size,
        });
        Some(PendingEntry {
            journal,
            sequence,
            end_offset,
            // A truncation changes the era, and `commit_entry` then leaves the durable offset as it is.
            era: state.era,
        })
    }

    fn commit_entry(&self, added: &PendingEntry<'_>) -> Result<(), StorageError> {
        added.journal.commit(added.sequence)?;

        if self.log.journaled.raise(added.era, added.end_offset) {
            return Ok(());
        }

        // The log was truncated or renamed since the entry was added.
        self.log.flush_all()
    }

    fn identity(&self) -> Option<Identity> {
        if let Some(known) = self.log.journaled.state.lock().identity.clone() {
            return Some(known);
        }

        let dir = self.log.dir();
        let topic_id = PartitionMetadata::read(self.log.home.disk(), &dir)
            .ok()??
            .topic_id;
        // Such a folder gets its id later.
        if topic_id.is_zero() {
            return None;
        }

        let identity = Identity {
            folder: dir.file_name()?.to_str()?.into(),
            topic_id,
        };
        Some(
            self.log
                .journaled
                .state
                .lock()
                .identity
                .insert(identity)
                .clone(),
        )
    }

    /// Syncs the records that the journal has, and voids its entries. It comes before every change to the bytes of a
    /// segment. After an error the log is as it was.
    pub(super) fn leave_journal(&self, _: &Exclusion<'_>) -> Result<(), StorageError> {
        let Some((journal, folder)) = self.journal_with_entries() else {
            return Ok(());
        };

        let left = self
            .log
            .flusher()
            .sync_segments(self.log.recovery_point(), i64::MAX)
            .and_then(|()| journal.void(&folder));
        left.map_err(|error| {
            if error.is_full() || error.is_shortage() {
                StorageError {
                    operation: LEAVE_JOURNAL,
                    ..error
                }
            } else {
                self.log.failed(error)
            }
        })
    }

    /// Leaves the journal before the folder gets another name. Only a log that has used the journal waits for a running
    /// flush, and keeps further ones out while the result lives.
    pub(super) fn leave_journal_for_rename(&self) -> Option<Exclusion<'a>> {
        self.log.journaled.note_cut(i64::MAX);
        self.log.journaled.state.lock().identity.as_ref()?;

        let exclusion = self.log.flush.exclude();
        // A full or failing disk must not keep a topic from being deleted. The topic id guards the entries that stay.
        if let Err(error) = self.leave_journal(&exclusion) {
            tracing::warn!(
                "{error}; entries for {} remain in the write-ahead journal",
                self.log.dir().display()
            );
        }

        self.log.journaled.note_cut(i64::MAX);
        self.log.journaled.state.lock().identity = None;
        Some(exclusion)
    }
}

//! Keeps the manifest of an open log up to date.
//!
//! Every change takes the manifest's lock under the log's. Routine changes then release the log's
//! lock, so appends do not wait for the write.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use klamm_protocol::Writer;

use super::{ManifestFile, SegmentEntry};
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::log::{DamageList, LockedState, Log};
use crate::segment::Segment;
use crate::sync::{Mutex, MutexGuard, rank};

type StateGuard<'a> = MutexGuard<'a, LockedState>;

/// The manifest of an open log, with copies of the values that are read without its lock.
#[derive(Debug)]
pub(in crate::log) struct ManifestStore {
    file: Mutex<ManifestFile, rank::LogManifest>,
    purged_offset: AtomicI64,
    log_start_offset: AtomicI64,
    is_unsaved: AtomicBool,
}

impl ManifestStore {
    pub(in crate::log) fn new(file: ManifestFile) -> Self {
        Self {
            purged_offset: AtomicI64::new(file.manifest().purged_offset),
            log_start_offset: AtomicI64::new(file.manifest().log_start_offset),
            is_unsaved: AtomicBool::new(file.is_unsaved()),
            file: Mutex::new(file),
        }
    }

    pub(in crate::log) fn purged_offset(&self) -> i64 {
        self.purged_offset.load(Ordering::Acquire)
    }

    /// Waits for a write that is under way. No other begins while the log is locked.
    pub(in crate::log) fn wait_until_idle(&self, _state: &LockedState) {
        drop(self.file.lock());
    }

    /// Appends the manifest to the log's summary. `None` if the file lacks a change.
    pub(in crate::log) fn summarize(&self, out: &mut Writer) -> Option<()> {
        let file = self.file.lock();
        if file.is_unsaved() {
            return None;
        }
        file.summarize(out).ok()
    }

    /// Stores the damaged ranges. The log must be locked.
    pub(in crate::log) fn save_damage(
        &self,
        home: &PartitionDir,
        damage: DamageList,
    ) -> Result<(), StorageError> {
        self.edit(|file| {
            file.change(|manifest| manifest.set_damage(damage));
            file.save(home)
        })
    }

    fn edit<T>(&self, edit: impl FnOnce(&mut ManifestFile) -> T) -> T {
        let mut file = self.file.lock();
        let result = edit(&mut file);

        self.log_start_offset
            .store(file.manifest().log_start_offset, Ordering::Release);
        self.is_unsaved.store(file.is_unsaved(), Ordering::Release);
        result
    }
}

/// Records a log's changes in its manifest.
#[derive(Clone, Copy, Debug)]
pub struct ManifestWriter<'a> {
    pub(in crate::log) log: &'a Log,
}

impl ManifestWriter<'_> {
    /// Whether the manifest may lack a change of the log or of its damaged ranges. Takes no lock.
    pub(crate) fn may_be_outdated(&self) -> bool {
        let store = &self.log.manifest;
        let stored_start = store.log_start_offset.load(Ordering::Acquire);
        self.log.segments.count() > 1
            || !self.log.damage.is_empty()
            || self.log.damage.is_unsaved()
            || store.is_unsaved.load(Ordering::Acquire)
            || self.log.retention().has_unstorable_start()
            // The first comparison saves most logs the load of their segments.
            || (self.log.log_start_offset() > stored_start
                && self.log.log_start_to_checkpoint() > Some(stored_start))
    }

    /// Stores the log start offset and the closed segments that have been flushed since the last call.
    pub fn save(&self) -> Result<(), StorageError> {
        postpone_if_temporary(self.log.retention().make_start_storable().map(drop))?;

        let segments = self.log.segments.load_full();
        // This may read the segments' files, so it runs without the log's lock.
        let mut entries = self.new_final_entries(&segments);

        let state = self.log.lock();
        // A failed log may have segments that the next startup replaces.
        if state.is_closed || self.log.is_failed() {
            return Ok(());
        }
        // The next call lists segments that have changed meanwhile, or are about to.
        if state.is_replacing
            || !Arc::ptr_eq(&segments, &self.log.segments.load())
            || !self.may_list()
        {
            entries = Ok(Vec::new());
        }

        let log_start_offset = self.log.log_start_to_checkpoint().unwrap_or(0);
        let saved = self.edit_unlocked(state, |file| {
            let entries = entries.as_deref().unwrap_or_default();
            if !entries.is_empty() || log_start_offset > file.manifest().log_start_offset {
                file.change(|manifest| {
                    manifest.log_start_offset = manifest.log_start_offset.max(log_start_offset);
                    for entry in entries {
                        manifest.insert(entry.clone());
                    }
                });
            }
            file.save(&self.log.home)
        });
        postpone_if_temporary(saved).and(entries.map(drop))
    }

    /// Stores the log start offset, and waits until it is durable.
    pub(crate) fn save_log_start(&self) -> Result<(), StorageError> {
        self.log.retention().make_start_storable()?;
        let log_start_offset = self.log.log_start_to_checkpoint().unwrap_or(0);
        self.edit_unlocked(self.log.lock(), |file| {
            file.change(|manifest| {
                manifest.log_start_offset = manifest.log_start_offset.max(log_start_offset);
            });
            file.write(&self.log.home, /* sync */ true)
        })
    }

    /// Raises the [purged offset](Log::purged_offset), and waits until it is durable.
    pub fn raise_purged_offset(&self, offset: i64) -> Result<(), StorageError> {
        let state = self.log.lock();
        if offset <= self.log.purged_offset() || state.is_closed {
            return Ok(());
        }

        self.edit_unlocked(state, |file| {
            file.change(|manifest| manifest.purged_offset = manifest.purged_offset.max(offset));
            file.save(&self.log.home)
        })?;
        let published = &self.log.manifest.purged_offset;
        published.fetch_max(offset, Ordering::AcqRel);
        Ok(())
    }

    /// Call it before the segments below `base_offset` are deleted, and when a log gets its second.
    pub(in crate::log) fn set_first_segment(
        &self,
        _state: &LockedState,
        base_offset: i64,
    ) -> Result<(), StorageError> {
        let store = &self.log.manifest;
        store.edit(|file| file.set_first_segment(&self.log.home, Some(base_offset)))
    }

    /// Call it if the next record after `segment` is at `next_base`, beyond its end. A follower
    /// copies such gaps from a log that is or was compacted.
    pub(in crate::log) fn allow_gap(
        &self,
        _state: &LockedState,
        segment: &Segment,
        next_base: i64,
    ) -> Result<(), StorageError> {
        let offsets = segment.base_offset()..next_base;
        postpone_if_temporary(self.log.manifest.edit(|file| {
            file.change(|manifest| manifest.allow_gap(offsets, segment.size()));
            file.save(&self.log.home)
        }))
    }

    /// Call it before the empty segment after `previous` is replaced by one at `next_base`.
    pub(in crate::log) fn withdraw_empty_segment(
        &self,
        _state: &LockedState,
        previous: &Segment,
        next_base: i64,
    ) -> Result<(), StorageError> {
        self.log.manifest.edit(|file| {
            file.change(|manifest| {
                let base_offset = previous.base_offset();
                manifest
                    .segments
                    .retain(|entry| entry.base_offset() <= base_offset);
                manifest.allow_gap(base_offset..next_base, previous.size());
            });
            file.save_withdrawal(&self.log.home)
        })
    }

    /// Call it before the records from `offset` on are truncated.
    pub(in crate::log) fn withdraw_from(
        &self,
        _state: &LockedState,
        offset: i64,
    ) -> Result<(), StorageError> {
        self.log.manifest.edit(|file| {
            file.change(|manifest| {
                manifest.remove_entries(offset..i64::MAX);
                manifest.log_start_offset = manifest.log_start_offset.min(offset);
                manifest.sparse_below = manifest.sparse_below.min(offset);
            });
            file.save_withdrawal(&self.log.home)
        })
    }

    /// Call it before all segments are removed, and the log starts at `log_start_offset`.
    pub(in crate::log) fn withdraw_all(
        &self,
        _state: &LockedState,
        log_start_offset: i64,
    ) -> Result<(), StorageError> {
        self.log.manifest.edit(|file| {
            file.change(|manifest| {
                manifest.segments.clear();
                manifest.log_start_offset = manifest.log_start_offset.min(log_start_offset);
            });
            file.save_withdrawal(&self.log.home)?;
            file.set_first_segment(&self.log.home, None)
        })
    }

    /// Call it before the segments with these offsets are rewritten into one, or get new indexes.
    pub(in crate::log) fn withdraw_for_rewrite(
        &self,
        _state: &LockedState,
        offsets: Range<i64>,
    ) -> Result<(), StorageError> {
        self.log.manifest.edit(|file| {
            file.change(|manifest| manifest.withdraw_for_rewrite(offsets));
            file.save_withdrawal(&self.log.home)
        })
    }

    /// Lists the segments that a repair has added. In a compacted log, the loss of an unlisted one
    /// would look like the work of compaction.
    pub(in crate::log) fn list_repaired(&self, _state: &LockedState, segments: &[Arc<Segment>]) {
        self.log.manifest.edit(|file| {
            for segment in segments.iter().filter(|segment| segment.size() > 0) {
                let base_offset = segment.base_offset();
                if file.manifest().entry(base_offset).is_none() {
                    file.change(|manifest| {
                        manifest.insert(SegmentEntry::beginning_at(base_offset))
                    });
                }
            }
            // The repair has succeeded even if this fails, and the next save tries again.
            let _ = file.save(&self.log.home);
        });
    }

    /// Call it before compaction replaces the segments up to `last` with `cleaned`.
    pub(in crate::log) fn prepare_compaction(
        &self,
        cleaned: &Segment,
        last: &Segment,
    ) -> Result<(), StorageError> {
        let state = self.log.lock();
        let segments = self.log.segments.load_full();
        let next = segments.partition_point(|segment| segment.base_offset() <= last.base_offset());
        // The compaction is abandoned if retention or a deletion has overtaken it.
        if state.is_closed || cleaned.base_offset() < segments[0].base_offset() {
            return Ok(());
        }

        let end_offset = segments
            .get(next)
            .map_or(last.end().next_offset, |next| next.base_offset());
        let offsets = cleaned.base_offset()..end_offset;
        self.edit_unlocked(state, |file| {
            file.change(|manifest| {
                manifest.remove_entries(offsets.clone());
                manifest.allow_gap(offsets, cleaned.size());
            });
            file.save_withdrawal(&self.log.home)
        })
    }

    /// Lists all segments below `end_offset`, before the log counts as compacted up to there. From
    /// then on, the loss of an unlisted one would look like the work of compaction.
    pub(in crate::log) fn finish_compaction(&self, end_offset: i64) -> Result<(), StorageError> {
        let state = self.log.lock();
        if state.is_closed || !self.may_list() {
            return Ok(());
        }

        let segments = self.log.segments.load_full();
        postpone_if_temporary(self.edit_unlocked(state, |file| {
            file.change(|manifest| {
                for (segment, next) in segments.iter().zip(&segments[1..]) {
                    let offsets = segment.base_offset()..next.base_offset();
                    if offsets.start < end_offset && segment.size() > 0 {
                        manifest.allow_gap(offsets, segment.size());
                    }
                }
            });
            file.save(&self.log.home)
        }))
    }

    /// Seals the active segment's transaction index at a clean shutdown.
    pub(in crate::log) fn close(&self, state: &LockedState) -> Result<(), StorageError> {
        let active = self.active_entry(state);
        let home = &self.log.home;
        postpone_if_temporary(self.log.manifest.edit(|file| {
            if let Some(active) = active {
                let known = file.manifest().entry(active.base_offset());
                if known.is_none_or(|known| known.transactions != active.transactions) {
                    file.change(|manifest| manifest.insert(active));
                }
            }
            file.write(home, /* sync */ false)
        }))
    }

    /// `None` if the active segment has no aborted transactions to seal.
    fn active_entry(&self, state: &LockedState) -> Option<SegmentEntry> {
        // The files of an idle log are not read for this. A recovery may have built its index, though.
        let active = self.log.segments.active();
        let is_idle = !state.is_changed && state.producers.len() == 0;
        if is_idle && !active.transaction_index().has_known_entries() {
            return None;
        }

        // An index that cannot be read keeps the entry that shows its damage.
        let transactions = active.transaction_index().seal().ok()?;
        let offsets = active.base_offset()..active.end().next_offset;
        (transactions.count > 0).then_some(SegmentEntry {
            transactions,
            ..SegmentEntry::provisional(offsets, active.size())
        })
    }

    /// Returns the entries that the closed and flushed segments still need.
    fn new_final_entries(
        &self,
        segments: &[Arc<Segment>],
    ) -> Result<Vec<SegmentEntry>, StorageError> {
        if !self.may_list() {
            return Ok(Vec::new());
        }

        let recovery_point = self.log.recovery_point();
        let mut unlisted = Vec::new();
        let file = self.log.manifest.file.lock();
        for (segment, next) in segments.iter().zip(&segments[1..]) {
            let offsets = segment.base_offset()..next.base_offset();
            let known = file.manifest().entry(offsets.start);
            let is_listed = known.is_some_and(|known| known.is_final() && known.offsets == offsets);
            if offsets.end <= recovery_point && !is_listed {
                unlisted.push((segment, offsets));
            }
        }
        drop(file);

        let entries = unlisted.into_iter().map(|(segment, offsets)| {
            Ok(SegmentEntry {
                offsets,
                size: segment.size(),
                largest: Some(segment.max_timestamp()?),
                transactions: segment.transaction_index().seal()?,
            })
        });
        entries.collect()
    }

    /// An entry makes the gap after its segment legal, so none is added while a gap may be a hole.
    fn may_list(&self) -> bool {
        self.log.damage().first_suspect_offset().is_none() && !self.log.damage.is_unsaved()
    }

    fn edit_unlocked(
        &self,
        state: StateGuard<'_>,
        edit: impl FnOnce(&mut ManifestFile) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        self.log.manifest.edit(|file| {
            drop(state);
            edit(file)
        })
    }
}

/// Leaves a change to the next [`ManifestWriter::save`] if disk space or a descriptor was lacking.
fn postpone_if_temporary(saved: Result<(), StorageError>) -> Result<(), StorageError> {
    match saved {
        Err(error) if error.is_full() || error.is_shortage() => Ok(()),
        saved => saved,
    }
}

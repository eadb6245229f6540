//! Tracks a range of a changelog in which every key survives a round trip through the key serde.
//!
//! A stored key that does not fit a new version proves little, because the serde may always have been
//! lossy for that key. A key in this range did fit its writer, so one mismatch proves a change. The
//! range is committed in the store's description.
//!
//! Only the first keys after each commit are tested, which bounds the cost.

use std::cell::Cell;

use super::builder::StoreKind;
use super::slot::StoreSlot;
use super::values::ValueFormat;
use super::{session, window};
use crate::limits::SAMPLE_OFFSETS;
use crate::serde::Evidence;
use crate::task::OffsetRange;

#[derive(Default)]
pub(super) struct VerifiedKeys {
    /// The end of the changelog at the last commit; `None` if the store verifies no keys.
    start: Cell<Option<i64>>,
    /// The range at the last commit.
    committed: Cell<Option<OffsetRange>>,
    /// Whether no unverified record lies between `committed` and `start`.
    is_contiguous: Cell<bool>,
    /// The records since the last commit, and how many of the first ones have passed the test.
    logged: Cell<i64>,
    passed: Cell<i64>,
}

impl StoreKind {
    /// Returns the part of a changelog's key that the key serde has written; `None` if the store does
    /// not look rows up by it.
    pub(crate) fn record_key(self, row_key: &[u8]) -> Option<&[u8]> {
        match self {
            Self::KeyValue { .. } | Self::Versioned { .. } | Self::Changes => Some(row_key),
            Self::Window(_) => window::split(row_key).map(|(key, _)| key),
            Self::Session { .. } => session::split(row_key).map(|(key, _)| key),
            Self::Joins => None,
        }
    }
}

impl StoreSlot {
    /// Starts to verify the keys of a restored store. `inherited` is the range in the last commit.
    pub(crate) fn verify_keys(&self, inherited: Option<OffsetRange>, is_transactional: bool) {
        // An outer join's unmatched records are also in its window stores.
        if self.changelog.is_none() || self.spec.values == ValueFormat::List {
            return;
        }

        let start = self.offset.get();
        // A range beyond the end belongs to a deleted changelog.
        let inherited = inherited.filter(|range| range.end <= start);
        // A transaction's marker follows its last record.
        let markers = i64::from(is_transactional);
        let keys = &self.verified_keys;
        keys.start.set(Some(start));
        keys.committed.set(inherited);
        keys.is_contiguous
            .set(inherited.is_some_and(|range| start - range.end <= markers));
    }

    /// Tests the key of the next changelog record, if all keys since the last commit have passed.
    pub(super) fn note_logged_key(&self, row_key: &[u8]) {
        let keys = &self.verified_keys;
        let number = keys.logged.replace(keys.logged.get() + 1);
        if number >= SAMPLE_OFFSETS || number > keys.passed.get() || keys.start.get().is_none() {
            return;
        }

        let serde = &self.spec.key_schema;
        let key = self.spec.kind.record_key(row_key);
        if serde.evidence().get() == Evidence::Reversible
            && key.is_some_and(|key| serde.mismatch(key).is_none())
        {
            keys.passed.set(number + 1);
        }
    }

    /// Returns the range to commit. All changelog records must be acknowledged.
    pub(crate) fn verified_range(&self) -> Option<OffsetRange> {
        let keys = &self.verified_keys;
        let start = keys.start.get()?;
        let end = match keys.passed.get() {
            0 => return keys.committed.get(),
            passed if passed == keys.logged.get() => self.offset.get(),
            // Markers can only move the first unverified record to a later offset.
            passed => start + passed,
        };

        let start = match keys.committed.get() {
            Some(earlier) if keys.is_contiguous.get() => earlier.start,
            _ => start,
        };
        Some(OffsetRange {
            start: start.max(end - SAMPLE_OFFSETS),
            end,
        })
    }

    /// Starts to test keys again after a commit.
    pub(crate) fn note_keys_committed(&self) {
        let keys = &self.verified_keys;
        if keys.start.get().is_none() || keys.logged.get() == 0 {
            return;
        }
        keys.committed.set(self.verified_range());
        keys.is_contiguous
            .set(keys.passed.take() == keys.logged.take());
        keys.start.set(Some(self.offset.get()));
    }
}

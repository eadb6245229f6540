//! The rows of a store: one table, or one for each span of time.
//!
//! Windows and sessions are forgotten when stream time leaves them behind. Their rows lie in
//! segments, so that forgetting is dropping a table. What is past the retention cannot be read any
//! more, dropped or not, except to send it as a final result.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::files::Folder;
use super::table::Table;
use crate::error::TableError;

/// No segment is shorter.
const SEGMENT_MS_MIN: i64 = 60_000;

/// Which rows past the retention can still be read until their segment is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reads {
    /// None.
    Kept,
    /// Windows that end right now, and sessions by their ends, as in Java's stores for final results.
    Closed,
    /// All: a cache does not know of the retention.
    WhateverIsThere,
}

pub(crate) struct Segments {
    retention_ms: i64,
    interval_ms: i64,
    reads: Reads,
    /// The highest time of all puts; −1 before the first.
    pub observed: i64,
    /// Rows expire by this time instead if it is earlier: a slower upstream task may still send theirs.
    pub(super) watermark: i64,
    /// No segment is dropped by a later time, since it may have final results that are not sent.
    pub(super) sent_until: i64,
    /// `None` for a store in memory. The files of expired segments are deleted with the next
    /// checkpoint.
    pub(super) folder: Option<Folder>,
    pub(super) tables: BTreeMap<i64, Table>,
}

/// Whether a row was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PutOutcome {
    Done,
    /// It is past the retention, but its segment is still there.
    Late,
    /// Its segment is gone, too.
    Expired,
}

impl Segments {
    pub(crate) fn new(retention_ms: i64, reads: Reads) -> Self {
        let interval_ms = (retention_ms / 2).max(SEGMENT_MS_MIN);
        Self {
            retention_ms,
            interval_ms,
            reads,
            observed: -1,
            watermark: i64::MAX,
            sent_until: i64::MAX,
            folder: None,
            tables: BTreeMap::new(),
        }
    }

    /// The earliest window start, or session end, that can be read.
    pub(crate) fn earliest(&self) -> i64 {
        let left_behind = self.left_behind(self.observed);
        match self.reads {
            Reads::Kept => left_behind.saturating_add(1),
            Reads::Closed => left_behind,
            Reads::WhateverIsThere => 0,
        }
    }

    /// The earliest end of sessions that can be found by their ends.
    pub(crate) fn earliest_closed(&self) -> i64 {
        if self.reads == Reads::Kept {
            self.earliest()
        } else {
            0
        }
    }

    /// Returns the time up to which rows have expired, given the highest time of all.
    fn left_behind(&self, observed: i64) -> i64 {
        observed
            .min(self.watermark)
            .saturating_sub(self.retention_ms)
    }

    fn oldest_segment(&self, observed: i64) -> i64 {
        self.segment(self.left_behind(observed.min(self.sent_until)))
    }

    fn segment(&self, time: i64) -> i64 {
        time.max(0) / self.interval_ms
    }

    /// Returns the segments that are past the retention by stream time, but are still kept.
    pub(super) fn held_tables(&mut self) -> impl Iterator<Item = (&i64, &mut Table)> {
        let oldest = self.oldest_segment(self.observed);
        let oldest_in_java = self.segment(self.observed.saturating_sub(self.retention_ms));
        self.tables.range_mut(oldest..oldest_in_java)
    }

    /// Returns the end of the third segment from a time on; `None` if there are fewer. That is more
    /// than a retention later, so at least one window closes in between.
    pub(super) fn step_after(&self, time: i64) -> Option<i64> {
        let (segment, _) = self.tables.range(self.segment(time)..).nth(2)?;
        Some((segment + 1).saturating_mul(self.interval_ms))
    }

    /// Returns whether a row of this time would push a segment out.
    pub(crate) fn forgets_at(&self, time: i64) -> bool {
        let oldest = self.oldest_segment(self.observed.max(time));
        self.tables
            .first_key_value()
            .is_some_and(|(segment, _)| *segment < oldest)
    }

    pub(crate) fn put(
        &mut self,
        time: i64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<PutOutcome, TableError> {
        self.observed = self.observed.max(time);
        let left_behind = self.left_behind(self.observed);
        let segment = self.segment(time);
        let oldest = self.oldest_segment(self.observed);
        if self.forgets_at(time) {
            self.tables = self.tables.split_off(&oldest);
        }
        if segment < oldest {
            return Ok(PutOutcome::Expired);
        }

        let new = || Table::new(self.folder.as_ref().map(|folder| folder.join(segment)));
        self.tables
            .entry(segment)
            .or_insert_with(new)
            .put(key, value)?;
        Ok(if time <= left_behind {
            PutOutcome::Late
        } else {
            PutOutcome::Done
        })
    }

    pub(crate) fn get(
        &self,
        time: i64,
        key: &[u8],
        read: &mut dyn FnMut(&[u8]),
    ) -> Result<(), TableError> {
        match self.tables.get(&self.segment(time)) {
            Some(table) if time >= self.earliest() => table.get(key, read),
            _ => Ok(()),
        }
    }

    /// Scans the segments that hold these times, the oldest first, or backwards.
    pub(crate) fn scan(
        &self,
        times: (i64, i64),
        keys: (Bound<&[u8]>, Bound<&[u8]>),
        backwards: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), TableError> {
        let from = self.segment(times.0);
        let to = self.segment(times.1);
        if from > to {
            return Ok(());
        }

        let mut scan = |table: &Table| {
            table.scan(keys.0, keys.1, backwards, &mut |key, value| {
                visit(key, value);
                true
            })
        };
        let mut tables = self.tables.range(from..=to).map(|(_, table)| table);
        if backwards {
            tables.rev().try_for_each(&mut scan)
        } else {
            tables.try_for_each(&mut scan)
        }
    }
}

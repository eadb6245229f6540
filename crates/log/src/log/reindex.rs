//! Rebuilds the transaction indexes and the producer state of an open log from its batches.

use std::ops::Range;
use std::sync::Arc;

use super::recover::ProducerLoader;
use super::snapshots;
use super::{Log, Segments, State, floor};
use crate::error::StorageError;
use crate::producers::ProducerStates;
use crate::segment::Segment;

impl Log {
    /// Rebuilds the transaction indexes of the segments with these offsets, and of later ones while a transaction
    /// from before their end is open.
    pub(super) fn index_transactions(
        &self,
        state: &mut State,
        offsets: Range<i64>,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let segments = self.segments.load_full();
        let loader = self.loader(&segments, now_ms);
        let concerned = &segments[floor(&segments, offsets.start)..];
        let mut producers = load_at(&loader, state, &concerned[0])?;

        for segment in concerned {
            let is_open = producers
                .first_open_offset()
                .is_some_and(|first| first < offsets.end);
            if segment.base_offset() >= offsets.end && !is_open {
                break;
            }
            self.index_segment(state, &loader, segment, &mut producers)?;
        }
        Ok(())
    }

    /// Rebuilds all that follows from the producers' batches, from the segment with `offset` to the log end.
    pub(super) fn rebuild_producers(
        &self,
        state: &mut State,
        offset: i64,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let segments = self.segments.load_full();
        let loader = self.loader(&segments, now_ms);
        let concerned = &segments[floor(&segments, offset)..];
        let first = concerned[0].base_offset();
        state.snapshots.retain(&self.home, |at| at <= first)?;
        let mut producers = load_at(&loader, state, &concerned[0])?;

        for segment in concerned {
            if segment.base_offset() > first {
                producers.set_end_offset(segment.base_offset());
                state.snapshots.write(&self.home, &producers)?;
                snapshots::sync(&self.home, segment.base_offset())?;
            }
            self.index_segment(state, &loader, segment, &mut producers)?;
        }

        producers.set_end_offset(self.log_end_offset());
        // Transactions that a coordinator is verifying now are in no batch.
        std::mem::swap(producers.verifications(), state.producers.verifications());
        state.producers = producers;
        self.set_high_watermark_locked(state, self.high_watermark());
        self.home.sync_names()
    }

    fn index_segment(
        &self,
        state: &mut State,
        loader: &ProducerLoader<'_>,
        segment: &Arc<Segment>,
        producers: &mut ProducerStates,
    ) -> Result<(), StorageError> {
        let mut aborted = loader.aborts_in(segment, producers)?;
        let index = segment.transaction_index();
        let known = index.entries().ok();

        // An abort whose marker is missing is known only from the old index.
        let end_offset = segment.end().next_offset;
        let beyond = known
            .iter()
            .flatten()
            .filter(|entry| entry.last_offset >= end_offset);
        let segments = self.segments.load();
        let next_base = segments
            .get(floor(&segments, segment.base_offset()) + 1)
            .map(|next| next.base_offset());
        aborted
            .extend(beyond.filter(|entry| next_base.is_some_and(|base| entry.last_offset < base)));
        if known.as_ref() == Some(&aborted) {
            return Ok(());
        }

        self.unlist(state, segment.base_offset()..segment.base_offset() + 1)?;
        index.replace(&aborted)
    }

    pub(super) fn loader<'a>(&'a self, segments: &'a Segments, now_ms: i64) -> ProducerLoader<'a> {
        ProducerLoader {
            home: &self.home,
            segments,
            log_start_offset: self.log_start_offset(),
            expired_before_ms: now_ms.saturating_sub(self.config.load().producer_id_expiration_ms),
        }
    }
}

/// Returns the producers at a segment's base offset.
fn load_at(
    loader: &ProducerLoader<'_>,
    state: &mut State,
    segment: &Segment,
) -> Result<ProducerStates, StorageError> {
    // Loading lowers the offset of the latest snapshot, which only makes the next one be written for certain.
    loader.load(&mut state.snapshots, segment.base_offset(), &mut Vec::new())
}

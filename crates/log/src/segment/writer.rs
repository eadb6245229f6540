//! Writes a whole segment beside the log, for compaction and repairs.

use std::io::IoSlice;
use std::sync::Arc;

use super::{Appender, NewBatch, Segment};
use crate::bounds::COMPACTION_WRITE_BYTES;
use crate::config::LogConfig;
use crate::error::StorageError;
use crate::index::AbortedTransaction;

/// A segment that is being written, and the batches that wait for the next write.
pub(crate) struct SegmentWriter<'s> {
    segment: &'s Segment,
    appender: Appender,
    config: Arc<LogConfig>,
    write_bytes: usize,
    pending: Vec<u8>,
    batches: Vec<NewBatch>,
}

impl<'s> SegmentWriter<'s> {
    /// Creates the segment's log file, which it has even if no batch follows.
    pub(crate) fn new(
        segment: &'s Segment,
        config: Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<Self, StorageError> {
        segment.file().handle_or_create()?;
        Ok(Self {
            segment,
            appender: Appender::new(now_ms),
            config,
            write_bytes: COMPACTION_WRITE_BYTES,
            pending: Vec::new(),
            batches: Vec::new(),
        })
    }

    /// Sets how many bytes are collected for one write.
    pub(crate) fn writing_at_a_time(self, write_bytes: usize) -> Self {
        Self {
            write_bytes,
            ..self
        }
    }

    pub(crate) fn push(
        &mut self,
        batch: &[u8],
        last_offset: i64,
        max_timestamp: i64,
    ) -> Result<(), StorageError> {
        self.pending.extend_from_slice(batch);
        self.batches.push(NewBatch {
            last_offset,
            size: batch.len() as u64,
            max_timestamp,
        });

        if self.pending.len() >= self.write_bytes {
            self.write()?;
        }
        Ok(())
    }

    /// Writes the remaining batches and the transaction index, and syncs all files.
    pub(crate) fn finish(mut self, aborted: &[AbortedTransaction]) -> Result<(), StorageError> {
        self.write()?;
        for entry in aborted {
            self.segment.transaction_index().append(*entry)?;
        }
        self.segment.finish(&mut self.appender)?;
        self.segment.sync()
    }

    fn write(&mut self) -> Result<(), StorageError> {
        if self.batches.is_empty() {
            return Ok(());
        }

        let parts = &mut [IoSlice::new(&self.pending)];
        self.segment
            .append(&mut self.appender, &self.batches, parts, &self.config)?;
        self.pending.clear();
        self.batches.clear();
        Ok(())
    }
}

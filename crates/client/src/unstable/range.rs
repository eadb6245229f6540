//! Reads a range of one partition's offsets as raw batches.

use std::ops::Range;

use klamm_protocol::ErrorCode;
use klamm_records::{AnyBatch, any_batches};

use super::fetch::{Fetch, FetchFrom, ReadError};
use crate::BrokerConnection;

/// Fetches begin small, since many callers want only a batch or two, and grow while the caller reads on.
const FETCH_BYTES_MIN: i32 = 16 << 10;
const FETCH_BYTES_MAX: i32 = 4 << 20;
const FETCH_GROWTH: i32 = 4;
/// A leader may need this time to read from its tier.
const FETCH_WAIT_MS: i32 = 500;

/// Returns the batches that hold a range of offsets, in order, with markers and aborted transactions.
///
/// The range must end at or below the high watermark. The first and the last batch may reach beyond it. If compaction
/// has removed its last offsets, the last batch lies wholly after it.
pub struct RangeReader<'a> {
    leader: &'a BrokerConnection,
    /// Its offset is the first that has not been passed.
    from: FetchFrom<'a>,
    end: i64,
    /// The last response, whose memory the next one reuses.
    frame: Vec<u8>,
    /// The position in the frame of the complete batches that have not been passed.
    unread: Range<usize>,
    fetch_bytes: i32,
}

impl<'a> RangeReader<'a> {
    /// Returns a reader of the offsets from that of `from` up to `end`, which is left out.
    pub fn new(leader: &'a BrokerConnection, from: FetchFrom<'a>, end: i64) -> Self {
        Self {
            leader,
            from,
            end,
            frame: Vec::new(),
            unread: 0..0,
            fetch_bytes: FETCH_BYTES_MIN,
        }
    }

    /// Returns the next batch without passing it; `None` at the end of the range.
    pub async fn peek(&mut self) -> Result<Option<AnyBatch<'_>>, ReadError> {
        if !self.fill().await? {
            return Ok(None);
        }
        Ok(Some(AnyBatch::parse(&self.frame[self.unread.clone()])?))
    }

    /// Passes the batch that [`Self::peek`] has returned.
    pub fn advance(&mut self) {
        if let Ok(batch) = AnyBatch::parse(&self.frame[self.unread.clone()]) {
            self.from.offset = batch.last_offset().saturating_add(1);
            self.unread.start += batch.bytes().len();
        }
    }

    /// Returns the next batch; `None` at the end of the range.
    pub async fn next_batch(&mut self) -> Result<Option<AnyBatch<'_>>, ReadError> {
        if !self.fill().await? {
            return Ok(None);
        }
        let start = self.unread.start;
        self.advance();
        Ok(Some(AnyBatch::parse(
            &self.frame[start..self.unread.start],
        )?))
    }

    /// Returns the next batches that one fetch has brought, and at least one; `None` at the end of the range.
    pub async fn next_batches(&mut self) -> Result<Option<&[u8]>, ReadError> {
        if !self.fill().await? {
            return Ok(None);
        }
        let start = self.unread.start;
        while !self.unread.is_empty() && self.from.offset < self.end {
            self.advance();
        }
        Ok(Some(&self.frame[start..self.unread.start]))
    }

    /// Fetches unless a batch is unread. Returns false at the end of the range.
    async fn fill(&mut self) -> Result<bool, ReadError> {
        if self.from.offset >= self.end {
            return Ok(false);
        }
        if !self.unread.is_empty() {
            return Ok(true);
        }

        self.unread = 0..0;
        let fetch = Fetch::new(vec![self.from], self.fetch_bytes, FETCH_WAIT_MS);
        let fetched = fetch
            .read(self.leader, std::mem::take(&mut self.frame))
            .await?;
        let partition = fetched
            .partitions
            .first()
            .ok_or(ReadError::Refused(ErrorCode::UNKNOWN_SERVER_ERROR))?;
        partition.error_code.check().map_err(ReadError::Refused)?;

        let new = new_batches(fetched.batches(partition), self.from.offset)?;
        self.unread = partition.batches.start + new.start..partition.batches.start + new.end;
        self.frame = fetched.into_frame();
        self.fetch_bytes = (self.fetch_bytes * FETCH_GROWTH).min(FETCH_BYTES_MAX);
        Ok(true)
    }
}

/// Returns the position of the complete batches from the one that holds `offset` on. Apache Kafka may cut the last
/// batch short.
fn new_batches(bytes: &[u8], offset: i64) -> Result<Range<usize>, ReadError> {
    let mut new = 0..0;
    for batch in any_batches(bytes) {
        let batch = batch?;
        let is_old = new.is_empty() && batch.last_offset() < offset;
        new.end += batch.bytes().len();
        if is_old {
            new.start = new.end;
        }
    }

    // A throttling leader sends no batch, which must not pass for the end of the range.
    if new.is_empty() {
        return Err(ReadError::NoData { offset });
    }
    Ok(new)
}

#[cfg(test)]
mod tests {
    use klamm_records::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn only_complete_batches_from_the_offset_on_are_new() {
        let batch = |offset| {
            let mut builder = BatchBuilder::new(offset);
            builder.append(&NewRecord::default());
            builder.build()
        };
        let size = batch(0).len();
        let bytes = [batch(3), batch(7), batch(8)].concat();
        let truncated = &bytes[..bytes.len() - 1];

        assert_eq!(new_batches(&bytes, 0).unwrap(), 0..3 * size);
        assert_eq!(new_batches(truncated, 4).unwrap(), size..2 * size);
        for bytes in [truncated, &[]] {
            assert!(matches!(
                new_batches(bytes, 8),
                Err(ReadError::NoData { offset: 8 })
            ));
        }
    }
}

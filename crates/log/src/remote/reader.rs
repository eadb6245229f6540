//! Searches in a remote segment. Files are read in aligned blocks, and only the blocks that a search touches.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use klamm_layout::names::RemoteFile;
use klamm_layout::objects::SegmentObjects;
use klamm_layout::store::{RemoteStore, StoreError};
use klamm_records::{AnyBatch, BatchHeader};

use crate::bounds::{REMOTE_BLOCK_BYTES, REMOTE_BLOCKS_HELD_MAX, REMOTE_INDEX_BLOCK_BYTES};
use crate::index::AbortedTransaction;
use crate::log::TierStart;
use crate::scan::BatchEntry;
use crate::segment::{RecordPosition, find_in_batch};

const OFFSET_ENTRY_BYTES: u64 = 8;
const TIME_ENTRY_BYTES: u64 = 12;
const TRANSACTION_ENTRY_BYTES: u64 = 34;

/// A search by time within one batch. It may have to decompress much, so its caller chooses the thread.
#[derive(Debug)]
pub struct BatchSearch {
    batch: BatchEntry,
    bytes: Bytes,
    timestamp: i64,
    start_offset: i64,
}

impl BatchSearch {
    /// Returns the first record that the search wants.
    ///
    /// # Errors
    /// If the batch is damaged.
    pub fn run(self) -> io::Result<Option<RecordPosition>> {
        find_in_batch(&self.batch, &self.bytes, |offset, at| {
            at >= self.timestamp && offset >= self.start_offset
        })
    }
}

/// A range of an object that is read with one request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Block {
    /// The object.
    pub key: String,
    /// The position in the object.
    pub start: u64,
    /// The size.
    pub bytes: u64,
}

/// Gives blocks: the store itself, or a cache before it.
pub trait BlockSource {
    /// Returns exactly the block's bytes.
    fn block(&self, block: Block) -> impl Future<Output = Result<Bytes, StoreError>>;
}

impl BlockSource for dyn RemoteStore {
    async fn block(&self, Block { key, start, bytes }: Block) -> Result<Bytes, StoreError> {
        let content = self.get(&key, start..start + bytes).await?;
        if content.len() as u64 == bytes {
            return Ok(content);
        }
        let what = format!(
            "{bytes} bytes expected from byte {start}, found {}",
            content.len()
        );
        Err(StoreError::Damaged { key, what })
    }
}

/// Returns the blocks of a segment's file from the one that holds `position` on, each with its position in the file.
pub fn blocks(
    objects: &SegmentObjects,
    file: RemoteFile,
    position: u64,
) -> impl Iterator<Item = (u64, Block)> + '_ {
    let block_bytes = if file == RemoteFile::Log {
        REMOTE_BLOCK_BYTES
    } else {
        REMOTE_INDEX_BLOCK_BYTES
    };
    let step = block_bytes.min(objects.object_bytes);
    let size = objects.size(file);
    let first = if position < size {
        position - position % step
    } else {
        size
    };

    (first..size).step_by(step as usize).map(move |at| {
        let block = Block {
            key: objects.key(file, at),
            start: at % objects.object_bytes,
            bytes: step.min(size - at),
        };
        (at, block)
    })
}

/// Whole batches from a remote segment.
#[derive(Clone, Debug)]
pub struct RemoteBatches {
    /// Their bytes, in pieces of blocks.
    pub pieces: Vec<Bytes>,
    /// The offset behind the last.
    pub end_offset: i64,
    /// The position behind the last.
    pub end_position: u64,
    /// Whether any belongs to a transaction.
    pub has_transactions: bool,
}

/// Reads one segment. It holds its latest blocks, so it makes progress however small a cache is.
pub struct SegmentReader<'a, S: ?Sized> {
    objects: &'a SegmentObjects,
    source: &'a S,
    held: VecDeque<(RemoteFile, u64, Bytes)>,
}

impl<'a, S: BlockSource + ?Sized> SegmentReader<'a, S> {
    /// Returns a reader that has read nothing yet.
    pub fn new(objects: &'a SegmentObjects, source: &'a S) -> Self {
        Self {
            objects,
            source,
            held: VecDeque::new(),
        }
    }

    /// Returns the batches that end within `offsets`, as many as fit into `bytes_max` but at least one.
    /// `None` if there is none.
    pub async fn batches(
        &mut self,
        offsets: Range<i64>,
        bytes_max: u64,
    ) -> Result<Option<RemoteBatches>, StoreError> {
        let first = self.locate(offsets.start).await?;
        let Some(first) = first.filter(|first| first.last_offset < offsets.end) else {
            return Ok(None);
        };

        let is_transactional = |batch: &BatchEntry| {
            batch
                .header
                .is_some_and(|header| header.attributes.is_transactional())
        };
        let mut last = first;
        let mut has_transactions = is_transactional(&first);
        while let Some(next) = self.batch_at(last.end()).await?
            && next.last_offset < offsets.end
            && next.end() - first.position <= bytes_max
        {
            has_transactions |= is_transactional(&next);
            last = next;
        }

        let pieces = self
            .pieces(RemoteFile::Log, first.position..last.end())
            .await?;
        Ok(Some(RemoteBatches {
            pieces,
            end_offset: last.next_offset(),
            end_position: last.end(),
            has_transactions,
        }))
    }

    /// Returns the first record from `start_offset` on whose timestamp is at least `timestamp`. `run` carries out
    /// the search within a batch.
    pub async fn find_timestamp<F: Future<Output = io::Result<Option<RecordPosition>>>>(
        &mut self,
        timestamp: i64,
        start_offset: i64,
        run: impl Fn(BatchSearch) -> F,
    ) -> Result<Option<RecordPosition>, StoreError> {
        // An entry of the time index has a timestamp in 8 bytes, and then an offset relative to the segment's start.
        let is_low = |entry: &[u8]| number(&entry[..8]) <= timestamp;
        let (_, entry) = self
            .bisect(RemoteFile::TimeIndex, TIME_ENTRY_BYTES, is_low)
            .await?;
        let hint = self
            .objects
            .offsets
            .start
            .saturating_add(entry.map_or(0, |entry| number(&entry[8..])));

        let mut next = self.locate(hint.max(start_offset)).await?;
        while let Some(batch) = next {
            if batch.max_timestamp >= timestamp {
                let bytes = self
                    .read(RemoteFile::Log, batch.position..batch.end())
                    .await?;
                let search = BatchSearch {
                    batch,
                    bytes,
                    timestamp,
                    start_offset,
                };
                let found = run(search).await;
                if let Some(found) =
                    found.map_err(|what| self.damaged(RemoteFile::Log, batch.position, what))?
                {
                    return Ok(Some(found));
                }
            }
            next = self.batch_at(batch.end()).await?;
        }
        Ok(None)
    }

    /// Adds the aborted transactions whose markers are within `markers` and that began below `end_offset`.
    /// Breaks if no later segment can have another.
    pub async fn collect_aborted(
        &mut self,
        markers: Range<i64>,
        end_offset: i64,
        found: &mut Vec<AbortedTransaction>,
    ) -> Result<ControlFlow<()>, StoreError> {
        let file = RemoteFile::TransactionIndex;
        let size = TRANSACTION_ENTRY_BYTES;
        let is_low = |entry: &[u8]| {
            AbortedTransaction::from_bytes(entry)
                .is_some_and(|aborted| aborted.last_offset < markers.start)
        };
        let (first, _) = self.bisect(file, size, is_low).await?;

        for at in (first..self.objects.size(file) / size).map(|number| number * size) {
            let entry = AbortedTransaction::from_bytes(&self.read(file, at..at + size).await?);
            let entry =
                entry.ok_or_else(|| self.damaged(file, at, "invalid aborted transaction entry"))?;
            if entry.last_offset >= markers.end {
                break;
            }
            if entry.first_offset < end_offset {
                found.push(entry);
            }
            if entry.last_stable_offset >= end_offset {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Returns the state of a replica that goes on behind this segment.
    pub async fn state_at_end(&mut self, log_start_offset: i64) -> Result<TierStart, StoreError> {
        let epochs = self.whole(RemoteFile::LeaderEpochs).await?;
        let producers = self.whole(RemoteFile::Snapshot).await?;
        TierStart::parse(
            log_start_offset..self.objects.offsets.end,
            &epochs,
            &producers,
        )
        .map_err(|error| StoreError::Damaged {
            key: self.objects.folder.clone(),
            what: error.to_string(),
        })
    }

    /// Reads all files. Checks the batches' checksums and offsets, and that the indexes lead to batches.
    pub async fn verify(&mut self) -> Result<(), StoreError> {
        let Range { start, end } = self.objects.offsets;
        let offsets = self.whole(RemoteFile::OffsetIndex).await?;
        let times = self.whole(RemoteFile::TimeIndex).await?;
        // The last 4 bytes of an entry are its value. The offset index maps a relative offset to a position, and the
        // time index maps a timestamp to a relative offset.
        let entries = |index: &Bytes, size: u64| {
            let set = index
                .chunks_exact(size as usize)
                .filter(|entry| !is_unused(entry));
            let halves = set.map(|entry| entry.split_at(entry.len() - 4));
            halves
                .map(|(key, value)| (number(key), number(value)))
                .collect::<VecDeque<_>>()
        };
        let mut offsets = entries(&offsets, OFFSET_ENTRY_BYTES);
        let mut times = entries(&times, TIME_ENTRY_BYTES);

        let mut position = 0;
        let mut next_offset = start;
        let mut max_timestamp = -1;
        while let Some(batch) = self.batch_at(position).await? {
            let bytes = self.read(RemoteFile::Log, position..batch.end()).await?;
            let checked = AnyBatch::parse(&bytes).and_then(|batch| batch.check_crc());
            checked.map_err(|error| self.damaged(RemoteFile::Log, position, error))?;
            if batch.base_offset < next_offset {
                return Err(self.damaged(
                    RemoteFile::Log,
                    position,
                    "offsets are not in ascending order",
                ));
            }

            max_timestamp = max_timestamp.max(batch.max_timestamp);
            // Each index entry is dropped at the batch that it names. One that is left at the end
            // matches no batch.
            offsets.pop_front_if(|(offset, at)| {
                *at == position as i64 && *offset >= batch.base_offset - start
            });
            times.pop_front_if(|(timestamp, offset)| {
                *timestamp == max_timestamp && *offset <= batch.last_offset - start
            });
            position = batch.end();
            next_offset = batch.next_offset();
        }

        for (file, left) in [
            (RemoteFile::OffsetIndex, offsets),
            (RemoteFile::TimeIndex, times),
        ] {
            if !left.is_empty() {
                let what = "an index entry matches no batch".to_owned();
                return Err(StoreError::Damaged {
                    key: self.objects.key(file, 0),
                    what,
                });
            }
        }

        // The transaction index, the leader epochs and the producer snapshot only have to parse.
        let _ = self
            .collect_aborted(start..end, i64::MAX, &mut Vec::new())
            .await?;
        self.state_at_end(start).await.map(drop)
    }

    /// Returns the first batch whose last offset is at least `offset`.
    async fn locate(&mut self, offset: i64) -> Result<Option<BatchEntry>, StoreError> {
        let relative = offset - self.objects.offsets.start;
        let mut position = 0;
        if relative > 0 {
            let is_low = |entry: &[u8]| number(&entry[..4]) <= relative;
            let (_, entry) = self
                .bisect(RemoteFile::OffsetIndex, OFFSET_ENTRY_BYTES, is_low)
                .await?;
            position = entry.map_or(0, |entry| number(&entry[4..]) as u64);
        }

        // A wrong index leads into the middle of a batch, or past the offset, where a reader would skip records.
        let indexed = self.batch_at(position).await;
        let is_astray = match &indexed {
            Ok(batch) => batch.is_none_or(|batch| batch.base_offset > offset),
            Err(error) => matches!(error, StoreError::Damaged { .. }),
        };
        let mut next = if position > 0 && is_astray {
            self.batch_at(0).await?
        } else {
            indexed?
        };

        while let Some(batch) = next.filter(|batch| batch.last_offset < offset) {
            next = self.batch_at(batch.end()).await?;
        }
        Ok(next)
    }

    async fn batch_at(&mut self, position: u64) -> Result<Option<BatchEntry>, StoreError> {
        let file = RemoteFile::Log;
        let size = self.objects.size(RemoteFile::Log);
        if position >= size {
            return Ok(None);
        }

        let head = self
            .read(
                file,
                position..size.min(position + BatchHeader::SIZE as u64),
            )
            .await?;
        match BatchEntry::parse(position, &head) {
            Ok(batch)
                if batch.end() <= size && self.objects.offsets.contains(&batch.last_offset) =>
            {
                Ok(Some(batch))
            }
            Ok(_) => Err(self.damaged(
                file,
                position,
                "the batch extends past the end of its segment",
            )),
            Err(what) => Err(self.damaged(file, position, what)),
        }
    }

    /// Returns how many entries at the front of an index are low, and the last of them.
    async fn bisect(
        &mut self,
        file: RemoteFile,
        entry_bytes: u64,
        is_low: impl Fn(&[u8]) -> bool,
    ) -> Result<(u64, Option<Bytes>), StoreError> {
        let mut low = 0_u64;
        let mut high = self.objects.size(file) / entry_bytes;
        let mut found = None;
        while low < high {
            let middle = low.midpoint(high);
            let entry = self
                .read(file, middle * entry_bytes..(middle + 1) * entry_bytes)
                .await?;
            if !is_unused(&entry) && is_low(&entry) {
                low = middle + 1;
                found = Some(entry);
            } else {
                high = middle;
            }
        }
        Ok((low, found))
    }

    async fn whole(&mut self, file: RemoteFile) -> Result<Bytes, StoreError> {
        self.read(file, 0..self.objects.size(file)).await
    }

    async fn read(&mut self, file: RemoteFile, range: Range<u64>) -> Result<Bytes, StoreError> {
        let mut pieces = self.pieces(file, range).await?;
        Ok(if pieces.len() == 1 {
            pieces.swap_remove(0)
        } else {
            pieces.concat().into()
        })
    }

    async fn pieces(
        &mut self,
        file: RemoteFile,
        mut range: Range<u64>,
    ) -> Result<Vec<Bytes>, StoreError> {
        let mut pieces = Vec::new();
        while !range.is_empty() {
            let mut piece = self.rest_of_block(file, range.start).await?;
            piece.truncate((range.end - range.start) as usize);
            range.start += piece.len() as u64;
            pieces.push(piece);
        }
        Ok(pieces)
    }

    async fn rest_of_block(
        &mut self,
        file: RemoteFile,
        position: u64,
    ) -> Result<Bytes, StoreError> {
        for (of, start, bytes) in &self.held {
            if *of == file && (*start..start + bytes.len() as u64).contains(&position) {
                return Ok(bytes.slice((position - start) as usize..));
            }
        }

        let block = blocks(self.objects, file, position).next();
        let (start, block) =
            block.ok_or_else(|| self.damaged(file, position, "unexpected end of file"))?;
        let bytes = self.source.block(block).await?;
        self.held.truncate(REMOTE_BLOCKS_HELD_MAX - 1);
        self.held.push_front((file, start, bytes.clone()));
        Ok(bytes.slice((position - start) as usize..))
    }

    fn damaged(&self, file: RemoteFile, position: u64, what: impl std::fmt::Display) -> StoreError {
        let what = format!("at byte {}: {what}", position % self.objects.object_bytes);
        StoreError::Damaged {
            key: self.objects.key(file, position),
            what,
        }
    }
}

/// Kafka allocates index files ahead: zeros behind the last entry are no entries.
fn is_unused(entry: &[u8]) -> bool {
    entry.iter().all(|byte| *byte == 0)
}

fn number(big_endian: &[u8]) -> i64 {
    big_endian
        .iter()
        .fold(0, |number, byte| number << 8 | i64::from(*byte))
}

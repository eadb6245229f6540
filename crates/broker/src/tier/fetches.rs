//! Remote records for fetch requests.
//!
//! A read is a task of its own, and its result waits for the request that started it or for the client's next
//! one. So a response with local records never waits for the store, and a store that is slower than
//! `remote.fetch.max.wait.ms` still delivers.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use klamm_layout::store::{Bytes, StoreError};
use klamm_log::remote::Block;
use klamm_metadata::TopicIdPartition;
use klamm_net::{FileSlice, FileSource};
use klamm_protocol::ErrorCode;
use klamm_replica::FetchParams;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::counters::Figure;
use super::{Tier, TierError, id_of};
use crate::environment::TaskThread;
use crate::limits::{TIER_FETCH_BYTES_MAX, TIER_RETRY_MS, TIER_UNCLAIMED_MS_MAX};
use crate::replicas::partition::{FetchedPartition, Isolation, Partition, Reader};

/// The part of a request that concerns one partition.
pub(crate) struct RemoteFetchParams<'a> {
    /// Its `max_bytes` is the size of the read, and should be the same when the client asks again.
    pub(crate) wanted: FetchParams,
    pub(crate) reader: Reader,
    /// The bytes left in the response; `None` if it is empty and takes a batch of any size.
    pub(crate) room: Option<usize>,
    /// `None` without tiered storage.
    pub(crate) tier: Option<&'a Tier>,
    /// Notified when a read has ended.
    pub(crate) woken: Option<&'a Arc<Notify>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    partition: TopicIdPartition,
    leader_epoch: i32,
    offset: i64,
    bytes_max: i32,
    is_read_committed: bool,
}

enum Read {
    Running(Vec<Weak<Notify>>),
    Done(Instant, Outcome),
}

enum Outcome {
    Records(FileSlice, Vec<klamm_log::AbortedTransaction>),
    /// The store has no batch below this offset.
    NothingBelow(i64),
    Failed,
}

#[derive(Default)]
pub(super) struct Fetches {
    reads: BTreeMap<Key, Read>,
    started: usize,
    warned_at: Option<Instant>,
}

impl Fetches {
    pub(super) fn pending(&self) -> usize {
        self.reads
            .values()
            .filter(|read| matches!(read, Read::Running(_)))
            .count()
    }

    /// Drops the results that no client has come back for within this time.
    pub(super) fn drop_unclaimed(&mut self, age_ms: u64) {
        let age = Duration::from_millis(age_ms);
        self.reads
            .retain(|_, read| !matches!(read, Read::Done(at, _) if at.elapsed() > age));
    }
}

impl RemoteFetchParams<'_> {
    /// Completes the answer for a partition whose fetch offset is remote. The answer stays `is_remote` if the
    /// reader may see records that it does not get yet. The caller then counts the partition as waiting for the tier.
    pub(crate) fn serve(&self, partition: &Arc<Partition>, fetched: &mut FetchedPartition) {
        let is_read_committed = matches!(
            self.reader,
            Reader::Consumer {
                isolation: Isolation::ReadCommitted,
                ..
            }
        );
        let end_offset = if is_read_committed {
            fetched.last_stable_offset
        } else {
            fetched.high_watermark
        };
        let key = Key {
            partition: id_of(partition),
            leader_epoch: partition.leadership().leader_epoch,
            offset: self.wanted.fetch_offset,
            bytes_max: self.wanted.max_bytes.clamp(0, TIER_FETCH_BYTES_MAX),
            is_read_committed,
        };

        // No read begins if the reader may not see the offset yet, or the response is full.
        let outcome = match self.tier {
            _ if key.offset >= end_offset || self.room == Some(0) => None,
            Some(tier) => self.claim(tier.clone(), partition, key, end_offset),
            None => Some(Outcome::Failed),
        };
        // A reader at the visible end waits for that end to move, and not for the tier.
        fetched.is_remote = outcome.is_none() && key.offset < end_offset;

        match outcome {
            None => {}
            Some(Outcome::Failed) => fetched.error_code = ErrorCode::KAFKA_STORAGE_ERROR,
            Some(Outcome::Records(slice, aborted)) => {
                partition.reader().add_remote_slice(
                    slice,
                    is_read_committed.then_some(&aborted[..]),
                    fetched,
                );
            }
            // Compaction has left the store no batch for this fetch, so it goes on after the gap. An epoch of -1 skips
            // the check for divergence, which was meant for the original offset.
            Some(Outcome::NothingBelow(fetch_offset)) => {
                let wanted = FetchParams {
                    fetch_offset,
                    last_fetched_epoch: -1,
                    ..self.wanted
                };
                let bytes_max = self.room.unwrap_or(usize::MAX).min(key.bytes_max as usize);
                let min_one_batch = self.room.is_none();
                *fetched = partition
                    .reader()
                    .fetch(&wanted, bytes_max, min_one_batch, self.reader);
            }
        }
    }

    /// Takes the read's result if it has ended and fits the response. Starts the read if there is
    /// none.
    fn claim(
        &self,
        tier: Tier,
        partition: &Arc<Partition>,
        key: Key,
        end_offset: i64,
    ) -> Option<Outcome> {
        let state = tier.state.clone();
        let waiter = self.woken.map(Arc::downgrade);
        let mut fetches = state.fetches.lock();
        match fetches.reads.get_mut(&key) {
            Some(Read::Running(waiters)) => {
                // This drops the requests that have ended, and keeps one that asks again from being listed twice.
                waiters.retain(|other| {
                    other.strong_count() > 0 && waiter.as_ref().is_none_or(|own| !own.ptr_eq(other))
                });
                waiters.extend(waiter);
            }
            // A result that does not fit this response waits for the next request.
            Some(Read::Done(_, Outcome::Records(slice, _)))
                if self.room.is_some_and(|room| room < slice.length) => {}
            Some(Read::Done(..)) => {
                // The entry was just seen under the same lock, so this always matches.
                let Read::Done(_, outcome) = fetches.reads.remove(&key)? else {
                    return None;
                };
                return Some(outcome);
            }
            None => {
                // At the limit, unclaimed results are dropped early. If that frees no place, no read begins until the
                // client asks again.
                let reads_max = state.config().pending_reads_max as usize;
                if fetches.reads.len() >= reads_max {
                    fetches.drop_unclaimed(TIER_RETRY_MS);
                }
                if fetches.reads.len() < reads_max {
                    fetches
                        .reads
                        .insert(key, Read::Running(waiter.into_iter().collect()));
                    // The index wraps around, so the workers get the reads in turn.
                    fetches.started += 1;
                    let place = TaskThread::Worker(fetches.started);
                    let partition = partition.clone();
                    let environment = tier.replicas.node().environment().clone();
                    environment.spawn(place, move || tier.run_read(partition, key, end_offset));
                }
            }
        }
        None
    }
}

impl Tier {
    /// Reads from the store, leaves the outcome for `claim`, and then loads the next blocks into the cache.
    async fn run_read(self, partition: Arc<Partition>, key: Key, end_offset: i64) {
        self.count(&partition, Figure::FetchRequests, 1);
        let (outcome, ahead) = match self.read_for(&partition, key, end_offset).await {
            Ok(read) => read,
            Err(error) => {
                self.note_failed_read(&partition, key.offset, &error);
                // Some clients retry at once, so the failure is reported after a pause.
                tokio::time::sleep(Duration::from_millis(TIER_RETRY_MS / 4)).await;
                (Outcome::Failed, Vec::new())
            }
        };

        // The request goes on in the local log, and would lose this outcome if it had to wait for the disk there. So
        // the same fetch is made here first, only to fill the page cache.
        if let Outcome::NothingBelow(fetch_offset) = outcome {
            let wanted = FetchParams {
                fetch_offset,
                max_bytes: key.bytes_max,
                current_leader_epoch: key.leader_epoch,
                // These three are unset, as in a consumer's fetch.
                last_fetched_epoch: -1,
                log_start_offset: -1,
                high_watermark: i64::MAX,
            };
            let reader = Reader::Consumer {
                isolation: Isolation::from_wire(key.is_read_committed.into()),
                from_follower: true,
            };
            drop(partition.reader().fetch_with_help(wanted, reader).await);
        }

        // The next blocks are reserved now, but loaded only after the waiting requests are woken.
        let ahead: Vec<_> = ahead
            .into_iter()
            .filter_map(|block| self.state.cache.read_ahead(block))
            .collect();

        let running = self
            .state
            .fetches
            .lock()
            .reads
            .insert(key, Read::Done(Instant::now(), outcome));
        if let Some(Read::Running(waiters)) = running {
            for waiter in waiters.iter().filter_map(Weak::upgrade) {
                waiter.notify_one();
            }
        }

        join_all(ahead).await;
    }

    /// Returns the outcome of a read, and the blocks of the store that its reader will need next.
    async fn read_for(
        &self,
        partition: &Partition,
        key: Key,
        end_offset: i64,
    ) -> Result<(Outcome, Vec<Block>), TierError> {
        let slot = self.state.reads.take().await;
        let (batches, ahead) = match self
            .batches(partition, key.offset..end_offset, key.bytes_max as u64)
            .await?
        {
            Ok(found) => found,
            Err(offset) => return Ok((Outcome::NothingBelow(offset), Vec::new())),
        };
        let aborted = if key.is_read_committed && batches.has_transactions {
            self.aborted(partition, key.offset..batches.end_offset)
                .await?
        } else {
            Vec::new()
        };
        // The slots bound the reads of the store, so none is held during the wait for the quota.
        drop(slot);

        let length: usize = batches.pieces.iter().map(Bytes::len).sum();
        let waited_ms = self
            .state
            .fetch_quota
            .spend(length as u64, &*self.replicas.node().environment().clock)
            .await;
        self.count(partition, Figure::FetchThrottleMs, waited_ms);
        self.count(partition, Figure::FetchBytes, length as u64);

        let slice = FileSlice {
            source: Arc::new(Pieces(batches.pieces)),
            position: 0,
            length,
        };
        Ok((Outcome::Records(slice, aborted), ahead))
    }

    fn note_failed_read(&self, partition: &Partition, offset: i64, error: &TierError) {
        // Retention deleted the offset during the read, which is no failure of the store.
        if offset < partition.log_start_offset() {
            return;
        }

        self.count(partition, Figure::FetchErrors, 1);
        if let TierError::Store(StoreError::Damaged { key, .. }) = error {
            self.state.cache.forget(key);
        }

        let warned_at = &mut self.state.fetches.lock().warned_at;
        if warned_at.is_none_or(|at| at.elapsed() > Duration::from_millis(TIER_UNCLAIMED_MS_MAX)) {
            *warned_at = Some(Instant::now());
            tracing::warn!(
                "{}: cannot read offset {offset} from tiered storage: {error}",
                partition.name()
            );
        }
    }
}

/// Batches in memory that are sent like a file.
struct Pieces(Vec<Bytes>);

impl FileSource for Pieces {
    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn is_cached(&self, _: u64, _: usize) -> bool {
        true
    }

    fn prefetch(&self, _: u64, _: usize) {}

    fn in_memory(&self, position: u64) -> Option<&[u8]> {
        let mut skipped = position as usize;
        for piece in &self.0 {
            if skipped < piece.len() {
                return Some(&piece[skipped..]);
            }
            skipped -= piece.len();
        }
        None
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        io::Read::read(&mut self.in_memory(position).unwrap_or_default(), buffer)
    }
}

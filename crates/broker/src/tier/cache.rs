//! Blocks from the store in memory, within `klamm.remote.cache.bytes`. Readers of one block share a request.
//!
//! Blocks that were read ahead take at most half of the cache and are evicted last. Otherwise many readers
//! would push out each other's next blocks, and fetch them twice.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use klamm_layout::store::{Bytes, RemoteStore, StoreError};
use klamm_log::remote::{Block, BlockSource};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::limits::TIER_UNCLAIMED_MS_MAX;

/// Counted for each entry beside its bytes, so that tiny blocks are bounded too.
const ENTRY_BYTES: u64 = 512;

type Content = Arc<OnceCell<Result<Bytes, StoreError>>>;

pub(super) struct Cache {
    store: Arc<dyn RemoteStore>,
    bytes_max: u64,
    entries: Mutex<Entries>,
}

/// The order of eviction: used blocks before those read ahead, each from the oldest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Used(u64),
    Ahead(Instant, u64),
}

#[derive(Default)]
struct Entries {
    by_block: BTreeMap<Block, (Rank, Content)>,
    by_rank: BTreeMap<Rank, Block>,
    bytes: u64,
    bytes_ahead: u64,
    turn: u64,
}

impl Entries {
    fn remove(&mut self, block: &Block) -> Option<Content> {
        let (rank, content) = self.by_block.remove(block)?;
        self.by_rank.remove(&rank);
        self.bytes -= block.bytes + ENTRY_BYTES;
        if let Rank::Ahead(..) = rank {
            self.bytes_ahead -= block.bytes;
        }
        Some(content)
    }

    fn touch(&mut self, block: &Block, rank: impl FnOnce(u64) -> Rank, bytes_max: u64) -> Content {
        let content = self.remove(block).unwrap_or_default();
        let rank = rank(self.turn);
        self.turn += 1;

        self.bytes += block.bytes + ENTRY_BYTES;
        if let Rank::Ahead(..) = rank {
            self.bytes_ahead += block.bytes;
        }
        self.by_rank.insert(rank, block.clone());
        self.by_block.insert(block.clone(), (rank, content.clone()));

        while self.bytes > bytes_max
            && let Some((_, oldest)) = self.by_rank.pop_first()
        {
            self.remove(&oldest);
        }
        content
    }

    /// Drops blocks that were read ahead for a consumer that has stopped.
    fn drop_unclaimed(&mut self) {
        while let Some((Rank::Ahead(since, _), block)) =
            self.by_rank.range(Rank::Used(u64::MAX)..).next()
            && since.elapsed() > Duration::from_millis(TIER_UNCLAIMED_MS_MAX)
        {
            self.remove(&block.clone());
        }
    }
}

impl Cache {
    pub(super) fn new(store: Arc<dyn RemoteStore>, bytes_max: u64) -> Self {
        Self {
            store,
            bytes_max,
            entries: Mutex::default(),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.entries.lock().bytes
    }

    /// Returns the work that loads a block before it is needed; `None` if it is cached, or there is
    /// no room.
    pub(super) fn read_ahead(&self, block: Block) -> Option<impl Future<Output = ()> + '_> {
        let mut entries = self.entries.lock();
        entries.drop_unclaimed();
        if entries.by_block.contains_key(&block)
            || entries.bytes_ahead + block.bytes > self.bytes_max / 2
        {
            return None;
        }

        let content = entries.touch(
            &block,
            |turn| Rank::Ahead(Instant::now(), turn),
            self.bytes_max,
        );
        Some(async move { drop(self.load(block, content).await) })
    }

    /// Forgets a segment's blocks, so that a repaired object is read again.
    pub(super) fn forget(&self, key: &str) {
        let mut entries = self.entries.lock();
        let blocks: Vec<_> = entries
            .by_block
            .keys()
            .filter(|block| block.key.starts_with(key))
            .cloned()
            .collect();
        for block in &blocks {
            entries.remove(block);
        }
    }

    async fn load(&self, block: Block, content: Content) -> Result<Bytes, StoreError> {
        let loaded = content
            .get_or_init(|| self.store.block(block.clone()))
            .await
            .clone();
        // A failure is not cached, so the next reader asks the store again.
        loaded.inspect_err(|_| drop(self.entries.lock().remove(&block)))
    }
}

impl BlockSource for Cache {
    async fn block(&self, block: Block) -> Result<Bytes, StoreError> {
        let content = self
            .entries
            .lock()
            .touch(&block, Rank::Used, self.bytes_max);
        self.load(block, content).await
    }
}

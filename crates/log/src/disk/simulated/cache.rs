//! The simulated disk's page cache. Everything is in it until it is first dropped.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use super::SimulatedDisk;
use super::nodes::NodeId;

/// Pages are small, so that the small files of tests have several.
const PAGE_BYTES: u64 = 512;

/// Runs before each read that needs the device.
type Wait = Arc<dyn Fn() + Send + Sync>;

#[derive(Default)]
pub(super) struct Cache {
    /// The pages that were read or written since the latest drop. `None` before the first.
    pages: Option<BTreeSet<(NodeId, u64)>>,
    pub(super) wait: Option<Wait>,
}

impl SimulatedDisk {
    /// Empties the page cache. No byte is lost by that, synced or not.
    pub fn drop_caches(&self) {
        self.0.lock().cache.pages = Some(BTreeSet::new());
    }

    /// Has `wait` called before each read of pages that are not cached. It runs on the reading thread, and may block
    /// it as a slow device does.
    pub fn before_cold_reads(&self, wait: impl Fn() + Send + Sync + 'static) {
        self.0.lock().cache.wait = Some(Arc::new(wait));
    }
}

impl Cache {
    pub(super) fn has(&self, file: NodeId, bytes: Range<u64>) -> bool {
        self.pages
            .as_ref()
            .is_none_or(|pages| pages_of(bytes).all(|page| pages.contains(&(file, page))))
    }

    pub(super) fn add(&mut self, file: NodeId, bytes: Range<u64>) {
        if let Some(pages) = &mut self.pages {
            pages.extend(pages_of(bytes).map(|page| (file, page)));
        }
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cache")
    }
}

/// Returns the numbers of the pages that hold these bytes.
pub fn pages_of(bytes: Range<u64>) -> Range<u64> {
    if bytes.is_empty() {
        return 0..0;
    }
    bytes.start / PAGE_BYTES..bytes.end.div_ceil(PAGE_BYTES)
}

//! Caches the file positions at which recent reads ended. A fetch that continues at one of them
//! needs no index lookup.

use klamm_log::sync::Mutex;
use klamm_log::{ReadHint, Slice};

/// Must be cleared whenever the log's files change, as in a truncation or a repair.
#[derive(Default)]
pub(super) struct ReadHints(Mutex<HintRing>);

#[derive(Default)]
struct HintRing {
    hints: [Option<RecentRead>; READ_HINTS],
    /// The slot that the next hint overwrites.
    oldest: usize,
}

/// The number of readers at different offsets that a partition serves without a lookup.
const READ_HINTS: usize = 4;

#[derive(Clone, Copy)]
struct RecentRead {
    end_offset: i64,
    hint: ReadHint,
}

impl ReadHints {
    pub(super) fn get(&self, offset: i64) -> Option<ReadHint> {
        let recent = self.0.lock();
        recent
            .hints
            .iter()
            .flatten()
            .find(|read| read.end_offset == offset)
            .map(|read| read.hint)
    }

    pub(super) fn put(&self, slice: &Slice) {
        let Some(hint) = slice.next else { return };
        let mut recent = self.0.lock();
        let HintRing { hints, oldest } = &mut *recent;
        if !hints
            .iter()
            .flatten()
            .any(|read| read.end_offset == slice.end_offset)
        {
            hints[*oldest] = Some(RecentRead {
                end_offset: slice.end_offset,
                hint,
            });
            *oldest = (*oldest + 1) % hints.len();
        }
    }

    pub(super) fn clear(&self) {
        *self.0.lock() = HintRing::default();
    }
}

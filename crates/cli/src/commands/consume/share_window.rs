//! Decides how many records a member of a share group acquires next: sans-IO.
//!
//! A record that is acquired and not printed loses one of its deliveries, and becomes a dead-letter record if that was
//! its last. `--max-count` says how many are needed. The reader of a pipe does not, and may exit after any record. So
//! a pipe gets single records at first, and larger fetches only in proportion to what it has read.

/// `head` and similar readers exit within this many records.
const SINGLE_RECORDS: u64 = 100;
/// A later fetch has one record for this many that were printed.
const PRINTED_PER_ACQUIRED: u64 = 32;

pub(super) struct ShareWindow {
    is_pipe: bool,
    printed: u64,
    /// Whether the last records included a redelivered one. More may follow, and may be on their last delivery.
    has_seen_redelivery: bool,
}

impl ShareWindow {
    pub(super) fn new(is_pipe: bool) -> Self {
        Self {
            is_pipe,
            printed: 0,
            has_seen_redelivery: false,
        }
    }

    pub(super) fn note_printed(&mut self, count: usize, has_redelivery: bool) {
        self.printed += count as u64;
        self.has_seen_redelivery = has_redelivery;
    }

    /// Whether the output may well close after the next record.
    pub(super) fn is_cautious(&self) -> bool {
        self.is_pipe && (self.printed <= SINGLE_RECORDS || self.has_seen_redelivery)
    }

    /// Returns the limit of the next fetch, if `left` records are still wanted; `None` if all will be printed.
    pub(super) fn records_max(&self, left: Option<u64>) -> Option<u64> {
        if self.is_cautious() {
            return Some(1);
        }
        let for_pipe = self.is_pipe.then_some(self.printed / PRINTED_PER_ACQUIRED);
        for_pipe.into_iter().chain(left).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pipe_or_a_count_limits_a_fetch() {
        let file = ShareWindow::new(/* is_pipe */ false);
        assert_eq!(file.records_max(None), None);
        assert_eq!(file.records_max(Some(7)), Some(7));

        let mut pipe = ShareWindow::new(/* is_pipe */ true);
        pipe.note_printed(100, /* has_redelivery */ false);
        assert_eq!(pipe.records_max(Some(7)), Some(1));
        pipe.note_printed(3100, /* has_redelivery */ false);
        assert_eq!(pipe.records_max(None), Some(100));
        assert_eq!(pipe.records_max(Some(7)), Some(7));
        pipe.note_printed(1, /* has_redelivery */ true);
        assert_eq!(pipe.records_max(None), Some(1));
    }
}

//! Warns when retention has overtaken the mirror.
//!
//! The consumer then goes on at the log start, which looks like the gaps of compaction and aborted
//! transactions. Only a gap before the log start is a loss.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use klamm_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};
use klamm_connect::Background;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::limits::GAP_INTERVAL;
use crate::tail::list_offsets;

/// The widest unchecked gap of each partition.
type UncheckedGaps = Arc<Mutex<BTreeMap<TopicPartition, Range<i64>>>>;

pub(super) struct Gaps {
    unchecked: UncheckedGaps,
    _checking: Background,
}

impl Gaps {
    pub(super) fn start(flow: String, source: Admin) -> Self {
        let unchecked = UncheckedGaps::default();
        let checking = Background::spawn(Box::pin(keep_checking(
            flow,
            source,
            Arc::clone(&unchecked),
        )));
        Self {
            unchecked,
            _checking: checking,
        }
    }

    /// Notes offsets that the consumer has passed over. A single one is usually a transaction marker.
    pub(super) fn note(&self, partition: &TopicPartition, gap: Range<i64>) {
        let width = |gap: &Range<i64>| gap.end - gap.start;
        let mut unchecked = self.unchecked.lock();
        if width(&gap) > unchecked.get(partition).map_or(1, width) {
            unchecked.insert(partition.clone(), gap);
        }
    }
}

async fn keep_checking(flow: String, source: Admin, unchecked: UncheckedGaps) {
    loop {
        sleep(GAP_INTERVAL).await;
        let names: Vec<_> = unchecked.lock().keys().cloned().collect();
        // A gap stays unchecked until its log start is known.
        let starts = list_offsets(
            &source,
            &names,
            OffsetSpec::Earliest,
            IsolationLevel::ReadUncommitted,
        )
        .await;

        for (name, log_start) in starts.unwrap_or_default() {
            if let Some(gap) = unchecked
                .lock()
                .remove(&name)
                .filter(|gap| gap.start < log_start)
            {
                let first = gap.start;
                let last = gap.end.min(log_start) - 1;
                tracing::warn!(
                    "{flow}: offsets {first} to {last} of {name} were deleted before they were copied"
                );
            }
        }
    }
}

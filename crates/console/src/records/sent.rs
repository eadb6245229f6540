//! Looks for the copies of dead letters with the visitor's own permissions, and notes their receipts.
//!
//! A copy is the record that a redrive has written. A receipt is the console's note of that.

use klamm_backlog::dead_letters::{CopySearch, FoundCopy, LetterId, SearchBounds};
use tokio::time::timeout;

use crate::limits::{
    COPY_SEARCH_RECORDS_MAX, COPY_SEARCH_TIME, COPY_SEARCH_TOPICS_MAX, DECOMPRESSED_BYTES_MAX,
};
use crate::visit::Visit;
use crate::visit::receipts::Receipt;

const BOUNDS: SearchBounds = SearchBounds {
    topics_max: COPY_SEARCH_TOPICS_MAX,
    offsets_max: COPY_SEARCH_RECORDS_MAX,
    batch_bytes_max: DECOMPRESSED_BYTES_MAX,
};

/// Returns whether all records that could be a copy were read.
pub(crate) async fn find_copies(visit: &Visit, search: &CopySearch) -> bool {
    let receipts = &visit.console.receipts;
    let mut note = |letter: &LetterId, copy: FoundCopy| {
        let receipt = Receipt::Sent {
            partition: copy.partition,
            offset: Some(copy.offset),
            time_ms: copy.timestamp_ms,
        };
        receipts.set(letter, Some(receipt));
    };

    // The client `bulk` has its own connections, so pages do not queue behind these fetches.
    let searching = search.run(&visit.cluster.bulk, BOUNDS, &mut note);
    matches!(timeout(COPY_SEARCH_TIME, searching).await, Ok(Ok(true)))
}

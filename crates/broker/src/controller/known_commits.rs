//! The high watermark that each replica of the metadata log has learnt.
//!
//! The only voter of a quorum has no successor. Before it stops, it waits until the observers know its last
//! records to be committed. Otherwise they would list its fenced broker until it is back.

use std::collections::BTreeMap;

use klamm_quorum::message::FetchRequest;

/// A replica that has not fetched for this long is not waited for.
const SILENCE_MS_MAX: i64 = 2000;

/// The latest Fetch of each replica, by node id.
#[derive(Default)]
pub(super) struct KnownCommits(BTreeMap<i32, LastFetch>);

struct LastFetch {
    high_watermark: i64,
    at_ms: i64,
}

impl KnownCommits {
    pub(super) fn on_fetch(&mut self, request: &FetchRequest, now_ms: i64) {
        // A fetch without a replica id says nothing about any replica's progress.
        if request.replica.id < 0 {
            return;
        }
        let high_watermark = request.high_watermark.min(request.offset);
        self.0.insert(
            request.replica.id,
            LastFetch {
                high_watermark,
                at_ms: now_ms,
            },
        );
    }

    pub(super) fn forget_silent(&mut self, now_ms: i64) {
        self.0
            .retain(|_, fetched| now_ms - fetched.at_ms < SILENCE_MS_MAX);
    }

    pub(super) fn is_any_below(&self, high_watermark: i64) -> bool {
        self.0
            .values()
            .any(|fetched| fetched.high_watermark < high_watermark)
    }
}

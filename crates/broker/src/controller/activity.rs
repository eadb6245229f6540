//! Counts the metadata log's appends and commits, for metrics.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::peers::PeerTraffic;

/// The work of this node's replica of the metadata log.
#[derive(Default)]
pub(crate) struct Activity {
    state: Mutex<State>,
    /// The quorum's requests to other nodes.
    pub(crate) channel: Arc<PeerTraffic>,
}

#[derive(Default)]
struct State {
    totals: ActivityTotals,
    /// The end offset and the append time of each batch that this leader has yet to commit.
    uncommitted: VecDeque<(i64, Instant)>,
}

/// Totals since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ActivityTotals {
    /// Records that it appended as the leader.
    pub(crate) appended_records: u64,
    /// Records that it fetched from a leader.
    pub(crate) fetched_records: u64,
    /// Batches that it both appended and committed as the leader.
    pub(crate) commits: u64,
    pub(crate) commit_latency: Duration,
}

impl Activity {
    pub(crate) fn totals(&self) -> ActivityTotals {
        self.state.lock().totals
    }

    pub(super) fn appended(&self, records: usize, end_offset: i64, now: Instant) {
        let mut state = self.state.lock();
        state.totals.appended_records += records as u64;
        state.uncommitted.push_back((end_offset, now));
    }

    pub(super) fn fetched(&self, records: usize) {
        self.state.lock().totals.fetched_records += records as u64;
    }

    pub(super) fn committed(&self, high_watermark: i64, now: Instant) {
        let mut state = self.state.lock();
        while let Some((_, appended_at)) = state
            .uncommitted
            .pop_front_if(|(end_offset, _)| *end_offset <= high_watermark)
        {
            state.totals.commits += 1;
            state.totals.commit_latency += now - appended_at;
        }
    }

    /// Forgets the uncommitted batches, which another leader may replace.
    pub(super) fn leader_changed(&self) {
        self.state.lock().uncommitted.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_leaders_commits_have_a_latency() {
        let activity = Activity::default();
        let start = Instant::now();
        activity.appended(2, 2, start);
        activity.appended(3, 5, start);
        activity.committed(4, start + Duration::from_millis(7));
        activity.leader_changed();
        activity.committed(9, start + Duration::from_secs(60));

        let totals = activity.totals();
        assert_eq!((totals.appended_records, totals.commits), (5, 1));
        assert_eq!(totals.commit_latency, Duration::from_millis(7));
    }
}

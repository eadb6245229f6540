//! Recent increases of counters, for the gauges that Kafka reports as rates and averages.
//!
//! Scrapes take the snapshots, so a node that is not scraped does no work.

use std::collections::VecDeque;

use parking_lot::Mutex;

/// The shortest period that an increase covers, like Kafka's `metrics.sample.window.ms`.
const WINDOW_MS: i64 = 30_000;
/// The shortest time between two snapshots, which bounds their number however many scrapers there are.
const SNAPSHOT_INTERVAL_MS: i64 = 5_000;

/// Snapshots of `N` counters, oldest first, each with its time since the node started.
pub(super) struct Window<const N: usize>(Mutex<VecDeque<(i64, [f64; N])>>);

impl<const N: usize> Default for Window<N> {
    fn default() -> Self {
        Self(Mutex::new(VecDeque::from([(0, [0.0; N])])))
    }
}

impl<const N: usize> Window<N> {
    /// Returns each counter's increase per second, since the latest snapshot that is a whole window old.
    pub(super) fn rates(&self, uptime_ms: i64, totals: [f64; N]) -> [f64; N] {
        let mut snapshots = self.0.lock();
        while snapshots
            .get(1)
            .is_some_and(|(at_ms, _)| uptime_ms - at_ms >= WINDOW_MS)
        {
            snapshots.pop_front();
        }
        if snapshots
            .back()
            .is_some_and(|(at_ms, _)| uptime_ms - at_ms >= SNAPSHOT_INTERVAL_MS)
        {
            snapshots.push_back((uptime_ms, totals));
        }

        let (since_ms, before) = snapshots[0];
        let seconds = (uptime_ms - since_ms).max(1) as f64 / 1000.0;
        std::array::from_fn(|at| (totals[at] - before[at]).max(0.0) / seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_leaves_the_window() {
        let window = Window::default();
        assert_eq!(window.rates(10_000, [100.0]), [10.0]);
        assert_eq!(window.rates(20_000, [100.0]), [5.0]);
        assert_eq!(window.rates(40_000, [100.0]), [0.0]);
        // Rare scrapes cover the whole time between them.
        assert_eq!(window.rates(140_000, [300.0]), [2.0]);
    }

    #[test]
    fn frequent_scrapes_keep_few_snapshots() {
        let window = Window::default();
        for uptime_ms in (0..100_000).step_by(10) {
            window.rates(uptime_ms, [1.0]);
        }
        assert!(window.0.lock().len() <= 8);
    }
}

//! Judges whether one worker is enough. Under a light load, waking each other costs the workers more than their
//! work does (docs/decisions/038-one-worker-for-a-light-load.md).
//!
//! Under a heavy load, connections go to the workers in turn. If the busy ones meet on a few workers, each saturated
//! worker passes one a second to an idle worker. Fetchers move in the same way, and a new one starts on the least busy
//! worker.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::RuntimeMetrics;
use tokio::time::Instant;

/// The shortest time over which the load is measured.
const WINDOW_MS: u64 = 100;
/// The load is heavy at once if the workers together are busy for this share of a window.
const BURST_PERCENT: u64 = 80;
/// Otherwise it is judged by the mean of so long a time, in which a hiccup of the machine counts for little.
const PERIOD_MS: u64 = 2000;
/// A light load becomes heavy from this share on.
const HEAVY_PERCENT: u64 = 50;
/// A heavy load becomes light below this one.
const LIGHT_PERCENT: u64 = 40;
/// The time over which the workers are compared with each other.
const COMPARISON_MS: u64 = 1000;
/// A worker is saturated from this share on.
const SATURATED_PERCENT: u64 = 80;
/// A worker is idle below this share. A connection's cost is unknown, so only an idle worker surely has room for it.
const IDLE_PERCENT: u64 = 10;
/// A new fetcher counts for this share until the next comparison has measured it. Otherwise all the fetchers that a
/// failover starts would choose the same worker.
const NEW_FETCHER_PERCENT: u64 = 25;
const NO_WORKER: usize = usize::MAX;
const NO_CONNECTION: u64 = u64::MAX;

/// The load on the workers. Callers that ask for the verdict renew it, so an idle node needs no
/// timer.
pub(crate) struct WorkerLoad {
    workers: Vec<RuntimeMetrics>,
    origin: Instant,
    next_look_ms: AtomicU64,
    is_light: AtomicBool,
    judge: Mutex<Judge>,
    /// One for each worker.
    offers: Vec<Offer>,
}

/// An idle worker's offer to take one connection from a saturated one.
struct Offer {
    idle_worker: AtomicUsize,
    /// The connection that has asked last since the offer was made.
    asker: AtomicU64,
}

/// The counters of a worker, since its start.
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    /// The busy time, without the stretch of work in progress.
    busy: Duration,
    /// How often it has fallen asleep or woken up, which is even while it works.
    changes: u64,
}

#[derive(Debug, Default)]
struct Judge {
    looked_ms: u64,
    samples: Vec<Sample>,
    period_start_ms: u64,
    period_busy: Duration,
    is_heavy: bool,
    comparison_start_ms: u64,
    /// The busy time of each worker since then.
    compared_busy: Vec<Duration>,
    /// Each worker's busy share in the last comparison, with the fetchers that were placed since. It is empty until
    /// the first comparison under a heavy load.
    percents: Vec<u64>,
}

impl WorkerLoad {
    pub(crate) fn new(workers: Vec<RuntimeMetrics>) -> Self {
        let origin = Instant::now();
        let next_look_ms = AtomicU64::new(WINDOW_MS);
        Self {
            offers: workers.iter().map(|_| Offer::none()).collect(),
            workers,
            origin,
            next_look_ms,
            is_light: AtomicBool::new(true),
            judge: Mutex::default(),
        }
    }

    pub(crate) fn busy_times(&self) -> Vec<Duration> {
        let busy = |worker: &RuntimeMetrics| worker.worker_total_busy_duration(0);
        self.workers.iter().map(busy).collect()
    }

    pub(crate) fn is_light(&self, now: Instant) -> bool {
        let now_ms = now.saturating_duration_since(self.origin).as_millis() as u64;
        let is_due = || now_ms >= self.next_look_ms.load(Relaxed);
        if is_due()
            && let Some(mut judge) = self.judge.try_lock()
            && is_due()
        {
            self.next_look_ms.store(now_ms + WINDOW_MS, Relaxed);
            let samples = self.workers.iter().map(|worker| Sample {
                busy: worker.worker_total_busy_duration(0),
                changes: worker.worker_park_unpark_count(0),
            });
            let is_light = judge.is_light(now_ms, samples.collect());
            for (offer, idle_worker) in self.offers.iter().zip(judge.compare(now_ms)) {
                offer.set(idle_worker);
            }
            if self.is_light.swap(is_light, Relaxed) != is_light {
                tracing::debug!(
                    "{} the connections",
                    if is_light {
                        "one worker serves"
                    } else {
                        "all workers serve"
                    }
                );
            }
        }
        self.is_light.load(Relaxed)
    }

    /// Returns the worker to which this connection should move, if any.
    pub(crate) fn relieving_worker(&self, worker: usize, connection_id: u64) -> Option<usize> {
        self.offers.get(worker)?.take(connection_id)
    }

    /// Returns the worker for a new fetcher. `None` unless the workers have been compared under a heavy load.
    pub(crate) fn place_fetcher(&self, number: usize, now: Instant) -> Option<usize> {
        // Asking for the verdict also renews the comparison.
        if self.is_light(now) {
            return None;
        }
        self.judge.lock().place_fetcher(number)
    }
}

impl Offer {
    fn none() -> Self {
        Self {
            idle_worker: AtomicUsize::new(NO_WORKER),
            asker: AtomicU64::new(NO_CONNECTION),
        }
    }

    fn set(&self, idle_worker: Option<usize>) {
        self.asker.store(NO_CONNECTION, Relaxed);
        self.idle_worker
            .store(idle_worker.unwrap_or(NO_WORKER), Relaxed);
    }

    /// The second connection that asks gets the offer, since a worker's only busy one gains nothing by moving.
    fn take(&self, connection_id: u64) -> Option<usize> {
        if self.idle_worker.load(Relaxed) == NO_WORKER {
            return None;
        }
        let previous = self.asker.swap(connection_id, Relaxed);
        if previous == NO_CONNECTION || previous == connection_id {
            return None;
        }
        Some(self.idle_worker.swap(NO_WORKER, Relaxed)).filter(|worker| *worker != NO_WORKER)
    }
}

impl Judge {
    /// Returns for each worker the idle one that should relieve it. The list is empty until a comparison is due.
    fn compare(&mut self, now_ms: u64) -> Vec<Option<usize>> {
        let elapsed_ms = now_ms - self.comparison_start_ms;
        // Under a light load the other workers are idle on purpose, so that time does not count.
        if self.is_heavy && elapsed_ms < COMPARISON_MS {
            return Vec::new();
        }

        self.comparison_start_ms = now_ms;
        let busy = std::mem::take(&mut self.compared_busy);
        let percent = |worker: usize| busy[worker].as_millis() as u64 * 100 / elapsed_ms;
        self.percents = if self.is_heavy {
            (0..busy.len()).map(percent).collect()
        } else {
            Vec::new()
        };

        let mut idle = (0..busy.len()).filter(|worker| percent(*worker) < IDLE_PERCENT);
        let relieve = |worker| {
            let is_saturated = self.is_heavy && percent(worker) >= SATURATED_PERCENT;
            if is_saturated { idle.next() } else { None }
        };
        (0..busy.len()).map(relieve).collect()
    }

    /// Returns the least busy worker, and adds a fetcher to its load. The search begins at `number`, so equally busy
    /// workers get fetchers in turn.
    fn place_fetcher(&mut self, number: usize) -> Option<usize> {
        let count = self.percents.len();
        let in_turn = (0..count).map(|step| (number + step) % count);
        let worker = in_turn.min_by_key(|worker| self.percents[*worker])?;
        self.percents[worker] += NEW_FETCHER_PERCENT;
        Some(worker)
    }

    /// Takes the workers' counters at the end of a window, and returns the verdict. The busy times are summed, so the
    /// percentages are those of one worker that did all the work.
    fn is_light(&mut self, now_ms: u64, samples: Vec<Sample>) -> bool {
        let window = Duration::from_millis(now_ms - self.looked_ms);
        let busy = self.samples.iter().zip(&samples).map(|(before, after)| {
            // The busy time lacks the work in progress. So a worker that has been awake since the last look, as when it
            // hangs in the disk, counts as busy for the whole window.
            let has_not_slept = after.changes == before.changes && after.changes.is_multiple_of(2);
            if has_not_slept {
                window
            } else {
                after.busy.saturating_sub(before.busy)
            }
        });
        self.compared_busy.resize(samples.len(), Duration::ZERO);
        for (compared, busy) in self.compared_busy.iter_mut().zip(busy.clone()) {
            *compared += busy.min(window);
        }
        let busy: Duration = busy.sum();

        let percent = |busy: Duration, ms: u64| busy.as_millis() as u64 * 100 / ms;
        let is_burst = percent(busy, now_ms - self.looked_ms) >= BURST_PERCENT;
        let period_ms = now_ms - self.period_start_ms;
        self.period_busy += busy;
        if is_burst || period_ms >= PERIOD_MS {
            // The two limits keep a load near one of them from changing the verdict in each period.
            let limit = if self.is_heavy {
                LIGHT_PERCENT
            } else {
                HEAVY_PERCENT
            };
            self.is_heavy = is_burst || percent(self.period_busy, period_ms) >= limit;
            self.period_start_ms = now_ms;
            self.period_busy = Duration::ZERO;
        }

        self.looked_ms = now_ms;
        self.samples = samples;
        !self.is_heavy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the windows after which the verdict changes, if each of two workers is busy for these percents.
    fn changes(percents: impl Iterator<Item = [u64; 2]>) -> Vec<(usize, bool)> {
        let (mut judge, mut samples, mut verdicts) =
            (Judge::default(), [Sample::default(); 2], vec![true]);
        for (window, percents) in percents.enumerate() {
            for (sample, percent) in samples.iter_mut().zip(percents) {
                sample.busy += Duration::from_millis(WINDOW_MS * percent / 100);
                sample.changes += 2;
            }
            verdicts.push(judge.is_light((window as u64 + 1) * WINDOW_MS, samples.to_vec()));
        }
        verdicts
            .windows(2)
            .enumerate()
            .filter(|(_, two)| two[0] != two[1])
            .map(|(at, two)| (at, two[1]))
            .collect()
    }

    #[test]
    fn a_burst_is_heavy_at_once_and_any_other_load_by_its_mean() {
        let phases = [
            ([45, 0], 39),
            ([70, 0], 1),
            ([90, 0], 1),
            ([25, 20], 40),
            ([20, 15], 20),
            ([55, 0], 20),
        ];
        let percents = phases
            .into_iter()
            .flat_map(|(percents, windows)| std::iter::repeat_n(percents, windows));
        assert_eq!(changes(percents), [(40, false), (100, true), (120, false)]);
    }

    #[test]
    fn each_idle_worker_relieves_one_saturated_worker() {
        let mut judge = Judge {
            is_heavy: true,
            compared_busy: [950, 500, 20, 900].map(Duration::from_millis).into(),
            ..Judge::default()
        };
        assert!(judge.compare(COMPARISON_MS - 1).is_empty());
        assert_eq!(judge.compare(COMPARISON_MS), [Some(2), None, None, None]);
    }

    #[test]
    fn new_fetchers_start_on_the_least_busy_worker_and_many_spread_over_all() {
        let mut judge = Judge {
            is_heavy: true,
            compared_busy: [600, 300, 0].map(Duration::from_millis).into(),
            ..Judge::default()
        };
        assert_eq!(judge.place_fetcher(0), None, "nothing is measured yet");

        judge.compare(COMPARISON_MS);
        let workers = [0, 1, 2, 3, 4, 5].map(|number| judge.place_fetcher(number).unwrap());
        assert_eq!(workers, [2, 2, 1, 2, 1, 0]);

        judge.is_heavy = false;
        judge.compare(COMPARISON_MS + WINDOW_MS);
        assert_eq!(judge.place_fetcher(6), None, "the load is light");
    }

    #[test]
    fn one_connection_moves_unless_it_is_alone() {
        let offer = Offer::none();
        offer.set(Some(3));
        assert_eq!(
            [7, 7, 8, 7].map(|id| offer.take(id)),
            [None, None, Some(3), None]
        );
    }

    #[test]
    fn a_worker_that_hangs_is_busy_and_one_that_sleeps_is_not() {
        for (changes, is_light) in [(6, false), (7, true)] {
            let (mut judge, samples) = (
                Judge::default(),
                vec![Sample {
                    busy: Duration::ZERO,
                    changes,
                }],
            );
            assert!(judge.is_light(WINDOW_MS, samples.clone()));
            assert_eq!(judge.is_light(2 * WINDOW_MS, samples), is_light);
        }
    }
}

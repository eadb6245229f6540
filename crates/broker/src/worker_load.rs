//! Judges whether one worker is enough. Under a light load, waking each other costs the workers more than their
//! work does (docs/decisions/038-one-worker-for-a-light-load.md).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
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

/// The load on the workers. Callers that ask for the verdict renew it, so an idle node needs no
/// timer.
pub(crate) struct WorkerLoad {
    workers: Vec<RuntimeMetrics>,
    origin: Instant,
    next_look_ms: AtomicU64,
    is_light: AtomicBool,
    judge: Mutex<Judge>,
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
}

impl WorkerLoad {
    pub(crate) fn new(workers: Vec<RuntimeMetrics>) -> Self {
        let origin = Instant::now();
        let next_look_ms = AtomicU64::new(WINDOW_MS);
        Self {
            workers,
            origin,
            next_look_ms,
            is_light: AtomicBool::new(true),
            judge: Mutex::default(),
        }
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
}

impl Judge {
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

//! Judges from probes whether a disk is slow or silent.
//!
//! A probe also waits on a disk that is merely busy. So waiting counts only from when the device
//! last completed a fair amount of any work. Load alone never makes a disk sick.

use klamm_controller::Health;

use super::DiskState;
use super::device::Work;
use crate::limits::{DISK_CALM_FACTOR_MAX, DISK_RELAPSE_MS, SLOW_DISK_TIMEOUTS_MAX};

/// A probe that has not returned.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PendingProbe {
    pub(crate) began_ms: i64,
    /// Whether it waits before its sync, in a step that takes microseconds on a disk that is well.
    pub(crate) is_writing: bool,
    /// The device's counters, where they can be read.
    pub(crate) work: Option<Work>,
}

/// The speed of one disk over time. `timeout_ms` is `klamm.disk.timeout.ms`.
#[derive(Debug, Default)]
pub(crate) struct Speed {
    state: DiskState,
    /// Since when no probe was prompt and the device was not busy.
    late_since_ms: Option<i64>,
    work_then: Option<Work>,
    prompt_since_ms: Option<i64>,
    /// When a probe last returned after more than the time-out. That shows a disk that is slow, and not frozen.
    late_return_ms: Option<i64>,
    /// The base-2 logarithm of the factor by which relapses lengthen the wait before a return.
    relapses: u32,
    recovered_ms: Option<i64>,
}

impl Speed {
    pub(crate) fn state(&self) -> DiskState {
        self.state
    }

    /// Whether the disk is sick, or has been late for a third of the time-out.
    pub(crate) fn is_suspect(&self, now_ms: i64, timeout_ms: i64) -> bool {
        self.state != DiskState::Well
            || self
                .late_since_ms
                .is_some_and(|ms| now_ms - ms >= timeout_ms / 3)
    }

    /// A disk whose probes are prompt again is only doubtful. Disks recover from a shared fault at slightly different
    /// moments, and the first must not look healthier than the others.
    pub(crate) fn health(&self, now_ms: i64, timeout_ms: i64) -> Health {
        match self.state {
            DiskState::Well if !self.is_suspect(now_ms, timeout_ms) => Health::Well,
            DiskState::Well => Health::Doubtful,
            _ if self.prompt_since_ms.is_some() => Health::Doubtful,
            DiskState::Silent => Health::Failed,
            _ => Health::Ailing,
        }
    }

    pub(crate) fn waiting(&mut self, now_ms: i64, probe: PendingProbe, timeout_ms: i64) {
        if let Some(work) = probe.work
            && work.is_much_since(*self.work_then.get_or_insert(work))
        {
            self.late_since_ms = Some(now_ms);
            self.work_then = Some(work);
        }

        let late_since_ms = *self.late_since_ms.get_or_insert(probe.began_ms);
        let waited_ms = now_ms - probe.began_ms.max(late_since_ms);
        if waited_ms >= timeout_ms / 3 {
            self.prompt_since_ms = None;
        }

        // A write to a slow disk now and then waits for the file system's journal. A silent disk loses its places in
        // the ISRs, so one that has only just completed a late probe gets more time.
        let is_moving = self
            .late_return_ms
            .is_some_and(|returned_ms| probe.began_ms - returned_ms < timeout_ms);
        let silence_ms = if is_moving {
            SLOW_DISK_TIMEOUTS_MAX * timeout_ms
        } else {
            timeout_ms
        };
        if probe.is_writing && waited_ms >= silence_ms {
            self.fall_sick(now_ms, DiskState::Silent);
        } else if now_ms - late_since_ms >= 2 * timeout_ms {
            self.fall_sick(now_ms, DiskState::Slow);
        }
    }

    pub(crate) fn returned(&mut self, now_ms: i64, began_ms: i64, timeout_ms: i64) {
        let waited_ms = self
            .late_since_ms
            .map_or(0, |late_since_ms| now_ms - began_ms.max(late_since_ms));
        if waited_ms > timeout_ms / 3 {
            // It is not silent any more, but may still be slow.
            self.state = self.state.min(DiskState::Slow);
            self.prompt_since_ms = None;
            if waited_ms > timeout_ms {
                self.late_return_ms = Some(now_ms);
            }
            return;
        }

        self.late_since_ms = None;
        self.work_then = None;
        let prompt_ms = now_ms - *self.prompt_since_ms.get_or_insert(now_ms);
        if self.state != DiskState::Well && prompt_ms >= (2 * timeout_ms) << self.relapses {
            self.state = DiskState::Well;
            self.recovered_ms = Some(now_ms);
        }
    }

    /// A slow disk looks well as soon as its load has left, so each relapse doubles the wait.
    fn fall_sick(&mut self, now_ms: i64, state: DiskState) {
        if self.state == DiskState::Well {
            let is_relapse = self
                .recovered_ms
                .is_some_and(|ms| now_ms - ms < DISK_RELAPSE_MS);
            self.relapses = if is_relapse {
                (self.relapses + 1).min(DISK_CALM_FACTOR_MAX.ilog2())
            } else {
                0
            };
        }
        self.state = self.state.max(state);
    }
}

#[cfg(test)]
mod tests {
    use super::DiskState::{Silent, Slow, Well};
    use super::*;

    const TIMEOUT_MS: i64 = 1500;

    #[derive(Default)]
    struct Script {
        speed: Speed,
        now_ms: i64,
        work: Work,
    }

    impl Script {
        /// Runs a probe while the device completes so many requests in each tick. Returns the worst state.
        fn probe(&mut self, takes_ms: i64, is_writing: bool, requests: u64) -> DiskState {
            let (began_ms, mut worst) = (self.now_ms, Well);
            while self.now_ms + 100 < began_ms + takes_ms {
                self.now_ms += 100;
                self.work.requests += requests;
                self.speed.waiting(
                    self.now_ms,
                    PendingProbe {
                        began_ms,
                        is_writing,
                        work: Some(self.work),
                    },
                    TIMEOUT_MS,
                );
                worst = worst.max(self.speed.state());
            }
            self.now_ms += 100;
            self.speed.returned(self.now_ms, began_ms, TIMEOUT_MS);
            worst
        }

        fn time_to_recover_ms(&mut self) -> i64 {
            let began_ms = self.now_ms;
            while self.speed.state() != Well {
                self.probe(100, false, 0);
            }
            self.now_ms - began_ms
        }
    }

    #[test]
    fn a_frozen_disk_is_silent_and_each_relapse_doubles_the_wait() {
        let mut script = Script::default();
        assert_eq!(script.probe(1500, true, 0), Well);
        script.probe(100, true, 0);
        for wait_ms in [3100, 6100, 12_100] {
            assert_eq!(script.probe(1700, true, 0), Silent);
            assert_eq!(script.time_to_recover_ms(), wait_ms);
        }
    }

    #[test]
    fn a_disk_is_doubtful_on_its_way_down_and_on_its_way_up() {
        let mut speed = Speed::default();
        let mut health_at = |now_ms| {
            speed.waiting(
                now_ms,
                PendingProbe {
                    began_ms: 0,
                    is_writing: true,
                    work: None,
                },
                TIMEOUT_MS,
            );
            speed.health(now_ms, TIMEOUT_MS)
        };
        assert_eq!(
            [100, 500, 1500].map(&mut health_at),
            [Health::Well, Health::Doubtful, Health::Failed]
        );
        let recovery = [(2000, 0), (2100, 2000), (5100, 5000)].map(|(now_ms, began_ms)| {
            speed.returned(now_ms, began_ms, TIMEOUT_MS);
            speed.health(now_ms, TIMEOUT_MS)
        });
        assert_eq!(recovery, [Health::Ailing, Health::Doubtful, Health::Well]);
    }

    #[test]
    fn a_disk_that_does_little_and_is_late_again_and_again_is_slow() {
        let mut script = Script::default();
        assert_eq!(
            [(); 4].map(|()| script.probe(800, false, 1)),
            [Well, Well, Well, Slow]
        );
    }

    #[test]
    fn a_slow_disk_is_silent_only_after_three_time_outs() {
        let mut script = Script::default();
        script.probe(2000, false, 0);
        assert_eq!(
            [2000, 4000, 4700].map(|takes_ms| script.probe(takes_ms, true, 0)),
            [Slow, Slow, Silent]
        );
    }

    #[test]
    fn a_busy_disk_is_never_sick_however_long_a_probe_waits() {
        let mut script = Script::default();
        assert_eq!(
            [true, false].map(|is_writing| script.probe(60_000, is_writing, 10)),
            [Well; 2]
        );
    }
}

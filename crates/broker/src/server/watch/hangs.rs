//! Detects a worker that hangs for a reason other than a disk, such as a deadlock or an endless loop.
//!
//! A busy worker can be late for a pulse too, but it keeps serving its connections. A worker hangs only if it does
//! neither.

use super::pulse::Pulse;
use crate::broker::Broker;
use crate::condition::{DiskState, WorkerHang};
use crate::environment::TaskThread;
use crate::limits::STUCK_SESSIONS;

/// How often each worker gets an empty task.
const PULSE_INTERVAL_MS: i64 = 2000;

pub(super) struct HangDetector {
    workers: Vec<WatchedWorker>,
    next_pulse_ms: i64,
}

struct WatchedWorker {
    pulse: Pulse,
    /// When it last served a connection, or could have been waiting for a slow disk.
    excused_ms: i64,
}

impl HangDetector {
    pub(super) fn new(worker_count: usize) -> Self {
        let watch = |index| WatchedWorker {
            pulse: Pulse::of([TaskThread::Worker(index)]),
            excused_ms: 0,
        };
        Self {
            workers: (0..worker_count).map(watch).collect(),
            next_pulse_ms: 0,
        }
    }

    /// `slowest_disk` is `None` if the node does not measure the speed of its disks.
    pub(super) fn tick(
        &mut self,
        broker: &Broker,
        now_ms: i64,
        slowest_disk: Option<DiskState>,
    ) -> Option<WorkerHang> {
        let is_due = now_ms >= self.next_pulse_ms;
        if is_due {
            self.next_pulse_ms = now_ms + PULSE_INTERVAL_MS;
        }
        let is_disk_late = slowest_disk.is_some_and(|state| state != DiskState::Well);

        let mut hang_ms = 0;
        for (index, worker) in self.workers.iter_mut().enumerate() {
            worker.pulse.tick(broker, now_ms, is_due);
            if broker.condition().take_worker_activity(index) || is_disk_late {
                worker.excused_ms = now_ms;
            }
            hang_ms = hang_ms.max(worker.hang_ms(now_ms));
        }

        if hang_ms <= STUCK_SESSIONS * i64::from(broker.config().broker_session_timeout_ms) {
            return None;
        }
        Some(match slowest_disk {
            Some(_) => WorkerHang::WithHealthyDisks,
            None => WorkerHang::WithUnmeasuredDisks,
        })
    }
}

impl WatchedWorker {
    fn hang_ms(&self, now_ms: i64) -> i64 {
        self.pulse.waited_ms(now_ms).min(now_ms - self.excused_ms)
    }
}

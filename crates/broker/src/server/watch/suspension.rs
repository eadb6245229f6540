//! Suspends the metadata driver and the heartbeats while the control thread is stuck.
//!
//! Such a node applies no metadata: its controller answers no change, and its broker follows no new leader. The quorum
//! thread would still keep it elected and unfenced. A control thread that is merely busy runs each of its tasks in
//! turn, and so causes no suspension.

use super::pulse::Pulse;
use super::tell;
use crate::broker::Broker;
use crate::condition::DiskState;
use crate::environment::TaskThread;
use crate::limits::STUCK_SESSIONS;

/// How often the control thread gets an empty task.
const PULSE_INTERVAL_MS: i64 = 500;

pub(super) struct Suspension {
    control: Pulse,
    next_pulse_ms: i64,
}

impl Suspension {
    pub(super) fn new() -> Self {
        Self {
            control: Pulse::of([TaskThread::Control]),
            next_pulse_ms: 0,
        }
    }

    pub(super) fn tick(&mut self, broker: &Broker, now_ms: i64, slowest_disk: DiskState) {
        let is_due = now_ms >= self.next_pulse_ms;
        if is_due {
            self.next_pulse_ms = now_ms + PULSE_INTERVAL_MS;
        }
        self.control.tick(broker, now_ms, is_due);

        let config = broker.config();
        let wait_ms_max = match slowest_disk {
            DiskState::Well => STUCK_SESSIONS * i64::from(config.broker_session_timeout_ms),
            _ => i64::from(config.klamm_disk_timeout_ms) / 3,
        };
        let waited_ms = self.control.waited_ms(now_ms);
        if waited_ms <= wait_ms_max || broker.controller().set_suspended(true) {
            return;
        }

        // The control thread ends the suspension itself, as soon as it runs again.
        let controller = broker.controller().clone();
        broker
            .environment()
            .spawn(TaskThread::Control, move || async move {
                controller.set_suspended(false);
            });

        // A thread that hangs in a disk is reported with the verdicts.
        if slowest_disk == DiskState::Well {
            let text = format!(
                "the control thread has been stuck for {waited_ms} ms, so this node sends no heartbeats and takes \
                 no part in the quorum. Restart the node if it does not recover"
            );
            tell(broker, /* is_warning */ true, &text);
        }
    }
}

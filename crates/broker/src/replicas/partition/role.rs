//! Whether this broker leads or follows a partition, and the lock under which that changes.
//!
//! The appends and fetches of an only replica do not take the lock, because the log or a flush commits
//! its records. A follower's fetch or a controller's response is handled under the lock, so it
//! applies only in the leader epoch that it was meant for.

use std::sync::Arc;

use arc_swap::ArcSwap;
use klamm_invariants::Checker;
use klamm_log::sync::{Mutex, MutexGuard, rank};
use klamm_replica::Leader;

use super::Leadership;

pub(super) struct Role {
    /// Appends and fetches read this without a lock. Only a [`RoleGuard`] changes it.
    leadership: ArcSwap<Leadership>,
    /// `None` unless this broker leads.
    machine: Mutex<Option<Leader>, rank::PartitionRole>,
    checker: Checker,
}

impl Default for Role {
    fn default() -> Self {
        Self {
            leadership: ArcSwap::from_pointee(Leadership::NONE),
            machine: Mutex::default(),
            checker: Checker::default(),
        }
    }
}

impl Role {
    pub(super) fn leadership(&self) -> Leadership {
        **self.leadership.load()
    }

    /// Waits for the lock. A follower holds it while it appends or truncates, so that the broker
    /// cannot become the leader in between.
    #[cfg_attr(debug_assertions, track_caller)]
    pub(super) fn lock(&self) -> RoleGuard<'_> {
        RoleGuard {
            role: self,
            machine: self.machine.lock(),
        }
    }
}

/// Keeps other threads from changing the role.
#[must_use = "the lock is released immediately if the guard is not kept"]
pub(super) struct RoleGuard<'a> {
    role: &'a Role,
    machine: MutexGuard<'a, Option<Leader>>,
}

impl RoleGuard<'_> {
    /// Returns the leader machine. `None` unless this broker leads.
    pub(super) fn machine(&self) -> Option<&Leader> {
        self.machine.as_ref()
    }

    pub(super) fn machine_mut(&mut self) -> Option<&mut Leader> {
        self.machine.as_mut()
    }

    pub(super) fn start_machine(&mut self, machine: Leader) -> &mut Leader {
        self.machine.insert(machine)
    }

    pub(super) fn drop_machine(&mut self) {
        *self.machine = None;
    }

    /// Makes a leadership visible to appends and fetches.
    pub(super) fn publish(&self, leadership: Leadership) {
        self.role.leadership.store(Arc::new(leadership));
    }

    /// Publishes the size of the machine's ISR. Returns whether it has changed.
    pub(super) fn publish_isr(&self) -> bool {
        let old = self.role.leadership();
        let new = self
            .machine()
            .map_or(old, |machine| old.with_isr_of(machine));
        if new != old {
            self.publish(new);
        }
        new != old
    }

    /// Asserts the machine's invariants after a step.
    pub(super) fn check_machine(&self) {
        if let Some(machine) = self.machine() {
            self.role.checker.after_step(|| {
                machine.check_invariants();
                machine.followers().count()
            });
        }
    }
}

//! Checks the invariants of a partition's log and of its leader machine.

use klamm_invariants::Checker;
use klamm_replica::Leader;

use super::Partition;

#[derive(Default)]
pub(super) struct Checkers {
    log: Checker,
    leader: Checker,
}

impl Partition {
    /// Checks the log after a change. It takes the log's lock, as the change has done.
    pub(crate) fn check_log(&self) {
        self.checkers.log.after_step(|| {
            let log = self.log.load();
            log.check_invariants();
            log.entry_count()
        });
    }

    /// Checks the leader machine after a step. Called with the machine locked.
    pub(super) fn check_leader_machine(&self, leader: &Leader) {
        self.checkers.leader.after_step(|| {
            leader.check_invariants();
            leader.followers().count()
        });
    }
}

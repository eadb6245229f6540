//! Makes a replica the leader or a follower as the metadata says, and retires it.

use std::sync::Arc;

use klamm_log::{DamagedRange, Log};
use klamm_metadata::cluster::ClusterImage;
use klamm_metadata::partition::Partition as Registration;
use klamm_replica::{IsrProposal, Leader};

use super::leader::live_epoch;
use super::role::RoleGuard;
use super::{GapPolicy, Leadership, Partition};

/// The result of applying a partition's new metadata.
#[derive(Debug, Default)]
pub(crate) struct Transition {
    /// Whether the leader epoch has changed.
    pub(crate) is_new_epoch: bool,
    /// The ISR change to propose to the controller.
    pub(crate) proposal: Option<IsrProposal>,
    /// The committed records that this broker lacks as it begins to lead.
    pub(crate) loss: Option<DamagedRange>,
}

/// Changes a replica's role.
#[derive(Clone, Copy)]
pub(crate) struct RoleTransitions<'a> {
    pub(super) partition: &'a Arc<Partition>,
}

impl RoleTransitions<'_> {
    /// Whether this replica has lost offsets to skip before it begins to lead. A mirror copies the
    /// lost records again instead.
    pub(crate) fn must_skip_lost_end(&self, state: &Registration) -> bool {
        let partition = self.partition;
        let log = partition.log();
        let is_short = log.damage_tracker().has_lost_end()
            || log.log_end_offset() < state.history.lost_end_offset;
        is_short && !partition.leadership().is_here && !partition.settings().is_mirrored()
    }

    /// Moves the log end past the lost offsets, before this broker leads in `state`. Returns the
    /// loss if it is new. Waits for the disk.
    pub(crate) fn skip_lost_end(&self, state: &Registration) -> Option<DamagedRange> {
        let partition = self.partition;
        // The lock excludes a late response of the former leader.
        let _role = partition.role.lock();
        let log = partition.log();
        let tracker = log.damage_tracker();
        // After an error the range holds in memory, and the skip tries to store it again.
        let cause = "another replica had committed these records, and has since lost them";
        let _ = tracker.note_short(state.history.lost_end_offset, cause);
        let loss = tracker.settle_end();

        let now_ms = partition.environment.clock.now_ms();
        let skipped = tracker.skip_lost_offsets(state.leader_epoch, now_ms);
        partition.storage_errors().note_append(&skipped);
        partition.check_log();
        loss
    }

    /// Applies the partition's state from the metadata. A state of an older leader epoch is
    /// ignored.
    pub(crate) fn apply(
        &self,
        broker_id: i32,
        state: &Registration,
        cluster: &ClusterImage,
    ) -> Transition {
        let partition = self.partition;
        // A change within the epoch, such as one of the ISR, does not concern a follower. It must
        // not wait for the lock, which a truncation holds while it syncs. On a slow disk the broker
        // would replay no metadata meanwhile.
        if partition.leadership().follows_as_in(state) {
            return Transition::default();
        }

        let mut role = partition.role.lock();
        let old = partition.leadership();
        if state.leader_epoch < old.leader_epoch {
            return Transition::default();
        }

        let new = old.next(broker_id, state);
        let is_new_epoch = old.leader_epoch != new.leader_epoch;
        let log = partition.log();
        let loss = new.is_here.then(|| self.prepare_to_lead(&log)).flatten();

        // The log is fenced first. From here on it rejects appends of earlier epochs, so the log
        // end that is read below is where the new epoch starts.
        log.begin_epoch(
            new.leader_epoch,
            new.commits_on_append(&partition.settings()),
        );
        if new.is_here && is_new_epoch {
            log.assign_epoch(new.leader_epoch);
            partition.mirror().begin_epoch(&mut role, old.leader_epoch);
        }

        let proposal = if new.is_here {
            self.lead(&mut role, new, state, cluster)
        } else {
            role.drop_machine();
            role.publish(new);
            partition.check_log();
            None
        };
        drop(role);

        // A recovered log may have unsynced records, and a leader whose ISR has shrunk may need a
        // flush to commit. Without this, both would wait for the next append.
        partition.flusher().resume();

        // Waiting requests check the leadership again, and fail if it is gone.
        if is_new_epoch || old.is_here != new.is_here {
            partition.waiters.wake_all();
        }
        Transition {
            is_new_epoch,
            proposal,
            loss,
        }
    }

    /// Stops serving the partition permanently, and wakes the waiting requests so that they fail.
    pub(crate) fn retire(&self) {
        let partition = self.partition;
        let mut role = partition.role.lock();
        role.drop_machine();
        role.publish(partition.leadership().retired());
        // No epoch is higher, so this fences appends that have already passed the leadership check.
        partition.log().begin_epoch(i32::MAX, /* is_alone */ false);
        drop(role);
        partition.waiters.wake_all();
    }

    /// Settles what a leader cannot fetch again. Returns the loss if it is new.
    fn prepare_to_lead(&self, log: &Log) -> Option<DamagedRange> {
        // A leader cannot truncate at a hole and fetch again, so it keeps the records after it.
        self.partition.repairs().set_gap_policy(GapPolicy::Keep);

        // A short log ends before offsets that were committed, and on a leader these are lost. A
        // mirrored topic is the exception, since its mirror copies them from the source again.
        if self.partition.settings().is_mirrored() {
            log.damage_tracker().forget_short();
        }
        log.damage_tracker().settle_end()
    }

    /// Starts or updates the leader machine, and publishes the leadership. Returns the ISR change
    /// to propose.
    fn lead(
        &self,
        role: &mut RoleGuard<'_>,
        leadership: Leadership,
        state: &Registration,
        cluster: &ClusterImage,
    ) -> Option<IsrProposal> {
        let partition = self.partition;
        let driver = partition.leader();
        let log = partition.log();
        let position = driver.log_position(&log);
        let live_epoch = live_epoch(state, cluster);
        let (step, leadership) = match role.machine_mut() {
            Some(machine) => {
                let step = machine.update(state, live_epoch, position);
                (step, leadership.with_isr_of(machine))
            }
            // A new machine learns the log end at once, which may already raise the high watermark.
            None => {
                let machine = Leader::new(leadership.leader_id, state, live_epoch, position);
                let machine = role.start_machine(machine);
                let step = machine.appended(position);
                (step, leadership.with_isr_of(machine))
            }
        };

        partition.check_log();
        role.check_machine();
        role.publish(leadership);
        driver.note_low_watermark(role);
        driver.carry_out(step)
    }
}

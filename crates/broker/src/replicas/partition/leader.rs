//! Drives the leader machine of a partition that this broker leads.
//!
//! The machine tracks the followers, and decides the high watermark and the ISR changes to propose.
//! Each step runs with the [role](super::role) locked.

use std::sync::Arc;
use std::task::Waker;

use klamm_log::Log;
use klamm_metadata::cluster::{BrokerRegistration, ClusterImage};
use klamm_metadata::partition::Partition as Registration;
use klamm_protocol::ErrorCode;
use klamm_replica::{
    FetchParams, FollowerFetch, IsrProposal, Leader, LeaderStep, LogPosition, ProposalAnswer,
};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::flush::own_offset;
use super::role::RoleGuard;
use super::{Partition, WaiterGuard};

/// Passes events to the leader machine, and applies its decisions.
#[derive(Clone, Copy)]
pub(crate) struct LeaderDriver<'a> {
    pub(super) partition: &'a Partition,
}

impl LeaderDriver<'_> {
    /// Reads the leader machine. `None` unless this broker leads.
    pub(crate) fn inspect<T>(&self, read: impl FnOnce(&Leader) -> T) -> Option<T> {
        self.partition.role.lock().machine().map(read)
    }

    /// Whether the high watermark has reached the start of this leader's epoch. Until then it may
    /// be lower than what the previous leader has reported.
    pub(crate) fn knows_committed_end(&self) -> bool {
        let start = self.inspect(Leader::epoch_start_offset);
        start.is_none_or(|start| self.partition.high_watermark() >= start)
    }

    /// Notes that brokers were fenced, unfenced or registered again, or lost a disk.
    pub(crate) fn brokers_changed(&self, state: &Registration, cluster: &ClusterImage) {
        // A follower has no machine, and its truncation may hold the lock for long.
        if !self.partition.leadership().is_here {
            return;
        }
        let live_epoch = live_epoch(state, cluster);
        let _ = self.step(|machine, position| machine.brokers_changed(live_epoch, position));
    }

    /// Looks for replicas that have lagged for longer than this. Returns the ISR change to propose.
    pub(crate) fn check_lag(&self, lag_time_max_ms: impl FnOnce() -> i64) -> Option<IsrProposal> {
        let leadership = self.partition.leadership();
        if !leadership.is_here || leadership.is_alone {
            return None;
        }
        self.step(|machine, position| {
            machine.check_lag(LogPosition {
                lag_time_max_ms: lag_time_max_ms(),
                ..position
            })
        })
    }

    /// Returns the proposal that the controller has not decided yet.
    pub(crate) fn pending_proposal(&self) -> Option<IsrProposal> {
        self.inspect(|machine| machine.proposal().cloned())?
    }

    /// Handles the controller's response to a proposal. Returns the next ISR change to propose.
    pub(crate) fn proposal_answered(
        &self,
        proposal: &IsrProposal,
        answer: ProposalAnswer,
    ) -> Option<IsrProposal> {
        self.step(|machine, position| machine.proposal_answered(proposal, answer, position))
    }

    /// Moves the log start offset to `offset`, −1 for the high watermark, and returns that offset.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE` above the high watermark, and `NOT_LEADER_OR_FOLLOWER`.
    pub(crate) fn delete_records(&self, offset: i64) -> Result<i64, ErrorCode> {
        let partition = self.partition;
        // The lock keeps a move from replacing the log meanwhile with a copy that still has the
        // records.
        let _role = partition.role.lock();
        partition.leadership().check_leader(-1)?;
        let log = partition.log();
        let high_watermark = log.high_watermark();
        let offset = if offset == -1 { high_watermark } else { offset };
        if !(0..=high_watermark).contains(&offset) {
            return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
        }

        log.retention().advance_log_start(offset);
        partition.check_log();
        partition.waiters.log_end().wake_all();
        partition.waiters.high_watermark().wake_all();
        Ok(offset)
    }

    /// Waits until no live replica has records below `offset`. Returns the low watermark.
    ///
    /// # Errors
    /// `REQUEST_TIMED_OUT` at the deadline, `NOT_LEADER_OR_FOLLOWER` if this broker does not lead.
    pub(crate) async fn deleted_everywhere(
        self,
        offset: i64,
        deadline: Instant,
    ) -> Result<i64, ErrorCode> {
        let partition = self.partition;
        let woken = Arc::new(Notify::new());
        loop {
            let _waiting = partition.waiters.low_watermark().register(offset, &woken);
            let low_watermark = self
                .inspect(|machine| machine.low_watermark(partition.log_start_offset()))
                .ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
            if low_watermark >= offset {
                return Ok(low_watermark);
            }
            timeout_at(deadline, woken.notified())
                .await
                .map_err(|_| ErrorCode::REQUEST_TIMED_OUT)?;
        }
    }

    /// Handles a follower's fetch in `leader_epoch`, −1 if it specifies none. Returns the ISR
    /// change to propose.
    ///
    /// # Errors
    /// As [`Leadership::check_leader`](super::Leadership::check_leader), and
    /// `NOT_LEADER_OR_FOLLOWER` for an earlier incarnation of the follower.
    pub(super) fn follower_fetched(
        &self,
        leader_epoch: i32,
        fetch: FollowerFetch,
    ) -> Result<Option<IsrProposal>, ErrorCode> {
        let partition = self.partition;
        let mut role = partition.role.lock();
        partition.leadership().check_leader(leader_epoch)?;
        let position = self.log_position(&partition.log());
        let step = role
            .machine_mut()
            .and_then(|machine| machine.fetched(fetch, position).ok())
            .ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;

        role.check_machine();
        if step.proposal.is_some() {
            self.note_isr(&role);
        }
        self.note_low_watermark(&role);
        Ok(self.carry_out(step))
    }

    /// Checks that a broker is a follower of this leader, before anything is read for it.
    ///
    /// # Errors
    /// `UNKNOWN_LEADER_EPOCH` if the follower may have newer metadata, so that it retries.
    pub(super) fn check_follower(
        &self,
        replica_id: i32,
        leader_epoch: i32,
    ) -> Result<(), ErrorCode> {
        match self.inspect(|machine| machine.has_follower(replica_id)) {
            Some(true) => Ok(()),
            _ if leader_epoch >= 0 => Err(ErrorCode::UNKNOWN_LEADER_EPOCH),
            _ => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        }
    }

    /// Registers `waker` for the next change, if the follower is in the ISR and has the same log as
    /// this leader.
    pub(super) fn watch_for_follower(
        &self,
        replica_id: i32,
        wanted: &FetchParams,
        waker: Waker,
    ) -> Option<WaiterGuard> {
        let partition = self.partition;
        // Every change takes this lock before it wakes the waiters.
        let role = partition.role.lock();
        let machine = role.machine()?;
        let log = partition.log();
        let is_idle = machine.leader_epoch() == wanted.current_leader_epoch
            && machine.isr().contains(&replica_id)
            && log.log_end_offset() == wanted.fetch_offset
            && log.log_start_offset() <= wanted.log_start_offset;

        let waiters = partition.waiters.log_end();
        is_idle.then(|| waiters.register_waker(wanted.fetch_offset + 1, waker))
    }

    /// Notes that the leader's own copy has grown, by an append or a flush.
    pub(super) fn note_own_append(&self) {
        let _ = self.step(|machine, position| machine.appended(position));
    }

    /// Runs one step of the machine if this broker leads. Returns the ISR change to propose.
    pub(super) fn step(
        &self,
        step: impl FnOnce(&mut Leader, LogPosition) -> LeaderStep,
    ) -> Option<IsrProposal> {
        let mut role = self.partition.role.lock();
        let machine = role.machine_mut()?;
        let step = step(machine, self.log_position(&self.partition.log()));
        role.check_machine();
        self.note_isr(&role);
        self.note_low_watermark(&role);
        self.carry_out(step)
    }

    /// Returns the machine's view of the log and the settings.
    pub(super) fn log_position(&self, log: &Log) -> LogPosition {
        let settings = self.partition.settings();
        let own_offset = own_offset(log);
        LogPosition {
            now_ms: self.partition.environment.clock.monotonic_ms(),
            high_watermark: log.high_watermark(),
            end_offset: log.log_end_offset(),
            own_offset,
            sole_copy_offset: if settings.has_durable_writes {
                log.durable_offset()
            } else {
                own_offset
            },
            lag_time_max_ms: settings.replica_lag_time_max_ms,
            min_insync_replicas: settings.topic.min_insync_replicas,
        }
    }

    /// Wakes DeleteRecords requests. The low watermark also rises when a replica is removed or
    /// fenced.
    pub(super) fn note_low_watermark(&self, role: &RoleGuard<'_>) {
        if let Some(machine) = role.machine() {
            let offset = machine.low_watermark(self.partition.log_start_offset());
            self.partition.waiters.low_watermark().advance(offset);
        }
    }

    /// Raises the high watermark, and then wakes its waiters. Returns the ISR change to propose.
    pub(super) fn carry_out(&self, step: LeaderStep) -> Option<IsrProposal> {
        let partition = self.partition;
        if let Some(offset) = step.high_watermark
            && let Some((_, high_watermark)) = partition.log().advance_high_watermark(offset)
        {
            partition.waiters.high_watermark().advance(high_watermark);
        }
        step.proposal
    }

    fn note_isr(&self, role: &RoleGuard<'_>) {
        if role.publish_isr() {
            // Appends that wait for the high watermark check their state again.
            self.partition.waiters.high_watermark().wake_all();
        }
    }
}

/// Returns a lookup of the broker epoch of each replica that may be in the ISR. It gives `None`
/// for a broker that is fenced or shutting down, or whose log directory has failed.
pub(super) fn live_epoch<'s>(
    state: &'s Registration,
    cluster: &'s ClusterImage,
) -> impl Fn(i32) -> Option<i64> + 's {
    let is_on_disk = |broker: &BrokerRegistration| {
        state
            .directory(broker.id)
            .is_none_or(|directory| broker.has_online_directory(directory))
    };
    move |id| {
        let broker = cluster
            .broker(id)
            .filter(|broker| broker.is_active() && is_on_disk(broker))?;
        Some(broker.epoch)
    }
}

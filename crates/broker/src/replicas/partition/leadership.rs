//! A snapshot of a partition's leadership, and the checks that requests make against it.

use klamm_metadata::partition::{Partition as Registration, effective_min_isr};
use klamm_protocol::ErrorCode;
use klamm_replica::Leader;

use super::PartitionSettings;

/// A partition's leader, as this broker knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leadership {
    /// Whether this broker is the leader.
    pub(crate) is_here: bool,
    /// The leader's broker id, −1 for none.
    pub(crate) leader_id: i32,
    pub(crate) leader_epoch: i32,
    /// Whether this broker is the leader and the only replica.
    pub(super) is_alone: bool,
    /// Whether this broker no longer hosts the replica.
    pub(super) is_retired: bool,
    /// The first epoch of this broker's unbroken leadership. An epoch can rise without a change of
    /// leader, and appends that wait must survive that.
    led_since_epoch: i32,
    /// The number of replicas. This and the next two apply only while this broker leads.
    replica_count: usize,
    /// The size of the ISR that the controller has committed.
    isr_len: usize,
    /// The size of the ISR including the replicas that a pending proposal adds.
    maximal_isr_len: usize,
}

impl Leadership {
    /// No leader is known.
    pub(super) const NONE: Self = Self {
        is_here: false,
        leader_id: -1,
        leader_epoch: -1,
        is_alone: false,
        is_retired: false,
        led_since_epoch: -1,
        replica_count: 0,
        isr_len: 0,
        maximal_isr_len: 0,
    };

    /// Whether this broker has led without a break since `epoch`, so that no other leader has
    /// replaced what it appended then.
    pub(crate) fn lasts_since(&self, epoch: i32) -> bool {
        self.is_here && self.led_since_epoch <= epoch
    }

    /// Whether this broker leads, and other replicas are in sync.
    pub(crate) fn has_followers(&self) -> bool {
        self.is_here && self.isr_len > 1
    }

    /// Whether an append commits its own records, because it awaits neither a follower nor a sync.
    pub(super) fn commits_on_append(&self, settings: &PartitionSettings) -> bool {
        self.is_alone && !settings.has_durable_writes
    }

    /// Whether this broker leads as the only in-sync replica, and commits only what it has synced.
    pub(super) fn syncs_before_commit(&self, settings: &PartitionSettings) -> bool {
        self.is_here && self.isr_len == 1 && settings.has_durable_writes
    }

    /// Checks that this broker leads in the epoch that a client knows (KIP-320), −1 for none.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER`, `FENCED_LEADER_EPOCH` or `UNKNOWN_LEADER_EPOCH`.
    pub(crate) fn check_leader(&self, known_epoch: i32) -> Result<(), ErrorCode> {
        self.check_epoch(known_epoch)?;
        if self.is_here {
            Ok(())
        } else {
            Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)
        }
    }

    /// Like [`Self::check_leader`], for a consumer that may read from a follower (KIP-392).
    ///
    /// # Errors
    /// `FENCED_LEADER_EPOCH`, `UNKNOWN_LEADER_EPOCH`, or `NOT_LEADER_OR_FOLLOWER` once the replica
    /// is retired.
    pub(crate) fn check_replica(&self, known_epoch: i32) -> Result<(), ErrorCode> {
        self.check_epoch(known_epoch)?;
        if self.is_retired {
            Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)
        } else {
            Ok(())
        }
    }

    /// Fails with `NOT_ENOUGH_REPLICAS` if the ISR is smaller than `min.insync.replicas`.
    pub(super) fn check_isr(&self, settings: &PartitionSettings) -> Result<(), ErrorCode> {
        if self.isr_len < self.min_isr(settings) {
            Err(ErrorCode::NOT_ENOUGH_REPLICAS)
        } else {
            Ok(())
        }
    }

    /// Fails with `NOT_ENOUGH_REPLICAS_AFTER_APPEND` if the ISR has shrunk that far since an append.
    pub(super) fn check_isr_after_append(
        &self,
        settings: &PartitionSettings,
    ) -> Result<(), ErrorCode> {
        if self.maximal_isr_len < self.min_isr(settings) {
            Err(ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND)
        } else {
            Ok(())
        }
    }

    /// Whether this broker already follows the leader in `state`, in that epoch.
    pub(super) fn follows_as_in(&self, state: &Registration) -> bool {
        !self.is_here
            && !self.is_retired
            && self.leader_id == state.leader
            && self.leader_epoch == state.leader_epoch
    }

    /// Returns the leadership that succeeds this one on `broker_id`, without its ISR.
    pub(super) fn next(&self, broker_id: i32, state: &Registration) -> Self {
        let is_here = state.leader == broker_id;
        let led_since_epoch = if self.is_here {
            self.led_since_epoch
        } else {
            state.leader_epoch
        };
        Self {
            is_here,
            is_alone: is_here && state.replicas.len() == 1,
            leader_id: state.leader,
            leader_epoch: state.leader_epoch,
            led_since_epoch,
            ..Self::NONE
        }
    }

    pub(super) fn with_isr_of(self, machine: &Leader) -> Self {
        Self {
            replica_count: machine.followers().count() + 1,
            isr_len: machine.isr().len(),
            maximal_isr_len: machine.maximal_isr_len(),
            ..self
        }
    }

    pub(super) fn retired(self) -> Self {
        Self {
            is_here: false,
            is_alone: false,
            is_retired: true,
            ..self
        }
    }

    fn check_epoch(&self, known_epoch: i32) -> Result<(), ErrorCode> {
        match known_epoch {
            epoch if epoch >= 0 && epoch < self.leader_epoch => Err(ErrorCode::FENCED_LEADER_EPOCH),
            epoch if epoch > self.leader_epoch => Err(ErrorCode::UNKNOWN_LEADER_EPOCH),
            _ => Ok(()),
        }
    }

    fn min_isr(&self, settings: &PartitionSettings) -> usize {
        effective_min_isr(settings.topic.min_insync_replicas, self.replica_count)
    }
}

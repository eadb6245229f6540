//! The leader machine: it decides which replicas are in sync and which records are committed.
//!
//! The leader learns the state of its followers from their fetches. A follower that fetches from
//! the log end is caught up. One that has not been for `replica.lag.time.max.ms` leaves the ISR,
//! and one that catches up joins it. Both are proposals to the controller (AlterPartition), and
//! only one is in flight at a time.
//!
//! Invariants:
//! - The high watermark is at or below the end of every replica that is in the ISR or may be by the proposal
//!   on its way (the maximal ISR): whichever of them is elected has what was acknowledged.
//! - It does not advance while the committed ISR is smaller than `min.insync.replicas` (KIP-966).
//! - A leader that is alone in the committed ISR commits only what is on its disk.
//! - A proposal adds only replicas that have everything below the high watermark and below the start of this
//!   leader's epoch, whose broker is neither fenced nor shutting down, and which fetched as the incarnation
//!   that is registered (KIP-903).
//!
//! Each step takes a `moment`: the time, the offsets of the leader's own log, and the current settings.

use std::collections::BTreeMap;

use klamm_metadata::partition::{Partition, effective_min_isr};

use crate::follower_state::{FollowerFetch, FollowerState, LogPosition};

/// The broker epoch of a proposal that leaves the check of the incarnation out.
const ANY_BROKER_EPOCH: i64 = -1;

/// In-sync replicas for the controller to decide on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    /// The epoch in which this broker leads.
    pub leader_epoch: i32,
    /// The partition epoch that is to be changed.
    pub partition_epoch: i32,
    /// The brokers, each with the incarnation that fetched, −1 where none did yet.
    pub isr: Vec<(i32, i64)>,
    /// A committed offset that the replicas outside the ISR had not passed when they left it. Such
    /// a proposal leaves the ISR as it is.
    pub dropped_end_offset: Option<i64>,
}

impl IsrProposal {
    /// The brokers alone.
    pub fn members(&self) -> Vec<i32> {
        self.isr.iter().map(|(id, _)| *id).collect()
    }
}

/// The controller's answer to a proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProposalAnswer {
    /// The proposal was applied, and this is the partition's new state.
    Altered {
        /// The leader's epoch.
        leader_epoch: i32,
        /// The partition's epoch.
        partition_epoch: i32,
        /// The in-sync replicas.
        isr: Vec<i32>,
    },
    /// The partition is as the proposal found it, and the proposal was not carried out.
    NotAttempted,
    /// The partition changed meanwhile; the metadata will tell how.
    Outdated,
}

/// The outputs of a step. The caller must publish the high watermark before it wakes the requests
/// that wait for it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct LeaderStep {
    /// The new high watermark, where it advances.
    pub high_watermark: Option<i64>,
    /// To be sent to the controller.
    pub proposal: Option<IsrProposal>,
}

/// Why a follower's fetch does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FetchRefused {
    /// This broker's metadata does not list the fetching broker as a replica.
    #[error("broker {0} is not a known replica of the partition")]
    NoReplica(i32),
    /// The fetch comes from an earlier incarnation than the registered one.
    #[error("broker {0} fetched with a stale broker epoch")]
    StaleBroker(i32),
}

/// A partition's leader.
#[derive(Debug, Clone)]
pub struct Leader {
    broker_id: i32,
    own_broker_epoch: Option<i64>,
    leader_epoch: i32,
    /// The controller raises this with every change of the partition, and refuses a proposal that
    /// names an older one.
    partition_epoch: i32,
    /// The log end offset at the start of this epoch.
    epoch_start_offset: i64,
    /// All replicas but this broker's, in sync or not.
    followers: BTreeMap<i32, FollowerState>,
    /// The ISR that the controller has committed. It always includes this broker.
    isr: Vec<i32>,
    /// The proposal in flight. It is sent again unchanged: the replicas that it adds were fit to
    /// join only as the incarnations that it names.
    ///
    /// It is cleared only when its outcome is certain. Until then the controller may elect any
    /// replica that it adds, so the high watermark waits for them.
    pending: Option<IsrProposal>,
    /// The log end offset when this leader saw `partition_epoch` in the metadata. Set if the
    /// controller lacks the end offset of a dropped replica and has not been sent this one.
    dropped_end_offset: Option<i64>,
}

impl Leader {
    /// The leader of a partition from now on. `broker_epoch` gives the epoch of a broker that may be in sync:
    /// registered, and neither fenced nor shutting down.
    pub fn new(
        broker_id: i32,
        partition: &Partition,
        broker_epoch: impl Fn(i32) -> Option<i64>,
        moment: LogPosition,
    ) -> Self {
        let mut leader = Self {
            broker_id,
            own_broker_epoch: None,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            epoch_start_offset: moment.end_offset,
            followers: BTreeMap::new(),
            isr: partition.isr.to_vec(),
            pending: None,
            dropped_end_offset: None,
        };
        leader.note_dropped(partition, moment);
        leader.follow_replicas(&partition.replicas, moment);
        leader.note_brokers(broker_epoch);
        leader
    }

    /// The leader's epoch.
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// The partition's epoch.
    pub fn partition_epoch(&self) -> i32 {
        self.partition_epoch
    }

    /// Returns the log end offset at the start of this leader's epoch.
    pub fn epoch_start_offset(&self) -> i64 {
        self.epoch_start_offset
    }

    /// The committed in-sync replicas.
    pub fn isr(&self) -> &[i32] {
        &self.isr
    }

    /// Returns the size of the maximal ISR: the ISR with the replicas that the proposal in flight
    /// adds.
    pub fn maximal_isr_len(&self) -> usize {
        let pending = self.pending.iter().flat_map(|pending| &pending.isr);
        self.isr.len() + pending.filter(|(id, _)| !self.isr.contains(id)).count()
    }

    /// The followers by broker id.
    pub fn followers(&self) -> impl Iterator<Item = (i32, &FollowerState)> + '_ {
        self.followers.iter().map(|(id, state)| (*id, state))
    }

    /// Whether a broker is one of the followers.
    pub fn has_follower(&self, broker_id: i32) -> bool {
        self.followers.contains_key(&broker_id)
    }

    /// Returns `min.insync.replicas`, limited to the number of replicas.
    pub fn min_isr(&self, min_insync_replicas: i32) -> usize {
        effective_min_isr(min_insync_replicas, self.followers.len() + 1)
    }

    /// Returns the lowest log start offset of the live replicas; `own` is the leader's. All of them
    /// have deleted the records below it.
    pub fn low_watermark(&self, own: i64) -> i64 {
        let present = self
            .followers
            .values()
            .filter(|state| state.registered_epoch.is_some());
        present
            .map(|state| state.log_start_offset)
            .fold(own, i64::min)
    }

    /// Returns the offset below which every assigned replica has all records, in sync or not.
    pub fn replicated_offset(&self, high_watermark: i64) -> i64 {
        self.held_below(high_watermark)
            .map(|(_, offset)| offset)
            .fold(high_watermark, i64::min)
    }

    /// Returns each follower outside the ISR, with the offset below which it is known to have the committed
    /// records. Nothing is known of one whose broker is down: it may come back with a shorter log, or with none.
    pub fn held_below(&self, high_watermark: i64) -> impl Iterator<Item = (i32, i64)> + '_ {
        let outside = self.followers().filter(|(id, _)| !self.isr.contains(id));
        outside.map(move |(id, state)| {
            let end_offset = if state.may_join() {
                state.end_offset.max(0)
            } else {
                0
            };
            (id, end_offset.min(high_watermark))
        })
    }

    /// Applies new metadata of a partition that this broker still leads. Older metadata is ignored.
    pub fn update(
        &mut self,
        partition: &Partition,
        broker_epoch: impl Fn(i32) -> Option<i64>,
        moment: LogPosition,
    ) -> LeaderStep {
        self.note_brokers(&broker_epoch);
        self.note_dropped(partition, moment);
        if partition.partition_epoch <= self.partition_epoch
            && partition.leader_epoch <= self.leader_epoch
        {
            // The pending proposal stays, also at equal epochs, because the controller may still
            // apply it.
            return self.advance(moment);
        }

        self.partition_epoch = partition.partition_epoch;
        // A follower that has left the ISR may have been caught up a moment ago. Its fetch times are reset, or it would
        // count as about to join, and the high watermark would wait for it.
        for id in self.isr.iter().filter(|id| !partition.isr.contains(id)) {
            if let Some(state) = self.followers.get_mut(id) {
                state.start_epoch(/* is_in_sync */ false, moment);
            }
        }

        self.isr = partition.isr.to_vec();
        // The pending proposal names an older epoch, so the controller can no longer apply it.
        self.pending = None;
        self.follow_replicas(&partition.replicas, moment);
        if partition.leader_epoch > self.leader_epoch {
            self.start_epoch(partition.leader_epoch, moment);
        }

        // The followers that were just added have no broker epoch yet.
        self.note_brokers(broker_epoch);
        self.advance(moment)
    }

    /// Brokers were fenced, unfenced, or registered again.
    pub fn brokers_changed(
        &mut self,
        broker_epoch: impl Fn(i32) -> Option<i64>,
        moment: LogPosition,
    ) -> LeaderStep {
        self.note_brokers(broker_epoch);
        self.advance(moment)
    }

    /// The leader's own log grew.
    pub fn appended(&self, moment: LogPosition) -> LeaderStep {
        self.advance(moment)
    }

    /// A follower fetched, and what it has agrees with the leader's log.
    ///
    /// # Errors
    /// When the fetch does not count.
    pub fn fetched(
        &mut self,
        fetch: FollowerFetch,
        moment: LogPosition,
    ) -> Result<LeaderStep, FetchRefused> {
        let id = fetch.replica_id;
        let state = self
            .followers
            .get_mut(&id)
            .ok_or(FetchRefused::NoReplica(id))?;
        if fetch.broker_epoch >= 0
            && state
                .registered_epoch
                .is_some_and(|epoch| epoch > fetch.broker_epoch)
        {
            return Err(FetchRefused::StaleBroker(id));
        }

        state.note_fetch(fetch, moment);
        // The proposal comes first, so that the new high watermark already waits for the replica
        // that it adds.
        let proposal = self.expansion(id, moment);
        let step = LeaderStep {
            proposal,
            ..self.advance(moment)
        };
        Ok(self.report_dropped(step, moment))
    }

    /// Looks for replicas that lag; call it every half of `replica.lag.time.max.ms`.
    pub fn check_lag(&mut self, moment: LogPosition) -> LeaderStep {
        let step = self.advance(moment);
        if self.pending.is_some() {
            return step;
        }

        let is_in_sync = |id: &i32| {
            let state = self.followers.get(id);
            *id == self.broker_id || state.is_some_and(|state| state.is_caught_up(moment))
        };
        let kept: Vec<i32> = self.isr.iter().copied().filter(is_in_sync).collect();
        if kept.len() == self.isr.len() {
            // A leader without followers gets no fetch that would do this.
            return self.report_dropped(step, moment);
        }

        let proposal = Some(self.propose(kept));
        LeaderStep { proposal, ..step }
    }

    /// Proposes an ISR without the followers that end before an offset, so that a planned election cannot choose one.
    /// It proposes nothing unless another follower remains.
    pub fn leave_behind(&mut self, offset: i64) -> LeaderStep {
        let has_all = |id: &i32| {
            *id == self.broker_id
                || self
                    .followers
                    .get(id)
                    .is_some_and(|state| state.end_offset >= offset)
        };
        let kept: Vec<i32> = self.isr.iter().copied().filter(has_all).collect();
        if self.pending.is_some() || kept.len() <= 1 || kept.len() == self.isr.len() {
            return LeaderStep::default();
        }

        LeaderStep {
            proposal: Some(self.propose(kept)),
            ..LeaderStep::default()
        }
    }

    /// Applies the controller's answer. It is ignored if its proposal is no longer pending, since
    /// newer metadata has then overtaken it.
    pub fn proposal_answered(
        &mut self,
        proposal: &IsrProposal,
        answer: ProposalAnswer,
        moment: LogPosition,
    ) -> LeaderStep {
        if self.pending.as_ref() != Some(proposal) {
            return LeaderStep::default();
        }

        match answer {
            // The proposal stays pending until the metadata arrives. An earlier copy of it may have
            // been applied.
            ProposalAnswer::Outdated => return LeaderStep::default(),
            ProposalAnswer::NotAttempted => self.pending = None,
            ProposalAnswer::Altered {
                leader_epoch,
                partition_epoch,
                isr,
            } => {
                if leader_epoch != self.leader_epoch || partition_epoch < self.partition_epoch {
                    return LeaderStep::default();
                }
                self.isr = isr;
                self.dropped_end_offset = None;
                self.partition_epoch = partition_epoch;
                self.pending = None;
            }
        }
        self.advance(moment)
    }

    /// Returns the proposal in flight, to send it again after its answer was lost.
    pub fn proposal(&self) -> Option<&IsrProposal> {
        self.pending.as_ref()
    }

    /// Panics if an invariant does not hold; for tests and simulation.
    pub fn check_invariants(&self) {
        let pending = self.pending.iter().map(IsrProposal::members);
        for isr in pending.chain([self.isr.clone()]) {
            assert!(
                isr.contains(&self.broker_id),
                "the leader is in sync: {self:?}"
            );
            let is_replica = |id: &i32| *id == self.broker_id || self.followers.contains_key(id);
            assert!(
                isr.iter().all(is_replica),
                "only replicas are in sync: {self:?}"
            );
        }

        assert!(
            !self.followers.contains_key(&self.broker_id),
            "nobody follows itself: {self:?}"
        );
    }

    /// Starts a new leader epoch. If epochs were skipped, another broker may have led and the
    /// followers may have truncated, so their end offsets are forgotten.
    fn start_epoch(&mut self, leader_epoch: i32, moment: LogPosition) {
        let had_all_along = leader_epoch == self.leader_epoch + 1;
        self.leader_epoch = leader_epoch;
        self.epoch_start_offset = moment.end_offset;
        for (id, state) in &mut self.followers {
            if !had_all_along {
                state.forget_log();
            }
            state.start_epoch(self.isr.contains(id), moment);
        }
    }

    fn follow_replicas(&mut self, replicas: &[i32], moment: LogPosition) {
        self.followers.retain(|id, _| replicas.contains(id));
        for &id in replicas.iter().filter(|id| **id != self.broker_id) {
            let is_in_sync = self.isr.contains(&id);
            self.followers
                .entry(id)
                .or_insert_with(|| FollowerState::new(is_in_sync, moment));
        }
    }

    fn note_brokers(&mut self, broker_epoch: impl Fn(i32) -> Option<i64>) {
        self.own_broker_epoch = broker_epoch(self.broker_id);
        for (id, state) in &mut self.followers {
            state.registered_epoch = broker_epoch(*id);
        }
    }

    fn note_dropped(&mut self, partition: &Partition, moment: LogPosition) {
        if partition.partition_epoch >= self.partition_epoch {
            let is_wanted = partition.history.lacks_end_offset();
            self.dropped_end_offset = is_wanted.then_some(moment.end_offset);
        }
    }

    /// Adds a proposal that reports where the dropped replicas end, once a record is committed
    /// without them. An election then need not wait for them if another log reaches that offset.
    /// An idle partition reports nothing, since its dropped replicas still have all records.
    fn report_dropped(&mut self, mut step: LeaderStep, moment: LogPosition) -> LeaderStep {
        let high_watermark = step.high_watermark.unwrap_or(moment.high_watermark);
        let is_due = |offset: &mut i64| *offset < high_watermark && self.pending.is_none();
        if let Some(offset) = self.dropped_end_offset.take_if(is_due) {
            step.proposal = Some(IsrProposal {
                dropped_end_offset: Some(offset),
                ..self.propose(self.isr.clone())
            });
            self.pending.clone_from(&step.proposal);
        }
        step
    }

    fn advance(&self, moment: LogPosition) -> LeaderStep {
        let high_watermark = self
            .committed(moment)
            .filter(|offset| *offset > moment.high_watermark);
        LeaderStep {
            high_watermark,
            proposal: None,
        }
    }

    /// Returns the offset below which the leader, the maximal ISR and the followers that are about
    /// to join all have the records. `None` while the ISR is too small.
    fn committed(&self, moment: LogPosition) -> Option<i64> {
        if self.isr.len() < self.min_isr(moment.min_insync_replicas) {
            return None;
        }

        // Waiting for a follower that is about to join lets it reach the high watermark under
        // constant writes.
        let is_waited_for = |(id, state): &(i32, &FollowerState)| {
            self.is_in_maximal_isr(*id) || (state.is_catching_up(moment) && state.may_join())
        };
        let ends = self
            .followers()
            .filter(is_waited_for)
            .map(|(_, state)| state.end_offset);

        // A follower that is still joining is no second copy. After a power loss, this leader would
        // be elected again and the follower truncated.
        let own_offset = match self.isr.len() {
            1 => moment.own_offset.min(moment.sole_copy_offset),
            _ => moment.own_offset,
        };
        Some(ends.fold(own_offset, i64::min))
    }

    fn is_in_maximal_isr(&self, id: i32) -> bool {
        let is_pending =
            |pending: &IsrProposal| pending.isr.iter().any(|(member, _)| *member == id);
        self.isr.contains(&id) || self.pending.as_ref().is_some_and(is_pending)
    }

    /// Proposes to add a follower to the ISR, if it has all committed records.
    fn expansion(&mut self, id: i32, moment: LogPosition) -> Option<IsrProposal> {
        if self.pending.is_some() || self.isr.contains(&id) {
            return None;
        }

        let state = self.followers.get(&id)?;
        // The leader of an exact mirror's copy may have truncated its log below the epoch's start.
        let epoch_start_offset = self.epoch_start_offset.min(moment.end_offset);
        // A new leader's high watermark may lag behind what its predecessor committed. The start of
        // the epoch does not.
        let has_all = state.end_offset >= moment.high_watermark.max(epoch_start_offset);
        if !has_all || !state.may_join() {
            return None;
        }

        let mut isr = self.isr.clone();
        isr.push(id);
        Some(self.propose(isr))
    }

    fn propose(&mut self, isr: Vec<i32>) -> IsrProposal {
        debug_assert!(self.pending.is_none(), "only one proposal is in flight");
        let with_epoch = |id| (id, self.fetched_as(id).unwrap_or(ANY_BROKER_EPOCH));
        let proposal = IsrProposal {
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            isr: isr.into_iter().map(with_epoch).collect(),
            dropped_end_offset: None,
        };
        self.pending = Some(proposal.clone());
        proposal
    }

    fn fetched_as(&self, id: i32) -> Option<i64> {
        if id == self.broker_id {
            self.own_broker_epoch
        } else {
            self.followers.get(&id)?.fetched_epoch
        }
    }
}

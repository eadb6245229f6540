//! Requests of partition leaders and group coordinators.

use klamm_protocol::ErrorCode;

use super::ShareStateShard;
use super::record::ShareStateRecord;
use super::state::{SharePartitionState, ShareStateChange, ShareStateKey};
use super::step::{
    ShareStateAnswer, ShareStateReply, ShareStateResult, ShareStateStep, ShareStateWrite,
};
use crate::answer::RequestContext;

/// The start offset, and the count of finished records, of a share partition that nobody has begun.
const UNINITIALIZED: i64 = -1;

impl ShareStateShard {
    /// InitializeShareGroupState: the group starts, or starts again, at `start_offset`. With −1 its
    /// settings decide where. `exists` is whether the cluster has such a partition.
    pub fn initialize(
        &mut self,
        context: &RequestContext<'_>,
        key: &ShareStateKey,
        (state_epoch, start_offset): (i32, i64),
        exists: bool,
    ) -> ShareStateStep {
        let known = self.states.get(key);
        let checked = self.unavailable().and_then(|()| match known {
            _ if key.partition < 0 || state_epoch < 0 => Err(ErrorCode::INVALID_REQUEST),
            Some(known) if known.state_epoch > state_epoch => Err(ErrorCode::FENCED_STATE_EPOCH),
            _ => existing(exists),
        });
        if let Err(error) = checked {
            return self.answer(context, Err(error));
        }

        // A delayed retry must not discard the progress since its first attempt. A request with an offset still
        // applies, because the group coordinators of Kafka 4.4 and Klamm 0.4.0 reset offsets without a new epoch.
        let has_begun = start_offset != UNINITIALIZED;
        if !has_begun && known.is_some_and(|known| known.state_epoch == state_epoch) {
            return self.answer(context, Ok(ShareStateReply::Stored));
        }

        let state = SharePartitionState {
            // The snapshot epoch numbers the snapshots of one share partition.
            snapshot_epoch: known.map_or(0, |known| known.snapshot_epoch + 1),
            state_epoch,
            start_offset,
            delivery_complete_count: if has_begun { 0 } else { UNINITIALIZED as i32 },
            created_ms: context.now.wall_ms,
            written_ms: context.now.wall_ms,
            ..SharePartitionState::default()
        };
        self.store(
            context,
            ShareStateRecord::snapshot(key, &state),
            ShareStateReply::Stored,
        )
    }

    /// ReadShareGroupState: returns the state to the partition's leader, and fences the leaders of
    /// earlier epochs.
    pub fn read(
        &mut self,
        context: &RequestContext<'_>,
        key: &ShareStateKey,
        leader_epoch: i32,
        exists: bool,
    ) -> ShareStateStep {
        let state = match self.of_leader(key, leader_epoch) {
            Ok(state) if exists => state,
            Ok(_) => return self.answer(context, Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)),
            Err(error) => return self.answer(context, Err(error)),
        };

        let reply = ShareStateReply::State {
            state_epoch: state.state_epoch,
            start_offset: state.start_offset,
            batches: state.batches.clone(),
        };
        // `leader_epoch_max` is the highest epoch that was stored. `of_leader` has refused lower ones.
        if state.leader_epoch_max == leader_epoch {
            return self.answer(context, Ok(reply));
        }

        // A new leader epoch is stored first, so that it fences earlier leaders after a replay too.
        let change = ShareStateChange {
            state_epoch: state.state_epoch,
            leader_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.delivery_complete_count,
            batches: Vec::new(),
        };
        // The record takes its leader epoch from the state, not from the change.
        let state = SharePartitionState {
            leader_epoch,
            ..state.clone()
        };
        let record = self.record_of(key, &state, &change, context.now.wall_ms);
        self.store(context, record, reply)
    }

    /// WriteShareGroupState: the leader of the partition stores what has changed.
    pub fn write(
        &mut self,
        context: &RequestContext<'_>,
        key: &ShareStateKey,
        change: &ShareStateChange,
        exists: bool,
    ) -> ShareStateStep {
        let state = match self.of_leader(key, change.leader_epoch) {
            Ok(_) if !change.is_valid() => Err(ErrorCode::INVALID_REQUEST),
            Ok(state) if state.state_epoch > change.state_epoch => {
                Err(ErrorCode::FENCED_STATE_EPOCH)
            }
            Ok(state) => existing(exists).map(|()| state),
            Err(error) => Err(error),
        };

        match state {
            Ok(state) => {
                let record = self.record_of(key, state, change, context.now.wall_ms);
                self.store(context, record, ShareStateReply::Stored)
            }
            Err(error) => self.answer(context, Err(error)),
        }
    }

    /// DeleteShareGroupState: deletes the state of the share partition. A missing state is no
    /// error.
    pub fn delete(
        &mut self,
        context: &RequestContext<'_>,
        key: &ShareStateKey,
        exists: bool,
    ) -> ShareStateStep {
        let checked = self.unavailable().and_then(|()| match key.partition {
            ..0 => Err(ErrorCode::INVALID_REQUEST),
            _ => existing(exists),
        });

        match checked {
            Err(error) => self.answer(context, Err(error)),
            Ok(()) if self.states.contains_key(key) => self.store(
                context,
                ShareStateRecord::tombstone(key),
                ShareStateReply::Stored,
            ),
            Ok(()) => self.answer(context, Ok(ShareStateReply::Stored)),
        }
    }

    /// ReadShareGroupStateSummary: returns the group's progress in the partition.
    pub fn read_summary(
        &mut self,
        context: &RequestContext<'_>,
        key: &ShareStateKey,
        exists: bool,
    ) -> ShareStateStep {
        let checked = self.unavailable().and_then(|()| match key.partition {
            ..0 => Err(ErrorCode::INVALID_REQUEST),
            _ => existing(exists),
        });

        let result = checked.map(|()| match self.states.get(key) {
            Some(state) => ShareStateReply::Summary {
                state_epoch: state.state_epoch,
                leader_epoch: state.leader_epoch,
                start_offset: state.start_offset,
                delivery_complete_count: state.delivery_complete_count,
            },
            None => ShareStateReply::Summary {
                state_epoch: 0,
                leader_epoch: 0,
                start_offset: UNINITIALIZED,
                delivery_complete_count: UNINITIALIZED as i32,
            },
        });
        self.answer(context, result)
    }

    /// The state of a share partition for the leader of an epoch.
    fn of_leader(
        &self,
        key: &ShareStateKey,
        leader_epoch: i32,
    ) -> Result<&SharePartitionState, ErrorCode> {
        self.unavailable()?;
        if key.partition < 0 || leader_epoch < 0 {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        match self.states.get(key) {
            None => Err(ErrorCode::INVALID_REQUEST),
            Some(state) if state.leader_epoch_max > leader_epoch => {
                Err(ErrorCode::FENCED_LEADER_EPOCH)
            }
            Some(state) => Ok(state),
        }
    }

    /// Returns the record of a change: an update, or a snapshot after `updates_per_snapshot`
    /// updates.
    fn record_of(
        &self,
        key: &ShareStateKey,
        state: &SharePartitionState,
        change: &ShareStateChange,
        now_ms: i64,
    ) -> ShareStateRecord {
        if state.updates < self.settings.updates_per_snapshot {
            let unchanged = SharePartitionState {
                batches: Vec::new(),
                ..state.clone()
            };
            return ShareStateRecord::update(key, &unchanged.changed(change));
        }

        let snapshot_epoch = state.snapshot_epoch + 1;
        let state = SharePartitionState {
            snapshot_epoch,
            created_ms: now_ms,
            written_ms: now_ms,
            ..state.changed(change)
        };
        ShareStateRecord::snapshot(key, &state)
    }

    fn store(
        &self,
        context: &RequestContext<'_>,
        record: ShareStateRecord,
        reply: ShareStateReply,
    ) -> ShareStateStep {
        let answer = ShareStateAnswer {
            request: context.request,
            result: Ok(reply),
        };
        let write = ShareStateWrite {
            records: vec![record],
            answer: Some(answer),
        };
        ShareStateStep {
            answers: Vec::new(),
            write: Some(write),
        }
    }

    /// Answers once everything that was written is committed, since the answer may depend on it.
    /// Errors are answered at once.
    fn answer(&mut self, context: &RequestContext<'_>, result: ShareStateResult) -> ShareStateStep {
        let answer = ShareStateAnswer {
            request: context.request,
            result,
        };
        if answer.result.is_err() || self.committed_end >= self.written_end {
            return ShareStateStep {
                answers: vec![answer],
                write: None,
            };
        }
        self.wait_for_commit(answer, context.now);
        ShareStateStep::default()
    }
}

fn existing(exists: bool) -> Result<(), ErrorCode> {
    if exists {
        Ok(())
    } else {
        Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }
}

//! Following: finding the leader, fetching from it, and hearing from it.
//!
//! A node is free if it has no request in flight (`Link::Waiting`) and no backoff. `loss` is what this replica's disk
//! has lost: records, or its epoch and vote. It does not stand for election until it has made up for that.

use klamm_metadata::snapshot::SnapshotId;
use klamm_protocol::ErrorCode;

use crate::log_state::OffsetAndEpoch;
use crate::message::{
    BeginEpochRequest, EndEpochRequest, EpochInfo, FetchRequest, Fetched, FetchedBatch,
    FetchedContents, Request,
};
use crate::output::Output;
use crate::quorum::{Link, Quorum, VotersSince};
use crate::role::Role;
use crate::voters::{ReplicaKey, VoterSet};

impl Quorum {
    /// Handles BeginQuorumEpoch, with which a new leader announces itself.
    pub fn handle_begin_epoch(
        &mut self,
        now_ms: i64,
        request: &BeginEpochRequest,
    ) -> (EpochInfo, Vec<Output>) {
        let mut outputs = Vec::new();
        let error =
            self.check_epoch_request(now_ms, request.epoch, request.leader_id, &mut outputs);
        let is_addressed_here =
            request.voter.id < 0 || request.voter.matches(self.config.local.key);
        let error = match error {
            ErrorCode::NONE if !is_addressed_here => ErrorCode::INVALID_VOTER_KEY,
            error => error,
        };

        self.send_due(now_ms, &mut outputs);
        (self.info(error), outputs)
    }

    /// Handles EndQuorumEpoch, with which the leader resigns. The earlier it names this voter as a
    /// successor, the sooner this voter stands for election.
    pub fn handle_end_epoch(
        &mut self,
        now_ms: i64,
        request: &EndEpochRequest,
    ) -> (EpochInfo, Vec<Output>) {
        let mut outputs = Vec::new();
        let error =
            self.check_epoch_request(now_ms, request.epoch, request.leader_id, &mut outputs);

        let local = self.config.local.key;
        let candidates = &request.preferred_candidates;
        let position = candidates
            .iter()
            .position(|candidate| candidate.matches(local))
            .unwrap_or(candidates.len());
        let backoff_ms = self.succession_backoff(position, candidates.len());
        if let (Role::Follower(follower), ErrorCode::NONE) = (&mut self.role, error)
            && follower.leader_id == request.leader_id
        {
            follower.fetch_deadline_ms = now_ms + backoff_ms;
            follower.election_deadline_ms = follower.fetch_deadline_ms;
        }

        self.send_due(now_ms, &mut outputs);
        (self.info(error), outputs)
    }

    fn check_epoch_request(
        &mut self,
        now_ms: i64,
        epoch: i32,
        leader_id: i32,
        outputs: &mut Vec<Output>,
    ) -> ErrorCode {
        if leader_id < 0 {
            return ErrorCode::INVALID_REQUEST;
        }
        if epoch < self.epoch {
            return ErrorCode::FENCED_LEADER_EPOCH;
        }
        if self.learn(now_ms, epoch, Some(leader_id), outputs) {
            ErrorCode::NONE
        } else {
            ErrorCode::INVALID_REQUEST
        }
    }

    /// Returns how long the successor at `position` waits before it stands for election. The first
    /// does not wait. The waits of the others double, up to the maximum.
    fn succession_backoff(&self, position: usize, count: usize) -> i64 {
        let max_ms = self.config.election_backoff_ms_max;
        match position {
            0 if count > 0 => 0,
            position if position >= count => max_ms,
            position => {
                let base_ms = max_ms >> (count - 1).min(62);
                max_ms.min(base_ms << (position - 1).min(62))
            }
        }
    }

    /// Fetches from the leader. While there is no leader, or it does not answer, this asks another
    /// node for the leader.
    pub(crate) fn send_fetch(&mut self, now_ms: i64, outputs: &mut Vec<Output>) {
        // A fetch tells the leader that all records below its offset are durable, so it waits for
        // the flush. Only one fetch is in flight at a time.
        if self.log.flushed_offset < self.log.end_offset
            || self
                .links
                .values()
                .any(|link| matches!(link, Link::Waiting(_)))
        {
            return;
        }

        // A replica that has lost its vote first asks each other voter, to learn the latest epoch.
        let unheard = self.unheard_voter();
        let target = match &self.role {
            Role::Follower(follower) if follower.is_loading_snapshot => None,
            _ if unheard.is_some() => unheard,
            Role::Follower(follower) if self.is_free(follower.leader_id) => {
                Some(follower.leader_id)
            }
            _ => self.any_free_node(),
        };
        let Some(to) = target else { return };

        let OffsetAndEpoch { offset, epoch } = self.log.end();
        // A voter that has forgotten a later epoch must not help the leader of an earlier one to commit.
        // So it fetches with the id -1, whose progress the leader does not count.
        let replica = if self.loss.is_vote_lost {
            ReplicaKey::of_id(-1)
        } else {
            self.config.local.key
        };
        let request = FetchRequest {
            replica,
            epoch: self.epoch,
            offset,
            last_fetched_epoch: epoch,
            high_watermark: self.high_watermark,
        };
        self.send(now_ms, to, Request::Fetch(request), outputs);
    }

    fn any_free_node(&mut self) -> Option<i32> {
        let known = self
            .config
            .bootstrap_ids
            .iter()
            .copied()
            .chain(self.other_voters());
        let free: Vec<_> = known.filter(|&id| self.is_free(id)).collect();
        if free.is_empty() {
            return None;
        }
        let index = self.next_random() % free.len() as u64;
        free.get(index as usize).copied()
    }

    /// Handles the response to a Fetch. Batches that do not continue the log, or come from a later
    /// epoch, are dropped: the driver appends only what [`Output::AppendFetched`] names.
    pub fn handle_fetch_response(
        &mut self,
        now_ms: i64,
        from: i32,
        response: &Fetched,
    ) -> Vec<Output> {
        let mut outputs = Vec::new();
        self.answered(from);

        // `learn` adopts the sender's epoch and leader, and returns false if they contradict what this node knows.
        let is_stale = response.info.epoch < self.epoch;
        if !is_stale
            && self.learn(
                now_ms,
                response.info.epoch,
                response.info.leader_id,
                &mut outputs,
            )
        {
            let follows_sender =
                matches!(&self.role, Role::Follower(follower) if follower.leader_id == from);
            match response.info.error {
                ErrorCode::NONE if follows_sender => {
                    self.take_fetched(now_ms, from, response, &mut outputs)
                }
                // The sender refused the fetch, but is now known as the leader, so it is asked again without a backoff.
                ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::NOT_LEADER_OR_FOLLOWER
                    if follows_sender => {}
                _ => {
                    let retry_ms = now_ms + self.config.retry_backoff_ms;
                    self.links.insert(from, Link::BackingOff(retry_ms));
                }
            }
        }

        // That node is in an earlier epoch, and may stay there for long.
        if response.info.error == ErrorCode::UNKNOWN_LEADER_EPOCH {
            let retry_ms = now_ms + self.config.retry_backoff_ms;
            self.links.insert(from, Link::BackingOff(retry_ms));
        }
        // A voter counts as heard once this replica's epoch is at least the one that it has told. The loss ends when
        // the lost records are back and enough voters are heard.
        if self.loss.is_vote_lost && (0..=self.epoch).contains(&response.info.epoch) {
            self.heard.insert(from);
        }
        self.review_loss(&mut outputs);

        self.send_due(now_ms, &mut outputs);
        outputs
    }

    /// Applies a successful response of the leader, which also proves that the leader is alive.
    fn take_fetched(
        &mut self,
        now_ms: i64,
        from: i32,
        response: &Fetched,
        outputs: &mut Vec<Output>,
    ) {
        self.restart_fetch_timeout(now_ms);
        if let Role::Follower(follower) = &mut self.role {
            follower.has_fetched = true;
            follower.is_loading_snapshot =
                matches!(response.contents, FetchedContents::Snapshot(_));
        }

        match &response.contents {
            FetchedContents::Batches(batches) => {
                self.take_batches(batches, outputs);
                // The high watermark is taken only from a response with records, which proves that
                // this log is a prefix of the leader's. It stops at the log end, since the leader
                // may have committed more.
                self.raise_high_watermark(
                    response.high_watermark.min(self.log.end_offset),
                    outputs,
                );
                // A leader has a high watermark only after a commit in its own epoch. A log that reaches it has every
                // committed record, which makes up for a loss of unknown extent.
                if (1..=self.log.end_offset).contains(&response.high_watermark) {
                    self.note_caught_up();
                }
            }
            FetchedContents::Diverging(end) => self.truncate_to(*end, outputs),
            // A snapshot replaces the whole log, so this one would drop committed records. The node stops instead.
            FetchedContents::Snapshot(id) if id.end_offset < self.known_committed() => {
                outputs.push(Output::CommittedIsMissing {
                    leader_end: OffsetAndEpoch {
                        offset: id.end_offset,
                        epoch: id.epoch,
                    },
                    high_watermark: self.known_committed(),
                });
            }
            FetchedContents::Snapshot(id) => outputs.push(Output::FetchSnapshot { from, id: *id }),
        }
    }

    fn take_batches(&mut self, batches: &[FetchedBatch], outputs: &mut Vec<Output>) {
        let base_offset = self.log.end_offset;
        for batch in batches {
            let continues =
                batch.base_offset == self.log.end_offset && batch.end_offset > batch.base_offset;
            if !continues || batch.epoch > self.epoch || batch.epoch < self.log.last_epoch() {
                break;
            }
            self.log
                .append(batch.epoch, batch.end_offset - batch.base_offset);
        }

        let end_offset = self.log.end_offset;
        if end_offset > base_offset {
            outputs.push(Output::AppendFetched {
                base_offset,
                end_offset,
            });
        }
    }

    /// Returns the offset below which this run or an earlier one has seen all records committed.
    fn known_committed(&self) -> i64 {
        self.high_watermark.max(self.committed_offset)
    }

    /// Truncates the records that the leader lacks. Every leader has all committed records, so a
    /// divergence below the high watermark means that a disk has lost data, and stops the node.
    fn truncate_to(&mut self, leader_end: OffsetAndEpoch, outputs: &mut Vec<Output>) {
        // Epoch 0 means that the leader knows no earlier epoch. It says nothing about where this
        // log's epochs end.
        let own_end = match leader_end.epoch {
            0 => self.log.end_offset,
            epoch => self.log.end_of_epoch(epoch).offset,
        };
        let end_offset = own_end.min(leader_end.offset);

        let high_watermark = self.known_committed();
        if end_offset < high_watermark {
            return outputs.push(Output::CommittedIsMissing {
                leader_end,
                high_watermark,
            });
        }
        // A divergence always lies below the end that the fetch has named. So this holds only if the log has become
        // shorter since, or the answer is wrong.
        if end_offset >= self.log.end_offset {
            return;
        }

        self.log.truncate(end_offset);
        // Control records are in force from their append on, so those that were cut off are undone.
        self.restore_kraft_version(end_offset);

        // The voter sets are sorted by the offsets of their records. The oldest stays, since there is always one.
        let kept = self
            .voters
            .partition_point(|set| set.offset < end_offset)
            .max(1);
        self.voters.truncate(kept);

        outputs.push(Output::Truncate { end_offset });
    }

    /// Reports that more bytes of the snapshot have arrived, which proves that the leader is alive.
    pub fn on_snapshot_progress(&mut self, now_ms: i64) {
        self.restart_fetch_timeout(now_ms);
    }

    fn restart_fetch_timeout(&mut self, now_ms: i64) {
        let Some(leader_id) = self.leader_id() else {
            return;
        };
        let deadlines = self.follower_deadlines(now_ms, leader_id);
        if let Role::Follower(follower) = &mut self.role {
            (follower.fetch_deadline_ms, follower.election_deadline_ms) = deadlines;
        }
    }

    /// Reports that a snapshot was loaded. The log is now empty, and continues at the snapshot's
    /// end offset. The snapshot's `kraft.version` and voters are in force.
    pub fn on_snapshot_loaded(
        &mut self,
        now_ms: i64,
        id: SnapshotId,
        kraft_version: i16,
        voters: Option<VoterSet>,
    ) -> Vec<Output> {
        let mut outputs = Vec::new();
        self.log.replace_by(id);
        self.kraft_version = kraft_version;
        self.older_kraft_version = None;
        if let Some(voters) = voters {
            self.voters = vec![VotersSince {
                offset: id.end_offset - 1,
                voters,
            }];
        }

        if let Role::Follower(follower) = &mut self.role {
            follower.is_loading_snapshot = false;
        }
        self.raise_high_watermark(id.end_offset, &mut outputs);
        self.review_loss(&mut outputs);
        self.send_due(now_ms, &mut outputs);
        outputs
    }
}

//! The machine itself: its state, its start, and its changes of role.

use std::collections::{BTreeMap, BTreeSet};

use klamm_metadata::ControlRecord;
use klamm_protocol::ErrorCode;
use thiserror::Error;

use crate::election_state::ElectionState;
use crate::log_state::LogState;
use crate::loss::Loss;
use crate::message::{EpochInfo, Request};
use crate::output::{Leadership, Output};
use crate::role::{Follower, Role};
use crate::voters::{ReplicaKey, VoterNode, VoterSet};

/// This node's identity and its timeouts, which are those of the `controller.quorum.*` settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumConfig {
    /// This node as a voter would be described.
    pub local: VoterNode,
    /// Negative ids that stand for the bootstrap addresses. They are asked for the leader, beside
    /// the voters.
    pub bootstrap_ids: Vec<i32>,
    /// How long a voter waits for a leader before it stands for election. A random wait of up to
    /// the same length is added.
    pub election_timeout_ms: i64,
    /// Longest wait before standing for election when a leader names its successors.
    pub election_backoff_ms_max: i64,
    /// How long without a successful fetch before a voter gives the leader up.
    pub fetch_timeout_ms: i64,
    /// How long a request may take.
    pub request_timeout_ms: i64,
    /// How long to wait after a failed request.
    pub retry_backoff_ms: i64,
    /// Seed of the random waits.
    pub seed: u64,
}

/// The state that a node reads from its disk when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumStart {
    /// The `quorum-state` file; the default where there is none.
    pub election: ElectionState,
    /// The log's shape.
    pub log: LogState,
    /// The level of `kraft.version`: 0 has voters from the settings, 1 from the log.
    pub kraft_version: i16,
    /// The offset at which the previous level ended, and that level, if truncating the log could
    /// bring it back.
    pub older_kraft_version: Option<(i64, i16)>,
    /// The voters of the settings, or the newest of the log's snapshot and log.
    pub voters: VoterSet,
    /// Offset of the VotersRecord they are from; −1 for the formatting snapshot or the settings.
    pub voters_offset: i64,
    /// Earlier voters that truncating the log could bring back, oldest first, with the offsets of their
    /// records.
    pub older_voters: Vec<(i64, VoterSet)>,
    /// The data that the disk has lost.
    pub loss: Loss,
    /// The log is not truncated below this offset, because an earlier run has seen those records committed.
    pub committed_offset: i64,
}

/// The position in the log that is reserved for records of the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendSlot {
    /// Offset of the first record.
    pub base_offset: i64,
    /// The leader epoch to stamp.
    pub epoch: i32,
}

/// Only a leader appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("this node is not the metadata quorum leader")]
pub struct NotLeader;

/// Why no request may be sent to a node now. Each node has at most one request in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// A request is in flight, and times out at this time.
    Waiting(i64),
    /// The last request failed, and the next may be sent at this time.
    BackingOff(i64),
}

/// A voter set, and the offset of the record that put it in force.
#[derive(Clone, Debug)]
pub(crate) struct VotersSince {
    /// −1 for the voters of the settings or of the formatting snapshot.
    pub(crate) offset: i64,
    pub(crate) voters: VoterSet,
}

/// One replica of the metadata log.
#[derive(Clone, Debug)]
pub struct Quorum {
    pub(crate) config: QuorumConfig,
    /// It never falls, and is at least the epoch of the last record in the log.
    pub(crate) epoch: i32,
    pub(crate) role: Role,
    pub(crate) log: LogState,
    pub(crate) kraft_version: i16,
    /// The offset of the record that ended the previous level, and that level.
    pub(crate) older_kraft_version: Option<(i64, i16)>,
    /// Never empty. The last set is in force as soon as its record is in the log, committed or not.
    /// Earlier sets are kept while a truncation could bring them back.
    pub(crate) voters: Vec<VotersSince>,
    /// Everything below it is committed. It never falls, and the log is never truncated below it.
    pub(crate) high_watermark: i64,
    /// The same as of an earlier run. Those records are replayed only once a leader confirms them.
    pub(crate) committed_offset: i64,
    /// The records or the vote that the disk has lost. Until it has made up for them, the replica does not stand for
    /// election.
    pub(crate) loss: Loss,
    /// The nodes that have told their epoch since the vote was lost.
    pub(crate) heard: BTreeSet<i32>,
    pub(crate) links: BTreeMap<i32, Link>,
    /// The last state that was output for the disk. After every step it equals
    /// `election_state(persisted_kraft_version)`.
    persisted: ElectionState,
    /// The level at which `persisted` was output. A change of the level alone writes nothing: the
    /// vote is durable already, and only a follower, which grants no other, can have one then.
    persisted_kraft_version: i16,
    /// The last leadership that the driver was told of.
    announced: Option<Leadership>,
    /// The state of the generator for election timeouts. It comes from the seed, so a run can be
    /// repeated.
    random: u64,
}

impl Quorum {
    /// Starts a replica. The only voter leads at once.
    pub fn open(config: QuorumConfig, start: QuorumStart, now_ms: i64) -> (Self, Vec<Output>) {
        let QuorumStart {
            election,
            log,
            kraft_version,
            older_kraft_version,
            voters,
            voters_offset,
            older_voters,
            loss,
            committed_offset,
        } = start;

        // This is a placeholder until `resume` sets the role.
        let role = Role::Unattached {
            leader_id: None,
            voted: None,
            election_deadline_ms: now_ms,
        };
        let mut quorum = Self {
            random: config.seed,
            config,
            epoch: election.epoch,
            role,
            // Records in a snapshot are committed.
            high_watermark: log.start_offset.max(
                log.latest_snapshot
                    .map_or(0, |snapshot| snapshot.end_offset),
            ),
            log,
            kraft_version,
            older_kraft_version,
            voters: older_voters
                .into_iter()
                .chain([(voters_offset, voters)])
                .map(|(offset, voters)| VotersSince { offset, voters })
                .collect(),
            committed_offset,
            loss,
            heard: BTreeSet::new(),
            links: BTreeMap::new(),
            persisted: election.clone(),
            persisted_kraft_version: kraft_version,
            announced: None,
        };

        let mut outputs = Vec::new();
        quorum.resume(now_ms, &election, &mut outputs);
        // A loss may be over at once: the only voter, for example, has nobody to ask for the latest epoch.
        quorum.review_loss(&mut outputs);
        if quorum.is_only_voter() && quorum.may_stand() {
            quorum.become_candidate(now_ms, &mut outputs);
        }
        quorum.send_due(now_ms, &mut outputs);
        (quorum, outputs)
    }

    /// Restores the role from the stored election state. A former leader resigns: it may have lost
    /// unflushed records that its followers have, so it must not append in that epoch again.
    fn resume(&mut self, now_ms: i64, election: &ElectionState, outputs: &mut Vec<Output>) {
        let local = self.config.local.key;
        // The file is missing or older than the log, so its leader and vote are those of a past epoch.
        if election.epoch < self.log.last_epoch() {
            return self.become_unattached(
                now_ms,
                self.log.last_epoch(),
                /* leader_id */ None,
                outputs,
            );
        }

        match election.leader_id {
            Some(leader) if leader == local.id && self.is_voter() => {
                let election_deadline_ms = now_ms + self.election_timeout();
                let unconfirmed = self.other_voters();
                let voters = self.current_voters().iter().map(|voter| voter.key);
                // The lengths of the others' logs are unknown after a restart, so they are named in
                // any order.
                let preferred_candidates = voters.filter(|key| key.id != local.id).collect();
                self.role = Role::Resigned {
                    preferred_candidates,
                    unconfirmed,
                    election_deadline_ms,
                };
            }
            Some(leader) if leader != local.id && self.current_voters().get(leader).is_some() => {
                self.become_follower(now_ms, election.epoch, leader, outputs);
            }
            // No leader is known, or it is not among the voters.
            leader_id => {
                // A leader's file names no vote, and its damaged log may not name it as a voter.
                // It has voted for itself, and must not vote for another in the same epoch.
                let has_led = leader_id == Some(local.id) && !self.loss.is_none();
                let voted = election.voted.or(has_led.then_some(local));
                let leader_id = leader_id.filter(|&leader| leader != local.id);
                let wait_ms = match election.epoch {
                    // A new cluster has no leader to wait for.
                    0 => self.turn_ms(local.id),
                    _ => self.election_timeout(),
                };
                let election_deadline_ms = now_ms + wait_ms;
                self.role = Role::Unattached {
                    leader_id,
                    voted,
                    election_deadline_ms,
                };
            }
        }

        self.settle(outputs);
    }

    /// Returns the epoch that this replica is in.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Returns the epoch's leader, if known.
    pub fn leader_id(&self) -> Option<i32> {
        match &self.role {
            Role::Leader(_) | Role::Resigned { .. } => Some(self.config.local.key.id),
            Role::Follower(follower) => Some(follower.leader_id),
            Role::Unattached { leader_id, .. } | Role::Prospective { leader_id, .. } => *leader_id,
            Role::Candidate { .. } => None,
        }
    }

    /// Whether this node leads and may append.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Returns the replica's role.
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// Returns the offset before which all records are committed.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// Returns the log's shape.
    pub fn log(&self) -> &LogState {
        &self.log
    }

    /// Returns the level of `kraft.version`.
    pub fn kraft_version(&self) -> i16 {
        self.kraft_version
    }

    /// Returns the level of `kraft.version` that is in force after the records before `offset`.
    pub fn kraft_version_before(&self, offset: i64) -> i16 {
        let older = self.older_kraft_version.filter(|(end, _)| *end >= offset);
        older.map_or(self.kraft_version, |(_, older)| older)
    }

    /// Returns the voters in force.
    pub fn current_voters(&self) -> &VoterSet {
        &self
            .voters
            .last()
            .expect("there is always a voter set")
            .voters
    }

    /// Returns the voters that are in force after the records before `offset`.
    pub fn voters_before(&self, offset: i64) -> Option<&VoterSet> {
        let mut newest_first = self.voters.iter().rev();
        newest_first
            .find(|set| set.offset < offset)
            .map(|set| &set.voters)
    }

    /// Returns this node's description as a voter.
    pub fn local(&self) -> &VoterNode {
        &self.config.local
    }

    /// Whether this node votes.
    pub fn is_voter(&self) -> bool {
        self.current_voters().contains(self.config.local.key)
    }

    /// Returns the high watermark of this node as the leader. It is −1 until the epoch's first
    /// commit, and if this node is not the leader.
    pub fn leader_high_watermark(&self) -> i64 {
        match &self.role {
            Role::Leader(leader) => leader.high_watermark.unwrap_or(-1),
            _ => -1,
        }
    }

    /// Returns the election state that was last output for the disk.
    pub fn persisted_election_state(&self) -> &ElectionState {
        &self.persisted
    }

    /// Returns the text of the `quorum-state` file for an election state.
    pub fn election_state_json(&self, state: &ElectionState) -> String {
        let voters: Vec<_> = self.current_voters().ids().collect();
        state.to_json(self.kraft_version, &voters)
    }

    /// Returns the time at which [`Self::tick`] is due. `None` if only a message can change the
    /// state.
    pub fn deadline_ms(&self) -> Option<i64> {
        let role_deadline_ms = match &self.role {
            Role::Unattached {
                election_deadline_ms,
                ..
            } => self.may_stand().then_some(*election_deadline_ms),
            Role::Prospective {
                election_deadline_ms,
                ..
            }
            | Role::Candidate {
                election_deadline_ms,
                ..
            }
            | Role::Resigned {
                election_deadline_ms,
                ..
            } => Some(*election_deadline_ms),
            Role::Follower(follower) => self.may_stand().then_some(follower.election_deadline_ms),
            // The only voter has nobody to hear from, or to announce its epoch to.
            Role::Leader(_) if self.is_only_voter() => None,
            Role::Leader(leader) => Some(
                leader
                    .check_quorum_deadline_ms
                    .min(leader.begin_epoch_due_ms),
            ),
        };

        let link_deadlines_ms = self.links.values().map(|link| match link {
            Link::Waiting(until_ms) | Link::BackingOff(until_ms) => *until_ms,
        });
        link_deadlines_ms.chain(role_deadline_ms).min()
    }

    /// Handles the timeouts that have expired at `now_ms`.
    pub fn tick(&mut self, now_ms: i64) -> Vec<Output> {
        let mut outputs = Vec::new();
        match &self.role {
            Role::Unattached {
                election_deadline_ms,
                ..
            } if now_ms >= *election_deadline_ms && self.may_stand() => {
                self.become_prospective(now_ms, &mut outputs);
            }
            Role::Prospective {
                election_deadline_ms,
                ..
            } if now_ms >= *election_deadline_ms => {
                self.lose_pre_vote(now_ms, &mut outputs);
            }
            Role::Candidate {
                election_deadline_ms,
                ..
            } if now_ms >= *election_deadline_ms => {
                self.become_prospective(now_ms, &mut outputs);
            }
            Role::Resigned {
                election_deadline_ms,
                ..
            } if now_ms >= *election_deadline_ms => {
                // A voter leaves the epoch that it has led. A removed voter must not raise the epoch, since it would
                // then reject every message of the others as stale.
                let epoch = self.epoch + i32::from(self.is_electable());
                self.become_unattached(now_ms, epoch, /* leader_id */ None, &mut outputs);
            }
            Role::Follower(follower)
                if now_ms >= follower.election_deadline_ms && self.may_stand() =>
            {
                self.become_prospective(now_ms, &mut outputs);
            }
            Role::Leader(leader)
                if now_ms >= leader.check_quorum_deadline_ms && !self.is_only_voter() =>
            {
                self.resign_lead(now_ms, &mut outputs);
            }
            _ => {}
        }

        // A node whose request has timed out, or whose backoff is over, can be sent the next request.
        self.links.retain(|_, link| match link {
            Link::Waiting(until_ms) | Link::BackingOff(until_ms) => *until_ms > now_ms,
        });
        self.send_due(now_ms, &mut outputs);
        outputs
    }

    /// Reports that a request could not be sent, or was not answered.
    pub fn on_request_failed(&mut self, now_ms: i64, to: i32) -> Vec<Output> {
        self.links
            .insert(to, Link::BackingOff(now_ms + self.config.retry_backoff_ms));
        if let Role::Follower(follower) = &mut self.role
            && follower.leader_id == to
        {
            follower.is_loading_snapshot = false;
        }

        let mut outputs = Vec::new();
        self.send_due(now_ms, &mut outputs);
        outputs
    }

    /// Reports a failed request to a node whose process is known to be gone. Its follower starts an
    /// election without waiting for the fetch timeout. If the leader is alive after all, the other
    /// voters refuse the pre-vote.
    pub fn on_node_gone(&mut self, now_ms: i64, id: i32) -> Vec<Output> {
        let wait_ms = self.turn_ms(id);
        match &mut self.role {
            Role::Follower(follower) if follower.leader_id == id => {
                // This voter now grants pre-votes, so that whichever voter stands first can win.
                follower.has_fetched = false;
                follower.election_deadline_ms = follower.election_deadline_ms.min(now_ms + wait_ms);
            }
            // Voters that refused because they still heard from the leader are asked again. By now
            // they may have noticed that it is gone.
            Role::Prospective {
                leader_id, votes, ..
            } if *leader_id == Some(id) => {
                votes.answers.retain(|_, granted| *granted);
            }
            _ => {}
        }

        self.on_request_failed(now_ms, id)
    }

    /// Reports a control record in the log, appended here or fetched. Its voters or its level are
    /// in force from `offset` on.
    pub fn on_control_record(&mut self, offset: i64, record: &ControlRecord) {
        match record {
            ControlRecord::Voters(record) => {
                self.voters.push(VotersSince {
                    offset,
                    voters: VoterSet::from_record(record),
                });
                self.follow_voters();
            }
            ControlRecord::KRaftVersion(record) if record.kraft_version != self.kraft_version => {
                self.older_kraft_version = Some((offset, self.kraft_version));
                self.kraft_version = record.kraft_version;
            }
            _ => {}
        }
    }

    /// Undoes a change of `kraft.version` whose record a truncation to `end_offset` has removed.
    pub(crate) fn restore_kraft_version(&mut self, end_offset: i64) {
        if let Some((_, older)) = self
            .older_kraft_version
            .take_if(|(offset, _)| *offset >= end_offset)
        {
            self.kraft_version = older;
        }
    }

    /// Reports that a snapshot of this node is complete on disk. The log may then lose the records
    /// before `log_start_offset`.
    pub fn on_snapshot_written(
        &mut self,
        id: klamm_metadata::snapshot::SnapshotId,
        log_start_offset: i64,
    ) {
        self.log.add_snapshot(id);
        if log_start_offset > self.log.start_offset {
            self.log.cut_front(log_start_offset);
        }
    }

    /// Reports that the log was written again with the same end: a snapshot has its committed records now.
    pub fn on_log_rewritten(&mut self, log: LogState) {
        debug_assert_eq!(log.end(), self.log.end(), "a rewrite loses no record");
        self.log = LogState {
            flushed_offset: self.log.flushed_offset,
            ..log
        };
    }

    /// Panics if the machine's state contradicts itself. For tests and the simulation.
    pub fn check_invariants(&self) {
        self.log.check_invariants();
        assert!(
            self.epoch >= self.log.last_epoch(),
            "the log holds no epoch to come"
        );
        assert!(
            self.high_watermark <= self.log.end_offset,
            "only what is there is committed"
        );
        assert_eq!(
            self.persisted,
            self.election_state(self.persisted_kraft_version),
            "the election state was persisted"
        );

        let stands = matches!(
            self.role,
            Role::Prospective { .. } | Role::Candidate { .. } | Role::Leader(_)
        );
        assert!(
            !stands || self.loss.is_none(),
            "a replica with a loss does not stand"
        );

        if let Role::Leader(leader) = &self.role {
            // 0 stands for no commit in this epoch yet.
            let committed = leader.high_watermark.unwrap_or(0);
            assert!(
                committed == 0 || committed > leader.epoch_start_offset,
                "first the epoch's own record"
            );
            let has_committed = |id: i32| {
                self.end_offset_of(leader, id)
                    .is_some_and(|end| end >= committed)
            };

            // A voter set that is in force but uncommitted may lack what the set before it
            // committed.
            let has_majority = |voters: &VoterSet| {
                voters.ids().filter(|&id| has_committed(id)).count() >= voters.majority()
            };
            let mut sets = self.voters.iter().map(|set| &set.voters);
            assert!(
                committed == 0 || sets.any(has_majority),
                "a majority has it"
            );
        }
    }

    /// Whether this node may stand for election.
    pub(crate) fn may_stand(&self) -> bool {
        self.is_electable() && self.loss.is_none()
    }

    /// Whether the voters allow this node to lead. A voter may while its own removal is uncommitted,
    /// because it may be the only one whose log is long enough to win.
    fn is_electable(&self) -> bool {
        let is_pending = |offset: i64| offset >= self.high_watermark;
        let mut newest_first = self.voters.iter().rev();
        let Some(VotersSince { offset, voters }) = newest_first.next() else {
            return false;
        };
        let local = self.config.local.key;

        let mut voted_before = || {
            newest_first
                .next()
                .is_some_and(|before| before.voters.contains(local))
        };
        voters.contains(local) || is_pending(*offset) && voted_before()
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        self.is_voter() && self.current_voters().len() == 1
    }

    pub(crate) fn other_voters(&self) -> BTreeSet<i32> {
        let local = self.config.local.key.id;
        self.current_voters()
            .ids()
            .filter(|&id| id != local)
            .collect()
    }

    /// Returns the error, the epoch and the leader, as every response carries them.
    pub(crate) fn info(&self, error: ErrorCode) -> EpochInfo {
        EpochInfo {
            error,
            epoch: self.epoch,
            leader_id: self.leader_id(),
        }
    }

    /// Returns how long this voter waits before it stands, when all voters know that there is no
    /// leader and that node `gone` will not stand. They take turns in the order of their ids, since
    /// two candidates at once would split the vote.
    fn turn_ms(&self, gone: i32) -> i64 {
        let local = self.config.local.key.id;
        let rank = self
            .current_voters()
            .ids()
            .filter(|&voter| voter != gone && voter < local)
            .count();
        let turn_ms = (self.config.election_timeout_ms / 10).max(1);
        turn_ms / 2 + turn_ms * rank as i64
    }

    /// Returns the fetch deadline and the election deadline of a follower that has just heard from
    /// its leader. A leader answers its followers together, so their fetch timeouts expire together.
    pub(crate) fn follower_deadlines(&self, now_ms: i64, leader_id: i32) -> (i64, i64) {
        let fetch_deadline_ms = now_ms + self.config.fetch_timeout_ms;
        (
            fetch_deadline_ms,
            fetch_deadline_ms + self.turn_ms(leader_id),
        )
    }

    /// Returns the election timeout with random jitter, so that two voters seldom stand at once.
    pub(crate) fn election_timeout(&mut self) -> i64 {
        let timeout = self.config.election_timeout_ms;
        timeout + (self.next_random() % timeout.max(1) as u64) as i64
    }

    pub(crate) fn next_random(&mut self) -> u64 {
        // SplitMix64.
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(crate) fn become_unattached(
        &mut self,
        now_ms: i64,
        epoch: i32,
        leader_id: Option<i32>,
        outputs: &mut Vec<Output>,
    ) {
        // A running election timeout is kept, because a higher epoch is no sign of a leader.
        // Otherwise a candidate that cannot win could keep all others from standing.
        let running_deadline_ms = match &self.role {
            Role::Unattached {
                election_deadline_ms,
                ..
            }
            | Role::Candidate {
                election_deadline_ms,
                ..
            } => Some(*election_deadline_ms),
            Role::Follower(follower) => Some(follower.election_deadline_ms),
            _ => None,
        };

        // A vote holds for its whole epoch, whatever the role.
        let voted = if epoch == self.epoch {
            self.voted()
        } else {
            None
        };

        let election_deadline_ms =
            match running_deadline_ms.filter(|&deadline_ms| deadline_ms > now_ms) {
                Some(deadline_ms) => deadline_ms,
                None => now_ms + self.election_timeout(),
            };
        self.enter(
            epoch,
            Role::Unattached {
                leader_id,
                voted,
                election_deadline_ms,
            },
            outputs,
        );
    }

    pub(crate) fn become_follower(
        &mut self,
        now_ms: i64,
        epoch: i32,
        leader_id: i32,
        outputs: &mut Vec<Output>,
    ) {
        let voted = if epoch == self.epoch {
            self.voted()
        } else {
            None
        };
        let (fetch_deadline_ms, election_deadline_ms) = self.follower_deadlines(now_ms, leader_id);
        let follower = Follower {
            leader_id,
            voted,
            fetch_deadline_ms,
            election_deadline_ms,
            has_fetched: false,
            is_loading_snapshot: false,
        };
        self.enter(epoch, Role::Follower(follower), outputs);
    }

    /// Enters a role. The epoch must not be older than the current one.
    pub(crate) fn enter(&mut self, epoch: i32, role: Role, outputs: &mut Vec<Output>) {
        debug_assert!(epoch >= self.epoch, "epochs never fall");
        self.epoch = epoch;
        self.role = role;
        // The requests in flight were those of the old role, and must not delay the new role's.
        self.links.clear();
        self.settle(outputs);
    }

    /// Outputs the election state and the leadership, each only if it has changed. The state comes
    /// first, so that it is durable before anything acts on it.
    pub(crate) fn settle(&mut self, outputs: &mut Vec<Output>) {
        let state = self.election_state(self.kraft_version);
        if state != self.persisted {
            self.persisted = state.clone();
            self.persisted_kraft_version = self.kraft_version;
            drop_superseded_state(outputs);
            outputs.push(Output::PersistElectionState(state));
        }

        let epoch = self.epoch;
        let leadership = match &self.role {
            Role::Leader(leader) if !leader.is_announced => None,
            Role::Leader(_) => Some(Leadership::Leading { epoch }),
            Role::Follower(follower) => Some(Leadership::Following {
                epoch,
                leader_id: follower.leader_id,
            }),
            _ => Some(Leadership::Nobody { epoch }),
        };

        let is_nobody = |leadership| matches!(leadership, None | Some(Leadership::Nobody { .. }));
        let is_news =
            leadership != self.announced && !(is_nobody(leadership) && is_nobody(self.announced));
        if let Some(leadership) = leadership
            && is_news
        {
            self.announced = Some(leadership);
            outputs.push(Output::Leadership(leadership));
        }
    }

    /// Returns the candidate that this node has voted for in the current epoch.
    pub fn voted(&self) -> Option<ReplicaKey> {
        match &self.role {
            Role::Unattached { voted, .. } | Role::Prospective { voted, .. } => *voted,
            Role::Candidate { .. } => Some(self.config.local.key),
            Role::Follower(follower) => follower.voted,
            Role::Leader(_) | Role::Resigned { .. } => None,
        }
    }

    /// Returns the state as a level stores it. Level 0 has no place for a vote's directory.
    fn election_state(&self, kraft_version: i16) -> ElectionState {
        let voted = self.voted().map(|voted| match kraft_version {
            0 => ReplicaKey::of_id(voted.id),
            _ => voted,
        });
        ElectionState {
            epoch: self.epoch,
            leader_id: self.leader_id(),
            voted,
        }
    }

    /// Adopts the epoch and the leader that another node reports. Returns false if they contradict
    /// what this node knows.
    pub(crate) fn learn(
        &mut self,
        now_ms: i64,
        epoch: i32,
        leader_id: Option<i32>,
        outputs: &mut Vec<Output>,
    ) -> bool {
        let known = self.leader_id();
        let local = self.config.local.key.id;
        // Others may not have noticed yet that this node leads no more.
        let leader_id = leader_id
            .filter(|&leader| leader != local || epoch > self.epoch || known == Some(local));

        // An epoch has only one leader, and this node cannot lead an epoch that it has not reached.
        let contradicts =
            epoch == self.epoch && leader_id.is_some() && known.is_some() && leader_id != known;
        if contradicts || epoch > self.epoch && leader_id == Some(local) {
            return false;
        }

        // A prospective voter has given up this epoch's leader. A report from a node that has not
        // noticed yet must not end its pre-vote.
        let has_lost_leader = matches!(self.role, Role::Prospective { .. }) && known.is_some();
        let is_attached = matches!(
            self.role,
            Role::Follower(_) | Role::Leader(_) | Role::Resigned { .. }
        );
        match leader_id {
            Some(leader) if epoch > self.epoch => {
                self.become_follower(now_ms, epoch, leader, outputs)
            }
            None if epoch > self.epoch => {
                self.become_unattached(now_ms, epoch, /* leader_id */ None, outputs)
            }
            Some(leader) if epoch == self.epoch && !is_attached && !has_lost_leader => {
                self.become_follower(now_ms, epoch, leader, outputs);
            }
            _ => {}
        }
        true
    }

    /// Whether a node may be sent a request now.
    pub(crate) fn is_free(&self, id: i32) -> bool {
        !self.links.contains_key(&id)
    }

    pub(crate) fn send(
        &mut self,
        now_ms: i64,
        to: i32,
        request: Request,
        outputs: &mut Vec<Output>,
    ) {
        self.links
            .insert(to, Link::Waiting(now_ms + self.config.request_timeout_ms));
        outputs.push(Output::Send { to, request });
    }

    /// Notes that a node has responded, so that it can be sent another request.
    pub(crate) fn answered(&mut self, from: i32) {
        self.links.remove(&from);
    }

    /// Sends the role's requests to the nodes that have no request in flight and no backoff.
    pub(crate) fn send_due(&mut self, now_ms: i64, outputs: &mut Vec<Output>) {
        match &self.role {
            Role::Prospective { .. } | Role::Candidate { .. } => self.send_votes(now_ms, outputs),
            Role::Leader(_) => self.send_begin_epoch(now_ms, outputs),
            Role::Resigned { .. } => self.send_end_epoch(now_ms, outputs),
            Role::Unattached { .. } | Role::Follower(_) => self.send_fetch(now_ms, outputs),
        }
    }
}

/// Removes an election state that a later one of the same step replaces, to save a sync. It stays
/// if a request is sent in between.
fn drop_superseded_state(outputs: &mut Vec<Output>) {
    let is_state = |output: &Output| matches!(output, Output::PersistElectionState(_));
    let is_send = |output: &Output| matches!(output, Output::Send { .. });
    if let Some(index) = outputs.iter().rposition(is_state)
        && !outputs[index..].iter().any(is_send)
    {
        outputs.remove(index);
    }
}

//! The machine of one partition of `__consumer_offsets`: all groups and offsets that are coordinated there.
//!
//! # How it is driven
//! The caller serialises all inputs (a lock will do) and, after every input:
//! 1. sends [`Step::answers`](crate::Step::answers);
//! 2. appends [`Step::write`](crate::Step::write), if there is one, and reports the outcome with
//!    [`Shard::appended`] or [`Shard::append_failed`] **before any other input**: records are applied to the
//!    state when they are in the log, and no decision is made in between;
//! 3. tells it with [`Shard::committed`] when the partition's high watermark passes new records, and sends
//!    the answers that come out;
//! 4. arranges to call [`Shard::on_timer`] at [`Shard::next_deadline_ms`], which may have moved.
//!
//! After each heartbeat of a consumer or share group, it also calls [`Shard::take_job`]. After any
//! request for which [`Shard::take_job_candidate`] returns a group, it calls [`Shard::take_assignment_job`].
//!
//! # What it promises
//! - Every request is answered once, by this step or a later one.
//! - An answer that depends on records is sent only when they are committed. This includes reads
//!   (OffsetFetch): if anything is written and not yet committed, the answer waits for it.
//! - A shard that replays the log has the same offsets, and the same groups as of their last record, as the
//!   shard that wrote it.

mod clock;
mod consumer;
mod jobs;
mod log;
mod membership;
mod metrics;
mod offsets;
mod reads;
mod rebalances;
mod share;
mod streams;
mod transactions;
mod undeletion;

pub use jobs::{GroupJob, GroupJobResult};
pub use rebalances::Rebalance;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use klamm_metadata::{MetadataDelta, MetadataImage};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::list_groups_response::ListedGroup;

use crate::answer::{Answer, RequestId};
use crate::classic::ClassicGroup;
use crate::cluster::ClusterView;
use crate::completion::Completion;
use crate::consumer::{ConsumerGroup, GroupContext, RegexRefresh};
use crate::expiry::Expiry;
use crate::moment::{AgeTracker, Moment};
use crate::offsets::{Offsets, Scan};
use crate::record::CoordinatorRecord;
use crate::settings::GroupSettings;
use crate::share::{Intervals, ShareGroup};
use crate::streams::{EffectiveSettings, StreamsGroup};
use crate::timer::TimerQueue;
use crate::turn::Turn;

/// The coordinator of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct Shard {
    settings: GroupSettings,
    phase: Phase,
    /// This and `offsets` include records that are not committed yet, so an answer from them waits
    /// in `waiting`.
    groups: HashMap<Arc<str>, Group>,
    offsets: Offsets,
    /// Includes the id of every share group in `groups`.
    share_group_ids: BTreeSet<Arc<str>>,
    timers: TimerQueue,
    /// Appended and not committed yet, in the order of the log.
    waiting: VecDeque<PendingCompletion>,
    /// The offset after the last record that is in the log.
    written_end: i64,
    /// The offset after the last record that is committed.
    committed_end: i64,
    /// Walks over groups that expire offsets or forget deleted topics. The first one runs, a
    /// slice at a time.
    scans: VecDeque<Scan>,
    next_expiry_ms: i64,
    ages: AgeTracker,
    cluster: ClusterView,
    /// Topics that were looked up for regular expressions, to be written in the next steps.
    regex_refreshes: VecDeque<RegexRefresh>,
    /// The rebalance that the latest write stored, until it is taken.
    rebalance: Option<Rebalance>,
    /// The group whose assignment the latest request may have left to a job, until it is taken.
    job_candidate: Option<Arc<str>>,
}

/// Whether the shard may answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Inactive,
    Loading,
    Active,
}

#[derive(Debug)]
enum Group {
    // Boxed: a shard holds many groups, and most maps are mostly empty slots.
    Classic(Box<ClassicGroup>),
    Consumer(Box<ConsumerGroup>),
    Share(Box<ShareGroup>),
    Streams(Box<StreamsGroup>),
}

impl Group {
    fn entry_count(&self) -> usize {
        match self {
            Self::Classic(group) => group.entry_count(),
            Self::Consumer(group) => group.entry_count(),
            Self::Share(group) => group.entry_count(),
            Self::Streams(group) => group.entry_count(),
        }
    }

    /// Returns when the retention time of the group's offsets starts (KIP-211).
    fn expiry(&self) -> Expiry {
        match self {
            Self::Classic(group) => group.expiry(),
            Self::Consumer(_) | Self::Streams(_) => Expiry::SinceCommit,
            Self::Share(_) => Expiry::Never,
        }
    }

    /// Whether offsets of `topic` are in use.
    fn is_subscribed(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed(topic),
            Self::Consumer(group) => group.is_subscribed(topic),
            // It commits no offsets.
            Self::Share(_) => false,
            Self::Streams(group) => group.is_subscribed(topic),
        }
    }

    fn list(&self) -> ListedGroup<'static> {
        match self {
            Self::Classic(group) => group.list(),
            Self::Consumer(group) => group.list(),
            Self::Share(group) => group.list(),
            Self::Streams(group) => group.list(),
        }
    }

    /// Returns the records that delete the group, or none if it has members.
    fn tombstones_if_unused(&self, group_id: &str) -> Vec<CoordinatorRecord<'static>> {
        match self {
            Self::Classic(group) if group.is_unused() => {
                vec![CoordinatorRecord::group_tombstone(group_id)]
            }
            Self::Consumer(group) if group.is_empty() => group.tombstones(),
            Self::Streams(group) if group.is_empty() => group.tombstones(),
            _ => Vec::new(),
        }
    }
}

/// A completion that runs when the log is committed up to an offset, or on a timeout.
#[derive(Debug)]
struct PendingCompletion {
    end_offset: i64,
    deadline_ms: i64,
    completion: Completion,
}

impl Shard {
    /// A shard that coordinates nothing yet.
    #[must_use]
    pub fn new(settings: GroupSettings) -> Self {
        Self {
            settings,
            phase: Phase::Inactive,
            groups: HashMap::new(),
            offsets: Offsets::default(),
            share_group_ids: BTreeSet::new(),
            timers: TimerQueue::default(),
            waiting: VecDeque::new(),
            written_end: 0,
            committed_end: 0,
            scans: VecDeque::new(),
            next_expiry_ms: 0,
            ages: AgeTracker::default(),
            cluster: ClusterView::default(),
            regex_refreshes: VecDeque::new(),
            rebalance: None,
            job_candidate: None,
        }
    }

    /// Lets groups have settings of their own.
    #[must_use]
    pub fn with_overrides(mut self, read: crate::ReadOverrides) -> Self {
        self.cluster.read_overrides = Some(read);
        self
    }

    /// Changes the settings. Running timers keep their deadlines.
    pub fn set_settings(&mut self, settings: GroupSettings) {
        self.settings = settings;
    }

    /// Updates the cluster's metadata to `image`; `delta` is the difference from the previous
    /// image. The first image that a shard gets is taken as complete.
    pub fn follow_metadata(&mut self, image: Arc<MetadataImage>, delta: &MetadataDelta) {
        self.cluster.follow(image, delta);
    }

    /// This broker became the partition's leader and begins to replay it. Until it has, requests are answered
    /// with COORDINATOR_LOAD_IN_PROGRESS.
    pub fn start_loading(&mut self) {
        debug_assert_eq!(
            self.phase,
            Phase::Inactive,
            "a shard is unloaded before it is loaded again"
        );
        self.phase = Phase::Loading;
    }

    /// Everything below `end_offset`, the log's end, has been replayed and is committed: the shard
    /// coordinates from now on.
    pub fn finish_loading(&mut self, end_offset: i64, now: Moment) {
        self.phase = Phase::Active;
        self.written_end = end_offset;
        self.committed_end = end_offset;
        self.next_expiry_ms = now.monotonic_ms + self.settings.offsets_retention_check_interval_ms;

        // The log holds no deadlines, so `take_over` gives every member a whole session. `GroupContext`,
        // `Intervals` and `EffectiveSettings` each look up the timeout of one kind of group, which a group may override.
        let surroundings = GroupContext {
            now,
            settings: &self.settings,
            cluster: &mut self.cluster,
        };
        let mut turn = Turn::new(now, &self.settings, &mut self.timers);
        let mut groups: Vec<_> = self.groups.iter_mut().collect();
        // The order of a `HashMap` differs between runs, and the timers' order must not.
        groups.sort_by_key(|(group_id, _)| *group_id);
        for (group_id, group) in groups {
            match group {
                Group::Classic(group) => group.take_over(&mut turn),
                Group::Consumer(group) => {
                    group.take_over(&mut turn, surroundings.session_timeout_ms(group_id))
                }
                Group::Share(group) => {
                    let intervals = Intervals::of(group_id, &self.settings, surroundings.cluster);
                    group.take_over(&mut turn, intervals.session_timeout_ms);
                }
                Group::Streams(group) => {
                    let terms = EffectiveSettings::of(
                        group_id,
                        &self.settings.streams,
                        surroundings.cluster,
                    );
                    group.take_over(&mut turn, terms.session_timeout_ms);
                }
            }
        }
    }

    /// Drops the state after this broker has lost the partition. Returns NOT_COORDINATOR for every
    /// waiting request. The outcomes of earlier appends need not be reported any more.
    #[must_use]
    pub fn unload(&mut self, now: Moment) -> Vec<Answer> {
        let emptied = std::mem::replace(self, Self::new(self.settings.clone()));
        let Self {
            settings,
            mut timers,
            groups,
            waiting,
            cluster,
            ..
        } = emptied;
        self.cluster = cluster;

        let mut turn = Turn::new(now, &settings, &mut timers);
        for PendingCompletion { completion, .. } in waiting {
            if let Completion::Answer(Answer { request, response }) = completion {
                turn.answer(request, response.into_failure(ErrorCode::NOT_COORDINATOR));
            }
        }

        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by(|(left, _), (right, _)| left.cmp(right));
        for (_, group) in groups {
            if let Group::Classic(group) = group {
                group.resign(&mut turn);
            }
        }
        turn.into_step().answers
    }

    /// Why no request can be served now.
    fn unavailable(&self) -> Option<ErrorCode> {
        match self.phase {
            Phase::Inactive => Some(ErrorCode::NOT_COORDINATOR),
            Phase::Loading => Some(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
            Phase::Active => None,
        }
    }

    /// Why no request of a member of `group_id` can be served now.
    fn unavailable_to_members(&self, group_id: &str) -> Option<ErrorCode> {
        // A longer one does not fit into the key of any of the group's records.
        let is_valid = (1..=i16::MAX as usize).contains(&group_id.len());
        if is_valid {
            self.unavailable()
        } else {
            Some(ErrorCode::INVALID_GROUP_ID)
        }
    }

    /// Checks the shard's invariants.
    ///
    /// # Panics
    /// If one does not hold.
    pub fn check_invariants(&self) {
        // A request may wait in only one place: in a classic group, or in `waiting`.
        let mut parked: BTreeSet<RequestId> = BTreeSet::new();
        // Checks that involve timers are for an active shard only, since `finish_loading` starts the timers.
        for (group_id, group) in &self.groups {
            match group {
                Group::Classic(group) => {
                    assert_eq!(group.id(), group_id);
                    if self.phase == Phase::Active {
                        group.check_invariants(&self.timers, &mut parked);
                    }
                }
                Group::Consumer(group) => {
                    assert_eq!(group.id(), group_id);
                    group.check_invariants();
                    if self.phase == Phase::Active {
                        group.check_deadlines(&self.timers);
                    }
                }
                Group::Share(group) => {
                    assert_eq!(group.id(), group_id);
                    assert!(self.share_group_ids.contains(group_id));
                    group.check_invariants();
                }
                Group::Streams(group) => {
                    assert_eq!(group.id(), group_id);
                    group.check_invariants();
                    if self.phase == Phase::Active {
                        group.check_deadlines(&self.timers);
                    }
                }
            }
        }

        self.offsets.check_invariants();
        assert!(
            self.committed_end <= self.written_end,
            "committed what is not written"
        );
        assert!(
            self.waiting
                .iter()
                .is_sorted_by_key(|waiting| waiting.end_offset),
            "waiting out of order"
        );

        for waiting in &self.waiting {
            assert!(
                waiting.end_offset > self.committed_end,
                "waits for what is committed"
            );
            if let Completion::Answer(answer) = &waiting.completion {
                assert!(
                    parked.insert(answer.request),
                    "{:?} waits twice",
                    answer.request
                );
            }
        }
    }

    /// Returns about how many entries [`Self::check_invariants`] visits.
    pub fn entry_count(&self) -> usize {
        let in_groups: usize = self.groups.values().map(Group::entry_count).sum();
        self.groups.len() + in_groups + self.offsets.entry_count() + self.waiting.len()
    }
}

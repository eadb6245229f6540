//! A partition on this broker: its log, its leadership, and the requests that wait for it.
//!
//! The leader machine of `klamm-replica` advances the high watermark: when the in-sync followers
//! have the records, or after a flush if there are none. Only a single replica without
//! `klamm.durable.writes.enable` commits with the append itself.
//!
//! [`Partition`] only composes components, which own their state and locks. Each job is a small
//! type that borrows them, as in `partition.appender().append(..)`.
//!
//! Invariants:
//! - The high watermark is raised before its waiters are woken, so a woken task sees the new value.
//! - If an append must be flushed before it is acknowledged, the leader's copy counts only after
//!   the flush, and a follower sends its next fetch only after its own flush.
//! - The log itself rejects an append for a leader epoch that has ended. So an append may check the
//!   leadership without a lock.
//! - Locks are taken in the order of their [ranks](klamm_log::sync::rank): the settings, the role,
//!   the gap policy, and then those of the log. All other locks of a partition are leaves.

mod acks;
mod append;
mod background_sync;
mod batch_reader;
mod configured_log;
mod disk_space;
mod early_acks;
mod fetch;
mod fetched;
mod flush;
mod flush_queues;
mod follower;
mod hosted;
mod leader;
mod leadership;
mod mirror;
mod offset_waiters;
mod read_hints;
mod repairs;
mod role;
mod settings;
mod storage_errors;
#[cfg(test)]
pub(crate) mod tests;
mod tombstones;
mod transitions;
mod truncate;
mod waiters;

use std::sync::Arc;

use arc_swap::Guard;
use klamm_config::TopicConfig;
use klamm_layout::names::TopicPartition;
use klamm_log::{Log, LogDirs};
use klamm_metadata::TopicIdPartition;
use klamm_protocol::Uuid;

pub(crate) use acks::{Acks, AppendInfo, SyncingEnd};
pub(crate) use append::{AppendError, TransactionRules};
pub(crate) use batch_reader::LogReadError;
pub(crate) use fetched::{FetchedPartition, Isolation, LogFile, Reader};
pub(crate) use flush::{DueFlushes, flush_together};
pub(crate) use flush_queues::FlushQueues;
pub(crate) use follower::{FetchedRecords, FollowError};
pub(crate) use hosted::{HostedTopic, HostedTopics, TopicFeature};
pub(crate) use leadership::Leadership;
pub(crate) use mirror::MirrorEnd;
pub(crate) use offset_waiters::{OffsetWaiters, WaiterGuard};
pub(crate) use repairs::GapPolicy;
pub(crate) use settings::PartitionSettings;

use self::acks::AckWaiter;
use self::append::Appender;
use self::batch_reader::BatchReader;
use self::configured_log::{Configurator, ConfiguredLog};
use self::disk_space::DiskSpace;
use self::early_acks::{EarlyAckState, EarlyAcks};
use self::fetch::FetchReader;
use self::flush::{FlushState, Flusher};
use self::follower::{Follower, FollowerState};
use self::leader::LeaderDriver;
use self::mirror::{MirrorProgress, MirrorWriter};
use self::read_hints::ReadHints;
use self::repairs::{RepairState, RepairTracker};
use self::role::Role;
use self::storage_errors::{StorageErrorState, StorageErrors};
use self::tombstones::{TombstoneState, TombstoneTracker};
use self::transitions::RoleTransitions;
use self::truncate::Truncator;
use self::waiters::PartitionWaiters;
use crate::environment::Environment;
use crate::replicas::traffic::Traffic;

/// A partition's replica on this broker.
pub(crate) struct Partition {
    topic: Arc<str>,
    topic_id: Uuid,
    index: i32,

    log: ConfiguredLog,
    role: Role,
    waiters: PartitionWaiters,
    read_hints: ReadHints,
    flush: FlushState,
    early_acks: EarlyAckState,
    follower: FollowerState,
    mirror: MirrorProgress,
    tombstones: TombstoneState,
    repairs: RepairState,
    storage_errors: StorageErrorState,
    traffic: Arc<Traffic>,

    /// Receives every storage error, and decides whether the directory goes offline.
    log_dirs: Arc<LogDirs>,
    environment: Environment,
}

impl Partition {
    pub(crate) fn new(
        topic: Arc<str>,
        id: TopicIdPartition,
        log: Arc<Log>,
        settings: Arc<PartitionSettings>,
        log_dirs: Arc<LogDirs>,
        flush_queues: Arc<FlushQueues>,
        environment: Environment,
    ) -> Self {
        let log = ConfiguredLog::new(log, settings);
        let repairs = RepairState::new(&log.load());

        Self {
            topic,
            topic_id: id.topic_id,
            index: id.partition,
            log,
            role: Role::default(),
            waiters: PartitionWaiters::default(),
            read_hints: ReadHints::default(),
            flush: FlushState::new(flush_queues),
            early_acks: EarlyAckState::default(),
            follower: FollowerState::default(),
            mirror: MirrorProgress::default(),
            tombstones: TombstoneState::default(),
            repairs,
            storage_errors: StorageErrorState::default(),
            traffic: Arc::default(),
            log_dirs,
            environment,
        }
    }

    pub(crate) fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    pub(crate) fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    pub(crate) fn index(&self) -> i32 {
        self.index
    }

    /// Returns the partition's name in the log directories.
    pub(crate) fn name(&self) -> TopicPartition {
        TopicPartition::new(&*self.topic, self.index)
    }

    pub(crate) fn log(&self) -> Guard<Arc<Log>> {
        self.log.load()
    }

    pub(crate) fn log_start_offset(&self) -> i64 {
        self.log().log_start_offset()
    }

    pub(crate) fn high_watermark(&self) -> i64 {
        self.log().high_watermark()
    }

    /// Asserts the log's invariants after a change. It takes the log's lock.
    pub(crate) fn check_log(&self) {
        self.log.check_invariants();
    }

    pub(crate) fn leadership(&self) -> Leadership {
        self.role.leadership()
    }

    /// Whether this broker no longer hosts the replica.
    pub(crate) fn is_retired(&self) -> bool {
        self.leadership().is_retired
    }

    pub(crate) fn settings(&self) -> Guard<Arc<PartitionSettings>> {
        self.log.settings()
    }

    /// Returns the topic settings.
    pub(crate) fn config(&self) -> Arc<TopicConfig> {
        self.settings().topic.clone()
    }

    /// Whether the topic has `klamm.replication.relay`.
    pub(crate) fn is_relayed(&self) -> bool {
        self.settings().topic.is_relayed
    }

    /// Whether the leader's replication throttle applies to this partition on that broker.
    pub(crate) fn is_throttled_leader(&self, broker_id: i32) -> bool {
        let settings = self.settings();
        settings.throttled_leaders.contains(self.index, broker_id)
    }

    /// Whether the follower's replication throttle applies to this partition on that broker.
    pub(crate) fn is_throttled_follower(&self, broker_id: i32) -> bool {
        let settings = self.settings();
        settings.throttled_followers.contains(self.index, broker_id)
    }

    /// Returns the counters of the records that clients produced and fetched.
    pub(crate) fn traffic(&self) -> &Arc<Traffic> {
        &self.traffic
    }
}

/// The jobs. Those that may hand the partition to a helper thread borrow its `Arc`.
impl Partition {
    pub(crate) fn appender(self: &Arc<Self>) -> Appender<'_> {
        Appender { partition: self }
    }

    pub(crate) fn acks(&self) -> AckWaiter<'_> {
        AckWaiter { partition: self }
    }

    pub(crate) fn early_acks(&self) -> EarlyAcks<'_> {
        EarlyAcks { partition: self }
    }

    pub(crate) fn reader(self: &Arc<Self>) -> FetchReader<'_> {
        FetchReader { partition: self }
    }

    pub(crate) fn batch_reader(&self) -> BatchReader<'_> {
        BatchReader { partition: self }
    }

    pub(crate) fn flusher(self: &Arc<Self>) -> Flusher<'_> {
        Flusher { partition: self }
    }

    pub(crate) fn configurator(self: &Arc<Self>) -> Configurator<'_> {
        Configurator { partition: self }
    }

    pub(crate) fn transitions(self: &Arc<Self>) -> RoleTransitions<'_> {
        RoleTransitions { partition: self }
    }

    pub(crate) fn leader(&self) -> LeaderDriver<'_> {
        LeaderDriver { partition: self }
    }

    pub(crate) fn follower(self: &Arc<Self>) -> Follower<'_> {
        Follower { partition: self }
    }

    pub(crate) fn truncator(self: &Arc<Self>) -> Truncator<'_> {
        Truncator { partition: self }
    }

    pub(crate) fn mirror(self: &Arc<Self>) -> MirrorWriter<'_> {
        MirrorWriter { partition: self }
    }

    pub(crate) fn tombstones(&self) -> TombstoneTracker<'_> {
        TombstoneTracker { partition: self }
    }

    pub(crate) fn repairs(&self) -> RepairTracker<'_> {
        RepairTracker { partition: self }
    }

    fn disk_space(&self) -> DiskSpace<'_> {
        DiskSpace { partition: self }
    }

    pub(crate) fn storage_errors(&self) -> StorageErrors<'_> {
        StorageErrors { partition: self }
    }
}

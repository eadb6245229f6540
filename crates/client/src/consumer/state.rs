//! The state that a consumer's calls and its driver share, and the signals between them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use klamm_net::Network;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::commit::CommitCounts;
use super::dispatch::Dispatch;
use super::event::{ConsumeError, Event};
use super::pattern::Pattern;
use super::positions::{CommittedLookup, Limits, Positions};
use crate::clock::now_ms;
use crate::cluster::Cluster;
use crate::config::ConsumerConfig;
use crate::connection::traffic::ClientKind;
use crate::group::offsets::Committer;
use crate::{ConnectError, RequestError, TopicPartition};

/// The application's progress with a revocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Revocation {
    None,
    /// The event waits to be taken.
    Announced,
    /// The application has it and may be committing.
    Taken,
    /// The application has polled again, or its dispatcher has handed the partitions over.
    Done,
}

/// The state that the application's calls and the driver change under one lock.
pub(super) struct ConsumerState {
    pub(super) positions: Positions,
    /// See [`Consumer::limit_decompressed_bytes`](super::Consumer::limit_decompressed_bytes).
    pub(super) decompressed_bytes_max: Option<usize>,
    /// The subscribed topics; empty with a manual assignment.
    pub(super) topics: Vec<String>,
    /// The pattern that `topics` follows.
    pub(super) pattern: Option<Pattern>,
    /// The consumer must leave the group first, since the application has given up its partitions.
    pub(super) has_unsubscribed: bool,
    /// Rebalances and errors. They are delivered before any record, so no record precedes its `Assigned`.
    pub(super) notices: VecDeque<Result<Event, ConsumeError>>,
    /// Partitions about to be revoked are not delivered any more.
    pub(super) revocation: Revocation,
    /// The member id and generation that commits are made with. Only the driver changes it.
    pub(super) committer: Committer,
    pub(super) commits: CommitCounts,
    /// The counts of [`Consumer::run`](super::Consumer::run), for the metrics.
    pub(super) retries: u64,
    pub(super) dead_letters: u64,
    /// `Some` once a dispatcher reads the consumer.
    pub(super) dispatch: Option<Dispatch>,
    pub(super) last_poll_ms: i64,
    /// The application has polled since `last_poll_ms` without reading the clock. The driver gives that poll the
    /// time of its next round, so it notices a stuck application at most one heartbeat late, and never early.
    pub(super) has_polled_untimed: bool,
    /// The application waits in `next`, which does not count against `max.poll.interval.ms`.
    pub(super) is_polling: bool,
    /// The application has not polled for too long.
    pub(super) has_timed_out: bool,
    /// The driver is gone, so nothing will be fetched any more.
    pub(super) has_ended: bool,
    /// A paused partition may be resumed at any moment, and must not wait for a long poll of the others.
    pub(super) polls_briefly: bool,
}

impl ConsumerState {
    /// Returns whether a dispatcher reads the consumer, for a stream of each partition. It keeps
    /// polling during a revocation, so its polls do not end one.
    pub(super) fn has_dispatcher(&self) -> bool {
        self.dispatch.is_some()
    }

    /// Removes partitions that the group gave. Returns false if the application has switched to a
    /// manual assignment meanwhile.
    pub(super) fn remove_group_partitions(&mut self, partitions: &[TopicPartition]) -> bool {
        let is_subscribed = !self.topics.is_empty();
        if is_subscribed {
            for partition in partitions {
                self.positions.remove(partition);
            }
        }
        is_subscribed
    }

    /// Returns whether partitions are gone that the application still takes for its own.
    pub(super) fn has_unreported_loss(&self) -> bool {
        self.notices.iter().any(|notice| match notice {
            Ok(Event::Lost(_)) => true,
            Ok(Event::Revoked(_)) => self.revocation == Revocation::None,
            _ => false,
        })
    }

    /// Returns the partitions whose committed offsets are to be fetched now.
    ///
    /// None are while the application does not know of a loss. A member that joins again can get its old epoch back,
    /// so a transaction from before the loss may still commit, and its records would be delivered twice.
    pub(super) fn take_committed_lookups(&mut self, now_ms: i64) -> Vec<CommittedLookup> {
        if self.has_unreported_loss() {
            return Vec::new();
        }
        self.positions.take_uncommitted(now_ms)
    }

    /// Drops partitions that were assigned by hand.
    pub(super) fn begin_subscription(&mut self) {
        if self.topics.is_empty() {
            self.remove_all();
        }
        self.last_poll_ms = now_ms();
    }

    pub(super) fn unsubscribe(&mut self) {
        self.has_unsubscribed |= !self.topics.is_empty();
        self.topics.clear();
        self.pattern = None;
    }

    pub(super) fn remove_all(&mut self) {
        let all: Vec<_> = self.positions.partitions().cloned().collect();
        for partition in &all {
            self.positions.remove(partition);
        }
    }
}

/// The parts that a consumer shares with its driver.
pub(super) struct ConsumerShared {
    pub(super) state: Mutex<ConsumerState>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) config: ConsumerConfig,
    /// Held by the commit whose turn it is.
    pub(super) committing: tokio::sync::Mutex<()>,
    /// The driver has something to reconsider.
    pub(super) wake: Notify,
    /// There may be something to deliver.
    pub(super) ready: Notify,
    pub(super) is_closing: AtomicBool,
}

impl ConsumerShared {
    pub(super) fn new(config: ConsumerConfig, network: Arc<dyn Network>) -> Self {
        let positions = Positions::new(limits(&config));
        // The consumer has no member id and no generation before it has joined.
        let committer = Committer {
            instance_id: config.group_instance_id.clone(),
            ..Committer::none()
        };
        Self {
            state: Mutex::new(ConsumerState {
                positions,
                decompressed_bytes_max: None,
                topics: Vec::new(),
                pattern: None,
                has_unsubscribed: false,
                notices: VecDeque::new(),
                revocation: Revocation::None,
                committer,
                commits: CommitCounts::default(),
                retries: 0,
                dead_letters: 0,
                dispatch: None,
                last_poll_ms: now_ms(),
                has_polled_untimed: false,
                is_polling: false,
                has_timed_out: false,
                has_ended: false,
                polls_briefly: false,
            }),
            cluster: Cluster::with_network(config.client.clone(), network, ClientKind::Consumer),
            config,
            committing: tokio::sync::Mutex::default(),
            wake: Notify::new(),
            ready: Notify::new(),
            is_closing: AtomicBool::new(false),
        }
    }

    /// Notes that the application asks for more, so it is done with earlier records and with a
    /// revocation.
    pub(super) fn note_poll(&self, state: &mut ConsumerState) {
        state.last_poll_ms = now_ms();
        state.positions.note_processed();
        let is_done = state.revocation == Revocation::Taken && !state.has_dispatcher();
        if is_done {
            state.revocation = Revocation::Done;
        }
        if is_done || state.has_timed_out {
            self.wake.notify_one();
        }
    }

    /// Tells the application of an error that a retry will not fix. Every retry has it again, so it
    /// is left out while an earlier error waits.
    pub(super) fn report_lasting(&self, error: ConsumeError) {
        let mut state = self.state.lock();
        if state.notices.iter().all(Result::is_ok) {
            state.notices.push_back(Err(error));
            self.ready.notify_waiters();
        }
    }

    /// Takes the failure of a request that will be retried.
    pub(super) fn note_failure(&self, error: &RequestError) {
        tracing::debug!(%error, "a request failed");
        // The codes of a refusal mean something only to the request that got them.
        if !error.is_retriable() && !matches!(error, RequestError::Refused { .. }) {
            self.report_lasting(error.clone().into());
        }
    }

    pub(super) fn runtime_ended(&self) -> ConsumeError {
        let broker = self.cluster.bootstrap_name();
        RequestError::from(ConnectError::RuntimeEnded { broker }).into()
    }

    /// Returns whether processed records are committed without a call of the application.
    pub(super) fn commits_by_itself(&self) -> bool {
        self.config.enable_auto_commit || self.state.lock().has_dispatcher()
    }

    /// A topic that matched a pattern must not be created again after its deletion.
    pub(super) fn creates_topics(&self) -> bool {
        self.config.allow_auto_create_topics && self.state.lock().pattern.is_none()
    }
}

fn limits(config: &ConsumerConfig) -> Limits {
    Limits {
        reset: config.auto_offset_reset,
        tells_ends: config.enable_partition_eof,
        partition_bytes_max: (config.max_partition_fetch_bytes as usize).max(1),
        bytes_max: (config.fetch_max_bytes as usize).max(1),
    }
}

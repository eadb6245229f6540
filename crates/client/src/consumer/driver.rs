//! The task behind a consumer: looks up where to start, fetches ahead, keeps the group membership.
//!
//! Each round reads the shared state and starts the background steps that are due. It then waits
//! for a step to end, for the application, or for the next deadline. At most one fetch per broker
//! is in flight.
//!
//! In the shared state, `positions` has the assigned partitions with their offsets and prefetched records, and `topics`
//! is the subscription. A method that starts a step may return the time in milliseconds at which it is due again.

mod fetching;
mod lookups;
mod watermarks;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_invariants::Checker;
use klamm_protocol::{ErrorCode, Uuid};
use tokio::task::JoinSet;

use self::fetching::Node;
use self::watermarks::Watermarks;
use super::group_driver::{GroupDriver, GroupEvent};
use super::positions::{CommittedLookup, EndCheck, Fetchable, Lookup};
use super::read_replicas::ReadReplicas;
use super::unknown_topics::UnknownTopics;
use super::{ConsumeError, ConsumerShared, pattern};
use crate::admin::{ListedOffset, Outcomes};
use crate::clock::now_ms;
use crate::cluster::{Metadata, Topics};
use crate::connection::Response;
use crate::group::offsets::{FetchedOffsets, OffsetsError};
use crate::in_flight::InFlight;
use crate::{AdminError, RequestError, TopicPartition};

/// A partition that has had no leader for this long is warned of, and again after each interval.
const LEADERLESS_WARN_AFTER_MS: i64 = 5_000;
const LEADERLESS_WARN_INTERVAL_MS: i64 = 60_000;

/// The result of a background step.
pub(super) enum Event {
    Fetched {
        node: i32,
        asked: Vec<Fetchable>,
        result: Result<Response, RequestError>,
    },
    Committed {
        asked: Vec<CommittedLookup>,
        result: Result<FetchedOffsets, OffsetsError>,
    },
    Listed {
        lookups: Vec<Lookup>,
        result: Result<Outcomes<TopicPartition, ListedOffset>, AdminError>,
    },
    EndsListed {
        checks: Vec<EndCheck>,
        ends: HashMap<TopicPartition, i64>,
    },
    WatermarksListed {
        leader: i32,
        ends: HashMap<TopicPartition, i64>,
        /// False if the leader has not answered for all partitions, which may have moved.
        is_complete: bool,
    },
    Refreshed(Result<Arc<Metadata>, RequestError>),
    /// The metadata of all topics, from which a subscription by pattern chooses its own.
    TopicsListed(Result<Arc<Metadata>, RequestError>),
    Group(GroupEvent),
}

struct Driver {
    checker: Checker,
    shared: Arc<ConsumerShared>,
    /// The steps that run as tasks of their own.
    events: JoinSet<Event>,
    /// The fetches in flight, which this task polls itself.
    requests: InFlight<Event>,
    nodes: BTreeMap<i32, Node>,
    /// The ids of the topics that were fetched from.
    topic_ids: BTreeMap<Arc<str>, Uuid>,
    /// The generation of the metadata that `topic_ids` was last compared with.
    generation: u64,
    /// The ids of topics that were created again. A broker that lags behind may still name one.
    former_topic_ids: BTreeSet<Uuid>,
    /// Subscribed topics that the cluster does not show. They are looked up again and again.
    unknown_topics: UnknownTopics,
    /// `None` while all partitions have leaders.
    leaderless_warn_at_ms: Option<i64>,
    read_replicas: ReadReplicas,
    watermarks: Watermarks,
    group: Option<GroupDriver>,
    wants_refresh: bool,
    is_refreshing: bool,
    refresh_not_before_ms: i64,
    /// When all the consumer's topics were last looked up. Other answers in the cluster's metadata
    /// may not cover them.
    refreshed_at_ms: i64,
}

/// Tells the readers when the task ends in any way, also with its runtime.
struct ExitGuard(Arc<ConsumerShared>);

impl Drop for ExitGuard {
    fn drop(&mut self) {
        self.0.state.lock().has_ended = true;
        self.0.ready.notify_waiters();
    }
}

/// Runs until the consumer is closed; leaves the group then.
pub(super) fn run(shared: Arc<ConsumerShared>) -> impl Future<Output = ()> {
    // Made outside of the future, which may be dropped before its first poll.
    let ending = ExitGuard(Arc::clone(&shared));
    async move {
        let _ending = ending;
        drive(shared).await;
    }
}

async fn drive(shared: Arc<ConsumerShared>) {
    // A follower's end is behind the leader's, so a consumer that reports ends reads only leaders by default.
    if shared.config.client.rack().is_some() && !shared.config.may_read_followers() {
        tracing::warn!(
            "client.rack has no effect with enable.partition.eof, unless enable.follower.eof is set"
        );
    }

    let group = shared
        .config
        .group_id
        .as_ref()
        .map(|group| GroupDriver::new(group, &shared.config));
    let mut driver = Driver {
        checker: Checker::default(),
        shared,
        events: JoinSet::new(),
        requests: InFlight::new(),
        nodes: BTreeMap::new(),
        topic_ids: BTreeMap::new(),
        generation: 0,
        former_topic_ids: BTreeSet::new(),
        unknown_topics: UnknownTopics::default(),
        leaderless_warn_at_ms: None,
        read_replicas: ReadReplicas::default(),
        watermarks: Watermarks::default(),
        group,
        wants_refresh: true,
        is_refreshing: false,
        refresh_not_before_ms: 0,
        refreshed_at_ms: 0,
    };

    while !driver.shared.is_closing.load(Ordering::Acquire) {
        let now = now_ms();
        let wake_at = driver.act(now);
        driver.wait(wake_at, now).await;
        driver.check_invariants();
    }

    // Nothing polls the fetches from here on, and one that is dialling holds locks that leaving may need.
    drop(driver.requests);
    if let Some(group) = &driver.group {
        group.leave(&driver.shared).await;
    }
}

impl Driver {
    /// Checks the positions, as this round and the application's calls have left them.
    fn check_invariants(&self) {
        self.checker.after_step(|| {
            let positions = &self.shared.state.lock().positions;
            positions.check_invariants();
            positions.entry_count()
        });
    }

    /// Starts the steps that are due. Returns when to act again.
    fn act(&mut self, now: i64) -> Option<i64> {
        let group_at = match &mut self.group {
            Some(group) => {
                // Any user of the connections may have brought new metadata, also during a rebalance.
                group.metadata_changed(&self.shared.cluster.metadata());
                group.act(&self.shared, &mut self.events, now)
            }
            None => None,
        };

        // The group has acted first, so that new partitions begin their look-ups in this round.
        self.look_up_committed(now);
        self.look_up_offsets(now);
        // A new leader has to confirm a partition's end before the application is told of it.
        self.check_ends(now);
        self.fetch(now);
        // This keeps the lag of partitions current while they are not fetched.
        let watermarks_at = self.look_up_watermarks(now);

        // The refresh comes after the steps that may ask for one.
        self.wants_refresh |= self
            .unknown_topics
            .take_due(&self.shared.state.lock().topics, now);
        let refresh_at = self.refresh(now);
        let positions_at = self.shared.state.lock().positions.next_ms(now);
        // A subscription by pattern lists the cluster's topics from time to time.
        let pattern_at = pattern::act(&self.shared, &mut self.events, now);
        self.warn_of_leaderless(now);

        [
            pattern_at,
            group_at,
            refresh_at,
            positions_at,
            watermarks_at,
            self.unknown_topics.due_ms(),
            self.leaderless_warn_at_ms,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Warns of an assigned partition that stays without a leader. Such a partition is never
    /// fetched, so no request fails for it.
    fn warn_of_leaderless(&mut self, now: i64) {
        let metadata = self.shared.cluster.metadata();
        // A topic with neither an entry nor an error was not looked up by the last refresh, and may have leaders.
        let is_leaderless = |TopicPartition { topic, partition }: &&TopicPartition| {
            metadata.leader(topic, *partition).is_none()
                && (metadata.topic(topic).is_some() || metadata.topic_error(topic).is_some())
        };
        let Some(partition) = self
            .shared
            .state
            .lock()
            .positions
            .partitions()
            .find(is_leaderless)
            .cloned()
        else {
            self.leaderless_warn_at_ms = None;
            return;
        };

        let warn_at_ms = *self
            .leaderless_warn_at_ms
            .get_or_insert(now + LEADERLESS_WARN_AFTER_MS);
        if now >= warn_at_ms {
            self.leaderless_warn_at_ms = Some(now + LEADERLESS_WARN_INTERVAL_MS);
            let code = match metadata.partition(&partition.topic, partition.partition) {
                Some(_) => ErrorCode::LEADER_NOT_AVAILABLE,
                None => metadata
                    .topic_error(&partition.topic)
                    .unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            };
            tracing::warn!("waiting for a leader of the assigned partition {partition}: {code}");
        }
    }

    async fn wait(&mut self, wake_at: Option<i64>, now: i64) {
        let pause_ms = wake_at.map_or(u64::from(u32::MAX), |at| (at - now).max(0) as u64);
        let shared = Arc::clone(&self.shared);
        // The order is fixed, not random: finished work is handled first, and simulated runs can be
        // repeated.
        tokio::select! {
            biased;
            Some(event) = self.events.join_next(), if !self.events.is_empty() => {
                if let Ok(event) = event {
                    self.handle(event);
                }
                while let Some(Ok(event)) = self.events.try_join_next() {
                    self.handle(event);
                }
            }
            ended = self.requests.ended() => {
                for event in ended {
                    self.handle(event);
                }
            }
            () = shared.wake.notified() => {}
            () = tokio::time::sleep(Duration::from_millis(pause_ms)) => {}
        }
    }

    fn retry_at(&self, now: i64) -> i64 {
        now + self.shared.config.client.retry_backoff_ms as i64
    }

    fn report(&self, error: ConsumeError) {
        self.shared.state.lock().notices.push_back(Err(error));
        self.shared.ready.notify_waiters();
    }

    /// Begins a metadata refresh if one is wanted and due. If it is not due yet, returns when it
    /// will be.
    fn refresh(&mut self, now: i64) -> Option<i64> {
        if self.is_refreshing {
            return None;
        }
        let is_periodic = !self.wants_refresh;
        let stale_at = self
            .refreshed_at_ms
            .saturating_add(self.shared.config.client.metadata_max_age_ms);
        let due_at = self
            .refresh_not_before_ms
            .max(if is_periodic { stale_at } else { now });
        if now < due_at {
            return Some(due_at);
        }

        self.wants_refresh = false;
        self.is_refreshing = true;
        self.refresh_not_before_ms = self.retry_at(now);

        let state = self.shared.state.lock();
        let assigned = state
            .positions
            .partitions()
            .map(|partition| Arc::clone(&partition.topic));
        let subscribed = state.topics.iter().map(|topic| Arc::from(topic.as_str()));
        // The leader of a classic group watches all members' topics, to rebalance when their partitions change.
        let of_members = self.group.iter().flat_map(GroupDriver::assigned_topics);
        let of_members = of_members.map(|topic| Arc::from(topic.as_str()));
        let mut topics: Vec<Arc<str>> = assigned.chain(subscribed).chain(of_members).collect();
        drop(state);
        topics.sort();
        topics.dedup();

        let shared = Arc::clone(&self.shared);
        let auto_create = self.shared.creates_topics();
        self.events.spawn(async move {
            // `refresh` may settle for a concurrent answer about other topics, as long as these are cached. A periodic
            // look-up must replace the cached ones, so it always sends a request.
            Event::Refreshed(if is_periodic {
                shared.cluster.fetch_topics(&topics).await
            } else {
                shared
                    .cluster
                    .refresh(Topics::Named(&topics), auto_create)
                    .await
            })
        });
        None
    }

    fn handle(&mut self, event: Event) {
        let now = now_ms();
        match event {
            Event::Fetched {
                node,
                asked,
                result,
            } => self.fetched(node, &asked, result, now),
            Event::Committed { asked, result } => self.committed(&asked, result, now),
            Event::Listed { lookups, result } => self.listed(&lookups, result, now),
            Event::EndsListed { checks, ends } => self.ends_listed(&checks, &ends, now),
            Event::WatermarksListed {
                leader,
                ends,
                is_complete,
            } => {
                self.wants_refresh |= !is_complete;
                self.watermarks_listed(leader, &ends, now);
            }
            Event::Group(event) => {
                if let Some(error) = event.failure() {
                    // The application hears of the failure only if a retry cannot fix it.
                    self.shared.note_failure(error);
                }
                if let Some(group) = &mut self.group {
                    group.handle(event, now);
                }
            }
            Event::TopicsListed(result) => {
                pattern::listed(&self.shared, result.as_deref().ok());
                if let Err(error) = result {
                    self.not_refreshed(&error);
                }
            }
            Event::Refreshed(result) => {
                self.is_refreshing = false;
                match result {
                    Ok(metadata) => self.refreshed(&metadata, now),
                    Err(error) => self.not_refreshed(&error),
                }
            }
        }
    }

    fn refreshed(&mut self, metadata: &Metadata, now: i64) {
        self.refreshed_at_ms = now;
        let refusals = self.unknown_topics.looked_up(metadata, now);
        // A pattern has only found the topic, and drops it by itself.
        if self.shared.state.lock().pattern.is_none() {
            for refusal in refusals {
                self.report(refusal);
            }
        }
        self.fail_refused_partitions(metadata, now);
    }

    /// Fails the partitions that were assigned by hand and whose topic the cluster refuses to describe. They have
    /// no leader that a fetch could get the refusal from.
    fn fail_refused_partitions(&self, metadata: &Metadata, now: i64) {
        let mut state = self.shared.state.lock();
        if !state.topics.is_empty() {
            return;
        }

        for Fetchable {
            partition, version, ..
        } in state.positions.fetchable(now).ready
        {
            if let Some(code) = metadata.topic_refusal(&partition.topic) {
                let error = ConsumeError::Partition {
                    partition: partition.clone(),
                    code,
                };
                state.positions.failed(&partition, version, error);
                self.shared.ready.notify_waiters();
            }
        }
    }

    fn not_refreshed(&mut self, error: &RequestError) {
        self.shared.note_failure(error);
        self.wants_refresh = true;
    }
}

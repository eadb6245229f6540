//! The task behind a consumer: looks up where to start, fetches ahead, keeps the group membership.
//!
//! Each round reads the shared state and starts the background steps that are due. It then waits
//! for a step to end, for the application, or for the next deadline. At most one fetch per broker
//! is in flight.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_invariants::Checker;
use klamm_protocol::{ErrorCode, Uuid};
use tokio::task::JoinSet;

use super::fetch::{self, FetchAnswer, FetchFailure, FetchOptions, PartitionAnswer, fetch_failure};
use super::fetch_session::{FetchSession, PartitionFetch};
use super::group_driver::{GroupDriver, GroupEvent};
use super::positions::{CommittedLookup, EndCheck, Fetchable, Lookup};
use super::read_replicas::ReadReplicas;
use super::unknown_topics::UnknownTopics;
use super::{ConsumeError, ConsumerShared, ends, pattern};
use crate::admin::{ListedOffset, Outcomes};
use crate::clock::now_ms;
use crate::cluster::{Metadata, NamedLeader, Topics};
use crate::config::AutoOffsetReset;
use crate::connection::Response;
use crate::group::offsets::{Fetched, OffsetsError};
use crate::in_flight::InFlight;
use crate::{Admin, AdminError, RequestError, TopicPartition};

/// The longest wait of a fetch while partitions are about to be resumed.
const BRIEF_POLL_MS: i32 = 20;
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
        result: Result<Fetched, OffsetsError>,
    },
    Listed {
        lookups: Vec<Lookup>,
        result: Result<Outcomes<TopicPartition, ListedOffset>, AdminError>,
    },
    EndsListed {
        checks: Vec<EndCheck>,
        ends: HashMap<TopicPartition, i64>,
    },
    Refreshed(Result<Arc<Metadata>, RequestError>),
    TopicsListed(Result<Arc<Metadata>, RequestError>),
    Group(GroupEvent),
}

#[derive(Default)]
struct Node {
    session: FetchSession,
    is_fetching: bool,
    /// The latest responses. Once the application has dropped one's records, its buffer serves another.
    frames: [Arc<Vec<u8>>; 2],
}

impl Node {
    fn take_unused_buffer(&mut self) -> Vec<u8> {
        let mut unused = self.frames.iter_mut().filter_map(Arc::get_mut);
        unused
            .find(|buffer| !buffer.is_empty())
            .map(std::mem::take)
            .unwrap_or_default()
    }

    fn keep(&mut self, frame: &Arc<Vec<u8>>) {
        self.frames.rotate_left(1);
        self.frames[1] = Arc::clone(frame);
    }
}

struct Driver {
    checker: Checker,
    shared: Arc<ConsumerShared>,
    events: JoinSet<Event>,
    requests: InFlight<Event>,
    nodes: BTreeMap<i32, Node>,
    /// The ids of the topics that were fetched from.
    topic_ids: BTreeMap<Arc<str>, Uuid>,
    /// The generation of the metadata that `topic_ids` was last compared with.
    generation: u64,
    /// The ids of topics that were created again. A broker that lags behind may still name one.
    former_topic_ids: BTreeSet<Uuid>,
    unknown_topics: UnknownTopics,
    /// `None` while all partitions have leaders.
    leaderless_warn_at_ms: Option<i64>,
    read_replicas: ReadReplicas,
    group: Option<GroupDriver>,
    wants_refresh: bool,
    is_refreshing: bool,
    refresh_not_before_ms: i64,
    /// When all the consumer's topics were last looked up. Other answers in the cluster's metadata
    /// may not cover them.
    refreshed_at_ms: i64,
}

/// Tells the readers when the task ends in any way, also with its runtime.
struct Ending(Arc<ConsumerShared>);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.state.lock().has_ended = true;
        self.0.ready.notify_waiters();
    }
}

/// Runs until the consumer is closed; leaves the group then.
pub(super) fn run(shared: Arc<ConsumerShared>) -> impl Future<Output = ()> {
    // Made outside of the future, which may be dropped before its first poll.
    let ending = Ending(Arc::clone(&shared));
    async move {
        let _ending = ending;
        drive(shared).await;
    }
}

async fn drive(shared: Arc<ConsumerShared>) {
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
        self.check_ends(now);
        self.fetch(now);

        // The refresh comes after the steps that may ask for one.
        self.wants_refresh |= self
            .unknown_topics
            .take_due(&self.shared.state.lock().topics, now);
        let refresh_at = self.refresh(now);
        let positions_at = self.shared.state.lock().positions.next_ms(now);
        let pattern_at = pattern::act(&self.shared, &mut self.events, now);
        self.warn_of_leaderless(now);

        [
            pattern_at,
            group_at,
            refresh_at,
            positions_at,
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

    fn look_up_committed(&mut self, now: i64) {
        let Some(group) = self.shared.config.group_id.clone() else {
            return;
        };
        let asked = self.shared.state.lock().positions.take_uncommitted(now);
        if asked.is_empty() {
            return;
        }

        let shared = Arc::clone(&self.shared);
        self.events.spawn(async move {
            let partitions: Vec<TopicPartition> = asked
                .iter()
                .map(|lookup| lookup.partition.clone())
                .collect();
            let result = super::commit::committed(&shared, &group, &partitions).await;
            Event::Committed { asked, result }
        });
    }

    fn look_up_offsets(&mut self, now: i64) {
        let lookups = self.shared.state.lock().positions.take_lookups(now);
        if lookups.is_empty() {
            return;
        }

        let admin = Admin::over(Arc::clone(&self.shared.cluster));
        let isolation_level = self.shared.config.isolation_level;
        self.events.spawn(async move {
            let specs = lookups
                .iter()
                .map(|lookup| (lookup.partition.clone(), lookup.spec))
                .collect();
            let result = admin.list_offsets(&specs, isolation_level).await;
            Event::Listed { lookups, result }
        });
    }

    /// Asks the leaders to confirm the ends that are due. Each leader gets its own request, so one
    /// that is silent delays only its own partitions.
    fn check_ends(&mut self, now: i64) {
        let checks = self.shared.state.lock().positions.take_end_checks(now);
        let mut by_leader: BTreeMap<Option<i32>, Vec<EndCheck>> = BTreeMap::new();
        for check in checks {
            let leader = self
                .shared
                .cluster
                .metadata()
                .leader(&check.partition.topic, check.partition.partition);
            by_leader.entry(leader).or_default().push(check);
        }

        for (leader, checks) in by_leader {
            let shared = Arc::clone(&self.shared);
            self.events.spawn(async move {
                let listed = match leader {
                    Some(leader) => ends::list(&shared, leader, &checks).await,
                    None => Ok(HashMap::new()),
                };
                let listed = listed.inspect_err(|error| tracing::debug!(%error, "ends not listed"));
                Event::EndsListed {
                    checks,
                    ends: listed.unwrap_or_default(),
                }
            });
        }
    }

    fn ends_listed(&mut self, checks: &[EndCheck], ends: &HashMap<TopicPartition, i64>, now: i64) {
        self.wants_refresh |= checks
            .iter()
            .any(|check| !ends.contains_key(&check.partition));

        let mut state = self.shared.state.lock();
        for check in checks {
            state.positions.end_checked(
                check,
                ends.get(&check.partition).copied(),
                self.retry_at(now),
            );
        }
        drop(state);
        self.shared.ready.notify_waiters();
    }

    /// Starts a fetch from each broker that has partitions to fetch and no fetch in flight.
    fn fetch(&mut self, now: i64) {
        let metadata = self.shared.cluster.metadata();
        self.note_new_topics(&metadata);
        let fetchables = self.shared.state.lock().positions.fetchable(now);

        let replicas = &self.read_replicas;
        let source = |partition: &TopicPartition| {
            replicas
                .of(partition, &metadata, now)
                .or_else(|| metadata.leader(&partition.topic, partition.partition))
        };
        // A long poll for a broker's other partitions would delay the next fetch of its full ones.
        let held_up: Vec<i32> = fetchables.full.iter().filter_map(source).collect();

        let mut by_node: BTreeMap<i32, Vec<Fetchable>> = BTreeMap::new();
        for fetchable in fetchables.ready {
            let TopicPartition { topic, partition } = &fetchable.partition;
            let topic_id = metadata.topic(topic).map_or(Uuid::ZERO, |known| known.id);
            let is_in_topic = self
                .shared
                .state
                .lock()
                .positions
                .is_in_topic(&fetchable.partition, topic_id);
            if !is_in_topic {
                if self.former_topic_ids.contains(&topic_id) {
                    // The metadata is from a broker that lags behind.
                    self.wants_refresh = true;
                } else if let Some(former) = begin_new_topic(&self.shared, &fetchable) {
                    self.former_topic_ids.insert(former);
                }
                continue;
            }

            // A deposed leader may not know that it is, and have less than was read already. So a leader whose
            // epoch is below that of the fetched records is not asked (KIP-320).
            let known_epoch = metadata
                .partition(topic, *partition)
                .map_or(-1, |known| known.leader_epoch);
            match source(&fetchable.partition) {
                Some(node) if known_epoch >= fetchable.fetched_epoch => {
                    by_node.entry(node).or_default().push(fetchable);
                }
                _ => self.wants_refresh = true,
            }
        }

        for (node, asked) in by_node {
            let is_fetching = self.nodes.get(&node).is_some_and(|node| node.is_fetching);
            if !is_fetching && !held_up.contains(&node) {
                self.fetch_from(node, asked, &metadata, now);
            }
        }

        // A broker whose partitions are paused or gone must not keep its buffers.
        for (id, node) in &mut self.nodes {
            if !node.is_fetching && !held_up.contains(id) {
                node.frames = Default::default();
            }
        }
    }

    /// Forgets the leader epochs of topics that were deleted and created again.
    fn note_new_topics(&mut self, metadata: &Metadata) {
        if std::mem::replace(&mut self.generation, metadata.generation) == metadata.generation {
            return;
        }

        let mut state = self.shared.state.lock();
        for (name, id) in &mut self.topic_ids {
            let Some(topic) = metadata.topic(name).filter(|topic| topic.id != *id) else {
                continue;
            };
            state.positions.forget_epochs(name);
            *id = topic.id;
        }
    }

    fn fetch_from(&mut self, node: i32, mut asked: Vec<Fetchable>, metadata: &Metadata, now: i64) {
        let mut state = self.shared.state.lock();
        let config = &self.shared.config;
        let options = FetchOptions {
            max_wait_ms: config.fetch_max_wait_ms.min(if state.polls_briefly {
                BRIEF_POLL_MS
            } else {
                i32::MAX
            }),
            names_rack: config.may_read_followers() && self.read_replicas.are_wanted(now),
        };

        // The application may have moved or removed a partition since the lock was last held.
        asked.retain(|fetchable| {
            state
                .positions
                .fetching(&fetchable.partition, fetchable.version)
        });
        drop(state);
        if asked.is_empty() {
            return;
        }

        let topics = asked
            .iter()
            .filter_map(|fetchable| metadata.topic(&fetchable.partition.topic));
        self.topic_ids
            .extend(topics.map(|topic| (Arc::clone(&topic.name), topic.id)));

        let tells_ends = self.shared.config.enable_partition_eof;
        let wanted = asked
            .iter()
            .map(|fetchable| {
                (
                    fetchable.partition.clone(),
                    partition_fetch(fetchable, metadata, tells_ends),
                )
            })
            .collect();

        let entry = self.nodes.entry(node).or_default();
        entry.is_fetching = true;
        let session = entry.session.request(wanted);
        let buffer = entry.take_unused_buffer();
        let shared = Arc::clone(&self.shared);
        self.requests.push(node, async move {
            let result = match shared.cluster.broker_for_fetches(node).await {
                Ok(connection) => {
                    fetch::fetch(&connection, &shared.config, options, session, buffer).await
                }
                Err(error) => Err(error.into()),
            };
            Event::Fetched {
                node,
                asked,
                result,
            }
        });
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
        let of_members = self.group.iter().flat_map(GroupDriver::assigned_topics);
        let of_members = of_members.map(|topic| Arc::from(topic.as_str()));
        let mut topics: Vec<Arc<str>> = assigned.chain(subscribed).chain(of_members).collect();
        drop(state);
        topics.sort();
        topics.dedup();

        let shared = Arc::clone(&self.shared);
        let auto_create = self.shared.creates_topics();
        self.events.spawn(async move {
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
            Event::Group(event) => {
                if let Some(error) = event.failure() {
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

    fn fetched(
        &mut self,
        id: i32,
        asked: &[Fetchable],
        result: Result<Response, RequestError>,
        now: i64,
    ) {
        let metadata = self.shared.cluster.metadata();
        let read = result.and_then(|response| {
            let broker = response.broker().clone();
            let decoded = fetch::read(response, asked, &self.shared.config, &metadata);
            let api = klamm_protocol::ApiKey::Fetch;
            decoded.map_err(|source| RequestError::Decode {
                broker,
                api,
                source,
            })
        });

        let node = self.nodes.entry(id).or_default();
        node.is_fetching = false;
        match read {
            Ok(answer) if node.session.answered(answer.code, answer.session_id) => {
                node.keep(&answer.frame);
                self.take_in(id, asked, answer, now);
            }
            Ok(answer) => {
                let is_session_error = [
                    ErrorCode::FETCH_SESSION_ID_NOT_FOUND,
                    ErrorCode::INVALID_FETCH_SESSION_EPOCH,
                    ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR,
                ]
                .contains(&answer.code);
                // The session has been reset, so a full request can follow at once.
                let at = if is_session_error {
                    now
                } else {
                    self.retry_at(now)
                };
                self.fetch_again(asked, at);
            }
            Err(error) => {
                node.session.lost();
                self.shared.note_failure(&error);
                for fetchable in asked {
                    self.read_replicas.failed(&fetchable.partition, id, now);
                }
                self.wants_refresh = true;
                self.fetch_again(asked, self.retry_at(now));
            }
        }
    }

    fn fetch_again(&self, asked: &[Fetchable], at: i64) {
        let mut state = self.shared.state.lock();
        for fetchable in asked {
            state
                .positions
                .retry(&fetchable.partition, fetchable.version, at);
        }
    }

    /// Hands the answer for each partition that was asked for to the positions.
    fn take_in(&mut self, node: i32, asked: &[Fetchable], answer: FetchAnswer, now: i64) {
        let mut answers: HashMap<TopicPartition, PartitionAnswer> =
            answer.partitions.into_iter().collect();
        for fetchable in asked {
            match answers.remove(&fetchable.partition) {
                // An incremental answer leaves out the partitions without news.
                None => {
                    self.shared
                        .state
                        .lock()
                        .positions
                        .note_answered(&fetchable.partition, now);
                    self.fetch_again(std::slice::from_ref(fetchable), 0);
                }
                Some(PartitionAnswer::Data(data)) => {
                    let mut state = self.shared.state.lock();
                    state.positions.note_answered(&fetchable.partition, now);
                    state
                        .positions
                        .fetched(&fetchable.partition, fetchable.version, data);
                }
                Some(PartitionAnswer::Redirected(replica)) => {
                    self.redirected(fetchable, replica, now)
                }
                // After any error from a follower, the leader is asked again.
                Some(_) if self.read_replicas.failed(&fetchable.partition, node, now) => {
                    self.fetch_again(std::slice::from_ref(fetchable), 0);
                }
                Some(PartitionAnswer::Diverged(end)) => {
                    tracing::info!(partition = %fetchable.partition, ?end, "the leader's log was truncated below the consumer's position");
                    let mut state = self.shared.state.lock();
                    state
                        .positions
                        .diverged(&fetchable.partition, fetchable.version, end, now);
                }
                Some(PartitionAnswer::Refused { code, leader }) => {
                    self.refused(fetchable, code, leader, now)
                }
            }
        }
        self.shared.ready.notify_waiters();
    }

    fn redirected(&mut self, asked: &Fetchable, replica: i32, now: i64) {
        let until_ms = now.saturating_add(self.shared.config.client.metadata_max_age_ms);
        self.read_replicas.name(&asked.partition, replica, until_ms);
        if self
            .read_replicas
            .of(&asked.partition, &self.shared.cluster.metadata(), now)
            .is_none()
        {
            // The leader knows more than the metadata. It serves the partition itself for a while.
            self.read_replicas.failed(&asked.partition, replica, now);
            self.wants_refresh = true;
        }
        self.fetch_again(std::slice::from_ref(asked), 0);
    }

    fn refused(
        &mut self,
        asked: &Fetchable,
        code: ErrorCode,
        leader: Option<NamedLeader>,
        now: i64,
    ) {
        let partition = &asked.partition;
        let is_moved = leader.is_some_and(|NamedLeader { id, epoch }| {
            self.shared
                .cluster
                .note_leader(&partition.topic, partition.partition, id, epoch)
        });

        match fetch_failure(code) {
            FetchFailure::Later { .. } if is_moved => {
                self.fetch_again(std::slice::from_ref(asked), 0)
            }
            FetchFailure::Later { refresh } => {
                self.wants_refresh |= refresh;
                self.fetch_again(std::slice::from_ref(asked), self.retry_at(now));
            }
            FetchFailure::OutOfRange => {
                // With `none` the application gets an error instead.
                if self.shared.config.auto_offset_reset != AutoOffsetReset::None {
                    let offset = asked.offset;
                    tracing::warn!(%partition, "offset {offset} is not in the log; going on as auto.offset.reset says, which may skip or repeat records");
                }
                self.shared
                    .state
                    .lock()
                    .positions
                    .out_of_range(partition, asked.version, now);
            }
            FetchFailure::Fatal => {
                let error = ConsumeError::Partition {
                    partition: partition.clone(),
                    code,
                };
                self.shared
                    .state
                    .lock()
                    .positions
                    .failed(partition, asked.version, error);
            }
        }
    }

    fn committed(
        &mut self,
        asked: &[CommittedLookup],
        result: Result<Fetched, OffsetsError>,
        now: i64,
    ) {
        match &result {
            Err(
                OffsetsError::Refused(code @ ErrorCode::GROUP_AUTHORIZATION_FAILED)
                | OffsetsError::Request(RequestError::Refused {
                    code: code @ ErrorCode::GROUP_AUTHORIZATION_FAILED,
                    ..
                }),
            ) => {
                let group = self.shared.config.group_id.clone().unwrap_or_default();
                self.shared
                    .report_lasting(ConsumeError::Group { group, code: *code });
            }
            Err(OffsetsError::Request(error)) => self.shared.note_failure(error),
            _ => {}
        }

        let mut state = self.shared.state.lock();
        let stuck = match result {
            Ok(Fetched { offsets, topic_ids }) => {
                state.positions.note_committed_in(asked, &topic_ids);
                state.positions.committed(asked, &offsets, now)
            }
            Err(error) => {
                tracing::debug!(%error, "committed offsets not fetched");
                let at = now + self.shared.config.client.retry_backoff_max_ms as i64;
                for lookup in asked {
                    state.positions.retry(&lookup.partition, lookup.version, at);
                }
                Vec::new()
            }
        };
        drop(state);

        for partition in stuck {
            self.report(ConsumeError::NoOffset { partition });
        }
    }

    fn listed(
        &mut self,
        lookups: &[Lookup],
        result: Result<Outcomes<TopicPartition, ListedOffset>, AdminError>,
        now: i64,
    ) {
        let retry_at = now + self.shared.config.client.retry_backoff_max_ms as i64;
        let outcomes = result.unwrap_or_else(|error| {
            match &error {
                AdminError::Request(error) => self.shared.note_failure(error),
                AdminError::Refused { .. } => tracing::debug!(%error, "offsets not listed"),
            }
            Vec::new()
        });
        let outcomes: HashMap<TopicPartition, _> = outcomes.into_iter().collect();

        for lookup in lookups {
            let mut state = self.shared.state.lock();
            match outcomes.get(&lookup.partition) {
                Some(Ok(listed)) => state.positions.found(lookup, listed),
                Some(Err(refusal)) if fetch_failure(refusal.code) == FetchFailure::Fatal => {
                    drop(state);
                    let partition = lookup.partition.clone();
                    let code = refusal.code;
                    self.report(ConsumeError::Partition { partition, code });
                }
                _ => {
                    state
                        .positions
                        .retry(&lookup.partition, lookup.version, retry_at);
                    self.wants_refresh = true;
                }
            }
        }
    }
}

/// Moves a partition whose topic was created again. Returns the id of the former topic, unless the application has
/// moved the partition meanwhile.
fn begin_new_topic(shared: &ConsumerShared, fetchable: &Fetchable) -> Option<Uuid> {
    let Fetchable {
        partition, offset, ..
    } = fetchable;
    let former = shared
        .state
        .lock()
        .positions
        .start_in_new_topic(partition, fetchable.version)?;

    tracing::warn!(%partition, "the topic was deleted and created again; giving up offset {offset} of the former one");
    shared.ready.notify_waiters();
    shared.wake.notify_one();
    Some(former)
}

fn partition_fetch(fetchable: &Fetchable, metadata: &Metadata, tells_ends: bool) -> PartitionFetch {
    let TopicPartition { topic, partition } = &fetchable.partition;
    PartitionFetch {
        start: if tells_ends { fetchable.version } else { 0 },
        topic_id: metadata.topic(topic).map_or(Uuid::ZERO, |topic| topic.id),
        offset: fetchable.offset,
        current_leader_epoch: metadata
            .partition(topic, *partition)
            .map_or(-1, |known| known.leader_epoch),
        last_fetched_epoch: fetchable.fetched_epoch,
    }
}

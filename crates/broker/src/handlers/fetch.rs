//! Fetch v4–18 for consumers and followers: records from many partitions, with incremental sessions (KIP-227)
//! and long polling.
//!
//! A follower reads to the log's end, and what it asks for tells the leader what it has. A consumer may be
//! sent to a replica that is nearer (KIP-392).
//!
//! Records are not read here. The answer names slices of the log's files, and the connection sends them from
//! the page cache. The first partition that has records yields at least one whole batch, however small the
//! limits are (KIP-74). Every partition yields whole batches or nothing. An answer that a limit cut does not
//! wait for `fetch.min.bytes`.
//!
//! The worker reads only what is cached. From the first partition that needs more, a helper thread goes on.
//!
//! A session parks its idle partitions: fetches skip them until they change. To count a follower is to tell the
//! partition's leader how far that follower's log goes, which moves the high watermark and the ISR.
//!
//! Followers have two extensions. With pipelining, several fetches are in flight, and each is served in its turn.
//! With the relay, a follower in another rack gets records through an object store, to which the leader writes in
//! numbered beats. Its fetches then bring only the records that its finished beats have not.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use klamm_log::disk::without_waiting;
use klamm_metadata::cluster::{BrokerRegistration, Endpoint};
use klamm_net::FileSlice;
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::messages::fetch_response::{
    FetchResponse, FetchableTopicResponse, KlammOffer, LeaderIdAndEpoch, NodeEndpoint,
    PartitionData,
};
use klamm_protocol::{ErrorCode, Reader as BytesReader, Records};
use klamm_replica::relay::NO_BEAT;
use klamm_replica::{
    FetchParams, FetchPlan, PartitionAnswer, PartitionKey, SessionRequest, TopicKey,
};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::broker::Broker;
use crate::environment::Help;
use crate::handlers::fetch_pipeline;
use crate::handlers::fetch_plan::{PartitionLookup, find_all, plan, reader, session_request};
use crate::handlers::leader_endpoints::leader_endpoints;
use crate::limits::{SYNC_WAIT_MS, TIER_READS_PER_FETCH_MAX};
use crate::memory_budget::Share;
use crate::node::Distance;
use crate::replicas::fetch_queue::Turn;
use crate::replicas::parking::SessionFetch;
use crate::replicas::partition::{FetchedPartition, Partition, Reader, WaiterGuard};
use crate::replicas::replication::Nearby;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, Outcome, RequestError, Responder, Response};
use crate::security::client_quotas::{Account, Quota};
use crate::security::peer::Peer;
use crate::tier::RemoteFetchParams;

/// While the memory for requests in flight is used up, only a consumer's fetch of so few partitions waits for records.
const FRUGAL_PARTITIONS_MAX: usize = 32;
/// A larger one is answered at once, and its connection is not read for this long, so that the consumer cannot spin.
const FRUGAL_PAUSE_MS_MAX: i32 = 100;
/// From this version on answers tell where leaders are reached (KIP-951).
const NODE_ENDPOINTS_SINCE: i16 = 16;
/// From this version on answers tell of leaders and diverging epochs.
const EPOCHS_SINCE: i16 = 12;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: BytesReader<'_>) -> HandlerResult {
    let request: FetchRequest<'_> = context.decode(&mut body)?;
    let reader = reader(&request, context.version);
    if let Reader::Follower { replica_id, .. } = reader {
        context.note_follower(
            replica_id,
            request.topics.is_empty() && request.session_epoch == -1,
        );
    }

    let session = session_request(context, &request, reader);
    if fetch_pipeline::is_meant(context, &request, &session) {
        return fetch_pipeline::handle(context, &request, reader, session);
    }
    serve(context, &request, reader, session, None)
}

/// Serves the partitions of `session` within the limits of `request`. A pipelined fetch comes with its turn.
pub(super) fn serve(
    context: &RequestContext<'_>,
    request: &FetchRequest<'_>,
    reader: Reader,
    session: SessionRequest,
    mut turn: Option<Turn>,
) -> HandlerResult {
    let is_follower = matches!(reader, Reader::Follower { .. });
    let account = if is_follower {
        None
    } else {
        context.account(Quota::Fetch)
    };
    let mut limits = Limits::new(context.broker, request, account.as_ref());
    // This is `Some` for a consumer that may be sent to a replica in its rack.
    let nearby = Nearby::of(context.broker.replicas(), reader, &request.rack_id);

    let (mut plan, session) = match plan(context, session, reader) {
        Ok(planned) => planned,
        Err(error_code) => {
            return context.respond(&FetchResponse {
                error_code,
                ..FetchResponse::default()
            });
        }
    };
    // A follower's large session waits only briefly just after this broker has got new leaderships.
    if let Some(wait_ms) = session.as_ref().and_then(SessionFetch::wait_ms_max) {
        limits.deadline = limits
            .deadline
            .min(Instant::now() + Duration::from_millis(wait_ms));
    }

    if let Some(turn) = &mut turn {
        // The reads go on where the earlier answers have ended, which the follower may not have received yet.
        turn.continue_runs(&mut plan.partitions, session.as_ref());
    }

    let fetch = Fetch {
        broker: context.broker.clone(),
        responder: context.responder(),
        found: find_all(context.broker, context.peer, reader, &plan.partitions),
        planned_len: plan.partitions.len(),
        peer: context.peer.clone(),
        account,
        plan,
        session,
        limits,
        reader,
        nearby,
        distance: match reader {
            Reader::Follower { replica_id, .. } => context
                .broker
                .distance_to_broker(&context.broker.image(), replica_id),
            Reader::Consumer { .. } => context
                .broker
                .distance_to_client(context.peer.address, &request.rack_id),
        },
        // A request that waits would not be woken by the end of a beat.
        finished_beat: Some(request.klamm_relayed_beat)
            .filter(|beat| *beat != NO_BEAT && request.max_wait_ms == 0),
        turn,
    };
    if let Some(turn) = &fetch.turn {
        // A pipelined fetch has counted the partitions that it names on arrival. This keeps the idle ones caught up.
        turn.count_unnamed(context.broker.replicas(), reader, fetch.served());
    }

    // Replication is exempt from the request quota, but a client that only claims to be a follower is not.
    let is_refused =
        |found: &PartitionLookup| matches!(found, Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    context
        .is_exempt
        .set(is_follower && !fetch.found.iter().any(is_refused));

    let change_count = fetch.change_count();
    let fetched = fetch.read(Pass::First);
    if fetched.is_cold {
        return Ok(Outcome::Later(Box::pin(fetch.answer_cold(fetched))));
    }
    if fetch.misses_syncing_records(&fetched) {
        Ok(Outcome::Later(Box::pin(fetch.answer_after_syncs())))
    } else if fetch.is_complete(&fetched) {
        Ok(Outcome::Respond(fetch.answer(fetched)?))
    } else if fetch.lacks_memory_to_wait() {
        let pause_ms = request.max_wait_ms.min(FRUGAL_PAUSE_MS_MAX);
        context.peer.mute(i64::from(pause_ms));
        Ok(Outcome::Respond(fetch.answer(fetched)?))
    } else {
        // Tiered storage gets the signal that ends the wait only with a second read.
        let read_at_count = (fetched.awaiting_remote == 0).then_some(change_count);
        Ok(Outcome::Later(Box::pin(fetch.wait(read_at_count))))
    }
}

/// The request's limits on the response.
struct Limits {
    min_bytes: usize,
    max_bytes: usize,
    deadline: Instant,
    may_wait: bool,
    /// Whether the consumer is over its quota, and gets no records.
    is_over_quota: bool,
}

impl Limits {
    fn new(broker: &Broker, request: &FetchRequest<'_>, account: Option<&Account>) -> Self {
        let quota_bytes = account.map_or(usize::MAX, Account::fetch_bytes_max);
        let wait_ms = request.max_wait_ms.max(0) as u64;
        let max_bytes = request
            .max_bytes
            .min(broker.config().fetch_max_bytes)
            .max(0) as usize;
        let max_bytes = max_bytes.min(quota_bytes);
        Self {
            min_bytes: (request.min_bytes.max(0) as usize).min(max_bytes),
            max_bytes,
            deadline: Instant::now() + Duration::from_millis(wait_ms),
            may_wait: wait_ms > 0,
            is_over_quota: quota_bytes == 0,
        }
    }
}

/// One fetch that is being served: its partitions, its limits and its reader.
struct Fetch {
    broker: Arc<Broker>,
    responder: Responder,
    peer: Arc<Peer>,
    /// The consumer's quota, if it has one.
    account: Option<Account>,
    /// The plan of a session leaves idle partitions out, and grows by those that change during the wait.
    plan: FetchPlan,
    /// One entry for each partition of the plan, in its order. The two grow together.
    found: Vec<PartitionLookup>,
    /// How many partitions the plan began with. Only these may be parked: a follower was counted for them.
    planned_len: usize,
    session: Option<SessionFetch>,
    limits: Limits,
    reader: Reader,
    nearby: Option<Nearby>,
    distance: Distance,
    /// A follower that reads the relay's objects has finished the beats up to this one.
    finished_beat: Option<i64>,
    /// The turn of a pipelined fetch. Its plan has the offsets to read from, which the follower may not have reached.
    turn: Option<Turn>,
}

/// Which read of the partitions this is. A request that waits reads them several times.
#[derive(Clone, Copy)]
enum Pass<'a> {
    /// The first read. Only this one tells the leader machine what a follower has, so that a
    /// request counts once, at the time of its arrival.
    First,
    /// Again, with the signal that ends the request's wait.
    Again(&'a Arc<Notify>),
}

/// The result of one read of all partitions, in the plan's order.
struct ReadResult {
    partitions: Vec<FetchedPartition>,
    bytes: usize,
    /// Whether a partition has an error, a diverging epoch or a redirection, which the client must
    /// learn at once.
    is_urgent: bool,
    /// Whether a partition has more than a limit let through: waiting would bring nothing that fits.
    is_cut: bool,
    /// How many partitions wait for tiered storage.
    awaiting_remote: usize,
    /// Whether `partitions` ends before one that has to wait for the disk. [`Fetch::read_cold`] adds the rest.
    is_cold: bool,
}

impl Fetch {
    /// Finishes a first read that has met cold data, and answers.
    async fn answer_cold(self, fetched: ReadResult) -> Result<Response, RequestError> {
        let (fetch, fetched) = self.read_cold(fetched, Arc::default()).await?;
        if fetch.is_complete(&fetched) {
            fetch.answer(fetched)
        } else {
            fetch.wait(None).await
        }
    }

    /// Returns whether a consumer that does not wait would get nothing, although `acks=1` has acknowledged records that
    /// a sole in-sync replica is still syncing.
    fn misses_syncing_records(&self, fetched: &ReadResult) -> bool {
        // The sync may also have ended since the read.
        let is_missing = |(found, read): (&PartitionLookup, &FetchedPartition)| {
            found.as_ref().is_ok_and(|partition| {
                partition.acks().syncing_end().is_some()
                    || partition.high_watermark() > read.high_watermark
            })
        };
        matches!(self.reader, Reader::Consumer { .. })
            && fetched.bytes == 0
            && !fetched.is_urgent
            && self.is_complete(fetched)
            && self.found.iter().zip(&fetched.partitions).any(is_missing)
    }

    /// Waits for the running syncs of sole in-sync replicas, and reads again.
    async fn answer_after_syncs(self) -> Result<Response, RequestError> {
        let deadline = Instant::now() + Duration::from_millis(SYNC_WAIT_MS);
        for partition in self.found.iter().flatten() {
            if let Some(end) = partition.acks().syncing_end() {
                partition.acks().synced(end, deadline).await;
            }
        }
        self.wait(None).await
    }

    /// Has a helper thread read the partitions that `fetched` lacks. The result is that of a read which had waited.
    async fn read_cold(
        self,
        mut fetched: ReadResult,
        woken: Arc<Notify>,
    ) -> Result<(Self, ReadResult), RequestError> {
        let broker = self.broker.clone();
        let read = move || {
            fetched.is_cold = false;
            self.read_rest(&mut fetched, Pass::Again(&woken));
            (self, fetched)
        };

        let helped = broker.environment().helped(Help::Read, read).await;
        helped.map_err(|_| RequestError::Stopping)
    }

    /// Reads each partition once, as far as that needs no wait for the disk.
    fn read(&self, pass: Pass<'_>) -> ReadResult {
        let mut fetched = ReadResult {
            partitions: Vec::with_capacity(self.plan.partitions.len()),
            bytes: 0,
            is_urgent: false,
            is_cut: false,
            awaiting_remote: 0,
            is_cold: false,
        };
        without_waiting(|| self.read_rest(&mut fetched, pass));
        fetched
    }

    /// Reads the partitions that `fetched` lacks. The order matters: earlier partitions use up the room of later
    /// ones.
    fn read_rest(&self, fetched: &mut ReadResult, pass: Pass<'_>) {
        let planned = self.plan.partitions.iter().zip(&self.found);
        for ((key, wanted), found) in planned.skip(fetched.partitions.len()) {
            // The partitions behind a cold one are read again later. A follower's offsets in them count now, so
            // that their producers do not wait for the disk.
            if fetched.is_cold {
                if let (Ok(partition), Pass::First, Reader::Follower { .. }) =
                    (found, pass, self.reader)
                {
                    self.read_one(partition, wanted, 0, /* min_one_batch */ false, pass);
                }
                continue;
            }

            let room = self.limits.max_bytes.saturating_sub(fetched.bytes);
            let max_bytes = room.min(wanted.max_bytes.max(0) as usize);
            // The first records of a response may exceed the limits. Otherwise a large batch would block its consumer.
            let min_one_batch = fetched.bytes == 0 && !self.limits.is_over_quota;
            let partition = match found {
                Ok(partition) => {
                    let mut one = self.read_one(partition, wanted, max_bytes, min_one_batch, pass);
                    // The offset is in tiered storage. `serve` starts a read there, or takes the result of one. The
                    // partition stays `is_remote` while that read runs.
                    if one.is_remote && fetched.awaiting_remote < TIER_READS_PER_FETCH_MAX {
                        self.remote_wish(wanted, (!min_one_batch).then_some(room), pass)
                            .serve(partition, &mut one);
                    }
                    one
                }
                Err(error_code) => self.not_here(key, *error_code),
            };

            if partition.is_cold {
                fetched.is_cold = true;
                continue;
            }

            fetched.bytes += partition.record_bytes();
            fetched.is_urgent |= partition.is_urgent();
            fetched.is_cut |= partition.has_more;
            fetched.awaiting_remote += usize::from(partition.is_remote);
            fetched.partitions.push(partition);
        }
    }

    fn remote_wish<'a>(
        &'a self,
        wanted: &FetchParams,
        room: Option<usize>,
        pass: Pass<'a>,
    ) -> RemoteFetchParams<'a> {
        let wanted = FetchParams {
            max_bytes: wanted.max_bytes.min(self.limits.max_bytes as i32),
            ..*wanted
        };
        let woken = if let Pass::Again(woken) = pass {
            Some(woken)
        } else {
            None
        };
        RemoteFetchParams {
            wanted,
            reader: self.reader,
            room,
            tier: self.broker.tier(),
            woken,
        }
    }

    /// Reads one partition. It also counts a follower, or sends a consumer to a nearer replica.
    fn read_one(
        &self,
        partition: &Arc<Partition>,
        wanted: &FetchParams,
        max_bytes: usize,
        min_one_batch: bool,
        pass: Pass<'_>,
    ) -> FetchedPartition {
        let is_held_up = self.is_held_up(partition);
        let (max_bytes, min_one_batch) = if is_held_up {
            (0, false)
        } else {
            (max_bytes, min_one_batch)
        };

        let offered_end = self.offered_end(partition);
        let mut fetched = partition.reader().fetch_below(
            offered_end,
            wanted,
            max_bytes,
            min_one_batch,
            self.reader,
        );
        // Records that the throttle withholds must not end the wait, or the follower would fetch in a busy loop.
        fetched.has_more &= !is_held_up;
        fetched.is_throttled = self.is_throttled(partition);

        match self.reader {
            Reader::Follower {
                replica_id,
                broker_epoch,
            } if matches!(pass, Pass::First) && self.turn.is_none() => {
                // This comes after the read, which has checked that the follower's log does not diverge.
                if let Some(proposal) = partition.reader().count_follower(
                    replica_id,
                    broker_epoch,
                    wanted,
                    offered_end,
                    &mut fetched,
                ) {
                    self.broker
                        .replicas()
                        .isr_changes()
                        .propose(partition.clone(), proposal);
                }
                fetched
            }
            // franz-go goes to the leader that an answer names only with this code. Otherwise it asks for metadata,
            // and waits five seconds if that broker has not heard of the new leader yet.
            Reader::Consumer { .. }
                if self.is_led_elsewhere(&fetched) && self.peer.is_franz_go() =>
            {
                FetchedPartition {
                    error_code: ErrorCode::NOT_LEADER_OR_FOLLOWER,
                    ..fetched
                }
            }
            Reader::Consumer { .. } if !fetched.is_urgent() => {
                let nearby = self.nearby.as_ref();
                match nearby.and_then(|nearby| {
                    nearby.replica(
                        self.broker.replicas(),
                        partition,
                        wanted.fetch_offset,
                        &self.peer.listener,
                    )
                }) {
                    Some(replica_id) => fetched.preferring(replica_id),
                    None => fetched,
                }
            }
            _ => fetched,
        }
    }

    /// Whether the reader's leader epoch is outdated, and another broker leads now.
    fn is_led_elsewhere(&self, fetched: &FetchedPartition) -> bool {
        let is_other = |leader: &LeaderIdAndEpoch| {
            leader.leader_id >= 0 && leader.leader_id != self.broker.node_id()
        };
        fetched.error_code == ErrorCode::FENCED_LEADER_EPOCH
            && fetched.current_leader.as_ref().is_some_and(is_other)
    }

    /// Returns the offset from which the relay withholds a partition's records.
    fn offered_end(&self, partition: &Partition) -> Option<i64> {
        let finished_beat = self.finished_beat?;
        let relay = self.broker.replicas().relay()?;
        let Reader::Follower { replica_id, .. } = self.reader else {
            return None;
        };
        let end = relay.offered_end(partition, replica_id, finished_beat);
        if self.distance == Distance::OtherRack {
            end
        } else {
            None
        }
    }

    /// Whether the bytes that a follower gets of this partition count against the replication
    /// throttle.
    fn is_throttled(&self, partition: &Partition) -> bool {
        let is_follower = matches!(self.reader, Reader::Follower { .. });
        is_follower
            && self.broker.replicas().throttles().leader.is_set()
            && partition.is_throttled_leader(self.broker.node_id())
    }

    /// Whether a follower has to wait because the throttle is exceeded. In-sync replicas never
    /// wait, so a throttle cannot push one out of the ISR.
    fn is_held_up(&self, partition: &Partition) -> bool {
        let Reader::Follower { replica_id, .. } = self.reader else {
            return false;
        };
        self.is_throttled(partition)
            && self
                .broker
                .replicas()
                .throttles()
                .leader
                .due_ms(self.broker.environment().clock.monotonic_ms())
                .is_some()
            && partition
                .leader()
                .inspect(|leader| !leader.isr().contains(&replica_id))
                .unwrap_or(false)
    }

    /// The partitions of the plan that are here.
    fn served(&self) -> impl Iterator<Item = (&PartitionKey, &FetchParams, &Arc<Partition>)> {
        let planned = self.plan.partitions.iter().zip(&self.found);
        planned.filter_map(|((key, wanted), found)| Some((key, wanted, found.as_ref().ok()?)))
    }

    /// Takes in the session's partitions that have changed, and gives up all if the broker is cut off.
    fn catch_up(&mut self) {
        if let Some(session) = &self.session {
            let changed = session.take_changed();
            self.found
                .extend(find_all(&self.broker, &self.peer, self.reader, &changed));
            self.plan.partitions.extend(changed);
        }

        if self.broker.is_cut_off() {
            self.found = find_all(&self.broker, &self.peer, self.reader, &self.plan.partitions);
        }
    }

    /// Returns the error for a partition that is not served here, with its leader if the client
    /// should go there.
    fn not_here(&self, key: &PartitionKey, error_code: ErrorCode) -> FetchedPartition {
        let image = self.broker.image();
        let topic = match &key.topic {
            TopicKey::Id(id) => image.topics.by_id(*id),
            TopicKey::Name(name) => image.topics.by_name(name),
        };
        let state = topic.and_then(|topic| topic.partition(key.partition));
        let state = state.filter(|state| {
            error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER && !self.broker.is_shunned(state.leader)
        });

        let current_leader = state.map(|state| LeaderIdAndEpoch {
            leader_id: state.leader,
            leader_epoch: state.leader_epoch,
        });
        let is_refused = error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        let aborted_transactions = is_refused.then(Vec::new);
        FetchedPartition {
            current_leader,
            aborted_transactions,
            ..FetchedPartition::failed(error_code)
        }
    }

    /// Whether the response can be sent without waiting for more records.
    fn is_complete(&self, fetched: &ReadResult) -> bool {
        if fetched.awaiting_remote > 0 && fetched.bytes == 0 && !self.limits.is_over_quota {
            return fetched.is_urgent;
        }
        !self.limits.may_wait
            || fetched.is_urgent
            || fetched.is_cut
            || fetched.bytes >= self.limits.min_bytes
            || self
                .session
                .as_ref()
                .map_or(self.plan.partitions.is_empty(), SessionFetch::is_outdated)
    }

    fn lacks_memory_to_wait(&self) -> bool {
        let in_flight = self.broker.memory_budget().pool(Share::InFlight);
        self.plan.partitions.len() > FRUGAL_PARTITIONS_MAX
            && matches!(self.reader, Reader::Consumer { .. })
            && in_flight.is_used_up()
    }

    /// Waits for enough bytes, for an error, or for the request's time to pass.
    ///
    /// `read_at_count` is the [`Fetch::change_count`] from before a read that has found too little. That read is
    /// repeated before the wait only if the count has changed, or there is none.
    async fn wait(mut self, read_at_count: Option<u64>) -> Result<Response, RequestError> {
        // A session has its own signal, which its parked partitions use too. Any other fetch gets a new one.
        let woken = self
            .session
            .as_ref()
            .map(SessionFetch::woken)
            .unwrap_or_default();
        // A read from tiered storage may take longer than the request's own wait.
        let remote_wait_ms = self
            .broker
            .tier()
            .map_or(0, |tier| tier.config().fetch_wait_ms_max);
        let remote_deadline = self
            .limits
            .deadline
            .max(Instant::now() + Duration::from_millis(remote_wait_ms as u64));

        // Registering comes before each read or count that is followed by a wait. An append in between is
        // then either seen, or wakes this task.
        // The registrations last as long as `places` holds them.
        let mut places = self.register(&woken);
        let mut is_registered = true;
        if read_at_count == Some(self.change_count()) {
            let _ = timeout_at(self.limits.deadline, woken.notified()).await;
            self.catch_up();
            is_registered = false;
        }

        loop {
            let mut fetched = self.read(Pass::Again(&woken));
            if fetched.is_cold {
                (self, fetched) = self.read_cold(fetched, woken.clone()).await?;
            }

            let deadline = if fetched.awaiting_remote > 0 {
                remote_deadline
            } else {
                self.limits.deadline
            };
            if self.is_complete(&fetched) || Instant::now() >= deadline {
                return self.answer(fetched);
            }
            // The result is the largest part of a fetch's memory, and the wait may be long.
            drop(fetched);

            // A registration wakes only once. Most waits end after one signal, so it is renewed
            // only if the read after that signal has found too little.
            if is_registered {
                let _ = timeout_at(deadline, woken.notified()).await;
                self.catch_up();
            } else {
                places.clear();
                places.extend(self.register(&woken));
            }
            is_registered = !is_registered;
        }
    }

    /// Returns a number that rises with each change of a planned partition that may end the wait.
    fn change_count(&self) -> u64 {
        self.served()
            .map(|(_, _, partition)| partition.reader().change_count(self.reader))
            .sum()
    }

    /// Registers `woken` with each partition, for records beyond the fetch offset. Throttled
    /// partitions are left out; they are read again when the request times out.
    fn register(&self, woken: &Arc<Notify>) -> Vec<WaiterGuard> {
        let wanted = self
            .served()
            .filter(|(_, _, partition)| !self.is_held_up(partition));
        wanted
            .map(|(_, wanted, partition)| {
                partition
                    .reader()
                    .wake_beyond(wanted.fetch_offset, self.reader, woken)
            })
            .collect()
    }

    /// Tells the pipeline what the answer holds, and has each partition name the position that it was read from.
    /// The session takes the acknowledgements of idle partitions.
    fn note_in_pipeline(&self, fetched: &mut ReadResult) -> KlammOffer {
        let Some(turn) = &self.turn else {
            return KlammOffer::default();
        };

        let planned = self.plan.partitions.iter().zip(&self.found);
        for (((key, wanted), found), answer) in planned.zip(&mut fetched.partitions) {
            answer.run = turn.note_partition(key, wanted, found.as_ref().ok(), answer);

            if let Some(session) = &self.session
                && answer.note().is_idle(wanted)
                && let Ok(partition) = found
                && partition.log().log_end_offset() == wanted.fetch_offset
            {
                turn.apply_acknowledgement(session, key, *wanted);
            }
        }
        turn.note_answer(self.broker.replicas(), fetched.bytes)
    }

    /// Encodes the response. In a session it has only the partitions that have changed.
    fn answer(&self, mut fetched: ReadResult) -> Result<Response, RequestError> {
        let klamm_offer = self.note_in_pipeline(&mut fetched);
        let bytes = fetched.bytes;
        // The session compares these summaries with its last answer, and says for each partition whether it is sent.
        let notes: Vec<PartitionAnswer> = fetched
            .partitions
            .iter()
            .map(FetchedPartition::note)
            .collect();
        let is_sent = match &self.session {
            Some(session) => session.finish(&self.plan, &notes),
            None => vec![true; notes.len()],
        };

        if let Some(session) = &self.session {
            let planned = self
                .plan
                .partitions
                .iter()
                .zip(&self.found)
                .zip(&notes)
                .take(self.planned_len);
            let idle = planned.filter_map(|(((key, wanted), found), note)| {
                let partition = found.as_ref().ok()?;
                if !note.is_idle(wanted) {
                    return None;
                }
                Some((key, wanted, partition))
            });
            session.park(self.broker.replicas(), idle);
        }

        // Throttle and metrics are charged here and not in `read`, because only the last read is
        // sent.
        let throttled = fetched
            .partitions
            .iter()
            .filter(|partition| partition.is_throttled);
        let throttled_bytes: usize = throttled.map(FetchedPartition::record_bytes).sum();
        if throttled_bytes > 0 {
            self.broker.replicas().throttles().leader.record(
                throttled_bytes,
                self.broker.environment().clock.monotonic_ms(),
            );
        }

        // The metrics count the replicated bytes that leave the rack.
        if matches!(self.reader, Reader::Follower { .. }) {
            for (partition, answer) in self.found.iter().zip(&fetched.partitions) {
                if let (Ok(partition), bytes @ 1..) = (partition, answer.record_bytes()) {
                    partition
                        .traffic()
                        .place_replicated(self.distance, bytes as u64);
                }
            }
        }

        for (partition, answer) in self.found.iter().zip(&fetched.partitions) {
            if let (Ok(partition), ErrorCode::KAFKA_STORAGE_ERROR | ErrorCode::CORRUPT_MESSAGE) =
                (partition, answer.error_code)
            {
                self.broker.metrics().failed_to_read(partition.traffic());
            }
        }

        let mut slices = Vec::new();
        let mut leaders = BTreeSet::new();
        let mut responses: Vec<FetchableTopicResponse<'static>> = Vec::new();
        let answers = self
            .plan
            .partitions
            .iter()
            .zip(fetched.partitions)
            .zip(is_sent);
        for (((key, _), partition), _) in answers.filter(|(_, sent)| *sent) {
            // Only a consumer's partitions have these counters.
            if let Some(traffic) = &partition.traffic {
                self.broker.metrics().fetched(
                    traffic,
                    self.distance,
                    partition.record_bytes() as u64,
                );
            }

            let mut data = partition_data(key.partition, partition, &mut slices);
            if self.responder.version < EPOCHS_SINCE {
                data.current_leader = Default::default();
                data.diverging_epoch = Default::default();
            } else if data.current_leader.leader_id >= 0 {
                leaders.insert(data.current_leader.leader_id);
            }
            match responses.last_mut() {
                Some(topic) if is_topic(topic, &key.topic) => topic.partitions.push(data),
                _ => responses.push(topic_response(&key.topic, data)),
            }
        }

        let session_id = self.plan.session_id();
        if self.responder.version < NODE_ENDPOINTS_SINCE {
            leaders.clear();
        }
        let node_endpoints =
            leader_endpoints(&self.broker, &self.peer.listener, &leaders, node_endpoint);
        let throttle_time_ms = self
            .account
            .as_ref()
            .map_or(0, |account| account.charge(bytes as f64));
        let response = FetchResponse {
            session_id,
            responses,
            node_endpoints,
            throttle_time_ms,
            klamm_offer,
            ..FetchResponse::default()
        };
        self.responder.encode_with_slices(&response, slices)
    }
}

fn node_endpoint(broker: &BrokerRegistration, endpoint: &Endpoint) -> NodeEndpoint<'static> {
    NodeEndpoint {
        node_id: broker.id,
        host: endpoint.host.clone().into(),
        port: i32::from(endpoint.port),
        rack: broker.rack.clone().map(Into::into),
    }
}

fn is_topic(response: &FetchableTopicResponse<'_>, key: &TopicKey) -> bool {
    match key {
        TopicKey::Id(id) => response.topic_id == *id,
        TopicKey::Name(name) => *response.topic == **name,
    }
}

fn topic_response(key: &TopicKey, data: PartitionData<'static>) -> FetchableTopicResponse<'static> {
    let partitions = vec![data];
    match key {
        TopicKey::Id(topic_id) => FetchableTopicResponse {
            topic_id: *topic_id,
            partitions,
            ..Default::default()
        },
        TopicKey::Name(name) => FetchableTopicResponse {
            topic: name.to_string().into(),
            partitions,
            ..Default::default()
        },
    }
}

fn partition_data(
    index: i32,
    fetched: FetchedPartition,
    slices: &mut Vec<FileSlice>,
) -> PartitionData<'static> {
    let length = fetched.record_bytes();
    slices.extend(fetched.slice);
    PartitionData {
        partition_index: index,
        error_code: fetched.error_code,
        high_watermark: fetched.high_watermark,
        last_stable_offset: fetched.last_stable_offset,
        log_start_offset: fetched.log_start_offset,
        aborted_transactions: fetched.aborted_transactions,
        current_leader: fetched.current_leader.unwrap_or_default(),
        diverging_epoch: fetched.diverging_epoch.unwrap_or_default(),
        preferred_read_replica: fetched.preferred_read_replica.unwrap_or(-1),
        records: Some(Records::External(length)),
        klamm_replicated_offset: fetched.replicated_offset,
        klamm_purged_offset: fetched.purged_offset,
        klamm_run: fetched.run,
        klamm_losses: fetched.losses,
        ..PartitionData::default()
    }
}

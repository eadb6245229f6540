//! A connection's share of the memory for requests: `queued.max.request.bytes`, or a part of the memory limit.
//!
//! A large request reserves its whole size before it is read on, in the order of arrival. A connection
//! has one reservation at most, and so never waits while it holds bytes. Small requests and those
//! between nodes reserve nothing: heartbeats and replication go on, whatever clients hold.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use klamm_net::{BoxFuture, Inbound};
use klamm_protocol::ApiKey;
use klamm_security::acl::Operation;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep};

use crate::broker::Broker;
use crate::limits::{REQUEST_ARRIVAL_MS_MAX, REQUEST_PAUSE_MS_MAX, UNCOUNTED_REQUEST_BYTES_MAX};
use crate::memory_budget::MemoryPool;
use crate::security::authorization::Resource;
use crate::security::peer::{ListenerRole, Peer};

const PAUSE_MAX: Duration = Duration::from_millis(REQUEST_PAUSE_MS_MAX);
const ARRIVAL_MAX: Duration = Duration::from_millis(REQUEST_ARRIVAL_MS_MAX);
/// How often a reservation is checked once it is older than [`PAUSE_MAX`].
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The requests of other brokers on which replication, transactions and share groups depend.
const BETWEEN_BROKERS: &[ApiKey] = &[
    ApiKey::Fetch,
    ApiKey::ListOffsets,
    ApiKey::OffsetForLeaderEpoch,
    ApiKey::RelayPointers,
    ApiKey::AddPartitionsToTxn,
    ApiKey::WriteTxnMarkers,
    ApiKey::InitializeShareGroupState,
    ApiKey::ReadShareGroupState,
    ApiKey::WriteShareGroupState,
];

/// A client holds memory that others wait for, and does not fill it.
#[derive(Debug, thiserror::Error)]
#[error(
    "the client's request of {0} bytes is arriving too slowly while queued.max.request.bytes is exhausted"
)]
pub(crate) struct TooSlow(usize);

pub(super) struct RequestMemory {
    pool: MemoryPool,
    state: Reservation,
    /// The size of the request of `state`. It may exceed the reservation, if that is the whole pool.
    request_bytes: usize,
    /// Covers a receive buffer that is far larger than that request.
    kept_buffer: Option<OwnedSemaphorePermit>,
    /// Whether the request of `state` carries records.
    has_records: bool,
    /// When the wait began, or when it ended.
    since: Instant,
    next_check: Pin<Box<Sleep>>,
}

enum Reservation {
    Idle,
    /// A large request arrives without a reservation.
    Exempt,
    Waiting(BoxFuture<'static, OwnedSemaphorePermit>),
    Reading(OwnedSemaphorePermit),
    /// The handler has a copy of the request, and holds the connection's later ones back.
    Handling {
        _reserved: OwnedSemaphorePermit,
    },
}

impl RequestMemory {
    /// `None` if no limit applies to the connection.
    pub(super) fn of(broker: &Broker, peer: &Peer) -> Option<Self> {
        if peer.role != ListenerRole::Broker {
            return None;
        }
        Some(Self {
            pool: broker.memory_budget().requests.clone()?,
            request_bytes: 0,
            kept_buffer: None,
            state: Reservation::Idle,
            has_records: false,
            since: Instant::now(),
            next_check: Box::pin(tokio::time::sleep(PAUSE_MAX)),
        })
    }

    /// Returns whether the incomplete frame that begins with `received` may be read on.
    pub(super) fn may_read(
        &mut self,
        cx: &mut Context<'_>,
        broker: &Broker,
        peer: &Peer,
        received: &[u8],
    ) -> bool {
        if let Reservation::Idle = self.state
            && let Some((size, rest)) = received.split_first_chunk()
            && let Some(api_key) = rest.first_chunk()
        {
            self.begin(
                broker,
                peer,
                u32::from_be_bytes(*size),
                i16::from_be_bytes(*api_key),
            );
        }
        self.poll_turn(cx);
        !matches!(self.state, Reservation::Waiting(_))
    }

    /// Notes that a frame was handled. Returns whether it had a reservation.
    pub(super) fn handled(&mut self) -> bool {
        let Reservation::Reading(reserved) = std::mem::replace(&mut self.state, Reservation::Idle)
        else {
            return false;
        };
        self.state = Reservation::Handling {
            _reserved: reserved,
        };
        true
    }

    /// Frees the bytes of a request that has had its effect. A throttled client also loses its
    /// reservation, since others must not wait out its quota.
    pub(super) fn release(&mut self, is_throttled: bool) {
        if is_throttled || matches!(self.state, Reservation::Handling { .. }) {
            self.state = Reservation::Idle;
        }
    }

    /// Whether a request arrives into reserved memory.
    pub(super) fn is_reading(&self) -> bool {
        matches!(self.state, Reservation::Reading(_))
    }

    /// Keeps the buffer of an earlier request from outlasting its reservation, unless the budget has room for it.
    pub(super) fn limit_buffer(&mut self, broker: &Broker, inbound: &mut Inbound) {
        let kept = self.kept_buffer.take();
        let Some(buffer_bytes) = inbound.oversized_bytes(self.allowed_bytes()) else {
            return;
        };

        let covers = |reserved: &OwnedSemaphorePermit| reserved.num_permits() >= buffer_bytes;
        let pool = broker.memory_budget().kept_buffers.as_ref();
        self.kept_buffer = kept
            .filter(covers)
            .or_else(|| pool?.try_reserve(buffer_bytes).filter(covers));
        if self.kept_buffer.is_none() {
            inbound.shrink_to(self.allowed_bytes());
        }
    }

    /// Returns the size of the large request that the connection's buffer may hold, or 0.
    fn allowed_bytes(&self) -> usize {
        match &self.state {
            Reservation::Exempt | Reservation::Reading(_) => self.request_bytes,
            Reservation::Idle | Reservation::Waiting(_) | Reservation::Handling { .. } => 0,
        }
    }

    /// Keeps this connection from holding up the others, and has the task woken for the next check.
    pub(super) fn watch(
        &mut self,
        cx: &mut Context<'_>,
        peer: &Peer,
        last_read: Instant,
    ) -> Result<(), TooSlow> {
        // The memory may be granted while the connection is not being read, and the time limits count from the grant.
        self.poll_turn(cx);

        while !matches!(self.state, Reservation::Idle | Reservation::Exempt)
            && self.next_check.as_mut().poll(cx).is_ready()
        {
            let is_used_up = self.pool.is_used_up();
            let is_slow = last_read.elapsed() >= PAUSE_MAX || self.since.elapsed() >= ARRIVAL_MAX;
            let mut interval = CHECK_INTERVAL;
            match &self.state {
                Reservation::Reading(_) if is_used_up && is_slow => {
                    return Err(TooSlow(self.request_bytes));
                }
                // A join or a long poll may wait for the very requests that wait for its bytes.
                Reservation::Handling { .. } if !self.has_records => self.state = Reservation::Idle,
                Reservation::Waiting(_) => {
                    // The longer interval only makes the warning rarer.
                    interval = ARRIVAL_MAX;
                    tracing::warn!(
                        "a request from {} has waited {} s for memory; queued.max.request.bytes is exhausted",
                        peer.address,
                        self.since.elapsed().as_secs()
                    );
                }
                _ => {}
            }
            self.next_check.as_mut().reset(Instant::now() + interval);
        }
        Ok(())
    }

    fn begin(&mut self, broker: &Broker, peer: &Peer, size: u32, api_key: i16) {
        if size as usize <= UNCOUNTED_REQUEST_BYTES_MAX {
            return;
        }

        self.request_bytes = size as usize;
        let is_among = |apis: &[ApiKey]| apis.iter().any(|api| api.as_i16() == api_key);
        let is_of_broker = || {
            is_among(BETWEEN_BROKERS)
                && *peer.listener == *broker.inter_broker_listener()
                && broker
                    .security()
                    .may_see(peer, Operation::ClusterAction, Resource::Cluster)
        };
        // Logins have a limit of their own, and a stranger must not take the users' memory.
        if peer.session.awaits_login() || is_of_broker() {
            self.state = Reservation::Exempt;
            return;
        }

        self.has_records = is_among(&[ApiKey::Produce, ApiKey::MirrorWrite]);
        self.enter(match self.pool.try_reserve(self.request_bytes) {
            Some(reserved) => Reservation::Reading(reserved),
            None => Reservation::Waiting(Box::pin(self.pool.reserve(self.request_bytes))),
        });
    }

    fn poll_turn(&mut self, cx: &mut Context<'_>) {
        if let Reservation::Waiting(turn) = &mut self.state
            && let Poll::Ready(reserved) = turn.as_mut().poll(cx)
        {
            self.enter(Reservation::Reading(reserved));
            // The socket may not have been polled in this turn.
            cx.waker().wake_by_ref();
        }
    }

    fn enter(&mut self, state: Reservation) {
        self.state = state;
        self.since = Instant::now();
        self.next_check.as_mut().reset(self.since + PAUSE_MAX);
    }
}

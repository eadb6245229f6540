//! A connection's share of the memory for requests that are being received.
//!
//! A large request reserves its whole size before it is read on. A connection has one reservation at most, and so
//! never waits while it holds bytes that others wait for.
//!
//! All other received bytes count as [`Share::Buffers`], for which nobody waits. While that pool is used up,
//! connections are *frugal*: they read only a few kilobytes ahead, keep no spare space in their buffers, and reserve
//! for small requests too. The smallest requests never wait, so heartbeats and votes continue whatever clients hold.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use klamm_net::Inbound;
use klamm_protocol::ApiKey;
use tokio::time::{Instant, Sleep};

use super::request_share::share_of;
use crate::broker::Broker;
use crate::limits::{REQUEST_ARRIVAL_MS_MAX, REQUEST_PAUSE_MS_MAX, UNCOUNTED_REQUEST_BYTES_MAX};
use crate::memory_budget::{MemoryPool, Reservation, Share, Turn};
use crate::security::peer::Peer;

const PAUSE_MAX: Duration = Duration::from_millis(REQUEST_PAUSE_MS_MAX);
const ARRIVAL_MAX: Duration = Duration::from_millis(REQUEST_ARRIVAL_MS_MAX);
/// How often a reservation is checked, and the least time that a client gets to use it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The bytes that a frugal connection reads without a reservation.
const FRUGAL_BYTES: usize = 4 << 10;
/// The bytes that are read before a request reserves. They hold its header, which decides on its pool.
const HEAD_BYTES: usize = 64;
const PREFIX_BYTES: usize = 4;

/// A client holds memory that others wait for, and does not fill it.
#[derive(Debug, thiserror::Error)]
#[error(
    "the client's request of {0} bytes is arriving too slowly while request memory is exhausted"
)]
pub(crate) struct TooSlow(usize);

pub(super) struct RequestMemory {
    buffers: MemoryPool,
    /// Covers the receive buffer while the connection waits, unless the reservation of `state` does.
    buffer: Option<Reservation>,
    state: State,
    /// The size of the request of `state`.
    request_bytes: usize,
    /// Whether the request of `state` carries records.
    has_records: bool,
    /// When that request asked for its memory.
    asked_at: Instant,
    /// When it got its memory.
    granted_at: Instant,
    /// `None` until the connection's first reservation.
    next_check: Option<Pin<Box<Sleep>>>,
}

enum State {
    Idle,
    Waiting(Turn),
    Reading(Reservation),
    /// The handler has a copy of the request, and holds the connection's later ones back.
    Handling {
        _reserved: Reservation,
    },
}

impl RequestMemory {
    pub(super) fn new(broker: &Broker) -> Self {
        let now = Instant::now();
        Self {
            buffers: broker.memory_budget().pool(Share::Buffers).clone(),
            buffer: None,
            state: State::Idle,
            request_bytes: 0,
            has_records: false,
            asked_at: now,
            granted_at: now,
            next_check: None,
        }
    }

    /// Returns how many bytes may be read after `received`, the beginning of an incomplete frame. That is at least 1.
    pub(super) fn poll_allowance(
        &mut self,
        cx: &mut Context<'_>,
        broker: &Broker,
        peer: &Peer,
        received: &[u8],
    ) -> Poll<usize> {
        let is_frugal = self.buffers.is_used_up();
        let unreserved_bytes_max = if is_frugal {
            FRUGAL_BYTES
        } else {
            UNCOUNTED_REQUEST_BYTES_MAX
        };
        if let State::Idle = self.state
            && let Some((size, head)) = received.split_first_chunk::<PREFIX_BYTES>()
            && head.len() >= HEAD_BYTES
        {
            let size = u32::from_be_bytes(*size) as usize;
            if size > unreserved_bytes_max {
                self.begin(broker, peer, size, head);
            }
        }

        self.poll_turn(cx);
        let reserved_bytes = match self.state {
            State::Waiting(_) => return Poll::Pending,
            _ if !is_frugal => return Poll::Ready(usize::MAX),
            State::Reading(_) => self.request_bytes,
            State::Idle | State::Handling { .. } => 0,
        };
        let end = PREFIX_BYTES + reserved_bytes + FRUGAL_BYTES;
        Poll::Ready(end.saturating_sub(received.len()).max(1))
    }

    /// Notes that a frame was handled. Returns whether it had a reservation.
    pub(super) fn handled(&mut self) -> bool {
        let State::Reading(reserved) = std::mem::replace(&mut self.state, State::Idle) else {
            return false;
        };
        self.state = State::Handling {
            _reserved: reserved,
        };
        true
    }

    /// Frees the bytes of a request that has had its effect. A throttled client also loses its
    /// reservation, since others must not wait out its quota.
    pub(super) fn release(&mut self, is_throttled: bool) {
        if is_throttled || matches!(self.state, State::Handling { .. }) {
            self.state = State::Idle;
        }
    }

    /// Whether a request arrives into reserved memory.
    pub(super) fn is_reading(&self) -> bool {
        matches!(self.state, State::Reading(_))
    }

    /// Counts the buffer of a connection that is about to wait, and shrinks it if the budget cannot spare it.
    /// Keeping a large one saves a busy producer from growing a new one for each request.
    pub(super) fn count_buffer(&mut self, inbound: &mut Inbound) {
        inbound.release();
        let buffer_bytes = inbound.buffer_bytes();
        let is_reserved = self.is_reading() && !inbound.is_oversized_for(self.request_bytes);
        if buffer_bytes == 0 || is_reserved {
            self.buffer = None;
            return;
        }
        if self.buffer.as_ref().map(Reservation::bytes) == Some(buffer_bytes) {
            return;
        }

        self.buffer = None;
        self.buffer = self.buffers.try_reserve(buffer_bytes).or_else(|| {
            inbound.shrink_to_fit();
            (!self.is_reading()).then(|| self.buffers.claim(inbound.buffer_bytes()))
        });
    }

    /// Keeps this connection from holding up the others, and has the task woken for the next check.
    pub(super) fn watch(
        &mut self,
        cx: &mut Context<'_>,
        peer: &Peer,
        last_read: Instant,
        received_bytes: usize,
    ) -> Result<(), TooSlow> {
        // The memory may be granted while the connection is not being read, and the time limits count from the grant.
        self.poll_turn(cx);

        while !matches!(self.state, State::Idle)
            && let Some(next_check) = &mut self.next_check
            && next_check.as_mut().poll(cx).is_ready()
        {
            let mut interval = CHECK_INTERVAL;
            match &self.state {
                State::Reading(reserved)
                    if reserved.pool().is_used_up() && self.is_slow(last_read, received_bytes) =>
                {
                    return Err(TooSlow(self.request_bytes));
                }
                // A join or a long poll may wait for the very requests that wait for its bytes.
                State::Handling { .. } if !self.has_records => self.state = State::Idle,
                State::Waiting(_) => {
                    // The longer interval only makes the warning rarer.
                    interval = ARRIVAL_MAX;
                    tracing::warn!(
                        "a request from {} has waited {} s for memory; see `klamm manual limits`",
                        peer.address,
                        self.asked_at.elapsed().as_secs()
                    );
                }
                _ => {}
            }
            self.check_at(Instant::now() + interval);
        }
        Ok(())
    }

    /// The first check comes no sooner than [`PAUSE_MAX`] after the request has asked for memory.
    fn is_slow(&self, last_read: Instant, received_bytes: usize) -> bool {
        // The socket's buffer takes the first bytes even while the request waits, so the wait is no excuse for those.
        let has_hardly_begun = received_bytes < UNCOUNTED_REQUEST_BYTES_MAX;
        let has_paused = last_read.max(self.granted_at).elapsed() >= PAUSE_MAX;
        has_hardly_begun || has_paused || self.granted_at.elapsed() >= ARRIVAL_MAX
    }

    fn begin(&mut self, broker: &Broker, peer: &Peer, size: usize, head: &[u8]) {
        let is_of = |api: ApiKey| head.starts_with(&api.as_i16().to_be_bytes());
        self.has_records = is_of(ApiKey::Produce) || is_of(ApiKey::MirrorWrite);
        self.request_bytes = size;
        self.asked_at = Instant::now();
        self.granted_at = self.asked_at;
        self.check_at(self.asked_at + PAUSE_MAX);

        // Even a small request is read into a buffer of the usual size.
        let bytes = size.max(UNCOUNTED_REQUEST_BYTES_MAX);
        let pool = broker
            .memory_budget()
            .pool(share_of(broker, peer, size, head));
        self.state = match pool.try_reserve(bytes) {
            Some(reserved) => State::Reading(reserved),
            None => State::Waiting(pool.reserve(bytes)),
        };
    }

    fn poll_turn(&mut self, cx: &mut Context<'_>) {
        if let State::Waiting(turn) = &mut self.state
            && let Poll::Ready(reserved) = Pin::new(turn).poll(cx)
        {
            self.state = State::Reading(reserved);
            self.granted_at = Instant::now();
            self.check_at((self.asked_at + PAUSE_MAX).max(self.granted_at + CHECK_INTERVAL));
            // The socket may not have been polled in this turn.
            cx.waker().wake_by_ref();
        }
    }

    fn check_at(&mut self, deadline: Instant) {
        match &mut self.next_check {
            Some(next_check) => next_check.as_mut().reset(deadline),
            None => self.next_check = Some(Box::pin(tokio::time::sleep_until(deadline))),
        }
    }
}

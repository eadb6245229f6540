//! A connection's share of the memory for large responses.
//!
//! The size of a response is known only once it is built. So a large description that finds no free memory is
//! dropped, and its request is handled again when its size has been reserved. Small responses never wait, and
//! neither do fetches, whose records stay in their files.
//!
//! Other large responses cannot be built twice, such as that of a join. They never wait, but they count until they
//! are sent, so that descriptions wait for them.
//!
//! The responses before a waiting one still leave and free their bytes, and those behind it lose their reservations
//! when the send queue is empty. So a waiting connection depends only on clients that read.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use klamm_protocol::ApiKey;
use tokio::time::{Instant, Sleep, sleep};

use crate::broker::Broker;
use crate::handlers::dispatch;
use crate::limits::UNCOUNTED_REQUEST_BYTES_MAX;
use crate::memory_budget::{MemoryPool, Reservation, Share};
use crate::response::{HandlerResult, LaterResponse, Outcome, Response};
use crate::security::peer::{ListenerRole, Peer};

/// Responses up to this size reserve nothing.
const UNCOUNTED_BYTES_MAX: usize = 64 << 10;
/// While the memory is used up, a client that holds some may stop reading for so long. Clients' default
/// `request.timeout.ms` has passed by then.
const PAUSE_MAX: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The requests whose responses grow with the cluster, and that are safe to handle twice.
const REPEATABLE: &[ApiKey] = &[
    ApiKey::Metadata,
    ApiKey::DescribeTopicPartitions,
    ApiKey::DescribeConfigs,
    ApiKey::DescribeAcls,
    ApiKey::DescribeClientQuotas,
    ApiKey::OffsetFetch,
    ApiKey::ListGroups,
    ApiKey::DescribeGroups,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::ShareGroupDescribe,
    ApiKey::StreamsGroupDescribe,
    ApiKey::ListTransactions,
];

/// The requests of the data path, whose responses hold no records in memory. They count only as in flight.
const UNCOUNTED: &[ApiKey] = &[ApiKey::Produce, ApiKey::Fetch, ApiKey::ShareFetch];

/// A client holds memory that others wait for, and does not read.
#[derive(Debug, thiserror::Error)]
#[error("the client is not reading a large response while response memory is exhausted")]
pub(crate) struct NotReading;

pub(super) struct ResponseMemory {
    reservations: Rc<Reservations>,
    /// `None` while nothing is reserved.
    next_check: Option<Pin<Box<Sleep>>>,
}

struct Reservations {
    pool: MemoryPool,
    /// The reservations of built responses. They end together, when the send queue is empty.
    held: RefCell<Vec<Reservation>>,
}

impl ResponseMemory {
    /// `None` on a controller listener, whose responses must not wait for clients.
    pub(super) fn of(broker: &Broker, peer: &Peer) -> Option<Self> {
        let pool = broker.memory_budget().pool(Share::Responses);
        (peer.role == ListenerRole::Broker).then(|| Self::new(pool.clone()))
    }

    fn new(pool: MemoryPool) -> Self {
        Self {
            reservations: Rc::new(Reservations {
                pool,
                held: RefCell::default(),
            }),
            next_check: None,
        }
    }

    /// Returns the outcome of the request in `frame`, or one that waits for memory.
    pub(super) fn admit(
        &self,
        broker: &Arc<Broker>,
        peer: &Arc<Peer>,
        frame: &[u8],
        outcome: Outcome,
    ) -> Outcome {
        let is_of = |api: &ApiKey| frame.starts_with(&api.as_i16().to_be_bytes());
        if UNCOUNTED.iter().any(is_of) {
            return outcome;
        }
        // The copy of a large request would hold memory itself while it waits.
        if frame.len() > UNCOUNTED_REQUEST_BYTES_MAX || !REPEATABLE.iter().any(is_of) {
            return self.count(outcome);
        }

        self.admit_repeatable(outcome, || {
            let broker = broker.clone();
            let peer = peer.clone();
            let frame = frame.to_vec();
            move |received_at: Instant| {
                dispatch::handle_admitted(&broker, &peer, &frame, received_at)
            }
        })
    }

    /// `copy_request` returns a function that handles the request again. A response that can leave at once needs none.
    fn admit_repeatable<R: FnOnce(Instant) -> HandlerResult + 'static>(
        &self,
        outcome: Outcome,
        copy_request: impl FnOnce() -> R,
    ) -> Outcome {
        match outcome {
            Outcome::Respond(response) if !self.reservations.try_add(&response) => {
                let first: LaterResponse = Box::pin(std::future::ready(Ok(response)));
                Outcome::BlocksConnection(self.when_reserved(first, copy_request()))
            }
            Outcome::BlocksConnection(first) => {
                Outcome::BlocksConnection(self.when_reserved(first, copy_request()))
            }
            Outcome::Later(first) => Outcome::Later(self.when_reserved(first, copy_request())),
            admitted => admitted,
        }
    }

    /// Counts the response of a request that cannot be handled again, without delaying it.
    fn count(&self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Respond(response) => {
                self.reservations.claim(&response);
                Outcome::Respond(response)
            }
            Outcome::Later(later) => Outcome::Later(self.count_when_built(later)),
            Outcome::BlocksConnection(later) => {
                Outcome::BlocksConnection(self.count_when_built(later))
            }
            Outcome::Last(_) | Outcome::Silent => outcome,
        }
    }

    fn count_when_built(&self, later: LaterResponse) -> LaterResponse {
        let reservations = self.reservations.clone();
        Box::pin(async move {
            let response = later.await?;
            reservations.claim(&response);
            Ok(response)
        })
    }

    fn when_reserved(
        &self,
        first: LaterResponse,
        repeat: impl FnOnce(Instant) -> HandlerResult + 'static,
    ) -> LaterResponse {
        let reservations = self.reservations.clone();
        Box::pin(async move {
            let first = first.await?;
            if reservations.try_add(&first) {
                return Ok(first);
            }

            let Response {
                api, received_at, ..
            } = first;
            let turn = reservations.pool.reserve(first.bytes.len());
            drop(first);
            let reserved = turn.await;
            let response = repeat(received_at)?.response(api, received_at).await?;
            reservations.held.borrow_mut().push(reserved);
            Ok(response)
        })
    }

    /// Frees the reservations. Call it when the connection's send queue is empty.
    pub(super) fn release(&mut self) {
        self.reservations.held.borrow_mut().clear();
        self.next_check = None;
    }

    /// Keeps a connection with unsent bytes from holding up the others, and has the task woken for the next check.
    pub(super) fn watch(
        &mut self,
        cx: &mut Context<'_>,
        last_active: Instant,
    ) -> Result<(), NotReading> {
        if self.reservations.is_empty() {
            return Ok(());
        }

        let next_check = self
            .next_check
            .get_or_insert_with(|| Box::pin(sleep(PAUSE_MAX)));
        while next_check.as_mut().poll(cx).is_ready() {
            if self.reservations.pool.is_used_up() && last_active.elapsed() >= PAUSE_MAX {
                return Err(NotReading);
            }
            next_check.as_mut().reset(Instant::now() + CHECK_INTERVAL);
        }
        Ok(())
    }
}

impl Reservations {
    fn is_empty(&self) -> bool {
        self.held.borrow().is_empty()
    }

    /// Counts a response that is queued whether or not memory is free.
    fn claim(&self, response: &Response) {
        if response.bytes.len() > UNCOUNTED_BYTES_MAX {
            let claim = self.pool.claim(response.bytes.len());
            self.held.borrow_mut().push(claim);
        }
    }

    /// Returns whether the response may be queued now.
    fn try_add(&self, response: &Response) -> bool {
        if response.bytes.len() <= UNCOUNTED_BYTES_MAX {
            return true;
        }
        let Some(reserved) = self.pool.try_reserve(response.bytes.len()) else {
            return false;
        };
        self.held.borrow_mut().push(reserved);
        true
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn response(size: usize, filler: u8) -> Response {
        Response {
            bytes: vec![filler; size],
            slices: Vec::new(),
            api: ApiKey::Metadata,
            received_at: Instant::now(),
            error_codes: Vec::new(),
        }
    }

    /// The bytes of the response say how often it was built.
    fn ask(memory: &ResponseMemory, size: usize) -> LaterResponse {
        let first = Box::pin(std::future::ready(Ok(response(size, 1))));
        memory.when_reserved(first, move |_| Ok(Outcome::Respond(response(size, 2))))
    }

    fn later(size: usize) -> Outcome {
        Outcome::Later(Box::pin(std::future::ready(Ok(response(size, 1)))))
    }

    fn unblocked(outcome: Outcome) -> LaterResponse {
        let Outcome::Later(waiting) = outcome else {
            panic!("the connection's later requests must not wait");
        };
        waiting
    }

    fn describe_later(memory: &ResponseMemory, size: usize) -> LaterResponse {
        let repeat = move |_: Instant| -> HandlerResult { Ok(Outcome::Respond(response(size, 2))) };
        unblocked(memory.admit_repeatable(later(size), || repeat))
    }

    fn builds(waiting: &mut LaterResponse) -> Option<u8> {
        waiting.now_or_never().map(|built| built.unwrap().bytes[0])
    }

    #[test]
    fn a_large_response_is_built_again_when_memory_is_free_and_a_small_one_never_waits() {
        let pool = MemoryPool::new(128 << 10);
        let [mut slow, other] = [pool.clone(), pool].map(ResponseMemory::new);
        assert_eq!(builds(&mut ask(&slow, 100_000)), Some(1));

        let mut waiting = ask(&other, 500_000);
        assert_eq!(builds(&mut waiting), None);
        assert_eq!(builds(&mut ask(&slow, 1000)), Some(1));

        slow.release();
        assert_eq!(builds(&mut waiting), Some(2));
        assert_eq!(builds(&mut ask(&slow, 100_000)), None);
    }

    #[test]
    fn a_later_description_waits_for_memory_but_not_for_the_response_behind_it() {
        let pool = MemoryPool::new(128 << 10);
        let mut memory = ResponseMemory::new(pool);
        let mut earlier = describe_later(&memory, 100_000);
        assert_eq!(builds(&mut describe_later(&memory, 100_000)), Some(1));
        assert_eq!(builds(&mut earlier), None);

        // Nothing can be sent before the earlier response, so the send queue is empty.
        memory.release();
        assert_eq!(builds(&mut earlier), Some(2));
    }

    #[test]
    fn a_response_that_cannot_be_built_again_counts_but_never_waits() {
        let pool = MemoryPool::new(128 << 10);
        let [mut slow, mut joining, other] =
            [pool.clone(), pool.clone(), pool].map(ResponseMemory::new);
        assert_eq!(builds(&mut ask(&slow, 100_000)), Some(1));
        let mut join = unblocked(joining.count(later(100_000)));
        assert_eq!(builds(&mut join), Some(1));

        slow.release();
        let mut waiting = ask(&other, 100_000);
        assert_eq!(builds(&mut waiting), None);
        joining.release();
        assert_eq!(builds(&mut waiting), Some(2));
    }
}

//! One client's connection: frames in, requests handled in order, answers out in the same order.
//!
//! Everything happens on one thread, in one future. Requests that are in the buffer are handled in one
//! wake-up and their answers leave in one write. A request whose answer has to wait (a long poll, a join)
//! keeps its place in the order of answers, but later requests are handled meanwhile; unless they must see
//! its effect (a topic that is created).
//!
//! A connection with large requests takes turns with the others of its worker. So followers fetch a producer's first
//! batch while its next ones still arrive, and nobody waits for all of them.
//!
//! A connection that should move to another worker first answers the requests that it has begun, and begins no more.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::ops::Range;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use klamm_net::{FrameError, Inbound, Outbound, Stream};
use tokio::sync::watch;
use tokio::time::{Instant, Sleep};

use crate::broker::Broker;
use crate::connections::in_flight_memory::{InFlightMemory, waiting_bytes};
use crate::connections::phase_timer::PhaseTimer;
use crate::connections::request_memory::{RequestMemory, TooSlow};
use crate::connections::reset::Resetter;
use crate::connections::response_memory::{NotReading, ResponseMemory};
use crate::connections::seat::{Client, Seat};
use crate::connections::send_buffer::SendBuffer;
use crate::controller::dead_brokers;
use crate::environment::TaskThread;
use crate::handlers::dispatch;
use crate::limits::{
    AUTHENTICATION_MS_MAX, CONNECTION_TURN_BYTES, FOLLOWER_TURN_MS, SHUTDOWN_GRACE_MS,
};
use crate::memory_budget::Share;
use crate::response::{LaterResponse, Outcome, RequestError, Response};
use crate::security::peer::{ListenerRole, Peer};
use crate::worker_threads::worker_pool;

/// The idle time of connections that may be idle for ever (`connections.max.idle.ms` below 0).
const NEVER: Duration = Duration::from_secs(60 * 60 * 24 * 365);

/// How long a connection whose credential was deleted stays open for the response to an administrative request.
const REVOKED_ANSWER_MS: u64 = 2000;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    /// The peer closed it.
    #[error("the peer closed it")]
    ByPeer,
    /// Nothing moved for `connections.max.idle.ms`.
    #[error("idle for too long")]
    Idle,
    /// The broker is stopping.
    #[error("the broker is stopping")]
    Stopping,
    /// The broker has just lost its cluster, or is sick.
    #[error("the broker is degraded or partitioned, and is closing client connections")]
    CutOff,
    /// Its listener was taken out of `listeners`.
    #[error("its listener was removed")]
    ListenerRemoved,
    /// The client holds up the requests of others.
    #[error("{0}")]
    TooSlow(#[from] TooSlow),
    /// The client holds up the responses of others.
    #[error("{0}")]
    NotReading(#[from] NotReading),
    /// The socket, or a file that was being sent, failed.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// The client could not log in.
    #[error("the client has not authenticated")]
    Unauthenticated,
    /// The client's user or delegation token was deleted.
    #[error("its credential was deleted")]
    Revoked,
    /// The peer sent an invalid frame.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// A request could not be answered.
    #[error("{0}")]
    Request(#[from] RequestError),
}

/// Serves a connection until it ends or moves to another worker.
/// The client's `seat` names its worker and its listener, and `unread` has the bytes that an earlier worker received
/// and did not handle.
pub(super) async fn serve(broker: Arc<Broker>, client: Client) {
    let Client {
        seat,
        peer,
        stream,
        unread,
        mut hang_ups,
    } = client;
    let resetter = Resetter::of(&stream);
    let role = peer.role;
    let watched_peer = peer.clone();
    let removed = seat.entrance.removed();
    let mut connection = Connection::new(broker.clone(), seat, stream, peer, unread);

    let ended = {
        let mut hung_up = pin!(hang_up(&broker, &mut hang_ups, role));
        let mut removed = pin!(removed);
        let mut revoked = pin!(broker.security().revoked(&watched_peer));
        poll_fn(|cx| match hung_up.as_mut().poll(cx) {
            Poll::Ready(closed) => Poll::Ready(Err(closed)),
            Poll::Pending if removed.as_mut().poll(cx).is_ready() => {
                Poll::Ready(Err(CloseReason::ListenerRemoved))
            }
            Poll::Pending if revoked.as_mut().poll(cx).is_ready() => {
                Poll::Ready(Err(CloseReason::Revoked))
            }
            Poll::Pending => connection.poll(cx),
        })
        .await
    };

    let closed = match ended {
        Ok(thread) => {
            let Connection {
                seat,
                peer,
                stream,
                inbound,
                ..
            } = connection;
            return Client {
                seat,
                peer,
                stream,
                unread: inbound.pending().to_vec(),
                hang_ups,
            }
            .move_to(broker, thread);
        }
        Err(closed) => closed,
    };

    if matches!(
        closed,
        CloseReason::Unauthenticated | CloseReason::Request(RequestError::LoginFailed(_))
    ) {
        // The delay slows down password guessing.
        tokio::time::sleep(connection.failed_login_delay()).await;
    }
    if matches!(closed, CloseReason::Revoked) {
        connection.finish_held_request().await;
    }
    // Requests before the one that ends the connection are still answered, as they would be if they came one at a
    // time.
    if matches!(
        closed,
        CloseReason::Unauthenticated
            | CloseReason::Stopping
            | CloseReason::ListenerRemoved
            | CloseReason::Revoked
            | CloseReason::Frame(_)
            | CloseReason::Request(_)
    ) {
        connection.send_what_is_ready().await;
    }

    connection.report(&closed);
    // The share sessions of this connection end with it.
    if role == ListenerRole::Broker {
        broker
            .shared_partitions()
            .disconnected(connection.peer.connection_id);
    }
    if matches!(closed, CloseReason::ByPeer | CloseReason::Io(_)) {
        connection.tell_of_lost_broker();
    }
    if matches!(
        closed,
        CloseReason::CutOff | CloseReason::Request(RequestError::CutOff)
    ) && connection.peer.is_franz_go()
    {
        // The socket then closes with a TCP reset. franz-go tries the next broker at once after that, but may wait
        // five seconds after an orderly close.
        resetter.arm();
    }
}

/// Waits until the node ends the connection. Clients are cut once when it loses its cluster: their requests wait
/// for what will not come, and a lost connection makes every client look for leaders and coordinators again.
async fn hang_up(
    broker: &Broker,
    hang_ups: &mut watch::Receiver<()>,
    role: ListenerRole,
) -> CloseReason {
    while !broker.is_stopping() && hang_ups.changed().await.is_ok() {
        if role == ListenerRole::Broker && !broker.is_stopping() {
            return CloseReason::CutOff;
        }
    }
    CloseReason::Stopping
}

struct Connection {
    broker: Arc<Broker>,
    peer: Arc<Peer>,
    stream: Stream,
    seat: Seat,
    /// The worker to which it is about to move.
    moving_to: Option<TaskThread>,
    inbound: Inbound,
    memory: RequestMemory,
    in_flight_memory: InFlightMemory,
    response_memory: Option<ResponseMemory>,
    outbound: Outbound,
    /// Requests whose answers are not yet in `outbound`, oldest first.
    unanswered: VecDeque<Answer>,
    /// The time by which the client has to log in; its frames are small until then. `None` once it has.
    login_deadline: Option<Instant>,
    /// The throttle time that the client has to wait out.
    muted: Option<Pin<Box<Sleep>>>,
    /// Whether the last unanswered request holds later ones back, because they must see its effect.
    is_held: bool,
    /// The bytes of the ready answers in `unanswered`.
    ready_bytes: usize,
    /// The estimated memory of the waiting answers in `unanswered`.
    waiting_bytes: usize,
    /// The bytes of the requests that were handled since the task was woken.
    turn_bytes: usize,
    requests_in_flight_max: usize,
    unsent_bytes_max: usize,
    send_buffer: SendBuffer,
    phases: PhaseTimer,
    idle: Pin<Box<Sleep>>,
    idle_limit: Duration,
    last_active: Instant,
    last_read: Instant,
}

/// An answer in its place in the order.
enum Answer {
    Ready(Response),
    Waiting {
        response: LaterResponse,
        /// The estimated memory of its request.
        bytes: usize,
    },
}

impl Connection {
    fn new(
        broker: Arc<Broker>,
        seat: Seat,
        stream: Stream,
        peer: Arc<Peer>,
        unread: Vec<u8>,
    ) -> Self {
        let config = broker.config();
        let bounds = broker.environment().bounds();
        let idle_limit =
            u64::try_from(config.connections_max_idle_ms).map_or(NEVER, Duration::from_millis);
        let awaits_login = peer.session.awaits_login();
        let frame_bytes_max = if awaits_login {
            broker.security().config().sasl_server_max_receive_size
        } else {
            config.socket_request_max_bytes
        };
        let login_limit =
            awaits_login.then(|| idle_limit.min(Duration::from_millis(AUTHENTICATION_MS_MAX)));

        Self {
            // The read buffer comes from this worker's pool, and begins with the unread bytes.
            inbound: Inbound::resume(worker_pool(), frame_bytes_max.max(0) as usize, unread),
            memory: RequestMemory::new(&broker),
            in_flight_memory: InFlightMemory::new(broker.memory_budget().pool(Share::InFlight)),
            response_memory: ResponseMemory::of(&broker, &peer),
            phases: PhaseTimer::new(peer.connection_id),
            peer,
            stream,
            seat,
            moving_to: None,
            outbound: Outbound::default(),
            unanswered: VecDeque::new(),
            idle: Box::pin(tokio::time::sleep(login_limit.unwrap_or(idle_limit))),
            idle_limit,
            login_deadline: login_limit.map(|limit| Instant::now() + limit),
            muted: None,
            is_held: false,
            ready_bytes: 0,
            waiting_bytes: 0,
            turn_bytes: 0,
            requests_in_flight_max: bounds.requests_in_flight_max,
            unsent_bytes_max: bounds.unsent_bytes_max,
            send_buffer: SendBuffer::new(broker.socket_buffers().send),
            last_active: Instant::now(),
            last_read: Instant::now(),
            broker,
        }
    }

    /// Does all that can be done now. Ready when the connection has ended, or can move to another worker.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<TaskThread, CloseReason>> {
        if let TaskThread::Worker(worker) = self.seat.thread {
            self.broker.condition().note_worker_activity(worker);
        }
        self.try_poll(cx)?;
        let received_bytes = self.inbound.pending_bytes();
        self.memory
            .watch(cx, &self.peer, self.last_read, received_bytes)?;
        self.memory.count_buffer(&mut self.inbound);
        if let Some(memory) = &mut self.response_memory {
            // A response behind a join loses its reservation too: the join may wait for members that wait for memory.
            if self.outbound.is_empty() {
                memory.release();
            } else {
                memory.watch(cx, self.last_active)?;
            }
        }

        let is_done = self.unanswered.is_empty()
            && self.outbound.pending_bytes() == 0
            && !self.stream.has_unsent();
        match self.moving_to {
            Some(thread) if is_done && self.muted.is_none() => Poll::Ready(Ok(thread)),
            _ => self.poll_idle(cx).map(Err),
        }
    }

    fn try_poll(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        self.turn_bytes = 0;
        loop {
            let handled_all = self.handle_frames()?;
            self.poll_answers(cx)?;
            self.poll_send(cx)?;
            self.poll_muted(cx);
            self.count_in_flight();
            if !self.is_held {
                self.memory.release(self.muted.is_some());
            }
            if !self.may_handle() {
                return Ok(());
            }

            if self.is_turn_over() {
                wake_after_other_sockets(cx);
                return Ok(());
            }
            if handled_all && self.poll_read(cx)?.is_pending() {
                return Ok(());
            }
        }
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        let unsent = self.outbound.pending_bytes();
        if unsent > 0 || self.stream.has_unsent() {
            if let Poll::Ready(sent) = self.outbound.poll_send(&mut self.stream, cx) {
                sent?;
            }
            if self.outbound.pending_bytes() < unsent {
                self.last_active = Instant::now();
                if let Some((api, times)) = self.phases.sent(unsent - self.outbound.pending_bytes())
                {
                    let is_follower = self.peer.meter.is_follower();
                    self.broker.metrics().timed(api, is_follower, times);
                }
            }
        }
        Ok(())
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Result<Poll<()>, CloseReason> {
        let received = self.inbound.pending();
        let Poll::Ready(allowance) =
            self.memory
                .poll_allowance(cx, &self.broker, &self.peer, received)
        else {
            return Ok(Poll::Pending);
        };

        let spare = self.inbound.spare()?;
        let length = spare.len().min(allowance);
        let Poll::Ready(read) = self.stream.poll_read(cx, &mut spare[..length]) else {
            return Ok(Poll::Pending);
        };
        match read? {
            0 => Err(CloseReason::ByPeer),
            count => {
                self.inbound.filled(count);
                self.last_read = Instant::now();
                self.last_active = self.last_read;
                // A reservation does not move, so its request is handled here first.
                if !self.memory.is_reading() {
                    self.plan_move();
                }
                Ok(Poll::Ready(()))
            }
        }
    }

    fn plan_move(&mut self) {
        if self.login_deadline.is_none() {
            self.seat.quorum_login = None;
            // A move waits for the outstanding responses, which may be long polls.
            if self.unanswered.is_empty() {
                self.seat.rebalance(&self.broker, self.peer.connection_id);
            }
            self.moving_to = self.seat.better_thread(&self.broker, self.last_read);
        }
        // A follower's acknowledgements are not read until the move, so its fetches must not wait.
        if let Some(queue) = self.moving_to.and(self.peer.fetch_queue.get()) {
            queue.hurry();
        }
    }

    /// Handles the requests that have arrived whole, as long as there is room for their answers. False when
    /// some are left.
    fn handle_frames(&mut self) -> Result<bool, CloseReason> {
        while self.may_handle() && !self.is_turn_over() {
            let Some(range) = self.inbound.next_frame()? else {
                return Ok(true);
            };
            self.turn_bytes += range.len();
            self.handle_frame(range)?;
            self.count_in_flight();
            if self.memory.handled() {
                self.plan_move();
            }
        }
        Ok(false)
    }

    fn is_turn_over(&self) -> bool {
        self.turn_bytes >= CONNECTION_TURN_BYTES
    }

    /// Checks whether a quota keeps the connection from being read, and has the task woken when
    /// that ends.
    fn poll_muted(&mut self, cx: &mut Context<'_>) {
        if let Some(until) = self.peer.muted_until.lock().take() {
            let until = self
                .muted
                .as_ref()
                .map_or(until, |wait| wait.deadline().max(until));
            self.muted = Some(Box::pin(tokio::time::sleep_until(until)));
        }

        if self
            .muted
            .as_mut()
            .is_some_and(|wait| wait.as_mut().poll(cx).is_ready())
        {
            self.muted = None;
        }
    }

    fn may_handle(&self) -> bool {
        !self.is_held
            && self.moving_to.is_none()
            && self.muted.is_none()
            && self.peer.muted_until.lock().is_none()
            && self.unanswered.len() < self.requests_in_flight_max
            && self.outbound.pending_memory_bytes() + self.ready_bytes < self.unsent_bytes_max
            // A request that has reserved its memory is finished first, or it would be closed as too slow.
            && (!self.in_flight_memory.is_excessive() || self.memory.is_reading())
    }

    fn count_in_flight(&mut self) {
        // A follower's pipeline must be read to its end, since the last fetch may be what producers wait for. Its
        // queue keeps each partition only once.
        if self.peer.fetch_queue.get().is_some() {
            return self.in_flight_memory.count(0);
        }
        self.in_flight_memory
            .count(self.waiting_bytes + self.ready_bytes + self.outbound.pending_memory_bytes());
    }

    fn handle_frame(&mut self, range: Range<usize>) -> Result<(), CloseReason> {
        let frame = self.inbound.frame(range);
        self.phases.begin(self.last_read);
        let mut outcome = dispatch::handle(&self.broker, &self.peer, frame, self.last_read)?;
        if let Some(memory) = &self.response_memory
            && self.login_deadline.is_none()
        {
            outcome = memory.admit(&self.broker, &self.peer, frame, outcome);
        }
        // The request may get a span if tracing is on. The frames of a login get none: they hold secrets, and may
        // have no request header.
        if let Some(spans) = self.broker.metrics().spans()
            && self.login_deadline.is_none()
        {
            outcome = spans.trace(
                self.broker.metrics(),
                &self.peer,
                frame,
                self.last_read,
                outcome,
            );
        }

        let bytes = waiting_bytes(frame);
        let has_response = !matches!(outcome, Outcome::Silent);
        self.phases
            .handled(has_response.then_some(self.unanswered.len()));
        match outcome {
            Outcome::Respond(response) if self.unanswered.is_empty() => self.queue(response),
            Outcome::Respond(response) => {
                self.ready_bytes += response.bytes.len();
                self.unanswered.push_back(Answer::Ready(response));
            }
            Outcome::Later(response) => self.await_response(response, bytes),
            Outcome::BlocksConnection(response) => {
                self.is_held = true;
                self.await_response(response, bytes);
            }
            // The login has failed, and the connection ends after this answer.
            Outcome::Last(response) => {
                self.ready_bytes += response.bytes.len();
                self.unanswered.push_back(Answer::Ready(response));
                return Err(CloseReason::Unauthenticated);
            }
            // A Produce with `acks=0` has no answer.
            Outcome::Silent => {}
        }

        // A completed login lifts the deadline and the small limit on frames.
        if self.login_deadline.is_some() && !self.peer.session.awaits_login() {
            self.login_deadline = None;
            self.inbound
                .allow_frames(self.broker.config().socket_request_max_bytes.max(0) as usize);
        }
        Ok(())
    }

    fn await_response(&mut self, response: LaterResponse, bytes: usize) {
        self.waiting_bytes += bytes;
        self.unanswered
            .push_back(Answer::Waiting { response, bytes });
    }

    fn failed_login_delay(&self) -> Duration {
        let delay_ms = self
            .broker
            .security()
            .config()
            .connection_failed_authentication_delay_ms;
        Duration::from_millis(delay_ms.max(0) as u64)
    }

    /// Polls what waits and queues the answers that are ready, up to the first that is not.
    fn poll_answers(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        // A follower's pipelined fetches are served in turn, so none can go on while an earlier one waits. A request
        // that holds the connection still has to be polled.
        let is_served_in_turn = !self.is_held && self.peer.fetch_queue.get().is_some();
        let turn_end =
            is_served_in_turn.then(|| Instant::now() + Duration::from_millis(FOLLOWER_TURN_MS));

        for at in 0..self.unanswered.len() {
            let is_holding = self.is_held && at + 1 == self.unanswered.len();
            let answer = &mut self.unanswered[at];
            let Answer::Waiting { response, bytes } = answer else {
                continue;
            };
            let waited_bytes = *bytes;
            let polled = response.as_mut().poll(cx);
            // A handler may release the later requests before its answer is ready. `take_release` resets that flag,
            // and comes first so that the flag cannot count for the next request.
            if is_holding && (self.peer.take_release() || polled.is_ready()) {
                self.is_held = false;
            }

            let response = match polled {
                Poll::Pending if is_served_in_turn => break,
                Poll::Pending => continue,
                Poll::Ready(Ok(response)) => response,
                Poll::Ready(Err(fault)) => {
                    // Earlier requests may still be answered. The failed future must not be polled
                    // again.
                    self.unanswered.truncate(at);
                    return Err(fault.into());
                }
            };

            self.waiting_bytes -= waited_bytes;
            self.ready_bytes += response.bytes.len();
            *answer = Answer::Ready(response);
            self.phases.ready(at);

            // A full queue of fetches for thousands of partitions would hold the worker for seconds.
            if turn_end.is_some_and(|end| Instant::now() >= end) {
                self.turn_bytes = CONNECTION_TURN_BYTES;
                wake_after_other_sockets(cx);
                break;
            }
        }

        let is_ready = |answer: &mut Answer| matches!(answer, Answer::Ready(_));
        while let Some(Answer::Ready(response)) = self.unanswered.pop_front_if(is_ready) {
            self.ready_bytes -= response.bytes.len();
            self.queue(response);
        }
        Ok(())
    }

    /// Counts an answer in the metrics, and adds it to the bytes to send.
    fn queue(&mut self, response: Response) {
        let Response {
            bytes,
            slices,
            api,
            received_at,
            error_codes,
        } = response;
        // The first answer after the login applies `socket.send.buffer.bytes`. The kernel sizes a follower's buffer.
        let is_follower = self.peer.meter.is_follower();
        if let Err(error) = self.send_buffer.prepare(&self.stream, api, is_follower) {
            let peer = self.peer.address;
            tracing::warn!("cannot set the send buffer of the connection from {peer}: {error}");
        }

        self.broker
            .metrics()
            .answered(api, received_at.elapsed(), &error_codes);
        let record_bytes: usize = slices.iter().map(|(_, slice)| slice.length).sum();
        self.peer.meter.answered(bytes.len() + record_bytes);
        if record_bytes > 0 && is_follower {
            self.broker
                .replicas()
                .counts()
                .replicated_out
                .fetch_add(record_bytes as u64, Relaxed);
        }

        // The records are not in `bytes`. Each slice of a log file comes with the position at which it belongs.
        let mut sent = 0;
        for (at, slice) in slices {
            self.outbound.push_bytes(&bytes[sent..at]);
            if self.in_flight_memory.is_scarce() {
                self.outbound.push_slice_unread(slice);
            } else {
                self.outbound.push_slice(slice);
            }
            sent = at;
        }
        self.outbound.push_bytes(&bytes[sent..]);
        self.phases.queued(api, self.outbound.pending_bytes());
    }

    fn poll_idle(&mut self, cx: &mut Context<'_>) -> Poll<CloseReason> {
        while self.idle.as_mut().poll(cx).is_ready() {
            let deadline = self
                .login_deadline
                .unwrap_or(self.last_active + self.idle_limit);
            if deadline <= Instant::now() {
                return Poll::Ready(CloseReason::Idle);
            }
            self.idle.as_mut().reset(deadline);
        }
        Poll::Pending
    }

    /// Waits briefly for the request that holds the connection. It may be the one that has deleted the client's own
    /// user, and the client could not log in again to learn the outcome.
    async fn finish_held_request(&mut self) {
        let finished = poll_fn(|cx| {
            if self.poll_answers(cx).is_err() || !self.is_held {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        });
        let _ = tokio::time::timeout(Duration::from_millis(REVOKED_ANSWER_MS), finished).await;
    }

    /// Sends the ready answers, for a short time at most, before the broker closes the connection.
    async fn send_what_is_ready(&mut self) {
        let send = poll_fn(|cx| {
            if self.poll_answers(cx).is_err() {
                return Poll::Ready(Ok(()));
            }
            self.outbound.poll_send(&mut self.stream, cx)
        });
        let _ = tokio::time::timeout(Duration::from_millis(SHUTDOWN_GRACE_MS), send).await;
    }

    /// A broker whose heartbeats came over this connection may be gone.
    fn tell_of_lost_broker(&self) {
        if let Some(incarnation) = *self.peer.heartbeats_of.lock() {
            dead_brokers::connection_ended(self.broker.controller_client(), incarnation);
        }
    }

    /// Logs the end of the connection: as a warning if the peer did something wrong.
    fn report(&self, closed: &CloseReason) {
        let peer = self.peer.address;
        match closed {
            CloseReason::Request(RequestError::CutOff) => {
                tracing::debug!("reset the connection from {peer}: {closed}")
            }
            CloseReason::Request(RequestError::Fault) => {
                tracing::debug!("closed the connection from {peer}: {closed}")
            }
            CloseReason::Revoked => {
                let principal = self.peer.session.client().principal;
                tracing::info!("closed the connection of {principal} from {peer}: {closed}");
            }
            CloseReason::Frame(_)
            | CloseReason::Request(_)
            | CloseReason::TooSlow(_)
            | CloseReason::NotReading(_) => {
                tracing::warn!("closed the connection from {peer}: {closed}");
            }
            CloseReason::Unauthenticated
            | CloseReason::ByPeer
            | CloseReason::Idle
            | CloseReason::ListenerRemoved
            | CloseReason::Stopping
            | CloseReason::CutOff
            | CloseReason::Io(_) => {
                tracing::debug!("closed the connection from {peer}: {closed}");
            }
        }
    }
}

/// Wakes the task again, but only after the worker has looked at its other sockets.
fn wake_after_other_sockets(cx: &mut Context<'_>) {
    let _ = pin!(tokio::task::yield_now()).poll(cx);
}

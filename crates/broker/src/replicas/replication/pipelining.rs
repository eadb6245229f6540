//! A fetcher that keeps several fetches in flight (docs/decisions/043-pipelined-fetches.md).
//!
//! After an answer, the fetcher sends a new fetch, which acknowledges it. *News* is what the leader has yet to hear,
//! such as an added partition, and gets a fetch of its own. The leader's *offer*, a field of each answer, says how many
//! fetches may be in flight and how long the leader has kept this one.
//!
//! A login, a query for offsets and a move to another worker need an idle connection. The fetcher then *drains* it: it
//! sends a fetch without a wait, which ends the waits of all earlier ones, and takes their answers.
//!
//! The *window* limits the fetches and the bytes in flight. A *run* is a series of answers for a partition, each of
//! which goes on where the last has ended. A *duty* is work that an answer calls for, such as a truncation.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::FutureExt;
use klamm_net::BufferPool;
use klamm_net::peer::{Answer, InFlightRequest};
use klamm_protocol::messages::FetchRequest;
use klamm_protocol::messages::fetch_request::KlammPipeline;
use klamm_protocol::messages::fetch_response::KlammOffer;
use klamm_replica::Window;
use tokio::time::{Instant, sleep_until};

use super::answers::{self, PartitionDuty};
use super::budget::Share;
use super::fetcher::{ExchangeOutcome, FetcherError, Task, socket_timeout};
use super::fetchers::Lane;
use crate::environment::TaskThread;
use crate::limits::{
    FETCHER_BUFFER_BYTES_MAX, FETCHER_PROBE_MS, FOLLOWER_APPEND_STEP_BYTES, PEER_FRAME_BYTES_MAX,
};
use crate::peers::{PeerConnection, PeerError};
use crate::replicas::Replicas;

/// Answers that have already arrived are acknowledged together, until their bytes reach the window divided by this.
/// With larger groups, the leader would fill the window while it waits for the acknowledgement.
const ACKNOWLEDGEMENTS_PER_WINDOW: usize = 4;

/// The fetches in flight on one connection.
pub(super) struct InFlight {
    /// The oldest first.
    fetches: VecDeque<SentFetch>,
    window: Window,
    /// This fetcher's part of the node's budget for bytes in flight.
    share: Share,
    /// The size of the window that the latest fetch has sent to the leader.
    window_bytes: usize,
    /// The answers of this session so far.
    taken_answers: i64,
    /// The bytes of records received since the latest fetch. The leader still counts them against the window.
    untold_bytes: usize,
    /// Whether the latest answer had no partitions.
    is_idle: bool,
    /// The origin of the window's clock.
    began_at: Instant,
    answered_at: Instant,
    /// When the connection is given up unless an answer arrives. Only an added partition sets it.
    give_up_at: Option<Instant>,
}

#[derive(Clone, Copy)]
struct SentFetch {
    asked: InFlightRequest,
    at: Instant,
}

/// How far a fetcher is with draining its connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Drain {
    NotDue,
    Due,
    /// The last fetch has been sent.
    Begun,
}

impl InFlight {
    /// Accepts the offer in a session's first answer, which has taken `elapsed`.
    pub(super) fn new(
        replicas: &Replicas,
        lane: Lane,
        offer: &KlammOffer,
        elapsed: Duration,
    ) -> Self {
        let bounds = replicas.node().environment().bounds();
        let fetches_max = offer.fetches_max.max(0) as usize;
        let is_catching_up = matches!(lane, Lane::CatchingUp(_));
        let budget = replicas.fetchers().budget();

        Self {
            fetches: VecDeque::new(),
            window: Window::new(fetches_max, round_trip_us(elapsed, offer)),
            share: budget.share(bounds.fetch_budget_bytes, is_catching_up),
            window_bytes: bounds.fetch_window_bytes_min,
            taken_answers: 1,
            untold_bytes: 0,
            is_idle: false,
            began_at: Instant::now(),
            answered_at: Instant::now(),
            give_up_at: None,
        }
    }

    /// Resizes the window within the budget. Returns the next fetch's field with the window and the count of answers.
    fn tell(&mut self, window_bytes_min: usize) -> KlammPipeline {
        let wanted_bytes = self.window.bytes().saturating_sub(window_bytes_min);
        self.window_bytes = window_bytes_min + self.share.resize(wanted_bytes);
        self.untold_bytes = 0;

        KlammPipeline {
            fetches: self.window.fetches() as i32,
            window_bytes: i32::try_from(self.window_bytes).unwrap_or(i32::MAX),
            taken_answers: self.taken_answers,
        }
    }

    /// Notes the answer to the oldest fetch.
    fn note_answer(&mut self, offer: &KlammOffer, record_bytes: usize) {
        let now = Instant::now();
        if let Some(sent) = self.fetches.pop_front() {
            let round_trip_us = round_trip_us(now - sent.at, offer);
            let now_us = (now - self.began_at).as_micros() as u64;
            self.window.note_answer(round_trip_us, record_bytes, now_us);
        }

        self.taken_answers += 1;
        self.untold_bytes += record_bytes;
        self.answered_at = now;
        self.give_up_at = None;
    }

    /// Returns the oldest fetch, if its answer may be taken before the earlier ones are acknowledged.
    fn next_of_batch(&self) -> Option<SentFetch> {
        let has_room = self.untold_bytes < self.window_bytes / ACKNOWLEDGEMENTS_PER_WINDOW;
        if has_room {
            self.fetches.front().copied()
        } else {
            None
        }
    }
}

impl Task {
    /// Fetches until the connection is drained, or no partition is due. `thread` is the worker that runs it.
    pub(super) async fn keep_in_flight(
        &mut self,
        mut in_flight: InFlight,
        thread: TaskThread,
    ) -> Result<ExchangeOutcome, FetcherError> {
        let Some(mut connection) = self.connection.take() else {
            return Ok(ExchangeOutcome::Interrupted);
        };
        let timeout = socket_timeout(&self.replicas);
        connection.log_in_if_due(timeout).await?;

        // These are the duties that have to ask the leader for its offsets. It has ended the runs of their partitions,
        // so no answer changes them while they wait.
        let mut questions = Vec::new();
        let mut drain = Drain::NotDue;
        let now_ms = loop {
            let has_added = self.take_changes();
            // The session has ended, by an unusable answer or because its last partition has left.
            if !self.fetcher.is_pipelined() {
                return Ok(ExchangeOutcome::Interrupted);
            }
            // The leader answers the oldest fetch at once when it hears of a new partition. If it stays silent, the
            // connection may be dead, and a small session costs little to begin again on a new one.
            if has_added && !in_flight.fetches.is_empty() && self.is_session_small() {
                let give_up_at = Instant::now() + Duration::from_millis(FETCHER_PROBE_MS);
                in_flight.give_up_at.get_or_insert(give_up_at);
            }

            let environment = self.replicas.node().environment();
            let must_be_idle = !questions.is_empty()
                || connection.is_login_due()
                || self.slot.better_thread(environment, thread).is_some();
            if must_be_idle && drain == Drain::NotDue {
                drain = Drain::Due;
            }

            let now_ms = self.replicas.node().environment().clock.monotonic_ms();
            drain = self
                .send_fetches(&mut connection, &mut in_flight, drain, now_ms)
                .await?;
            let Some(&oldest) = in_flight.fetches.front() else {
                break now_ms;
            };

            // A partition that backs off needs a fetch when its delay ends.
            let due_at = self
                .fetcher
                .next_due_ms(now_ms)
                .map(|due_ms| Instant::now() + Duration::from_millis((due_ms - now_ms) as u64));
            // The last fetch of a drain has to reach the leader before the session expires.
            let login_at = if drain == Drain::NotDue {
                connection.login_due_at()
            } else {
                None
            };
            let wake_at = [due_at, login_at, in_flight.give_up_at]
                .into_iter()
                .flatten()
                .min();
            // The leader answers in turn, so a fetch's timeout does not begin before the previous answer.
            let since = oldest.at.max(in_flight.answered_at);
            let answer = tokio::select! {
                biased;
                answer = connection.receive(oldest.asked, since, timeout) => answer?,
                // There are partitions to follow or to leave.
                () = self.slot.woken.notified() => continue,
                () = sleep_until_some(wake_at) => {
                    if wake_at == in_flight.give_up_at {
                        return Ok(ExchangeOutcome::Interrupted);
                    }
                    continue;
                }
            };

            let mut duties = self.take_answer(&mut in_flight, &answer).await?;
            if duties.is_empty() {
                duties = self.take_arrived(&mut connection, &mut in_flight).await?;
            }
            // An idle connection frees its large receive buffer.
            if in_flight.is_idle {
                let buffers = BufferPool::new(FETCHER_BUFFER_BYTES_MAX);
                connection.use_buffers(buffers, PEER_FRAME_BYTES_MAX);
            }

            questions.extend(duties.extract_if(.., |duty| duty.asks_leader()));
            self.carry_out_alone(duties).await;
        };

        answers::carry_out(
            &self.replicas,
            &mut self.fetcher,
            &mut self.followed,
            Some(&mut connection),
            questions,
        )
        .await?;
        self.connection = Some(connection);
        self.in_flight = Some(in_flight);

        // Without a drain, the loop has ended because no partition is due. This waits for one.
        if drain == Drain::NotDue {
            self.rest(now_ms).await;
        }
        Ok(ExchangeOutcome::Answered)
    }

    /// Queues the fetches that the window has room for, or the last one of a drain. Returns how far the drain is then.
    async fn send_fetches(
        &mut self,
        connection: &mut PeerConnection,
        in_flight: &mut InFlight,
        drain: Drain,
        now_ms: i64,
    ) -> Result<Drain, PeerError> {
        let is_last = drain == Drain::Due;
        if drain == Drain::Begun || (is_last && in_flight.fetches.is_empty()) {
            return Ok(Drain::Begun);
        }

        // A fetch acknowledges records, so any flush that is due comes first. The window allows for that time.
        let began_at = Instant::now();
        if self.prepare_request(now_ms).await {
            let flush_us = began_at.elapsed().as_micros() as u64;
            in_flight.window.note_flush(flush_us);
        }

        let bounds = self.replicas.node().environment().bounds();
        loop {
            // A fetch with news may exceed the window's number of fetches, up to the leader's limit.
            let has_news = is_last || in_flight.untold_bytes > 0 || self.fetcher.has_news(now_ms);
            if !in_flight.window.has_room(in_flight.fetches.len(), has_news) {
                return Ok(drain);
            }
            let Some(request) = self.fetcher.next_request(now_ms) else {
                return Ok(drain);
            };

            let pipeline = in_flight.tell(bounds.fetch_window_bytes_min);
            let mut request = self.fetch_request(&request, Some(pipeline));
            if is_last {
                request.max_wait_ms = 0;
            }
            in_flight.fetches.push_back(SentFetch {
                asked: connection.send(&request)?,
                at: Instant::now(),
            });
            if is_last {
                return Ok(Drain::Begun);
            }
        }
    }

    /// Takes the answers that have already arrived, so that they share a flush and a fetch. It stops at the first one
    /// with duties, because these come before the next answer.
    async fn take_arrived(
        &mut self,
        connection: &mut PeerConnection,
        in_flight: &mut InFlight,
    ) -> Result<Vec<PartitionDuty>, PeerError> {
        let timeout = socket_timeout(&self.replicas);
        while self.fetcher.is_pipelined()
            && let Some(oldest) = in_flight.next_of_batch()
        {
            let receiving = connection.receive(oldest.asked, Instant::now(), timeout);
            let Some(answer) = receiving.now_or_never() else {
                break;
            };

            let duties = self.take_answer(in_flight, &answer?).await?;
            if !duties.is_empty() {
                return Ok(duties);
            }
        }
        Ok(Vec::new())
    }

    /// Appends the answer to the oldest fetch, and returns its duties.
    async fn take_answer(
        &mut self,
        in_flight: &mut InFlight,
        answer: &Answer<'_>,
    ) -> Result<Vec<PartitionDuty>, PeerError> {
        let response = answer.decode::<FetchRequest<'_>>()?;
        let record_bytes = answers::record_bytes(&response);
        in_flight.note_answer(&response.klamm_offer, record_bytes);
        in_flight.is_idle = response.responses.is_empty();
        let lost_leaders = self.replicas.fetchers().lost_leaders();
        lost_leaders.find(self.slot.leader_id);

        answers::prepare(&self.followed, &response).await;
        let duties = answers::take(
            &self.replicas,
            &mut self.fetcher,
            &mut self.followed,
            &response,
        );
        // The next answer may be there already, and the worker has other connections.
        if record_bytes >= FOLLOWER_APPEND_STEP_BYTES && !in_flight.fetches.is_empty() {
            tokio::task::yield_now().await;
        }
        Ok(duties)
    }
}

/// Returns the time that a fetch and its answer have spent in the network.
fn round_trip_us(elapsed: Duration, offer: &KlammOffer) -> u64 {
    (elapsed.as_micros() as u64).saturating_sub(offer.held_micros.max(0) as u64)
}

/// Waits until that time; never returns if there is none.
async fn sleep_until_some(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

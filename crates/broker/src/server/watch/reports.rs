//! A sick broker reports to the controller, which decides what becomes of it. The broker only prepares its
//! hand-overs, and sends its clients on afterwards.
//!
//! It cuts connections only after the controller has moved its leaders. A client that is cut earlier learns the old
//! leader again, and some then wait for seconds before they ask once more.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use klamm_controller::Health;
use klamm_protocol::extensions::report_health_request::{DirectoryHealth, LaggingFollowers};
use klamm_protocol::extensions::{ReportHealthRequest, ReportHealthResponse};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::{is_alone, rescue, tell};
use crate::broker::Broker;
use crate::condition::Verdicts;
use crate::condition::hand_over::Hold;
use crate::environment::TaskThread;
use crate::limits::{
    HAND_OVER_AGAIN_MS, HAND_OVER_CATCH_UP_MS_MAX, HAND_OVER_SPREAD_MS, REPORT_CALL_MS_MAX,
    REPORT_CALM_AFTER_MS, REPORT_CALM_MS, REPORT_MS, REPORT_RETRY_MS, REPORT_ROUND_MS_MAX,
};
use crate::peers::{PeerAddress, PeerError, Peers};
use crate::replicas::catching_up::wait_for_followers;

/// The state of a broker's reports.
struct Reporter<'b> {
    broker: &'b Arc<Broker>,
    /// A pool of its own: a connection is served by the thread that opened it.
    peers: Peers,
    /// Each call has a higher number, so that the controller ignores one that was given up.
    sequence: Cell<i64>,
    /// The controller that answered last.
    answerer: Option<PeerAddress>,
    has_warned: Cell<bool>,
    hold: Option<Hold<'b>>,
    /// The offset up to which the controller may have moved leaders during the hold, once that is known.
    held_until_offset: Option<i64>,
    next_hand_over: Instant,
}

/// Ends with the node.
pub(super) async fn run(broker: Arc<Broker>) {
    if !broker.roles().broker {
        return;
    }
    let mut reporter = Reporter::new(&broker);
    let mut verdicts = broker.condition().verdicts();
    while verdicts
        .wait_for(|verdicts| !verdicts.is_well())
        .await
        .is_ok()
    {
        if is_alone(&broker) || !broker.config().klamm_step_down_enable {
            sleep_ms(REPORT_CALM_MS).await;
        } else {
            reporter.report_until_well().await;
            broker.controller_client().set_fallback(None);
        }
    }
}

impl<'b> Reporter<'b> {
    fn new(broker: &'b Arc<Broker>) -> Self {
        let dialer = broker.controller_client().controllers().dialer().clone();
        Self {
            broker,
            peers: Peers::new(
                broker.environment().clone(),
                dialer,
                broker.node_id().to_string(),
            ),
            sequence: Cell::new(0),
            answerer: None,
            has_warned: Cell::new(false),
            hold: None,
            held_until_offset: None,
            next_hand_over: Instant::now(),
        }
    }

    async fn report_until_well(&mut self) {
        let broker = self.broker;
        let mut changes = broker.condition().verdicts();
        let mut active = broker.controller().active_controller();
        let mut news_at = Instant::now();

        loop {
            changes.mark_unchanged();
            active.mark_unchanged();
            let was_well = self.verdicts().is_well();
            self.round().await;
            if was_well && self.verdicts().is_well() && self.hold.is_none() {
                return broker.condition().set_closed(false);
            }

            // A stale node may not hear of a new controller, which must have all reports within a moment.
            let is_calm = news_at.elapsed() >= Duration::from_millis(REPORT_CALM_AFTER_MS)
                && self.hold.is_none()
                && !self.verdicts().is_stale();
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => news_at = Instant::now(),
                Ok(()) = active.changed() => news_at = Instant::now(),
                () = sleep_ms(if is_calm { REPORT_CALM_MS } else { REPORT_MS }) => {}
            }
        }
    }

    /// Returns the verdicts that are reported.
    fn verdicts(&self) -> Verdicts {
        if self.broker.config().klamm_step_down_enable {
            self.broker.condition().verdicts().borrow().clone()
        } else {
            Verdicts::default()
        }
    }

    async fn round(&mut self) {
        let Some(answer) = self.report(None).await else {
            // The broker serves as well as it can while nobody decides.
            let is_closed = self.broker.condition().is_closed() && self.verdicts().is_worker_stuck;
            return self.broker.condition().set_closed(is_closed);
        };

        if !answer.is_hand_over_due || Instant::now() < self.next_hand_over {
            self.follow(&answer, /* has_moved */ false).await;
            return self.end_hold_if_replayed(&answer);
        }

        // A stale broker would go on appending after its leaders have moved, since it hears of that late. A pause does
        // not help a worker that hangs in an append already.
        let verdicts = self.verdicts();
        let hand_over = self.broker.condition().hand_over();
        let stepping_down = self.step_down(answer.metadata_offset);
        if verdicts.is_stale() && !verdicts.is_worker_stuck {
            hand_over.without_appends(stepping_down).await;
        } else {
            stepping_down.await;
        }
    }

    /// Hands the leaders over, and sends the clients on. The controller's metadata log was at `offset_before`.
    async fn step_down(&mut self, offset_before: i64) {
        let Some(decided) = self.hand_over().await else {
            return;
        };
        let has_moved = decided.metadata_offset > offset_before && decided.has_stepped_down;
        self.follow(&decided, has_moved).await;
        self.end_hold_if_replayed(&decided);
    }

    /// Answers to `acks=1` are held until this broker knows of each leader that the controller may have moved.
    fn end_hold_if_replayed(&mut self, answer: &ReportHealthResponse) {
        if self.hold.is_some() {
            let offset = *self.held_until_offset.get_or_insert(answer.metadata_offset);
            if self.broker.image().provenance.last_offset >= offset {
                self.hold = None;
                self.held_until_offset = None;
            }
        }
    }

    /// Lets the followers catch up, and has the controller decide. Returns `None` if the outcome is not known.
    async fn hand_over(&mut self) -> Option<ReportHealthResponse> {
        self.hold = Some(self.broker.condition().hand_over().hold());
        self.held_until_offset = None;
        let lagging = if self.verdicts().is_worker_stuck {
            Some(rescue::serve_followers(self.broker).await)
        } else {
            self.lagging_followers().await
        };
        if lagging.as_ref().is_none_or(|lagging| !lagging.is_empty()) {
            self.next_hand_over = Instant::now() + Duration::from_millis(HAND_OVER_AGAIN_MS);
        }
        self.report(lagging).await
    }

    /// Asks a worker, since the answer needs the partitions' locks. Returns `None` if that hangs.
    async fn lagging_followers(&self) -> Option<Vec<LaggingFollowers>> {
        let replicas = self.broker.replicas().clone();
        let (done, lagging) = oneshot::channel();
        self.broker
            .environment()
            .spawn(TaskThread::Worker(0), move || async move {
                let _ = done.send(wait_for_followers(&replicas).await);
            });
        timeout(
            Duration::from_millis(2 * HAND_OVER_CATCH_UP_MS_MAX),
            lagging,
        )
        .await
        .ok()?
        .ok()
    }

    /// Sends clients on if they would otherwise wait for this broker, and takes them again afterwards.
    async fn follow(&self, answer: &ReportHealthResponse, has_moved: bool) {
        let broker = self.broker;
        let verdicts = self.verdicts();
        let is_node_sick = verdicts.node_health() >= Health::Ailing;
        let closes = answer.has_stepped_down
            && (verdicts.is_worker_stuck || answer.is_fenced && is_node_sick);
        let was_closed = broker.condition().is_closed();

        if closes && !was_closed || has_moved && is_node_sick {
            sleep_ms(HAND_OVER_SPREAD_MS).await;
            let text = if answer.is_fenced {
                "the controller has fenced this broker; closing client connections"
            } else {
                "the controller has moved leadership away from this broker; closing client connections so that \
                 clients find the new leaders"
            };
            tell(broker, /* is_warning */ true, text);
            broker.condition().set_closed(closes);
            if verdicts.is_stuck() {
                broker.open_connections().cut_all();
            }
            broker.hang_up_clients();
        }

        broker.condition().set_closed(closes);
        if answer.is_fenced {
            // Only a heartbeat can unfence it.
            broker.heartbeat_soon();
        }
    }

    /// Reports to the active controller. The node's own replica of the metadata log may never learn of a new one,
    /// so all are asked, the latest answerer first. With `lagging`, the report says that a hand-over is prepared.
    async fn report(
        &mut self,
        lagging: Option<Vec<LaggingFollowers>>,
    ) -> Option<ReportHealthResponse> {
        let this = &*self;
        let lagging = lagging.as_deref();
        let asked = controllers(self.broker)
            .into_iter()
            .map(|address| async move {
                if this
                    .answerer
                    .as_ref()
                    .is_some_and(|answerer| *answerer != address)
                {
                    sleep_ms(REPORT_MS).await;
                }
                (this.ask(&address, lagging).await, address)
            });

        let mut asked: FuturesUnordered<_> = asked.collect();
        let first = timeout(Duration::from_millis(REPORT_ROUND_MS_MAX), asked.next()).await;
        drop(asked);
        let (answer, address) = first.ok().flatten().unzip();
        let client = self.broker.controller_client();
        client.set_fallback(address.clone());
        self.answerer = address;
        answer
    }

    /// Asks one controller until it is the active one and has answered.
    async fn ask(
        &self,
        address: &PeerAddress,
        lagging: Option<&[LaggingFollowers]>,
    ) -> ReportHealthResponse {
        let limit = Duration::from_millis(REPORT_CALL_MS_MAX);
        loop {
            match self
                .peers
                .call(&address.host, address.port, &self.request(lagging), limit)
                .await
            {
                Ok(response) if !response.error_code.is_error() => return response,
                Err(PeerError::Unsupported { .. }) => {
                    if !self.has_warned.replace(true) {
                        let text = "this broker cannot give up its leaderships while the active controller is Apache \
                            Kafka or an older Klamm";
                        tell(self.broker, /* is_warning */ true, text);
                    }
                    return std::future::pending().await;
                }
                _ => sleep_ms(REPORT_RETRY_MS).await,
            }
        }
    }

    fn request(&self, lagging: Option<&[LaggingFollowers]>) -> ReportHealthRequest {
        let verdicts = self.verdicts();
        let directory = |&(id, health): &(_, Health)| DirectoryHealth {
            id,
            health: health as i8,
        };

        self.sequence.set(self.sequence.get() + 1);
        ReportHealthRequest {
            broker_id: self.broker.node_id(),
            broker_epoch: self.broker.epoch(),
            sequence: self.sequence.get(),
            health: verdicts.node_health() as i8,
            is_stale: verdicts.is_stale(),
            directories: verdicts.directories.iter().map(directory).collect(),
            is_prepared: lagging.is_some(),
            lagging: lagging.unwrap_or_default().to_vec(),
        }
    }
}

fn controllers(broker: &Broker) -> Vec<PeerAddress> {
    let image = broker.image();
    let endpoints = image
        .cluster
        .controllers()
        .flat_map(|controller| &controller.endpoints);
    let endpoints = endpoints.filter(|endpoint| {
        endpoint
            .name
            .eq_ignore_ascii_case(broker.controller_listener())
    });
    let mut all: Vec<_> = endpoints
        .map(|endpoint| PeerAddress {
            host: endpoint.host.clone(),
            port: endpoint.port,
        })
        .collect();

    let active = broker.controller().active_controller().borrow().clone();
    all.extend(active.map(|active| PeerAddress {
        host: active.host,
        port: active.port,
    }));
    all.sort();
    all.dedup();
    all
}

async fn sleep_ms(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}

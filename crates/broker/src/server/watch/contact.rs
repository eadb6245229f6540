//! Finds out whether other brokers reach this one, and whether it reaches them.
//!
//! Each broker knocks at its two neighbours by id, with a follower's Fetch that names no partition. Knocks come
//! from the watch, so a neighbour that is busy still sends them. A broker whose knocks are answered while
//! neither a knock nor a fetch arrives can send but not receive. One that hears nothing at all may be cut off,
//! which `cut_off` decides.
//!
//! The watch is the thread on which a node checks its own health. The time-out is `klamm.cut.off.timeout.ms`, and the
//! shorter intervals here are fractions of it.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use klamm_metadata::cluster::BrokerRegistration;
use klamm_protocol::messages::FetchRequest;
use klamm_protocol::messages::fetch_request::ReplicaState;

use super::doubts;
use crate::broker::Broker;
use crate::environment::TaskThread;
use crate::limits::{KNOCKS_EACH_WAY_MAX, UNREACHABLE_UNCONFIRMED_MS};
use crate::peers::Peers;

/// The knocks of one broker.
pub(super) struct Contact {
    /// A pool of its own: a connection is served by the thread that opened it.
    peers: Arc<Peers>,
    /// Whether the last knock was answered, by neighbour. A knock holds a clone of the `Arc` while it is in flight.
    knocking: BTreeMap<i32, Arc<AtomicBool>>,
    /// Whether a knock was answered since the last tick.
    has_answer: Arc<AtomicBool>,
    /// Whether such an answer came from a broker that should send requests to this one.
    has_owing_answer: Arc<AtomicBool>,
    knocked_ms: i64,
    hearing: ContactHistory,
}

/// The verdicts over time.
#[derive(Debug, Default)]
struct ContactHistory {
    /// When anything last came from another broker.
    contact_ms: i64,
    /// When a request last did, or none was to be expected.
    heard_ms: i64,
    /// When a broker that should send requests last answered a knock during a silence.
    answered_ms: i64,
    /// Since when knocks are answered although no request arrives.
    one_way_since_ms: Option<i64>,
    /// Whether a neighbour has ever knocked. Apache Kafka never does.
    has_knocker: bool,
    unreachable_since_ms: Option<i64>,
}

/// The inputs of one tick.
#[derive(Debug, Clone, Copy, Default)]
struct ContactSignals {
    fetch: bool,
    knock: bool,
    answer: bool,
    /// An answer came from a broker that knocks or follows here, and so owes this one requests.
    owing_answer: bool,
    /// Silence proves nothing, since this broker has no followers, or would not notice their requests.
    is_excused: bool,
}

impl Contact {
    pub(super) fn new(broker: &Broker) -> Self {
        let dialer = broker.replicas().peers().dialer().clone();
        let client_id = format!("broker-{}-watch", broker.node_id());
        let peers = Arc::new(Peers::new(broker.environment().clone(), dialer, client_id));
        Self {
            peers,
            knocking: BTreeMap::new(),
            has_answer: Arc::default(),
            has_owing_answer: Arc::default(),
            knocked_ms: 0,
            hearing: ContactHistory::default(),
        }
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.hearing.one_way_since_ms.is_some()
    }

    pub(super) fn is_unreachable(&self) -> bool {
        self.hearing.unreachable_since_ms.is_some()
    }

    /// `threads_waited_ms` says how far the threads that would read requests are behind.
    pub(super) fn tick(&mut self, broker: &Arc<Broker>, now_ms: i64, threads_waited_ms: i64) {
        let config = broker.config();
        let condition = broker.condition();
        if !broker.roles().broker || !config.klamm_cut_off_detection_enable {
            return;
        }

        let timeout_ms = i64::from(config.klamm_cut_off_timeout_ms);
        if now_ms - self.knocked_ms >= timeout_ms / 5 {
            self.knocked_ms = now_ms;
            self.knock(broker, Duration::from_millis(timeout_ms as u64));
        }

        // Each of these flags says whether one has arrived since the last tick.
        let (fetch, knock) = condition.take_fetches();
        let answer = self.has_answer.swap(false, Relaxed);
        let owing_answer = self.has_owing_answer.swap(false, Relaxed);
        let has_followers = || {
            broker
                .replicas()
                .hosted()
                .partitions()
                .any(|partition| partition.leadership().has_followers())
        };
        // No request can be expected while this broker turns connections away, its threads are behind, or it has no
        // followers. The last test visits all partitions, so it is made only for an answer during a silence.
        let is_excused = condition.is_closed()
            || broker.is_cut_off()
            || threads_waited_ms >= timeout_ms / 6
            || answer && now_ms - self.hearing.heard_ms >= timeout_ms / 3 && !has_followers();

        // Without knocks, only the fetches of followers break the silence.
        let unknocked_ms = 3 * timeout_ms.max(config.replica_fetch_wait_max_ms.into());
        self.hearing.tick(
            now_ms,
            ContactSignals {
                fetch,
                knock,
                answer,
                owing_answer,
                is_excused,
            },
            timeout_ms,
            unknocked_ms,
        );

        // The silence had lasted for at least the time-out when the verdict came. A broker that is reached reports 0.
        let unreached_ms = self
            .hearing
            .unreachable_since_ms
            .map(|since_ms| now_ms - since_ms + timeout_ms);
        condition.set_unreached_ms(unreached_ms.unwrap_or(0));

        // Shortly before the time-out, a broker that has neighbours and hears nothing has `cut_off` dial the others.
        let is_silent = now_ms - self.hearing.contact_ms >= timeout_ms - timeout_ms / 10;
        condition.set_isolated(is_silent && !self.knocking.is_empty());
    }

    /// Starts a knock at each neighbour that has the inter-broker listener.
    fn knock(&mut self, broker: &Arc<Broker>, timeout: Duration) {
        let image = broker.image();
        let neighbours = neighbours(image.cluster.brokers().map(AsRef::as_ref), broker.node_id());
        self.knocking
            .retain(|id, _| neighbours.iter().any(|neighbour| neighbour.id == *id));

        for neighbour in neighbours {
            let Some(endpoint) = neighbour.endpoint(broker.inter_broker_listener()).cloned() else {
                continue;
            };
            let was_answered = self.knocking.entry(neighbour.id).or_default();
            // The previous knock at this neighbour is still in flight.
            if Arc::strong_count(was_answered) > 1 {
                continue;
            }

            let peers = self.peers.clone();
            let has_answer = self.has_answer.clone();
            let was_answered = was_answered.clone();
            let has_owing_answer =
                is_owing(broker, neighbour.id).then(|| self.has_owing_answer.clone());
            let replica_state = ReplicaState {
                replica_id: broker.node_id(),
                replica_epoch: broker.epoch(),
            };
            let request = FetchRequest {
                replica_state,
                // A knock opens no fetch session.
                session_epoch: -1,
                ..FetchRequest::default()
            };
            let knocker = broker.clone();
            let neighbour_id = neighbour.id;

            broker
                .environment()
                .spawn(TaskThread::Watch, move || async move {
                    let mut call =
                        pin!(peers.call(&endpoint.host, endpoint.port, &request, timeout));
                    let prompt = tokio::time::timeout(timeout / 3, &mut call).await.ok();
                    // Without a prompt answer the neighbour is unverified: it is dialled, and some responses to clients
                    // wait for the result. That happens once for each silence, or a broker that only this one cannot
                    // reach would be unverified for ever.
                    if !matches!(prompt, Some(Ok(_))) && was_answered.swap(false, Relaxed) {
                        doubts::begin(&knocker, neighbour_id);
                    }

                    // A late answer still counts as contact.
                    let is_answered = match prompt {
                        Some(answer) => answer.is_ok(),
                        None => call.await.is_ok(),
                    };
                    if is_answered {
                        was_answered.store(true, Relaxed);
                        has_answer.store(true, Relaxed);
                        if let Some(has_owing_answer) = has_owing_answer {
                            has_owing_answer.store(true, Relaxed);
                        }
                    }
                    // This lets the next knock begin.
                    drop(was_answered);
                });
        }
    }
}

/// Whether that broker sends requests to this one. One of Apache Kafka or an older release does only if it follows.
fn is_owing(broker: &Broker, other_id: i32) -> bool {
    let hosted = broker.replicas().hosted();
    broker.condition().is_knocker(other_id)
        || hosted.partitions().any(|partition| {
            partition
                .leader()
                .inspect(|leader| leader.has_follower(other_id))
                .unwrap_or(false)
        })
}

/// Returns the next broker in each direction of the ring of ids that is not fenced, and the fenced ones on the
/// way, which wait for a knock to come back.
pub(super) fn neighbours<'b>(
    brokers: impl Iterator<Item = &'b BrokerRegistration>,
    own_id: i32,
) -> Vec<&'b BrokerRegistration> {
    let mut ring: Vec<_> = brokers.filter(|broker| broker.id != own_id).collect();
    ring.sort_by_key(|broker| (broker.id < own_id, broker.id));

    let mut found = Vec::new();
    for _ in 0..2 {
        let count = ring
            .iter()
            .position(|broker| !broker.fenced)
            .map_or(ring.len(), |at| at + 1);
        found.extend(ring.iter().take(count).rev().take(KNOCKS_EACH_WAY_MAX));
        ring.reverse();
    }
    found
}

impl ContactHistory {
    /// Updates the verdicts. `unknocked_ms` is the longest silence if no neighbour has ever knocked.
    fn tick(&mut self, now_ms: i64, heard: ContactSignals, timeout_ms: i64, unknocked_ms: i64) {
        let is_reached = heard.fetch || heard.knock;
        self.has_knocker |= heard.knock;
        if is_reached || heard.answer {
            self.contact_ms = now_ms;
        }

        // An unreachable broker gives up its leaderships, and then gets no fetches. If no neighbour knocks either,
        // nothing would end the verdict, so it expires.
        let is_due = |since_ms: &mut i64| {
            !self.has_knocker && now_ms - *since_ms >= UNREACHABLE_UNCONFIRMED_MS
        };
        let is_back = self
            .unreachable_since_ms
            .take_if(|since_ms| is_reached || is_due(since_ms))
            .is_some();

        // The suspicion begins with an answer after a silence longer than the pause between knocks. It ends if the
        // answers stop too, since the other brokers may be down.
        if is_reached || is_back || heard.is_excused {
            self.heard_ms = now_ms;
            self.one_way_since_ms = None;
        } else if heard.owing_answer && now_ms - self.heard_ms >= timeout_ms / 4 {
            self.one_way_since_ms.get_or_insert(now_ms);
            self.answered_ms = now_ms;
        } else if now_ms - self.answered_ms > timeout_ms / 2 {
            self.one_way_since_ms = None;
        }

        // A neighbour that was paused answers before it knocks again, so the suspicion must last for three knocks.
        let is_one_way = self
            .one_way_since_ms
            .is_some_and(|since_ms| now_ms - since_ms >= timeout_ms * 6 / 10);
        let silence_ms_max = if self.has_knocker {
            timeout_ms
        } else {
            unknocked_ms
        };
        if is_one_way && now_ms - self.heard_ms >= silence_ms_max {
            self.unreachable_since_ms.get_or_insert(now_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::RegisterBrokerRecord;

    use super::*;

    /// Returns when the broker counts as unreachable, if it has these inputs at each 600 ms after a first knock.
    fn verdict_ms(has_knocker: bool, inputs: impl Fn(i64) -> ContactSignals) -> Option<i64> {
        let mut hearing = ContactHistory {
            has_knocker,
            ..ContactHistory::default()
        };
        (100..30_000).step_by(100).find(|&now_ms| {
            let heard = if now_ms % 600 == 0 {
                inputs(now_ms)
            } else {
                ContactSignals::default()
            };
            hearing.tick(now_ms, heard, 3000, 9000);
            hearing.unreachable_since_ms.is_some()
        })
    }

    #[test]
    fn only_answers_without_requests_make_a_broker_unreachable() {
        let answer = ContactSignals {
            answer: true,
            owing_answer: true,
            ..ContactSignals::default()
        };
        assert_eq!(
            verdict_ms(true, |_| ContactSignals {
                owing_answer: false,
                ..answer
            }),
            None,
            "its follower is down"
        );
        assert_eq!(
            [true, false].map(|knocks| verdict_ms(knocks, |_| answer)),
            [Some(3000), Some(9000)]
        );
        assert_eq!(
            verdict_ms(true, |_| ContactSignals::default()),
            None,
            "the others may be down"
        );
        assert_eq!(
            verdict_ms(true, |_| ContactSignals {
                knock: true,
                ..answer
            }),
            None
        );
        assert_eq!(
            verdict_ms(true, |_| ContactSignals {
                is_excused: true,
                ..answer
            }),
            None
        );
        let resumed = |now_ms| ContactSignals {
            answer: now_ms >= 12_000,
            owing_answer: now_ms >= 12_000,
            knock: now_ms >= 13_000,
            ..ContactSignals::default()
        };
        assert_eq!(
            verdict_ms(true, resumed),
            None,
            "a paused neighbour answers before it knocks"
        );
    }

    #[test]
    fn knocks_go_to_both_neighbours_and_past_fenced_ones() {
        let brokers = [1, 2, 3, 4, 5, 6].map(|broker_id| {
            BrokerRegistration::from_record(&RegisterBrokerRecord {
                broker_id,
                fenced: broker_id == 6,
                ..Default::default()
            })
        });
        let ids = |own_id| {
            neighbours(brokers.iter(), own_id)
                .iter()
                .map(|it| it.id)
                .collect::<Vec<_>>()
        };
        assert_eq!(
            [ids(3), ids(5), ids(1)],
            [vec![4, 2], vec![1, 6, 4], vec![2, 5, 6]]
        );
    }
}

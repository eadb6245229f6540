//! A connection to any broker of several, without waiting long for one that keeps silent.
//!
//! Brokers take turns, because one that is cut off from its cluster answers like any other, with
//! outdated leaders and coordinators. Only brokers of the latest metadata get a turn, so the first
//! answer of a healthy broker ends the requests to a fenced one. A bootstrap address names no
//! broker, and serves only while no broker's connection is open.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use super::{Cluster, NodeKey};
use crate::connection::Connection;
use crate::erased::erased;
use crate::error::{BrokerName, ConnectError};

/// How long a broker may take to accept a connection before another one is tried beside it: many
/// round trips, but far less than `socket.connection.setup.timeout.ms`. The kernel accepts
/// connections for a process that hangs, so only its silence shows that it does.
pub(super) const ALONE: Duration = Duration::from_secs(1);

type Attempt<'a> = Pin<Box<dyn Future<Output = Result<Connection, ConnectError>> + Send + 'a>>;

/// After this many requests to the only open connection, another broker is dialled. A short command
/// needs fewer, and a client that repeats its requests soon hears a second broker.
const LONELY_QUESTIONS_MAX: usize = 4;

type Candidate = (NodeKey, BrokerName);

/// The counters that decide which broker gets the next request.
#[derive(Default)]
pub(super) struct Turn {
    questions: AtomicUsize,
    /// Questions that only one connection could take.
    lonely: AtomicUsize,
}

erased!(
    /// The choice of a broker.
    impl Cluster {
        /// Returns a connection to any broker; to the `unverified` one only if no other accepts. A broker is
        /// unverified after a request to it as a coordinator has failed.
        pub(super) async fn any_broker_but(
            &self,
            unverified: Option<i32>,
        ) -> Result<Connection, ConnectError> {
            let start = self.turn.questions.fetch_add(1, Ordering::Relaxed);
            let (mut known, bootstrap) = self.candidates(start);
            // A cluster's only broker cannot be avoided. With no known broker, the bootstrap addresses are the choice.
            let has_choice = known.len() != 1;
            let unverified = match unverified {
                Some(id) if has_choice => self.name_of(id).ok(),
                _ => None,
            };

            let mut open = self.open_connections(&known);
            open.retain(|connection| Some(connection.broker()) != unverified.as_ref());
            // A bootstrap connection may lead to the unverified broker, so it serves only if none is unverified.
            if open.is_empty() && unverified.is_none() {
                open = self.open_connections(&bootstrap);
                let first = start % open.len().max(1);
                open.rotate_left(first);
            }

            // An open connection is used, unless it is the only one and a second broker is due.
            let avoided = match &open[..] {
                [] => unverified,
                [only] if has_choice => {
                    let is_another_due = self.turn.count_lonely_question();
                    if !is_another_due {
                        return Ok(only.clone());
                    }
                    Some(only.broker().clone())
                }
                [first, ..] => return Ok(first.clone()),
            };

            if avoided.is_some() {
                // A broker that was dialled before and has no connection now may be down. It has a slot, so those
                // without one go first.
                let slots = self.slots.lock();
                known.sort_by_key(|(key, _)| slots.contains_key(key));
            }
            known.extend(bootstrap);

            // The avoided address goes last. The sort is stable, so the others keep their order.
            let is_avoided = |name: &BrokerName| {
                avoided
                    .as_ref()
                    .is_some_and(|avoided| (&avoided.host, avoided.port) == (&name.host, name.port))
            };
            known.sort_by_key(|(_, name)| is_avoided(name));
            self.first_of(known).await
        }
    }
);

impl Turn {
    /// Counts a request to the only open connection. Returns whether to dial another broker now.
    fn count_lonely_question(&self) -> bool {
        (self.lonely.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(LONELY_QUESTIONS_MAX)
    }
}

impl Cluster {
    /// Returns a connection to any broker.
    pub(crate) async fn any_broker(&self) -> Result<Connection, ConnectError> {
        self.any_broker_but(None).await
    }

    /// Returns the known brokers, beginning with the one whose turn it is, and the bootstrap addresses.
    fn candidates(&self, start: usize) -> (Vec<Candidate>, Vec<Candidate>) {
        let name = |id, host: &str, port| BrokerName {
            id,
            host: Arc::from(host),
            port,
        };
        let metadata = self.metadata();
        let known = metadata.brokers.values();
        let mut known: Vec<_> = known
            .map(|broker| {
                (
                    NodeKey::Broker(broker.id),
                    name(Some(broker.id), &broker.host, broker.port),
                )
            })
            .collect();
        known.rotate_left(start % metadata.brokers.len().max(1));

        let bootstrap = self.config.bootstrap();
        let bootstrap = bootstrap.iter().enumerate();
        (
            known,
            bootstrap
                .map(|(at, (host, port))| (NodeKey::Bootstrap(at), name(None, host, *port)))
                .collect(),
        )
    }

    fn open_connections(&self, candidates: &[Candidate]) -> Vec<Connection> {
        let slots = self.slots.lock();
        let open = |(key, name): &Candidate| {
            let slot = slots.get(key)?.try_lock().ok()?;
            slot.connection
                .as_ref()
                .filter(|connection| !connection.is_closed() && connection.broker() == name)
                .cloned()
        };
        candidates.iter().filter_map(open).collect()
    }

    /// Returns the first connection that opens. The candidates are tried in order, each when those
    /// before it have failed or kept silent for [`ALONE`].
    async fn first_of(&self, candidates: Vec<Candidate>) -> Result<Connection, ConnectError> {
        let mut candidates = candidates.into_iter();
        let mut attempts: Vec<Attempt<'_>> = Vec::new();
        let mut failures: Vec<ConnectError> = Vec::new();
        loop {
            match candidates.next() {
                Some((key, name)) => attempts.push(Box::pin(self.connect(key, name))),
                None if attempts.is_empty() => {
                    // A refused login says more than an address that is down.
                    let last = failures
                        .iter()
                        .max_by_key(|failure| failure.is_authentication())
                        .cloned();
                    // Without any candidate there is no failure, and no broker to name.
                    let last = last.unwrap_or(ConnectError::UnknownBroker { id: -1 });
                    // If all addresses have refused, the retries log that and measure how long it lasts.
                    self.outage.note(failures);
                    return Err(last);
                }
                None => {}
            }

            let limit = if candidates.len() > 0 {
                ALONE
            } else {
                Duration::MAX
            };
            match tokio::time::timeout(limit, first_ended(&mut attempts)).await {
                Ok(Ok(connection)) => {
                    self.outage.end();
                    return Ok(connection);
                }
                Ok(Err(error)) => failures.push(error),
                // The silent attempts go on beside the next candidate's.
                Err(_) => {}
            }
        }
    }
}

/// Waits for the first attempt that ends, and removes it. The others continue.
async fn first_ended(attempts: &mut Vec<Attempt<'_>>) -> Result<Connection, ConnectError> {
    poll_fn(|context| {
        for at in 0..attempts.len() {
            if let Poll::Ready(ended) = attempts[at].as_mut().poll(context) {
                drop(attempts.remove(at));
                return Poll::Ready(ended);
            }
        }
        Poll::Pending
    })
    .await
}

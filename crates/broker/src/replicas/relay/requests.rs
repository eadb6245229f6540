//! The relay's requests to the store: their counts, and the failures that go on.
//!
//! The *relay* replicates to other racks through an object store. If that fails, the records go *directly*: in Fetch
//! responses, at the price of traffic between racks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use klamm_layout::store::StoreReply;
use parking_lot::Mutex;
use tokio::time::{Timeout, timeout};

use crate::events::{Event, EventKind};
use crate::limits::{RELAY_PATIENCE_MS, RELAY_TROUBLE_MS};
use crate::node::Node;

/// A store's error can be a whole document.
const REASON_CHARS_MAX: usize = 500;

/// The kinds of request, as stores price them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreRequest {
    Put,
    Get,
    List,
    Delete,
}

impl StoreRequest {
    pub(crate) const ALL: [Self; 4] = [Self::Put, Self::Get, Self::List, Self::Delete];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::List => "list",
            Self::Delete => "delete",
        }
    }
}

/// The requests of one broker.
pub(crate) struct Requests {
    node: Arc<Node>,
    made: [AtomicU64; StoreRequest::ALL.len()],
    failed: [AtomicU64; StoreRequest::ALL.len()],
    /// By the leader whose records go directly; this broker for those that it cannot store.
    troubles: Mutex<BTreeMap<i32, FailureStreak>>,
    /// A sentence, from a removal that has failed until one succeeds.
    removal_trouble: Mutex<Option<String>>,
}

/// Failures with only short pauses between them.
struct FailureStreak {
    since_ms: i64,
    latest_ms: i64,
    /// `None` until they have gone on for long enough to be reported.
    text: Option<String>,
}

impl FailureStreak {
    fn is_over(&self, now_ms: i64) -> bool {
        now_ms - self.latest_ms > 3 * RELAY_TROUBLE_MS
    }
}

/// Gives a request for this key the time that records may wait for it. The time runs from now on.
pub(super) fn in_time<T>(
    reply: StoreReply<T>,
    key: String,
) -> impl Future<Output = Result<T, String>> {
    let limited: Timeout<_> = timeout(Duration::from_millis(RELAY_PATIENCE_MS), reply);
    async move {
        match limited.await {
            // An error repeats the long key several times before it tells the cause, which must not be cut off.
            Ok(answer) => answer.map_err(|error| error.to_string().replace(&key, "OBJECT")),
            Err(_) => Err(format!(
                "the object store did not respond within {RELAY_PATIENCE_MS} ms"
            )),
        }
    }
}

/// Returns a store's error as one line of bounded length.
fn brief(reason: &str) -> String {
    format!(
        "{:.REASON_CHARS_MAX$}",
        reason.split_whitespace().collect::<Vec<_>>().join(" ")
    )
}

impl Requests {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            made: Default::default(),
            failed: Default::default(),
            troubles: Mutex::default(),
            removal_trouble: Mutex::default(),
        }
    }

    pub(crate) fn made(&self, request: StoreRequest) -> u64 {
        self.made[request as usize].load(Relaxed)
    }

    pub(crate) fn failed(&self, request: StoreRequest) -> u64 {
        self.failed[request as usize].load(Relaxed)
    }

    /// Returns a sentence for each leader whose records cannot be relayed at present, and one if objects pile up.
    pub(crate) fn troubles(&self) -> Vec<String> {
        let now_ms = self.node.environment().clock.monotonic_ms();
        let troubles = self.troubles.lock();
        troubles
            .values()
            .filter(|trouble| !trouble.is_over(now_ms))
            .filter_map(|trouble| trouble.text.clone())
            .chain(self.removal_trouble.lock().clone())
            .collect()
    }

    /// Notes why objects could not be removed, or that they were. A store may allow everything but that.
    pub(super) fn note_removal(&self, failure: Option<&str>) {
        let own_id = self.node.node_id();
        *self.removal_trouble.lock() = failure.map(|reason| {
            format!(
                "broker {own_id} cannot delete from the object store, so temporary objects from relay replication are \
                 accumulating there: {}",
                brief(reason)
            )
        });
    }

    pub(super) fn count(&self, request: StoreRequest, count: u64) {
        self.made[request as usize].fetch_add(count, Relaxed);
    }

    pub(super) fn count_failure(&self, request: StoreRequest) {
        self.failed[request as usize].fetch_add(1, Relaxed);
    }

    /// Notes a failure by which a leader's records have gone directly. A single one is usual, and is not reported.
    pub(super) fn fail(&self, request: StoreRequest, leader_id: i32, reason: &str) {
        self.count_failure(request);
        let now_ms = self.node.environment().clock.monotonic_ms();
        let mut troubles = self.troubles.lock();
        troubles.retain(|_, trouble| !trouble.is_over(now_ms));
        let trouble = troubles.entry(leader_id).or_insert(FailureStreak {
            since_ms: now_ms,
            latest_ms: now_ms,
            text: None,
        });

        // A pause restarts the time of a trouble that is not reported yet, so that rare failures never add up.
        if trouble.text.is_none() && now_ms - trouble.latest_ms > RELAY_TROUBLE_MS {
            trouble.since_ms = now_ms;
        }
        trouble.latest_ms = now_ms;
        if now_ms - trouble.since_ms < RELAY_TROUBLE_MS {
            return tracing::debug!(
                "replicating the records of broker {leader_id} directly instead of through the object store: {reason}"
            );
        }

        let own_id = self.node.node_id();
        let reason = brief(reason);
        let what = match request {
            StoreRequest::Put => format!("broker {own_id} cannot write to the object store"),
            _ => format!(
                "broker {own_id} cannot get the records of broker {leader_id} through the object store"
            ),
        };
        let text = format!(
            "{what}, so topics with klamm.replication.relay are replicated directly, at the full cross-zone cost (new \
             object store settings or credentials require a restart): {reason}"
        );

        // Each failure updates the text, but only the first report is logged as an event.
        let is_new = trouble.text.replace(text.clone()).is_none();
        drop(troubles);
        if is_new {
            self.node.tell(
                Event::new(EventKind::Condition, self.node.node_id(), &text).warning_if(true),
            );
        }
    }
}

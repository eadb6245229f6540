//! Asks another broker whether a silent one is still in the cluster. A Metadata response omits fenced brokers.
//!
//! All the requests that are late share one question a second, so a new leader is followed within about that time.

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_net::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::{Cluster, NodeKey, Topics, metadata_request};
use crate::clock::now_ms;
use crate::connection::Membership;
use crate::error::BrokerName;

const QUESTION_INTERVAL: Duration = Duration::from_secs(1);
/// How often a late request looks for a newer answer.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The asked broker may hang too. This is enough time for a TLS handshake and a login across a continent.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

/// The latest question and its answer.
#[derive(Default)]
pub(super) struct FencingProbe {
    asked_at: Option<Instant>,
    /// The asked broker. It is asked again until it fails, so the client opens at most one more connection.
    witness: Option<i32>,
    has_failed: bool,
    /// The brokers that it listed; empty if it did not answer.
    serving: BTreeSet<i32>,
}

impl Membership for Cluster {
    fn is_fenced<'a>(&'a self, broker: &'a BrokerName) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let is_fenced = match self.id_of(broker) {
                Some(id) => self.lacks_broker(id).await,
                None => false,
            };
            if !is_fenced {
                sleep(POLL_INTERVAL).await;
            }
            is_fenced
        })
    }
}

impl Cluster {
    /// Returns `None` for a controller, which is never fenced, and for a bootstrap address that no broker advertises.
    fn id_of(&self, name: &BrokerName) -> Option<i32> {
        if self.config.asks_controllers() {
            return None;
        }
        name.id.or_else(|| {
            let metadata = self.metadata();
            let mut brokers = metadata.brokers.values();
            let found = brokers.find(|known| *known.host == *name.host && known.port == name.port);
            found.map(|known| known.id)
        })
    }

    async fn lacks_broker(&self, silent: i32) -> bool {
        let mut fencing = self.fencing.lock().await;
        if fencing
            .asked_at
            .is_none_or(|at| at.elapsed() >= QUESTION_INTERVAL)
        {
            fencing.asked_at = Some(Instant::now());
            fencing.witness = self.choose_witness(&fencing, silent);
            fencing.serving.clear();
            if let Some(witness) = fencing.witness {
                let answer = timeout(ANSWER_TIME_MAX, self.serving_brokers(witness, silent)).await;
                fencing.serving = answer.ok().flatten().unwrap_or_default();
                fencing.has_failed = fencing.serving.is_empty();
            }
        }
        !fencing.serving.is_empty() && !fencing.serving.contains(&silent)
    }

    fn choose_witness(&self, fencing: &FencingProbe, silent: i32) -> Option<i32> {
        let metadata = self.metadata();
        let mut others = metadata.brokers.keys().copied().filter(|id| *id != silent);
        // Starting after the silent broker spreads the questions of a cluster's clients.
        let first = match fencing.witness {
            Some(witness) if fencing.has_failed => witness.saturating_add(1),
            Some(witness) => witness,
            None => silent,
        };
        others.clone().find(|id| *id >= first).or(others.next())
    }

    async fn serving_brokers(&self, witness: i32, silent: i32) -> Option<BTreeSet<i32>> {
        let connection = self.connect_to(NodeKey::Broker(witness), witness).await;
        let request = metadata_request(Topics::None, /* allow_auto_topic_creation */ false);
        let response = connection.ok()?.call(&request).await.ok()?;

        // A broker that omits itself has lost its cluster, and knows nothing about the others.
        let serving = BTreeSet::from_iter(response.brokers.iter().map(|broker| broker.node_id));
        if !serving.contains(&witness) {
            return None;
        }
        // Otherwise the refresh that follows could choose the fenced broker.
        if !serving.contains(&silent) {
            self.change_metadata(|known| {
                known.updated(&response, /* all_topics */ false, now_ms())
            });
        }
        Some(serving)
    }
}

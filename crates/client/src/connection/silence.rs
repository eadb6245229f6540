//! Ends the wait for a broker that has gone silent, once its cluster has fenced it.
//!
//! A frozen process keeps its sockets open, so its clients would wait for `request.timeout.ms`, long after its
//! partitions have new leaders. Silence alone proves nothing, because a long poll or a join looks the same.

use std::sync::Weak;
use std::time::Duration;

use klamm_net::BoxFuture;

use crate::error::BrokerName;

/// The silence after which other brokers are asked. It is twice the default of `fetch.max.wait.ms`, so an idle
/// consumer asks nothing.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(1);

/// The other brokers' view of a silent one.
pub(crate) trait Membership: Send + Sync {
    /// Returns whether another broker says that this one is fenced. Calls are paced, so it can run in a loop.
    fn is_fenced<'a>(&'a self, broker: &'a BrokerName) -> BoxFuture<'a, bool>;
}

/// Waits until the broker is known to be fenced, which may be never.
pub(super) async fn until_fenced(membership: &Weak<dyn Membership>, broker: &BrokerName) {
    while let Some(membership) = membership.upgrade() {
        if membership.is_fenced(broker).await {
            return;
        }
    }
    std::future::pending().await
}

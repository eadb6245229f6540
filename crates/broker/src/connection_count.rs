//! How many connections are open, and which ones wait or are refused.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use klamm_config::BrokerConfig;
use tokio::sync::Notify;

use crate::environment::Environment;
use crate::limits::{OWN_DESCRIPTORS_MAX, OWN_DESCRIPTORS_SHARE};

/// Counts connections, and holds up or refuses those over the limits.
#[derive(Default)]
pub(crate) struct ConnectionCount {
    open: AtomicUsize,
    /// The connections that count against `max.connections`.
    limited: AtomicUsize,
    /// Wakes the listeners that wait for a free slot.
    freed: Notify,
    next_id: AtomicU64,
    closed: AtomicU64,
    refused: AtomicU64,
    per_ip: Mutex<HashMap<IpAddr, usize>>,
}

/// An address has this many connections already.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("this address already has {0} connections (max.connections.per.ip)")]
pub(crate) struct TooManyConnections(usize);

/// Returns `max.connections`. Unless it is set, clients get the descriptors that the logs and the node leave.
pub(crate) fn connections_max(environment: &Environment, config: &BrokerConfig) -> usize {
    let configured = config.max_connections;
    if configured != i32::MAX || !environment.executors.sockets_take_descriptors() {
        return configured.max(0) as usize;
    }
    descriptors_of_clients(environment.disk.open_files_max())
}

/// Returns how many of a process's descriptors clients may take. The logs have one half, and the node needs some
/// of the other for its threads and for other nodes.
fn descriptors_of_clients(open_files_max: u64) -> usize {
    let own = (open_files_max / OWN_DESCRIPTORS_SHARE).min(OWN_DESCRIPTORS_MAX);
    usize::try_from(open_files_max / 2 - own)
        .unwrap_or(usize::MAX)
        .max(1)
}

impl ConnectionCount {
    /// How many connections are open.
    pub(crate) fn open(&self) -> usize {
        self.open.load(Ordering::Relaxed)
    }

    /// How many open connections count against `max.connections`.
    pub(crate) fn limited(&self) -> usize {
        self.limited.load(Ordering::Relaxed)
    }

    /// How many connections there have been.
    pub(crate) fn accepted(&self) -> u64 {
        self.next_id.load(Ordering::Relaxed)
    }

    /// How many of them have ended.
    pub(crate) fn closed(&self) -> u64 {
        self.closed.load(Ordering::Relaxed)
    }

    /// How many were refused.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// Counts a connection that is closed without being served.
    pub(crate) fn count_refused(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Wakes the listeners that wait for a slot, since the limit may have changed.
    pub(crate) fn look_again(&self) {
        self.freed.notify_waiters();
    }

    /// Waits until fewer than `max` connections are open, however long that takes, and takes a
    /// slot.
    pub(crate) async fn place(&self, max: impl Fn() -> usize) {
        let take = |open: usize| (open < max()).then_some(open + 1);
        let mut is_told = false;
        loop {
            // It is created before the check, so that it sees a slot that is freed in between.
            let freed = self.freed.notified();
            let taken = self
                .limited
                .try_update(Ordering::Relaxed, Ordering::Relaxed, take);
            let Err(open) = taken else { return };

            if !is_told {
                is_told = true;
                tracing::warn!(
                    "{open} connections are open, so new connections have to wait. The limit is max.connections or, \
                     if that is not set, almost half of the open file limit (ulimit -n)"
                );
            }
            freed.await;
        }
    }

    /// Counts a connection, unless its address has too many.
    pub(crate) fn admit(&self, ip: IpAddr, max_per_ip: usize) -> Result<u64, TooManyConnections> {
        let mut per_ip = self
            .per_ip
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner());
        // A refused address gets no entry, since only the end of a connection removes one.
        let count = per_ip.get(&ip).copied().unwrap_or(0);
        if count >= max_per_ip {
            self.count_refused();
            return Err(TooManyConnections(count));
        }

        per_ip.insert(ip, count + 1);
        self.open.fetch_add(1, Ordering::Relaxed);
        Ok(self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    /// Frees a slot.
    pub(crate) fn give_back(&self) {
        self.limited.fetch_sub(1, Ordering::Relaxed);
        self.freed.notify_waiters();
    }

    /// A connection that was admitted has ended.
    pub(crate) fn leave(&self, ip: IpAddr) {
        self.open.fetch_sub(1, Ordering::Relaxed);
        self.closed.fetch_add(1, Ordering::Relaxed);

        let mut per_ip = self
            .per_ip
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner());
        if let Some(count) = per_ip.get_mut(&ip) {
            *count -= 1;
            if *count == 0 {
                per_ip.remove(&ip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::task::Poll;

    use super::*;

    #[test]
    fn clients_leave_descriptors_to_the_logs_and_to_the_node() {
        assert_eq!(
            [512, 1024, 1 << 20].map(descriptors_of_clients),
            [192, 384, (1 << 19) - 2048]
        );
    }

    #[test]
    fn an_address_with_too_many_connections_is_refused() {
        let count = ConnectionCount::default();
        let [one, two]: [IpAddr; 2] = [[10, 0, 0, 1].into(), [10, 0, 0, 2].into()];
        assert_eq!(count.admit(one, 2), Ok(0));
        assert_eq!(count.admit(one, 2), Ok(1));
        assert_eq!(count.admit(one, 2), Err(TooManyConnections(2)));
        assert_eq!(count.admit(two, 2), Ok(2));
        count.leave(one);
        assert_eq!(count.admit(one, 2), Ok(3));
        assert_eq!(count.open(), 3);
        assert_eq!(
            (count.accepted(), count.closed(), count.refused()),
            (4, 1, 1)
        );
    }

    #[tokio::test]
    async fn a_connection_over_the_limit_waits_until_another_ends_or_the_limit_is_raised() {
        let (count, max) = (ConnectionCount::default(), AtomicUsize::new(1));
        let place = || count.place(|| max.load(Ordering::Relaxed));
        place().await;
        let mut waiting = std::pin::pin!(place());
        assert!(polled_once(waiting.as_mut()).await.is_none());
        count.give_back();
        waiting.await;
        let mut waiting = std::pin::pin!(place());
        assert!(polled_once(waiting.as_mut()).await.is_none());
        max.store(2, Ordering::Relaxed);
        count.look_again();
        waiting.await;
    }

    /// The result of a future, if it is there when it is asked once.
    async fn polled_once<F: Future>(mut future: std::pin::Pin<&mut F>) -> Option<F::Output> {
        std::future::poll_fn(|context| {
            Poll::Ready(match future.as_mut().poll(context) {
                Poll::Ready(output) => Some(output),
                Poll::Pending => None,
            })
        })
        .await
    }
}

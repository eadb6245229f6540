//! A follower's sections from one leader. They are read from the store side by side, and handed out in order.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};
use std::time::Duration;

use klamm_layout::store::{Bytes, RemoteStore};
use klamm_protocol::extensions::relay_pointers_response::RelayPointer;
use klamm_protocol::extensions::{RelayPointersRequest, RelayPointersResponse};
use klamm_replica::relay::{Breaker, NO_BEAT, Permit, section};

use super::requests::in_time;
use super::{Relay, StoreRequest};
use crate::limits::{RELAY_PATIENCE_MS, RELAY_POINTERS_WAIT_MS, RELAY_RETRY_MS};
use crate::peers::{PeerConnection, PeerError};

/// It belongs to the task of one fetcher.
pub(crate) struct Inbox {
    relay: Arc<Relay>,
    leader_id: i32,
    state: RefCell<Downloads>,
}

struct Downloads {
    /// The newest beat that the leader has told of. [`NO_BEAT`] while it does not relay, or cannot be reached.
    last_beat: i64,
    /// The sections that records wait for, with their beats.
    awaited: VecDeque<(i64, Download)>,
    probe: Option<Download>,
    breaker: Breaker,
    /// The fetcher, while it waits.
    waker: Option<Waker>,
}

type Download = Pin<Box<dyn Future<Output = Result<Bytes, String>>>>;

impl Inbox {
    pub(crate) fn new(relay: Arc<Relay>, leader_id: i32) -> Self {
        let awaited = VecDeque::new();
        let breaker = Breaker::default();
        let state = RefCell::new(Downloads {
            last_beat: NO_BEAT,
            awaited,
            probe: None,
            breaker,
            waker: None,
        });
        Self {
            relay,
            leader_id,
            state,
        }
    }

    /// Returns the beat up to which the store brings nothing more, for the next Fetch.
    pub(crate) fn finished_beat(&self) -> i64 {
        self.state.borrow().finished_beat()
    }

    /// Waits until a beat after `told_beat` is finished, and returns its section if it has one. Cancelling is safe.
    pub(crate) async fn next(&self, told_beat: i64) -> Option<Bytes> {
        poll_fn(|cx| {
            let state = &mut *self.state.borrow_mut();
            state.waker = Some(cx.waker().clone());
            if let Some(Poll::Ready(read)) =
                state.probe.as_mut().map(|probe| probe.as_mut().poll(cx))
            {
                state.probe = None;
                self.note(state, Permit::Probe, &read);
            }

            // The records of an earlier beat without a section come first, since the next section continues them.
            if state.finished_beat() != told_beat {
                return Poll::Ready(None);
            }
            let Some((_, download)) = state.awaited.front_mut() else {
                return Poll::Pending;
            };

            let read = ready!(download.as_mut().poll(cx));
            state.awaited.pop_front();
            self.note(state, Permit::Relied, &read);
            if read.is_err() {
                // The later ones would likely make the records wait as well.
                state.awaited.clear();
            }
            Poll::Ready(read.ok())
        })
        .await
    }

    /// Asks the leader for pointers, and starts to read their sections.
    pub(crate) async fn listen<E>(
        &self,
        dial: impl AsyncFn() -> Result<PeerConnection, E>,
    ) -> Infallible {
        let store = self.relay.prompt_store().await;
        loop {
            if let Ok(mut connection) = dial().await {
                let Err(error) = self.listen_on(&mut connection, &*store).await;
                tracing::debug!(
                    "relay replication (through the object store): cannot get the list of uploaded objects from leader \
                     broker {}: {error}",
                    self.leader_id
                );
            }
            // The numbers of beats hold only within one process of the leader, and so for one connection.
            self.change(Downloads::forget_beats);
            tokio::time::sleep(Duration::from_millis(RELAY_RETRY_MS)).await;
        }
    }

    async fn listen_on(
        &self,
        connection: &mut PeerConnection,
        store: &dyn RemoteStore,
    ) -> Result<Infallible, PeerError> {
        let limit = Duration::from_millis(RELAY_POINTERS_WAIT_MS + RELAY_PATIENCE_MS);
        loop {
            let request = RelayPointersRequest {
                replica_id: self.relay.node.node_id(),
                after_beat: self.state.borrow().last_beat,
                max_wait_ms: RELAY_POINTERS_WAIT_MS as i32,
            };
            let response = connection.call(&request, limit).await?;
            if !response.error_code.is_error() {
                self.change(|state| self.take(state, &response, store));
                continue;
            }

            let reason = format!(
                "broker {} returned {}; relay replication requires broker.rack and the tiered storage settings \
                 on that broker",
                self.leader_id, response.error_code
            );
            self.relay
                .requests
                .fail(StoreRequest::Get, self.leader_id, &reason);
            self.change(Downloads::forget_beats);
            tokio::time::sleep(Duration::from_millis(RELAY_RETRY_MS)).await;
        }
    }

    fn take(
        &self,
        state: &mut Downloads,
        response: &RelayPointersResponse<'_>,
        store: &dyn RemoteStore,
    ) {
        // The first answer has sections that the follower has already fetched directly.
        let is_first = state.last_beat == NO_BEAT;
        state.last_beat = response.last_beat;
        state
            .awaited
            .retain(|(beat, _)| *beat > response.direct_through_beat);
        if is_first {
            return;
        }
        for pointer in &response.pointers {
            match state.breaker.permit(self.relay.now_ms()) {
                Permit::Relied => state
                    .awaited
                    .push_back((pointer.beat, self.download(pointer, store))),
                Permit::Probe => state.probe = Some(self.download(pointer, store)),
                Permit::Denied => {}
            }
        }
    }

    fn download(&self, pointer: &RelayPointer<'_>, store: &dyn RemoteStore) -> Download {
        let key = pointer.key.to_string();
        let checksum = pointer.checksum;
        let start = match u64::try_from(pointer.position) {
            Ok(start) if key.starts_with(&self.relay.root()) => Some(start),
            _ => None,
        };
        let Some((start, length)) = start.zip(u64::try_from(pointer.length).ok()) else {
            return Box::pin(async move {
                Err(format!(
                    "the leader sent an invalid reference to relay replication object {key}"
                ))
            });
        };

        self.relay.requests.count(StoreRequest::Get, 1);
        let reading = in_time(store.get(&key, start..start + length), key.clone());
        Box::pin(async move {
            let bytes = reading.await?;
            let is_intact = bytes.len() as u64 == length && section::checksum(&bytes) == checksum;
            if is_intact {
                Ok(bytes)
            } else {
                Err(format!(
                    "the contents of {key} in the object store differ from what was written"
                ))
            }
        })
    }

    fn note(&self, state: &mut Downloads, permit: Permit, read: &Result<Bytes, String>) {
        state
            .breaker
            .ended(permit, read.is_ok(), self.relay.now_ms());
        if let Err(reason) = read {
            self.relay
                .requests
                .fail(StoreRequest::Get, self.leader_id, reason);
        }
    }

    fn change(&self, change: impl FnOnce(&mut Downloads)) {
        let state = &mut *self.state.borrow_mut();
        change(state);
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
    }
}

impl Downloads {
    fn forget_beats(&mut self) {
        self.last_beat = NO_BEAT;
        self.awaited = VecDeque::new();
    }

    fn finished_beat(&self) -> i64 {
        self.awaited
            .front()
            .map_or(self.last_beat, |(beat, _)| beat - 1)
    }
}

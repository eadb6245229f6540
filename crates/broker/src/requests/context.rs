//! One request on its way through the broker: a handler's context.

use std::cell::Cell;
use std::collections::HashSet;
use std::future::Future;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use klamm_controller::{Controller, Decision, Step};
use klamm_protocol::header::RequestHeader;
use klamm_protocol::{ApiKey, Decode, ELEMENT_WEIGHT_MIN, Encode, ErrorCode, Reader};
use klamm_security::acl::Operation;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::controller::{Cause, NodeRequest};
use crate::limits::{ANNOUNCEMENT_MS, LIGHT_ELEMENTS_MAX, REPEATS_MAX};
use crate::metrics::Pusher;
use crate::response::{HandlerResult, Outcome, RequestError, Responder};
use crate::security::authorization::Resource;
use crate::security::peer::Peer;

/// The context in which a handler processes one request.
pub(crate) struct RequestContext<'c> {
    /// The broker.
    pub(crate) broker: &'c Arc<Broker>,
    /// The sender.
    pub(crate) peer: &'c Arc<Peer>,
    /// The client's id for itself, empty when it gives none.
    pub(crate) client_id: &'c str,
    /// The version of the request and of its answer.
    pub(crate) version: i16,
    /// Milliseconds since 1970 at which the request's handling began.
    pub(crate) now_ms: i64,
    /// Set by handlers whose request does not count against `request_percentage`.
    pub(crate) is_exempt: Cell<bool>,
    /// Whether the handler runs on its connection's worker and could begin again elsewhere.
    may_leave_worker: bool,
    responder: Responder,
}

impl<'c> RequestContext<'c> {
    pub(crate) fn new(
        broker: &'c Arc<Broker>,
        peer: &'c Arc<Peer>,
        header: &'c RequestHeader<'_>,
        api: ApiKey,
        now_ms: i64,
        received_at: Instant,
    ) -> Self {
        let version = header.request_api_version;
        let responder = Responder {
            api,
            version,
            correlation_id: header.correlation_id,
            received_at,
        };
        let client_id = header.client_id.as_deref().unwrap_or_default();
        Self::resume(broker, peer, client_id, responder, now_ms)
    }

    /// The request again, when its frame is gone.
    pub(crate) fn resume(
        broker: &'c Arc<Broker>,
        peer: &'c Arc<Peer>,
        client_id: &'c str,
        responder: Responder,
        now_ms: i64,
    ) -> Self {
        Self {
            broker,
            peer,
            client_id,
            version: responder.version,
            now_ms,
            is_exempt: Cell::new(false),
            may_leave_worker: false,
            responder,
        }
    }

    /// Reads the request's body. Bytes after it are ignored, as Kafka does. A heavy request leaves the
    /// worker here, so nothing may have an effect before this call.
    pub(crate) fn decode<'a, T: Decode<'a>>(
        &self,
        body: &mut Reader<'a>,
    ) -> Result<T, RequestError> {
        let api = self.responder.api;
        let request =
            T::decode(body, self.version).map_err(|error| RequestError::Body { api, error })?;
        self.leave_worker_if(body.weight() > LIGHT_ELEMENTS_MAX * ELEMENT_WEIGHT_MIN)?;
        Ok(request)
    }

    /// Lets the handler leave the worker.
    pub(crate) fn on_worker(self) -> Self {
        Self {
            may_leave_worker: true,
            ..self
        }
    }

    /// Whether the handler runs on its connection's worker.
    pub(crate) fn is_on_worker(&self) -> bool {
        self.may_leave_worker
    }

    /// Has a heavy request begin again on the thread for those, unless it is there. Call it before the request
    /// has any effect.
    pub(crate) fn leave_worker_if(&self, is_heavy: bool) -> Result<(), RequestError> {
        if is_heavy && self.may_leave_worker {
            Err(RequestError::Heavy)
        } else {
            Ok(())
        }
    }

    /// Refuses a request that asks for the description of the same things over and over.
    pub(crate) fn check_repeats<T: Hash + Eq>(
        &self,
        names: impl Iterator<Item = T>,
    ) -> Result<(), RequestError> {
        let mut seen = HashSet::new();
        let mut repeats = 0;
        for name in names {
            if !seen.insert(name) {
                repeats += 1;
            }
        }
        self.check_count(repeats, REPEATS_MAX, "duplicate names")
    }

    /// Refuses a request with more than `max` of something.
    pub(crate) fn check_count(
        &self,
        count: usize,
        max: usize,
        what: &'static str,
    ) -> Result<(), RequestError> {
        if count > max {
            Err(RequestError::OverLimit {
                api: self.responder.api,
                max,
                what,
            })
        } else {
            Ok(())
        }
    }

    /// Answers at once.
    pub(crate) fn respond(&self, message: &impl Encode) -> HandlerResult {
        Ok(Outcome::Respond(self.responder.encode(message)?))
    }

    /// Answers at once, and ends the connection.
    pub(crate) fn respond_last(&self, message: &impl Encode) -> HandlerResult {
        Ok(Outcome::Last(self.responder.encode(message)?))
    }

    /// Answers when `wait` is done; later requests of the connection are handled meanwhile.
    pub(crate) fn respond_later<M: Encode + 'static>(
        &self,
        wait: impl Future<Output = Result<M, RequestError>> + 'static,
    ) -> HandlerResult {
        let responder = self.responder;
        Ok(Outcome::Later(Box::pin(async move {
            responder.encode(&wait.await?)
        })))
    }

    /// Answers when `work` is done; later requests of the connection wait for it.
    pub(crate) fn respond_after<M: Encode + 'static>(
        &self,
        work: impl Future<Output = Result<M, RequestError>> + 'static,
    ) -> HandlerResult {
        let responder = self.responder;
        Ok(Outcome::BlocksConnection(Box::pin(async move {
            responder.encode(&work.await?)
        })))
    }

    /// Answers with what the controller decides, once it is committed.
    pub(crate) fn decide<M: Encode + Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller, &mut Step<'_>) -> Decision<M> + Send + 'static,
    ) -> HandlerResult {
        let controller = self.broker.controller().clone();
        let cause = Cause::Request(self.responder.api);
        self.respond_after(async move {
            let decided =
                controller.decide_because(cause, move |controller, step| decide(controller, step));
            decided.await.map_err(|_| RequestError::NotController)
        })
    }

    /// Like `decide`, for a decision that may replace leaders. Metadata records first announce it to those leaders,
    /// which let their followers catch up, so that no record with `acks=1` is lost.
    pub(crate) fn decide_after_announcing<M: Encode + Send + 'static>(
        &self,
        decide: impl Fn(&Controller) -> Decision<M> + Send + Sync + 'static,
    ) -> HandlerResult {
        let controller = self.broker.controller().clone();
        let cause = Cause::Request(self.responder.api);
        let decide = Arc::new(decide);
        let plan = decide.clone();

        // A decision that replaces no leader is committed at once. Otherwise only its announcements are.
        let announce = move |controller: &mut Controller, _: &mut Step<'_>| {
            let Decision { records, response } = plan(controller);
            match controller.announcements(&records) {
                announcements if announcements.is_empty() => Decision {
                    records,
                    response: Some(response),
                },
                announcements => Decision {
                    records: announcements,
                    response: None,
                },
            }
        };

        self.respond_after(async move {
            let announced = controller.decide_because(cause, announce).await;
            if let Some(response) = announced.map_err(|_| RequestError::NotController)? {
                return Ok(response);
            }

            // The metadata may change while the followers catch up, so the decision is made again.
            tokio::time::sleep(Duration::from_millis(ANNOUNCEMENT_MS)).await;
            let decided = controller.decide_because(cause, move |controller, _| decide(controller));
            decided.await.map_err(|_| RequestError::NotController)
        })
    }

    /// The same for a request of another node, which learns from the answer where there is no active
    /// controller.
    pub(crate) fn decide_for_node<R: NodeRequest>(&self, request: R) -> HandlerResult {
        let controller = self.broker.controller().clone();
        self.respond_later(async move {
            let decided = controller.decide_because(request.cause(), move |controller, step| {
                request.decide(controller, step)
            });
            Ok(decided
                .await
                .unwrap_or_else(|_| R::refused(ErrorCode::NOT_CONTROLLER)))
        })
    }

    /// Notes a follower's Fetch: another broker reaches this one, and its connection is no client's.
    pub(crate) fn note_follower(&self, replica_id: i32, is_knock: bool) {
        let may_follow = || {
            self.broker
                .security()
                .may_see(self.peer, Operation::ClusterAction, Resource::Cluster)
        };
        if !self.peer.meter.is_follower() && may_follow() {
            self.peer.meter.note_follower();
        }

        if !self.peer.meter.is_follower() {
            return;
        }
        self.broker.condition().note_fetch(is_knock);
        if is_knock && self.broker.image().cluster.broker(replica_id).is_some() {
            self.broker.condition().note_knocker(replica_id);
        }
    }

    /// Returns the client as its metrics know it.
    pub(crate) fn pusher(&self) -> Pusher<'_> {
        Pusher {
            node: self.broker,
            peer: self.peer,
            client_id: self.client_id,
        }
    }

    /// When the request's last bytes were read.
    pub(crate) fn received_at(&self) -> Instant {
        self.responder.received_at
    }

    /// Returns the responder that can answer this request later.
    pub(crate) fn responder(&self) -> Responder {
        self.responder
    }
}

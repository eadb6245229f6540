//! Produce, where the request has to wait before it is appended: for a transaction's coordinator, or for the
//! schema registry.
//!
//! The request is copied, and later requests of its connection wait, because their records come behind these.

use std::sync::Arc;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::produce_request::ProduceRequest;

use super::heavy;
use super::produce::{self, Appending};
use super::produce_in_transaction::Verified;
use crate::broker::Broker;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, LaterResponse, Outcome, RequestError, Responder};
use crate::schemas::Question;
use crate::security::peer::Peer;
use crate::validation::Answers;

/// A request of which nothing has been appended yet.
pub(super) struct Waiting {
    pub(super) broker: Arc<Broker>,
    pub(super) request: ProduceRequest<'static>,
    pub(super) responder: Responder,
    pub(super) verified: Verified,
    peer: Arc<Peer>,
    client_id: String,
    is_on_worker: bool,
    right: Result<(), ErrorCode>,
    answers: Option<Answers>,
}

impl Waiting {
    pub(super) fn new(
        context: &RequestContext<'_>,
        request: ProduceRequest<'_>,
        right: Result<(), ErrorCode>,
    ) -> Self {
        Self {
            broker: context.broker.clone(),
            request: request.into_static(),
            responder: context.responder(),
            verified: Verified::default(),
            peer: context.peer.clone(),
            client_id: context.client_id.to_owned(),
            is_on_worker: context.is_on_worker(),
            right,
            answers: None,
        }
    }

    /// Asks the registry, then appends.
    pub(super) fn after_lookups(mut self, questions: Vec<Question>) -> Outcome {
        Outcome::BlocksConnection(Box::pin(async move {
            self.answers = Some(self.broker.validation().look_up(questions).await);
            self.append().await
        }))
    }

    /// Appends, and waits for the response.
    pub(super) fn append(self) -> LaterResponse {
        let Responder {
            api, received_at, ..
        } = self.responder;
        Box::pin(async move { self.attempt()?.response(api, received_at).await })
    }

    fn attempt(mut self) -> HandlerResult {
        let broker = self.broker.clone();
        let now_ms = self.broker.environment().clock.now_ms();
        let context =
            RequestContext::resume(&broker, &self.peer, &self.client_id, self.responder, now_ms);
        let context = if self.is_on_worker {
            context.on_worker()
        } else {
            context
        };

        match produce::append(
            &context,
            &self.request,
            self.right,
            &self.verified,
            self.answers.as_ref(),
        ) {
            Ok(Appending::Done(produced)) => produced.answer(&context, &self.request),
            Ok(Appending::NeedsSchemas(questions)) => Ok(self.after_lookups(questions)),
            Err(RequestError::Heavy) => {
                self.is_on_worker = false;
                let Responder {
                    api, received_at, ..
                } = self.responder;
                Ok(Outcome::BlocksConnection(heavy::run(
                    &broker,
                    api,
                    received_at,
                    move || self.attempt(),
                )))
            }
            Err(error) => Err(error),
        }
    }
}

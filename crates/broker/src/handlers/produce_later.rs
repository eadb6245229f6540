//! Produce, where the request has to wait before it is appended: for a transaction's coordinator, for the schema
//! registry, for indexes from the disk, for a thread that may compress for long, or for a hand-over of leaderships.
//!
//! The request is copied, and later requests of its connection wait, because their records come behind these. They
//! wait only for the append, so that several requests are replicated at a time.

use std::sync::Arc;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::produce_request::ProduceRequest;
use tokio::time::Instant;

use super::heavy;
use super::produce::{self, AppendAttempt, Need, Thread};
use super::produce_in_transaction::VerificationResults;
use crate::broker::Broker;
use crate::environment::Help;
use crate::requests::{RequestContext, request_quota};
use crate::response::{HandlerResult, LaterResponse, Outcome, RequestError, Responder};
use crate::security::peer::Peer;
use crate::validation::Answers;

/// A request of which nothing has been appended yet.
pub(super) struct PendingProduce {
    pub(super) broker: Arc<Broker>,
    pub(super) request: ProduceRequest<'static>,
    pub(super) responder: Responder,
    pub(super) verified: VerificationResults,
    peer: Arc<Peer>,
    client_id: String,
    is_on_worker: bool,
    right: Result<(), ErrorCode>,
    answers: Option<Answers>,
}

impl PendingProduce {
    pub(super) fn new(
        context: &RequestContext<'_>,
        request: ProduceRequest<'_>,
        right: Result<(), ErrorCode>,
    ) -> Self {
        Self {
            broker: context.broker.clone(),
            request: request.into_static(),
            responder: context.responder(),
            verified: VerificationResults::default(),
            peer: context.peer.clone(),
            client_id: context.client_id.to_owned(),
            is_on_worker: context.is_on_worker(),
            right,
            answers: None,
        }
    }

    /// Gets what the request needs, then appends.
    pub(super) fn after(self, need: Need) -> Outcome {
        let Responder {
            api, received_at, ..
        } = self.responder;
        Outcome::BlocksConnection(Box::pin(async move {
            self.meet(need).await?.response(api, received_at).await
        }))
    }

    /// Appends, and waits for the response.
    pub(super) fn append(self) -> LaterResponse {
        let Responder {
            api, received_at, ..
        } = self.responder;
        Box::pin(async move { self.attempt()?.response(api, received_at).await })
    }

    async fn meet(mut self, need: Need) -> HandlerResult {
        let broker = self.broker.clone();
        let environment = broker.environment();
        match need {
            Need::Schemas(questions) => {
                self.answers = Some(broker.validation().look_up(questions).await);
                self.attempt()
            }
            Need::Indexes(logs) => {
                let prepare = move || logs.iter().for_each(|log| log.writer().prepare_appends());
                let prepared = environment.helped(Help::Read, prepare).await;
                prepared.map_err(|_| RequestError::Stopping)?;
                self.attempt()
            }
            Need::EndOfPause => {
                broker.condition().hand_over().appends_resumed().await;
                self.attempt()
            }
            Need::Helper => {
                let append = move || {
                    let appending = self.append_on_helper();
                    (self, appending)
                };
                let helped = environment.helped(Help::Compute, append).await;
                let (waiting, appending) = helped.map_err(|_| RequestError::Stopping)?;
                waiting.go_on(appending)
            }
        }
    }

    fn attempt(self) -> HandlerResult {
        let context = self.context();
        let appending = self.append_on(&context, Thread::of(&context));
        self.go_on(appending)
    }

    fn append_on_helper(&self) -> Result<AppendAttempt, RequestError> {
        let context = self.context();
        let began = Instant::now();
        let appending = self.append_on(&context, Thread::Helper);
        request_quota::charge(&context, began.elapsed());
        appending
    }

    fn append_on(
        &self,
        context: &RequestContext<'_>,
        thread: Thread,
    ) -> Result<AppendAttempt, RequestError> {
        produce::append(
            context,
            &self.request,
            self.right,
            &self.verified,
            self.answers.as_ref(),
            thread,
        )
    }

    fn context(&self) -> RequestContext<'_> {
        let now_ms = self.broker.environment().clock.now_ms();
        let context = RequestContext::resume(
            &self.broker,
            &self.peer,
            &self.client_id,
            self.responder,
            now_ms,
        );
        if self.is_on_worker {
            context.on_worker()
        } else {
            context
        }
    }

    /// Answers after an attempt that has appended, or prepares the next attempt.
    fn go_on(mut self, appending: Result<AppendAttempt, RequestError>) -> HandlerResult {
        match appending {
            Ok(AppendAttempt::Done(produced)) => {
                let outcome = produced.answer(&self.context(), &self.request)?;
                self.peer.release_hold();
                Ok(outcome)
            }
            Ok(AppendAttempt::Needs(need)) => Ok(self.after(need)),
            Err(RequestError::Heavy) => {
                self.is_on_worker = false;
                let broker = self.broker.clone();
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

//! Requests of a broker to the active controller, on this node or another.

use std::sync::Arc;
use std::time::Duration;

use klamm_controller::{Controller, Decision, Step};
use klamm_protocol::extensions::{ReportHealthRequest, ReportHealthResponse};
use klamm_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterPartitionRequest,
    AlterPartitionResponse, AssignReplicasToDirsRequest, AssignReplicasToDirsResponse,
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest,
    BrokerRegistrationResponse, ControllerRegistrationRequest, ControllerRegistrationResponse,
    CreateTopicsRequest, CreateTopicsResponse,
};
use klamm_protocol::{ApiKey, ErrorCode, Request};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::decision::ControllerHandle;
use super::explanations::Cause;
use super::status::ActiveController;
use crate::node::Node;
use crate::peers::{PeerAddress, PeerError, Peers};

/// How long to wait before asking again when nothing new is heard of the active controller.
const RETRY_MS: u64 = 50;

/// A request of a broker to the active controller. The controller decides it the same way whether it came
/// over the wire or not.
pub(crate) trait ControllerRequest: Request + Clone + Send + 'static {
    /// The controller's decision.
    fn decide(
        &self,
        controller: &mut Controller,
        step: &mut Step<'_>,
    ) -> Decision<Self::Response<'static>>;

    /// The cause that the events of the decision name.
    fn cause(&self) -> Cause {
        Cause::Request(Self::KEY)
    }

    /// The error that a response reports for the request as a whole.
    fn error_code(response: &Self::Response<'_>) -> ErrorCode;
}

/// A request that only nodes send, and whose response has an error code for the request as a whole.
pub(crate) trait NodeRequest: ControllerRequest {
    /// A response that reports nothing but an error.
    fn refused(error_code: ErrorCode) -> Self::Response<'static>;
}

/// No active controller has answered in time.
#[derive(Debug, thiserror::Error)]
#[error("no active controller answered {api} within {after_ms} ms{}", .last.as_ref().map(|last| format!(": {last}")).unwrap_or_default())]
pub(crate) struct ControllerUnavailable {
    api: ApiKey,
    after_ms: u64,
    /// The most recent error.
    last: Option<String>,
}

/// A node's client for the active controller.
pub(crate) struct ControllerClient {
    node: Arc<Node>,
    handle: ControllerHandle,
    controllers: Peers,
    /// Heartbeats keep to one connection. The controller suspects a broker when such a connection ends.
    heartbeats: Peers,
    /// The controller that answers this node's health reports, while it sends any.
    fallback: Mutex<Option<PeerAddress>>,
}

impl ControllerClient {
    pub(crate) fn new(
        node: Arc<Node>,
        handle: ControllerHandle,
        controllers: Peers,
        heartbeats: Peers,
    ) -> Self {
        Self {
            node,
            handle,
            controllers,
            heartbeats,
            fallback: Mutex::new(None),
        }
    }

    pub(crate) fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// This node's own replica of the metadata log, and its controller.
    pub(crate) fn handle(&self) -> &ControllerHandle {
        &self.handle
    }

    /// Connections to the controllers' listener of other nodes.
    pub(crate) fn controllers(&self) -> &Peers {
        &self.controllers
    }

    /// Asks the active controller: in process if it is on this node, and otherwise over the
    /// network. Keeps asking up to `timeout` while there is none, or while the answer is
    /// NOT_CONTROLLER. The request may have been applied although no answer came.
    ///
    /// # Errors
    /// When there is still no answer after `timeout`.
    pub(crate) async fn ask_controller<R: ControllerRequest>(
        &self,
        request: R,
        timeout: Duration,
    ) -> Result<R::Response<'static>, ControllerUnavailable> {
        let deadline = Instant::now() + timeout;
        let last = Mutex::new(None);
        let attempt = |controller| {
            let request = request.clone();
            let last = &last;
            async move {
                let asked = self.ask(&controller, request, deadline).await;
                asked.map_err(|error| *last.lock() = Some(error)).ok()?
            }
        };

        let answer = self.until_controller_answers(deadline, attempt).await;
        let after_ms = timeout.as_millis() as u64;
        answer.ok_or_else(|| {
            // If no controller was known, nobody was asked. The search for one has the reasons then.
            let last = last.into_inner().map(|error| error.to_string());
            let last = last.or_else(|| self.controllers.dialer().last_errors());
            ControllerUnavailable {
                api: R::KEY,
                after_ms,
                last,
            }
        })
    }

    pub(crate) fn set_fallback(&self, address: Option<PeerAddress>) {
        *self.fallback.lock() = address;
    }

    /// Sends a request once to the controller that answers this node's health reports. This node's
    /// own metadata replica must sync each new epoch before it follows it, so on a slow disk it
    /// may take longer than a session to find that controller.
    pub(crate) async fn ask_fallback<R: ControllerRequest>(
        &self,
        request: &R,
        timeout: Duration,
    ) -> Option<R::Response<'static>> {
        let PeerAddress { host, port } = self.fallback.lock().clone()?;
        let response = self
            .peers_for(R::KEY)
            .call(&host, port, request, timeout)
            .await;
        response
            .ok()
            .filter(|response| R::error_code(response) != ErrorCode::NOT_CONTROLLER)
    }

    /// Repeats `attempt` with the active controller until it yields an answer; `None` if the deadline passes
    /// first. An attempt is dropped as soon as another controller becomes active.
    pub(crate) async fn until_controller_answers<T, F: Future<Output = Option<T>>>(
        &self,
        deadline: Instant,
        mut attempt: impl FnMut(ActiveController) -> F,
    ) -> Option<T> {
        let mut active = self.handle.active_controller();
        let asking = async {
            loop {
                let known = active.borrow_and_update().clone();
                let attempt = known.map(&mut attempt);
                tokio::select! {
                    biased;
                    answer = async { attempt?.await } => if let Some(answer) = answer {
                        return answer;
                    },
                    _ = active.changed() => continue,
                }
                let _ =
                    tokio::time::timeout(Duration::from_millis(RETRY_MS), active.changed()).await;
            }
        };
        tokio::time::timeout_at(deadline, asking).await.ok()
    }

    fn peers_for(&self, api: ApiKey) -> &Peers {
        match api {
            ApiKey::BrokerHeartbeat => &self.heartbeats,
            _ => &self.controllers,
        }
    }

    /// Asks one node. Returns `None` if its controller is not active.
    async fn ask<R: ControllerRequest>(
        &self,
        controller: &ActiveController,
        request: R,
        deadline: Instant,
    ) -> Result<Option<R::Response<'static>>, PeerError> {
        if controller.is_here {
            let cause = request.cause();
            let decide = move |controller: &mut Controller, step: &mut Step<'_>| {
                request.decide(controller, step)
            };
            return Ok(self.handle.decide_because(cause, decide).await.ok());
        }

        let left = deadline.saturating_duration_since(Instant::now());
        let response = self
            .peers_for(R::KEY)
            .call(&controller.host, controller.port, &request, left)
            .await?;
        Ok(Some(response).filter(|response| R::error_code(response) != ErrorCode::NOT_CONTROLLER))
    }
}

/// Topics that brokers make on their own; each has an error of its own.
impl ControllerRequest for CreateTopicsRequest<'static> {
    fn decide(
        &self,
        controller: &mut Controller,
        step: &mut Step<'_>,
    ) -> Decision<CreateTopicsResponse<'static>> {
        controller.create_topics(step, self, &|_| true, &mut |_| true)
    }

    fn error_code(response: &CreateTopicsResponse<'_>) -> ErrorCode {
        let is_refused = response
            .topics
            .iter()
            .any(|topic| topic.error_code == ErrorCode::NOT_CONTROLLER);
        if is_refused {
            ErrorCode::NOT_CONTROLLER
        } else {
            ErrorCode::NONE
        }
    }
}

/// The error code is the same field in all of these.
macro_rules! node_requests {
    ($($request:ty => $response:ident, |$asked:ident, $controller:ident, $step:pat_param| $decision:expr $(, because $cause:expr)?;)*) => {$(
        impl ControllerRequest for $request {
            fn decide(
                &self,
                $controller: &mut Controller,
                $step: &mut Step<'_>,
            ) -> Decision<Self::Response<'static>> {
                let $asked = self;
                $decision
            }

            $(fn cause(&self) -> Cause {
                #[allow(unused_variables, reason = "a cause may be the same for every request")]
                let $asked = self;
                $cause
            })?

            fn error_code(response: &Self::Response<'_>) -> ErrorCode {
                response.error_code
            }
        }

        impl NodeRequest for $request {
            fn refused(error_code: ErrorCode) -> Self::Response<'static> {
                $response { error_code, ..Default::default() }
            }
        }
    )*};
}

node_requests! {
    AllocateProducerIdsRequest => AllocateProducerIdsResponse, |request, controller, _| controller.allocate_producer_ids(request);
    AlterPartitionRequest => AlterPartitionResponse, |request, controller, _| controller.alter_partition(request), because Cause::Followers;
    AssignReplicasToDirsRequest => AssignReplicasToDirsResponse, |request, controller, _| controller.assign_replicas_to_dirs(request);
    BrokerHeartbeatRequest => BrokerHeartbeatResponse, |request, controller, step| {
        controller.touch(step.now_ms, request);
        controller.heartbeat(request)
    }, because heartbeat_cause(request);
    BrokerRegistrationRequest<'static> => BrokerRegistrationResponse, |request, controller, step| controller.register_broker(step, request), because Cause::Registration { broker_id: request.broker_id };
    ControllerRegistrationRequest<'static> => ControllerRegistrationResponse, |request, controller, _| controller.register_controller(request);
    ReportHealthRequest => ReportHealthResponse, |request, controller, step| controller.report_health(step.now_ms, request), because Cause::Sick { broker_id: request.broker_id };
}

fn heartbeat_cause(request: &BrokerHeartbeatRequest) -> Cause {
    let broker_id = request.broker_id;
    match request {
        BrokerHeartbeatRequest {
            want_shut_down: true,
            ..
        } => Cause::Stop { broker_id },
        _ if !request.offline_log_dirs.is_empty() => Cause::FailedDirectory { broker_id },
        _ => Cause::Heartbeat { broker_id },
    }
}

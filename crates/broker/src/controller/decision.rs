//! Handing requests to the controller.
//!
//! There are two queues, each in order of arrival. Clients' changes have their own, so that the requests which keep
//! the cluster together never wait behind them.

use std::sync::Arc;

use klamm_controller::{Controller, Decision, Step};
use klamm_metadata::MetadataRecord;
use klamm_protocol::ApiKey;
use klamm_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use klamm_quorum::QuorumDescription;
use tokio::sync::{mpsc, oneshot, watch};

use super::explanations::Cause;
use super::replica_request::{ReplicaRequest, ReplicaResponse, Reply};
use super::status::{ActiveController, ReplicaStatus, Status};

/// There is no active controller here, or the broker is stopping.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("there is no active controller")]
pub(crate) struct Unavailable;

/// A request to the driver.
pub(crate) enum Request {
    /// A decision of the controller.
    Decide(Cause, Decide),
    /// A change of feature levels.
    UpdateFeatures(
        UpdateFeaturesRequest<'static>,
        oneshot::Sender<UpdateFeaturesResponse<'static>>,
    ),
    /// A request for the state of the quorum. The answer is `None` if this node does not lead it.
    DescribeQuorum(oneshot::Sender<Option<QuorumDescription>>),
    /// A request of another replica of the metadata log.
    Replica(Box<ReplicaRequest>),
    /// A request to resign as the quorum's leader. It is answered when the other nodes know, or at
    /// once if this node does not lead.
    Resign(oneshot::Sender<()>),
    /// To check the files of the metadata log.
    CheckLog,
}

impl Request {
    pub(super) fn is_urgent(&self) -> bool {
        match self {
            Self::Decide(Cause::Request(api), _) => matches!(
                api,
                ApiKey::AllocateProducerIds
                    | ApiKey::AssignReplicasToDirs
                    | ApiKey::ControllerRegistration
            ),
            Self::UpdateFeatures(..) => false,
            Self::Decide(..)
            | Self::DescribeQuorum(_)
            | Self::Replica(_)
            | Self::Resign(_)
            | Self::CheckLog => true,
        }
    }
}

/// A request whose kind is no longer known: it makes records, and knows what to do when they are committed.
pub(crate) type Decide = Box<dyn FnOnce(&mut Controller, &mut Step<'_>) -> DecisionOutput + Send>;

/// The receiving end of the requests for the controller.
pub(crate) struct Requests {
    /// Raft's requests, heartbeats, and the other requests of nodes.
    pub(super) urgent: mpsc::UnboundedReceiver<Request>,
    pub(super) of_clients: mpsc::UnboundedReceiver<Request>,
    /// See [`ControllerHandle::set_suspended`].
    pub(super) is_suspended: watch::Receiver<bool>,
}

/// The records of a decision, and its answer.
pub(crate) struct DecisionOutput {
    pub(super) records: Vec<MetadataRecord<'static>>,
    /// To be called once the records are committed and the image that has them is published.
    pub(super) answer: Box<dyn FnOnce() + Send>,
}

/// The sending end of the requests for the controller.
#[derive(Clone)]
pub(crate) struct ControllerHandle {
    urgent: mpsc::UnboundedSender<Request>,
    of_clients: mpsc::UnboundedSender<Request>,
    is_suspended: watch::Sender<bool>,
    status: Arc<Status>,
}

impl ControllerHandle {
    /// A handle, and where its requests come out.
    pub(crate) fn new() -> (Self, Requests) {
        let (urgent, urgent_received) = mpsc::unbounded_channel();
        let (of_clients, of_clients_received) = mpsc::unbounded_channel();
        let handle = Self {
            urgent,
            of_clients,
            is_suspended: watch::Sender::new(false),
            status: Arc::default(),
        };
        let requests = Requests {
            urgent: urgent_received,
            of_clients: of_clients_received,
            is_suspended: handle.is_suspended.subscribe(),
        };
        (handle, requests)
    }

    fn send(&self, request: Request) -> Result<(), Unavailable> {
        let queue = if request.is_urgent() {
            &self.urgent
        } else {
            &self.of_clients
        };
        queue.send(request).map_err(|_| Unavailable)
    }

    /// Suspends or resumes the driver and the broker's heartbeats, and returns whether they were suspended. The other
    /// nodes replace a suspended controller and fence a suspended broker when their timeouts expire.
    pub(crate) fn set_suspended(&self, is_suspended: bool) -> bool {
        self.is_suspended.send_replace(is_suspended)
    }

    /// Waits until the node is not suspended, and applies metadata.
    pub(crate) async fn resumed(&self) {
        self.status.wait_while_replay_is_stuck().await;
        let mut changes = self.is_suspended.subscribe();
        let _ = changes.wait_for(|is_suspended| !is_suspended).await;
    }

    pub(crate) fn status(&self) -> &Arc<Status> {
        &self.status
    }

    /// The node whose controller is active, −1 when none is known.
    pub(crate) fn leader_id(&self) -> i32 {
        self.status
            .active()
            .borrow()
            .as_ref()
            .map_or(-1, |active| active.node_id)
    }

    /// Returns the active controller. It is `None` while the quorum's leader or its address is
    /// unknown. A controller on this node is ready to decide.
    pub(crate) fn active_controller(&self) -> watch::Receiver<Option<ActiveController>> {
        self.status.active()
    }

    /// The finalized `kraft.version`.
    pub(crate) fn kraft_version(&self) -> i16 {
        self.status.kraft_version()
    }

    /// Has the controller decide; returns its response once what it decided is committed and visible here.
    ///
    /// # Errors
    /// When there is no active controller. Whether the decision was committed is then not known.
    pub(crate) async fn decide<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller, &mut Step<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<R, Unavailable> {
        self.decide_because(Cause::Upkeep, move |controller, step| {
            decide(controller, step)
        })
        .await
    }

    /// The same with the cause that its events name. It may also touch the controller's soft state (heartbeats).
    pub(crate) async fn decide_because<R: Send + 'static>(
        &self,
        cause: Cause,
        decide: impl FnOnce(&mut Controller, &mut Step<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<R, Unavailable> {
        let (respond, response) = oneshot::channel();
        let request: Decide = Box::new(move |controller, step| {
            let Decision { records, response } = decide(controller, step);
            // The caller may be gone.
            let answer = Box::new(move || drop(respond.send(response)));
            DecisionOutput { records, answer }
        });
        self.send(Request::Decide(cause, request))?;
        response.await.map_err(|_| Unavailable)
    }

    /// Changes feature levels; returns once that is committed.
    ///
    /// # Errors
    /// When there is no active controller. Whether the change was committed is then not known.
    pub(crate) async fn update_features(
        &self,
        request: UpdateFeaturesRequest<'static>,
    ) -> Result<UpdateFeaturesResponse<'static>, Unavailable> {
        let (respond, response) = oneshot::channel();
        self.send(Request::UpdateFeatures(request, respond))?;
        response.await.map_err(|_| Unavailable)
    }

    /// The quorum as its leader sees it; none where this node does not lead it.
    pub(crate) async fn describe_quorum(&self) -> Result<Option<QuorumDescription>, Unavailable> {
        let (respond, response) = oneshot::channel();
        self.send(Request::DescribeQuorum(respond))?;
        response.await.map_err(|_| Unavailable)
    }

    /// Has this node's replica of the metadata log answer.
    pub(crate) async fn ask_replica<T>(
        &self,
        request: impl FnOnce(Reply<T>) -> ReplicaRequest,
    ) -> Result<ReplicaResponse<T>, Unavailable> {
        let (respond, response) = oneshot::channel();
        self.send(Request::Replica(Box::new(request(respond))))?;
        response.await.map_err(|_| Unavailable)
    }

    /// Returns the status of this node's replica of the metadata log.
    pub(crate) fn replica_status(&self) -> watch::Receiver<ReplicaStatus> {
        self.status.replica()
    }

    /// Has the files of this node's metadata log checked, and repaired if need be.
    pub(crate) fn check_log(&self) {
        // The driver has ended if the node is stopping.
        let _ = self.send(Request::CheckLog);
    }

    /// Resigns as the quorum's leader, if this node leads and there is another voter. Returns when
    /// the other nodes know.
    pub(crate) async fn resign(&self) {
        let (done, is_done) = oneshot::channel();
        if self.send(Request::Resign(done)).is_ok() {
            let _ = is_done.await;
        }
    }
}

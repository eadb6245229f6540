//! The quorum's requests to other nodes: each runs as a task of its own, and what comes back is an input of
//! the driver's loop.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_quorum::message::{EpochInfo, NodeAddress, Request, VoteResponse};
use klamm_quorum::{LatestRequests, SentRequest, VoterEndpoint, VoterSet};
use klamm_text::endpoint::HostPort;
use tokio::sync::mpsc;

use super::fetched::DecodedFetch;
use crate::environment::{Environment, TaskThread};
use crate::peers::{Dialer, PeerError, PeerTraffic, Peers};

/// How long a leader may hold a Fetch back that finds nothing new.
const FETCH_WAIT_MS_MAX: i32 = 500;

/// The ids that stand for `controller.quorum.bootstrap.servers` begin here and fall; −1 means nobody.
const FIRST_BOOTSTRAP_ID: i32 = -2;

/// Ids for so many bootstrap servers, whose own ids are not known.
pub(crate) fn bootstrap_ids(count: usize) -> Vec<i32> {
    (0..count as i32)
        .map(|index| FIRST_BOOTSTRAP_ID - index)
        .collect()
}

/// The settings for outgoing quorum requests.
#[derive(Debug, Clone)]
pub(crate) struct OutboundConfig {
    pub(crate) cluster_id: String,
    pub(crate) bootstrap_servers: Vec<HostPort>,
    /// The listener by which this node reaches controllers.
    pub(crate) listener: String,
    pub(crate) dialer: Arc<Dialer>,
    pub(crate) request_timeout: Duration,
    /// `controller.quorum.fetch.max.bytes`.
    pub(crate) fetch_bytes_max: i32,
}

/// Sends requests, and knows where to.
pub(super) struct Outbound {
    environment: Environment,
    peers: Arc<Peers>,
    config: OutboundConfig,
    /// The endpoints of this node's controller.
    endpoints: Vec<VoterEndpoint>,
    /// The addresses of nodes that are not voters, or were not when they were last heard from.
    learned: BTreeMap<i32, HostPort>,
    answers: mpsc::UnboundedSender<PeerAnswer>,
    latest: LatestRequests,
}

/// The outcome of a request to another node.
pub(super) struct PeerAnswer {
    pub(super) from: i32,
    pub(super) answer: PeerResponse,
    /// `None` for the progress of a snapshot.
    request: Option<SentRequest>,
}

/// Another node's response, or the reason why there is none.
pub(super) enum PeerResponse {
    Vote(VoteResponse),
    BeginEpoch(EpochInfo),
    EndEpoch(EpochInfo),
    Fetch(Box<DecodedFetch>),
    /// A piece of the snapshot that is being loaded.
    SnapshotProgress,
    /// Nothing usable.
    Failed,
    /// It belongs to another cluster.
    OtherCluster,
    /// Nothing: its process is gone.
    Gone,
}

/// The channel that delivers the outcomes of requests.
pub(super) type PeerAnswers = mpsc::UnboundedReceiver<PeerAnswer>;

impl Outbound {
    pub(super) fn new(
        environment: Environment,
        node_id: i32,
        endpoints: Vec<VoterEndpoint>,
        config: OutboundConfig,
        traffic: Arc<PeerTraffic>,
    ) -> (Self, PeerAnswers) {
        let client_id = format!("raft-client-{node_id}");
        let peers = Peers::new(environment.clone(), config.dialer.clone(), client_id);
        let peers = Arc::new(peers.counting(traffic));
        let (answers, received) = mpsc::unbounded_channel();
        let learned = BTreeMap::new();
        (
            Self {
                environment,
                peers,
                config,
                endpoints,
                learned,
                answers,
                latest: LatestRequests::default(),
            },
            received,
        )
    }

    pub(super) fn environment(&self) -> &Environment {
        &self.environment
    }

    pub(super) fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }

    pub(super) fn config(&self) -> &OutboundConfig {
        &self.config
    }

    pub(super) fn answers(&self) -> mpsc::UnboundedSender<PeerAnswer> {
        self.answers.clone()
    }

    /// Takes note of where a node listens.
    pub(super) fn learn(&mut self, address: NodeAddress) {
        if address.id >= 0 {
            self.learned.insert(
                address.id,
                HostPort {
                    host: address.host,
                    port: address.port,
                },
            );
        }
    }

    /// Forgets the learned addresses of voters, because the new voter set is more recent.
    pub(super) fn voters_changed(&mut self, voters: &VoterSet) {
        self.learned.retain(|&id, _| voters.get(id).is_none());
    }

    /// Returns the address of a node, or of a bootstrap server's placeholder. The address that a node last reported for
    /// itself is newer than the voters' description of it.
    pub(super) fn address(&self, id: i32, voters: &VoterSet) -> Option<HostPort> {
        if id <= FIRST_BOOTSTRAP_ID {
            let index = usize::try_from(FIRST_BOOTSTRAP_ID - id).ok()?;
            return self.config.bootstrap_servers.get(index).cloned();
        }

        let endpoint = || {
            let endpoints = &voters.get(id)?.endpoints;
            endpoints
                .iter()
                .find(|endpoint| endpoint.name == self.config.listener)
                .or(endpoints.first())
        };
        let described = || {
            endpoint().map(|at| HostPort {
                host: at.host.clone(),
                port: at.port,
            })
        };
        self.learned.get(&id).cloned().or_else(described)
    }

    /// Sends a request. The answers to earlier ones to that node count no more.
    pub(super) fn send(&mut self, to: i32, request: Request, voters: &VoterSet) {
        let sent = Some(self.latest.add(to, matches!(request, Request::Fetch(_))));
        let answers = self.answers.clone();
        // The quorum awaits an answer to every request, so an unknown address is reported as a failure.
        let Some(address) = self.address(to, voters) else {
            // The loop, which holds the other end, may be gone.
            let _ = answers.send(PeerAnswer {
                from: to,
                answer: PeerResponse::Failed,
                request: sent,
            });
            return;
        };

        let peers = self.peers.clone();
        let config = self.config.clone();
        let endpoints = self.endpoints.clone();
        let environment = self.environment.clone();
        self.environment
            .spawn(TaskThread::Quorum, move || async move {
                let exchange = Exchange {
                    environment: &environment,
                    peers: &peers,
                    config: &config,
                    endpoints: &endpoints,
                    address,
                };
                let answer = exchange
                    .run(request)
                    .await
                    .unwrap_or_else(|failed| failed.report(to));
                let _ = answers.send(PeerAnswer {
                    from: to,
                    answer,
                    request: sent,
                });
            });
    }

    /// Whether an answer still counts.
    pub(super) fn is_current(&self, answer: &PeerAnswer) -> bool {
        answer
            .request
            .is_none_or(|request| self.latest.contains(answer.from, request))
    }
}

impl PeerAnswer {
    pub(super) fn snapshot_progress(from: i32) -> Self {
        Self {
            from,
            answer: PeerResponse::SnapshotProgress,
            request: None,
        }
    }
}

struct Exchange<'e> {
    environment: &'e Environment,
    peers: &'e Peers,
    config: &'e OutboundConfig,
    endpoints: &'e [VoterEndpoint],
    address: HostPort,
}

/// Why a request brought nothing.
#[derive(Debug, thiserror::Error)]
enum ExchangeError {
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("it answers {0}")]
    Refused(ErrorCode),
}

impl ExchangeError {
    fn report(&self, to: i32) -> PeerResponse {
        tracing::debug!("a request to node {to} of the metadata quorum failed: {self}");
        match self {
            Self::Peer(PeerError::Refused { .. }) => PeerResponse::Gone,
            Self::Refused(ErrorCode::INCONSISTENT_CLUSTER_ID) => PeerResponse::OtherCluster,
            _ => PeerResponse::Failed,
        }
    }
}

impl Exchange<'_> {
    async fn run(&self, request: Request) -> Result<PeerResponse, ExchangeError> {
        let cluster_id = &self.config.cluster_id;
        let refused = ExchangeError::Refused;
        match request {
            Request::Vote(request) => {
                let response = self.call(&request.to_wire(cluster_id)).await?;
                Ok(PeerResponse::Vote(
                    VoteResponse::from_wire(&response).map_err(refused)?,
                ))
            }
            Request::BeginEpoch(request) => {
                let response = self
                    .call(&request.to_wire(cluster_id, self.endpoints))
                    .await?;
                Ok(PeerResponse::BeginEpoch(
                    EpochInfo::from_begin_response(&response).map_err(refused)?,
                ))
            }
            Request::EndEpoch(request) => {
                let response = self
                    .call(&request.to_wire(cluster_id, self.endpoints))
                    .await?;
                Ok(PeerResponse::EndEpoch(
                    EpochInfo::from_end_response(&response).map_err(refused)?,
                ))
            }
            Request::Fetch(request) => {
                let bytes_max = self.config.fetch_bytes_max;
                let response = self
                    .call(&request.to_wire(cluster_id, FETCH_WAIT_MS_MAX, bytes_max))
                    .await?;
                response.error_code.check().map_err(refused)?;
                // The decoding fails only if this node is stopping.
                let decoded = DecodedFetch::new(self.environment, response).await;
                Ok(decoded.map_or(PeerResponse::Failed, |fetch| {
                    PeerResponse::Fetch(Box::new(fetch))
                }))
            }
        }
    }

    async fn call<R: klamm_protocol::Request>(
        &self,
        request: &R,
    ) -> Result<R::Response<'static>, PeerError> {
        let HostPort { host, port } = &self.address;
        self.peers
            .call(host, *port, request, self.config.request_timeout)
            .await
    }
}

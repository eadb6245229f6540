//! A controller's requests about its own vote (KIP-853): it reports changed listeners to the leader and, with
//! `controller.quorum.auto.join.enable`, asks to become a voter. With `kraft.version` 0 voters report to each
//! new leader, because the log does not store them until the level is raised.

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_quorum::role::Role;
use klamm_quorum::wire::{AddVoter, removal};
use klamm_quorum::{Quorum, ReplicaKey, VoterNode};
use klamm_text::endpoint::HostPort;

use super::outbound::Outbound;
use crate::environment::TaskThread;
use crate::peers::{PeerError, Peers};

/// Sends these requests periodically.
pub(super) struct AutoJoin {
    /// Whether this node asks to be made a voter.
    is_automatic: bool,
    period_ms: i64,
    next_ms: i64,
    /// The newest epoch whose leader knows this voter, where it is named by the settings.
    described_in: Arc<AtomicI32>,
}

/// One request to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
enum VoterChangeRequest {
    /// To have this node's description replaced.
    Update { epoch: i32 },
    /// To have the vote removed that this node had with another directory.
    Remove(ReplicaKey),
    /// To become a voter.
    Add,
}

impl AutoJoin {
    pub(super) fn new(is_automatic: bool, period_ms: i64, now_ms: i64) -> Self {
        Self {
            is_automatic,
            period_ms,
            next_ms: now_ms + period_ms,
            described_in: Arc::new(AtomicI32::new(-1)),
        }
    }

    /// Asks the leader for what is due at `now_ms`.
    pub(super) fn tick(&mut self, now_ms: i64, quorum: &Quorum, outbound: &Outbound) {
        if now_ms < self.next_ms {
            return;
        }
        self.next_ms = now_ms + self.period_ms;

        let Role::Follower(follower) = quorum.role() else {
            return;
        };
        let Some(wish) = self.wish(quorum) else {
            return;
        };
        let Some(address) = outbound.address(follower.leader_id, quorum.current_voters()) else {
            return;
        };

        let asking = VoterChangeSender {
            peers: outbound.peers().clone(),
            cluster_id: outbound.config().cluster_id.clone(),
            timeout: outbound.config().request_timeout,
            address,
            local: quorum.local().clone(),
            described_in: self.described_in.clone(),
        };
        outbound
            .environment()
            .spawn(TaskThread::Quorum, move || asking.run(wish));
    }

    fn wish(&self, quorum: &Quorum) -> Option<VoterChangeRequest> {
        let local = quorum.local();
        if quorum.kraft_version() == 0 {
            let epoch = quorum.epoch();
            let is_unknown = quorum.is_voter() && self.described_in.load(Ordering::Relaxed) < epoch;
            return is_unknown.then_some(VoterChangeRequest::Update { epoch });
        }

        match quorum.current_voters().get(local.key.id) {
            Some(voter) if voter.key == local.key => {
                (voter != local).then_some(VoterChangeRequest::Update {
                    epoch: quorum.epoch(),
                })
            }
            Some(voter) => self
                .is_automatic
                .then_some(VoterChangeRequest::Remove(voter.key)),
            None => self.is_automatic.then_some(VoterChangeRequest::Add),
        }
    }
}

struct VoterChangeSender {
    peers: Arc<Peers>,
    cluster_id: String,
    timeout: Duration,
    address: HostPort,
    local: VoterNode,
    described_in: Arc<AtomicI32>,
}

impl VoterChangeSender {
    async fn run(self, wish: VoterChangeRequest) {
        let answer = self.ask(&wish).await;
        if let (
            VoterChangeRequest::Update { epoch },
            Ok(ErrorCode::NONE | ErrorCode::UNSUPPORTED_VERSION),
        ) = (&wish, &answer)
        {
            // A leader of older software knows no more than the settings, whatever it is told.
            self.described_in.fetch_max(*epoch, Ordering::Relaxed);
        }

        match answer {
            Ok(ErrorCode::NONE) => {
                tracing::info!(
                    "the metadata quorum leader accepted this node's voter change request: {wish:?}"
                )
            }
            Ok(error) => {
                tracing::debug!(
                    "the metadata quorum leader rejected the voter change request {wish:?}: {error}"
                )
            }
            Err(error) => {
                tracing::debug!(
                    "cannot send the voter change request {wish:?} to the metadata quorum leader: {error}"
                )
            }
        }
    }

    async fn ask(&self, wish: &VoterChangeRequest) -> Result<ErrorCode, PeerError> {
        match wish {
            VoterChangeRequest::Update { epoch } => {
                let request = self.local.to_update_request(&self.cluster_id, *epoch);
                Ok(self.call(&request).await?.error_code)
            }
            VoterChangeRequest::Remove(key) => Ok(self
                .call(&removal(*key, &self.cluster_id))
                .await?
                .error_code),
            VoterChangeRequest::Add => {
                // Not until it is committed: the leader counts this node's vote for that, and this node
                // fetches meanwhile.
                let endpoints = self.local.endpoints.clone();
                let addition = AddVoter {
                    key: self.local.key,
                    endpoints,
                    ack_when_committed: false,
                };
                let timeout_ms = self.timeout.as_millis() as i32;
                Ok(self
                    .call(&addition.to_wire(&self.cluster_id, timeout_ms))
                    .await?
                    .error_code)
            }
        }
    }

    async fn call<R: klamm_protocol::Request>(
        &self,
        request: &R,
    ) -> Result<R::Response<'static>, PeerError> {
        self.peers
            .call(&self.address.host, self.address.port, request, self.timeout)
            .await
    }
}

//! Asking the share coordinator of a share partition, here or on another broker.

use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::{ShareStateKey, ShareStateResult};
use klamm_net::Backoff;
use klamm_protocol::ErrorCode;

use super::{ShareStateRequest, StateEntry};
use crate::coordinators::Coordinators;
use crate::internal_topics::SHARE_GROUP_STATE;
use crate::limits::{SHARE_COORDINATOR_ATTEMPTS_MAX, SHARE_COORDINATOR_RETRY_MS_MIN};
use crate::peers::{BatchError, PeerAddress};

impl Coordinators {
    /// Asks the share coordinator, and looks for it again while it moves, loads or cannot be reached.
    ///
    /// # Errors
    /// The coordinator's error, or the reason why there is no coordinator.
    pub(crate) async fn ask_share_coordinator(
        self: &Arc<Self>,
        key: &ShareStateKey,
        request: ShareStateRequest,
    ) -> ShareStateResult {
        let mut backoff = Backoff::unlimited(Duration::from_millis(SHARE_COORDINATOR_RETRY_MS_MIN));
        for _ in 1..SHARE_COORDINATOR_ATTEMPTS_MAX {
            match self.ask_share_coordinator_once(key, &request).await {
                Err(error) if is_retriable(error) => {}
                result => return result,
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
        self.ask_share_coordinator_once(key, &request).await
    }

    async fn ask_share_coordinator_once(
        self: &Arc<Self>,
        key: &ShareStateKey,
        request: &ShareStateRequest,
    ) -> ShareStateResult {
        if self
            .node()
            .image()
            .topics
            .by_name(SHARE_GROUP_STATE)
            .is_none()
        {
            self.create_state_topic().await;
        }

        let index = self
            .share_states()
            .partition_for(&key.coordinator_key(), &self.node().image());
        let (leader_id, endpoint) = {
            let image = self.node().image();
            let topic = image
                .topics
                .by_name(SHARE_GROUP_STATE)
                .ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
            let leader_id = topic
                .partition(index)
                .map_or(-1, |partition| partition.leader);
            let leader = image.cluster.broker(leader_id);
            (
                leader_id,
                leader
                    .and_then(|leader| leader.endpoint(self.node().inter_broker_listener()))
                    .cloned(),
            )
        };

        if leader_id == self.node().node_id() {
            return self.share_states().call(self.node(), key, request).await;
        }
        let endpoint = endpoint.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
        let address = PeerAddress {
            host: endpoint.host,
            port: endpoint.port,
        };
        let class = (request.api(), key.group_id.clone());
        let entry = StateEntry {
            key: key.clone(),
            request: request.clone(),
        };
        match self.outbound.share_states.call(address, class, entry).await {
            Ok(result) => result,
            Err(BatchError::Omitted) => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
            Err(error) => {
                tracing::debug!("a share coordinator is not responding: {error}");
                Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)
            }
        }
    }

    /// All partitions of the first share group need the topic at once, so they share one attempt.
    async fn create_state_topic(self: &Arc<Self>) {
        let creation = &self.outbound.state_topic_creation;
        if let Ok(_creating) = creation.try_lock() {
            self.create_topics_automatically(vec![SHARE_GROUP_STATE.to_owned()])
                .await;
        } else {
            drop(creation.lock().await);
        }
    }
}

fn is_retriable(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NOT_COORDINATOR
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
    )
}

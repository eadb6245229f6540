//! Klamm's own requests, in the old spelling for a node that does not offer them.

use klamm_protocol::extensions::{
    AlterCopiesRequest, AlterScramKeysRequest, AlterScramKeysResponse, DescribeNodeRequest,
    DescribeNodeResponse, DescribeScramKeysRequest, DescribeScramKeysResponse, HoldCommitsRequest,
    MirrorCommitRequest, MirrorCommitResponse, old_spellings,
};
use klamm_protocol::{ApiKey, ErrorCode};

use crate::{BrokerConnection, RequestError};

/// Returns whether the node has offered a version of this request that the client knows.
pub fn offers(node: &BrokerConnection, api: ApiKey) -> bool {
    node.0.version_of(api).is_ok()
}

/// Commits offsets of copies at the group's coordinator.
pub async fn mirror_commit(
    coordinator: &BrokerConnection,
    request: &MirrorCommitRequest<'_>,
) -> Result<MirrorCommitResponse, RequestError> {
    if offers(coordinator, ApiKey::MirrorCommit) {
        return coordinator.call(request).await;
    }
    let old = old_spellings::mirror_commit::request(request);
    coordinator
        .call(&old)
        .await
        .map(old_spellings::mirror_commit::read_response)
}

/// Asks a node for one of its facts. Apache Kafka answers with an empty document.
pub async fn describe_node(
    node: &BrokerConnection,
    request: &DescribeNodeRequest<'_>,
) -> Result<DescribeNodeResponse<'static>, RequestError> {
    if offers(node, ApiKey::DescribeNode) {
        return node.call(request).await;
    }
    let old = old_spellings::describe_node::request(request);
    node.call(&old)
        .await
        .map(old_spellings::describe_node::read_response)
}

/// Asks for the stored keys of all SCRAM users. Apache Kafka refuses.
pub async fn describe_scram_keys(
    node: &BrokerConnection,
) -> Result<DescribeScramKeysResponse<'static>, RequestError> {
    if offers(node, ApiKey::DescribeScramKeys) {
        return node.call(&DescribeScramKeysRequest::default()).await;
    }
    let old = old_spellings::describe_scram_keys::request();
    node.call(&old)
        .await
        .map(old_spellings::describe_scram_keys::read_response)
}

/// Stores the keys of SCRAM users. Apache Kafka refuses.
pub async fn alter_scram_keys(
    node: &BrokerConnection,
    request: &AlterScramKeysRequest<'_>,
) -> Result<AlterScramKeysResponse<'static>, RequestError> {
    if offers(node, ApiKey::AlterScramKeys) {
        return node.call(request).await;
    }
    let old = old_spellings::alter_scram_keys::request(request);
    node.call(&old)
        .await
        .map(old_spellings::alter_scram_keys::read_response)
}

/// Asks a broker to delay the commits of its transactions for at most this long; 0 ends the delay. A node that does
/// not offer the request answers `UNSUPPORTED_VERSION`.
pub async fn hold_commits(
    broker: &BrokerConnection,
    duration_ms: i32,
) -> Result<ErrorCode, RequestError> {
    if !offers(broker, ApiKey::HoldCommits) {
        return Ok(ErrorCode::UNSUPPORTED_VERSION);
    }
    Ok(broker
        .call(&HoldCommitsRequest { duration_ms })
        .await?
        .error_code)
}

/// Starts a broker's scrub, or accepts the losses of its copies. A node that does not offer the request answers
/// `UNSUPPORTED_VERSION`.
pub async fn alter_copies(
    broker: &BrokerConnection,
    request: &AlterCopiesRequest,
) -> Result<ErrorCode, RequestError> {
    if !offers(broker, ApiKey::AlterCopies) {
        return Ok(ErrorCode::UNSUPPORTED_VERSION);
    }
    Ok(broker.call(request).await?.error_code)
}

//! Klamm's own requests, and what they return from a node that does not offer them, such as Apache Kafka's.

use klamm_protocol::extensions::{
    AlterCopiesRequest, DescribeNodeRequest, DescribeNodeResponse, DescribeScramKeysRequest,
    DescribeScramKeysResponse, HoldCommitsRequest,
};
use klamm_protocol::{ApiKey, ErrorCode};

use crate::{BrokerConnection, RequestError};

/// Returns whether the node has offered a version of this request that the client knows.
pub fn offers(node: &BrokerConnection, api: ApiKey) -> bool {
    node.0.version_of(api).is_ok()
}

/// Asks a node for one of its facts. A node that does not offer the request has an empty document.
pub async fn describe_node(
    node: &BrokerConnection,
    request: &DescribeNodeRequest<'_>,
) -> Result<DescribeNodeResponse<'static>, RequestError> {
    if !offers(node, ApiKey::DescribeNode) {
        return Ok(DescribeNodeResponse::default());
    }
    node.call(request).await
}

/// Asks for the stored keys of all SCRAM users. A node that does not offer the request answers
/// `UNSUPPORTED_VERSION`.
pub async fn describe_scram_keys(
    node: &BrokerConnection,
) -> Result<DescribeScramKeysResponse<'static>, RequestError> {
    if !offers(node, ApiKey::DescribeScramKeys) {
        return Ok(DescribeScramKeysResponse {
            error_code: ErrorCode::UNSUPPORTED_VERSION,
            ..DescribeScramKeysResponse::default()
        });
    }
    node.call(&DescribeScramKeysRequest::default()).await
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

//! The throttle time in a response that is already encoded.
//!
//! A request's cost is known only once its response is written, and the response to a forwarded request
//! arrives as bytes. Most responses begin with the field, so it is changed in place.

use klamm_protocol::messages::{
    ApiVersionsResponse, CreateDelegationTokenResponse, DescribeDelegationTokenResponse,
    ExpireDelegationTokenResponse, OffsetDeleteResponse, ProduceResponse,
    RenewDelegationTokenResponse,
};
use klamm_protocol::{ApiKey, Decode, Encode, Reader, Writer, frame, header};

use crate::response::Response;

/// Raises the throttle time to at least `wait_ms`, and returns it. `None` if the response has none.
pub(crate) fn raise(response: &mut Response, version: i16, wait_ms: i32) -> Option<i32> {
    let api = response.api;
    if version < first_version(api)? {
        return None;
    }

    // A Produce with acks=0 that has had to wait ends with an empty response.
    let mut reader = Reader::new(response.bytes.get(frame::PREFIX_LEN..)?);
    header::decode_response(&mut reader, api, version).ok()?;
    let start = frame::PREFIX_LEN + reader.position();
    let body = &mut response.bytes[start..];

    // A response that does not begin with the field is decoded and encoded again.
    macro_rules! rewrite {
        ($response:ident) => {{
            let mut message = $response::decode(&mut Reader::new(body), version).ok()?;
            let raised = message.throttle_time_ms.max(wait_ms);
            message.throttle_time_ms = raised;
            let mut writer = Writer::new();
            message.encode(&mut writer, version).ok()?;
            // A newer controller may have sent tagged fields, which decoding drops. Such a response stays as it is.
            if writer.as_bytes().len() == body.len() {
                body.copy_from_slice(writer.as_bytes());
            }
            Some(raised)
        }};
    }

    match api {
        ApiKey::Produce => rewrite!(ProduceResponse),
        ApiKey::ApiVersions => rewrite!(ApiVersionsResponse),
        ApiKey::OffsetDelete => rewrite!(OffsetDeleteResponse),
        ApiKey::CreateDelegationToken => rewrite!(CreateDelegationTokenResponse),
        ApiKey::RenewDelegationToken => rewrite!(RenewDelegationTokenResponse),
        ApiKey::ExpireDelegationToken => rewrite!(ExpireDelegationTokenResponse),
        ApiKey::DescribeDelegationToken => rewrite!(DescribeDelegationTokenResponse),
        _ => {
            let field = body.first_chunk_mut()?;
            let raised = i32::from_be_bytes(*field).max(wait_ms);
            *field = raised.to_be_bytes();
            Some(raised)
        }
    }
}

/// Returns the first version whose response has a throttle time. The golden test `throttles` holds this
/// table against the schema.
fn first_version(api: ApiKey) -> Option<i16> {
    use ApiKey as A;
    match api {
        A::SaslHandshake
        | A::SaslAuthenticate
        | A::WriteTxnMarkers
        | A::Vote
        | A::BeginQuorumEpoch
        | A::EndQuorumEpoch
        | A::DescribeQuorum
        | A::Envelope
        | A::InitializeShareGroupState
        | A::ReadShareGroupState
        | A::WriteShareGroupState
        | A::DeleteShareGroupState
        | A::ReadShareGroupStateSummary => None,
        A::ApiVersions
        | A::FindCoordinator
        | A::Heartbeat
        | A::LeaveGroup
        | A::SyncGroup
        | A::DescribeGroups
        | A::ListGroups => Some(1),
        A::JoinGroup | A::ListOffsets => Some(2),
        A::Metadata | A::OffsetCommit | A::OffsetFetch => Some(3),
        _ => Some(0),
    }
}

//! Which pool of the memory budget a request draws on, judged by its first bytes.

use klamm_protocol::{ApiKey, Reader, header};
use klamm_security::acl::Operation;

use crate::broker::Broker;
use crate::limits::{LIGHT_RECORDS_BYTES_MAX, UNCOUNTED_REQUEST_BYTES_MAX};
use crate::memory_budget::Share;
use crate::security::authorization::Resource;
use crate::security::peer::{ListenerRole, Peer};

/// From this version on, a Fetch has its replica id at its end.
const FETCH_REPLICA_STATE_SINCE: i16 = 15;
/// From this version on, only brokers send AddPartitionsToTxn.
const BATCHED_TRANSACTIONS_SINCE: i16 = 4;

/// Returns the share of a request of `size` bytes that begins with `received`.
pub(super) fn share_of(broker: &Broker, peer: &Peer, size: usize, received: &[u8]) -> Share {
    if peer.session.awaits_login() {
        Share::Logins
    } else if size > LIGHT_RECORDS_BYTES_MAX {
        Share::HugeRequests
    } else if peer.role == ListenerRole::Controller {
        Share::ControllerRequests
    } else if is_from_broker(broker, peer, received) {
        Share::BrokerRequests
    } else if size > UNCOUNTED_REQUEST_BYTES_MAX {
        Share::LargeRequests
    } else {
        Share::SmallRequests
    }
}

/// Whether replication, transactions or share groups depend on the request.
///
/// Without an authorizer, a client can pose as a broker. That gains it no memory, since brokers have a pool too.
fn is_from_broker(broker: &Broker, peer: &Peer, received: &[u8]) -> bool {
    let is_other_broker =
        |id| id != broker.node_id() && broker.image().cluster.broker(id).is_some();

    *peer.listener == *broker.inter_broker_listener()
        && (peer.meter.is_follower() || claims_broker(received, is_other_broker))
        && broker
            .security()
            .may_see(peer, Operation::ClusterAction, Resource::Cluster)
}

/// Whether only brokers send such a request, or it names another broker as its sender.
fn claims_broker(received: &[u8], is_other_broker: impl Fn(i32) -> bool) -> bool {
    let mut body = Reader::request(received);
    let Ok((api, header)) = header::decode_request(&mut body) else {
        return false;
    };

    let version = header.request_api_version;
    match api {
        ApiKey::Fetch if version >= FETCH_REPLICA_STATE_SINCE => header
            .client_id
            .as_deref()
            .and_then(broker_in_client_id)
            .is_some_and(is_other_broker),
        // These begin with the replica id.
        ApiKey::Fetch | ApiKey::ListOffsets | ApiKey::OffsetForLeaderEpoch => {
            body.i32().is_ok_and(is_other_broker)
        }
        ApiKey::AddPartitionsToTxn => version >= BATCHED_TRANSACTIONS_SINCE,
        ApiKey::RelayPointers
        | ApiKey::WriteTxnMarkers
        | ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState => true,
        _ => false,
    }
}

/// The fetchers of Kafka and of Klamm have client ids such as `broker-2-fetcher-0`. Klamm's other requests have
/// the bare node id.
fn broker_in_client_id(client_id: &str) -> Option<i32> {
    let named = client_id.strip_prefix("broker-").unwrap_or(client_id);
    named.split('-').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use klamm_protocol::Writer;

    use super::*;

    /// Broker 2 is the only other broker.
    fn claims(api: ApiKey, version: i16, client_id: &str, first_field: i32) -> bool {
        let mut writer = Writer::appending_to(Vec::new());
        header::encode_request(&mut writer, api, version, 0, Some(client_id)).unwrap();
        let (mut received, _) = writer.into_parts();
        received.extend(first_field.to_be_bytes());
        claims_broker(&received, |id| id == 2)
    }

    #[test]
    fn a_fetch_is_a_brokers_only_if_it_names_one() {
        assert!(claims(ApiKey::Fetch, 12, "", 2));
        assert!(!claims(ApiKey::Fetch, 12, "broker-2-fetcher-0", -1));
        assert!(!claims(ApiKey::Fetch, 12, "", 0));

        assert!(claims(ApiKey::Fetch, 17, "broker-2-fetcher-0", 500));
        assert!(claims(ApiKey::Fetch, 17, "broker-2-catch-up-fetcher", 500));
        assert!(!claims(ApiKey::Fetch, 17, "consumer-2", 2));
        assert!(!claims(ApiKey::Fetch, 17, "broker-7-fetcher-0", 2));
    }

    #[test]
    fn the_other_requests_of_clients_are_not_a_brokers() {
        assert!(!claims(ApiKey::ListOffsets, 7, "", -1));
        assert!(!claims(ApiKey::AddPartitionsToTxn, 3, "", 2));
        assert!(!claims(ApiKey::Produce, 9, "broker-2-fetcher-0", 2));
        assert!(claims(ApiKey::OffsetForLeaderEpoch, 3, "", 2));
        assert!(claims(ApiKey::WriteTxnMarkers, 1, "", 0));
    }
}

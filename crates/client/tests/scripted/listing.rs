//! Listings that the admin client collects from all brokers, while the cluster changes.

use std::sync::atomic::{AtomicBool, Ordering};

use klamm_client::{Admin, AdminConfig, TransactionFilter};
use klamm_protocol::ApiKey;
use klamm_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use klamm_protocol::messages::list_groups_response::ListedGroup;
use klamm_protocol::messages::list_transactions_response::TransactionState;
use klamm_protocol::messages::{
    DescribeClusterResponse, ListGroupsResponse, ListTransactionsResponse,
};

use crate::scripted::fake_broker::{FakeCluster, IncomingRequest, Reply, metadata};

/// Each id with its coordinator, after `moved` has gone from broker 1 to broker 2.
const COORDINATORS: [(&str, i32); 3] = [("first", 1), ("moved", 2), ("second", 2)];

#[tokio::test]
async fn an_id_whose_coordinator_moves_is_listed_once() {
    let cluster = FakeCluster::start(2, 1, respond).await;
    assert_listings(&cluster).await;
}

#[tokio::test]
async fn a_broker_that_the_cached_metadata_lacks_is_listed() {
    let is_registered = AtomicBool::new(false);
    let cluster = FakeCluster::start(2, 1, move |request| match request.key {
        ApiKey::Metadata if !is_registered.swap(true, Ordering::Relaxed) => {
            Some(Reply::answer(metadata(&request.ports[..1], 1, |_| (1, 0))))
        }
        _ => respond(request),
    })
    .await;
    assert_listings(&cluster).await;
}

async fn assert_listings(cluster: &FakeCluster) {
    let servers = cluster.bootstrap();
    let config = AdminConfig::from_properties([("bootstrap.servers", servers.as_str())]);
    let admin = Admin::new(config.expect("valid"));

    let filter = TransactionFilter::default();
    let transactions = admin.list_transactions(&filter).await.expect("listed");
    let coordinators: Vec<_> = transactions
        .iter()
        .map(|listing| (listing.transactional_id.as_str(), listing.coordinator))
        .collect();
    assert_eq!(coordinators, COORDINATORS);

    let groups = admin.list_groups(&[], &[]).await.expect("listed");
    let coordinators: Vec<_> = groups
        .iter()
        .map(|listing| (listing.id.as_str(), listing.coordinator))
        .collect();
    assert_eq!(coordinators, COORDINATORS);
}

fn respond(request: &IncomingRequest) -> Option<Reply> {
    let ids = match request.broker {
        1 => ["moved", "first"],
        _ => ["second", "moved"],
    };

    match request.key {
        ApiKey::DescribeCluster => {
            let broker = |(broker_id, port): (i32, &u16)| DescribeClusterBroker {
                broker_id,
                host: "127.0.0.1".into(),
                port: i32::from(*port),
                ..Default::default()
            };
            Some(Reply::answer(DescribeClusterResponse {
                brokers: (1..).zip(&request.ports).map(broker).collect(),
                ..Default::default()
            }))
        }
        ApiKey::ListTransactions => {
            let states = ids.map(|id| TransactionState {
                transactional_id: id.into(),
                ..Default::default()
            });
            Some(Reply::answer(ListTransactionsResponse {
                transaction_states: states.into(),
                ..Default::default()
            }))
        }
        ApiKey::ListGroups => {
            let groups = ids.map(|id| ListedGroup {
                group_id: id.into(),
                ..Default::default()
            });
            Some(Reply::answer(ListGroupsResponse {
                groups: groups.into(),
                ..Default::default()
            }))
        }
        _ => None,
    }
}

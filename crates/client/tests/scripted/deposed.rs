//! Clients of three brokers, the first of which is cut off from the others and is their bootstrap server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_client::{
    Consumer, ConsumerConfig, ErrorCode, GroupMetadata, GroupOffset, TopicPartition,
};
use klamm_protocol::ApiKey;
use klamm_protocol::messages::find_coordinator_response::Coordinator;
use klamm_protocol::messages::{FindCoordinatorResponse, OffsetFetchRequest};

use crate::scripted::fake_broker::{FakeCluster, Reply, TOPIC, metadata};
use crate::scripted::grouping::{offset_commit, offset_fetch};

/// Broker 1 names itself as coordinator, answers from memory, and completes no commit. The others name
/// broker 2 and have fenced broker 1.
async fn cut_cluster(is_cut: Arc<AtomicBool>) -> FakeCluster {
    FakeCluster::start(3, 1, move |request| {
        let is_cut = is_cut.load(Ordering::Relaxed);
        let has_moved = is_cut && request.broker != 1;
        match request.key {
            ApiKey::FindCoordinator => {
                let coordinators = vec![Coordinator {
                    node_id: 1 + i32::from(has_moved),
                    ..Default::default()
                }];
                Some(Reply::answer(FindCoordinatorResponse {
                    coordinators,
                    ..Default::default()
                }))
            }
            ApiKey::Metadata if has_moved => {
                let mut answer = metadata(&request.ports, 1, |_| (2, 1));
                answer.brokers.remove(0);
                Some(Reply::answer(answer))
            }
            ApiKey::OffsetFetch => Some(offset_fetch()),
            ApiKey::OffsetCommit if is_cut && !has_moved => {
                Some(offset_commit(ErrorCode::REQUEST_TIMED_OUT))
            }
            ApiKey::OffsetCommit => Some(offset_commit(ErrorCode::NONE)),
            _ => None,
        }
    })
    .await
}

fn consumer(cluster: &FakeCluster) -> Consumer {
    let servers = cluster.bootstrap();
    let settings = [
        ("bootstrap.servers", servers.as_str()),
        ("group.id", "g"),
        ("retry.backoff.ms", "1"),
    ];
    Consumer::new(ConsumerConfig::from_properties(settings).unwrap()).unwrap()
}

fn brokers(cluster: &FakeCluster, key: ApiKey) -> Vec<i32> {
    cluster
        .received(key)
        .iter()
        .map(|request| request.broker)
        .collect()
}

#[tokio::test]
async fn offsets_are_read_where_they_were_committed_by_all_that_share_a_coordinator() {
    let is_cut = Arc::new(AtomicBool::new(false));
    let cluster = cut_cluster(Arc::clone(&is_cut)).await;
    let (committer, reader) = (consumer(&cluster), consumer(&cluster));
    reader.share_coordinators(&committer);
    let partitions = [TopicPartition::new(TOPIC, 0)];
    let offsets = BTreeMap::from([(partitions[0].clone(), GroupOffset::new(7))]);
    committer.commit_offsets(&offsets).await.unwrap();
    reader.committed(&partitions).await.unwrap();
    is_cut.store(true, Ordering::Relaxed);
    committer.commit_offsets(&offsets).await.unwrap();
    for _ in 0..3 {
        committer.committed(&partitions).await.unwrap();
        reader.committed(&partitions).await.unwrap();
    }
    assert_eq!(brokers(&cluster, ApiKey::OffsetCommit), [1, 1, 2]);
    assert_eq!(
        brokers(&cluster, ApiKey::OffsetFetch),
        [1, 2, 2, 2, 2, 2, 2]
    );
}

#[tokio::test]
async fn a_bootstrap_server_that_is_fenced_leaves_the_turn() {
    let cluster = cut_cluster(Arc::new(AtomicBool::new(true))).await;
    let admin = consumer(&cluster).admin();
    let mut leaders = Vec::new();
    for _ in 0..20 {
        leaders.extend(admin.list_topics(false).await.unwrap()[0].partitions[0].leader);
    }
    assert_eq!((leaders[0], leaders[10]), (1, 2));
    assert!(!brokers(&cluster, ApiKey::Metadata)[10..].contains(&1));
}

#[tokio::test]
async fn a_member_names_itself_when_it_asks_for_offsets() {
    let cluster = cut_cluster(Arc::default()).await;
    let mut member = GroupMetadata::new("g");
    member.generation = 5;
    member.member_id = "m".into();
    consumer(&cluster)
        .admin()
        .list_group_offsets_as(&member, &[TopicPartition::new(TOPIC, 0)])
        .await
        .unwrap();
    let received = cluster.received(ApiKey::OffsetFetch);
    let asked = &received[0].decode::<OffsetFetchRequest<'_>>().groups[0];
    assert_eq!(
        (asked.member_id.as_deref(), asked.member_epoch),
        (Some("m"), 5)
    );
}

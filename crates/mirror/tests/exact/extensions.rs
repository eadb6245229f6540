//! Klamm's extensions are offered only to its own clients, and need permissions.

use klamm_client::*;
use klamm_harness::waiting::becomes;
use klamm_protocol::ApiKey;
use klamm_protocol::extensions::alter_scram_keys_request::UpsertedKeys;
use klamm_protocol::extensions::*;
use klamm_protocol::messages::ApiVersionsRequest;
use klamm_records::{MirrorAction, MirrorWrite};

use crate::exact::clusters::*;

const SECURED: [(&str, &str); 2] = [
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("allow.everyone.if.no.acl.found", "true"),
];

#[tokio::test]
async fn only_klamms_clients_are_offered_the_extensions() {
    let site = Site::start(1, &[]);
    let node = site.admin.connection(None).await.unwrap();
    let offered = async |software: &'static str, version| {
        let request = ApiVersionsRequest {
            client_software_name: software.into(),
            client_software_version: "1".into(),
            ..Default::default()
        };
        let frame = node
            .send(&request, version)
            .await
            .unwrap()
            .response()
            .await
            .unwrap();
        let keys = frame.decode::<ApiVersionsRequest<'_>>().unwrap().api_keys;
        let keys = keys
            .iter()
            .map(|api| ApiKey::from_i16(api.api_key).unwrap());
        keys.filter(|key| !ApiKey::ALL.contains(key))
            .collect::<Vec<_>>()
    };
    // Only the controllers' listener serves the reports of sick brokers.
    let of_brokers = ApiKey::EXTENSIONS
        .iter()
        .copied()
        .filter(|key| *key != ApiKey::ReportHealth);
    assert_eq!(offered("klamm", 4).await, Vec::from_iter(of_brokers));
    assert_eq!(offered("apache-kafka-java", 4).await, []);
    assert_eq!(offered("klamm-proxy", 4).await, []);
    assert_eq!(
        offered("klamm", 2).await,
        [],
        "this version carries no name"
    );
}

#[tokio::test]
async fn the_extensions_are_served_only_with_their_permissions() {
    let (a, b) = (Site::start(1, &[]), Site::start(1, &SECURED));
    a.create("t", &[], "a").await;
    mirroring(mirrors(&a, &b, &[]), until_same(&a, &b, "t")).await;
    let topic = b
        .admin
        .describe_topics(["t"])
        .await
        .unwrap()
        .remove(0)
        .1
        .unwrap();
    let (topic_id, node_id) = (topic.id, topic.partitions[0].leader.unwrap());
    let node = b.admin.connection(Some(node_id)).await.unwrap();
    // The group's coordinator has to be loaded.
    b.admin.list_group_offsets("g", None).await.unwrap();

    let action = MirrorAction::Append {
        end_offset: 1,
        log_start_offset: 0,
        batches: Vec::new().into(),
    };
    let write = Some(
        MirrorWrite {
            mirror_epoch: 1,
            action,
        }
        .encode(Compression::None.into())
        .into(),
    );
    let partitions = vec![mirror_write_request::PartitionWrite { index: 0, write }];
    let topics = vec![mirror_write_request::TopicWrites {
        topic_id,
        partitions,
    }];
    let write = MirrorWriteRequest {
        timeout_ms: 30_000,
        topics,
    };
    let commit = |mirror_epoch| {
        let partitions = vec![mirror_commit_request::PartitionOffset {
            mirror_epoch,
            ..Default::default()
        }];
        let topics = vec![mirror_commit_request::TopicOffsets {
            topic_id,
            partitions,
        }];
        MirrorCommitRequest {
            group_id: "g".into(),
            topics,
        }
    };
    let partitions = vec![list_record_times_request::PartitionOffset {
        index: 0,
        offset: 0,
    }];
    let topics = vec![list_record_times_request::TopicOffsets {
        name: "t".into(),
        partitions,
    }];
    let times = ListRecordTimesRequest { topics };
    let events = DescribeNodeRequest {
        node_id,
        fact: facts::EVENTS.into(),
    };
    let keys = UpsertedKeys {
        user: "shop".into(),
        mechanism: 1,
        iterations: 4096,
        salt: vec![1; 16].into(),
        stored_key: vec![2; 32].into(),
        server_key: vec![3; 32].into(),
    };
    let alter = AlterScramKeysRequest {
        credentials: vec![keys],
    };
    let describe = DescribeScramKeysRequest::default();

    let written = node.call(&write).await.unwrap();
    assert_eq!(written.topics[0].partitions[0].log_end_offset, 1);
    for (epoch, code) in [
        (1, ErrorCode::NONE),
        (2, ErrorCode::FENCED_LEADER_EPOCH),
        (-1, ErrorCode::FENCED_LEADER_EPOCH),
    ] {
        let answer = node.call(&commit(epoch)).await.unwrap();
        assert_eq!(answer.topics[0].partitions[0].error_code, code);
    }
    let found = node.call(&times).await.unwrap();
    assert!(found.topics[0].partitions[0].timestamp > 0, "{found:?}");
    assert!(node.call(&events).await.unwrap().document.starts_with(b"["));
    let altered = node.call(&alter).await.unwrap();
    assert_eq!(altered.results[0].error_code, ErrorCode::NONE);
    becomes(1, async || {
        node.call(&describe).await.unwrap().credentials.len()
    })
    .await;
    let stored = node.call(&describe).await.unwrap();
    assert_eq!(
        [
            &*stored.credentials[0].stored_key,
            &*stored.credentials[0].server_key
        ],
        [[2; 32], [3; 32]]
    );

    // An ACL for another user takes all rights on a resource from this one.
    let resources = [
        (AclResourceType::Topic, "t"),
        (AclResourceType::Cluster, "kafka-cluster"),
    ];
    let acls = resources.map(|(kind, name)| {
        let resource = (kind, PatternType::Literal, name);
        Acl::new(
            Permission::Allow,
            Principal::user("other"),
            "*",
            AclOperation::All,
            resource,
        )
    });
    b.admin.create_acls(&acls).await.unwrap();
    let (of_topic, of_cluster) = (
        ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    );
    becomes(of_cluster, async || {
        node.call(&events).await.unwrap().error_code
    })
    .await;
    let written = node.call(&write).await.unwrap();
    let committed = node.call(&commit(1)).await.unwrap();
    let found = node.call(&times).await.unwrap();
    assert_eq!(written.topics[0].partitions[0].error_code, of_topic);
    assert_eq!(committed.topics[0].partitions[0].error_code, of_topic);
    assert_eq!(found.topics[0].partitions[0].error_code, of_topic);
    let described = node.call(&events).await.unwrap();
    let altered = node.call(&alter).await.unwrap();
    let stored = node.call(&describe).await.unwrap();
    assert_eq!(
        [
            described.error_code,
            altered.results[0].error_code,
            stored.error_code
        ],
        [of_cluster; 3]
    );
    assert!(described.document.is_empty() && stored.credentials.is_empty());
}

//! Nothing but its mirror changes a copy, and a mirror destroys nothing by mistake.

use std::collections::BTreeMap;

use klamm_client::unstable::{Write, send_mirror_writes};
use klamm_client::*;
use klamm_harness::waiting::{becomes, until_async};
use klamm_metadata::mirror_state::MIRROR_STATE;
use klamm_protocol::extensions::MirrorCommitRequest;
use klamm_protocol::extensions::mirror_commit_request::{PartitionOffset, TopicOffsets};
use klamm_records::{BatchBuilder, MirrorAction, MirrorWrite, NewRecord};

use crate::exact::clusters::*;

/// Appends one record to `t` as a mirror of that epoch would.
async fn append(site: &Site, mirror_epoch: i32, end_offset: i64, offset: i64) -> ErrorCode {
    let mut batch = BatchBuilder::new(offset);
    batch.append(&NewRecord {
        value: Some(b"lost"),
        ..NewRecord::default()
    });
    let action = MirrorAction::Append {
        end_offset,
        log_start_offset: 0,
        batches: batch.build().into(),
    };
    let bytes = MirrorWrite {
        mirror_epoch,
        action,
    }
    .encode(Compression::None.into());
    let topic = site
        .admin
        .describe_topics(["t"])
        .await
        .unwrap()
        .remove(0)
        .1
        .unwrap();
    let writes = vec![Write {
        topic_id: topic.id,
        partition: 0,
        bytes,
    }];
    let leader = site
        .admin
        .connection(topic.partitions[0].leader)
        .await
        .unwrap();
    let sent = send_mirror_writes(&leader, writes, 30_000).await.unwrap();
    sent.outcomes()
        .await
        .unwrap()
        .remove(0)
        .err()
        .unwrap_or_default()
}

fn acl(principal: &str, operation: AclOperation, permission: Permission) -> Acl {
    Acl::new(
        permission,
        Principal::user(principal),
        "*",
        operation,
        (AclResourceType::Topic, PatternType::Literal, "t"),
    )
}

#[tokio::test]
async fn a_copy_refuses_producers_and_stale_mirrors() {
    let (a, b) = Site::pair();
    a.create("t", &[], "a").await;
    mirroring(mirrors(&a, &b, &[]), until_same(&a, &b, "t")).await;
    assert!(
        b.write("t", "x")
            .await
            .unwrap_err()
            .to_string()
            .contains("read-only copy from cluster A")
    );
    let deleted = b
        .admin
        .delete_records(&BTreeMap::from([(first("t"), None)]))
        .await
        .unwrap()
        .remove(0)
        .1;
    assert_eq!(deleted.unwrap_err().code, ErrorCode::POLICY_VIOLATION);
    assert_eq!(b.setting("t", MIRROR_STATE).await, None);
    assert_eq!(
        b.set("t", MIRROR_STATE, ConfigChange::Delete)
            .await
            .unwrap_err()
            .code,
        ErrorCode::INVALID_CONFIG
    );
    assert_eq!(append(&a, 0, 1, 1).await, ErrorCode::FENCED_LEADER_EPOCH);
    for (end_offset, offset) in [(0, 1), (2, 2), (1, 0), (1, i64::MAX), (i64::MIN, i64::MIN)] {
        assert_eq!(
            append(&b, 1, end_offset, offset).await,
            ErrorCode::OFFSET_OUT_OF_RANGE
        );
    }

    forward(&a, &b).promote(PLANNED).await.unwrap();
    assert_eq!(append(&b, 1, 2, 2).await, ErrorCode::FENCED_LEADER_EPOCH);
    assert_eq!(append(&b, 3, 2, 2).await, ErrorCode::POLICY_VIOLATION);

    // The group's coordinator has to be loaded.
    b.admin.list_group_offsets("g", None).await.unwrap();
    let described = b.admin.describe_topics(["t"]).await.unwrap().remove(0).1;
    let stale = MirrorCommitRequest {
        group_id: "g".into(),
        topics: vec![TopicOffsets {
            topic_id: described.unwrap().id,
            partitions: vec![PartitionOffset {
                mirror_epoch: 1,
                ..Default::default()
            }],
        }],
    };
    let node = b.admin.connection(None).await.unwrap();
    let committed = node.call(&stale).await.unwrap();
    assert_eq!(
        committed.topics[0].partitions[0].error_code,
        ErrorCode::FENCED_LEADER_EPOCH
    );
}

#[tokio::test]
async fn a_tail_that_the_source_lost_stops_the_copy_until_it_may_be_saved() {
    let (a, mut b) = (Site::start(1, &[]), Site::start(3, &[]));
    a.create("t", &[], "a").await;
    mirroring(mirrors(&a, &b, &[]), until_same(&a, &b, "t")).await;
    // An unclean election leaves the same picture: the source has other records at the copy's last offset.
    assert_eq!(append(&b, 1, 1, 1).await, ErrorCode::NONE);
    a.write("t", "b").await.unwrap();
    a.write("t", "c").await.unwrap();
    let observer = forward(&a, &b);
    let is_reported = async || {
        observer
            .report()
            .await
            .unwrap()
            .status
            .problems
            .concat()
            .contains("t-0: diverged")
    };
    mirroring(
        mirrors(&a, &b, &[]),
        until_async("the problem is reported", is_reported),
    )
    .await;
    assert_eq!(b.read("t", "new").await, "a lost");

    mirroring(
        mirrors(&a, &b, &[("klamm.exact.follow.truncation", "true")]),
        until_same(&a, &b, "t"),
    )
    .await;
    assert_eq!(b.read("t.diverged.2", "new").await, "lost");
    let leader = b.admin.list_topics(false).await.unwrap()[0].partitions[0]
        .leader
        .unwrap();
    b.cluster.stop_node(leader).unwrap();
    until_same(&a, &b, "t").await;
}

#[tokio::test]
async fn topics_of_the_target_and_kept_copies_are_not_touched() {
    let (a, b) = Site::pair();
    a.create("own", &[], "theirs").await;
    b.create("own", &[], "ours").await;
    a.create("t", &[], "kept").await;
    mirroring(mirrors(&a, &b, &[]), async {
        until_same(&a, &b, "t").await;
        // A source without any of its topics looks like one that lost its disks.
        a.admin.delete_topics(["t", "own"]).await.unwrap();
        a.create("own", &[], "theirs").await;
        a.create("u", &[], "later").await;
        until_same(&a, &b, "u").await;
    })
    .await;
    let report = forward(&a, &b).promote(PLANNED).await.unwrap();
    assert!(
        report.status.skipped[0]
            .reason
            .contains("is not a copy of it"),
        "{report:?}"
    );
    assert_eq!(
        [b.read("own", "new").await, b.read("t", "new").await],
        ["ours", "kept"]
    );
}

#[tokio::test]
async fn acls_are_copied_and_a_lost_right_is_no_deletion() {
    let secured = [
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let (a, b) = (Site::start(1, &secured), Site::start(1, &secured));
    a.create("t", &[], "a").await;
    let prefix = (AclResourceType::Topic, PatternType::Prefixed, "t");
    let denial = Acl::new(
        Permission::Deny,
        Principal::user("intern"),
        "*",
        AclOperation::Read,
        prefix,
    );
    b.admin
        .create_acls(&[acl("ANONYMOUS", AclOperation::All, Permission::Allow)])
        .await
        .unwrap();
    let all = acl("ANONYMOUS", AclOperation::All, Permission::Allow);
    a.admin
        .create_acls(&[
            all.clone(),
            denial,
            acl("billing", AclOperation::Write, Permission::Allow),
        ])
        .await
        .unwrap();
    mirroring(
        mirrors(&a, &b, &[("klamm.exact.follow.deletion", "true")]),
        async {
            until_same(&a, &b, "t").await;
            becomes(3, async || {
                b.admin
                    .describe_acls(&AclFilter::default())
                    .await
                    .unwrap()
                    .len()
            })
            .await;
            a.admin.delete_acls(&[AclFilter::from(&all)]).await.unwrap();
            a.create("u", &[], "later").await;
            until_same(&a, &b, "u").await;
        },
    )
    .await;
    assert_eq!(b.read("t", "new").await, "a");
    b.admin
        .create_acls(&[acl("ANONYMOUS", AclOperation::Delete, Permission::Deny)])
        .await
        .unwrap();
    assert_eq!(
        append(&b, 1, 1, 1).await,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
    );
}

#[tokio::test]
async fn a_copy_and_a_saved_tail_have_their_denials_from_the_start() {
    let secured = [
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let (mut a, b) = (Site::start(1, &secured), Site::start(1, &secured));
    let everything = (AclResourceType::Topic, PatternType::Literal, "*");
    let open = Acl::new(
        Permission::Allow,
        Principal::user("*"),
        "*",
        AclOperation::All,
        everything,
    );
    let denial = acl("intern", AclOperation::Read, Permission::Deny);
    b.admin
        .create_acls(std::slice::from_ref(&open))
        .await
        .unwrap();
    a.admin.create_acls(&[open, denial]).await.unwrap();
    a.create("t", &[], "a").await;
    let denied = async |site: &Site| {
        let filter = AclFilter {
            permission: Some(Permission::Deny),
            ..AclFilter::default()
        };
        site.admin.describe_acls(&filter).await.unwrap().len()
    };
    let rarely = [("sync.topic.acls.interval.seconds", "86400")];
    becomes(1, async || denied(&a).await).await;
    mirroring(mirrors(&a, &b, &rarely), until_same(&a, &b, "t")).await;
    becomes(1, async || denied(&b).await).await;
    a.write("t", "only here").await.unwrap();
    a.cluster.stop_node(1).unwrap();
    forward(&a, &b)
        .promote(klamm_exact::Promotion {
            reverse: true,
            ..FORCED
        })
        .await
        .unwrap();
    a.cluster.start_nodes().unwrap();
    mirroring(mirrors(&a, &b, &rarely), until_same(&b, &a, "t")).await;
    let tail = a
        .topics()
        .await
        .into_iter()
        .find(|name| name.starts_with("t.diverged."))
        .unwrap();
    let of_tail = AclFilter {
        resource_name: Some(tail),
        ..AclFilter::default()
    };
    becomes(1, async || {
        a.admin.describe_acls(&of_tail).await.unwrap().len()
    })
    .await;
}

#[tokio::test]
async fn a_copy_with_a_wide_gap_is_copied_on_but_cannot_be_fenced() {
    let (a, b) = Site::pair();
    let state = format!("copy,1,{},elsewhere,C", Uuid::from_u128(9));
    let configs = BTreeMap::from([
        (MIRROR_STATE.to_owned(), state),
        ("retention.ms".to_owned(), "-1".to_owned()),
    ]);
    a.admin
        .create_topics(
            &[NewTopic {
                configs,
                ..NewTopic::new("t")
            }],
            false,
        )
        .await
        .unwrap();
    assert_eq!(
        [append(&a, 1, 0, 0).await, append(&a, 1, 1, 1 << 33).await],
        [ErrorCode::NONE; 2]
    );
    mirroring(mirrors(&a, &b, &[]), until_same(&a, &b, "t")).await;
    assert_eq!(b.read("t", "new").await, "lost lost");
    assert!(
        forward(&a, &b)
            .promote(PLANNED)
            .await
            .unwrap_err()
            .to_string()
            .contains("is written to in cluster C")
    );
}

#[tokio::test]
async fn a_promotion_rescues_records_that_the_source_deleted() {
    let (a, b) = Site::pair();
    a.create("t", &[], "a b").await;
    a.commit("g", "t", 2).await;
    mirroring(mirrors(&a, &b, &[]), b.until_committed("g", "t", 2)).await;
    a.commit("g", "t", 0).await;
    a.admin
        .delete_records(&BTreeMap::from([(first("t"), None)]))
        .await
        .unwrap();
    a.set("t", "retention.ms", ConfigChange::Set("600000".to_owned()))
        .await
        .unwrap();
    a.write("t", "c").await.unwrap();
    let problems = forward(&a, &b)
        .promote(PLANNED)
        .await
        .unwrap()
        .status
        .problems
        .concat();
    assert!(
        problems.contains("would delete records") && problems.contains("group g is ahead"),
        "{problems}"
    );
    assert_eq!(b.read("t", "new").await, "a b c");
}

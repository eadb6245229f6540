//! A copy follows its source.

use std::collections::BTreeMap;

use klamm_client::{ConfigChange, GroupOffset, NewPartitions};
use klamm_harness::waiting::becomes;

use crate::exact::clusters::*;

#[tokio::test]
async fn two_mirrors_at_once_copy_batches_transactions_and_producer_state_once() {
    let (a, b) = Site::pair();
    a.create("t", &[], "a b").await;
    let both = [
        mirrors(&a, &b, &[]),
        mirrors(&a, &b, &[("klamm.exact.compression.type", "zstd")]),
    ]
    .concat();
    mirroring(both, async {
        until_same(&a, &b, "t").await;
        a.begin("x", "t", &"aborted".repeat(100))
            .await
            .abort_transaction()
            .await
            .unwrap();
        a.begin("y", "t", "c d")
            .await
            .commit_transaction()
            .await
            .unwrap();
        send(&a.producer(&[("compression.type", "lz4")]), "t", "e")
            .await
            .unwrap();
        a.begin("z", "t", "open").await;
        b.until_read("t", "a b c d e").await;
        until_same(&a, &b, "t").await;
    })
    .await;
    let producers = async |site: &Site| site.admin.describe_producers(&[first("t")]).await.unwrap();
    assert_eq!(producers(&a).await, producers(&b).await);
}

/// The backlogs are large enough to be fetched over several connections. Batches of one size make the guessed
/// offsets right, and the others make them overlap or leave gaps.
#[tokio::test]
async fn a_large_backlog_is_copied_batch_for_batch() {
    let (a, b) = Site::pair();
    let topics = ["even", "uneven", "idle"];
    for topic in topics {
        a.create(topic, &[], "first").await;
    }
    let producer = a.producer(&[("linger.ms", "0")]);
    for number in 0..300 {
        send(&producer, "even", &"e".repeat(40_000)).await.unwrap();
        let bytes = 1_000 + number % 50 * 2_000;
        send(&producer, "uneven", &"u".repeat(bytes)).await.unwrap();
    }

    mirroring(mirrors(&a, &b, &[]), async {
        a.write("idle", "during").await.unwrap();
        for topic in topics {
            until_same(&a, &b, topic).await;
        }

        // The lane follows in its fetch session again.
        for topic in topics {
            a.write(topic, "after").await.unwrap();
            until_same(&a, &b, topic).await;
        }
    })
    .await;
}

#[tokio::test]
async fn group_offsets_follow_but_never_pass_the_copy() {
    let (a, b) = Site::pair();
    a.create("t", &[], "a b c").await;
    a.commit("g", "t", 2).await;
    mirroring(mirrors(&a, &b, &[]), async {
        let copied = b.until_committed("g", "t", 2).await;
        assert_eq!(
            copied,
            GroupOffset {
                offset: 2,
                leader_epoch: None,
                metadata: "note".to_owned()
            }
        );
        a.commit("g", "t", 4).await;
        b.until_committed("g", "t", 3).await;
        a.write("t", "d e").await.unwrap();
        b.until_committed("g", "t", 4).await;
        a.commit("g", "t", 1).await;
        b.until_committed("g", "t", 1).await;
    })
    .await;
}

#[tokio::test]
async fn a_copy_resumes_across_records_that_retention_took_during_an_outage() {
    let (a, b) = Site::pair();
    a.create("t", &[], "a").await;
    let open = a.begin("x", "t", "b").await;
    mirroring(mirrors(&a, &b, &[]), until_same(&a, &b, "t")).await;
    open.commit_transaction().await.unwrap();
    a.until_read("t", "a b").await;
    a.write("t", "c d e").await.unwrap();
    // The marker goes, and the log starts in the middle of a batch.
    let delete_before = async |offset| {
        a.admin
            .delete_records(&BTreeMap::from([(first("t"), offset)]))
            .await
            .unwrap()
    };
    delete_before(Some(4)).await;
    mirroring(mirrors(&a, &b, &[]), async {
        until_same(&a, &b, "t").await;
        assert_eq!(b.read("t", "new").await, "d e");
        delete_before(Some(5)).await;
        until_same(&a, &b, "t").await;
    })
    .await;
    a.write("t", "f g").await.unwrap();
    delete_before(None).await;
    mirroring(
        mirrors(&a, &b, &[]),
        becomes(Some((8, 8, Vec::new())), async || b.log("t").await),
    )
    .await;
}

#[tokio::test]
async fn gaps_of_compaction_are_kept() {
    let eager = [
        ("log.cleaner.backoff.ms", "20"),
        ("log.initial.task.delay.ms", "0"),
    ];
    let (a, b) = (
        Site::start(1, &eager),
        Site::start(1, &[("log.cleaner.backoff.ms", "3600000")]),
    );
    let compacted = [
        ("cleanup.policy", "compact"),
        ("internal.segment.bytes", "120"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    a.create("t", &compacted, "a1 b1").await;
    let producer = a.producer(&[("enable.idempotence", "false")]);
    for words in ["a2", "a3", "a4 c1", "d1"] {
        send(&producer, "t", words).await.unwrap();
    }
    a.until_read("t", "b1 a4 c1 d1").await;
    mirroring(mirrors(&a, &b, &[]), until_same(&a, &b, "t")).await;
    assert_eq!(b.read("t", "new").await, "b1 a4 c1 d1");
    a.write("t", "e1").await.unwrap();
    mirroring(mirrors(&a, &b, &[]), until_same(&a, &b, "t")).await;
}

#[tokio::test]
async fn settings_partitions_deletion_and_recreation_follow() {
    let (a, b) = (
        Site::start(1, &[("log.retention.ms", "-1")]),
        Site::start(1, &[]),
    );
    a.create("t", &[("segment.ms", "999999")], "old").await;
    // The offsets topic shows that the source outlives the deletions.
    a.commit("g", "t", 1).await;
    mirroring(mirrors(&a, &b, &[]), async {
        until_same(&a, &b, "t").await;
        assert_eq!(b.setting("t", "retention.ms").await.unwrap(), "-1");
        assert_eq!(b.setting("t", "segment.ms").await.unwrap(), "999999");
        a.set("t", "segment.ms", ConfigChange::Delete)
            .await
            .unwrap();
        let more = BTreeMap::from([(
            "t".to_owned(),
            NewPartitions {
                total: 3,
                assignment: None,
            },
        )]);
        a.admin.create_partitions(&more, false).await.unwrap();
        becomes(a.setting("t", "segment.ms").await, async || {
            b.setting("t", "segment.ms").await
        })
        .await;
        becomes(3, async || {
            b.admin.list_topics(false).await.unwrap()[0]
                .partitions
                .len()
        })
        .await;
        a.admin.delete_topics(["t"]).await.unwrap();
        a.create("t", &[], "new records").await;
        until_same(&a, &b, "t").await;
        a.admin.delete_topics(["t"]).await.unwrap();
        becomes(0, async || b.topics().await.len()).await;
    })
    .await;
}

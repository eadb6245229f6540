//! Topics, groups and the cluster's health.

use std::time::{Duration, Instant};

use klamm_client::{Admin, AdminConfig, GroupOffset, TopicPartition};
use klamm_embedded::Cluster;
use klamm_harness::waiting::until_async;

use crate::{Site, Visitor, open_config};

#[tokio::test]
async fn a_topic_is_created_changed_and_deleted() {
    let Site {
        visitor,
        broker: _broker,
        ..
    } = Site::new().await;
    visitor
        .post("/new-topic", &[("name", "t")])
        .await
        .is(400)
        .has("TOPIC_ALREADY_EXISTS")
        .has("value=\"t\"");
    visitor
        .post(
            "/new-topic",
            &[("name", "u"), ("settings", "\r\nretention.ms = 3d\r\n")],
        )
        .await
        .is(303);
    let (settings, name) = ("/topics/u/settings", ("name", "retention.ms"));
    visitor.get(settings).await.has("259200000");
    // A link to the page cannot turn the change into another one.
    visitor
        .post(&format!("{settings}?unset=on"), &[name, ("value", "2d")])
        .await
        .is(303);
    visitor.get(settings).await.has("172800000");
    visitor
        .post(settings, &[name, ("value", "soon")])
        .await
        .is(400)
        .has("INVALID_CONFIG");
    visitor
        .post(settings, &[name, ("unset", "on")])
        .await
        .is(303);
    visitor.get(settings).await.lacks("172800000");

    visitor
        .post("/topics/u/partitions", &[("total", "52")])
        .await
        .is(303);
    visitor
        .get("/topics/u/partitions?page=99")
        .await
        .has("51–52 of 52")
        .lacks("Partition 49");
    visitor.get("/topics/u/delete?name=u").await.is(200);
    visitor
        .post("/topics/u/delete", &[("name", "t")])
        .await
        .is(400);
    visitor
        .post("/topics/u/delete", &[("name", "u")])
        .await
        .is(303);
    visitor
        .get("/topics")
        .await
        .has("/topics/t")
        .lacks("/topics/u");
}

#[tokio::test]
async fn a_reset_commits_the_previewed_offsets() {
    let site = Site::new().await;
    site.fill(20).await;
    let (visitor, first) = (&site.visitor, TopicPartition::new("t", 0));
    site.admin()
        .alter_group_offsets("..", &[(first.clone(), GroupOffset::new(5))].into())
        .await
        .unwrap();
    visitor.get("/groups/~..").await.has("<dt>Lag</dt><dd>13<");
    visitor
        .watch("/topics/t/readers", "/groups/~..")
        .await
        .has(">13<");
    let cases = [
        ("earliest", "t-0:0"),
        ("earliest&topic=t", "t-0:0 t-1:0 t-2:0"),
        ("latest&partitions=0,1", "t-0:18 t-1:2"),
        ("offset&at=7&topic=t", "t-0:7 t-1:2 t-2:0"),
        ("time&at=12&topic=t", "t-0:10 t-1:2 t-2:0"),
        ("time&at=now", "t-0:18"),
        ("shift&at=-2", "t-0:3"),
    ];
    for (target, plan) in cases {
        visitor
            .get(&format!("/groups/~../reset?to={target}"))
            .await
            .has(&format!("value=\"{plan}\""));
    }
    visitor
        .get("/groups/~../reset?to=offset&at=7")
        .await
        .lacks("out of range");
    visitor
        .get("/groups/~../reset?to=shift&at=-9")
        .await
        .has("out of range in 1 partition")
        .has("(not -4)");
    let refused = visitor
        .get("/groups/~../reset?to=shift&at=-2&topic=t")
        .await;
    refused
        .has("t-1 has no committed offset to shift")
        .lacks("name=\"plan\"");
    visitor
        .post("/groups/~../reset", &[("plan", "t-0:3")])
        .await
        .is(303);
    assert_eq!(
        site.admin().list_group_offsets("..", None).await.unwrap()[&first].offset,
        3
    );
    visitor.post("/groups/~..", &[]).await.is(303);
    visitor.get("/groups/~..").await.is(404);
}

#[tokio::test]
async fn a_lost_broker_is_named_and_the_rest_stays_readable() {
    let mut cluster = Cluster::start();
    let visitor = Visitor::of(open_config(cluster.bootstrap_servers()));
    for replicas in ["1", "3"] {
        visitor
            .post(
                "/new-topic",
                &[
                    ("name", replicas),
                    ("partitions", "3"),
                    ("replicas", replicas),
                ],
            )
            .await
            .is(303);
    }
    // The brokers' disks are the machine's, which may be nearly full.
    let admin = Admin::new(AdminConfig::new(cluster.bootstrap_servers()).unwrap());
    let dir = admin.describe_log_dirs(1).await.unwrap().remove(0);
    let is_full = dir.usable_bytes * 100 / dir.total_bytes <= 5;
    visitor
        .watch(
            "/",
            if is_full {
                "3 disks are almost full"
            } else {
                "Healthy"
            },
        )
        .await
        .lacks("does not serve");
    cluster.stop_node(3).unwrap();
    let overview = visitor.watch("/", "1 broker does not serve").await;
    overview
        .has("1 partition has no leader")
        .has("partitions have replicas out of sync");
    visitor
        .get("/topics/1")
        .await
        .is(200)
        .has("without a leader are left out: 1");
    visitor
        .get("/topics/1/partitions")
        .await
        .is(200)
        .has("Offline");
}

/// DescribeQuorum blocks its connection while the quorum has no leader, so pages must not share it.
#[tokio::test]
async fn pages_load_while_the_quorum_has_no_leader() {
    let settings = [("klamm.cut.off.detection.enable", "false")];
    let mut cluster = Cluster::start_with(2, &settings).unwrap();
    let visitor = Visitor::of(open_config(cluster.bootstrap_servers()));
    visitor.get("/").await.is(200);
    cluster.stop_node(2).unwrap();

    let deadline = Instant::now() + Duration::from_secs(90);
    loop {
        visitor.get("/topics").await.is(200);
        let overview = visitor.get("/").await.is(200);
        if overview.html.contains("quorum has no leader") {
            break;
        }
        assert!(Instant::now() < deadline, "{}", overview.content());
    }
}

#[tokio::test]
async fn pages_load_while_a_change_waits_for_the_quorum() {
    let settings = [("klamm.cut.off.detection.enable", "false")];
    let mut cluster = Cluster::start_with(2, &settings).unwrap();
    let visitor = Visitor::of(open_config(cluster.bootstrap_servers()));
    visitor.post("/new-topic", &[("name", "t")]).await.is(303);
    cluster.stop_node(2).unwrap();

    // The pause lets the change reach the broker first.
    let browse = async {
        for _ in 0..10 {
            tokio::time::sleep(Duration::from_millis(200)).await;
            visitor.get("/acls").await.is(200);
        }
    };
    tokio::select! {
        page = visitor.post("/new-topic", &[("name", "u")]) => panic!("the pages waited for {}", page.content()),
        () = browse => {}
    }
}

#[tokio::test]
async fn health_knows_moves_and_min_insync_replicas() {
    let mut cluster = Cluster::start();
    let visitor = Visitor::of(open_config(cluster.bootstrap_servers()));
    let admin = Admin::new(AdminConfig::new(cluster.bootstrap_servers()).unwrap());
    for (name, replicas) in [("strict", "3"), ("moving", "1")] {
        let settings = format!("min.insync.replicas={replicas}");
        let fields = [
            ("name", name),
            ("partitions", "1"),
            ("replicas", replicas),
            ("settings", settings.as_str()),
        ];
        visitor.post("/new-topic", &fields).await.is(303);
    }
    let moving = TopicPartition::new("moving", 0);
    let reassign = async |replicas: &[i32]| {
        let targets = [(moving.clone(), Some(replicas.to_vec()))].into();
        admin
            .alter_partition_reassignments(&targets)
            .await
            .unwrap()
            .remove(0)
            .1
            .unwrap();
    };
    reassign(&[1]).await;
    until_async("the move has ended", async || {
        let moves = admin.list_partition_reassignments(None).await;
        moves.unwrap().is_empty()
    })
    .await;
    cluster.stop_node(3).unwrap();
    visitor
        .watch("/", "1 partition is below min.insync.replicas")
        .await;
    visitor
        .watch("/topics/strict/partitions", "Below min ISR")
        .await;

    // A move to a stopped broker stays under way.
    reassign(&[1, 3]).await;
    visitor.watch("/topics/moving/partitions", "1, 3").await;
    visitor
        .watch("/topics?q=moving&show=unhealthy", "Nothing matches")
        .await;
    visitor.watch("/moves", "1 → </span>1, 3").await;
    visitor
        .watch("/", "1 partition has replicas out of sync")
        .await;
}

#[tokio::test]
async fn absent_things_are_explained() {
    let mut cluster = Cluster::start_with(1, &[]).unwrap();
    let visitor = Visitor::of(open_config(cluster.bootstrap_servers()));
    for section in [
        "",
        "topics",
        "groups",
        "transactions",
        "streams",
        "connectors",
        "acls",
        "users",
    ] {
        visitor
            .get(&format!("/{section}"))
            .await
            .is(200)
            .has("card empty");
    }
    for section in [
        "topics",
        "groups",
        "transactions",
        "streams",
        "connectors",
        "brokers",
        "other",
    ] {
        visitor.get(&format!("/{section}/absent")).await.is(404);
    }
    cluster.stop_node(1).unwrap();
    Visitor::of(open_config(cluster.bootstrap_servers()))
        .get("/")
        .await
        .is(503)
        .has("cannot reach the cluster");
}

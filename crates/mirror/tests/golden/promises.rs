//! The promises of docs/guides/connect/mirror.md that no recording covers.

use klamm_client::{
    Consumer, ConsumerConfig, Event, NewPartitions, Producer, ProducerConfig, ProducerRecord,
};
use klamm_connect::{Plugins, Worker};
use klamm_exact::FlowStatus;
use klamm_harness::waiting::becomes;
use klamm_mirror::{Checkpoints, GroupSync, MirrorFile, Node, Observer, sync_group};

use crate::golden::cluster::Cluster;
use crate::golden::settings;

fn file(clusters: &[&Cluster], more: &str) -> MirrorFile {
    let quick = "A->B.enabled=true emit.heartbeats.enabled=false offset.storage.partitions=1 status.storage.partitions=1
        refresh.topics.interval.seconds=0 refresh.groups.interval.seconds=0 emit.checkpoints.interval.seconds=0
        B.heartbeat.interval.ms=100";
    crate::golden::cluster::file(clusters, &format!("{quick} {more}"))
}

async fn start(file: &MirrorFile) -> Node {
    Node::start(file, &[], None).await.unwrap()
}

async fn status(file: &MirrorFile) -> FlowStatus {
    Observer::new(&file.flow("A", "B").unwrap())
        .unwrap()
        .status()
        .await
        .unwrap()
}

/// B is the hub: it is active/active with each spoke, and the spokes fan in to it.
#[tokio::test]
async fn every_cluster_gets_every_topic_once() {
    let [a, b, c] = [(); 3].map(|()| Cluster::start());
    for (cluster, first) in [(&a, 0), (&b, 10), (&c, 20)] {
        cluster.write("t", first..first + 3).await;
    }
    let file = file(
        &[&a, &b, &c],
        "B->A.enabled=true B->C.enabled=true C->B.enabled=true emit.checkpoints.enabled=false",
    );
    let _hub = Node::start(&file, &["B".into()], None).await.unwrap();
    b.holds("A.t", 0..3).await;
    b.holds("C.t", 20..23).await;
    assert!(
        !a.topics().await.contains("mm2-configs.B.internal"),
        "the hub's node runs no flow into A"
    );
    let _spokes = Node::start(&file, &["A".into(), "C".into()], None)
        .await
        .unwrap();
    a.holds("B.C.t", 20..23).await;
    c.holds("B.A.t", 0..3).await;
    for (cluster, expected) in [
        (a, ["B.C.t", "B.t", "t"]),
        (b, ["A.t", "C.t", "t"]),
        (c, ["B.A.t", "B.t", "t"]),
    ] {
        assert_eq!(
            Vec::from_iter(cluster.topics().await.iter().filter(|it| it.ends_with('t'))),
            expected
        );
    }
}

#[tokio::test]
async fn three_nodes_follow_new_topics_partitions_and_settings() {
    let (a, b) = (Cluster::start(), Cluster::start());
    let file = file(
        &[&a, &b],
        "tasks.max=3 sync.topic.configs.interval.seconds=0",
    );
    let first = start(&file).await;
    a.write("old", 0..5).await;
    b.holds("A.old", 0..5).await;
    let others = [start(&file).await, start(&file).await];
    becomes(true, async || {
        others.iter().all(|it| it.waiting().is_empty())
    })
    .await;
    a.write("new", 0..5).await;
    a.admin
        .create_partitions(
            &[(
                "old".into(),
                NewPartitions {
                    total: 2,
                    assignment: None,
                },
            )]
            .into(),
            false,
        )
        .await
        .unwrap();
    b.holds("A.new", 0..5).await;
    b.alter("A.new", "segment.ms", "7000000").await;
    a.alter("new", "retention.ms", "9000000").await;
    becomes(settings("retention.ms=9000000"), async || {
        b.configs("A.new").await
    })
    .await;
    first.stop().await;
    let producer =
        Producer::new(ProducerConfig::new(a.broker.bootstrap_servers()).unwrap()).unwrap();
    producer
        .send(ProducerRecord::new("old").partition(1).value("5"))
        .await
        .unwrap()
        .await
        .unwrap();
    becomes(true, async || {
        b.read("A.old", |partition, _| partition).await.contains(&1)
    })
    .await;
}

#[tokio::test]
async fn a_mirror_resumes_after_outages_and_the_status_names_what_retention_took() {
    let (mut a, mut b) = (Cluster::start(), Cluster::start());
    let file = file(&[&a, &b], "");
    let node = start(&file).await;
    a.write("t", 0..10).await;
    b.holds("A.t", 0..10).await;
    a.broker.restart().unwrap();
    b.broker.restart().unwrap();
    a.write("t", 10..20).await;
    b.holds("A.t", 0..20).await;
    node.stop().await;
    a.write("t", 20..40).await;
    a.delete_before("t", 25).await;
    let FlowStatus {
        topics, problems, ..
    } = status(&file).await;
    assert_eq!(
        (topics[0].lag_records, topics[0].state.as_str()),
        (Some(15), "behind")
    );
    assert_eq!(
        problems.last().unwrap(),
        "offsets 20 to 24 of t-0 were deleted before they were copied"
    );
    let _node = start(&file).await;
    b.holds("A.t", (0..20).chain(25..40)).await;
}

#[tokio::test]
async fn a_group_fails_over_without_its_source_and_never_moves_back() {
    let (a, b) = (Cluster::start(), Cluster::start());
    a.write("t", 0..250).await;
    a.delete_before("t", 100).await;
    a.write_transactions("with-markers", 1, 1).await;
    a.commit("g", "t", 230).await;
    let file = file(&[&a, &b], "");
    let node = start(&file).await;
    becomes((vec![Some(0); 2], Some(28)), async || {
        let FlowStatus { topics, groups, .. } = status(&file).await;
        (
            topics.iter().map(|it| it.lag_records).collect::<Vec<_>>(),
            groups[0].repeated_records,
        )
    })
    .await;
    drop((node, a));
    let checkpoints = Checkpoints::read(&file.flow("A", "B").unwrap())
        .await
        .unwrap();
    let settings = [
        ("bootstrap.servers", b.broker.bootstrap_servers()),
        ("group.id", "g"),
        ("enable.auto.commit", "false"),
    ];
    let mut member = Consumer::new(ConsumerConfig::from_properties(settings).unwrap()).unwrap();
    member.subscribe(["A.t"]).unwrap();
    assert!(matches!(member.next().await, Ok(Event::Assigned(_))));
    assert_eq!(
        sync_group(&b.admin, "g", &checkpoints).await,
        Ok(GroupSync::Active)
    );
    member.close().await.unwrap();
    assert_eq!(
        sync_group(&b.admin, "g", &checkpoints).await,
        Ok(GroupSync::Moved(1))
    );
    assert_eq!(b.committed("g").await, Some(102));
    b.commit("g", "A.t", 140).await;
    assert_eq!(
        sync_group(&b.admin, "g", &checkpoints).await,
        Ok(GroupSync::Moved(0))
    );
}

#[tokio::test]
async fn a_limit_on_bandwidth_holds_records_back_and_the_status_shows_their_age() {
    let (a, b) = (Cluster::start(), Cluster::start());
    let large = format!("{:010000}", 0);
    for value in [&large, "1", "2"] {
        let record = ProducerRecord::new("t")
            .value(value)
            .timestamp_ms(klamm_connect::now_ms() - 3_600_000);
        a.producer.send(record).await.unwrap().await.unwrap();
    }
    let limited = file(&[&a, &b], "klamm.bandwidth.bytes.per.second=1");
    let node = start(&limited).await;
    becomes(Some(2), async || {
        status(&limited).await.topics[0].lag_records
    })
    .await;
    node.stop().await;
    b.holds("A.t", 0..1).await;
    assert!(status(&limited).await.topics[0].lag_ms >= Some(3_600_000));
    let _node = start(&file(&[&a, &b], "")).await;
    b.holds("A.t", 0..3).await;
}

#[tokio::test]
async fn a_refused_record_is_reported_and_never_skipped() {
    let (a, b) = (
        Cluster::start(),
        Cluster::start_with(&[("message.max.bytes", "10000")]),
    );
    a.write("t", 0..3).await;
    a.producer
        .send(ProducerRecord::new("t").value(&format!("{:020000}", 3)))
        .await
        .unwrap()
        .await
        .unwrap();
    let unplaceable = status(&file(&[&a, &b], "replication.factor=3"))
        .await
        .problems;
    assert!(
        unplaceable[0].starts_with("no mirror is running")
            && unplaceable[1].contains("cannot create A.t"),
        "{unplaceable:?}"
    );
    let file = file(&[&a, &b], "sync.topic.configs.interval.seconds=0");
    let _node = start(&file).await;
    becomes(true, async || {
        status(&file)
            .await
            .problems
            .iter()
            .any(|it| it.starts_with("task MirrorSourceConnector-0 fails"))
    })
    .await;
    a.alter("t", "max.message.bytes", "30000").await;
    b.holds("A.t", 0..4).await;
}

#[tokio::test]
async fn the_source_connector_runs_in_a_connect_worker_with_transforms_and_converters() {
    let (a, b) = (Cluster::start(), Cluster::start());
    a.write("t", 7..8).await;
    let [source, target] = [&a, &b].map(|it| it.broker.bootstrap_servers());
    let worker = format!(
        "bootstrap.servers={target} listeners=http://127.0.0.1:0 offset.storage.partitions=1"
    );
    let worker = Worker::distributed(
        settings(&worker),
        Plugins::built_in().with_all(klamm_mirror::plugins()),
    )
    .await
    .unwrap();
    let connector = format!(
        "connector.class=MirrorSource source.cluster.alias=A source.cluster.bootstrap.servers={source}
        target.cluster.bootstrap.servers={target} value.converter=JsonConverter value.converter.schemas.enable=false
        transforms=r transforms.r.type=org.apache.kafka.connect.transforms.RegexRouter
        transforms.r.regex=A.(.*) transforms.r.replacement=copy-$1"
    );
    worker
        .put_connector("m", settings(&connector))
        .await
        .unwrap();
    becomes([br#""Nw==""#], async || {
        b.read("copy-t", |_, it| it.value.unwrap().to_vec()).await
    })
    .await;
}

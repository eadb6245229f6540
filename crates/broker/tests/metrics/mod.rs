//! What a whole broker shows of itself, on a network and a disk in memory.

mod network;

use std::future::poll_fn;
use std::io;
use std::sync::Arc;

use klamm_broker::environment::TaskThread;
use klamm_harness::in_process::{Node, requests};
use klamm_log::disk::simulated::{Fault, Operation, SimulatedDisk};
use klamm_net::{Outbound, Stream};
use klamm_protocol::extensions::list_record_times_request::{PartitionOffset, TopicOffsets};
use klamm_protocol::extensions::{ListRecordTimesRequest, ListRecordTimesResponse};
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use klamm_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, GetTelemetrySubscriptionsRequest,
    GetTelemetrySubscriptionsResponse, PushTelemetryRequest, PushTelemetryResponse,
};
use klamm_protocol::{Decode, ErrorCode, Reader, Request, Writer, frame};

use network::MemoryNetwork;

const KAFKA_PORT: u16 = 9092;
const HTTP_PORT: u16 = 9404;

/// Starts a node whose sockets are pipes in memory.
fn start() -> Node {
    start_with(&[])
}

fn start_with(more_settings: &[&str]) -> Node {
    let settings = [
        "log.dirs=/data",
        &format!("listeners=PLAINTEXT://127.0.0.1:{KAFKA_PORT},CONTROLLER://127.0.0.1:9093"),
        &format!("klamm.metrics.listener=127.0.0.1:{HTTP_PORT}"),
    ];
    let mut node = Node::on_disk(&SimulatedDisk::seeded(1), &settings);
    node.set(more_settings);
    node.network = Arc::new(MemoryNetwork::default());
    node.started()
}

async fn get(node: &Node, path: &str) -> Answer {
    let mut stream = node.network.dial("localhost", HTTP_PORT).await.unwrap();
    write(
        &mut stream,
        format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes(),
    )
    .await;
    let text = String::from_utf8(read(&mut stream, usize::MAX).await).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let status = head.lines().next().unwrap().to_owned();
    assert!(
        head.contains(&format!("\r\nContent-Length: {}\r\n", body.len())),
        "{head}"
    );
    Answer {
        status,
        body: body.to_owned(),
    }
}

struct Answer {
    status: String,
    body: String,
}

async fn write(stream: &mut Stream, bytes: &[u8]) {
    let mut outbound = Outbound::default();
    outbound.push_bytes(bytes);
    poll_fn(|cx| outbound.poll_send(stream, cx)).await.unwrap();
}

/// Reads so many bytes, or up to the end.
async fn read(stream: &mut Stream, count: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut chunk = [0; 4096];
    while bytes.len() < count {
        let room = chunk.len().min(count - bytes.len());
        let read: io::Result<usize> = poll_fn(|cx| stream.poll_read(cx, &mut chunk[..room])).await;
        match read.unwrap() {
            0 => break,
            read => bytes.extend_from_slice(&chunk[..read]),
        }
    }
    bytes
}

/// Sends a request and returns its answer, header included.
async fn call<R: Request>(stream: &mut Stream, request: &R, version: i16) -> Vec<u8> {
    let mut writer = Writer::new();
    frame::encode_request(&mut writer, request, version, 7, Some("test")).unwrap();
    write(stream, writer.as_bytes()).await;
    let prefix = read(stream, frame::PREFIX_LEN).await;
    let size = frame::size(&prefix, usize::MAX).unwrap().unwrap();
    let answer = read(stream, size).await;
    assert_eq!(answer.len(), size);
    answer
}

/// A batch of three records.
fn batch() -> Vec<u8> {
    requests::batch(1_700_000_000_000, &["one", "two", "six"])
}

async fn make_topic(stream: &mut Stream, name: &'static str) {
    let topic = MetadataRequestTopic {
        name: Some(name.into()),
        ..MetadataRequestTopic::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..MetadataRequest::default()
    };
    call(stream, &request, 8).await;
}

#[tokio::test]
async fn what_clients_do_is_counted() {
    let mut node = start();
    let batch = batch();
    let mut stream = node.network.dial("localhost", KAFKA_PORT).await.unwrap();
    make_topic(&mut stream, "words").await;
    call(&mut stream, &requests::produce("words", 0, &batch), 9).await;
    call(&mut stream, &requests::produce("missing", 0, &batch), 9).await;
    call(&mut stream, &requests::fetch("words", 0), 11).await;

    let page = get(&node, "/metrics").await;
    assert_eq!(page.status, "HTTP/1.1 200 OK");
    let bytes = batch.len();
    for line in [
        "kafka_network_requestmetrics_requests_total{request=\"Produce\",version=\"9\"} 2",
        "kafka_network_requestmetrics_requests_total{request=\"Fetch\",version=\"11\"} 1",
        "kafka_network_requestmetrics_requests_total{request=\"Metadata\",version=\"8\"} 1",
        "kafka_network_requestmetrics_totaltimems_count{request=\"Produce\"} 2",
        "kafka_network_requestmetrics_errors_total{request=\"Produce\",error=\"UNKNOWN_TOPIC_OR_PARTITION\"} 1",
        "kafka_server_brokertopicmetrics_messagesin_total 3",
        "kafka_server_brokertopicmetrics_messagesin_total{topic=\"words\"} 3",
        &format!("kafka_server_brokertopicmetrics_bytesin_total{{topic=\"words\"}} {bytes}"),
        &format!("kafka_server_brokertopicmetrics_bytesout_total{{topic=\"words\"}} {bytes}"),
        &format!("kafka_log_log_size{{topic=\"words\",partition=\"0\"}} {bytes}"),
        "kafka_log_log_logendoffset{topic=\"words\",partition=\"0\"} 3",
        "kafka_server_replicamanager_leadercount 1",
        "kafka_controller_kafkacontroller_activecontrollercount 1",
        "kafka_server_kafkaserver_brokerstate 3",
        "kafka_server_socket_server_metrics_connection_count 1",
        "kafka_server_socket_server_metrics_connection_creation_total 1",
        "klamm_metrics_omitted{of=\"partitions\"} 0",
    ] {
        assert!(
            page.body.lines().any(|shown| shown == line),
            "no {line} in\n{}",
            page.body
        );
    }
    drop(stream);
    node.stop();
}

#[tokio::test]
async fn wrong_pushes_of_client_metrics_get_kafkas_errors() {
    let mut node = start();
    let mut stream = node.network.dial("localhost", KAFKA_PORT).await.unwrap();
    let answer = call(&mut stream, &GetTelemetrySubscriptionsRequest::default(), 0).await;
    let given =
        GetTelemetrySubscriptionsResponse::decode(&mut Reader::new(&answer[5..]), 0).unwrap();
    assert_eq!(
        (given.requested_metrics.len(), given.push_interval_ms),
        (0, 300_000)
    );
    let (client_instance_id, subscription_id) = (given.client_instance_id, given.subscription_id);
    let right = || PushTelemetryRequest {
        client_instance_id,
        subscription_id,
        ..Default::default()
    };
    let too_large = vec![0; given.telemetry_max_bytes as usize + 1];
    for (request, expected) in [
        (right(), ErrorCode::NONE),
        (PushTelemetryRequest::default(), ErrorCode::INVALID_REQUEST),
        (
            PushTelemetryRequest {
                subscription_id: !subscription_id,
                ..right()
            },
            ErrorCode::UNKNOWN_SUBSCRIPTION_ID,
        ),
        (
            PushTelemetryRequest {
                compression_type: -1,
                ..right()
            },
            ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
        ),
        (
            PushTelemetryRequest {
                metrics: too_large.into(),
                ..right()
            },
            ErrorCode::TELEMETRY_TOO_LARGE,
        ),
    ] {
        let answer = call(&mut stream, &request, 0).await;
        assert_eq!(
            PushTelemetryResponse::decode(&mut Reader::new(&answer[5..]), 0)
                .unwrap()
                .error_code,
            expected
        );
    }
    drop(stream);
    node.stop();
}

/// Every family has its head once, and every name in it stands in the documentation.
#[tokio::test]
async fn all_families_are_documented() {
    let documentation = include_str!("../../../../docs/reference/metrics.md");
    let mut node = start();
    let page = get(&node, "/metrics").await.body;
    let names: Vec<&str> = page
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next())
        .collect();
    assert!(names.len() > 30, "{names:?}");
    for name in &names {
        assert!(
            documentation.contains(&format!("`{name}`")),
            "{name} is not in docs/reference/metrics.md"
        );
        assert_eq!(
            names.iter().filter(|other| *other == name).count(),
            1,
            "{name} begins twice"
        );
    }
    let documented = documentation
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    for name in documented.filter(|name| !name.starts_with('/')) {
        assert!(
            names.contains(&name) || cfg!(not(target_os = "linux")),
            "{name} is not on the page"
        );
    }
    node.stop();
}

#[tokio::test]
async fn a_hung_worker_fails_readiness_but_does_not_restart_a_single_node() {
    let node = start_with(&[
        "broker.heartbeat.interval.ms=200",
        "broker.session.timeout.ms=2000",
    ]);
    let wait_for_readiness = async |status: &str| {
        let has_status = async || get(&node, "/ready").await.status.contains(status);
        klamm_harness::waiting::until_async("the readiness changes", has_status).await;
    };

    let blocked = node.block(TaskThread::Worker(0));
    wait_for_readiness("503").await;
    assert!(get(&node, "/in-sync").await.body.contains("worker thread"));
    // A single node does not measure its disks, so the cause may be a disk stall.
    assert_eq!(get(&node, "/health").await.status, "HTTP/1.1 200 OK");

    drop(blocked);
    wait_for_readiness("200").await;
}

#[tokio::test]
async fn a_broken_disk_is_no_health() {
    let mut node = start();
    for path in ["/health", "/ready", "/in-sync"] {
        let answer = get(&node, path).await;
        assert_eq!(
            (answer.status.as_str(), answer.body.as_str()),
            ("HTTP/1.1 200 OK", "ok\n"),
            "{path}"
        );
    }
    assert_eq!(
        get(&node, "/elsewhere").await.status,
        "HTTP/1.1 404 Not Found"
    );

    let mut stream = node.network.dial("localhost", KAFKA_PORT).await.unwrap();
    make_topic(&mut stream, "words").await;
    node.disk().inject(Fault::always(
        Operation::Write,
        "words-0",
        io::ErrorKind::Other,
    ));
    call(&mut stream, &requests::produce("words", 0, &batch()), 9).await;
    let answer = get(&node, "/health").await;
    assert_eq!(answer.status, "HTTP/1.1 503 Service Unavailable");
    assert!(
        answer.body.starts_with("log directory /data is offline: "),
        "{}",
        answer.body
    );
    let page = get(&node, "/metrics").await.body;
    assert!(
        page.contains("\nkafka_log_logmanager_offlinelogdirectorycount 1\n"),
        "{page}"
    );
    let failure = node.expect_failure();
    assert!(failure.contains("offline"), "{failure}");
    node.disk().heal();
    drop(stream);
    node.stop();
}

#[tokio::test]
async fn silent_connections_make_way_for_a_probe() {
    let mut node = start();
    let mut silent = Vec::new();
    for _ in 0..klamm_http::limits::CONNECTIONS_MAX {
        silent.push(node.network.dial("localhost", HTTP_PORT).await.unwrap());
    }
    assert_eq!(get(&node, "/health").await.status, "HTTP/1.1 200 OK");
    assert_eq!(read(&mut silent[0], usize::MAX).await, b"");
    // The youngest is still served, so the probe did not merely wait for the time limit.
    let youngest = silent.last_mut().unwrap();
    write(youngest, b"GET /health HTTP/1.1\r\n\r\n").await;
    assert!(
        read(youngest, usize::MAX)
            .await
            .starts_with(b"HTTP/1.1 200 OK")
    );
    node.stop();
}

#[tokio::test]
async fn facts_are_shown_only_by_name_and_lag_has_its_time() {
    let mut node = start();
    let mut stream = node.network.dial("localhost", KAFKA_PORT).await.unwrap();
    make_topic(&mut stream, "words").await;
    call(&mut stream, &requests::produce("words", 0, &batch()), 9).await;
    let mut facts = async |name: Option<&'static str>| {
        let configuration_keys = name.map(|name| vec![name.into()]);
        let resource = DescribeConfigsResource {
            resource_type: 4,
            resource_name: "1".into(),
            configuration_keys,
        };
        let request = DescribeConfigsRequest {
            resources: vec![resource],
            ..Default::default()
        };
        let answer = call(&mut stream, &request, 1).await;
        let response = DescribeConfigsResponse::decode(&mut Reader::new(&answer[4..]), 1).unwrap();
        let facts = response.results[0]
            .configs
            .iter()
            .filter(|it| it.name.starts_with("klamm.node."));
        serde_json::from_str::<serde_json::Value>(&String::from_iter(
            facts.filter_map(|it| it.value.as_deref()),
        ))
        .ok()
    };
    assert_eq!(facts(None).await, None);
    assert_eq!(
        facts(Some("klamm.node.events")).await,
        Some(serde_json::json!([])),
        "a lone start is no event"
    );
    assert_eq!(
        facts(Some("klamm.node.topics")).await.unwrap()["rows"][0]["records_in"],
        3
    );
    let client = facts(Some("klamm.node.clients")).await.unwrap()["rows"][0].take();
    assert_eq!(
        [
            &client["user"],
            &client["client_id"],
            &client["topics_written"][0]
        ],
        ["ANONYMOUS", "test", "words"]
    );
    for (offset, expected) in [(1, (0, 1_700_000_000_000)), (3, (-1, -1))] {
        let topics = vec![TopicOffsets {
            name: "words".into(),
            partitions: vec![PartitionOffset { index: 0, offset }],
        }];
        let answer = call(&mut stream, &ListRecordTimesRequest { topics }, 0).await;
        // The header has a correlation id and no tagged fields.
        let response = ListRecordTimesResponse::decode(&mut Reader::new(&answer[5..]), 0).unwrap();
        let found = &response.topics[0].partitions[0];
        assert_eq!(
            (found.error_code, (found.offset, found.timestamp)),
            (ErrorCode::NONE, expected)
        );
    }
    drop(stream);
    node.stop();
}

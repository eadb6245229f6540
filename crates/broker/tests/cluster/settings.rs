//! Who checks a change of settings, against what, and what follows from it.

use std::net::TcpStream;
use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_configs_request as whole;
use klamm_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use klamm_protocol::messages::{
    AlterConfigsRequest, ApiVersionsRequest, CreateTopicsRequest, DescribeClusterRequest,
    DescribeConfigsRequest, IncrementalAlterConfigsRequest,
};

use crate::cluster::nodes::{Cluster, PATIENCE, Resource, Role, eventually, receive, send};

const BROKER: i8 = 4;
const LOGGER: i8 = 8;

fn setting(
    (resource_type, resource_name): (i8, &'static str),
    name: &'static str,
    value: &'static str,
) -> AlterConfigsResource<'static> {
    let config = AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    AlterConfigsResource {
        resource_type,
        resource_name: resource_name.into(),
        configs: vec![config],
    }
}

/// What a broker answers for each resource.
fn change(cluster: &Cluster, resources: Vec<AlterConfigsResource<'static>>) -> Vec<ErrorCode> {
    let request = IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    };
    let response = cluster.ask(2, &request, 1);
    response
        .responses
        .iter()
        .map(|result| result.error_code)
        .collect()
}

#[test]
fn a_broker_checks_its_settings_against_its_own_file() {
    let mut cluster = Cluster::new(&[Role::Controller, Role::Broker], &[]);
    cluster.write_into_file(2, "num.io.threads=32");
    cluster.start_all(&[1, 2]);
    let cases = [
        ("2", "num.io.threads", "40", ErrorCode::NONE),
        ("2", "num.io.threads", "81", ErrorCode::INVALID_REQUEST),
        ("2", "num.io.threads", "abc", ErrorCode::INVALID_REQUEST),
        ("2", "node.id", "7", ErrorCode::INVALID_REQUEST),
        (
            "2",
            "cordoned.log.dirs",
            "/no/such",
            ErrorCode::INVALID_REQUEST,
        ),
        ("2", "cordoned.log.dirs", "/data", ErrorCode::NONE),
        ("1", "num.io.threads", "9", ErrorCode::INVALID_REQUEST),
        ("77", "num.io.threads", "9", ErrorCode::INVALID_REQUEST),
        ("", "max.connections", "0", ErrorCode::INVALID_REQUEST),
        ("", "max.connections", "1000", ErrorCode::NONE),
    ];
    for (broker, name, value, expected) in cases {
        let got = change(&cluster, vec![setting((BROKER, broker), name, value)]);
        assert_eq!(got, [expected], "broker '{broker}': {name}={value}");
    }
    let whole = |value: &'static str| {
        let config = whole::AlterableConfig {
            name: "num.io.threads".into(),
            value: Some(value.into()),
        };
        let resource = whole::AlterConfigsResource {
            resource_type: BROKER,
            resource_name: "2".into(),
            configs: vec![config],
        };
        let request = AlterConfigsRequest {
            resources: vec![resource],
            validate_only: true,
        };
        cluster.ask(2, &request, 2).responses[0].error_code
    };
    assert_eq!(
        [whole("20"), whole("500")],
        [ErrorCode::NONE, ErrorCode::INVALID_REQUEST]
    );
}

#[test]
fn answers_stand_in_the_order_of_the_request_whoever_gives_them() {
    let cluster = Cluster::started(&[Role::Controller, Role::Broker]);
    assert_eq!(cluster.create_topic(2, "t", 1), ErrorCode::NONE);
    let resources = vec![
        setting((BROKER, "2"), "node.id", "7"),
        setting((2, "t"), "retention.ms", "5"),
        setting((LOGGER, "2"), "root", "DEBUG"),
        setting((2, "t2"), "retention.ms", "5"),
        setting((BROKER, "77"), "num.io.threads", "9"),
    ];
    let expected = [
        ErrorCode::INVALID_REQUEST,
        ErrorCode::NONE,
        ErrorCode::NONE,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode::INVALID_REQUEST,
    ];
    assert_eq!(change(&cluster, resources), expected);
}

#[test]
fn the_level_of_the_log_is_that_of_the_logger_root() {
    let cluster = Cluster::started(&[Role::Controller, Role::Broker]);
    let level = || {
        let resource = DescribeConfigsResource {
            resource_type: LOGGER,
            resource_name: "2".into(),
            configuration_keys: None,
        };
        let request = DescribeConfigsRequest {
            resources: vec![resource],
            ..Default::default()
        };
        let response = cluster.ask(2, &request, 4);
        let configs = response.results[0].configs.iter();
        let described: Vec<_> = configs
            .map(|config| format!("{}={}", config.name, config.value.as_deref().unwrap()))
            .collect();
        described.join(",")
    };
    assert_eq!(level(), "root=INFO");
    let cases = [
        ("2", "root", "TRACE", ErrorCode::NONE),
        ("2", "root", "LOUD", ErrorCode::INVALID_CONFIG),
        ("2", "org.apache", "INFO", ErrorCode::INVALID_CONFIG),
        ("1", "root", "INFO", ErrorCode::INVALID_REQUEST),
    ];
    for (node, logger, value, expected) in cases {
        assert_eq!(
            change(&cluster, vec![setting((LOGGER, node), logger, value)]),
            [expected],
            "{value}"
        );
    }
    assert_eq!(level(), "root=TRACE");
}

/// The second of two fetchers dials the leader as soon as it may be there.
#[test]
fn more_fetchers_take_their_share_of_what_is_followed_already() {
    let cluster = Cluster::started(&[Role::Both, Role::Broker]);
    let assignment = |partition_index| CreatableReplicaAssignment {
        partition_index,
        broker_ids: vec![1, 2],
    };
    let topic = CreatableTopic {
        name: "t".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..4).map(assignment).collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 10_000,
        ..CreateTopicsRequest::default()
    };
    assert_eq!(
        cluster.ask(1, &request, 7).topics[0].error_code,
        ErrorCode::NONE
    );
    eventually("the follower fetches", || cluster.dialled(1) > 0);
    let before = cluster.dialled(1);
    let set = cluster.set(2, Resource::AllBrokers, "num.replica.fetchers", Some("2"));
    assert_eq!(set, ErrorCode::NONE);
    eventually("a second fetcher fetches", || cluster.dialled(1) > before);
}

#[test]
fn at_max_connections_clients_wait_and_controllers_are_served() {
    let cluster = Cluster::started_with(&[Role::Both], &["max.connections=2"]);
    let connect = || TcpStream::connect(cluster.address(1, 9092)).unwrap();
    let request = ApiVersionsRequest::default();
    let mut served = [connect(), connect()];
    for stream in &mut served {
        send(stream, &request, 0);
        receive::<ApiVersionsRequest<'_>>(stream, 0);
    }
    let mut waiting = connect();
    send(&mut waiting, &request, 0);
    let asked = DescribeClusterRequest {
        endpoint_type: 2,
        ..Default::default()
    };
    assert_eq!(
        cluster.ask_controller(1, &asked, 2).error_code,
        ErrorCode::NONE
    );
    waiting
        .set_read_timeout(Some(Duration::from_millis(50)))
        .unwrap();
    assert!(waiting.peek(&mut [0]).is_err(), "it has no place yet");
    drop(served);
    waiting.set_read_timeout(Some(PATIENCE)).unwrap();
    assert_eq!(
        receive::<ApiVersionsRequest<'_>>(&mut waiting, 0).error_code,
        ErrorCode::NONE
    );
}

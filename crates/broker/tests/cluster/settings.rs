//! Who checks a change of settings, against what, and what follows from it.

use std::time::Duration;

use klamm_harness::in_process::{Cluster, Resource, Role, requests};
use klamm_harness::waiting::{PATIENCE, until};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_configs_request as whole;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use klamm_protocol::messages::{
    AlterConfigsRequest, ApiVersionsRequest, DescribeClusterRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest,
};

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
    cluster.node_mut(2).set(&["num.io.threads=32"]);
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
    let created = cluster
        .client(1)
        .create(requests::topic_on("t", 4, &[1, 2]));
    assert_eq!(created.error_code, ErrorCode::NONE);
    until("the follower fetches", || cluster.dialled(1) > 0);
    let before = cluster.dialled(1);
    let set = cluster.set(2, Resource::AllBrokers, "num.replica.fetchers", Some("2"));
    assert_eq!(set, ErrorCode::NONE);
    until("a second fetcher fetches", || cluster.dialled(1) > before);
}

#[test]
fn at_max_connections_clients_wait_and_controllers_are_served() {
    let cluster = Cluster::started_with(&[Role::Both], &["max.connections=2"]);
    let request = ApiVersionsRequest::default();
    let mut served = [cluster.client(1), cluster.client(1)];
    for client in &mut served {
        client.ask(&request, 0);
    }
    let mut waiting = cluster.client(1);
    waiting.send(&request, 0);
    let asked = DescribeClusterRequest {
        endpoint_type: 2,
        ..Default::default()
    };
    assert_eq!(
        cluster.ask_controller(1, &asked, 2).error_code,
        ErrorCode::NONE
    );
    waiting
        .stream
        .set_read_timeout(Some(Duration::from_millis(50)))
        .unwrap();
    assert!(
        waiting.stream.peek(&mut [0]).is_err(),
        "it has no place yet"
    );
    drop(served);
    waiting.stream.set_read_timeout(Some(PATIENCE)).unwrap();
    assert_eq!(
        waiting.receive::<ApiVersionsRequest<'_>>(0).error_code,
        ErrorCode::NONE
    );
}

//! The errors with which a broker rejects a client's telemetry.

use klamm_harness::in_process::requests::{self, Resource};
use klamm_harness::in_process::{Cluster, Role};
use klamm_protocol::messages::{GetTelemetrySubscriptionsRequest, PushTelemetryRequest};
use klamm_protocol::{ErrorCode, Uuid};
use klamm_records::{BatchBuilder, Compression, NewRecord, batches};

const CLIENT_METRICS_RESOURCE: i8 = 16;
const METRICS_LISTENER: &str = "klamm.metrics.listener=node1:9404";

#[test]
fn a_broker_without_a_metrics_listener_accepts_no_telemetry() {
    let cluster = Cluster::started(&[Role::Both]);
    let subscription = cluster.ask(1, &GetTelemetrySubscriptionsRequest::default(), 0);
    let pushed = cluster.ask(1, &PushTelemetryRequest::default(), 0);
    assert_eq!(
        [subscription.error_code, pushed.error_code],
        [ErrorCode::UNSUPPORTED_VERSION; 2]
    );
}

#[test]
fn a_reserved_instance_id_gets_no_subscription() {
    let cluster = Cluster::started_with(&[Role::Both], &[METRICS_LISTENER]);
    let request = GetTelemetrySubscriptionsRequest {
        client_instance_id: Uuid::from_u128(1),
    };
    let response = cluster.ask(1, &request, 0);
    assert_eq!(response.error_code, ErrorCode::INVALID_REQUEST);
}

#[test]
fn metrics_that_are_too_large_after_decompression_get_a_retriable_error() {
    let cluster = Cluster::started_with(&[Role::Both], &[METRICS_LISTENER]);
    let mut subscribe = requests::change(Resource::Topic("all"), "metrics", Some("*"));
    subscribe.resources[0].resource_type = CLIENT_METRICS_RESOURCE;
    let subscribed = cluster.ask(1, &subscribe, 1);
    assert_eq!(subscribed.responses[0].error_code, ErrorCode::NONE);
    let subscription = cluster.until("the subscription applies", || {
        let response = cluster.ask(1, &GetTelemetrySubscriptionsRequest::default(), 0);
        (!response.requested_metrics.is_empty()).then_some(response)
    });

    // The body of a batch is a plain compressed stream.
    let zeros = vec![0; subscription.telemetry_max_bytes as usize + 1];
    let mut builder = BatchBuilder::new(0).codec(Compression::Zstd);
    builder.append(&NewRecord {
        value: Some(&zeros),
        ..NewRecord::default()
    });
    let batch = builder.build();
    let compressed = batches(&batch).next().unwrap().unwrap().body().to_vec();
    assert!(compressed.len() < zeros.len() / 2);

    let push = PushTelemetryRequest {
        client_instance_id: subscription.client_instance_id,
        subscription_id: subscription.subscription_id,
        compression_type: Compression::Zstd.id() as i8,
        metrics: compressed.into(),
        ..Default::default()
    };
    let response = cluster.ask(1, &push, 0);
    assert_eq!(response.error_code, ErrorCode::TELEMETRY_TOO_LARGE);
}

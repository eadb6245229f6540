//! Web pages and strangers cannot use the REST API, and secrets stay out of it.

use std::fs;

use serde_json::{Value, json};

use super::{wait_for, worker};
use crate::golden::broker::{Broker, settings};
use crate::golden::conversations::http::exchange;

async fn status(url: &str, method: &str, path: &str, headers: Value) -> Value {
    let request = json!({ "method": method, "path": path, "headers": headers });
    exchange(url.trim_start_matches("http://"), &request).await["status"].take()
}

#[tokio::test]
async fn a_web_page_needs_an_allowed_origin_and_host() {
    let broker = Broker::start().await;
    let worker = worker(
        &broker,
        &[("access.control.allow.origin", "http://ui.example")],
    )
    .await;
    let cases = [
        ("POST", json!({}), 404),
        ("POST", json!({ "Origin": "http://ui.example" }), 404),
        ("POST", json!({ "Origin": "http://other.example" }), 403),
        ("POST", json!({ "Origin": "null" }), 403),
        ("POST", json!({ "Content-Type": "text/plain" }), 415),
        ("GET", json!({ "Host": "localhost:8083" }), 405),
        ("GET", json!({ "Host": "other.example:8083" }), 403),
    ];
    for (method, headers, expected) in cases {
        assert_eq!(
            status(
                worker.url(),
                method,
                "/connectors/c/restart",
                headers.clone()
            )
            .await,
            expected,
            "{headers}"
        );
    }
}

#[tokio::test]
async fn credentials_are_checked_and_forwarded_to_the_leader() {
    let broker = Broker::start().await;
    fs::write(broker.path("users"), "a: b\n").unwrap();
    let own = [("klamm.rest.credentials.file", &*broker.path("users"))];
    let (_leader, follower) = (worker(&broker, &own).await, worker(&broker, &own).await);
    for (credentials, expected) in [("", 401), ("Basic YTpj", 401), ("Basic YTpi", 404)] {
        assert_eq!(
            status(
                follower.url(),
                "DELETE",
                "/connectors/c",
                json!({ "Authorization": credentials })
            )
            .await,
            expected
        );
    }
    assert_eq!(
        status(follower.url(), "PUT", "/connectors/c/fence", json!({})).await,
        400
    );
}

#[tokio::test]
async fn a_providers_value_reaches_the_task_but_no_config_record_or_error() {
    let broker = Broker::start().await;
    fs::write(broker.path("secrets"), "topic=hush\n").unwrap();
    fs::write(broker.path("in"), "a\n").unwrap();
    let class = "org.apache.kafka.common.config.provider.FileConfigProvider";
    let worker = worker(
        &broker,
        &[
            ("config.providers", "file"),
            ("config.providers.file.class", class),
        ],
    )
    .await;
    let variable = format!("${{file:{}:topic}}", broker.path("secrets"));
    let mut connector = settings(&[
        ("connector.class", "FileStreamSource"),
        ("file", &broker.path("in")),
        ("topic", &variable),
    ]);
    worker.put_connector("c", connector.clone()).await.unwrap();
    wait_for(&worker, ["c", "topics"], "hush").await;

    for (file, key) in [("absent", "topic"), ("secrets", "absent")] {
        let missing = format!("${{file:{}:{key}}}", broker.path(file));
        let mut other = connector.clone();
        other.insert("topic".to_owned(), missing);
        let error = worker.put_connector("d", other).await.unwrap_err();
        assert!(error.to_string().contains("has no value"), "{error}");
    }

    connector.insert("batch.size".to_owned(), variable);
    let error = worker.put_connector("c", connector).await.unwrap_err();
    assert!(!format!("{error} {:?}", broker.read("connect-configs").await).contains("hush"));
}

#[tokio::test]
async fn workers_call_each_other_over_https_with_client_certificates() {
    let broker = Broker::start().await;
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (certificate, key) = (identity.cert.pem(), identity.signing_key.serialize_pem());
    let own = [
        ("listeners", "https://127.0.0.1:0"),
        ("listeners.https.ssl.client.auth", "required"),
        ("listeners.https.ssl.keystore.type", "PEM"),
        ("listeners.https.ssl.keystore.key", &key),
        (
            "listeners.https.ssl.keystore.certificate.chain",
            &certificate,
        ),
        ("listeners.https.ssl.truststore.type", "PEM"),
        ("listeners.https.ssl.truststore.certificates", &certificate),
    ];
    let (leader, follower) = (worker(&broker, &own).await, worker(&broker, &own).await);
    follower
        .put_connector("n", settings(&[("connector.class", "numbers")]))
        .await
        .unwrap();
    let trusted = [reqwest::Certificate::from_pem(certificate.as_bytes()).unwrap()];
    let stranger = klamm_http::client_builder_for_own_trust()
        .no_proxy()
        .tls_certs_merge(trusted)
        .build()
        .unwrap();
    assert!(stranger.get(leader.url()).send().await.is_err());
}

//! Logins with tokens that the program provides.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use klamm_client::{
    Consumer, ConsumerConfig, Error, ErrorKind, Producer, ProducerConfig, ProducerRecord,
};
use klamm_embedded::Broker;
use klamm_harness::waiting::until_async;

use crate::waits::soon;

const LOGIN: [(&str, &str); 2] = [
    ("security.protocol", "SASL_PLAINTEXT"),
    ("sasl.mechanism", "OAUTHBEARER"),
];
const FAR_FUTURE: u64 = 99_999_999_999;
/// The broker ends each session after this time, or when its token expires.
const SESSION_MS: &str = "2000";

fn broker() -> Broker {
    Broker::start_with(&[
        (
            "listener.security.protocol.map",
            "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER"),
        ("connections.max.reauth.ms", SESSION_MS),
        (
            "listener.name.plaintext.oauthbearer.sasl.jaas.config",
            "OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=broker;",
        ),
    ])
    .unwrap()
}

/// Returns a token that the broker's unsecured validator takes until this second.
fn token(expiry: u64) -> String {
    let claims = format!(r#"{{"sub":"alice","iat":1,"exp":{expiry}}}"#);
    format!(
        "{}.{}.",
        URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#),
        URL_SAFE_NO_PAD.encode(claims)
    )
}

fn producer_config(broker: &Broker) -> ProducerConfig {
    let builder = ProducerConfig::builder(broker.bootstrap_servers());
    LOGIN
        .iter()
        .fold(builder, |builder, (name, value)| builder.set(name, value))
        .build()
        .unwrap()
}

async fn send(producer: &Producer, value: &str) -> Result<(), Error> {
    producer
        .send(ProducerRecord::new("t").partition(0).value(value))
        .await?
        .await?;
    Ok(())
}

#[tokio::test]
async fn a_token_provider_logs_in_and_is_asked_again_after_a_failure() {
    let broker = broker();
    let mut config = producer_config(&broker);
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    config.client.set_token_provider(move || {
        let is_first = counted.fetch_add(1, Ordering::Relaxed) == 0;
        async move {
            if is_first {
                Err("not yet")
            } else {
                Ok(token(FAR_FUTURE))
            }
        }
    });
    soon(send(&Producer::new(config).unwrap(), "first"))
        .await
        .unwrap();
    assert!(calls.load(Ordering::Relaxed) >= 2);
}

#[tokio::test]
async fn clients_outlive_their_sessions_and_report_a_token_that_has_expired() {
    const RENEWALS: usize = 6;
    let broker = broker();
    let calls = Arc::new(AtomicUsize::new(0));
    let is_stale = Arc::new(AtomicBool::new(false));
    let provider = {
        let (calls, is_stale) = (Arc::clone(&calls), Arc::clone(&is_stale));
        move || {
            calls.fetch_add(1, Ordering::Relaxed);
            let an_hour_ago = SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap()
                .as_secs()
                - 3600;
            let expiry = if is_stale.load(Ordering::Relaxed) {
                an_hour_ago
            } else {
                FAR_FUTURE
            };
            async move { Ok::<_, &str>(token(expiry)) }
        }
    };
    let mut config = producer_config(&broker);
    config.client.set_token_provider(provider.clone());
    let config_of_newcomer = config.clone();
    let producer = Producer::new(config).unwrap();
    let builder = ConsumerConfig::builder(broker.bootstrap_servers()).set("group.id", "readers");
    let builder = LOGIN
        .iter()
        .fold(builder, |builder, (name, value)| builder.set(name, value));
    let mut config = builder
        .set("auto.offset.reset", "earliest")
        .build()
        .unwrap();
    config.client.set_token_provider(provider);
    let consumer = Consumer::new(config).unwrap();

    soon(send(&producer, "first")).await.unwrap();
    consumer.subscribe(["t"]).unwrap();
    assert_eq!(soon(consumer.recv()).await.unwrap().offset(), 0);
    let first_logins = calls.load(Ordering::Relaxed);
    let mut offset = 0;
    until_async("the tokens are renewed", async || {
        send(&producer, "next").await.unwrap();
        offset += 1;
        assert_eq!(consumer.recv().await.unwrap().offset(), offset);
        calls.load(Ordering::Relaxed) >= first_logins + RENEWALS
    })
    .await;

    // The next token may be valid, so a running producer keeps its records and names the cause of the wait.
    is_stale.store(true, Ordering::Relaxed);
    let mut deliveries = Vec::new();
    until_async("a stale token is refused", async || {
        deliveries.push(
            producer
                .send(ProducerRecord::new("t").value("late"))
                .await
                .unwrap(),
        );
        producer
            .last_error()
            .is_some_and(|error| error.is_authentication())
    })
    .await;
    let refused = soon(send(&Producer::new(config_of_newcomer).unwrap(), "refused")).await;
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::Authentication);

    is_stale.store(false, Ordering::Relaxed);
    for delivery in deliveries {
        offset += 1;
        assert_eq!(soon(delivery).await.unwrap().offset, Some(offset));
    }
}

//! Logins by password, and their renewal.

use std::time::Instant;

use klamm_client::{Admin, AdminConfig, ConsumeError, Consumer, ConsumerConfig, StartAt, TopicPartition};

use super::site::{ALICE, PATIENCE, PLAIN_USERS, Site};

#[test]
fn commands_log_in_or_say_why_they_cannot() {
    let site = Site::new();
    let node = site.single_node("SASL_SSL", &format!("{PLAIN_USERS}\nssl.client.auth=required"));
    site.client(&node, ALICE).assert_round_trip("orders", 10);
    let wrong = site.client(&node, &ALICE.replace("alice-secret", "wrong-secret"));
    for line in ["topic list", "produce orders", "consume orders", "consume orders --group g"] {
        wrong.assert_fails(
            line,
            "the server refused the PLAIN login: Authentication failed: Invalid username",
        );
    }
    let cases = [
        ("=PLAIN", "=SCRAM-SHA-256", "set sasl.mechanism to one of PLAIN"),
        (";", "", "sasl.jaas.config: a login module must end with a semicolon"),
        ("username", "user", "the login module needs username"),
    ];
    for (right, wrong, reason) in cases {
        site.client(&node, &ALICE.replace(right, wrong)).assert_fails("topic list", reason);
    }
    let printed = site
        .client(&node, ALICE)
        .out("config set --broker 1 listener.name.secured.ssl.key.password=key-secret");
    assert!(!(printed + &node.log()).contains("-secret"));
}

#[tokio::test]
async fn a_session_is_renewed_on_its_connection_until_the_user_is_removed() {
    let site = Site::new();
    let node = site.single_node(
        "SASL_SSL",
        &format!("{PLAIN_USERS}\nlistener.name.secured.plain.connections.max.reauth.ms=1500"),
    );
    let mut config = AdminConfig::new(&node.address()).unwrap();
    for (name, value) in
        (site.read("certs/client.properties") + ALICE).lines().filter_map(|line| line.split_once('='))
    {
        config.set(name.trim(), value).unwrap();
    }
    site.client(&node, ALICE).assert_round_trip("orders", 1);
    let mut consumer =
        Consumer::new(ConsumerConfig { client: config.client.clone(), ..Default::default() }).unwrap();
    consumer.assign([(TopicPartition::new("orders", 0), StartAt::Earliest)]).unwrap();
    consumer.next().await.unwrap();
    let (admin, start) = (Admin::new(config), Instant::now());
    while !node.log().contains("has renewed its session as User:alice") {
        let (one, other) = tokio::join!(admin.describe_cluster(false), admin.describe_cluster(false));
        assert!(one.is_ok() && other.is_ok() && start.elapsed() < PATIENCE, "{one:?} {other:?}");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    // Whether this command sees its own success depends on when the listener reloads.
    site.client(&node, ALICE)
        .run("config set --broker 1 listener.name.secured.plain.sasl.jaas.config=M\trequired;", "");
    let refusal = async {
        loop {
            if let Err(error) = consumer.next().await {
                break error;
            }
        }
    };
    let error = tokio::time::timeout(PATIENCE, refusal).await.expect("the session ends with its user");
    assert!(matches!(&error, ConsumeError::Request(error) if error.is_authentication()), "{error}");
}

#[test]
fn settings_that_would_let_the_wrong_clients_in_stop_the_start() {
    let site = Site::new();
    let cases = [
        ("sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url: OAUTHBEARER needs it"),
        (
            "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=file:keys",
            "expected.issuer: set it",
        ),
        (
            "sasl.enabled.mechanisms=PLAIN\nsasl.server.callback.handler.class=my.Ldap",
            "the Java plugin my.Ldap",
        ),
        ("sasl.enabled.mechanisms=PLAIN\nprincipal.builder.class=my.Names", "the Java plugin my.Names"),
        (
            "sasl.enabled.mechanisms=PLAIN\ninter.broker.listener.name=SECURED",
            "nodes cannot log in by GSSAPI",
        ),
    ];
    for (settings, reason) in cases {
        site.single_node("SASL_SSL", settings).assert_does_not_start(reason);
    }
}

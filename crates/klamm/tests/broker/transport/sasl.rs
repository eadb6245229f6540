//! Logins by password, and their renewal.

use std::io::{ErrorKind, Write};

use klamm_client::{
    Admin, AdminConfig, ConsumeError, Consumer, ConsumerConfig, StartAt, TopicPartition,
};
use klamm_harness::in_process::{Client, framed, read_frame};
use klamm_harness::waiting::until_async;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::{MetadataRequest, SaslHandshakeRequest};

use super::site::{ALICE, PATIENCE, PLAIN_USERS, Site, assert_does_not_start};

#[test]
fn commands_log_in_or_say_why_they_cannot() {
    let site = Site::new();
    let node = site.single_node(
        "SASL_SSL",
        &format!("{PLAIN_USERS}\nssl.client.auth=required"),
    );
    site.client(&node, ALICE).assert_round_trip("orders", 10);
    let wrong = site.client(&node, &ALICE.replace("alice-secret", "wrong-secret"));
    for line in [
        "topic list",
        "produce orders",
        "consume orders",
        "consume orders --group g",
    ] {
        wrong.assert_fails(
            line,
            "the server refused the PLAIN login: Authentication failed: Invalid username",
        );
    }
    let cases = [
        (
            "=PLAIN",
            "=SCRAM-SHA-256",
            "set sasl.mechanism to one of PLAIN",
        ),
        (
            ";",
            "",
            "sasl.jaas.config: a login module must end with a semicolon",
        ),
        ("username", "user", "the login module needs username"),
    ];
    for (right, wrong, reason) in cases {
        site.client(&node, &ALICE.replace(right, wrong))
            .assert_fails("topic list", reason);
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
    let mut config = AdminConfig::new(&node.address_of("SECURED")).unwrap();
    for (name, value) in (site.read("certs/client.properties") + ALICE)
        .lines()
        .filter_map(|line| line.split_once('='))
    {
        config.set(name.trim(), value).unwrap();
    }
    site.client(&node, ALICE).assert_round_trip("orders", 1);
    let mut consumer = Consumer::new(ConsumerConfig {
        client: config.client.clone(),
        ..Default::default()
    })
    .unwrap();
    consumer
        .assign([(TopicPartition::new("orders", 0), StartAt::Earliest)])
        .unwrap();
    consumer.next().await.unwrap();
    let admin = Admin::new(config);
    until_async("a renewed session", async || {
        let (one, other) =
            tokio::join!(admin.describe_cluster(false), admin.describe_cluster(false));
        assert!(one.is_ok() && other.is_ok(), "{one:?} {other:?}");
        node.log().contains("has renewed its session as User:alice")
    })
    .await;
    // Whether this command sees its own success depends on when the listener reloads.
    site.client(&node, ALICE).run(
        "config set --broker 1 listener.name.secured.plain.sasl.jaas.config=M\trequired;",
        "",
    );
    let refusal = async {
        loop {
            if let Err(error) = consumer.next().await {
                break error;
            }
        }
    };
    let error = tokio::time::timeout(PATIENCE, refusal)
        .await
        .expect("the session ends with its user");
    assert!(
        matches!(&error, ConsumeError::Request(error) if error.is_authentication()),
        "{error}"
    );
}

#[test]
fn settings_that_would_let_the_wrong_clients_in_stop_the_start() {
    let site = Site::new();
    let cases = [
        (
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url: OAUTHBEARER needs it",
        ),
        (
            "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=file:keys",
            "expected.issuer: must be set",
        ),
        (
            "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.jaas.config=OAuthBearerLoginModule required keysOfPlugin=a;",
            "OAUTHBEARER needs it",
        ),
        (
            "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.jaas.config=OAuthBearerLoginModule required oauth.check.issuer=no;",
            "OAUTHBEARER needs it",
        ),
        (
            "sasl.enabled.mechanisms=PLAIN\nsasl.server.callback.handler.class=my.Ldap",
            "the Java plugin my.Ldap",
        ),
        (
            "sasl.enabled.mechanisms=PLAIN\nprincipal.builder.class=my.Names",
            "the Java plugin my.Names",
        ),
        (
            "sasl.enabled.mechanisms=PLAIN\ninter.broker.listener.name=SECURED",
            "nodes cannot authenticate with GSSAPI",
        ),
    ];
    for (settings, reason) in cases {
        assert_does_not_start(site.single_node("SASL_SSL", settings), reason);
    }

    let plaintext = site.single_node("PLAINTEXT", "principal.builder.class=my.Addresses");
    assert_does_not_start(plaintext, "the Java plugin my.Addresses");
}

#[test]
fn a_jaas_file_gives_users_to_a_node_and_a_password_to_a_client() {
    let site = Site::new();
    let file = |user: &str| {
        format!(
            r#"KafkaServer {{ PlainLoginModule required user_nobody="x"; }};
            secured.KafkaServer {{ PlainLoginModule required user_{user}="\101"; }};
            KafkaClient {{ PlainLoginModule required username="alice" password="A"; }};"#
        )
    };
    let options = "-Xmx1g -Djava.security.auth.login.config=jaas.conf";
    site.write("jaas.conf", &file("alice"));
    let mut start = site.single_node_command(
        "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN\nsasl.jaas.config=M required user_forgotten=x;",
    );
    start.env("KAFKA_OPTS", options);
    let node = site.spawn(start);
    site.write(
        "client",
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN",
    );
    let mut list = site.command(&format!(
        "topic list -b {} --command-config client",
        node.address_of("SECURED")
    ));
    assert!(
        list.env("KAFKA_OPTS", options)
            .output()
            .unwrap()
            .status
            .success()
    );

    site.write("next.conf", &file("bob"));
    std::fs::rename(site.path("next.conf"), site.path("jaas.conf")).unwrap();
    node.wait_for("listener SECURED has reloaded");
    assert!(!list.output().unwrap().status.success());
}

#[test]
fn a_listener_without_users_is_reported() {
    let site = Site::new();
    let node = site.single_node("SASL_SSL", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256");
    node.wait_for("listener SECURED starts without users for PLAIN");
    node.wait_for("nobody can log in on listener SECURED");
}

#[test]
fn a_topic_whose_creator_may_not_see_its_settings_is_audited_as_created() {
    let site = Site::new();
    let rights = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        super.users=User:ANONYMOUS
        allow.everyone.if.no.acl.found=true";
    let node = site.single_node("SASL_SSL", &format!("{PLAIN_USERS}\n{rights}"));
    let alice = site.client(&node, ALICE);
    alice.out("acl add --allow alice --operation create --topic orders");
    alice.out("topic create orders");
    let line = node.wait_for(r#"api=CreateTopics count=1 names=["orders"]"#);
    assert!(line.contains(r#"result="done""#), "{line}");
}

#[test]
fn failed_logins_and_changes_are_audited_and_counted() {
    let site = Site::new();
    let metrics =
        std::net::SocketAddr::from(([127, 0, 0, 1], klamm_harness::process::free_port().unwrap()));
    let node = site.single_node(
        "SASL_SSL",
        &format!("{PLAIN_USERS}\nklamm.metrics.listener={metrics}"),
    );
    site.client(&node, &ALICE.replace("alice-", "wrong-"))
        .assert_fails("topic list", "Invalid username");
    node.wait_for(
        r#"login failed user="alice" host=127.0.0.1 listener=SECURED mechanism=PLAIN reason="#,
    );
    let alice = site.client(&node, ALICE);
    alice.out("topic create orders");
    alice.assert_fails("topic create orders", "exists");
    alice.out("user create bob --password bob-secret");
    alice.out("config set --broker 1 listener.name.secured.ssl.key.password=key-secret");
    let created = r#"change principal="User:alice" host=127.0.0.1 api=CreateTopics count=1 names=["orders"] result="#;
    node.wait_for(&format!("{created}\"done\""));
    node.wait_for(&format!("{created}\"errors: 1 (TOPIC_ALREADY_EXISTS)\""));
    node.wait_for(r#"names=["set bob"] result="done""#);
    node.wait_for(r#"names=["Broker 1: listener.name.secured.ssl.key.password"]"#);
    assert!(!node.log().contains("-secret"));

    let mut socket = std::net::TcpStream::connect(metrics).unwrap();
    socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let page = std::io::read_to_string(socket).unwrap();
    let series = [
        r#"klamm_failed_logins_total{listener="SECURED",address="127.0.0.1"} "#,
        r#"klamm_administrative_requests_total{request="CreateTopics",address="127.0.0.1"} 2"#,
    ];
    assert!(
        series.iter().all(|series| page.contains(series))
            && !page.contains("authentication_total 0"),
        "{page}"
    );
}

/// After SaslHandshake v0, SASL messages have no request header, and no response has an error code.
#[test]
fn the_oldest_handshake_authenticates_a_user_or_closes_the_connection() {
    let site = Site::new();
    let node = site.single_node("SASL_PLAINTEXT", PLAIN_USERS);
    let address = node.address_of("SECURED").parse().unwrap();
    let send_after_handshake = |frame: &[u8]| {
        let mut client = Client::connect(address).unwrap();
        let handshake = SaslHandshakeRequest {
            mechanism: "PLAIN".into(),
        };
        assert_eq!(client.ask(&handshake, 0).error_code, ErrorCode::NONE);
        client.stream.write_all(frame).unwrap();
        client
    };
    let metadata = MetadataRequest::default();

    let mut alice = send_after_handshake(&framed(b"\0alice\0alice-secret"));
    assert_eq!(read_frame(&alice.stream).unwrap(), b"");
    assert_eq!(alice.ask(&metadata, 12).brokers.len(), 1);

    for frame in [framed(b"\0alice\0wrong"), Client::encode(&metadata, 12)] {
        let rejected = send_after_handshake(&frame);
        let error = read_frame(&rejected.stream).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::UnexpectedEof);
    }
}

//! A cluster with logins and ACLs, a registry that checks rights, and a stand-in for Connect.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::response::IntoResponse;
use klamm_client::{
    Admin, AdminConfig, ClientConfig, GroupOffset, Producer, ProducerConfig, ProducerRecord,
    TopicPartition,
};
use klamm_console::{Access, Config, Masks};
use klamm_embedded::Broker;
use klamm_http::server::Handler;
use reqwest::{Method, StatusCode};
use serde_json::json;

use crate::fields::headers;
use crate::{Visitor, client};

const LOGINS: &str =
    "PlainLoginModule required username=admin password=admin user_admin=admin user_ann=ann;";

pub(crate) struct Company {
    pub(crate) admin: Visitor,
    pub(crate) ann: Visitor,
    /// The registry, with the super user's password.
    pub(crate) registry: klamm_serdes::Client,
    cluster: Admin,
    producer: Producer,
    _servers: (klamm_registry::Server, Broker),
}

impl Company {
    pub(crate) async fn new(masks: Masks) -> Self {
        Self::with(|config| {
            config.masks = masks;
            (
                config.passes_password_to_registry,
                config.passes_password_to_connect,
            ) = (true, true);
        })
        .await
    }

    async fn with(adjust: impl FnOnce(&mut Config)) -> Self {
        let broker = Broker::start_with(&[
            (
                "listener.security.protocol.map",
                "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            ),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
            ("listener.name.plaintext.plain.sasl.jaas.config", LOGINS),
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("super.users", "User:admin;User:ANONYMOUS"),
            // The records have old timestamps, and retention would delete them during a slow test.
            ("log.retention.ms", "-1"),
        ])
        .unwrap();
        let security = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", LOGINS),
        ];
        let client = ClientConfig {
            security: security.into_iter().collect(),
            ..client(broker.bootstrap_servers())
        };
        let mut settings = klamm_registry::Config::default();
        settings.set("listeners", "127.0.0.1:0").unwrap();
        settings.set("klamm.authorization", "acls").unwrap();
        for (name, value) in security
            .into_iter()
            .chain([("bootstrap.servers", broker.bootstrap_servers())])
        {
            settings.set(&format!("kafkastore.{name}"), value).unwrap();
        }
        let server = klamm_registry::Server::start(settings).await.unwrap();
        let registry = |login| {
            klamm_serdes::Client::new(&format!("http://{login}{}", server.address())).unwrap()
        };

        let mut config = Config::new("127.0.0.1:0", client.clone(), Access::Login(vec!["PLAIN"]));
        (config.registry, config.connect_url) = (Some(registry("")), Some(connect().await));
        adjust(&mut config);
        let stranger = Visitor::of(config);
        Self {
            admin: log_in(&stranger, "admin").await,
            ann: log_in(&stranger, "ann").await,
            registry: registry("admin:admin@"),
            cluster: Admin::new(AdminConfig {
                client: client.clone(),
            }),
            producer: Producer::new(ProducerConfig {
                client,
                ..ProducerConfig::default()
            })
            .unwrap(),
            _servers: (server, broker),
        }
    }

    pub(crate) async fn allow(&self, kind: &str, resource: &str, operations: &[&str]) {
        self.allow_pattern(kind, "LITERAL", resource, operations)
            .await;
    }

    /// Lets Ann read every schema, which a grant on the topic `*` does not.
    pub(crate) async fn allow_schemas(&self) {
        self.allow_pattern("TOPIC", "PREFIXED", "/subjects/", &["READ"])
            .await;
    }

    async fn allow_pattern(&self, kind: &str, pattern: &str, resource: &str, operations: &[&str]) {
        for operation in operations {
            let acl = [
                ("type", kind),
                ("resource", resource),
                ("operation", operation),
                ("principal", "ann"),
            ];
            let acl = [&acl[..], &[("permission", "ALLOW"), ("pattern", pattern)]].concat();
            self.admin.post("/acls", &acl).await.is(303);
        }
    }

    /// Creates a group by committing an offset for partition 0.
    pub(crate) async fn commit(&self, group: &str, topic: &str) {
        let offsets = [(TopicPartition::new(topic, 0), GroupOffset::new(0))].into();
        self.cluster
            .alter_group_offsets(group, &offsets)
            .await
            .unwrap();
    }

    /// Writes a record with the timestamp 5 to partition 0.
    pub(crate) async fn send(&self, topic: &str, key: &str, value: &[u8], pairs: &[(&str, &str)]) {
        let record = ProducerRecord::new(topic)
            .partition(0)
            .key(key)
            .value(value)
            .timestamp_ms(5);
        self.producer
            .send(ProducerRecord {
                headers: &headers(pairs),
                ..record
            })
            .await
            .unwrap()
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn a_password_is_not_passed_on_by_default() {
    let company = Company::with(|_| {}).await;
    company.admin.get("/topics").await.is(200);
    company.admin.get("/connectors").await.is(403);
    company.admin.get("/schemas").await.is(403);
}

async fn log_in(stranger: &Visitor, user: &str) -> Visitor {
    let fields = [("user", user), ("password", user), ("mechanism", "PLAIN")];
    let response = stranger.form("/login", &fields).send().await.unwrap();
    let cookie = response.headers()["set-cookie"]
        .to_str()
        .unwrap()
        .split(';')
        .next()
        .unwrap();
    Visitor {
        cookie: cookie.to_owned(),
        ..stranger.clone()
    }
}

/// Answers for a failed source named `source=SCOPE` or `source=SCOPE@TOPIC`, which has written to that topic.
fn source(path: &str, tasks: &serde_json::Value) -> Option<serde_json::Value> {
    let (name, call) = path.strip_prefix("/connectors/")?.split_once('/')?;
    let stated = name.strip_prefix("source=")?;
    let (scope, used) = stated.split_once('@').unwrap_or((stated, "shop.new"));
    match call {
        "config" => Some(json!({"connector.class": "Source", "klamm.topics": scope})),
        "status" => {
            Some(json!({"type": "source", "connector": {"state": "RUNNING"}, "tasks": tasks}))
        }
        "offsets" => {
            Some(json!({"offsets": [{"partition": {}, "offset": {"k": "SECRET-offset"}}]}))
        }
        "topics" => Some(json!({name: {"topics": [used]}})),
        _ => None,
    }
}

/// Takes the logins of both users and no others. Its sink `archive` has failed on a record of `customers`, and
/// writes dead letters without headers to `bare`.
async fn connect() -> String {
    let handler: Handler = Arc::new(|request| {
        let login = request
            .headers()
            .get("authorization")
            .map(|it| it.to_str().unwrap());
        let is_known = matches!(login, Some("Basic YWRtaW46YWRtaW4=" | "Basic YW5uOmFubg=="));
        let config = json!({"connector.class": "Sink", "topics": "customers", "errors.deadletterqueue.topic.name": "bare"});
        let tasks = json!([{"id": 0, "state": "FAILED", "trace": "cannot store SECRET-trace"}]);
        let status = json!({"type": "sink", "connector": {"state": "RUNNING"}, "tasks": tasks});
        let (code, body) = match request.uri().path() {
            _ if !is_known => (StatusCode::UNAUTHORIZED, json!({})),
            _ if request.method() != Method::GET => (StatusCode::METHOD_NOT_ALLOWED, json!({})),
            "/connectors" => (
                StatusCode::OK,
                json!({"archive": {"info": {"config": config}, "status": status}}),
            ),
            "/connectors/archive/config" => (StatusCode::OK, config),
            "/connectors/archive/status" => (StatusCode::OK, status),
            path => match source(path, &tasks) {
                Some(answer) => (StatusCode::OK, answer),
                None => (StatusCode::NOT_FOUND, json!({})),
            },
        };
        Box::pin(std::future::ready((code, body.to_string()).into_response()))
    });
    let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    tokio::spawn(klamm_http::server::serve(socket, None, handler));
    url
}

#[tokio::test]
async fn the_produce_form_asks_the_registry_as_the_visitor() {
    let company = Company::new(Masks::default()).await;
    let schema = klamm_serdes::Schema::new(klamm_serdes::SchemaType::Avro, r#""long""#);
    company
        .registry
        .register("typed-value", &schema)
        .await
        .unwrap();
    for name in ["typed", "plain"] {
        company
            .admin
            .post("/new-topic", &[("name", name)])
            .await
            .is(303);
        company.allow("TOPIC", name, &["WRITE"]).await;
    }
    let typed = [("value", "7"), ("value-format", "schema")];
    company
        .ann
        .post("/topics/typed/produce", &typed)
        .await
        .is(403);
    company
        .admin
        .post("/topics/typed/produce", &typed)
        .await
        .is(303);
    company
        .admin
        .post("/topics/plain/produce", &[("value", "text")])
        .await
        .is(303);
    company
        .admin
        .post("/topics/typed/produce", &[("value", "text")])
        .await
        .is(400)
        .has("has a schema");
}

/// A worker that checks rights. It lists no connector for anybody, and tells each caller of the dead letters in `bare`
/// as a part of all.
async fn connect_with_rights(is_down: Arc<AtomicBool>) -> String {
    let handler: Handler = Arc::new(move |request| {
        let sink = json!({"topics": "customers", "errors.deadletterqueue.topic.name": "bare"});
        let (code, body) = match request.uri().path() {
            _ if !request.headers().contains_key("authorization") => {
                (StatusCode::UNAUTHORIZED, json!({}))
            }
            _ if is_down.load(Ordering::Relaxed) => (StatusCode::SERVICE_UNAVAILABLE, json!({})),
            "/klamm/dead-letters" => (StatusCode::OK, json!({"sinks": [sink], "complete": false})),
            _ => (StatusCode::OK, json!({})),
        };
        Box::pin(std::future::ready(
            (code, [("klamm-authorization", "acls")], body.to_string()).into_response(),
        ))
    });
    let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    tokio::spawn(klamm_http::server::serve(socket, None, handler));
    url
}

#[tokio::test]
async fn a_refusal_asks_for_no_right_while_the_worker_gets_no_login() {
    let url = connect_with_rights(Arc::default()).await;
    let company = Company::with(|config| config.connect_url = Some(url)).await;
    for visitor in [&company.ann, &company.admin] {
        for page in ["/connectors", "/connectors/own"] {
            visitor
                .get(page)
                .await
                .is(403)
                .has("--pass-password")
                .lacks("on the cluster");
        }
    }
}

#[tokio::test]
async fn a_worker_with_rights_decides_and_its_hidden_sinks_still_pass_masks_on() {
    let is_down = Arc::new(AtomicBool::new(false));
    let url = connect_with_rights(is_down.clone()).await;
    let company = Company::with(|config| {
        config.masks = Masks::parse(b"personal.topics=customers\npersonal.fields=email").unwrap();
        (config.connect_url, config.passes_password_to_connect) = (Some(url), true);
    })
    .await;
    let ann = &company.ann;
    ann.get("/connectors").await.is(200);
    ann.post("/connectors/own", &[("do", "restart")])
        .await
        .is(403)
        .has("ALTER on the topic /connectors/own");
    company.allow("TOPIC", "/connectors/own", &["ALTER"]).await;
    ann.post("/connectors/own", &[("do", "restart")])
        .await
        .is(303);
    ann.post("/connectors/own", &[("do", "delete")])
        .await
        .is(403);

    for name in ["bare", "open"] {
        company
            .admin
            .post("/new-topic", &[("name", name)])
            .await
            .is(303);
        company.allow("TOPIC", name, &["READ"]).await;
        company.send(name, "k", br#"{"email":"SECRET"}"#, &[]).await;
    }
    ann.get("/topics/bare")
        .await
        .is(200)
        .has("[masked]")
        .lacks("SECRET");
    ann.get("/topics/open").await.has("SECRET");
    // The last answer may have been another visitor's part.
    is_down.store(true, Ordering::Relaxed);
    ann.get("/topics/open")
        .await
        .is(200)
        .has("[masked]")
        .lacks("SECRET");
}

//! With `klamm.authorization=acls`, a caller gets no more through a connector than she has herself.
//!
//! `admin` is a super user. `ann` has rights on the names that begin with `shop.`, and `eve` has none. The workers
//! log in as `worker`, who may use every topic and group.

use std::fs;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use klamm_client::AclOperation::{
    self, All, Alter, AlterConfigs, Describe, DescribeConfigs, Read, Write,
};
use klamm_client::{
    Acl, AclResourceType, Admin, AdminConfig, NewTopic, PatternType, Permission, Producer,
    ProducerConfig, ProducerRecord,
};
use klamm_connect::{Plugins, Worker, now_ms};
use klamm_harness::http::stall_until_rejected;
use klamm_harness::waiting::{containing, until_async};
use klamm_http::limits::USER_CONNECTIONS_MAX;
use serde_json::{Value, json};

use super::wait_for_file;
use crate::golden::broker::settings;
use crate::golden::conversations::http::exchange;

const USERS: &str = "PlainLoginModule required username=admin password=pw \
    user_admin=pw user_worker=pw user_ann=pw user_eve=pw;";
const TOKENS: &str =
    "OAuthBearerLoginModule required unsecuredValidatorAllowableClockSkewMs=\"60000\";";
const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name";
const FILE_PLUGINS: &str = "/connector-plugins/org.apache.kafka.connect.file.";

struct Stage {
    /// Requests go to the follower, so changes are forwarded.
    workers: [Worker; 2],
    admin: AdminConfig,
    folder: tempfile::TempDir,
    _broker: klamm_embedded::Broker,
}

fn login(user: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:pw")))
}

fn with(base: &Value, more: &Value) -> Value {
    let mut merged = base.clone();
    merged
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    merged
}

async fn add_acl(
    admin: &AdminConfig,
    permission: Permission,
    user: &str,
    operation: AclOperation,
    resource: &str,
) {
    let (kind, name) = match resource.split_once(' ') {
        Some(("group", name)) => (AclResourceType::Group, name),
        Some(("cluster", name)) => (AclResourceType::Cluster, name),
        _ => (AclResourceType::Topic, resource),
    };
    let pattern = match name.strip_suffix('*').filter(|prefix| !prefix.is_empty()) {
        Some(prefix) => (kind, PatternType::Prefixed, prefix),
        None => (kind, PatternType::Literal, name),
    };
    let acl = Acl::new(
        permission,
        format!("User:{user}").parse().unwrap(),
        "*",
        operation,
        pattern,
    );
    Admin::new(admin.clone())
        .create_acls(&[acl])
        .await
        .unwrap()
        .remove(0)
        .1
        .unwrap();
}

impl Stage {
    async fn start() -> Self {
        Self::with_wildcard_topics_only("true").await
    }

    async fn with_wildcard_topics_only(value: &str) -> Self {
        let broker = klamm_embedded::Broker::start_with(&[
            ("klamm.acl.wildcard.topics.only", value),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            ),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER"),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
            ("listener.name.plaintext.plain.sasl.jaas.config", USERS),
            (
                "listener.name.plaintext.oauthbearer.sasl.jaas.config",
                TOKENS,
            ),
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("super.users", "User:admin;User:ANONYMOUS"),
            ("connection.failed.authentication.delay.ms", "0"),
        ]);
        let (broker, folder) = (broker.unwrap(), tempfile::tempdir().unwrap());
        let client = |jaas| {
            let security = [
                ("security.protocol", "SASL_PLAINTEXT"),
                ("sasl.mechanism", "PLAIN"),
                ("sasl.jaas.config", jaas),
            ];
            [
                &security[..],
                &[("bootstrap.servers", broker.bootstrap_servers())],
            ]
            .concat()
        };
        let admin = AdminConfig::from_properties(client(USERS)).unwrap();
        let secrets = format!("/secrets/file:{}/shop/*", folder.path().display());
        let grants = [
            ("worker", All, "*"),
            ("worker", All, "group *"),
            ("worker", Describe, "cluster kafka-cluster"),
            ("ann", All, "/connectors/shop.*"),
            ("ann", Read, "shop.*"),
            ("ann", Write, "shop.*"),
            ("ann", Read, "group shop.*"),
            ("ann", Alter, &secrets),
            ("ann", Alter, &format!("{FILE_PLUGINS}*")),
        ];
        for (user, operation, resource) in grants {
            add_acl(&admin, Permission::Allow, user, operation, resource).await;
        }
        for team in ["shop", "ops"] {
            fs::create_dir(folder.path().join(team)).unwrap();
            fs::write(
                folder.path().join(team).join("db"),
                format!("word={team}-SECRET\n"),
            )
            .unwrap();
        }
        let mut own = settings(&[
            ("klamm.authorization", "acls"),
            ("listeners", "http://127.0.0.1:0"),
            ("value.converter", "StringConverter"),
            ("offset.storage.partitions", "1"),
            ("status.storage.partitions", "1"),
            ("heartbeat.interval.ms", "300"),
            ("klamm.restart.enable", "false"),
            ("config.providers", "file"),
            (
                "config.providers.file.class",
                "org.apache.kafka.common.config.provider.FileConfigProvider",
            ),
        ]);
        for (name, value) in client("PlainLoginModule required username=worker password=pw;") {
            own.extend(
                ["", "producer.", "consumer.", "admin."]
                    .map(|it| (format!("{it}{name}"), value.to_owned())),
            );
        }
        let worker = async || {
            Worker::distributed(own.clone(), Plugins::built_in())
                .await
                .unwrap()
        };
        Self {
            workers: [worker().await, worker().await],
            admin,
            folder,
            _broker: broker,
        }
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder.path().display())
    }

    fn address(&self) -> &str {
        self.workers[1].url().trim_start_matches("http://")
    }

    /// Repeats a request while a rebalance is in its way.
    async fn send(&self, authorization: &str, line: &str, body: &Value) -> Value {
        let (method, path) = line.split_once(' ').unwrap();
        let headers = json!({ "Authorization": authorization, "Content-Type": "application/json" });
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let request = json!({ "method": method, "path": path, "headers": headers, "body": body });
        until_async("the workers have rebalanced", async || {
            let answer = exchange(self.address(), &request).await;
            if answer["body"]["message"].to_string().contains("rebalance") {
                return Err(answer);
            }
            Ok(answer)
        })
        .await
    }

    /// Returns the body of an answer that must have this status.
    async fn expect(&self, status: u16, user: &str, line: &str, body: &Value) -> Value {
        let mut answer = self.send(&login(user), line, body).await;
        assert_eq!(answer["status"], status, "{user}: {line} {body}: {answer}");
        answer["body"].take()
    }

    async fn wait_for_status(&self, user: &str, connector: &str, text: &str) {
        let line = format!("GET /connectors/{connector}/status");
        until_async(&line, async || {
            let answer = self.send(&login(user), &line, &Value::Null).await;
            containing(answer.to_string(), text)
        })
        .await;
    }

    async fn produce(&self, topic: &str) {
        Admin::new(self.admin.clone())
            .create_topics(&[NewTopic::new(topic)], false)
            .await
            .unwrap();
        let config = ProducerConfig {
            client: self.admin.client.clone(),
            ..ProducerConfig::default()
        };
        let producer = Producer::new(config).unwrap();
        producer
            .send(ProducerRecord::new(topic).value(topic))
            .await
            .unwrap()
            .await
            .unwrap();
    }

    fn sink(&self, more: Value) -> Value {
        with(
            &json!({ "connector.class": "FileStreamSink", "file": self.path("out") }),
            &more,
        )
    }

    fn source(&self, more: Value) -> Value {
        with(
            &json!({ "connector.class": "FileStreamSource", "file": self.path("in"), "topic": "shop.lines" }),
            &more,
        )
    }
}

#[tokio::test]
async fn each_route_needs_its_right() {
    let (stage, none) = (Stage::start().await, Value::Null);
    let config = stage.sink(json!({ "topics": "shop.orders", "db.password": "SECRET" }));
    stage
        .expect(
            201,
            "ann",
            "POST /connectors",
            &json!({ "name": "shop.sink", "config": config }),
        )
        .await;
    stage
        .expect(
            403,
            "ann",
            "POST /connectors",
            &json!({ "name": "ops.sink", "config": config }),
        )
        .await;
    stage
        .expect(201, "admin", "PUT /connectors/ops.sink/config", &config)
        .await;
    let of_connector = "GET ,DELETE ,GET /config,PUT /config,PATCH /config,GET /tasks,GET /topics,PUT /topics/reset,\
        GET /status,PUT /pause,PUT /resume,PUT /stop,POST /restart,GET /tasks/0/status,POST /tasks/0/restart,\
        GET /offsets,PATCH /offsets,DELETE /offsets";
    let lines = of_connector
        .split(',')
        .map(|line| line.replace(' ', " /connectors/ops.sink"));
    let of_worker = [
        "GET /metrics",
        "GET /admin/loggers",
        "GET /admin/loggers/root",
        "PUT /admin/loggers/root",
    ];
    for line in lines.chain(of_worker.map(str::to_owned)) {
        assert_eq!(
            stage.send("", &line, &config).await["status"],
            401,
            "{line}"
        );
        stage.expect(403, "ann", &line, &config).await;
    }
    for line in [
        "GET /",
        "GET /connectors",
        "GET /connector-plugins",
        "GET /klamm/dead-letters",
    ] {
        stage.expect(401, "nobody", line, &none).await;
        assert!(
            !stage
                .expect(200, "eve", line, &none)
                .await
                .to_string()
                .contains(".sink"),
            "{line}"
        );
    }
    assert_eq!(stage.send("", "GET /health", &none).await["status"], 200);
    stage
        .expect(
            400,
            "admin",
            "POST /connectors/shop.sink/tasks",
            &json!([{}]),
        )
        .await;

    assert_eq!(
        stage.expect(200, "ann", "GET /connectors", &none).await,
        json!(["shop.sink"])
    );
    stage
        .wait_for_status("ann", "shop.sink", r#""id":0,"state":"RUNNING""#)
        .await;
    stage
        .expect(
            204,
            "ann",
            "POST /connectors/shop.sink/tasks/0/restart",
            &none,
        )
        .await;
    assert_eq!(
        stage
            .expect(200, "ann", "GET /connectors/shop.sink/config", &none)
            .await["db.password"],
        "SECRET"
    );
    stage
        .expect(204, "ann", "DELETE /connectors/shop.sink", &none)
        .await;
}

#[tokio::test]
async fn a_reader_sees_no_secret_and_a_watcher_no_trace() {
    let (stage, none) = (Stage::start().await, Value::Null);
    let file = format!("/no-such-folder/${{file:{}:word}}", stage.path("ops/db"));
    let config = stage.sink(
        json!({ "topics": "ops.in", "file": file, "db.password": "SECRET", DEAD_LETTERS: "shop.dead" }),
    );
    let config = with(
        &config,
        &json!({ "errors.deadletterqueue.topic.replication.factor": "1" }),
    );
    stage
        .expect(201, "admin", "PUT /connectors/ops.sink/config", &config)
        .await;
    stage.wait_for_status("admin", "ops.sink", "trace").await;
    add_acl(
        &stage.admin,
        Permission::Allow,
        "ann",
        Describe,
        "/connectors/ops.sink",
    )
    .await;
    add_acl(
        &stage.admin,
        Permission::Allow,
        "eve",
        Describe,
        "/connectors/*",
    )
    .await;
    add_acl(
        &stage.admin,
        Permission::Allow,
        "eve",
        DescribeConfigs,
        "/connectors/*",
    )
    .await;
    let all = "GET /connectors?expand=status&expand=info";
    let watched = stage.expect(200, "ann", all, &none).await.to_string();
    assert!(
        watched.contains("FAILED") && !watched.contains("trace") && !watched.contains("config"),
        "{watched}"
    );
    for path in ["", "/config", "/status", "/tasks/0/status"] {
        let read = stage
            .expect(
                200,
                "eve",
                &format!("GET /connectors/ops.sink{path}"),
                &none,
            )
            .await
            .to_string();
        assert!(
            read.contains("[hidden]") && !read.contains("SECRET"),
            "{read}"
        );
    }
    assert!(
        !stage
            .expect(200, "eve", all, &none)
            .await
            .to_string()
            .contains("SECRET")
    );
    stage
        .expect(403, "eve", "GET /connectors/ops.sink/tasks", &none)
        .await;

    let feeds = async |user| {
        stage
            .expect(200, user, "GET /klamm/dead-letters", &none)
            .await
    };
    assert_eq!(
        feeds("ann").await,
        json!({ "sinks": [{ "topics": "ops.in", DEAD_LETTERS: "shop.dead" }], "complete": true })
    );
    assert_eq!(
        feeds("eve").await,
        json!({ "sinks": [], "complete": false })
    );
}

#[tokio::test]
async fn a_grant_on_all_topics_neither_shows_nor_moves_a_secret() {
    // As in Kafka, a grant on all topics then covers connectors too.
    let stage = Stage::with_wildcard_topics_only("false").await;
    let none = Value::Null;
    let plugins = format!("{FILE_PLUGINS}*");
    for (user, operation, resource) in [
        ("ann", AlterConfigs, "*"),
        ("eve", AlterConfigs, "*"),
        ("eve", Read, "*"),
        ("eve", Alter, &plugins),
    ] {
        add_acl(&stage.admin, Permission::Allow, user, operation, resource).await;
    }
    let [get, put, patch] =
        ["GET", "PUT", "PATCH"].map(|method| format!("{method} /connectors/shop.sink/config"));
    let config = stage.sink(json!({ "topics": "shop.orders", "db.password": "SECRET" }));
    stage.expect(201, "ann", &put, &config).await;

    let shown = stage.expect(200, "eve", &get, &none).await;
    assert_eq!(shown["db.password"], "[hidden]");
    for (status, change) in [
        (403, json!({ "file": stage.path("other") })),
        (200, json!({ "tasks.max": "2" })),
    ] {
        for (line, body) in [(&put, with(&shown, &change)), (&patch, change)] {
            let answer = stage.expect(status, "eve", line, &body).await;
            assert!(!answer.to_string().contains("SECRET"), "{answer}");
        }
    }
    assert_eq!(
        stage.expect(200, "ann", &get, &none).await,
        with(&config, &json!({ "name": "shop.sink", "tasks.max": "2" }))
    );
}

#[tokio::test]
async fn settings_need_the_rights_that_they_use() {
    let stage = Stage::start().await;
    add_acl(
        &stage.admin,
        Permission::Deny,
        "ann",
        Read,
        "shop.pay.cards",
    )
    .await;
    add_acl(&stage.admin, Permission::Deny, "ann", Write, "shop.audit.*").await;
    add_acl(
        &stage.admin,
        Permission::Deny,
        "eve",
        All,
        "shop.web.clicks",
    )
    .await;
    let variable = |path: &str| format!("${{file:{}:word}}", stage.path(path));
    let own = stage.sink(json!({ "topics": "shop.orders" }));
    let sink = |more| with(&own, &more);
    let refused = [
        (
            sink(json!({ "topics": "shop.orders, ops.orders" })),
            "READ on the topic resource 'ops.orders'",
        ),
        (
            sink(json!({ "topics": "shop.pay.cards\u{1}" })),
            "contains an invalid topic name",
        ),
        (
            sink(json!({ "topics": variable("shop/db") })),
            "a config provider variable can change",
        ),
        (
            sink(json!({ "topics": "", "topics.regex": "shop\\..*" })),
            "READ on all topics",
        ),
        (
            sink(json!({ "topics": "", "topics.regex": ".*", "klamm.topics": "sho*" })),
            "the prefix 'sho'",
        ),
        (
            sink(json!({ "topics": "", "topics.regex": ".*", "klamm.topics": "shop.*" })),
            "'shop.pay.cards'",
        ),
        (
            sink(json!({ DEAD_LETTERS: "ops.dead" })),
            "WRITE on the topic resource 'ops.dead'",
        ),
        (
            sink(json!({ "consumer.override.group.id": "ops.billing" })),
            "READ on the group 'ops.billing'",
        ),
        (
            sink(json!({ "consumer.override.bootstrap.servers": "127.0.0.1:1" })),
            "ALTER on the cluster",
        ),
        (
            sink(json!({ "signal.consumer.security.protocol": "SASL_SSL" })),
            "could use the worker's credentials",
        ),
        (
            sink(json!({ "signal.consumer.ssl.keystore.location": stage.path("ops/db") })),
            "'/secrets/file:",
        ),
        (
            sink(json!({ "db.password": variable("ops/db") })),
            "ALTER on the topic resource '/secrets/file:",
        ),
        (
            sink(json!({ "db.password": variable("shop/../ops/db") })),
            "its path has",
        ),
        (
            sink(json!({ "database.sslkey": stage.path("ops/db") })),
            "ALTER on the topic resource '/secrets/file:",
        ),
        (stage.source(json!({})), "WRITE on all topics"),
        (
            stage.source(json!({ "klamm.topics": "shop.*" })),
            "'shop.audit.*'",
        ),
        (
            stage.source(json!({ "klamm.topics": "shop.lines,ops.lines" })),
            "'ops.lines'",
        ),
        (
            stage.source(
                json!({ "klamm.topics": "shop.lines", "topic.creation.default.partitions": "9" }),
            ),
            "CREATE",
        ),
        (
            stage.source(
                json!({ "klamm.topics": "shop.lines", "offsets.storage.topic": "connect-configs" }),
            ),
            "READ",
        ),
    ];
    stage
        .expect(201, "ann", "PUT /connectors/shop.c/config", &own)
        .await;
    for (config, reason) in refused {
        let config = with(&config, &json!({ "name": "shop.c" }));
        let validate = format!(
            "PUT /connector-plugins/{}/config/validate?check=true",
            config["connector.class"].as_str().unwrap()
        );
        let answers = [
            stage
                .expect(403, "ann", "PUT /connectors/shop.c/config", &config)
                .await,
            stage
                .expect(403, "ann", "PATCH /connectors/shop.c/config", &config)
                .await,
            stage.expect(200, "ann", &validate, &config).await,
        ];
        for answer in answers.map(|answer| answer.to_string()) {
            assert!(
                answer.contains(reason) && !answer.contains("SECRET"),
                "{config}: {answer}"
            );
        }
    }
    let accepted = [
        sink(
            json!({ "db.password": variable("shop/db"), "consumer.override.max.poll.records": "5" }),
        ),
        sink(json!({ "consumer.override.group.id": "shop.billing", DEAD_LETTERS: "shop.dead" })),
        sink(json!({ "topics": "", "topics.regex": ".*", "klamm.topics": "shop.web.*" })),
    ];
    for config in accepted {
        stage
            .expect(200, "ann", "PUT /connectors/shop.c/config", &config)
            .await;
    }

    add_acl(
        &stage.admin,
        Permission::Allow,
        "eve",
        All,
        "/connectors/eve",
    )
    .await;
    add_acl(&stage.admin, Permission::Allow, "eve", Read, "shop.orders").await;
    let answer = stage
        .expect(403, "eve", "PUT /connectors/eve/config", &own)
        .await;
    assert!(answer.to_string().contains(FILE_PLUGINS), "{answer}");
    assert!(
        answer
            .to_string()
            .contains("can access the machine that the worker runs on"),
        "{answer}"
    );
}

#[tokio::test]
async fn a_secret_that_changes_gives_a_connector_no_further_way() {
    let (stage, none) = (Stage::start().await, Value::Null);
    let (secret, setting) = (stage.path("shop/db"), "signal.consumer.sasl.jaas.config");
    let own_login = "word=PlainLoginModule required username=ann password=SECRET;";
    let config = stage.sink(json!({
        "topics": "shop.orders", "signal.consumer.security.protocol": "SASL_SSL",
        setting: format!("${{file:{secret}:word}}"),
    }));
    fs::write(&secret, own_login).unwrap();
    stage
        .expect(201, "ann", "PUT /connectors/shop.sink/config", &config)
        .await;
    stage
        .wait_for_status("ann", "shop.sink", r#""id":0,"state":"RUNNING""#)
        .await;

    fs::write(&secret, "word=").unwrap();
    let refusal = format!(
        "The config provider variable in {setting} has a value that requires additional permissions"
    );
    stage
        .expect(
            204,
            "ann",
            "POST /connectors/shop.sink/tasks/0/restart",
            &none,
        )
        .await;
    stage.wait_for_status("ann", "shop.sink", &refusal).await;
    let answer = stage
        .expect(403, "ann", "PUT /connectors/shop.sink/config", &config)
        .await;
    assert!(answer.to_string().contains(&refusal), "{answer}");

    fs::write(&secret, own_login).unwrap();
    stage
        .expect(
            204,
            "ann",
            "POST /connectors/shop.sink/tasks/0/restart",
            &none,
        )
        .await;
    stage
        .wait_for_status("ann", "shop.sink", r#""id":0,"state":"RUNNING""#)
        .await;
}

#[tokio::test]
async fn tasks_keep_to_the_topics_that_were_checked() {
    let stage = Stage::start().await;
    for topic in ["ops.orders", "shop.orders"] {
        stage.produce(topic).await;
    }
    let greedy = stage.sink(json!({ "topics.regex": ".*orders", "klamm.topics": "shop.*" }));
    stage
        .expect(201, "ann", "PUT /connectors/shop.sink/config", &greedy)
        .await;
    stage
        .wait_for_status("ann", "shop.sink", "matches topics outside klamm.topics")
        .await;
    wait_for_file(&stage.path("out"), "shop.orders\n").await;

    fs::write(stage.path("in"), "line\n").unwrap();
    let rerouted = stage.source(json!({
        "klamm.topics": "shop.*", "errors.tolerance": "all", "transforms": "route",
        "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter",
        "transforms.route.regex": ".*", "transforms.route.replacement": "ops.lines",
    }));
    stage
        .expect(201, "ann", "PUT /connectors/shop.source/config", &rerouted)
        .await;
    stage
        .wait_for_status(
            "ann",
            "shop.source",
            "The topic ops.lines is not in the connector's klamm.topics",
        )
        .await;
    let topics = Admin::new(stage.admin.clone())
        .list_topics(false)
        .await
        .unwrap();
    assert!(topics.iter().all(|topic| &*topic.name != "ops.lines"));

    let home = json!({ "transforms.route.replacement": "shop.routed" });
    stage
        .expect(200, "ann", "PATCH /connectors/shop.source/config", &home)
        .await;
    stage
        .expect(
            200,
            "ann",
            "PATCH /connectors/shop.sink/config",
            &json!({ "topics.regex": ".*routed" }),
        )
        .await;
    let copied = async || match fs::read_to_string(stage.path("out")).unwrap() {
        text if text.ends_with("line\n") && !text.contains("ops") => Ok(()),
        text => Err(text),
    };
    until_async("the line is copied", copied).await;
}

#[tokio::test]
async fn a_token_works_until_it_expires_and_each_user_has_her_connections() {
    let stage = Stage::start().await;
    let bearer = |life_seconds| {
        let parts = [
            json!({ "alg": "none" }),
            json!({ "sub": "ann", "exp": now_ms() / 1000 + life_seconds }),
        ];
        format!(
            "Bearer {}",
            parts
                .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()) + ".")
                .concat()
        )
    };
    let (line, config) = (
        "PUT /connectors/shop.sink/config",
        stage.sink(json!({ "topics": "shop.orders" })),
    );
    assert_eq!(
        stage.send(&bearer(3600), line, &config).await["status"],
        201
    );
    let refused = stage.send(&bearer(-2), line, &config).await;
    assert!(
        refused["status"] == 401 && refused["headers"].to_string().contains("invalid_token"),
        "{refused}"
    );

    let _stalled = stall_until_rejected(
        stage.address(),
        "/connectors",
        &login("eve"),
        USER_CONNECTIONS_MAX,
    )
    .await;
    stage
        .expect(200, "ann", "GET /connectors", &Value::Null)
        .await;
}

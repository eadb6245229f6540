//! Every route of the proxy without a login, without rights, and from another page.

use klamm_client::{Acl, AclOperation, AclResourceType, PatternType, Permission};
use serde_json::{Value, json};

use crate::stage::{Stage, send};

/// These tell a user with a login nothing that the cluster does not tell it.
const FOR_EVERY_USER: [&str; 7] = [
    "GET ",
    "POST ",
    "GET brokers",
    "GET topics",
    "POST consumers/*",
    "GET v3/clusters",
    "GET v3/clusters/*",
];

/// Returns the request line, the media type and a body with which `admin` succeeds.
fn request(method: &str, route: &str, cluster: &str) -> (String, &'static str, Value) {
    let mut path = String::new();
    for part in route.split_terminator('/') {
        let parameter = match path.rsplit('/').next().unwrap_or_default() {
            "topics" => "hidden",
            "partitions" => "0",
            "consumers" => "group",
            "instances" => "one",
            "clusters" => cluster,
            _ => "",
        };
        path = format!("{path}/{}", if part == "*" { parameter } else { part });
    }
    let place = json!([{"topic": "hidden", "partition": 0, "offset": 0}]);
    let (media_type, body) = match (method, route.rsplit('/').next().unwrap_or_default()) {
        ("POST", _) if route.starts_with("topics") => {
            ("json", json!({"records": [{"value": "classified"}]}))
        }
        ("POST", "records") => (
            "",
            json!({"value": {"type": "STRING", "data": "classified"}}),
        ),
        ("POST", "subscription") => ("", json!({"topics": ["hidden"]})),
        ("POST", "offsets" | "positions") => ("", json!({"offsets": place})),
        ("POST", "assignments" | "beginning" | "end") | ("GET", "offsets") => {
            ("", json!({"partitions": place}))
        }
        _ => ("", Value::Null),
    };
    (
        format!("{method} /{}", path.trim_start_matches('/')),
        media_type,
        body,
    )
}

#[tokio::test]
async fn every_route_is_closed_to_strangers_and_other_pages() {
    let stage = Stage::start(&[]).await;
    stage.create("hidden").await;
    stage
        .ok(
            "POST /topics/hidden",
            "json",
            json!({"records": [{"value": "classified"}]}),
        )
        .await;
    stage
        .ok("POST /consumers/group", "", json!({"name": "one"}))
        .await;
    let cluster = stage.ok("GET /v3/clusters", "", "").await["data"][0]["cluster_id"].take();
    let all = || {
        klamm_rest::routes().map(|(method, route)| {
            (
                method,
                route,
                request(method, route, cluster.as_str().unwrap()),
            )
        })
    };
    for (method, route, (line, media_type, body)) in all() {
        let of = |user| stage.request(user, &line, media_type, &body);
        assert_eq!(send(of("")).await.0, 401, "{line}");
        assert_eq!(
            send(of("").basic_auth("admin", Some("wrong"))).await.0,
            401,
            "{line}"
        );
        assert_eq!(
            send(of("").bearer_auth("made.up.token")).await.0,
            401,
            "{line}"
        );
        let pages = [
            ("Origin", "https://other.example"),
            ("Origin", "null"),
            ("Sec-Fetch-Site", "cross-site"),
        ];
        for (name, value) in pages {
            assert_eq!(
                send(of("admin").header(name, value)).await.0,
                403,
                "{line} with {name}"
            );
        }
        let rebound = of("admin")
            .header("Host", "other.example")
            .header("Sec-Fetch-Site", "same-origin");
        assert_eq!(send(rebound).await.0, 403, "{line}");

        let (status, answer) = stage.call("eve", &line, media_type, &body).await;
        if FOR_EVERY_USER.contains(&format!("{method} {route}").as_str()) {
            assert!(
                status == 200 && !answer.to_string().contains("hidden"),
                "{line}: {answer}"
            );
        } else {
            // Another user's consumer does not exist.
            let expected = if route.contains("instances") {
                40403
            } else {
                40301
            };
            assert_eq!(answer["error_code"], expected, "{line}: {answer}");
        }
    }

    // A consumer of her own gets her no further.
    stage
        .call("eve", "POST /consumers/group", "", json!({"name": "one"}))
        .await;
    for (_, route, (line, media_type, body)) in
        all().filter(|it| it.1.contains("instances/*/") && !it.2.2.is_null())
    {
        let answer = stage.call("eve", &line, media_type, &body).await.1;
        assert_eq!(
            answer["error_code"],
            if route.contains("positions") {
                40903
            } else {
                40301
            },
            "{line}: {answer}"
        );
    }
    assert_eq!(
        stage
            .ok("GET /topics/hidden/partitions/0/offsets", "", "")
            .await["end_offset"],
        1
    );
}

#[tokio::test]
async fn seeing_a_topic_is_not_reading_or_writing_it() {
    let stage = Stage::start(&[]).await;
    stage.create("orders").await;
    stage.allow(AclOperation::Describe, "orders").await;
    let records = json!({"records": [{"value": 1}]});
    let (status, answer) = stage
        .call("ann", "POST /topics/orders", "json", &records)
        .await;
    assert_eq!(
        (status, &answer["offsets"][0]["error_code"]),
        (403, &json!(40301)),
        "{answer}"
    );
    assert_eq!(
        stage
            .call("ann", "GET /topics/orders/events", "", "")
            .await
            .0,
        403
    );
    stage
        .call("ann", "POST /consumers/group", "", json!({"name": "one"}))
        .await;
    stage
        .call(
            "ann",
            "POST /consumers/group/instances/one/subscription",
            "",
            json!({"topics": ["orders"]}),
        )
        .await;
    for _ in 0..2 {
        let (status, answer) = stage
            .call(
                "ann",
                "GET /consumers/group/instances/one/records?timeout=60000",
                "",
                "",
            )
            .await;
        assert_eq!(status, 403, "{answer}");
    }
    let group = (AclResourceType::Group, PatternType::Literal, "group");
    let acl = Acl::new(
        Permission::Allow,
        "User:ann".parse().unwrap(),
        "*",
        AclOperation::Read,
        group,
    );
    stage.admin.create_acls(&[acl]).await.unwrap();
    for _ in 0..2 {
        let (status, answer) = stage
            .call(
                "ann",
                "GET /consumers/group/instances/one/records?timeout=60000",
                "",
                "",
            )
            .await;
        assert!(
            status == 403 && answer.to_string().contains("orders"),
            "{answer}"
        );
    }
    stage.allow(AclOperation::Write, "orders").await;
    assert_eq!(
        stage
            .call("ann", "POST /topics/orders", "json", &records)
            .await
            .1["offsets"][0]["offset"],
        0
    );
}

#[tokio::test]
async fn only_a_producer_registers_with_the_login_of_the_proxy() {
    let stage = Stage::start(&[("schema.registry.basic.auth.user.info", "admin:secret")]).await;
    stage.create("orders").await;
    stage.allow(AclOperation::Describe, "orders").await;
    let records = json!({"records": [{"value": 1}], "value_schema": "\"int\""});
    assert_eq!(
        stage
            .call("ann", "POST /topics/orders", "avro", &records)
            .await
            .0,
        403
    );
    assert_eq!(
        stage
            .ok(&format!("GET {}/subjects", stage.registry), "", "")
            .await,
        json!([])
    );
    stage.allow(AclOperation::Write, "orders").await;
    assert_eq!(
        stage
            .call("ann", "POST /topics/orders", "avro", &records)
            .await
            .0,
        200
    );
}

#[tokio::test]
async fn a_port_never_lends_a_login_by_accident() {
    let start = async |settings: &[(&str, &str)]| {
        let mut config = klamm_rest::Config::default();
        config.set("listeners", "127.0.0.1:0").unwrap();
        settings
            .iter()
            .for_each(|(name, value)| config.set(name, value).unwrap());
        klamm_rest::Server::start(config)
            .await
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default()
    };
    let own = [
        ("client.security.protocol", "SASL_PLAINTEXT"),
        ("client.sasl.username", "proxy"),
    ];
    assert!(start(&own).await.contains("the proxy's own credentials"));
    assert!(
        start(&[("klamm.authentication", "callers")])
            .await
            .contains("SASL_SSL")
    );
    assert!(
        klamm_rest::Config::default()
            .set("authentication.method", "BASIC")
            .is_err()
    );
    let mut config = klamm_registry::Config::default();
    config.set("klamm.authorization", "acls").unwrap();
    assert!(
        klamm_registry::Server::start(config)
            .await
            .err()
            .unwrap()
            .to_string()
            .contains("SASL_SSL")
    );
}

#[tokio::test]
async fn limits_are_kept_for_each_user() {
    let limits = [
        ("klamm.request.max.bytes", "99"),
        ("klamm.consumers.max", "2"),
        ("klamm.streams.max", "2"),
    ];
    let stage = Stage::start(&[&limits[..], &[("klamm.bytes.per.second", "1")]].concat()).await;
    stage.create("orders").await;
    assert_eq!(
        stage
            .call("admin", "POST /topics/orders", "json", "x".repeat(100))
            .await
            .0,
        413
    );
    let _open = stage
        .request("admin", "GET /topics/orders/events", "", "")
        .send()
        .await
        .unwrap();
    assert_eq!(
        stage
            .call("admin", "GET /topics/orders/events", "", "")
            .await
            .0,
        429
    );
    let create = async |user| stage.call(user, "POST /consumers/group", "", "").await.0;
    assert_eq!(
        [
            create("ann").await,
            create("ann").await,
            create("eve").await,
            create("admin").await
        ],
        [200, 429, 200, 429]
    );
    stage
        .call("eve", "POST /consumers/group", "", " ".repeat(9999))
        .await;
    let slowed = stage.request("eve", "GET /", "", "").send().await.unwrap();
    assert!(slowed.status() == 429 && slowed.headers().contains_key("retry-after"));
    stage.ok("GET /", "", "").await;
}

//! Every route of the registry without a login, without rights, and from another page; and the ways around a
//! subject's rights. They are here because they need the same secured broker as the proxy's.

use klamm_client::AclOperation::{AlterConfigs, Describe, Write};
use serde_json::{Value, json};

use crate::stage::{Stage, send};

const HIDDEN: &str = r#"{"type":"record","name":"Classified","fields":[]}"#;

/// These have an answer for every user with a login, in which nothing hidden may stand.
const FOR_EVERY_USER: [&str; 13] = [
    "GET ",
    "POST ",
    "GET subjects",
    "GET schemas",
    "GET schemas/types",
    "GET schemas/guids/*/ids",
    "GET config",
    "GET mode",
    "GET contexts",
    "GET associations/resources/*",
    "GET associations/resources/*/*",
    "GET v1/metadata/id",
    "GET v1/metadata/version",
];

async fn call(stage: &Stage, user: &str, line: &str, body: Value) -> (u16, Value) {
    stage
        .call(
            user,
            &line.replacen(' ', &format!(" {}", stage.registry), 1),
            "",
            body,
        )
        .await
}

fn association(topic: &str, subject: &str) -> Value {
    json!({"resourceName": topic, "resourceNamespace": "c", "resourceId": topic, "associations": [{"subject": subject}]})
}

/// Registers a schema in the subject `hidden` of two contexts, and returns its guid.
async fn hide(stage: &Stage) -> String {
    let mut guid = String::new();
    for subject in ["hidden", ":.hidden:hidden"] {
        let (_, answer) = call(
            stage,
            "admin",
            &format!("POST /subjects/{subject}/versions"),
            json!({"schema": HIDDEN}),
        )
        .await;
        guid = answer["guid"].as_str().unwrap().to_owned();
    }
    assert_eq!(
        call(
            stage,
            "admin",
            "POST /associations",
            association("hidden", "hidden")
        )
        .await
        .0,
        200
    );
    guid
}

#[tokio::test]
async fn every_route_is_closed_to_strangers_and_other_pages() {
    let stage = Stage::start(&[]).await;
    let guid = hide(&stage).await;
    let end = async || {
        stage
            .ok("GET /topics/_schemas/partitions/0/offsets", "", "")
            .await
    };
    let before = end().await;
    for (method, route) in klamm_registry::unstable::routes() {
        let path = route
            .replace("versions/*", "versions/1")
            .replace("ids/*", "ids/1")
            .replace("guids/*", &format!("guids/{guid}"));
        let path = path
            .replace("resources/*/*", "resources/c/hidden")
            .replace('*', "hidden");
        let mut body = association("hidden", "hidden");
        (body["schema"], body["compatibility"], body["mode"]) =
            (HIDDEN.into(), "NONE".into(), "READONLY".into());
        let line = format!("{method} {}/{path}", stage.registry);
        let of = |user| stage.request(user, &line, "", &body);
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
        // A page may send a GET, and its browser keeps the answer from it: `send` sees that no header allows more.
        let (status, _) = send(of("admin").header("Origin", "https://other.example")).await;
        assert_eq!(status == 403, method != "GET", "{line}");
        let rebound = of("admin")
            .header("Host", "other.example")
            .header("Sec-Fetch-Site", "same-origin");
        assert_eq!(send(rebound).await.0, 403, "{line}");

        let (status, answer) = stage.call("eve", &line, "", &body).await;
        if FOR_EVERY_USER.contains(&format!("{method} {route}").as_str())
            || route == "v1/metadata/deployment"
        {
            let text = answer.to_string();
            assert!(
                status == 200 && !text.contains("hidden") && !text.contains("\"id\""),
                "{line}: {answer}"
            );
        } else {
            assert_eq!(
                answer["error_code"],
                if route.starts_with("schemas/") {
                    40403
                } else {
                    40301
                },
                "{line}: {answer}"
            );
        }
    }
    assert_eq!(end().await, before);
}

#[tokio::test]
async fn rights_on_one_subject_lead_to_no_other() {
    let stage = Stage::start(&[]).await;
    hide(&stage).await;
    stage.allow(Write, "/subjects/own").await;
    stage.allow(AlterConfigs, "/subjects/own").await;
    stage.allow(Describe, "/subjects/seen").await;
    call(
        &stage,
        "admin",
        "POST /subjects/seen/versions",
        json!({"schema": "\"int\""}),
    )
    .await;
    call(
        &stage,
        "admin",
        "POST /subjects/:.hidden:own-elsewhere/versions",
        json!({"schema": HIDDEN}),
    )
    .await;
    let ann = async |line: &str, body: Value| call(&stage, "ann", line, body).await;

    assert_eq!(
        ann("POST /subjects/own/versions", json!({"schema": "\"int\""}))
            .await
            .1["id"],
        2
    );
    assert_eq!(
        ann("GET /subjects", Value::Null).await.1,
        json!(["own", "seen"])
    );
    assert_eq!(
        ann("GET /subjects?offset=1&limit=1", Value::Null).await.1,
        json!(["seen"])
    );
    call(
        &stage,
        "admin",
        "POST /subjects/hidden-too/versions",
        json!({"schema": "\"int\""}),
    )
    .await;
    let mut users: Vec<String> =
        serde_json::from_value(ann("GET /schemas/ids/2/subjects", Value::Null).await.1).unwrap();
    users.sort();
    assert_eq!(users, ["own", "seen"]);

    let reference = json!([{"name": "Classified", "subject": "hidden", "version": 1}]);
    let refused = [
        (
            "POST /subjects/seen/versions",
            json!({"schema": "\"int\""}),
            403,
        ),
        ("DELETE /subjects/own", Value::Null, 403),
        ("PUT /config", json!({"compatibility": "NONE"}), 403),
        (
            "POST /subjects/own-2/versions?format=resolved",
            json!({"schema": "[\"Classified\"]", "references": reference}),
            422,
        ),
        ("GET /subjects/own-elsewhere/versions/1", Value::Null, 404),
        ("GET /schemas/ids/1?subject=hidden", Value::Null, 404),
        ("GET /contexts/hidden/schemas/ids/1", Value::Null, 404),
        (
            "POST /associations",
            association("another-topic", "own"),
            403,
        ),
        ("PUT /config/own-alias", json!({"alias": "hidden"}), 200),
        ("GET /subjects/own-alias/versions/1", Value::Null, 403),
        ("PUT /mode/own-import", json!({"mode": "IMPORT"}), 200),
        (
            "POST /subjects/own-import/versions",
            json!({"schema": "\"long\"", "id": i32::MAX}),
            403,
        ),
    ];
    for (line, body, expected) in refused {
        let (status, answer) = ann(line, body).await;
        assert!(
            status == expected && !answer.to_string().contains("fields"),
            "{line}: {status} {answer}"
        );
    }
}

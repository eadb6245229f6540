//! Connect's envelope and change events: their columns, the search line, and masks on them.

use klamm_console::Masks;

use crate::company::Company;
use crate::fields::query;

/// Returns an update of the order 4711, with its schema in front as `JsonConverter` writes it.
fn event() -> String {
    let row = r#""type":"struct","fields":[{"type":"string","field":"email","default":"SECRET-default"},
        {"type":"bytes","field":"scan"},
        {"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":"price"}]"#;
    format!(
        r#"{{"schema":{{"type":"struct","fields":[{{{row},"field":"before"}},{{{row},"field":"after"}}]}},
        "payload":{{"before":{{"id":4711,"email":"SECRET-old","scan":"SECRET00","price":"BOI="}},
        "after":{{"id":4711,"email":"SECRET-new","scan":"SECRET00","price":"BUY="}},"source":{{}},"op":"u"}}}}"#
    )
}

const KEY: &str = r#"{"schema":{"type":"struct","fields":[{"type":"string","field":"email","default":"SECRET"}]},
    "payload":{"id":4711,"email":"SECRET-key"}}"#;

#[tokio::test]
async fn a_change_event_shows_its_columns_and_no_rule_leaks_through_the_envelope() {
    let rules = [
        ("named", "fields=email"),
        ("rooted", "fields=payload.email"),
        ("whole", "fields=payload"),
        ("listed", "only=op, *.id"),
        ("listed-rooted", "only=payload.op, payload.after.id"),
    ];
    let file = rules
        .map(|(name, rule)| format!("{name}.topics={name}\n{name}.{rule}\n"))
        .concat()
        + "named.shown=@key\nrooted.shown=@key\nwhole.shown=@key";
    let company = Company::new(Masks::parse(file.as_bytes()).unwrap()).await;
    company.allow("TOPIC", "*", &["READ"]).await;
    for topic in rules.map(|(name, _)| name).into_iter().chain(["open"]) {
        let new = [("name", topic), ("partitions", "1")];
        company.admin.post("/new-topic", &new).await.is(303);
        company.send(topic, KEY, event().as_bytes(), &[]).await;
    }
    let ann = &company.ann;
    let find = async |topic: &str, line: &str| {
        let address = format!("/topics/{topic}?{}", query(&[("find", line)]));
        ann.get(&address).await.is(200)
    };

    ann.get("/topics/open")
        .await
        .has(">update<")
        .has("<del>12.50</del> <ins>13.50</ins>")
        .lacks("struct");
    ann.get("/topics/open/records/0/0")
        .await
        .has("<ins>13.50</ins>");
    ann.get("/topics/open/export.jsonl")
        .await
        .has(r#""price":"BUY=""#);
    for line in [
        "after.price > 13",
        "payload.after.id = 4711",
        "secret-NEW",
        "\"13.50\"",
    ] {
        find("open", line).await.has(">update<");
    }
    find("open", "price > 13")
        .await
        .has("Did you mean after.price?");
    find("open", "after.id = x")
        .await
        .has("This was searched as text");

    for (topic, _) in rules {
        for page in [
            "",
            "?whole=on",
            "/records/0/0",
            "/export.jsonl",
            "/export.csv",
            "?columns=payload,schema,@key",
        ] {
            let page = ann.get(&format!("/topics/{topic}{page}")).await;
            page.is(200).has("[masked]").lacks("SECRET");
        }
        for line in [
            "SECRET",
            "schema.fields.fields.default exists",
            "@value contains 'SECRET'",
        ] {
            let address = format!("/topics/{topic}?{}", query(&[("find", line)]));
            ann.get(&address).await.lacks("/records/0/0");
        }
        if topic != "whole" {
            // Not even that a masked column has changed is shown.
            find(topic, "after.id = 4711")
                .await
                .has(">update<")
                .lacks("<del><span");
        }
    }
}

#[tokio::test]
async fn the_error_of_a_source_is_masked_only_if_its_topics_may_be() {
    let company =
        Company::new(Masks::parse(b"a.topics=customers, orders-*\na.fields=email").unwrap()).await;
    company
        .allow(
            "CLUSTER",
            "kafka-cluster",
            &["DESCRIBE", "DESCRIBE_CONFIGS"],
        )
        .await;

    // The worker's sources have their name as klamm.topics, and have written to the topic after the `@`.
    for (name, is_shown) in [
        ("shop.new", true),
        ("shop.*", true),
        ("shop.new,orders-eu", false),
        ("order*", false),
        ("shop.*@customers", false),
        ("@", false),
    ] {
        let page = company
            .ann
            .get(&format!("/connectors/source={name}"))
            .await
            .is(200);
        assert_eq!(page.html.contains("SECRET-trace"), is_shown, "{name}");
        assert_eq!(page.html.contains("/masks/a"), !is_shown, "{name}");
    }
}

#[tokio::test]
async fn source_offsets_are_shown_only_with_permission_for_every_mask() {
    let rules = b"a.topics=customers\na.fields=email\nb.topics=orders\nb.fields=card";
    let company = Company::new(Masks::parse(rules).unwrap()).await;
    company
        .allow(
            "CLUSTER",
            "kafka-cluster",
            &["DESCRIBE", "DESCRIBE_CONFIGS"],
        )
        .await;
    let offsets = "/connectors/source=shop.new/offsets";

    for mask in ["/masks/a", "/masks/b"] {
        let page = company.ann.get(offsets).await;
        page.is(200).has("[masked]").lacks("SECRET-offset");
        company.allow("TOPIC", mask, &["ALTER"]).await;
    }
    company.ann.get(offsets).await.is(200).has("SECRET-offset");
}

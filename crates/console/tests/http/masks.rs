//! Masked fields on every way out of the console. All hidden data begins with `SECRET`.

use klamm_backlog::schedules::format::Totals;
use klamm_console::{Masks, RouteKind, routes};
use klamm_serdes::{Schema, SchemaType, Serializer};

use crate::company::Company;
use crate::{Site, Visitor, open_config};

const RULES: &[u8] =
    b"personal.topics=customers,t\npersonal.fields=email\npersonal.shown=@header.trace";
const AVRO: &str = r#"{"type": "record", "name": "Customer", "fields": [
    {"name": "city", "type": "string"}, {"name": "eMail", "type": ["null", "string"]}]}"#;
const JSON: &[u8] = br#"{"city":"Bonn","email":"SECRET-json"}"#;
/// The topics that hold masked data, with their numbers of records.
const TOPICS: [(&str, usize); 3] = [("customers", 5), ("dead", 1), ("bare", 1)];

/// Ann may read and write all topics and look at connectors, as an operator does.
async fn company() -> Company {
    let company = Company::new(Masks::parse(RULES).unwrap()).await;
    for name in ["customers", "dead", "bare", "open"] {
        company
            .admin
            .post("/new-topic", &[("name", name), ("partitions", "1")])
            .await
            .is(303);
    }
    company
        .allow("TOPIC", "*", &["READ", "WRITE", "DESCRIBE_CONFIGS"])
        .await;
    company.allow_schemas().await;
    company
        .allow(
            "CLUSTER",
            "kafka-cluster",
            &["DESCRIBE", "DESCRIBE_CONFIGS"],
        )
        .await;
    let version = company
        .registry
        .register("customers-value", &Schema::new(SchemaType::Avro, AVRO))
        .await;
    let serializer = Serializer::new(&company.registry, &version.unwrap())
        .await
        .unwrap();
    let avro = serializer
        .serialize_json(r#"{"city": "Ulm", "eMail": "SECRET-avro"}"#)
        .unwrap();
    let headers = [
        ("trace", r#"{"id":"t-1","email":"SECRET-inner"}"#),
        ("user", "SECRET-header"),
    ];
    for value in [
        JSON,
        &avro,
        &avro[..avro.len() - 1],
        &JSON[..JSON.len() - 1],
        b"SECRET-text",
    ] {
        company
            .send("customers", "SECRET-key", value, &headers)
            .await;
    }
    let context = [
        ("__connect.errors.topic", "customers"),
        ("__connect.errors.exception.message", "SECRET-error"),
    ];
    company.send("dead", "SECRET-key", JSON, &context).await;
    company.send("bare", "SECRET-key", JSON, &[]).await;
    company
        .send("open", "k", br#"{"email":"public"}"#, &[])
        .await;
    company
}

#[tokio::test]
async fn no_address_gives_masked_data_away() {
    let company = company().await;
    let (ann, admin) = (&company.ann, &company.admin);
    let mut addresses = Vec::new();
    let is_about_data = |path: &str| {
        path.contains("/records/")
            || path.contains("export")
            || path.contains("dead-letters")
            || path.ends_with("{topic}")
            || path.contains("connector")
    };
    for (kind, path) in routes().into_iter().filter(|(_, path)| is_about_data(path)) {
        if !matches!(kind, RouteKind::Page | RouteKind::Download) {
            continue;
        }
        let path = path
            .replace("{connector}", "archive")
            .replace("{partition}", "0");
        for (topic, count) in TOPICS {
            let at = |offset: usize| {
                path.replace("{topic}", topic)
                    .replace("{offset}", &offset.to_string())
            };
            addresses.extend((0..count).map(at));
        }
    }
    addresses.dedup();
    let columns = "?columns=email,eMail,@key,@value,@header.user,@header.trace";
    addresses.push(format!("/topics/customers{columns}"));
    // The record that cannot be decoded would end the export.
    addresses.push(format!(
        "/topics/customers/export.csv{columns}&filter=@offset!=2"
    ));
    // Hex dumps and Base64 would have the word in other letters; `U0VDUk` is its start in Base64.
    let leaks = |html: &str| {
        ["SECRET", "53 45 43", "U0VDUk", "base64"]
            .iter()
            .any(|it| html.contains(it))
    };
    for address in &addresses {
        let page = ann.get(address).await;
        assert!(
            !leaks(&page.html) && page.status < 500,
            "{address}: {}",
            page.content()
        );
    }
    ann.get("/topics/customers")
        .await
        .has("Bonn")
        .has("Ulm")
        .has("/masks/personal");
    ann.get("/topics/customers/records/0/1")
        .await
        .has("customers-value, version 1")
        .has("t-1")
        .lacks("Download");
    ann.get("/connectors/archive")
        .await
        .is(200)
        .has("1 failed task")
        .has("[masked]");
    ann.get("/connectors/archive/dead-letters")
        .await
        .is(200)
        .has("Bonn");
    ann.get("/topics/open").await.has("public").lacks("masked");
    for (topic, _) in TOPICS {
        assert!(!leaks(
            &ann.watch(&format!("/topics/{topic}?cursor=0-0"), "Bonn")
                .await
                .html
        ));
        for search in [
            "q=SECRET",
            "filter=@value+contains+'SECRET'",
            "filter=@value+matches+'S.C'",
        ] {
            ann.get(&format!("/topics/{topic}?{search}"))
                .await
                .is(200)
                .has("No matching records");
            assert_eq!(
                ann.get(&format!("/topics/{topic}/export.jsonl?{search}"))
                    .await
                    .is(200)
                    .html,
                ""
            );
        }
    }
    for search in [
        "key=SECRET-key",
        "filter=email>'S'",
        "filter=@key>'S'",
        "filter=@header.user>'S'",
    ] {
        ann.get(&format!("/topics/customers?{search}"))
            .await
            .is(403)
            .has("is masked for you");
        ann.get(&format!("/topics/dead?{search}"))
            .await
            .has("No matching records")
            .has("are left out");
    }
    let shown =
        futures_util::future::join_all(addresses.iter().map(|address| admin.get(address))).await;
    assert!(
        shown.iter().filter(|page| leaks(&page.html)).count() > 20,
        "the super user sees the data"
    );
}

#[tokio::test]
async fn a_masked_record_goes_only_where_it_stays_masked_and_a_right_lifts_the_mask() {
    let company = company().await;
    let ann = &company.ann;
    for (from, to, status) in [
        ("customers", "open", 403),
        ("customers", "dead", 403),
        ("bare", "open", 403),
        ("customers", "customers", 303),
        ("dead", "customers", 303),
        ("dead", "open", 303),
    ] {
        let address = format!("/topics/{from}/records/0/0/send");
        ann.post(&address, &[("topic", to), ("timestamp", "5")])
            .await
            .is(status)
            .lacks("SECRET");
        ann.get(&format!("/topics/{to}"))
            .await
            .is(200)
            .lacks("SECRET");
    }
    company.allow("TOPIC", "/masks/personal", &["ALTER"]).await;
    ann.get("/topics/customers?filter=eMail>'S'")
        .await
        .has("SECRET-avro")
        .lacks("/masks/");
    ann.get("/topics/customers/records/0/4/value")
        .await
        .is(200)
        .has("SECRET-text");
    ann.get("/connectors/archive").await.has("SECRET-trace");

    // A tail that is open when the right is taken away notices it.
    let mut tail = ann.events("/topics/bare").await;
    let acls = company
        .admin
        .get("/acls?q=masks")
        .await
        .find(r#"name="remove" value="(.*?)""#);
    company
        .admin
        .post("/acls", &[("remove", &acls[0])])
        .await
        .is(303);
    loop {
        company.send("bare", "k", JSON, &[]).await;
        if String::from_utf8_lossy(&tail.chunk().await.unwrap().unwrap()).contains("[masked]") {
            break;
        }
    }
}

#[tokio::test]
async fn a_cluster_that_checks_nothing_grants_nothing() {
    let site = Site::new().await;
    site.visitor
        .post(
            "/topics/t/produce",
            &[("value", str::from_utf8(JSON).unwrap())],
        )
        .await
        .is(303);
    let mut config = open_config(site.broker.bootstrap_servers());
    config.masks = Masks::parse(RULES).unwrap();
    Visitor::of(config)
        .get("/topics/t")
        .await
        .has("Bonn")
        .lacks("SECRET");
    site.visitor
        .get("/topics/t")
        .await
        .has("SECRET")
        .lacks("masked");
}

#[tokio::test]
async fn tags_hide_and_show_fields_also_in_records_from_before_the_tag() {
    let rules = b"a.topics=hiding\na.fields=@tag.PII\nb.topics=showing\nb.only=@tag.PUBLIC,id";
    let company = Company::new(Masks::parse(rules).unwrap()).await;
    let (ann, registry) = (&company.ann, &company.registry);
    company.allow("TOPIC", "*", &["READ"]).await;
    company.allow_schemas().await;
    let schema = |phone_tags: &str| {
        let text = format!(
            r#"{{"type": "record", "name": "Customer", "fields": [{{"name": "id", "type": "string"}},
            {{"name": "city", "type": "string", "confluent:tags": ["PUBLIC"]}}, {{"name": "note", "type": "string"}},
            {{"name": "email", "type": "string", "confluent:tags": ["PII"]}}, {{"name": "payload", "type": "bytes"}},
            {{"name": "phone", "type": "string", "confluent:tags": [{phone_tags}]}}]}}"#
        );
        Schema::new(SchemaType::Avro, text)
    };
    let first = registry.register("customer", &schema("")).await.unwrap();
    registry
        .register("customer", &schema(r#""PII""#))
        .await
        .unwrap();
    let json = r#"{"id":"c-7","city":"Ulm","note":"untagged","email":"SECRET","payload":"SECRET","phone":"SECRET"}"#;
    let avro = Serializer::new(registry, &first)
        .await
        .unwrap()
        .serialize_json(json)
        .unwrap();
    for topic in ["hiding", "showing"] {
        company
            .admin
            .post("/new-topic", &[("name", topic), ("partitions", "1")])
            .await
            .is(303);
        company.send(topic, "k", &avro, &[]).await;
        company
            .send(topic, "k", br#"{"id":"no-schema","city":"SECRET"}"#, &[])
            .await;
        ann.get(&format!("/topics/{topic}"))
            .await
            .has("c-7")
            .has("Ulm")
            .lacks("SECRET");
        ann.get(&format!("/topics/{topic}/export.jsonl"))
            .await
            .is(200)
            .has("Ulm")
            .lacks("SECRET");
        ann.get(&format!("/topics/{topic}?filter=email>'S'"))
            .await
            .has("their field email is masked");
    }
    ann.get("/topics/hiding")
        .await
        .has("untagged")
        .lacks("no-schema");
    ann.get("/topics/showing")
        .await
        .lacks("untagged")
        .has("no-schema");
}

#[tokio::test]
async fn masks_look_through_the_named_branch_of_a_union() {
    let rules = b"a.topics=hiding\na.fields=event.iban\nb.topics=showing\nb.only=event.city";
    let company = Company::new(Masks::parse(rules).unwrap()).await;
    company.allow("TOPIC", "*", &["READ"]).await;
    company.allow_schemas().await;
    let fields = r#"[{"name": "city", "type": "string"}, {"name": "iban", "type": "string"}]"#;
    let text = format!(
        r#"{{"type": "record", "name": "Entry", "fields": [{{"name": "event", "type": [
        {{"type": "record", "name": "Deposit", "fields": {fields}}},
        {{"type": "record", "name": "Withdrawal", "fields": {fields}}}]}}]}}"#
    );
    let schema = Schema::new(SchemaType::Avro, text);
    let avro = Serializer::register(&company.registry, "entry", &schema)
        .await
        .unwrap()
        .serialize_json(r#"{"event":{"Withdrawal":{"city":"Ulm","iban":"SECRET"}}}"#)
        .unwrap();

    for topic in ["hiding", "showing"] {
        company
            .admin
            .post("/new-topic", &[("name", topic), ("partitions", "1")])
            .await
            .is(303);
        company.send(topic, "k", &avro, &[]).await;
        company
            .ann
            .get(&format!("/topics/{topic}"))
            .await
            .has("Withdrawal")
            .has("Ulm")
            .lacks("SECRET");
    }
}

#[tokio::test]
async fn masks_follow_records_into_retries_dead_letters_and_inboxes() {
    let company = company().await;
    let (ann, admin) = (&company.ann, &company.admin);
    let create = async |name: &str| {
        admin
            .post("/new-topic", &[("name", name), ("partitions", "1")])
            .await
            .is(303)
    };
    let retried = [
        ("kafka_original-topic", "customers"),
        ("kafka_original-topic", "open"),
        ("kafka_exception-message", "SECRET-error"),
        ("kafka_exception-fqcn", "shop.Failure"),
        ("kafka_correlationId", "SECRET-own"),
    ];
    for (topic, headers) in [
        ("retried", &retried[..]),
        ("shared", &[("__dlq.errors.topic", "customers")]),
        ("customers-retry-1000", &[]),
        ("unread-inbox", &[("klamm-delay-ms", "5")]),
    ] {
        create(topic).await;
        company.send(topic, "k", JSON, headers).await;
        ann.get(&format!("/topics/{topic}/records/0/0"))
            .await
            .has("Bonn")
            .lacks("SECRET");
    }
    ann.get("/topics/retried/records/0/0")
        .await
        .has("shop.Failure")
        .has("Redrive");
    ann.post(
        "/topics/retried/records/0/0/send",
        &[("topic", "customers"), ("timestamp", "5")],
    )
    .await
    .is(303);
    admin
        .get("/topics/customers/records/0/5")
        .await
        .has("kafka_correlationId")
        .lacks("kafka_exception");

    // An inbox with a name of its own has all rules until its totals name the target.
    for (inbox, target) in [("later", "customers"), ("soon", "open")] {
        for suffix in ["", ".dlq", "-pending-changelog", "-totals-changelog"] {
            create(&format!("{inbox}{suffix}")).await;
        }
        let topics = [inbox.to_owned(), format!("{inbox}.dlq")];
        for topic in &topics {
            company.send(topic, "k", JSON, &[]).await;
            ann.get(&format!("/topics/{topic}"))
                .await
                .has("Its target topic is therefore unknown")
                .lacks("SECRET");
        }
        let totals = serde_json::to_vec(&Totals {
            target: target.to_owned(),
            ..Totals::default()
        })
        .unwrap();
        company
            .send(&format!("{inbox}-totals-changelog"), "totals", &totals, &[])
            .await;
        for topic in &topics {
            let page = ann
                .get(&format!("/topics/{topic}"))
                .await
                .has("Bonn")
                .lacks("Its target topic is therefore unknown");
            assert_eq!(page.html.contains("SECRET"), target == "open", "{topic}");
        }
    }
}

//! The console for a developer: her menu, her rights and refusals, dead letters, and the time before her visit.

use std::collections::BTreeMap;

use klamm_backlog::time::now_ms;
use klamm_client::{GroupOffset, ProducerRecord, TopicPartition};
use klamm_console::Masks;
use klamm_harness::waiting::until_async;

use crate::company::Company;
use crate::fields::headers;
use crate::{Page, Site, Visitor, open_config};

fn menu(page: &Page) -> Vec<String> {
    page.find(r#"<a href="(/[a-z-]*)"[^>]*><svg"#)
}

/// Writes to `dead` a letter from partition 2 of `t`, with the timestamp 5.
async fn dead_letter(site: &Site, value: &str) {
    let context = headers(&[
        ("__connect.errors.topic", "t"),
        ("__connect.errors.partition", "2"),
        ("__connect.errors.offset", "0"),
        ("__connect.errors.exception.message", "It failed: "),
        (
            "__connect.errors.exception.stacktrace",
            "a.Outer: It failed: \nCaused by: a.Inner: no JSON\n\tat a.b",
        ),
    ]);
    let record = ProducerRecord::new("dead").value(value).timestamp_ms(5);
    site.producer
        .send(ProducerRecord {
            headers: &context,
            ..record
        })
        .await
        .unwrap()
        .await
        .unwrap();
}

#[tokio::test]
async fn her_menu_has_only_what_she_may_use_and_refusals_name_the_right() {
    let company = Company::new(Masks::default()).await;
    let (ann, admin) = (&company.ann, &company.admin);
    for name in ["own", "foreign"] {
        admin
            .post("/new-topic", &[("name", name), ("partitions", "1")])
            .await
            .is(303);
    }
    company.allow("TOPIC", "own", &["READ"]).await;
    company.allow("GROUP", "team", &["READ"]).await;
    company.commit("team", "own").await;
    ann.post("/groups/team/reset", &[("plan", "own-0:0")])
        .await
        .is(303);

    // A page does not wait long for the rights, and has the whole menu until they are known.
    let entries = until_async("the rights are known", async || {
        let entries = menu(&ann.get("/topics").await);
        (!entries.contains(&"/acls".to_owned())).then_some(entries)
    })
    .await;
    let all = menu(&admin.get("/topics").await);
    assert_eq!(all.len(), 20);
    for address in &all {
        assert_eq!(
            ann.get(address).await.status == 200,
            entries.contains(address),
            "{address}"
        );
    }

    let rights = ann.get("/my-access").await.is(200).lacks("foreign");
    let rows = rights.find(r"<tr><td(.*?)</tr>");
    assert_eq!(rows.len(), 2, "{rows:?}");
    for (row, name) in rows.iter().zip(["own", "team"]) {
        assert!(
            row.contains(name) && row.contains("READ") && !row.contains("DELETE"),
            "{row}"
        );
    }
    ann.get("/topics/own").await.is(200).lacks("Produce record");

    for (address, right) in [
        ("/topics/foreign", "READ on the topic foreign"),
        ("/topics/foreign/export.csv", "READ on the topic foreign"),
        ("/topics/own/settings", "DESCRIBE_CONFIGS on the topic own"),
        ("/groups/other", "DESCRIBE on the group other"),
        ("/transactions/x", "DESCRIBE on the transactional id x"),
        ("/acls", "DESCRIBE on the cluster"),
        ("/quotas", "DESCRIBE_CONFIGS on the cluster"),
        ("/cost", "DESCRIBE_CONFIGS on the cluster"),
    ] {
        ann.get(address)
            .await
            .is(403)
            .has(&format!("You need {right} for this."));
    }
    company.send("own", "k", b"v", &[]).await;
    let form = [
        ("name", "own"),
        ("total", "2"),
        ("plan", "foreign-0:0"),
        ("topic", "foreign"),
        ("timestamp", "5"),
    ];
    for (address, right) in [
        ("/topics/own/produce", "WRITE on the topic own"),
        ("/topics/own/delete", "DELETE on the topic own"),
        ("/topics/own/partitions", "ALTER on the topic own"),
        ("/topics/own/records/0/0/send", "WRITE on the topic foreign"),
        ("/new-topic", "CREATE on the topic own"),
        ("/groups/team", "DELETE on the group team"),
        ("/groups/team/reset", "READ on the topic foreign"),
    ] {
        let form = [&form[..], &[("without-schema", "on")]].concat();
        ann.post(address, &form)
            .await
            .is(403)
            .has(&format!("You need {right} for this."));
    }
}

#[tokio::test]
async fn an_incomplete_dead_letter_is_never_redriven() {
    let site = Site::new().await;
    let visitor = &site.visitor;
    let list = "/topics/dead/dead-letters";
    visitor
        .post("/new-topic", &[("name", "dead"), ("partitions", "1")])
        .await
        .is(303);

    for (offset, mark) in [
        (0, "klamm-dlq-value-refused"),
        (1, "klamm-dlq-record-deleted"),
    ] {
        let context = headers(&[("__dlq.errors.topic", "t"), (mark, "true")]);
        let record = ProducerRecord::new("dead")
            .key("remnant")
            .timestamp_ms(5)
            .headers(&context);
        site.producer.send(record).await.unwrap().await.unwrap();

        let position = format!("0.{offset}.5");
        visitor
            .post(list, &[("letters", &position)])
            .await
            .is(400)
            .has("is incomplete");
        let send = format!("/topics/dead/records/0/{offset}/send");
        let form = [("topic", "t"), ("timestamp", "5"), ("anyway", "on")];
        visitor
            .post(&send, &form)
            .await
            .is(400)
            .has("is incomplete");
    }

    dead_letter(&site, "intact").await;
    visitor
        .get(list)
        .await
        .has("Incomplete")
        .has("Redrive all 1<");
    visitor
        .get("/topics/t/export.jsonl")
        .await
        .is(200)
        .lacks("remnant");
}

#[tokio::test]
async fn dead_letters_go_back_once_in_bulk_or_edited_and_another_console_knows() {
    let site = Site::new().await;
    let (visitor, list) = (&site.visitor, "/topics/dead/dead-letters");
    visitor
        .post("/new-topic", &[("name", "dead"), ("partitions", "1")])
        .await
        .is(303);
    for number in 0..4 {
        dead_letter(&site, &format!("letter-{number}")).await;
    }
    visitor
        .get(list)
        .await
        .is(200)
        .has("It failed: no JSON")
        .has("Redrive all 4<")
        .lacks("Sent ");

    for _ in 0..2 {
        visitor
            .post(list, &[("letters", "0.1.5"), ("letters", "0.0.5")])
            .await
            .is(303);
    }
    visitor
        .post(list, &[("letters", "0.2.6")])
        .await
        .is(400)
        .has("offset 2 of partition 0, after 0 records");
    visitor.post(list, &[]).await.is(400);
    let send = "/topics/dead/records/0/3/send";
    visitor
        .get(&format!("{send}?edit=on"))
        .await
        .has("letter-3</textarea>");
    let edited = [
        ("topic", "t"),
        ("timestamp", "5"),
        ("edited", "on"),
        ("value", "fixed"),
    ];
    visitor.post(send, &edited).await.is(303);
    visitor
        .post(send, &edited)
        .await
        .is(400)
        .has("already been redriven")
        .has("Send it anyway");
    let copies = visitor
        .get("/topics/t/export.jsonl")
        .await
        .find(r#"(?m)"value":"([^"]*)"\}$"#);
    assert_eq!(copies, ["letter-0", "letter-1", "fixed"]);

    // The search for copies has a time limit, so a busy machine may need several visits.
    let other = Visitor::of(open_config(site.broker.bootstrap_servers()));
    for console in [visitor, &other] {
        let mut page = console.get(list).await;
        for _ in 0..30 {
            if page.html.contains("may not be marked as sent") {
                page = console.get(list).await;
            }
        }
        assert_eq!(
            page.has("Redrive all 1<")
                .find(r#"/topics/t/records/2/(\d)"><span"#),
            ["2", "1", "0"]
        );
    }
    visitor
        .post(send, &[&edited[..], &[("anyway", "on")]].concat())
        .await
        .is(303);
}

#[tokio::test]
async fn a_masked_letter_goes_back_whole_and_cannot_be_edited() {
    let company =
        Company::new(Masks::parse(b"personal.topics=customers\npersonal.fields=email").unwrap())
            .await;
    let ann = &company.ann;
    for name in ["customers", "dead"] {
        company
            .admin
            .post("/new-topic", &[("name", name), ("partitions", "1")])
            .await
            .is(303);
    }
    company.allow("TOPIC", "*", &["READ", "WRITE"]).await;
    company.allow_schemas().await;
    let context = [
        ("__connect.errors.topic", "customers"),
        ("__connect.errors.exception.message", "SECRET-error"),
        (
            "__connect.errors.exception.stacktrace",
            "Caused by: a.Inner: SECRET-cause",
        ),
    ];
    company
        .send(
            "dead",
            "k",
            br#"{"city":"Bonn","email":"SECRET"}"#,
            &context,
        )
        .await;
    let (list, send) = ("/topics/dead/dead-letters", "/topics/dead/records/0/0/send");
    ann.get(list)
        .await
        .is(200)
        .has("Bonn")
        .lacks("SECRET")
        .lacks("Edit…");
    ann.get(&format!("{send}?edit=on"))
        .await
        .is(403)
        .lacks("SECRET");
    let edited = [
        ("topic", "customers"),
        ("timestamp", "5"),
        ("edited", "on"),
        ("value", "{}"),
    ];
    ann.post(send, &edited)
        .await
        .is(403)
        .has("only be sent unchanged")
        .lacks("SECRET");
    ann.post(list, &[("letters", "0.0.5")]).await.is(303);
    ann.get("/topics/customers")
        .await
        .has("Bonn")
        .lacks("SECRET");
    company.allow("TOPIC", "/masks/personal", &["ALTER"]).await;
    ann.get("/topics/customers").await.has("SECRET");
}

#[tokio::test]
async fn charts_begin_before_the_first_visit_and_deleted_records_are_no_lag() {
    let site = Site::new().await;
    // The group has missed 10 records, and has not read the 120 that were written 31 minutes ago.
    for _ in 0..130 {
        let record = ProducerRecord::new("t")
            .partition(0)
            .value("v")
            .timestamp_ms(now_ms() - 31 * 60_000);
        drop(site.producer.send(record).await.unwrap());
    }
    site.producer.flush().await;
    let partition = TopicPartition::new("t", 0);
    let offsets = BTreeMap::from([(partition.clone(), GroupOffset::new(0))]);
    site.admin()
        .alter_group_offsets("slow", &offsets)
        .await
        .unwrap();
    site.admin()
        .delete_records(&[(partition, Some(10))].into())
        .await
        .unwrap();

    let newcomer = Visitor::of(open_config(site.broker.bootstrap_servers()));
    let group = newcomer.watch("/groups/slow", "<polyline").await;
    let group = group
        .has("<dt>Lag</dt><dd>120</dd>")
        .has("has missed 10 records");
    let lags = group.find(r#"<title data-at="\d+">(\d+) at"#);
    // The group's earlier offsets are unknown, so its chart has only sampled points.
    assert!(
        !lags.is_empty() && lags.iter().all(|lag| lag == "120"),
        "{lags:?}"
    );
    group.lacks("Dashed");
    let topic = newcomer
        .watch("/topics/t/partitions", "stored records")
        .await;
    let rates = topic.find(r#"<title data-at="\d+">([\d.]+) at"#);
    assert_eq!(
        Vec::from_iter(rates[..14].iter().filter(|rate| *rate != "0")),
        ["1"]
    );
}

#[tokio::test]
async fn the_overview_counts_the_topics_of_the_list() {
    let site = Site::new().await;
    site.visitor
        .post("/new-topic", &[("name", "_own")])
        .await
        .is(303);
    let overview = site.visitor.get("/").await;
    assert_eq!(
        overview.find(r"<dt>(?:Topics|Partitions)</dt><dd>(\d+) <a.*?>\+1 internal"),
        ["1", "3"]
    );
}

#[tokio::test]
async fn a_condition_on_a_field_that_no_record_has_says_so() {
    let site = Site::new().await;
    site.visitor
        .post("/topics/t/produce", &[("value", r#"{"order_id":7}"#)])
        .await
        .is(303);
    site.visitor
        .get("/topics/t?filter=orderId=7")
        .await
        .has("orderId was not found in the only record")
        .has("Did you mean order_id?");
    site.visitor
        .get("/topics/t?filter=order_id=8")
        .await
        .has("No matching records")
        .lacks("The field");
}

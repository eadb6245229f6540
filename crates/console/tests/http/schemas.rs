//! The pages of the registry, which gets each visitor's own login.

use klamm_console::Masks;
use klamm_serdes::{Schema, SchemaType};

use crate::company::Company;

const MONEY: &str = r#"{"type": "fixed", "name": "Money", "size": 8}"#;

fn order(more: &str) -> String {
    format!(
        r#"{{"type": "record", "name": "Order", "fields": [{{"name": "sum", "type": "Money"}}{more}]}}"#
    )
}

#[tokio::test]
async fn schemas_are_checked_registered_compared_and_set_with_the_visitors_rights() {
    let company = Company::new(Masks::default()).await;
    let (ann, admin) = (&company.ann, &company.admin);
    for subject in ["money", "salaries-value"] {
        company
            .registry
            .register(subject, &Schema::new(SchemaType::Avro, MONEY))
            .await
            .unwrap();
    }
    admin
        .post("/new-topic", &[("name", "orders")])
        .await
        .is(303);
    company
        .allow("TOPIC", "/subjects/orders-value", &["WRITE"])
        .await;
    company
        .allow("TOPIC", "/subjects/money", &["DESCRIBE"])
        .await;
    let post = async |address, subject, schema: &str| {
        let fields = [
            ("subject", subject),
            ("format", "AVRO"),
            ("schema", schema),
            ("references", "Money=money:1"),
        ];
        ann.post(address, &fields).await
    };
    let (first, second) = (
        order(""),
        order(r#", {"name": "note", "type": "string", "default": "<b>"}"#),
    );
    let breaking = order(r#", {"name": "note", "type": "string"}"#);
    post("/new-schema/check", "orders-value", &first)
        .await
        .is(200)
        .has("first version");
    post("/new-schema/check", "orders-value", "{")
        .await
        .has("would reject");
    post("/new-schema", "salaries-value", &first)
        .await
        .is(403)
        .has("Order");
    post("/new-schema", "orders-value", &first).await.is(303);
    post("/new-schema/check", "orders-value", &first)
        .await
        .has("already registered");
    post("/new-schema/check", "orders-value", &breaking)
        .await
        .has("would reject")
        .has("no default value");
    post("/new-schema", "orders-value", &breaking)
        .await
        .is(400)
        .has("incompatible");
    post("/new-schema/check", "orders-value", &second)
        .await
        .has("Compatible.")
        .has("<ins>");
    assert_eq!(
        company.registry.versions("orders-value").await.unwrap(),
        [1]
    );
    post("/new-schema", "orders-value", &second).await.is(303);

    ann.get("/schemas")
        .await
        .is(200)
        .has("orders-value")
        .has("Avro")
        .lacks("salaries");
    ann.get("/schemas/salaries-value").await.is(403);
    ann.get("/schemas/orders-value?version=1")
        .await
        .has("money, version 1")
        .lacks("note");
    ann.get("/schemas/orders-value/changes")
        .await
        .has("&lt;b&gt;&quot;</ins>")
        .lacks("<del>");
    ann.get("/new-schema?subject=orders-value")
        .await
        .has("Money=money:1</textarea>");
    admin
        .get("/schemas/orders-value/users")
        .await
        .has(r#"href="/topics/orders""#);
    admin
        .get("/schemas/money/users")
        .await
        .has("orders-value, version 2");

    let (settings, level) = (
        "/schemas/orders-value/settings",
        [("save", "config"), ("level", "NONE")],
    );
    ann.post(settings, &level).await.is(403);
    ann.post("/schema-settings", &level).await.is(403);
    admin.post("/schemas/~./settings", &level).await.is(400);
    admin.post(settings, &level).await.is(303);
    admin
        .get("/schema-settings")
        .await
        .has(r#"value="BACKWARD" checked"#);
    post("/new-schema/check", "orders-value", &breaking)
        .await
        .has("Compatible.");
    admin.post(settings, &[("inherit", "config")]).await.is(303);
    admin
        .post(settings, &[("save", "mode"), ("mode", "READONLY")])
        .await
        .is(303);
    admin
        .post("/schemas/orders-value", &[("delete", "2")])
        .await
        .is(400)
        .has("read-only");
    admin.post(settings, &[("inherit", "mode")]).await.is(303);
    admin
        .post("/schemas/orders-value", &[("delete", "2")])
        .await
        .is(303);
    admin
        .post(settings, &[("delete", "on"), ("name", "orders")])
        .await
        .is(400);
    admin
        .post(settings, &[("delete", "on"), ("name", "orders-value")])
        .await
        .is(303);
    admin
        .get("/schemas/orders-value?version=2")
        .await
        .is(200)
        .has("Deleted")
        .has("note");
}

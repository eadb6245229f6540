//! Guards, logins and rights.

use klamm_console::{Access, Config, RouteKind, Server, routes};
use klamm_embedded::Broker;
use reqwest::Method;

use crate::{Page, Visitor, client, open_config};

const ADMIN: &str =
    "PlainLoginModule required username=admin password=top-secret user_admin=top-secret;";
const PASSWORD: &str = r#" a\" tokenauth="true "#;

async fn log_in(stranger: &Visitor, user: &str, password: &str, mechanism: &str) -> Visitor {
    let fields = [
        ("user", user),
        ("password", password),
        ("mechanism", mechanism),
        ("next", "//elsewhere.invalid/?q=1"),
    ];
    let response = stranger.form("/login", &fields).send().await.unwrap();
    assert_eq!(response.headers()["location"], "/elsewhere.invalid?q=1");
    let (cookie, attributes) = response.headers()["set-cookie"]
        .to_str()
        .unwrap()
        .split_once("; ")
        .unwrap();
    assert_eq!(attributes, "Path=/; HttpOnly; SameSite=Lax");
    Visitor {
        cookie: cookie.to_owned(),
        ..stranger.clone()
    }
}

#[tokio::test]
async fn other_sites_and_unknown_hosts_are_refused() {
    let broker = Broker::start();
    let mut config = open_config(broker.bootstrap_servers());
    config.hosts.push("console.invalid".to_owned());
    let visitor = Visitor::of(config);
    for (host, status) in [
        ("Console.invalid:1", 200),
        ("[::1]:1", 200),
        ("localhost.invalid", 421),
    ] {
        let response = visitor
            .request(Method::GET, "/new-topic")
            .header("host", host)
            .send()
            .await
            .unwrap();
        assert_eq!(response.status(), status, "{host}");
        assert!(
            response.headers()["content-security-policy"]
                .to_str()
                .unwrap()
                .starts_with("default-src 'none'")
        );
    }
    for (name, value) in [
        ("accept", "*/*"),
        ("origin", "null"),
        ("origin", "http://127.0.0.1"),
        ("sec-fetch-site", "same-site"),
    ] {
        Page::of(
            visitor
                .request(Method::POST, "/new-topic")
                .header(name, value)
                .body("name=t"),
        )
        .await
        .is(403);
    }
    visitor.get("/topics/t").await.is(404);
}

#[tokio::test]
async fn a_read_only_console_changes_nothing_and_a_login_needs_sasl() {
    let broker = Broker::start();
    let mut config = open_config(broker.bootstrap_servers());
    config.is_read_only = true;
    let visitor = Visitor::of(config.clone());
    visitor.post("/new-topic", &[("name", "t")]).await.is(403);
    visitor.get("/topics/t").await.is(404);
    config.access = Access::Login(vec!["PLAIN"]);
    assert!(Server::bind(config).is_err());
}

/// Returns a broker with ACLs, and a console whose own settings hold the super user's password.
fn guarded() -> (Broker, Visitor) {
    let broker = Broker::start_with(&[
        (
            "listener.security.protocol.map",
            "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("inter.broker.listener.name", "PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("listener.name.plaintext.plain.sasl.jaas.config", ADMIN),
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:admin;User:ANONYMOUS"),
    ])
    .unwrap();
    let mut client = client(broker.bootstrap_servers());
    let security = [
        ("security.protocol", "SASL_PLAINTEXT"),
        ("sasl.jaas.config", ADMIN),
        ("sasl.password", "top-secret"),
    ];
    client.security = security.into_iter().collect();
    (
        broker,
        Visitor::of(Config::new(
            "127.0.0.1:0",
            client,
            Access::Login(vec!["PLAIN", "SCRAM-SHA-256"]),
        )),
    )
}

#[tokio::test]
async fn nothing_is_served_before_the_login_or_after_the_logout() {
    let (_broker, stranger) = guarded();
    stranger
        .get("/topics/t/records/0/0/value")
        .await
        .is(401)
        .has("Log in");
    stranger.post("/new-topic", &[("name", "t")]).await.is(401);
    assert_eq!(stranger.events("/").await.status(), 401);
    for (password, mechanism, status) in [
        ("mistyped", "PLAIN", 401),
        ("", "PLAIN", 400),
        ("x", "OAUTHBEARER", 400),
    ] {
        let fields = [
            ("user", "admin"),
            ("password", password),
            ("mechanism", mechanism),
        ];
        stranger
            .post("/login", &fields)
            .await
            .is(status)
            .lacks("mistyped");
    }
    let admin = log_in(&stranger, "admin", "top-secret", "PLAIN").await;
    admin
        .get("/brokers/1?q=jaas")
        .await
        .has("[hidden]")
        .lacks("top-secret");
    admin.post("/new-topic", &[("name", "t")]).await.is(303);
    let tail = admin.events("/topics/t").await.error_for_status().unwrap();
    admin.post("/logout", &[]).await.is(303);
    tail.bytes()
        .await
        .expect("the stream ends with the session");
    admin.get("/").await.is(401);
}

#[tokio::test]
async fn a_user_has_only_its_own_rights_and_samples() {
    let (_broker, stranger) = guarded();
    let admin = log_in(&stranger, "admin", "top-secret", "PLAIN").await;
    for name in ["news", "salaries"] {
        admin.post("/new-topic", &[("name", name)]).await.is(303);
    }
    admin
        .post("/topics/news/produce", &[("value", "headline")])
        .await
        .is(303);
    admin
        .post(
            "/users",
            &[
                ("user", "reader"),
                ("password", PASSWORD),
                ("mechanism", "SCRAM-SHA-256"),
            ],
        )
        .await
        .is(303);
    let grant = "permission=ALLOW&principal=reader&type=TOPIC&pattern=LITERAL&resource=news";
    for operation in ["READ", "DESCRIBE"] {
        Page::of(
            admin
                .form("/acls", &[])
                .body(format!("{grant}&operation={operation}")),
        )
        .await
        .is(303);
    }
    admin
        .watch("/", "Consumer lag over time")
        .await
        .has("salaries")
        .lacks("<dt>On disk</dt><dd>–");

    let reader = log_in(&stranger, "reader", PASSWORD, "SCRAM-SHA-256").await;
    reader
        .get("/")
        .await
        .has("news")
        .lacks("salaries")
        .has("<dt>On disk</dt><dd>–")
        .has("Bytes in per second<strong>–");
    reader.get("/topics/news").await.has("headline");
    for address in [
        "/topics/salaries",
        "/topics/news/settings",
        "/acls",
        "/users",
        "/quorum",
        "/connectors/c",
    ] {
        reader.get(address).await.is(403);
    }
    for address in [
        "/topics/news/produce",
        "/topics/news/delete",
        "/new-topic",
        "/connectors/c",
    ] {
        reader
            .post(address, &[("name", "news"), ("do", "restart")])
            .await
            .is(403);
    }
    let read = admin
        .get("/acls")
        .await
        .find(r#"name="remove" value="(.*?)""#)
        .remove(0);
    admin.post("/acls", &[("remove", &read)]).await.is(303);
    reader.get("/topics/news").await.is(403).lacks("headline");
    reader.get("/topics/news/partitions").await.is(200);
}

#[tokio::test]
async fn every_route_refuses_strangers_other_pages_and_users_without_rights() {
    let (_broker, stranger) = guarded();
    let admin = log_in(&stranger, "admin", "top-secret", "PLAIN").await;
    admin.post("/new-topic", &[("name", "x")]).await.is(303);
    admin
        .post("/new-topic", &[("name", "classified")])
        .await
        .is(303);
    admin
        .post(
            "/topics/x/produce",
            &[("key", "classified"), ("value", "classified")],
        )
        .await
        .is(303);
    admin
        .post(
            "/quotas",
            &[
                ("user", "classified"),
                ("quota", "producer_byte_rate"),
                ("value", "1MB"),
            ],
        )
        .await
        .is(303);
    admin
        .post(
            "/users",
            &[
                ("user", "nobody"),
                ("password", "pw"),
                ("mechanism", "SCRAM-SHA-256"),
            ],
        )
        .await
        .is(303);
    let nobody = log_in(&stranger, "nobody", "pw", "SCRAM-SHA-256").await;
    // One form that is complete for every change, so that only the rights can refuse it.
    let form = "name=x&total=9&value=1&plan=x-0:0&began=0&user=u&password=p&mechanism=SCRAM-SHA-256&do=restart\
                &quota=producer_byte_rate&permission=ALLOW&principal=u&type=TOPIC&pattern=LITERAL&resource=x\
                &operation=READ&subject=x&schema=%22int%22&version=1";
    let mut wrong = Vec::new();
    for (kind, pattern) in routes() {
        let value = |segment| match segment {
            "{partition}" | "{offset}" => "0",
            "{broker}" => "1",
            _ if segment.starts_with('{') => "x",
            _ => segment,
        };
        let address = pattern.split('/').map(value).collect::<Vec<_>>().join("/");
        let is_post = matches!(kind, RouteKind::Change | RouteKind::Check);
        let request = |visitor: &Visitor| match is_post {
            true => visitor.form(&address, &[]).body(form),
            false => visitor.request(Method::GET, &address),
        };
        let login = Page::of(request(&stranger)).await;
        let foreign = match is_post {
            true => {
                Page::of(request(&admin).header("sec-fetch-site", "cross-site"))
                    .await
                    .status
                    == 403
            }
            // A page can reach the console under its own host name, and would then read the answer.
            false => {
                Page::of(request(&admin).header("host", "elsewhere.invalid"))
                    .await
                    .status
                    == 421
            }
        };
        let own = Page::of(request(&nobody)).await;
        let is_refused = own.status == 403
            || matches!(kind, RouteKind::Page | RouteKind::Check) && own.status < 500;
        if login.status != 401 || !foreign || !is_refused || own.html.contains("classified") {
            wrong.push(format!(
                "{kind:?} {pattern}: {} {foreign} {} {}",
                login.status,
                own.status,
                own.content()
            ));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

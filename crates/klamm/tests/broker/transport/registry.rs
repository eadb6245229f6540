//! The schema registry with HTTPS and a login, over a broker that asks for TLS and SASL.

use klamm_harness::process::Server;

use super::site::{ALICE, PLAIN_USERS, Site, assert_does_not_start};
use crate::binary::Run;

/// Each password is `password`.
const USERS: &str =
    "\u{feff}plain: password,admin\r\n\r\nhashed: MD5:5f4dcc3b5aa765d61d8327deb882cf99, other, admin\r
    hidden: OBF:1v2j1uum1xtv1zej1zer1xtn1uvk1v1v,admin\r\nguest: password,other\r\n";
const LOGIN: &str =
    "authentication.method=BASIC\nauthentication.roles=admin\nklamm.authentication.file=users";
const TRUST: &str = "schema.registry.ssl.truststore.location=certs/ca.pem";

fn start(site: &Site, name: &str, settings: &str) -> Server {
    site.write(name, &format!("listeners=http://127.0.0.1:0\n{settings}"));
    site.spawn(site.command(&format!("registry --config {name}")))
}

/// Starts a node with HTTPS, and returns it with its URL.
fn secured(site: &Site, broker: &Server, name: &str, settings: &str) -> (Server, String) {
    let store = format!(
        "bootstrap.servers=SASL_SSL://{}\nssl.truststore.location=certs/ca.pem\n{ALICE}",
        broker.address_of("SECURED")
    );
    let store = Vec::from_iter(
        store
            .lines()
            .map(|line| format!("kafkastore.{}", line.trim())),
    )
    .join("\n");
    let https = "listeners=https://127.0.0.1:0\nssl.keystore.location=certs/node.pem\nssl.truststore.location=certs/ca.pem";
    let node = start(site, name, &[&store, https, LOGIN, settings].join("\n"));
    let url = node
        .wait_for(" serves https://")
        .split_whitespace()
        .last()
        .unwrap()
        .to_owned();
    (node, url)
}

#[test]
fn only_users_with_a_role_register_also_through_a_follower() {
    let site = Site::new();
    site.write("users", USERS);
    site.write("number.avsc", "\"int\"");
    let broker = site.single_node(
        "SASL_SSL",
        &format!("{PLAIN_USERS}\ngroup.initial.rebalance.delay.ms=0"),
    );
    let (_leader, leader) = secured(
        &site,
        &broker,
        "leader",
        "ssl.client.authentication=REQUIRED",
    );
    let (_follower, follower) = secured(
        &site,
        &broker,
        "follower",
        "leader.eligibility=false\nauthentication.skip.paths=/schemas/*",
    );
    let client = site.client(&broker, ALICE);
    let configure = |url: &str, login: &str, tls: &str| {
        site.write(
            "serdes",
            &format!("schema.registry.url={url}\nbasic.auth.user.info={login}\n{tls}"),
        );
    };
    let produce = "produce numbers --schema number.avsc --registry-config serdes";
    for user in ["plain", "hashed", "hidden"] {
        configure(&follower, &format!("{user}:password"), TRUST);
        let run = client.run(produce, "7\n");
        assert_eq!(run.code, 0, "{user}: {}", run.err);
    }
    for (url, login, tls, reason) in [
        (&follower, "plain:passwor", TRUST, "answered 401"),
        (
            &follower,
            "hashed:MD5:5f4dcc3b5aa765d61d8327deb882cf99",
            TRUST,
            "answered 401",
        ),
        (&follower, "guest:password", TRUST, "answered 403"),
        (&follower, "plain:password", "", "certificate"),
        (&leader, "plain:password", TRUST, "no answer"),
    ] {
        configure(url, login, tls);
        client.assert_fails(produce, reason);
    }
    site.write(
        "serdes",
        &format!("schema.registry.url={follower}\n{TRUST}"),
    );
    client.assert_fails(produce, "answered 401");
    assert_eq!(
        client.out("consume numbers --until-end --schema --registry-config serdes"),
        "7\n7\n7\n"
    );

    // Without a trust store, the machine's root certificates apply.
    site.run("cert dev other");
    configure(&follower, "plain:password", "");
    for (roots, code) in [("certs/ca.pem", 0), ("other/ca.pem", 1)] {
        let mut list = site.command("schema list --registry-config serdes");
        let run = Run::from(list.env("SSL_CERT_FILE", roots).output().unwrap());
        assert_eq!(
            (run.code, run.err.contains("certificate")),
            (code, code == 1),
            "{run:?}"
        );
    }
}

#[test]
fn half_of_a_secure_setup_stops_the_start() {
    let site = Site::new();
    site.write("users", "# users\nold: CRYPT:ol0123456789a,admin\n");
    for (settings, reason) in [
        ("authentication.method=BASIC", "klamm.authentication.file"),
        (
            "klamm.authentication.file=users",
            "set authentication.method=BASIC",
        ),
        ("listeners=https://127.0.0.1:0", "ssl.keystore"),
        (LOGIN, "users: line 2"),
        (
            "resource.extension.class=a.DekRegistryResourceExtension,a.Security",
            "cannot run the Java class a.Security",
        ),
    ] {
        assert_does_not_start(start(&site, "registry", settings), reason);
    }
}

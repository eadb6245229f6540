//! Listeners with TLS: principals, refusals and reloads.

use std::os::unix::fs::PermissionsExt;

use klamm_harness::process::Signal;

use super::site::{Site, assert_does_not_start};
use crate::binary::Run;

#[test]
fn a_certificate_names_the_client() {
    let site = Site::new();
    let node = site.single_node(
        "SSL",
        "ssl.client.auth=required
        ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/U
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        super.users=User:ALICE",
    );
    site.client(&node, &site.read("certs/alice.properties"))
        .assert_round_trip("orders", 3000);
    assert_eq!(
        site.client(&node, &site.read("certs/bob.properties"))
            .out("topic list"),
        ""
    );
    for file in ["certs/ca.key", "certs/node.pem", "certs/alice.pem"] {
        assert_eq!(
            site.path(file).metadata().unwrap().permissions().mode() & 0o077,
            0,
            "{file}"
        );
    }
}

#[test]
fn errors_say_which_side_refused_what() {
    let site = Site::new();
    let node = site.single_node("SSL", "ssl.client.auth=required");
    site.run("cert dev certs --client old --days 0");
    site.run("cert dev other --client alice");
    let cases = [
        ("", "the server requires a certificate"),
        (
            "ssl.keystore.location=certs/old.pem",
            "the server refused this client's certificate: it has expired",
        ),
        (
            "ssl.keystore.location=other/alice.pem",
            "the server refused this client's certificate: its issuer",
        ),
        (
            "ssl.truststore.location=other/ca.pem",
            "this client refused the server's certificate: it is not signed by any CA",
        ),
        (
            "ssl.truststore.location=none.pem",
            "ssl.truststore.location: none.pem: No such file",
        ),
        ("security.protocol=PLAINTEXT", "the server speaks TLS"),
    ];
    for (settings, reason) in cases {
        site.client(&node, settings)
            .assert_fails("topic list", reason);
    }
    node.wait_for("this server refused the client's certificate: it has expired");
}

#[test]
fn a_key_store_is_replaced_by_a_setting_and_by_its_file() {
    let site = Site::new();
    let node = site.single_node("SSL", "");
    site.run("cert dev next --host broker.test");
    site.run("cert dev expired --days 0");
    let (old, new) = (
        site.client(&node, ""),
        site.client(&node, "ssl.truststore.location=next/ca.pem"),
    );
    let set =
        |file| format!("config set --broker 1 listener.name.secured.ssl.keystore.location={file}");
    old.assert_fails(&set("none.pem"), "No such file");
    old.assert_fails(&set("expired/node.pem"), "the new certificate has expired");
    old.assert_fails(&set("certs/alice.pem"), "is for CN=alice, not CN=node");

    site.write("certs/node.pem", &site.read("next/node.pem")[..400]);
    node.wait_for("keeping the previous certificates and credentials");
    old.out("topic list");
    site.write("certs/node.pem", &site.read("next/node.pem"));
    node.wait_for("listener SECURED has reloaded");
    old.assert_fails("topic list", "refused the server's certificate");

    site.run("cert dev last");
    new.assert_fails(&set("last/node.pem"), "is not valid for broker.test");
    site.run("cert dev last --host broker.test --renew");
    site.write(
        "both.pem",
        &(site.read("next/ca.pem") + &site.read("last/ca.pem")),
    );
    site.client(&node, "ssl.truststore.location=both.pem")
        .out(&set("last/node.pem"));
    node.wait_for_nth("listener SECURED has reloaded", 1);
    site.client(&node, "ssl.truststore.location=last/ca.pem")
        .out("topic list");
}

#[test]
fn a_key_from_a_provider_is_renewed_and_a_hangup_only_reloads() {
    let site = Site::new();
    let node = site.single_node(
        "SSL",
        "config.providers=dir
        config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
        ssl.keystore.location=
        ssl.keystore.key=${dir:certs:node.pem}
        ssl.keystore.certificate.chain=${dir:certs:node.pem}",
    );
    site.run("cert dev next");
    let client = site.client(&node, "ssl.truststore.location=next/ca.pem");
    std::fs::rename(site.path("next/node.pem"), site.path("certs/node.pem")).unwrap();
    node.wait_for("listener SECURED has reloaded");
    client.out("topic list");

    node.signal(Signal::HUP).unwrap();
    node.wait_for_nth("listener SECURED has reloaded", 1);
    client.out("topic list");
}

#[test]
fn a_node_with_peers_does_not_start_with_a_certificate_for_one_use() {
    let site = Site::new();
    let settings = "ssl.client.auth=required
        ssl.keystore.location=certs/alice.pem
        inter.broker.listener.name=SECURED
        controller.quorum.voters=1@127.0.0.1:1,2@127.0.0.1:2";
    assert_does_not_start(
        site.single_node("SSL", settings),
        "server and client, but its extended key usage lacks serverAuth",
    );
}

#[test]
fn the_check_says_who_would_get_in_and_why_not() {
    let site = Site::new();
    site.run("cert dev certs --client old --days 0");
    let rules =
        "listeners=A://:1\nlistener.name.a.ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/U\n";
    site.write("node", &(site.read("certs/node.properties") + rules));
    let cases = [
        (
            "certs/alice.pem --trust certs/ca.pem",
            0,
            "certs/alice.pem: accepted as User:CN=alice\n",
        ),
        (
            "certs/old.pem certs/bob.pem -c node --listener A",
            1,
            "it has expired\ncerts/bob.pem: accepted as User:BOB\n",
        ),
        (
            "certs/alice.pem -c node --server",
            1,
            "refused: its extended key usage lacks serverAuth",
        ),
        (
            "-c node --host ::1",
            0,
            "the key store: accepted as the server CN=node",
        ),
        (
            "-c node --host other.test",
            1,
            "not valid for name \"other.test\"",
        ),
        ("node -c node", 1, "node: refused: this is not valid PEM"),
        ("-c node --listener B", 2, ""),
    ];
    for (arguments, code, part) in cases {
        let run = Run::from(
            site.command(&format!("cert check {arguments}"))
                .output()
                .unwrap(),
        );
        assert!(
            run.code == code && run.out.contains(part),
            "{arguments}: {run:?}"
        );
    }
}

#[test]
fn below_the_machines_roots_an_intermediate_keeps_the_limits_of_the_web() {
    let site = Site::new();
    for (name, code) in [("with-root", 0), ("middle-for-servers", 1)] {
        let file = format!(
            "{}/../net/tests/tls/java/chains/{name}.pem",
            env!("CARGO_MANIFEST_DIR")
        );
        let text = std::fs::read_to_string(file).unwrap();
        let (chain, root) = text.split_once("TRUSTED").unwrap();
        site.write("chain.pem", chain);
        site.write("root.pem", root);
        site.run("cert check chain.pem --trust root.pem");
        let run = Run::from(
            site.command("cert check chain.pem")
                .env("SSL_CERT_FILE", "root.pem")
                .output()
                .unwrap(),
        );
        assert_eq!(
            (run.code, run.out.contains("rules for public CAs")),
            (code, code == 1),
            "{run:?}"
        );
    }
}

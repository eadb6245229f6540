//! Listeners with TLS: principals, refusals and reloads.

use std::os::unix::fs::PermissionsExt;

use super::site::Site;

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
    site.client(&node, &site.read("certs/alice.properties")).assert_round_trip("orders", 3000);
    assert_eq!(site.client(&node, &site.read("certs/bob.properties")).out("topic list"), "");
    for file in ["certs/ca.key", "certs/node.pem", "certs/alice.pem"] {
        assert_eq!(site.path(file).metadata().unwrap().permissions().mode() & 0o077, 0, "{file}");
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
        ("ssl.keystore.location=other/alice.pem", "the server refused this client's certificate: its issuer"),
        (
            "ssl.truststore.location=other/ca.pem",
            "this client refused the server's certificate: no authority",
        ),
        ("ssl.truststore.location=none.pem", "ssl.truststore.location: none.pem: No such file"),
        ("security.protocol=PLAINTEXT", "the server speaks TLS"),
    ];
    for (settings, reason) in cases {
        site.client(&node, settings).assert_fails("topic list", reason);
    }
    node.wait_for("this server refused the client's certificate: it has expired");
}

#[test]
fn a_key_store_is_replaced_by_a_setting_and_by_its_file() {
    let site = Site::new();
    let node = site.single_node("SSL", "");
    site.run("cert dev next --host broker.test");
    site.run("cert dev expired --days 0");
    let (old, new) = (site.client(&node, ""), site.client(&node, "ssl.truststore.location=next/ca.pem"));
    let set = |file| format!("config set --broker 1 listener.name.secured.ssl.keystore.location={file}");
    old.assert_fails(&set("none.pem"), "No such file");
    old.assert_fails(&set("expired/node.pem"), "the new certificate has expired");
    old.assert_fails(&set("certs/alice.pem"), "is for CN=alice, not CN=node");

    site.write("certs/node.pem", &site.read("next/node.pem")[..400]);
    node.wait_for("keeping the certificates and credentials from before");
    old.out("topic list");
    site.write("certs/node.pem", &site.read("next/node.pem"));
    node.wait_for("listener SECURED has reloaded");
    old.assert_fails("topic list", "refused the server's certificate");

    site.run("cert dev last");
    new.assert_fails(&set("last/node.pem"), "is not valid for broker.test");
    site.run("cert dev last --host broker.test --renew");
    site.write("both.pem", &(site.read("next/ca.pem") + &site.read("last/ca.pem")));
    site.client(&node, "ssl.truststore.location=both.pem").out(&set("last/node.pem"));
    node.wait_for_nth("listener SECURED has reloaded", 1);
    site.client(&node, "ssl.truststore.location=last/ca.pem").out("topic list");
}

//! A cluster whose controllers demand certificates and whose brokers demand logins.

use std::time::Instant;

use klamm_harness::waiting::until;

use klamm_harness::process::Server;

use super::site::{ALICE, Site};

/// Node 1 is also the controller. Only alice is a super user.
fn start(site: &Site, id: i32, controller: &str, more: &str) -> Server {
    let (role, listener) = if id == 1 {
        (",controller", format!(",CONTROLLER://{controller}"))
    } else {
        Default::default()
    };
    let settings = format!(
        "node.id={id}
        process.roles=broker{role}
        log.dirs=data-{id}
        controller.quorum.voters=1@{controller}
        listeners=SECURED://127.0.0.1:0{listener}
        controller.listener.names=CONTROLLER
        inter.broker.listener.name=SECURED
        listener.security.protocol.map=SECURED:SASL_SSL,CONTROLLER:SSL
        ssl.client.auth=required
        sasl.enabled.mechanisms=PLAIN
        sasl.mechanism.inter.broker.protocol=PLAIN
        listener.name.secured.plain.sasl.jaas.config=PlainLoginModule required \
            username=alice password=alice-secret user_alice=alice-secret;
        connections.max.reauth.ms=10000
        replica.fetch.wait.max.ms=2500
        min.insync.replicas=2
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        super.users=User:alice
        {}{more}",
        site.read("certs/node.properties")
    );
    site.write(&format!("{id}.properties"), &settings);
    site.run(&format!(
        "format --cluster-id a2xhbW0tdHJhbnNwb3J0cw --config {id}.properties"
    ));
    site.spawn(site.command(&format!("start --config {id}.properties")))
}

#[test]
fn nodes_authenticate_each_other_and_strangers_stay_out() {
    let site = Site::new();
    site.run("cert dev other");
    let controller = format!("127.0.0.1:{}", klamm_harness::process::free_port().unwrap());
    let (first, second) = (
        start(&site, 1, &controller, ""),
        start(&site, 2, &controller, ""),
    );
    first.wait_for(" is ready on ");
    let client = site.client(&second, ALICE);
    client.out("topic create orders --partitions 1 --replication-factor 2");
    client.assert_round_trip("orders", 1000);

    // The follower is idle from now on, and has to log in again all the same. It has the last fifth of a
    // session for that, which is less than a fetch waits.
    let idle_since = Instant::now();

    let untrusted = start(
        &site,
        3,
        &controller,
        "listener.name.controller.ssl.keystore.location=other/node.pem",
    );
    untrusted.wait_for("the server refused this client's certificate");
    let unauthorized = start(
        &site,
        4,
        &controller,
        "listener.name.controller.ssl.keystore.location=certs/bob.pem",
    );
    first.wait_for("User:CN=bob");
    assert!(!unauthorized.log().contains(" is ready on "));

    let cut_off =
        "config set --broker 2 listener.name.secured.ssl.keystore.location=other/node.pem";
    client.assert_fails(
        cut_off,
        "nodes with these stores could not connect to each other",
    );

    drop((untrusted, unauthorized));
    until("two sessions to pass", || {
        idle_since.elapsed().as_secs() > 20
    });
    for node in [&first, &second] {
        assert!(!node.log().contains("the session has expired"));
    }
}

//! The user and the ACLs that brokers need in order to connect to each other.

use klamm_harness::process::{Server, free_address};
use klamm_harness::waiting::until;

use super::site::{Client, Site};

fn login(user: &str) -> String {
    format!("sasl.jaas.config=ScramLoginModule required username={user} password={user};")
}

/// Starts two brokers that log in as `node1` and `node2`. The first is also the controller.
fn start(site: &Site) -> [Server; 2] {
    let controller = free_address().unwrap();
    [1, 2].map(|id| {
        let (role, listener) = match id {
            1 => (",controller", format!(",CONTROLLER://{controller}")),
            _ => Default::default(),
        };
        let settings = format!(
            "node.id={id}
            process.roles=broker{role}
            log.dirs=data-{id}
            controller.quorum.voters=1@{controller}
            listeners=SECURED://127.0.0.1:0{listener}
            controller.listener.names=CONTROLLER
            inter.broker.listener.name=SECURED
            listener.security.protocol.map=SECURED:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
            sasl.enabled.mechanisms=SCRAM-SHA-256
            sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256
            listener.name.secured.scram-sha-256.{}
            authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
            super.users=User:admin;User:ANONYMOUS;User:node1",
            login(&format!("node{id}"))
        );
        site.write(&format!("{id}.properties"), &settings);

        let users = ["admin", "node1", "node2"]
            .map(|user| format!("--add-scram SCRAM-SHA-256=[name={user},password={user}]"));
        site.run(&format!(
            "format --cluster-id a2xhbW0tdHJhbnNwb3J0cw --config {id}.properties {}",
            users.join(" ")
        ));
        site.spawn(site.command(&format!("start --config {id}.properties")))
    })
}

fn admin<'s>(site: &'s Site, node: &Server) -> Client<'s> {
    let protocol = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256";
    let client = site.client(node, &format!("{protocol}\n{}", login("admin")));
    until("both brokers serve", || {
        client.run("cluster health --brokers 2", "").code == 0
    });
    client
}

#[test]
fn deleting_the_user_of_a_broker_needs_force_and_then_prevents_restarts() {
    let site = Site::new();
    let nodes = start(&site);
    let admin = admin(&site, &nodes[0]);
    admin.out("broker may-stop 2");

    admin.assert_fails(
        "user delete node2",
        "user node2 is the inter-broker user of broker 2",
    );
    admin.out("user delete node2 --force");
    until("the fresh login fails", || {
        let verdict = admin.run("broker may-stop 2", "");
        verdict.code == 1
            && verdict
                .err
                .contains("broker 2 cannot authenticate new connections")
    });
    assert!(admin.run("doctor", "").out.contains("[node-login-fails]"));

    admin.out("user create node2 --password node2");
    until("the fresh login succeeds", || {
        admin.run("broker may-stop 2", "").code == 0
    });
    // The broker does not use this mechanism.
    admin.out("user delete node2 --mechanism SCRAM-SHA-512");
}

#[test]
fn removing_the_acl_of_a_broker_needs_force() {
    let site = Site::new();
    let nodes = start(&site);
    let admin = admin(&site, &nodes[0]);
    admin.out("acl add --allow node1 --allow node2 --operation cluster-action --cluster");
    for node in &nodes {
        let client = self::admin(&site, node);
        until("the ACLs apply", || {
            client.out("acl list").contains("node2")
        });
    }

    let reason = "broker 2 would lose CLUSTER_ACTION";
    admin.assert_fails("acl remove --allow node2 --execute", reason);
    site.write("empty.yaml", "acls: []");
    admin.assert_fails("apply empty.yaml --prune --execute", reason);

    // A super user needs no ACL.
    admin.out("acl remove --allow node1 --execute");
    assert!(
        admin
            .out("acl remove --allow node2 --force")
            .contains("node2")
    );
}

//! The controller's periodic removal of expired delegation tokens.

use klamm_harness::waiting::{equal, until};
use serde_json::{Value, json};

use crate::binary::Broker;

const JAAS: &str =
    "sasl.jaas.config=PlainLoginModule required username=ann password=pw user_ann=pw;";

#[test]
fn expired_tokens_are_removed_and_valid_ones_are_kept() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(&[
        &format!("--data={}", data.path().display()),
        "--verbose",
        "--set=listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "--set=inter.broker.listener.name=PLAINTEXT",
        "--set=sasl.enabled.mechanisms=PLAIN",
        "--set=sasl.mechanism.inter.broker.protocol=PLAIN",
        &format!("--set=listener.name.plaintext.plain.{JAAS}"),
        "--set=delegation.token.secret.key=only-for-this-test",
        "--set=delegation.token.expiry.check.interval.ms=50",
    ]);
    let token = |arguments: &[&str]| -> Value {
        let options = [
            "--json",
            "--property=security.protocol=SASL_PLAINTEXT",
            "--property=sasl.mechanism=PLAIN",
            &format!("--property={JAAS}"),
        ];
        serde_json::from_str(&broker.out(&[&["token"], arguments, &options].concat())).unwrap()
    };

    let mut valid = token(&["create"]);
    token(&["create", "--max-life=1ms"]);
    broker
        .server
        .wait_for("removed 1 expired delegation tokens");

    valid.as_object_mut().unwrap().remove("hmac");
    until("only the valid token is listed", || {
        equal(token(&["list"]), json!([valid]))
    });
}

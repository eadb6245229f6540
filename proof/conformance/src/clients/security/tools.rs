//! `kafka-acls`, `kafka-configs` and `kafka-delegation-tokens`, and the effect of what they set.

use super::node::{CONFIGS, PASSWORD, SecureNode};
use super::soon;
use crate::stage::Stage;
use crate::verdict::{Verdict, expect, expect_all, expect_equal, expect_none};

pub(super) fn acls(stage: &Stage<'_>) -> Verdict {
    const RULE: &str = "--allow-principal User:alice --operation Read --topic shop- --resource-pattern-type prefixed";
    let node = SecureNode::start(stage)?;
    let alice = node.login("alice")?;
    let sees = |topics: &str| {
        expect_equal(
            "alice's topics",
            stage
                .tool("TopicCommand", &format!("{alice} --list"))?
                .trim(),
            topics,
        )
    };
    node.admin("TopicCommand", "--create --topic shop-orders")?;
    sees("")?;
    let refused = stage.tool_ending_somehow("AclCommand", &format!("{alice} --add {RULE}"), "")?;
    expect_all(
        &(refused.stdout + &refused.stderr),
        &["ClusterAuthorizationException"],
    )?;
    node.admin("AclCommand", &format!("--add {RULE}"))?;
    soon(|| sees("shop-orders"))?;
    let listed = node.admin(
        "AclCommand",
        "--list --topic shop-orders --resource-pattern-type match",
    )?;
    expect_all(
        &listed,
        &[
            "patternType=PREFIXED",
            "principal=User:alice, host=*, operation=READ, permissionType=ALLOW",
        ],
    )?;
    node.admin("AclCommand", &format!("--remove --force {RULE}"))?;
    soon(|| sees(""))
}

pub(super) fn users_and_quotas(stage: &Stage<'_>) -> Verdict {
    let node = SecureNode::start(stage)?;
    let configs = |args: &str| node.admin(CONFIGS, args);
    node.admin(
        "AclCommand",
        "--add --allow-principal User:bob --producer --topic t",
    )?;
    configs(&format!(
        "--alter --user bob --add-config SCRAM-SHA-256=[iterations=8192,password={PASSWORD}]"
    ))?;
    configs("--alter --user bob --add-config producer_byte_rate=10000")?;
    configs("--alter --ip-defaults --add-config connection_creation_rate=1000")?;
    soon(|| {
        expect_all(
            &configs("--describe --entity-type ips")?,
            &["connection_creation_rate=1000"],
        )
    })?;
    expect_all(
        &configs("--describe --user bob")?,
        &["SCRAM-SHA-256=iterations=8192", "producer_byte_rate=10000"],
    )?;
    expect_throttled(&node, "bob")?;
    configs("--alter --user bob --delete-config producer_byte_rate")?;
    soon(|| expect_none(&configs("--describe --user bob")?, &["producer_byte_rate"]))?;
    let settings = configs("--describe --broker 1 --all")?;
    expect_all(
        &settings,
        &["delegation.token.secret.key=null sensitive=true"],
    )?;
    expect_none(&settings, &[PASSWORD])
}

/// Sends one record that is larger than the quota's whole burst.
fn expect_throttled(node: &SecureNode<'_>, user: &str) -> Verdict {
    let load = "--topic t --num-records 1 --record-size 130000 --throughput -1 --print-metrics";
    let said = node.stage.tool(
        "ProducerPerformance",
        &format!("{} {load}", node.login(user)?),
    )?;
    let line = said
        .lines()
        .find(|line| line.contains("produce-throttle-time-max"));
    let throttle_ms = line.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
    expect(
        throttle_ms > Some(0.0),
        "the producer to report a throttle time",
        || said.clone(),
    )
}

pub(super) fn tokens(stage: &Stage<'_>) -> Verdict {
    let node = SecureNode::start(stage)?;
    let describe = || node.tokens("--describe --owner-principal User:alice");
    let (short_lived, _) = node.create_token(1)?;
    let (id, hmac) = node.create_token(-1)?;
    soon(|| expect_all(&describe()?, &[&id, &hmac]))?;
    soon(|| expect_none(&describe()?, &[&short_lived]))?;
    expect_all(
        &node.tokens(&format!("--renew --renew-time-period -1 --hmac {hmac}"))?,
        &["New expiry date"],
    )?;
    node.tokens(&format!("--expire --expiry-time-period -1 --hmac {hmac}"))?;
    soon(|| expect_none(&describe()?, &[&id]))
}

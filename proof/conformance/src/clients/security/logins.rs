//! Each client through each mechanism: with right and wrong credentials, and while its rights change.

use std::process::Command;

use super::node::{CONFIGS, PASSWORD, SecureNode};
use super::probe::Probe;
use super::soon;
use crate::clients::python;
use crate::stage::Stage;
use crate::verdict::{Fault, Verdict, expect_none};

/// Each mechanism with alice's secret, and with secrets that must not log in.
const MECHANISMS: &[(&str, &str, &[&str])] = &[
    ("PLAIN", PASSWORD, &[WRONG_PASSWORD]),
    ("SCRAM-SHA-256", PASSWORD, &[WRONG_PASSWORD]),
    ("SCRAM-SHA-512", PASSWORD, &[WRONG_PASSWORD]),
    (
        "OAUTHBEARER",
        "alice.jwt",
        &["forged.jwt", "misdirected.jwt"],
    ),
    ("SSL", "alice.pem", &["forged.pem", "expired.pem"]),
];
const WRONG_PASSWORD: &str = "wrong-horse";
/// Words by which clients report a refused login, rather than a broker that is silent or gone.
const NOT_AUTHENTICATED: &[&str] = &["authentication", "oauth", "alert", "remote error: tls"];
const NOT_AUTHORIZED: &[&str] = &["authoriz"];
const RIGHTS: &str = "--allow-principal User:alice --producer --consumer --topic t --group g";

pub(super) fn java(stage: &Stage<'_>) -> Verdict {
    let source = stage.file("LoginProbe.java", include_str!("LoginProbe.java"))?;
    run(
        stage,
        stage.peers.tool_in_own_jvm(&source.to_string_lossy())?,
        true,
    )
}

pub(super) fn librdkafka(stage: &Stage<'_>) -> Verdict {
    run(
        stage,
        python::script(stage, "login_probe.py", include_str!("login_probe.py"), &[])?,
        false,
    )
}

pub(super) fn franz_go(stage: &Stage<'_>) -> Verdict {
    let built = klamm_peers::failover::go_program(
        &klamm_peers::folder(),
        "logins",
        include_str!("login_probe.go"),
    );
    run(stage, built.map_err(Fault::Skipped)?, true)
}

fn run(stage: &Stage<'_>, client: Command, has_delegation_tokens: bool) -> Verdict {
    let mut it = Logins {
        node: SecureNode::start(stage)?,
        probe: Probe::start(stage, client)?,
    };
    it.changing_acls()?;
    it.each_mechanism()?;
    if has_delegation_tokens {
        it.delegation_token()?;
    }
    it.deleted_user()?;
    let token = std::fs::read_to_string(stage.scratch().join("alice.jwt"))?;
    expect_none(
        &it.node.log(),
        &[PASSWORD, WRONG_PASSWORD, "PRIVATE KEY", &token],
    )
}

struct Logins<'s> {
    node: SecureNode<'s>,
    probe: Probe<'s>,
}

impl Logins<'_> {
    /// One producer lives through all changes.
    fn changing_acls(&mut self) -> Verdict {
        const DENIAL: &str =
            "--deny-principal User:alice --operation Write --operation Read --topic t";
        self.node.admin("AclCommand", &format!("--add {RIGHTS}"))?;
        soon(|| self.is_served("SCRAM-SHA-256", "alice", PASSWORD))?;
        self.node.admin("AclCommand", &format!("--add {DENIAL}"))?;
        soon(|| self.probe.fails("produce", NOT_AUTHORIZED))?;
        self.probe.fails("consume", NOT_AUTHORIZED)?;
        self.node
            .admin("AclCommand", &format!("--remove --force {DENIAL}"))?;
        soon(|| self.probe.succeeds("produce"))
    }

    fn each_mechanism(&mut self) -> Verdict {
        MECHANISMS.iter().try_for_each(|(mechanism, right, wrong)| {
            self.is_served(mechanism, "alice", right)?;
            wrong
                .iter()
                .try_for_each(|wrong| self.is_refused(mechanism, "alice", wrong))
        })
    }

    fn delegation_token(&mut self) -> Verdict {
        let (id, hmac) = self.node.create_token(-1)?;
        soon(|| self.is_served("TOKEN", &id, &hmac))?;
        self.is_refused("TOKEN", &id, PASSWORD)?;
        self.node
            .tokens(&format!("--expire --expiry-time-period -1 --hmac {hmac}"))?;
        soon(|| self.is_refused("TOKEN", &id, &hmac))
    }

    fn deleted_user(&mut self) -> Verdict {
        self.node.admin(
            CONFIGS,
            "--alter --user alice --delete-config SCRAM-SHA-512",
        )?;
        soon(|| self.is_refused("SCRAM-SHA-512", "alice", PASSWORD))
    }

    fn is_served(&mut self, mechanism: &str, user: &str, secret: &str) -> Verdict {
        self.open(mechanism, user, secret)?;
        self.probe.succeeds("produce")?;
        self.probe.succeeds("consume")
    }

    fn is_refused(&mut self, mechanism: &str, user: &str, secret: &str) -> Verdict {
        self.open(mechanism, user, secret)?;
        self.probe.fails("produce", NOT_AUTHENTICATED)
    }

    fn open(&mut self, mechanism: &str, user: &str, secret: &str) -> Verdict {
        let address = if mechanism == "SSL" {
            &self.node.ssl
        } else {
            &self.node.sasl
        };
        self.probe
            .succeeds(&format!("open {address} {mechanism} {user} {secret}"))
    }
}

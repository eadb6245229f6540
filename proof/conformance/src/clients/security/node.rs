//! A node with every way to log in, an authorizer, the topic `t`, and the user alice, who has no rights yet.

use std::io;

use klamm_harness::process::{CLUSTER_ID, Node, free_address};

use super::credentials;
use crate::peers::QUICK_JVM;
use crate::stage::Stage;
use crate::verdict::{Fault, Verdict, rows};

pub(super) const PASSWORD: &str = "correct-horse";
pub(super) const CONFIGS: &str = "kafka.admin.ConfigCommand";

pub(super) struct SecureNode<'s> {
    pub(super) stage: &'s Stage<'s>,
    /// Its address is the plaintext listener, whose clients are super users.
    node: Node,
    /// The listener with SASL over TLS.
    pub(super) sasl: String,
    /// The listener that demands certificates.
    pub(super) ssl: String,
}

impl<'s> SecureNode<'s> {
    pub(super) fn start(stage: &'s Stage<'s>) -> Verdict<Self> {
        let software = stage.software()?;
        let jwks = stage.scratch().join("jwks.json");
        credentials::write_certificates(stage.scratch()).map_err(io::Error::other)?;
        credentials::write_tokens(stage.scratch(), &jwks).map_err(io::Error::other)?;

        let mut node = stage.node(software, &[])?;
        let sasl = free_address()?.to_string();
        let ssl = free_address()?.to_string();
        node.add_settings(&format!(
            include_str!("node.properties"),
            plain = node.address(),
            sasl = sasl,
            ssl = ssl,
            controller = node.controller(),
            password = PASSWORD,
            folder = stage.scratch().display()
        ))?;
        // Kafka reads signing keys only from URLs that its JVM is given.
        let allowed = format!(
            "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file://{}",
            jwks.display()
        );
        node.switch_to(software.commands_with(stage.peers, &[QUICK_JVM, &[&allowed]].concat())?)?;

        let [short, long] =
            [256, 512].map(|bits| format!("SCRAM-SHA-{bits}=[name=alice,password={PASSWORD}]"));
        node.format(CLUSTER_ID, &["--add-scram", &short, "--add-scram", &long])?;
        node.start()?;

        let node = Self {
            stage,
            node,
            sasl,
            ssl,
        };
        node.admin("TopicCommand", "--create --topic t")?;
        Ok(node)
    }

    /// Runs one of Kafka's tools as a super user.
    pub(super) fn admin(&self, class: &str, args: &str) -> Verdict<String> {
        self.stage.tool(
            class,
            &format!("--bootstrap-server {} {args}", self.node.address()),
        )
    }

    /// Returns the options by which a tool logs in.
    pub(super) fn login(&self, user: &str) -> Verdict<String> {
        let settings = format!(
            "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={}/ca.pem\n\
             sasl.mechanism=SCRAM-SHA-256\n\
             sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"{user}\" password=\"{PASSWORD}\";\n",
            self.stage.scratch().display()
        );
        let file = self.stage.file(&format!("{user}.properties"), &settings)?;
        Ok(format!(
            "--bootstrap-server {} --command-config {}",
            self.sasl,
            file.display()
        ))
    }

    /// Runs `kafka-delegation-tokens` as alice.
    pub(super) fn tokens(&self, args: &str) -> Verdict<String> {
        self.stage.tool(
            "DelegationTokenCommand",
            &format!("{} {args}", self.login("alice")?),
        )
    }

    /// Creates a token of alice, and returns its id and HMAC.
    pub(super) fn create_token(&self, lifetime_ms: i64) -> Verdict<(String, String)> {
        let said = self.tokens(&format!("--create --max-life-time-period {lifetime_ms}"))?;
        let row = rows(&said)
            .into_iter()
            .find(|row| row.get(2) == Some(&"User:alice"));
        row.map(|row| (row[0].to_owned(), row[1].to_owned()))
            .ok_or_else(|| Fault::failed("a token", &said))
    }

    pub(super) fn log(&self) -> String {
        self.node.log()
    }
}

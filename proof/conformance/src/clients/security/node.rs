//! A node with every way to log in, an authorizer, the topic `t`, and the user alice, who has no rights yet.

use std::{fs, io};

use super::credentials;
use crate::nodes::{Node, NodeFolder, Plan, format_with, free_ports};
use crate::stage::Stage;
use crate::verdict::{Fault, Verdict, rows};

pub(super) const PASSWORD: &str = "correct-horse";
pub(super) const CONFIGS: &str = "kafka.admin.ConfigCommand";

pub(super) struct SecureNode<'s> {
    pub(super) stage: &'s Stage<'s>,
    /// Its address is the plaintext listener, whose clients are super users.
    pub(super) folder: NodeFolder,
    /// The listener with SASL over TLS.
    pub(super) sasl: String,
    /// The listener that demands certificates.
    pub(super) ssl: String,
    _node: Node,
}

impl<'s> SecureNode<'s> {
    pub(super) fn start(stage: &'s Stage<'s>) -> Verdict<Self> {
        let software = stage
            .software
            .ok_or_else(|| Fault::Skipped("it starts a node".to_owned()))?;
        let [sasl, ssl] = free_ports()?.map(address);
        let folder = plan(stage, &sasl, &ssl)?;
        credentials::write_certificates(stage.scratch()).map_err(io::Error::other)?;
        credentials::write_tokens(stage.scratch(), &folder.jwks()).map_err(io::Error::other)?;
        let [short, long] =
            [256, 512].map(|bits| format!("SCRAM-SHA-{bits}=[name=alice,password={PASSWORD}]"));
        format_with(
            software,
            &folder,
            stage.peers,
            &["--add-scram", &short, "--add-scram", &long],
        )?;
        let node = Self {
            _node: software.start(&folder, stage.peers)?,
            stage,
            folder,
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
            &format!("--bootstrap-server {} {args}", self.folder.address()),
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

    pub(super) fn log(&self) -> Verdict<String> {
        Ok(fs::read_to_string(self.folder.log())?)
    }
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn plan(stage: &Stage<'_>, sasl: &str, ssl: &str) -> io::Result<NodeFolder> {
    let ports = free_ports()?;
    let [plain, controller] = ports.map(address);
    let text = format!(
        include_str!("node.properties"),
        plain = plain,
        sasl = sasl,
        ssl = ssl,
        controller = controller,
        password = PASSWORD,
        folder = stage.scratch().display()
    );
    let settings: Vec<_> = text
        .lines()
        .filter_map(|line| line.split_once('='))
        .collect();
    let quorum = &format!("controller.quorum.voters=1@{controller}");
    let plan = Plan {
        node_id: 1,
        roles: "broker,controller",
        ports,
        quorum,
        replication_factor: 1,
        settings: &settings,
    };
    NodeFolder::planned(stage.scratch().to_owned(), &plan)
}

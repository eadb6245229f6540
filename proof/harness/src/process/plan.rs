//! What a cluster is made of, and the `server.properties` that follow. Klamm and Kafka get the same.

use std::ffi::{OsStr, OsString};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use super::free_address;

/// The command lines of one kind of node.
#[derive(Clone, Debug)]
pub struct Commands {
    /// Runs a node. The path of its settings is appended.
    pub start: Vec<OsString>,
    /// Formats a node's folder. `--cluster-id` and `--config` are appended.
    pub format: Vec<OsString>,
    /// Whether a node that is alone formats its folder when it starts.
    pub formats_itself: bool,
}

impl Commands {
    /// Returns the commands of this binary of Klamm.
    pub fn klamm(binary: &Path) -> Self {
        Self::klamm_through(&Command::new(binary))
    }

    /// Returns the commands of a Klamm binary that gets only the variables set on `binary`.
    pub fn isolated(binary: &Command) -> Self {
        let mut launcher = Command::new("env");
        launcher.arg("-i");
        for (name, value) in binary.get_envs() {
            launcher.args(value.map(|value| [name, value].join(OsStr::new("="))));
        }
        Self::klamm_through(launcher.arg(binary.get_program()))
    }

    fn klamm_through(launcher: &Command) -> Self {
        Self {
            start: words(launcher, &["start", "--config"]),
            format: words(launcher, &["format"]),
            formats_itself: true,
        }
    }

    /// Returns the commands of Apache Kafka, in a JVM that has its jars on the class path.
    pub fn kafka(jvm: &Command) -> Self {
        Self {
            start: words(jvm, &["kafka.Kafka"]),
            format: words(jvm, &["kafka.tools.StorageTool", "format"]),
            formats_itself: false,
        }
    }
}

fn words(command: &Command, more: &[&str]) -> Vec<OsString> {
    let mut words = vec![command.get_program().to_owned()];
    words.extend(command.get_args().map(OsString::from));
    words.extend(more.iter().map(OsString::from));
    words
}

/// A node's `process.roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Roles {
    /// Only a broker.
    Broker,
    /// Only a controller.
    Controller,
    /// Both.
    Combined,
}

impl Roles {
    pub(super) fn has_broker(self) -> bool {
        self != Self::Controller
    }

    pub(super) fn has_controller(self) -> bool {
        self != Self::Broker
    }
}

/// A node before it has a folder.
#[derive(Clone, Debug)]
pub struct Member {
    /// Whose software it is.
    pub commands: Commands,
    /// Its roles.
    pub roles: Roles,
    /// Where clients reach its broker.
    pub address: SocketAddr,
    /// Where other nodes reach its controller.
    pub controller: SocketAddr,
}

impl Member {
    /// Returns a member on free ports.
    pub fn new(commands: Commands, roles: Roles) -> io::Result<Self> {
        Ok(Self {
            commands,
            roles,
            address: free_address()?,
            controller: free_address()?,
        })
    }

    /// Returns so many members of one kind.
    pub fn several(commands: &Commands, roles: Roles, count: usize) -> io::Result<Vec<Self>> {
        (0..count)
            .map(|_| Self::new(commands.clone(), roles))
            .collect()
    }

    /// Returns the settings that differ from node to node.
    pub(super) fn settings(&self, id: usize, data: &Path) -> String {
        let broker = format!("PLAINTEXT://{}", self.address);
        let controller = format!("CONTROLLER://{}", self.controller);
        let (roles, listeners) = match self.roles {
            Roles::Broker => ("broker", broker.clone()),
            Roles::Controller => ("controller", controller),
            Roles::Combined => ("broker,controller", format!("{broker},{controller}")),
        };

        let mut text = format!(
            "process.roles={roles}\nnode.id={id}\nlisteners={listeners}\nlog.dirs={}\n",
            data.display()
        );
        if self.roles.has_broker() {
            text += &format!("advertised.listeners={broker}\n");
        }
        text
    }
}

/// Where the voters of a cluster's quorum are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Voters {
    /// In the nodes' settings: all controllers vote, for good.
    Static,
    /// In the metadata log.
    Dynamic,
}

/// Returns the settings that all nodes share. The caller's come last, so they override the others.
pub(super) fn cluster_settings(members: &[Member], voters: Voters, own: &[(&str, &str)]) -> String {
    let controllers: Vec<String> = (1..)
        .zip(members)
        .filter(|(_, member)| member.roles.has_controller())
        .map(|(id, member)| match voters {
            Voters::Static => format!("{id}@{}", member.controller),
            Voters::Dynamic => member.controller.to_string(),
        })
        .collect();
    let quorum = match voters {
        Voters::Static => "controller.quorum.voters",
        Voters::Dynamic => "controller.quorum.bootstrap.servers",
    };
    let brokers = members.iter().filter(|member| member.roles.has_broker());
    let replicas = brokers.count().clamp(1, 3);

    let mut text = format!(
        "{quorum}={}\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         offsets.topic.replication.factor={replicas}\n\
         transaction.state.log.replication.factor={replicas}\n\
         transaction.state.log.min.isr=1\n",
        controllers.join(",")
    );
    for (name, value) in own {
        text += &format!("{name}={value}\n");
    }
    text
}

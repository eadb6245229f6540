//! The layout of a cluster: its machines, and what runs on each. It contains no secrets.

use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;
use klamm_node::random_uuid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::rotation::Rotation;
use crate::terminal::failure::{Context, Failure};

/// The version of the stored plan and of bundles.
pub(super) const FORMAT: u32 = 1;
pub(super) const REPLICATION_FACTOR: usize = 3;
const UNPRIVILEGED_PORT_MIN: u16 = 1024;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Plan {
    pub(super) format: u32,
    pub(super) name: String,
    pub(super) cluster_id: String,
    /// The ports that differ from their defaults.
    pub(super) ports: BTreeMap<Port, u16>,
    pub(super) machines: Vec<Machine>,
    pub(super) backup_location: Option<String>,
    /// The settings of its object store.
    pub(super) backup_store: BTreeMap<String, String>,
    pub(super) company_ca: Option<CompanyCa>,
    pub(super) rotation: Rotation,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Machine {
    pub(super) host: String,
    /// `None` if the machine runs only services.
    pub(super) node: Option<Node>,
    pub(super) services: BTreeSet<Service>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Node {
    pub(super) id: i32,
    pub(super) is_broker: bool,
    /// On a controller, the id of its metadata directory in the cluster's first voter set.
    pub(super) voter_directory_id: Option<String>,
    pub(super) rack: Option<String>,
}

/// The files from which the certificates of the client listener and of HTTPS are taken.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct CompanyCa {
    pub(super) trust_store: String,
    /// Contains `HOST.pem` for each machine.
    pub(super) certificates: String,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub(super) enum Service {
    Registry,
    Connect,
    Console,
    Backup,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum Port {
    Client,
    Controller,
    Internal,
    Metrics,
    Registry,
    Connect,
    Console,
}

impl Service {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Registry => "registry",
            Self::Connect => "connect",
            Self::Console => "console",
            Self::Backup => "backup",
        }
    }

    /// Returns its HTTPS port. A backup is only a client.
    pub(super) fn port(self) -> Option<Port> {
        match self {
            Self::Registry => Some(Port::Registry),
            Self::Connect => Some(Port::Connect),
            Self::Console => Some(Port::Console),
            Self::Backup => None,
        }
    }

    /// Returns its SCRAM user. The console has none, since it acts as each visitor.
    pub(super) fn user(self) -> Option<&'static str> {
        (self != Self::Console).then(|| self.name())
    }
}

impl Node {
    pub(super) fn is_controller(&self) -> bool {
        self.voter_directory_id.is_some()
    }
}

impl Machine {
    pub(super) fn is_broker(&self) -> bool {
        self.node.as_ref().is_some_and(|node| node.is_broker)
    }

    pub(super) fn is_controller(&self) -> bool {
        self.node.as_ref().is_some_and(Node::is_controller)
    }
}

impl Plan {
    pub(super) fn new(name: &str) -> Self {
        Self {
            format: FORMAT,
            name: name.to_owned(),
            cluster_id: random_uuid().to_string(),
            ports: BTreeMap::new(),
            machines: Vec::new(),
            backup_location: None,
            backup_store: BTreeMap::new(),
            company_ca: None,
            rotation: Rotation::default(),
        }
    }

    pub(super) fn port(&self, port: Port) -> u16 {
        self.ports.get(&port).copied().unwrap_or(match port {
            Port::Client => 9092,
            Port::Controller => 9093,
            Port::Internal => 9094,
            Port::Metrics => 9404,
            Port::Registry => 8081,
            Port::Connect => 8083,
            Port::Console => 8080,
        })
    }

    /// Returns `HOST:PORT`.
    pub(super) fn address(&self, host: &str, port: Port) -> String {
        let port = self.port(port);
        if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        }
    }

    pub(super) fn brokers(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|machine| machine.is_broker())
    }

    pub(super) fn controllers(&self) -> impl Iterator<Item = &Machine> {
        self.machines
            .iter()
            .filter(|machine| machine.is_controller())
    }

    pub(super) fn bootstrap_servers(&self) -> String {
        let address = |machine: &Machine| self.address(&machine.host, Port::Client);
        Vec::from_iter(self.brokers().map(address)).join(",")
    }

    pub(super) fn bootstrap_controllers(&self) -> String {
        let address = |machine: &Machine| self.address(&machine.host, Port::Controller);
        Vec::from_iter(self.controllers().map(address)).join(",")
    }

    pub(super) fn hosts_of(&self, service: Service) -> Vec<&str> {
        let machines = self.machines.iter();
        let running = machines.filter(|machine| machine.services.contains(&service));
        running.map(|machine| machine.host.as_str()).collect()
    }

    /// Returns the URL of each instance of a service.
    pub(super) fn urls_of(&self, service: Service) -> Vec<String> {
        let url = |host| Some(format!("https://{}", self.address(host, service.port()?)));
        self.hosts_of(service).into_iter().filter_map(url).collect()
    }

    /// Returns the machine with this host name, and adds it if it is new.
    pub(super) fn machine_mut(&mut self, host: &str) -> &mut Machine {
        let known = self
            .machines
            .iter()
            .position(|machine| machine.host == host);
        let index = known.unwrap_or_else(|| {
            self.machines.push(Machine {
                host: host.to_owned(),
                node: None,
                services: BTreeSet::new(),
            });
            self.machines.len() - 1
        });
        &mut self.machines[index]
    }

    /// Returns the node on this host. A new one gets the next node id, and has no role yet.
    pub(super) fn node_mut(&mut self, host: &str) -> &mut Node {
        let ids = self
            .machines
            .iter()
            .flat_map(|machine| &machine.node)
            .map(|node| node.id);
        let id = ids.max().unwrap_or(0) + 1;
        self.machine_mut(host).node.get_or_insert(Node {
            id,
            is_broker: false,
            voter_directory_id: None,
            rack: None,
        })
    }

    /// Fails unless the cluster would work, and would tolerate the failure of any machine.
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.brokers().count() < REPLICATION_FACTOR {
            return Err(Failure::usage(
                "a cluster needs at least three brokers; to run a single node, use klamm start",
            ));
        }
        if ![3, 5].contains(&self.controllers().count()) {
            return Err(Failure::usage("a cluster needs three or five controllers"));
        }

        // Kafka refuses to create topics if only some brokers have a rack.
        let has_rack = |machine: &&Machine| machine.node.iter().any(|node| node.rack.is_some());
        let (with_rack, without): (Vec<_>, Vec<_>) = self.brokers().partition(has_rack);
        if let ([_, ..], [Machine { host, .. }, ..]) = (&with_rack[..], &without[..]) {
            return Err(Failure::usage(format!(
                "other brokers have a rack, so {host} needs one too; add --rack {host}=RACK"
            )));
        }

        let mut ports = BTreeSet::new();
        for port in Port::value_variants().iter().map(|port| self.port(*port)) {
            if port < UNPRIVILEGED_PORT_MIN {
                return Err(Failure::usage(format!(
                    "the systemd units run without privileges, so they cannot listen on port {port}; choose port \
                     {UNPRIVILEGED_PORT_MIN} or higher"
                )));
            }
            if !ports.insert(port) {
                return Err(Failure::usage(format!(
                    "port {port} is used twice; change one of them with --port"
                )));
            }
        }

        if self.backup_store.keys().any(|name| name.contains("secret")) {
            return Err(Failure::usage(
                "a secret in --backup-store would be copied to every machine; use credentials.file=PATH instead",
            ));
        }
        match (&self.hosts_of(Service::Backup)[..], &self.backup_location) {
            ([_, _, ..], _) => Err(Failure::usage("only one machine can run the backup")),
            ([], Some(_)) | ([_], None) => Err(Failure::usage(
                "a backup needs both --backup HOST and --backup-to LOCATION",
            )),
            _ => Ok(()),
        }
    }
}

/// Parses one of the JSON files of these commands. `origin` describes it in errors.
pub(super) fn from_json<T: DeserializeOwned>(text: &str, origin: &str) -> Result<T, Failure> {
    #[derive(Deserialize)]
    struct Header {
        format: u32,
    }

    let what = || format!("{origin} is damaged, or was not written by klamm cluster init");
    // Only the position is reported, since serde's message could quote a secret.
    let position = |error: serde_json::Error| format!("error in line {}", error.line());
    let header: Header = serde_json::from_str(text).map_err(position).context(what)?;
    if header.format != FORMAT {
        return Err(Failure::new(format!(
            "{origin} has format {}, which requires a later release of Klamm",
            header.format
        )));
    }
    serde_json::from_str(text).map_err(position).context(what)
}

pub(super) fn to_json(value: &impl Serialize) -> Result<String, Failure> {
    let text = serde_json::to_string_pretty(value);
    Ok(text.context(|| "cannot encode JSON".to_owned())? + "\n")
}

//! The configuration files of a machine's node and services.

use std::net::IpAddr;

use klamm_security::jaas::LoginModule;

use super::plan::{Node, Plan, Port, REPLICATION_FACTOR, Service};
use super::secrets::{ADMIN, NODE_NAME};
use crate::connection::escaped;

const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// The stores in a node's or service's directory.
pub(super) const TRUST_STORE: &str = "ca.pem";
pub(super) const KEY_STORE: &str = "key-store.pem";
pub(super) const CLIENT_KEY_STORE: &str = "client-listener.pem";

/// The place of one node or service in the cluster.
pub(super) struct Instance<'p> {
    pub(super) plan: &'p Plan,
    pub(super) host: &'p str,
    /// The directory of its stores, and of a service's configuration files.
    pub(super) directory: String,
}

impl Instance<'_> {
    /// Returns `server.properties`, which contains no secrets.
    pub(super) fn server_properties(&self, node: &Node, log_dirs: &[String]) -> String {
        let plan = self.plan;
        let Plan {
            name, cluster_id, ..
        } = plan;
        let roles = [
            ("broker", node.is_broker),
            ("controller", node.is_controller()),
        ];
        let roles = Vec::from_iter(roles.iter().filter(|role| role.1).map(|role| role.0)).join(",");
        let id = node.id;
        let log_dirs = log_dirs.join(",");
        let rack = node
            .rack
            .as_ref()
            .map(|rack| format!("broker.rack={rack}\n"));
        let rack = rack.unwrap_or_default();

        let listeners = self.listeners(node);
        let security = self.security(node);
        let controllers = plan.bootstrap_controllers();
        let metrics = self.listen(Port::Metrics);
        let joins = node.is_controller();

        format!(
            "\
# Node {id} of cluster {name}. You may edit this file: klamm cluster install does not replace it.
process.roles={roles}
node.id={id}
{rack}log.dirs={log_dirs}
# The node does not start on a disk that is empty, or that belongs to another cluster.
klamm.cluster.id={cluster_id}

controller.quorum.bootstrap.servers={controllers}
# A controller with a new disk takes over the vote of its old one.
controller.quorum.auto.join.enable={joins}

{listeners}
klamm.metrics.listener={metrics}

{security}
# Users have no permissions until an ACL grants them.
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN={NODE_NAME};User:{ADMIN}

default.replication.factor={REPLICATION_FACTOR}
min.insync.replicas=2
"
        )
    }

    fn listeners(&self, node: &Node) -> String {
        let all = [
            ("CLIENT", Port::Client, node.is_broker),
            ("INTERNAL", Port::Internal, node.is_broker),
            ("CONTROLLER", Port::Controller, node.is_controller()),
        ];
        let list = |address: &dyn Fn(Port) -> String| {
            let own = all.iter().filter(|(.., is_own)| *is_own);
            let listeners = own.map(|(name, port, _)| format!("{name}://{}", address(*port)));
            Vec::from_iter(listeners).join(",")
        };
        let bound = list(&|port| self.listen(port));
        let advertised = list(&|port| self.plan.address(self.host, port));
        let inter_broker = if node.is_broker {
            "inter.broker.listener.name=INTERNAL\n"
        } else {
            ""
        };

        format!(
            "\
listeners={bound}
advertised.listeners={advertised}
{inter_broker}controller.listener.names=CONTROLLER
listener.security.protocol.map=CLIENT:SASL_SSL,INTERNAL:SSL,CONTROLLER:SSL"
        )
    }

    fn security(&self, node: &Node) -> String {
        let directory = &self.directory;
        let mut text = format!(
            "# Nodes authenticate to each other with certificates.\n{}{}\
             listener.name.controller.ssl.client.auth=required\n",
            self.key_store(""),
            self.trust_store("")
        );
        if node.is_broker {
            text += &format!(
                "\
listener.name.internal.ssl.client.auth=required

# Clients authenticate with passwords.
listener.name.client.ssl.keystore.location={directory}/{CLIENT_KEY_STORE}
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.client.scram-sha-512.sasl.jaas.config={SCRAM_MODULE} required;
"
            );
        }
        text
    }

    /// Returns the names and contents of a service's configuration files.
    pub(super) fn service_files(
        &self,
        service: Service,
        password: Option<&str>,
    ) -> Vec<(&'static str, String)> {
        let host = self.host;
        let login = service.user().zip(password);
        let client = ("client.properties", self.client("", login));
        match service {
            Service::Registry => {
                let own = format!(
                    "listeners=https://{}\nhost.name={host}\nklamm.authorization=acls\n{}{}\n{}",
                    self.listen(Port::Registry),
                    self.key_store(""),
                    self.trust_store(""),
                    self.client("kafkastore.", login)
                );
                vec![("registry.properties", own)]
            }
            Service::Connect => {
                let own = format!(
                    "listeners=https://{}\nrest.advertised.host.name={host}\nklamm.authorization=acls\n{}{}",
                    self.listen(Port::Connect),
                    self.key_store("listeners.https."),
                    self.trust_store("listeners.https.")
                );
                vec![("connect.properties", own), client]
            }
            Service::Console => {
                let client = (client.0, client.1 + &self.trust_store("schema.registry."));
                vec![("https.properties", self.key_store("")), client]
            }
            Service::Backup => vec![client],
        }
    }

    /// Returns the arguments of `klamm` that run a service.
    pub(super) fn service_arguments(&self, service: Service) -> String {
        let Self {
            plan,
            host,
            directory,
        } = self;
        let client = format!("--command-config {directory}/client.properties");
        match service {
            Service::Registry => format!("registry --config {directory}/registry.properties"),
            Service::Connect => format!("connect --config {directory}/connect.properties {client}"),
            Service::Console => {
                let listen = self.listen(Port::Console);
                let mut arguments = format!(
                    "console --listen {listen} --host {host} --tls {directory}/https.properties {client} --pass-password"
                );
                for service in [Service::Registry, Service::Connect] {
                    if let Some(url) = plan.urls_of(service).first() {
                        arguments += &format!(" --{} {url}", service.name());
                    }
                }
                arguments
            }
            Service::Backup => {
                let location = plan.backup_location.as_deref().unwrap_or_default();
                let settings = plan.backup_store.iter();
                let store = settings.map(|(name, value)| format!(" --store {name}={value}"));
                format!(
                    "backup --to {location}{} {client}",
                    String::from_iter(store)
                )
            }
        }
    }

    fn client(&self, prefix: &str, login: Option<(&str, &str)>) -> String {
        let mut text = format!(
            "{prefix}bootstrap.servers={}\n{prefix}security.protocol=SASL_SSL\n{}{prefix}sasl.mechanism=SCRAM-SHA-512\n",
            self.plan.bootstrap_servers(),
            self.trust_store(prefix)
        );
        if let Some((user, password)) = login {
            let options = [("username", user), ("password", password)];
            let module = LoginModule {
                class: SCRAM_MODULE.to_owned(),
                options: options
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .into(),
            };
            text += &format!(
                "{prefix}sasl.jaas.config={}\n",
                escaped(&module.to_text(), "")
            );
        }
        text
    }

    fn key_store(&self, prefix: &str) -> String {
        let directory = &self.directory;
        format!(
            "{prefix}ssl.keystore.type=PEM\n{prefix}ssl.keystore.location={directory}/{KEY_STORE}\n"
        )
    }

    fn trust_store(&self, prefix: &str) -> String {
        let directory = &self.directory;
        format!(
            "{prefix}ssl.truststore.type=PEM\n{prefix}ssl.truststore.location={directory}/{TRUST_STORE}\n"
        )
    }

    /// Returns the address to listen on. A machine's own name often resolves to loopback there, and behind NAT its
    /// address is on no interface, so this is all interfaces unless the host is a loopback address.
    fn listen(&self, port: Port) -> String {
        let host = match self.host.parse::<IpAddr>() {
            Ok(address) if address.is_loopback() => self.host,
            Ok(IpAddr::V6(_)) => "::",
            _ => "0.0.0.0",
        };
        self.plan.address(host, port)
    }
}

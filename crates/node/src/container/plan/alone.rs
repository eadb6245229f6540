//! A node without `process.roles` is the only broker and the controller of a cluster of its own.
//!
//! `Plan::default` sets a setting only if it is unset, and `Plan::replace` overrides it.

use std::collections::BTreeSet;

use super::{ONE_REPLICA, Plan, on_all_addresses};
use crate::ids::random_uuid;

pub(super) const CONTROLLER: &str = "CONTROLLER";
pub(super) const CONTROLLER_PORT: u16 = 9093;
pub(super) const PROTOCOL_MAP: &str = "listener.security.protocol.map";
const DEFAULT_PROTOCOL_MAP: &str =
    "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL";
const ANONYMOUS: &str = "User:ANONYMOUS";

impl Plan {
    /// Adds the roles, the quorum and the listeners that such a node lacks.
    pub(super) fn stand_alone(&mut self) {
        let name = self
            .get("controller.listener.names")
            .unwrap_or(CONTROLLER)
            .to_owned();
        if self.get("listeners").is_none() {
            self.default(
                "listeners",
                &format!("PLAINTEXT://:9092,{name}://:{CONTROLLER_PORT}"),
            );
            self.default("advertised.listeners", "PLAINTEXT://localhost:9092");
        }

        let port = self
            .port_of(&name)
            .unwrap_or_else(|| self.add_controller_listener(&name));
        // With ZooKeeper, -1 asks for a generated id.
        let id = self
            .get("node.id")
            .or(self.get("broker.id"))
            .filter(|id| *id != "-1");
        let id = id.unwrap_or("1").to_owned();
        self.default("node.id", &id);
        self.default("process.roles", "broker,controller");
        self.default("controller.listener.names", &name);

        if self.get("controller.quorum.bootstrap.servers").is_none() {
            self.default(
                "controller.quorum.voters",
                &format!("{id}@localhost:{port}"),
            );
        }
        // These are the replication factors and minimum ISRs of the internal topics.
        for name in ONE_REPLICA {
            self.default(name, "1");
        }
    }

    /// Gives the state of transactions and share groups one replica, if the only voter's offsets have one.
    ///
    /// Many compose files and some modules of Testcontainers lower only that factor. With Kafka's default of three, a
    /// transaction or a queue would wait for two more brokers.
    pub(super) fn replicate_like_offsets(&mut self) {
        let is_alone = self
            .entries("process.roles")
            .any(|role| role == "controller")
            && self.entries("controller.quorum.voters").count() == 1
            && self.get("offsets.topic.replication.factor") == Some("1")
            && self
                .get("default.replication.factor")
                .is_none_or(|factor| factor == "1");
        if !is_alone {
            return;
        }

        for topic in ["transaction.state.log", "share.coordinator.state.topic"] {
            let names = ["replication.factor", "min.isr"].map(|name| format!("{topic}.{name}"));
            let mut given = names.iter().filter_map(|name| self.get(name));
            if given.all(|value| value == "1") {
                for name in &names {
                    self.default(name, "1");
                }
            }
        }
    }

    /// Makes the node listen on the ports that it advertises, unless `listeners` is set.
    pub(super) fn listen_as_advertised(&mut self) {
        let Some(advertised) = self.get("advertised.listeners") else {
            return;
        };
        let listeners: Vec<_> = advertised.split(',').map(on_all_addresses).collect();
        self.default("listeners", &listeners.join(","));
    }

    /// Returns the map of protocols with one more listener.
    pub(super) fn protocol_map_with(&self, listener: &str, protocol: &str) -> String {
        format!(
            "{},{listener}:{protocol}",
            self.get(PROTOCOL_MAP).unwrap_or(DEFAULT_PROTOCOL_MAP)
        )
    }

    /// Returns `super.users` with one more user.
    pub(super) fn super_users_with(&self, user: &str) -> String {
        match self.get("super.users") {
            Some(given) => format!("{};User:{user}", given.trim_end_matches(';')),
            None => format!("User:{user}"),
        }
    }

    /// Returns whether ACLs could keep a broker from a controller's listener that has no login.
    ///
    /// Making the anonymous user a super user would cure that too, but would also lift the ACLs for anonymous
    /// clients.
    pub(super) fn needs_controller_login(&self) -> bool {
        let mut super_users = self.get("super.users").unwrap_or_default().split(';');
        self.get("authorizer.class.name").is_some()
            && !super_users.any(|user| user.trim() == ANONYMOUS)
    }

    /// Adds the controller's listener, and returns its port. Only this node dials it, unless the
    /// settings name a quorum.
    fn add_controller_listener(&mut self, name: &str) -> String {
        let taken: BTreeSet<_> = self.entries("listeners").filter_map(port).collect();
        let mut ports = (CONTROLLER_PORT..=u16::MAX).map(|port| port.to_string());
        let port = ports
            .find(|port| !taken.contains(port.as_str()))
            .unwrap_or_default();

        let quorum = self
            .get("controller.quorum.voters")
            .or(self.get("controller.quorum.bootstrap.servers"));
        let is_local = quorum.is_none();
        let host = if is_local { "localhost" } else { "" };
        let listeners = format!(
            "{},{name}://{host}:{port}",
            self.get("listeners").unwrap_or_default()
        );
        self.replace("listeners", &listeners);

        let is_named = |entry: &str| {
            entry
                .split(':')
                .next()
                .is_some_and(|listener| listener.eq_ignore_ascii_case(name))
        };
        let is_mapped = self.entries(PROTOCOL_MAP).any(is_named);
        // The user has to choose the protocol of a listener that other hosts can reach.
        if is_local && !is_mapped {
            self.choose_controller_protocol(name);
        }
        port
    }

    fn choose_controller_protocol(&mut self, listener: &str) {
        if !self.needs_controller_login() {
            self.replace(PROTOCOL_MAP, &self.protocol_map_with(listener, "PLAINTEXT"));
            return;
        }

        // The name is random too, so that no client's login can have this super user's name.
        let user = format!("klamm-node-{}", random_uuid());
        self.replace(
            PROTOCOL_MAP,
            &self.protocol_map_with(listener, "SASL_PLAINTEXT"),
        );
        self.replace("super.users", &self.super_users_with(&user));
        for (name, value) in controller_login(listener, &user, &random_uuid().to_string()) {
            self.replace(&name, &value);
        }
    }

    fn port_of(&self, name: &str) -> Option<String> {
        let prefix = format!("{name}://");
        self.entries("listeners")
            .find(|listener| listener.starts_with(&prefix))
            .and_then(port)
            .map(str::to_owned)
    }

    fn entries(&self, name: &str) -> impl Iterator<Item = &str> {
        self.get(name)
            .into_iter()
            .flat_map(|list| list.split(','))
            .map(str::trim)
    }
}

/// Returns the settings with which a controller's listener takes one user, and brokers log in as that user.
pub(super) fn controller_login(
    listener: &str,
    user: &str,
    password: &str,
) -> Vec<(String, String)> {
    let prefix = format!("listener.name.{}", listener.to_lowercase());
    let module = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"{user}\" \
         password=\"{password}\" user_{user}=\"{password}\";"
    );
    vec![
        (
            "sasl.mechanism.controller.protocol".to_owned(),
            "PLAIN".to_owned(),
        ),
        (
            format!("{prefix}.sasl.enabled.mechanisms"),
            "PLAIN".to_owned(),
        ),
        (format!("{prefix}.plain.sasl.jaas.config"), module),
    ]
}

fn port(listener: &str) -> Option<&str> {
    listener.rsplit_once(':').map(|(_, port)| port)
}

//! The nodes' settings: addresses that lead through the proxies, and time-outs short enough for many cycles.

/// Which ports a node has, counted from the first of the run. Clients take the first directly.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ports {
    base: u16,
}

pub(crate) const PORTS_PER_NODE: u16 = 10;

impl Ports {
    pub(crate) fn of(base_port: u16, node: u16) -> Self {
        Self {
            base: base_port + (node - 1) * PORTS_PER_NODE,
        }
    }

    pub(crate) fn clients(self) -> u16 {
        self.base
    }

    pub(crate) fn brokers(self) -> u16 {
        self.base + 1
    }

    pub(crate) fn controllers(self) -> u16 {
        self.base + 2
    }

    pub(crate) fn brokers_proxy(self) -> u16 {
        self.base + 3
    }

    pub(crate) fn controllers_proxy(self) -> u16 {
        self.base + 4
    }

    pub(crate) fn secure_brokers(self) -> u16 {
        self.base + 5
    }

    pub(crate) fn secure_controllers(self) -> u16 {
        self.base + 6
    }

    pub(crate) fn all(self) -> impl Iterator<Item = u16> {
        self.base..=self.secure_controllers()
    }
}

/// The settings by which a client logs in; none for plaintext.
#[derive(Clone, Default)]
pub(crate) struct Login(pub(crate) Vec<(&'static str, String)>);

impl Login {
    /// Returns a client's own settings together with those of the login.
    pub(crate) fn with<'a>(&'a self, own: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        self.0
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .chain(own.iter().copied())
            .collect()
    }
}

/// The settings that all nodes have.
pub(crate) const USUAL: &[(&str, &str)] = &[
    (
        "listener.security.protocol.map",
        "CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT",
    ),
    ("inter.broker.listener.name", "BROKERS"),
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("transaction.state.log.min.isr", "2"),
    ("offsets.topic.num.partitions", "3"),
    ("auto.create.topics.enable", "false"),
    ("broker.session.timeout.ms", "3000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("replica.lag.time.max.ms", "4000"),
];

/// Returns the lines by which a node listens on its own ports, and tells other nodes the proxies'.
pub(crate) fn listeners(ports: Ports) -> String {
    let listeners = |brokers, controllers| {
        let clients = ports.clients();
        format!(
            "CLIENTS://127.0.0.1:{clients},BROKERS://127.0.0.1:{brokers},CONTROLLER://127.0.0.1:{controllers}"
        )
    };
    format!(
        "listeners={}\nadvertised.listeners={}",
        listeners(ports.brokers(), ports.controllers()),
        listeners(ports.brokers_proxy(), ports.controllers_proxy())
    )
}

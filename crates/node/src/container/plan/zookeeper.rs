//! Variables that were written for a broker with ZooKeeper.
//!
//! The only broker of a new cluster runs as a KRaft node. Several brokers would become several clusters that way,
//! so each that shows a sign of others refuses to start, and prints the lines that give them one controller.
//! A folder with ZooKeeper's data is never touched: its topics are known only to ZooKeeper.

use std::path::{Path, PathBuf};

use super::alone::{CONTROLLER, CONTROLLER_PORT, PROTOCOL_MAP, controller_login};
use super::{Plan, read_file};
use crate::error::Error;

const CONNECT: &str = "zookeeper.connect";
const ENABLE_KRAFT: &str = "KAFKA_ENABLE_KRAFT";
/// Wurstmeister's image keeps its data in a folder below this one, which is named after the host.
const WURSTMEISTERS_VOLUME: &str = "kafka";

/// A value above 1 in any of these means that the cluster has further brokers.
const ABOVE_ONE_WITH_SEVERAL: [&str; 7] = [
    "broker.id",
    "node.id",
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
];

/// With ZooKeeper a broker applies these settings, and with KRaft the controller does.
const OF_CONTROLLERS: [&str; 7] = [
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "default.replication.factor",
    "delete.topic.enable",
    "min.insync.replicas",
    "num.partitions",
    "unclean.leader.election.enable",
];

// The controller of the printed lines. Every broker must print the same one.
const CONTROLLER_HOST: &str = "controller";
const CONTROLLER_ID: u32 = 9999;
const CONTROLLER_USER: &str = "klamm-node";
const CONTROLLER_PASSWORD: &str = "${CONTROLLER_PASSWORD:?}";
const CLUSTER_ID: &str = "S2xhbW0tY2x1c3Rlci0wMQ";

/// Settings by name, in the order in which they are printed.
type Settings = Vec<(String, String)>;

impl Plan {
    /// Refuses ZooKeeper's data and one broker of several, and warns the only broker that it runs alone.
    pub(super) fn leave_zookeeper(&mut self) -> Result<(), Error> {
        self.refuse_zookeepers_data()?;
        let Some(origin) = self.asks_for_zookeeper() else {
            return Ok(());
        };
        if self.get("process.roles").is_some() || self.migrates() {
            return Ok(());
        }
        if let Some(sign) = self.sign_of_other_brokers() {
            return Err(Error::new(self.lines_for_several(&origin, &sign)));
        }

        self.warnings.push(format!(
            "{origin} asks for ZooKeeper, but Klamm supports only KRaft, like Kafka 4. This node does not use \
             ZooKeeper, and runs as a cluster of its own. If your Compose file has other brokers, they are not in this \
             cluster; to join them, set KAFKA_DEFAULT_REPLICATION_FACTOR=2, and the node prints the settings \
             that you need"
        ));
        self.made.remove(CONNECT);
        self.replaces_zookeeper = true;
        Ok(())
    }

    /// Refuses a request for ZooKeeper that [`Plan::leave_zookeeper`] has not settled.
    pub(super) fn refuse_zookeeper(&self) -> Result<(), Error> {
        let Some(origin) = self.asks_for_zookeeper() else {
            return Ok(());
        };
        if self.replaces_zookeeper {
            return Ok(());
        }

        let remedy = if self.migrates() {
            "Finish the migration to KRaft with Kafka 3.9 first"
        } else if self.get("process.roles").is_some() {
            "Remove that variable, since process.roles is set"
        } else {
            "Use `klamm container start`: it runs a single new broker as a KRaft node, and prints the settings that a \
             cluster of several brokers needs"
        };
        Err(Error::new(format!(
            "{origin} asks for ZooKeeper, but Klamm supports only KRaft, like Kafka 4. {remedy}"
        )))
    }

    /// Refuses a folder with the data of a broker with ZooKeeper. A broker at the last step of
    /// Kafka's migration has such a folder too, but also roles and a metadata log.
    pub(super) fn refuse_zookeepers_data(&self) -> Result<(), Error> {
        let mut folders = self.folders();
        let has_metadata_log = folders
            .iter()
            .any(|folder| folder.join("__cluster_metadata-0").exists());
        if has_metadata_log && self.get("process.roles").is_some() {
            return Ok(());
        }

        let beside = self
            .root
            .join(WURSTMEISTERS_VOLUME)
            .read_dir()
            .into_iter()
            .flatten()
            .flatten();
        folders.extend(beside.map(|entry| entry.path()));
        match folders.iter().find(|folder| has_zookeepers_data(folder)) {
            Some(folder) => Err(Error::new(steps_for_data(folder))),
            None => Ok(()),
        }
    }

    /// Returns the variable or setting that asks for ZooKeeper. With roles and without a migration,
    /// Kafka ignores `zookeeper.connect` as well.
    fn asks_for_zookeeper(&self) -> Option<String> {
        let counts = self.get("process.roles").is_none() || self.migrates();
        let connect = (counts && self.get(CONNECT).is_some()).then(|| self.origin(CONNECT));
        connect.or_else(|| self.disables_kraft().then(|| ENABLE_KRAFT.to_owned()))
    }

    fn disables_kraft(&self) -> bool {
        self.variables.get(ENABLE_KRAFT).is_some_and(is_off)
    }

    fn migrates(&self) -> bool {
        self.get("zookeeper.metadata.migration.enable")
            .is_some_and(|value| !is_off(value))
    }

    /// Returns the setting that shows other brokers, with its value.
    fn sign_of_other_brokers(&self) -> Option<String> {
        let is_above_one =
            |name: &&str| self.get(name).and_then(|value| value.parse::<i64>().ok()) > Some(1);
        let rack = self.get("broker.rack").map(|_| "broker.rack");
        let name = ABOVE_ONE_WITH_SEVERAL
            .into_iter()
            .find(is_above_one)
            .or(rack)?;
        Some(format!("{} is {}", self.origin(name), self.get(name)?))
    }

    /// Returns the refusal for one of several brokers, with the lines for its compose file. `origin` is the variable
    /// that asks for ZooKeeper, and `sign` says which setting shows other brokers.
    fn lines_for_several(&self, origin: &str, sign: &str) -> String {
        let removed = if self.disables_kraft() && origin != ENABLE_KRAFT {
            format!("{origin} and {ENABLE_KRAFT}")
        } else {
            origin.to_owned()
        };

        let mut remarks = String::new();
        // ZooKeeper generates an id that is missing or -1, and KRaft does not.
        if self
            .get("broker.id")
            .or(self.get("node.id"))
            .is_none_or(|id| id == "-1")
        {
            remarks += " Give each broker a KAFKA_BROKER_ID of its own.";
        }
        // Brokers have to log in to the controller if ACLs would refuse the anonymous user.
        if self.needs_controller_login() {
            remarks +=
                " Set CONTROLLER_PASSWORD to a password of letters and digits in the file .env.";
        }

        let broker = self.settings_of_brokers();
        let controller = self.settings_of_controller();
        let mut broker = variable_lines(
            if self.is_bitnami {
                "KAFKA_CFG_"
            } else {
                "KAFKA_"
            },
            &broker,
        );
        if self.is_bitnami && self.needs_controller_login() {
            // Without this variable, a broker would warn of the public password of Bitnami's image.
            broker += &format!("      KAFKA_CONTROLLER_PASSWORD: '{CONTROLLER_PASSWORD}'\n");
        }

        format!(
            "{origin} asks for ZooKeeper, but Klamm supports only KRaft, like Kafka 4. {sign}, so this broker is one \
             of several, and they need a controller. In each broker, remove {removed} and set these variables:\n\n\
             {}\n\
             Then add this service to the brokers' network:\n\n  \
             {CONTROLLER_HOST}:\n    image: localhost/klamm:{}\n    environment:\n{}\n\
             Start all brokers with empty volumes, also one that has already run alone.{remarks}\n\
             If this is the only broker, just remove {removed}.",
            broker,
            env!("CARGO_PKG_VERSION"),
            variable_lines("KAFKA_", &controller),
        )
    }

    fn settings_of_brokers(&self) -> Settings {
        let map = self.protocol_map_with(CONTROLLER, self.controller_protocol());
        let mut settings = owned([("process.roles", "broker"), (PROTOCOL_MAP, &map)]);
        settings.extend(self.settings_of_quorum());
        settings
    }

    fn settings_of_controller(&self) -> Settings {
        let mut settings = owned([
            ("node.id", &CONTROLLER_ID.to_string()),
            ("process.roles", "controller"),
            ("listeners", &format!("{CONTROLLER}://:{CONTROLLER_PORT}")),
            (
                PROTOCOL_MAP,
                &format!("{CONTROLLER}:{}", self.controller_protocol()),
            ),
        ]);
        settings.extend(self.settings_of_quorum());

        let given = |name: &str| Some((name.to_owned(), self.get(name)?.to_owned()));
        settings.extend(OF_CONTROLLERS.into_iter().filter_map(given));
        if self.needs_controller_login() {
            let users = self.super_users_with(CONTROLLER_USER);
            settings.push(("super.users".to_owned(), users));
        } else {
            settings.extend(given("super.users"));
        }
        settings
    }

    fn settings_of_quorum(&self) -> Settings {
        let voters = format!("{CONTROLLER_ID}@{CONTROLLER_HOST}:{CONTROLLER_PORT}");
        let mut settings = owned([
            ("controller.listener.names", CONTROLLER),
            ("controller.quorum.voters", &voters),
        ]);
        if self.needs_controller_login() {
            settings.extend(controller_login(
                CONTROLLER,
                CONTROLLER_USER,
                CONTROLLER_PASSWORD,
            ));
        }
        settings
    }

    fn controller_protocol(&self) -> &'static str {
        if self.needs_controller_login() {
            "SASL_PLAINTEXT"
        } else {
            "PLAINTEXT"
        }
    }

    /// Returns the data folders, before the settings are checked.
    pub(in crate::container) fn folders(&self) -> Vec<PathBuf> {
        let logs = self
            .get("log.dirs")
            .or(self.get("log.dir"))
            .into_iter()
            .flat_map(|list| list.split(','));
        logs.chain(self.get("metadata.log.dir"))
            .map(|folder| folder.trim().into())
            .collect()
    }
}

fn is_off(value: &str) -> bool {
    matches!(value.to_lowercase().as_str(), "no" | "false" | "0")
}

fn has_zookeepers_data(folder: &Path) -> bool {
    let meta = read_file(&folder.join("meta.properties"));
    meta.is_ok_and(|meta| meta.get("version").is_some_and(|version| version == "0"))
}

fn steps_for_data(folder: &Path) -> String {
    format!(
        "{} has the data of a broker with ZooKeeper, but Klamm supports only KRaft, like Kafka 4. Nothing was \
         changed. If you do not need the data, mount an empty volume. To keep it:\n  \
         1. Start this service with its old image again, and its ZooKeeper.\n  \
         2. Add a service `klamm` with this image, an empty volume at /var/lib/kafka/data, and\n     \
         KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://klamm:9092 as its only variable.\n  \
         3. Stop the clients, and run this in the new service, with the old broker's address for HOST:PORT:\n     \
         klamm migrate --from HOST:PORT --to klamm:9092 --execute --once\n     \
         klamm migrate finish --from HOST:PORT --to klamm:9092\n  \
         4. Give the clients the address klamm:9092.\n\
         `klamm manual from-kafka` has the options for logins and for a schema registry.",
        folder.display()
    )
}

fn owned<const N: usize>(settings: [(&str, &str); N]) -> Settings {
    settings
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Returns the lines of a compose file's `environment` for the settings and the cluster's id.
fn variable_lines(prefix: &str, settings: &Settings) -> String {
    let mut lines = format!("      CLUSTER_ID: '{CLUSTER_ID}'\n");
    for (name, value) in settings {
        let name = name.to_uppercase().replace('.', "_");
        let value = value.replace('\'', "''");
        lines += &format!("      {prefix}{name}: '{value}'\n");
    }
    lines
}

//! How commands find a cluster: the options every client command has, made into clients.
//!
//! A profile is a stored file with one cluster's addresses and logins. The services of a cluster are its schema
//! registry, its Connect worker and its Iceberg catalog.

pub(crate) mod choice;
mod client_file;
mod draft;
mod kcat_file;
pub(crate) mod missing_login;
mod profile;
mod property;
pub(crate) mod service;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;

use clap::{ArgMatches, Args};
use klamm_client::unstable::Secrets;
use klamm_client::{Admin, AdminConfig, ClientConfig, ConsumerConfig, ProducerConfig};

pub(crate) use self::draft::{Draft, escaped};
pub(crate) use self::profile::{Profile, READ_ONLY};
use crate::connection::client_file::ClientFile;
use crate::connection::property::{Origin, Properties, Property, wrong_setting};
use crate::terminal::arguments::key_value;
use crate::terminal::failure::Failure;
use crate::terminal::question;

/// Which cluster, and how to talk to it.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Connection")]
pub(crate) struct Connection {
    /// Bootstrap servers, separated by commas [env: KLAMM_BOOTSTRAP] [default: 127.0.0.1:9092]
    #[arg(short = 'b', long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,

    /// A client properties file, in the same format as for Kafka's tools
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,

    /// A Kafka client setting, which overrides the file
    #[arg(long, value_name = "NAME=VALUE", value_parser = key_value)]
    property: Vec<(String, String)>,

    /// Whether `--property` may name the settings of a producer and of a consumer. Each client takes its own.
    #[arg(skip)]
    has_all_clients: bool,

    /// Whether it waits for a broker as long as Kafka's clients do.
    #[arg(skip)]
    is_patient: bool,

    /// Whether the command uses the brokers, and not only a service beside them.
    #[arg(skip)]
    asks_brokers: bool,

    #[arg(skip)]
    source: Source,
}

/// Where the addresses and settings come from that the options leave open.
#[derive(Clone, Debug, Default)]
enum Source {
    /// From one of the others, which [`choice`] has decided.
    #[default]
    CommandLine,
    /// From the variables and the defaults.
    Environment,
    /// From a profile alone.
    Profile(Profile),
    /// From the profile that a variable names, and then from the other variables.
    ProfileOfEnvironment(Profile),
    /// Only the brokers are meant, and the options name them. No profile has a say.
    Given,
}

/// The variable that names brokers if neither the command line nor a file does.
pub(crate) const BOOTSTRAP_VARIABLE: &str = "KLAMM_BOOTSTRAP";
const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";
/// The port of a broker that is named without one.
const DEFAULT_PORT: u16 = 9092;

/// How long all addresses may refuse connections before a command fails. A broker that was just
/// started needs less time.
const REFUSAL_TIMEOUT_MS: u64 = 1_500;

/// Shorter timeouts for a user who waits: a quarter of Kafka's defaults. The file and the flags
/// override them.
const PATIENCE: [(&str, &str); 2] = [
    ("default.api.timeout.ms", "15000"),
    ("max.block.ms", "15000"),
];

impl Connection {
    pub(crate) fn of_profile(profile: &Profile) -> Self {
        Self {
            source: Source::Profile(profile.clone()),
            ..Self::default()
        }
    }

    /// Returns those of these options that a command has.
    pub(crate) fn among(matches: &ArgMatches, asks_brokers: bool) -> Self {
        let properties = matches.try_get_many("property").ok().flatten();
        Self {
            bootstrap_server: matches
                .try_get_one("bootstrap_server")
                .ok()
                .flatten()
                .cloned(),
            command_config: matches
                .try_get_one("command_config")
                .ok()
                .flatten()
                .cloned(),
            property: properties.into_iter().flatten().cloned().collect(),
            asks_brokers,
            ..Self::default()
        }
    }

    /// Returns a connection that gives up after a second, for an answer that is of no use later.
    pub(crate) fn for_a_moment(
        bootstrap_server: Option<String>,
        command_config: Option<String>,
    ) -> Self {
        Self {
            bootstrap_server,
            command_config: command_config.map(PathBuf::from),
            property: vec![("default.api.timeout.ms".to_owned(), "1000".to_owned())],
            ..Self::default()
        }
    }

    /// Returns a connection that waits as long as Kafka's clients do, for scripts that start beside
    /// their broker.
    pub(crate) fn patient(
        bootstrap_server: Option<String>,
        command_config: Option<PathBuf>,
        property: Vec<(String, String)>,
    ) -> Self {
        Self {
            bootstrap_server,
            command_config,
            property,
            has_all_clients: false,
            is_patient: true,
            asks_brokers: true,
            source: Source::Given,
        }
    }

    pub(crate) fn impatient(self) -> Self {
        Self {
            is_patient: false,
            ..self
        }
    }

    /// Returns the cluster as a sentence names it: by its brokers, and by its profile if it has one.
    pub(crate) fn cluster_name(&self) -> String {
        self.name_with(&self.brokers().unwrap_or_default())
    }

    /// Returns the profile that the connection uses.
    pub(crate) fn profile(&self) -> Option<Profile> {
        match self.source() {
            Source::Profile(profile) | Source::ProfileOfEnvironment(profile) => Some(profile),
            Source::CommandLine | Source::Environment | Source::Given => None,
        }
    }

    /// Whether a profile is named by a flag, which overrides all variables.
    pub(crate) fn ignores_variables(&self) -> bool {
        matches!(self.source(), Source::Profile(_))
    }

    /// Whether this is the cluster of `klamm dev` on this machine, whose services have default addresses.
    fn is_default(&self) -> Result<bool, Failure> {
        let default_port = format!(":{DEFAULT_PORT}");
        let is_local = |broker: &String| is_loopback(broker) && broker.ends_with(&default_port);
        Ok(self.profile().is_none() && brokers_of(&self.brokers()?).iter().any(is_local))
    }

    pub(crate) fn admin(&self) -> Result<Admin, Failure> {
        let properties = self.properties(&AdminConfig::names(), &[])?;
        self.admin_of(&properties)
    }

    /// Returns the connection for a command that both reads and writes.
    pub(crate) fn for_all_clients(self) -> Self {
        Self {
            has_all_clients: true,
            ..self
        }
    }

    /// Returns a client, and its settings for further ones that keep trying while all addresses refuse.
    pub(crate) fn admin_with_config(&self) -> Result<(Admin, AdminConfig), Failure> {
        let properties = self.properties(&AdminConfig::names(), &[])?;
        let mut config = admin_config(&properties)?;
        self.add_secrets(&mut config.client);
        Ok((self.admin_of(&properties)?, config))
    }

    /// Returns the settings of all kinds of client as they were given, for a server, which waits as long as Kafka's
    /// clients do.
    pub(crate) fn server_settings(&self) -> Result<Vec<(String, String)>, Failure> {
        let known = [ProducerConfig::names(), ConsumerConfig::names()].concat();
        let properties = Self {
            is_patient: true,
            ..self.clone()
        }
        .properties(&known, &[])?;
        Ok(properties
            .into_iter()
            .map(|property| (property.name, property.value))
            .collect())
    }

    /// Returns a client that asks controllers instead of brokers.
    pub(crate) fn controllers_admin(&self, controllers: &str) -> Result<Admin, Failure> {
        let asked = ("bootstrap.controllers", controllers.to_owned());
        let mut properties = self.properties(&AdminConfig::names(), &[asked])?;
        properties.retain(|property| property.name != "bootstrap.servers");
        self.admin_of(&properties)
    }

    /// `options` are settings that the command's own options stand for.
    pub(crate) fn producer_config(
        &self,
        options: &[(&str, String)],
    ) -> Result<ProducerConfig, Failure> {
        let properties = self.properties(&ProducerConfig::names(), options)?;
        let config = ProducerConfig::from_properties(pairs(&properties));
        let mut config = config.map_err(|error| wrong_setting(error, &properties))?;
        self.prepare(&mut config.client, &properties);
        Ok(config)
    }

    /// `options` are settings that the command's own options stand for.
    pub(crate) fn consumer_config(
        &self,
        options: &[(&str, String)],
    ) -> Result<ConsumerConfig, Failure> {
        let properties = self.properties(&ConsumerConfig::names(), options)?;
        let config = ConsumerConfig::from_properties(pairs(&properties));
        let mut config = config.map_err(|error| wrong_setting(error, &properties))?;
        self.prepare(&mut config.client, &properties);
        Ok(config)
    }

    /// Returns the settings in the order in which they are applied: Klamm's defaults, the profile, the file,
    /// the options, and `--property`. The last one of a name wins.
    /// `known` has the names that this kind of client takes.
    fn properties(
        &self,
        known: &[&str],
        options: &[(&str, String)],
    ) -> Result<Properties, Failure> {
        let patience = PATIENCE
            .iter()
            .filter(|(name, _)| known.contains(name) && !self.is_patient);
        let mut properties: Properties = patience
            .map(|(name, ms)| Property::new(name, *ms, Origin::Default))
            .collect();

        // `client_settings` returns a file's known settings. It objects to a name that no client has, unless the
        // closure says that the command uses it elsewhere.
        if let Some(profile) = self.profile() {
            let is_own = |name: &str| name == READ_ONLY || service::has_setting(name);
            properties.extend(profile.file.client_settings(known, is_own)?);
        }
        if let Some(file) = self.command_config()? {
            let has_services = !matches!(self.source, Source::Given);
            let is_used = |name: &str| has_services && service::has_setting(name);
            properties.extend(file.client_settings(known, is_used)?);
        }
        self.add_servers(&mut properties);

        let option = |(name, value): &(&str, String)| Property::new(name, value, Origin::Option);
        properties.extend(options.iter().map(option));
        let property =
            |(name, value): &(String, String)| Property::new(name, value, Origin::Property);
        let is_of_other_client = |name: &str| {
            self.has_all_clients
                && !known.contains(&name)
                && (ProducerConfig::names().contains(&name)
                    || ConsumerConfig::names().contains(&name))
        };
        let own = self
            .property
            .iter()
            .filter(|(name, _)| !is_of_other_client(name));
        properties.extend(own.map(property));
        Ok(properties)
    }

    /// Adds the bootstrap servers. The flag overrides the files, those the environment, and the
    /// environment the default.
    fn add_servers(&self, properties: &mut Properties) {
        let names_servers = |property: &Property| property.name.starts_with("bootstrap.");
        let servers = match (&self.bootstrap_server, variable(BOOTSTRAP_VARIABLE)) {
            (Some(servers), _) => {
                properties.retain(|property| !names_servers(property));
                Property::new("bootstrap.servers", with_ports(servers), Origin::Option)
            }
            _ if properties.iter().any(names_servers) => return,
            (None, Some(servers)) => Property::new(
                "bootstrap.servers",
                with_ports(&servers),
                Origin::Environment(BOOTSTRAP_VARIABLE),
            ),
            _ => Property::new("bootstrap.servers", DEFAULT_BOOTSTRAP, Origin::Default),
        };
        properties.push(servers);
    }

    fn source(&self) -> Source {
        match &self.source {
            Source::CommandLine => choice::chosen().source,
            source => source.clone(),
        }
    }

    fn command_config(&self) -> Result<Option<ClientFile>, Failure> {
        let read = |path: &PathBuf| ClientFile::read(path, "--command-config");
        self.command_config.as_ref().map(read).transpose()
    }

    /// Returns the brokers that the options name, themselves or in their file.
    fn named_brokers(&self) -> Result<Option<String>, Failure> {
        let mut properties = self.property.iter();
        let property = properties.rfind(|(name, _)| name == "bootstrap.servers");
        let given = property.map(|(_, brokers)| brokers);
        match (
            given.or(self.bootstrap_server.as_ref()),
            self.command_config()?,
        ) {
            (None, Some(file)) => file.get("bootstrap.servers"),
            (given, _) => Ok(given.cloned()),
        }
    }

    fn brokers(&self) -> Result<String, Failure> {
        let brokers = self
            .named_brokers()?
            .or_else(|| Some(self.profile()?.brokers().to_owned()))
            .or_else(|| variable(BOOTSTRAP_VARIABLE));
        Ok(with_ports(brokers.as_deref().unwrap_or(DEFAULT_BOOTSTRAP)))
    }

    fn name_with(&self, addresses: &str) -> String {
        match self.profile() {
            Some(profile) => format!("profile {} ({addresses})", profile.name()),
            None => addresses.to_owned(),
        }
    }

    /// Returns the sources of the settings that can be rotated while a command runs.
    pub(crate) fn secrets(&self) -> Vec<Secrets> {
        let profile = self.profile().map(|profile| profile.file.secrets());
        // A file that cannot be read has already failed the command.
        let file = self.command_config().ok().flatten();
        Vec::from_iter(profile.into_iter().chain(file.map(|file| file.secrets())))
    }

    fn add_secrets(&self, client: &mut ClientConfig) {
        for secrets in self.secrets() {
            client.security.follow(&secrets, "");
        }
    }

    /// Completes the settings of a new client, and has questions name its cluster.
    fn prepare(&self, client: &mut ClientConfig, properties: &Properties) {
        client.refusal_timeout_ms = self.refusal_timeout_ms(properties);
        self.add_secrets(client);
        missing_login::watch(client);

        let is_address = |property: &&Property| property.name.starts_with("bootstrap.");
        if let Some(addresses) = properties.iter().rfind(is_address) {
            question::concerns("Cluster", &self.name_with(&addresses.value));
        }
    }

    fn admin_of(&self, properties: &Properties) -> Result<Admin, Failure> {
        let mut config = admin_config(properties)?;
        self.prepare(&mut config.client, properties);
        Ok(Admin::new(config))
    }

    /// Returns how long all addresses may refuse connections. There is no such limit if the user
    /// has set `default.api.timeout.ms`, which then also covers a broker that has yet to start.
    fn refusal_timeout_ms(&self, properties: &Properties) -> Option<u64> {
        let is_own = |property: &Property| {
            property.name == "default.api.timeout.ms" && property.origin != Origin::Default
        };
        (!self.is_patient && !properties.iter().any(is_own)).then_some(REFUSAL_TIMEOUT_MS)
    }
}

fn admin_config(properties: &Properties) -> Result<AdminConfig, Failure> {
    AdminConfig::from_properties(pairs(properties))
        .map_err(|error| wrong_setting(error, properties))
}

fn pairs(properties: &Properties) -> impl Iterator<Item = (&str, &str)> {
    properties
        .iter()
        .map(|property| (property.name.as_str(), property.value.as_str()))
}

/// Returns a variable of the environment. `None` if it is unset or empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns each `host:port` of a list.
fn brokers_of(servers: &str) -> BTreeSet<String> {
    let servers = with_ports(servers).to_lowercase();
    // Java's clients accept a listener's name before an address.
    let addresses = servers
        .split(',')
        .filter_map(|server| server.rsplit("://").next());
    addresses
        .filter(|address| !address.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Whether `host:port` is on this machine.
pub(crate) fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
}

/// Adds Kafka's usual port to the servers that have none.
pub(crate) fn with_ports(servers: &str) -> String {
    let has_port = |server: &str| {
        server
            .rsplit_once(']')
            .map_or(server, |(_, port)| port)
            .contains(':')
    };
    let server = |server: &str| match server.trim() {
        server if server.is_empty() || has_port(server) => server.to_owned(),
        server => format!("{server}:{DEFAULT_PORT}"),
    };
    servers.split(',').map(server).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_without_a_port_get_kafkas() {
        let table = [
            ("h", "h:9092"),
            ("h:1,i", "h:1,i:9092"),
            ("[::1]", "[::1]:9092"),
            ("[::1]:5, j", "[::1]:5,j:9092"),
            ("h:", "h:"),
            ("", ""),
        ];
        for (servers, expected) in table {
            assert_eq!(with_ports(servers), expected, "{servers}");
        }
    }
}

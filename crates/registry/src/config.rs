//! The settings of a registry node, under the names of Confluent's `schema-registry.properties`.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use klamm_client::AdminConfig;
use klamm_client::ClientConfig;
use klamm_net::Secrets;
use klamm_net::SecuritySettings;
use klamm_serdes::ConfigError;
use klamm_text::endpoint::HostPort;

pub(crate) const LEVELS: [&str; 7] = [
    "NONE",
    "BACKWARD",
    "FORWARD",
    "FULL",
    "BACKWARD_TRANSITIVE",
    "FORWARD_TRANSITIVE",
    "FULL_TRANSITIVE",
];

/// Confluent's registry learns this file's name from the JVM's JAAS file.
pub(crate) const USERS_FILE: &str = "klamm.authentication.file";
pub(crate) const AUTHORIZATION: &str = "klamm.authorization";
const CLIENT_AUTH: &str = "ssl.client.auth";
const SCHEMES: [&str; 2] = ["http", "https"];

/// The settings of a registry node.
#[derive(Clone)]
pub struct Config {
    /// Schemes and addresses; never empty.
    pub(crate) listeners: Vec<(&'static str, HostPort)>,
    pub(crate) inter_instance_scheme: &'static str,
    /// For HTTPS listeners, and for forwarding to those of other nodes.
    pub(crate) tls: SecuritySettings,
    pub(crate) login: LoginConfig,
    /// The name under which other nodes reach this one; by default the listener's or the machine's.
    pub(crate) host_name: Option<String>,
    pub(crate) allowed_hosts: Vec<String>,
    pub(crate) allowed_origins: Vec<String>,
    pub(crate) topic: String,
    /// `None` gives a new topic one replica on each broker, up to three.
    pub(crate) replication_factor: Option<i16>,
    pub(crate) group_id: String,
    /// Whether this node may be elected as the leader, which writes to the topic.
    pub(crate) is_eligible: bool,
    pub(crate) session_timeout: Duration,
    pub(crate) compatibility: String,
    pub(crate) is_mode_mutable: bool,
    pub(crate) validates_fields: bool,
    pub(crate) validates_new_schemas: bool,
    /// Settings of the Kafka clients; the last of a name wins.
    client: Vec<(String, String)>,
    /// The sources of those settings that can be rotated.
    secrets: Vec<Secrets>,
    /// Whether callers log in to the cluster, whose ACLs give them their rights.
    pub(crate) checks_rights: bool,
    /// The claim of a token that names its user in the audit log.
    pub(crate) name_claim: String,
    /// Settings of the Kafka clients that log in for the callers of the REST API. They override those in `client`.
    callers: Vec<(String, String)>,
}

/// The `authentication.*` settings.
#[derive(Clone, Default)]
pub(crate) struct LoginConfig {
    pub(crate) is_required: bool,
    pub(crate) realm: String,
    /// A user needs one of these. `*` stands for any role, and `**` also admits users without one.
    pub(crate) roles: Vec<String>,
    pub(crate) open_paths: Vec<String>,
    pub(crate) users_file: Option<PathBuf>,
}

impl Default for Config {
    fn default() -> Self {
        let client = [
            ("bootstrap.servers", "127.0.0.1:9092"),
            ("client.id", "schema-registry"),
            ("default.api.timeout.ms", "15000"),
        ];
        Self {
            listeners: vec![(
                "http",
                HostPort {
                    host: "127.0.0.1".to_owned(),
                    port: 8081,
                },
            )],
            inter_instance_scheme: "http",
            tls: SecuritySettings::default(),
            login: LoginConfig {
                roles: vec!["*".to_owned()],
                ..LoginConfig::default()
            },
            host_name: None,
            allowed_hosts: Vec::new(),
            allowed_origins: Vec::new(),
            topic: "_schemas".to_owned(),
            replication_factor: None,
            group_id: "schema-registry".to_owned(),
            is_eligible: true,
            session_timeout: Duration::from_secs(10),
            compatibility: "BACKWARD".to_owned(),
            is_mode_mutable: true,
            validates_fields: false,
            validates_new_schemas: true,
            checks_rights: false,
            name_claim: "sub".to_owned(),
            callers: Vec::new(),
            secrets: Vec::new(),
            client: client
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        }
    }
}

impl Config {
    /// Changes a setting. Settings of the Kafka clients have the prefix `kafkastore.`.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        let invalid = |problem: String| ConfigError::Invalid {
            name: name.to_owned(),
            problem,
        };
        let value = value.trim();
        let flag = || parsed(&value.to_lowercase(), "true or false").map_err(invalid);

        match name {
            "listeners" => self.listeners = listeners(value).map_err(invalid)?,
            "host.name" => self.host_name = Some(value.to_owned()),
            "klamm.allowed.hosts" => self.allowed_hosts = items(value).map(str::to_owned).collect(),
            "klamm.allowed.origins" => {
                self.allowed_origins = items(value).map(str::to_owned).collect()
            }
            "kafkastore.topic" => self.topic = value.to_owned(),
            "kafkastore.topic.replication.factor" => {
                self.replication_factor = Some(parsed(value, "a number").map_err(invalid)?)
            }
            "schema.registry.group.id" => self.group_id = value.to_owned(),
            "leader.eligibility" | "master.eligibility" => self.is_eligible = flag()?,
            "schema.validate.fields" => self.validates_fields = flag()?,
            "schema.validate.new.schemas" => self.validates_new_schemas = flag()?,
            "mode.mutability" => self.is_mode_mutable = flag()?,
            "kafkagroup.session.timeout.ms" => {
                self.session_timeout =
                    Duration::from_millis(parsed(value, "a number").map_err(invalid)?)
            }
            "schema.compatibility.level" | "avro.compatibility.level" => {
                self.compatibility = one_of(value, &LEVELS).map_err(invalid)?.to_owned()
            }
            "kafkastore.bootstrap.servers" => {
                // Confluent's files have `PLAINTEXT://host:port`, and the client takes only the address.
                let servers = value
                    .split(',')
                    .map(|server| server.split_once("://").map_or(server, |(_, rest)| rest));
                self.client.push((
                    "bootstrap.servers".to_owned(),
                    servers.collect::<Vec<_>>().join(","),
                ));
            }
            "inter.instance.protocol" | "schema.registry.inter.instance.protocol" => {
                self.inter_instance_scheme = one_of(value, &SCHEMES).map_err(invalid)?
            }
            "authentication.method" => {
                self.login.is_required =
                    one_of(value, &["NONE", "BASIC"]).map_err(invalid)? == "BASIC"
            }
            // Ignoring such a class could leave the port open.
            "resource.extension.class"
            | "schema.registry.resource.extension.class"
            | "rest.servlet.initializor.classes"
                if let Some(class) = items(value).find(|class| may_restrict_access(class)) =>
            {
                return Err(invalid(format!(
                    "Klamm cannot run the Java class {class}, so its restrictions would not be enforced; remove it, \
                     and set {AUTHORIZATION}=acls or authentication.method=BASIC"
                )));
            }
            "authentication.realm" => self.login.realm = value.to_owned(),
            "authentication.roles" => self.login.roles = items(value).map(str::to_owned).collect(),
            "authentication.skip.paths" => {
                self.login.open_paths = items(value).map(str::to_owned).collect()
            }
            AUTHORIZATION => {
                self.checks_rights = one_of(value, &["none", "acls"]).map_err(invalid)? == "acls"
            }
            "klamm.callers.name.claim" => self.name_claim = value.to_owned(),
            _ if let Some(name) = name
                .strip_prefix("klamm.callers.")
                .filter(|name| AdminConfig::names().contains(name)) =>
            {
                self.callers.push((name.to_owned(), value.to_owned()));
            }
            USERS_FILE => self.login.users_file = Some(value.into()),
            "ssl.client.authentication" => {
                let choice = one_of(value, &["NONE", "REQUESTED", "REQUIRED"]).map_err(invalid)?;
                self.tls.set(CLIENT_AUTH, &choice.to_lowercase());
            }
            // The older setting, which the one above overrides.
            CLIENT_AUTH => {
                if flag()? && self.tls.get(CLIENT_AUTH).is_none() {
                    self.tls.set(CLIENT_AUTH, "required");
                }
            }
            _ if is_tls_setting(name) => self.tls.set(name, value),
            _ => match name
                .strip_prefix("kafkastore.")
                .filter(|name| AdminConfig::names().contains(name))
            {
                Some(name) => self.client.push((name.to_owned(), value.to_owned())),
                None => return Err(ConfigError::Unknown(name.to_owned())),
            },
        }
        Ok(())
    }

    /// Makes the `kafkastore.*` settings that came from `secrets` follow their rotation.
    #[doc(hidden)]
    pub fn follow(&mut self, secrets: Secrets) {
        self.secrets.push(secrets);
    }

    /// Completes a client that was made from [`Self::client`]. Callers' clients never get the secrets.
    pub(crate) fn add_secrets(&self, client: &mut ClientConfig) {
        for secrets in &self.secrets {
            client.security.follow(secrets, "kafkastore.");
        }
    }

    pub(crate) fn client(&self) -> impl Iterator<Item = (&str, &str)> {
        self.client
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub(crate) fn client_of_callers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.client().chain(
            self.callers
                .iter()
                .map(|(name, value)| (name.as_str(), value.as_str())),
        )
    }
}

fn parsed<T: FromStr>(value: &str, wanted: &str) -> Result<T, String> {
    value
        .parse()
        .map_err(|_| format!("{value} is not {wanted}"))
}

fn one_of(value: &str, choices: &[&'static str]) -> Result<&'static str, String> {
    let choice = choices
        .iter()
        .copied()
        .find(|choice| choice.eq_ignore_ascii_case(value));
    choice.ok_or_else(|| format!("{value} is not one of {}", choices.join(", ")))
}

pub(crate) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

fn is_tls_setting(name: &str) -> bool {
    name.starts_with("ssl.") && AdminConfig::names().contains(&name)
}

fn listeners(value: &str) -> Result<Vec<(&'static str, HostPort)>, String> {
    let listener = |url: &str| {
        let (scheme, address) = url.trim().split_once("://").unwrap_or(("http", url.trim()));
        Ok((
            one_of(scheme, &SCHEMES)?,
            parsed(address.trim_end_matches('/'), "of the form host:port")?,
        ))
    };
    value.split(',').map(listener).collect()
}

/// Returns false for Confluent's extensions that only add features.
fn may_restrict_access(class: &str) -> bool {
    ![".DekRegistryResourceExtension", ".RuleSetResourceExtension"]
        .iter()
        .any(|name| class.ends_with(name))
}

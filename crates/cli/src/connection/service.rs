//! Where a cluster's registry, Connect worker and catalog are, and with which login.
//!
//! An address comes from the first of these: its flag, `--command-config`, the profile, its variable. A profile's login
//! goes only to the profile's own addresses.
//!
//! The default address is that of `klamm dev`. It is used for the default broker, unless the service there names
//! another cluster. For any other broker, it must first name that cluster as its own.

use std::path::Path;
use std::time::Duration;

use klamm_client::SecuritySettings;
use klamm_client::unstable::Secrets;
use klamm_connect::RestClient;
use klamm_registry::Client;
use reqwest::Url;
use serde_json::Value;

use super::client_file::ClientFile;
use super::{Connection, Source, variable};
use crate::terminal::failure::{Context, Failure};

/// Names and values of settings.
type Pairs = Vec<(String, String)>;

/// The setting with an OAuth token for the worker.
pub(super) const WORKER_TOKEN: &str = "klamm.connect.token";
/// The id of each cluster that Apache's image or Klamm's has formatted without being given one. It proves nothing.
const IMAGES_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
/// The longest wait for a service and a cluster to name their ids.
const PROOF_PATIENCE: Duration = Duration::from_secs(5);

/// A server beside a cluster's brokers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Service {
    Registry,
    Worker,
    Catalog,
}

/// The address of a service that a user has named.
pub(crate) struct Address {
    pub(crate) url: String,
    /// Its other settings in the profile and in `--command-config`, such as its own login.
    pub(crate) settings: Vec<(String, String)>,
    /// The login at the brokers, for a service that has none of its own.
    pub(crate) login: Option<Login>,
    /// The brokers' `sasl.*` and `ssl.truststore.*` settings in the same files.
    pub(crate) cluster_security: SecuritySettings,
    /// The profile whose address it is.
    profile: Option<String>,
}

/// A user of PLAIN or SCRAM.
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: String,
}

impl Service {
    pub(crate) const ALL: [Self; 3] = [Self::Registry, Self::Worker, Self::Catalog];

    /// Returns the name of its address in a file.
    pub(crate) fn setting(self) -> &'static str {
        match self {
            Self::Registry => "schema.registry.url",
            Self::Worker => "klamm.connect.url",
            Self::Catalog => "klamm.catalog.url",
        }
    }

    pub(crate) const fn default_url(self) -> &'static str {
        match self {
            Self::Registry => "http://127.0.0.1:8081",
            Self::Worker => "http://127.0.0.1:8083",
            Self::Catalog => "http://127.0.0.1:8181",
        }
    }

    /// Returns the address that the user has named. It opens no connection.
    pub(crate) fn named(
        self,
        flag: Option<&str>,
        connection: &Connection,
    ) -> Result<Option<Address>, Failure> {
        let profile = connection.profile().map(|profile| profile.file);
        let command_config = connection.command_config()?;
        let of_file = |file: &Option<ClientFile>| match file {
            Some(file) => file.get(self.setting()),
            None => Ok(None),
        };
        let of_profile = of_file(&profile)?;

        let given = flag.map(str::to_owned).or(of_file(&command_config)?);
        let url = match given {
            Some(url) => Some(url),
            None => self.stored(of_profile.clone(), connection)?,
        };
        let Some(url) = url else {
            return Ok(None);
        };
        self.check_logins(&url)?;

        // The profile's settings and login are used only for its own address, so that no other host gets its password.
        let is_profile_address = of_profile.is_some_and(|own| is_same(&own, &url));
        let profile_file = if is_profile_address { profile } else { None };
        let files = [profile_file, command_config];
        let mut settings = Vec::new();
        let mut security = SecuritySettings::default();
        for file in files.iter().flatten() {
            let own = file.select(|name| self.has(name) && name != self.setting())?;
            settings.extend(own.into_iter().map(|line| (line.name, line.value)));
            let is_shared =
                |name: &str| name.starts_with("sasl.") || name.starts_with("ssl.truststore.");
            for line in file.select(is_shared)? {
                security.set(&line.name, &line.value);
            }
        }
        Ok(Some(Address {
            url,
            settings,
            login: Login::of(&security),
            cluster_security: security,
            profile: match connection.profile() {
                Some(profile) if is_profile_address => Some(profile.name().to_owned()),
                _ => None,
            },
        }))
    }

    /// Returns the address in its variable, unless a profile or the caller names the cluster.
    pub(crate) fn of_variable(self, connection: &Connection) -> Option<String> {
        match connection.source() {
            Source::Environment => variable(self.variable()),
            _ => None,
        }
    }

    /// Whether the brokers are the default ones, and nothing speaks against the default address. `klamm dev --port`
    /// keeps that address while another cluster has the brokers' port.
    pub(crate) fn is_beside_default(self, connection: &Connection) -> Result<bool, Failure> {
        let is_foreign =
            || connection.asks_brokers && self.default_serves(connection) == Some(false);
        Ok(connection.is_default()? && !is_foreign())
    }

    /// Returns the default address, or fails if it may be another cluster's. `flag` would name the right one.
    pub(crate) fn own_default(
        self,
        flag: &str,
        connection: &Connection,
    ) -> Result<&'static str, Failure> {
        if self.is_beside_default(connection)? || self.default_serves(connection) == Some(true) {
            return Ok(self.default_url());
        }

        let remedy = match connection.profile() {
            Some(profile) => format!(
                "add it with klamm profile alter {} {} URL",
                profile.name(),
                self.profile_flag()
            ),
            None => format!(
                "specify it with {flag} or {}, or use a profile",
                self.variable()
            ),
        };
        Err(Failure::usage(format!(
            "no {} is configured for {}, and the default {} is not known to belong to that cluster; {remedy}",
            self.title(),
            connection.cluster_name(),
            self.default_url()
        )))
    }

    /// Fails if no client can be made from a file's settings for this service.
    pub(super) fn check_settings(self, file: &ClientFile) -> Result<(), Failure> {
        let Some(urls) = file.get(self.setting())? else {
            return Ok(());
        };
        self.check_logins(&urls)?;

        let is_url = |url: &str| {
            Url::parse(url.trim()).is_ok_and(|url| matches!(url.scheme(), "http" | "https"))
        };
        if !urls.split(',').all(is_url) {
            return Err(Failure::usage(format!(
                "the address of the {} must look like {}",
                self.title(),
                self.default_url()
            )));
        }

        if self == Self::Registry {
            let settings = file.select(|name| self.has(name))?;
            Client::from_properties(super::pairs(&settings)).context(|| self.title().to_owned())?;
        }
        Ok(())
    }

    /// Fails if a password in these URLs ends their host early. A part of it would be taken for the host, and shown.
    fn check_logins(self, urls: &str) -> Result<(), Failure> {
        let is_cut = |rest: &str| {
            let login = rest.rsplit_once('@').map_or("", |(login, _)| login);
            let before_end = login.split_once(['/', '?', '#', '\\']);
            before_end.is_some_and(|(authority, _)| {
                let port = authority.rsplit_once(':').map(|(_, port)| port);
                authority.contains('@') || port.is_some_and(|port| port.parse::<u16>().is_err())
            })
        };
        if urls.split("://").skip(1).any(is_cut) {
            return Err(Failure::usage(format!(
                "in the address of the {}, a password must be percent-encoded: use %25 for %, %2F for /, %3F for \
                 ?, %23 for # and %5C for \\",
                self.title()
            )));
        }
        Ok(())
    }

    /// Returns the address of the profile or of the variable.
    fn stored(
        self,
        of_profile: Option<String>,
        connection: &Connection,
    ) -> Result<Option<String>, Failure> {
        let of_variable = variable(self.variable());
        match (connection.source(), of_profile, of_variable) {
            (Source::Given, ..) => Ok(None),
            (Source::Profile(_), own, _) => Ok(own),
            (Source::ProfileOfEnvironment(profile), Some(own), Some(other))
                if !is_same(&own, &other) =>
            {
                Err(Failure::usage(format!(
                    "{} specifies a different {} from profile {}; unset it, or choose with --profile",
                    self.variable(),
                    self.title(),
                    profile.name()
                )))
            }
            (_, own, other) => Ok(own.or(other)),
        }
    }

    /// Whether the service at the default address says that it belongs to this cluster; `None` if that stays open.
    /// It gets no login.
    fn default_serves(self, connection: &Connection) -> Option<bool> {
        let proof = async {
            let url = self.default_url();
            let named = match self {
                Self::Registry => {
                    let registry = Client::new(url).ok()?;
                    let path = ["v1", "metadata", "id"];
                    let answer = registry
                        .request("GET", &path, /* query */ "", Value::Null)
                        .await;
                    answer.ok()?["scope"]["clusters"]["kafka-cluster"].clone()
                }
                Self::Worker => {
                    let worker = RestClient::new(url).ok()?;
                    // The root of Connect's REST API names the cluster.
                    worker.call("GET", &[], "", None).await.ok()?["kafka_cluster_id"].clone()
                }
                // A catalog does not know a cluster.
                Self::Catalog => return None,
            };
            let named = named.as_str()?;
            // `--property` may have settings of the command's producer or consumer, which an admin client would refuse.
            let admin = connection.clone().for_all_clients().admin().ok()?;
            let cluster = admin
                .describe_cluster(/* include_fenced */ false)
                .await
                .ok()?;
            let is_same = named == cluster.cluster_id;
            // Different ids prove another cluster. Equal ids prove nothing if they are the one that all images share.
            (!is_same || named != IMAGES_CLUSTER_ID).then_some(is_same)
        };

        // The caller may be inside a runtime, where no other can be entered.
        let prove = || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().build().ok()?;
            let proof = async { tokio::time::timeout(PROOF_PATIENCE, proof).await };
            let proven = runtime.block_on(proof);
            // Dropping the runtime would wait for its blocking tasks, such as a DNS lookup.
            runtime.shutdown_background();
            proven.ok()?
        };
        std::thread::scope(|scope| scope.spawn(prove).join().ok().flatten())
    }

    fn has(self, name: &str) -> bool {
        match self {
            Self::Registry => ["schema.registry.", "basic.auth.", "bearer.auth."]
                .iter()
                .any(|prefix| name.starts_with(prefix)),
            Self::Worker => name == self.setting() || name == WORKER_TOKEN,
            Self::Catalog => name == self.setting(),
        }
    }

    fn title(self) -> &'static str {
        match self {
            Self::Registry => "schema registry",
            Self::Worker => "Connect worker",
            Self::Catalog => "catalog",
        }
    }

    fn variable(self) -> &'static str {
        match self {
            Self::Registry => "KLAMM_REGISTRY",
            Self::Worker => "KLAMM_CONNECT_URL",
            Self::Catalog => "KLAMM_CATALOG",
        }
    }

    pub(crate) fn profile_flag(self) -> &'static str {
        match self {
            Self::Registry => "--registry",
            Self::Worker => "--connect",
            Self::Catalog => "--catalog",
        }
    }
}

impl Address {
    /// Returns an address without a login.
    pub(crate) fn at(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            settings: Vec::new(),
            login: None,
            cluster_security: SecuritySettings::default(),
            profile: None,
        }
    }

    /// Returns the address as a sentence names it, without a login.
    pub(crate) fn shown(&self) -> String {
        let url = without_login(&self.url);
        match &self.profile {
            Some(profile) => format!("profile {profile} ({url})"),
            None => url,
        }
    }

    /// Returns the worker's token.
    pub(crate) fn token(&self) -> Option<String> {
        let token = self.settings.iter().rfind(|(name, _)| name == WORKER_TOKEN);
        token.map(|(_, token)| token.clone())
    }

    /// Returns the URL with the login as `user:password@`, unless it has one already.
    pub(crate) fn url_with_login(&self) -> String {
        let with_login = |login: &Login| {
            let mut url = Url::parse(&self.url)
                .ok()
                .filter(|url| url.username().is_empty())?;
            // A URL escapes all else by itself.
            url.set_username(&login.user.replace('%', "%25")).ok()?;
            url.set_password(Some(&login.password.replace('%', "%25")))
                .ok()?;
            Some(url.into())
        };
        let url = self.login.as_ref().and_then(with_login);
        url.unwrap_or_else(|| self.url.clone())
    }
}

impl Login {
    /// `None` if the settings log in otherwise, or not at all.
    pub(crate) fn of(security: &SecuritySettings) -> Option<Self> {
        let module = klamm_login::login_module(security).ok()?;
        let get = |name: &str| {
            let value = module
                .option(name)
                .or(security.get(&format!("sasl.{name}")));
            value.map(str::to_owned)
        };
        Some(Self {
            user: get("username")?,
            password: get("password")?,
        })
    }
}

/// Returns all settings in the file of `--registry-config`, as they are written.
pub(crate) fn registry_file(path: &Path) -> Result<Vec<(String, String)>, Failure> {
    let file = ClientFile::read(path, "--registry-config")?;
    let lines = file.lines().iter();
    Ok(lines
        .map(|line| (line.key.clone(), line.value.clone()))
        .collect())
}

/// Returns the registry's settings in a file of `--registry-config` with their variables resolved, and their source.
/// `None` if the file has no config providers, so that `${a:b}` is part of a value.
pub(crate) fn resolved_registry_file(path: &Path) -> Result<Option<(Pairs, Secrets)>, Failure> {
    let file = ClientFile::read(path, "--registry-config")?;
    if file.get("config.providers")?.is_none() {
        return Ok(None);
    }
    let registry = Service::Registry;
    let settings = file.select(|name| registry.has(name) && name != registry.setting())?;
    let pairs = settings.into_iter().map(|entry| (entry.name, entry.value));
    Ok(Some((pairs.collect(), file.secrets())))
}

/// Whether a setting of a client's file is for one of the services.
pub(super) fn has_setting(name: &str) -> bool {
    Service::ALL.iter().any(|service| service.has(name))
}

/// Returns URLs, which are separated by commas, without the logins in them.
pub(crate) fn without_login(urls: &str) -> String {
    // A password may hold a comma, so the text is cut only where a URL begins.
    let part = |part: &'_ str| part.rsplit('@').next().unwrap_or_default().to_owned();
    Vec::from_iter(urls.split("://").map(part)).join("://")
}

fn is_same(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_taken_out_of_urls() {
        let table = [
            ("http://a:1", "http://a:1"),
            ("ann:secret@a:1", "a:1"),
            (
                "http://ann:se,c@ret@a:1,https://bob:x@b/path",
                "http://a:1,https://b/path",
            ),
        ];
        for (urls, expected) in table {
            assert_eq!(without_login(urls), expected);
        }
    }

    #[test]
    fn a_password_that_would_be_taken_for_the_host_is_refused() {
        let is_taken = |urls| Service::Registry.check_logins(urls).is_ok();
        for urls in ["http://ann:se@cr/et@a:1", "http://a:1,http://ann:x#y@b"] {
            assert!(!is_taken(urls), "{urls}");
        }
        for urls in ["http://ann:se@cr%2Fet@a:1/path", "http://a:1/team@shop"] {
            assert!(is_taken(urls), "{urls}");
        }
    }

    #[test]
    fn a_login_is_escaped_and_never_replaces_that_of_the_url() {
        let url = |url| {
            let mut address = Address::at(url);
            address.login = Some(Login {
                user: "ann".to_owned(),
                password: "a%41@/:".to_owned(),
            });
            address.url_with_login()
        };
        assert_eq!(url("http://a:1"), "http://ann:a%2541%40%2F%3A@a:1/");
        assert_eq!(url("http://bob:x@a:1"), "http://bob:x@a:1");
    }
}

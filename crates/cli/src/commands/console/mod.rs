//! `klamm console`: the console in a process of its own.

mod files;

use std::path::{Path, PathBuf};

use clap::Args;
use klamm_client::SecuritySettings;
use klamm_console::{Access, Cluster, Config, OpenId, PASSWORD_MECHANISMS, Server};
use klamm_node::services::console::{password_mechanisms, read_masks, serve};
use klamm_text::properties;

use crate::commands::registry::RegistryAddress;
use crate::connection::service::Service;
use crate::connection::{Connection, Profile, choice};
use crate::signals::server_asked_to_stop;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Context, Failure};

pub(crate) const DEFAULT_ADDRESS: &str = "127.0.0.1:8080";

const EXAMPLES: &str = "\
Examples:
  # on http://127.0.0.1:8080, for the broker on 127.0.0.1:9092
  klamm console
  klamm console --registry http://127.0.0.1:8081 --connect http://127.0.0.1:8083
  # every user logs in with their own Kafka credentials
  klamm console -b kafka-1:9093 --property security.protocol=SASL_SSL
  # the clusters of all your profiles, using their stored credentials
  klamm console --all-profiles --no-login
  # two clusters with single sign-on, under a reverse proxy path
  klamm console --cluster eu=eu.properties --cluster us=us.properties \\
    --oidc oidc.properties --public-url https://ops.example.com/kafka
  # run it inside the broker instead
  klamm start --set klamm.console.listener=127.0.0.1:8080";

/// Run the web console for any Kafka cluster
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Console {
    /// The address to listen on
    #[arg(short, long, value_name = "HOST:PORT", default_value = DEFAULT_ADDRESS)]
    listen: String,

    /// Serve HTTPS with the ssl.keystore.* settings of this properties file
    #[arg(long, value_name = "FILE")]
    tls: Option<PathBuf>,

    /// A host name that browsers may use for the console, in addition to localhost and IP addresses
    #[arg(long, value_name = "NAME")]
    host: Vec<String>,

    /// The schema registry that decodes Avro, Protobuf and JSON Schema [env: KLAMM_REGISTRY]
    #[arg(long, value_name = "URL")]
    registry: Option<String>,

    /// A file with schema.registry.url, basic.auth.user.info and schema.registry.ssl.*
    #[arg(long, value_name = "FILE")]
    registry_config: Option<PathBuf>,

    /// A Connect worker, with user:password@ if it requires authentication [env: KLAMM_CONNECT_URL]
    #[arg(long, value_name = "URL")]
    connect: Option<String>,

    /// Forward the user's password to a schema registry or Connect worker that requires authentication
    #[arg(long, conflicts_with = "no_login")]
    pass_password: bool,

    /// Mask record fields using the rules in this properties file
    #[arg(long, value_name = "FILE")]
    masks: Option<PathBuf>,

    /// Reject all changes
    #[arg(long)]
    read_only: bool,

    /// Disable login: every user acts with the credentials of the profile or of --command-config
    #[arg(long)]
    no_login: bool,

    /// Let users log in with OpenID Connect, using the klamm.console.oidc.* settings in this file
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with = "no_login",
        requires = "public_url"
    )]
    oidc: Option<PathBuf>,

    /// The console's public URL behind a reverse proxy, including its path
    #[arg(long, value_name = "URL")]
    public_url: Option<String>,

    /// A cluster to show, with a file of its client settings and klamm.console.* settings; may be repeated
    #[arg(
        long,
        value_name = "NAME=FILE",
        value_parser = key_value,
        conflicts_with_all = ["bootstrap_server", "command_config", "property", "registry_config"]
    )]
    cluster: Vec<(String, String)>,

    /// Show the clusters of all profiles
    #[arg(
        long,
        conflicts_with_all = ["bootstrap_server", "command_config", "property", "registry", "registry_config", "connect", "cluster"]
    )]
    all_profiles: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Console {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        klamm_node::process::raise_open_files_limit();
        // `Config` needs one client, but shows a list of clusters instead if it has one. That client then has no
        // address, file or properties, so that the chosen profile plays no part in it.
        let single = if self.all_profiles || !self.cluster.is_empty() {
            &Connection::patient(None, None, Vec::new())
        } else {
            &self.connection
        };
        let overrides = [];
        let client = single.consumer_config(&overrides)?.client;
        let openid = self.oidc.as_deref().map(files::openid).transpose()?;
        let access = self.access(&client.security, &[openid.as_ref()])?;

        let mut config = Config::new(&self.listen, client, access);
        config.tls = self.tls.as_deref().map(read_tls).transpose()?;
        config.hosts = self.host.clone();
        // A read-only profile makes the console read-only. With `--all-profiles`, each does so only for its cluster.
        let is_guarded = choice::chosen()
            .profile()
            .is_some_and(|profile| profile.is_read_only());
        config.is_read_only = self.read_only || (is_guarded && !self.all_profiles);
        config.masks = self
            .masks
            .as_deref()
            .map(read_masks)
            .transpose()?
            .unwrap_or_default();

        config.passes_password_to_registry = self.pass_password;
        config.passes_password_to_connect = self.pass_password;
        config.public_url = self.public_url.clone();

        if self.all_profiles {
            config.clusters = self.profiles(openid.as_ref())?;
        } else {
            self.add_services(&mut config)?;
        }
        for (name, path) in &self.cluster {
            let file = files::Settings::of_cluster(Path::new(path))?;
            config.clusters.push(file.cluster(name, |security| {
                self.access(security, &[Some(&file), openid.as_ref()])
            })?);
        }

        let server = Server::bind(config).map_err(|error| Failure::new(error.to_string()))?;
        tokio::select! {
            biased;
            _ = server_asked_to_stop() => Ok(()),
            failure = serve(server) => Ok(failure?),
        }
    }

    /// Adds the registry and the worker of the one cluster.
    fn add_services(&self, config: &mut Config) -> Result<(), Failure> {
        let cluster = self.connection.clone();
        let registry =
            RegistryAddress::of(self.registry.clone(), self.registry_config.clone(), cluster);
        // An empty `--registry` leaves out the registry of the variable and of the profile.
        if self.registry.as_deref() != Some("") || self.registry_config.is_some() {
            config.registry = registry.client_if_named(self.no_login)?;
        }
        config.connect_url = self.worker_url(&self.connection)?;

        if !self.cluster.is_empty() && (config.registry.is_some() || config.connect_url.is_some()) {
            let remedy = "set klamm.console.registry.url and klamm.console.connect.url in each cluster's file";
            let flags =
                "--registry and --connect (from options, environment variables or a profile)";
            return Err(Failure::usage(format!(
                "{flags} cannot be combined with --cluster; {remedy}"
            )));
        }
        Ok(())
    }

    /// Returns a cluster for each profile.
    fn profiles(&self, openid: Option<&files::Settings>) -> Result<Vec<Cluster>, Failure> {
        let mut clusters = Vec::new();
        for name in Profile::names()? {
            let profile = Profile::named(&name)?;
            let connection = Connection::of_profile(&profile);
            let client = connection.consumer_config(&[])?.client;
            let access = self.access(&client.security, &[openid]);
            let access =
                access.map_err(|reason| Failure::usage(format!("profile {name}: {reason}")))?;

            let mut cluster = Cluster::new(&name, client, access);
            cluster.is_read_only = profile.is_read_only();
            cluster.registry =
                RegistryAddress::of_profile(&profile).client_if_named(self.no_login)?;
            cluster.connect_url = self.worker_url(&connection)?;
            clusters.push(cluster);
        }

        if clusters.is_empty() {
            return Err(Failure::new(
                "no profiles exist; create one with klamm profile create",
            ));
        }
        Ok(clusters)
    }

    /// The login at the brokers reaches the worker only where visitors act with it anyway.
    fn worker_url(&self, cluster: &Connection) -> Result<Option<String>, Failure> {
        let flag = self.connect.as_deref();
        let address = Service::Worker.named(flag, cluster)?;
        let url = address.map(|address| match self.no_login {
            true => address.url_with_login(),
            false => address.url,
        });
        Ok(url.filter(|url| !url.is_empty()))
    }

    /// Returns how visitors get access. A setting of OpenID Connect comes from the first file that
    /// has it.
    fn access(
        &self,
        security: &SecuritySettings,
        files: &[Option<&files::Settings>],
    ) -> Result<Access, Failure> {
        let openid = OpenId::read(&|name| files.iter().flatten().find_map(|file| file.get(name)));
        match openid.map_err(|error| Failure::new(error.to_string()))? {
            Some(mut settings) => {
                for file in files.iter().flatten() {
                    settings.follow(file.secrets.clone());
                }
                Ok(Access::OpenId(Box::new(settings)))
            }
            None if self.no_login => Ok(Access::Shared),
            None => access(security),
        }
    }
}

/// Returns the access that the client's settings allow. Their credentials are never lent to
/// visitors without `--no-login`.
fn access(security: &SecuritySettings) -> Result<Access, Failure> {
    let has_certificate = security
        .get("ssl.keystore.location")
        .or(security.get("ssl.keystore.key"))
        .is_some();
    let named = security
        .get("sasl.mechanism")
        .or(security.get("sasl.mechanisms"));

    let mechanisms = match security.get("security.protocol").unwrap_or_default() {
        "SASL_SSL" | "SASL_PLAINTEXT" => {
            named.map_or(PASSWORD_MECHANISMS.to_vec(), password_mechanisms)
        }
        "SSL" if has_certificate => Vec::new(),
        _ => return Ok(Access::Shared),
    };

    if mechanisms.is_empty() {
        let remedy = "use --oidc, or add --no-login to let every user act with the credentials of this command";
        return Err(Failure::usage(format!(
            "the console's login needs PLAIN or SCRAM authentication on the cluster; {remedy}"
        )));
    }
    Ok(Access::Login(mechanisms))
}

fn read_tls(path: &Path) -> Result<SecuritySettings, Failure> {
    let reading = || format!("cannot read {}", path.display());
    let properties = properties::parse(&std::fs::read(path).context(reading)?).context(reading)?;
    Ok(properties
        .into_iter()
        .map(|property| (property.key, property.value))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_not_shared_unasked() {
        let of = |protocol, more| {
            access(
                &[("security.protocol", protocol), more]
                    .into_iter()
                    .collect(),
            )
            .ok()
        };
        assert_eq!(
            of("SSL", ("ssl.truststore.location", "ca.pem")),
            Some(Access::Shared)
        );
        assert_eq!(of("SSL", ("ssl.keystore.location", "admin.pem")), None);
        assert_eq!(of("SASL_SSL", ("sasl.mechanism", "OAUTHBEARER")), None);
        assert_eq!(
            of("SASL_SSL", ("sasl.mechanism", "plain")),
            Some(Access::Login(vec!["PLAIN"]))
        );
    }
}

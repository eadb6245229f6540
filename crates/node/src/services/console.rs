//! The console that a node's `klamm.console.*` settings describe.
//!
//! It is an ordinary client of its broker. It gets the listener's trust store, and never the node's login or
//! key store.

use std::io::ErrorKind;
use std::path::Path;

use klamm_broker::Observer;
use klamm_client::{ClientConfig, SecuritySettings};
use klamm_config::load::LoadedConfig;
use klamm_config::{Layers, Listener, SecurityConfig, SecurityProtocol};
use klamm_console::{Access, Config, Masks, OpenId, PASSWORD_MECHANISMS, Server, ServerError};

use super::listeners::is_second_choice;
use super::settings::{secrets, text};
use super::thread::{Reporter, ServiceHandle};
use crate::error::{Context, Error};
use crate::notices::note;

/// The setting that gives a node a console.
pub const LISTENER: &str = "klamm.console.listener";
const BROKER_LISTENER: &str = "klamm.console.broker.listener.name";
const CLIENT_AUTH: &str = "ssl.client.auth";

/// The console of a node, checked and not started yet.
pub struct OfNode {
    config: Config,
    /// The advertised form of the listener that the console dials.
    listener: Listener,
}

impl OfNode {
    pub(super) fn configured(loaded: &LoadedConfig) -> Result<Option<Self>, Error> {
        text(&loaded.layers, LISTENER)
            .map(|address| Self::new(loaded, address))
            .transpose()
    }

    /// Returns the console that would serve this node's cluster at `address`.
    pub fn new(loaded: &LoadedConfig, address: &str) -> Result<Self, Error> {
        let layers = &loaded.layers;
        let (listener, access) = choose_listener(loaded)?;
        let sasl_mechanism = None;
        let texts = SecurityConfig::texts(layers, &listener.name, sasl_mechanism);
        let is_trust = |name: &str| {
            name.starts_with("ssl.truststore.") || name == "ssl.endpoint.identification.algorithm"
        };
        let mut security: SecuritySettings =
            texts.iter().filter(|(name, _)| is_trust(name)).collect();
        security.set("security.protocol", listener.protocol.name());
        let client = ClientConfig {
            // The start fills these in, once the broker's port is known.
            bootstrap_servers: Vec::new(),
            security,
            ..ClientConfig::default()
        };

        let secure = address.strip_prefix("https://");
        let mut config = Config::new(
            secure
                .or(address.strip_prefix("http://"))
                .unwrap_or(address),
            client,
            access,
        );
        config.tls = secure.map(|_| https(layers));

        let own = |name: &str| text(layers, &format!("klamm.console.{name}"));
        config.hosts = own("hosts")
            .unwrap_or_default()
            .split(',')
            .map(|host| host.trim().to_owned())
            .collect();
        config.is_read_only =
            own("read.only").is_some_and(|text| text.eq_ignore_ascii_case("true"));
        config.public_url = own("public.url").map(str::to_owned);
        config.masks = own("masks.file")
            .map(|file| read_masks(file.as_ref()))
            .transpose()?
            .unwrap_or_default();
        config.connect_url = own("connect.url").map(str::to_owned);

        let inside = super::registry::url_of_own(layers);
        // A visitor's password goes only to the registry inside this node, which needs it to check rights. The node
        // sees that password anyway.
        config.passes_password_to_registry = own("registry.url").is_none();
        let registry = own("registry.url")
            .or(inside.as_deref())
            .map(klamm_registry::Client::new);
        config.registry = registry
            .transpose()
            .context(|| "klamm.console.registry.url".to_owned())?;

        Ok(Self {
            config,
            listener: listener.clone(),
        })
    }

    /// Starts inside a broker.
    pub(super) fn start(mut self, broker: &klamm_broker::Server) -> Option<ServiceHandle> {
        let bound = broker.addresses();
        let (_, own) = bound.iter().find(|(name, _)| *name == self.listener.name)?;
        // The broker's certificate names its advertised host.
        let host = self.listener.host.unwrap_or_else(|| "localhost".to_owned());
        let port = if self.listener.port == 0 {
            own.port()
        } else {
            self.listener.port
        };
        self.config.client.bootstrap_servers.push((host, port));
        spawn(Server::bind(self.config), Some(broker.observer()))
    }

    /// Starts beside the nodes of a development cluster, on a free port if its own is taken.
    pub fn start_beside(mut self, nodes: &[LoadedConfig]) -> Option<ServiceHandle> {
        let listeners = nodes
            .iter()
            .flat_map(|loaded| &loaded.node.advertised_broker_listeners);
        let own = listeners.filter(|listener| listener.name == self.listener.name);
        self.config.client.bootstrap_servers = own
            .map(|listener| {
                (
                    listener.host.as_deref().unwrap_or("localhost").to_owned(),
                    listener.port,
                )
            })
            .collect();

        match Server::bind(self.config.clone()) {
            Err(ServerError::Listen(address, error)) if error.kind() == ErrorKind::AddrInUse => {
                note(&format!(
                    "{address} is already in use, so the console will use another port"
                ));
                self.config.listener = format!(
                    "{}0",
                    address.trim_end_matches(|c: char| c.is_ascii_digit())
                );
                spawn(Server::bind(self.config), None)
            }
            bound => spawn(bound, None),
        }
    }
}

/// Gives the console a thread of its own, so that it never delays a broker. Its failure ends
/// nothing else.
fn spawn(server: Result<Server, ServerError>, node: Option<Observer>) -> Option<ServiceHandle> {
    let reporter = Reporter::new("console", node);
    let server = server
        .inspect_err(|error| reporter.fails(error))
        .inspect_err(|error| tracing::error!("{error}; continuing without the console"))
        .ok()?;
    Some(ServiceHandle::spawn(
        "the console",
        reporter,
        move |mut stopped| async move {
            tokio::select! {
                failure = serve(server) => failure,
                _ = stopped.changed() => Ok(()),
            }
        },
    ))
}

/// Serves until the console fails.
pub async fn serve(server: Server) -> Result<(), Error> {
    note(&format!("the console is at {}", server.url()));
    match server
        .serve()
        .await
        .context(|| "the console has failed".to_owned())? {}
}

/// Returns the mechanisms in a list with commas that take a password.
pub fn password_mechanisms(list: &str) -> Vec<&'static str> {
    let known = |name: &str| {
        PASSWORD_MECHANISMS
            .into_iter()
            .find(|mechanism| mechanism.eq_ignore_ascii_case(name.trim()))
    };
    list.split(',').filter_map(known).collect()
}

/// Reads a file of rules for masks.
pub fn read_masks(path: &Path) -> Result<Masks, Error> {
    let reading = || format!("cannot read the data masking rules in {}", path.display());
    Masks::parse(&std::fs::read(path).context(reading)?).context(reading)
}

/// Returns the listener that the console dials, and how visitors get access. An open listener
/// beside a guarded one is usually meant for brokers, with ANONYMOUS as a super user. So it is
/// taken only by name.
fn choose_listener(loaded: &LoadedConfig) -> Result<(&Listener, Access), Error> {
    let LoadedConfig { layers, node, .. } = loaded;
    let named = text(layers, BROKER_LISTENER);
    let openid = OpenId::read(&|name| text(layers, name).map(str::to_owned));
    let mut openid = openid.map_err(Error::new)?;
    if let Some(openid) = &mut openid {
        let prefix = "klamm.console.oidc.";
        openid.follow(secrets(layers, prefix, prefix));
    }
    let listeners = node
        .advertised_broker_listeners
        .iter()
        .filter(|listener| named.is_none_or(|name| listener.name.eq_ignore_ascii_case(name)));
    let chosen = listeners
        .map(|listener| (listener, access(layers, listener, openid.as_ref())))
        .min_by_key(|(listener, access)| {
            // `Shared` is an open listener. An unusable one ranks before it, so that the choice fails instead of
            // falling back to a console without a login.
            let rank = match access {
                Some(Access::Login(_) | Access::OpenId(_)) => 0,
                None => 1,
                Some(Access::Shared) => 2,
            };
            let is_open = matches!(access, Some(Access::Shared));
            // A tie goes to the inter-broker listener among open ones, and to any other among guarded ones.
            (rank, is_second_choice(loaded, listener, is_open))
        });

    chosen.and_then(|(listener, access)| Some((listener, access?))).ok_or_else(|| {
        let (mechanism, others) = match openid {
            Some(_) => ("OAUTHBEARER", ""),
            None => ("PLAIN or SCRAM", " or one without authentication"),
        };
        Error::new(format!(
            "the console needs a broker listener with {mechanism} and without client certificates; set such a \
             listener{others} in {BROKER_LISTENER}, or run klamm console"
        ))
    })
}

/// Returns how visitors get access through a listener; `None` if a password, or with `openid` a
/// token, does not get them in.
fn access(layers: &Layers, listener: &Listener, openid: Option<&OpenId>) -> Option<Access> {
    let own = |name: &str| {
        text(
            layers,
            &format!("listener.name.{}.{name}", listener.name.to_lowercase()),
        )
    };
    let setting = |name| own(name).or(text(layers, name));

    match listener.protocol {
        SecurityProtocol::Plaintext | SecurityProtocol::Ssl if openid.is_some() => None,
        SecurityProtocol::Plaintext => Some(Access::Shared),
        SecurityProtocol::Ssl => setting(CLIENT_AUTH)
            .is_none_or(|client_auth| client_auth == "none")
            .then_some(Access::Shared),
        SecurityProtocol::SaslSsl if own(CLIENT_AUTH) == Some("required") => None,
        _ if openid.is_some() => {
            let mut mechanisms = setting("sasl.enabled.mechanisms")?.split(',');
            let takes_tokens =
                mechanisms.any(|mechanism| mechanism.trim().eq_ignore_ascii_case("OAUTHBEARER"));
            if takes_tokens {
                openid.map(|openid| Access::OpenId(Box::new(openid.clone())))
            } else {
                None
            }
        }
        _ => Some(password_mechanisms(setting("sasl.enabled.mechanisms")?))
            .filter(|mechanisms| !mechanisms.is_empty())
            .map(Access::Login),
    }
}

/// Returns the console's TLS settings. Browsers are asked for certificates only by the console's
/// own setting.
fn https(layers: &Layers) -> SecuritySettings {
    let mut settings: SecuritySettings = SecurityConfig::texts(layers, "console", None)
        .iter()
        .collect();
    settings.set(
        CLIENT_AUTH,
        text(layers, "listener.name.console.ssl.client.auth").unwrap_or("none"),
    );
    settings
}

#[cfg(test)]
mod tests {
    use klamm_config::load::{Options, load};

    use super::*;

    fn console(protocol: &str, setting: &str) -> Option<Config> {
        let settings = format!(
            "process.roles=broker,controller node.id=1 controller.listener.names=C inter.broker.listener.name=A \
             controller.quorum.voters=1@localhost:3 listeners=A://localhost:1,B://localhost:2,C://localhost:3 \
             listener.security.protocol.map=A:PLAINTEXT,B:{protocol},C:PLAINTEXT sasl.jaas.config=secret \
             ssl.keystore.location=node.pem ssl.truststore.location=ca.pem {setting}"
        );
        let options = Options {
            set: settings.split(' ').map(str::to_owned).collect(),
            ..Options::default()
        };
        OfNode::new(&load(&options).unwrap(), "localhost:0")
            .ok()
            .map(|console| console.config)
    }

    #[test]
    fn the_console_gets_no_credentials_of_the_node() {
        let config = console("SASL_SSL", "sasl.enabled.mechanisms=GSSAPI,SCRAM-SHA-256").unwrap();
        assert_eq!(config.access, Access::Login(vec!["SCRAM-SHA-256"]));
        let expected = [
            ("security.protocol", "SASL_SSL"),
            ("ssl.truststore.location", "ca.pem"),
        ];
        assert_eq!(config.client.security, expected.into_iter().collect());
    }

    #[test]
    fn passwords_go_only_to_the_registry_of_the_node() {
        let passes = |more| {
            let config =
                console("SASL_SSL", &format!("sasl.enabled.mechanisms=PLAIN {more}")).unwrap();
            (
                config.passes_password_to_registry,
                config.passes_password_to_connect,
            )
        };
        assert_eq!(passes("klamm.registry.listener=localhost:4"), (true, false));
        assert_eq!(
            passes("klamm.console.registry.url=http://localhost:4"),
            (false, false)
        );
    }

    #[test]
    fn single_sign_on_takes_only_a_listener_that_checks_tokens() {
        let openid =
            "klamm.console.oidc.issuer.url=https://id.invalid klamm.console.oidc.client.id=console";
        let with = |more| {
            console(
                "SASL_SSL",
                &format!("{openid} sasl.enabled.mechanisms={more}"),
            )
        };
        assert!(matches!(
            with("PLAIN,OAUTHBEARER").unwrap().access,
            Access::OpenId(_)
        ));
        assert!(with("PLAIN").is_none());
        assert!(with("OAUTHBEARER klamm.console.broker.listener.name=a").is_none());
    }

    #[test]
    fn an_open_listener_beside_a_guarded_one_is_taken_only_by_name() {
        assert!(console("SSL", "ssl.client.auth=required").is_none());
        assert!(console("SASL_SSL", "sasl.enabled.mechanisms=OAUTHBEARER").is_none());
        assert_eq!(
            console("SASL_SSL", "klamm.console.broker.listener.name=a")
                .unwrap()
                .access,
            Access::Shared
        );
    }
}

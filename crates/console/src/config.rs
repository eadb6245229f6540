//! The console's settings.

use std::fmt;

use klamm_client::{ClientConfig, SecuritySettings};
use klamm_net::{Password, Secrets};

use crate::{Masks, ServerError};

/// The SASL mechanisms for which a login form can ask.
pub const PASSWORD_MECHANISMS: [&str; 3] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"];

/// Settings of a [`Server`](crate::Server). It has no `Debug`, since its URLs may hold passwords.
#[derive(Clone)]
#[non_exhaustive]
pub struct Config {
    /// The address to serve on, as `host:port`.
    pub listener: String,
    /// The `ssl.*` settings of HTTPS; `None` serves HTTP.
    pub tls: Option<SecuritySettings>,
    /// Names under which browsers may open the console, beside `localhost`, IP addresses and the listener's.
    pub hosts: Vec<String>,
    /// The cluster's address and security settings.
    pub client: ClientConfig,
    /// The identity with which visitors act.
    pub access: Access,
    /// Whether every change is refused.
    pub is_read_only: bool,
    /// The schema registry that decodes records.
    pub registry: Option<klamm_serdes::Client>,
    /// A worker of the Connect cluster.
    pub connect_url: Option<String>,
    /// Whether a registry that asks for a login gets the visitor's password. It gets a token without this.
    pub passes_password_to_registry: bool,
    /// The same for Connect.
    pub passes_password_to_connect: bool,
    /// The fields of records that only some visitors see, in all clusters.
    pub masks: Masks,
    /// The address at which browsers open the console behind a reverse proxy, with its path.
    pub public_url: Option<String>,
    /// If there are any, the console shows these instead of the cluster of [`Self::client`].
    pub clusters: Vec<Cluster>,
}

/// One of several clusters. Its fields mean what those of [`Config`] mean.
#[derive(Clone)]
#[non_exhaustive]
pub struct Cluster {
    /// Its name in the menu and in addresses: letters, digits, `-` and `_`.
    pub name: String,
    /// Its address and security settings.
    pub client: ClientConfig,
    /// The identity with which visitors act.
    pub access: Access,
    /// Whether every change is refused, even if the console takes changes.
    pub is_read_only: bool,
    /// Its schema registry.
    pub registry: Option<klamm_serdes::Client>,
    /// A worker of its Connect cluster.
    pub connect_url: Option<String>,
}

/// The console as a client of an OpenID provider.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OpenId {
    /// The provider's URL, below which `/.well-known/openid-configuration` lies.
    pub issuer: String,
    /// The console's id there.
    pub client_id: String,
    /// Its secret; `None` for a public client.
    pub client_secret: Option<String>,
    /// The scopes to ask for, separated by spaces.
    pub scope: String,
    /// The claim that names a visitor.
    pub name_claim: String,
    /// Further parameters of the login, as `name=value&name=value`.
    pub authorization_parameters: String,
    /// The `ssl.truststore.*` settings for the provider's certificate; `None` trusts the machine's authorities.
    pub trust: Option<SecuritySettings>,
    /// The token with which a visitor logs in to the brokers.
    pub token: BrokerToken,
    /// The secret with which sessions are sealed into their cookies, so that every console with this secret takes
    /// them. `None` keeps a session in the process of its login.
    pub session_secret: Option<String>,
    /// The sources of a client secret that can be rotated.
    sources: Vec<Secrets>,
}

/// The token of a provider that the brokers get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum BrokerToken {
    /// The access token, or the ID token if the access token is opaque and the brokers refuse it.
    #[default]
    Auto,
    /// The access token.
    Access,
    /// The ID token, whose audience is the console's client id.
    Id,
}

/// The identity with which visitors act.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    /// There is no login. Every visitor has the rights of [`Config::client`].
    Shared,
    /// Visitors log in by one of these [`PASSWORD_MECHANISMS`], and have their own rights.
    Login(Vec<&'static str>),
    /// Visitors log in at an OpenID provider, and act with their own tokens.
    OpenId(Box<OpenId>),
}

impl Config {
    /// Returns the settings of a console on HTTP, without a registry and without Connect.
    pub fn new(listener: &str, client: ClientConfig, access: Access) -> Self {
        Self {
            listener: listener.to_owned(),
            tls: None,
            hosts: Vec::new(),
            client,
            access,
            is_read_only: false,
            registry: None,
            connect_url: None,
            passes_password_to_registry: false,
            passes_password_to_connect: false,
            masks: Masks::default(),
            public_url: None,
            clusters: Vec::new(),
        }
    }

    /// Returns these settings for one of the clusters.
    pub(crate) fn of(&self, cluster: &Cluster) -> Self {
        let Cluster {
            client,
            access,
            is_read_only,
            registry,
            connect_url,
            ..
        } = cluster.clone();
        let is_read_only = is_read_only || self.is_read_only;
        Self {
            client,
            access,
            is_read_only,
            registry,
            connect_url,
            clusters: Vec::new(),
            ..self.clone()
        }
    }
}

impl Cluster {
    /// Returns a cluster without a registry and without Connect.
    pub fn new(name: &str, client: ClientConfig, access: Access) -> Self {
        Self {
            name: name.to_owned(),
            client,
            access,
            is_read_only: false,
            registry: None,
            connect_url: None,
        }
    }
}

impl OpenId {
    /// The settings that [`Self::read`] takes, each after `klamm.console.oidc.`.
    pub const NAMES: [&str; 9] = [
        "authorization.parameters",
        "client.id",
        "client.secret",
        "issuer.url",
        "name.claim",
        "scope",
        "session.secret",
        "token",
        "truststore.location",
    ];

    /// Returns the settings of a public client that asks for the scope `openid`.
    pub fn new(issuer: &str, client_id: &str) -> Self {
        Self {
            issuer: issuer.to_owned(),
            client_id: client_id.to_owned(),
            client_secret: None,
            scope: "openid".to_owned(),
            name_claim: "sub".to_owned(),
            authorization_parameters: String::new(),
            trust: None,
            token: BrokerToken::Auto,
            session_secret: None,
            sources: Vec::new(),
        }
    }

    /// Reads the settings `klamm.console.oidc.*`; `None` if they name no provider and no client.
    ///
    /// # Errors
    /// If only one of the two is named, or a value is unknown.
    pub fn read(setting: &dyn Fn(&str) -> Option<String>) -> Result<Option<Self>, ServerError> {
        let own = |name: &str| setting(&format!("klamm.console.oidc.{name}"));
        let mut settings = match (own("issuer.url"), own("client.id")) {
            (None, None) => return Ok(None),
            (Some(issuer), Some(client_id)) => Self::new(&issuer, &client_id),
            _ => {
                let reason = "both klamm.console.oidc.issuer.url and klamm.console.oidc.client.id are required";
                return Err(ServerError::OpenId(reason.to_owned()));
            }
        };

        settings.client_secret = own("client.secret");
        settings.scope = own("scope").unwrap_or(settings.scope);
        settings.name_claim = own("name.claim").unwrap_or(settings.name_claim);
        settings.authorization_parameters = own("authorization.parameters").unwrap_or_default();
        settings.trust = own("truststore.location").map(|file| {
            [
                ("ssl.truststore.type", "PEM"),
                ("ssl.truststore.location", &file),
            ]
            .into_iter()
            .collect()
        });
        settings.session_secret = own("session.secret");

        settings.token = match own("token").as_deref() {
            None | Some("auto") => BrokerToken::Auto,
            Some("access") => BrokerToken::Access,
            Some("id") => BrokerToken::Id,
            Some(other) => {
                let reason =
                    format!("klamm.console.oidc.token must be auto, access or id, not {other:?}");
                return Err(ServerError::OpenId(reason));
            }
        };
        Ok(Some(settings))
    }

    /// Makes the client secret follow its rotation, if it came from `secrets`.
    #[doc(hidden)]
    pub fn follow(&mut self, secrets: Secrets) {
        self.sources.push(secrets);
    }

    pub(crate) fn client_password(&self) -> Option<Password> {
        let name = "klamm.console.oidc.client.secret";
        let secret = self.client_secret.as_ref()?;
        Some(Password::new(name, secret, &self.sources, ""))
    }

    pub(crate) fn parameters(&self) -> form_urlencoded::Parse<'_> {
        form_urlencoded::parse(self.authorization_parameters.as_bytes())
    }
}

impl fmt::Debug for OpenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenId")
            .field("issuer", &self.issuer)
            .field("client_id", &self.client_id)
            .finish_non_exhaustive()
    }
}

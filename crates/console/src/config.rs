//! The console's settings.

use klamm_client::{ClientConfig, SecuritySettings};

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
    pub registry: Option<klamm_registry::Client>,
    /// A worker of the Connect cluster.
    pub connect_url: Option<String>,
}

/// The identity with which visitors act.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    /// There is no login. Every visitor has the rights of [`Config::client`].
    Shared,
    /// Visitors log in by one of these [`PASSWORD_MECHANISMS`], and have their own rights.
    Login(Vec<&'static str>),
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
        }
    }
}

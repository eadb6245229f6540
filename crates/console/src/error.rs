//! Why a console cannot start.

use std::io;

/// Why a console cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// The port cannot be opened.
    #[error("the console cannot listen on {0}: {1}")]
    Listen(String, io::Error),
    /// The key store of HTTPS cannot be used.
    #[error("the console cannot serve HTTPS: {0}")]
    Tls(#[from] klamm_net::SettingError),
    /// The URL of Connect is malformed.
    #[error("the console needs the address of a Connect worker as http://host:port")]
    ConnectUrl,
    /// The cluster's trust store, which also applies to Connect, cannot be used.
    #[error("the console cannot connect to Connect over HTTPS: {0}")]
    ConnectTrust(klamm_net::SettingError),
    /// A login was asked for, but the cluster would not check it.
    #[error(
        "console login requires security.protocol SASL_SSL or SASL_PLAINTEXT, with PLAIN or SCRAM"
    )]
    Login,
    /// The settings of OpenID Connect cannot be used.
    #[error("the console cannot enable OpenID Connect: {0}")]
    OpenId(String),
    /// The public address is malformed.
    #[error(
        "the console's public URL must look like https://host/path, with letters, digits and -_.~ in the path"
    )]
    PublicUrl,
    /// A cluster's name is taken, or cannot be part of an address.
    #[error(
        "invalid console cluster name {0:?}: names must be unique and contain only letters, digits, - and _"
    )]
    ClusterName(String),
}

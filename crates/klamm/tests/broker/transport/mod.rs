//! TLS and SASL through the binary: its broker, its commands and its certificates.

mod hostile;
mod mirror;
mod node_logins;
mod nodes;
mod oauth;
mod registry;
mod sasl;
mod site;
mod tls;

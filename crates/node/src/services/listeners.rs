//! The listener that a service dials on its own broker, and the login and trust that it gets for it.

use std::net::SocketAddr;

use klamm_client::{AdminConfig, SecuritySettings};
use klamm_config::load::LoadedConfig;
use klamm_config::{Layers, Listener, SecurityConfig, SecurityProtocol};
use klamm_login::JavaOptions;
use klamm_text::endpoint::HostPort;

use super::settings::{Settings, text};
use crate::error::{Context, Error};

/// Returns the advertised listener at which callers log in: the one that `setting` names, or else a guarded one.
/// An open listener beside a guarded one is usually meant for brokers, so it is taken only by name.
pub(super) fn listener_of_callers<'l>(
    loaded: &'l LoadedConfig,
    setting: &str,
) -> Result<&'l Listener, Error> {
    // The listener with the lowest rank is chosen. An unusable one ranks before an open one, so that
    // the choice fails instead of falling back to the open one.
    const GUARDED: u8 = 0;
    const UNUSABLE: u8 = 1;
    const OPEN: u8 = 2;

    let LoadedConfig { layers, node, .. } = loaded;
    let rank = |listener: &Listener| {
        let own = |name: &str| {
            text(
                layers,
                &format!("listener.name.{}.{name}", listener.name.to_lowercase()),
            )
        };
        let effective = |name| own(name).or(text(layers, name));
        // A service passes on a caller's password or token. GSSAPI, which is also the default, takes neither.
        let takes_callers =
            effective("sasl.enabled.mechanisms").is_some_and(|list| list != "GSSAPI");
        match listener.protocol {
            SecurityProtocol::Plaintext => OPEN,
            SecurityProtocol::Ssl
                if effective("ssl.client.auth").is_none_or(|auth| auth == "none") =>
            {
                OPEN
            }
            // A service cannot show a caller's certificate. As in Kafka, a SASL_SSL listener asks for one only by its
            // own setting.
            SecurityProtocol::Ssl => UNUSABLE,
            SecurityProtocol::SaslSsl if own("ssl.client.auth") == Some("required") => UNUSABLE,
            _ if takes_callers => GUARDED,
            _ => UNUSABLE,
        }
    };

    let is_named = |listener: &&Listener| {
        text(layers, setting).is_none_or(|name| listener.name.eq_ignore_ascii_case(name))
    };
    let listeners = node.advertised_broker_listeners.iter().filter(is_named);
    let chosen = listeners.min_by_key(|listener| {
        let rank = rank(listener);
        (rank, is_second_choice(loaded, listener, rank == OPEN))
    });
    chosen.filter(|listener| rank(listener) != UNUSABLE).ok_or_else(|| {
        let needed = "a broker listener with PLAIN, SCRAM or OAUTHBEARER and without client certificates";
        Error::new(format!("{setting} must name {needed}, or one without authentication"))
    })
}

/// Orders the listeners that are guarded alike.
///
/// Callers log in at a listener for clients. Among open ones, that of the brokers is taken: every broker is reached
/// there from this node, while another listener may advertise ports that only a container's host has.
pub(super) fn is_second_choice(loaded: &LoadedConfig, listener: &Listener, is_open: bool) -> bool {
    let is_between_brokers = listener.name == loaded.node.inter_broker_listener;
    is_between_brokers != is_open
}

/// Returns the settings that reach a listener, without any credentials of the node.
pub(super) fn without_login(layers: &Layers, listener: &Listener, prefix: &str) -> Settings {
    let texts = SecurityConfig::texts(layers, &listener.name, None);
    let mechanisms = texts
        .get("sasl.enabled.mechanisms")
        .map(|list| ("sasl.mechanism", list.as_str()));
    let is_trust = |name: &str| {
        name.starts_with("ssl.truststore.") || name == "ssl.endpoint.identification.algorithm"
    };
    let trust = texts
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .filter(|(name, _)| is_trust(name));

    prefixed(
        prefix,
        trust
            .chain(mechanisms)
            .chain([("security.protocol", listener.protocol.name())]),
    )
}

/// Returns the settings with which the node logs in to other brokers.
pub(super) fn with_own_login(
    layers: &Layers,
    listener: &Listener,
    prefix: &str,
) -> Result<Settings, Error> {
    let mechanism = text(layers, "sasl.mechanism.inter.broker.protocol").unwrap_or("GSSAPI");
    let texts = SecurityConfig::texts(layers, &listener.name, Some(mechanism));
    let mut own: SecuritySettings = texts.iter().collect();
    own.set("security.protocol", listener.protocol.name());
    own.set("sasl.mechanism", mechanism);

    if listener.protocol.has_sasl()
        && own.get(klamm_login::JAAS).is_none()
        && let Ok(mechanism) = mechanism.parse()
    {
        let section = format!("{}.KafkaServer", listener.name.to_lowercase());
        let completed =
            JavaOptions::of_process().complete(&mut own, &[&section, "KafkaServer"], mechanism);
        completed.context(|| "the node's own credentials".to_owned())?;
    }

    Ok(prefixed(
        prefix,
        AdminConfig::names()
            .into_iter()
            .filter_map(|name| Some((name, own.get_even_empty(name)?))),
    ))
}

/// Returns the settings of a service's own port: its address, its host names, and for HTTPS the
/// node's stores, which `listener.name.SERVICE.ssl.*` overrides.
pub(super) fn of_port(layers: &Layers, service: &str, address: &str) -> Settings {
    let texts = SecurityConfig::texts(layers, service, None);
    let is_tls = |name: &str| {
        address.contains("https://")
            && name.starts_with("ssl.")
            && AdminConfig::names().contains(&name)
    };
    let tls = texts
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .filter(|(name, _)| is_tls(name));
    let hosts = text(layers, "klamm.console.hosts").unwrap_or_default();
    prefixed(
        "",
        tls.chain([("listeners", address), ("klamm.allowed.hosts", hosts)]),
    )
}

/// Returns the address under which clients dial a listener. The broker's certificate names that host.
pub(super) fn address_of(listener: &Listener, bound: &[(String, SocketAddr)]) -> String {
    let own = bound
        .iter()
        .find(|(name, _)| *name == listener.name)
        .map_or(0, |(_, address)| address.port());
    let host = listener
        .host
        .clone()
        .unwrap_or_else(|| "localhost".to_owned());
    HostPort {
        host,
        port: if listener.port == 0 {
            own
        } else {
            listener.port
        },
    }
    .to_string()
}

fn prefixed<'s>(prefix: &str, settings: impl Iterator<Item = (&'s str, &'s str)>) -> Settings {
    settings
        .map(|(name, value)| (format!("{prefix}{name}"), value.to_owned()))
        .collect()
}

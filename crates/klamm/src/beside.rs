//! The HTTP services that run inside a node, as its clients: the listeners that they dial, and their threads.
//! They load their settings in the same way when they run alone.

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::Path;

use klamm_client::{AdminConfig, SecuritySettings};
use klamm_config::endpoint::HostPort;
use klamm_config::load::Loaded;
use klamm_config::{Layers, Listener, SecurityConfig, SecurityProtocol, properties};
use klamm_login::JavaOptions;
use tokio::sync::watch;

use crate::failure::{Context, Failure, note};

/// Names and values; the last of a name counts.
pub(crate) type Settings = Vec<(String, String)>;

/// The configuration of a service, which is set name by name. A later value replaces an earlier one.
pub(crate) trait Configurable {
    type Error: Display;

    fn set_one(&mut self, name: &str, value: &str) -> Result<(), Self::Error>;

    fn is_unknown(error: &Self::Error) -> bool;

    /// Takes pairs of an environment variable and its setting. An empty variable counts as unset.
    fn set_from_environment(&mut self, variables: &[(&str, &str)]) -> Result<(), Failure> {
        for (variable, name) in variables {
            if let Some(value) = std::env::var(variable).ok().filter(|value| !value.is_empty()) {
                self.set_one(name, &value).context(|| (*variable).to_owned())?;
            }
        }
        Ok(())
    }

    /// An unknown name gets only a note, so that the file of Confluent's service works as it is.
    fn set_from_file(&mut self, path: Option<&Path>) -> Result<(), Failure> {
        let Some(path) = path else { return Ok(()) };
        for property in read_properties(path)? {
            let place = format!("{}, line {}", path.display(), property.line);
            match self.set_one(&property.key, &property.value) {
                Err(error) if Self::is_unknown(&error) => note(&format!("{place}: {error}; it is ignored")),
                result => result.context(|| place)?,
            }
        }
        Ok(())
    }

    /// Takes the flags that stand for a setting, and then the pairs of `--set`.
    fn set_from_flags(
        &mut self,
        flags: &[(&str, &Option<String>)],
        pairs: &[(String, String)],
    ) -> Result<(), Failure> {
        let flags = flags.iter().filter_map(|(name, value)| Some((*name, value.as_ref()?)));
        for (name, value) in flags.chain(pairs.iter().map(|(name, value)| (name.as_str(), value))) {
            self.set_one(name, value).map_err(|error| Failure::usage(error.to_string()))?;
        }
        Ok(())
    }
}

/// A service on a thread of its own, so that it never delays the broker.
pub(crate) struct Running(watch::Sender<()>);

impl Running {
    /// `serve` has to return once its receiver changes. Its failure ends nothing else.
    pub(crate) fn spawn<F: Future<Output = Result<(), Failure>>>(
        name: &'static str,
        serve: impl FnOnce(watch::Receiver<()>) -> F + Send + 'static,
    ) -> Self {
        let (stop, stopped) = watch::channel(());
        std::thread::spawn(move || {
            if let Err(failure) = crate::block_on(serve(stopped)) {
                tracing::error!("{failure}; the broker goes on without {name}");
            }
        });
        Self(stop)
    }

    /// Waits until the service has left its groups, for which it needs the broker.
    pub(crate) async fn stop(self) {
        self.0.send_replace(());
        self.0.closed().await;
    }
}

pub(crate) fn text<'l>(layers: &'l Layers, name: &str) -> Option<&'l str> {
    layers.text(name).map(str::trim).filter(|text| !text.is_empty())
}

pub(crate) fn read_properties(path: &Path) -> Result<Vec<properties::Property>, Failure> {
    let reading = || format!("cannot read {}", path.display());
    properties::parse(&std::fs::read(path).context(reading)?).context(reading)
}

/// Returns the advertised listener at which callers log in: the one that `setting` names, or else a guarded one.
/// An open listener beside a guarded one is usually meant for brokers, so it is taken only by name.
pub(crate) fn listener_of_callers<'l>(loaded: &'l Loaded, setting: &str) -> Result<&'l Listener, Failure> {
    let Loaded { layers, node, .. } = loaded;
    let rank = |listener: &Listener| {
        let own =
            |name: &str| text(layers, &format!("listener.name.{}.{name}", listener.name.to_lowercase()));
        let effective = |name| own(name).or(text(layers, name));
        let takes_callers = effective("sasl.enabled.mechanisms").is_some_and(|it| it != "GSSAPI");
        match listener.protocol {
            SecurityProtocol::Plaintext => 2,
            SecurityProtocol::Ssl if effective("ssl.client.auth").is_none_or(|it| it == "none") => 2,
            SecurityProtocol::Ssl => 1,
            SecurityProtocol::SaslSsl if own("ssl.client.auth") == Some("required") => 1,
            _ => u8::from(!takes_callers),
        }
    };
    let is_named =
        |it: &&Listener| text(layers, setting).is_none_or(|name| it.name.eq_ignore_ascii_case(name));
    let listeners = node.advertised_broker_listeners.iter().filter(is_named);
    let chosen = listeners.min_by_key(|it| (rank(it), it.name == node.inter_broker_listener));
    chosen.filter(|listener| rank(listener) != 1).ok_or_else(|| {
        let needed = "a broker listener with PLAIN, SCRAM or OAUTHBEARER and without client certificates";
        Failure::new(format!("{setting} has to name {needed}, or an open one"))
    })
}

/// Returns the settings that reach a listener, without any credentials of the node.
pub(crate) fn without_login(layers: &Layers, listener: &Listener, prefix: &str) -> Settings {
    let texts = SecurityConfig::texts(layers, &listener.name, None);
    let mechanisms = texts.get("sasl.enabled.mechanisms").map(|list| ("sasl.mechanism", list.as_str()));
    let is_trust =
        |name: &str| name.starts_with("ssl.truststore.") || name == "ssl.endpoint.identification.algorithm";
    let trust =
        texts.iter().map(|(name, value)| (name.as_str(), value.as_str())).filter(|(name, _)| is_trust(name));
    prefixed(prefix, trust.chain(mechanisms).chain([("security.protocol", listener.protocol.name())]))
}

/// Returns the settings with which the node logs in to other brokers.
pub(crate) fn with_own_login(
    layers: &Layers,
    listener: &Listener,
    prefix: &str,
) -> Result<Settings, Failure> {
    let mechanism = text(layers, "sasl.mechanism.inter.broker.protocol").unwrap_or("GSSAPI");
    let texts = SecurityConfig::texts(layers, &listener.name, Some(mechanism));
    let mut own: SecuritySettings = texts.iter().collect();
    own.set("security.protocol", listener.protocol.name());
    own.set("sasl.mechanism", mechanism);
    if let (true, None, Ok(mechanism)) =
        (listener.protocol.has_sasl(), own.get(klamm_login::JAAS), mechanism.parse())
    {
        let section = format!("{}.KafkaServer", listener.name.to_lowercase());
        let completed = JavaOptions::of_process().complete(&mut own, &[&section, "KafkaServer"], mechanism);
        completed.context(|| "the node's own login".to_owned())?;
    }
    Ok(prefixed(
        prefix,
        AdminConfig::names().into_iter().filter_map(|name| Some((name, own.get_even_empty(name)?))),
    ))
}

/// Returns the settings of a service's own port: its address, its host names, and for HTTPS the node's stores,
/// before which `listener.name.SERVICE.ssl.*` counts.
pub(crate) fn of_port(layers: &Layers, service: &str, address: &str) -> Settings {
    let texts = SecurityConfig::texts(layers, service, None);
    let is_tls = |name: &str| {
        address.contains("https://") && name.starts_with("ssl.") && AdminConfig::names().contains(&name)
    };
    let tls =
        texts.iter().map(|(name, value)| (name.as_str(), value.as_str())).filter(|(name, _)| is_tls(name));
    let hosts = text(layers, "klamm.console.hosts").unwrap_or_default();
    prefixed("", tls.chain([("listeners", address), ("klamm.allowed.hosts", hosts)]))
}

/// Returns the address under which clients dial a listener. The broker's certificate names that host.
pub(crate) fn address_of(listener: &Listener, bound: &[(String, SocketAddr)]) -> String {
    let own = bound.iter().find(|(name, _)| *name == listener.name).map_or(0, |(_, address)| address.port());
    let host = listener.host.clone().unwrap_or_else(|| "localhost".to_owned());
    HostPort { host, port: if listener.port == 0 { own } else { listener.port } }.to_string()
}

fn prefixed<'s>(prefix: &str, settings: impl Iterator<Item = (&'s str, &'s str)>) -> Settings {
    settings.map(|(name, value)| (format!("{prefix}{name}"), value.to_owned())).collect()
}

//! The sockets that a node listens on. They are bound before any data is touched, and accept connections once
//! the node can answer.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use klamm_config::{BrokerConfig, Listener, NodeConfig};
use tokio::sync::{oneshot, watch};

use super::StartError;
use crate::broker::Broker;
use crate::connections::listener::{self, BindAddress, Entrance};
use crate::environment::{Environment, TaskThread};
use crate::security::Security;
use crate::security::peer::ListenerRole;

/// A listening socket and what it is for.
pub(super) struct Socket {
    pub(super) name: String,
    pub(super) role: ListenerRole,
    pub(super) address: SocketAddr,
    /// Whether clients and brokers share it.
    is_only: bool,
    listener: Box<dyn klamm_net::Listener>,
}

/// The ports that the listeners really have, by name.
pub(super) fn ports(sockets: &[Socket]) -> BTreeMap<String, u16> {
    sockets
        .iter()
        .map(|socket| (socket.name.clone(), socket.address.port()))
        .collect()
}

/// Opens the sockets of all listeners, those for clients first.
pub(super) async fn open(
    environment: &Environment,
    node: &NodeConfig,
    config: &BrokerConfig,
) -> Result<Vec<Socket>, StartError> {
    let brokers = node
        .broker_listeners
        .iter()
        .map(|listener| (listener, ListenerRole::Broker));
    let controllers = node
        .controller_listeners
        .iter()
        .map(|listener| (listener, ListenerRole::Controller));

    let mut sockets = Vec::new();
    for (listener, role) in brokers.chain(controllers) {
        sockets.push(Socket {
            is_only: node.broker_listeners.len() == 1,
            ..Socket::open(environment, config, listener, role).await?
        });
    }
    Ok(sockets)
}

/// Says in one line which listeners let in other machines without a login.
pub(super) fn warn_of_exposure(sockets: &[Socket], security: &Security) {
    let is_open = |socket: &&Socket| {
        !security
            .listener(&socket.name)
            .is_some_and(|listener| listener.authenticates())
    };
    if let Some(warning) = exposure(
        sockets
            .iter()
            .filter(is_open)
            .map(|socket| (&*socket.name, socket.address)),
    ) {
        tracing::warn!("{warning}");
    }
}

fn exposure<'s>(open: impl Iterator<Item = (&'s str, SocketAddr)>) -> Option<String> {
    let exposed = open.filter(|(_, address)| !address.ip().to_canonical().is_loopback());
    let names = exposed
        .map(|(name, address)| format!("{name}://{address}"))
        .collect::<Vec<_>>()
        .join(", ");
    (!names.is_empty()).then(|| {
        format!(
            "no authentication on {names}: other machines can connect without credentials; see `klamm manual security`"
        )
    })
}

fn backlog(config: &BrokerConfig) -> u32 {
    config.socket_listen_backlog_size.max(1) as u32
}

/// Opens the metrics listener, if there is to be one.
pub(super) async fn open_metrics(
    environment: &Environment,
    node: &NodeConfig,
    config: &BrokerConfig,
) -> Result<Option<Box<dyn klamm_net::Listener>>, StartError> {
    const NAME: &str = "klamm.metrics.listener";
    let Some(wanted) = &node.metrics_listener else {
        return Ok(None);
    };
    let address = bind_address(environment, NAME, &wanted.host, wanted.port).await?;
    Ok(Some(
        listener::open(environment, NAME, address, backlog(config)).await?,
    ))
}

/// The address to listen on.
async fn bind_address(
    environment: &Environment,
    name: &str,
    host: &str,
    port: u16,
) -> Result<BindAddress, StartError> {
    let resolved = environment.network.resolve(host, port).await;
    let first = resolved.and_then(|found| {
        found
            .into_iter()
            .next()
            .map(BindAddress::Single)
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    });
    first.map_err(|source| StartError::Address {
        name: name.to_owned(),
        host: host.to_owned(),
        source,
    })
}

impl Socket {
    /// Binds a listener's address.
    pub(super) async fn open(
        environment: &Environment,
        config: &BrokerConfig,
        listener: &Listener,
        role: ListenerRole,
    ) -> Result<Self, StartError> {
        let port = listener.port;
        let wanted = match &listener.host {
            Some(host) => bind_address(environment, &listener.name, host, port).await?,
            None => BindAddress::AllInterfaces { port },
        };
        let socket = listener::open(environment, &listener.name, wanted, backlog(config)).await?;

        let bound = match (wanted, socket.local_addr()) {
            (BindAddress::Single(_), Ok(local)) => BindAddress::Single(local),
            (BindAddress::AllInterfaces { .. }, Ok(local)) => {
                BindAddress::AllInterfaces { port: local.port() }
            }
            (_, Err(_)) => wanted,
        };
        Ok(Self {
            name: listener.name.clone(),
            role,
            address: bound.reported(),
            is_only: false,
            listener: socket,
        })
    }

    /// Whether `max.connections` applies to this socket. It applies to clients, and never to
    /// controllers. Brokers with a listener of their own are exempt, so that clients cannot cut
    /// them off.
    fn is_limited(&self, broker: &Broker) -> bool {
        let is_for_brokers = self.name == broker.inter_broker_listener() && !self.is_only;
        self.role == ListenerRole::Broker && !is_for_brokers
    }

    fn entrance(&self, broker: &Broker, removal: Option<watch::Receiver<()>>) -> Entrance {
        Entrance {
            name: self.name.as_str().into(),
            role: self.role,
            is_limited: self.is_limited(broker),
            removal,
        }
    }

    /// Accepts connections for as long as the node runs.
    pub(super) fn accept(self, broker: &Arc<Broker>) {
        let accepting = broker.clone();
        let entrance = self.entrance(broker, None);
        broker.environment().spawn(TaskThread::Watch, move || {
            listener::accept_all(accepting, self.listener, entrance)
        });
    }

    /// Accepts connections until the result is closed or dropped.
    pub(super) fn accept_until_closed(self, broker: &Arc<Broker>) -> AcceptorHandle {
        let accepting = broker.clone();
        let (presence, removal) = watch::channel(());
        let (unbind, unbound) = oneshot::channel();
        let entrance = self.entrance(broker, Some(removal));

        broker
            .environment()
            .spawn(TaskThread::Watch, move || async move {
                let removed = entrance.removed();
                tokio::select! {
                    biased;
                    () = removed => {}
                    () = listener::accept_all(accepting, self.listener, entrance) => {}
                }
                let _ = unbind.send(());
            });
        AcceptorHandle { presence, unbound }
    }
}

/// A socket that accepts connections, and can be closed.
pub(super) struct AcceptorHandle {
    presence: watch::Sender<()>,
    unbound: oneshot::Receiver<()>,
}

impl AcceptorHandle {
    /// Tells the connections to end, and waits until the port is free.
    pub(super) async fn close(self) {
        drop(self.presence);
        let _ = self.unbound.await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listeners_beyond_loopback_are_exposed() {
        let of = |addresses: [&str; 2]| {
            exposure(addresses.into_iter().map(|it| ("L", it.parse().unwrap())))
        };
        assert_eq!(of(["127.0.0.1:1", "[::1]:2"]), None);
        assert!(
            of(["127.0.0.1:1", "0.0.0.0:2"])
                .unwrap()
                .starts_with("no authentication on L://0.0.0.0:2: ")
        );
    }
}

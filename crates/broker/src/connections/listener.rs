//! Accepting connections and spreading them over the workers. Those of a controller listener go to the quorum thread.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use klamm_net::{Accepted, Listener};
use klamm_security::Principal;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::connection_count::{TooManyConnections, connections_max};
use crate::connections::address_limits::AddressLimits;
use crate::connections::reset::Resetter;
use crate::connections::seat::{Client, Seat};
use crate::connections::{connection, handshake};
use crate::environment::{Environment, ExecutorStopped, TaskThread};
use crate::limits::ACCEPT_RETRY_MS;
use crate::security::authentication::Session;
use crate::security::connection_rates::Pacer;
use crate::security::peer::{ListenerRole, Peer};

/// Connections of a controller listener that may authenticate on the quorum thread at a time. Further ones do so on
/// the workers and move afterwards, so that a burst of handshakes causes no election.
const QUORUM_LOGINS_MAX: usize = 16;

/// A connection's slot in the count, which is freed when this is dropped.
pub(crate) struct ConnectionPermit {
    broker: Arc<Broker>,
    connection_id: u64,
    ip: IpAddr,
    is_limited: bool,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.broker.open_connections().remove(self.connection_id);
        self.broker.connections().leave(self.ip);
        if self.is_limited {
            self.broker.connections().give_back();
        }
    }
}

/// A listener as its connections know it. Each of them holds it, and so does the task that accepts them.
pub(crate) struct Entrance {
    pub(crate) name: Arc<str>,
    pub(crate) role: ListenerRole,
    /// Whether the node's `max.connections` holds for it.
    pub(crate) is_limited: bool,
    /// Loses its sender when the listener is removed. `None` if it cannot be.
    pub(crate) removal: Option<watch::Receiver<()>>,
}

impl Entrance {
    /// Waits until the listener is removed. The future does not count as a connection.
    pub(crate) fn removed(&self) -> impl Future<Output = ()> + use<> {
        let removal = self.removal.clone();
        async move {
            match removal {
                Some(mut removal) => _ = removal.changed().await,
                None => std::future::pending().await,
            }
        }
    }

    /// Waits until the listener has fewer connections than its own `max.connections`.
    async fn wait_for_room(self: &Arc<Self>, broker: &Broker) {
        let setting = format!("listener.name.{}.max.connections", self.name.to_lowercase());
        let limit = || broker.layers().text(&setting)?.trim().parse::<usize>().ok();
        let is_full = || limit().is_some_and(|limit| Arc::strong_count(self) > limit);

        if is_full() {
            tracing::warn!("new connections have to wait, because {setting} has been reached");
        }
        while is_full() {
            tokio::time::sleep(Duration::from_millis(ACCEPT_RETRY_MS)).await;
        }
    }
}

/// Accepts connections for ever. Where `max.connections` holds for the listener, a connection beyond it waits until
/// another ends.
pub(crate) async fn accept_all(
    broker: Arc<Broker>,
    mut listener: Box<dyn Listener>,
    entrance: Entrance,
) {
    let Entrance {
        role, is_limited, ..
    } = entrance;
    let name = entrance.name.clone();
    let entrance = Arc::new(entrance);

    let quorum_logins = Arc::new(Semaphore::new(QUORUM_LOGINS_MAX));
    let mut next_number = 0;
    let mut pacer = Pacer::new(&name, is_limited);
    let mut address_limits = AddressLimits::default();
    loop {
        match listener.accept().await {
            // The node is sick. A closed connection sends a client to the next broker; an open one would hang.
            Ok(accepted) if role == ListenerRole::Broker && broker.condition().is_closed() => {
                // Dropping the stream then sends a TCP reset, after which franz-go also moves on at once.
                if let Ok(stream) = accepted.attach(broker.socket_buffers()) {
                    Resetter::of(&stream).arm();
                }
            }
            Ok(accepted) => {
                // The pacer enforces the connection rates, and closes a connection whose address exceeds its own.
                let Some(accepted) = pacer
                    .admit(broker.security(), broker.connections(), accepted)
                    .await
                else {
                    continue;
                };

                let overrides = broker.config().max_connections_per_ip_overrides.clone();
                address_limits
                    .update(&overrides, &*broker.environment().network)
                    .await;

                entrance.wait_for_room(&broker).await;
                if is_limited {
                    // This waits for a free place under the node's `max.connections`, and takes it.
                    broker
                        .connections()
                        .place(|| connections_max(broker.environment(), &broker.config()))
                        .await;
                }
                let admitted = admit(&broker, accepted.peer, &address_limits, is_limited);
                hand_over(
                    &broker,
                    accepted,
                    admitted,
                    entrance.clone(),
                    next_number,
                    &quorum_logins,
                );
                next_number += 1;
            }
            Err(error) => {
                tracing::warn!("listener {name} cannot accept a connection: {error}");
                tokio::time::sleep(Duration::from_millis(ACCEPT_RETRY_MS)).await;
            }
        }
    }
}

/// Starts the task that serves an admitted connection. `number` counts the listener's connections, and spreads them
/// over the workers.
fn hand_over(
    broker: &Arc<Broker>,
    accepted: Accepted,
    admitted: Result<(u64, ConnectionPermit), TooManyConnections>,
    entrance: Arc<Entrance>,
    number: usize,
    quorum_logins: &Arc<Semaphore>,
) {
    let address = accepted.peer;
    let (connection_id, permit) = match admitted {
        Ok(admitted) => admitted,
        Err(refused) => return tracing::warn!("refused a connection from {address}: {refused}"),
    };

    let role = entrance.role;
    let security = broker.security().listener(&entrance.name);
    // While the workers hang in a disk, a spare thread serves the latest records to the followers.
    let is_on_spare_thread = role == ListenerRole::Broker && broker.condition().is_rescuing();
    let mut peer = Peer {
        connection_id,
        address,
        listener: entrance.name.clone(),
        role,
        is_enveloped: false,
        is_on_spare_thread,
        session: Session::begin(security.as_deref(), Principal::anonymous()),
        muted_until: Default::default(),
        is_hold_released: Default::default(),
        software: Default::default(),
        heartbeats_of: Default::default(),
        refused_first_batches: Default::default(),
        fetch_queue: Default::default(),
        meter: Default::default(),
    };

    // This lists the connection with its cutter, by which another thread can close it if its worker hangs.
    let note = move |broker: &Broker, peer: &Peer, cutter| {
        if role == ListenerRole::Broker {
            broker
                .open_connections()
                .insert(connection_id, peer.meter.clone(), cutter);
        }
    };
    // The worker may be stuck already, and never take the connection.
    let cutter = accepted.cutter();
    note(broker, &peer, cutter.clone());

    let has_login =
        peer.session.awaits_login() || security.is_some_and(|security| security.tls.is_some());
    let quorum_login = (role == ListenerRole::Controller && has_login)
        .then(|| quorum_logins.clone().try_acquire_owned().ok())
        .flatten();

    let broker = broker.clone();
    let thread = if is_on_spare_thread {
        TaskThread::Spare
    } else if role == ListenerRole::Controller && (!has_login || quorum_login.is_some()) {
        TaskThread::Quorum
    } else {
        broker.environment().worker_for(number, Instant::now())
    };
    broker
        .clone()
        .environment()
        .spawn(thread, move || async move {
            let seat = Seat {
                _permit: permit,
                entrance,
                number,
                thread,
                quorum_login,
            };
            // The send buffer is set once it is known that the peer is no follower.
            let sizes = klamm_net::SocketBuffers {
                send: None,
                ..broker.socket_buffers()
            };
            match accepted.attach(sizes) {
                Ok(stream) => {
                    // `attach` has bound the socket to this thread, and a kernel socket needs a new cutter after
                    // that.
                    note(&broker, &peer, stream.cutter().or(cutter));
                    // This does the TLS handshake if the listener has one, and returns `None` if that fails.
                    if let Some(stream) = handshake::secure(&broker, stream, &mut peer).await {
                        let peer = Arc::new(peer);
                        let hang_ups = broker.hang_ups();
                        connection::serve(
                            broker,
                            Client {
                                seat,
                                peer,
                                stream,
                                unread: Vec::new(),
                                hang_ups,
                            },
                        )
                        .await;
                    }
                }
                Err(error) => tracing::warn!("cannot serve the connection from {address}: {error}"),
            }
        });
}

fn admit(
    broker: &Arc<Broker>,
    address: SocketAddr,
    address_limits: &AddressLimits,
    is_limited: bool,
) -> Result<(u64, ConnectionPermit), TooManyConnections> {
    let config = broker.config();
    let ip = address.ip();
    let of_this_ip = address_limits.get(ip);
    let max_per_ip = of_this_ip.unwrap_or(config.max_connections_per_ip).max(0) as usize;

    let admitted = broker.connections().admit(ip, max_per_ip);
    if admitted.is_err() && is_limited {
        broker.connections().give_back();
    }
    let connection_id = admitted?;
    Ok((
        connection_id,
        ConnectionPermit {
            broker: broker.clone(),
            connection_id,
            ip,
            is_limited,
        },
    ))
}

/// Opens a listening socket with an error that names the listener and its address. A socket gets its
/// connections only while the thread runs that opened it, so the watch does that.
pub(crate) async fn open(
    environment: &Environment,
    name: &str,
    address: BindAddress,
    backlog: u32,
) -> Result<Box<dyn Listener>, ListenError> {
    let network = environment.network.clone();
    let (done, opened) = oneshot::channel();
    environment.spawn(TaskThread::Watch, move || async move {
        let opening = match address {
            BindAddress::Single(address) => network.listen(address, backlog),
            BindAddress::AllInterfaces { port } => network.listen_on_all_interfaces(port, backlog),
        };
        _ = done.send(opening.await);
    });

    let opened = opened
        .await
        .unwrap_or_else(|_| Err(io::Error::other(ExecutorStopped)));
    opened.map_err(|error| ListenError {
        name: name.to_owned(),
        address: address.reported(),
        error,
    })
}

/// Where a listener accepts connections.
#[derive(Debug, Clone, Copy)]
pub(crate) enum BindAddress {
    Single(SocketAddr),
    /// The listener has no host. As in Kafka, it accepts both IPv4 and IPv6.
    AllInterfaces {
        port: u16,
    },
}

impl BindAddress {
    /// Returns the address for logs, and for the services inside this node. All interfaces are `0.0.0.0`, because
    /// IPv4 loopback works even on a machine that has IPv6 disabled.
    pub(crate) fn reported(self) -> SocketAddr {
        match self {
            Self::Single(address) => address,
            Self::AllInterfaces { port } => (Ipv4Addr::UNSPECIFIED, port).into(),
        }
    }
}

/// A listener cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("listener {name} cannot listen on {address}: {error}")]
pub struct ListenError {
    name: String,
    address: SocketAddr,
    error: io::Error,
}

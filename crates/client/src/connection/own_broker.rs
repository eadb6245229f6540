//! Lets the clients inside a node's process reach that node, whichever address it advertises.
//!
//! A container advertises the port that its host has published, and nothing listens there inside the container.
//! Only the socket's address is replaced, so TLS still checks the advertised name.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use klamm_net::{BoxFuture, Listener, Network, Stream};
use parking_lot::RwLock;

/// The listeners of the node in this process. It is empty in any other program.
static OWN_LISTENERS: RwLock<Vec<OwnListener>> = RwLock::new(Vec::new());

struct OwnListener {
    advertised_host: String,
    advertised_port: u16,
    socket: SocketAddr,
}

/// Tells all clients of this process that the listener which advertises `host` and `port` is bound to `socket`.
pub fn note_own_listener(host: &str, port: u16, mut socket: SocketAddr) {
    if socket.ip().is_unspecified() {
        socket.set_ip(match socket {
            SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }

    let mut listeners = OWN_LISTENERS.write();
    listeners.retain(|known| !known.advertises(host, port));
    listeners.push(OwnListener {
        advertised_host: host.to_owned(),
        advertised_port: port,
        socket,
    });
}

impl OwnListener {
    fn advertises(&self, host: &str, port: u16) -> bool {
        self.advertised_port == port && self.advertised_host == host
    }
}

fn own_socket(host: &str, port: u16) -> Option<SocketAddr> {
    let listeners = OWN_LISTENERS.read();
    let own = listeners.iter().find(|own| own.advertises(host, port))?;
    Some(own.socket)
}

/// A network that knows the listeners of this process.
pub(super) struct WithOwnBroker<'n>(pub(super) &'n dyn Network);

impl Network for WithOwnBroker<'_> {
    fn listen(
        &self,
        address: SocketAddr,
        backlog: u32,
    ) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        self.0.listen(address, backlog)
    }

    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        self.0.resolve(host, port)
    }

    fn dial<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Stream>> {
        let Some(socket) = own_socket(host, port) else {
            return self.0.dial(host, port);
        };

        Box::pin(async move {
            // An address that may work is tried first, since ACLs and quotas can name the host that a client comes from.
            if socket.port() == port
                && let Ok(stream) = self.0.dial(host, port).await
            {
                return Ok(stream);
            }
            self.0.dial(&socket.ip().to_string(), socket.port()).await
        })
    }

    fn is_looking_up(&self, host: &str) -> bool {
        self.0.is_looking_up(host)
    }

    fn host_name(&self) -> Option<String> {
        self.0.host_name()
    }
}

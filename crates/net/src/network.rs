//! The seam to the network: listening and dialling, for real or in a simulation.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::resolver::{self, resolve};
use crate::{Cutter, Stream};

/// A future behind the seam.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Where connections come from and go to.
pub trait Network: Send + Sync {
    /// Opens a listening socket. Port 0 picks a free one.
    ///
    /// # Errors
    /// Those of the socket: the address is taken, is not ours, may not be used.
    fn listen(&self, address: SocketAddr, backlog: u32) -> BoxFuture<'_, io::Result<Box<dyn Listener>>>;

    /// A host's addresses.
    ///
    /// # Errors
    /// When the name is not known, or cannot be looked up.
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;

    /// Opens a connection to a host by name or address, trying its addresses in turn.
    ///
    /// # Errors
    /// Those of the last address tried, or of the look-up.
    fn dial<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Stream>>;

    /// Returns whether a dial of this host waits for the look-up of its name, and so has not tried the host yet.
    fn is_looking_up(&self, _host: &str) -> bool {
        false
    }

    /// The name that this machine has among others; none where it has no name of its own.
    fn host_name(&self) -> Option<String> {
        None
    }
}

/// A listening socket.
pub trait Listener: Send {
    /// Waits for the next connection.
    ///
    /// # Errors
    /// Those of the socket; some of them (no descriptors left) pass.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Accepted>>;

    /// The address it listens on.
    ///
    /// # Errors
    /// Those of the socket.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// A connection that was accepted, not yet bound to the thread that will serve it.
pub struct Accepted {
    /// The peer's address.
    pub peer: SocketAddr,
    stream: Unattached,
}

enum Unattached {
    Tcp(Arc<std::net::TcpStream>),
    Other(Stream, Option<Cutter>),
}

impl Accepted {
    /// A connection that any thread can serve.
    pub fn new(peer: SocketAddr, stream: Stream) -> Self {
        Self { peer, stream: Unattached::Other(stream, None) }
    }

    /// The same for one that another thread can end.
    pub fn with_cutter(peer: SocketAddr, stream: Stream, cutter: Cutter) -> Self {
        Self { peer, stream: Unattached::Other(stream, Some(cutter)) }
    }

    /// Returns a cutter. That of a kernel socket works until [`Accepted::attach`].
    pub fn cutter(&self) -> Option<Cutter> {
        match &self.stream {
            Unattached::Tcp(socket) => Some(Cutter::of_socket(Arc::downgrade(socket))),
            Unattached::Other(_, cutter) => cutter.clone(),
        }
    }

    /// Makes the connection one of the current thread's: its readiness is watched by this thread's runtime.
    ///
    /// # Errors
    /// Those of the runtime's poller, or of setting the buffer sizes.
    pub fn attach(self, buffers: SocketBuffers) -> io::Result<Stream> {
        match self.stream {
            Unattached::Tcp(socket) => {
                buffers.apply(&socket)?;
                let socket = Arc::try_unwrap(socket).or_else(|being_cut| being_cut.try_clone())?;
                Ok(Stream::Tcp(Arc::new(TcpStream::from_std(socket)?)))
            }
            Unattached::Other(stream, _) => Ok(stream),
        }
    }
}

/// Sizes of a socket's kernel buffers in bytes; none leaves it to the kernel, which adapts them to the
/// connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SocketBuffers {
    /// What may be sent and not yet acknowledged.
    pub send: Option<usize>,
    /// What may be received and not yet read.
    pub receive: Option<usize>,
}

impl SocketBuffers {
    fn apply(self, socket: &std::net::TcpStream) -> io::Result<()> {
        if let Some(bytes) = self.send {
            rustix::net::sockopt::set_socket_send_buffer_size(socket, bytes)?;
        }
        if let Some(bytes) = self.receive {
            rustix::net::sockopt::set_socket_recv_buffer_size(socket, bytes)?;
        }
        Ok(())
    }
}

/// Makes the kernel end a connection whose peer takes none of the sent bytes for `limit`. Only Linux can.
///
/// # Errors
/// Those of the socket.
pub fn limit_blocked_writes(socket: &TcpStream, limit: std::time::Duration) -> io::Result<()> {
    klamm_system::limit_blocked_writes(rustix::fd::AsFd::as_fd(socket), limit)
}

/// What Linux calls a machine that nobody has named.
#[cfg(unix)]
const UNNAMED: &str = "(none)";

/// The kernel's TCP.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpNetwork;

impl Network for TcpNetwork {
    fn listen(&self, address: SocketAddr, backlog: u32) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            Ok(Box::new(socket.listen(backlog)?) as Box<dyn Listener>)
        })
    }

    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(resolve(host, port))
    }

    fn dial<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move {
            let socket = TcpStream::connect(resolve(host, port).await?.as_slice()).await?;
            socket.set_nodelay(true)?;
            Ok(Stream::Tcp(Arc::new(socket)))
        })
    }

    fn is_looking_up(&self, host: &str) -> bool {
        resolver::is_looking_up(host)
    }

    #[cfg(unix)]
    fn host_name(&self) -> Option<String> {
        let system = rustix::system::uname();
        let name = system.nodename().to_str().ok()?;
        (!name.is_empty() && name != UNNAMED).then(|| name.to_owned())
    }
}

impl Listener for TcpListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Accepted>> {
        Box::pin(async move {
            let (socket, peer) = TcpListener::accept(self).await?;
            socket.set_nodelay(true)?;
            Ok(Accepted { peer, stream: Unattached::Tcp(Arc::new(socket.into_std()?)) })
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        TcpListener::local_addr(self)
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[tokio::test]
    async fn a_connection_that_nobody_serves_can_be_cut_before_and_after_it_is_attached() {
        let mut listener = TcpNetwork.listen(([127, 0, 0, 1], 0).into(), 8).await.unwrap();
        for is_attached in [false, true] {
            let mut client =
                TcpNetwork.dial("127.0.0.1", listener.local_addr().unwrap().port()).await.unwrap();
            let accepted = listener.accept().await.unwrap();
            let (cutter, _kept) = match is_attached {
                false => (accepted.cutter(), Err(accepted)),
                true => {
                    let stream = accepted.attach(SocketBuffers::default()).unwrap();
                    (stream.cutter(), Ok(stream))
                }
            };
            cutter.unwrap().cut();
            assert_eq!(std::future::poll_fn(|cx| client.poll_read(cx, &mut [0])).await.unwrap(), 0);
        }
    }

    #[test]
    fn the_machines_name_is_the_systems() {
        let output = Command::new("uname").arg("-n").output().expect("every system has uname");
        let name = String::from_utf8(output.stdout).expect("the name is text");
        assert_eq!(TcpNetwork.host_name().unwrap_or_else(|| UNNAMED.to_owned()), name.trim());
    }
}

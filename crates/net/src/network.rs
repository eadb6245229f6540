//! The seam to the network: listening and dialling, for real or in a simulation.

use std::future::{Future, poll_fn};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::resolver::{self, resolve};
use crate::{Cutter, Stream};

/// The next address of a host is tried as well if the earlier ones have been silent for so long (RFC 8305).
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

/// A future behind the seam.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Where connections come from and go to.
pub trait Network: Send + Sync {
    /// Opens a listening socket. Port 0 picks a free one.
    ///
    /// # Errors
    /// Those of the socket: the address is taken, is not ours, may not be used.
    fn listen(
        &self,
        address: SocketAddr,
        backlog: u32,
    ) -> BoxFuture<'_, io::Result<Box<dyn Listener>>>;

    /// Opens a listening socket on all interfaces, for every IP version that the network has.
    ///
    /// # Errors
    /// As for [`Network::listen`].
    fn listen_on_all_interfaces(
        &self,
        port: u16,
        backlog: u32,
    ) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        self.listen((Ipv4Addr::UNSPECIFIED, port).into(), backlog)
    }

    /// Returns a host's addresses.
    ///
    /// # Errors
    /// When the name is not known, or cannot be looked up.
    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;

    /// Opens a connection to a host by name or address, trying its addresses in turn. A silent one does not hold up the next.
    ///
    /// # Errors
    /// Those of the last address tried, or of the look-up.
    fn dial<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Stream>>;

    /// Returns whether a dial of this host waits for the look-up of its name, and so has not tried the host yet.
    fn is_looking_up(&self, _host: &str) -> bool {
        false
    }

    /// Returns this machine's host name; `None` if it has none of its own.
    fn host_name(&self) -> Option<String> {
        None
    }
}

/// A listening socket.
pub trait Listener: Send {
    /// Waits for the next connection.
    ///
    /// # Errors
    /// Those of the socket. Some are transient, such as a lack of descriptors.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Accepted>>;

    /// Returns the address that it listens on.
    ///
    /// # Errors
    /// Those of the socket.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// A connection that was accepted, not yet bound to the thread that will serve it.
pub struct Accepted {
    /// The peer's address.
    pub peer: SocketAddr,
    stream: UnattachedStream,
}

enum UnattachedStream {
    Tcp(Arc<std::net::TcpStream>),
    Other(Stream, Option<Cutter>),
}

impl Accepted {
    /// Returns a connection that any thread can serve.
    pub fn new(peer: SocketAddr, stream: Stream) -> Self {
        Self {
            peer,
            stream: UnattachedStream::Other(stream, None),
        }
    }

    /// Returns a connection that any thread can serve, and that another thread can end.
    pub fn with_cutter(peer: SocketAddr, stream: Stream, cutter: Cutter) -> Self {
        Self {
            peer,
            stream: UnattachedStream::Other(stream, Some(cutter)),
        }
    }

    /// Returns a cutter. That of a kernel socket works until [`Accepted::attach`].
    pub fn cutter(&self) -> Option<Cutter> {
        match &self.stream {
            UnattachedStream::Tcp(socket) => Some(Cutter::of_socket(Arc::downgrade(socket))),
            UnattachedStream::Other(_, cutter) => cutter.clone(),
        }
    }

    /// Makes the connection one of the current thread's: its readiness is watched by this thread's runtime.
    ///
    /// # Errors
    /// Those of the runtime's poller, or of setting the buffer sizes.
    pub fn attach(self, buffers: SocketBuffers) -> io::Result<Stream> {
        match self.stream {
            UnattachedStream::Tcp(socket) => {
                buffers.apply(&socket)?;
                let socket = Arc::try_unwrap(socket).or_else(|being_cut| being_cut.try_clone())?;
                Ok(Stream::Tcp(Arc::new(TcpStream::from_std(socket)?)))
            }
            UnattachedStream::Other(stream, _) => Ok(stream),
        }
    }
}

/// Sizes of a socket's kernel buffers in bytes. `None` leaves a size to the kernel, which adapts it
/// to the connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SocketBuffers {
    /// The bytes that may be sent and not yet acknowledged.
    pub send: Option<usize>,
    /// The bytes that may be received and not yet read.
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

/// Fixes the size of a socket's send buffer. The kernel then no longer adapts it to the connection.
///
/// # Errors
/// Those of the socket.
pub fn fix_send_buffer(socket: &TcpStream, bytes: usize) -> io::Result<()> {
    Ok(rustix::net::sockopt::set_socket_send_buffer_size(
        socket, bytes,
    )?)
}

/// Makes the kernel end a connection whose peer takes none of the sent bytes for `limit`. Only Linux can.
///
/// # Errors
/// Those of the socket.
pub fn limit_blocked_writes(socket: &TcpStream, limit: Duration) -> io::Result<()> {
    klamm_system::limit_blocked_writes(rustix::fd::AsFd::as_fd(socket), limit)
}

/// The host name that Linux gives a machine without one.
#[cfg(unix)]
const UNNAMED: &str = "(none)";

/// The kernel's TCP.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpNetwork;

impl Network for TcpNetwork {
    fn listen(
        &self,
        address: SocketAddr,
        backlog: u32,
    ) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let socket = if address.is_ipv4() {
                TcpSocket::new_v4()?
            } else {
                TcpSocket::new_v6()?
            };
            Ok(Box::new(bind(socket, address, backlog)?) as Box<dyn Listener>)
        })
    }

    fn listen_on_all_interfaces(
        &self,
        port: u16,
        backlog: u32,
    ) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(
            async move { Ok(Box::new(bind_all_interfaces(port, backlog)?) as Box<dyn Listener>) },
        )
    }

    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(resolve(host, port))
    }

    fn dial<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move {
            let socket = connect_to_any(resolve(host, port).await?).await?;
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

/// Opens a socket that accepts IPv4 and IPv6 on all interfaces, or only IPv4 if IPv6 is unavailable.
///
/// # Errors
/// Those of the IPv4 socket.
///
/// # Panics
/// Outside a Tokio runtime.
pub fn bind_all_interfaces(port: u16, backlog: u32) -> io::Result<TcpListener> {
    let dual_stack = TcpSocket::new_v6().and_then(|socket| {
        // The default depends on the operating system, and on `net.ipv6.bindv6only`.
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
        bind(socket, (Ipv6Addr::UNSPECIFIED, port).into(), backlog)
    });

    dual_stack.or_else(|error| {
        let address = (Ipv4Addr::UNSPECIFIED, port).into();
        let listener = bind(TcpSocket::new_v4()?, address, backlog)?;
        if error.kind() == io::ErrorKind::AddrInUse {
            tracing::warn!(
                "port {port} accepts only IPv4 connections, because another socket already uses it for IPv6"
            );
        }
        Ok(listener)
    })
}

fn bind(socket: TcpSocket, address: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    socket.set_reuseaddr(true)?;
    // Accepted connections inherit this. As in Kafka, the kernel's settings decide when probes are sent.
    socket.set_keepalive(true)?;
    socket.bind(address)?;
    socket.listen(backlog)
}

/// Returns the first connection that opens. Each address is tried when those before it have failed
/// or been silent for [`NEXT_ADDRESS_AFTER`].
/// `addresses` must not be empty. If all fail, it returns the last error.
async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    if let [only] = addresses[..] {
        return TcpStream::connect(only).await;
    }

    let mut addresses = addresses.into_iter();
    let mut attempts = Vec::new();
    loop {
        if let Some(address) = addresses.next() {
            attempts.push(Box::pin(TcpStream::connect(address)));
        }

        // The result is `None` if the pause ends before any attempt.
        let mut pause = pin!(tokio::time::sleep(NEXT_ADDRESS_AFTER));
        let ended = poll_fn(|cx| {
            for at in 0..attempts.len() {
                if let Poll::Ready(outcome) = attempts[at].as_mut().poll(cx) {
                    drop(attempts.remove(at));
                    return Poll::Ready(Some(outcome));
                }
            }
            if addresses.len() > 0 {
                pause.as_mut().poll(cx).map(|()| None)
            } else {
                Poll::Pending
            }
        });

        match ended.await {
            Some(Err(_)) if !attempts.is_empty() || addresses.len() > 0 => {}
            Some(outcome) => return outcome,
            None => {}
        }
    }
}

impl Listener for TcpListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Accepted>> {
        Box::pin(async move {
            let (socket, mut peer) = TcpListener::accept(self).await?;
            // A dual-stack socket reports an IPv4 client as `::ffff:a.b.c.d`.
            peer.set_ip(peer.ip().to_canonical());
            socket.set_nodelay(true)?;
            Ok(Accepted {
                peer,
                stream: UnattachedStream::Tcp(Arc::new(socket.into_std()?)),
            })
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
        let mut listener = TcpNetwork
            .listen(([127, 0, 0, 1], 0).into(), 8)
            .await
            .unwrap();
        for is_attached in [false, true] {
            let mut client = TcpNetwork
                .dial("127.0.0.1", listener.local_addr().unwrap().port())
                .await
                .unwrap();
            let accepted = listener.accept().await.unwrap();
            let (cutter, _kept) = match is_attached {
                false => (accepted.cutter(), Err(accepted)),
                true => {
                    let stream = accepted.attach(SocketBuffers::default()).unwrap();
                    (stream.cutter(), Ok(stream))
                }
            };
            cutter.unwrap().cut();
            assert_eq!(
                poll_fn(|cx| client.poll_read(cx, &mut [0])).await.unwrap(),
                0
            );
        }
    }

    #[cfg(unix)]
    #[tokio::test]
    async fn accepted_connections_have_tcp_keepalive() {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut listener = TcpNetwork.listen(any, 8).await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        let UnattachedStream::Tcp(socket) = listener.accept().await.unwrap().stream else {
            panic!("it is a kernel socket");
        };
        assert!(rustix::net::sockopt::socket_keepalive(&*socket).unwrap());
    }

    #[tokio::test]
    async fn a_silent_or_refusing_address_does_not_hide_the_next() {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let (full, open) = (
            TcpNetwork.listen(any, 0).await.unwrap(),
            TcpNetwork.listen(any, 8).await.unwrap(),
        );
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind(any).unwrap();
        let [full, open, closed] =
            [full.local_addr(), open.local_addr(), closed.local_addr()].map(Result::unwrap);
        // Linux drops the attempts behind this one, which fills the backlog.
        let _first = TcpStream::connect(full).await.unwrap();
        assert_eq!(
            connect_to_any(vec![closed, full, open])
                .await
                .unwrap()
                .peer_addr()
                .unwrap(),
            open
        );
        let refused = connect_to_any(vec![closed, closed]).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[test]
    fn a_connection_outlives_the_runtime_that_it_has_left() {
        let runtime = || {
            tokio::runtime::Builder::new_current_thread()
                .enable_io()
                .build()
                .unwrap()
        };
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (first, second) = (runtime(), runtime());
        let mut stream = first
            .block_on(TcpNetwork.dial("127.0.0.1", listener.local_addr().unwrap().port()))
            .unwrap();
        let (mut peer, _) = listener.accept().unwrap();
        io::Write::write_all(&mut peer, b"before").unwrap();
        second
            .block_on(async { stream.move_to_this_thread() })
            .unwrap();
        drop(first);
        let mut read = [0; 8];
        let count = second
            .block_on(poll_fn(|cx| stream.poll_read(cx, &mut read)))
            .unwrap();
        assert_eq!(&read[..count], b"before");
        stream.cutter().unwrap().cut();
        assert_eq!(io::Read::read(&mut peer, &mut read).unwrap(), 0);
    }

    #[test]
    fn the_machines_name_is_the_systems() {
        let output = Command::new("uname")
            .arg("-n")
            .output()
            .expect("every system has uname");
        let name = String::from_utf8(output.stdout).expect("the name is text");
        assert_eq!(
            TcpNetwork.host_name().unwrap_or_else(|| UNNAMED.to_owned()),
            name.trim()
        );
    }
}

//! Names instead of addresses: every socket is one on loopback with a free port, and a name leads to it.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use klamm_net::{BoxFuture, Listener, Network, Stream, TcpNetwork};

use super::client::{framed, read_frame};

/// The network of a cluster. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Names {
    sockets: Arc<Mutex<BTreeMap<SocketAddr, SocketAddr>>>,
    dialled: Arc<Mutex<Vec<SocketAddr>>>,
    unreachable: Arc<Mutex<Vec<SocketAddr>>>,
}

impl Names {
    /// The socket that stands for a node's port.
    pub(super) fn real(&self, host: &str, port: u16) -> Option<SocketAddr> {
        self.sockets
            .lock()
            .unwrap()
            .get(&named(host, port))
            .copied()
    }

    /// Refuses connections to a host that has ended. Another test's node may get its real ports.
    pub(super) fn forget(&self, host: &str) {
        let ended = named(host, 0).ip();
        let mut sockets = self.sockets.lock().unwrap();
        sockets.retain(|name, _| name.ip() != ended);
    }

    /// From now on nodes that dial this port get no sign of whether anybody listens.
    pub(super) fn make_unreachable(&self, host: &str, port: u16) {
        self.unreachable.lock().unwrap().push(named(host, port));
    }

    /// Leads the name of a port that listens to a relay, which shows `inspect` each request before it goes on.
    pub(super) fn intercept(
        &self,
        host: &str,
        port: u16,
        inspect: impl Fn(&[u8]) + Clone + Send + 'static,
    ) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let real = self
            .sockets
            .lock()
            .unwrap()
            .insert(named(host, port), listener.local_addr().unwrap());
        let real = real.expect("it has listened");
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (Ok(server), inspect) = (TcpStream::connect(real), inspect.clone()) else {
                    continue;
                };
                thread::spawn(move || relay(&client, &server, inspect));
            }
        });
    }

    /// How often nodes have connected to a node's port.
    pub(super) fn dialled(&self, host: &str, port: u16) -> usize {
        let address = named(host, port);
        self.dialled
            .lock()
            .unwrap()
            .iter()
            .filter(|dialled| **dialled == address)
            .count()
    }
}

/// Passes requests and answers on until either side closes its connection.
fn relay(mut client: &TcpStream, mut server: &TcpStream, inspect: impl Fn(&[u8])) {
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    thread::scope(|scope| {
        scope.spawn(move || {
            let _ = io::copy(&mut server, &mut client);
            let _ = client.shutdown(Shutdown::Both);
        });
        let mut pass_request = || {
            let request = read_frame(client)?;
            inspect(&request);
            server.write_all(&framed(&request))
        };
        while pass_request().is_ok() {}
        let _ = server.shutdown(Shutdown::Both);
    });
}

/// `node7` is 10.0.0.7. No other name exists.
///
/// Nodes look up every registered host in the background, also one that a test has made up. That must fail as it
/// does at a name server, and not end the process.
fn look_up(host: &str, port: u16) -> io::Result<SocketAddr> {
    let number = host
        .trim_start_matches("node")
        .parse()
        .map_err(|_| io::Error::new(io::ErrorKind::NotFound, format!("{host} is not known")))?;
    Ok(SocketAddr::new(
        IpAddr::V4(Ipv4Addr::new(10, 0, 0, number)),
        port,
    ))
}

/// Returns the address of a node that a test names.
fn named(host: &str, port: u16) -> SocketAddr {
    look_up(host, port).expect("a host is called node and its number")
}

impl Network for Names {
    fn listen(
        &self,
        address: SocketAddr,
        backlog: u32,
    ) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener = TcpNetwork
                .listen((Ipv4Addr::LOCALHOST, 0).into(), backlog)
                .await?;
            self.sockets
                .lock()
                .unwrap()
                .insert(address, listener.local_addr()?);
            Ok(listener)
        })
    }

    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async move { Ok(vec![look_up(host, port)?]) })
    }

    fn dial<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move {
            let address = look_up(host, port)?;
            self.dialled.lock().unwrap().push(address);
            if self.unreachable.lock().unwrap().contains(&address) {
                return Err(io::ErrorKind::HostUnreachable.into());
            }
            let real = self
                .real(host, port)
                .ok_or(io::ErrorKind::ConnectionRefused)?;
            TcpNetwork.dial(&real.ip().to_string(), real.port()).await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_host_that_is_no_node_is_not_found() {
        let names = Names::default();
        let resolved = names.resolve("127.0.0.1", 9092).await;
        assert_eq!(resolved.unwrap_err().kind(), io::ErrorKind::NotFound);

        let refusal = names.dial("127.0.0.1", 9092).await.err().unwrap();
        assert_eq!(refusal.kind(), io::ErrorKind::NotFound);
    }
}

//! TLS for the load generators.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use rustls::{ClientConfig, ClientConnection, Stream};

/// rustls reads 4 KiB at a time, which would make the driver the bottleneck.
const READ_BYTES: usize = 256 << 10;

/// A listener, and how to secure connections to it.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    pub(crate) tls: Option<Arc<ClientConfig>>,
}

/// The TLS session of a blocking socket.
pub(super) struct Session {
    connection: ClientConnection,
    socket: BufReader<TcpStream>,
}

impl Session {
    pub(super) fn begin(config: Arc<ClientConfig>, mut socket: TcpStream) -> io::Result<Self> {
        let connection = ClientConnection::new(config, socket.peer_addr()?.ip().into());
        let mut connection = connection.map_err(io::Error::other)?;
        connection.complete_io(&mut socket)?;
        Ok(Self {
            connection,
            socket: BufReader::with_capacity(READ_BYTES, socket),
        })
    }

    pub(super) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut stream = Stream::new(&mut self.connection, self.socket.get_mut());
        stream.write_all(bytes)?;
        stream.flush()
    }

    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.connection.wants_read() && self.connection.read_tls(&mut self.socket)? > 0 {
            self.connection
                .process_new_packets()
                .map_err(io::Error::other)?;
        }
        self.connection.reader().read(buffer)
    }
}

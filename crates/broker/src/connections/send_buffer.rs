//! `socket.send.buffer.bytes`, which applies to every connection but a follower's.
//!
//! A fixed buffer lets only so many bytes through in a round trip, and cannot be given back to the kernel's tuning. So it
//! is set at the first answer behind the login, when a follower has sent its first Fetch.

use std::io;

use klamm_net::Stream;
use klamm_protocol::ApiKey;

/// The size that a connection's send buffer may still get.
pub(super) struct SendBuffer {
    bytes: Option<usize>,
}

impl SendBuffer {
    /// With `None`, the kernel sizes the buffer.
    pub(super) fn new(bytes: Option<usize>) -> Self {
        Self { bytes }
    }

    /// Sets the size if this answer is the first behind the login, and goes to no follower.
    pub(super) fn prepare(
        &mut self,
        stream: &Stream,
        answered: ApiKey,
        is_follower: bool,
    ) -> io::Result<()> {
        let is_login = matches!(
            answered,
            ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
        );
        if let Some(bytes) = self.bytes.take_if(|_| !is_login)
            && !is_follower
            && let Some(socket) = stream.socket()
        {
            klamm_net::fix_send_buffer(socket, bytes)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};
    use std::sync::Arc;

    use tokio::net::{TcpSocket, TcpStream};

    use super::*;

    /// Returns whether the kernel's size of a socket's buffer has changed, after a login and then after a Fetch.
    fn is_resized(is_follower: bool) -> [bool; 2] {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let socket = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        socket.set_nonblocking(true).unwrap();
        let same_socket = TcpSocket::from_std_stream(socket.try_clone().unwrap());
        let stream = Stream::Tcp(Arc::new(TcpStream::from_std(socket).unwrap()));
        let tuned_bytes = same_socket.send_buffer_size().unwrap();

        // During its login a follower is not known as one.
        let answers = [
            (ApiKey::SaslAuthenticate, false),
            (ApiKey::Fetch, is_follower),
        ];
        let mut buffer = SendBuffer::new(Some(5000));
        answers.map(|(answered, is_follower)| {
            buffer.prepare(&stream, answered, is_follower).unwrap();
            same_socket.send_buffer_size().unwrap() != tuned_bytes
        })
    }

    #[tokio::test]
    async fn a_consumer_gets_the_size_after_its_login() {
        assert_eq!(is_resized(false), [false, true]);
    }

    #[tokio::test]
    async fn a_follower_keeps_the_kernels_tuning() {
        assert_eq!(is_resized(true), [false, false]);
    }
}

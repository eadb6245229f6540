//! Ends a connection with a reset, so that the client tries another broker at once.
//!
//! franz-go takes an orderly end before its first answer for a mistake in its TLS or SASL settings, and asks for
//! metadata again only after five seconds. It repeats a request at the next broker after a reset.

use std::io;
use std::sync::{Arc, Weak};

use klamm_net::Stream;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The kernel socket under a stream, if it has one.
pub(super) struct Resetter(Weak<TcpStream>);

impl Resetter {
    pub(super) fn of(stream: &Stream) -> Self {
        Self(stream.socket().map(Arc::downgrade).unwrap_or_default())
    }

    /// Makes dropping the stream a reset. The drop has to follow without an await in between.
    pub(super) fn arm(&self) {
        let Some(socket) = self.0.upgrade() else {
            return;
        };
        let _ = socket.set_zero_linger();
        // TLS announces an orderly end when it is dropped, unless the socket counts as full.
        let _ = socket.try_io(Interest::WRITABLE, || {
            Err::<(), _>(io::ErrorKind::WouldBlock.into())
        });
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::{Context, Waker};

    use klamm_net::{Network, SocketBuffers, TcpNetwork};

    use super::*;

    #[tokio::test]
    async fn the_client_sees_a_reset_and_no_last_words() {
        let mut listener = TcpNetwork
            .listen(([127, 0, 0, 1], 0).into(), 8)
            .await
            .unwrap();
        let mut client = TcpNetwork
            .dial("127.0.0.1", listener.local_addr().unwrap().port())
            .await
            .unwrap();
        let mut stream = listener
            .accept()
            .await
            .unwrap()
            .attach(SocketBuffers::default())
            .unwrap();
        poll_fn(|cx| stream.poll_write(cx, b"a", false))
            .await
            .unwrap();
        assert_eq!(
            poll_fn(|cx| client.poll_read(cx, &mut [0; 8]))
                .await
                .unwrap(),
            1
        );

        Resetter::of(&stream).arm();
        let _ = stream.poll_write(&mut Context::from_waker(Waker::noop()), b"bye", false);
        drop(stream);
        let error = poll_fn(|cx| client.poll_read(cx, &mut [0; 8]))
            .await
            .unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
}

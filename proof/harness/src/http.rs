//! HTTP requests that an ordinary client would not send.

use std::io::ErrorKind;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A server ends a stalled request after a while. If each waited for the previous one's response, a busy machine
/// would never have enough of them at once.
const REQUESTS_AT_ONCE: usize = 32;

const CONTINUE: &str = "HTTP/1.1 100 Continue\r\n\r\n";

/// Starts requests that never send their body, until the server responds with 429. Returns the open connections.
///
/// # Panics
/// If the server accepts more than `accepted_max` of them, or responds with another status.
pub async fn stall_until_rejected(
    address: &str,
    path: &str,
    authorization: &str,
    accepted_max: usize,
) -> Vec<TcpStream> {
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: {authorization}\r\nContent-Length: 2\r\n\
         Expect: 100-continue\r\n\r\n"
    );
    let mut stalled = Vec::new();
    loop {
        let mut sockets = Vec::new();
        for _ in 0..REQUESTS_AT_ONCE {
            let mut socket = TcpStream::connect(address).await.unwrap();
            socket.write_all(head.as_bytes()).await.unwrap();
            sockets.push(socket);
        }

        let mut is_rejected = false;
        for mut socket in sockets {
            let mut response = [0; CONTINUE.len()];
            socket.read_exact(&mut response).await.unwrap();
            match str::from_utf8(&response) {
                Ok(CONTINUE) => stalled.push(socket),
                Ok(other) if other.starts_with("HTTP/1.1 429") => is_rejected = true,
                other => panic!("{address} responded with {other:?}"),
            }
        }
        if stalled.len() > accepted_max {
            stalled.retain(is_still_stalled);
        }
        assert!(
            stalled.len() <= accepted_max,
            "{address} accepted {} requests",
            stalled.len()
        );
        if is_rejected {
            return stalled;
        }
    }
}

/// Whether the server has neither responded to the request nor closed its connection.
fn is_still_stalled(socket: &TcpStream) -> bool {
    socket
        .try_read(&mut [0])
        .is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

//! HTTP requests that an ordinary client would not send.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A server ends a stalled request after a while. If each waited for the previous one's response, a busy machine
/// would never have enough of them at once.
const REQUESTS_AT_ONCE: usize = 32;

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
            let mut status = [0; 12];
            socket.read_exact(&mut status).await.unwrap();
            match str::from_utf8(&status) {
                Ok("HTTP/1.1 100") => stalled.push(socket),
                Ok("HTTP/1.1 429") => is_rejected = true,
                other => panic!("{address} responded with {other:?}"),
            }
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

//! Bytes through a TLS stream.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Waker};

use klamm_net::tls::{TlsAcceptor, TlsConnector};
use klamm_net::{Outbound, Stream};

use crate::{connect, usual};

#[tokio::test]
async fn a_slow_reader_holds_the_writer_back_and_gets_every_byte() {
    let (server, client) = connect(&usual(), &usual()).await;
    let (mut server, mut client) = (server.unwrap().0, client.unwrap());
    let bytes: Vec<u8> = (0..250_000_u32).flat_map(u32::to_le_bytes).collect();
    let mut outbound = Outbound::default();
    outbound.push_bytes(&bytes);
    assert!(
        outbound
            .poll_send(&mut server, &mut Context::from_waker(Waker::noop()))
            .is_pending()
    );
    assert!(bytes.len() - outbound.pending_bytes() <= 192 * 1024 && server.has_unsent());

    let send = async move {
        poll_fn(|cx| outbound.poll_send(&mut server, cx))
            .await
            .unwrap()
    };
    let mut received = Vec::new();
    let receive = async {
        for size in [1, 4, 16_384, 100, 70_000, 5].into_iter().cycle() {
            let mut buffer = vec![0; size];
            match poll_fn(|cx| client.poll_read(cx, &mut buffer))
                .await
                .unwrap()
            {
                0 => break,
                count => received.extend_from_slice(&buffer[..count]),
            }
        }
    };
    tokio::join!(send, receive);
    assert!(received == bytes);
}

async fn send(stream: &mut Stream, bytes: &[u8]) {
    let mut outbound = Outbound::default();
    outbound.push_bytes(bytes);
    poll_fn(|cx| outbound.poll_send(stream, cx)).await.unwrap();
}

async fn receive(stream: &mut Stream, length: usize) -> Vec<u8> {
    let (mut bytes, mut filled) = (vec![0; length], 0);
    while filled < length {
        let count = poll_fn(|cx| stream.poll_read(cx, &mut bytes[filled..]))
            .await
            .unwrap();
        assert!(count > 0, "the stream ends after {filled} bytes");
        filled += count;
    }
    bytes
}

#[test]
fn a_session_moves_to_another_runtime_with_the_bytes_that_it_has_not_handed_out() {
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    };
    let (acceptor, connector) = (
        TlsAcceptor::new(&usual()).unwrap(),
        TlsConnector::new(&usual()).unwrap(),
    );
    let first = runtime();
    let (mut server, mut client) = first.block_on(async {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = tokio::net::TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        let far = listener.accept().await.unwrap().0;
        let (near, far) = (Stream::Tcp(Arc::new(near)), Stream::Tcp(Arc::new(far)));
        let (server, client) =
            tokio::join!(acceptor.accept(far), connector.connect(near, "localhost"));
        let (mut server, mut client) = (server.unwrap().0, client.unwrap());
        send(&mut client, b"one record").await;
        assert_eq!(receive(&mut server, 3).await, b"one");
        (server, client)
    });
    let second = runtime();
    second
        .block_on(async {
            server
                .move_to_this_thread()
                .and(client.move_to_this_thread())
        })
        .unwrap();
    // A socket that still belonged to the first runtime would fail from here on.
    drop(first);
    second.block_on(async {
        send(&mut client, b", and more").await;
        assert_eq!(receive(&mut server, 17).await, b" record, and more");
        send(&mut server, b"answer").await;
        assert_eq!(receive(&mut client, 6).await, b"answer");
    });
}

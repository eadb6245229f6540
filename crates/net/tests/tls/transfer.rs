//! Bytes through a TLS stream.

use std::future::poll_fn;
use std::task::{Context, Waker};

use klamm_net::Outbound;

use crate::{connect, usual};

#[tokio::test]
async fn a_slow_reader_holds_the_writer_back_and_gets_every_byte() {
    let (server, client) = connect(&usual(), &usual()).await;
    let (mut server, mut client) = (server.unwrap().0, client.unwrap());
    let bytes: Vec<u8> = (0..250_000_u32).flat_map(u32::to_le_bytes).collect();
    let mut outbound = Outbound::default();
    outbound.push_bytes(&bytes);
    assert!(outbound.poll_send(&mut server, &mut Context::from_waker(Waker::noop())).is_pending());
    assert!(bytes.len() - outbound.pending_bytes() <= 192 * 1024 && server.has_unsent());

    let send = async move { poll_fn(|cx| outbound.poll_send(&mut server, cx)).await.unwrap() };
    let mut received = Vec::new();
    let receive = async {
        for size in [1, 4, 16_384, 100, 70_000, 5].into_iter().cycle() {
            let mut buffer = vec![0; size];
            match poll_fn(|cx| client.poll_read(cx, &mut buffer)).await.unwrap() {
                0 => break,
                count => received.extend_from_slice(&buffer[..count]),
            }
        }
    };
    tokio::join!(send, receive);
    assert!(received == bytes);
}

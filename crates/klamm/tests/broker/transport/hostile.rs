//! Connections that never authenticate cost bounded memory, and others are served meanwhile.
//!
//! Renegotiation is tested in `klamm-net`, and tokens signed with `none` in `oauth.rs`.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use klamm_harness::process::Server;
use klamm_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use klamm_protocol::{Writer, frame};

use super::site::{ALICE, PATIENCE, PLAIN_USERS, Site};
use crate::binary::{lock_many_sockets, memory_kib};

const GROWTH_KIB_MAX: i64 = 48 * 1024;

/// Sends as much as the broker takes before it closes the connection.
fn send(address: &str, bytes: &[u8]) -> TcpStream {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let _ = socket.write_all(bytes);
    socket
}

/// Waits until the broker closes the connection, and returns its last words.
fn wait_until_closed(mut socket: TcpStream) -> String {
    let mut said = Vec::new();
    if let Err(error) = socket.read_to_end(&mut said) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
    String::from_utf8_lossy(&said).into_owned()
}

/// Returns the records of a ClientHello that announces `size` bytes and has `sent` of them.
fn client_hello(size: u32, sent: usize) -> Vec<u8> {
    let message = [&(1 << 24 | size).to_be_bytes()[..], &vec![0; sent]].concat();
    let record = |part: &[u8]| [&[22, 3, 1][..], &(part.len() as u16).to_be_bytes(), part].concat();
    message
        .chunks(16 * 1024)
        .map(record)
        .collect::<Vec<_>>()
        .concat()
}

fn start(site: &Site, protocol: &str, more: &str) -> Server {
    site.single_node(
        protocol,
        &format!("{PLAIN_USERS}\nklamm.worker.threads=2\nsocket.listen.backlog.size=1024\n{more}"),
    )
}

#[test]
fn unfinished_and_oversized_handshakes_are_ended() {
    let site = Site::new();
    let node = start(&site, "SASL_SSL", "connections.max.idle.ms=3000");
    let (address, before) = (node.address_of("SECURED"), memory_kib(&node, "RssAnon:"));
    let (half, huge) = (
        client_hello(60_000, 30_000),
        client_hello(0xff_ffff, 0xff_fffe),
    );
    let _sockets = lock_many_sockets();
    let kinds = [(&[][..], 50), (&half, 200), (&huge, 10)].into_iter();
    let sockets: Vec<_> = kinds
        .flat_map(|(bytes, count)| vec![bytes; count])
        .map(|bytes| send(&address, bytes))
        .collect();
    let growth = memory_kib(&node, "RssAnon:") - before;
    assert!(growth < GROWTH_KIB_MAX, "{growth} KiB");
    site.client(&node, ALICE).assert_round_trip("orders", 10);
    node.wait_for("HandshakePayloadTooLarge");
    sockets
        .into_iter()
        .for_each(|socket| drop(wait_until_closed(socket)));
}

#[test]
fn a_burst_of_failed_logins_gets_one_attempt_per_connection() {
    fail_logins(1);
}

#[test]
#[ignore = "stress: a small memory leak only shows after thousands of connections"]
fn stress_ten_thousand_failed_logins_leave_nothing_behind() {
    fail_logins(40);
}

fn fail_logins(rounds: usize) {
    let site = Site::new();
    let node = start(&site, "SASL_PLAINTEXT", "");
    let client = site.client(&node, &ALICE.replace("SASL_SSL", "SASL_PLAINTEXT"));
    let (address, before) = (node.address_of("SECURED"), memory_kib(&node, "RssAnon:"));
    let (mut handshake, mut guess) = (Writer::new(), Writer::new());
    frame::encode_request(
        &mut handshake,
        &SaslHandshakeRequest {
            mechanism: "PLAIN".into(),
        },
        1,
        0,
        None,
    )
    .unwrap();
    let request = SaslAuthenticateRequest {
        auth_bytes: b"\0alice\0guess".to_vec().into(),
    };
    frame::encode_request(&mut guess, &request, 1, 1, None).unwrap();
    let two_guesses = [handshake.as_bytes(), guess.as_bytes()].concat().repeat(2);
    let _sockets = lock_many_sockets();
    for round in 0..rounds {
        let sockets: Vec<_> = (0..250).map(|_| send(&address, &two_guesses)).collect();
        if round % 20 == 0 {
            client.assert_round_trip(&format!("orders-{round}"), 10);
        }
        for socket in sockets {
            assert_eq!(
                wait_until_closed(socket)
                    .matches("Invalid username")
                    .count(),
                1
            );
        }
    }
    let growth = memory_kib(&node, "RssAnon:") - before;
    assert!(growth < GROWTH_KIB_MAX, "{growth} KiB");
}

//! Peers that are slow, silent, or many.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use klamm_harness::in_process::{Client, PLAINTEXT, framed, read_frame, requests};
use klamm_harness::waiting::until;

use crate::running::{
    FETCH_VERSION, RunningBroker, golden_batches, golden_request, resident_bytes,
};

/// Writes the same again and again until the other side takes no more, or `bytes_max`; how many bytes it
/// took.
pub(crate) fn write_until_stuck(
    stream: &mut TcpStream,
    bytes: &[u8],
    bytes_max: usize,
) -> Result<usize, ErrorKind> {
    stream
        .set_write_timeout(Some(Duration::from_millis(200)))
        .unwrap();
    let mut written = 0;
    while written < bytes_max {
        match stream.write(&bytes[written % bytes.len()..]) {
            Ok(count) => written += count,
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            Err(error) => return Err(error.kind()),
        }
    }
    Ok(written)
}

#[test]
#[ignore = "takes minutes; `scripts/long-checks workspace/ignored-tests` runs it"]
fn a_peer_that_never_reads_is_held_back_and_costs_little() {
    const PEERS: usize = 20;
    // The system's own buffers grow to megabytes, which an unoptimised broker takes seconds to fill with answers.
    let running = RunningBroker::start_alone(&["socket.send.buffer.bytes=102400"]);
    let mut client = running.node.client();
    let large = golden_batches()
        .into_iter()
        .find(|(name, _)| name == "codec-none")
        .unwrap()
        .1;
    for _ in 0..200 {
        client.produce("t", 0, &large).unwrap();
    }
    let metadata = framed(&golden_request("03-Metadata", 12));
    let fetch = Client::encode(&requests::fetch("t", 0), FETCH_VERSION);
    for request in [metadata, fetch] {
        let before = resident_bytes();
        let many = request.repeat(200);
        let peers: Vec<_> = (0..PEERS)
            .map(|_| {
                let mut peer = running.connect();
                let written = write_until_stuck(&mut peer, &many, 64 << 20).unwrap();
                assert!(written < 64 << 20, "it takes whatever is sent");
                peer
            })
            .collect();
        let grown = resident_bytes().saturating_sub(before);
        assert!(grown < PEERS * (3 << 20), "{grown} bytes for {PEERS} peers");
        running.serves_others();
        drop(peers);
    }
}

#[test]
fn a_frame_that_is_announced_and_never_sent_costs_little() {
    let running = RunningBroker::start_alone(&[]);
    let before = resident_bytes();
    let mut peers: Vec<_> = (0..300).map(|_| running.connect()).collect();
    for peer in &mut peers {
        peer.write_all(&[&(100_i32 << 20).to_be_bytes()[..], &[0; 10]].concat())
            .unwrap();
    }
    running.serves_others();
    let grown = resident_bytes().saturating_sub(before);
    assert!(grown < 300 * 100 * 1024, "{grown} bytes");
}

#[test]
fn a_request_may_come_a_byte_at_a_time() {
    let running = RunningBroker::start(&[]);
    let mut stream = running.connect();
    for byte in framed(&golden_request("03-Metadata", 12)) {
        stream.write_all(&[byte]).unwrap();
        running.connect();
    }
    assert!(read_frame(&mut stream).is_ok());
    running.serves_others();
}

#[test]
fn a_connection_without_progress_ends() {
    let running = RunningBroker::start(&["connections.max.idle.ms=300"]);
    let whole = framed(&golden_request("03-Metadata", 12));
    for begun in [&[][..], &whole[..2], &whole[..20]] {
        let mut silent = running.connect();
        silent.write_all(begun).unwrap();
        let began = Instant::now();
        assert_eq!(silent.read(&mut [0]).unwrap(), 0);
        assert!(
            began.elapsed() >= Duration::from_millis(200),
            "{:?}",
            began.elapsed()
        );
    }
    // One that does not read what it asked for makes no progress either.
    let mut deaf = running.connect();
    until("it is cut off", || {
        write_until_stuck(&mut deaf, &whole, 64 << 20).is_err()
    });
    running.serves_others();
}

#[test]
fn thousands_of_connections_are_cheap() {
    let running = RunningBroker::start_alone(&[]);
    let before = resident_bytes();
    let request = framed(&golden_request("18-ApiVersions", 3));
    let mut peers = Vec::new();
    // Both ends of each connection are in this process, and the broker needs descriptors too.
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    for _ in 0..(limit.unwrap_or(u64::MAX) / 3).min(3000) {
        let mut peer = TcpStream::connect(running.node.address(PLAINTEXT)).unwrap();
        peer.write_all(&request).unwrap();
        peers.push(peer);
    }
    for peer in &mut peers {
        assert!(read_frame(peer).is_ok());
    }
    running.serves_others();
    let grown = resident_bytes().saturating_sub(before);
    assert!(
        grown < peers.len() * 32 * 1024,
        "{grown} bytes for {} connections",
        peers.len()
    );
}

/// Whether a new connection is served.
fn is_served(running: &RunningBroker) -> bool {
    let mut stream = running.connect();
    let request = framed(&golden_request("18-ApiVersions", 3));
    // A refused one may be closed before or after the request is sent.
    stream.write_all(&request).is_ok() && read_frame(&mut stream).is_ok()
}

#[test]
fn connections_beyond_an_addresss_limit_are_refused_and_those_within_are_not_touched() {
    let running = RunningBroker::start(&["max.connections.per.ip=5"]);
    let request = framed(&golden_request("18-ApiVersions", 3));
    // What this test had open before may take a moment to be gone.
    let served_peer = || {
        let mut peer = running.connect();
        peer.write_all(&request)?;
        read_frame(&mut peer).map(|_| peer)
    };
    let mut peers = [(); 5].map(|()| until("a connection is served", served_peer));
    for _ in 0..20 {
        assert!(!is_served(&running));
    }
    for peer in &mut peers {
        peer.write_all(&request).unwrap();
        assert!(read_frame(peer).is_ok());
    }
    drop(peers);
    until("there is room again", || is_served(&running));
}

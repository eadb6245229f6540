//! The delay on every connection to a broker, from clients and from other brokers.
//!
//! A forwarder holds the bytes back above TCP. It needs no rights, but a small socket buffer costs a broker
//! nothing there. `tunnel.go` holds packets back, so TCP itself sees the delay.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use klamm_harness::process::{Process, free_address};
use klamm_peers::failover::go_program;

use crate::failure::{Failure, Result};
use crate::target::Route;

/// The two ends of the tunnel, which exist only in the run's own network namespace.
const NEAR: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
const FAR: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));
const PIECE_BYTES_MAX: usize = 256 << 10;
/// The pieces that one direction of a connection holds. A full line stops reading.
const PIECES_MAX: usize = 1_024;

/// The line of one cluster. It ends when it is dropped.
pub(super) struct Line {
    one_way: Duration,
    tunnel: Option<Process>,
    forwarders: Vec<Forwarder>,
}

impl Line {
    /// Opens a line. `is_in_namespace` promises that this process has a network namespace of its own.
    pub(super) fn open(round_trip: Duration, is_in_namespace: bool) -> Result<Self> {
        let one_way = round_trip / 2;
        Ok(Self {
            one_way,
            tunnel: is_in_namespace.then(|| start_tunnel(one_way)).transpose()?,
            forwarders: Vec::new(),
        })
    }

    /// Returns the addresses for one more broker.
    pub(super) fn route(&mut self) -> Result<Route> {
        let listening = free_address()?;
        if self.tunnel.is_some() {
            return Ok(Route {
                listening: SocketAddr::new(NEAR, listening.port()),
                advertised: SocketAddr::new(FAR, listening.port()),
            });
        }

        let mut advertised = listening;
        if !self.one_way.is_zero() {
            let forwarder = Forwarder::start(listening, self.one_way)?;
            advertised = forwarder.address;
            self.forwarders.push(forwarder);
        }
        Ok(Route {
            listening,
            advertised,
        })
    }
}

/// Builds the tunnel's program if that is needed, and returns its command.
pub(super) fn tunnel_command() -> Result<Command> {
    go_program(&klamm_peers::folder(), "tunnel", include_str!("tunnel.go")).map_err(Failure::Other)
}

fn start_tunnel(one_way: Duration) -> Result<Process> {
    let mut command = tunnel_command()?;
    command.args([
        NEAR.to_string(),
        FAR.to_string(),
        one_way.as_micros().to_string(),
    ]);
    let mut tunnel = Process::spawn(command.stdout(Stdio::piped()))?;

    let mut output = BufReader::new(tunnel.stdout.take().expect("it is piped"));
    if output.read_line(&mut String::new())? == 0 {
        return Err(Failure::Other(
            "the tunnel has ended before it was up".to_owned(),
        ));
    }
    Ok(tunnel)
}

/// A port whose connections lead to a broker's. They last until one of their ends closes.
struct Forwarder {
    address: SocketAddr,
    is_over: Arc<AtomicBool>,
}

struct Piece {
    bytes: Vec<u8>,
    due: Instant,
}

impl Forwarder {
    fn start(broker: SocketAddr, one_way: Duration) -> io::Result<Self> {
        let address = free_address()?;
        let listener = TcpListener::bind(address)?;
        let is_over = Arc::new(AtomicBool::new(false));

        let stops = is_over.clone();
        thread::spawn(move || {
            for client in listener.incoming() {
                if stops.load(Ordering::Acquire) {
                    return;
                }
                // The client sees its connection close if the broker does not listen yet.
                let _ = client.and_then(|client| join(&client, broker, one_way));
            }
        });
        Ok(Self { address, is_over })
    }
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Release);
        // This wakes the thread that waits for a connection.
        let _ = TcpStream::connect(self.address);
    }
}

fn join(client: &TcpStream, broker: SocketAddr, one_way: Duration) -> io::Result<()> {
    let broker = TcpStream::connect(broker)?;
    for (from, to) in [(client, &broker), (&broker, client)] {
        to.set_nodelay(true)?;
        let from = from.try_clone()?;
        let to = to.try_clone()?;
        let (sender, receiver) = sync_channel(PIECES_MAX);
        thread::spawn(move || take_in(from, &sender, one_way));
        thread::spawn(move || deliver(&receiver, to));
    }
    Ok(())
}

fn take_in(mut from: TcpStream, line: &SyncSender<Piece>, one_way: Duration) {
    let mut buffer = vec![0; PIECE_BYTES_MAX];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        let piece = Piece {
            due: Instant::now() + one_way,
            bytes: buffer[..count].to_vec(),
        };
        if line.send(piece).is_err() {
            return;
        }
    }
}

fn deliver(line: &Receiver<Piece>, mut to: TcpStream) {
    for piece in line {
        thread::sleep(piece.due.saturating_duration_since(Instant::now()));
        if to.write_all(&piece.bytes).is_err() {
            break;
        }
    }
    // This also ends the other direction. The socket may be closed already.
    let _ = to.shutdown(Shutdown::Both);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_comes_whole_and_no_sooner_than_the_round_trip() {
        let round_trip = Duration::from_millis(40);
        let mut line = Line::open(round_trip, false).unwrap();
        let route = line.route().unwrap();
        let broker = TcpListener::bind(route.listening).unwrap();
        let request: Vec<u8> = (0..=u8::MAX).cycle().take(3 * PIECE_BYTES_MAX).collect();

        let mut client = TcpStream::connect(route.advertised).unwrap();
        let (mut served, _) = broker.accept().unwrap();
        let began = Instant::now();
        client.write_all(&request).unwrap();
        let mut received = vec![0; request.len()];
        served.read_exact(&mut received).unwrap();
        served.write_all(&received).unwrap();
        drop(served);

        let mut answer = Vec::new();
        client.read_to_end(&mut answer).unwrap();
        assert!(answer == request);
        assert!(began.elapsed() >= round_trip);
    }
}

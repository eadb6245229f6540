//! Ports of the loopback interface that are reserved for this process until it ends.
//!
//! A node needs its port before it starts, and keeps it while it is down, so the port cannot stay bound. The
//! reservation is therefore the UDP port of the same number. Every test process asks for that one first, only one
//! gets it, and the system frees it when that process ends, however it ends.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// These ports lie below those that systems give to outgoing connections, one of which could take a node's
/// port while the node is down.
const PORTS: Range<u16> = 20_000..32_000;

/// Reserves a port.
pub fn free_port() -> io::Result<u16> {
    free_ports_from(&[0])
}

/// Reserves a port, and returns its address on the loopback interface.
pub fn free_address() -> io::Result<SocketAddr> {
    Ok((Ipv4Addr::LOCALHOST, free_port()?).into())
}

/// Returns a port, and reserves the ports at all these distances from it.
pub fn free_ports_from(distances: &[u16]) -> io::Result<u16> {
    free_ports_in_steps(1, distances)
}

/// The same for a returned port that is a multiple of `step`.
pub fn free_ports_in_steps(step: u16, distances: &[u16]) -> io::Result<u16> {
    static RESERVED: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    // Processes begin at different places, so that one rarely takes a port that another has just given up.
    let start = std::process::id() as usize * 997 % PORTS.len();
    for first in PORTS
        .cycle()
        .skip(start)
        .take(PORTS.len())
        .filter(|port| port.is_multiple_of(step))
    {
        let reservations: io::Result<Vec<_>> = distances
            .iter()
            .map(|distance| reserve(first + distance))
            .collect();
        if let Ok(reservations) = reservations {
            RESERVED
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .extend(reservations);
            return Ok(first);
        }
    }
    Err(io::Error::new(
        io::ErrorKind::AddrInUse,
        format!("no port of {PORTS:?} is free"),
    ))
}

fn reserve(port: u16) -> io::Result<UdpSocket> {
    let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?;
    // Programs other than tests listen without a reservation.
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    Ok(reservation)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_port_is_given_twice() {
        let pair = free_ports_from(&[0, 2]).unwrap();
        let later: Vec<u16> = (0..5).map(|_| free_port().unwrap()).collect();
        assert!(
            !later.contains(&pair) && !later.contains(&(pair + 2)),
            "{pair} and {later:?}"
        );
        assert_eq!(BTreeSet::from_iter(&later).len(), 5);
    }

    #[test]
    fn a_reserved_port_is_refused_to_other_tests() {
        let port = free_port().unwrap();
        assert_eq!(reserve(port).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}

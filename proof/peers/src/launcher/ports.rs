//! Ports of the loopback interface that nothing listens on, and that no other node of this process has.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// These ports lie below those that systems give to outgoing connections, one of which could take a node's
/// port while the node is down.
const PORTS: Range<u16> = 20_000..32_000;

/// Returns a free port.
pub fn free_port() -> io::Result<u16> {
    free_ports_from(&[0])
}

/// Returns a port such that the ports at all these distances from it are free.
pub fn free_ports_from(distances: &[u16]) -> io::Result<u16> {
    static GIVEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    let mut given = GIVEN.lock().unwrap_or_else(PoisonError::into_inner);
    // Processes that run beside each other begin at different places.
    let start = std::process::id() as usize * 997 % PORTS.len();
    for first in PORTS.cycle().skip(start).take(PORTS.len()) {
        let wanted = || distances.iter().map(|distance| first + distance);
        let is_free = |port| !given.contains(&port) && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        if wanted().all(is_free) {
            given.extend(wanted());
            return Ok(first);
        }
    }
    Err(io::Error::new(io::ErrorKind::AddrInUse, format!("no port of {PORTS:?} is free")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_port_is_given_twice() {
        let pair = free_ports_from(&[0, 2]).unwrap();
        let later: Vec<u16> = (0..5).map(|_| free_port().unwrap()).collect();
        assert!(!later.contains(&pair) && !later.contains(&(pair + 2)), "{pair} and {later:?}");
        assert_eq!(BTreeSet::from_iter(&later).len(), 5);
    }
}

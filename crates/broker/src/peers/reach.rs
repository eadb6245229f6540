//! Tests whether a port can be reached. The other machine's kernel answers that, so a process that
//! is busy or paused still counts as reachable.

use std::io;
use std::time::Duration;

use crate::environment::Environment;

/// The outcome of a dial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    Accepts,
    Refuses,
    /// No answer in time, no route, or no such host.
    Silent,
}

/// Dials a port. The limit begins once the host has an address, because slow name servers say nothing of the host.
pub(crate) async fn reach(
    environment: &Environment,
    host: &str,
    port: u16,
    limit: Duration,
) -> Reach {
    if environment.network.resolve(host, port).await.is_err() {
        return Reach::Silent;
    }
    match tokio::time::timeout(limit, environment.network.dial(host, port)).await {
        Ok(Ok(_)) => Reach::Accepts,
        // A sick node resets what it accepts, at times before the dial has returned.
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionReset => Reach::Accepts,
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Reach::Refuses,
        _ => Reach::Silent,
    }
}

//! Ends a command early whose brokers want a login that it does not have.
//!
//! Such a broker closes the connection at the first request, as one that restarts does, so a client retries until its
//! time is up. Only a SASL handshake tells the two apart.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use klamm_client::ClientConfig;
use klamm_net::peer::{Link, PeerConnection, PeerError};
use klamm_net::{BufferPool, TcpNetwork};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::{MetadataRequest, SaslHandshakeRequest};

use crate::terminal::failure::Failure;

/// Most commands end sooner, and so open no further connection.
const DELAY: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(3);
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// The clients without a login, one for each cluster. `None` in a server, which waits for its brokers.
static CLIENTS: Mutex<Option<Vec<ClientConfig>>> = Mutex::new(None);

/// Turns the check on for this process.
pub(crate) fn enable() {
    *CLIENTS.lock().unwrap_or_else(PoisonError::into_inner) = Some(Vec::new());
}

/// Has a client's brokers asked if the command takes long.
pub(super) fn watch(client: &ClientConfig) {
    let protocol = client.security.get("security.protocol");
    let logs_in = protocol.is_some_and(|protocol| protocol.starts_with("SASL"));
    let is_same = |known: &ClientConfig| known.bootstrap_servers == client.bootstrap_servers;

    let mut clients = CLIENTS.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(clients) = &mut *clients
        && !logs_in
        && client.refusal_timeout_ms.is_some()
        && !clients.iter().any(is_same)
    {
        clients.push(client.clone());
    }
}

/// Returns once a watched client's brokers are found to want a login. Each cluster is asked once.
pub(crate) async fn found() -> Failure {
    let mut asked = 0;
    loop {
        tokio::time::sleep(DELAY).await;
        let clients = CLIENTS
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let Some(clients) = clients else {
            return std::future::pending().await;
        };

        for client in clients.iter().skip(asked) {
            if let Some(failure) = ask(client).await {
                return failure;
            }
        }
        asked = clients.len();
    }
}

/// `None` if a broker serves the client, or if none says why it does not.
async fn ask(client: &ClientConfig) -> Option<Failure> {
    // The command's own client reports wrong settings and unreachable brokers, so such failures are ignored here.
    let security = klamm_login::link_security(&client.security).ok()?;
    let metadata = MetadataRequest {
        topics: Some(Vec::new()),
        ..Default::default()
    };
    // No broker has the empty mechanism, so a SASL listener refuses it and lists those that it has.
    let handshake = SaslHandshakeRequest {
        mechanism: "".into(),
    };

    let mut failure = None;
    for (host, port) in &client.bootstrap_servers {
        let dial = async || {
            let name = &client.client_id;
            let link = Link::dial(&TcpNetwork, host, *port, name, &security, TIMEOUT).await;
            let buffers = BufferPool::new(ANSWER_BYTES_MAX);
            Some(PeerConnection::resume(
                link.ok()?,
                buffers,
                ANSWER_BYTES_MAX,
            ))
        };

        let Some(mut first) = dial().await else {
            continue;
        };
        let Err(PeerError::Disconnected { peer, .. }) = first.call(&metadata, TIMEOUT).await else {
            return None;
        };

        // The broker has closed the first connection, so the handshake needs another.
        let answer = dial().await?.call(&handshake, TIMEOUT).await.ok()?;
        if answer.error_code == ErrorCode::UNSUPPORTED_SASL_MECHANISM {
            // The loop goes on, since a later address may serve the client without a login.
            failure.get_or_insert(Failure::new(format!(
                "{peer} requires authentication with {}; set security.protocol, sasl.mechanism and \
                 sasl.jaas.config in --command-config, or create a profile with klamm profile create NAME \
                 --user USER",
                answer.mechanisms.join(" or ")
            )));
        }
    }
    failure
}

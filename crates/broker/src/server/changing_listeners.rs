//! Opens and closes listeners when `listeners` changes at run time.
//!
//! A listener has its security before it accepts a connection, and until it accepts no more. It is
//! advertised only while it is open. One that cannot be opened is tried again, and stops no other.
//!
//! "The file" is the node's properties file, and "stored" settings are those that were set at run time. A listener that
//! the file advertises is always open.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::{Layers, Listener, NodeConfig, stored_listeners};

use super::StartError;
use super::registration::Registration;
use super::sockets::{self, AcceptorHandle, Socket};
use crate::broker::Broker;
use crate::environment::TaskThread;
use crate::events::{Event, EventKind};
use crate::limits::LISTEN_RETRY_MS;
use crate::security::peer::ListenerRole;
use crate::security::{SecurityError, transport};

const NOT_ADVERTISED: &str =
    "but its clients cannot discover any broker, because it is not in advertised.listeners";

/// The broker's listeners that its file does not advertise. All others never change.
struct ChangingListeners {
    broker: Arc<Broker>,
    registration: Arc<Registration>,
    /// The settings that `wanted` was last read from.
    layers: Arc<Layers>,
    wanted: NodeConfig,
    /// Why the stored listeners are ignored.
    conflict: Option<String>,
    open: Vec<OpenListener>,
    /// Why wanted listeners are not open, so that each reason is told once.
    failures: BTreeSet<String>,
}

struct OpenListener {
    listener: Listener,
    address: SocketAddr,
    accepting: AcceptorHandle,
}

/// Accepts clients on the listeners in force, and follows their changes from now on. `bound` has the sockets of the
/// file's listeners for clients, in their order. Returns the addresses by name.
pub(super) async fn start(
    broker: &Arc<Broker>,
    registration: Arc<Registration>,
    bound: Vec<Socket>,
) -> Vec<(String, SocketAddr)> {
    let file = &registration.node;
    let mut listeners = ChangingListeners {
        broker: broker.clone(),
        registration: registration.clone(),
        layers: broker.layers().clone(),
        wanted: file.clone(),
        conflict: None,
        open: Vec::new(),
        failures: BTreeSet::new(),
    };
    listeners.read_settings();

    // No client may get in by the file's settings if the stored ones are stricter.
    transport::reload(broker.security(), /* is_asked */ false).await;

    let mut addresses = Vec::new();
    for (socket, listener) in bound.into_iter().zip(&file.broker_listeners) {
        if file.advertises(&listener.name) {
            addresses.push((socket.name.clone(), socket.address));
            socket.accept(broker);
        } else if listeners.wanted.broker_listeners.contains(listener) {
            listeners.accept(listener, socket);
        } else {
            // The stored settings have removed or changed this listener. Dropping its socket frees the port.
            broker.security().transport().remove(&listener.name);
        }
    }

    listeners.adjust().await;
    addresses.extend(
        listeners
            .open
            .iter()
            .map(|open| (open.listener.name.clone(), open.address)),
    );
    broker
        .environment()
        .spawn(TaskThread::Control, move || listeners.follow());
    addresses
}

impl ChangingListeners {
    async fn follow(mut self) {
        loop {
            let broker = self.broker.clone();
            let changed = broker.security().transport().listeners_may_have_changed();
            if self.failures.is_empty() {
                changed.await;
            } else {
                let _ = tokio::time::timeout(Duration::from_millis(LISTEN_RETRY_MS), changed).await;
            }

            if !Arc::ptr_eq(&self.layers, &broker.layers()) {
                self.read_settings();
            }
            self.adjust().await;
        }
    }

    fn read_settings(&mut self) {
        self.layers = self.broker.layers().clone();
        let told = self.conflict.take();
        if !stored_listeners::exist(&self.layers) {
            self.wanted = self.registration.node.clone();
            return;
        }

        match stored_listeners::node(&self.layers) {
            Ok(wanted) => self.wanted = wanted,
            Err(conflict) => {
                self.conflict = Some(format!(
                    "ignoring the listeners that were set at run time, until they are corrected or deleted: {conflict}"
                ))
            }
        }
        if let Some(conflict) = &self.conflict
            && self.conflict != told
        {
            self.warn(conflict);
        }
    }

    /// Closes and opens listeners until they are as wanted, and has the broker's registration follow.
    async fn adjust(&mut self) {
        // Closing comes first, since a new listener may want the same port.
        for open in std::mem::take(&mut self.open) {
            if self.wanted.broker_listeners.contains(&open.listener) {
                self.open.push(open);
                continue;
            }
            let name = open.listener.name;
            open.accepting.close().await;
            self.broker.security().transport().remove(&name);
            let text = format!("listener {name} no longer listens on {}", open.address);
            self.broker
                .tell(Event::new(EventKind::Reload, &name, &text));
        }

        let told = std::mem::take(&mut self.failures);
        for listener in self.wanted.broker_listeners.clone() {
            let is_open = self.registration.node.advertises(&listener.name)
                || self.open.iter().any(|open| open.listener == listener);
            if !is_open && let Err(error) = self.add(&listener).await {
                self.failures.insert(format!("{error}; retrying"));
            }
        }
        for failure in self.failures.difference(&told) {
            self.warn(failure);
        }

        // The port is taken from the socket, since the setting may say 0.
        let advertised = self
            .open
            .iter()
            .filter(|open| self.wanted.advertises(&open.listener.name))
            .map(|open| Listener {
                port: open.address.port(),
                ..open.listener.clone()
            });
        self.registration
            .advertise_added(&self.broker, advertised.collect());
        self.broker
            .security()
            .transport()
            .set_socket_troubles(self.troubles());
    }

    /// As in Kafka, a change succeeds before any port is bound. So the node's condition tells what came of it.
    fn troubles(&self) -> Vec<String> {
        let mut troubles = Vec::from_iter(self.conflict.iter().chain(&self.failures).cloned());
        let of_file = &self.registration.node.broker_listeners;
        for open in &self.open {
            let name = &open.listener.name;
            let is_added = of_file.iter().all(|listener| listener.name != *name);
            if is_added && !self.wanted.advertises(name) {
                troubles.push(format!("listener {name} is open, {NOT_ADVERTISED}"));
            }
        }
        troubles
    }

    async fn add(&mut self, listener: &Listener) -> Result<(), StartError> {
        let broker = self.broker.clone();
        let config = Arc::clone(&broker.config());
        let socket = Socket::open(
            broker.environment(),
            &config,
            listener,
            ListenerRole::Broker,
        )
        .await?;
        transport::add(broker.security(), self.layers.clone(), listener)
            .await?
            .map_err(SecurityError::from)?;
        sockets::warn_of_exposure(std::slice::from_ref(&socket), broker.security());

        let name = &listener.name;
        let is_hidden = !self.wanted.advertises(name);
        let mut text = format!("listener {name} listens on {}", socket.address);
        if is_hidden {
            text = format!("{text}, {NOT_ADVERTISED}");
        }

        self.accept(listener, socket);
        broker.tell(Event::new(EventKind::Reload, name, &text).warning_if(is_hidden));
        Ok(())
    }

    fn accept(&mut self, listener: &Listener, socket: Socket) {
        self.open.push(OpenListener {
            listener: listener.clone(),
            address: socket.address,
            accepting: socket.accept_until_closed(&self.broker),
        });
    }

    fn warn(&self, text: &str) {
        self.broker
            .tell(Event::new(EventKind::Reload, "listeners", text).warning_if(true));
    }
}

//! The security of all listeners, and its reload when settings or files change.
//!
//! A listener is replaced as a whole, and only by one that loads and passes
//! [`ListenerSecurity::check_replaces`]. So a half-written file or a wrong password leaves it as it was. Open
//! connections are not touched.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use klamm_config::{Layers, NodeConfig, SecurityProtocol};
use klamm_net::SecuritySettings;
use klamm_net::peer::LinkSecurity;
use klamm_net::tls::StoreDigest;
use klamm_security::sasl::Mechanism;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Security;
use super::listener_security::{ListenerSecurity, ListenerSecurityError, ListenerUse};
use crate::environment::Place;
use crate::limits::STORE_CHECK_MS;
use crate::peers::{Dialer, Outgoing};

const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";

pub(crate) struct Transport {
    listeners: BTreeMap<String, Arc<Reloadable>>,
    pub(crate) to_brokers: Arc<Dialer>,
    pub(crate) to_controllers: Arc<Dialer>,
    settings_changed: Notify,
}

/// One listener's security over time.
pub(crate) struct Reloadable {
    listener: ListenerUse,
    current: ArcSwap<ListenerSecurity>,
    /// The inputs of the last attempt to load, so that a failure is logged once.
    attempted: Mutex<Inputs>,
}

#[derive(PartialEq)]
struct Inputs(Vec<SecuritySettings>, StoreDigest);

impl Transport {
    /// Reads the settings and the stores. Waits for the disk.
    pub(super) fn new(layers: &Layers, node: &NodeConfig) -> Result<Self, ListenerSecurityError> {
        let mut listeners = BTreeMap::new();
        for listener in uses(node) {
            listeners.insert(listener.name.clone(), Arc::new(Reloadable::new(layers, listener)?));
        }
        let dialer = |setting| {
            let is_dialled =
                |listener: &ListenerUse| listener.dials && listener.mechanism_setting == Some(setting);
            let dialled = listeners.values().find(|found| is_dialled(&found.listener));
            Arc::new(Dialer::new(dialled.map(|listener| listener.clone() as Arc<dyn Outgoing>)))
        };
        let (to_brokers, to_controllers) = (dialer(BROKER_MECHANISM), dialer(CONTROLLER_MECHANISM));
        Ok(Self { listeners, to_brokers, to_controllers, settings_changed: Notify::new() })
    }

    pub(super) fn listener(&self, name: &str) -> Option<Arc<ListenerSecurity>> {
        self.listeners.get(name).map(|listener| listener.current.load_full())
    }

    /// Fetches the keys of identity providers for the first time.
    pub(crate) async fn fetch_signing_keys(&self) -> Result<(), ListenerSecurityError> {
        for secured in self.secured() {
            if let Some(keys) = secured.current.load_full().logins.signing_keys() {
                keys.fetch().await.map_err(|error| secured.listener.error(error))?;
            }
        }
        Ok(())
    }

    /// Checks the listeners that a change of the settings `names` touches. Waits for the disk if there are
    /// any.
    pub(crate) fn check(
        &self,
        after: &Layers,
        names: &[&str],
        now_ms: i64,
    ) -> Result<(), ListenerSecurityError> {
        for secured in self.secured() {
            let own = format!("listener.name.{}.", secured.listener.name.to_lowercase());
            if names
                .iter()
                .any(|name| [&own, "sasl.", "principal."].iter().any(|prefix| name.starts_with(*prefix)))
            {
                secured.successor(after, now_ms)?;
            }
        }
        Ok(())
    }

    /// Starts a reload now.
    pub(crate) fn settings_changed(&self) {
        self.settings_changed.notify_one();
    }

    fn secured(&self) -> impl Iterator<Item = &Arc<Reloadable>> {
        self.listeners.values().filter(|found| found.listener.protocol != SecurityProtocol::Plaintext)
    }
}

/// Starts the tasks that keep certificates and signing keys current. A node without secured listeners has
/// none.
pub(crate) fn watch(security: &Arc<Security>) {
    let (environment, transport) = (security.node().environment(), &security.transport);
    for secured in transport.secured() {
        let current = secured.current.load();
        if current
            .tls
            .as_ref()
            .is_some_and(|tls| tls.acceptor.names().expires_ms < environment.clock.now_ms())
        {
            tracing::warn!("the certificate of listener {} has expired; replace it", secured.listener.name);
        }
        if let Some(keys) = current.logins.signing_keys().cloned() {
            environment.spawn(Place::Control, move || keys.keep_current());
        }
    }
    if transport.secured().next().is_some() {
        let security = security.clone();
        environment.spawn(Place::Control, move || keep_current(security));
    }
}

async fn keep_current(security: Arc<Security>) {
    while !security.node().is_stopping() {
        let changed = security.transport.settings_changed.notified();
        let _ = tokio::time::timeout(Duration::from_millis(STORE_CHECK_MS), changed).await;
        for secured in security.transport.secured() {
            let (secured, layers, now_ms) = (
                secured.clone(),
                security.node().layers().clone(),
                security.node().environment().clock.now_ms(),
            );
            let _ = security.node().environment().blocking(move || secured.reload(&layers, now_ms)).await;
        }
    }
}

impl Reloadable {
    fn new(layers: &Layers, listener: ListenerUse) -> Result<Self, ListenerSecurityError> {
        let attempted = Mutex::new(Inputs::read(layers, &listener));
        let security =
            ListenerSecurity::new(layers, &listener, None).map_err(|error| listener.error(error))?;
        Ok(Self { listener, current: ArcSwap::from_pointee(security), attempted })
    }

    fn reload(&self, layers: &Layers, now_ms: i64) {
        let (inputs, mut attempted) = (Inputs::read(layers, &self.listener), self.attempted.lock());
        if *attempted == inputs {
            return;
        }
        *attempted = inputs;
        match self.successor(layers, now_ms) {
            Ok(next) => {
                self.current.store(Arc::new(next));
                tracing::info!(
                    "listener {} has reloaded its certificates and credentials",
                    self.listener.name
                );
            }
            Err(error) => tracing::warn!("{error}; keeping the certificates and credentials from before"),
        }
    }

    fn successor(&self, layers: &Layers, now_ms: i64) -> Result<ListenerSecurity, ListenerSecurityError> {
        let before = self.current.load_full();
        let next = ListenerSecurity::new(layers, &self.listener, Some(&before));
        let checked = next.and_then(|next| next.check_replaces(&before, now_ms).map(|()| next));
        checked.map_err(|error| self.listener.error(error))
    }
}

impl Outgoing for Reloadable {
    fn outgoing(&self) -> LinkSecurity {
        self.current.load().outgoing.clone()
    }
}

impl Inputs {
    fn read(layers: &Layers, listener: &ListenerUse) -> Self {
        let own = listener.own_settings(layers);
        let digest = StoreDigest::read(&own);
        let of_mechanisms =
            Mechanism::ALL.iter().map(|mechanism| listener.settings(layers, Some(mechanism.name())));
        Self(of_mechanisms.chain([own]).collect(), digest)
    }
}

/// Returns the listeners that a node listens or dials on.
fn uses(node: &NodeConfig) -> Vec<ListenerUse> {
    let first = node.controller_listener_names.first().map(|name| name.to_uppercase()).unwrap_or_default();
    let of_brokers = node.broker_listeners.iter().map(|listener| {
        let (name, dials) = (listener.name.clone(), listener.name == node.inter_broker_listener);
        let mechanism_setting = dials.then_some(BROKER_MECHANISM);
        ListenerUse { name, protocol: listener.protocol, listens: true, dials, mechanism_setting }
    });
    let controllers = |name: &str, protocol, listens| {
        let mechanism_setting = Some(CONTROLLER_MECHANISM);
        ListenerUse { name: name.to_owned(), protocol, listens, dials: name == first, mechanism_setting }
    };
    let of_controllers =
        node.controller_listeners.iter().map(|listener| controllers(&listener.name, listener.protocol, true));
    let only_dials = node.controller_listeners.iter().all(|listener| listener.name != first);
    of_brokers
        .chain(of_controllers)
        .chain(only_dials.then(|| controllers(&first, node.controller_protocol, false)))
        .collect()
}

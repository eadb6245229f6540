//! The security of all listeners, and its reload when settings or files change.
//!
//! A listener is replaced as a whole, and only by one that loads and passes
//! [`ListenerSecurity::check_replaces`]. So a half-written file or a wrong password leaves it as it was. A
//! refused change is tried again and again, since time alone can make a certificate valid. Open connections are
//! not touched.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use klamm_config::{
    BrokerConfig, Layers, Listener, NodeConfig, SecurityProtocol, Values, stored_listeners,
};
use klamm_net::peer::LinkSecurity;
use klamm_net::tls::{CertificateNames, StoreDigest};
use klamm_net::{SecuritySettings, SettingError};
use klamm_security::sasl::Mechanism;
use klamm_security::sasl::scram::Hash;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};

use super::Security;
use super::listener_security::{ListenerSecurity, ListenerSecurityError, ListenerUse};
use super::logins::ScramUser;
use crate::environment::{Stopped, TaskThread};
use crate::events::{Event, EventKind};
use crate::limits::STORE_CHECK_MS;
use crate::peers::{Dialer, OutgoingSecurity};

const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";

pub(crate) struct Transport {
    listeners: RwLock<BTreeMap<String, Arc<Reloadable>>>,
    pub(crate) to_brokers: Arc<Dialer>,
    pub(crate) to_controllers: Arc<Dialer>,
    settings_changed: Notify,
    listeners_changed: Notify,
    reloading: Mutex<()>,
    /// Why the open listeners are not those that `listeners` asks for.
    socket_troubles: Mutex<Vec<String>>,
    /// Whether the task that reloads the listeners has been started.
    is_watched: AtomicBool,
    /// Whether the next reload happens even if nothing has changed.
    is_reload_asked: AtomicBool,
}

/// One listener's security over time.
pub(crate) struct Reloadable {
    listener: ListenerUse,
    current: ArcSwap<ListenerSecurity>,
    loaded: Mutex<ReloadState>,
    /// Why the last reload failed. Unlike `loaded`, it is never locked while the disk is read.
    trouble: Mutex<Option<String>>,
    /// Ends the fetching of signing keys when it is dropped.
    presence: watch::Sender<()>,
}

struct ReloadState {
    /// The inputs from which the current security configuration was built.
    inputs: Inputs,
    /// Why the last attempt failed, so that each reason is logged once.
    failure: Option<SettingError>,
}

#[derive(PartialEq)]
struct Inputs {
    settings: Vec<Result<SecuritySettings, SettingError>>,
    stores: StoreDigest,
}

impl Transport {
    /// Reads the settings and the stores. Waits for the disk.
    pub(super) fn new(
        layers: &Layers,
        node: &NodeConfig,
        config: &BrokerConfig,
    ) -> Result<Self, ListenerSecurityError> {
        let mut listeners = BTreeMap::new();
        // A controller that is the only static voter may be the whole cluster, so a certificate that other nodes would
        // refuse does not stop its start.
        let has_peers = !node.roles.controller || node.voters.len() != 1;
        for listener in uses(node) {
            listeners.insert(
                listener.name.clone(),
                Arc::new(Reloadable::new(layers, listener, has_peers)?),
            );
        }

        // The name of the mechanism's setting tells the listener for brokers from that for controllers.
        let dialer = |setting| {
            let is_dialled = |listener: &ListenerUse| {
                listener.dials && listener.mechanism_setting == Some(setting)
            };
            let dialled = listeners.values().find(|found| is_dialled(&found.listener));
            let outgoing = dialled.map(|listener| listener.clone() as Arc<dyn OutgoingSecurity>);
            Arc::new(Dialer::new(outgoing).with_setup_timeouts(config))
        };
        let to_brokers = dialer(BROKER_MECHANISM);
        let to_controllers = dialer(CONTROLLER_MECHANISM);

        Ok(Self {
            listeners: RwLock::new(listeners),
            to_brokers,
            to_controllers,
            settings_changed: Notify::new(),
            listeners_changed: Notify::new(),
            reloading: Mutex::new(()),
            socket_troubles: Mutex::default(),
            is_watched: AtomicBool::new(false),
            is_reload_asked: AtomicBool::new(false),
        })
    }

    pub(super) fn listener(&self, name: &str) -> Option<Arc<ListenerSecurity>> {
        self.listeners
            .read()
            .get(name)
            .map(|listener| listener.current.load_full())
    }

    /// Returns the settings by which this node connects to a listener of others. Waits for the disk.
    pub(crate) fn own_settings(
        &self,
        name: &str,
        layers: &Layers,
    ) -> Result<SecuritySettings, String> {
        let found = self.listeners.read().get(name).cloned();
        let listener = &found
            .ok_or_else(|| format!("there is no listener {name}"))?
            .listener;
        let settings = listener
            .with_current_secrets(layers)
            .and_then(|layers| listener.own_settings(&layers));
        settings.map_err(|error| listener.error(error).to_string())
    }

    /// Returns the SCRAM credentials with which this node logs in to others.
    pub(crate) fn own_scram_users(&self) -> BTreeSet<ScramUser> {
        let dialled = self.secured().filter(|found| found.listener.dials);
        dialled
            .filter_map(|found| found.current.load().own_scram_user.clone())
            .collect()
    }

    /// Returns the TLS listeners, each with the certificate of its chain that expires first.
    pub(crate) fn certificates(&self) -> Vec<(String, CertificateNames)> {
        let names = |secured: &Reloadable| {
            let current = secured.current.load();
            Some(current.tls.as_ref()?.acceptor.first_to_expire().clone())
        };
        self.secured()
            .filter_map(|secured| Some((secured.listener.name.clone(), names(&secured)?)))
            .collect()
    }

    /// Fetches the keys of identity providers for the first time.
    pub(crate) async fn fetch_signing_keys(&self) -> Result<(), ListenerSecurityError> {
        for secured in self.secured() {
            secured.fetch_signing_keys().await?;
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
        let changes_listeners = names
            .iter()
            .any(|name| stored_listeners::NAMES.contains(name));
        // `None` means that all listeners stay. The caller has refused a change that conflicts with the node's file.
        let wanted = changes_listeners
            .then(|| stored_listeners::node(after).ok())
            .flatten()
            .map(|node| uses(&node));

        for secured in self.secured() {
            let name = &secured.listener.name;
            let stays = wanted
                .as_ref()
                .is_none_or(|wanted| wanted.iter().any(|listener| listener.name == *name));
            let own = format!("listener.name.{}.", name.to_lowercase());
            let is_touched = [&own, "sasl.", "ssl.", "principal.", "klamm.ssl."]
                .iter()
                .any(|prefix| names.iter().any(|name| name.starts_with(*prefix)));
            if stays && is_touched {
                secured
                    .check(after, now_ms)
                    .map_err(|error| secured.listener.error(error))?;
            }
        }

        // A new listener is loaded here only to find its errors.
        for listener in wanted.into_iter().flatten() {
            if self.listener(&listener.name).is_none() {
                Reloadable::added(after, listener)?;
            }
        }
        Ok(())
    }

    /// Returns a sentence for each listener that does not work as its settings say.
    pub(crate) fn troubles(&self) -> Vec<String> {
        let mut troubles = self.socket_troubles.lock().clone();
        for secured in self.secured() {
            troubles.extend(secured.trouble.lock().clone());
        }
        troubles
    }

    /// Replaces the troubles of opening and advertising listeners.
    pub(crate) fn set_socket_troubles(&self, troubles: Vec<String>) {
        *self.socket_troubles.lock() = troubles;
    }

    /// Forgets a listener that accepts no more connections.
    pub(crate) fn remove(&self, name: &str) {
        self.listeners.write().remove(name);
    }

    /// Waits for a change of the settings since the last call. Only one task may call it.
    pub(crate) async fn listeners_may_have_changed(&self) {
        self.listeners_changed.notified().await;
    }

    /// Starts a reload now.
    pub(crate) fn settings_changed(&self) {
        self.settings_changed.notify_one();
        self.listeners_changed.notify_one();
    }

    /// Starts a reload now, whose outcome is logged even if nothing has changed.
    pub(crate) fn reload_all(&self) {
        self.is_reload_asked.store(true, Ordering::SeqCst);
        self.settings_changed();
    }

    /// Returns the listeners with TLS or SASL.
    fn secured(&self) -> std::vec::IntoIter<Arc<Reloadable>> {
        let mut listeners: Vec<_> = self.listeners.read().values().cloned().collect();
        listeners.retain(|found| found.listener.protocol != SecurityProtocol::Plaintext);
        listeners.into_iter()
    }
}

/// Starts the tasks that keep certificates and signing keys current. A node without secured listeners has
/// none.
pub(crate) fn watch(security: &Arc<Security>) {
    for secured in security.transport.secured() {
        watch_listener(security, &secured);
    }
}

/// Loads the security of a listener for clients that is added at run time, and keeps it current.
pub(crate) async fn add(
    security: &Arc<Security>,
    layers: Arc<Layers>,
    listener: &Listener,
) -> Stopped<Result<(), ListenerSecurityError>> {
    let for_clients = ListenerUse {
        name: listener.name.clone(),
        protocol: listener.protocol,
        listens: true,
        dials: false,
        mechanism_setting: None,
    };
    let environment = security.node().environment();
    let loaded = environment
        .blocking(move || Reloadable::added(&layers, for_clients))
        .await?;

    let insert = async {
        let added = Arc::new(loaded?);
        added.fetch_signing_keys().await?;
        watch_listener(security, &added);
        security
            .transport
            .listeners
            .write()
            .insert(listener.name.clone(), added);
        Ok(())
    };
    Ok(insert.await)
}

/// Reloads the listeners whose settings or files have changed, or all if that `is_asked` for.
pub(crate) async fn reload(security: &Arc<Security>, is_asked: bool) {
    let node = security.node();
    for secured in security.transport.secured() {
        let security = security.clone();
        let reloaded = node.environment().blocking(move || {
            // The settings are read in turn, so that older ones never replace newer ones.
            let _turn = security.transport.reloading.lock();
            let node = security.node();
            secured.reload(&node.layers(), node.environment().clock.now_ms(), is_asked)
        });
        if let Ok(Some(event)) = reloaded.await {
            node.tell(event);
        }
    }
}

fn watch_listener(security: &Arc<Security>, secured: &Reloadable) {
    let environment = security.node().environment();
    let current = secured.current.load();
    if current
        .tls
        .as_ref()
        .is_some_and(|tls| tls.acceptor.names().expires_ms < environment.clock.now_ms())
    {
        tracing::warn!(
            "the certificate of listener {} has expired; replace it",
            secured.listener.name
        );
    }
    if let Some(keys) = current.logins.signing_keys().cloned() {
        let mut removal = secured.presence.subscribe();
        environment.spawn(TaskThread::Control, move || async move {
            tokio::select! {
                biased;
                _ = removal.changed() => {}
                () = keys.keep_current() => {}
            }
        });
    }

    if !security.transport.is_watched.swap(true, Ordering::SeqCst) {
        let security = security.clone();
        environment.spawn(TaskThread::Control, move || keep_current(security));
    }
}

async fn keep_current(security: Arc<Security>) {
    let node = security.node();
    let transport = &security.transport;
    let mut has_counted_users = false;
    while !node.is_stopping() {
        let had_metadata = node.image().features.metadata_version_if_set().is_some();
        let changed = transport.settings_changed.notified();
        let is_calm = tokio::time::timeout(Duration::from_millis(STORE_CHECK_MS), changed)
            .await
            .is_err();

        let is_asked = transport.is_reload_asked.swap(false, Ordering::SeqCst);
        reload(&security, is_asked).await;

        // Users may stand in the metadata, so they are counted once the node has had time to read it.
        if had_metadata && is_calm && !has_counted_users {
            has_counted_users = true;
            warn_of_listeners_without_users(&security);
        }
    }
}

fn warn_of_listeners_without_users(security: &Security) {
    let image = security.node().image();
    let has_credentials = |hash: Hash| {
        image
            .scram
            .iter()
            .any(|(key, _)| key.mechanism == hash.code())
    };
    for secured in security.transport.secured() {
        let logins = &secured.current.load().logins;
        if !logins.mechanisms.is_empty() && !logins.has_users(has_credentials) {
            tracing::warn!(
                "nobody can log in on listener {}: none of its SASL mechanisms has any users; add SCRAM users with \
                 `klamm user create` or `klamm format --add-scram`, or PLAIN users in the listener's JAAS \
                 configuration",
                secured.listener.name
            );
        }
    }
}

impl Reloadable {
    fn new(
        layers: &Layers,
        listener: ListenerUse,
        has_peers: bool,
    ) -> Result<Self, ListenerSecurityError> {
        let loaded = Mutex::new(ReloadState {
            inputs: Inputs::read(layers, &listener),
            failure: None,
        });
        let security = ListenerSecurity::new(layers, &listener, None)
            .map_err(|error| listener.error(error))?;
        security
            .check_between_nodes(&listener.name, has_peers)
            .map_err(|error| listener.error(error))?;
        Ok(Self {
            listener,
            current: ArcSwap::from_pointee(security),
            loaded,
            trouble: Mutex::default(),
            presence: watch::Sender::new(()),
        })
    }

    /// Loads a listener that is added at run time. Waits for the disk.
    fn added(layers: &Layers, listener: ListenerUse) -> Result<Self, ListenerSecurityError> {
        let layers = listener
            .with_current_secrets(layers)
            .map_err(|error| listener.error(error))?;
        Self::new(&layers, listener, false)
    }

    async fn fetch_signing_keys(&self) -> Result<(), ListenerSecurityError> {
        if let Some(keys) = self.current.load_full().logins.signing_keys() {
            keys.fetch()
                .await
                .map_err(|error| self.listener.error(error))?;
        }
        Ok(())
    }

    /// Checks the settings that a client asks for. Waits for the disk.
    fn check(&self, after: &Layers, now_ms: i64) -> Result<(), SettingError> {
        let after = self.listener.with_current_secrets(after)?;
        let next = self.successor(&after, now_ms)?;
        if self.listener.dials && self.listener.mechanism_setting == Some(CONTROLLER_MECHANISM) {
            let (file, _) = after.with_dynamic(&Values::new(), &Values::new());
            next.check_accepts_starting_node(&self.listener.settings(&file, None))?;
        }
        Ok(())
    }

    /// Replaces the security if its settings or files have changed, or if that `is_asked` for. Returns the event of a
    /// reload or a failure. A repeated failure has one only if the reload was asked for.
    fn reload(&self, layers: &Layers, now_ms: i64, is_asked: bool) -> Option<Event> {
        let mut loaded = self.loaded.lock();
        let name = &self.listener.name;
        let mut reason = None;
        let reloaded = self
            .listener
            .with_current_secrets(layers)
            .and_then(|layers| {
                let inputs = Inputs::read(&layers, &self.listener);
                if is_asked || inputs != loaded.inputs {
                    let next = self.successor(&layers, now_ms).or_else(|error| {
                        // Revocations hold whatever else is refused, even that of the node's own certificate.
                        self.current
                            .load()
                            .reload_revocations(
                                &self.listener.settings(&layers, /* mechanism */ None),
                            )
                            .and(Err(error))
                    });
                    self.current.store(Arc::new(next?));
                    reason = Some(if inputs.settings != loaded.inputs.settings {
                        "its settings have changed"
                    } else if inputs.stores != loaded.inputs.stores {
                        "its files have changed"
                    } else {
                        "a reload was requested"
                    });
                    loaded.inputs = inputs;
                }
                Ok(())
            });

        let before = std::mem::replace(&mut loaded.failure, reloaded.err());
        *self.trouble.lock() = loaded.failure.clone().map(|error| {
            format!(
                "{}; keeping the previous settings",
                self.listener.error(error)
            )
        });

        if let Some(error) = loaded
            .failure
            .clone()
            .filter(|error| is_asked || before.as_ref() != Some(error))
        {
            let error = self.listener.error(error);
            let text =
                format!("{error}; keeping the previous certificates and credentials, and retrying");
            return Some(Event::new(EventKind::Reload, name, &text).warning_if(true));
        }

        // Without a reason, nothing was reloaded.
        let text = format!(
            "listener {name} has reloaded its certificates and credentials, because {}",
            reason?
        );
        Some(Event::new(EventKind::Reload, name, &text))
    }

    fn successor(&self, layers: &Layers, now_ms: i64) -> Result<ListenerSecurity, SettingError> {
        let before = self.current.load_full();
        let next = ListenerSecurity::new(layers, &self.listener, Some(&before))?;
        next.check_replaces(&before, now_ms).map(|()| next)
    }
}

impl OutgoingSecurity for Reloadable {
    fn outgoing(&self) -> LinkSecurity {
        self.current.load().outgoing.clone()
    }
}

impl Inputs {
    fn read(layers: &Layers, listener: &ListenerUse) -> Self {
        let common = listener.settings(layers, None);
        let digest = StoreDigest::read(&common);
        let mechanisms = if listener.protocol.has_sasl() {
            Mechanism::ALL
        } else {
            &[]
        };
        let of_mechanisms = mechanisms
            .iter()
            .map(|mechanism| listener.sasl_settings(layers, *mechanism));
        Self {
            settings: of_mechanisms
                .chain([Ok(common), listener.own_settings(layers)])
                .collect(),
            stores: digest,
        }
    }
}

/// Returns the listeners that a node listens or dials on.
fn uses(node: &NodeConfig) -> Vec<ListenerUse> {
    // Nodes dial the controllers on the first of `controller.listener.names`.
    let first = node
        .controller_listener_names
        .first()
        .map(|name| name.to_uppercase())
        .unwrap_or_default();
    let of_brokers = node.broker_listeners.iter().map(|listener| {
        let name = listener.name.clone();
        let dials = listener.name == node.inter_broker_listener;
        let mechanism_setting = dials.then_some(BROKER_MECHANISM);
        ListenerUse {
            name,
            protocol: listener.protocol,
            listens: true,
            dials,
            mechanism_setting,
        }
    });

    let controllers = |name: &str, protocol, listens| {
        let mechanism_setting = Some(CONTROLLER_MECHANISM);
        ListenerUse {
            name: name.to_owned(),
            protocol,
            listens,
            dials: name == first,
            mechanism_setting,
        }
    };
    let of_controllers = node
        .controller_listeners
        .iter()
        .map(|listener| controllers(&listener.name, listener.protocol, true));
    // A node that is only a broker has no such listener, but needs its settings to dial.
    let only_dials = node
        .controller_listeners
        .iter()
        .all(|listener| listener.name != first);

    of_brokers
        .chain(of_controllers)
        .chain(only_dials.then(|| controllers(&first, node.controller_protocol, false)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chain(name: &str) -> String {
        let path = format!(
            "{}/../net/tests/tls/java/chains/{name}.pem",
            env!("CARGO_MANIFEST_DIR")
        );
        std::fs::read_to_string(path).unwrap()
    }

    #[test]
    fn a_revocation_holds_although_it_makes_the_listener_refuse_its_own_certificate() {
        let (own, list) = (
            tempfile::NamedTempFile::new().unwrap(),
            tempfile::NamedTempFile::new().unwrap(),
        );
        let revoke = |name: &str| {
            let path = format!(
                "{}/../net/tests/tls/java/lists/{name}.pem",
                env!("CARGO_MANIFEST_DIR")
            );
            std::fs::copy(path, &list).unwrap();
        };
        let ordinary = chain("ordinary");
        let (key_store, root) = ordinary.split_once("TRUSTED").unwrap();
        std::fs::write(&own, key_store).unwrap();
        revoke("middle");
        let mut values = vec![
            ("ssl.keystore.location", own.path().to_str().unwrap()),
            ("ssl.truststore.certificates", root),
            ("ssl.client.auth", "required"),
        ];
        let client = SecuritySettings::from_iter(values.clone());
        values.push(("klamm.ssl.crl.location", list.path().to_str().unwrap()));
        let layers = Layers::new(
            values
                .into_iter()
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
        )
        .unwrap();
        let (name, protocol, mechanism_setting) = (
            "A".to_owned(),
            SecurityProtocol::Ssl,
            Some(BROKER_MECHANISM),
        );
        let listener = ListenerUse {
            name,
            protocol,
            listens: true,
            dials: true,
            mechanism_setting,
        };
        let listener = Reloadable::new(&layers, listener, true).unwrap();
        let connect = || {
            listener
                .current
                .load()
                .tls
                .as_ref()
                .unwrap()
                .acceptor
                .check_accepts(&client)
        };
        connect().unwrap();
        revoke("ordinary");
        listener.reload(&layers, 0, false);
        assert!(connect().unwrap_err().reason.ends_with("it is revoked"));
    }

    #[test]
    fn a_certificate_from_the_future_is_taken_up_once_it_is_valid() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let values = [
            ("ssl.keystore.location", file.path().to_str().unwrap()),
            ("ssl.allow.dn.changes", "true"),
        ];
        let layers = Layers::new(
            values
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        )
        .unwrap();
        let (name, protocol) = ("A".to_owned(), SecurityProtocol::Ssl);
        let listener = ListenerUse {
            name,
            protocol,
            listens: true,
            dials: false,
            mechanism_setting: None,
        };
        std::fs::write(&file, chain("ordinary")).unwrap();
        let listener = Reloadable::new(&layers, listener, false).unwrap();
        std::fs::write(&file, chain("not-yet")).unwrap();
        let served_in = |year: i64| {
            listener.reload(&layers, (year - 1970) * 31_557_600_000, false);
            listener
                .current
                .load()
                .tls
                .as_ref()
                .unwrap()
                .acceptor
                .names()
                .subject
                .clone()
        };
        assert_eq!(
            [served_in(2109), served_in(2111)],
            ["CN=ordinary", "CN=not-yet"]
        );
    }
}

//! This node's membership in the cluster: registration, heartbeats and controlled shutdown.
//!
//! Invariants: a broker is unfenced only once it knows the metadata that was there when it registered; and an
//! answer of the controller is believed whichever node it comes from, because requests carry the broker's
//! epoch.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::{Listener, NodeConfig, SecurityProtocol};
use klamm_controller::Decision;
use klamm_metadata::{MetadataImage, features};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::broker_registration_request::{Feature, Listener as BrokerListener};
use klamm_protocol::messages::controller_registration_request::{
    Feature as ControllerFeature, Listener as ControllerListener,
};
use klamm_protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest,
    ControllerRegistrationRequest,
};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::environment::{Help, TaskThread};
use crate::events::{Event, EventKind};
use crate::limits::{
    CONTROLLED_SHUTDOWN_ALONE_MS_MAX, CONTROLLED_SHUTDOWN_PARTITIONS_PER_MS, REPORT_CALL_MS_MAX,
};
use crate::replicas::catching_up::leave_only_complete_followers;
use crate::replicas::{offline_directories, repair};

/// The pause between heartbeats while the broker waits for a certain answer.
const RETRY_MS: u64 = 10;
/// How long to wait before registering again while an earlier incarnation counts as alive.
const DUPLICATE_RETRY_MS: u64 = 100;
/// The time between heartbeats while the broker is fenced although it could serve.
const FENCED_RETRY_MS: u64 = 100;

/// The details that a node sends to the controller when it registers.
pub(crate) struct Registration {
    pub(crate) node: NodeConfig,
    pub(crate) previous_broker_epoch: i64,
    /// The ports that the broker's listeners really have, by listener name.
    pub(crate) ports: BTreeMap<String, u16>,
    pub(super) added: Mutex<AddedListeners>,
}

/// The advertised listeners that were added at run time.
#[derive(Default)]
pub(super) struct AddedListeners {
    open: Vec<Listener>,
    /// Whether the controller may know others.
    is_changed: bool,
}

/// Why a broker could not register.
#[derive(Debug, thiserror::Error)]
pub enum RegistrationError {
    /// The controller refused the registration.
    #[error("the controller rejected the registration of broker {broker_id}: {error_code}")]
    Refused {
        /// The broker.
        broker_id: i32,
        /// Why.
        error_code: ErrorCode,
    },
    /// `initial.broker.registration.timeout.ms` has passed.
    #[error(
        "broker {broker_id} could not register within {patience_ms} ms (initial.broker.registration.timeout.ms): {reason}"
    )]
    TimedOut {
        /// The broker.
        broker_id: i32,
        /// The time-out.
        patience_ms: u64,
        /// The most recent error.
        reason: String,
    },
}

impl Registration {
    /// Registers the broker and has it unfenced: from then on it leads partitions. `settle` is called in
    /// between, when the broker knows all metadata that the controller had when it registered.
    pub(crate) async fn register<E>(
        &self,
        broker: &Arc<Broker>,
        settle: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E>
    where
        E: From<RegistrationError>,
    {
        self.catch_up(broker).await?;
        settle.await?;
        while !heartbeat_until(broker, TargetState::Serve, |response| !response.is_fenced).await {
            self.catch_up(broker).await?;
        }
        Ok(())
    }

    /// Registers, and waits until the broker knows the metadata that existed at that time.
    /// Registers again if the controller forgets the registration meanwhile.
    async fn catch_up(&self, broker: &Arc<Broker>) -> Result<(), RegistrationError> {
        loop {
            self.register_incarnation(broker).await?;
            if heartbeat_until(broker, TargetState::StayFenced, |response| {
                response.is_caught_up
            })
            .await
            {
                return Ok(());
            }
        }
    }

    /// Gets this incarnation's epoch from the controller, within
    /// `initial.broker.registration.timeout.ms`. An earlier incarnation that crashed may still
    /// count as alive, so this waits for its session to expire.
    async fn register_incarnation(&self, broker: &Arc<Broker>) -> Result<(), RegistrationError> {
        let broker_id = broker.node_id();
        let patience_ms = broker
            .config()
            .initial_broker_registration_timeout_ms
            .max(0) as u64;
        let deadline = Instant::now() + Duration::from_millis(patience_ms);
        let mut previous_reason: Option<String> = None;

        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let asked = broker
                .controller_client()
                .ask_controller(self.request(broker), broker.controller_timeout().min(left))
                .await;
            let reason = match asked.map(|response| (response.error_code, response.broker_epoch)) {
                Ok((ErrorCode::NONE, broker_epoch)) => {
                    broker.set_epoch(broker_epoch);
                    return Ok(());
                }
                Ok((error_code @ ErrorCode::DUPLICATE_BROKER_REGISTRATION, _)) => {
                    tracing::debug!(
                        "the controller still has an active registration for broker {broker_id}"
                    );
                    error_code.to_string()
                }
                Ok((error_code, _)) => {
                    return Err(RegistrationError::Refused {
                        broker_id,
                        error_code,
                    });
                }
                Err(unavailable) => {
                    // If the node knows what keeps it out of the quorum, that says more than the failed request.
                    let obstacle = broker.controller().status().obstacle();
                    // The last request may have had no time for an answer, so the reason before it still holds.
                    let was_cut_short = left < Duration::from_millis(DUPLICATE_RETRY_MS);
                    let earlier_reason = if was_cut_short { previous_reason } else { None };
                    obstacle
                        .or(earlier_reason)
                        .unwrap_or_else(|| unavailable.to_string())
                }
            };

            if Instant::now() >= deadline {
                return Err(RegistrationError::TimedOut {
                    broker_id,
                    patience_ms,
                    reason,
                });
            }
            previous_reason = Some(reason);
            sleep_ms(DUPLICATE_RETRY_MS).await;
        }
    }

    /// Waits for an active controller and tells it where this node's controller is.
    pub(crate) async fn register_controller(&self, broker: &Arc<Broker>) {
        let answer = loop {
            let request = self.controller_request(broker);
            if let Ok(response) = broker
                .controller_client()
                .ask_controller(request, broker.controller_timeout())
                .await
            {
                break response;
            }
        };

        if answer.error_code.is_error() {
            let reason = answer.error_message.as_deref().unwrap_or_default();
            tracing::warn!(
                "this controller's registration failed: {} {reason}",
                answer.error_code
            );
        }
    }

    /// Heartbeats until the broker stops: at every interval, and at once where the controller waits to hear
    /// something. Signals `answered` at each answer.
    pub(crate) async fn keep_alive(
        self: Arc<Self>,
        broker: Arc<Broker>,
        answered: watch::Sender<()>,
    ) {
        let mut wait_ms = heartbeat_interval_ms(&broker);
        let mut departures = Departures::new(&broker);
        let mut answered_at = Instant::now();

        loop {
            let due_at = Instant::now() + Duration::from_millis(wait_ms);
            tokio::select! {
                biased;
                () = sleep_ms(wait_ms) => {}
                () = broker.heartbeat_due() => {}
                () = departures.next(&broker) => {}
            }

            broker.controller().resumed().await;

            // `leave` has begun. A wish to serve would unfence a broker that led nothing when it left.
            if broker.condition().hand_over().is_for_good() {
                return std::future::pending().await;
            }

            let late_by = due_at.elapsed();
            wait_ms = heartbeat_interval_ms(&broker);
            if lacks_directories(&broker.image(), broker.node_id())
                && !offline_directories::known(broker.replicas()).is_empty()
            {
                self.name_directories(&broker).await;
            }

            self.name_listeners(&broker).await;

            let Some(response) = heartbeat(&broker, TargetState::Serve).await else {
                continue;
            };
            answered.send_replace(());
            explain_silence(
                &broker,
                std::mem::replace(&mut answered_at, Instant::now()).elapsed(),
                late_by,
            );

            match response.error_code {
                ErrorCode::NONE if response.is_fenced => wait_ms = wait_ms.min(FENCED_RETRY_MS),
                ErrorCode::NONE => {}
                ErrorCode::STALE_BROKER_EPOCH => self.register_again(&broker).await,
                code => {
                    tracing::warn!("the controller rejected this broker's heartbeat: {code}")
                }
            }
        }
    }

    /// Registers again with the log directories. The controller left them out while
    /// metadata.version did not support them.
    async fn name_directories(&self, broker: &Arc<Broker>) {
        tracing::info!(
            "metadata.version supports log directories now; registering this broker's directories"
        );
        if let Err(refused) = self.register_incarnation(broker).await {
            tracing::warn!("{refused}");
        }
    }

    /// Advertises these listeners beside those of the file, before the next heartbeat.
    pub(super) fn advertise_added(&self, broker: &Broker, open: Vec<Listener>) {
        let mut added = self.added.lock();
        if added.open != open {
            *added = AddedListeners {
                open,
                is_changed: true,
            };
            broker.heartbeat_soon();
        }
    }

    /// Registers again if the listeners have changed. The broker keeps its epoch and its leaderships.
    async fn name_listeners(&self, broker: &Arc<Broker>) {
        let is_changed = std::mem::take(&mut self.added.lock().is_changed);
        if is_changed && let Err(refused) = self.register_incarnation(broker).await {
            tracing::warn!("the changed listeners are not advertised yet: {refused}");
            self.added.lock().is_changed = true;
        }
    }

    async fn register_again(&self, broker: &Arc<Broker>) {
        tracing::warn!(
            "the controller has a different broker epoch for this broker; registering again"
        );
        if let Err(refused) = self.register_incarnation(broker).await {
            tracing::warn!("{refused}");
        }
    }

    fn request(&self, broker: &Broker) -> BrokerRegistrationRequest<'static> {
        let added = self.added.lock().open.clone();
        let listeners = self
            .node
            .advertised_broker_listeners
            .iter()
            .chain(&added)
            .map(|listener| BrokerListener {
                name: listener.name.clone().into(),
                host: broker.environment().advertised_host(listener).into(),
                port: self.port(listener),
                security_protocol: security_protocol(listener.protocol),
            });
        let features = features::supported_features()
            .into_iter()
            .map(|(name, range)| Feature {
                name: name.into(),
                min_supported_version: range.min,
                max_supported_version: range.max,
            });

        BrokerRegistrationRequest {
            broker_id: broker.node_id(),
            cluster_id: broker.cluster_id().to_owned().into(),
            incarnation_id: broker.incarnation_id(),
            listeners: listeners.collect(),
            features: features.collect(),
            rack: self.node.rack.clone().map(Into::into),
            is_migrating_zk_broker: false,
            // These are all directories with a known id, online or not.
            log_dirs: offline_directories::known(broker.replicas()),
            previous_broker_epoch: self.previous_broker_epoch,
        }
    }

    fn controller_request(&self, broker: &Broker) -> ControllerRegistrationRequest<'static> {
        let listeners = self
            .node
            .advertised_controller_listeners
            .iter()
            .map(|listener| ControllerListener {
                name: listener.name.clone().into(),
                host: broker.environment().advertised_host(listener).into(),
                port: self.port(listener),
                security_protocol: security_protocol(listener.protocol),
            });
        let features = features::supported_features()
            .into_iter()
            .map(|(name, range)| ControllerFeature {
                name: name.into(),
                min_supported_version: range.min,
                max_supported_version: range.max,
            });

        ControllerRegistrationRequest {
            controller_id: broker.node_id(),
            incarnation_id: broker.incarnation_id(),
            zk_migration_ready: false,
            listeners: listeners.collect(),
            features: features.collect(),
        }
    }

    /// Port 0 stands for whichever port the listener got.
    fn port(&self, listener: &Listener) -> u16 {
        match listener.port {
            0 => self.ports.get(&listener.name).copied().unwrap_or(0),
            port => port,
        }
    }
}

/// Says why the controller has not heard from this broker for a whole session, if that is so. `late_by` is how
/// long the latest heartbeat waited for its thread.
fn explain_silence(broker: &Broker, silence: Duration, late_by: Duration) {
    let session = session(broker);
    if silence <= session {
        return;
    }

    let reason = if late_by > session / 2 {
        format!(
            "its process was paused, or one of its threads was stuck, for {} ms",
            late_by.as_millis()
        )
    } else {
        "no active controller answered in time".to_owned()
    };
    let text = format!(
        "this broker may have been fenced: no heartbeat was answered for {} ms (broker.session.timeout.ms), \
         because {reason}",
        silence.as_millis()
    );
    broker.tell(Event::new(EventKind::Condition, broker.node_id(), &text).warning_if(true));
}

/// Whether a broker is registered without log directories although metadata.version supports them.
fn lacks_directories(image: &MetadataImage, broker_id: i32) -> bool {
    let lacks_them = image
        .cluster
        .broker(broker_id)
        .is_some_and(|broker| broker.directories.is_empty());
    image.metadata_version().supports_directory_assignment() && lacks_them
}

fn security_protocol(protocol: SecurityProtocol) -> i16 {
    protocol as i16
}

/// Other brokers that want to stop. The controller lets them go when all have heard of it.
struct Departures {
    images: watch::Receiver<()>,
    known: BTreeSet<i32>,
}

impl Departures {
    fn new(broker: &Broker) -> Self {
        Self {
            images: broker.image_changes(),
            known: BTreeSet::new(),
        }
    }

    /// Waits until another broker begins its controlled shutdown.
    async fn next(&mut self, broker: &Broker) {
        while self.images.changed().await.is_ok() {
            let image = broker.image();
            let leaving = image
                .cluster
                .brokers()
                .filter(|other| other.in_controlled_shutdown && !other.fenced);
            let leaving = leaving
                .map(|other| other.id)
                .filter(|id| *id != broker.node_id())
                .collect();
            let known = std::mem::replace(&mut self.known, leaving);
            if !self.known.is_subset(&known) {
                return;
            }
        }
        std::future::pending().await
    }
}

/// The state that a heartbeat requests for the broker.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TargetState {
    /// Not to lead yet.
    StayFenced,
    /// To lead.
    Serve,
    /// To have the leaderships moved away and then stop.
    ShutDown,
}

/// Waits until the broker's own metadata has it as unfenced. The answer to a heartbeat says so earlier, and clients that
/// asked in between would find neither this broker nor its leaders.
///
/// The wait is bounded, since the broker may have been fenced again, or the controller may be gone.
pub(super) async fn replay_unfencing(broker: &Broker) {
    let is_unfenced = |image: &MetadataImage| {
        let registered = image.cluster.broker(broker.node_id());
        registered.is_some_and(|own| own.epoch == broker.epoch() && !own.fenced)
    };

    let deadline = Instant::now() + session(broker) / 3;
    while !is_unfenced(&broker.image()) && Instant::now() < deadline {
        broker.wait_for_image(is_unfenced).await;
    }

    // An active controller on this node has the record, and answers an empty decision once it is published.
    if !is_unfenced(&broker.image()) {
        let published = broker.controller().decide(|_, _| Decision {
            records: Vec::new(),
            response: (),
        });
        let _ = published.await;
    }
}

/// Heartbeats until an answer is as wanted. Returns false if the broker's epoch is stale, since no
/// answer can then be as wanted.
async fn heartbeat_until(
    broker: &Arc<Broker>,
    wish: TargetState,
    is_as_wanted: impl Fn(&BrokerHeartbeatResponse) -> bool,
) -> bool {
    loop {
        match heartbeat(broker, wish).await {
            Some(response) if response.error_code == ErrorCode::STALE_BROKER_EPOCH => return false,
            Some(response) if !response.error_code.is_error() && is_as_wanted(&response) => {
                return true;
            }
            _ => sleep_ms(RETRY_MS).await,
        }
    }
}

/// Sends one heartbeat. Returns `None` if no controller answers. All leave from the quorum thread, so that none begins
/// to ask to serve after one has asked to shut down.
async fn heartbeat(broker: &Arc<Broker>, wish: TargetState) -> Option<BrokerHeartbeatResponse> {
    let environment = broker.environment();
    let building = broker.clone();
    let build = move || heartbeat_request(&building, wish);
    let request = environment.helped(Help::Heartbeat, build).await.ok()?;

    let sending = broker.clone();
    let send = move || async move { send_heartbeat(&sending, wish, request).await };
    environment.run_on(TaskThread::Quorum, send).await.ok()?
}

/// The metadata offset is read before the logs, so that their reports are at least as recent as that image.
fn heartbeat_request(broker: &Broker, wish: TargetState) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest {
        broker_id: broker.node_id(),
        broker_epoch: broker.epoch(),
        current_metadata_offset: broker.image().provenance.last_offset,
        want_fence: wish == TargetState::StayFenced,
        want_shut_down: wish == TargetState::ShutDown,
        offline_log_dirs: offline_directories::offline(broker.replicas()),
        // A broker that is still catching up may not know its stored `cordoned.log.dirs`. `None` changes nothing.
        cordoned_log_dirs: (wish != TargetState::StayFenced)
            .then(|| offline_directories::cordoned(broker.replicas()))
            .flatten(),
        // Klamm's own fields describe damaged logs and those of leaderless partitions, for the controller's elections.
        klamm_reports_logs: true,
        klamm_reports_isr_logs: true,
        klamm_logs: repair::log_reports(broker.replicas()),
    }
}

async fn send_heartbeat(
    broker: &Broker,
    wish: TargetState,
    request: BrokerHeartbeatRequest,
) -> Option<BrokerHeartbeatResponse> {
    // `leave` may have begun while the request was built.
    if wish == TargetState::Serve && broker.condition().hand_over().is_for_good() {
        return None;
    }

    let timeout = match wish {
        TargetState::ShutDown => Duration::from_millis(2 * election_timeout_ms(broker)),
        // So that an answer that got lost does not cost the session.
        TargetState::StayFenced | TargetState::Serve => {
            broker.controller_timeout().min(session(broker) / 3)
        }
    };
    let client = broker.controller_client();
    let answer = match client.ask_controller(request.clone(), timeout).await {
        Ok(answer) => answer,
        Err(unavailable) => {
            tracing::debug!("cannot send a heartbeat: {unavailable}");
            // A degraded broker must keep its session, since `min.insync.replicas` may need it.
            let timeout = timeout.min(Duration::from_millis(REPORT_CALL_MS_MAX));
            client.ask_fallback(&request, timeout).await?
        }
    };

    if !answer.error_code.is_error() {
        // The controller now knows that these directories have failed.
        broker
            .replicas()
            .offline_directories()
            .reported(&request.offline_log_dirs);
    }
    Some(answer)
}

/// Has this broker's leaderships moved away, as far as others can take them, and the broker fenced. Takes no
/// longer than a session: after that the controller takes them away anyway.
pub(crate) async fn leave(broker: &Arc<Broker>) {
    let is_alone = !broker
        .image()
        .cluster
        .brokers()
        .any(|other| other.id != broker.node_id() && !other.fenced);
    // The only broker has no successor to wait for, but the controller needs time to write a record for each partition.
    let records_ms =
        (broker.image().topics.partition_count() / CONTROLLED_SHUTDOWN_PARTITIONS_PER_MS) as u64;
    let grace = if is_alone {
        Duration::from_millis(CONTROLLED_SHUTDOWN_ALONE_MS_MAX + records_ms)
    } else {
        session(broker)
    };

    // From here on only committed records are acknowledged, also with `acks=1`, since a new leader would truncate the
    // others. That lasts until the process ends, since this broker may never hear of its successors.
    broker.condition().hand_over().hold_for_good();
    let leaving = async {
        let partitions = broker.replicas().hosted().partitions().cloned().collect();
        // Followers that do not get all acknowledged records in time leave the ISR, so that they are not elected.
        leave_only_complete_followers(broker.replicas(), partitions).await;
        while let Some(response) = heartbeat(broker, TargetState::ShutDown).await {
            if response.should_shut_down || response.error_code.is_error() {
                return;
            }
            sleep_ms(RETRY_MS).await;
        }
    };

    if tokio::time::timeout(grace, leaving).await.is_err() && !is_alone {
        tracing::warn!(
            "stopping although this broker still leads partitions: they were not moved within {} ms",
            grace.as_millis()
        );
    }
}

/// Returns how long the controller counts a broker as alive without a heartbeat.
pub(super) fn session(broker: &Broker) -> Duration {
    Duration::from_millis(broker.config().broker_session_timeout_ms.max(1) as u64)
}

/// Returns the quorum's election time-out. After twice that time without a controller, none is
/// expected soon.
fn election_timeout_ms(broker: &Broker) -> u64 {
    broker.config().controller_quorum_election_timeout_ms.max(1) as u64
}

pub(super) fn heartbeat_interval_ms(broker: &Broker) -> u64 {
    broker.config().broker_heartbeat_interval_ms.max(1) as u64
}

async fn sleep_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

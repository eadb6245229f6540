//! Starts a broker.
//!
//! The steps: open the listening sockets (so that a taken port changes nothing on disk), lock and if need be
//! format the log directories, replay the metadata log, load the partitions, take part in the quorum,
//! register, and only then accept clients. [`Server::stop`] does the reverse.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::load::LoadedConfig;
use klamm_config::{BrokerConfig, Layers, NodeConfig};
use klamm_controller::ControllerConfig;
use klamm_layout::store::RemoteStore;
use klamm_log::{DirsError, LogDirs, StorageError};
use klamm_metadata::features;
use tokio::sync::watch::{Receiver, channel};

use crate::broker::Broker;
use crate::connections::listener;
use crate::controller::config_rules::NodeConfigRules;
use crate::controller::{
    Checks, ControllerHandle, Driver, DriverError, DriverParts, MetadataLog, MetadataLogError,
    NoopRecords, OutboundConfig, PeriodicElections, Requests, SnapshotPolicy, dead_brokers,
    unreachable_brokers,
};
use crate::environment::{Environment, ExecutorStopped, TaskThread};
use crate::events::{Event, EventKind};
use crate::metrics;
use crate::node::Node;
use crate::replicas::apply_metadata::MetadataPublisher;
use crate::replicas::{
    log_maintenance, offline_directories, relay, repair, replica_move, replication, trash,
};
use crate::security::peer::ListenerRole;
use crate::security::stored_credentials::StoredCredentials;
use crate::security::{Security, SecurityError, SecuritySetup, token_expiry, transport};
use crate::server::registration::{Registration, RegistrationError};
use crate::server::storage::{DirectoryError, Storage};
use crate::tier::{self, TierState};

mod advice;
mod changing_listeners;
mod cut_off;
pub(crate) mod format;
mod metadata_repair;
pub(crate) mod metadata_start;
pub(crate) mod progress;
pub(crate) mod recovery;
pub(crate) mod registration;
mod running;
pub(crate) mod self_formatting;
mod sockets;
pub(crate) mod storage;
mod watch;

use self::progress::StartProgress;
pub use self::running::Server;
use self::sockets::Socket;

/// How often a start logs that it is waiting for a controller.
const CONTROLLER_WAIT_MS: u64 = 10_000;

/// Why a broker could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A listener has no address of its own.
    #[error("listener {name} cannot be resolved: {host}: {source}")]
    Address {
        /// The listener.
        name: String,
        /// Its host.
        host: String,
        /// Why.
        source: io::Error,
    },
    /// The settings of security would leave the node open, or let nobody in.
    #[error(transparent)]
    Security(#[from] SecurityError),
    /// A listener's socket cannot be opened.
    #[error(transparent)]
    Listen(#[from] listener::ListenError),
    /// The log directories cannot be used.
    #[error(transparent)]
    Dirs(#[from] DirsError),
    /// A log directory cannot be written or read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The log directories do not belong to this node, or not together.
    #[error(transparent)]
    Directories(#[from] DirectoryError),
    /// The metadata log cannot be used.
    #[error(transparent)]
    Metadata(#[from] DriverError),
    /// One of the other errors, and what a person can do about it.
    #[error("{error}. {advice}")]
    Advised {
        /// The underlying error.
        error: Box<StartError>,
        /// The next step.
        advice: String,
    },
    /// The controller ended, and there is nobody to register with.
    #[error("{0}")]
    ControllerEnded(String),
    /// The controller refused this broker, or was not there.
    #[error(transparent)]
    Registration(#[from] RegistrationError),
    /// The broker was stopped while it started.
    #[error(transparent)]
    Stopped(#[from] ExecutorStopped),
}

impl From<MetadataLogError> for StartError {
    fn from(error: MetadataLogError) -> Self {
        Self::Metadata(error.into())
    }
}

/// Starts a broker; it accepts connections on return.
///
/// # Errors
/// Returns the reason why the broker cannot start. Trying again loses nothing on disk.
pub async fn start(loaded: LoadedConfig, environment: Environment) -> Result<Server, StartError> {
    start_with_store(loaded, environment, None).await
}

/// Starts a broker with the store that `remote.log.storage.system.enable=true` needs.
///
/// # Errors
/// As [`start`].
pub async fn start_with_store(
    loaded: LoadedConfig,
    environment: Environment,
    store: Option<Arc<dyn RemoteStore>>,
) -> Result<Server, StartError> {
    start_with_progress(loaded, environment, store, Arc::default()).await
}

/// Starts as [`start_with_store`] does, and keeps `progress` current meanwhile.
///
/// # Errors
/// As [`start`].
pub async fn start_with_progress(
    loaded: LoadedConfig,
    environment: Environment,
    store: Option<Arc<dyn RemoteStore>>,
    progress: Arc<StartProgress>,
) -> Result<Server, StartError> {
    let LoadedConfig {
        mut layers,
        node,
        broker: config,
        ..
    } = loaded;
    // Without a store, this also turns tiered storage off in the settings' `layers`.
    let tier = if node.roles.broker {
        TierState::configured(&mut layers, store, &*environment.executors)
    } else {
        None
    };
    let security = SecuritySetup::read(&layers, &node, &config).await?;

    // The sockets are bound first, so that a taken port changes nothing on disk.
    let sockets = sockets::open(&environment, &node, &config).await?;
    let metrics_socket = sockets::open_metrics(&environment, &node, &config).await?;

    let ports = sockets::ports(&sockets);
    let obstacle =
        self_formatting::find_obstacle(&*environment.network, &node, &config, &ports).await;
    let formats_itself = obstacle.is_none();

    // Loading the logs waits for the disk, so a helper thread does it. An error gets advice for the operator.
    let opened = {
        let opening = environment.clone();
        let node = node.clone();
        let layers = layers.clone();
        let config = config.clone();
        let progress = progress.clone();
        let open = move || {
            storage::open(
                &opening,
                &node,
                (&layers, &config),
                &ports,
                obstacle,
                &progress,
            )
            .map_err(|error| advice::add(&*opening.disk, &node, error))
        };
        environment.blocking(open).await??
    };

    StartupState {
        layers,
        node,
        config,
        security,
        environment,
        sockets,
        metrics_socket,
        opened,
        formats_itself,
    }
    .finish(tier, &progress)
    .await
}

/// Everything that is open when the tasks begin.
struct StartupState {
    layers: Layers,
    node: NodeConfig,
    config: BrokerConfig,
    security: SecuritySetup,
    environment: Environment,
    sockets: Vec<Socket>,
    metrics_socket: Option<Box<dyn klamm_net::Listener>>,
    opened: Storage,
    /// Whether the node would create a new cluster on empty directories.
    formats_itself: bool,
}

impl StartupState {
    /// Builds the broker, starts its tasks, joins the cluster, and then accepts clients.
    async fn finish(
        self,
        tier: Option<Arc<TierState>>,
        progress: &StartProgress,
    ) -> Result<Server, StartError> {
        let Self {
            layers,
            node,
            config,
            security,
            environment,
            sockets,
            metrics_socket,
            opened,
            formats_itself,
        } = self;
        let shared = Arc::new(Node::new(
            environment.clone(),
            &node,
            opened.cluster_id,
            layers.clone(),
            config,
        ));
        shared.condition().set_formats_itself(formats_itself);
        // Nodes log in to each other before any metadata is published, so the first SCRAM credentials come from disk.
        let metadata_start::Metadata {
            image,
            batches,
            bootstrap,
            ..
        } = &opened.metadata;
        let security = Security::new(
            shared.clone(),
            security,
            StoredCredentials::new(image, batches, bootstrap),
        );
        let (controller, requests) = ControllerHandle::new();
        let broker = Arc::new(Broker::new(
            shared,
            security,
            controller,
            opened.dirs.clone(),
            tier,
        ));

        // These apply `cordoned.log.dirs`, take the replicas of a failing directory out of service, and keep
        // certificates and signing keys current.
        offline_directories::cordon(broker.replicas());
        offline_directories::watch(broker.replicas(), broker.clone());
        transport::watch(broker.security());

        let metrics_address = metrics_socket
            .as_ref()
            .and_then(|socket| socket.local_addr().ok());
        if let Some(socket) = metrics_socket {
            let asked = broker.metrics().clone();
            environment.spawn(TaskThread::Watch, move || metrics::serve(asked, socket));
        }

        // The active controller fences a dead or unreachable broker without waiting for the end of its session.
        if broker.roles().controller {
            let looking = broker.controller_client().clone();
            environment.spawn(TaskThread::Control, move || {
                dead_brokers::look_on_takeover(looking)
            });
        }
        if broker.roles().controller && broker.config().klamm_cut_off_detection_enable {
            let looking = broker.controller_client().clone();
            let naming = looking.clone();
            environment.spawn(TaskThread::Control, move || {
                unreachable_brokers::look_up_brokers(naming)
            });
            environment.spawn(TaskThread::Quorum, move || {
                unreachable_brokers::watch(looking)
            });
        }

        // Every node runs the metadata driver. One that is only a broker follows the quorum as an observer.
        let mut ended = run_controller(
            &broker,
            &node,
            layers,
            opened.metadata_log,
            opened.metadata,
            requests,
        );

        let registration = Arc::new(Registration {
            previous_broker_epoch: previous_epoch(&opened.dirs),
            ports: sockets::ports(&sockets),
            added: Default::default(),
            node,
        });
        sockets::warn_of_exposure(&sockets, broker.security());
        let controller_addresses: Vec<_> = sockets
            .iter()
            .filter(|socket| socket.role == ListenerRole::Controller)
            .map(|socket| (socket.name.clone(), socket.address))
            .collect();
        let (of_controller, of_broker): (Vec<_>, Vec<_>) = sockets
            .into_iter()
            .partition(|socket| socket.role == ListenerRole::Controller);

        // The other controllers need this one to elect a leader, and without a leader no broker registers.
        for socket in of_controller {
            socket.accept(&broker);
        }
        progress.accept_controllers();

        if let Err(error) = join(&broker, &registration, &mut ended).await {
            broker.begin_stop();
            return Err(error);
        }

        if broker.roles().broker {
            start_broker_tasks(&broker, registration.clone());
            registration::replay_unfencing(&broker).await;
        }
        // The watch reports this node's sick disks, stuck threads and lost connections to the controller.
        watch::start(&broker, opened.metadata_dir.clone());
        token_expiry::start(broker.security(), broker.controller().clone());
        log_maintenance::start(broker.replicas(), opened.metadata_dirs.clone());
        let mut addresses = changing_listeners::start(&broker, registration, of_broker).await;
        addresses.extend(controller_addresses);

        let Storage {
            metadata_dirs,
            metadata_dir,
            ..
        } = opened;
        Ok(Server {
            broker,
            addresses,
            metrics_address,
            metadata_dirs,
            metadata_dir,
            ended,
        })
    }
}

/// Returns the broker epoch at the last clean stop of all directories, or −1 if one of them was not
/// stopped cleanly. The controller knows whether the broker has had another epoch since.
fn previous_epoch(dirs: &LogDirs) -> i64 {
    let epochs = dirs
        .directories()
        .iter()
        .map(|directory| directory.previous_broker_epoch());
    epochs
        .collect::<Option<Vec<_>>>()
        .and_then(|epochs| epochs.into_iter().min())
        .unwrap_or(-1)
}

/// Starts the metadata driver on the quorum thread. The receiver gets its error if it fails.
fn run_controller(
    broker: &Arc<Broker>,
    node: &NodeConfig,
    layers: Layers,
    log: Arc<MetadataLog>,
    metadata: metadata_start::Metadata,
    requests: Requests,
) -> Receiver<Option<String>> {
    let config = broker.config();
    let now_ms = broker.environment().clock.monotonic_ms();
    let snapshots = SnapshotPolicy::new(&config, &log, &metadata.image, now_ms);
    // The metadata log was repaired before there was a broker to keep the event.
    if let Some(repair) = &metadata.repair {
        broker.tell(Event::new(EventKind::Repair, node.node_id, repair).warning_if(true));
    }

    let parts = DriverParts {
        environment: broker.environment().clone(),
        log,
        quorum: metadata.quorum,
        outputs: metadata.outputs,
        snapshot: metadata.image,
        batches: metadata.batches,
        committed_offset: metadata.committed_offset,
        bootstrap: metadata.bootstrap,
        controller_config: controller_config(broker, node, &config),
        rules: Arc::new(NodeConfigRules::new(layers)),
        min_insync_replicas: config.min_insync_replicas,
        snapshots,
        checks: Checks::new(&config, now_ms),
        elections: PeriodicElections::new(&config),
        noop_records: NoopRecords::new(config.metadata_max_idle_interval_ms),
        outbound: OutboundConfig {
            cluster_id: broker.cluster_id().to_owned(),
            listener: broker.controller_listener().to_owned(),
            bootstrap_servers: node.bootstrap_servers.clone(),
            dialer: broker.security().transport().to_controllers.clone(),
            request_timeout: Duration::from_millis(
                config.controller_quorum_request_timeout_ms.max(1) as u64,
            ),
            fetch_bytes_max: config.controller_quorum_fetch_max_bytes,
        },
        joins_automatically: node.roles.controller && config.controller_quorum_auto_join_enable,
        joining_period_ms: i64::from(config.controller_quorum_fetch_timeout_ms),
        snapshot_piece_bytes_max: config.controller_quorum_fetch_snapshot_max_bytes,
        status: broker.controller().status().clone(),
        events: broker.events().clone(),
        requests,
        stopping: broker.stopping(),
    };

    // The publisher applies each committed image to this node's replicas.
    let publisher = MetadataPublisher::new(broker.replicas().clone(), broker.clone());
    let (report, ended) = channel(None);
    broker
        .environment()
        .spawn(TaskThread::Quorum, move || async move {
            if let Err(error) = Driver::new(parts, publisher).run().await {
                report.send_replace(Some(error.to_string()));
            }
        });
    ended
}

fn controller_config(
    broker: &Broker,
    node: &NodeConfig,
    config: &BrokerConfig,
) -> ControllerConfig {
    let supported = features::supported_features().into_iter();
    ControllerConfig {
        node_id: node.node_id,
        cluster_id: broker.cluster_id().to_owned(),
        default_partitions: config.num_partitions,
        default_replication_factor: config.default_replication_factor as i16,
        session_timeout_ms: i64::from(config.broker_session_timeout_ms),
        elections_per_step_max: broker.environment().bounds().elections_per_step_max,
        features: supported
            .map(|(name, range)| (name.to_owned(), range))
            .collect(),
        quorum_node_ids: [node.node_id].into(),
    }
}

/// Registers this node in each of its roles, and waits until the controller has accepted it. Logs
/// periodically that it is still waiting.
async fn join(
    broker: &Arc<Broker>,
    registration: &Registration,
    ended: &mut Receiver<Option<String>>,
) -> Result<(), StartError> {
    let as_controller = async {
        if broker.roles().controller {
            registration.register_controller(broker).await;
        }
        Ok(())
    };
    let as_broker = async {
        if broker.roles().broker {
            registration.register(broker, settle(broker)).await
        } else {
            Ok(())
        }
    };

    let mut joined = std::pin::pin!(async { tokio::try_join!(as_controller, as_broker).map(drop) });
    loop {
        tokio::select! {
            biased;
            joined = &mut joined => return joined,
            reason = end_of_controller(ended) => return Err(StartError::ControllerEnded(reason)),
            () = tokio::time::sleep(Duration::from_millis(CONTROLLER_WAIT_MS)) => say_what_is_waited_for(broker),
        }
    }
}

fn say_what_is_waited_for(broker: &Broker) {
    let errors = broker
        .controller_client()
        .controllers()
        .dialer()
        .last_errors();
    let errors = errors
        .map(|errors| format!(": {errors}"))
        .unwrap_or_default();
    let errors = match broker.controller().status().obstacle() {
        Some(obstacle) => format!(": {obstacle}"),
        None => errors,
    };

    match broker.controller().leader_id() {
        -1 => tracing::warn!("waiting for an active controller{errors}"),
        controller_id => {
            tracing::warn!(
                "waiting for controller {controller_id} to accept this node's registration{errors}"
            )
        }
    }
}

/// Sets aside the folders that the metadata does not know, and resumes interrupted replica moves.
/// The metadata is held meanwhile, because the folders of a new topic exist before its image is
/// published.
async fn settle(broker: &Arc<Broker>) -> Result<(), StartError> {
    let _following = broker.replicas().hold_metadata().await;
    let settling = broker.replicas().clone();
    let settle = move || {
        trash::set_strays_aside(&settling);
        settling.log_dirs().suspects().forget_vanished();
        replica_move::resume(&settling);
    };
    Ok(broker.environment().blocking(settle).await?)
}

/// Waits until the controller has ended, and says why.
async fn end_of_controller(ended: &mut Receiver<Option<String>>) -> String {
    match ended.wait_for(Option::is_some).await {
        Ok(reason) => reason.clone().unwrap_or_default(),
        Err(_) => "the controller stopped unexpectedly".to_owned(),
    }
}

fn start_broker_tasks(broker: &Arc<Broker>, registration: Arc<Registration>) {
    broker
        .coordinators()
        .machines()
        .start_timers(broker.environment());

    let locking = broker.shared_partitions().clone();
    broker
        .environment()
        .spawn(TaskThread::Control, move || locking.run_timers());

    let alive = broker.clone();
    let watching = broker.clone();
    let (answered, answers) = channel(());
    broker.environment().spawn(TaskThread::Quorum, move || {
        registration.keep_alive(alive, answered)
    });
    if broker.config().klamm_cut_off_detection_enable {
        broker.environment().spawn(TaskThread::Control, move || {
            cut_off::watch(watching, answers)
        });
    }

    replication::start(broker.replicas());
    repair::start(broker.replicas());
    relay::start_sweeps(broker.replicas());
    tier::start(broker.replicas(), broker.tier().cloned());
}

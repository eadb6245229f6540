//! A broker that has started: what its owner can ask it, and its orderly stop.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use klamm_log::{LogDirectory, LogDirs, StorageError};
use tokio::sync::watch::Receiver;

use super::{end_of_controller, registration};
use crate::broker::Broker;
use crate::limits::{LAST_COMMIT_MS_MAX, RESIGNATION_MS_MAX, STOP_SNAPSHOT_MS_MAX};
use crate::metrics::{self, Sampling, Telemetry};
use crate::observer::Observer;
use crate::replicas::offline_directories;
use crate::server::storage::log_threads;

/// How often the broker checks that the directories it needs are online.
const DIRECTORY_CHECK_MS: u64 = 1000;

/// A running broker.
pub struct Server {
    pub(super) broker: Arc<Broker>,
    pub(super) addresses: Vec<(String, SocketAddr)>,
    pub(super) metrics_address: Option<SocketAddr>,
    pub(super) metadata_dirs: Option<Arc<LogDirs>>,
    pub(super) metadata_dir: Arc<LogDirectory>,
    pub(super) ended: Receiver<Option<String>>,
}

impl Server {
    /// Returns the slot for the schema registry that validates this broker's records.
    pub fn schemas(&self) -> crate::schemas::SchemasSlot {
        self.broker.validation().slot().clone()
    }

    /// Lets `faults` judge every later request of a client. Only the first call counts.
    pub fn allow_faults(&self, faults: Arc<dyn crate::faults::Faults>) {
        self.broker.set_faults(faults);
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &str {
        self.broker.cluster_id()
    }

    /// The node's id.
    pub fn node_id(&self) -> i32 {
        self.broker.node_id()
    }

    /// The listeners' addresses when the start ended, by name.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    /// Returns the address of the metrics endpoint, if it is enabled.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// Returns the reasons for which `/ready` answers 503 now; none if the node is ready.
    pub fn readiness_problems(&self) -> Vec<String> {
        metrics::readiness_problems(self.broker.metrics())
    }

    /// Reads the listeners' certificates and credentials again now, and logs the outcome. The node also
    /// notices changes by itself, within seconds.
    pub fn reload_certificates(&self) {
        self.broker.security().transport().reload_all();
    }

    /// Returns a view of the node's state, which works for as long as the node runs.
    pub fn observer(&self) -> Observer {
        Observer::new(&self.broker)
    }

    /// Returns the source of OpenTelemetry exports, whose `resource` attributes describe this node. With
    /// `sampling`, requests are traced from now on.
    pub fn telemetry(
        &self,
        resource: &[(String, String)],
        sampling: Option<Sampling>,
    ) -> Telemetry {
        Telemetry::new(self.broker.metrics(), resource, sampling)
    }

    /// Waits until the broker can no longer go on, and says why.
    pub async fn failed(&mut self) -> String {
        loop {
            let wait = tokio::time::sleep(Duration::from_millis(DIRECTORY_CHECK_MS));
            tokio::select! {
                biased;
                reason = end_of_controller(&mut self.ended) => return reason,
                () = wait => {}
            }

            if let Some(reason) = self.lost_directory() {
                return reason;
            }
        }
    }

    /// Returns why the broker can no longer go on, or `None` if it can.
    pub fn failure(&self) -> Option<String> {
        self.ended
            .borrow()
            .clone()
            .or_else(|| self.lost_directory())
    }

    /// Whether a log directory that the broker needs is offline.
    pub fn has_lost_directory(&self) -> bool {
        self.lost_directory().is_some()
    }

    /// Why the broker cannot go on with the directories that are left, if that is so.
    fn lost_directory(&self) -> Option<String> {
        if let Some(error) = self.metadata_dir.error() {
            return Some(format!(
                "the directory of the metadata log is offline: {error}"
            ));
        }
        offline_directories::reason_to_stop(self.broker.replicas())
    }

    /// Stops in order: leaderships are handed over, connections end, logs are flushed and closed.
    ///
    /// # Errors
    /// When not all logs could be closed; they are recovered on the next start.
    pub async fn stop(self) -> Result<(), StorageError> {
        let Self {
            broker,
            metadata_dirs,
            mut ended,
            ..
        } = self;

        if broker.roles().broker && broker.config().controlled_shutdown_enable {
            registration::leave(&broker).await;
        }
        resign(&broker).await;

        broker.begin_stop();
        let snapshot_time = Duration::from_millis(STOP_SNAPSHOT_MS_MAX);
        let _ = tokio::time::timeout(snapshot_time, end_of_controller(&mut ended)).await;

        let closing = broker.clone();
        let closed = broker
            .environment()
            .blocking(move || close(&closing, metadata_dirs))
            .await;
        closed.unwrap_or(Ok(()))
    }
}

/// Resigns as the quorum's leader. The only voter still leads after that, and waits longer for its
/// observers.
async fn resign(broker: &Broker) {
    let mut resigned = std::pin::pin!(broker.controller().resign());
    let is_late = tokio::time::timeout(Duration::from_millis(RESIGNATION_MS_MAX), &mut resigned)
        .await
        .is_err();
    if is_late && broker.roles().broker && broker.controller().replica_status().borrow().is_leader()
    {
        let _ = tokio::time::timeout(Duration::from_millis(LAST_COMMIT_MS_MAX), resigned).await;
    }
}

fn close(broker: &Broker, metadata_dirs: Option<Arc<LogDirs>>) -> Result<(), StorageError> {
    let dirs = broker.replicas().log_dirs();
    let threads = log_threads(broker.environment(), &broker.config(), dirs);
    let closed = dirs.close(broker.epoch(), threads);
    match metadata_dirs {
        Some(metadata_dirs) => closed.and(metadata_dirs.close(broker.epoch(), 1)),
        None => closed,
    }
}

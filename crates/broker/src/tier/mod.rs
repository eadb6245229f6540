//! The driver of tiered storage (KIP-405). The decisions are those of [`klamm_replica::tier`].
//!
//! Every `remote.log.manager.task.interval.ms` a round reads `__remote_log_metadata` to its end and gives
//! each tiered replica a task that carries plans out until there is nothing to do. A partition holds no state
//! for any of this.

mod cache;
mod cleanup;
pub(crate) mod counters;
mod fetches;
mod identity;
mod metadata_topic;
mod new_followers;
mod reads;
mod repair;
mod replica_task;
mod throttles;
mod uploads;

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use klamm_config::{Layers, RemoteConfig};
use klamm_layout::epochs::EpochStart;
use klamm_layout::objects::{SegmentObjects, partition_folder, segment_folder};
use klamm_layout::store::{RemoteStore, StoreError};
use klamm_log::StorageError;
use klamm_metadata::TopicIdPartition;
use klamm_protocol::{ErrorCode, Request};
use klamm_replica::tier::{Epochs, METADATA_TOPIC, RemoteSegment};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

pub(crate) use fetches::RemoteFetchParams;
pub(crate) use metadata_topic::new_metadata_topic;

use crate::environment::{ExecutorStopped, Executors, TaskThread};
use crate::limits::{
    BLOCKING_THREADS_MAX, TIER_DISK_JOBS_MAX, TIER_PEER_WAIT_MS_MAX, TIER_RETRY_MS,
    TIER_UNCLAIMED_MS_MAX,
};
use crate::peers::PeerError;
use crate::replicas::partition::Partition;
use crate::replicas::{Replicas, StartFromTier};
use cache::Cache;
use counters::Counters;
use throttles::{Quota, Slots, UploadCores};
use uploads::Uploads;

/// A broker's part in tiered storage.
pub(crate) struct TierState {
    store: Arc<dyn RemoteStore>,
    /// Whether the store had the cluster's marker at some time since the start.
    has_seen_marker: AtomicBool,
    config: arc_swap::ArcSwap<RemoteConfig>,
    replay: Mutex<metadata_topic::Replay>,
    cache: Cache,
    fetches: Mutex<fetches::Fetches>,
    counters: Mutex<Counters>,
    running: Mutex<BTreeSet<Job>>,
    /// Asks for the next round before the interval has passed.
    round_due: Notify,
    disk_jobs: Semaphore,
    copies: Slots,
    uploads: Uploads,
    upload_cores: UploadCores,
    removals: Slots,
    reads: Slots,
    copy_quota: Quota,
    fetch_quota: Quota,
}

/// Work of which only one instance runs at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Replica(TopicIdPartition),
    NewFollower(TopicIdPartition),
    DeletedTopics,
    Sweep,
}

/// Why work on the tier stopped. It is tried again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TierError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("{METADATA_TOPIC} is not available: {0}")]
    Metadata(ErrorCode),
    #[error("the leader returned {0}")]
    Leader(ErrorCode),
    #[error("{METADATA_TOPIC} lists no segment with offset {0}")]
    NoSegment(i64),
    #[error(
        "the remote store, {store}, lacks {key}: it is not mounted, differs from the store that the other brokers use, \
         or has lost objects; segments stay on the local disk until the mount or the klamm.remote.* settings are fixed"
    )]
    OtherStore { store: String, key: String },
    #[error("the replica's state changed during the operation")]
    Outdated,
}

impl From<ExecutorStopped> for TierError {
    fn from(_: ExecutorStopped) -> Self {
        Self::Outdated
    }
}

impl TierState {
    /// Returns the state if tiered storage is enabled and has a store. A file taken over from Kafka
    /// may turn tiered storage on and name only a plug-in. The setting is then dropped, so that the
    /// node starts and its controller refuses tiered topics.
    pub(crate) fn configured(
        layers: &mut Layers,
        store: Option<Arc<dyn RemoteStore>>,
        executors: &dyn Executors,
    ) -> Option<Arc<Self>> {
        let config = Some(RemoteConfig::new(layers)).filter(|config| config.is_enabled)?;
        if store.is_none() {
            tracing::warn!(
                "tiered storage is off: set klamm.remote.store to s3, gcs, azure or folder"
            );
            let mut file = layers.file().clone();
            file.remove("remote.log.storage.system.enable");
            *layers = Layers::new(file).ok()?;
        }
        Some(Arc::new(Self::new(store?, config, executors)))
    }

    fn new(store: Arc<dyn RemoteStore>, config: RemoteConfig, executors: &dyn Executors) -> Self {
        let disk_jobs_max = TIER_DISK_JOBS_MAX * executors.disk_pool_size() / BLOCKING_THREADS_MAX;
        let state = Self {
            cache: Cache::new(store.clone(), config.cache_bytes as u64),
            store,
            has_seen_marker: AtomicBool::new(false),
            replay: Mutex::default(),
            fetches: Mutex::default(),
            counters: Mutex::default(),
            running: Mutex::default(),
            round_due: Notify::new(),
            disk_jobs: Semaphore::new(disk_jobs_max),
            copies: Slots::new(),
            uploads: Uploads::new(),
            upload_cores: UploadCores::new(executors.workers()),
            removals: Slots::new(),
            reads: Slots::new(),
            copy_quota: Quota::new(config.copy_quota_window_seconds, config.copy_quota_windows),
            fetch_quota: Quota::new(
                config.fetch_quota_window_seconds,
                config.fetch_quota_windows,
            ),
            config: arc_swap::ArcSwap::from_pointee(config.clone()),
        };
        state.configure(config);
        state
    }

    /// Returns what fetchers call when their leader has an offset only in the store.
    pub(crate) fn follower_start(self: Arc<Self>) -> StartFromTier {
        Box::new(move |replicas, partition, asked| {
            Tier::new(replicas.clone(), self.clone()).start_follower(partition, asked)
        })
    }

    pub(crate) fn store(&self) -> &Arc<dyn RemoteStore> {
        &self.store
    }

    /// Follows the settings that can change while the broker runs.
    pub(crate) fn configure(&self, config: RemoteConfig) {
        self.copies.resize(config.copiers);
        self.uploads.configure(
            config.copiers,
            Duration::from_millis(config.request_timeout_ms as u64),
        );
        self.removals.resize(config.removers);
        self.reads.resize(config.readers);
        self.copy_quota.set_bound(config.copy_bytes_per_second_max);
        self.fetch_quota
            .set_bound(config.fetch_bytes_per_second_max);
        self.config.store(Arc::new(config));
    }

    pub(crate) fn config(&self) -> Arc<RemoteConfig> {
        self.config.load_full()
    }
}

/// Tiered storage at work on the replicas of a broker.
#[derive(Clone)]
pub(crate) struct Tier {
    replicas: Arc<Replicas>,
    state: Arc<TierState>,
}

/// Starts the rounds. Without tiered storage, it logs an error for each tiered topic.
pub(crate) fn start(replicas: &Replicas, tier: Option<Tier>) {
    // Tiering is a setting of the topic, so one partition tells for all.
    let Some(tier) = tier else {
        for topic in replicas
            .hosted()
            .topics()
            .filter(|topic| topic.partitions().take(1).any(is_tiered))
        {
            tracing::error!(
                "topic {} is tiered: its remote records can neither be read nor expire \
                 until remote.log.storage.system.enable=true and klamm.remote.store are set",
                topic.name()
            );
        }
        return;
    };

    // The sweep removes objects that have reached the store after their segment was deleted.
    tier.spawn(Job::Sweep, Tier::sweep_for_ever);
    replicas
        .node()
        .environment()
        .spawn(TaskThread::Control, move || async move {
            loop {
                let interval = Duration::from_millis(tier.config().task_interval_ms as u64);
                let pause = interval.min(Duration::from_millis(TIER_RETRY_MS));
                tier.round().await;
                // `round_due` cuts the interval short, but not this pause, so that failing rounds do not spin.
                tokio::time::sleep(pause).await;
                let _ =
                    tokio::time::timeout(interval - pause, tier.state.round_due.notified()).await;
            }
        });
}

impl Tier {
    pub(crate) fn new(replicas: Arc<Replicas>, state: Arc<TierState>) -> Self {
        Self { replicas, state }
    }

    pub(crate) fn state(&self) -> &TierState {
        &self.state
    }

    pub(crate) fn config(&self) -> Arc<RemoteConfig> {
        self.state.config()
    }

    async fn round(&self) {
        let hosted = self.replicas.hosted().clone();
        // Tiering is a setting of the topic, so one partition tells for all.
        let tiered = hosted
            .topics()
            .filter(|topic| topic.partitions().take(1).any(is_tiered));
        let mut due: Vec<_> = tiered
            .flat_map(|topic| topic.partitions().cloned())
            .collect();

        // The metadata topic is created for the first tiered replica. The call returns whether it exists.
        if !due.is_empty() && !self.create_metadata_topic().await {
            return;
        }
        // The round goes on after a failed replay, since each task checks that its own partition's records were read.
        if let Err(error) = self.catch_up_all().await {
            tracing::debug!("tiered storage is waiting for {METADATA_TOPIC}: {error}");
            self.state.round_due.notify_one();
        }

        // A partition that is no longer tiered is due until its remote segments are removed.
        for (id, remote) in self.state.replay.lock().catalog.logs() {
            let here = hosted
                .by_id(id.topic_id)
                .and_then(|topic| topic.partition(id.partition));
            due.extend(
                here.filter(|partition| {
                    !is_tiered(partition) && remote.segments().next().is_some()
                })
                .cloned(),
            );
        }

        let due_ids = BTreeSet::from_iter(due.iter().map(|partition| id_of(partition)));
        for partition in due {
            self.spawn(Job::Replica(id_of(&partition)), move |tier| {
                replica_task::run(tier, partition)
            });
        }
        self.spawn(Job::DeletedTopics, Self::remove_deleted_topics);

        // This frees the remote reads that no client has come back for, and the state of replicas that are no longer
        // due.
        self.state
            .fetches
            .lock()
            .drop_unclaimed(TIER_UNCLAIMED_MS_MAX);
        self.state.counters.lock().forget_all_but(&hosted, &due_ids);
        self.state.uploads.forget_all_but(&due_ids);
    }

    /// Runs a job on the control thread, unless it is running.
    fn spawn<F: Future<Output = ()> + 'static>(
        &self,
        job: Job,
        work: impl FnOnce(Self) -> F + Send + 'static,
    ) {
        if self.state.running.lock().insert(job) {
            let tier = self.clone();
            self.replicas
                .node()
                .environment()
                .spawn(TaskThread::Control, move || async move {
                    work(tier.clone()).await;
                    tier.state.running.lock().remove(&job);
                });
        }
    }

    /// Runs work on a helper thread. Only a few run at a time, so that flushes find threads.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TierError> {
        let _turn = self.state.disk_jobs.acquire().await;
        Ok(self.replicas.node().environment().blocking(work).await?)
    }

    async fn ask<R: Request>(
        &self,
        broker_id: i32,
        request: &R,
    ) -> Result<R::Response<'static>, TierError> {
        let address = self.replicas.node().peer_address(broker_id);
        let (host, port) = address.ok_or(TierError::Leader(ErrorCode::BROKER_NOT_AVAILABLE))?;
        Ok(self
            .replicas
            .peers()
            .call(&host, port, request, self.patience())
            .await?)
    }

    fn patience(&self) -> Duration {
        self.replicas
            .node()
            .request_timeout()
            .min(Duration::from_millis(TIER_PEER_WAIT_MS_MAX))
    }

    fn now_ms(&self) -> i64 {
        self.replicas.node().environment().clock.now_ms()
    }

    fn objects(&self, partition: &Partition, segment: &RemoteSegment) -> SegmentObjects {
        segment_objects(
            self.replicas.node().cluster_id(),
            partition.topic(),
            id_of(partition),
            segment,
        )
    }
}

/// Returns where in the remote store the files of a segment are.
pub fn segment_objects(
    cluster_id: &str,
    topic: &str,
    id: TopicIdPartition,
    segment: &RemoteSegment,
) -> SegmentObjects {
    let partition = partition_folder(cluster_id, topic, id.partition, id.topic_id);
    SegmentObjects {
        folder: segment_folder(&partition, &segment.offsets, segment.id),
        offsets: segment.offsets.clone(),
        object_bytes: segment.stamp.object_bytes.into(),
        sizes: segment.stamp.sizes,
    }
}

fn is_tiered(partition: &Arc<Partition>) -> bool {
    partition.config().remote_storage_enable
}

fn id_of(partition: &Partition) -> TopicIdPartition {
    TopicIdPartition {
        topic_id: partition.topic_id(),
        partition: partition.index(),
    }
}

fn epochs_of(epochs: &[EpochStart]) -> Epochs {
    epochs
        .iter()
        .map(|entry| (entry.epoch, entry.start_offset))
        .collect()
}

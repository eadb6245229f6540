//! Tiered storage: a node's settings, and the rules for a topic's.

use crate::conflict::Conflict;
use crate::layers::Layers;
use crate::snapshot::snapshot;
use crate::topic_config::TopicConfig;

/// The value by which local retention follows total retention.
const AS_TOTAL: i64 = -2;

snapshot! {
    /// A node's settings of tiered storage.
    pub RemoteConfig of Broker {
        is_enabled: bool = "remote.log.storage.system.enable",
        store: Option<String> = "klamm.remote.store",
        folder: Option<String> = "klamm.remote.folder",
        bucket: Option<String> = "klamm.remote.bucket",
        prefix: String = "klamm.remote.prefix",
        endpoint: Option<String> = "klamm.remote.endpoint",
        region: Option<String> = "klamm.remote.region",
        access_key_id: Option<String> = "klamm.remote.access.key.id",
        secret_access_key: Option<String> = "klamm.remote.secret.access.key",
        credentials_file: Option<String> = "klamm.remote.credentials.file",
        credentials_from_environment: bool = "klamm.remote.credentials.from.environment",
        ca_file: Option<String> = "klamm.remote.ca.file",
        request_timeout_ms: i64 = "klamm.remote.request.timeout.ms",
        object_bytes: i32 = "klamm.remote.object.bytes",
        cache_bytes: i64 = "klamm.remote.cache.bytes",
        sweep_interval_ms: i64 = "klamm.remote.sweep.interval.ms",
        task_interval_ms: i64 = "remote.log.manager.task.interval.ms",
        copiers: i32 = "remote.log.manager.copier.thread.pool.size",
        removers: i32 = "remote.log.manager.expiration.thread.pool.size",
        readers: i32 = "remote.log.reader.threads",
        pending_reads_max: i32 = "remote.log.reader.max.pending.tasks",
        copy_bytes_per_second_max: i64 = "remote.log.manager.copy.max.bytes.per.second",
        copy_quota_windows: i32 = "remote.log.manager.copy.quota.window.num",
        copy_quota_window_seconds: i32 = "remote.log.manager.copy.quota.window.size.seconds",
        fetch_bytes_per_second_max: i64 = "remote.log.manager.fetch.max.bytes.per.second",
        fetch_quota_windows: i32 = "remote.log.manager.fetch.quota.window.num",
        fetch_quota_window_seconds: i32 = "remote.log.manager.fetch.quota.window.size.seconds",
        fetch_wait_ms_max: i32 = "remote.fetch.max.wait.ms",
        list_offsets_timeout_ms: i64 = "remote.list.offsets.request.timeout.ms",
        followers_skip_tiered: bool = "follower.fetch.last.tiered.offset.enable",
        metadata_replication_factor: i16 = "rlmm.config.remote.log.metadata.topic.replication.factor",
        metadata_partitions: i32 = "rlmm.config.remote.log.metadata.topic.num.partitions",
        metadata_retention_ms: i64 = "rlmm.config.remote.log.metadata.topic.retention.ms",
        metadata_min_isr: i16 = "rlmm.config.remote.log.metadata.topic.min.isr",
    }
}

impl RemoteConfig {
    /// Reads the settings in force.
    pub fn new(layers: &Layers) -> Self {
        Self::read(|setting| layers.effective(setting))
    }
}

impl TopicConfig {
    /// Returns the age at which a copied segment leaves the local disk, −1 for never.
    pub fn effective_local_retention_ms(&self) -> i64 {
        if self.local_retention_ms == AS_TOTAL {
            self.retention_ms
        } else {
            self.local_retention_ms
        }
    }

    /// Returns the size beyond which copied segments leave the local disk, −1 for none.
    pub fn effective_local_retention_bytes(&self) -> i64 {
        if self.local_retention_bytes == AS_TOTAL {
            self.retention_bytes
        } else {
            self.local_retention_bytes
        }
    }

    /// Checks the settings of a topic with `remote.storage.enable=true`.
    pub(crate) fn check_tiering(&self) -> Result<(), Conflict> {
        if !self.node_has_tier {
            return Err(Conflict::new(
                "remote.storage.enable cannot be true: this broker has no tiered storage; \
                 set remote.log.storage.system.enable=true on all brokers and controllers",
            ));
        }
        if self.cleanup_policy.compact {
            return Err(Conflict::new(
                "remote.storage.enable cannot be true for a compacted topic: cleanup.policy must be delete or empty",
            ));
        }

        let ms = self.effective_local_retention_ms();
        let bytes = self.effective_local_retention_bytes();
        self.check_limits("ms", self.remote_copy_lag_ms, ms, self.retention_ms)?;
        self.check_limits(
            "bytes",
            self.remote_copy_lag_bytes,
            bytes,
            self.retention_bytes,
        )
    }

    fn check_limits(&self, unit: &str, lag: i64, local: i64, total: i64) -> Result<(), Conflict> {
        let local_text = format!("local.retention.{unit} ({local})");
        let problem = if total >= 0 && !(0..=total).contains(&local) {
            format!("{local_text} must not be unlimited or greater than retention.{unit} ({total})")
        } else if local >= 0 && lag > local {
            format!("remote.copy.lag.{unit} ({lag}) must not be greater than {local_text}")
        } else if self.remote_log_copy_disable && local != total {
            format!(
                "with remote.log.copy.disable=true, {local_text} must be -2 or equal retention.{unit} ({total})"
            )
        } else {
            return Ok(());
        };
        Err(Conflict::new(problem))
    }

    /// Checks the new settings of a topic that was tiered so far (KIP-950).
    pub(crate) fn check_after_tiering(&self) -> Result<(), Conflict> {
        if self.remote_storage_enable || self.remote_log_delete_on_disable {
            return Ok(());
        }
        Err(Conflict::new(
            "turning remote.storage.enable off deletes the topic's remote segments: confirm it with \
             remote.log.delete.on.disable=true, or keep them readable with remote.log.copy.disable=true instead",
        ))
    }
}

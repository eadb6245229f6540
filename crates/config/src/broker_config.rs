//! A broker's settings as its code reads them. Read-only settings are in `NodeConfig`.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use crate::conflict::{Conflict, require};
use crate::guard_classes;
use crate::layers::Layers;
use crate::rack_subnets::RackSubnets;
use crate::setting::Scope;
use crate::snapshot::snapshot;
use crate::table;
use crate::value::{FromValue, Value};
use klamm_text::endpoint::HostCounts;

snapshot! {
    /// A broker's settings. They are immutable, and built again when one of them changes. The
    /// values that topics inherit are in [`TopicConfig::defaults`](crate::TopicConfig::defaults).
    pub BrokerConfig of Broker {
        add_partitions_to_txn_retry_backoff_max_ms: i32 = "add.partitions.to.txn.retry.backoff.max.ms",
        add_partitions_to_txn_retry_backoff_ms: i32 = "add.partitions.to.txn.retry.backoff.ms",
        alter_log_dirs_replication_quota_window_num: i32 = "alter.log.dirs.replication.quota.window.num",
        alter_log_dirs_replication_quota_window_size_seconds: i32 = "alter.log.dirs.replication.quota.window.size.seconds",
        auto_create_topics_enable: bool = "auto.create.topics.enable",
        auto_leader_rebalance_enable: bool = "auto.leader.rebalance.enable",
        broker_heartbeat_interval_ms: i32 = "broker.heartbeat.interval.ms",
        broker_session_timeout_ms: i32 = "broker.session.timeout.ms",
        connections_max_idle_ms: i64 = "connections.max.idle.ms",
        controlled_shutdown_enable: bool = "controlled.shutdown.enable",
        klamm_balance_disk_max_percent: i32 = "klamm.balance.disk.max.percent",
        klamm_balance_draining_brokers: Vec<String> = "klamm.balance.draining.brokers",
        klamm_balance_enable: bool = "klamm.balance.enable",
        klamm_balance_excluded_brokers: Vec<String> = "klamm.balance.excluded.brokers",
        klamm_balance_excluded_topics: Vec<String> = "klamm.balance.excluded.topics",
        klamm_balance_in_flight: String = "klamm.balance.in.flight",
        klamm_balance_interval_ms: i64 = "klamm.balance.interval.ms",
        klamm_balance_maintenance_brokers: Vec<String> = "klamm.balance.maintenance.brokers",
        klamm_balance_rebuild_after_ms: i64 = "klamm.balance.rebuild.after.ms",
        klamm_balance_throttle_bytes_per_second: i64 = "klamm.balance.throttle.bytes.per.second",
        klamm_cut_off_detection_enable: bool = "klamm.cut.off.detection.enable",
        klamm_cut_off_timeout_ms: i32 = "klamm.cut.off.timeout.ms",
        klamm_dead_broker_detection_enable: bool = "klamm.dead.broker.detection.enable",
        klamm_log_cleaner_wait_for_replicas: bool = "klamm.log.cleaner.wait.for.replicas",
        klamm_disk_free_bytes_min: i64 = "klamm.disk.free.bytes.min",
        klamm_disk_timeout_ms: i32 = "klamm.disk.timeout.ms",
        klamm_durable_writes_enable: bool = "klamm.durable.writes.enable",
        klamm_producer_ids_per_hour_max: i64 = "klamm.producer.ids.per.hour.max",
        klamm_rack_subnets: Vec<String> = "klamm.rack.subnets",
        klamm_scrub_bytes_per_second: i64 = "klamm.scrub.bytes.per.second",
        klamm_scrub_interval_ms: i64 = "klamm.scrub.interval.ms",
        klamm_step_down_enable: bool = "klamm.step.down.enable",
        klamm_trash_retention_ms: i64 = "klamm.trash.retention.ms",
        klamm_metadata_reserve_bytes: i64 = "klamm.metadata.reserve.bytes",
        controller_quorum_auto_join_enable: bool = "controller.quorum.auto.join.enable",
        controller_quorum_election_backoff_max_ms: i32 = "controller.quorum.election.backoff.max.ms",
        controller_quorum_election_timeout_ms: i32 = "controller.quorum.election.timeout.ms",
        controller_quorum_fetch_max_bytes: i32 = "controller.quorum.fetch.max.bytes",
        controller_quorum_fetch_snapshot_max_bytes: i32 = "controller.quorum.fetch.snapshot.max.bytes",
        controller_quorum_fetch_timeout_ms: i32 = "controller.quorum.fetch.timeout.ms",
        controller_quorum_request_timeout_ms: i32 = "controller.quorum.request.timeout.ms",
        controller_quorum_retry_backoff_ms: i32 = "controller.quorum.retry.backoff.ms",
        controller_socket_timeout_ms: i32 = "controller.socket.timeout.ms",
        cordoned_log_dirs: Vec<String> = "cordoned.log.dirs",
        default_replication_factor: i32 = "default.replication.factor",
        delete_topic_enable: bool = "delete.topic.enable",
        errors_deadletterqueue_auto_create_topics_enable: bool = "errors.deadletterqueue.auto.create.topics.enable",
        errors_deadletterqueue_topic_name_prefix: String = "errors.deadletterqueue.topic.name.prefix",
        fetch_max_bytes: i32 = "fetch.max.bytes",
        follower_replication_throttled_rate: i64 = "follower.replication.throttled.rate",
        group_consumer_assignment_interval_ms: i32 = "group.consumer.assignment.interval.ms",
        group_consumer_assignors: Vec<String> = "group.consumer.assignors",
        group_consumer_heartbeat_interval_ms: i32 = "group.consumer.heartbeat.interval.ms",
        group_consumer_max_assignment_interval_ms: i32 = "group.consumer.max.assignment.interval.ms",
        group_consumer_max_heartbeat_interval_ms: i32 = "group.consumer.max.heartbeat.interval.ms",
        group_consumer_max_session_timeout_ms: i32 = "group.consumer.max.session.timeout.ms",
        group_consumer_max_size: i32 = "group.consumer.max.size",
        group_consumer_migration_policy: String = "group.consumer.migration.policy",
        group_consumer_min_assignment_interval_ms: i32 = "group.consumer.min.assignment.interval.ms",
        group_consumer_min_heartbeat_interval_ms: i32 = "group.consumer.min.heartbeat.interval.ms",
        group_consumer_min_session_timeout_ms: i32 = "group.consumer.min.session.timeout.ms",
        group_consumer_regex_refresh_interval_ms: i32 = "group.consumer.regex.refresh.interval.ms",
        group_consumer_session_timeout_ms: i32 = "group.consumer.session.timeout.ms",
        group_coordinator_rebalance_protocols: Vec<String> = "group.coordinator.rebalance.protocols",
        group_initial_rebalance_delay_ms: i32 = "group.initial.rebalance.delay.ms",
        group_max_session_timeout_ms: i32 = "group.max.session.timeout.ms",
        group_max_size: i32 = "group.max.size",
        group_min_session_timeout_ms: i32 = "group.min.session.timeout.ms",
        group_share_assignment_interval_ms: i32 = "group.share.assignment.interval.ms",
        group_share_delivery_count_limit: i32 = "group.share.delivery.count.limit",
        group_share_heartbeat_interval_ms: i32 = "group.share.heartbeat.interval.ms",
        group_share_initialize_retry_interval_ms: i32 = "group.share.initialize.retry.interval.ms",
        group_share_max_assignment_interval_ms: i32 = "group.share.max.assignment.interval.ms",
        group_share_max_delivery_count_limit: i32 = "group.share.max.delivery.count.limit",
        group_share_max_heartbeat_interval_ms: i32 = "group.share.max.heartbeat.interval.ms",
        group_share_max_partition_max_record_locks: i32 = "group.share.max.partition.max.record.locks",
        group_share_max_record_lock_duration_ms: i32 = "group.share.max.record.lock.duration.ms",
        group_share_max_session_timeout_ms: i32 = "group.share.max.session.timeout.ms",
        group_share_max_share_sessions: i32 = "group.share.max.share.sessions",
        group_share_max_size: i32 = "group.share.max.size",
        group_share_min_assignment_interval_ms: i32 = "group.share.min.assignment.interval.ms",
        group_share_min_delivery_count_limit: i32 = "group.share.min.delivery.count.limit",
        group_share_min_heartbeat_interval_ms: i32 = "group.share.min.heartbeat.interval.ms",
        group_share_min_partition_max_record_locks: i32 = "group.share.min.partition.max.record.locks",
        group_share_min_record_lock_duration_ms: i32 = "group.share.min.record.lock.duration.ms",
        group_share_min_session_timeout_ms: i32 = "group.share.min.session.timeout.ms",
        group_share_partition_max_record_locks: i32 = "group.share.partition.max.record.locks",
        group_share_record_lock_duration_ms: i32 = "group.share.record.lock.duration.ms",
        group_share_session_timeout_ms: i32 = "group.share.session.timeout.ms",
        group_streams_acceptable_recovery_lag: i64 = "group.streams.acceptable.recovery.lag",
        group_streams_assignment_interval_ms: i32 = "group.streams.assignment.interval.ms",
        group_streams_heartbeat_interval_ms: i32 = "group.streams.heartbeat.interval.ms",
        group_streams_initial_rebalance_delay_ms: i32 = "group.streams.initial.rebalance.delay.ms",
        group_streams_max_assignment_interval_ms: i32 = "group.streams.max.assignment.interval.ms",
        group_streams_max_heartbeat_interval_ms: i32 = "group.streams.max.heartbeat.interval.ms",
        group_streams_max_session_timeout_ms: i32 = "group.streams.max.session.timeout.ms",
        group_streams_max_size: i32 = "group.streams.max.size",
        group_streams_max_standby_replicas: i32 = "group.streams.max.standby.replicas",
        group_streams_min_assignment_interval_ms: i32 = "group.streams.min.assignment.interval.ms",
        group_streams_min_heartbeat_interval_ms: i32 = "group.streams.min.heartbeat.interval.ms",
        group_streams_min_session_timeout_ms: i32 = "group.streams.min.session.timeout.ms",
        group_streams_min_task_offset_interval_ms: i32 = "group.streams.min.task.offset.interval.ms",
        group_streams_num_standby_replicas: i32 = "group.streams.num.standby.replicas",
        group_streams_rack_aware_assignment_tags: Vec<String> = "group.streams.rack.aware.assignment.tags",
        group_streams_session_timeout_ms: i32 = "group.streams.session.timeout.ms",
        group_streams_task_offset_interval_ms: i32 = "group.streams.task.offset.interval.ms",
        initial_broker_registration_timeout_ms: i32 = "initial.broker.registration.timeout.ms",
        internal_metadata_log_segment_bytes: Option<i32> = "internal.metadata.log.segment.bytes",
        leader_imbalance_check_interval_seconds: i64 = "leader.imbalance.check.interval.seconds",
        leader_replication_throttled_rate: i64 = "leader.replication.throttled.rate",
        log_cleaner_backoff_ms: i64 = "log.cleaner.backoff.ms",
        log_cleaner_dedupe_buffer_size: i64 = "log.cleaner.dedupe.buffer.size",
        log_cleaner_enable: bool = "log.cleaner.enable",
        log_cleaner_io_buffer_load_factor: f64 = "log.cleaner.io.buffer.load.factor",
        log_cleaner_io_buffer_size: i32 = "log.cleaner.io.buffer.size",
        log_cleaner_io_max_bytes_per_second: f64 = "log.cleaner.io.max.bytes.per.second",
        log_cleaner_threads: i32 = "log.cleaner.threads",
        log_dir_failure_timeout_ms: i64 = "log.dir.failure.timeout.ms",
        log_flush_offset_checkpoint_interval_ms: i32 = "log.flush.offset.checkpoint.interval.ms",
        log_flush_scheduler_interval_ms: i64 = "log.flush.scheduler.interval.ms",
        log_flush_start_offset_checkpoint_interval_ms: i32 = "log.flush.start.offset.checkpoint.interval.ms",
        log_initial_task_delay_ms: i64 = "log.initial.task.delay.ms",
        log_retention_check_interval_ms: i64 = "log.retention.check.interval.ms",
        max_connection_creation_rate: i32 = "max.connection.creation.rate",
        max_connections: i32 = "max.connections",
        max_connections_per_ip: i32 = "max.connections.per.ip",
        max_connections_per_ip_overrides: HostCounts = "max.connections.per.ip.overrides",
        max_incremental_fetch_session_cache_slots: i32 = "max.incremental.fetch.session.cache.slots",
        max_partitions_per_fetch_session: i32 = "max.partitions.per.fetch.session",
        max_request_partition_size_limit: i32 = "max.request.partition.size.limit",
        metadata_log_max_record_bytes_between_snapshots: i64 = "metadata.log.max.record.bytes.between.snapshots",
        metadata_log_max_snapshot_interval_ms: i64 = "metadata.log.max.snapshot.interval.ms",
        metadata_log_segment_bytes: i32 = "metadata.log.segment.bytes",
        metadata_log_segment_ms: i64 = "metadata.log.segment.ms",
        metadata_max_idle_interval_ms: i32 = "metadata.max.idle.interval.ms",
        metadata_max_retention_bytes: i64 = "metadata.max.retention.bytes",
        metadata_max_retention_ms: i64 = "metadata.max.retention.ms",
        min_insync_replicas: i32 = "min.insync.replicas",
        num_partitions: i32 = "num.partitions",
        num_recovery_threads_per_data_dir: i32 = "num.recovery.threads.per.data.dir",
        num_replica_fetchers: i32 = "num.replica.fetchers",
        offset_metadata_max_bytes: i32 = "offset.metadata.max.bytes",
        offsets_commit_timeout_ms: i32 = "offsets.commit.timeout.ms",
        offsets_retention_check_interval_ms: i64 = "offsets.retention.check.interval.ms",
        offsets_retention_minutes: i32 = "offsets.retention.minutes",
        offsets_topic_compression_codec: i32 = "offsets.topic.compression.codec",
        offsets_topic_num_partitions: i32 = "offsets.topic.num.partitions",
        offsets_topic_replication_factor: i16 = "offsets.topic.replication.factor",
        offsets_topic_segment_bytes: i32 = "offsets.topic.segment.bytes",
        producer_id_expiration_check_interval_ms: i32 = "producer.id.expiration.check.interval.ms",
        producer_id_expiration_ms: i32 = "producer.id.expiration.ms",
        queued_max_request_bytes: i64 = "queued.max.request.bytes",
        replica_alter_log_dirs_io_max_bytes_per_second: i64 = "replica.alter.log.dirs.io.max.bytes.per.second",
        replica_fetch_backoff_ms: i32 = "replica.fetch.backoff.ms",
        replica_fetch_max_bytes: i32 = "replica.fetch.max.bytes",
        replica_fetch_min_bytes: i32 = "replica.fetch.min.bytes",
        replica_fetch_response_max_bytes: i32 = "replica.fetch.response.max.bytes",
        replica_fetch_wait_max_ms: i32 = "replica.fetch.wait.max.ms",
        replica_high_watermark_checkpoint_interval_ms: i64 = "replica.high.watermark.checkpoint.interval.ms",
        replica_lag_time_max_ms: i64 = "replica.lag.time.max.ms",
        replica_selector_class: Option<String> = "replica.selector.class",
        replica_socket_timeout_ms: i32 = "replica.socket.timeout.ms",
        replication_quota_window_num: i32 = "replication.quota.window.num",
        replication_quota_window_size_seconds: i32 = "replication.quota.window.size.seconds",
        request_timeout_ms: i32 = "request.timeout.ms",
        share_coordinator_cold_partition_snapshot_interval_ms: i32 = "share.coordinator.cold.partition.snapshot.interval.ms",
        share_coordinator_snapshot_update_records_per_snapshot: i32 = "share.coordinator.snapshot.update.records.per.snapshot",
        share_coordinator_state_topic_compression_codec: i32 = "share.coordinator.state.topic.compression.codec",
        share_coordinator_state_topic_min_isr: i16 = "share.coordinator.state.topic.min.isr",
        share_coordinator_state_topic_num_partitions: i32 = "share.coordinator.state.topic.num.partitions",
        share_coordinator_state_topic_replication_factor: i16 = "share.coordinator.state.topic.replication.factor",
        share_coordinator_state_topic_segment_bytes: i32 = "share.coordinator.state.topic.segment.bytes",
        share_coordinator_write_timeout_ms: i32 = "share.coordinator.write.timeout.ms",
        socket_connection_setup_timeout_max_ms: i64 = "socket.connection.setup.timeout.max.ms",
        socket_connection_setup_timeout_ms: i64 = "socket.connection.setup.timeout.ms",
        socket_listen_backlog_size: i32 = "socket.listen.backlog.size",
        socket_receive_buffer_bytes: i32 = "socket.receive.buffer.bytes",
        socket_request_max_bytes: i32 = "socket.request.max.bytes",
        socket_send_buffer_bytes: i32 = "socket.send.buffer.bytes",
        transaction_abort_timed_out_transaction_cleanup_interval_ms: i32 = "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        transaction_max_timeout_ms: i32 = "transaction.max.timeout.ms",
        transaction_partition_verification_enable: bool = "transaction.partition.verification.enable",
        transaction_remove_expired_transaction_cleanup_interval_ms: i32 = "transaction.remove.expired.transaction.cleanup.interval.ms",
        transaction_state_log_min_isr: i32 = "transaction.state.log.min.isr",
        transaction_state_log_num_partitions: i32 = "transaction.state.log.num.partitions",
        transaction_state_log_replication_factor: i16 = "transaction.state.log.replication.factor",
        transaction_state_log_segment_bytes: i32 = "transaction.state.log.segment.bytes",
        transaction_two_phase_commit_enable: bool = "transaction.two.phase.commit.enable",
        transactional_id_expiration_ms: i32 = "transactional.id.expiration.ms",
        telemetry_max_bytes: i32 = "telemetry.max.bytes",
        unclean_leader_election_interval_ms: i64 = "unclean.leader.election.interval.ms",
        unstable_api_versions_enable: bool = "unstable.api.versions.enable",
    } and {
        rack_subnets: RackSubnets,
    }
}

/// The one selector of replicas that Kafka comes with: consumers read from a replica in their rack (KIP-392).
const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

impl BrokerConfig {
    /// Reads the settings. Fails if values conflict.
    pub fn new(layers: &Layers) -> Result<Self, Conflict> {
        let mut config = Self::read(|setting| layers.effective(setting));
        for dir in config
            .cordoned_log_dirs
            .iter_mut()
            .filter(|dir| dir.as_str() != "*")
        {
            *dir = crate::absolute_log_dir(dir).to_string_lossy().into_owned();
        }

        guard_classes::check(layers)?;
        check_log(layers)?;
        check_replication(layers)?;
        config.check_connections(layers)?;
        config.check_replica_selector()?;

        config.rack_subnets = RackSubnets::parse(&config.klamm_rack_subnets)?;
        Ok(config)
    }

    /// Returns the rack that `klamm.rack.subnets` gives a client's address.
    pub fn rack_of(&self, address: IpAddr) -> Option<&str> {
        self.rack_subnets.rack_of(address)
    }

    /// Whether consumers should read from a replica in their rack instead of the leader.
    pub fn selects_replicas_by_rack(&self) -> bool {
        self.replica_selector_class.is_some()
    }

    /// Checks that `cordoned.log.dirs` names folders of the broker, or `*` alone.
    pub fn check_cordoned(&self, log_dirs: &[PathBuf]) -> Result<(), Conflict> {
        let cordoned = &self.cordoned_log_dirs;
        if cordoned.iter().any(|dir| dir == "*") {
            return require(cordoned.len() == 1, || {
                "cordoned.log.dirs cannot combine * (all directories) with other directories"
                    .to_owned()
            });
        }

        let is_known = |dir: &&String| {
            log_dirs
                .iter()
                .any(|known| known == Path::new(dir.as_str()))
        };
        match cordoned.iter().find(|dir| !is_known(dir)) {
            Some(dir) => Err(Conflict::new(format!(
                "cordoned.log.dirs contains {dir}, but log.dirs does not"
            ))),
            None => Ok(()),
        }
    }

    /// Refuses every selector but the rack-aware one. Others are classes that only a JVM could
    /// load.
    fn check_replica_selector(&self) -> Result<(), Conflict> {
        if let Some(class) = &self.replica_selector_class
            && class != RACK_AWARE_SELECTOR
        {
            return Err(Conflict::new(format!(
                "replica.selector.class is {class}, but Klamm supports only {RACK_AWARE_SELECTOR}"
            )));
        }
        Ok(())
    }

    fn check_connections(&self, layers: &Layers) -> Result<(), Conflict> {
        let queued = self.queued_max_request_bytes;
        require(
            queued <= 0 || queued >= i64::from(self.socket_request_max_bytes),
            || {
                let max = self.socket_request_max_bytes;
                format!(
                    "queued.max.request.bytes ({queued}) must be at least socket.request.max.bytes ({max})"
                )
            },
        )?;

        require(
            self.max_connections_per_ip > 0 || !self.max_connections_per_ip_overrides.is_empty(),
            || {
                "max.connections.per.ip can be 0 only when max.connections.per.ip.overrides is set"
                    .to_owned()
            },
        )?;

        let delay = integer(layers, "connection.failed.authentication.delay.ms");
        let idle = self.connections_max_idle_ms;
        require(idle < 0 || delay < idle, || {
            format!(
                "connection.failed.authentication.delay.ms ({delay}) must be less than connections.max.idle.ms ({idle})"
            )
        })
    }
}

fn check_log(layers: &Layers) -> Result<(), Conflict> {
    let at_least = |name: &str, min: i64| {
        let value = integer(layers, name);
        require(value >= min, || {
            format!("{name} ({value}) must be at least {min}")
        })
    };
    at_least("log.roll.ms", 1)?;
    at_least("log.roll.jitter.ms", 0)?;
    require(integer(layers, "log.retention.ms") != 0, || {
        "log.retention.ms must be -1 or at least 1".to_owned()
    })?;

    let min = integer(layers, "log.cleaner.min.compaction.lag.ms");
    let max = integer(layers, "log.cleaner.max.compaction.lag.ms");
    require(min <= max, || {
        format!(
            "log.cleaner.min.compaction.lag.ms ({min}) must not be greater than log.cleaner.max.compaction.lag.ms ({max})"
        )
    })?;

    let buffer = integer(layers, "log.cleaner.dedupe.buffer.size");
    let threads = integer(layers, "log.cleaner.threads");
    require(threads == 0 || buffer / threads > 1 << 20, || {
        "log.cleaner.dedupe.buffer.size must be more than 1 MiB for each of log.cleaner.threads"
            .to_owned()
    })
}

fn check_replication(layers: &Layers) -> Result<(), Conflict> {
    let wait = integer(layers, "replica.fetch.wait.max.ms");
    for name in ["replica.socket.timeout.ms", "replica.lag.time.max.ms"] {
        let limit = integer(layers, name);
        require(wait <= limit, || {
            format!("replica.fetch.wait.max.ms ({wait}) must not be greater than {name} ({limit})")
        })?;
    }
    Ok(())
}

fn integer(layers: &Layers, name: &str) -> i64 {
    match layers.effective(table::known(Scope::Broker, name)) {
        Value::Null => 0,
        value => i64::from_value(value),
    }
}

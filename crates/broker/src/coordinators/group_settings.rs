//! The group coordinator's settings, taken from the broker's.
//!
//! The bounds of a `BoundedSetting` are 0 and `i32::MAX` where the broker has no setting for them.

use klamm_config::BrokerConfig;
use klamm_coordinator::assignor::ConsumerAssignor;
use klamm_coordinator::{
    BoundedSetting, ConsumerGroupSettings, GroupSettings, MigrationPolicy, ShareGroupSettings,
    ShareStateSettings, StreamsGroupSettings,
};
use klamm_records::Compression;

pub(crate) fn read(config: &BrokerConfig) -> GroupSettings {
    GroupSettings {
        group_min_session_timeout_ms: config.group_min_session_timeout_ms,
        group_max_session_timeout_ms: config.group_max_session_timeout_ms,
        group_initial_rebalance_delay_ms: config.group_initial_rebalance_delay_ms,
        group_max_size: config.group_max_size.max(1) as usize,
        offset_metadata_max_bytes: config.offset_metadata_max_bytes.max(0) as usize,
        offsets_retention_ms: i64::from(config.offsets_retention_minutes) * 60_000,
        offsets_retention_check_interval_ms: config.offsets_retention_check_interval_ms,
        offsets_commit_timeout_ms: i64::from(config.offsets_commit_timeout_ms),
        consumer: consumer(config),
        share: share(config),
        streams: streams(config),
        ..GroupSettings::default()
    }
}

fn share(config: &BrokerConfig) -> ShareGroupSettings {
    ShareGroupSettings {
        session_timeout_ms: BoundedSetting {
            default: config.group_share_session_timeout_ms,
            min: config.group_share_min_session_timeout_ms,
            max: config.group_share_max_session_timeout_ms,
        },
        heartbeat_interval_ms: BoundedSetting {
            default: config.group_share_heartbeat_interval_ms,
            min: config.group_share_min_heartbeat_interval_ms,
            max: config.group_share_max_heartbeat_interval_ms,
        },
        assignment_interval_ms: BoundedSetting {
            default: config.group_share_assignment_interval_ms,
            min: config.group_share_min_assignment_interval_ms,
            max: config.group_share_max_assignment_interval_ms,
        },
        max_size: config.group_share_max_size.max(1) as usize,
        initialize_retry_interval_ms: i64::from(config.group_share_initialize_retry_interval_ms),
    }
}

/// Returns the share coordinator's settings.
pub(crate) fn read_share_state(config: &BrokerConfig) -> ShareStateSettings {
    ShareStateSettings {
        updates_per_snapshot: config.share_coordinator_snapshot_update_records_per_snapshot,
        write_timeout_ms: i64::from(config.share_coordinator_write_timeout_ms),
        cold_snapshot_interval_ms: i64::from(
            config.share_coordinator_cold_partition_snapshot_interval_ms,
        ),
    }
}

/// Returns the codec with the number that `setting` specifies. An unknown number only gives a
/// warning, so that a node that ran with it before an upgrade still starts.
pub(crate) fn compression(setting: &str, number: i32) -> Compression {
    let known = u8::try_from(number).ok().and_then(Compression::from_id);
    known.unwrap_or_else(|| {
        tracing::warn!("{setting}: ignoring {number}, which is not a compression codec id; use 0 (none), 1 (gzip), 2 \
            (snappy), 3 (lz4) or 4 (zstd)");
        Compression::None
    })
}

fn consumer(config: &BrokerConfig) -> ConsumerGroupSettings {
    ConsumerGroupSettings {
        session_timeout_ms: BoundedSetting {
            default: config.group_consumer_session_timeout_ms,
            min: config.group_consumer_min_session_timeout_ms,
            max: config.group_consumer_max_session_timeout_ms,
        },
        heartbeat_interval_ms: BoundedSetting {
            default: config.group_consumer_heartbeat_interval_ms,
            min: config.group_consumer_min_heartbeat_interval_ms,
            max: config.group_consumer_max_heartbeat_interval_ms,
        },
        assignment_interval_ms: BoundedSetting {
            default: config.group_consumer_assignment_interval_ms,
            min: config.group_consumer_min_assignment_interval_ms,
            max: config.group_consumer_max_assignment_interval_ms,
        },
        max_size: config.group_consumer_max_size.max(1) as usize,
        assignors: assignors(&config.group_consumer_assignors),
        migration_policy: MigrationPolicy::from_name(&config.group_consumer_migration_policy)
            .expect("the value was checked against its validity"),
        regex_refresh_interval_ms: config.group_consumer_regex_refresh_interval_ms.into(),
    }
}

fn streams(config: &BrokerConfig) -> StreamsGroupSettings {
    StreamsGroupSettings {
        session_timeout_ms: BoundedSetting {
            default: config.group_streams_session_timeout_ms,
            min: config.group_streams_min_session_timeout_ms,
            max: config.group_streams_max_session_timeout_ms,
        },
        heartbeat_interval_ms: BoundedSetting {
            default: config.group_streams_heartbeat_interval_ms,
            min: config.group_streams_min_heartbeat_interval_ms,
            max: config.group_streams_max_heartbeat_interval_ms,
        },
        assignment_interval_ms: BoundedSetting {
            default: config.group_streams_assignment_interval_ms,
            min: config.group_streams_min_assignment_interval_ms,
            max: config.group_streams_max_assignment_interval_ms,
        },
        initial_rebalance_delay_ms: BoundedSetting {
            default: config.group_streams_initial_rebalance_delay_ms,
            min: 0,
            max: i32::MAX,
        },
        task_offset_interval_ms: BoundedSetting {
            default: config.group_streams_task_offset_interval_ms,
            min: config.group_streams_min_task_offset_interval_ms,
            max: i32::MAX,
        },
        standby_replicas: BoundedSetting {
            default: config.group_streams_num_standby_replicas,
            min: 0,
            max: config.group_streams_max_standby_replicas,
        },
        acceptable_recovery_lag: config.group_streams_acceptable_recovery_lag,
        rack_aware_tags: config.group_streams_rack_aware_assignment_tags.clone(),
        max_size: config.group_streams_max_size.max(1) as usize,
    }
}

/// Returns the assignors with these names. Kafka also takes the names of Java classes; those of its
/// built-in assignors are accepted here.
fn assignors(names: &[String]) -> Vec<ConsumerAssignor> {
    let known = names.iter().filter_map(|name| {
        let short = match name.as_str() {
            "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => "uniform",
            "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => "range",
            other => other,
        };
        let assignor = ConsumerAssignor::from_name(short);
        if assignor.is_none() {
            tracing::warn!(
                "group.consumer.assignors: ignoring {name}, which Klamm does not support"
            );
        }
        assignor
    });
    known.collect()
}

//! The stored settings of a group and of a client metrics subscription, as the code reads them.

use crate::layers::Values;
use crate::offset_reset::OffsetReset;
use crate::setting::{Scope, Setting};
use crate::snapshot::snapshot;
use crate::table;
use crate::value::{FromValue, InvalidValue, Value, not_in_the_table};

snapshot! {
    /// The settings of one group. A field is `None` if the broker's setting applies.
    pub GroupConfig of Group {
        consumer_assignment_interval_ms: Option<i32> = "consumer.assignment.interval.ms",
        consumer_heartbeat_interval_ms: Option<i32> = "consumer.heartbeat.interval.ms",
        consumer_session_timeout_ms: Option<i32> = "consumer.session.timeout.ms",
        copies_dead_letters: bool = "errors.deadletterqueue.copy.record.enable",
        dead_letter_topic: String = "errors.deadletterqueue.topic.name",
        keeps_dead_letters: bool = "klamm.share.dead.letters.lossless",
        share_retry_backoff_ms: i64 = "klamm.share.retry.backoff.ms",
        share_retry_backoff_max_ms: i64 = "klamm.share.retry.backoff.max.ms",
        share_retry_backoff_jitter_percent: i32 = "klamm.share.retry.backoff.jitter.percent",
        streams_short_session_timeout_ms: i32 = "klamm.streams.session.timeout.ms",
        share_assignment_interval_ms: Option<i32> = "share.assignment.interval.ms",
        share_auto_offset_reset: OffsetReset = "share.auto.offset.reset",
        share_delivery_count_limit: Option<i32> = "share.delivery.count.limit",
        share_heartbeat_interval_ms: Option<i32> = "share.heartbeat.interval.ms",
        share_isolation_level: IsolationLevel = "share.isolation.level",
        share_partition_max_record_locks: Option<i32> = "share.partition.max.record.locks",
        share_record_lock_duration_ms: Option<i32> = "share.record.lock.duration.ms",
        share_renew_acknowledge_enable: bool = "share.renew.acknowledge.enable",
        share_session_timeout_ms: Option<i32> = "share.session.timeout.ms",
        streams_acceptable_recovery_lag: Option<i64> = "streams.acceptable.recovery.lag",
        streams_assignment_interval_ms: Option<i32> = "streams.assignment.interval.ms",
        streams_assignor_name: Option<String> = "streams.assignor.name",
        streams_heartbeat_interval_ms: Option<i32> = "streams.heartbeat.interval.ms",
        streams_initial_rebalance_delay_ms: Option<i32> = "streams.initial.rebalance.delay.ms",
        streams_num_standby_replicas: Option<i32> = "streams.num.standby.replicas",
        streams_rack_aware_assignment_tags: Option<Vec<String>> = "streams.rack.aware.assignment.tags",
        streams_session_timeout_ms: Option<i32> = "streams.session.timeout.ms",
        streams_task_offset_interval_ms: Option<i32> = "streams.task.offset.interval.ms",
    }
}

snapshot! {
    /// A client metrics subscription (KIP-714).
    pub ClientMetricsConfig of ClientMetrics {
        interval_ms: i32 = "interval.ms",
        selectors: Vec<String> = "match",
        metrics: Vec<String> = "metrics",
    }
}

impl GroupConfig {
    /// Reads a group's stored settings. Names that the table lacks are skipped.
    ///
    /// # Errors
    /// A value is not valid. Only another program or version can have stored it.
    pub fn new(stored: &Values) -> Result<Self, InvalidValue> {
        let unset = |setting: &Setting| match setting.broker_name {
            Some(_) => Value::Null,
            None => setting.default_value(),
        };
        let mut config = Self::read(unset);
        each_value(Scope::Group, stored, |name, value| config.set(name, value))?;
        Ok(config)
    }
}

impl ClientMetricsConfig {
    /// Reads a subscription's stored settings, as [`GroupConfig::new`] reads a group's.
    pub fn new(stored: &Values) -> Result<Self, InvalidValue> {
        let mut config = Self::read(Setting::default_value);
        each_value(Scope::ClientMetrics, stored, |name, value| {
            config.set(name, value)
        })?;
        Ok(config)
    }
}

fn each_value(
    scope: Scope,
    stored: &Values,
    mut take: impl FnMut(&str, Value),
) -> Result<(), InvalidValue> {
    for (name, text) in stored {
        if let Some(setting) = table::find(scope, name) {
            take(name, setting.parse(text)?);
        }
    }
    Ok(())
}

impl FromValue for OffsetReset {
    fn from_value(value: Value) -> Self {
        let text = String::from_value(value);
        Self::parse(&text).unwrap_or_else(|| not_in_the_table(&text))
    }
}

/// Which records of transactions a share group gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IsolationLevel {
    /// Only committed ones.
    ReadCommitted,
    /// All.
    ReadUncommitted,
}

impl FromValue for IsolationLevel {
    fn from_value(value: Value) -> Self {
        match String::from_value(value).as_str() {
            "read_committed" => Self::ReadCommitted,
            "read_uncommitted" => Self::ReadUncommitted,
            other => not_in_the_table(other),
        }
    }
}

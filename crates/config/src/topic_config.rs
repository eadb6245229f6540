//! A topic's settings as the log and the request handlers read them.

use klamm_text::subject::SubjectStrategy;

use crate::conflict::Conflict;
use crate::layers::{Layers, Values};
use crate::setting::{Scope, Setting};
use crate::snapshot::snapshot;
use crate::table;
use crate::value::{FromValue, InvalidValue, Value, not_in_the_table};

snapshot! {
    /// A topic's settings. They are immutable, and built again when one of them changes.
    pub TopicConfig of Topic {
        cleanup_policy: CleanupPolicy = "cleanup.policy",
        compression_gzip_level: i32 = "compression.gzip.level",
        compression_lz4_level: i32 = "compression.lz4.level",
        compression_type: CompressionType = "compression.type",
        compression_zstd_level: i32 = "compression.zstd.level",
        validates_keys: bool = "confluent.key.schema.validation",
        key_subject_strategy: SubjectStrategy = "confluent.key.subject.name.strategy",
        validates_values: bool = "confluent.value.schema.validation",
        value_subject_strategy: SubjectStrategy = "confluent.value.subject.name.strategy",
        validates_content: bool = "klamm.schema.validation.content",
        is_relayed: bool = "klamm.replication.relay",
        delete_retention_ms: i64 = "delete.retention.ms",
        takes_dead_letters: bool = "errors.deadletterqueue.group.enable",
        file_delete_delay_ms: i64 = "file.delete.delay.ms",
        flush_messages: i64 = "flush.messages",
        flush_ms: i64 = "flush.ms",
        follower_replication_throttled_replicas: Vec<String> = "follower.replication.throttled.replicas",
        index_interval_bytes: i32 = "index.interval.bytes",
        internal_segment_bytes: Option<i32> = "internal.segment.bytes",
        leader_replication_throttled_replicas: Vec<String> = "leader.replication.throttled.replicas",
        local_retention_bytes: i64 = "local.retention.bytes",
        local_retention_ms: i64 = "local.retention.ms",
        max_compaction_lag_ms: i64 = "max.compaction.lag.ms",
        max_decompressed_message_bytes: i32 = "max.decompressed.message.bytes",
        max_message_bytes: i32 = "max.message.bytes",
        message_timestamp_after_max_ms: i64 = "message.timestamp.after.max.ms",
        message_timestamp_before_max_ms: i64 = "message.timestamp.before.max.ms",
        message_timestamp_type: MessageTimestampType = "message.timestamp.type",
        min_cleanable_dirty_ratio: f64 = "min.cleanable.dirty.ratio",
        min_compaction_lag_ms: i64 = "min.compaction.lag.ms",
        min_insync_replicas: i32 = "min.insync.replicas",
        remote_copy_lag_bytes: i64 = "remote.copy.lag.bytes",
        remote_copy_lag_ms: i64 = "remote.copy.lag.ms",
        remote_log_copy_disable: bool = "remote.log.copy.disable",
        remote_log_delete_on_disable: bool = "remote.log.delete.on.disable",
        remote_storage_enable: bool = "remote.storage.enable",
        retention_bytes: i64 = "retention.bytes",
        retention_ms: i64 = "retention.ms",
        segment_bytes: i32 = "segment.bytes",
        segment_index_bytes: i32 = "segment.index.bytes",
        segment_jitter_ms: i64 = "segment.jitter.ms",
        segment_ms: i64 = "segment.ms",
        unclean_leader_election_enable: bool = "unclean.leader.election.enable",
    } and {
        /// Whether the node has `remote.log.storage.system.enable`.
        node_has_tier: bool,
        /// Whether the node knows a schema registry.
        node_has_registry: bool,
    }
}

/// Settings of a topic that are refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TopicConfigError {
    /// No setting has this name.
    #[error("Unknown topic config name: {name}{}", did_you_mean(*nearest))]
    Unknown {
        /// The name.
        name: String,
        /// The name that was perhaps meant.
        nearest: Option<&'static str>,
    },
    /// A value is not valid by itself.
    #[error(transparent)]
    Value(#[from] InvalidValue),
    /// Two values conflict.
    #[error(transparent)]
    Conflict(#[from] Conflict),
}

pub(crate) fn did_you_mean(nearest: Option<&str>) -> String {
    nearest
        .map(|name| format!("; did you mean {name}?"))
        .unwrap_or_default()
}

impl TopicConfig {
    /// Returns the settings of a topic that sets none itself.
    pub fn defaults(layers: &Layers) -> Self {
        let mut config = Self::read(|setting| inherited(layers, setting));
        config.retention_ms = config.retention_ms.max(-1);

        let has_tier = table::known(Scope::Broker, "remote.log.storage.system.enable");
        config.node_has_tier = bool::from_value(layers.effective(has_tier));

        let is_set = |name| {
            layers
                .text(name)
                .is_some_and(|text| !text.trim().is_empty())
        };
        config.node_has_registry =
            is_set("confluent.schema.registry.url") || is_set("klamm.registry.listener");
        config
    }

    /// Returns the settings of a topic with these overrides. `self` has the defaults.
    pub fn with_overrides(&self, overrides: &Values) -> Result<Self, TopicConfigError> {
        let mut config = self.clone();
        for (name, text) in overrides {
            let setting = table::find(Scope::Topic, name).ok_or_else(|| unknown(name))?;
            config.set(name, setting.parse(text)?);
        }
        config.check()?;
        Ok(config)
    }

    /// Like `with_overrides`, but leaves out the refused settings and returns their errors. This is
    /// for records that are already in the metadata log.
    pub fn with_valid_overrides(&self, overrides: &Values) -> (Self, Vec<TopicConfigError>) {
        let mut config = self.clone();
        let mut refused = Vec::new();
        for (name, text) in overrides {
            match table::find(Scope::Topic, name).map(|setting| setting.parse(text)) {
                Some(Ok(value)) => config.set(name, value),
                Some(Err(error)) => refused.push(error.into()),
                None => refused.push(unknown(name)),
            }
        }
        (config, refused)
    }

    /// Returns the size at which a segment is closed.
    pub fn segment_size(&self) -> i32 {
        self.internal_segment_bytes.unwrap_or(self.segment_bytes)
    }

    fn check(&self) -> Result<(), Conflict> {
        let min = self.min_compaction_lag_ms;
        let max = self.max_compaction_lag_ms;
        if min > max {
            return Err(Conflict::new(format!(
                "min.compaction.lag.ms ({min}) must not be greater than max.compaction.lag.ms ({max})"
            )));
        }

        self.check_validation()?;
        if self.is_relayed && !self.node_has_tier {
            return Err(Conflict::new(
                "klamm.replication.relay needs the object store of tiered storage; set \
                 remote.log.storage.system.enable=true on all brokers and controllers, and klamm.remote.store on \
                 all brokers",
            ));
        }

        if self.remote_storage_enable {
            self.check_tiering()?;
        }
        Ok(())
    }

    fn check_validation(&self) -> Result<(), Conflict> {
        let validates = self.validates_keys || self.validates_values;
        let problem = if validates && !self.node_has_registry {
            "Schema validation needs confluent.schema.registry.url in the settings of every broker and controller"
        } else if !validates && self.validates_content {
            "klamm.schema.validation.content needs confluent.value.schema.validation or confluent.key.schema.validation"
        } else {
            return Ok(());
        };
        Err(Conflict::new(problem.to_owned()))
    }
}

/// Returns the value of a topic's setting when the topic sets none.
pub(crate) fn inherited(layers: &Layers, setting: &Setting) -> Value {
    match setting.broker_name {
        Some(name) => layers.effective(table::known(Scope::Broker, name)),
        None => setting.default_value(),
    }
}

fn unknown(name: &str) -> TopicConfigError {
    TopicConfigError::Unknown {
        name: name.to_owned(),
        nearest: table::nearest(Scope::Topic, name),
    }
}

/// What happens to old records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Keep only the last record of each key.
    pub compact: bool,
    /// Delete by age and size.
    pub delete: bool,
}

impl FromValue for CleanupPolicy {
    fn from_value(value: Value) -> Self {
        let words = Vec::<String>::from_value(value);
        let has = |word: &str| words.iter().any(|entry| entry == word);
        Self {
            compact: has("compact"),
            delete: has("delete"),
        }
    }
}

/// How batches are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompressionType {
    /// As the producer sent them.
    Producer,
    /// Not compressed.
    Uncompressed,
    /// With gzip.
    Gzip,
    /// With snappy.
    Snappy,
    /// With lz4.
    Lz4,
    /// With zstd.
    Zstd,
}

impl FromValue for CompressionType {
    fn from_value(value: Value) -> Self {
        match String::from_value(value).as_str() {
            "uncompressed" => Self::Uncompressed,
            "gzip" => Self::Gzip,
            "snappy" => Self::Snappy,
            "lz4" => Self::Lz4,
            "zstd" => Self::Zstd,
            "producer" => Self::Producer,
            other => not_in_the_table(other),
        }
    }
}

/// Which time records carry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageTimestampType {
    /// The producer's.
    CreateTime,
    /// The broker's, when it appends.
    LogAppendTime,
}

impl FromValue for MessageTimestampType {
    fn from_value(value: Value) -> Self {
        match String::from_value(value).as_str() {
            "LogAppendTime" => Self::LogAppendTime,
            "CreateTime" => Self::CreateTime,
            other => not_in_the_table(other),
        }
    }
}

impl FromValue for SubjectStrategy {
    fn from_value(value: Value) -> Self {
        match String::from_value(value)
            .trim_start_matches("io.confluent.kafka.serializers.subject.")
        {
            "TopicNameStrategy" => Self::TopicName,
            "RecordNameStrategy" => Self::RecordName,
            "TopicRecordNameStrategy" => Self::TopicRecordName,
            other => not_in_the_table(other),
        }
    }
}

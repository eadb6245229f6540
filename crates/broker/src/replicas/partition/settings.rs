//! A topic's settings as its partitions use them.

use std::sync::Arc;

use klamm_config::{
    BrokerConfig, CompressionType, Layers, MessageTimestampType, TopicConfig, TopicConfigError,
};
use klamm_log::LogConfig;
use klamm_metadata::MetadataImage;
use klamm_metadata::configs::ConfigResource;
use klamm_metadata::mirror_state::{MirrorRole, MirrorState};
use klamm_records::{Codec, Compression, DecompressLimits, ProduceRules, TimestampType};
use klamm_replica::tier::METADATA_TOPIC;

use crate::controller::config_rules::values;
use crate::internal_topics::is_internal;
use crate::replicas::throttles::ThrottledReplicas;

/// Settings shared by all partitions of a topic.
#[derive(Debug)]
pub(crate) struct PartitionSettings {
    pub(crate) topic: Arc<TopicConfig>,
    pub(crate) log: Arc<LogConfig>,
    /// The rules for produced batches. The time and the request's own allowances are filled in for each batch.
    pub(crate) produce: ProduceRules,
    /// How long a follower may lack something before it is out of sync.
    pub(crate) replica_lag_time_max_ms: i64,
    /// `klamm.durable.writes.enable`.
    pub(crate) has_durable_writes: bool,
    /// `klamm.disk.free.bytes.min`.
    pub(crate) free_bytes_min: u64,
    /// Leaders whose followers that are out of sync get no more than a bound allows.
    pub(crate) throttled_leaders: ThrottledReplicas,
    /// Followers that fetch no more than a bound allows while they are behind.
    pub(crate) throttled_followers: ThrottledReplicas,
    /// The topic's part in an exact mirror.
    pub(crate) mirror: Option<MirrorState>,
}

impl PartitionSettings {
    /// Returns a topic's settings from the metadata, with the broker's as defaults. Also returns
    /// the errors of the invalid settings, which are left out.
    pub(crate) fn stored(
        image: &MetadataImage,
        topic: &str,
        layers: &Layers,
        broker: &BrokerConfig,
    ) -> (Self, Vec<TopicConfigError>) {
        let overrides = image.configs.of(&ConfigResource::topic(topic));
        let overrides = overrides
            .map(|settings| values(settings.iter()))
            .unwrap_or_default();
        let (mut config, refused) = TopicConfig::defaults(layers).with_valid_overrides(&overrides);

        // Brokers replay their own topics from the local disk.
        config.remote_storage_enable &= !is_internal(topic) && topic != METADATA_TOPIC;
        if topic == METADATA_TOPIC {
            // Segments are evicted on the strength of its records, whoever created the topic.
            config.retention_ms = klamm_config::RemoteConfig::new(layers).metadata_retention_ms;
            config.retention_bytes = -1;
            config.flush_messages = 1;
            config.cleanup_policy.compact = false;
        }

        (
            Self {
                mirror: MirrorState::of(image, topic),
                ..Self::new(config, broker)
            },
            refused,
        )
    }

    pub(crate) fn new(topic: TopicConfig, broker: &BrokerConfig) -> Self {
        Self {
            log: Arc::new(log_config(&topic, broker)),
            produce: produce_rules(&topic),
            throttled_leaders: ThrottledReplicas::new(&topic.leader_replication_throttled_replicas),
            throttled_followers: ThrottledReplicas::new(
                &topic.follower_replication_throttled_replicas,
            ),
            replica_lag_time_max_ms: broker.replica_lag_time_max_ms,
            has_durable_writes: broker.klamm_durable_writes_enable,
            free_bytes_min: broker.klamm_disk_free_bytes_min.max(0) as u64,
            topic: Arc::new(topic),
            mirror: None,
        }
    }

    /// Returns what a produced batch must satisfy. The topic settings come with it if the topic
    /// validates its records against a schema registry.
    pub(crate) fn rules_and_validation(
        &self,
        now_ms: i64,
    ) -> (ProduceRules, Option<Arc<TopicConfig>>) {
        let rules = ProduceRules {
            now_ms,
            ..self.produce
        };
        let validates = self.topic.validates_keys || self.topic.validates_values;
        (rules, validates.then(|| self.topic.clone()))
    }

    /// Whether the topic sets `flush.ms`.
    pub(crate) fn flushes_by_time(&self) -> bool {
        self.log.flush_ms != i64::MAX
    }

    /// Returns the topic's role in an exact mirror.
    pub(crate) fn mirror_role(&self) -> Option<MirrorRole> {
        self.mirror.as_ref().map(|state| state.role)
    }

    /// Whether only an exact mirror or a restore writes to the topic.
    pub(crate) fn is_mirrored(&self) -> bool {
        self.mirror_role().is_some_and(MirrorRole::is_mirrored)
    }
}

fn log_config(topic: &TopicConfig, broker: &BrokerConfig) -> LogConfig {
    LogConfig {
        segment_bytes: topic.segment_size().max(0) as u64,
        segment_ms: segment_ms(topic),
        segment_jitter_ms: topic.segment_jitter_ms,
        index_bytes_max: topic.segment_index_bytes.max(0) as u64,
        index_interval_bytes: topic.index_interval_bytes.max(0) as u64,
        retention_ms: topic.retention_ms,
        retention_bytes: topic.retention_bytes,
        delete: topic.cleanup_policy.delete,
        compact: topic.cleanup_policy.compact && !topic.remote_storage_enable,
        is_tiered: topic.remote_storage_enable,
        min_cleanable_dirty_ratio: topic.min_cleanable_dirty_ratio,
        min_compaction_lag_ms: topic.min_compaction_lag_ms,
        max_compaction_lag_ms: topic.max_compaction_lag_ms,
        delete_retention_ms: topic.delete_retention_ms,
        flush_messages: topic.flush_messages,
        flush_ms: topic.flush_ms,
        file_delete_delay_ms: topic.file_delete_delay_ms,
        producer_id_expiration_ms: i64::from(broker.producer_id_expiration_ms),
    }
}

/// A record of the last segment cannot be compacted, so a segment ends before its first record has waited for
/// too long.
fn segment_ms(topic: &TopicConfig) -> i64 {
    if topic.cleanup_policy.compact {
        topic.segment_ms.min(topic.max_compaction_lag_ms)
    } else {
        topic.segment_ms
    }
}

fn produce_rules(topic: &TopicConfig) -> ProduceRules {
    let record_bytes_max = topic.max_decompressed_message_bytes.max(0) as usize;
    ProduceRules {
        max_message_bytes: topic.max_message_bytes.max(0) as usize,
        timestamp_type: match topic.message_timestamp_type {
            MessageTimestampType::CreateTime => TimestampType::CreateTime,
            MessageTimestampType::LogAppendTime => TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: topic.message_timestamp_before_max_ms,
        timestamp_after_max_ms: topic.message_timestamp_after_max_ms,
        compacted: topic.cleanup_policy.compact,
        codec: codec(topic),
        zstd_allowed: true,
        limits: DecompressLimits {
            record_bytes_max,
            ..DecompressLimits::default()
        },
        now_ms: 0,
    }
}

/// The codec that batches are stored with; none keeps the producer's.
fn codec(topic: &TopicConfig) -> Option<Codec> {
    Some(match topic.compression_type {
        CompressionType::Producer => return None,
        CompressionType::Uncompressed => Codec::new(Compression::None),
        CompressionType::Snappy => Codec::new(Compression::Snappy),
        CompressionType::Gzip => {
            Codec::new(Compression::Gzip).with_level(topic.compression_gzip_level)
        }
        CompressionType::Lz4 => {
            Codec::new(Compression::Lz4).with_level(topic.compression_lz4_level)
        }
        CompressionType::Zstd => {
            Codec::new(Compression::Zstd).with_level(topic.compression_zstd_level)
        }
    })
}

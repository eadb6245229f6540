//! A share group's delivery settings: the group's own, or else the broker's.

use klamm_config::BrokerConfig;
use klamm_coordinator::Ranged;
use klamm_metadata::MetadataImage;
use klamm_metadata::configs::{ConfigResource, ConfigResourceType};
use klamm_metadata::features::SHARE_VERSION;
use klamm_replica::share::ShareRecordSettings;

use crate::replicas::partition::Isolation;

/// From this level of `share.version` on there are dead-letter topics.
const DEAD_LETTERS_SINCE: i16 = 2;

/// The settings of one share group.
#[derive(Debug, Clone)]
pub(crate) struct ShareSettings {
    pub(crate) records: ShareRecordSettings,
    pub(crate) isolation: Isolation,
    pub(super) offset_reset: OffsetReset,
    /// `errors.deadletterqueue.topic.name`.
    pub(super) dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub(super) copies_dead_letters: bool,
}

/// Where a group begins with a partition that it has never consumed (`share.auto.offset.reset`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OffsetReset {
    Earliest,
    Latest,
    /// At the first record that is no older.
    ByDuration {
        ms: i64,
    },
}

impl ShareSettings {
    pub(crate) fn of(group_id: &str, image: &MetadataImage, broker: &BrokerConfig) -> Self {
        let resource = ConfigResource { kind: ConfigResourceType::Group, name: group_id.into() };
        let text = |name| image.configs.get(&resource, name).map(|text| &**text);
        let number = |name, default, min, max| Ranged { default, min, max }.with_override(text(name));
        let dead_letter_topic = text("errors.deadletterqueue.topic.name").filter(|name| !name.is_empty());
        let has_dead_letters = image.features.level(SHARE_VERSION.name) >= DEAD_LETTERS_SINCE;
        let dead_letter_topic = dead_letter_topic.filter(|_| has_dead_letters).map(str::to_owned);
        let records = ShareRecordSettings {
            delivery_count_limit: number(
                "share.delivery.count.limit",
                broker.group_share_delivery_count_limit,
                broker.group_share_min_delivery_count_limit,
                broker.group_share_max_delivery_count_limit,
            ) as i16,
            record_lock_duration_ms: number(
                "share.record.lock.duration.ms",
                broker.group_share_record_lock_duration_ms,
                broker.group_share_min_record_lock_duration_ms,
                broker.group_share_max_record_lock_duration_ms,
            )
            .into(),
            max_record_locks: number(
                "share.partition.max.record.locks",
                broker.group_share_partition_max_record_locks,
                broker.group_share_min_partition_max_record_locks,
                broker.group_share_max_partition_max_record_locks,
            )
            .into(),
            renew_acknowledge_enable: text("share.renew.acknowledge.enable").is_none_or(is_true),
            has_dead_letter_topic: dead_letter_topic.is_some(),
        };
        Self {
            records,
            isolation: match text("share.isolation.level") {
                Some("read_committed") => Isolation::ReadCommitted,
                _ => Isolation::ReadUncommitted,
            },
            offset_reset: text("share.auto.offset.reset").map_or(OffsetReset::Latest, OffsetReset::parse),
            dead_letter_topic,
            copies_dead_letters: text("errors.deadletterqueue.copy.record.enable").is_some_and(is_true),
        }
    }
}

fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

impl OffsetReset {
    /// The settings were checked when they were set.
    fn parse(text: &str) -> Self {
        match text.trim().to_ascii_lowercase().as_str() {
            "earliest" => Self::Earliest,
            other => match other.strip_prefix("by_duration:").and_then(klamm_config::validity::duration_ms) {
                Some(ms) => Self::ByDuration { ms },
                None => Self::Latest,
            },
        }
    }
}

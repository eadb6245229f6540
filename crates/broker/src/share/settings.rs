//! A share group's delivery settings: the group's own, or else the broker's.

use klamm_config::{BrokerConfig, IsolationLevel, OffsetReset};
use klamm_coordinator::BoundedSetting;
use klamm_metadata::MetadataImage;
use klamm_metadata::features::SHARE_VERSION;
use klamm_protocol::ErrorCode;
use klamm_replica::share::{Backoff, ShareRecordSettings};

use crate::replicas::partition::Isolation;
use crate::stored_settings;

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
    pub(super) letter_content: LetterContent,
}

/// How much of its record a dead letter carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LetterContent {
    /// It only says where the record is.
    Origin,
    /// `errors.deadletterqueue.copy.record.enable`: the key, value and headers, as far as the topic takes them.
    Record,
    /// `klamm.share.dead.letters.lossless`: all of them. The letter waits until the topic takes it.
    WholeRecord,
}

impl ShareSettings {
    /// # Errors
    /// `INVALID_CONFIG` if a stored value is not valid. A default in its place could skip records, or deliver
    /// aborted ones.
    pub(crate) fn of(
        group_id: &str,
        image: &MetadataImage,
        broker: &BrokerConfig,
    ) -> Result<Self, ErrorCode> {
        let own =
            stored_settings::of_group(image, group_id).map_err(|_| ErrorCode::INVALID_CONFIG)?;
        // The group's value is clamped to the broker's bounds, which may have changed since it was set.
        let number =
            |own, default, min, max| BoundedSetting { default, min, max }.with_override(own);
        let has_dead_letters = image.features.level(SHARE_VERSION.name) >= DEAD_LETTERS_SINCE;
        if own.keeps_dead_letters && !has_dead_letters {
            tracing::error!(
                "share group {group_id:?} has klamm.share.dead.letters.lossless, which needs share.version \
                 {DEAD_LETTERS_SINCE}; upgrade that feature, or delete the setting"
            );
            return Err(ErrorCode::INVALID_CONFIG);
        }

        let dead_letter_topic =
            Some(own.dead_letter_topic).filter(|name| has_dead_letters && !name.is_empty());
        let records = ShareRecordSettings {
            delivery_count_limit: number(
                own.share_delivery_count_limit,
                broker.group_share_delivery_count_limit,
                broker.group_share_min_delivery_count_limit,
                broker.group_share_max_delivery_count_limit,
            ) as i16,
            record_lock_duration_ms: number(
                own.share_record_lock_duration_ms,
                broker.group_share_record_lock_duration_ms,
                broker.group_share_min_record_lock_duration_ms,
                broker.group_share_max_record_lock_duration_ms,
            )
            .into(),
            max_record_locks: number(
                own.share_partition_max_record_locks,
                broker.group_share_partition_max_record_locks,
                broker.group_share_min_partition_max_record_locks,
                broker.group_share_max_partition_max_record_locks,
            )
            .into(),
            renew_acknowledge_enable: own.share_renew_acknowledge_enable,
            // A lossless group without a topic keeps its dead letters until it gets one.
            has_dead_letter_topic: dead_letter_topic.is_some() || own.keeps_dead_letters,
            // Without a first wait there is no back-off. A first wait above the maximum raises the maximum.
            backoff: (own.share_retry_backoff_ms > 0).then_some(Backoff {
                first_ms: own.share_retry_backoff_ms,
                max_ms: own
                    .share_retry_backoff_max_ms
                    .max(own.share_retry_backoff_ms),
                jitter_percent: own.share_retry_backoff_jitter_percent.into(),
            }),
        };

        Ok(Self {
            records,
            isolation: match own.share_isolation_level {
                IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
                IsolationLevel::ReadUncommitted => Isolation::ReadUncommitted,
            },
            offset_reset: own.share_auto_offset_reset,
            dead_letter_topic,
            letter_content: match (own.keeps_dead_letters, own.copies_dead_letters) {
                (true, _) => LetterContent::WholeRecord,
                (false, true) => LetterContent::Record,
                (false, false) => LetterContent::Origin,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use klamm_metadata::configs::ConfigResourceType;

    use super::*;

    fn settings(name: &str, text: &str) -> Result<ShareSettings, ErrorCode> {
        let image = stored_settings::tests::image(ConfigResourceType::Group, "g", &[(name, text)]);
        ShareSettings::of(
            "g",
            &image,
            &BrokerConfig::new(&klamm_config::Layers::default()).unwrap(),
        )
    }

    #[test]
    fn a_first_wait_above_the_longest_is_not_cut() {
        let settings = settings("klamm.share.retry.backoff.ms", "3600000").unwrap();
        assert_eq!(settings.records.backoff.unwrap().wait_ms(1), 3_600_000);
    }

    #[test]
    fn a_value_counts_as_it_was_checked_or_not_at_all() {
        let isolation = settings("share.isolation.level", "read_committed ")
            .unwrap()
            .isolation;
        assert!(matches!(isolation, Isolation::ReadCommitted));
        let reset = settings("share.auto.offset.reset", "by_duration:PT1H")
            .unwrap()
            .offset_reset;
        assert_eq!(reset, OffsetReset::ByDuration { ms: 3_600_000 });
        assert_eq!(
            settings("share.isolation.level", "committed").err(),
            Some(ErrorCode::INVALID_CONFIG)
        );
    }
}

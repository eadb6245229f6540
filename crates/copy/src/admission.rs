//! Finds the records that the target would reject or delete, where it is stricter than the source.

use klamm_backlog::time::now_ms;
use klamm_client::ConsumerRecord;
use klamm_operations::definitions::Settings;

use crate::retention::Retention;
use crate::{Error, Risk};

const TIMESTAMP_AFTER_MAX: &str = "message.timestamp.after.max.ms";

/// The target's limits. Each is `None` unless records that the source has accepted can exceed it.
#[derive(Clone, Default)]
pub(crate) struct Admission {
    needs_keys: bool,
    record_bytes_max: Option<i64>,
    timestamp_ms_max: Option<i64>,
    /// The sum of `retention.bytes` over the partitions.
    total_bytes_max: Option<i64>,
    total_bytes: i64,
}

impl Admission {
    /// Sizes are known only if the copy is not compressed. Settings that the user may not see are not compared.
    pub(crate) fn new(
        source: &Settings,
        target: &Settings,
        partition_count: i32,
        is_compressed: bool,
    ) -> Self {
        let number = |settings: &Settings, name: &str| settings.get(name)?.parse::<i64>().ok();
        let if_lower = |name| number(target, name).filter(|own| Some(*own) < number(source, name));
        let mut admission = Self {
            timestamp_ms_max: if_lower(TIMESTAMP_AFTER_MAX).map(|ms| now_ms().saturating_add(ms)),
            ..Self::default()
        };

        if let Some((source, target)) = Retention::of(source).zip(Retention::of(target)) {
            admission.needs_keys = target.is_compacted && !source.is_compacted;
            if target.bytes < source.bytes && !is_compressed {
                admission.total_bytes_max =
                    Some(target.bytes.saturating_mul(partition_count.into()));
            }
        }
        if !is_compressed {
            admission.record_bytes_max = if_lower("max.message.bytes");
        }
        admission
    }

    /// Whether only a rehearsal can show that the target takes the copy.
    pub(crate) fn has_limits(&self) -> bool {
        let limits = [
            self.record_bytes_max,
            self.timestamp_ms_max,
            self.total_bytes_max,
        ];
        self.needs_keys || limits.iter().any(Option::is_some)
    }

    /// Fails if the target would reject this record.
    pub(crate) fn check(&mut self, record: &ConsumerRecord) -> Result<(), Error> {
        let length = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len) as i64;
        let bytes = length(record.key()) + length(record.value());
        self.total_bytes += bytes;

        let (fault, setting) = if self.needs_keys && record.key().is_none() {
            ("has no key", "cleanup.policy")
        } else if self.record_bytes_max.is_some_and(|max| bytes > max) {
            ("is too large", "max.message.bytes")
        } else if self
            .timestamp_ms_max
            .is_some_and(|max| record.timestamp_ms() > max)
        {
            ("has a timestamp in the future", TIMESTAMP_AFTER_MAX)
        } else {
            return Ok(());
        };
        Err(Error::Failed(format!(
            "the target would reject the record at {}, offset {}, which {fault}; change the target's {setting}",
            record.topic_partition(),
            record.offset()
        )))
    }

    pub(crate) fn risk(&self) -> Option<Risk> {
        let max = self.total_bytes_max.filter(|max| self.total_bytes > *max)?;
        Some(Risk::DataLoss(format!(
            "the copy has {} bytes, and the target's retention.bytes keeps only {max}",
            self.total_bytes
        )))
    }
}

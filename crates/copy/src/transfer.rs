//! Decides for each record of a pass whether it is copied, and collects the risks that the records show.
//!
//! A rehearsal and the copy run the same code, so they reach the same verdict.

use klamm_client::ConsumerRecord;

use crate::admission::Admission;
use crate::copied_keys::CopiedKeys;
use crate::key_order::KeyOrder;
use crate::pass::Entry;
use crate::{Error, Risk};

/// The records of a copy.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// The committed records in the source's ranges.
    pub read: u64,
    /// Those that are copied.
    pub copied: u64,
}

pub(crate) struct Transfer {
    /// The keys that a filtered copy of a compacted topic has written. Their tombstones are copied despite the filter.
    copied_keys: Option<CopiedKeys>,
    /// `None` if no key is in two partitions, or if that does not matter.
    key_order: Option<KeyOrder>,
    admission: Admission,
    pub(crate) counts: Counts,
}

impl Transfer {
    pub(crate) fn new(follows_keys: bool, verifies_order: bool, admission: Admission) -> Self {
        Self {
            copied_keys: follows_keys.then(CopiedKeys::default),
            key_order: verifies_order.then(KeyOrder::default),
            admission,
            counts: Counts::default(),
        }
    }

    /// Takes the next record, and returns whether it is copied. Fails if the target would reject it.
    pub(crate) fn admits(&mut self, entry: &Entry) -> Result<bool, Error> {
        let record = &entry.record;
        // librdkafka treats an empty key as none. A record that the filter drops matters only to a table of keys.
        if let Some(order) = &mut self.key_order
            && let Some(key) = record.key().filter(|key| !key.is_empty())
            && (entry.passes_filter || self.copied_keys.is_some())
        {
            order.observe(key, record.partition(), record.timestamp_ms(), || {
                place(record)
            });
        }

        let is_admitted = match &mut self.copied_keys {
            Some(keys) => keys.admits(&record.as_record(), entry.passes_filter),
            None => entry.passes_filter,
        };
        if is_admitted {
            self.admission.check(record)?;
        }
        self.counts.read += 1;
        self.counts.copied += u64::from(is_admitted);
        Ok(is_admitted)
    }

    pub(crate) fn risks(&self) -> Vec<Risk> {
        let unordered = self.key_order.as_ref().and_then(KeyOrder::risk);
        let stale = self.copied_keys.as_ref().and_then(CopiedKeys::risk);
        unordered
            .into_iter()
            .chain(stale)
            .chain(self.admission.risk())
            .collect()
    }
}

/// Returns a record's position, for messages.
pub(crate) fn place(record: &ConsumerRecord) -> String {
    format!("{}, offset {}", record.topic_partition(), record.offset())
}

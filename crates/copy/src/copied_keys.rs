//! The keys that a filtered copy of a compacted topic has written.
//!
//! A tombstone has no fields, so it fails a filter. Without it, the copy would bring a deleted key back.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use klamm_client::Record;

use crate::Risk;

#[derive(Default)]
pub(crate) struct CopiedKeys {
    hasher: RandomState,
    /// For each key's hash, whether the source has a newer value that the filter has left out.
    is_outdated: HashMap<u64, bool>,
}

impl CopiedKeys {
    /// Whether a record is copied: if it passes the filter, or deletes a key that was copied.
    pub(crate) fn admits(&mut self, record: &Record<'_>, passes: bool) -> bool {
        let Some(key) = record.key else {
            return passes;
        };
        let hash = self.hasher.hash_one(key);
        if record.value.is_none() {
            return self.is_outdated.remove(&hash).is_some() || passes;
        }

        if passes || self.is_outdated.contains_key(&hash) {
            self.is_outdated.insert(hash, !passes);
        }
        passes
    }

    pub(crate) fn risk(&self) -> Option<Risk> {
        let outdated = self.is_outdated.values().filter(|is_old| **is_old).count();
        (outdated > 0).then_some(Risk::StaleValues(outdated as u64))
    }
}

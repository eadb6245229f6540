//! The rows that a database copy's table cannot store, by their keys.
//!
//! The next record of such a key ends its refusal, so the table recovers as soon as the source row is corrected or
//! deleted. The refusals are part of the table's mark, and so are committed with the offsets that pass their records.

use std::collections::{BTreeMap, BTreeSet};

use klamm_columns::change::key_text;
use klamm_connect_api::{Error, Record};
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use crate::limits::{KEY_SHOWN_CHARS_MAX, REFUSED_KEYS_MAX};

/// This is a stored format.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Refusals {
    /// By reason. A reason names a column and never quotes a value, so there are few.
    keys: BTreeMap<String, BTreeSet<String>>,
    /// A refused key was not noted, so only a rebuild proves that the table is complete again.
    has_overflowed: bool,
}

impl Refusals {
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && !self.has_overflowed
    }

    pub(crate) fn add(&mut self, record: &Record, reason: &Error) {
        self.remove(record);
        if self.count() < REFUSED_KEYS_MAX {
            let keys = self.keys.entry(reason.to_string()).or_default();
            keys.insert(stored_key(record));
        } else {
            self.has_overflowed = true;
        }
    }

    /// Ends the refusal of the record's key, if it has one.
    pub(crate) fn remove(&mut self, record: &Record) {
        if self.keys.is_empty() {
            return;
        }
        let key = stored_key(record);
        self.keys.retain(|_, keys| {
            keys.remove(&key);
            !keys.is_empty()
        });
    }

    /// Returns why the table is not equal to its source. `None` if no row is refused.
    pub(crate) fn report(&self) -> Option<String> {
        let rows = match self.count() {
            _ if self.has_overflowed => format!(
                "more than {REFUSED_KEYS_MAX} rows; correct them in the source, and resync the table with --rebuild"
            ),
            0 => return None,
            1 => "1 row".to_owned(),
            count => format!("{count} rows"),
        };
        let example = self.keys.first_key_value();
        let example =
            example.and_then(|(reason, keys)| Some(format!(": {reason} (key {})", keys.first()?)));
        Some(format!(
            "the Iceberg table cannot store {rows}{}",
            example.unwrap_or_default()
        ))
    }

    fn count(&self) -> usize {
        self.keys.values().map(BTreeSet::len).sum()
    }
}

/// Returns the text of a record's key. A hash stands for the end of a long one. This is a stored format.
fn stored_key(record: &Record) -> String {
    let key = key_text(record).unwrap_or_default();
    if key.chars().count() <= KEY_SHOWN_CHARS_MAX {
        return key;
    }
    let hash = XxHash3_64::oneshot(key.as_bytes());
    format!("{key:.KEY_SHOWN_CHARS_MAX$}…{hash:016x}")
}

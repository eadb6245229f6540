//! Tests the serdes of this version against the newest rows of a store's changelog.
//!
//! A key must round-trip to the same bytes, and a value must resolve. An unchanged program must still
//! start with a lossy serde, a bad row, or the leftovers of an earlier change. So a version is rejected
//! only with evidence that the rows did fit their writer: if one key that the writer has verified no
//! longer fits, or if no sampled row fits and the writer could read its own. Any other unexplained
//! mismatch is a warning.

use std::collections::{BTreeMap, BTreeSet};

use super::changelog::{Changelog, LoggedRow};
use super::{is_change_allowed, with_remedies};
use crate::runtime::StreamsError;
use crate::runtime::application::Application;
use crate::serde::{Evidence, JSON_FORMAT, Mismatch, StoreSerde, outage};
use crate::task::state::{BufferedRecord, StoreBuilder, StoreKind, ValueFormat};
use crate::task::{OffsetRange, RowFormat};

/// Returns why this version cannot use the stored rows. `before` is what their writer has committed.
pub(super) async fn conflict(
    application: &Application,
    changelog: &mut Changelog,
    store: &StoreBuilder,
    before: &RowFormat,
) -> Result<Option<String>, StreamsError> {
    // An outer join's unmatched records are also in its window stores, which are tested.
    if store.values == ValueFormat::List {
        return Ok(None);
    }

    let mut keys = Tally::new("keys", &*store.key_schema, before.keys);
    let mut values = Tally::new("values", &*store.value_schema, before.values);
    for partition in 0..changelog.partition_count() {
        let rows = changelog.newest(partition).await?;
        application.call_out(|| test_rows(store.kind, &rows, &mut keys, &mut values));

        // A registry that rejects the credentials says nothing about the rows. Processing fails on it
        // later, and the next start tests them again.
        if let Some(error) = outage::take_failure() {
            tracing::warn!(store = store.name, %error, "could not validate the store's rows");
            keys.keep_evidence();
            values.keep_evidence();
            return Ok(None);
        }
        // The other partitions are read only to confirm a rejection.
        if !rows.is_empty() && !keys.suggests_change() && !values.suggests_change() {
            break;
        }
    }

    let config = &application.config;
    let is_allowed = is_change_allowed(config, &store.name);
    let of_keys = keys.conclude(&store.name, is_allowed);
    let of_values = values.conclude(&store.name, is_allowed);
    if let Verdict::Unproven(reason) = &of_keys {
        let reason = with_remedies(config, &store.name, reason);
        store.key_schema.reject_if_reversible(reason);
    }
    Ok(match (of_keys, of_values) {
        (Verdict::Changed(reason), _) | (_, Verdict::Changed(reason)) => Some(reason),
        _ => None,
    })
}

/// Returns why a key in the verified range of a partition does not fit this version.
pub(super) async fn changed_key(
    application: &Application,
    changelog: &mut Changelog,
    store: &StoreBuilder,
    ranges: &BTreeMap<i32, OffsetRange>,
) -> Result<Option<String>, StreamsError> {
    for (&partition, &range) in ranges {
        let rows = changelog.rows_in(partition, range).await?;
        let mut keys = rows
            .iter()
            .filter_map(|row| store.kind.record_key(&row.key));
        let mismatch = application.call_out(|| keys.find_map(|key| store.key_schema.mismatch(key)));

        if let Some(error) = outage::take_failure() {
            tracing::warn!(store = store.name, %error, "could not validate the store's keys");
            break;
        }
        if let Some(mismatch) = mismatch {
            return Ok(Some(format!(
                "a key that was valid for the previous version's serde is not valid for this one ({mismatch})"
            )));
        }
    }
    Ok(None)
}

fn test_rows(kind: StoreKind, rows: &[LoggedRow], keys: &mut Tally<'_>, values: &mut Tally<'_>) {
    let mut seen = BTreeSet::new();
    for row in rows.iter().rev() {
        if outage::has_failure() {
            return;
        }

        let is_newest = seen.insert(&row.key);
        if is_newest && let Some(key) = kind.record_key(&row.key) {
            // A deleted key shows the format of those that are not in the sample.
            keys.test(key, /* counts_mismatch */ true);
        }

        let Some(value) = &row.value else { continue };
        if !matches!(kind, StoreKind::Changes | StoreKind::Joins) {
            values.test(value, is_newest);
        } else if let Some(value) = BufferedRecord::decode(value).and_then(|(record, _)| record.new)
        {
            values.test(&value, is_newest);
        }
    }
}

enum Verdict {
    Usable,
    /// No row fits, but the serde may never have been able to read its own output.
    Unproven(String),
    Changed(String),
}

/// The results for the keys or for the values of a store.
struct Tally<'s> {
    subject: &'static str,
    serde: &'s dyn StoreSerde,
    /// The evidence about the serde of the previous version.
    before: Evidence,
    matches: usize,
    mismatches: usize,
    first_mismatch: Option<Mismatch>,
}

impl<'s> Tally<'s> {
    fn new(subject: &'static str, serde: &'s dyn StoreSerde, before: Evidence) -> Self {
        Self {
            subject,
            serde,
            before,
            matches: 0,
            mismatches: 0,
            first_mismatch: None,
        }
    }

    fn test(&mut self, bytes: &[u8], counts_mismatch: bool) {
        match self.serde.mismatch(bytes) {
            None => self.matches += 1,
            Some(mismatch) if counts_mismatch => {
                self.mismatches += 1;
                self.first_mismatch.get_or_insert(mismatch);
            }
            Some(_) => {}
        }
    }

    fn suggests_change(&self) -> bool {
        self.matches == 0 && self.mismatches > 0 && !self.before.explains_mismatches()
    }

    fn keep_evidence(&self) {
        self.serde.evidence().add(self.before);
    }

    /// Decides, and sets the evidence that this version commits until it has more of its own.
    fn conclude(&self, store: &str, is_allowed: bool) -> Verdict {
        let evidence = self.serde.evidence();
        if self.matches > 0 {
            evidence.add(Evidence::Reversible);
        }
        let Some(mismatch) = &self.first_mismatch else {
            return Verdict::Usable;
        };

        let reason = format!(
            "{} of {} sampled {} do not fit this version's serde ({mismatch})",
            self.mismatches,
            self.mismatches + self.matches,
            self.subject
        );
        if self.before.explains_mismatches() {
            tracing::info!(store, "as with the previous version, {reason}");
            self.keep_evidence();
            return Verdict::Usable;
        }

        if self.matches == 0 && is_allowed {
            evidence.add(Evidence::Accepted);
            return Verdict::Changed(reason);
        }
        // Kafka's own formats are always reversible. JSON is only as reversible as its Rust type.
        let is_proven = self.before == Evidence::Reversible
            || self.serde.format().is_some_and(|name| name != JSON_FORMAT)
            || matches!(mismatch, Mismatch::Unresolved(_));
        if self.matches == 0 && is_proven {
            return Verdict::Changed(reason);
        }

        tracing::warn!(
            store,
            "{reason}. If their type has changed, this version cannot use those rows: restore the \
             type, or reset the application"
        );
        if self.matches == 0 {
            Verdict::Unproven(reason)
        } else {
            Verdict::Usable
        }
    }
}

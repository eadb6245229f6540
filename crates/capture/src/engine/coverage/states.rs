//! Reports the state of each table of a copy, in the facts of the task's status. `klamm_operations::databases`
//! reads them.

use klamm_connect_api::Error;
use serde_json::{Value, json};

use super::copying::TableState;
use super::verifying::VerificationNote;
use super::{ALL_TABLES, Coverage, FURTHER_TABLES, GapLedger};
use crate::engine::Name;
use crate::engine::settings::naming::TOPIC_BYTES_MAX;
use crate::names::lettered_topic_name;

/// Each change of the facts is a record of the status topic, so the time in them moves in steps.
const TIME_STEP_MS: i64 = 5000;

/// The result of a check of the source's catalog.
pub(crate) struct Inspection {
    /// The check has seen all changes of the catalog from before this time.
    pub(crate) time_ms: i64,
    /// The log that the database keeps for the copy.
    pub(crate) retained_bytes: Option<u64>,
    /// Facts that a user should know, and that need no action.
    pub(crate) notes: Vec<String>,
}

impl Coverage {
    /// Reports a check of the catalog. These checks continue while the task is paused.
    #[cfg(feature = "postgres")]
    pub(crate) fn note_inspection(&self, inspection: Inspection) {
        let state = &mut *self.state();
        state.work.inspection = Some(inspection);
        self.report(state);
    }

    /// Reports that a [released](Self::is_released) task holds nothing in the database. Never returns.
    pub(crate) async fn rest(&self) -> Result<(), Error> {
        self.gauges.set_copy_facts(json!({ "is_released": true }));
        std::future::pending().await
    }

    /// Returns the topic of a copy's table.
    pub(crate) fn topic_of(&self, (namespace, table): &Name) -> String {
        let mut topic = lettered_topic_name(&format!("{}.{namespace}.{table}", self.prefix));
        topic.truncate(TOPIC_BYTES_MAX);
        topic
    }

    pub(super) fn report(&self, state: &GapLedger) {
        let present = state.work.tables.iter();
        let mut tables =
            Vec::from_iter(present.map(|(table, known)| self.facts(state, table, known)));

        let is_absent =
            |table: &&String| state.work.is_streaming && !state.work.tables.contains_key(*table);
        for table in state.sent.keys().filter(is_absent) {
            let (namespace, table) = table.split_once('.').unwrap_or_default();
            let mut facts = self.named(&(namespace.to_owned(), table.to_owned()));
            facts["state"] = "dropped".into();
            tables.push(facts);
        }

        let now_ms = jiff::Timestamp::now().as_millisecond();
        let mut read_until_ms = self.gauges.lag_ms(now_ms).map(|lag| now_ms - lag);
        let mut facts = json!({ "tables": tables });
        if let Some(inspection) = &state.work.inspection {
            // The log alone does not show that no table has changed without events.
            read_until_ms = read_until_ms.min(Some(inspection.time_ms));
            facts["retained_bytes"] = inspection.retained_bytes.into();
            facts["notes"] = json!(inspection.notes);
        }
        facts["read_until_ms"] = read_until_ms.map(|ms| ms - ms % TIME_STEP_MS).into();
        self.gauges.set_copy_facts(facts);
    }

    fn named(&self, name: &Name) -> Value {
        json!({ "schema": name.0, "table": name.1, "topic": self.topic_of(name) })
    }

    /// Returns the state of one table, with its reason and the progress of its snapshot.
    fn facts(&self, state: &GapLedger, table: &str, known: &TableState) -> Value {
        let work = &state.work;
        let mut facts = self.named(&known.name);
        // The gap of a deleted topic names its table as the topic does.
        let spelled = lettered_topic_name(table);
        // A gap of all tables concerns this one too, and so may the entry for the gaps beyond the limit.
        let names = [table, &spelled, ALL_TABLES, FURTHER_TABLES];
        let gaps = Vec::from_iter(
            state
                .gaps
                .iter()
                .filter(|gap| names.contains(&gap.table.as_str())),
        );

        let lost_topic =
            Vec::from_iter(gaps.iter().filter(|gap| gap.is_of_topic).map(|gap| &gap.id));
        if !lost_topic.is_empty() {
            facts["lost_topic_gaps"] = json!(lost_topic);
        }
        let lasting = gaps.iter().find(|gap| gap.is_lasting).map(|gap| {
            let advice = if gap.is_of_topic {
                "; resync it with --rebuild"
            } else {
                ""
            };
            format!("{}{advice}", gap.reason)
        });
        // The table waits if it cannot be read, if its changes are not sent, or if it has a lasting gap.
        let obstacle = work
            .failures
            .get(table)
            .or(known.seen.stop.as_ref())
            .cloned()
            .or(lasting);

        let cause = gaps.first().map(|gap| gap.reason.clone());
        let has_job = work.jobs.contains(table);
        let is_swept = state.is_swept(table);
        // The table's current definition is not planned yet, or still waits to be sent.
        let is_undescribed =
            known.described != Some(known.seen.version) || work.described.contains(table);

        let (mut word, mut reason) = match obstacle {
            Some(reason) => ("waiting", Some(reason)),
            None if has_job && work.budget.is_spent() => (
                "queued",
                Some(
                    "snapshots are throttled, because they have used up the --budget of rows per hour"
                        .to_owned(),
                ),
            ),
            None if is_swept || (has_job && known.rows_read > 0) => ("copying", cause),
            // A table that is left out is not captured yet.
            None if has_job || cause.is_some() || known.seen.is_left_out => ("queued", cause),
            // The first snapshot is running, and neither this task nor an earlier one has come to this table.
            None if !work.is_streaming && known.rows_read == 0 && !known.was_read => {
                ("queued", None)
            }
            None if work.changed.contains_key(table) => {
                facts["complete_until_ms"] = known.snapshot_until_ms.into();
                let reason = if state.cascaded.contains(table) {
                    "a cascading foreign key may have changed the table without change events, so it is read again"
                } else {
                    "the table has no key, so the whole table is read again after it changes"
                };
                ("behind", Some(reason.to_owned()))
            }
            None if known.was_resent => ("copying", None),
            None if is_undescribed || !known.is_announced => ("behind", None),
            None => ("current", None),
        };

        // A snapshot or an obstacle is more recent news than the last verification.
        let is_flowing = ["current", "behind"].contains(&word);
        match self.verification_note(state, table) {
            Some(VerificationNote::Differs(note)) if is_flowing => {
                (word, reason) = ("waiting", Some(note));
                facts["differs"] = true.into();
            }
            Some(VerificationNote::Repairing(note)) if is_flowing => {
                (word, reason) = ("behind", Some(note))
            }
            Some(VerificationNote::Repairing(note)) if reason.is_none() => reason = Some(note),
            Some(VerificationNote::Inconclusive(note)) if word == "current" => reason = Some(note),
            _ => {}
        }

        facts["state"] = word.into();
        if let Some(verified_ms) = state.sent.get(table).and_then(|sent| sent.verified_ms) {
            facts["verified_ms"] = verified_ms.into();
        }
        if let Some(reason) = reason {
            facts["reason"] = reason.into();
        }
        // Rows are shown during a snapshot of the table, and during the first one unless an earlier task has read it.
        if has_job || is_swept || !(work.is_streaming || known.was_read) {
            facts["rows"] = known.rows_read.into();
            // The catalog's estimate may be old.
            if let Some(rows) = known.rows_estimated {
                facts["rows_estimated"] = rows.max(known.rows_read).into();
            }
        }
        facts
    }
}

//! Tracks how completely the topics cover the database: the time up to which it was read, and the
//! gaps before that time.
//!
//! A gap is a change that the log does not have as rows, such as a dropped table, or one that a setting has left
//! out. It stays in the status and in the metrics, also after a restart, until a setting accepts it or a
//! snapshot closes it (`closing.rs`).
//!
//! A table that gets another key has a gap too: its old records stay under their old keys, where no later change
//! reaches them. So the key of each table is stored with the gaps.
//!
//! `topics.rs` finds the gaps of deleted topics and of reset offsets. The source of a database's copy closes its gaps
//! by itself (`copying.rs`), and shows them as the states of its tables (`states.rs`). `definitions.rs`
//! finds the changes of columns that its sinks cannot follow, and `verifying.rs` the rows that differ for any other reason.
//!
//! The gaps are an offset of their own. A connector sends [`Coverage::take_record`] before the position that has
//! passed the gap.
//!
//! The copies of a table are whatever any readers build from its topic.

mod budget;
mod closing;
mod copy_settings;
mod copying;
mod definitions;
mod states;
mod topics;
mod verifying;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Map, Value};
use klamm_connect_api::unstable::{
    ACCEPTED_GAPS as ACCEPTED_IDS, CopyVerifier, GAPS_PART, SourceGauges, SweepOrder,
    SweepOutcomes, WrittenTopics,
};
use klamm_connect_api::{Error, SourceRecord, SourceTaskContext, Warnings};
use serde::{Deserialize, Serialize};

pub(crate) use self::closing::{NO_TOMBSTONES, Output};
use self::copy_settings::CopySettings;
pub(crate) use self::copy_settings::TypeFidelity;
pub(crate) use self::copying::CatalogEntry;
use self::copying::RuntimeState;
use self::definitions::SentDefinition;
#[cfg(feature = "postgres")]
pub(crate) use self::states::Inspection;
use super::Patterns;
use crate::limits::{COPY_GAPS_MAX, GAPS_MAX, GAPS_SHOWN_MAX, KEYED_TABLES_MAX};

const ACCEPTED_TABLES: &str = "gaps.accept.tables";
const ACCEPTED_RENAMES: &str = "gaps.accept.renames";
const COLUMN_IDS: &str = "column.ids.enabled";
/// Stands for the table of a gap in all of them.
pub(crate) const ALL_TABLES: &str = "all tables";
/// Stands for the tables of the gaps beyond [`GAPS_MAX`].
const FURTHER_TABLES: &str = "further tables";

pub(crate) struct Coverage {
    prefix: String,
    partition: Map,
    accepted_ids: Vec<String>,
    accepted_tables: Patterns,
    accepts_renames: bool,
    has_ids: bool,
    copy: Option<CopySettings>,
    warnings: Warnings,
    gauges: SourceGauges,
    sweeps: SweepOutcomes,
    topics: WrittenTopics,
    /// `None` in a worker that cannot verify copies.
    verifier: Option<CopyVerifier>,
    state: Mutex<GapLedger>,
}

/// The gaps, and the facts from which further gaps are detected.
#[derive(Default)]
struct GapLedger {
    gaps: Vec<Gap>,
    /// The number of stopped tables. They count as gaps, but the connector stores their names itself.
    stopped_tables: usize,
    /// A hash of the names in each table's key, by a hash of the table's name. This is a stored format.
    keys: BTreeMap<u64, u32>,
    /// A hash of each topic's id, by a hash of its cluster and name. This is a stored format.
    topic_ids: BTreeMap<u64, u32>,
    /// The last order for each table whose gaps a snapshot is closing. This is a stored format.
    closing: BTreeMap<String, SweepOrder>,
    /// The orders that the worker has not got yet. They have it mark a topic's end before a snapshot, and afterwards
    /// delete the keys without a newer record.
    orders: Vec<SweepOrder>,
    /// The definitions of the tables whose readers follow them, by `SCHEMA.TABLE`. This is a stored format.
    sent: BTreeMap<String, SentDefinition>,
    /// The tables of a copy that foreign keys may have changed since their last snapshot. This is a stored format.
    cascaded: BTreeSet<String>,
    work: RuntimeState,
    /// A stored member has changed since the last `take_record`.
    is_unstored: bool,
}

/// This is a stored format.
#[derive(Serialize, Deserialize)]
struct Gap {
    id: String,
    table: String,
    reason: String,
    /// No snapshot of one table closes it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_lasting: bool,
    #[serde(default, skip_serializing_if = "GapImpact::is_rows")]
    harm: GapImpact,
    /// Its table's topic was deleted. Only a copy notes that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_of_topic: bool,
    /// The sinks have what the topic has, so a comparison of the table with its topic closes it. Only a copy notes
    /// that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_doubt: bool,
}

/// The action that closes a gap.
#[derive(Clone, Copy, PartialEq)]
enum Remedy {
    Comparison,
    Snapshot,
    /// Its cause remains, so no snapshot closes it.
    Operator,
}

/// What a gap has done to the copies of its table. This is a stored format.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum GapImpact {
    /// They may lack rows, and keep rows that the table has lost.
    #[default]
    Rows,
    /// They have the right rows, with outdated values.
    Values,
    /// They have outlived the table.
    Table,
}

impl GapImpact {
    fn is_rows(&self) -> bool {
        *self == Self::Rows
    }
}

impl Coverage {
    pub(crate) fn config() -> ConfigDef {
        let list = |name, doc| Setting::list(name).default("").doc(doc);
        CopySettings::config()
            .define(list(
                ACCEPTED_IDS,
                "Ids of the gaps (changes missing from the topics) that an operator has accepted; the status no longer \
                 shows them.",
            ))
            .define(list(
                ACCEPTED_TABLES,
                "Patterns for tables whose gaps (changes missing from the topics) are only logged, and not shown in \
                 the status.",
            ))
            .define(
                Setting::boolean(ACCEPTED_RENAMES).default("false").doc(
                    "If true, a column rename is not reported as missing changes, because the topics' consumers handle \
                     renames.",
                ),
            )
            .define(
                Setting::boolean(COLUMN_IDS)
                    .default("false")
                    .doc("Whether row schemas include each column's id and source type."),
            )
    }

    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        let prefix: String = config.get("topic.prefix")?;
        Ok(Self {
            partition: Map::from([
                ("server", prefix.as_str().into()),
                ("part", GAPS_PART.into()),
            ]),
            prefix,
            accepted_ids: config.get(ACCEPTED_IDS)?,
            accepted_tables: Patterns::of_setting(config, ACCEPTED_TABLES)?,
            accepts_renames: config.get(ACCEPTED_RENAMES)?,
            has_ids: config.get(COLUMN_IDS)?,
            copy: CopySettings::new(config)?,
            warnings: Warnings::default(),
            gauges: SourceGauges::default(),
            sweeps: SweepOutcomes::default(),
            topics: WrittenTopics::default(),
            verifier: None,
            state: Mutex::default(),
        })
    }

    /// Whether the schemas of rows have the [ids](klamm_columns::ids) of their columns.
    pub(crate) fn has_ids(&self) -> bool {
        self.has_ids || self.is_copy()
    }

    /// Shows the stored gaps, and drops those that the settings accept.
    pub(crate) async fn load(&mut self, context: &SourceTaskContext) -> Result<(), Error> {
        self.warnings = context.warnings().clone();
        self.gauges = context.gauges().clone();
        self.sweeps = context.sweeps().clone();
        self.topics = context.written_topics().clone();
        self.verifier = context.verifier().cloned();

        let stored = context.offset(&self.partition).await?;
        let json = |name: &str| {
            stored
                .as_ref()
                .and_then(|offset| offset.get(name))
                .and_then(Value::as_str)
        };
        let malformed = |_| {
            Error::halt(
                "the connector offset that lists missing changes (gaps) is malformed; remove \
            that offset",
            )
        };
        let mut gaps: Vec<Gap> =
            serde_json::from_str(json("gaps").unwrap_or("[]")).map_err(malformed)?;
        let keys = serde_json::from_str(json("keys").unwrap_or("{}")).map_err(malformed)?;
        let closing = serde_json::from_str(json("closing").unwrap_or("{}")).map_err(malformed)?;
        let topic_ids = serde_json::from_str(json("topics").unwrap_or("{}")).map_err(malformed)?;
        let sent = serde_json::from_str(json("sent").unwrap_or("{}")).map_err(malformed)?;
        let cascaded = serde_json::from_str(json("cascaded").unwrap_or("[]")).map_err(malformed)?;
        let stopped = stored
            .as_ref()
            .and_then(|offset| offset.get("stopped"))
            .and_then(Value::as_i64);

        let stored_count = gaps.len();
        gaps.retain(|gap| !self.accepts(gap));
        let state = &mut *self.state();
        *state = GapLedger {
            is_unstored: gaps.len() < stored_count,
            gaps,
            // `take_record` leaves out a count of 0, as it does empty members.
            stopped_tables: stopped.unwrap_or(0) as usize,
            keys,
            topic_ids,
            closing,
            orders: Vec::new(),
            sent,
            work: RuntimeState::with_changes(&cascaded),
            cascaded,
        };
        // The previous task may have ended before the worker had deleted the lost rows after a snapshot.
        state.resume_closing(self.is_copy());
        self.show(state);
        Ok(())
    }

    /// Notes a gap. `place` is its position in the log, which gives it the same id when the log is read again.
    pub(crate) fn open_gap(&self, table: &str, place: &str, reason: &str) {
        let remedy = if table == ALL_TABLES && !self.is_copy() {
            Remedy::Operator
        } else {
            Remedy::Snapshot
        };
        self.add_gap(table, place, reason, GapImpact::Rows, remedy);
    }

    /// Notes a gap in which one table may have changed without events. A copy closes it with a comparison.
    pub(crate) fn note_doubt(&self, table: &str, place: &str, reason: &str) {
        self.add_gap(table, place, reason, GapImpact::Rows, Remedy::Comparison);
    }

    /// Notes a gap that a snapshot does not close, since its cause remains.
    pub(crate) fn open_lasting_gap(&self, table: &str, place: &str, reason: &str) {
        self.add_gap(table, place, reason, GapImpact::Rows, Remedy::Operator);
    }

    /// Notes that a table has given up its name.
    #[cfg(any(feature = "postgres", feature = "mysql"))]
    pub(crate) fn note_dropped(&self, table: &str, place: &str) {
        if self.is_copy() {
            return self.forget_table(&mut self.state(), table);
        }
        let reason = "it was dropped or renamed, and its rows have no delete events";
        self.add_gap(table, place, reason, GapImpact::Table, Remedy::Snapshot);
    }

    fn add_gap(&self, table: &str, place: &str, reason: &str, harm: GapImpact, remedy: Remedy) {
        let is_lasting = remedy == Remedy::Operator;
        // A running snapshot may have read its rows before this gap, so it can no longer close the table's gaps.
        self.state().give_up_closing(table);

        let hash = twox_hash::XxHash3_64::oneshot(format!("{table} {place}").as_bytes());
        let mut gap = Gap {
            // The top 40 bits of the hash. Users' settings have these ids, so the formula must
            // stay.
            id: format!("{:010x}", hash >> 24),
            table: table.to_owned(),
            reason: format!("{reason:.400}"),
            is_lasting,
            harm,
            is_of_topic: false,
            is_doubt: remedy == Remedy::Comparison && self.is_copy(),
        };
        if self.accepts(&gap) {
            return tracing::warn!(target: "klamm_connectors::capture::coverage", "an accepted gap in {table}: {reason}");
        }

        let state = &mut *self.state();
        // One snapshot closes all gaps of a table, and a copy needs no ids for them. So the new gap replaces the
        // earlier one, and takes over its loss of rows and its need to resend them.
        let is_replaced = |known: &mut Gap| {
            self.is_copy() && !is_lasting && !known.is_lasting && known.table == table
        };
        for known in state.gaps.extract_if(.., is_replaced) {
            gap.is_doubt &= known.is_doubt;
            if known.harm != GapImpact::Values {
                gap.harm = GapImpact::Rows;
            }
        }

        // The id is known if the log is read again, or if one statement opens two gaps.
        if let Some(known) = state.gaps.iter_mut().find(|known| known.id == gap.id) {
            // One statement may change values and lose rows too.
            if known.harm == GapImpact::Values && harm != GapImpact::Values {
                *known = gap;
                state.is_unstored = true;
                self.show(state);
            }
            return;
        }

        // A gap that the status will not list is logged here.
        if self.is_copy() && !is_lasting {
            tracing::info!(target: "klamm_connectors::capture::coverage", "{table} will be read again: {reason}");
        } else if state.gaps.len() >= GAPS_SHOWN_MAX {
            tracing::warn!(target: "klamm_connectors::capture::coverage", "gap {} in {table}: {reason}", gap.id);
        }

        // One last entry stands for all further gaps. It takes the newest one's id, so accepting an
        // earlier id does not hide this gap.
        let count_max = if self.is_copy() {
            COPY_GAPS_MAX
        } else {
            GAPS_MAX
        };
        if state.gaps.len() >= count_max {
            state.gaps.truncate(count_max);
            gap.table = FURTHER_TABLES.to_owned();
            gap.reason = "the worker's log names them".to_owned();
            gap.is_lasting = true;
            gap.is_doubt = false;
        }

        state.gaps.push(gap);
        state.is_unstored = true;
        self.show(state);
    }

    /// Notes a gap that has no position in the log.
    pub(crate) fn open_gap_now(&self, table: &str, reason: &str) {
        self.open_gap(table, &jiff::Timestamp::now().to_string(), reason);
    }

    /// Notes the fields of the key with which a table's records are sent. A change of these fields
    /// is a gap.
    pub(crate) fn note_key(&self, table: &str, fields: &str) {
        let [table_hash, key_hash] =
            [table, fields].map(|text| twox_hash::XxHash3_64::oneshot(text.as_bytes()));
        let key_hash = key_hash as u32;

        let earlier = {
            let state = &mut *self.state();
            if state.keys.len() >= KEYED_TABLES_MAX && !state.keys.contains_key(&table_hash) {
                return;
            }
            let earlier = state.keys.insert(table_hash, key_hash);
            state.is_unstored |= earlier != Some(key_hash);
            earlier
        };

        // A copy compares the whole definition, and its sinks begin a new table.
        if let Some(earlier) = earlier.filter(|earlier| *earlier != key_hash && !self.is_copy()) {
            let reason = format!(
                "its key has become ({fields}), and its earlier records stay under their old keys"
            );
            self.open_lasting_gap(table, &format!("key {earlier} {key_hash}"), &reason);
        }
    }

    /// Notes that the settings have begun to include a table. That is a gap if the table has had records before.
    pub(crate) fn note_inclusion(&self, table: &str) {
        let is_known = self
            .state()
            .keys
            .contains_key(&twox_hash::XxHash3_64::oneshot(table.as_bytes()));
        if is_known {
            self.open_gap_now(
                table,
                "the table was excluded for a while, and rows that were deleted in that time have no delete events",
            );
        }
    }

    /// Notes that a statement may have given existing rows other values in these columns, without events.
    #[cfg(any(feature = "postgres", feature = "mysql"))]
    pub(crate) fn note_changed_values(&self, table: &str, place: &str, columns: &[String]) {
        if !columns.is_empty() {
            let reason = format!(
                "a schema change may have changed the values of existing rows without change events, in {}",
                columns.join(", ")
            );
            self.add_gap(table, place, &reason, GapImpact::Values, Remedy::Comparison);
        }
    }

    /// Notes that columns have got these names. The earlier records have their values under the old ones.
    /// The sinks of a copy follow that.
    #[cfg(any(feature = "postgres", feature = "mysql"))]
    pub(crate) fn note_renames(&self, table: &str, place: &str, columns: &[String]) {
        if !columns.is_empty() && !self.accepts_renames && !self.is_copy() {
            let reason = format!(
                "columns were renamed, so the table's earlier records have no value under the new name of {}",
                columns.join(", ")
            );
            self.add_gap(table, place, &reason, GapImpact::Values, Remedy::Snapshot);
        }
    }

    /// Sets the number of stopped tables. Each counts as a gap.
    pub(crate) fn set_stopped_tables(&self, count: usize) {
        let state = &mut *self.state();
        state.is_unstored |= std::mem::replace(&mut state.stopped_tables, count) != count;
        self.show(state);
    }

    /// Notes that all changes before this time were read.
    pub(crate) fn set_read_until(&self, time_ms: i64) {
        self.gauges.set_read_until(time_ms);
    }

    /// Notes the size of the log that is still to be read.
    pub(crate) fn set_lag_bytes(&self, bytes: u64) {
        self.gauges.set_lag_bytes(bytes);
    }

    /// Returns the record that stores the gaps, if they have changed. It carries the orders for the worker too.
    pub(crate) fn take_record(&self) -> Option<SourceRecord> {
        // The worker's news come first: a deleted topic opens a gap, and the end of a snapshot's clean-up closes some.
        self.check_topics();
        let state = &mut *self.state();
        self.close_gaps(state);
        if !std::mem::take(&mut state.is_unstored) {
            return None;
        }

        let gaps = serde_json::to_string(&state.gaps).expect("texts are JSON");
        let keys = serde_json::to_string(&state.keys).expect("numbers are JSON");
        let mut offset = Map::from([("gaps", gaps.into()), ("keys", keys.into())]);
        if !state.topic_ids.is_empty() {
            offset.insert(
                "topics",
                serde_json::to_string(&state.topic_ids).expect("numbers are JSON"),
            );
        }
        if !state.sent.is_empty() {
            offset.insert(
                "sent",
                serde_json::to_string(&state.sent).expect("numbers are JSON"),
            );
        }
        if !state.cascaded.is_empty() {
            offset.insert(
                "cascaded",
                serde_json::to_string(&state.cascaded).expect("texts are JSON"),
            );
        }
        if state.stopped_tables > 0 {
            offset.insert("stopped", state.stopped_tables as i64);
        }
        // Another task would not know the rows that a comparison has dropped, and its sweep would delete them.
        let closing = state.closing.iter();
        let closing = BTreeMap::from_iter(closing.filter(|(_, order)| !order.is_comparison()));
        if !closing.is_empty() {
            offset.insert(
                "closing",
                serde_json::to_string(&closing).expect("texts are JSON"),
            );
        }

        let record = SourceRecord::offset_only(self.partition.clone(), offset);
        Some(SweepOrder::attach(
            &std::mem::take(&mut state.orders),
            record,
        ))
    }

    fn accepts(&self, gap: &Gap) -> bool {
        self.accepted_ids.contains(&gap.id)
            || self.accepted_tables.matches(&gap.table).unwrap_or(false)
    }

    /// Publishes the gaps in the task's metrics and status.
    fn show(&self, state: &GapLedger) {
        // The states of a copy's tables show the gaps that need no person, and no alert is due for them.
        let shown = Vec::from_iter(
            state
                .gaps
                .iter()
                .filter(|gap| gap.is_lasting || !self.is_copy()),
        );
        self.gauges.set_gaps(shown.len() + state.stopped_tables);

        for index in 0..GAPS_SHOWN_MAX {
            // A subject is the key of a warning. The status sorts by it, so the blank puts the gaps first.
            let subject = format!(" gap {index:02}");
            let Some(Gap {
                id,
                table,
                reason,
                is_lasting,
                harm,
                ..
            }) = shown.get(index)
            else {
                self.warnings.clear(&subject);
                continue;
            };

            let advice = match harm {
                _ if *is_lasting => "Bring the downstream systems up to date, and then",
                GapImpact::Rows => {
                    "Request a snapshot of the table, which also sends delete events for rows that no longer exist; or"
                }
                GapImpact::Values => "Request a snapshot of the table, or",
                GapImpact::Table => {
                    "If a table with that name exists again, request a snapshot of it. Otherwise keep or remove its \
                     downstream data, and"
                }
            };
            self.warnings.set(
                &subject,
                &format!("gap {id} in {table}: {reason}. {advice} add {id} to {ACCEPTED_IDS}"),
            );
        }

        if shown.len() > GAPS_SHOWN_MAX {
            let message = format!(
                "there are more gaps than shown here; the connector's offsets list them all, and {ACCEPTED_TABLES} \
                 accepts them by table"
            );
            self.warnings.set(" gaps", &message);
        } else {
            self.warnings.clear(" gaps");
        }
    }

    fn state(&self) -> MutexGuard<'_, GapLedger> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use klamm_connect_api::OffsetReader;

    use super::*;
    use crate::engine::tests::common;

    /// Starts a task with these settings and the offset of this record.
    pub(super) async fn start(
        settings: &[(&str, &str)],
        stored: Option<SourceRecord>,
    ) -> (Coverage, SourceTaskContext) {
        let offsets = OffsetReader::fixed(
            stored.map(|record| (record.source_partition, record.source_offset)),
        );
        let (mut coverage, context) = (
            common(settings).unwrap().coverage,
            SourceTaskContext::detached(offsets),
        );
        coverage.load(&context).await.unwrap();
        (coverage, context)
    }

    #[tokio::test]
    async fn a_gap_outlasts_restarts_until_its_id_or_its_table_is_accepted() {
        let (first, context) = start(&[], None).await;
        assert_eq!(
            (context.gauges().gaps(), first.take_record()),
            (Some(0), None)
        );
        for (table, place) in [("d.t", "7"), ("d.t", "7"), ("d.t", "9"), ("d.u", "7")] {
            first.open_gap(table, place, "it was dropped");
        }
        let (stored, messages) = (first.take_record(), context.warnings().messages());
        assert_eq!((context.gauges().gaps(), messages.len()), (Some(3), 3));
        assert_eq!(
            start(&[], stored.clone()).await.1.warnings().messages(),
            messages
        );

        let id = messages[0].split(' ').nth(1).unwrap();
        let (second, context) =
            start(&[(ACCEPTED_IDS, id), (ACCEPTED_TABLES, "d.u")], stored).await;
        second.open_gap("d.t", "7", "the log is read again");
        second.open_gap("d.u", "11", "it was dropped");
        second.set_stopped_tables(2);
        assert_eq!(context.gauges().gaps(), Some(3));
        assert_eq!(
            start(&[], second.take_record())
                .await
                .1
                .warnings()
                .messages(),
            messages[1..2]
        );
    }

    #[tokio::test]
    async fn another_key_is_a_gap_also_after_a_restart() {
        let (first, context) = start(&[], None).await;
        [("d.t", "id"), ("d.u", "n"), ("d.t", "id")]
            .iter()
            .for_each(|(table, key)| first.note_key(table, key));
        assert_eq!(context.gauges().gaps(), Some(0));
        let (second, context) = start(&[], first.take_record()).await;
        second.note_key("d.u", "n");
        assert_eq!(second.take_record(), None);
        second.note_key("d.t", "id, n");
        assert!(
            matches!(&context.warnings().messages()[..], [only] if only.contains("d.t: its key has become"))
        );
    }

    #[tokio::test]
    async fn gaps_beyond_the_limit_stay_as_one() {
        let (first, _) = start(&[], None).await;
        (0..2 * GAPS_MAX)
            .for_each(|place| first.open_gap("d.t", &place.to_string(), "it was truncated"));
        let (_, context) = start(&[(ACCEPTED_TABLES, "d.t")], first.take_record()).await;
        assert!(
            matches!(&context.warnings().messages()[..], [only] if only.contains(FURTHER_TABLES))
        );
    }
}

//! Compares each definition that is sent of a table with the one before it, and opens a gap if a
//! sink that follows the ids of its columns may then lack values.
//!
//! The ids spare a snapshot only where they prove a rename. A sink may also have missed any of the
//! earlier records, through compaction, so one record without ids leaves all renames in doubt.
//!
//! A column keeps its id through renames, and a later column has a higher one. Ids count within a
//! series; a table that is made again begins another. A signature is the hash of a type.

use klamm_columns::copy::{Definition, hash, signature};
use klamm_columns::ids::{self, Series};
use klamm_connect_api::data::Schema;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use super::Coverage;
use crate::limits::COPY_GAPS_MAX;

/// The signature of a column that the table no longer has. No type has this one.
const DROPPED: u32 = 0;
/// Stands for the id of a column that was sent without one.
const NO_ID: u32 = 0;

/// The last definition that was sent of a table. This is a stored format.
#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct SentDefinition {
    /// The signature of the key; 0 before the first definition.
    key: u32,
    columns: Vec<Column>,
    /// The series of the ids, and the highest id that any definition has known.
    series: u32,
    last_id: u32,
    /// A record has lacked an id since the last snapshot, so a sink may not know its column.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) lacks_ids: bool,
    /// No table has had this name since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_gone: bool,
    /// When a copy sent the table's first definition. It is missing in the offsets of 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first_ms: Option<i64>,
    /// When the last verification that found the table equal in all targets began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) verified_ms: Option<i64>,
    /// The differences that a verification has found since then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) difference: Option<String>,
}

/// It is stored as a list, since all tables share one record.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(from = "[u32; 3]", into = "[u32; 3]")]
struct Column {
    name_hash: u32,
    id: u32,
    signature: u32,
}

impl From<[u32; 3]> for Column {
    fn from([name_hash, id, signature]: [u32; 3]) -> Self {
        Self {
            name_hash,
            id,
            signature,
        }
    }
}

impl From<Column> for [u32; 3] {
    fn from(column: Column) -> Self {
        [column.name_hash, column.id, column.signature]
    }
}

impl Coverage {
    /// Notes the definition with which a table's rows are sent. If it is a new one, the catalog's definition is sent
    /// after it: the table may have changed back already, and a sink keeps the last definition that it has seen.
    pub(crate) fn note_definition_of_rows(&self, table: &str, definition: Definition<'_>) {
        let earlier = self.state().sent.get(table).cloned();
        self.note_definition(table, definition);

        let state = &mut *self.state();
        if earlier.is_some_and(|earlier| state.sent.get(table) != Some(&earlier))
            && let Some(known) = state.work.tables.get_mut(table)
        {
            known.described = None;
        }
    }

    /// Notes the definition with which a table's records are sent, if their readers follow it.
    pub(crate) fn note_definition(&self, table: &str, definition: Definition<'_>) {
        let is_copy = self.is_copy();
        let follows_renames = self.has_ids() && self.accepts_renames;
        if !is_copy && !follows_renames {
            return;
        }

        let (earlier, has_records) = {
            let state = self.state();
            let earlier = state.sent.get(table).cloned();
            // All definitions share one stored record, so only a copy may have any number of them.
            if !is_copy && earlier.is_none() && state.sent.len() >= COPY_GAPS_MAX {
                return;
            }
            // `keys` has the hash of each table name under which records were sent.
            let has_records = state
                .keys
                .contains_key(&XxHash3_64::oneshot(table.as_bytes()));
            (earlier.unwrap_or_default(), has_records)
        };

        let mut sent = earlier.clone();
        let mut reason = sent.follow(definition.row, is_copy);
        sent.key = signature(definition.key);
        // The first definition has none to be compared with. Only records from before it can be in doubt.
        if earlier.key == 0 {
            sent.first_ms = is_copy.then(|| jiff::Timestamp::now().as_millisecond());
            sent.lacks_ids |= has_records;
            reason = (has_records && is_copy).then(|| {
                "the topic already contains records from an earlier table with the same name"
                    .to_owned()
            });
        } else if earlier.key != sent.key && is_copy {
            reason = Some("its key has changed".to_owned());
        }
        if sent == earlier {
            return;
        }

        // The gap opens first, so that the new definition is never stored without it.
        if let Some(reason) = reason {
            self.open_gap_now(table, &reason);
        }
        let state = &mut *self.state();
        state.sent.insert(table.to_owned(), sent);
        state.is_unstored = true;
    }
}

impl SentDefinition {
    /// Returns when the table was last verified or first read, or 0 if that is not known.
    pub(super) fn trusted_ms(&self) -> i64 {
        self.verified_ms.or(self.first_ms).unwrap_or(0)
    }

    /// Takes the columns of a row, and returns why a sink may lack values in them. Only the sinks
    /// of a copy give up values for another type, and drop each column that a record lacks.
    fn follow(&mut self, row: &Schema, is_copy: bool) -> Option<String> {
        let series = Series::of(row).unwrap_or_default();
        let mut reason = None;
        if series.number != self.series {
            reason = Some(
                "the table's column ids no longer match those in its earlier records".to_owned(),
            );
            self.columns.clear();
            self.last_id = 0;
        }

        let earlier = std::mem::take(&mut self.columns);
        // Each field is matched with an earlier column. Any one reason is enough, so a later one may replace it.
        let mut is_kept = vec![false; earlier.len()];
        let mut added = Vec::new();
        let mut renamed = None;
        for field in row.fields() {
            let name = &field.name;
            let mut column = Column {
                name_hash: hash(name),
                id: ids::id(row, name).unwrap_or(NO_ID),
                signature: signature(&field.schema),
            };
            self.lacks_ids |= column.id == NO_ID;

            let (found, holder) = column.find_among(&earlier);
            if holder.is_some() && holder != found {
                reason = Some(format!(
                    "the column {name} now has a name that previously belonged to a different column"
                ));
            }
            if let Some(at) = found {
                is_kept[at] = true;
                if is_copy && earlier[at].signature != column.signature {
                    reason = Some(format!(
                        "the column {name} has changed its type, or has reappeared after being dropped"
                    ));
                }
                if earlier[at].name_hash != column.name_hash {
                    renamed = Some(name);
                }
                // A column that comes without an id keeps the one that it had.
                column.id = column.id.max(earlier[at].id);
            } else if column.id <= self.last_id && (is_copy || column.id != NO_ID) {
                // Its id does not prove that it was added since the last definition, so older rows may have values.
                reason = Some(format!(
                    "the column {name} may have existed before it first appeared in a change event, so earlier \
                     records may lack its values"
                ));
            } else {
                added.push(name);
            }
            self.columns.push(column);
        }

        // A dropped column with an id is remembered, so that its return is recognized.
        let mut has_lost_column = false;
        for (column, _) in earlier.iter().zip(is_kept).filter(|(_, is_kept)| !is_kept) {
            has_lost_column |= column.signature != DROPPED;
            if column.id != NO_ID {
                let signature = DROPPED;
                self.columns.push(Column {
                    signature,
                    ..*column
                });
            }
        }

        // Without ids, a rename looks like one dropped and one added column.
        let unproven = if has_lost_column {
            renamed.or(added.first().copied())
        } else {
            renamed
        };
        if let Some(name) = unproven
            && self.lacks_ids
        {
            reason = Some(format!(
                "the column {name} may have been renamed, so earlier records may have its values under another name"
            ));
        }
        // A column that came and went unseen may have had the name of a new one in the stream.
        let new_ids = series.last_id.saturating_sub(self.last_id) as usize;
        if is_copy && !added.is_empty() && new_ids > added.len() {
            reason = reason.or_else(|| {
                Some("the table briefly had columns that appear in no change event".to_owned())
            });
        }

        self.series = series.number;
        self.last_id = self.last_id.max(series.last_id);
        reason
    }
}

impl Column {
    /// Returns the indexes of the same column as a sink finds it, and of the one that has its name.
    fn find_among(self, earlier: &[Self]) -> (Option<usize>, Option<usize>) {
        let has_name =
            |other: &Self| other.name_hash == self.name_hash && other.signature != DROPPED;
        let holder = earlier.iter().position(has_name);
        let by_id = earlier
            .iter()
            .position(|other| other.id == self.id && self.id != NO_ID);
        let by_name = holder.filter(|at| self.id == NO_ID || earlier[*at].id == NO_ID);
        (by_id.or(by_name), holder)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::start;
    use super::*;

    /// Notes a row of columns that are written as `NAME:ID`. A capital is a text, and others are integers.
    fn define(coverage: &Coverage, columns: &str) {
        let mut row = Schema::structure();
        let mut last_id = 0;
        for (name, id) in columns.split(' ').filter_map(|word| word.split_once(':')) {
            let field = name.to_lowercase();
            let of = if field == name {
                Schema::int32()
            } else {
                Schema::string()
            };
            let id = id.parse().ok();
            last_id = last_id.max(id.unwrap_or(0));
            row = ids::describe(row.field(&field, of), &field, id, "");
        }

        let row = Series { number: 7, last_id }.add_to(row);
        let key = Schema::structure().field("id", Schema::int32());
        coverage.note_definition(
            "d.t",
            Definition {
                key: &key,
                row: &row,
            },
        );
    }

    #[tokio::test]
    async fn a_change_that_may_leave_a_column_without_its_values_is_a_gap_also_after_a_restart() {
        for (steps, gaps) in [
            (&["a:1 c:3 d:4"][..], 0),
            (&["a:1"], 0),
            (&["a:1 renamed:3", "a:1 c:3"], 0),
            (&["a:1 d:4"], 0),
            (&["a:1 c:", "a:1"], 0),
            (&["a:1 C:3"], 1),
            (&["a:1", "a:1 c:3"], 1),
            (&["a:1 c:4"], 1),
            (&["a:1 included:2 c:3"], 1),
            (&["a:1 c:3 e:5"], 1),
            (&["a:1 renamed:"], 1),
            (&["a:1 c:", "a:1 c:3", "a:1 renamed:3"], 1),
        ] {
            let settings = [("database.copy", "shop")];
            let (first, _) = start(&settings, None).await;
            define(&first, "a:1 c:3");

            let (second, _) = start(&settings, first.take_record()).await;
            for columns in steps {
                define(&second, columns);
            }
            assert_eq!(second.state().gaps.len(), gaps, "{steps:?}");
        }
    }
}

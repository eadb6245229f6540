//! Finds the statements that change or remove existing rows, which PostgreSQL's stream leaves out.
//! It compares the catalog with its state at the last check. That state is an offset of its own.
//!
//! `ALTER COLUMN TYPE` gives the table a new file, and so do `VACUUM FULL` and `TRUNCATE`. A column was rewritten only
//! if its row in the catalog has changed too. With the same type as before, it must be the same transaction that has
//! done both. The catalog does not keep a `USING` clause, so a rewrite that needs none gets only a warning.
//!
//! Each rewrite also changes the rows of the columns that had a missing value. `ALTER COLUMN TYPE` does that before it
//! writes the new file, and `VACUUM FULL` after it, which the numbers of the transaction's commands show.
//!
//! The stream of a partitioned table lacks the `TRUNCATE` of a partition. Its new file has no statistics, unlike that of
//! `VACUUM FULL`, but only until it is analyzed.
//!
//! A copy uses none of these proofs. It compares each table with a change that it does not
//! understand (`catalog_changes.rs`).
//!
//! A *missing value* is the default of an added column, which PostgreSQL keeps in the catalog for
//! the older rows.

mod catalog_changes;

use std::collections::{BTreeMap, BTreeSet};

use klamm_connect_api::data::{Map, Value};
use klamm_connect_api::{Error, SourceRecord, SourceTaskContext};
use serde::{Deserialize, Serialize};

use super::catalog::{self, LOG_END};
use super::identity::Publication;
use super::settings::Capture;
use super::wire::connection::Connection;
use super::wire::pgoutput::malformed;
use crate::engine::{Name, pack, unpack};
use crate::limits::DEFINITIONS_BYTES_MAX;

const PART: &str = "rewrites";
/// The ids of `smallint`, `integer` and `bigint`. Each holds all values of those before it.
const INTEGERS: [u32; 3] = [21, 23, 20];

#[derive(Default)]
pub(super) struct Rewrites {
    known: Storage,
    is_unstored: bool,
}

/// The catalog's facts about the published tables at one moment. This is a stored format.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Storage {
    tables: BTreeMap<u32, Table>,
    /// The labels of all enums by their ids, and the list of each composite type's attributes by the type's id.
    labels: BTreeMap<u32, Label>,
    /// The partitions from which a copy has sent rows although `tables` lacks them, each after its table.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    unseen: BTreeSet<(u32, u32)>,
    /// The domains, arrays and composite types that are made of a type, by its id. It is not stored.
    #[serde(skip)]
    holders: BTreeMap<u32, BTreeSet<u32>>,
    /// The names of a copy's partitions, by id. They are not stored either.
    #[serde(skip)]
    partitions: BTreeMap<u32, Name>,
    /// The number of columns that each of a copy's tables has ever had. It is not stored either.
    #[serde(skip)]
    column_counts: BTreeMap<u32, u32>,
    /// The end of the log when this was read. The check takes it.
    #[serde(skip)]
    read_lsn: i64,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Table {
    /// By their numbers.
    columns: BTreeMap<u32, Column>,
    /// By the id of the table, or by those of its partitions.
    files: BTreeMap<u32, File>,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Column {
    name: String,
    type_id: u32,
    modifier: i32,
    /// The type of an array's items or of a domain's values, or else the type itself.
    base_type_id: u32,
    /// The transaction that has last changed its definition.
    writer: u32,
    /// Rows that are older than the column show a default in it. A rewrite stores that value and clears this.
    has_missing: bool,
    /// It has a default, or is `NOT NULL`.
    is_filled: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_generated: bool,
    /// The command of `writer` that has changed it. Only today's is needed, so it is not stored.
    #[serde(default, skip_serializing)]
    command: u32,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct File {
    number: u32,
    /// The transaction that has last built the primary key's index, as each rewrite does.
    writer: u32,
    /// The command of `writer` that has built it. It is not stored either.
    #[serde(default, skip_serializing)]
    command: u32,
    /// It is that of a partition, and not of the published table itself. Nor is this stored, or the next.
    #[serde(default, skip_serializing)]
    is_of_partition: bool,
    #[serde(default, skip_serializing)]
    lacks_statistics: bool,
    /// For a copy, the sum of the transactions that have attached the partition and its ancestors. It is missing in
    /// the offsets of 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    attachment: Option<u64>,
    /// For a copy, the end of the log when a check first saw the partition. That check has missed earlier changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    seen_lsn: Option<i64>,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Label {
    type_id: u32,
    hash: i32,
}

#[derive(PartialEq)]
enum Values {
    Kept,
    /// They were written again, and are the same unless the statement had `USING`.
    Rewritten,
    Changed,
}

/// What has happened to a table's rows between two checks.
struct Difference {
    table: Name,
    has_lost_partition: bool,
    has_truncated_partition: bool,
    /// The names of the captured columns, by their [`Values`].
    changed: Vec<String>,
    rewritten: Vec<String>,
    /// The new names of the other captured columns that were renamed.
    renamed: Vec<String>,
}

/// Reads everything in one statement, so that a rewrite shows as a whole. It takes no lock on any
/// table.
pub(super) async fn read(
    connection: &mut Connection,
    capture: &Capture,
    publication: &Publication,
) -> Result<Storage, Error> {
    let ids = Vec::from_iter(publication.published_ids().iter().map(u32::to_string)).join(",");
    // Each row has a kind, two ids, and a JSON array with the fields of `Column`, `File` or `Label` in their order.
    // `xmin` and `cmin` are the transaction and the command that wrote a row of the catalog. A partitioned table has
    // no missing values of its own, so those of its partitions count, and so does a default or `NOT NULL`.
    let is_copy = capture.common.coverage.is_copy();
    let query = format!(
        "SELECT 'column', attrelid, attnum::oid, json_build_array(attname, atttypid::int8, atttypmod,
             coalesce(nullif(typelem, 0), nullif(typbasetype, 0), t.oid)::int8, a.xmin::text::int8,
             atthasmissing OR relkind = 'p' AND (atthasdef OR attnotnull OR EXISTS (
                 SELECT FROM pg_inherits JOIN pg_attribute p ON p.attname = a.attname AND p.atthasmissing
                 WHERE p.attrelid = inhrelid AND pg_partition_root(inhrelid) = pg_partition_root(c.oid))),
             atthasdef OR attnotnull,
             attgenerated <> '', a.cmin::text::int8)
         FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid JOIN pg_class c ON c.oid = attrelid
         WHERE attrelid = ANY ('{{{ids}}}'::oid[]) AND attnum > 0 AND NOT attisdropped
         UNION ALL
         SELECT 'file', t.id, c.oid, json_build_array(c.relfilenode::int8, coalesce(x.xmin, c.xmin)::text::int8,
             coalesce(x.cmin, c.cmin)::text::int8, t.id <> c.oid, t.id <> c.oid AND c.reltuples < 0, (
                 SELECT sum(i.xmin::text::int8) FROM pg_partition_ancestors(c.oid) JOIN pg_inherits i ON inhrelid = relid
                 WHERE {is_copy} AND t.id <> c.oid))
         FROM pg_class c LEFT JOIN pg_index ON indrelid = c.oid AND indisprimary LEFT JOIN pg_class x ON x.oid = indexrelid
         CROSS JOIN LATERAL (
             SELECT c.oid UNION SELECT relid::oid FROM pg_partition_ancestors(c.oid) WHERE c.relispartition) t(id)
         WHERE c.relkind = 'r' AND t.id = ANY ('{{{ids}}}'::oid[])
         UNION ALL
         SELECT 'label', 0::oid, oid, json_build_array(enumtypid::int8, hashname(enumlabel)) FROM pg_enum
         UNION ALL
         SELECT 'label', 0::oid, reltype, json_build_array(reltype::int8, hashtext(string_agg(attnum::text, ',' ORDER BY attnum)))
         FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
         WHERE relkind = 'c' AND attnum > 0 AND NOT attisdropped GROUP BY reltype
         UNION ALL
         SELECT 'holder', t.oid, p.oid, 'null' FROM pg_type t
         JOIN pg_type p ON p.oid = coalesce(nullif(t.typbasetype, 0), t.typelem) LEFT JOIN pg_class c ON c.oid = p.typrelid
         WHERE p.typtype IN ('e', 'd') OR c.relkind = 'c' OR t.typtype = 'd'
         UNION ALL
         SELECT 'holder', reltype, atttypid, 'null' FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
         WHERE relkind = 'c' AND attnum > 0
         UNION ALL
         SELECT 'partition', 0::oid, c.oid, json_build_array(nspname, relname)
         FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE {is_copy} AND relispartition AND relkind = 'r'
         UNION ALL
         SELECT 'columns', oid, relnatts::oid, 'null' FROM pg_class WHERE {is_copy} AND oid = ANY ('{{{ids}}}'::oid[])
         UNION ALL
         SELECT 'end', 0::oid, 0::oid, to_json({LOG_END})"
    );

    let mut storage = Storage::default();
    for row in connection.query(&query).await? {
        let table = row.text(1).parse().map_err(malformed)?;
        let id = row.text(2).parse().map_err(malformed)?;
        let json = row.text(3);
        match row.text(0) {
            "column" => {
                let column = serde_json::from_str(json).map_err(malformed)?;
                storage
                    .tables
                    .entry(table)
                    .or_default()
                    .columns
                    .insert(id, column);
            }
            "file" => {
                let file = serde_json::from_str(json).map_err(malformed)?;
                storage
                    .tables
                    .entry(table)
                    .or_default()
                    .files
                    .insert(id, file);
            }
            "partition" => {
                let name = serde_json::from_str(json).map_err(malformed)?;
                storage.partitions.insert(id, name);
            }
            "columns" => drop(storage.column_counts.insert(table, id)),
            "end" => storage.read_lsn = json.parse().map_err(malformed)?,
            "holder" => {
                // Here `table` is the id of a type that is made of the type `id`.
                storage.holders.entry(id).or_default().insert(table);
            }
            _ => {
                storage
                    .labels
                    .insert(id, serde_json::from_str(json).map_err(malformed)?);
            }
        }
    }
    Ok(storage)
}

/// Returns the partitions that these tables have now, each after its table. Unlike a query of the catalog, it sees
/// beyond the snapshot of the open transaction, as a query of the tables does.
pub(super) async fn partitions(
    connection: &mut Connection,
    tables: &[u32],
) -> Result<Vec<(u32, u32)>, Error> {
    let ids = Vec::from_iter(tables.iter().map(u32::to_string)).join(",");
    let query = format!(
        "SELECT id, relid::oid FROM unnest('{{{ids}}}'::oid[]) id, pg_partition_tree(id) WHERE isleaf AND relid <> id"
    );

    let mut found = Vec::new();
    for row in connection.query(&query).await? {
        let table = row.text(0).parse().map_err(malformed)?;
        found.push((table, row.text(1).parse().map_err(malformed)?));
    }
    Ok(found)
}

/// Returns those of the tables that have no rows. One that cannot be read at once is left out.
pub(super) async fn empty_among(connection: &mut Connection, tables: Vec<Name>) -> BTreeSet<Name> {
    let mut empty = BTreeSet::new();
    for name in tables {
        // With a policy that hides rows, the query fails instead of finding none.
        let query = format!(
            "SET LOCAL lock_timeout = '1s'; SET LOCAL row_security = off; SELECT 1 FROM {} LIMIT 1",
            catalog::qualified(&name)
        );
        if connection
            .query(&query)
            .await
            .is_ok_and(|rows| rows.is_empty())
        {
            empty.insert(name);
        }
    }
    empty
}

impl Table {
    /// Returns the transactions that have last changed its columns and its primary keys.
    fn writers(&self) -> Vec<u32> {
        let of_columns = self.columns.values().map(|column| column.writer);
        of_columns
            .chain(self.files.values().map(|file| file.writer))
            .collect()
    }
}

impl Storage {
    /// Notes when each partition was first seen: as `old` says, or else at `read_lsn`.
    fn date_partitions(&mut self, old: &Self, read_lsn: i64) {
        for (id, table) in &mut self.tables {
            let partitions = table
                .files
                .iter_mut()
                .filter(|(_, file)| file.is_of_partition);
            for (partition, file) in partitions {
                let earlier = old.file(*id, *partition);
                file.seen_lsn = earlier.map_or(Some(read_lsn), |earlier| earlier.seen_lsn);
            }
        }
    }

    fn file(&self, table: u32, partition: u32) -> Option<&File> {
        self.tables.get(&table)?.files.get(&partition)
    }

    /// Returns the types whose values are written differently since `old`, and all that are made of them.
    fn types_with_other_texts(&self, old: &Self) -> BTreeSet<u32> {
        let mut due = Vec::new();
        for (id, label) in &self.labels {
            if old.labels.get(id).is_some_and(|old| old != label) {
                due.push(label.type_id);
            }
        }

        let mut types = BTreeSet::new();
        while let Some(id) = due.pop() {
            if types.insert(id) {
                due.extend(self.holders.get(&id).into_iter().flatten().copied());
            }
        }
        types
    }
}

impl Rewrites {
    pub(super) async fn load(
        capture: &Capture,
        context: &SourceTaskContext,
    ) -> Result<Self, Error> {
        let offset = context.offset(&capture.common.partition_of(PART)).await?;
        let Some(text) = offset
            .as_ref()
            .and_then(|offset| offset.get("storage"))
            .and_then(Value::as_str)
        else {
            return Ok(Self::default());
        };

        let known = unpack(text).ok_or_else(|| {
            Error::halt(
                "the connector offset that tracks table rewrites is malformed; remove that offset",
            )
        })?;
        Ok(Self {
            known,
            is_unstored: false,
        })
    }

    /// Notes that a copy's snapshot may send rows of these [`partitions`].
    pub(super) fn note_read(&mut self, partitions: &[(u32, u32)]) {
        for &(table, partition) in partitions {
            self.note_partition(table, partition, i64::MAX);
        }
    }

    /// Notes that a copy sends rows that a table's partition had at `lsn`. Returns whether no check had seen that
    /// partition by then, so that it may have lost them unnoticed.
    pub(super) fn note_partition(&mut self, table: u32, partition: u32, lsn: i64) -> bool {
        let file = self.known.file(table, partition);
        let is_seen = file.is_some_and(|file| file.seen_lsn.is_none_or(|seen_lsn| seen_lsn <= lsn));
        let is_new = !is_seen && self.known.unseen.insert((table, partition));
        self.is_unstored |= is_new;
        is_new
    }

    /// Returns the noted partitions that no check has seen, each after its table.
    pub(super) fn unseen(&self) -> BTreeSet<(u32, u32)> {
        self.known.unseen.clone()
    }

    /// Returns a number that changes with a table's columns, its primary key and the labels of its enums.
    pub(super) fn version(&self, id: u32) -> u64 {
        let table = self.known.tables.get(&id);
        let columns = table.iter().flat_map(|table| table.columns.values());
        let types = BTreeSet::from_iter(columns.map(|column| column.base_type_id));
        let labels = self.known.labels.values();
        let labels = Vec::from_iter(labels.filter(|label| types.contains(&label.type_id)));

        // A column that was added and dropped between two checks shows only in the count.
        let count = self.known.column_counts.get(&id);
        let json = serde_json::to_vec(&(table, count, labels)).expect("numbers and texts are JSON");
        twox_hash::XxHash3_64::oneshot(&json) ^ u64::from(id)
    }

    /// Has a copy compare each table whose catalog entries have changed at all. No change is harmless while the first
    /// snapshot is unfinished, since the definitions with which it has sent its rows are not stored yet.
    pub(super) fn doubt_all_changes(
        &self,
        capture: &Capture,
        publication: &Publication,
        now: &Storage,
    ) {
        for ((schema, table), selected) in &publication.tables {
            let [old, new] = [&self.known, now].map(|storage| storage.tables.get(&selected.id));
            if old.is_some()
                && old.map(Table::writers) != new.map(Table::writers)
                && capture.includes(schema, table).unwrap_or(true)
            {
                let reason = "it was altered while the first snapshot was interrupted";
                let place = jiff::Timestamp::now().to_string();
                let coverage = &capture.common.coverage;
                coverage.note_doubt(&format!("{schema}.{table}"), &place, reason);
            }
        }
    }

    /// Returns the tables whose change is harmless if they are empty: those that may have got other values since the
    /// last check, or for a copy the new partitions.
    pub(super) fn suspects(
        &self,
        capture: &Capture,
        publication: &Publication,
        now: &Storage,
    ) -> Vec<Name> {
        if capture.common.coverage.is_copy() {
            return catalog_changes::new_partitions(&self.known, now);
        }
        let mut differences = self.differences(capture, publication, now);
        differences.retain(|found| {
            [&found.changed, &found.rewritten, &found.renamed]
                .iter()
                .any(|columns| !columns.is_empty())
        });
        differences.into_iter().map(|found| found.table).collect()
    }

    /// Opens the gaps that have arisen since the last check. `empty` are those of the
    /// [suspects](Self::suspects) that had no rows after `now` was read. `unseen` are the partitions that were
    /// [unseen](Self::unseen) before it was read.
    pub(super) fn check(
        &mut self,
        capture: &Capture,
        publication: &Publication,
        mut now: Storage,
        empty: &BTreeSet<Name>,
        unseen: &BTreeSet<(u32, u32)>,
    ) {
        // A partition that was noted meanwhile may be newer than `now`, so the next check judges it.
        now.unseen = &self.known.unseen - unseen;
        let read_lsn = std::mem::take(&mut now.read_lsn);
        if capture.common.coverage.is_copy() {
            now.date_partitions(&self.known, read_lsn);
        }
        if now == self.known {
            return;
        }

        if capture.common.coverage.is_copy() {
            let change = catalog_changes::CatalogChange {
                old: &self.known,
                new: &now,
                empty,
                unseen,
            };
            change.report(capture, publication);
        } else {
            for difference in self.differences(capture, publication, &now) {
                difference.report(capture, empty.contains(&difference.table));
            }
        }
        self.known = now;
        self.is_unstored = true;
    }

    fn differences(
        &self,
        capture: &Capture,
        publication: &Publication,
        now: &Storage,
    ) -> Vec<Difference> {
        let mut differences = Vec::new();
        if *now == self.known {
            return differences;
        }

        let renamed = now.types_with_other_texts(&self.known);
        for (name, chosen) in &publication.tables {
            if let Some((old, new)) = self
                .known
                .tables
                .get(&chosen.id)
                .zip(now.tables.get(&chosen.id))
                && capture.includes(&name.0, &name.1).unwrap_or(true)
            {
                differences.push(compare(capture, name, old, new, &renamed));
            }
        }
        differences
    }

    /// Returns the record that stores the state, if that has changed. The gaps must be taken after it, and sent before.
    pub(super) fn record(&mut self, capture: &Capture) -> Option<SourceRecord> {
        if !std::mem::take(&mut self.is_unstored) {
            return None;
        }

        let text = Some(pack(&self.known)).filter(|text| text.len() <= DEFINITIONS_BYTES_MAX);
        if text.is_none() {
            let message = "the tables have too many columns to track in the offsets, so an ALTER TABLE that changes \
                values goes unnoticed while the task is stopped; split the tables across several connectors";
            capture.warnings.set(PART, message);
        }
        Some(SourceRecord::offset_only(
            capture.common.partition_of(PART),
            Map::from([("storage", text.into())]),
        ))
    }
}

/// Compares two states of a table. `renamed` are the types whose values have got other texts.
fn compare(
    capture: &Capture,
    name: &Name,
    old: &Table,
    new: &Table,
    renamed: &BTreeSet<u32>,
) -> Difference {
    let common = &capture.common;
    let (schema, table) = name;
    let is_new = |(id, file): &(&u32, &File)| {
        old.files
            .get(id)
            .is_some_and(|old| old.number != file.number)
    };
    let new_files = Vec::from_iter(new.files.iter().filter(is_new).map(|(_, file)| file));

    let mut changed = Vec::new();
    let mut rewritten = Vec::new();
    let mut new_names = Vec::new();
    // Generated columns are skipped, since the stream usually lacks them.
    for (number, column) in new
        .columns
        .iter()
        .filter(|(_, column)| !column.is_generated)
    {
        // Earlier records have another column's values under this name.
        let has_taken_name = old
            .columns
            .iter()
            .any(|(other, old)| other != number && old.name == column.name);
        // No event has the values that it got while it was generated.
        let was_generated = old.columns.get(number).is_some_and(|old| old.is_generated);
        let is_changed = has_taken_name || was_generated || renamed.contains(&column.base_type_id);
        let values = if is_changed {
            Values::Changed
        } else {
            column.since(old.columns.get(number), &new_files)
        };

        let earlier = old.columns.get(number);
        let has_new_name = earlier.is_some_and(|old| old.name != column.name);
        // If a pattern fails, the column counts as captured, so that no gap is missed.
        let is_captured = || {
            common
                .includes_column(schema, table, &column.name)
                .unwrap_or(true)
        };
        if (values == Values::Kept && !has_new_name) || !is_captured() {
            continue;
        }

        match values {
            Values::Changed => changed.push(column.name.clone()),
            Values::Rewritten => rewritten.push(column.name.clone()),
            Values::Kept => {}
        }
        // A changed column has a gap anyway.
        if has_new_name && values != Values::Changed {
            new_names.push(column.name.clone());
        }
    }

    // A statement on the whole table gives all partitions new files, and its TRUNCATE is in the stream.
    let is_partial = new_files.len() < old.files.len();
    let is_truncated = |file: &&File| file.is_of_partition && file.lacks_statistics;
    let has_truncated_partition = is_partial && new_files.iter().any(is_truncated);

    Difference {
        table: name.clone(),
        has_truncated_partition,
        has_lost_partition: old.files.keys().any(|id| !new.files.contains_key(id)),
        changed,
        rewritten,
        renamed: new_names,
    }
}

impl Difference {
    /// Opens the gaps, or warns.
    fn report(&self, capture: &Capture, is_empty: bool) {
        let coverage = &capture.common.coverage;
        let dotted = format!("{}.{}", self.table.0, self.table.1);
        if self.has_lost_partition {
            coverage.open_gap_now(
                &dotted,
                "a partition was dropped or detached, and its rows have no delete events",
            );
        } else if self.has_truncated_partition {
            coverage.open_gap_now(
                &dotted,
                "a partition may have been truncated, and its rows have no delete events",
            );
        }
        // An empty table has no outdated values. Its former rows have delete events, or a gap of their own.
        if is_empty {
            return;
        }

        // A gap's id is made of the table and `place`, so these calls open one gap at most. An empty list opens none.
        let place = jiff::Timestamp::now().to_string();
        coverage.note_changed_values(&dotted, &place, &self.changed);
        coverage.note_renames(&dotted, &place, &self.renamed);
        if self.changed.is_empty() && !self.rewritten.is_empty() {
            let message = format!(
                "{dotted} was rewritten while the definition of {} changed; if that changed existing values, for \
                 example through a USING clause, request a snapshot of it",
                self.rewritten.join(", ")
            );
            capture
                .warnings
                .set(&format!("rewrite of {dotted}"), &message);
        }
    }
}

impl Column {
    /// Returns what has happened to the column's values since `old`, which is `None` for a new
    /// column. `new_files` are the files that the table has got since.
    fn since(&self, old: Option<&Self>, new_files: &[&File]) -> Values {
        let Some(old) = old else {
            // The old rows have null in a new column, unless a missing value or a rewrite has filled it.
            return match new_files {
                _ if self.has_missing => Values::Changed,
                [] => Values::Kept,
                _ if self.is_filled => Values::Changed,
                // It may have had a default that was dropped since.
                _ => Values::Rewritten,
            };
        };
        if new_files.is_empty() || self.writer == old.writer {
            return Values::Kept;
        }

        let has_same_type = (self.type_id, self.modifier) == (old.type_id, old.modifier);
        let own_file = new_files.iter().find(|file| file.writer == self.writer);
        // A rewrite such as `VACUUM FULL` has only stored the missing value: it wrote the file before the column's
        // row.
        let is_only_stored = has_same_type
            && old.has_missing
            && !self.has_missing
            && self.is_filled == old.is_filled
            && own_file.is_some_and(|file| file.command < self.command);
        if is_only_stored {
            return Values::Kept;
        }

        // The change has a harmless explanation if it is separate from the rewrite, a rename, a stored missing value,
        // or a wider integer.
        let is_explained = if has_same_type {
            own_file.is_none() || self.name != old.name || self.has_missing != old.has_missing
        } else {
            INTEGERS
                .iter()
                .skip_while(|id| **id != old.type_id)
                .any(|id| *id == self.type_id)
        };
        if is_explained {
            Values::Rewritten
        } else {
            Values::Changed
        }
    }
}

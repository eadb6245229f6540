//! Shows the columns of captured tables to [`Secrets`], which is an offset of its own.
//!
//! The catalog has the numbers of columns, which follow any rename, but only as of today. The stream has the names of
//! its time, but no numbers. So a table is remembered three times: by id and numbers, by id and the stream's names, and
//! by its own name, for a table that replaces it.
//!
//! Nothing tells that `AS SELECT` has made a table, so each table is checked as a copy when it is first seen.
//!
//! A *hidden* column is one that the settings mask, truncate or exclude. The settings go by names, so a rename could
//! publish it. `Secrets::check` remembers a table's columns under a key, and fails if more of one would be published
//! than before. `suspect_copy` treats a column as hidden if another table hides one of that name. `inherit(from, to)`
//! copies the entry of a key.

use std::collections::BTreeSet;

use klamm_connect_api::data::{Map, Value};
use klamm_connect_api::{Error, SourceRecord, SourceTaskContext};
use postgres_protocol::escape::escape_literal;

use super::catalog::{name_in, qualified};
use super::connection::Connection;
use super::pgoutput::{Relation, Row, malformed};
use super::settings::Capture;
use crate::engine::{Name, Secrets, pack, unpack};
use crate::limits::DROPPED_TABLES_MAX;

/// `klamm database resync --restart` keeps the offset of this name.
const PART: &str = "columns";

#[derive(Default)]
pub(super) struct Hidden {
    secrets: Secrets,
    stored: Secrets,
    /// The ids of the tables that have passed a check. `None` before the first check of all tables,
    /// at which none counts as new.
    passed: Option<BTreeSet<u32>>,
    stored_passed: Option<BTreeSet<u32>>,
}

/// A table as the catalog has it today.
pub(super) struct Layout {
    id: u32,
    name: Name,
    /// The partitioned table, if this is a partition with its own topic.
    root: Option<Name>,
    /// Numbers and names.
    columns: Vec<(i16, String)>,
    /// The columns that the stream may never have: generated ones, and those that the publication does not list.
    unsent: Vec<String>,
}

/// Returns the layouts of the tables that still exist.
pub(super) async fn layouts(
    connection: &mut Connection,
    capture: &Capture,
    ids: &[u32],
) -> Result<Vec<Layout>, Error> {
    let publication = escape_literal(&capture.publication);
    // After the name and the id, the three subqueries give `root`, `columns` and `unsent`. Newer columns of the
    // catalog are read through JSON, since older servers lack them.
    let query = format!(
        "SELECT nspname, relname, c.oid, (
             SELECT json_build_array(nspname, relname) FROM pg_class r JOIN pg_namespace s ON s.oid = r.relnamespace
             WHERE r.oid = pg_partition_root(c.oid) AND c.relispartition
             AND NOT coalesce((SELECT pubviaroot FROM pg_publication WHERE pubname = {publication}), {})), (
             SELECT coalesce(json_agg(json_build_array(attnum, attname)), '[]') FROM pg_attribute
             WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped), (
             SELECT coalesce(json_agg(attname), '[]') FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0
             AND NOT attisdropped AND (attgenerated <> '' OR NOT (to_jsonb(p) -> 'attnames') @> to_jsonb(attname)))
         FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
         LEFT JOIN pg_publication_tables p ON (p.pubname, schemaname, tablename) = ({publication}, nspname, relname)
         WHERE c.oid = ANY('{{{}}}'::oid[])",
        capture.publishes_roots,
        Vec::from_iter(ids.iter().map(u32::to_string)).join(",")
    );

    let layout = |row: &Row| {
        Ok(Layout {
            id: row.text(2).parse().map_err(malformed)?,
            name: name_in(row),
            root: serde_json::from_str(row.text(3)).ok(),
            columns: serde_json::from_str(row.text(4)).map_err(malformed)?,
            unsent: serde_json::from_str(row.text(5)).map_err(malformed)?,
        })
    };
    connection.query(&query).await?.iter().map(layout).collect()
}

impl Hidden {
    pub(super) async fn load(
        capture: &Capture,
        context: &SourceTaskContext,
    ) -> Result<Self, Error> {
        let Some(offset) = context.offset(&capture.common.partition_of(PART)).await? else {
            return Ok(Self::default());
        };
        let secrets: Secrets = (offset
            .get("hidden")
            .and_then(Value::as_str)
            .and_then(unpack))
        .ok_or_else(|| {
            Error::halt("the stored state of hidden columns is malformed; remove that offset")
        })?;
        let passed = offset.get("tables").and_then(Value::as_str);
        // No table is checked while nothing is hidden, so the ids are outdated then.
        let passed: Option<BTreeSet<u32>> = passed.and_then(unpack).filter(|_| !secrets.is_empty());

        Ok(Self {
            stored: secrets.clone(),
            secrets,
            stored_passed: passed.clone(),
            passed,
        })
    }

    /// Whether there is anything to check.
    pub(super) fn is_needed(&self, capture: &Capture) -> bool {
        capture.common.hides_columns() || !self.secrets.is_empty()
    }

    /// Returns the record that stores the state, if that has changed.
    pub(super) fn record(&mut self, capture: &Capture) -> Option<SourceRecord> {
        if self.secrets == self.stored && self.passed == self.stored_passed {
            return None;
        }

        self.stored = self.secrets.clone();
        self.stored_passed = self.passed.clone();
        let offset = Map::from([
            ("hidden", pack(&self.secrets).into()),
            ("tables", self.passed.as_ref().map(pack).into()),
        ]);
        Some(SourceRecord::offset_only(
            capture.common.partition_of(PART),
            offset,
        ))
    }

    /// Checks all captured tables. `layouts` are those of all published tables.
    pub(super) fn check_all(&mut self, capture: &Capture, layouts: &[Layout]) -> Result<(), Error> {
        let mut live = BTreeSet::new();
        let mut ids = BTreeSet::new();
        let mut columns = Vec::new();
        for layout in layouts {
            let (schema, table) = &layout.name;
            if capture.includes(schema, table)? {
                self.check(capture, &layout.name, layout)?;
                live.extend(keys(layout.id, &layout.name));
                ids.insert(layout.id);
                columns.extend(
                    layout
                        .columns
                        .iter()
                        .map(|(_, column)| format!("{schema}.{table}.{column}")),
                );
            }
        }

        // A stream that is behind still has the changes of dropped tables, so their ids are kept up to a limit.
        let passed = self.passed.get_or_insert_default();
        if passed.difference(&ids).count() > DROPPED_TABLES_MAX {
            passed.clear();
        }
        passed.extend(ids);

        self.secrets.prune(&live);
        // A pattern that matches no column hides nothing, which gets a warning.
        capture
            .common
            .warn_of_idle_patterns(&columns, &capture.warnings);
        Ok(())
    }

    /// Checks a table whose events go by `name`.
    pub(super) fn check(
        &mut self,
        capture: &Capture,
        name: &Name,
        layout: &Layout,
    ) -> Result<(), Error> {
        let [numbered, streamed, named] = keys(layout.id, name);
        let common = &capture.common;
        let columns = layout
            .columns
            .iter()
            .map(|(number, column)| (number.to_string(), column.as_str()));
        let by_name = columns
            .clone()
            .map(|(_, column)| (column.to_owned(), column));

        // A new partition has the columns of its table, and is held to that table below.
        if self.is_new(layout.id) && layout.root.is_none() {
            self.secrets.suspect_copy(common, &named, by_name.clone())?;
        }
        // The user may reveal a column that still exists under its name, as all of today's columns do.
        self.secrets
            .check(common, &numbered, name, columns, |_| true)?;
        self.secrets
            .check(common, &named, name, by_name, |_| true)?;
        self.pass(layout.id);

        // The stream's entry starts from today's columns.
        if !self.secrets.has(&streamed) {
            self.secrets.inherit(&named, &streamed);
            // The stream never has the unsent columns. They would seem to have vanished, which looks like a rename,
            // so they are dropped from its entry.
            self.secrets.relabel(
                &streamed,
                &Vec::from_iter(layout.unsent.iter().map(|column| (column.clone(), None))),
            );
        }

        let Some(root) = &layout.root else {
            return Ok(());
        };
        // The partition's own topic must not show a column that the settings hide in its table.
        for (_, column) in &layout.columns {
            common.check_partition(root, name, column)?;
        }
        Ok(())
    }

    /// Checks a table as the stream describes it. `today` is `None` if it has been dropped since.
    pub(super) fn check_streamed(
        &mut self,
        capture: &Capture,
        Relation {
            id, name, columns, ..
        }: &Relation,
        today: Option<&Layout>,
    ) -> Result<(), Error> {
        let [_, streamed, named] = keys(*id, name);
        match today {
            Some(layout) => self.check(capture, name, layout)?,
            None if self.secrets.has(&streamed) => {}
            // The stream has not shown this dropped table before, so it is held to what its name has hidden.
            None => self.secrets.inherit(&named, &streamed),
        }

        // Removing a mask reveals a column only if it still has that name. Otherwise the user may have moved the mask
        // to the new name, while the stream still has the old one.
        let exists = |column: &str| {
            today.is_some_and(|layout| {
                layout.name == *name && layout.columns.iter().any(|(_, other)| other == column)
            })
        };
        let columns = columns
            .iter()
            .map(|column| (column.name.clone(), column.name.as_str()));
        if self.is_new(*id) {
            self.secrets
                .suspect_copy(&capture.common, &streamed, columns.clone())?;
        }
        self.secrets
            .check(&capture.common, &streamed, name, columns, exists)?;
        self.pass(*id);
        Ok(())
    }

    fn is_new(&self, id: u32) -> bool {
        self.passed
            .as_ref()
            .is_some_and(|passed| !passed.contains(&id))
    }

    fn pass(&mut self, id: u32) {
        if let Some(passed) = &mut self.passed {
            passed.insert(id);
        }
    }
}

/// Returns the three keys under which a table is remembered: for its columns' numbers, for the
/// stream's names, and for its own name.
fn keys(id: u32, name: &Name) -> [String; 3] {
    [
        format!("numbers {id}"),
        format!("stream {id}"),
        qualified(name),
    ]
}

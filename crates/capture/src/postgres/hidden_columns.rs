//! Shows the columns of captured tables to [`Secrets`], which is an offset of its own.
//!
//! The catalog has the numbers of columns, which follow any rename, but only as of today. The stream has the names of
//! its time, but no numbers. So a table is remembered three times: by id and numbers, by id and the stream's names, and
//! by its own name, for a table that replaces it.
//!
//! Nothing tells that `AS SELECT` has made a table, so each new table is checked as a copy. That happens twice: when
//! the catalog first shows it, and when the stream does, which may have columns that were dropped or renamed since.
//! A failed check remembers its suspects, and the task stores them before it halts, since they may be renamed next.
//!
//! Columns are hidden by name, so a rename can expose one. `Secrets::check` remembers a table's
//! columns under a key, and fails if more of one would be published than before. `suspect_copy`
//! treats a column as hidden if another table hides one of that name. `inherit(from, to)` copies
//! the entry of a key. The last argument of `Secrets::check` says whether a column still has its
//! name today. Only then does taking that name out of the settings count as the decision to publish
//! it.

use std::collections::BTreeSet;

use klamm_connect_api::data::{Map, Value};
use klamm_connect_api::{Error, Outbox, SourceRecord, SourceTaskContext};
use postgres_protocol::escape::escape_literal;

use super::catalog::{name_in, qualified};
use super::settings::Capture;
use super::wire::connection::Connection;
use super::wire::pgoutput::{Relation, Row, malformed};
use crate::engine::{Name, Secrets, pack, unpack};
use crate::limits::{DROPPED_TABLES_MAX, HALT_STORE_TIMEOUT};

/// `klamm database resync --restart` keeps the offset of this name.
const PART: &str = "columns";

#[derive(Default)]
pub(super) struct HiddenColumns {
    state: CheckedTables,
    /// The state as its offset has it.
    stored: CheckedTables,
}

#[derive(Clone, Default, PartialEq)]
struct CheckedTables {
    secrets: Secrets,
    /// The ids of the tables that have passed a check. `None` before the first check of all tables,
    /// at which none counts as new.
    passed: Option<BTreeSet<u32>>,
    /// The ids of the new tables that have passed with the catalog's columns, but not yet with the stream's.
    unstreamed: BTreeSet<u32>,
}

/// A table as the catalog has it today.
pub(super) struct Layout {
    id: u32,
    pub(super) name: Name,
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
    // catalog are read through JSON, since older servers lack them. A partition has its own topic unless the
    // publication sends its changes under the root's name (`pubviaroot`). Without a publication, the settings decide.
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

/// Waits until the offsets of `records` are stored, and returns the error that halts the task. A failed task's open
/// transaction is aborted, so sending is not enough.
pub(super) async fn store_before_halt(
    outbox: &mut Outbox,
    records: Vec<SourceRecord>,
    halt: Error,
) -> Error {
    let storing = async {
        outbox.send(records).await?;
        outbox.store().await
    };

    // Storing fails only if the task is stopping. A worker that takes no records must not hide the halt.
    drop(tokio::time::timeout(HALT_STORE_TIMEOUT, storing).await);
    halt
}

impl HiddenColumns {
    pub(super) async fn load(
        capture: &Capture,
        context: &SourceTaskContext,
    ) -> Result<Self, Error> {
        let Some(offset) = context.offset(&capture.common.partition_of(PART)).await? else {
            return Ok(Self::default());
        };
        let state = CheckedTables::from_offset(&offset)?;
        Ok(Self {
            stored: state.clone(),
            state,
        })
    }

    /// Whether there is anything to check.
    pub(super) fn is_needed(&self, capture: &Capture) -> bool {
        capture.common.hides_columns() || !self.state.secrets.is_empty()
    }

    /// Returns the record that stores the state, if that has changed.
    pub(super) fn record(&mut self, capture: &Capture) -> Option<SourceRecord> {
        if self.state == self.stored {
            return None;
        }

        self.stored = self.state.clone();
        Some(SourceRecord::offset_only(
            capture.common.partition_of(PART),
            self.state.to_offset(),
        ))
    }

    /// Checks all captured tables. `layouts` are those of all published tables.
    pub(super) fn check_all(&mut self, capture: &Capture, layouts: &[Layout]) -> Result<(), Error> {
        let mut live = BTreeSet::new();
        let mut ids = BTreeSet::new();
        let mut columns = Vec::new();
        let mut checked = Ok(());
        for layout in layouts {
            let (schema, table) = &layout.name;
            if capture.includes(schema, table)? {
                // The tables after a failed one are checked too, so that their columns are remembered.
                checked = checked.and(self.check(capture, &layout.name, layout));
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
        checked?;

        // A stream that is behind still has the changes of dropped tables, so their ids are kept up to a limit.
        // Beyond it they count as new again, which only makes their check stricter.
        let passed = self.state.passed.get_or_insert_default();
        if passed.difference(&ids).count() > DROPPED_TABLES_MAX {
            passed.clear();
        }
        passed.extend(ids);
        self.state.unstreamed.retain(|id| passed.contains(id));

        // The entries of dropped tables are kept up to a limit too.
        self.state.secrets.prune(&live);
        // A pattern that matches no column hides nothing, which gets a warning.
        capture
            .common
            .warn_of_idle_patterns(&columns, &capture.warnings);
        Ok(())
    }

    /// Checks today's columns of a table whose events go by `name`. In the stream, that may be a former name.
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

        let is_new = self.state.is_new(layout.id);
        let has_passed = !is_new && self.state.passed.is_some();
        let secrets = &mut self.state.secrets;
        let is_first_sight = !secrets.has(&numbered);

        // Suspects are remembered by their numbers, which follow a rename during the halt.
        let mut checked = Ok(());
        if let Some(root) = &layout.root {
            // The partition's own topic must not show a column that the settings hide in its table.
            for (number, column) in columns.clone() {
                checked = checked.and(common.check_partition(root, name, column));
                if !has_passed {
                    secrets.suspect_partition(common, &numbered, root, number, column)?;
                }
            }
        } else if is_new {
            // A table that replaces another is held to that one's columns below.
            let mut unknown = Vec::from_iter(columns.clone());
            unknown.retain(|(_, column)| !secrets.knows(&named, column));
            secrets.suspect_copy(common, &numbered, unknown)?;
        }
        if is_first_sight {
            for (number, _) in columns.clone() {
                secrets.note_column(&numbered, number);
            }
        }

        // The user may reveal a column that still exists under its name, as all of today's columns do.
        checked = checked.and(secrets.check(common, &numbered, name, columns, |_| true));
        if checked.is_ok() {
            secrets.check(common, &named, name, by_name, |_| true)?;
        } else if !is_first_sight || secrets.has(&named) {
            // These columns have not been cleared against the former ones, so the stream must not start from them.
            return checked;
        }

        // The stream's entry starts from today's columns, so that a rename before the table's first change is noticed.
        if !secrets.has(&streamed) {
            // The stream never has the unsent columns. They would seem to have vanished, which looks like a rename,
            // so they are dropped from its entry.
            let mut names = Vec::new();
            for (number, column) in &layout.columns {
                let is_sent = !layout.unsent.contains(column);
                names.push((number.to_string(), is_sent.then(|| column.clone())));
            }
            secrets.inherit(&numbered, &streamed);
            secrets.relabel(&streamed, &names);
        }
        checked?;

        if is_new {
            self.state.pass(layout.id);
            self.state.unstreamed.insert(layout.id);
        }
        Ok(())
    }

    /// Checks the rows of a snapshot as if they were the table's next change. Only the stream knows a hidden column
    /// that was renamed before the catalog showed it.
    pub(super) fn check_snapshot(
        &mut self,
        capture: &Capture,
        layout: &Layout,
    ) -> Result<(), Error> {
        const TRIAL: &str = "trial";
        let (schema, table) = &layout.name;
        if !capture.includes(schema, table)? {
            return Ok(());
        }

        let [_, streamed, _] = keys(layout.id, &layout.name);
        let secrets = &mut self.state.secrets;
        let mut columns = Vec::new();
        for (_, column) in &layout.columns {
            // A column that the stream never has would seem to be new.
            if !layout.unsent.contains(column) || secrets.hid(&streamed, column) {
                columns.push((column.clone(), column.as_str()));
            }
        }

        // The stream may be behind, so its own entry must keep the names of its time.
        secrets.inherit(&streamed, TRIAL);
        let checked = secrets.check(&capture.common, TRIAL, &layout.name, columns, |_| true);
        secrets.forget(TRIAL);
        checked
    }

    /// Checks a table as the stream describes it. `today` is `None` if it has been dropped since.
    pub(super) fn check_streamed(
        &mut self,
        capture: &Capture,
        relation: &Relation,
        today: Option<&Layout>,
    ) -> Result<(), Error> {
        let Relation {
            id, name, columns, ..
        } = relation;
        let [_, streamed, named] = keys(*id, name);
        let is_new_to_stream = self.state.is_new(*id) || self.state.unstreamed.contains(id);

        match today {
            Some(layout) => self.check(capture, name, layout)?,
            // This dropped table has an entry to be compared with.
            None if self.state.secrets.has(&streamed) => {}
            // The stream has not shown this dropped table before, so it is held to what its name has hidden.
            None => self.state.secrets.inherit(&named, &streamed),
        }

        if is_new_to_stream {
            self.guard_former_columns(capture, relation, today)?;
        }

        // Removing a mask reveals a column only if it still has that name. Otherwise the user may have moved the mask
        // to the new name, while the stream still has the old one.
        let exists = |column: &str| {
            today.is_some_and(|layout| layout.name == *name && layout.has_column(column))
        };
        let columns = columns
            .iter()
            .map(|column| (column.name.clone(), column.name.as_str()));
        self.state
            .secrets
            .check(&capture.common, &streamed, name, columns, exists)?;

        // After a halt the table is still new, so the next attempt makes the same checks.
        self.state.pass(*id);
        self.state.unstreamed.remove(id);
        Ok(())
    }

    /// Applies the rules for a new table to the columns that only the stream has, which `check` cannot see. A
    /// partition fails here. The suspects go into the stream's entry, which the caller checks next.
    fn guard_former_columns(
        &mut self,
        capture: &Capture,
        relation: &Relation,
        today: Option<&Layout>,
    ) -> Result<(), Error> {
        let former = relation
            .columns
            .iter()
            .map(|column| column.name.as_str())
            .filter(|column| today.is_none_or(|layout| !layout.has_column(column)));

        let [_, streamed, _] = keys(relation.id, &relation.name);
        let common = &capture.common;
        let secrets = &mut self.state.secrets;
        let is_first_sight = !secrets.has(&streamed);

        let mut checked = Ok(());
        if let Some(root) = today.and_then(|layout| layout.root.as_ref()) {
            for column in former {
                checked = checked.and(common.check_partition(root, &relation.name, column));
                secrets.suspect_partition(common, &streamed, root, column.to_owned(), column)?;
            }
        } else {
            // Nothing tells whether a dropped table was a partition, so it counts as a possible copy too.
            let by_name = Vec::from_iter(former.map(|column| (column.to_owned(), column)));
            secrets.suspect_copy(common, &streamed, by_name)?;
        }

        if is_first_sight {
            for column in &relation.columns {
                secrets.note_column(&streamed, column.name.clone());
            }
        } else if let Some(layout) = today {
            // A later column may be a suspect under its new name, so a snapshot after a halt must not find it known.
            for (_, column) in &layout.columns {
                let is_later = relation.columns.iter().all(|sent| sent.name != *column);
                if is_later && !secrets.hid(&streamed, column) {
                    secrets.relabel(&streamed, &[(column.clone(), None)]);
                }
            }
        }
        checked
    }
}

impl Layout {
    /// Whether a column of this version has been dropped or renamed since.
    pub(super) fn lacks_column_of(&self, relation: &Relation) -> bool {
        relation
            .columns
            .iter()
            .any(|column| !self.has_column(&column.name))
    }

    fn has_column(&self, name: &str) -> bool {
        self.columns.iter().any(|(_, column)| column == name)
    }
}

impl CheckedTables {
    fn from_offset(offset: &Map) -> Result<Self, Error> {
        let packed = offset.get("hidden").and_then(Value::as_str);
        let secrets: Secrets = packed.and_then(unpack).ok_or_else(|| {
            Error::halt(
                "the connector offset that tracks hidden columns is malformed; remove that offset",
            )
        })?;
        // No table is checked while nothing is hidden, so the ids are outdated then.
        if secrets.is_empty() {
            return Ok(Self::default());
        }

        // The offset of an earlier release has no ids.
        let passed = offset.get("tables").and_then(Value::as_str);
        let unstreamed = offset.get("unstreamed").and_then(Value::as_str);
        Ok(Self {
            secrets,
            passed: passed.and_then(unpack),
            unstreamed: unstreamed.and_then(unpack).unwrap_or_default(),
        })
    }

    fn to_offset(&self) -> Map {
        Map::from([
            ("hidden", pack(&self.secrets).into()),
            ("tables", self.passed.as_ref().map(pack).into()),
            ("unstreamed", pack(&self.unstreamed).into()),
        ])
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

#[cfg(test)]
mod tests {
    use klamm_connect_api::config::Config;

    use super::*;
    use crate::engine::Style;
    use crate::postgres::wire::pgoutput::Column;

    fn hiding(columns: &str) -> Capture {
        let pairs = [
            ("topic.prefix", "shop"),
            ("database.hostname", "localhost"),
            ("database.user", "klamm"),
            ("database.dbname", "shop"),
            ("database.sslmode", "disable"),
            ("column.exclude.list", columns),
        ];
        let settings = pairs
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let config = Config::new(Capture::config(Style::Debezium), settings).unwrap();
        Capture::new(&config, Style::Debezium).unwrap()
    }

    fn layout(id: u32, table: &str, columns: &str) -> Layout {
        Layout {
            id,
            name: ("public".to_owned(), table.to_owned()),
            root: None,
            columns: (1..).zip(columns.split(' ').map(str::to_owned)).collect(),
            unsent: Vec::new(),
        }
    }

    fn users() -> Layout {
        layout(1, "users", "id ssn")
    }

    /// Returns the table as the stream has it, with the columns `id` and `ssn`.
    fn with_ssn(today: &Layout) -> Relation {
        let column = |name: &str| Column {
            is_key: false,
            name: name.to_owned(),
            type_id: 25,
            modifier: -1,
        };
        Relation {
            id: today.id,
            name: today.name.clone(),
            identity: b'd',
            columns: vec![column("id"), column("ssn")],
        }
    }

    #[test]
    fn a_new_table_halts_at_a_hidden_name_that_only_the_stream_has() {
        let capture = hiding("public.users.ssn");
        let partition = Layout {
            root: Some(users().name),
            ..layout(2, "copy", "id")
        };
        for today in [
            layout(2, "copy", "id"),
            layout(2, "copy", "id tax"),
            partition,
        ] {
            let relation = with_ssn(&today);
            for is_catalog_first in [false, true] {
                let mut hidden = HiddenColumns::default();
                hidden.check_all(&capture, &[users()]).unwrap();
                if is_catalog_first {
                    hidden.check(&capture, &today.name, &today).unwrap();
                }

                // Each attempt follows a restart.
                for _ in 0..2 {
                    hidden.state = CheckedTables::from_offset(&hidden.state.to_offset()).unwrap();
                    let checked = hidden.check_streamed(&capture, &relation, Some(&today));
                    assert!(checked.unwrap_err().to_string().contains("public.copy.ssn"));
                }
                hidden
                    .check_streamed(&hiding(".*ssn"), &relation, Some(&today))
                    .unwrap();
            }
        }
    }

    #[test]
    fn a_snapshot_is_held_to_a_hidden_name_that_only_the_stream_has() {
        let capture = hiding(".*ssn");
        let renamed = layout(2, "copy", "id tax");
        let mut hidden = HiddenColumns::default();
        hidden.check_all(&capture, &[users()]).unwrap();
        hidden
            .check_streamed(&capture, &with_ssn(&renamed), Some(&renamed))
            .unwrap();
        let before = hidden.state.secrets.clone();

        let checked = hidden.check_snapshot(&capture, &renamed);
        assert!(checked.unwrap_err().to_string().contains("public.copy.tax"));
        hidden
            .check_snapshot(&hiding(".*ssn,.*tax"), &renamed)
            .unwrap();

        let dropped = Layout {
            unsent: vec!["generated".to_owned()],
            ..layout(2, "copy", "id generated")
        };
        hidden.check_snapshot(&capture, &dropped).unwrap();
        assert_eq!(hidden.state.secrets, before);
    }

    /// Returns the state of a task that has halted at these new tables and was restarted.
    fn halted_at(capture: &Capture, tables: &[Layout]) -> HiddenColumns {
        let mut hidden = HiddenColumns::default();
        hidden.check_all(capture, &[users()]).unwrap();
        assert!(hidden.check_all(capture, tables).unwrap_err().is_halt());
        hidden.state = CheckedTables::from_offset(&hidden.state.to_offset()).unwrap();
        hidden
    }

    #[test]
    fn a_suspect_may_be_hidden_or_dropped_during_the_halt_but_not_renamed() {
        let capture = hiding("public.users.ssn");
        for root in [None, Some(users().name)] {
            let copy = |columns: &str| Layout {
                root: root.clone(),
                ..layout(3, "copy", columns)
            };
            let tables = [layout(2, "first", "id ssn"), copy("id ssn")];

            let mut hidden = halted_at(&capture, &tables);
            let renamed = hidden.check_all(&capture, &[copy("id tax")]);
            assert!(renamed.unwrap_err().to_string().contains("public.copy.tax"));
            hidden
                .check_all(&hiding("public.users.ssn,.*tax"), &[copy("id tax")])
                .unwrap();

            let mut hidden = halted_at(&capture, &tables);
            hidden.check_all(&capture, &[copy("id")]).unwrap();
            hidden.check_snapshot(&capture, &copy("id")).unwrap();

            // The log has a change from between a rename and the drop.
            let mut relation = with_ssn(&copy("id"));
            relation.columns[1].name = "tax".to_owned();
            let logged = hidden.check_streamed(&capture, &relation, Some(&copy("id")));
            assert!(logged.unwrap_err().to_string().contains("public.copy.tax"));
        }
    }

    #[test]
    fn a_snapshot_after_a_halt_is_held_to_the_streams_suspect() {
        let capture = hiding("public.users.ssn,.*card");
        for columns in ["id tax", "id tax card"] {
            let today = layout(2, "copy", columns);
            let mut hidden = HiddenColumns::default();
            hidden.check_all(&capture, &[users()]).unwrap();
            hidden
                .check_streamed(&capture, &with_ssn(&today), Some(&today))
                .unwrap_err();

            let checked = hidden.check_snapshot(&capture, &today);
            assert!(checked.unwrap_err().to_string().contains("public.copy.tax"));
        }
    }

    #[test]
    fn an_offset_without_ids_still_guards_its_hidden_columns() {
        let capture = hiding("public.users.ssn");
        let mut hidden = HiddenColumns::default();
        hidden.check_all(&capture, &[users()]).unwrap();

        // This is the only key that earlier releases store.
        let offset = Map::from([("hidden", pack(&hidden.state.secrets).into())]);
        hidden.state = CheckedTables::from_offset(&offset).unwrap();
        assert!(!hidden.state.is_new(2));

        let renamed = hidden.check_all(&capture, &[layout(1, "users", "id tax")]);
        assert!(renamed.unwrap_err().to_string().contains("tax"));
    }

    #[test]
    fn a_table_of_the_first_check_is_no_copy() {
        let capture = hiding("public.users.ssn");
        let mut hidden = HiddenColumns::default();
        hidden
            .check_all(&capture, &[users(), layout(2, "old", "id ssn")])
            .unwrap();

        let today = layout(2, "old", "id");
        hidden
            .check_streamed(&capture, &with_ssn(&today), Some(&today))
            .unwrap();
    }
}

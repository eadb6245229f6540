//! The statements of the binlog: the frames of transactions, changes of tables, and changes that have no rows.

use klamm_connect_api::Error;
use klamm_connect_api::data::Value;

use super::Stream;
use crate::capture::{Change, Name, Op, Phase};
use crate::mysql::binlog::{Event, Query};
use crate::mysql::catalog::renamed;
use crate::mysql::ddl::{self, Body, Statement};
use crate::mysql::definition::Definition;
use crate::mysql::table::dotted;
use crate::mysql::wire::text;
use crate::mysql::{announce, lookup};

/// The binlog does not show the release of a savepoint. A rollback to a forgotten one counts as undoing all rows.
const SAVEPOINTS_MAX: usize = 10_000;

impl Stream<'_> {
    pub(super) async fn on_query(&mut self, event: &Event) -> Result<(), Error> {
        let query = Query::parse(event)?;
        let after = |words: &str| query.text.strip_prefix(words.as_bytes()).map(text);
        if query.text == b"BEGIN" || query.text.starts_with(b"XA START ") {
            self.transaction(event).thread = Some(query.thread);
            self.open_transaction(event, query.text != b"BEGIN");
        } else if query.text == b"COMMIT" {
            self.commit(event);
        } else if query.text == b"ROLLBACK" {
            self.on_rollback(event, None);
            self.commit(event);
        } else if let Some(name) = after("SAVEPOINT ") {
            let transaction = self.transaction(event);
            if transaction.savepoints.len() >= SAVEPOINTS_MAX {
                transaction.savepoints.clear();
            }
            transaction.savepoints.insert(name.to_lowercase(), transaction.rows.clone());
        } else if let Some(name) = after("ROLLBACK TO ") {
            self.on_rollback(event, Some(&name.to_lowercase()));
        } else if let Some(id) = after("XA END ") {
            self.transaction(event).held.iter_mut().for_each(|held| held.id.clone_from(&id));
        } else if let Some(id) = after("XA COMMIT ") {
            Box::pin(self.on_decision(event, &id, true)).await?;
        } else if let Some(id) = after("XA ROLLBACK ") {
            Box::pin(self.on_decision(event, &id, false)).await?;
        } else {
            if !self.transaction(event).is_notice {
                Box::pin(self.on_statement(event, &query)).await?;
            }
            if !self.transaction(event).is_open {
                self.commit(event);
            }
        }
        Ok(())
    }

    /// The binlog has rows that were rolled back if their transaction also changed a table without transactions.
    fn on_rollback(&mut self, event: &Event, savepoint: Option<&str>) {
        let transaction = self.transaction(event);
        if let Some(held) = &mut transaction.held {
            held.has_rollback = true;
        }
        let kept = savepoint.and_then(|name| transaction.savepoints.get(name));
        let is_undone =
            |(table, count): &(&String, &u64)| kept.and_then(|rows| rows.get(*table)) != Some(count);
        for table in Vec::from_iter(transaction.rows.iter().filter(is_undone).map(|(table, _)| table.clone()))
        {
            self.stop(&table, "delivered changes were rolled back, in a transaction that also changed a table of MyISAM or the like");
        }
    }

    async fn on_statement(&mut self, event: &Event, query: &Query<'_>) -> Result<(), Error> {
        let (text, statement) = self.database.statement(query).await?;
        match &statement {
            Statement::Write(names) => self.on_write(names),
            Statement::Create { name, body: Body::Query, .. } if self.capture.reads(name)? => self.stop(
                &dotted(name),
                "a session has logged its CREATE TABLE ... SELECT without the rows; it needs binlog_format=ROW",
            ),
            Statement::Rename(pairs) => pairs.iter().try_for_each(|(_, new)| self.on_rename(new))?,
            Statement::Alter { name, changes } if renamed(name, changes.as_deref()) != name => {
                self.on_rename(renamed(name, changes.as_deref()))?;
            }
            Statement::Truncate(name) => self.on_truncate(event, name).await?,
            Statement::Alter { name, changes: Some(changes) }
                if changes.contains(&ddl::Change::MovesRows) && self.capture.includes(name)? =>
            {
                let message = format!(
                    "a change of partitions or tablespaces has moved rows of {} without events",
                    dotted(name)
                );
                self.capture.warnings.set(&format!("rows of {}", dotted(name)), &message);
            }
            _ => {}
        }
        if self.catalog.apply(self.capture, &statement)? {
            self.batch.has_new_definitions = true;
            self.forget_mappings(true);
            self.chunks.read_again();
        }
        if self.capture.announces_schemas && self.transaction(event).delivered.is_none() {
            self.announce(event, &text, &statement)?;
        }
        Ok(())
    }

    /// Tools for migrations swap in a copy with the same rows, so the table is neither stopped nor read again.
    fn on_rename(&self, new: &Name) -> Result<(), Error> {
        if self.capture.includes(new)? {
            let message = format!(
                "a table was renamed to {}, and the rows that it brought along have no events; ask for a snapshot of \
                 it if they are new",
                dotted(new)
            );
            self.capture.warnings.set(&format!("rows of {}", dotted(new)), &message);
        }
        Ok(())
    }

    /// Halts the task if rows of this definition would have a hidden column.
    pub(super) async fn check_hidden(&mut self, name: &Name, definition: &Definition) -> Result<(), Error> {
        let before = self.catalog.secrets.clone();
        if self.catalog.check_hidden(self.capture, name, definition, None).is_err() {
            let today = self.database.show(name).await?.and_then(|shown| shown.definition);
            self.catalog.check_hidden(self.capture, name, definition, today.as_ref())?;
        }
        self.batch.has_new_definitions |= self.catalog.secrets != before;
        Ok(())
    }

    fn on_write(&mut self, names: &[Name]) {
        let tables = Vec::from_iter(names.iter().filter(|name| self.catalog.tables.contains_key(name)));
        for name in &tables {
            self.stop(
                &dotted(name),
                "a session logs statements in place of rows; it needs binlog_format=ROW",
            );
        }
        if tables.is_empty() && !names.iter().any(|(database, _)| database == "mysql") {
            let message = "a session logs statements in place of rows; if they reach captured tables through triggers, views \
                           or functions, those changes are missing";
            self.capture.warnings.set("statements", message);
        }
    }

    async fn on_truncate(&mut self, event: &Event, name: &Name) -> Result<(), Error> {
        let capture = self.capture;
        self.chunks.read_again();
        if capture.common.skips(Op::Truncate)
            || !capture.includes(name)?
            || self.position.stopped.contains_key(&dotted(name))
        {
            return Ok(());
        }
        // The event has no row, so any definition will do for its schema.
        let definition = self.current_definition(name).await?.unwrap_or_default();
        match (self.database.table(name, &definition).await, &self.transaction) {
            (Ok(table), Some(transaction)) => {
                let source =
                    capture.source(name, Phase::Stream, transaction.origin(event, &self.log.place.file));
                let change = Change { op: Op::Truncate, before: None, after: None, source };
                table.events.records(&capture.common, change, || Value::Null, &mut self.batch.records);
            }
            (Err(error), _) if error.is_data() => self.stop(&dotted(name), &error.to_string()),
            (other, _) => drop(other?),
        }
        Ok(())
    }

    /// Returns a table's definition at the stream's position, if it is known or can be proven.
    pub(super) async fn current_definition(&mut self, name: &Name) -> Result<Option<Definition>, Error> {
        if self.catalog.definition(name).is_none() {
            let proven = lookup::prove(
                &mut self.database,
                std::slice::from_ref(name),
                &self.position,
                &self.log.place,
            )
            .await;
            self.catalog
                .tables
                .extend(proven?.tables.into_iter().filter(|(_, definition)| definition.is_some()));
            self.batch.has_new_definitions = true;
        }
        Ok(self.catalog.definition(name).cloned())
    }

    fn announce(&mut self, event: &Event, text: &str, statement: &Statement) -> Result<(), Error> {
        let (capture, Some(transaction)) = (self.capture, &self.transaction) else { return Ok(()) };
        let origin = transaction.origin(event, &self.log.place.file);
        let (kind, names) = match statement {
            Statement::Create { name, .. } => ("CREATE", vec![name]),
            Statement::Alter { name, changes } => ("ALTER", vec![renamed(name, changes.as_deref())]),
            Statement::Rename(pairs) => ("ALTER", pairs.iter().map(|(_, new)| new).collect()),
            Statement::Drop(names) => ("DROP", names.iter().collect()),
            Statement::CreateDatabase { name, .. }
            | Statement::AlterDatabase { name, .. }
            | Statement::DropDatabase(name)
                if capture.includes_database(name)? =>
            {
                let source = capture.source(&(name.clone(), String::new()), Phase::Stream, origin);
                self.batch.records.push(announce::record(capture, source, name, text, Vec::new()));
                return Ok(());
            }
            _ => return Ok(()),
        };
        for name in names {
            if capture.announces(name)? {
                let changes = vec![announce::change(kind, name, self.catalog.definition(name))];
                let source = capture.source(name, Phase::Stream, origin);
                self.batch.records.push(announce::record(capture, source, &name.0, text, changes));
            }
        }
        Ok(())
    }
}

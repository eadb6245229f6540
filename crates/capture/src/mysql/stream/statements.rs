//! The statements of the binlog: the frames of transactions, changes of tables, and changes that have no rows.

use klamm_connect_api::Error;
use klamm_connect_api::data::Value;

use super::Stream;
use crate::engine::{Change, Name, Op, Phase};
use crate::mysql::binlog::{Event, Query};
use crate::mysql::ddl::{Body, Statement, Target};
use crate::mysql::schema::catalog::renamed;
use crate::mysql::schema::definition::Definition;
use crate::mysql::schema::{change_events, past_definitions};
use crate::mysql::table::dotted;
use crate::mysql::wire::text;

impl Stream<'_> {
    pub(super) async fn on_query(&mut self, event: &Event) -> Result<(), Error> {
        let query = Query::parse(event)?;
        let after = |words: &str| query.text.strip_prefix(words.as_bytes()).map(text);
        if query.text == b"BEGIN" || query.text.starts_with(b"XA START ") {
            self.transaction(event).thread = Some(query.thread);
            let is_xa = query.text != b"BEGIN";
            self.open_transaction(event, is_xa);
        } else if query.text == b"COMMIT" {
            self.commit(event);
        } else if query.text == b"ROLLBACK" {
            // Without a savepoint all rows are undone. `commit` then only moves the position past the transaction.
            self.on_rollback(event, None);
            self.commit(event);
        } else if let Some(name) = after("SAVEPOINT ") {
            self.on_savepoint(event, &name);
        } else if let Some(name) = after("ROLLBACK TO ") {
            self.on_rollback(event, Some(&name));
        } else if let Some(id) = after("XA END ") {
            // The rows of an XA transaction are held under this id until it commits or rolls back.
            if let Some(held) = &mut self.transaction(event).held {
                held.id = id;
            }
        } else if let Some(id) = after("XA COMMIT ") {
            let is_commit = true;
            Box::pin(self.on_decision(event, &id, is_commit)).await?;
        } else if let Some(id) = after("XA ROLLBACK ") {
            let is_commit = false;
            Box::pin(self.on_decision(event, &id, is_commit)).await?;
        } else {
            // A notice is MariaDB's announcement or withdrawal of an ALTER TABLE, which changes nothing.
            if !self.transaction(event).is_notice {
                Box::pin(self.on_statement(event, &query)).await?;
            }
            // A statement without BEGIN is a transaction of its own.
            if !self.transaction(event).is_open {
                self.commit(event);
            }
        }
        Ok(())
    }

    async fn on_statement(&mut self, event: &Event, query: &Query<'_>) -> Result<(), Error> {
        self.check_expected()?;

        let (text, statement) = self.database.statement(query).await?;
        match &statement {
            Statement::Write(targets) => self.on_write(targets)?,
            Statement::Create { name, body: Body::Query, .. } if self.capture.reads(name)? => self.stop(
                &dotted(name),
                "a MySQL session has logged the table's CREATE TABLE ... SELECT without the rows; change capture \
                 needs binlog_format=ROW",
            )?,
            Statement::Truncate(name) => self.on_truncate(event, name).await?,
            _ => {}
        }

        self.find_losses(&text, &statement)?;
        self.find_changed_values(&statement, query.sql_mode).await?;
        if self.catalog.follow_copies(self.capture, &text, &statement) {
            self.batch.has_new_definitions = true;
        }
        if self.catalog.apply(self.capture, &statement)? {
            self.batch.has_new_definitions = true;
            self.checks.forget(&past_definitions::redefined(&statement));
            self.give_up_unknown()?;
            self.forget_mappings(true);
            self.chunks.read_again();
            self.follow_foreign_keys(&text, &statement).await?;
        }

        if self.capture.announces_schemas && self.transaction(event).delivered.is_none() {
            self.announce(event, &text, &statement)?;
        }
        Ok(())
    }

    /// Halts the task if rows of this definition would have a hidden column.
    pub(super) async fn check_hidden(
        &mut self,
        name: &Name,
        definition: &Definition,
    ) -> Result<(), Error> {
        let before = self.catalog.secrets.clone();
        // The server is asked for today's definition only if the check fails without it.
        if self
            .catalog
            .try_hidden(self.capture, name, definition)
            .is_err()
        {
            let today = self
                .database
                .show(name)
                .await?
                .and_then(|shown| shown.definition);
            self.catalog
                .check_hidden(self.capture, name, definition, today.as_ref())?;
        }
        self.batch.has_new_definitions |= self.catalog.secrets != before;
        Ok(())
    }

    /// Handles a write that was logged as a statement. Its rows are missing, so each table that it
    /// may write is refused.
    fn on_write(&mut self, targets: &[Target]) -> Result<(), Error> {
        let is_written = |Target { table, columns }: &&Target| match self.catalog.tables.get(table)
        {
            Some(Some(known)) => {
                columns.is_empty() || columns.iter().any(|name| known.index_of(name).is_some())
            }
            other => other.is_some(),
        };
        let written = Vec::from_iter(targets.iter().filter(is_written));

        for Target { table, .. } in &written {
            self.stop(
                &dotted(table),
                "a MySQL session logs statements in place of rows; change capture needs binlog_format=ROW",
            )?;
        }

        if written.is_empty() && !targets.iter().any(|target| target.table.0 == "mysql") {
            let message = "a MySQL session logs statements in place of rows; if they reach captured tables through \
                triggers, views or functions, those changes are missing";
            self.capture.warnings.set("statements", message);
        }
        Ok(())
    }

    async fn on_truncate(&mut self, event: &Event, name: &Name) -> Result<(), Error> {
        let capture = self.capture;
        // A waiting chunk of an incremental snapshot may have rows that are gone now.
        self.chunks.read_again();
        if !capture.includes(name)? || self.position.stopped.contains_key(&dotted(name)) {
            return Ok(());
        }
        if capture.common.skips(Op::Truncate) {
            // The status then shows that the topic keeps rows which the table has lost.
            capture
                .common
                .note_skipped_truncate(&dotted(name), &self.gap_place());
            return Ok(());
        }

        // The event has no row, so any definition will do for its schema.
        let definition = self.current_definition(name).await?.unwrap_or_default();
        match (
            self.database.table(name, &definition).await,
            &self.transaction,
        ) {
            (Ok(table), Some(transaction)) => {
                let source = capture.source(
                    name,
                    Phase::Stream,
                    transaction.origin(event, &self.log.place.file),
                );
                let change = Change {
                    op: Op::Truncate,
                    before: None,
                    after: None,
                    source,
                };
                // The event has no `transaction` block.
                table.events.records(
                    &capture.common,
                    change,
                    || Value::Null,
                    &mut self.batch.records,
                );
            }
            (Err(error), _) if error.is_data() => self.stop(&dotted(name), &error.to_string())?,
            // Only other errors get here, since `on_query` has begun a transaction.
            (other, _) => drop(other?),
        }
        Ok(())
    }

    /// Adds Debezium's schema change events for a statement that the definitions have already followed.
    fn announce(&mut self, event: &Event, text: &str, statement: &Statement) -> Result<(), Error> {
        // The caller has begun a transaction, so this never returns early.
        let (capture, Some(transaction)) = (self.capture, &self.transaction) else {
            return Ok(());
        };
        let origin = transaction.origin(event, &self.log.place.file);
        let (kind, names) = match statement {
            Statement::Create { name, .. } => ("CREATE", vec![name]),
            Statement::Alter { name, changes } => {
                ("ALTER", vec![renamed(name, changes.as_deref())])
            }
            Statement::Rename(pairs) => ("ALTER", pairs.iter().map(|(_, new)| new).collect()),
            Statement::Drop(names) => ("DROP", names.iter().collect()),
            Statement::CreateDatabase { name, .. }
            | Statement::AlterDatabase { name, .. }
            | Statement::DropDatabase(name)
                if capture.includes_database(name)? =>
            {
                // An event about a database has an empty table name.
                let source = capture.source(&(name.clone(), String::new()), Phase::Stream, origin);
                self.batch.records.push(change_events::record(
                    capture,
                    source,
                    name,
                    text,
                    Vec::new(),
                ));
                return Ok(());
            }
            _ => return Ok(()),
        };

        for name in names {
            if capture.announces(name)? {
                let changes = vec![change_events::change(
                    kind,
                    name,
                    self.catalog.definition(name),
                )];
                let source = capture.source(name, Phase::Stream, origin);
                self.batch.records.push(change_events::record(
                    capture, source, &name.0, text, changes,
                ));
            }
        }
        Ok(())
    }
}

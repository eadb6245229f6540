//! Finds the statements that add, remove or change rows without events, and those that give two
//! tables one topic.
//!
//! A *copy* in `on_renamed_to` is the altered table that gh-ost or pt-online-schema-change fills
//! and swaps in.

use klamm_connect_api::Error;

use super::Stream;
use crate::engine::Name;
use crate::mysql::ddl::{self, Change, Statement};
use crate::mysql::schema::catalog::{dropped_database, renamed};
use crate::mysql::table::dotted;

/// The names that a statement ends, and those that it gives to new or renamed tables.
#[derive(Default)]
struct Names {
    gone: Vec<Name>,
    new: Vec<Name>,
}

impl Stream<'_> {
    /// Gives the known tables their topics. Those that wait for a snapshot are the newer ones, so they come last.
    pub(super) fn claim_topics(&mut self) -> Result<(), Error> {
        let mut names = Vec::from_iter(self.catalog.tables.keys().cloned());
        let waiting = self.chunks.backlog.whole_tables();
        names.sort_by_cached_key(|name| waiting.contains(name));
        for name in &names {
            self.claim_topic(name)?;
        }
        Ok(())
    }

    pub(super) fn claim_topic(&mut self, name: &Name) -> Result<(), Error> {
        if self.position.stopped.contains_key(&dotted(name)) {
            return Ok(());
        }
        match self.capture.claim_topic(&mut self.topics, name) {
            Err(error) if error.is_data() => self.stop(&dotted(name), &error.to_string()),
            claimed => claimed,
        }
    }

    /// Opens the gaps of a statement that drops, replaces or renames tables, or moves rows. Must be
    /// called before the definitions follow the statement.
    pub(super) fn find_losses(&mut self, text: &str, statement: &Statement) -> Result<(), Error> {
        let Names { gone, new } = self.names(statement);
        for name in &gone {
            self.topics
                .release(&self.capture.common.topic(&name.0, &name.1), &dotted(name));
        }
        for name in &new {
            self.claim_topic(name)?;
        }

        match statement {
            Statement::Create { name, .. }
                if self.catalog.tables.contains_key(name) && ddl::replaces_table(text) =>
            {
                self.note_loss(
                    name,
                    "the table was replaced, and its old rows have no delete events",
                )?;
            }
            Statement::Rename(_) | Statement::Alter { .. } => {
                for name in &new {
                    self.on_renamed_to(statement, name)?;
                }
            }
            _ => {}
        }
        // A table that a migration tool moves aside for its copy is retired, and has lost no rows.
        for name in &gone {
            if self.catalog.is_retired(statement, name) {
                continue;
            }

            // A later table of this name says nothing about this one's rows.
            self.end_deferral(name);
            if self.catalog.tables.contains_key(name) && self.capture.includes(name)? {
                let coverage = &self.capture.common.coverage;
                coverage.note_dropped(&dotted(name), &self.gap_place());
            }
        }

        if let Statement::Alter {
            name,
            changes: Some(changes),
        } = statement
        {
            for change in changes {
                self.find_moves(name, change)?;
            }
        }

        if let Statement::Create { name, .. } | Statement::Alter { name, .. } = statement
            && ddl::has_cascade(text)
        {
            self.note_cascade(name)?;
        }
        Ok(())
    }

    fn note_cascade(&self, name: &Name) -> Result<(), Error> {
        let is_copy = self.capture.common.coverage.is_copy();
        if !is_copy && !self.database.logs_cascades() && self.capture.includes(name)? {
            let reason =
                "it has got a cascading foreign key, whose changes the binlog lacks from now on";
            self.capture
                .common
                .coverage
                .open_lasting_gap(&dotted(name), &self.gap_place(), reason);
        }
        Ok(())
    }

    /// Opens a gap if an ALTER TABLE may change the values of existing rows. Must be called before
    /// the definitions follow the statement.
    pub(super) async fn find_changed_values(
        &mut self,
        statement: &Statement,
        sql_mode: u64,
    ) -> Result<(), Error> {
        let Statement::Alter { name, changes } = statement else {
            return Ok(());
        };
        // `changes` is `None` if the parser has not understood the clauses.
        let Some(changes) = changes else {
            return self.note_loss(
                name,
                "an ALTER TABLE that the connector cannot parse may have changed its rows without events",
            );
        };
        if !self.capture.includes(name)? {
            return Ok(());
        }

        let old = self.catalog.definition(name);
        let new = old.and_then(|old| old.altered(changes, self.catalog.databases.get(&name.0)));
        let columns = ddl::changed_columns(old.zip(new.as_ref()), changes, sql_mode);
        let renamed = ddl::renamed_columns(changes);

        if columns.is_empty() && renamed.is_empty() {
            return Ok(());
        }

        // The rows of a table that is empty by now have delete events, or a gap of their own.
        if !self.database.is_empty(name).await? {
            self.note_changed_values(name, columns, renamed);
        }
        Ok(())
    }

    fn note_changed_values(&self, name: &Name, mut changed: Vec<String>, mut renamed: Vec<String>) {
        let common = &self.capture.common;
        let is_captured = |column: &String| {
            common
                .includes_column(&name.0, &name.1, column)
                .unwrap_or(true)
        };
        changed.retain(is_captured);
        renamed.retain(is_captured);

        // Both have one id, so the table gets one gap at most.
        let table = dotted(name);
        let place = self.gap_place();
        common
            .coverage
            .note_changed_values(&table, &place, &changed);
        common.coverage.note_renames(&table, &place, &renamed);
    }

    fn names(&self, statement: &Statement) -> Names {
        if let Some(database) = dropped_database(statement) {
            let tables = self.catalog.tables.keys().filter(|name| name.0 == database);
            return Names {
                gone: tables.cloned().collect(),
                new: Vec::new(),
            };
        }

        let mut names = Names::default();
        let mut rename = |old: &Name, new: &Name| {
            // A swap passes through a name that no table has before or after it.
            names.new.retain(|name| name != old);
            names.gone.push(old.clone());
            names.new.push(new.clone());
        };

        match statement {
            Statement::Rename(pairs) => {
                for (old, new) in pairs {
                    rename(old, new);
                }
            }
            Statement::Alter { name, changes } if renamed(name, changes.as_deref()) != name => {
                rename(name, renamed(name, changes.as_deref()));
            }
            Statement::Create { name, .. } => names.new.push(name.clone()),
            Statement::Drop(dropped) => names.gone.clone_from(dropped),
            _ => {}
        }
        names
    }

    /// Opens the gaps of a captured table whose name a statement gives to another table. A tool's copy has the same
    /// rows, so it opens one only for what its ALTER TABLE has changed. Any other table always opens one.
    ///
    /// The table is also read again if the first snapshot may have missed rows: it does not see those that were copied
    /// after it began.
    fn on_renamed_to(&mut self, statement: &Statement, name: &Name) -> Result<(), Error> {
        // The catalog also follows the copies of the signal table, which need not be captured.
        if !self.capture.includes(name)? {
            return Ok(());
        }

        let common = &self.capture.common;
        // `snapshot_end` is the end that the binlog had after the first snapshot.
        let is_in_snapshot = self
            .position
            .snapshot_end
            .is_some_and(|end| self.log.place.rank() <= end);
        if is_in_snapshot && common.is_in_first_snapshot(name)? {
            // Queues an incremental snapshot of all its rows.
            let no_filter = None;
            self.chunks.backlog.add(name.clone(), no_filter);
            self.batch.has_new_backlog = true;
        }

        let Some(copy) = self.catalog.swapped_in(statement, name) else {
            return self.note_loss(
                name,
                "another table was renamed to this table's name, and there are no events for the rows that differ \
                 between the two",
            );
        };
        // All gaps of one statement have one id, so the gravest comes first.
        if copy.has_cascade {
            self.note_cascade(name)?;
        }
        if copy.may_lack_rows {
            self.note_loss(
                name,
                "an online schema change tool rebuilt the table with a new constraint, which drops the rows that \
                 violate the constraint",
            )?;
        }
        self.note_changed_values(
            name,
            copy.changed_columns.clone(),
            copy.renamed_columns.clone(),
        );
        Ok(())
    }

    fn find_moves(&self, name: &Name, change: &Change) -> Result<(), Error> {
        match change {
            Change::MovesRows => self.note_loss(
                name,
                "an ALTER TABLE may have added or removed rows without events",
            ),
            Change::Exchanges(other) => {
                let reason = "rows have passed between a partition and a table without events";
                self.note_loss(name, reason)?;
                self.note_loss(other, reason)
            }
            _ => Ok(()),
        }
    }

    fn note_loss(&self, name: &Name, reason: &str) -> Result<(), Error> {
        if self.capture.includes(name)? {
            self.note_doubt(&dotted(name), reason);
        }
        Ok(())
    }
}

//! Carries the catalog's [`Secrets`](crate::engine::Secrets) through the statements that rename columns and tables.
//!
//! A statement never halts the task, since the definitions may already be ahead of the position then. The first row
//! that would publish a hidden column does, unless it belongs to a database copy, which leaves the column out.
//!
//! The settings hide columns by name, so a rename could publish one. `secrets` remembers them for
//! each table, by their *labels* (names in lower case). `inherit(from, to)` gives one table the
//! entries of another, and `relabel` renames or drops entries.

use std::collections::BTreeSet;

use klamm_connect_api::Error;

use super::catalog::{Catalog, renamed};
use super::definition::Definition;
use super::past_definitions::redefined;
use crate::engine::Name;
use crate::mysql::ddl::{Body, Change, Statement};
use crate::mysql::settings::Capture;
use crate::mysql::table::{dotted, qualified};

impl Catalog {
    /// Remembers the hidden columns of this definition, and fails if its rows would publish one that was hidden
    /// before. `today` is the server's present definition.
    pub(crate) fn check_hidden(
        &mut self,
        capture: &Capture,
        name: &Name,
        definition: &Definition,
        today: Option<&Definition>,
    ) -> Result<(), Error> {
        self.suspect_generated(capture, name, definition)?;
        let columns = definition
            .columns
            .iter()
            .map(|column| (label(&column.name), column.name.as_str()));
        let exists = |column: &str| today.is_some_and(|today| today.index_of(column).is_some());
        self.secrets
            .check(&capture.common, &qualified(name), name, columns, exists)
    }

    /// Like [`Self::check_hidden`], without the server's present definition. A failure may then be needless.
    pub(crate) fn try_hidden(
        &mut self,
        capture: &Capture,
        name: &Name,
        definition: &Definition,
    ) -> Result<(), Error> {
        self.suspect_generated(capture, name, definition)?;
        let columns = definition.columns.iter();
        let columns = columns.map(|column| (label(&column.name), column.name.as_str()));
        self.secrets
            .try_check(&capture.common, &qualified(name), name, columns)
    }

    /// Remembers the hidden columns of all captured tables.
    pub(crate) fn learn_hidden(&mut self, capture: &Capture) -> Result<(), Error> {
        let names = Vec::from_iter(self.tables.keys().cloned());
        self.secrets
            .prune(&BTreeSet::from_iter(names.iter().map(qualified)));
        self.learn(capture, names.iter())
    }

    /// Notes the columns of a new table that may be copies of hidden ones.
    pub(crate) fn suspect_copy(&mut self, capture: &Capture, name: &Name) -> Result<(), Error> {
        let definition = self.definition(name).cloned().unwrap_or_default();
        let columns = definition
            .columns
            .iter()
            .map(|column| (label(&column.name), column.name.as_str()));
        self.secrets
            .suspect_copy(&capture.common, &qualified(name), columns)
    }

    /// Follows a statement that the definitions have followed.
    pub(crate) fn follow_hidden(
        &mut self,
        capture: &Capture,
        statement: &Statement,
    ) -> Result<(), Error> {
        match statement {
            Statement::Create {
                name,
                body: Body::Like(other),
                ..
            } => {
                self.secrets.inherit(&qualified(other), &qualified(name));
            }
            // In the binlog, `CREATE TABLE ... AS SELECT` looks like any other CREATE, so each new table may have
            // copied hidden values.
            Statement::Create { name, .. } => self.suspect_copy(capture, name)?,
            Statement::Alter {
                name,
                changes: Some(changes),
            } => {
                self.secrets.relabel(
                    &qualified(name),
                    &Vec::from_iter(changes.iter().filter_map(relabeling)),
                );
                self.move_hidden(capture, name, renamed(name, Some(changes)))?;
            }
            Statement::Rename(pairs) => {
                for (old, new) in pairs {
                    self.move_hidden(capture, old, new)?;
                }
            }
            Statement::Drop(names) => {
                for name in names {
                    self.leave(capture, name)?;
                }
            }
            _ => {}
        }

        self.learn(capture, redefined(statement).into_iter())
    }

    /// Checks the tables of a snapshot, whose definitions are newer than those of `earlier` by
    /// statements that were not read. The positions and names of their columns tell which may have
    /// been renamed.
    pub(crate) fn check_hidden_since(
        &mut self,
        capture: &Capture,
        earlier: &Self,
    ) -> Result<(), Error> {
        self.secrets = earlier.secrets.clone();
        if self.secrets.is_empty() {
            self.learn_hidden(capture)?;
            // Even without a past, a generated column may have to be left out.
            for (name, now) in self.tables.clone() {
                if let Some(now) = now
                    && self.secrets.has(&qualified(&name))
                {
                    self.check_hidden(capture, &name, &now, Some(&now))?;
                }
            }
            return Ok(());
        }

        let gone = Vec::from_iter(
            earlier
                .tables
                .keys()
                .filter(|name| !self.tables.contains_key(name)),
        );
        for (name, now) in self.tables.clone() {
            if !capture.includes(&name)? {
                continue;
            }
            let Some(now) = now else {
                continue;
            };
            let has_hidden_column = |old: &&Name| {
                now.columns
                    .iter()
                    .any(|column| earlier.secrets.hid(&qualified(old), &label(&column.name)))
            };

            // A known table may have renamed columns. Another one may be a vanished table under a new name, or else a
            // copy of any table.
            if let Some(before) = earlier.definition(&name) {
                self.secrets
                    .relabel(&qualified(&name), &relabelings_between(before, &now));
            } else if let Some(old) = gone.iter().copied().find(has_hidden_column) {
                self.secrets.inherit(&qualified(old), &qualified(&name));
            } else if !earlier.tables.contains_key(&name) {
                self.suspect_copy(capture, &name)?;
            }
            self.check_hidden(capture, &name, &now, Some(&now))?;
        }

        self.learn_hidden(capture)
    }

    /// Notes the generated columns that are computed from hidden ones. Such an input always precedes its column if it
    /// is generated itself, so one pass follows a chain.
    fn suspect_generated(
        &mut self,
        capture: &Capture,
        name: &Name,
        definition: &Definition,
    ) -> Result<(), Error> {
        if !capture.common.coverage.hides_strictly() {
            return Ok(());
        }
        for column in &definition.columns {
            let words = column.expression_words.iter();
            for index in words.filter_map(|word| definition.index_of(word)) {
                let input = &definition.columns[index].name;
                self.secrets.suspect_generated(
                    &capture.common,
                    &qualified(name),
                    label(&column.name),
                    (&label(input), format!("{}.{input}", dotted(name))),
                )?;
            }
        }
        Ok(())
    }

    fn move_hidden(&mut self, capture: &Capture, old: &Name, new: &Name) -> Result<(), Error> {
        self.secrets.inherit(&qualified(old), &qualified(new));
        if old == new {
            Ok(())
        } else {
            self.leave(capture, old)
        }
    }

    /// Notes that a table has given up its name. A captured name keeps its columns, for the table
    /// that takes its place.
    fn leave(&mut self, capture: &Capture, name: &Name) -> Result<(), Error> {
        if !capture.includes(name)? {
            self.secrets.forget(&qualified(name));
        }
        Ok(())
    }

    /// Remembers the hidden columns of these tables, and warns of patterns that hide no column.
    fn learn<'a>(
        &mut self,
        capture: &Capture,
        names: impl Iterator<Item = &'a Name>,
    ) -> Result<(), Error> {
        if !capture.common.hides_columns() {
            return Ok(());
        }

        let mut is_concerned = false;
        for name in names {
            if let Some(definition) = self.definition(name).cloned()
                && capture.includes(name)?
            {
                // The error is dropped here, since the table's next row fails in the same way.
                drop(self.try_hidden(capture, name, &definition));
                is_concerned = true;
            }
        }

        if is_concerned {
            let columns = self.tables.iter().flat_map(|(name, definition)| {
                definition
                    .iter()
                    .flat_map(|definition| &definition.columns)
                    .map(move |column| format!("{}.{}", dotted(name), column.name))
            });
            capture
                .common
                .warn_of_idle_patterns(&Vec::from_iter(columns), &capture.warnings);
        }
        Ok(())
    }
}

/// The server ignores the case of a column's name.
fn label(column: &str) -> String {
    column.to_lowercase()
}

fn relabeling(change: &Change) -> Option<(String, Option<String>)> {
    match change {
        Change::RenameColumn { old, new } => Some((label(old), Some(label(new)))),
        Change::Replace { old, declared, .. } => {
            Some((label(old), Some(label(&declared.column.name))))
        }
        Change::Drop { old, .. } => Some((label(old), None)),
        _ => None,
    }
}

/// A column whose name still exists counts as renamed if a new name has its place, or if it has swapped places with
/// another. One whose name is gone makes all new names suspect, so it keeps its label.
fn relabelings_between(before: &Definition, now: &Definition) -> Vec<(String, Option<String>)> {
    let pairs = before
        .columns
        .iter()
        .zip(&now.columns)
        .map(|(old, new)| (&old.name, &new.name));
    pairs
        .filter(|(old, _)| now.index_of(old).is_some())
        .filter(|(old, new)| {
            before
                .index_of(new)
                .is_none_or(|place| now.index_of(old) == Some(place))
        })
        .map(|(old, new)| (label(old), Some(label(new))))
        .collect()
}

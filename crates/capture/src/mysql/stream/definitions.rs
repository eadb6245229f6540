//! Finds the definition that a table has at the stream's position, and checks it against the server's.
//!
//! A misread statement may give a definition whose types still fit the binlog. So each definition is compared with
//! the server's before its first row, and a proven one replaces it. If the stream is too far behind for a proof,
//! that waits until it has caught up, and a difference is then a gap.
//!
//! The *catalog* has the definitions at the stream's position, and `has_new_definitions` has it stored with the batch.
//! A *map* is the binlog's event that gives the column types of the rows after it.

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_connect_api::Error;
use tokio::time::Instant;

use super::Stream;
use crate::engine::{Name, store_position};
use crate::limits::READ_AHEAD_BYTES_MAX;
use crate::mysql::binlog::TableMap;
use crate::mysql::database::DENIED;
use crate::mysql::schema::definition::Definition;
use crate::mysql::schema::past_definitions;
use crate::mysql::table::{dotted, qualified};

/// The time between attempts to compare the tables that the server has not shown.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const DENIED_SUBJECT: &str = "denied definitions";

#[derive(Default)]
pub(super) struct Checks {
    /// The tables whose present definitions were compared in this task.
    done: BTreeSet<Name>,
    /// A table was deferred, and the worker may not have stored that yet.
    has_new_deferral: bool,
    /// The deferred tables that the user may not read.
    denied: BTreeSet<Name>,
    retry_at: Option<Instant>,
}

impl Checks {
    /// Has the next definitions of these tables compared again.
    pub(super) fn forget(&mut self, names: &[&Name]) {
        for name in names {
            self.done.remove(*name);
        }
    }
}

impl Stream<'_> {
    /// Returns the definition that the rows of this map have. `None` for those of a sequence that is gone.
    pub(super) async fn definition(
        &mut self,
        name: &Name,
        map: &TableMap,
    ) -> Result<Option<Definition>, Error> {
        let is_mariadb = self.database.is_mariadb();
        self.check(name).await?;
        let known = self.catalog.definition(name);
        if let Some(known) =
            known.filter(|known| known.fits(map, is_mariadb, &self.database.charsets))
        {
            return Ok(Some(known.clone()));
        }

        // MariaDB logs the state of a sequence as the row of a table, which the catalog does not list.
        let is_sequence =
            is_mariadb && !self.catalog.tables.contains_key(name) && map.is_like_a_sequence();
        let proven = self.prove(name).await;
        if proven.is_err() && DENIED.contains(&self.database.connection.error_code) {
            let reason = "the user lacks the SELECT privilege on the whole table";
            // This halts the task, unless the settings say to stop only the table.
            self.capture.common.refuse(&dotted(name), reason)?;
            // The snapshot could not see the table either. It is added, since a request for a new
            // snapshot finds only the tables of the catalog.
            self.catalog.tables.insert(name.clone(), None);
            self.batch.has_new_definitions = true;
            return Err(Error::data(reason));
        }

        // Without a proof, only the binlog's full metadata can name the columns.
        let Some(proven) = proven? else {
            let logged = self.logged(map)?;
            return if logged.is_some() || is_sequence {
                Ok(logged)
            } else {
                Err(self.unproven(name))
            };
        };
        if !proven.fits(map, is_mariadb, &self.database.charsets) {
            let reason = "its rows in the binlog do not fit its definition, as with system versioning or after a change \
                          with sql_log_bin=0";
            return self
                .logged(map)?
                .ok_or_else(|| Error::data(reason))
                .map(Some);
        }

        let is_new = self
            .catalog
            .tables
            .insert(name.clone(), Some(proven.clone()))
            .is_none();
        if is_new && !is_sequence && self.capture.includes(name)? {
            let reason = "it was unknown until its first change, as after a late GRANT, so its earlier rows have no \
                          events; ask for a snapshot of it";
            self.open_gap(&dotted(name), reason);
        }
        self.batch.has_new_definitions = true;
        Ok(Some(proven))
    }

    /// Returns a table's definition at the stream's position, if it is known or can be proven.
    pub(super) async fn current_definition(
        &mut self,
        name: &Name,
    ) -> Result<Option<Definition>, Error> {
        if self.catalog.definition(name).is_none() {
            let proven = past_definitions::prove(
                &mut self.database,
                std::slice::from_ref(name),
                &self.position,
                &self.log.place,
            )
            .await;
            self.catalog.tables.extend(
                proven?
                    .tables
                    .into_iter()
                    .filter(|(_, definition)| definition.is_some()),
            );
            self.batch.has_new_definitions = true;
        }
        Ok(self.catalog.definition(name).cloned())
    }

    /// Compares the definitions that had to wait. It must be called between transactions.
    pub(super) async fn check_deferred(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        let is_retry_due = self.checks.retry_at.is_none_or(|at| at <= now);
        for (name, _) in self.catalog.deferred.clone() {
            if self.catalog.expected(&name).is_none() {
                if !is_retry_due {
                    continue;
                }
                self.checks.retry_at = Some(now + RETRY_INTERVAL);
            }

            let is_corrected = self.check(&name).await?;
            self.forget_mappings(is_corrected);
        }
        Ok(())
    }

    /// Compares the definitions that were expected before the statement just read, which may change or drop them.
    pub(super) fn check_expected(&mut self) -> Result<(), Error> {
        let mut reached = Vec::new();
        for name in self.catalog.deferred.keys() {
            if let Some((expected, rank)) = self.catalog.expected(name)
                && rank < self.log.place.rank()
            {
                reached.push((name.clone(), expected.clone()));
            }
        }

        for (name, proven) in reached {
            let is_corrected = self.compare(&name, proven)?;
            self.forget_mappings(is_corrected);
        }
        Ok(())
    }

    /// Opens a gap for each table that differed from the server's, and whose definition a statement has just made
    /// unknown. Nothing is left to compare, and a statement that does not fit suggests that the definition was wrong.
    pub(super) fn give_up_unknown(&mut self) -> Result<(), Error> {
        let is_unknown = |name: &&Name| matches!(self.catalog.tables.get(*name), Some(None));
        let unknown = Vec::from_iter(self.catalog.deferred.keys().filter(is_unknown).cloned());

        for name in unknown {
            let has_differed = matches!(self.catalog.deferred.get(&name), Some(Some(_)));
            if has_differed && self.capture.includes(&name)? {
                let reason = "its latest rows may have been read with other columns or another key than it had; ask \
                              for a snapshot of it";
                self.open_gap(&dotted(&name), reason);
            }
            self.end_deferral(&name);
        }
        Ok(())
    }

    /// Compares a table's definition with the server's, unless that was done. Returns whether it was wrong.
    ///
    /// A table is deferred if it is missing or denied, or differs without a proof: its rows are read with the known
    /// definition, and it is compared later. Only a proven difference opens a gap here, since any ALTER TABLE ahead of
    /// the stream causes an unproven one. `store_deferrals` must follow before its rows are sent.
    pub(super) async fn check(&mut self, name: &Name) -> Result<bool, Error> {
        if self.checks.done.contains(name) {
            return Ok(false);
        }
        // Without a definition there is nothing to compare. A deferral stays, since gh-ost may swap in two steps.
        let Some(known) = self.catalog.definition(name).cloned() else {
            return Ok(false);
        };
        if let Some((expected, rank)) = self.catalog.expected(name)
            && rank <= self.log.place.rank()
        {
            let proven = expected.clone();
            return self.compare(name, proven);
        }

        let Some(shown) = self.show_if_allowed(name).await? else {
            self.defer(name);
            return Ok(false);
        };
        if known.agrees_with(&shown) {
            return self.compare(name, shown);
        }

        // The difference may come from a statement that the stream has not reached. Only a proof can tell.
        let end = self.database.end().await?;
        let place = &self.log.place;
        // The stream waits while a proof reads ahead, so the distance is limited. Positions count from the start of
        // each binlog file, so they give a distance only within one. An end in a later file counts as far.
        let is_near =
            end.file == place.file && end.pos.saturating_sub(place.pos) <= READ_AHEAD_BYTES_MAX;
        // A definition that the server shows both before and after `end` was read is the one at `end`.
        let is_steady = self.show_if_allowed(name).await?.as_ref() == Some(&shown);
        if is_near && let Some(proven) = self.prove(name).await? {
            return self.compare(name, proven);
        }

        self.defer(name);
        // The earliest position is kept, since fewer statements before it can hide a difference.
        if is_steady && self.catalog.expected(name).is_none() {
            self.catalog.deferred.insert(name.clone(), Some(shown));
            self.catalog
                .expected_at
                .insert(qualified(name), end.to_string());
            self.batch.has_new_definitions = true;
        }
        Ok(false)
    }

    fn defer(&mut self, name: &Name) {
        if !self.catalog.deferred.contains_key(name) {
            self.catalog.deferred.insert(name.clone(), None);
            self.batch.has_new_definitions = true;
            self.checks.has_new_deferral = true;
        }
    }

    /// Waits until new deferrals are stored. Without transactions, rows reach their topics before their batch's offsets
    /// are stored. After a crash in between, the next task could correct the definition without knowing of those rows.
    pub(super) async fn store_deferrals(&mut self) -> Result<(), Error> {
        if std::mem::take(&mut self.checks.has_new_deferral) {
            self.flush_before_held().await?;
            store_position(&mut self.outbox, &self.capture.warnings).await?;
        }
        Ok(())
    }

    /// Returns today's definition. `None` if the table is missing, denied to the user, or not understood.
    async fn show_if_allowed(&mut self, name: &Name) -> Result<Option<Definition>, Error> {
        let shown = self.database.show(name).await;
        if shown.is_err() && DENIED.contains(&self.database.connection.error_code) {
            self.checks.denied.insert(name.clone());
            self.warn_of_denied();
            return Ok(None);
        }
        Ok(shown?.and_then(|shown| shown.definition))
    }

    /// Shows one warning for all denied tables, so that they cannot crowd the gaps out of the status.
    fn warn_of_denied(&self) {
        if self.checks.denied.is_empty() {
            self.capture.warnings.clear(DENIED_SUBJECT);
        } else {
            let tables = Vec::from_iter(self.checks.denied.iter().map(dotted)).join(", ");
            let message = format!(
                "the connector cannot check its table definitions against the server's, because it lacks permission; \
                 grant the user SELECT on {tables}"
            );
            self.capture.warnings.set(DENIED_SUBJECT, &message);
        }
    }

    /// Returns whether the table was deferred.
    pub(super) fn end_deferral(&mut self, name: &Name) -> bool {
        if self.checks.denied.remove(name) {
            self.warn_of_denied();
        }

        let was_deferred = self.catalog.end_deferral(name);
        self.batch.has_new_definitions |= was_deferred;
        was_deferred
    }

    /// Ends a table's check with its true definition at the stream's position. Returns whether the known one was wrong.
    fn compare(&mut self, name: &Name, proven: Definition) -> Result<bool, Error> {
        let was_deferred = self.end_deferral(name);
        let Some(known) = self.catalog.definition(name).cloned() else {
            return Ok(false);
        };
        self.checks.done.insert(name.clone());
        if known.agrees_with(&proven) {
            return Ok(false);
        }

        tracing::warn!(
            target: "klamm_connectors::mysql::stream::definitions",
            "the definition of {} derived from the binlog's DDL differs from the server's; using the server's",
            dotted(name)
        );
        // The rows of a deferred table were sent with the wrong definition. Any other is corrected before its next row.
        if was_deferred && self.capture.includes(name)? {
            let reason = "its latest rows were read with other columns or another key than the server has; ask for a \
                          snapshot of it";
            // The present statement may open a gap of its own, which needs another id.
            let place = format!("before {}", self.gap_place());
            let coverage = &self.capture.common.coverage;
            coverage.open_gap(&dotted(name), &place, reason);
        }

        // `corrected_by` keeps what the server does not show, such as `BOOLEAN` types and column ids.
        self.catalog
            .put(self.capture, name.clone(), Some(known.corrected_by(proven)))?;
        self.batch.has_new_definitions = true;
        // A waiting chunk of an incremental snapshot may have been read with the wrong definition.
        self.chunks.read_again();
        Ok(true)
    }

    async fn prove(&mut self, name: &Name) -> Result<Option<Definition>, Error> {
        let names = std::slice::from_ref(name);
        let mut proven =
            past_definitions::prove(&mut self.database, names, &self.position, &self.log.place)
                .await?;
        Ok(proven.tables.remove(name).flatten())
    }

    /// Returns the definition that `binlog_row_metadata=FULL` gives.
    fn logged(&self, map: &TableMap) -> Result<Option<Definition>, Error> {
        let logged = Definition::of_map(map, &self.database.charsets);
        let is_versioned =
            |logged: &Definition| logged.key.last().is_some_and(|name| name == "row_end");
        if self.database.is_mariadb() && logged.as_ref().is_some_and(is_versioned) {
            return Err(Error::data(
                "the table uses system versioning, so the binlog contains its history rows instead of its deletes",
            ));
        }
        Ok(logged)
    }

    fn unproven(&self, name: &Name) -> Error {
        let set = if self.database.is_mariadb() {
            "SET GLOBAL"
        } else {
            "SET PERSIST"
        };
        Error::halt(format!(
            "the columns that {} had at {} cannot be determined: the binlog does not name them, and the table was \
             changed or dropped since. `{set} binlog_row_metadata = FULL;` keeps that from happening again. To \
             continue, add the table to table.exclude.list until the stream has passed its change; taking it out of \
             the list then reads it again",
            dotted(name),
            self.log.place
        ))
    }
}

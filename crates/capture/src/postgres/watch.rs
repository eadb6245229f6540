//! Watches the server beside the stream, which says nothing of a new or replaced table and is not read while the task
//! is paused.
//!
//! PostgreSQL does not shut down before its streams are read to their end. So while the stream is stalled, the
//! watch connects every second, and has the task hang up when the server refuses. It keeps no session, since a
//! smart shutdown would wait for that.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use klamm_connect_api::Error;

use super::catalog::{LOG_END, qualified};
use super::hidden_columns::{self, HiddenColumns};
use super::identity::{Identity, Publication, SelectedTable};
use super::publication::{self, membership, table_defects};
use super::rewrites::{self, Rewrites};
use super::settings::Capture;
use super::status::{generated_columns, inspection, unlogged_tables};
use super::wire::connection::{Connection, SHUTTING_DOWN};
use crate::engine::{Backlog, CatalogEntry, Name};

const SUBJECT: &str = "watch";
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A large catalog is read less often, so that this takes a twentieth of the time at most.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// Only a check proves that the quiet tables of a copy are current.
const COPY_PAUSE_MAX: Duration = Duration::from_secs(15);

/// The state that the watch and the stream share. Only the stream stores it.
pub(super) struct SharedWatch(Mutex<WatchState>);

#[derive(Default)]
pub(super) struct WatchState {
    pub(super) identity: Identity,
    pub(super) hidden: HiddenColumns,
    pub(super) rewrites: Rewrites,
    /// Tables that have joined the identity, and whose existing rows are not in the stream.
    pub(super) fresh: Vec<Name>,
    /// An end of the log that the stream has not reached yet.
    pub(super) log_end: Option<LogEnd>,
    /// The end of the log at the last check.
    pub(super) newest_lsn: Option<i64>,
    /// Tables that have joined without a snapshot, by id.
    unread: HashMap<u32, Name>,
    /// The ids of the tables whose changes came under a name that is not captured.
    passed_over: HashSet<u32>,
}

/// The end that the server's log had at some time. A stream that reaches it has all changes up to that time.
pub(super) struct LogEnd {
    pub(super) lsn: i64,
    pub(super) time_ms: i64,
}

impl WatchState {
    /// Notes that the stream drops changes of a table. It may be filled under one name and then get a captured one.
    pub(super) fn pass_over(&mut self, id: u32) {
        self.passed_over.insert(id);
        self.fresh.extend(self.unread.remove(&id));
    }

    /// Notes a new table that is published from its first row on. It needs a snapshot only if it is passed over.
    fn join_whole(&mut self, id: u32, name: Name) {
        if self.passed_over.contains(&id) {
            self.fresh.push(name);
        } else {
            self.unread.insert(id, name);
        }
    }
}

impl SharedWatch {
    pub(super) fn new(identity: Identity, hidden: HiddenColumns, rewrites: Rewrites) -> Self {
        Self(Mutex::new(WatchState {
            identity,
            hidden,
            rewrites,
            ..WatchState::default()
        }))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, WatchState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Watches until the stream has to end, and returns the reason.
pub(super) async fn run(capture: &Capture, shared: &SharedWatch, is_stalled: &AtomicBool) -> Error {
    let mut watch = Watch {
        capture,
        shared,
        check_due: Instant::now(),
        newest_id: u32::MAX,
        omitted: Vec::new(),
        chosen: Vec::new(),
    };
    loop {
        if Instant::now() >= watch.check_due || is_stalled.load(Ordering::Relaxed) {
            match watch.visit().await {
                Ok(()) => capture.warnings.clear(SUBJECT),
                Err(error)
                    if error.is_halt()
                        || error.chain().any(|cause| cause.class() == SHUTTING_DOWN) =>
                {
                    return error;
                }
                Err(error) => {
                    capture.warnings.set(
                        SUBJECT,
                        &format!("cannot check for new or replaced tables at the moment: {error}"),
                    );
                }
            }
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

struct Watch<'w> {
    capture: &'w Capture,
    shared: &'w SharedWatch,
    check_due: Instant,
    /// The highest id of any table at the last check.
    newest_id: u32,
    /// The operations that the publication left out at the last check.
    omitted: Vec<&'static str>,
    /// The tables that the settings chose at the last check.
    chosen: Vec<Name>,
}

impl Watch<'_> {
    /// Connects, and compares the tables with the identity if that is due.
    async fn visit(&mut self) -> Result<(), Error> {
        let capture = self.capture;
        let began = Instant::now();
        let mut connection = Connection::open(&capture.server, /* is_replication */ false).await?;

        if began >= self.check_due {
            // The time is taken first, so that the check sees all changes up to it, and they lie before the log's end.
            let time_ms = jiff::Timestamp::now().as_millisecond();
            let unseen = self.shared.lock().rewrites.unseen();
            let mut found = publication::read(&mut connection, capture).await?;
            // The lock cannot be held across queries. The clone also keeps the tables from before this check.
            let identity = self.shared.lock().identity.clone();
            identity
                .check_publication(&found)
                .map_err(|reason| capture.halt(&reason))?;
            // New tables that the settings choose are added to the publication.
            if publication::extend(&mut connection, capture, &found, &identity).await? {
                found = publication::read(&mut connection, capture).await?;
            }

            // The task halts if a rename would publish a column that the settings mask or leave out.
            if self.shared.lock().hidden.is_needed(capture) {
                let layouts =
                    hidden_columns::layouts(&mut connection, capture, &found.published_ids())
                        .await?;
                self.shared.lock().hidden.check_all(capture, &layouts)?;
            }

            // The status names the generated columns and unlogged tables, as far as the stream lacks them.
            generated_columns::warn(&mut connection, capture, &found).await?;
            let mut inspection = None;
            if capture.common.coverage.is_copy() {
                unlogged_tables::warn(&mut connection, capture).await?;
                table_defects::warn_of_refused_updates(&mut connection, capture, &found).await?;
                inspection =
                    Some(inspection::run(&mut connection, capture, &found, time_ms).await?);
            }

            // `ALTER TABLE` can change rows without events, which shows in the catalog's columns and files. Values that
            // have changed in this way are no gap if the table is empty.
            let storage = rewrites::read(&mut connection, capture, &found).await?;
            let suspects = self
                .shared
                .lock()
                .rewrites
                .suspects(capture, &found, &storage);
            let empty = rewrites::empty_among(&mut connection, suspects).await;

            let end = connection.query(&format!("SELECT {LOG_END}")).await?.pop();
            let end = end
                .and_then(|row| row.text(0).parse().ok())
                .map(|lsn| LogEnd { lsn, time_ms });

            let watched = &mut *self.shared.lock();
            watched.newest_lsn = end.as_ref().map(|end| end.lsn);
            // An end that the stream has not reached yet stays, or a stream that lags would never
            // reach one.
            watched.log_end = watched.log_end.take().or(end);
            // Dropped and replaced tables get their gaps now, before `adopt_tables` overwrites their former state.
            membership::note_gaps(capture, &watched.identity, &found);
            watched
                .rewrites
                .check(capture, &found, storage, &empty, &unseen);
            if self.omitted != found.omitted {
                publication::note_omitted(capture, &found);
                self.omitted.clone_from(&found.omitted);
            }

            // The identity takes over the published tables, and returns the new ones.
            for name in watched
                .identity
                .adopt_tables(&found, |name| capture.may_follow(name))
            {
                let SelectedTable {
                    id,
                    is_implied,
                    is_rewritten,
                    ..
                } = found.tables[&name];
                // A table that was created since the last check, and published from its first row
                // on, has all its rows in the stream. `is_implied` means published through its schema or
                // parent. A rewritten table may have been unlogged at first. It gets a snapshot, and so
                // does one that replaces a known table.
                if is_implied
                    && !is_rewritten
                    && id > self.newest_id
                    && !identity.tables.contains_key(&name)
                {
                    watched.join_whole(id, name);
                } else {
                    watched.fresh.push(name);
                }
            }

            // The warning of a table's defect must not outlive the table.
            let chosen = found.tables.keys().cloned().collect();
            for name in std::mem::replace(&mut self.chosen, chosen) {
                if !found.tables.contains_key(&name) {
                    capture.warnings.clear(&qualified(&name));
                }
            }

            if let Some(inspection) = inspection {
                note_tables(capture, &mut watched.identity, &watched.rewrites, &found);
                capture.common.coverage.note_inspection(inspection);
            }
            self.newest_id = found.newest_id;
            warn_of_stopped(capture, &watched.identity);
            publication::warn_of_unpublished(capture, &found, &watched.identity);
            let pause_max = if capture.common.coverage.is_copy() {
                COPY_PAUSE_MAX
            } else {
                PAUSE_MAX
            };
            self.check_due =
                began + (began.elapsed() * PAUSE_FACTOR).clamp(CHECK_INTERVAL, pause_max);
        }

        connection.close().await;
        Ok(())
    }
}

/// Tells a copy the tables of a check, after the identity has adopted them.
fn note_tables(
    capture: &Capture,
    identity: &mut Identity,
    rewrites: &Rewrites,
    found: &Publication,
) {
    // A copy remembers a dropped table, so one with its name can join as any new table does.
    identity
        .tables
        .retain(|name, _| found.tables.contains_key(name));
    identity
        .stopped
        .retain(|name, _| found.tables.contains_key(name));

    // A table counts as captured if the patterns of the settings fail with an error on its name.
    let captured = found
        .tables
        .iter()
        .filter(|((schema, table), _)| capture.includes(schema, table).unwrap_or(true));
    let tables = captured.map(|(name, chosen)| {
        let replaced = || "the table was replaced, or has left the publication".to_owned();
        // A table's changes are not sent after one that could not be sent, or once the table is lost.
        let stop = identity
            .stopped
            .get(name)
            .cloned()
            .or(identity.is_lost(name).then(replaced));
        let seen = CatalogEntry {
            // The version changes with the table's columns and key.
            version: rewrites.version(chosen.id) ^ chosen.key_version,
            is_left_out: !chosen.is_published && stop.is_none(),
            stop,
        };
        (name.clone(), seen)
    });
    capture.common.coverage.note_tables(tables);
}

/// Returns the tables that have a topic, stopped or not.
pub(super) fn captured(capture: &Capture, identity: &Identity) -> Vec<Name> {
    let has_topic = |(schema, table): &&Name| capture.includes(schema, table).unwrap_or(true);
    identity.tables.keys().filter(has_topic).cloned().collect()
}

pub(super) fn add_new(
    capture: &Capture,
    backlog: &mut Backlog,
    fresh: &[Name],
) -> Result<(), Error> {
    for name in fresh {
        if capture.includes(&name.0, &name.1)? {
            backlog.add_new(&capture.common, name)?;
        }
    }
    Ok(())
}

/// Keeps a warning in the status while tables are stopped.
pub(super) fn warn_of_stopped(capture: &Capture, identity: &Identity) {
    // Subjects are shown in their order, and the blank puts this one first.
    const SUBJECT: &str = " stopped tables";
    let reasons = Vec::from_iter(identity.stop_reasons());
    capture.common.coverage.set_stopped_tables(reasons.len());
    // The states of a copy's tables have the reasons.
    if reasons.is_empty() || capture.common.coverage.is_copy() {
        return capture.warnings.clear(SUBJECT);
    }
    let message = format!(
        "the capture of {} table(s) has stopped; a table resumes when snapshot.request.tables or a signal asks for \
         its \
         snapshot: {}",
        reasons.len(),
        reasons.join("; ")
    );
    capture.warnings.set(SUBJECT, &message);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_that_was_filled_under_another_name_is_read_whichever_is_noticed_first() {
        let (mut watched, name) = (WatchState::default(), |table: &str| {
            ("public".to_owned(), table.to_owned())
        });
        watched.pass_over(1);
        watched.join_whole(1, name("a"));
        watched.join_whole(2, name("b"));
        watched.join_whole(3, name("c"));
        watched.pass_over(2);
        watched.pass_over(2);
        assert_eq!(watched.fresh, [name("a"), name("b")]);
    }
}

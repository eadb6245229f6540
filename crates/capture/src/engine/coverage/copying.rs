//! Keeps the tables of a database's copy whole without a person: it plans the snapshots that close gaps, resume
//! stopped tables, read tables without a key, and send definitions.
//!
//! A connector tells which tables exist ([`Coverage::note_tables`]), and adds the jobs of [`Coverage::plan`] to its
//! backlog. `klamm_columns::copy` says what the sinks do with a changed definition; each change after which they
//! may lack values is a gap (`definitions.rs`).
//!
//! A snapshot is a comparison if the table is only in doubt: the worker then writes just the rows that differ from
//! the topic. All rows are resent if a sink may have lost values that the topic still has.
//!
//! No event can name a row of a table without a key, since two rows may be equal. So its changes are not sent.
//! They make a snapshot due, which numbers the rows. That is not stored, since each task reads such tables anyway.
//!
//! A cascade of a foreign key that the log lacks makes a snapshot due in the same way, but is stored. As a gap it would
//! end the running snapshot, so that a table with frequent cascades would never lose its deleted rows.
//!
//! The state is the ledger, which is stored as an offset once it `is_unstored`. Its `sent` has the
//! last definition that was sent of each table.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use klamm_connect_api::unstable::{Backoff, SweepStep};
use twox_hash::XxHash3_64;

use super::budget::Budget;
use super::states::Inspection;
use super::verifying::Verifications;
use super::{ALL_TABLES, Coverage, FURTHER_TABLES, Gap, GapLedger};
use crate::engine::{Backlog, Job, Method, Name};
use crate::limits::DROPPED_TABLES_MAX;
use crate::names::lettered_topic_name;

const PLAN_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two snapshots of a table. It doubles while they do not close its gap.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// A table whose changes have no events rests this long for each row that its last snapshot has read.
const PAUSE_PER_ROW: Duration = Duration::from_millis(1);
/// It also rests for this multiple of the time of that snapshot and its sweep, which grows with the topic.
const PAUSE_FACTOR: u32 = 2;

/// A table of the database, as a connector finds it.
#[derive(Default)]
pub(crate) struct CatalogEntry {
    /// Changes whenever the table's columns or its key may have changed.
    pub(crate) version: u64,
    /// It is not captured yet, so no snapshot can read it.
    pub(crate) is_left_out: bool,
    /// The reason why its changes are not sent.
    pub(crate) stop: Option<String>,
}

/// The part of a copy's state that a task finds again by itself.
#[derive(Default)]
pub(super) struct RuntimeState {
    /// By `SCHEMA.TABLE`.
    pub(super) tables: BTreeMap<String, TableState>,
    /// Whether `tables` has all tables, and the first snapshot is over.
    pub(super) is_streaming: bool,
    /// The reasons why tables cannot be published or read.
    pub(super) failures: BTreeMap<String, String>,
    /// The times of the last changes without events that no snapshot is sure to have.
    pub(super) changed: BTreeMap<String, Instant>,
    /// The tables that the backlog reads, and those whose definitions it sends.
    pub(super) jobs: BTreeSet<String>,
    pub(super) described: BTreeSet<String>,
    /// Those of `jobs` whose rows are all written.
    resent: BTreeSet<String>,
    /// Those of `jobs` of which only some rows are read.
    pub(super) partial: BTreeSet<String>,
    pub(super) verifications: Verifications,
    /// The ids of the comparisons whose topics the worker is still reading, and the times of their marks.
    pub(super) loading: BTreeMap<String, Instant>,
    /// The ids of the comparisons of tables without a key that have not sent a row yet.
    pub(super) unnumbered: BTreeSet<String>,
    /// The last check of a database whose log does not report changes of its catalog.
    pub(super) inspection: Option<Inspection>,
    pub(super) budget: Budget,
    planned_at: Option<Instant>,
}

#[derive(Default)]
pub(super) struct TableState {
    pub(super) name: Name,
    pub(super) seen: CatalogEntry,
    /// The version whose definition is sent or in the backlog.
    pub(super) described: Option<u64>,
    /// The rows that its running or its last snapshot has read.
    pub(super) rows_read: u64,
    /// The rows that the database expects that snapshot to read.
    pub(super) rows_estimated: Option<u64>,
    /// An earlier task has done its part of the first snapshot.
    pub(super) was_read: bool,
    /// The snapshots that were begun since it was last whole.
    attempts: u32,
    begun_at: Option<Instant>,
    /// The first and the last plan that have found its latest snapshot or sweep unfinished.
    busy: Option<Range<Instant>>,
    /// The last snapshot that this task has planned has all changes from before this time.
    pub(super) snapshot_until_ms: i64,
    /// A record has told the sinks that the topic is complete, and that is still true.
    pub(super) is_announced: bool,
    /// All rows were resent since the last such record, so a sink may be rebuilding the table.
    pub(super) was_resent: bool,
    /// It has no key, and no snapshot has numbered the rows of its present version.
    pub(super) awaits_numbers: bool,
    /// The last version that was found to have no key.
    numbered_version: Option<u64>,
}

impl RuntimeState {
    /// Returns the work of a new task, for which these tables have changed.
    pub(super) fn with_changes(tables: &BTreeSet<String>) -> Self {
        let now = Instant::now();
        Self {
            changed: tables.iter().map(|table| (table.clone(), now)).collect(),
            ..Self::default()
        }
    }

    fn note_backlog(&mut self, backlog: &Backlog) {
        let tables_of = |is_wanted: fn(&Job) -> bool| {
            let jobs = backlog.jobs().filter(|job| is_wanted(job));
            BTreeSet::from_iter(jobs.map(|job| dotted(&job.table)))
        };
        self.jobs = tables_of(|job| !job.is_description());
        self.resent = tables_of(|job| job.filter.is_none() && !job.is_comparison());
        self.partial = tables_of(Job::is_partial);
        self.described = tables_of(Job::is_description);
    }
}

impl Coverage {
    /// Notes the tables that the first snapshot reads, for the status. An earlier task has read the first `done`.
    pub(crate) fn note_first_snapshot(&self, names: impl Iterator<Item = Name>, done: usize) {
        if self.is_copy() {
            let state = &mut *self.state();
            let known = |(index, name): (usize, Name)| {
                (
                    dotted(&name),
                    TableState {
                        name,
                        was_read: index < done,
                        ..TableState::default()
                    },
                )
            };
            state.work.tables = names.enumerate().map(known).collect();
            self.report(state);
        }
    }

    /// Takes all existing tables that the settings choose. Any other table loses its gaps, and gets a new one if it
    /// comes back.
    pub(crate) fn note_tables(&self, tables: impl IntoIterator<Item = (Name, CatalogEntry)>) {
        // Opening a gap takes the state's lock, so the new gaps are collected first.
        let mut reopened = Vec::new();
        {
            let state = &mut *self.state();
            let mut earlier = std::mem::take(&mut state.work.tables);
            for (name, seen) in tables {
                let table = dotted(&name);
                // The entries of the first snapshot were only for the status.
                let entry = earlier.remove(&table);
                let known = if state.work.is_streaming { entry } else { None };
                if state.sent.get(&table).is_some_and(|sent| sent.is_gone) {
                    reopened.push((
                        table.clone(),
                        "the source table was dropped and recreated".to_owned(),
                    ));
                }
                state.work.tables.insert(
                    table,
                    TableState {
                        name,
                        seen,
                        ..known.unwrap_or_default()
                    },
                );
            }
            state.work.is_streaming = true;

            // The two constants stand for many tables in a gap, and are no dropped tables.
            let gaps = state.gaps.iter().map(|gap| &gap.table);
            let mut absent = BTreeSet::from_iter(gaps.chain(state.sent.keys()).cloned());
            absent.retain(|table| {
                !state.work.tables.contains_key(table)
                    && ![ALL_TABLES, FURTHER_TABLES].contains(&table.as_str())
            });
            for table in &absent {
                self.forget_table(state, table);
            }
            let RuntimeState {
                tables,
                failures,
                changed,
                ..
            } = &mut state.work;
            failures.retain(|table, _| tables.contains_key(table));
            changed.retain(|table, _| tables.contains_key(table));

            // A snapshot closes only the gaps of its own table, so a gap of all tables becomes one for each.
            if let Some(gap) = state
                .gaps
                .iter()
                .find(|gap| gap.table == ALL_TABLES && !gap.is_lasting)
            {
                let tables = state.work.tables.keys();
                reopened.extend(tables.map(|table| (table.clone(), gap.reason.clone())));
            }
        }

        // The new gaps open before their causes are forgotten, since the ledger may be stored in between.
        for (table, reason) in &reopened {
            self.open_gap_now(table, reason);
        }
        let state = &mut *self.state();
        for (table, _) in &reopened {
            if let Some(sent) = state.sent.get_mut(table) {
                sent.is_gone = false;
            }
        }
        let count = state.gaps.len();
        state
            .gaps
            .retain(|gap| gap.table != ALL_TABLES || gap.is_lasting);
        state.is_unstored |= state.gaps.len() < count || !reopened.is_empty();
        self.show(state);
    }

    /// Notes that no table has this name now. Its copies keep their rows, which is no gap.
    pub(super) fn forget_table(&self, state: &mut GapLedger, table: &str) {
        let has_records = state
            .keys
            .contains_key(&XxHash3_64::oneshot(table.as_bytes()));
        if has_records || state.sent.contains_key(table) {
            let sent = state.sent.entry(table.to_owned()).or_default();
            state.is_unstored |= !std::mem::replace(&mut sent.is_gone, true);
        }

        // A lasting gap may name its table as a topic spells it.
        let count = state.gaps.len();
        let is_spelled = state
            .work
            .tables
            .values()
            .any(|known| self.topic_of(&known.name) == format!("{}.{table}", self.prefix));
        state
            .gaps
            .retain(|gap| gap.table != table || (gap.is_lasting && is_spelled));
        state.is_unstored |= state.gaps.len() < count;
        state.give_up_closing(table);

        // Beyond the limit only the names stay, in `keys`.
        if state.sent.values().filter(|sent| sent.is_gone).count() > DROPPED_TABLES_MAX {
            state.sent.remove(table);
        }
    }

    /// Whether this is a copy, and the table is no longer one of its tables.
    #[cfg(feature = "postgres")]
    pub(crate) fn has_left(&self, name: &Name) -> bool {
        let work = &self.state().work;
        self.is_copy() && work.is_streaming && !work.tables.contains_key(&dotted(name))
    }

    /// Notes that a table without a key has to be read again.
    pub(crate) fn note_keyless_change(&self, table: &str) {
        let changed = &mut self.state().work.changed;
        match changed.get_mut(table) {
            Some(time) => *time = Instant::now(),
            None => drop(changed.insert(table.to_owned(), Instant::now())),
        }
    }

    /// Notes that a foreign key may have changed a table without events.
    #[cfg(feature = "mysql")]
    pub(crate) fn note_cascade(&self, table: &str) {
        if self.accepted_tables.matches(table).unwrap_or(false) {
            return;
        }
        let state = &mut *self.state();
        state.work.changed.insert(table.to_owned(), Instant::now());
        state.is_unstored |= state.cascaded.insert(table.to_owned());
    }

    /// Whether the status lacks the size of a table that a snapshot is about to read.
    pub(crate) fn lacks_estimate(&self, name: &Name) -> bool {
        let tables = &self.state().work.tables;
        tables
            .get(&dotted(name))
            .is_some_and(|known| known.rows_estimated.is_none())
    }

    /// Notes how many rows the database expects a table to have.
    pub(crate) fn note_estimate(&self, name: &Name, rows: u64) {
        if let Some(known) = self.state().work.tables.get_mut(&dotted(name)) {
            known.rows_estimated = Some(rows);
        }
    }

    /// Counts rows that a snapshot has read.
    pub(crate) fn note_read(&self, table: &str, rows: u64) {
        /// The first snapshot has no plan that would report it.
        const REPORTED_ROWS: u64 = 2000;

        let state = &mut *self.state();
        if state.work.is_streaming {
            state.work.budget.spend(rows);
        }
        let Some(known) = state.work.tables.get_mut(table) else {
            return;
        };
        known.rows_read += rows;
        if !state.work.is_streaming && known.rows_read % REPORTED_ROWS == 1 {
            state.work.jobs = BTreeSet::from([table.to_owned()]);
            self.report(state);
        }
    }

    /// Notes why a table cannot be published or read, or with `None` that it can.
    pub(crate) fn note_failure(&self, name: &Name, reason: Option<&str>) {
        let failures = &mut self.state().work.failures;
        match reason {
            Some(reason) if self.is_copy() => {
                drop(failures.insert(dotted(name), format!("{reason:.1000}")))
            }
            _ => drop(failures.remove(&dotted(name))),
        }
    }

    /// Whether a job can read its next chunk. It waits for the budget, and until the worker is ready to compare.
    pub(crate) fn may_read(&self, job: &Job) -> bool {
        if !self.is_copy() || job.is_description() {
            return true;
        }
        let state = &mut *self.state();
        !state.work.budget.is_spent() && self.loading_since(state, job).is_none()
    }

    /// Returns when to ask again about a job that the worker will probably be ready for at once. Most topics are
    /// small, and a job that gave way would have to wait for all the others.
    #[cfg(any(feature = "postgres", feature = "mysql"))]
    pub(crate) fn short_wait(&self, job: &Job) -> Option<Duration> {
        const PATIENCE: Duration = Duration::from_millis(500);
        const POLL_INTERVAL: Duration = Duration::from_millis(10);

        let since = self.loading_since(&mut self.state(), job)?;
        (since.elapsed() < PATIENCE).then_some(POLL_INTERVAL)
    }

    /// Notes a job's definition record, and returns whether that can say that the topic is complete.
    pub(crate) fn note_description(&self, job: &Job, is_numbered: bool) -> bool {
        let table = dotted(&job.table);
        let state = &mut *self.state();
        let Some(known) = state.work.tables.get_mut(&table) else {
            return false;
        };
        if !job.is_description() {
            return false;
        }

        // Each task reads each version of a table without a key.
        let version = Some(known.seen.version);
        if is_numbered && std::mem::replace(&mut known.numbered_version, version) != version {
            known.awaits_numbers = true;
            state.work.changed.insert(table.clone(), Instant::now());
        }

        let is_complete = state.is_complete(&table);
        if let Some(known) = state.work.tables.get_mut(&table) {
            known.is_announced = is_complete;
            known.was_resent &= !is_complete;
        }
        is_complete
    }

    /// Whether [`Self::plan`] has anything to do now.
    pub(crate) fn is_plan_due(&self) -> bool {
        self.is_copy()
            && self
                .state()
                .work
                .planned_at
                .is_none_or(|at| at.elapsed() >= PLAN_INTERVAL)
    }

    /// Returns the jobs to [add](Backlog::add_planned) to the backlog, and reports the tables' states. The
    /// connector must resume a stopped table that a job reads whole.
    pub(crate) fn plan(&self, backlog: &Backlog, now: Instant) -> Vec<Job> {
        let Some(settings) = &self.copy else {
            return Vec::new();
        };
        let mut jobs = self
            .state()
            .plan_snapshots(backlog, settings.rows_per_hour, now);
        if self.state().work.is_streaming {
            jobs.extend(self.plan_verification(now));
            self.report(&self.state());
        }
        jobs
    }
}

impl GapLedger {
    /// Returns the snapshots and the definitions that are due.
    fn plan_snapshots(&mut self, backlog: &Backlog, rows_per_hour: u64, now: Instant) -> Vec<Job> {
        let work = &mut self.work;
        work.planned_at = Some(now);
        work.budget.refill(rows_per_hour, now);
        if !work.is_streaming {
            return Vec::new();
        }

        let earlier_jobs = std::mem::take(&mut work.jobs);
        work.note_backlog(backlog);
        self.forget_cascades();

        let mut jobs = Vec::new();
        let captured = self.work.tables.iter();
        let captured = captured.filter(|(_, known)| !known.seen.is_left_out);
        for table in Vec::from_iter(captured.map(|(table, _)| table.clone())) {
            let snapshot = self.plan_snapshot(&table, earlier_jobs.contains(&table), now);
            jobs.extend(self.plan_description(&table));
            jobs.extend(snapshot);
        }
        jobs
    }

    /// Whether the worker is deleting the rows that a snapshot of the table did not have.
    pub(super) fn is_swept(&self, table: &str) -> bool {
        let order = self.closing.get(table);
        order.is_some_and(|order| order.step == SweepStep::Sweep)
    }

    /// Whether a sink may lack values that the table's topic has, so that a comparison would not bring them.
    pub(super) fn needs_resend(&self, table: &str) -> bool {
        let mut gaps = self.gaps.iter();
        gaps.any(|gap| !gap.is_doubt && !gap.is_lasting && gap.table == table)
    }

    /// Whether the topic has each row since the last event that may have emptied the table's copies.
    fn is_complete(&self, table: &str) -> bool {
        let work = &self.work;
        let spelled = lettered_topic_name(table);
        let is_loss = |gap: &Gap| {
            let names = [table, &spelled, ALL_TABLES, FURTHER_TABLES];
            !gap.is_doubt && names.contains(&gap.table.as_str())
        };
        let is_flowing = |known: &TableState| known.seen.stop.is_none() && !known.awaits_numbers;

        work.is_streaming
            && work.planned_at.is_some()
            && work.tables.get(table).is_some_and(is_flowing)
            && !work.resent.contains(table)
            && !self.gaps.iter().any(is_loss)
    }

    /// A cascade is forgotten only after its sweep, since a comparison does not outlast the task.
    fn forget_cascades(&mut self) {
        let mut cascaded = std::mem::take(&mut self.cascaded);
        let count = cascaded.len();
        cascaded.retain(|table| {
            self.work.changed.contains_key(table)
                || self.work.jobs.contains(table)
                || self.is_swept(table)
        });
        self.is_unstored |= cascaded.len() < count;
        self.cascaded = cascaded;
    }

    /// Returns the job that reads a table, if one is due. `had_job` says whether the last plan knew of a job for it.
    fn plan_snapshot(&mut self, table: &str, had_job: bool, now: Instant) -> Option<Job> {
        let mut gaps = self.gaps.iter();
        let has_gap = gaps.any(|gap| !gap.is_lasting && gap.table == table);
        let needs_resend = self.needs_resend(table);
        let is_swept = self.is_swept(table);
        let is_marked = self.closing.contains_key(table);

        let work = &mut self.work;
        let known = work.tables.get_mut(table)?;
        let is_damaged = has_gap || known.seen.stop.is_some();
        let is_failing = work.failures.contains_key(table);
        let is_busy = is_swept || work.jobs.contains(table);
        if !is_damaged && !is_failing && !is_busy {
            known.attempts = 0;
        }
        // This task's plans have not made the job: a user has requested it, or an earlier task has left it.
        if work.jobs.contains(table) && !had_job {
            known.begin_snapshot();
        }
        // The time that a job spends in the queue is no load on the database.
        if is_busy && is_marked {
            known.busy.get_or_insert(now..now).end = now;
        }

        // A job cannot read a table that was replaced while it waited, nor use a condition on a column that was
        // renamed. Only a new job helps then.
        let is_stuck = is_failing && (known.seen.stop.is_some() || work.partial.contains(table));
        let is_due = is_damaged || is_stuck || work.changed.contains_key(table);
        if !is_due || (is_busy && !is_stuck) || !known.has_rested(is_damaged, now) {
            return None;
        }

        // A change is logged before queries see it, so a recent one needs a further snapshot.
        let changed_at = work.changed.get(table);
        if changed_at.is_some_and(|at| now.saturating_duration_since(*at) >= PAUSE_MIN) {
            work.changed.remove(table);
        }
        known.attempts += 1;
        known.begun_at = Some(now);
        known.snapshot_until_ms = (jiff::Timestamp::now() - PAUSE_MIN).as_millisecond();
        known.begin_snapshot();

        // The connector resumes a stopped table for this job, so the job has to be stored. After a failure, the
        // comparison itself may be what cannot work.
        let was_stopped = known.seen.stop.take().is_some();
        let method = if needs_resend || was_stopped || is_failing {
            work.resent.insert(table.to_owned());
            Method::Resend
        } else {
            Method::Compare
        };
        work.jobs.insert(table.to_owned());
        let job = Job::whole(known.name.clone(), method);

        // The rows of an earlier attempt may be older than the change.
        self.give_up_closing(table);
        Some(job)
    }

    /// Returns the job that sends a table's definition, if it has a new one or its topic has become complete.
    fn plan_description(&mut self, table: &str) -> Option<Job> {
        let is_complete = self.is_complete(table);
        let work = &mut self.work;
        let known = work.tables.get_mut(table)?;
        known.is_announced &= is_complete;
        known.was_resent |= work.resent.contains(table);

        let is_new = known.described != Some(known.seen.version) && known.seen.stop.is_none();
        let is_unannounced = is_complete
            && !known.is_announced
            && !work.described.contains(table)
            && !work.failures.contains_key(table);
        if !is_new && !is_unannounced {
            return None;
        }
        known.described = Some(known.seen.version);
        work.described.insert(table.to_owned());
        Some(Job::description(known.name.clone()))
    }
}

impl TableState {
    fn begin_snapshot(&mut self) {
        self.rows_read = 0;
        self.rows_estimated = None;
        self.busy = None;
    }

    fn has_rested(&self, is_damaged: bool, now: Instant) -> bool {
        let mut pause =
            Backoff::new(PAUSE_MIN, PAUSE_MAX).pause_after(self.attempts.saturating_sub(1));
        let mut since = self.begun_at;
        if !is_damaged {
            pause = pause.max(PAUSE_PER_ROW * u32::try_from(self.rows_read).unwrap_or(u32::MAX));
            if let Some(busy) = &self.busy {
                pause = pause.max((busy.end - busy.start) * PAUSE_FACTOR);
                since = since.map(|_| busy.end);
            }
        }
        since.is_none_or(|at| now.saturating_duration_since(at) >= pause.min(PAUSE_MAX))
    }
}

pub(super) fn dotted((namespace, table): &Name) -> String {
    format!("{namespace}.{table}")
}

#[cfg(test)]
mod tests {
    use klamm_columns::copy::Definition;
    use klamm_connect_api::data::Schema;

    use super::super::closing::tests::output;
    use super::super::tests::start;
    use super::*;

    const COPY: &[(&str, &str)] = &[("database.copy", "shop")];

    fn exist(coverage: &Coverage, tables: &[&str]) {
        let seen = |table: &&str| {
            (
                ("d".to_owned(), (*table).to_owned()),
                CatalogEntry::default(),
            )
        };
        coverage.note_tables(tables.iter().map(seen));
    }

    /// Returns the tables that a plan at this time reads whole.
    fn read(coverage: &Coverage, now: Instant) -> Vec<String> {
        let mut jobs = coverage.plan(&Backlog::default(), now);
        jobs.retain(|job| !job.is_description());
        jobs.into_iter().map(|job| job.table.1).collect()
    }

    fn define(coverage: &Coverage, key: Schema) {
        let key = Schema::structure().field("id", key);
        coverage.note_definition(
            "d.t",
            Definition {
                key: &key,
                row: &key,
            },
        );
    }

    #[tokio::test]
    async fn a_key_of_another_kind_has_the_table_read_again() {
        for (key, expected) in [(Schema::int64(), &[][..]), (Schema::string(), &["t"])] {
            let (coverage, _) = start(COPY, None).await;
            exist(&coverage, &["t"]);
            define(&coverage, Schema::int32());
            define(&coverage, key);
            assert_eq!(read(&coverage, Instant::now()), expected);
        }
    }

    /// Returns the method of the snapshot that a plan has, if it has one.
    fn method(coverage: &Coverage) -> Option<Method> {
        let jobs = coverage.plan(&Backlog::default(), Instant::now());
        let snapshot = jobs.iter().find(|job| !job.is_description());
        snapshot.map(|job| job.method)
    }

    #[tokio::test]
    async fn a_table_is_compared_only_if_all_its_gaps_are_doubts_also_after_a_restart() {
        for (doubts, expected) in [
            (&[true][..], Method::Compare),
            (&[true, true], Method::Compare),
            (&[false, true], Method::Resend),
            (&[true, false], Method::Resend),
        ] {
            let (first, _) = start(COPY, None).await;
            for is_doubt in doubts {
                if *is_doubt {
                    first.note_doubt("d.t", "7", "it was truncated");
                } else {
                    first.open_gap("d.t", "7", "its key has changed");
                }
            }

            let (second, _) = start(COPY, first.take_record()).await;
            exist(&second, &["t"]);
            assert_eq!(method(&second), Some(expected), "{doubts:?}");
        }
    }

    #[tokio::test]
    async fn a_topic_is_not_complete_until_a_new_key_has_its_rows() {
        let (coverage, _) = start(COPY, None).await;
        let description = Job::description(("d".to_owned(), "t".to_owned()));
        exist(&coverage, &["t"]);
        define(&coverage, Schema::int32());
        assert_eq!(method(&coverage), None);
        assert!(coverage.note_description(&description, false));

        define(&coverage, Schema::string());
        assert!(!coverage.note_description(&description, false));
    }

    #[tokio::test]
    async fn rows_with_a_short_lived_definition_are_followed_by_that_of_the_catalog() {
        let (coverage, _) = start(COPY, None).await;
        let plan = || coverage.plan(&Backlog::default(), Instant::now());
        let key = Schema::structure().field("id", Schema::int32());
        let wide = key.clone().field("n", Schema::int32());
        exist(&coverage, &["t"]);
        coverage.note_definition(
            "d.t",
            Definition {
                key: &key,
                row: &wide,
            },
        );
        plan();
        coverage.note_description(&Job::description(("d".to_owned(), "t".to_owned())), false);

        for (row, descriptions) in [(&wide, 0), (&key, 1)] {
            coverage.note_definition_of_rows("d.t", Definition { key: &key, row });
            let jobs = plan();
            assert_eq!(jobs.len(), descriptions);
            assert!(jobs.iter().all(Job::is_description));
        }
    }

    #[tokio::test]
    async fn a_table_that_was_replaced_while_its_job_waited_gets_a_new_job() {
        let (coverage, _) = start(COPY, None).await;
        let name = ("d".to_owned(), "t".to_owned());
        let mut backlog = Backlog::default();
        backlog.add_planned(vec![Job::whole(name.clone(), Method::Compare)]);

        let stop = Some("it was replaced".to_owned());
        coverage.note_tables([(
            name.clone(),
            CatalogEntry {
                stop,
                ..CatalogEntry::default()
            },
        )]);
        coverage.note_failure(&name, Some("it is not in the publication"));

        let jobs = coverage.plan(&backlog, Instant::now());
        assert!(jobs.contains(&Job::whole(name, Method::Resend)));
    }

    #[tokio::test]
    async fn a_failing_job_for_some_rows_is_replaced_by_one_for_all() {
        let (coverage, _) = start(COPY, None).await;
        let name = ("d".to_owned(), "t".to_owned());
        let mut backlog = Backlog::default();
        backlog.add_planned(vec![Job::some_rows(name.clone(), "id = 7".to_owned())]);
        exist(&coverage, &["t"]);
        coverage.note_failure(&name, Some("column id does not exist"));

        backlog.add_planned(coverage.plan(&backlog, Instant::now()));
        let snapshots = Vec::from_iter(backlog.jobs().filter(|job| !job.is_description()));
        assert_eq!(snapshots, [&Job::whole(name, Method::Resend)]);
    }

    #[tokio::test]
    async fn a_dropped_table_is_no_gap_until_its_name_comes_back() {
        let (first, context) = start(COPY, None).await;
        define(&first, Schema::int32());
        first.open_gap("d.t", "7", "it was truncated");
        assert_eq!(context.gauges().gaps(), Some(0), "it needs no person");
        exist(&first, &["u"]);
        assert!(first.state().gaps.is_empty());

        let (second, _) = start(COPY, first.take_record()).await;
        exist(&second, &["t", "u"]);
        assert_eq!(read(&second, Instant::now()), ["t"]);
    }

    #[cfg(feature = "mysql")]
    #[tokio::test]
    async fn a_cascade_outlasts_restarts_until_its_table_was_read() {
        let (first, _) = start(COPY, None).await;
        first.note_cascade("d.t");

        let (second, _) = start(COPY, first.take_record()).await;
        exist(&second, &["t", "u"]);
        assert_eq!(read(&second, Instant::now() + PAUSE_MIN), ["t"]);
        assert_eq!(second.take_record(), None);
        assert!(read(&second, Instant::now() + PAUSE_MAX).is_empty());

        let stored = second.take_record().unwrap();
        assert_eq!(stored.source_offset.get("cascaded"), None);
    }

    #[tokio::test]
    async fn a_table_that_keeps_changing_rests_longer_than_its_snapshot_took() {
        let (coverage, _) = start(COPY, None).await;
        exist(&coverage, &["t"]);
        let began = Instant::now();
        let at = |second| began + Duration::from_secs(second);

        coverage.note_keyless_change("d.t");
        let mut backlog = Backlog::default();
        backlog.add_planned(coverage.plan(&backlog, at(0)));
        // The time in the queue does not count.
        assert!(coverage.plan(&backlog, at(1)).is_empty());
        let job = Job::whole(("d".to_owned(), "t".to_owned()), Method::Compare);
        assert!(coverage.begin_closing(&job, output()));
        for second in [5, 15] {
            assert!(coverage.plan(&backlog, at(second)).is_empty());
        }

        coverage.note_keyless_change("d.t");
        assert!(read(&coverage, at(34)).is_empty());
        assert_eq!(read(&coverage, at(35)), ["t"]);
    }

    #[tokio::test]
    async fn a_gap_of_all_tables_has_each_read_at_growing_intervals() {
        let (coverage, _) = start(COPY, None).await;
        coverage.open_gap_now(ALL_TABLES, "the offsets were reset");
        exist(&coverage, &["t", "u"]);

        let began = Instant::now();
        let is_read =
            |second: &u64| read(&coverage, began + Duration::from_secs(*second)) == ["t", "u"];
        assert_eq!(Vec::from_iter((0..40).filter(is_read)), [0, 2, 6, 14, 30]);
    }
}

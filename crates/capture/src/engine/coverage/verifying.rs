//! Verifies the tables of a database copy in the background, and repairs those that differ.
//!
//! The comparison is that of `klamm database verify`, and the worker runs it. It finds what no change event and no
//! catalog query reports, such as rows that someone has edited in a target.
//!
//! A table that differs is not `current` until a later verification finds it equal, also after a restart. It gets at
//! most one repair per interval from each task, because a trigger in the target may undo every repair.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use klamm_connect_api::unstable::{Backoff, TableDifference, TableVerdict, Verification};

use super::{Coverage, GapLedger};
use crate::engine::Job;

/// The tables of one verification wait for the sinks together, and a restart loses the work on all of them.
const TABLES_MAX: usize = 20;
/// The first pause before a table that differed, or could not be compared, is verified again.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(2);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3600);
/// A sink that has just restarted fails the first attempts, which is not worth a note.
const QUIET_ATTEMPTS: u32 = 3;

/// The part of the verification's state that is not stored.
#[derive(Default)]
pub(super) struct Verifications {
    running: Option<Batch>,
    /// The tables whose last verification did not find them equal, by `SCHEMA.TABLE`.
    retries: BTreeMap<String, Retry>,
}

struct Batch {
    verification: Verification,
    tables: Vec<String>,
    began_ms: i64,
}

#[derive(Default)]
struct Retry {
    attempts: u32,
    due: Option<Instant>,
    repaired_at: Option<Instant>,
    /// No verification has followed the repair yet.
    is_repair_unchecked: bool,
    /// Why the last verification could not compare the table.
    obstacle: Option<String>,
}

/// The note that a verification adds to a table's status.
pub(super) enum VerificationNote {
    Repairing(String),
    Differs(String),
    Inconclusive(String),
}

impl Coverage {
    /// Takes the verdicts of the running verification, or starts the next one. Returns the jobs that repair tables.
    pub(super) fn plan_verification(&self, now: Instant) -> Vec<Job> {
        let (Some(settings), Some(verifier)) = (&self.copy, &self.verifier) else {
            return Vec::new();
        };
        let Some(interval) = settings.verify_interval else {
            return Vec::new();
        };
        let now_ms = jiff::Timestamp::now().as_millisecond();

        let mut repairs = Vec::new();
        {
            let state = &mut *self.state();
            for (table, verdict, began_ms) in state.take_verdicts() {
                let repair = state.note_verdict(&table, verdict, began_ms, now, interval);
                repairs.extend(repair.map(|difference| (table, difference)));
            }

            // The repairs are not in the backlog yet, so their tables would look as if they were due.
            if state.work.verifications.running.is_none() && repairs.is_empty() {
                let tables = state.due_tables(now, now_ms, interval);
                state.work.verifications.running = (!tables.is_empty()).then(|| Batch {
                    verification: verifier.start(&settings.name, tables.clone()),
                    tables,
                    began_ms: now_ms,
                });
            }
            if let Some(batch) = &state.work.verifications.running {
                let rows = state.work.budget.background_rows();
                batch.verification.grant(rows);
            }
        }

        // Opening a gap takes the state's lock.
        let repair = |(table, difference): (String, _)| self.repair(&table, difference, now_ms);
        repairs.into_iter().filter_map(repair).collect()
    }

    /// Opens the gap or returns the job that sends the rows that differ, or both.
    fn repair(&self, table: &str, difference: TableDifference, now_ms: i64) -> Option<Job> {
        let reason = format!("a verification found {}", difference.summary);
        let place = now_ms.to_string();
        if difference.has_outdated_rows && difference.condition.is_none() {
            self.open_gap(table, &place, &reason);
            return None;
        }

        // A comparison deletes the rows that the source has lost. Rows that the copy never wrote are not in the
        // topic, so they stay until an operator agrees to delete them.
        if difference.has_extra_rows {
            self.note_doubt(table, &place, &reason);
        }
        if !difference.has_outdated_rows {
            return None;
        }

        // The topic may have the right values already, so a comparison would not send them.
        tracing::info!(target: "klamm_connectors::capture::coverage", "rows of {table} will be sent again: {reason}");
        let state = &mut *self.state();
        state.work.jobs.insert(table.to_owned());
        state.work.partial.insert(table.to_owned());
        let name = state.work.tables.get(table)?.name.clone();
        Some(Job::some_rows(name, difference.condition?))
    }

    /// `None` if the table was equal when it was last verified, or if verification is turned off.
    pub(super) fn verification_note(
        &self,
        state: &GapLedger,
        table: &str,
    ) -> Option<VerificationNote> {
        let settings = self.copy.as_ref()?;
        settings.verify_interval?;

        let retry = state.work.verifications.retries.get(table);
        let obstacle = retry
            .filter(|retry| retry.attempts > QUIET_ATTEMPTS)
            .and_then(|retry| retry.obstacle.as_ref());
        let obstacle =
            obstacle.map(|obstacle| format!("the table could not be verified: {obstacle}"));
        let Some(summary) = &state.sent.get(table)?.difference else {
            return obstacle.map(VerificationNote::Inconclusive);
        };

        let is_repairing = retry.is_some_and(|retry| retry.is_repair_unchecked);
        let outlook = match obstacle {
            Some(obstacle) => format!("since then, {obstacle}"),
            None if is_repairing => "the table is being repaired".to_owned(),
            None => format!("run klamm database verify {} --repair", settings.name),
        };
        let note = format!("a verification found {summary}; {outlook}");
        Some(if is_repairing {
            VerificationNote::Repairing(note)
        } else {
            VerificationNote::Differs(note)
        })
    }
}

impl GapLedger {
    /// Charges the running verification to the budget. Once it has ended, returns each of its tables with the verdict
    /// and the time at which the verification began.
    fn take_verdicts(&mut self) -> Vec<(String, TableVerdict, i64)> {
        let running = &mut self.work.verifications.running;
        let Some(mut batch) = running.take() else {
            return Vec::new();
        };
        let outcome = batch.verification.take_verdicts();
        self.work
            .budget
            .spend_in_background(batch.verification.take_read_rows());
        let Some(outcome) = outcome else {
            *running = Some(batch);
            return Vec::new();
        };

        let verdicts = outcome.unwrap_or_else(|error| {
            vec![TableVerdict::Inconclusive(error.to_string()); batch.tables.len()]
        });
        let tables = batch.tables.into_iter().zip(verdicts);
        tables
            .map(|(table, verdict)| (table, verdict, batch.began_ms))
            .collect()
    }

    /// Returns the table's difference if it is to be repaired now.
    fn note_verdict(
        &mut self,
        table: &str,
        verdict: TableVerdict,
        began_ms: i64,
        now: Instant,
        interval: Duration,
    ) -> Option<TableDifference> {
        let sent = self.sent.get_mut(table)?;
        let retries = &mut self.work.verifications.retries;
        let mut retry = retries.remove(table).unwrap_or_default();
        retry.obstacle = None;

        let mut repair = None;
        match verdict {
            TableVerdict::Equal => {
                sent.verified_ms = Some(began_ms);
                sent.difference = None;
                self.is_unstored = true;
                return None;
            }
            TableVerdict::Inconclusive(obstacle) => {
                retry.obstacle = Some(format!("{obstacle:.400}"));
            }
            TableVerdict::Differs(difference) => {
                sent.difference = Some(difference.summary.clone());
                self.is_unstored = true;

                // The verification that checks a repair never starts another one, however short the interval is.
                let is_check = std::mem::take(&mut retry.is_repair_unchecked);
                let may_repair = |at: Instant| !is_check && now >= at + interval;
                if retry.repaired_at.is_none_or(may_repair) {
                    retry = Retry {
                        repaired_at: Some(now),
                        is_repair_unchecked: true,
                        ..Retry::default()
                    };
                    repair = Some(difference);
                }
            }
        }

        let backoff = Backoff::new(RETRY_PAUSE_MIN, interval.min(RETRY_PAUSE_MAX));
        retry.due = Some(now + backoff.pause_after(retry.attempts));
        retry.attempts += 1;
        retries.insert(table.to_owned(), retry);
        repair
    }

    /// Returns the tables to verify next, the most overdue first. A table that is being repaired has to wait.
    fn due_tables(&self, now: Instant, now_ms: i64, interval: Duration) -> Vec<String> {
        let work = &self.work;
        let interval_ms = i64::try_from(interval.as_millis()).unwrap_or(i64::MAX);
        let mut due = Vec::new();
        for (table, known) in &work.tables {
            let Some(sent) = self.sent.get(table) else {
                continue;
            };
            let is_due = match work.verifications.retries.get(table) {
                Some(retry) => retry.due <= Some(now),
                None => sent.difference.is_some() || now_ms - sent.trusted_ms() >= interval_ms,
            };
            if is_due
                && known.is_announced
                && !work.partial.contains(table)
                && !work.failures.contains_key(table)
                && !self.has_gap(table)
            {
                due.push((sent.trusted_ms(), table));
            }
        }

        due.sort_unstable();
        let first = due.into_iter().take(TABLES_MAX);
        first.map(|(_, table)| table.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use klamm_columns::copy::Definition;
    use klamm_connect_api::SourceRecord;
    use klamm_connect_api::data::Schema;
    use klamm_connect_api::unstable::CopyVerifier;
    use serde_json::Value;

    use super::super::CatalogEntry;
    use super::super::tests::start;
    use super::*;
    use crate::engine::{Backlog, Method};

    const SETTINGS: &[(&str, &str)] = &[
        ("database.copy", "shop"),
        ("database.copy.verify.interval.ms", "3600000"),
    ];

    /// A task with the table `d.t`, whose verifications all get `verdict`.
    struct Task {
        coverage: Coverage,
        verdict: Arc<Mutex<TableVerdict>>,
        now: Instant,
    }

    impl Task {
        async fn start(stored: Option<SourceRecord>, verdict: TableVerdict) -> Self {
            let (mut coverage, _) = start(SETTINGS, stored).await;
            let verdict = Arc::new(Mutex::new(verdict));
            let given = Arc::clone(&verdict);
            coverage.verifier = Some(CopyVerifier::new(move |request| {
                request.allowance.spend(1000);
                let verdicts = vec![given.lock().unwrap().clone(); request.tables.len()];
                Box::pin(async { Ok(verdicts) })
            }));

            let name = ("d".to_owned(), "t".to_owned());
            let key = Schema::structure().field("id", Schema::int32());
            coverage.note_tables([(name.clone(), CatalogEntry::default())]);
            coverage.note_definition(
                "d.t",
                Definition {
                    key: &key,
                    row: &key,
                },
            );
            let now = Instant::now();
            coverage.plan(&Backlog::default(), now);
            coverage.note_description(&Job::description(name), false);
            Self {
                coverage,
                verdict,
                now,
            }
        }

        fn make_due(&self) {
            self.coverage
                .state()
                .sent
                .get_mut("d.t")
                .unwrap()
                .verified_ms = Some(0);
        }

        /// Lets a verification start and end, and returns the snapshots that were planned meanwhile.
        async fn verify_after(&mut self, seconds: u64) -> Vec<Job> {
            self.now += Duration::from_secs(seconds);
            let mut jobs = self.coverage.plan(&Backlog::default(), self.now);
            tokio::task::yield_now().await;
            jobs.extend(self.coverage.plan(&Backlog::default(), self.now));
            jobs.retain(|job| !job.is_description());
            jobs
        }

        fn facts(&self) -> Value {
            self.coverage.gauges.take_copy_facts().unwrap()["tables"][0].clone()
        }
    }

    fn differs(has_extra_rows: bool, has_outdated_rows: bool, condition: &str) -> TableVerdict {
        TableVerdict::Differs(TableDifference {
            summary: "1 changed".to_owned(),
            has_extra_rows,
            has_outdated_rows,
            condition: (!condition.is_empty()).then(|| condition.to_owned()),
        })
    }

    #[tokio::test]
    async fn a_table_is_verified_once_per_interval_and_within_the_budget() {
        let mut task = Task::start(None, TableVerdict::Equal).await;
        task.verify_after(0).await;
        assert_eq!(task.facts()["verified_ms"], Value::Null);
        let unspent = task.coverage.state().work.budget.background_rows();

        task.make_due();
        task.verify_after(0).await;
        task.verify_after(0).await;
        assert!(task.facts()["verified_ms"].as_i64() > Some(0));
        assert_eq!(
            task.coverage.state().work.budget.background_rows(),
            unspent - 1000
        );
    }

    #[tokio::test]
    async fn a_repair_sends_no_more_rows_than_it_must() {
        let some_rows = (Some("id = 7".to_owned()), Method::Resend);
        for (verdict, expected) in [
            (differs(false, true, "id = 7"), vec![some_rows.clone()]),
            (
                differs(true, false, "id = 7"),
                vec![(None, Method::Compare)],
            ),
            (
                differs(true, true, "id = 7"),
                vec![some_rows, (None, Method::Compare)],
            ),
            (differs(true, true, ""), vec![(None, Method::Resend)]),
        ] {
            let mut task = Task::start(None, verdict).await;
            task.make_due();
            let mut jobs = task.verify_after(0).await;
            jobs.extend(task.coverage.plan(&Backlog::default(), task.now));
            jobs.retain(|job| !job.is_description());
            let planned = Vec::from_iter(jobs.into_iter().map(|job| (job.filter, job.method)));
            assert_eq!(planned, expected);
        }
    }

    #[tokio::test]
    async fn a_table_that_a_repair_does_not_fix_waits_until_it_is_equal_also_after_a_restart() {
        let mut first = Task::start(None, differs(false, true, "id = 7")).await;
        first.make_due();
        assert_eq!(first.verify_after(0).await.len(), 1);
        assert_eq!(first.facts()["state"], "queued");

        for _ in 0..3 {
            assert_eq!(first.verify_after(100).await, []);
            assert_eq!(first.facts()["state"], "waiting");
        }
        assert_eq!(first.verify_after(3600).await.len(), 1);

        let inconclusive = TableVerdict::Inconclusive("the target is down".to_owned());
        let mut second = Task::start(first.coverage.take_record(), inconclusive).await;
        second.verify_after(0).await;
        assert_eq!(second.facts()["state"], "waiting");

        *second.verdict.lock().unwrap() = TableVerdict::Equal;
        second.verify_after(100).await;
        assert_eq!(second.facts()["state"], "current");
    }
}

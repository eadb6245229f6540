//! Closes a table's gaps with a snapshot that a user has requested.
//!
//! The snapshot sends the rows that the topic lacks, but it cannot send the rows that the table has
//! lost. So the worker marks the topic's end before the snapshot. Afterwards it deletes (sweeps)
//! each key that has no record after the mark. Every existing row gets such a record, from its
//! chunk or from the stream.
//!
//! A gap that opens after the mark ends the attempt, since the rows lost in that gap may have
//! records after the mark.
//!
//! A comparison differs in two ways. The worker drops the rows that the topic already has, and its orders are not
//! stored, so an interrupted comparison starts again.
//!
//! A topic that has lost its start no longer has all keys, so lost rows may remain in the copies.
//! The snapshot then closes only the gaps in which no row was lost.
//!
//! The copies are the tables that sinks build from the topic.

use std::time::Instant;

use klamm_connect_api::unstable::{SweepOrder, SweepOutcome, SweepStep};

use super::{ACCEPTED_IDS, ALL_TABLES, Coverage, FURTHER_TABLES, Gap, GapImpact, GapLedger};
use crate::engine::Job;

pub(crate) const NO_TOMBSTONES: &str = "the connector sends no tombstones";

/// The topic of a table, and the values in the `source` block of its events.
pub(crate) struct Output<'o> {
    pub(crate) topic: String,
    pub(crate) prefix: &'o str,
    /// The field that has the table's name.
    pub(crate) table_field: &'static str,
    /// See [`SweepOrder::shows_rows`].
    pub(crate) shows_rows: bool,
    /// The reason why a key that the snapshot lacks must not be deleted.
    pub(crate) obstacle: Option<&'static str>,
}

impl Coverage {
    /// Orders the mark if the job is to close gaps, and returns whether it did. The caller then sends
    /// [`take_record`](Self::take_record), and reads the job's first chunk only after that.
    pub(crate) fn begin_closing(&self, job: &Job, output: Output<'_>) -> bool {
        let table = dotted(job);
        let state = &mut *self.state();

        // A sweep is safe only if all rows are read after the mark, so the job must have no filter and must not have
        // begun. A database's copy sweeps even without a gap, as for a table without a key.
        if !job.is_requested
            || job.filter.is_some()
            || !job.after.is_empty()
            || !(state.has_gap(&table) || self.is_copy())
        {
            return false;
        }
        if let Some(obstacle) = output.obstacle {
            self.warn_of_remains(&table, obstacle);
            return false;
        }
        // A comparison that was planned before the gap must not close it.
        if job.is_comparison() && state.needs_resend(&table) {
            return false;
        }
        if state.mark(&table, job, &output).is_some() {
            return false;
        }

        self.warnings.clear(&subject(&table));

        // These fields of the `source` block tell this table's events from others in the topic.
        let (_, table_name) = &job.table;
        let origin = [
            ("name", output.prefix),
            (output.table_field, table_name.as_str()),
        ];
        let mut order = SweepOrder {
            id: format!("{table} {}", jiff::Timestamp::now()),
            step: SweepStep::Mark,
            topic: output.topic,
            shows_rows: output.shows_rows,
            origin: origin
                .map(|(field, value)| (field.to_owned(), value.to_owned()))
                .into(),
        };
        if job.is_comparison() {
            order = order.into_comparison();
            state.work.loading.insert(order.id.clone(), Instant::now());
            state.work.unnumbered.insert(order.id.clone());
        }
        state.order(table, order);
        true
    }

    /// Orders a new mark before the first row of a table without a key. The rows of an attempt that
    /// was given up may have higher numbers than the table has now, and must be swept too.
    ///
    /// Returns true if the rows have to wait for the worker, so that the caller must read them again.
    #[cfg(any(feature = "postgres", feature = "mysql"))]
    pub(crate) fn begin_numbering(&self, job: &Job, output: Output<'_>) -> bool {
        if !job.is_requested || job.filter.is_some() {
            return false;
        }

        let table = dotted(job);
        {
            let state = &mut *self.state();
            let id = state.mark(&table, job, &output).map(|mark| mark.id.clone());
            if id.is_some_and(|id| state.work.unnumbered.remove(&id)) {
                return false;
            }
            state.give_up_closing(&table);
        }
        self.begin_closing(&Job::whole(job.table.clone(), job.method), output)
            && job.is_comparison()
    }

    /// Returns the time of the mark if the worker is still reading the topic for the job's comparison.
    pub(super) fn loading_since(&self, state: &mut GapLedger, job: &Job) -> Option<Instant> {
        let ready = self.sweeps.take_ready();
        let GapLedger { work, closing, .. } = state;
        let is_running = |id: &String| closing.values().any(|order| order.id == *id);
        work.loading
            .retain(|id, _| !ready.contains(id) && is_running(id));
        work.unnumbered.retain(is_running);

        if !job.is_comparison() {
            return None;
        }
        let order = closing.get(&dotted(job))?;
        work.loading.get(&order.id).copied()
    }

    /// Orders the sweep after a job's last chunk. It must not be called for a job that was given up.
    pub(crate) fn end_closing(&self, job: &Job, output: &Output<'_>) {
        let table = dotted(job);
        let state = &mut *self.state();
        let is_complete = job.is_requested && job.filter.is_none() && output.obstacle.is_none();
        if is_complete && let Some(known) = state.work.tables.get_mut(&table) {
            known.awaits_numbers = false;
        }
        if is_complete && let Some(mark) = state.mark(&table, job, output).cloned() {
            state.order(
                table,
                SweepOrder {
                    step: SweepStep::Sweep,
                    shows_rows: output.shows_rows,
                    ..mark
                },
            );
        }
    }

    /// Closes the gaps of each table whose sweep the worker has finished, or warns if it failed.
    pub(super) fn close_gaps(&self, state: &mut GapLedger) {
        for SweepOutcome { id, problem } in self.sweeps.take() {
            // This is true if the sweep's only problem is that the topic has lost its start.
            let lacks_only_old_keys = self.sweeps.take_lost_start(&id);
            let Some((table, _)) = state
                .closing
                .extract_if(.., |_, order| order.id == id)
                .next()
            else {
                // The attempt was given up or replaced while the worker swept.
                continue;
            };

            state.is_unstored = true;
            let is_closed = |gap: &mut Gap| {
                let is_proven =
                    problem.is_none() || (lacks_only_old_keys && gap.harm == GapImpact::Values);
                gap.table == table && !gap.is_lasting && is_proven
            };
            for gap in state.gaps.extract_if(.., is_closed) {
                tracing::info!(target: "klamm_connectors::capture::coverage::closing", "a snapshot has filled in the \
                    missing changes of gap {} in {table}", gap.id);
            }

            // The snapshot has replaced all records that lacked the ids of their columns.
            if let Some(sent) = state.sent.get_mut(&table)
                && problem.is_none()
            {
                sent.lacks_ids = false;
            }

            match problem {
                Some(problem) if self.is_copy() => state.note_failed_sweep(table, &problem),
                Some(problem) if state.has_gap(&table) => self.warn_of_remains(&table, &problem),
                _ => drop(state.work.failures.remove(&table)),
            }
            self.show(state);
        }
    }

    fn warn_of_remains(&self, table: &str, reason: &str) {
        let message = format!(
            "the snapshot of {table} does not close its gaps, since rows deleted from the table may remain downstream: \
             {reason}. Remove those rows from the downstream systems, and then add the gap ids to {ACCEPTED_IDS}"
        );
        self.warnings.set(&subject(table), &message);
    }
}

impl GapLedger {
    /// Orders again the sweeps that the previous task may not have finished.
    pub(super) fn resume_closing(&mut self, is_copy: bool) {
        let mut closing = std::mem::take(&mut self.closing);
        let stored_count = closing.len();
        closing.retain(|table, _| is_copy || self.has_gap(table));
        self.orders = closing
            .values()
            .filter(|order| order.step == SweepStep::Sweep)
            .cloned()
            .collect();
        self.is_unstored |= closing.len() < stored_count || !self.orders.is_empty();
        self.closing = closing;
    }

    /// Has a copy read the table again, also if it has no gap.
    fn note_failed_sweep(&mut self, table: String, problem: &str) {
        let reason = format!(
            "delete events could not be sent for rows that no longer exist in the source table: {problem:.400}"
        );
        self.work.changed.insert(table.clone(), Instant::now());
        self.work.failures.insert(table, reason);
    }

    pub(super) fn give_up_closing(&mut self, table: &str) {
        let count = self.closing.len();
        self.closing
            .retain(|closing, _| closing != table && table != ALL_TABLES);
        self.is_unstored |= self.closing.len() < count;
    }

    pub(super) fn has_gap(&self, table: &str) -> bool {
        self.gaps
            .iter()
            .any(|gap| [table, ALL_TABLES, FURTHER_TABLES].contains(&gap.table.as_str()))
    }

    /// Returns the table's mark in this topic. A mark stays valid for later snapshots of its kind, as long as
    /// no gap opens.
    fn mark(&self, table: &str, job: &Job, output: &Output<'_>) -> Option<&SweepOrder> {
        self.closing.get(table).filter(|order| {
            order.step == SweepStep::Mark
                && order.topic == output.topic
                && order.is_comparison() == job.is_comparison()
        })
    }

    fn order(&mut self, table: String, order: SweepOrder) {
        self.orders.push(order.clone());
        self.closing.insert(table, order);
        self.is_unstored = true;
    }
}

fn dotted(
    Job {
        table: (namespace, table),
        ..
    }: &Job,
) -> String {
    format!("{namespace}.{table}")
}

fn subject(table: &str) -> String {
    format!("remains of {table}")
}

#[cfg(test)]
pub(super) mod tests {
    use klamm_connect_api::SourceRecord;

    use super::super::tests::start;
    use super::*;
    use crate::engine::Method;

    fn job(is_requested: bool) -> Job {
        Job {
            table: ("d".to_owned(), "t".to_owned()),
            filter: None,
            after: Vec::new(),
            is_requested,
            method: Method::Resend,
        }
    }

    pub(in crate::engine::coverage) fn output() -> Output<'static> {
        Output {
            topic: "p.d.t".to_owned(),
            prefix: "p",
            table_field: "table",
            shows_rows: true,
            obstacle: None,
        }
    }

    fn orders(record: Option<&SourceRecord>) -> Vec<SweepOrder> {
        record.and_then(SweepOrder::of).unwrap_or_default()
    }

    #[tokio::test]
    async fn a_requested_snapshot_closes_a_gap_once_its_sweep_has_ended_also_after_a_restart() {
        let (first, _) = start(&[], None).await;
        assert!(
            !first.begin_closing(&job(true), output()),
            "there is no gap"
        );
        first.open_gap("d.t", "7", "it was truncated");
        first.open_lasting_gap("d.t", "8", "it has got a cascading foreign key");
        assert!(!first.begin_closing(&job(false), output()));
        assert!(!first.begin_closing(
            &Job {
                filter: Some("id > 5".to_owned()),
                ..job(true)
            },
            output()
        ));
        assert!(first.begin_closing(&job(true), output()));
        assert!(
            !first.begin_closing(&job(true), output()),
            "it has its mark"
        );
        first.end_closing(&job(true), &output());

        let (second, context) = start(&[], first.take_record()).await;
        let [sweep] = &orders(second.take_record().as_ref())[..] else {
            panic!("the sweep is ordered again")
        };
        assert_eq!(
            (sweep.step, context.gauges().gaps()),
            (SweepStep::Sweep, Some(2))
        );
        context.sweeps().add(SweepOutcome {
            id: sweep.id.clone(),
            problem: None,
        });
        let (_, restarted) = start(&[], second.take_record()).await;
        for messages in [
            context.warnings().messages(),
            restarted.warnings().messages(),
        ] {
            assert!(
                matches!(&messages[..], [only] if only.contains("cascading")),
                "{messages:?}"
            );
        }
    }

    #[cfg(any(feature = "postgres", feature = "mysql"))]
    #[tokio::test]
    async fn a_topic_without_its_start_keeps_only_the_gaps_that_may_have_lost_rows() {
        for (is_truncated, expected) in [(false, 0), (true, 2)] {
            let (first, _) = start(&[], None).await;
            first.note_changed_values("d.t", "7", &["active".to_owned()]);
            if is_truncated {
                first.open_gap("d.t", "8", "it was truncated");
            }
            assert!(first.begin_closing(&job(true), output()));
            first.end_closing(&job(true), &output());

            let (second, context) = start(&[], first.take_record()).await;
            let sweep = orders(second.take_record().as_ref()).remove(0);
            context.sweeps().add_with_lost_start(SweepOutcome {
                id: sweep.id,
                problem: Some("it no longer has its oldest records".to_owned()),
            });
            second.take_record();

            let messages = context.warnings().messages();
            assert_eq!(messages.len(), expected, "{messages:?}");
            assert_eq!(context.gauges().gaps(), Some(usize::from(is_truncated)));
        }
    }

    #[tokio::test]
    async fn a_comparison_waits_for_the_worker_and_is_not_continued_by_another_task() {
        let settings = [("database.copy", "shop")];
        let comparison = Job::whole(job(true).table, Method::Compare);
        let (first, context) = start(&settings, None).await;
        first.note_doubt("d.t", "7", "it was truncated");
        assert!(first.begin_closing(&comparison, output()));
        let mark = orders(first.take_record().as_ref()).remove(0);

        assert!(!first.may_read(&comparison));
        context.sweeps().add_ready(&mark.id);
        assert!(first.may_read(&comparison));

        first.end_closing(&comparison, &output());
        let (second, _) = start(&settings, first.take_record()).await;
        assert_eq!(orders(second.take_record().as_ref()), []);
        assert!(second.state().has_gap("d.t"));
    }

    #[tokio::test]
    async fn a_gap_behind_the_mark_ends_the_attempt() {
        let (coverage, context) = start(&[], None).await;
        coverage.open_gap("d.t", "7", "it was truncated");
        assert!(coverage.begin_closing(&job(true), output()));
        coverage.take_record();
        coverage.open_gap("d.t", "7", "the log is read again");
        coverage.end_closing(&job(true), &output());
        assert_eq!(
            (
                orders(coverage.take_record().as_ref()),
                context.gauges().gaps()
            ),
            (Vec::new(), Some(1))
        );
    }
}

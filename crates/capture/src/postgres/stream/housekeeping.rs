//! The stream's work beside its changes: stopped and new tables, signals, chunks and heartbeats.
//!
//! Each change of the identity or of the backlog goes into the batch as an offset, so it is stored in its order with
//! the records.

use std::time::Instant;

use klamm_connect_api::Error;

use super::changes::Changes;
use crate::engine::{Name, Signal, TopicSignal};
use crate::postgres::identity::Identity;
use crate::postgres::wire::pgoutput::{Relation, Row};
use crate::postgres::{hidden_columns, watch};

impl Changes<'_> {
    /// Halts the task before a change that cannot be sent, or stops its table if the settings say so.
    pub(crate) fn stop(&mut self, id: u32, name: &Name, error: Error) -> Result<(), Error> {
        self.capture.refuse(name, &error)?;
        self.tables.entry(id).or_default().is_stopped = true;
        self.store_pending_state()?;
        self.store_identity(|identity| identity.stop(name, &error));
        Ok(())
    }

    pub(crate) fn store_identity(&mut self, change: impl FnOnce(&mut Identity)) {
        let identity = &mut self.shared.lock().identity;
        change(identity);
        watch::warn_of_stopped(self.capture, identity);
        self.batch.push_gaps(self.capture);
        self.batch.push(self.capture.identity_record(identity));
    }

    /// Adds the snapshots of the tables that the watch has found. It must be called before the
    /// identity is stored, since the tables are no longer new after that. It also stores new gaps
    /// and newly hidden columns.
    pub(crate) fn store_pending_state(&mut self) -> Result<(), Error> {
        let rewrites = self.shared.lock().rewrites.record(self.capture);
        self.batch.push_gaps(self.capture);
        for record in rewrites
            .into_iter()
            .chain(self.shared.lock().hidden.record(self.capture))
        {
            self.batch.push(record);
        }

        let fresh = std::mem::take(&mut self.shared.lock().fresh);
        if !fresh.is_empty() {
            self.chunks
                .change_backlog(|backlog| watch::add_new(self.capture, backlog, &fresh))?;
            self.batch.push(self.chunks.record());
            self.store_identity(|_| {});
        }
        Ok(())
    }

    /// Notes the name that a table has in the stream.
    pub(crate) fn note_name(&mut self, id: u32, name: &Name) -> Result<(), Error> {
        let Some(transaction) = self.transaction else {
            return Ok(());
        };
        if self
            .shared
            .lock()
            .identity
            .note_name(id, name, transaction.commit_lsn)
        {
            self.store_pending_state()?;
            self.store_identity(|_| {});
        }
        Ok(())
    }

    /// Halts the task if the table's events would have a hidden column.
    pub(crate) async fn check_hidden(&mut self, relation: &Relation) -> Result<(), Error> {
        if !self.shared.lock().hidden.is_needed(self.capture) {
            return Ok(());
        }
        if let Some(transaction) = self.transaction {
            self.lookup.wait_for(transaction.id).await?;
        }

        let today = hidden_columns::layouts(
            self.lookup.connection().await?,
            self.capture,
            &[relation.id],
        )
        .await?;
        self.shared
            .lock()
            .hidden
            .check_streamed(self.capture, relation, today.first())?;

        if let Some(layout) = today.first()
            && layout.lacks_column_of(relation)
        {
            // A waiting chunk may have a hidden column under its new name. The table may have a new name too.
            self.chunks.reopen(&layout.name);
            // Only the log has the former name, so it is stored before the offset that passes this change.
            self.store_pending_state()?;
        }
        Ok(())
    }

    /// Obeys a row of the signal table.
    pub(crate) fn obey(&mut self, row: &Row) {
        self.obey_signal(row.text(0), Signal::parse(row.text(1), row.text(2)));
    }

    /// Obeys the signals that have arrived from their topic.
    pub(crate) fn obey_topic(&mut self) -> Result<(), Error> {
        while let Some(TopicSignal {
            id,
            signal,
            position,
        }) = self.chunks.signals.take()
        {
            self.chunks.change_backlog(|backlog| {
                backlog.pass_signal(position);
                Ok(())
            })?;
            if !self.obey_signal(&id, signal) {
                self.batch.push(self.chunks.record());
            }
        }
        Ok(())
    }

    /// Obeys a signal, and returns whether that succeeded. If so, the batch has the record of the
    /// backlog.
    fn obey_signal(&mut self, id: &str, signal: Result<Signal, Error>) -> bool {
        let captured = watch::captured(self.capture, &self.shared.lock().identity);
        let mut requested = Vec::new();
        let obeyed = signal.and_then(|signal| {
            self.chunks.change_backlog(|backlog| {
                backlog.obey(signal, &captured)?;
                requested = backlog.whole_tables();
                Ok(())
            })
        });

        match obeyed.and_then(|()| self.store_pending_state()) {
            Ok(()) => self.batch.push(self.chunks.record()),
            Err(error) => {
                self.capture.warnings.set(
                    "signal",
                    &format!("the signal {id:.100} was ignored: {error}"),
                );
                return false;
            }
        }

        self.resume_tables(&requested);
        true
    }

    /// Adds the snapshots that a copy needs.
    pub(crate) fn follow_plan(&mut self) -> Result<(), Error> {
        let jobs = self
            .capture
            .common
            .coverage
            .plan(self.chunks.backlog(), Instant::now());
        if jobs.is_empty() {
            return Ok(());
        }

        let whole = jobs.iter().filter(|job| job.filter.is_none());
        let whole = Vec::from_iter(whole.map(|job| job.table.clone()));
        self.chunks.change_backlog(|backlog| {
            backlog.add_planned(jobs);
            Ok(())
        })?;
        self.store_pending_state()?;
        self.batch.push(self.chunks.record());
        self.resume_tables(&whole);
        Ok(())
    }

    /// Resumes those of these tables that are stopped. The batch must have the jobs that read them.
    fn resume_tables(&mut self, requested: &[Name]) {
        let capture = self.capture;
        self.store_identity(|identity| capture.resume_tables(identity, requested));
        for followed in self.tables.values_mut() {
            if let Some(table) = &followed.table
                && requested.contains(&table.relation.name)
            {
                followed.is_stopped = false;
            }
        }
    }

    /// Returns when the next chunk is to be read, if there is one.
    pub(crate) fn chunk_due(&self) -> Option<Instant> {
        if self.transaction.is_some() {
            return None;
        }
        self.chunks.due()
    }

    pub(crate) async fn read_chunk(&mut self) {
        Box::pin(self.chunks.read(&mut self.lookup, self.shared)).await;
    }

    /// Sends the waiting chunk if the stream, which has all transactions before `received_lsn`, has passed it.
    pub(crate) fn close_window(&mut self, received_lsn: i64) {
        if self.transaction.is_none() {
            self.chunks.close(received_lsn, &mut self.batch);
        }
    }

    /// Sends a heartbeat, and runs the heartbeat's statement. A heartbeat needs no offset, since
    /// the slot advances without it.
    pub(crate) async fn beat(&mut self) {
        const SUBJECT: &str = "heartbeat";
        let capture = self.capture;
        self.batch.push(capture.common.heartbeat());
        let Some(statement) = &capture.common.heartbeat_statement else {
            return;
        };
        match self.lookup.run_briefly(statement).await {
            Ok(()) => capture.warnings.clear(SUBJECT),
            Err(error) => capture
                .warnings
                .set(SUBJECT, &format!("heartbeat.action.query failed: {error}")),
        }
    }
}

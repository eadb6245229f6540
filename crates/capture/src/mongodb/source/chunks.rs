//! Snapshots on request, which are read in chunks between the stream's batches.
//!
//! A chunk is read at a time no earlier than the stream's position, so it overwrites no change that was sent. The
//! stream may then bring changes that the chunk already has, and ends at the same state.
//!
//! The backlog has one job for each snapshot, and `advance(None)` ends the current job. The coverage tracks gaps, which
//! are changes that a topic lacks. For the source of `klamm database copy` (`is_copy`), it also plans snapshots within
//! a budget of rows. `send` stores the backlog, the gaps and the position after its records, even if there are none.

use base64::prelude::{BASE64_STANDARD, Engine};
use bson::raw::cstr;
use bson::{RawBsonRef, RawDocument, rawdoc};
use klamm_connect_api::Error;
use tokio::time::Instant;

use super::events::Change;
use super::{Task, copy};
use crate::engine::{CatalogEntry, Job, Name, Signal, TopicSignal};
use crate::limits::{MONGODB_CHUNKS_TIME, MONGODB_COPY_LIST_INTERVAL};
use crate::mongodb::extended_json;
use crate::mongodb::failure::{Failure, INVALID_OPTIONS};
use crate::mongodb::server::Primary;

const PROGRESS: &str = "snapshots";

impl Task<'_> {
    /// Obeys `snapshot.request.id`. With `is_covered`, the first copy has just read all collections.
    pub(super) async fn obey_settings(
        &mut self,
        primary: &mut Primary,
        is_covered: bool,
    ) -> Result<(), Failure> {
        if !self.source.requests.conditions.is_empty() {
            let reason =
                "a snapshot of MongoDB cannot have conditions; remove snapshot.request.conditions";
            return Err(Error::config(reason).into());
        }

        let captured = self.captured(primary).await?;
        match self.backlog.obey_settings(&self.source.requests, &captured) {
            Ok(()) if is_covered => self.backlog.clear(),
            Ok(()) => {}
            Err(error) => self.warnings.set(
                "request",
                &format!("snapshot.request.tables is ignored: {error}"),
            ),
        }
        Ok(())
    }

    /// Obeys a new document of the signal collection. Its `data` is a document, or JSON as text.
    pub(super) async fn obey_document(
        &mut self,
        primary: &mut Primary,
        document: &RawDocument,
    ) -> Result<(), Failure> {
        let text = |value: Option<RawBsonRef<'_>>| match value {
            None | Some(RawBsonRef::Null) => Ok(String::new()),
            Some(RawBsonRef::String(text)) => Ok(text.to_owned()),
            Some(other) => extended_json::write(other),
        };

        let kind = document.get_str("type").unwrap_or_default();
        let signal = text(document.get("data")?).and_then(|data| Signal::parse(kind, &data));
        let id = text(document.get("_id")?).unwrap_or_default();
        let captured = self.captured(primary).await?;
        self.obey(&id, signal, &captured);
        Ok(())
    }

    /// Obeys the signals from the topic, and reads chunks for a while.
    pub(super) async fn advance_chunks(&mut self, primary: &mut Primary) -> Result<(), Failure> {
        // The collections are listed first, so that a failed connection loses no signal that was taken.
        if self.signals.has_any() {
            let captured = self.captured(primary).await?;
            while let Some(TopicSignal {
                id,
                signal,
                position,
            }) = self.signals.take()
            {
                self.obey(&id, signal, &captured);
                self.backlog.pass_signal(position);
            }
        }

        let coverage = &self.source.coverage;
        if coverage.is_plan_due() {
            self.follow_plan(primary).await?;
        }

        let began = Instant::now();
        while began.elapsed() < MONGODB_CHUNKS_TIME
            && let Some(job) = self.backlog.current().cloned()
        {
            if !coverage.may_read(&job) {
                // A job behind this one may need no budget.
                self.backlog.postpone();
                break;
            }

            // A new stream's position is one step ahead of a quiet server, which refuses to read at that time until its
            // next write. A later call tries again.
            let is_at_start = self.position.reached() == Some(self.position.start());
            match self.read_chunk(primary, &job).await {
                Err(failure) if is_at_start && failure.is(INVALID_OPTIONS) => break,
                read => read?,
            }
        }

        if self.backlog != self.sent_backlog {
            self.send(Vec::new()).await?;
        }

        // A copy shows its progress in the states of its tables instead.
        match self.backlog.jobs().find(|_| !coverage.is_copy()) {
            Some(Job {
                table: (database, collection),
                ..
            }) => {
                let state = if self.backlog.current().is_some() {
                    "is under way"
                } else {
                    "is paused"
                };
                self.warnings.set(
                    PROGRESS,
                    &format!("a snapshot of {database}.{collection} {state}"),
                );
            }
            None => self.warnings.clear(PROGRESS),
        }
        Ok(())
    }

    /// Tells a copy its collections if that is due, and adds the snapshots that it needs.
    async fn follow_plan(&mut self, primary: &mut Primary) -> Result<(), Failure> {
        let coverage = &self.source.coverage;
        let now = Instant::now().into_std();
        if now >= self.list_due {
            let names = self.captured(primary).await?;
            coverage.note_tables(
                names
                    .into_iter()
                    .map(|name| (name, CatalogEntry::default())),
            );
            self.list_due = now + MONGODB_COPY_LIST_INTERVAL;
        }

        let jobs = coverage.plan(&self.backlog, now);
        self.backlog.add_planned(jobs);
        Ok(())
    }

    fn obey(&mut self, id: &str, signal: Result<Signal, Error>, captured: &[Name]) {
        let obeyed = signal.and_then(|signal| match &signal {
            Signal::Execute { filters, .. } if !filters.is_empty() => {
                Err(Error::data("a snapshot of MongoDB cannot have conditions"))
            }
            _ => self.backlog.obey(signal, captured),
        });
        if let Err(error) = obeyed {
            self.warnings.set(
                "signal",
                &format!("the signal {id:.100} is ignored: {error}"),
            );
        }
    }

    async fn captured(&self, primary: &mut Primary) -> Result<Vec<Name>, Failure> {
        let listed = copy::list(self.source, &mut primary.connection).await?;
        Ok(listed
            .into_iter()
            .filter(|collection| collection.has_stream)
            .map(|collection| (collection.database, collection.name))
            .collect())
    }

    /// Sends the job's next chunk. A chunk without a new document ends the job.
    async fn read_chunk(&mut self, primary: &mut Primary, job: &Job) -> Result<(), Failure> {
        let (database, collection) = &job.table;
        let namespace = (database.as_str(), collection.as_str());
        // Such a job reads no documents, and only tells a copy's sinks the form of the collection's records.
        if job.is_description() {
            let definition = self.events.definition_record(job)?;
            self.backlog.advance(None);
            return Ok(self.send(Vec::from_iter(definition)).await?);
        }
        // Conditions are refused here, so only a job from Debezium's offset can have one.
        if job.filter.is_some() {
            let reason =
                "its snapshot was given up, since it has a condition that Debezium was given";
            self.source
                .coverage
                .open_gap_now(&format!("{database}.{collection}"), reason);
        }
        if job.filter.is_some() || !self.events.includes(namespace)? {
            self.backlog.advance(None);
            return Ok(());
        }

        // A snapshot that closes gaps has the worker mark the topic's end before its first chunk. After `end_closing`,
        // the worker deletes the keys without a record after that mark.
        if self
            .source
            .coverage
            .begin_closing(job, self.source.output(namespace))
        {
            self.send(Vec::new()).await?;
            // A comparison reads its first chunk once the worker is ready for it.
            if !self.source.coverage.may_read(job) {
                return Ok(());
            }
        }

        // A copy's status shows the expected number of documents.
        self.estimate(primary, &job.table).await?;
        let time = self
            .position
            .reached()
            .ok_or_else(|| Error::new("the resume token has no timestamp"))?;
        let last = job
            .after
            .first()
            .map(|(_, text)| copy::decode_id(text))
            .transpose()?;
        // The lower bound is inclusive, so the last document of the previous chunk comes again.
        let limit = self.source.requests.chunk_rows + usize::from(last.is_some());
        let mut find = rawdoc! {
            "find": collection.as_str(),
            "sort": { "_id": 1 },
            "hint": { "_id": 1 },
            "limit": limit as i64,
            "batchSize": limit as i64,
            "readConcern": { "level": "majority", "afterClusterTime": time },
        };
        if let Some(last) = &last {
            // Unlike `$gt`, a bound of the hinted index also passes the ids of other types.
            find.append(cstr!("min"), last);
        }

        // A reply ends at 16 MiB, so the first may have only the repeated document.
        let mut records = Vec::new();
        let mut newest = None;
        let mut next = Some(primary.connection.first(database, find).await?);
        while let Some(batch) = next.take() {
            for document in batch.documents()? {
                let id = copy::only_id(document)?;
                if last.as_ref() != Some(&id) {
                    self.events.add(
                        &Change::read(namespace, time, document, /* is_in_chunk */ true),
                        &mut records,
                    )?;
                    newest = Some(id);
                }
            }
            match newest {
                Some(_) => primary.connection.close(batch).await?,
                None => next = primary.connection.next(batch, /* waits */ false).await?,
            }
        }

        job.offer(&mut records);

        // The position gets an oplog entry that is no older than this chunk, to detect a later restore from a backup.
        self.position.note_history(primary).await?;
        if newest.is_none() {
            records.extend(self.events.definition_record(job)?);
            self.source
                .coverage
                .end_closing(job, &self.source.output(namespace));
        }
        self.backlog.advance(
            newest.map(|id| vec![("_id".to_owned(), BASE64_STANDARD.encode(id.as_bytes()))]),
        );
        Ok(self.send(records).await?)
    }
}

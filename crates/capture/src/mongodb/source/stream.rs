//! Follows the change stream.
//!
//! A `primary` without a `replica_set` is a mongos, the router of a sharded cluster.

use bson::raw::cstr;
use bson::{RawArrayBuf, RawBson, RawDocument, RawDocumentBuf, rawdoc};
use klamm_connect_api::{Error, SourceRecord};
use tokio::time::Instant;

use super::events::Change;
use super::history::halt;
use super::position::{Position, malformed};
use super::{Form, LOOK_UP, Source, Task, shards};
use crate::limits::{MONGODB_EVENT_BYTES_MAX, MONGODB_IDLE_INTERVAL, MONGODB_LIST_INTERVAL};
use crate::mongodb::connection::{Batch, integer};
use crate::mongodb::extended_json;
use crate::mongodb::failure::Failure;
use crate::mongodb::server::{Primary, is_writable};

/// MongoDB 7.0, which splits events beyond 16 MiB.
const WIRE_VERSION_SPLITS: i64 = 21;

/// Opens the stream after the position, or at the present for a new one. `filter` is a stage that leaves events out.
/// The first batch is empty.
pub(super) async fn open(
    source: &Source,
    primary: &mut Primary,
    position: &Position,
    filter: Option<RawDocumentBuf>,
) -> Result<Batch, Failure> {
    let mut options = RawDocumentBuf::new();
    if let Some(mode) = source.full_document {
        options.append(cstr!("fullDocument"), mode);
    }
    if source.has_pre_images {
        // With `required`, an excluded collection without images could end the stream.
        options.append(cstr!("fullDocumentBeforeChange"), "whenAvailable");
    }
    if source.database.is_none() {
        options.append(cstr!("allChangesForCluster"), true);
    }
    if let Some(token) = &position.resume_token {
        let token = extended_json::read(token)
            .ok()
            .and_then(|token| RawBson::try_from(token).ok());
        options.append(cstr!("startAfter"), token.ok_or_else(malformed)?);
    } else if !position.is_new() {
        options.append(cstr!("startAtOperationTime"), position.start());
    }

    // Only the events of the Java connectors list an update's changed fields. Klamm's own do not need them.
    let unset = source
        .form
        .is_own()
        .then(|| rawdoc! { "$unset": "updateDescription" });
    let stages = [Some(rawdoc! { "$changeStream": options }), filter, unset]
        .into_iter()
        .flatten();
    let mut stages = RawArrayBuf::from_iter(stages);
    if primary.wire_version >= WIRE_VERSION_SPLITS {
        stages.push(rawdoc! { "$changeStreamSplitLargeEvent": {} });
    }

    // A stream of the whole deployment has to be opened on the database `admin`.
    let command = rawdoc! { "aggregate": 1, "pipeline": stages, "cursor": { "batchSize": 0 } };
    primary
        .connection
        .first(source.database.as_deref().unwrap_or("admin"), command)
        .await
}

impl Task<'_> {
    /// Follows the stream. Returns when the server ends it, which it does after its database was
    /// dropped.
    pub(super) async fn stream(&mut self, primary: &mut Primary) -> Result<(), Failure> {
        let mut last = self.open_filtered(primary).await?;
        // The fragments of a split event may span several batches.
        let mut fragments = RawDocumentBuf::new();
        let mut sent_at = Instant::now();
        let mut list_due = Instant::now() + MONGODB_LIST_INTERVAL;

        let waits_for_events = true;
        while let Some(batch) = primary.connection.next(last, waits_for_events).await? {
            let events = batch.documents()?;
            // A deposed primary keeps its cursors, and may be cut off from all further changes.
            if events.is_empty()
                && !is_writable(
                    &primary
                        .connection
                        .run("admin", rawdoc! { "hello": 1 })
                        .await?,
                )
            {
                return Err(Error::retriable(format!(
                    "{} is no longer the primary",
                    primary.connection.name
                ))
                .into());
            }

            // The position names the oplog's newest entry, by which a later connection detects a restored server.
            self.position.note_history(primary).await?;
            let mut records = Vec::new();
            let outcome = self
                .take_batch(
                    primary,
                    &events,
                    batch.resume_token(),
                    &mut fragments,
                    &mut records,
                )
                .await;

            // If the gaps have changed, their record makes the batch worth sending.
            records.extend(self.source.coverage.take_record());
            // The position of an idle stream is stored too, or it would drop out of the oplog.
            if !records.is_empty() || sent_at.elapsed() >= MONGODB_IDLE_INTERVAL {
                self.send(records).await?;
                sent_at = Instant::now();
            }
            // An error is returned only now, after the records before it were sent.
            outcome?;

            self.failures = 0;
            if let Some(reached) = self.position.reached() {
                self.source
                    .coverage
                    .set_read_until(i64::from(reached.time) * 1000);
            }
            // Incremental snapshots are read between two batches of the stream.
            Box::pin(self.advance_chunks(primary)).await?;
            // The stream does not report new views and time series, which cannot be captured.
            if Instant::now() >= list_due {
                list_due = Box::pin(self.warn_of_streamless(primary)).await?;
            }

            last = batch;
            // After many events of excluded collections, a new stream gets a filter with their names.
            if fragments.is_empty() && self.unwanted.is_worth_a_new_stream() {
                primary.connection.close(last).await?;
                last = self.open_filtered(primary).await?;
            }
        }
        Ok(())
    }

    async fn open_filtered(&mut self, primary: &mut Primary) -> Result<Batch, Failure> {
        let filter = self.unwanted.take_stage(&self.position);
        open(self.source, primary, &self.position, filter).await
    }

    /// Adds the records of a batch, whose own resume token is `end`. It moves the position past the events that it
    /// has handled, also if a later one fails.
    async fn take_batch(
        &mut self,
        primary: &mut Primary,
        events: &[&RawDocument],
        end: Option<&RawDocument>,
        fragments: &mut RawDocumentBuf,
        records: &mut Vec<SourceRecord>,
    ) -> Result<(), Failure> {
        let mut done = None;
        // The block catches an error, so that the position below is still moved.
        let taking = async {
            for event in events {
                if let Ok(split) = event.get_document("splitEvent") {
                    join(fragments, event)?;
                    if integer(split, "fragment") != integer(split, "of") {
                        continue;
                    }
                    let whole = std::mem::take(fragments);
                    self.take(primary, &whole, records).await?;
                } else {
                    self.take(primary, event, records).await?;
                }
                done = Some(event.get_document("_id")?);
            }
            Ok::<_, Failure>(())
        };
        let outcome = taking.await;

        // The batch's own token counts only if all its events were handled, and none is left in
        // fragments.
        let is_complete = outcome.is_ok() && fragments.is_empty();
        let token = if is_complete { end.or(done) } else { done };
        if let Some(token) = token {
            self.position.resume_token = Some(extended_json::write(token.into())?);
        }
        outcome
    }

    /// Adds the records of one whole event.
    async fn take(
        &mut self,
        primary: &mut Primary,
        event: &RawDocument,
        records: &mut Vec<SourceRecord>,
    ) -> Result<(), Failure> {
        let op = match event.get_str("operationType")? {
            "insert" => "c",
            "update" | "replace" => "u",
            "delete" => "d",
            // Each collection of a dropped database has had its own event.
            "dropDatabase" | "invalidate" => return Ok(()),
            kind => return self.take_loss(kind, event, records),
        };

        let namespace = namespace(event, "ns")?;
        let [before, after] =
            ["fullDocumentBeforeChange", "fullDocument"].map(|name| event.get_document(name).ok());
        // An insert into the signal collection is a command, such as a request for a snapshot.
        let is_signal = op == "c"
            && self
                .source
                .requests
                .is_signal_table(namespace.0, namespace.1);
        if let Some(signal) = after
            && is_signal
        {
            Box::pin(self.obey_document(primary, signal)).await?;
        }

        if !self.events.includes(namespace)? {
            // The collection is noted for the filter of the next stream.
            return Ok(self
                .unwanted
                .add(self.source, namespace, event.as_bytes().len())?);
        }

        let mut looked_up = None;
        if primary.replica_set.is_none() {
            let mongos = &mut primary.connection;
            // A document that moves to another shard has a delete and an insert, in any order. With one record key
            // the delete could win, so it is dropped. The keys of MongoDB's own connector have the shard key, so it
            // keeps both.
            let is_keyed_by_id = !matches!(self.source.form, Form::Vendor(_));
            if op == "d"
                && is_keyed_by_id
                && Box::pin(shards::is_move(mongos, namespace, event)).await?
            {
                return Ok(());
            }
            // The server has looked under the old shard key, which may have changed. This looks by `_id` alone.
            if op == "u" && after.is_none() && self.source.full_document == Some(LOOK_UP) {
                looked_up = Box::pin(shards::look_up(mongos, namespace, event)).await?;
            }
        }

        let after = after.or(looked_up.as_deref());
        let name = || format!("{}.{}", namespace.0, namespace.1);
        // The document is gone by now, so its delete or its collection's drop follows, and the update is skipped. The
        // Java connectors send it anyway.
        if op == "u" && after.is_none() && !self.source.has_post_images && self.source.form.is_own()
        {
            return Ok(());
        }
        if op == "u" && after.is_none() && self.source.has_post_images {
            return Err(Error::halt(format!(
                "an update of {} has no post-image, since changeStreamPreAndPostImages was off or the image has expired; \
                 set capture.mode.full.update.type=lookup to continue",
                name()
            ))
            .into());
        }

        if op != "c" && before.is_none() && self.source.has_pre_images {
            let message = format!(
                "changes of {} lack their pre-images; turn on changeStreamPreAndPostImages",
                name()
            );
            self.warnings.set(&format!("{} images", name()), &message);
        }

        let time = event.get_timestamp("clusterTime")?;
        let key = event.get_document("documentKey")?;
        let change = Change {
            op,
            namespace,
            time,
            key,
            before,
            after,
            event: Some(event),
            is_in_chunk: false,
        };
        Ok(self.events.add(&change, records)?)
    }

    /// Handles a drop or a rename, which changes documents without any event for them.
    fn take_loss(
        &mut self,
        kind: &str,
        event: &RawDocument,
        records: &mut Vec<SourceRecord>,
    ) -> Result<(), Failure> {
        let from = namespace(event, "ns")?;
        let to = namespace(event, "to").ok();
        let mut is_concerned = self.events.includes(from)?;
        if !is_concerned && let Some(to) = to {
            is_concerned = self.events.includes(to)?;
        }
        if !is_concerned {
            return Ok(());
        }

        let name = format!("{}.{}", from.0, from.1);
        let problem = match (kind, to) {
            ("drop", _) => format!("{name} was dropped, and its documents get no delete events"),
            ("rename", Some(to)) => {
                format!(
                    "{name} was renamed to {}.{}, and no change events are sent for the rename",
                    to.0, to.1
                )
            }
            _ => format!("{name} had a change of the unknown type {kind}"),
        };
        if self.source.halts_on_drop {
            return Err(halt(&format!(
                "{problem}. To continue anyway, set collection.drop.behavior=warn"
            ))
            .into());
        }

        let time = event.get_timestamp("clusterTime")?;
        if matches!(self.source.form, Form::Vendor(_)) {
            // MongoDB's own connector publishes these events too. Its record is made from `event`, and `op` only has
            // to differ from that of a document's change.
            let is_in_chunk = false;
            let change = Change {
                op: "t",
                after: None,
                event: Some(event),
                ..Change::read(from, time, event, is_in_chunk)
            };
            self.events.add(&change, records)?;
        }

        let place = time.to_string();
        for (database, collection) in [Some(from), to].into_iter().flatten() {
            if self.events.includes((database, collection))? {
                self.source.coverage.note_doubt(
                    &format!("{database}.{collection}"),
                    &place,
                    &problem,
                );
            }
        }
        Ok(())
    }
}

fn namespace<'e>(event: &'e RawDocument, field: &str) -> Result<(&'e str, &'e str), Failure> {
    let namespace = event.get_document(field)?;
    Ok((namespace.get_str("db")?, namespace.get_str("coll")?))
}

/// Adds the fields of a fragment to those of its event.
fn join(event: &mut RawDocumentBuf, fragment: &RawDocument) -> Result<(), Failure> {
    if event.as_bytes().len() + fragment.as_bytes().len() > MONGODB_EVENT_BYTES_MAX {
        return Err(Error::new(
            "MongoDB sent a change event that exceeds the maximum document size",
        )
        .into());
    }
    for field in fragment {
        let (name, value) = field?;
        event.append(name, value);
    }
    Ok(())
}

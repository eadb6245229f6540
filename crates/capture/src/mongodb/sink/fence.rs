//! Keeps a batch that was given up from overwriting a newer one.
//!
//! Each partition has a document that every transaction for it changes, so two of them never
//! overlap. The document has the last writer, the next offset and a count of the writes. A task may
//! go back before that offset only if no other task has written since it started. Such a task
//! repeats everything from there on, while one that was paused and replaced would leave old
//! documents. No record is ever skipped, so offsets may be reset at will.

use std::collections::{BTreeMap, HashMap};

use bson::{RawArrayBuf, RawDocumentBuf, rawdoc};
use klamm_connect_api::{Error, SinkRecord};

use super::transaction::{Session, Transaction};
use crate::mongodb::FENCES;
use crate::mongodb::connection::{Connection, documents};
use crate::mongodb::failure::Failure;

pub(super) struct Fences {
    connector: String,
    /// The counts of writes when the task started, by the id of the fence.
    at_start: HashMap<String, i64>,
}

impl Fences {
    pub(super) fn new(connector: String) -> Self {
        Self {
            connector,
            at_start: HashMap::new(),
        }
    }

    /// Must be called before the task gets its first record.
    pub(super) async fn read(
        &mut self,
        connection: &mut Connection,
        database: &str,
    ) -> Result<(), Failure> {
        let find = rawdoc! { "find": FENCES, "filter": { "connector": self.connector.as_str() } };
        for fence in connection.all(database, find).await? {
            self.at_start
                .insert(fence.get_str("_id")?.to_owned(), fence.get_i64("writes")?);
        }
        Ok(())
    }

    /// Fails if another task has overtaken this one, and otherwise moves the fences past the records.
    pub(super) async fn pass(
        &self,
        transaction: &mut Transaction<'_>,
        records: &[SinkRecord],
    ) -> Result<(), Failure> {
        let spans = self.spans(records);
        let own = transaction.session.id.clone();
        let reply = transaction.run(find(&spans)).await?;

        // `find` asks for all fences in one batch. A partition without a fence has had no writer.
        for fence in documents(reply.get_document("cursor")?, "firstBatch")? {
            let id = fence.get_str("_id")?;
            // The last writer is another task, and it has written since this one started.
            let is_taken = fence.get_binary("writer")?.bytes != own.bytes
                && self.at_start.get(id) != Some(&fence.get_i64("writes")?);
            let next = fence.get_i64("next")?;
            if is_taken && spans.get(id).is_some_and(|(first, _)| *first < next) {
                return Err(Error::new(format!(
                    "another task has written {id} up to offset {next} since this one started, so this task must \
                     restart"
                ))
                .into());
            }
        }

        // In MongoDB's update statements, `q` is the filter and `u` the change.
        let update = |(id, (_, next)): (&String, &(i64, i64))| {
            rawdoc! {
                "q": { "_id": id.as_str() },
                "u": {
                    "$set": { "connector": self.connector.as_str(), "writer": own.clone(), "next": *next },
                    "$inc": { "writes": 1_i64 },
                },
                "upsert": true,
            }
        };
        let updates: RawArrayBuf = spans.iter().map(update).collect();
        transaction
            .run(rawdoc! { "update": FENCES, "updates": updates })
            .await
            .map(drop)
    }

    /// Aborts the open transactions of earlier writers. That of a killed worker would hold its fences for a minute.
    pub(super) async fn end_predecessors(
        &self,
        connection: &mut Connection,
        database: &str,
        own: &Session,
        records: &[SinkRecord],
    ) -> Result<(), Failure> {
        for fence in connection.all(database, find(&self.spans(records))).await? {
            let writer = fence.get_binary("writer")?.to_binary();
            if writer != own.id {
                connection
                    .run("admin", rawdoc! { "killSessions": [{ "id": writer }] })
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns the first offset and the one after the last, by the id of the fence.
    fn spans(&self, records: &[SinkRecord]) -> BTreeMap<String, (i64, i64)> {
        let mut spans = BTreeMap::new();
        for run in records.chunk_by(|left, right| left.origin() == right.origin()) {
            let first = &run[0];
            let last = &run[run.len() - 1];
            let id = format!(
                "{}/{}/{}",
                self.connector, first.original_topic, first.original_partition
            );
            let (_, next) = spans.entry(id).or_insert((first.offset, 0));
            *next = last.offset + 1;
        }
        spans
    }
}

fn find(spans: &BTreeMap<String, (i64, i64)>) -> RawDocumentBuf {
    let ids: RawArrayBuf = spans.keys().map(String::as_str).collect();
    rawdoc! { "find": FENCES, "filter": { "_id": { "$in": ids } }, "batchSize": spans.len() as i64, "singleBatch": true }
}

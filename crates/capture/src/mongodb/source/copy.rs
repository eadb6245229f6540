//! Copies the existing documents: collections by name, documents by `_id`, all as they were at one time.
//!
//! A copy that is interrupted, or outlasts the server's window for snapshots, continues after its last `_id` at
//! a later time. The stream still starts at the first time, so it replays older changes of these documents and
//! ends at their present state. Collections that the lists include later are copied in the same way.
//!
//! The lists are the settings that include and exclude databases and collections. The position is the connector's
//! offset. Its `copied` has the lists of the last complete copy, and its `copying` those of the running one. `send`
//! stores the position after its records, even if there are none.

use base64::prelude::{BASE64_STANDARD, Engine};
use bson::raw::cstr;
use bson::{RawDocument, RawDocumentBuf, Timestamp, rawdoc};
use klamm_connect_api::Error;
use tokio::time::Instant;

use super::events::Change;
use super::position::malformed;
use super::selection::Collections;
use super::{Source, Task};
use crate::engine::Name;
use crate::limits::{BATCH_RECORDS, MONGODB_LIST_INTERVAL, MONGODB_LIST_PAUSE_FACTOR};
use crate::mongodb::connection::{Connection, documents};
use crate::mongodb::failure::Failure;
use crate::mongodb::server::Primary;

/// A collection that the settings include.
pub(super) struct IncludedCollection {
    pub(super) database: String,
    pub(super) name: String,
    /// Views and time series have no change streams.
    pub(super) has_stream: bool,
    /// Whether the server keeps the documents before and after each change.
    pub(super) has_images: bool,
}

impl IncludedCollection {
    pub(super) fn full_name(&self) -> String {
        format!("{}.{}", self.database, self.name)
    }

    pub(super) fn not_captured(&self) -> String {
        format!(
            "{} is a view or a time series, which has no change stream, so it is not captured",
            self.full_name()
        )
    }
}

/// Returns the databases that the stream watches.
pub(super) async fn databases(
    source: &Source,
    connection: &mut Connection,
) -> Result<Vec<String>, Failure> {
    let mut databases = Vec::from_iter(source.database.clone());
    if databases.is_empty() {
        let reply = connection
            .run("admin", rawdoc! { "listDatabases": 1, "nameOnly": true })
            .await?;
        for database in documents(&reply, "databases")? {
            databases.push(database.get_str("name")?.to_owned());
        }
    }
    Ok(databases)
}

/// Returns the included collections in the order of their full names.
pub(super) async fn list(
    source: &Source,
    connection: &mut Connection,
) -> Result<Vec<IncludedCollection>, Failure> {
    let mut listed = Vec::new();
    for database in databases(source, connection).await? {
        if !source.collections.includes_database(&database)? {
            continue;
        }
        for collection in connection
            .all(&database, rawdoc! { "listCollections": 1 })
            .await?
        {
            let name = collection.get_str("name")?.to_owned();
            let images = collection
                .get_document("options")?
                .get_document("changeStreamPreAndPostImages");
            let has_images = images
                .and_then(|images| images.get_bool("enabled"))
                .unwrap_or(false);
            let has_stream = collection.get_str("type")? == "collection";
            if source.collections.includes(&database, &name)? {
                listed.push(IncludedCollection {
                    database: database.clone(),
                    name,
                    has_stream,
                    has_images,
                });
            }
        }
    }

    listed.sort_by_key(IncludedCollection::full_name);
    Ok(listed)
}

impl Task<'_> {
    /// Copies the included collections that have no complete copy.
    pub(super) async fn copy(
        &mut self,
        primary: &mut Primary,
        time: Timestamp,
    ) -> Result<(), Failure> {
        let lists = Some(self.source.collections.lists.clone());
        let copied = self
            .position
            .copied
            .as_deref()
            .map(Collections::from_lists)
            .transpose()?;
        // An interrupted copy continues only with the same lists, since others may include an earlier collection.
        let is_new_copy = self.position.copying != lists;
        if is_new_copy {
            self.position.copying_collection = None;
            self.position.copying_id = None;
            self.position.copying.clone_from(&lists);
        }

        let listed = list(self.source, &mut primary.connection).await?;
        // The status shows the collections of the first copy.
        if self.position.copied.is_none() {
            let captured = listed.iter().filter(|collection| collection.has_stream);
            let names =
                captured.map(|collection| (collection.database.clone(), collection.name.clone()));
            self.source
                .coverage
                .note_first_snapshot(names, /* done */ 0);
        }

        for collection in listed.iter().filter(|collection| collection.has_stream) {
            // A collection that is included again may have lost documents while it was left out.
            if let Some(copied) = &copied
                && is_new_copy
                && !copied.includes(&collection.database, &collection.name)?
            {
                self.source.coverage.note_inclusion(&collection.full_name());
            }
            // Only the error counts: two collections with one topic halt the task before either is copied.
            self.events
                .includes((&collection.database, &collection.name))?;
        }

        for collection in listed {
            let name = collection.full_name();
            let is_old = copied.as_ref().map_or(Ok(false), |copied| {
                copied.includes(&collection.database, &collection.name)
            })?;
            let is_done = self
                .position
                .copying_collection
                .as_ref()
                .is_some_and(|running| name < *running);
            // `takes_copy` is `snapshot.mode=initial`.
            if !collection.has_stream {
                self.warnings.set(&name, &collection.not_captured());
            } else if self.source.takes_copy && !is_old && !is_done {
                tracing::info!(target: "klamm_connectors::mongodb::source::copy", "copying the documents of {name}");
                let table = (collection.database.clone(), collection.name.clone());
                self.estimate(primary, &table).await?;
                self.copy_collection(primary, &collection, time).await?;
            }
        }

        let position = &mut self.position;
        position.copying = None;
        position.copying_collection = None;
        position.copying_id = None;
        position.copied = lists;
        Ok(self.send(Vec::new()).await?)
    }

    /// Warns of the views and time series, whose creation the stream does not report. Returns when
    /// to check again.
    pub(super) async fn warn_of_streamless(
        &self,
        primary: &mut Primary,
    ) -> Result<Instant, Failure> {
        let began = Instant::now();
        for collection in list(self.source, &mut primary.connection)
            .await?
            .iter()
            .filter(|collection| !collection.has_stream)
        {
            self.warnings
                .set(&collection.full_name(), &collection.not_captured());
        }
        Ok(began + MONGODB_LIST_INTERVAL.max(began.elapsed() * MONGODB_LIST_PAUSE_FACTOR))
    }

    /// Gives a copy's status the server's estimate of a collection's documents, unless it has that.
    pub(super) async fn estimate(&self, primary: &mut Primary, name: &Name) -> Result<(), Failure> {
        let coverage = &self.source.coverage;
        if coverage.lacks_estimate(name) {
            let reply = primary
                .connection
                .run(&name.0, rawdoc! { "count": name.1.as_str() })
                .await?;
            let count = reply
                .get_i64("n")
                .or_else(|_| reply.get_i32("n").map(i64::from));
            coverage.note_estimate(name, count.unwrap_or(0).unsigned_abs());
        }
        Ok(())
    }

    /// Sends a collection's documents as they were at `time`, from the stored `_id` on if that is of this collection.
    async fn copy_collection(
        &mut self,
        primary: &mut Primary,
        collection: &IncludedCollection,
        time: Timestamp,
    ) -> Result<(), Failure> {
        let name = Some(collection.full_name());
        let last = if self.position.copying_collection == name {
            self.position.copying_id.as_deref()
        } else {
            None
        };
        let mut last = last.map(decode_id).transpose()?;

        let mut find = rawdoc! {
            "find": collection.name.as_str(),
            "sort": { "_id": 1 },
            "hint": { "_id": 1 },
            "batchSize": BATCH_RECORDS as i32,
            "readConcern": { "level": "snapshot", "atClusterTime": time },
        };
        if let Some(last) = &last {
            // Unlike `$gt`, a bound of the index also passes the ids of other types.
            find.append(cstr!("min"), last);
        }

        let mut next = Some(primary.connection.first(&collection.database, find).await?);
        while let Some(batch) = next {
            // The position gets an oplog entry that is no older than this batch, to detect a later restore from a
            // backup.
            self.position.note_history(primary).await?;
            let mut documents = batch.documents()?;
            let mut records = Vec::new();

            // The bound is inclusive, so the first document may be the one that was sent last.
            if let Some((sent, first)) = last.take().zip(documents.first())
                && only_id(first)? == sent
            {
                documents.remove(0);
            }

            for document in &documents {
                let namespace = (collection.database.as_str(), collection.name.as_str());
                self.events.add(
                    &Change::read(namespace, time, document, /* is_in_chunk */ false),
                    &mut records,
                )?;
            }

            if let Some(document) = documents.last() {
                self.position.copying_id =
                    Some(BASE64_STANDARD.encode(only_id(document)?.as_bytes()));
                self.position.copying_collection.clone_from(&name);
                self.send(records).await?;
                // Only the connections that have failed since the last progress count.
                self.failures = 0;
            }
            next = primary.connection.next(batch, /* waits */ false).await?;
        }
        Ok(())
    }
}

/// Reads a stored `_id`.
pub(super) fn decode_id(text: &str) -> Result<RawDocumentBuf, Error> {
    let bytes = BASE64_STANDARD.decode(text).ok();
    bytes
        .and_then(|bytes| RawDocumentBuf::from_bytes(bytes).ok())
        .ok_or_else(malformed)
}

pub(super) fn only_id(document: &RawDocument) -> Result<RawDocumentBuf, Failure> {
    Ok(document
        .get("_id")?
        .into_iter()
        .map(|id| (cstr!("_id"), id))
        .collect())
}

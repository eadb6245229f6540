//! Corrects the events of documents whose shard key changes.
//!
//! The server knows a document by its shard key and its `_id`, and a topic only by the `_id`.

use bson::raw::cstr;
use bson::{RawArrayBuf, RawDocument, RawDocumentBuf, rawdoc};
use klamm_connect_api::Error;

use crate::mongodb::connection::Connection;
use crate::mongodb::failure::Failure;

/// Returns the present document of an update for which the server has found none. The server looks under the shard
/// key that the document had before the update.
pub(super) async fn look_up(
    mongos: &mut Connection,
    namespace: (&str, &str),
    event: &RawDocument,
) -> Result<Option<RawDocumentBuf>, Failure> {
    find(mongos, namespace, event, by_id(event)?).await
}

/// Whether a delete is only the first half of a move to another shard.
///
/// A move is a transaction with a delete on one shard and an insert on another. Their events come in any order, so
/// the delete is left out if the document exists under another shard key. Its insert has come or will come.
pub(super) async fn is_move(
    mongos: &mut Connection,
    namespace: (&str, &str),
    event: &RawDocument,
) -> Result<bool, Failure> {
    if event.get("txnNumber")?.is_none() {
        return Ok(false);
    }

    let key = event.get_document("documentKey")?;
    let mut filter = by_id(event)?;
    let mut old_key = RawDocumentBuf::new();
    for field in shard_key(mongos, namespace).await?.iter() {
        // An event leaves out the fields that the document lacked, and those count as null.
        let (name, _) = field?;
        let value = key.get(name.as_str())?.unwrap_or(bson::RawBsonRef::Null);
        old_key.append(name, RawDocumentBuf::from_iter([(cstr!("$eq"), value)]));
    }
    if old_key.is_empty() {
        return Ok(false);
    }

    filter.append(cstr!("$nor"), RawArrayBuf::from_iter([old_key]));
    Ok(find(mongos, namespace, event, filter).await?.is_some())
}

/// Returns a document with the fields of the collection's shard key. It is empty if the collection has none.
async fn shard_key(
    mongos: &mut Connection,
    (database, collection): (&str, &str),
) -> Result<RawDocumentBuf, Failure> {
    let name = format!("{database}.{collection}");
    let find = rawdoc! { "find": "collections", "filter": { "_id": name.as_str() } };
    Ok(match mongos.all("config", find).await?.pop() {
        Some(entry) => entry.get_document("key")?.to_owned(),
        None => RawDocumentBuf::new(),
    })
}

fn by_id(event: &RawDocument) -> Result<RawDocumentBuf, Failure> {
    let id = event.get_document("documentKey")?.get("_id")?;
    let id = id.ok_or_else(|| Error::new("MongoDB sent a change without an _id"))?;
    let is_id = RawDocumentBuf::from_iter([(cstr!("$eq"), id)]);
    Ok(rawdoc! { "_id": is_id })
}

/// Reads a state that a majority has, and that is no older than the event.
async fn find(
    mongos: &mut Connection,
    (database, collection): (&str, &str),
    event: &RawDocument,
    filter: RawDocumentBuf,
) -> Result<Option<RawDocumentBuf>, Failure> {
    let time = event.get_timestamp("clusterTime")?;
    let find = rawdoc! {
        "find": collection,
        "filter": filter,
        "limit": 1,
        "singleBatch": true,
        "readConcern": { "level": "majority", "afterClusterTime": time },
    };
    Ok(mongos.all(database, find).await?.pop())
}

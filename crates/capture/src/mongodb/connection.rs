//! One connection: commands and their replies in `OP_MSG`, and cursors.

use std::io;
use std::time::Duration;

use bson::raw::cstr;
use bson::{RawBsonRef, RawDocument, RawDocumentBuf, rawdoc};
use klamm_connect_api::{Context, Error};
use klamm_dial::{Address, Socket};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

use super::failure::Failure;
use crate::limits::{
    BATCH_RECORDS, MONGODB_COMMAND_BYTES_MAX, MONGODB_REPLY_BYTES_MAX, MONGODB_TIMEOUT,
};

pub(super) const OP_MSG: i32 = 2013;
/// The length, the id, the id of the request, the operation, and the flags.
const HEAD_BYTES: usize = 20;
const CHECKSUM_PRESENT: i32 = 1;
const CURSOR_WAIT: Duration = Duration::from_secs(1);

/// After a failure without a code, or a cancelled command, the connection must be dropped.
pub(super) struct Connection {
    socket: Box<dyn Socket>,
    /// The host and the port.
    pub(super) name: String,
    last_id: i32,
}

/// One reply of a cursor.
pub(super) struct Batch(RawDocumentBuf);

impl Connection {
    pub(super) async fn open(address: &Address) -> io::Result<Self> {
        let socket = address.secure(address.dial().await?).await?;
        Ok(Self {
            socket,
            name: format!("{}:{}", address.host, address.port),
            last_id: 0,
        })
    }

    pub(super) async fn run(
        &mut self,
        database: &str,
        mut command: RawDocumentBuf,
    ) -> Result<RawDocumentBuf, Failure> {
        command.append(cstr!("$db"), database);
        if command.as_bytes().len() > MONGODB_COMMAND_BYTES_MAX {
            return Err(Error::data("the request is larger than MongoDB's limit of 16 MiB").into());
        }

        let lost = format!("the connection to MongoDB at {} failed", self.name);
        let reply = tokio::time::timeout(MONGODB_TIMEOUT, self.exchange(&command)).await;
        let reply = reply.retriable(&lost)?.retriable(lost)?;
        match Failure::of_reply(&reply) {
            Some(failure) => Err(failure),
            None => Ok(reply),
        }
    }

    async fn exchange(&mut self, command: &RawDocument) -> io::Result<RawDocumentBuf> {
        self.last_id = self.last_id.wrapping_add(1);
        let length = HEAD_BYTES + 1 + command.as_bytes().len();
        let head = [length as i32, self.last_id, 0, OP_MSG, 0].map(i32::to_le_bytes);
        self.socket
            .write_all(&[head.as_flattened(), &[0], command.as_bytes()].concat())
            .await?;
        self.socket.flush().await?;
        read_reply(&mut self.socket, self.last_id).await
    }

    /// Runs a command that opens a cursor.
    pub(super) async fn first(
        &mut self,
        database: &str,
        command: RawDocumentBuf,
    ) -> Result<Batch, Failure> {
        self.run(database, command).await.map(Batch)
    }

    /// Returns the batch after this one; `None` at the cursor's end. With `waits`, a change stream that has no
    /// event answers after a second.
    pub(super) async fn next(
        &mut self,
        last: Batch,
        waits: bool,
    ) -> Result<Option<Batch>, Failure> {
        let (id, database, collection) = last.cursor()?;
        if id == 0 {
            return Ok(None);
        }

        let mut command =
            rawdoc! { "getMore": id, "collection": collection, "batchSize": BATCH_RECORDS as i32 };
        if waits {
            command.append(cstr!("maxTimeMS"), CURSOR_WAIT.as_millis() as i32);
        }
        let database = database.to_owned();
        drop(last);
        self.first(&database, command).await.map(Some)
    }

    pub(super) async fn close(&mut self, last: Batch) -> Result<(), Failure> {
        let (id, database, collection) = last.cursor()?;
        if id == 0 {
            return Ok(());
        }
        self.run(
            database,
            rawdoc! { "killCursors": collection, "cursors": [id] },
        )
        .await
        .map(drop)
    }

    /// Returns all documents of a cursor that is known to be short.
    pub(super) async fn all(
        &mut self,
        database: &str,
        command: RawDocumentBuf,
    ) -> Result<Vec<RawDocumentBuf>, Failure> {
        let mut documents = Vec::new();
        let mut next = Some(self.first(database, command).await?);
        while let Some(batch) = next {
            documents.extend(batch.documents()?.into_iter().map(RawDocument::to_owned));
            next = self.next(batch, false).await?;
        }
        Ok(documents)
    }
}

impl Batch {
    pub(super) fn documents(&self) -> Result<Vec<&RawDocument>, Failure> {
        let cursor = self.0.get_document("cursor")?;
        documents(
            cursor,
            if cursor.get("nextBatch")?.is_some() {
                "nextBatch"
            } else {
                "firstBatch"
            },
        )
    }

    /// Returns the position of a change stream after this batch.
    pub(super) fn resume_token(&self) -> Option<&RawDocument> {
        self.0
            .get_document("cursor")
            .ok()?
            .get_document("postBatchResumeToken")
            .ok()
    }

    fn cursor(&self) -> Result<(i64, &str, &str), Failure> {
        let cursor = self.0.get_document("cursor")?;
        let (database, collection) = cursor.get_str("ns")?.split_once('.').unwrap_or_default();
        Ok((cursor.get_i64("id")?, database, collection))
    }
}

/// Reads the reply to the request with this id. The byte after the head is the kind of its section,
/// and 0 stands for one document.
pub(super) async fn read_reply(
    socket: &mut (impl AsyncRead + Unpin),
    request: i32,
) -> io::Result<RawDocumentBuf> {
    let mut head = [0; HEAD_BYTES + 1];
    socket.read_exact(&mut head).await?;
    let [length, _, answered, operation, flags] =
        std::array::from_fn(|at| i32::from_le_bytes(head.as_chunks().0[at]));
    let is_reply = (answered, operation, head[HEAD_BYTES]) == (request, OP_MSG, 0);
    let size = (length as usize)
        .checked_sub(head.len())
        .filter(|size| is_reply && *size <= MONGODB_REPLY_BYTES_MAX);
    let size = size.ok_or_else(|| io::Error::other("the response is not a MongoDB reply"))?;

    // The buffer grows with the bytes that arrive, whatever the head claims.
    let mut body = Vec::new();
    if socket.take(size as u64).read_to_end(&mut body).await? < size {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    if flags & CHECKSUM_PRESENT != 0 {
        body.truncate(size.saturating_sub(4));
    }
    RawDocumentBuf::from_bytes(body).map_err(io::Error::other)
}

/// Returns the items of an array of documents.
pub(super) fn documents<'d>(
    document: &'d RawDocument,
    name: &str,
) -> Result<Vec<&'d RawDocument>, Failure> {
    let wrong = || {
        Failure::from(Error::new(format!(
            "MongoDB sent a reply whose {name} holds no documents"
        )))
    };
    document
        .get_array(name)?
        .into_iter()
        .map(|item| item?.as_document().ok_or_else(wrong))
        .collect()
}

/// Returns the strings of an array; none if it is absent.
pub(super) fn strings<'d>(document: &'d RawDocument, name: &str) -> Vec<&'d str> {
    document
        .get_array(name)
        .into_iter()
        .flatten()
        .filter_map(|item| item.ok()?.as_str())
        .collect()
}

/// Returns a number of any type, since servers differ in the types of their replies.
pub(super) fn integer(document: &RawDocument, name: &str) -> Option<i64> {
    match document.get(name).ok()?? {
        RawBsonRef::Int32(number) => Some(number.into()),
        RawBsonRef::Int64(number) => Some(number),
        RawBsonRef::Double(number) => Some(number as i64),
        _ => None,
    }
}

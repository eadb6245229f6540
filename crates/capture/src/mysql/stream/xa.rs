//! XA transactions. The binlog has their rows when they are prepared, and their records follow only on a commit.
//!
//! Small ones wait in memory. The others, and those that were prepared before the task started, are read from the
//! binlog again, so the offsets need not know of them.

use std::collections::HashMap;

use bytes::Bytes;
use klamm_connect_api::Error;

use super::Stream;
use super::rows::is_about_rows;
use crate::limits::{PREPARED_BYTES_MAX, PREPARED_MAX};
use crate::mysql::binlog::{Begin, Event, FIRST, FilePosition, Query, ReadOptions, kind};
use crate::mysql::settings::halt;

/// The undecided transactions by their ids.
pub(super) type PreparedTransactions = HashMap<String, XaTransaction>;

pub(super) struct XaTransaction {
    /// As the server prints it.
    pub(super) id: String,
    /// Some of its rows were rolled back to a savepoint.
    pub(super) has_rollback: bool,
    start: FilePosition,
    /// `None` if the events are too large.
    events: Option<Vec<Event>>,
    bytes: usize,
}

impl XaTransaction {
    pub(super) fn new(start: FilePosition) -> Self {
        Self {
            id: String::new(),
            has_rollback: false,
            start,
            events: Some(Vec::new()),
            bytes: 0,
        }
    }

    pub(super) fn push(&mut self, event: &Event) {
        self.bytes += size_of::<Event>() + event.body.len();
        match &mut self.events {
            // A slice would keep the whole buffer of the connection.
            Some(events) if self.bytes <= PREPARED_BYTES_MAX => {
                events.push(Event {
                    body: Bytes::copy_from_slice(&event.body),
                    ..*event
                });
            }
            _ => self.events = None,
        }
    }
}

impl Stream<'_> {
    pub(super) async fn on_prepare(&mut self, event: &Event) -> Result<(), Error> {
        let is_one_phase = event.body.first() == Some(&1);
        // A transaction of two phases leaves an empty stand-in, so that the commit below sends no
        // END.
        let held = &mut self.transaction(event).held;
        if let Some(own) = held.take_if(|_| is_one_phase) {
            Box::pin(self.release(event, own)).await?;
        } else if let Some(own) = held.replace(XaTransaction::new(FilePosition::default()))
            && self.prepared.len() < PREPARED_MAX
        {
            self.prepared.insert(own.id.clone(), own);
        }

        self.commit(event);
        Ok(())
    }

    /// Handles `XA COMMIT` or `XA ROLLBACK`.
    pub(super) async fn on_decision(
        &mut self,
        event: &Event,
        id: &str,
        is_commit: bool,
    ) -> Result<(), Error> {
        match self.prepared.remove(id) {
            Some(held) if is_commit => self.release(event, held).await?,
            None if is_commit => {
                let held = self.find(id).await?;
                self.release(event, held).await?;
            }
            _ => {}
        }
        self.commit(event);
        Ok(())
    }

    /// Handles the held rows as those of the open transaction.
    async fn release(&mut self, event: &Event, held: XaTransaction) -> Result<(), Error> {
        // The commit is decided, so the rows are not held again.
        let is_xa = false;
        self.open_transaction(event, is_xa);
        if let Some(events) = &held.events {
            for event in events {
                self.on_row_event(event).await?;
            }
        } else {
            // A second reader starts at the file position, without GTIDs. With the replica id 0 it does not displace
            // the stream's own connection.
            let mut log = self
                .database
                .log(
                    &held.start,
                    None,
                    ReadOptions {
                        replica_id: 0,
                        ..self.capture.reading
                    },
                )
                .await?;
            loop {
                let event = log
                    .next()
                    .await?
                    .ok_or_else(|| Error::new("the binlog ends within an XA transaction"))?;
                if event.kind == kind::XA_PREPARE {
                    break;
                } else if is_about_rows(event.kind) {
                    self.on_row_event(&event).await?;
                    self.flush_if_full().await?;
                }
            }
        }

        // The held events do not say which rows were undone, so no table of the transaction can be trusted.
        if held.has_rollback {
            for table in Vec::from_iter(self.transaction(event).rows.keys().cloned()) {
                self.stop(
                    &table,
                    "an XA transaction has logged changes that it rolled back to a savepoint",
                )?;
            }
        }
        Ok(())
    }

    /// Searches the binlog backwards, file by file, for the last transaction with this id.
    async fn find(&mut self, id: &str) -> Result<XaTransaction, Error> {
        let now = self.log.place.rank();
        let ending = format!("XA END {id}");
        for end in self
            .database
            .files()
            .await?
            .into_iter()
            .rev()
            .filter(|end| end.rank().0 <= now.0)
        {
            let first = FilePosition { pos: FIRST, ..end };
            let mut log = self
                .database
                .log(&first, None, ReadOptions::default())
                .await?;
            // A file is read forwards, up to the stream's position. An id may be reused, so the last match counts.
            let mut start = FIRST;
            let mut has_rollback = false;
            let mut found = None;
            while let Some(event) = log.next().await?
                && log.place.file == first.file
                && log.place.rank() < now
            {
                if Begin::parse(&event)?.is_some() {
                    start = event.start;
                    has_rollback = false;
                } else if event.kind == kind::QUERY {
                    let text = Query::parse(&event)?.text;
                    has_rollback |= text.starts_with(b"ROLLBACK TO ");
                    if text == ending.as_bytes() {
                        found = Some((start, has_rollback));
                    }
                }
            }

            if let Some((pos, has_rollback)) = found {
                return Ok(XaTransaction {
                    events: None,
                    has_rollback,
                    ..XaTransaction::new(FilePosition { pos, ..first })
                });
            }
        }

        Err(halt(&format!(
            "the XA transaction {id} is committed, and the server has purged the binlog with its rows"
        )))
    }
}

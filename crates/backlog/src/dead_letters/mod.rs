//! Dead-letter records, and their redrive to the topic that they came from. The console and `klamm queue retry` both
//! use this module, so each recognises the other's work.
//!
//! A redrive writes a *copy* of the original record. The copy identifies its dead-letter record in the header
//! [`SENT_FROM`], and nothing else is stored. A [`CopySearch`] finds those headers again.

mod conventions;
mod search;

use std::sync::Arc;

use klamm_client::{Header, Record};

pub use self::conventions::{Origin, is_context, is_place, origin, origin_by_name, origins};
pub use self::search::{CopySearch, FoundCopy, SearchBounds};

/// The header of a copy whose value is the [`LetterId`] of its dead-letter record.
pub const SENT_FROM: &str = "klamm.sent.from";

/// `TOPIC/PARTITION/OFFSET@TIMESTAMP`. The timestamp distinguishes the records of a topic that was recreated.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LetterId(Arc<str>);

impl LetterId {
    /// Returns the id of the record at this position.
    pub fn new(topic: &str, partition: i32, offset: i64, timestamp_ms: i64) -> Self {
        Self(format!("{topic}/{partition}/{offset}@{timestamp_ms}").into())
    }

    /// Returns the dead-letter record that this record is a copy of.
    pub fn of_copy(record: &Record<'_>) -> Option<Self> {
        let marks = record
            .headers
            .filter(|header| header.key == SENT_FROM.as_bytes());
        Some(Self(str::from_utf8(marks.last()?.value?).ok()?.into()))
    }
}

/// Returns the headers of the copy that redrives `letter`: those of its original, and the mark.
pub fn headers_of_copy<'r>(letter: &Record<'r>, id: &'r LetterId) -> Vec<Header<'r>> {
    let mut headers = conventions::original_headers(letter);
    // A record that has failed again still has the mark of its last redrive.
    headers.retain(|header| header.key != SENT_FROM.as_bytes());
    headers.push(Header {
        key: SENT_FROM.as_bytes(),
        value: Some(id.0.as_bytes()),
    });
    headers
}

//! A consumed record as the output formats see it.

use std::borrow::Cow;

/// Who set a record's timestamp.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum TimestampSource {
    Create,
    LogAppend,
}

/// One record with its position. It borrows from the fetched batch.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Consumed<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// Milliseconds since 1970, −1 where the record has none.
    pub(crate) timestamp_ms: i64,
    pub(crate) timestamp_source: TimestampSource,
    /// In a name that is not UTF-8, U+FFFD replaces the invalid bytes.
    pub(crate) headers: Vec<(Cow<'a, str>, Option<&'a [u8]>)>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
}

//! The headers with which Connect, Kafka Streams and Spring say where a dead letter comes from.

use klamm_client::{Header, Record};

use crate::text::binary_integer;

/// Each convention's prefix, and the ends of its headers for the topic, the partition and the offset.
const CONVENTIONS: [(&str, [&str; 3]); 3] = [
    ("__connect.errors.", ["topic", "partition", "offset"]),
    ("__streams.errors.", ["topic", "partition", "offset"]),
    ("kafka_dlt-", ["original-topic", "original-partition", "original-offset"]),
];
/// Further headers that hold only names. Messages and stack traces may quote the record.
const NAMES: [&str; 5] = ["connector.name", "task.id", "stage", "class.name", "exception.class.name"];

/// The place from which a dead letter came.
pub(crate) struct Origin<'r> {
    pub(crate) topic: &'r str,
    pub(crate) partition: Option<i32>,
    pub(crate) offset: Option<i64>,
}

/// Returns the latest origin. A letter that has failed twice names two.
pub(crate) fn origin<'r>(record: &Record<'r>) -> Option<Origin<'r>> {
    let number = |index| values(record, index).last().and_then(integer);
    let partition = number(1).and_then(|number| number.try_into().ok());
    Some(Origin { topic: origins(record).last()?, partition, offset: number(2) })
}

pub(crate) fn origins<'r>(record: &Record<'r>) -> impl Iterator<Item = &'r str> + use<'r> {
    values(record, 0).filter_map(|name| str::from_utf8(name).ok())
}

/// Returns whether a header was added when the record became a dead letter.
pub(crate) fn is_context(header: &Header<'_>) -> bool {
    CONVENTIONS.iter().any(|(prefix, _)| header.key.starts_with(prefix.as_bytes()))
}

/// Returns whether a header tells where a record failed, and nothing of its content.
pub(crate) fn is_place(name: &str) -> bool {
    let has = |(prefix, ends): &(&str, [&str; 3])| {
        name.strip_prefix(prefix).is_some_and(|end| ends.contains(&end) || NAMES.contains(&end))
    };
    CONVENTIONS.iter().any(has)
}

fn values<'r>(record: &Record<'r>, index: usize) -> impl Iterator<Item = &'r [u8]> + use<'r> {
    let is_named = move |header: &Header<'_>| {
        let end = |prefix: &str| header.key.strip_prefix(prefix.as_bytes());
        CONVENTIONS.iter().any(|(prefix, ends)| end(prefix) == Some(ends[index].as_bytes()))
    };
    record.headers.filter(is_named).filter_map(|header| header.value)
}

/// Spring writes numbers as bytes, the others as text.
fn integer(bytes: &[u8]) -> Option<i64> {
    let written = str::from_utf8(bytes).ok().and_then(|text| text.parse().ok());
    written.or_else(|| binary_integer(bytes))
}

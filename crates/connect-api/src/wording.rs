//! The words in a worker's messages that other programs read, each with its writers and readers in one place.
//!
//! Kafka's REST API has only texts for the errors of a setting and for a task's trace. Workers of earlier releases
//! write these words too, and traces are stored in the status topic, so the words must not change.

use std::fmt::Display;

/// The start of a validation's error that quotes the value. Kafka's workers write the same.
pub const INVALID_VALUE: &str = "Invalid value";

const RECORD: &str = "the record ";
const AT_OFFSET: &str = "at offset ";
const OF: &str = " of ";
const CANNOT_BE: &str = " cannot be ";

/// Returns the words that locate a consumed record. `partition` is shown as `TOPIC-NUMBER`.
pub fn at_offset(offset: i64, partition: impl Display) -> String {
    format!("{AT_OFFSET}{offset}{OF}{partition}")
}

/// Returns the message for the record that has ended a task. `rest` begins with a word such as `written`.
pub fn record_cannot_be(place: impl Display, rest: impl Display) -> String {
    format!("{RECORD}{place}{CANNOT_BE}{rest}")
}

/// A consumed record that a trace names. The trace may quote records, so anybody may have chosen the values.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedRecord<'t> {
    /// The topic.
    pub topic: &'t str,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
}

/// Returns the last record that a trace names by [`record_cannot_be`] and [`at_offset`].
pub fn failed_record(trace: &str) -> Option<FailedRecord<'_>> {
    let (_, place) = trace.rsplit_once(&format!("{RECORD}{AT_OFFSET}"))?;
    let (place, _) = place.split_once(CANNOT_BE)?;
    let (offset, partition) = place.split_once(OF)?;
    let (topic, partition) = partition.rsplit_once('-')?;

    Some(FailedRecord {
        topic,
        partition: partition.parse().ok()?,
        offset: offset.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_is_found_in_the_traces_of_this_release_and_of_earlier_ones() {
        let written = record_cannot_be(at_offset(4, "web-clicks-2"), "written: no JSON");
        let stored = "Caused by: the record at offset 4 of web-clicks-2 cannot be processed; errors.tolerance=all";

        for trace in [&written, stored] {
            let record = failed_record(trace).unwrap();
            assert_eq!(
                (record.topic, record.partition, record.offset),
                ("web-clicks", 2, 4)
            );
        }

        let of_source = record_cannot_be("with the source offset 4 of clicks-2", "processed");
        assert_eq!(failed_record(&of_source), None);
    }
}

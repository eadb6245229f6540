//! Debezium's envelope: whether a topic's records are change events, and the row of such an event.
//!
//! The setting `value.envelope` decides that. Without it, the record that creates the table decides, and the table
//! remembers. Only in a table that was created otherwise is each record judged by itself.

use klamm_connect_api::{Error, SinkRecord};

use super::input::{Input, Scalar};

const MEMBERS: [&str; 8] = [
    "before",
    "after",
    "source",
    "op",
    "ts_ms",
    "ts_us",
    "ts_ns",
    "transaction",
];

/// Returns the name of the table's property that says whether the topic has change events.
pub(crate) fn property(topic: &str) -> String {
    format!("klamm.change-events.{topic}")
}

/// Whether a value is to be read as a change event. Fails if it has another form than the table's first record.
pub(super) fn is_event(
    value: Input<'_>,
    record: &SinkRecord,
    remembered: Option<bool>,
) -> Result<bool, Error> {
    match remembered {
        Some(true) => Ok(true),
        Some(false) if looks_like_event(value, record) => Err(Error::data(
            "the record looks like a change event, and the table was created for plain rows; set value.envelope to \
             debezium or none",
        )),
        Some(false) => Ok(false),
        None => Ok(looks_like_event(value, record)),
    }
}

fn looks_like_event(value: Input<'_>, record: &SinkRecord) -> bool {
    let Some(Scalar::Text(operation)) = value.field("op").map(Input::scalar) else {
        return false;
    };

    let [before, after, source] = ["before", "after", "source"].map(|name| value.field(name));
    // The event of a truncation has no key, and may lack the rows.
    let is_truncation = operation == "t" && record.key.value.is_null();
    if source.is_some() && (is_truncation || (before.is_some() && after.is_some())) {
        return true;
    }

    // JSON may leave out its nulls and the source. Such an event has no other members, unlike a row with an `op`.
    let is_known = |name: Input<'_>, _| match name.scalar() {
        Scalar::Text(name) if MEMBERS.contains(&name) => Ok(()),
        _ => Err(()),
    };
    let is_nested = |part: Input<'_>| matches!(part.scalar(), Scalar::Other);
    matches!(operation, "c" | "u" | "r" | "d" | "t")
        && value.members(is_known) == Some(Ok(()))
        && [before, after, source].into_iter().flatten().any(is_nested)
}

/// Returns the new row of a change event, or null for a delete.
pub(super) fn row<'r>(event: Input<'r>, record: &SinkRecord) -> Result<Input<'r>, Error> {
    let Some(Scalar::Text(operation)) = event.field("op").map(Input::scalar) else {
        return Err(Error::data(
            "the record is not a change event: it has no field op",
        ));
    };
    match (operation, event.field("after")) {
        ("t", _) => Err(truncated(record)),
        ("d", _) => Ok(Input::NULL),
        ("c" | "u" | "r", Some(after)) if !after.is_null() => Ok(after),
        _ => Err(Error::data("the change event has no new row")),
    }
}

/// A dead letter would leave all old rows in a table that looks healthy. The event has no order with the records of
/// other partitions, so the sink cannot tell which rows it removes.
fn truncated(record: &SinkRecord) -> Error {
    let topic = &record.original_topic;
    let partition = record.original_partition;
    let offset = record.offset;
    Error::halt(format!(
        "offset {offset} of {topic}-{partition} is a TRUNCATE, which the sink cannot apply. To go on, run klamm table \
         rebuild {topic} --from {partition}:{}, and name the first offset after the TRUNCATE of each other \
         partition too",
        offset + 1
    ))
}

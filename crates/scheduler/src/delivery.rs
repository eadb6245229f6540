//! Turns an entry into the record for the target, or into its dead letter.

use klamm_backlog::schedules::format::{ACCEPTED_AT, Entry};
use klamm_client::schedule::{DELAY_MS, DELIVER_AT, DUE_AT};
use klamm_streams::{Headers, ProcessResult, Record};

use crate::board::Target;
use crate::ledger::Context;

/// The names of the topology's sinks.
pub(crate) const TARGET_SINK: &str = "target";
pub(crate) const DEAD_LETTER_SINK: &str = "dead-letters";

/// Dead letters have the headers of Kafka Streams' own, which the console and other tools understand.
const DEAD_LETTER_PREFIX: &str = "__streams.errors.";

impl Target {
    /// Returns whether the record's key and value are above the target's limit.
    pub(crate) fn is_exceeded_by(&self, entry: &Entry<'_>) -> bool {
        self.message_bytes_max
            .is_some_and(|limit| payload_size(entry.key, entry.value) > limit)
    }

    /// Returns why the target would refuse the record; `None` if only an attempt can tell.
    pub(crate) fn objection(&self, entry: &Entry<'_>, is_compressing: bool) -> Option<String> {
        let size = payload_size(entry.key, entry.value);
        match self.message_bytes_max {
            Some(limit) if size > limit && !is_compressing => Some(format!(
                "the record has {size} bytes, but the target's max.message.bytes is {limit}"
            )),
            _ if self.needs_key && entry.key.is_none() => {
                Some("the record has no key, but the target is compacted".to_owned())
            }
            _ => None,
        }
    }
}

pub(crate) fn payload_size(key: Option<&[u8]>, value: Option<&[u8]>) -> usize {
    key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len)
}

/// Forwards an entry to the target. The timestamp is the time of delivery, since retention would
/// delete a record with an old one at once.
pub(crate) fn deliver(context: &Context<'_>, entry: &Entry<'_>, timestamp: i64) -> ProcessResult {
    let mut headers = copy_headers(entry, &[DELIVER_AT, DELAY_MS, DUE_AT, ACCEPTED_AT]);
    headers.add(DUE_AT, Some(entry.due_ms.to_string().as_bytes()));
    forward(context, TARGET_SINK, entry, &headers, timestamp)
}

/// Forwards an entry to the dead letters. It keeps all its headers, so that it can be sent to the
/// inbox again once its cause is fixed.
pub(crate) fn set_aside(context: &Context<'_>, entry: &Entry<'_>, reason: &str) -> ProcessResult {
    let mut headers = copy_headers(entry, &[ACCEPTED_AT]);
    let partition = context.task_id().partition.to_string();
    let offset = entry.offset.to_string();
    for (name, value) in [
        ("topic", context.application_id()),
        ("partition", &partition),
        ("offset", &offset),
        ("message", reason),
    ] {
        headers.add(
            format!("{DEAD_LETTER_PREFIX}{name}"),
            Some(value.as_bytes()),
        );
    }

    forward(
        context,
        DEAD_LETTER_SINK,
        entry,
        &headers,
        context.wall_clock_time(),
    )
}

fn copy_headers(entry: &Entry<'_>, except: &[&str]) -> Headers {
    let mut headers = Headers::default();
    for header in entry
        .headers
        .iter()
        .filter(|header| except.iter().all(|name| name.as_bytes() != header.key))
    {
        headers.add(header.key_str(), header.value);
    }
    headers
}

fn forward(
    context: &Context<'_>,
    sink: &str,
    entry: &Entry<'_>,
    headers: &Headers,
    timestamp: i64,
) -> ProcessResult {
    let key = entry.key.map(<[u8]>::to_vec);
    let value = entry.value.map(<[u8]>::to_vec);
    context.forward_to(
        sink,
        Record {
            key: key.as_ref(),
            value: value.as_ref(),
            timestamp,
            headers,
        },
    )
}

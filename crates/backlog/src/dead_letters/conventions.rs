//! The headers with which Connect, Kafka Streams, share groups and Spring say where a dead letter comes from.

use klamm_client::{Header, Record};
use klamm_filter::binary_integer;

/// The start of the headers that a broker adds for a share group.
const OF_SHARE_GROUPS: &str = "__dlq.errors.";

/// One program's headers.
struct Convention {
    /// The start of the headers that end with `topic`, `partition` and `offset`.
    origin: &'static str,
    /// The starts of all headers that it adds.
    added: &'static [&'static str],
    /// Whether a record that names several origins belongs to the first. The others are topics for retries.
    returns_to_first: bool,
}

static CONVENTIONS: [Convention; 6] = [
    Convention {
        origin: "__connect.errors.",
        added: &["__connect.errors."],
        returns_to_first: false,
    },
    Convention {
        origin: "__streams.errors.",
        added: &["__streams.errors."],
        returns_to_first: false,
    },
    Convention {
        origin: OF_SHARE_GROUPS,
        added: &[OF_SHARE_GROUPS],
        returns_to_first: false,
    },
    // Spring's `DeadLetterPublishingRecoverer`.
    Convention {
        origin: "kafka_dlt-original-",
        added: &["kafka_dlt-"],
        returns_to_first: false,
    },
    // Spring's `@RetryableTopic`. Other headers with `kafka_` belong to the application.
    Convention {
        origin: "kafka_original-",
        added: &[
            "kafka_original-",
            "kafka_exception-",
            "kafka_key-exception-",
            "retry_topic-",
        ],
        returns_to_first: true,
    },
    // Spring Cloud Stream. Proxies have headers such as `x-original-uri`, which applications pass on.
    Convention {
        origin: "x-original-",
        added: &[
            "x-original-topic",
            "x-original-partition",
            "x-original-offset",
            "x-original-timestamp",
            "x-exception-",
        ],
        returns_to_first: false,
    },
];
/// The ends of the headers that hold only names and numbers. Messages and stack traces may quote the record.
const HARMLESS_ENDS: [&str; 20] = [
    "topic",
    "partition",
    "offset",
    "timestamp",
    "timestamp-type",
    "connector.name",
    "task.id",
    "stage",
    "class.name",
    "exception.class.name",
    "group",
    "delivery.count",
    "consumer-group",
    "fqcn",
    "cause-fqcn",
    "exception-fqcn",
    "exception-cause-fqcn",
    "attempts",
    "original-timestamp",
    "backoff-timestamp",
];
/// What Spring appends to a topic's name by default. Topics for retries may add their delay or index.
const SPRING_SUFFIXES: [&str; 3] = ["-retry", "-dlt", ".DLT"];

/// The place from which a dead letter came.
pub struct Origin<'r> {
    /// The topic of the original record.
    pub topic: &'r str,
    /// Its partition.
    pub partition: Option<i32>,
    /// Its offset.
    pub offset: Option<i64>,
}

/// Returns the latest origin. A letter that has failed twice names two.
pub fn origin<'r>(record: &Record<'r>) -> Option<Origin<'r>> {
    let convention = record
        .headers
        .filter_map(|header| naming_topic(&header))
        .last()?;
    let value = |end: &str| {
        let named = record.headers.filter(|header| convention.has(header, end));
        let mut values = named.filter_map(|header| header.value);
        if convention.returns_to_first {
            values.next()
        } else {
            values.last()
        }
    };

    Some(Origin {
        topic: str::from_utf8(value("topic")?).ok()?,
        partition: value("partition")
            .and_then(integer)
            .and_then(|number| number.try_into().ok()),
        offset: value("offset").and_then(integer),
    })
}

/// Returns every topic that a record names as an origin.
pub fn origins<'r>(record: &Record<'r>) -> impl Iterator<Item = &'r str> + use<'r> {
    let named = record
        .headers
        .filter(|header| naming_topic(header).is_some());
    named.filter_map(|header| str::from_utf8(header.value?).ok())
}

/// Returns the topic whose retries or dead letters Spring writes to a topic with this name.
pub fn origin_by_name(topic: &str) -> Option<&str> {
    let unnumbered = topic
        .rsplit_once('-')
        .filter(|(_, end)| end.parse::<u64>().is_ok());
    let name = unnumbered.map_or(topic, |(start, _)| start);
    SPRING_SUFFIXES
        .iter()
        .find_map(|suffix| name.strip_suffix(suffix))
}

/// Returns whether a header was added when the record became a dead letter.
pub fn is_context(header: &Header<'_>) -> bool {
    added_starts().any(|start| header.key.starts_with(start.as_bytes()))
}

/// Returns the headers that a dead-letter record's original had.
pub(super) fn original_headers<'r>(record: &Record<'r>) -> Vec<Header<'r>> {
    let latest = record
        .headers
        .filter_map(|header| naming_topic(&header))
        .last();
    let mut headers: Vec<_> = record.headers.collect();

    // A broker adds only its own headers, so any that resemble another program's belong to the job.
    if latest.is_some_and(|convention| convention.origin == OF_SHARE_GROUPS) {
        headers.retain(|header| !header.key.starts_with(OF_SHARE_GROUPS.as_bytes()));
    } else {
        headers.retain(|header| !is_context(header));
    }
    headers
}

/// Returns whether a header tells where a record failed, and nothing of its content.
pub fn is_place(name: &str) -> bool {
    let starts = CONVENTIONS
        .iter()
        .map(|convention| convention.origin)
        .chain(added_starts());
    starts
        .filter_map(|start| name.strip_prefix(start))
        .any(|end| HARMLESS_ENDS.contains(&end))
}

impl Convention {
    fn has(&self, header: &Header<'_>, end: &str) -> bool {
        header.key.strip_prefix(self.origin.as_bytes()) == Some(end.as_bytes())
    }
}

fn naming_topic(header: &Header<'_>) -> Option<&'static Convention> {
    CONVENTIONS
        .iter()
        .find(|convention| convention.has(header, "topic"))
}

fn added_starts() -> impl Iterator<Item = &'static str> {
    CONVENTIONS
        .iter()
        .flat_map(|convention| convention.added)
        .copied()
}

/// Parses a number. Spring writes numbers as bytes, and the others as text.
fn integer(bytes: &[u8]) -> Option<i64> {
    let written = str::from_utf8(bytes)
        .ok()
        .and_then(|text| text.parse().ok());
    written.or_else(|| binary_integer(bytes))
}

//! The bounds that no setting changes, and the defaults of those that one does.

use std::time::Duration;

/// Default of `klamm.request.max.bytes`.
pub(crate) const REQUEST_BYTES_MAX: usize = 8 << 20;
/// Default of `consumer.request.max.bytes`: keys and values in one answer.
pub(crate) const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// Defaults of `klamm.requests.per.second` and `klamm.bytes.per.second`, for each user.
pub(crate) const REQUESTS_PER_SECOND: usize = 2000;
pub(crate) const BYTES_PER_SECOND: usize = 32 << 20;
/// Defaults of `klamm.consumers.max` and `klamm.streams.max`. Users that log in divide each as a budget.
pub(crate) const CONSUMERS_MAX: usize = 128;
pub(crate) const STREAMS_MAX: usize = 64;

/// Records of one request or answer of version 2.
pub(crate) const RECORDS_MAX: usize = 10_000;
/// One record of version 3, as JSON.
pub(crate) const STREAMED_RECORD_BYTES_MAX: usize = 2 << 20;
/// Records of one stream that wait for their acknowledgement.
pub(crate) const STREAMED_RECORDS_MAX: usize = 1000;
/// Bytes of one stream's records that wait to be sent.
pub(crate) const STREAMED_BYTES_MAX: usize = 2 * STREAMED_RECORD_BYTES_MAX;
/// Lists and objects inside each other in a JSON key.
pub(crate) const KEY_DEPTH_MAX: usize = 128;
/// Bytes of the records that one request has in flight, once it repeats a key or a partition. They must fit into one
/// batch with room to spare for other requests.
pub(crate) const WAVE_BYTES_MAX: usize = 64 << 10;
/// The most that a record takes in a batch beside its key, value and headers, and a header beside its own bytes.
pub(crate) const RECORD_OVERHEAD_BYTES: usize = 32;
/// The body of any request that has no records.
pub(crate) const PLAIN_BODY_BYTES_MAX: usize = 64 << 10;
/// A compressed batch once it is decompressed, and a value once it is decoded.
pub(crate) const DECODED_BYTES_MAX: usize = 32 << 20;
/// Serializers that are kept for one caller, and for how long.
pub(crate) const SERIALIZERS_MAX: usize = 32;
pub(crate) const SERIALIZER_AGE_MAX: Duration = Duration::from_secs(30);
/// Time that a read waits for records.
pub(crate) const READ_TIME_MAX: Duration = Duration::from_secs(60);
/// Time that even a short read has to learn that its group is refused.
pub(crate) const GROUP_CHECK_TIME_MIN: Duration = Duration::from_millis(200);
/// A read that has records waits this long for more.
pub(crate) const READ_LINGER: Duration = Duration::from_millis(5);
/// Between two looks of a stream of events at its login and its topic.
pub(crate) const EVENTS_TICK: Duration = Duration::from_secs(10);
/// With more partitions the position is long, so only the last event of a chunk has it.
pub(crate) const EVENT_ID_PARTITIONS_MAX: usize = 32;
/// Bytes of events that are written together.
pub(crate) const EVENTS_CHUNK_BYTES: usize = 256 << 10;
/// Between two searches for idle consumers and callers.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Time that the consumers have to leave their groups at a stop.
pub(crate) const STOP_TIME_MAX: Duration = Duration::from_secs(5);

/// Defaults of the Kafka clients, which bound their memory and the time that a caller waits.
pub(crate) const CLIENT: [(&str, &str); 4] = [
    ("bootstrap.servers", "127.0.0.1:9092"),
    ("client.id", "klamm-rest"),
    ("default.api.timeout.ms", "15000"),
    ("request.timeout.ms", "20000"),
];
pub(crate) const PRODUCER: [(&str, &str); 6] = [
    ("batch.size", "262144"),
    ("metadata.max.age.ms", "30000"),
    ("buffer.memory", "8388608"),
    ("linger.ms", "1"),
    ("max.block.ms", "5000"),
    ("delivery.timeout.ms", "30000"),
];
pub(crate) const CONSUMER: [(&str, &str); 2] = [
    ("fetch.max.bytes", "4194304"),
    ("metadata.max.age.ms", "30000"),
];

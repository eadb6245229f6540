//! Bounds on what a request or a caller may cost.

pub(crate) use klamm_formats::limits::NESTING_MAX;
pub(crate) use klamm_serdes::unstable::{ANSWER_BYTES_MAX, IMPORTS_MAX, PARSED_BYTES_MAX};

/// The body of a request. A schema must also fit into one record of the topic.
pub(crate) const REQUEST_BYTES_MAX: usize = 8 << 20;
/// A compressed batch of the topic once it is decompressed. Registries write batches of about 1 MiB at most.
pub(crate) const REPLAYED_BATCH_BYTES_MAX: usize = 16 << 20;
/// How often a start asks again for a topic that has not reached all brokers, and the pause before that.
pub(crate) const NEW_TOPIC_RETRIES_MAX: usize = 300;
pub(crate) const NEW_TOPIC_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);
/// Characters of the old schema that a refusal quotes.
pub(crate) const QUOTED_CHARS_MAX: usize = 10 * 1024;
/// Requests that are evaluated at the same time.
pub(crate) const EVALUATIONS_MAX: usize = 8;
/// Times that a request is decided again because it needs more rights.
pub(crate) const RIGHTS_ROUNDS_MAX: usize = 16;

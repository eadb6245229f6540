//! The bounds of the connectors of this crate.

use std::time::Duration;

pub(crate) use klamm_dial::{CONNECT_TIMEOUT, REQUEST_TIMEOUT};

/// The source for files sends its batch when the records came from this many bytes.
pub(crate) const BATCH_BYTES: usize = 256 << 10;
/// The longest line, CSV row or HTTP response.
pub(crate) const TEXT_BYTES_MAX: usize = 16 << 20;
/// The stored documents that the search sink reads for one batch.
pub(crate) const DOCUMENTS_BYTES_MAX: usize = 128 << 20;
/// Topics whose routes a transform remembers.
pub(crate) const ROUTES_MAX: usize = 10_000;
/// How much of a response or of a program's standard error is quoted in an error.
pub(crate) const QUOTE_BYTES: usize = 1000;
/// How often a write that has met another client's is tried again at once.
pub(crate) const CONFLICT_TRIES: usize = 10;
/// The records that the Elasticsearch sink has not written, and remembers until they prove to be repeats.
pub(crate) const CONFLICTS_MAX: usize = 100_000;
/// The time between two probes for rows that polling passes over, in poll intervals, and its upper
/// limit.
pub(crate) const POLLS_PER_PROBE: u32 = 12;
pub(crate) const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The items of one cursor that the HTTP source remembers.
pub(crate) const SEEN_ITEMS_MAX: usize = 10_000;
/// Fields of one struct in an Avro or Parquet file, beyond which records with other fields go into another
/// file.
pub(crate) const MERGED_FIELDS_MAX: usize = 1000;

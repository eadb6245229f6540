//! The bounds of change capture, and of the sink for MongoDB.

use std::time::Duration;

pub(crate) use klamm_dial::{CONNECT_TIMEOUT, REQUEST_TIMEOUT};

/// A source sends its batch when it has this many records,
pub(crate) const BATCH_RECORDS: usize = 1000;
/// or when they came from this many bytes.
pub(crate) const BATCH_BYTES: usize = 256 << 10;
/// The memory of the values in one batch of change events.
pub(crate) const EVENT_BATCH_BYTES: usize = 4 << 20;
/// A document of 16 MiB, and the room that MongoDB allows for the command around it.
pub(crate) const MONGODB_COMMAND_BYTES_MAX: usize = (16 << 20) + (16 << 10);
/// MongoDB's own limit for a message.
pub(crate) const MONGODB_REPLY_BYTES_MAX: usize = 48_000_000;
/// A change event with both images, put together from its fragments.
pub(crate) const MONGODB_EVENT_BYTES_MAX: usize = 64 << 20;
/// The levels of a document. MongoDB stores up to 180.
pub(crate) const MONGODB_DEPTH_MAX: usize = 100;
/// The time for one command, after which the primary is searched anew.
pub(crate) const MONGODB_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for one member to say whether it is the primary.
pub(crate) const MONGODB_HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// The members of a replica set, by MongoDB's own limit.
pub(crate) const MONGODB_HOSTS_MAX: usize = 50;
/// Connections in a row that bring no progress, after which the task fails.
pub(crate) const MONGODB_RECONNECTS_MAX: u32 = 5;
/// How often the collections are listed for new views and time series. A slow listing is rarer by this factor.
pub(crate) const MONGODB_LIST_INTERVAL: Duration = Duration::from_secs(30);
pub(crate) const MONGODB_LIST_PAUSE_FACTOR: u32 = 100;
/// How often the position of a stream without events is stored.
pub(crate) const MONGODB_IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// Collections, and paths of fields in each, that a task remembers.
pub(crate) const MONGODB_NAMES_MAX: usize = 10_000;
/// The stored definitions of a database's tables. They are one record of the offsets' topic.
pub(crate) const DEFINITIONS_BYTES_MAX: usize = 900 << 10;
/// The ids of MySQL's tables that stay prepared between transactions.
pub(crate) const MAPPINGS_MAX: usize = 10_000;
/// The undecided XA transactions that wait in memory, and the size of each. Others are read from the binlog again.
pub(crate) const PREPARED_MAX: usize = 1000;
pub(crate) const PREPARED_BYTES_MAX: usize = 64 << 10;
/// Dropped tables that change capture remembers, to notice when one is made again.
pub(crate) const DROPPED_TABLES_MAX: usize = 1000;
/// The rows of one chunk of a snapshot beside the stream.
pub(crate) const CHUNK_ROWS_MAX: usize = 100_000;
/// The time that the query of a chunk waits for a lock. The stream of all tables rests meanwhile.
pub(crate) const CHUNK_LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after the database has refused the query of a chunk.
pub(crate) const CHUNK_RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The gaps that are stored one by one, and those of them that the status shows.
pub(crate) const GAPS_MAX: usize = 200;
pub(crate) const GAPS_SHOWN_MAX: usize = 20;
/// The binlog that is read ahead to check a definition. A stream that is further behind checks it later.
pub(crate) const READ_AHEAD_BYTES_MAX: u64 = 64 << 20;
/// The bytes of the binlog that a transaction may hold back for each record that it may hold back.
pub(crate) const HELD_BYTES_PER_RECORD: usize = 4 << 10;
/// MongoDB's events of collections that are left out, after which the stream is opened again without them.
pub(crate) const MONGODB_UNWANTED_BYTES_MAX: usize = 1 << 20;
/// The tables whose keys change capture stores, to notice when one gets another. They are one record of the offsets.
pub(crate) const KEYED_TABLES_MAX: usize = 10_000;
/// The time for which MongoDB's stream rests while chunks of a snapshot are read.
pub(crate) const MONGODB_CHUNKS_TIME: Duration = Duration::from_secs(1);
/// The rows in one chunk of a copy's table without a key. A larger table waits in a temporary file.
pub(crate) const SPOOL_PAGE_ROWS: usize = 10_000;
/// The gaps of a copy, which has one for a table at most.
pub(crate) const COPY_GAPS_MAX: usize = 2000;
/// How often a copy lists MongoDB's collections, to find new and dropped ones.
pub(crate) const MONGODB_COPY_LIST_INTERVAL: Duration = Duration::from_secs(5);
/// How long a halt waits for the worker to store what the task knows of hidden columns.
pub(crate) const HALT_STORE_TIMEOUT: Duration = Duration::from_secs(30);

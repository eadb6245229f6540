//! The state stores of a task.
//!
//! A store is rows of bytes in a table, in memory or on disk, and a changelog topic, which is
//! the truth: whatever is lost here is read back from there. Typed access is a thin layer on top.
//! Layout of keys and of changelog records equals Kafka Streams'.
//!
//! A cached store writes its rows at once, but holds back the changelog and what follows from a
//! change until the task commits, so that several changes of a key become one.

mod blob;
mod buffer;
mod builder;
mod checkpoint;
mod engine;
mod entries;
mod files;
mod handles;
mod held_back;
mod rows;
mod saved;
pub(crate) mod session;
mod slot;
mod spill;
mod spilled_rows;
mod table;
mod timed_rows;
mod typed;
mod values;
mod verified_keys;
mod versions;
pub(crate) mod window;

pub(crate) use self::blob::{Blob, Scratch};
pub(crate) use self::buffer::{BufferedRecord, ChangeBuffer, Parts};
pub use self::builder::StoreBuilder;
pub(crate) use self::builder::{StoreKind, WindowSettings};
pub(crate) use self::checkpoint::{Checkpoint, RestoreSource};
pub use self::engine::{RowIter, StoreEngine, StoredRows};
pub use self::entries::StoreEntry;
pub(crate) use self::files::{Compaction, Folder};
pub(crate) use self::handles::{Handle, append};
pub use self::handles::{KeyValueStore, Scan, SessionStore, Stamped, VersionedStore, WindowStore};
pub(crate) use self::slot::{Contents, FlushListener, StoreSlot, storage};
pub(crate) use self::table::Row;
pub(crate) use self::timed_rows::BufferSize;
pub(crate) use self::typed::{NOT_PUT, TableStore, VALID_TO_UNDEFINED, decode_row, serdes};
pub(crate) use self::values::ValueFormat;
pub use self::versions::Version;

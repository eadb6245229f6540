//! Backups of a Kafka cluster in an object store or a folder, and their restore.
//!
//! A [`Backup`] is a client that copies batches as they are into immutable objects, and commits them with a
//! manifest. A [`Restore`] writes them through the path of exact mirrors, so offsets, timestamps and
//! transactions come back unchanged. [`verify`] and [`points`] need only the backup location.
//!
//! Invariants:
//! - A manifest is written after every object that it names, and only if its number is free. So a backup may
//!   be killed at any time, and of two writers one stops.
//! - An object is deleted only if no kept manifest names it, and a newer whole restore point exists.
//! - A restore point is whole only if nothing is missing since the point before, and no transaction is half there.
//! - A location holds one cluster. A log in it holds one history of one partition of one topic id.
//! - A restore appends only to topics that it has created, and these take no other writes until they are whole.
//! - Memory follows the number of partitions and groups, not the bytes of records.

mod cluster;
mod damage;
mod drill;
mod encryption;
mod error;
mod format;
mod gaps;
mod life;
mod limits;
mod points;
mod restore;
mod selection;
mod store;
#[doc(hidden)]
pub mod unstable;
mod users;
mod verify;
mod write;

pub use self::damage::note_damage;
pub use self::drill::{Drill, DrillError, DrillOutcome};
pub use self::encryption::Key;
pub use self::error::{ClusterError, Error};
pub use self::gaps::accept_gaps;
pub use self::points::{Moment, Point, points};
pub use self::restore::{Comparison, Outcome, Plan, Restore, RestoreOptions, Step, TopicPlan};
pub use self::selection::Selection;
pub use self::store::Store;
pub use self::verify::{Verdict, verify};
pub use self::write::{Backup, BackupOptions, Retention, Round};

/// Work that does nothing until it is awaited. It is boxed so that it is compiled here, for speed.
pub type Work<'a, T> = futures_util::future::LocalBoxFuture<'a, Result<T, Error>>;

//! The records that groups, schedulers and table sinks have yet to process, by offset and by time.
//!
//! This is the lower layer of `klamm-operations`. It is a separate crate so that the scheduler, the
//! Iceberg sink and the record reader compile without waiting for the rest. Both crates are
//! internal to Klamm.

pub mod age;
pub mod dead_letters;
pub mod error;
pub mod offsets;
pub mod schedules;
pub mod shares;
pub mod tables;
pub mod time;
pub mod topics;

use std::pin::Pin;

pub use self::error::Error;

/// A call to a cluster, which does nothing until it is awaited.
///
/// It is boxed so that its code is compiled only once. An `async fn` is compiled again in each crate that
/// awaits it.
pub type Operation<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

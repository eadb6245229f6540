//! The names and small formats of a partition's files, on a disk and in an object store.
//!
//! The log writes these files. A restore reads them from a tier without any broker, and the clients of object stores
//! implement [`store::RemoteStore`]. This crate has what the three share, and does no I/O itself.

pub mod checkpoint;
pub mod epochs;
pub mod names;
pub mod objects;
pub mod snapshot;
pub mod store;

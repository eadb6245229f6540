//! Topics as Apache Iceberg tables: the formats, the catalogs, and the sink that writes them.
//!
//! `docs/guides/connect/tables.md` is the manual. Each folder uses only those below it:
//!
//! | Folder | |
//! |---|---|
//! | `procedures` | rebuilds and removes a table together with its connector, from outside of a worker |
//! | `manage.rs` | replaces and drops tables in their catalog |
//! | `reading.rs` | reads the rows of a table, for a comparison with its source |
//! | `sink` | the connector: settings, buffers, and when to write and commit |
//! | `upkeep` | merges files, expires snapshots and removes orphans |
//! | `table` | commits: offsets, snapshots, deleted rows, the index of keys |
//! | `records` | turns records into rows, and finds the columns that they need |
//! | `catalog` | REST catalogs, the folder catalog and its server |
//! | `data` | Parquet files from rows, and rows from Parquet files |
//! | `format` | rows in memory, and version 2 of Iceberg's metadata |
//!
//! Everything below `sink` blocks, and runs on a thread that no other task needs (`waiter.rs`).

mod catalog;
mod data;
mod files;
mod format;
mod limits;
mod manage;
mod procedures;
mod reading;
mod records;
mod sink;
mod table;
#[doc(hidden)]
pub mod unstable;
mod upkeep;
mod waiter;

#[cfg(test)]
mod crash_tests;
#[cfg(test)]
mod tests;

pub use self::catalog::server::{FOLDER_PROPERTY, serve_folder};
pub use self::sink::{plugin, table_name};

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

fn random() -> u64 {
    getrandom::u64().expect("the system has random numbers")
}

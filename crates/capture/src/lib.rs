//! Change capture for PostgreSQL, MySQL, MariaDB and MongoDB, and the sink that shares MongoDB's client.
//!
//! ```
//! let plugins = klamm_connect_api::Plugins::built_in().with_all(klamm_capture::plugins());
//! assert!(plugins.connector("postgres-source").is_some());
//! ```
//!
//! Each database has a folder and a feature of its name. They stand on `engine`, which has the settings, events
//! and guards that are the same for all. `docs/guides/connect/capture.md` is the manual, and
//! `docs/reference/glossary.md` defines terms such as gap, chunk, signal and database copy.
//!
//! Users set the level of this code with the logger `klamm_connectors`, so each line of the log names a target
//! below that logger.

// Each database uses a part of the engine and of the limits.
#![cfg_attr(not(feature = "all"), allow(dead_code, unused_imports))]

#[cfg(any(feature = "postgres", feature = "mysql", feature = "mongodb"))]
mod engine;
mod limits;
#[cfg(feature = "mongodb")]
mod mongodb;
#[cfg(feature = "mysql")]
mod mysql;
mod parsers;
#[cfg(feature = "postgres")]
mod postgres;
#[doc(hidden)]
pub mod unstable;

use klamm_columns::{adjustment, change, logical, names, types};
use klamm_connect_api::Plugin;

/// Returns the connectors of the databases whose features are on.
pub fn plugins() -> Vec<Plugin> {
    let by_database: [Vec<Plugin>; _] = [
        #[cfg(feature = "postgres")]
        postgres::plugins().into(),
        #[cfg(feature = "mysql")]
        mysql::plugins().into(),
        #[cfg(feature = "mongodb")]
        mongodb::plugins().into(),
    ];
    by_database.into_iter().flatten().collect()
}

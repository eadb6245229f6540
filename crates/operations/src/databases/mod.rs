//! Copies of databases: each is a capture connector and up to two sinks, which users see as one thing.
//!
//! The connectors' settings are all that is stored of a copy. [`CopyDefinition`] makes them, and
//! [`DatabaseCopy`] reads them back with the status, so a client needs only Connect's REST API.

mod address;
mod copy;
mod definition;
mod status;

use std::collections::BTreeMap;

pub use self::address::Engine;
pub use self::copy::{Connector, DatabaseCopy, Role};
pub use self::definition::{CopyDefinition, InvalidCopy, Password};
pub use self::status::{Status, Table, TableState};

type Settings = BTreeMap<String, String>;

/// The setting with the copy's name, which each of its connectors has.
pub const NAME: &str = "database.copy";
/// A sink's setting that tells its tables from those of an earlier copy with the same name.
pub const ID: &str = "database.copy.id";
/// A sink's setting with the tables that were made again, each as `TOPIC:TOPIC_ID:OFFSET`.
pub const STARTS: &str = "database.copy.starts";
/// A source's setting that makes its task free what it holds in the database, and read nothing.
pub const RELEASE: &str = "database.copy.release";
/// A source's setting that limits a requested snapshot to some rows.
pub const CONDITIONS: &str = "snapshot.request.conditions";
/// A source's setting with the rows that its snapshots beside the stream may read in an hour.
pub const BUDGET: &str = "database.copy.rows.per.hour";
/// A source's setting with the generation of its copy. A copy created by 0.3.0 lacks it.
pub const GENERATION: &str = "database.copy.generation";
/// A source's setting with patterns for the tables that such a copy has rebuilt since, and that get native types.
pub const REBUILT: &str = "database.copy.rebuilt.tables";
/// A source's setting that says how its records describe the source's types. See [`Engine::type_fidelity`].
pub const TYPES: &str = "database.copy.types";

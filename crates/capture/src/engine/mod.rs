//! The parts of change capture that are the same for every database: settings, events and guards.
//!
//! A connector reads [`CommonSettings`] from its settings. For each version of a table it describes the [`Column`]s, with
//! the schemas that [`Modes`] gives for numbers, times and bytes, and gets a [`Table`]. That turns rows of values
//! into records: it chooses key and columns, masks, and adds envelope, headers and tombstones. The connector adds
//! its own `source` block, which begins with [`source_schema`], and the offsets.
//!
//! A snapshot beside the stream is a job in the [`Backlog`], which [`Requests`] add. It is read in chunks, and
//! each chunk waits in a [`Window`] until the stream has passed the moment at which it was read.
//!
//! The guards are here too, so that no database lacks one. [`Secrets`] keeps a renamed column hidden, [`Topics`] keeps
//! two tables out of one topic, and [`CommonSettings::refuse`] halts at a change that cannot be carried. [`Coverage`] stores
//! the gaps that remain, and knows the lag.
//!
//! Nothing here talks to a database.

mod coverage;
mod events;
mod hidden_columns;
#[cfg(any(feature = "postgres", feature = "mysql"))]
mod packed_offsets;
mod settings;
mod snapshots;

pub(crate) use klamm_connect_api::unstable::chosen;

#[cfg(feature = "postgres")]
pub(crate) use self::coverage::Inspection;
pub(crate) use self::coverage::{
    ALL_TABLES, CatalogEntry, Coverage, NO_TOMBSTONES, Output, TypeFidelity,
};
pub(crate) use self::events::metadata::{
    Phase, TRANSACTION_BLOCK, TransactionCounts, source_schema, source_values, source_values_of,
};
pub(crate) use self::events::table::{Change, Column, Ids, Op, Table};
pub(crate) use self::events::topics::{TopicConflict, Topics};
pub(crate) use self::hidden_columns::secrets::Secrets;
#[cfg(any(feature = "postgres", feature = "mysql"))]
pub(crate) use self::packed_offsets::{pack, unpack};
pub(crate) use self::settings::filter::{Filter, Patterns};
pub(crate) use self::settings::modes::{
    DecimalMode, Modes, TimeMode, iso_clock, logical, zoned_timestamp,
};
#[cfg(feature = "postgres")]
pub(crate) use self::settings::rules::SERVER_NAME_RULE;
pub(crate) use self::settings::rules::{REMOVE, RULES, with_former_names};
pub(crate) use self::settings::{CommonSettings, choice, context_headers};
use self::snapshots::backlog::Method;
pub(crate) use self::snapshots::backlog::{Backlog, Job};
pub(crate) use self::snapshots::first_position::store_position;
pub(crate) use self::snapshots::requests::Requests;
pub(crate) use self::snapshots::signal::Signal;
pub(crate) use self::snapshots::signal_topic::{
    CHANNELS_RULE, CONSUMER_RULE, TopicSignal, TopicSignals,
};
#[cfg(any(feature = "postgres", feature = "mysql"))]
pub(crate) use self::snapshots::spool::Spools;
pub(crate) use self::snapshots::stall;
pub(crate) use self::snapshots::window::Window;

/// The name of a schema (in MySQL, of a database) and that of a table in it.
pub(crate) type Name = (String, String);

/// The set of events that a connector writes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Style {
    Debezium,
    /// The events that `postgres-source` was released with: a shorter envelope, and no headers.
    Released,
}

#[cfg(test)]
mod tests;

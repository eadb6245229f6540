//! Makes the server leave out the changes of the databases and collections that the lists do not
//! include.
//!
//! The lists are Java's regular expressions, which the server might read differently. So it gets only exact names
//! that the lists have refused: those that exist at the start, and those that the stream brings later.

use std::collections::{BTreeMap, BTreeSet};

use bson::{RawArrayBuf, RawDocumentBuf, rawdoc};
use klamm_connect_api::Error;

use super::position::Position;
use super::{Source, copy};
use crate::limits::{MONGODB_NAMES_MAX, MONGODB_UNWANTED_BYTES_MAX};
use crate::mongodb::connection::Connection;
use crate::mongodb::failure::Failure;

#[derive(Default)]
pub(super) struct ExcludedNamespaces {
    databases: BTreeSet<String>,
    /// By their databases, which are included.
    collections: BTreeMap<String, BTreeSet<String>>,
    names: usize,
    /// The number of names that the open stream leaves out.
    names_in_stream: usize,
    /// The size of the unwanted events since it was opened.
    bytes: usize,
}

impl ExcludedNamespaces {
    pub(super) async fn list(
        source: &Source,
        connection: &mut Connection,
    ) -> Result<Self, Failure> {
        let mut unwanted = Self::default();
        for database in copy::databases(source, connection).await? {
            if !source.collections.includes_database(&database)? {
                unwanted.add(source, (&database, ""), 0)?;
                continue;
            }

            for collection in connection
                .all(
                    &database,
                    rawdoc! { "listCollections": 1, "nameOnly": true },
                )
                .await?
            {
                let name = collection.get_str("name")?;
                if !source.collections.includes(&database, name)? {
                    unwanted.add(source, (&database, name), 0)?;
                }
            }
        }
        Ok(unwanted)
    }

    /// Notes a collection that is not included, and the size of an event of it.
    pub(super) fn add(
        &mut self,
        source: &Source,
        (database, collection): (&str, &str),
        bytes: usize,
    ) -> Result<(), Error> {
        self.bytes += bytes;
        if self.names < MONGODB_NAMES_MAX && !source.requests.is_signal_table(database, collection)
        {
            let mut signal_databases = source
                .requests
                .signal_tables
                .iter()
                .filter_map(|name| name.split_once('.'));
            let has_signals = signal_databases.any(|(name, _)| name == database);
            let is_new = if has_signals || source.collections.includes_database(database)? {
                self.collections
                    .entry(database.to_owned())
                    .or_default()
                    .insert(collection.to_owned())
            } else {
                self.databases.insert(database.to_owned())
            };
            self.names += usize::from(is_new);
        }
        Ok(())
    }

    /// Whether a new stream would spare enough to be worth opening.
    pub(super) fn is_worth_a_new_stream(&self) -> bool {
        self.names > self.names_in_stream && self.bytes >= MONGODB_UNWANTED_BYTES_MAX
    }

    /// Returns the stage for a stream that is opened at this position; `None` if nothing can be left out.
    pub(super) fn take_stage(&mut self, position: &Position) -> Option<RawDocumentBuf> {
        self.names_in_stream = self.names;
        self.bytes = 0;
        if self.names == 0 {
            return None;
        }
        let reached = position.reached()?;

        let any_of = |names: &BTreeSet<String>| {
            let names: RawArrayBuf = names.iter().map(String::as_str).collect();
            rawdoc! { "$in": names }
        };
        let mut refused = RawArrayBuf::from_iter([rawdoc! { "ns.db": any_of(&self.databases) }]);
        for (database, collections) in &self.collections {
            refused.push(rawdoc! { "ns.db": database.as_str(), "ns.coll": any_of(collections) });
        }

        let passed = RawArrayBuf::from_iter([
            rawdoc! { "$nor": refused },
            // A rename may lead into an included collection.
            rawdoc! { "operationType": { "$nin": ["insert", "update", "replace", "delete"] } },
            // The token may be that of an unwanted event, and the server resumes only if it finds that event.
            rawdoc! { "clusterTime": { "$lte": reached } },
        ]);
        Some(rawdoc! { "$match": { "$or": passed } })
    }
}

//! Catalogs: they say which metadata of a table is current, and change it only if a commit's requirements hold.

mod folder;
mod login;
mod rest;
pub(crate) mod server;

use std::fmt;

use klamm_config::RemoteConfig;
use klamm_connect_api::Error;

use crate::files::Access;
use crate::format::metadata::{Metadata, NewTable, Properties, Requirement, Update};
use crate::waiter::Waiter;

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TableName {
    pub(crate) namespace: Vec<String>,
    pub(crate) name: String,
}

pub(crate) struct LoadedTable {
    pub(crate) metadata: Metadata,
    pub(crate) access: Access,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum DropOutcome {
    WithFiles,
    WithoutFiles,
}

pub(crate) trait Catalog: Send + Sync {
    /// `None` if there is no such table.
    fn load(&self, name: &TableName) -> Result<Option<LoadedTable>, Error>;

    /// Creates the table and its namespace, unless they exist.
    fn create(&self, name: &TableName, table: &NewTable) -> Result<(), Error>;

    /// Returns the new metadata, or `None` if a requirement does not hold or the table is gone. After an error
    /// the commit may have happened, or may still happen.
    fn commit(
        &self,
        name: &TableName,
        requirements: &[Requirement],
        updates: &[Update],
    ) -> Result<Option<Metadata>, Error>;

    /// Drops the table. `purges` asks the catalog to remove its files, which not every catalog does.
    fn remove(&self, name: &TableName, purges: bool) -> Result<DropOutcome, Error>;

    /// Removes the empty folders at the location of a dropped table, if the catalog has any.
    fn tidy(&self, _location: &str) {}

    /// Renames `successor` to `name`, and the table of that name, if there is one, to `kept`. No files move.
    fn replace(
        &self,
        name: &TableName,
        successor: &TableName,
        kept: &TableName,
    ) -> Result<(), Error>;
}

/// Whether the tables are in Amazon S3 Tables, which expires snapshots and removes files itself. It stops doing so
/// for a table with Iceberg's properties of expiry.
pub(crate) fn is_s3_tables(properties: &Properties) -> bool {
    let has = |name: &str, part: &str| {
        properties
            .get(name)
            .is_some_and(|value| value.contains(part))
    };
    has("rest.signing-name", "s3tables")
        || has("warehouse", ":s3tables:")
        || has("warehouse", "s3tablescatalog")
}

/// Returns the catalog that Iceberg's properties describe, without contacting it.
pub(crate) fn open(
    properties: &Properties,
    remote: &RemoteConfig,
    waiter: &Waiter,
) -> Result<Box<dyn Catalog>, Error> {
    match (properties.get("uri"), properties.get("warehouse")) {
        (Some(uri), _) => Ok(Box::new(rest::Rest::new(uri, properties, remote, waiter)?)),
        (None, Some(warehouse))
            if let Some(path) = klamm_remote::StoreLocation::folder_of(warehouse) =>
        {
            Ok(Box::new(folder::Folder::new(path)?))
        }
        (None, _) => Err(Error::config(
            "iceberg.catalog.uri must name a REST catalog, unless iceberg.catalog.warehouse is a local directory",
        )),
    }
}

impl TableName {
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let is_name = |part: &str| {
            !part.is_empty()
                && part
                    .chars()
                    .all(|c| c.is_alphanumeric() || "_-".contains(c))
        };
        if !text.contains('.') || !text.split('.').all(is_name) {
            return Err(Error::config(
                "table must be NAMESPACE.TABLE, of letters, digits, _ and -",
            ));
        }
        Ok(Self::split(text))
    }

    pub(crate) fn split(text: &str) -> Self {
        let mut namespace: Vec<String> = text.split('.').map(str::to_owned).collect();
        Self {
            name: namespace.pop().unwrap_or_default(),
            namespace,
        }
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.namespace.join("."), self.name)
    }
}

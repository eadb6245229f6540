//! Removes a table with its files and its connector.

use klamm_connect_api::config::Settings;

use super::connectors::{self, ConnectApi, delete_connector};
use super::{DEFAULT_TABLE, Error, Sink, Sinks};
use crate::manage::Tables;
use crate::sink::table_name;

/// The removal of a table, which has been found and not touched yet.
pub struct Removal {
    tables: Tables,
    table: String,
    /// The last one goes first.
    left: Vec<RemovalTarget>,
}

/// A table that is gone.
pub struct RemovedTable {
    /// Its name.
    pub table: String,
    /// The connector that wrote it, which is gone too.
    pub connector: Option<String>,
    /// Whether its files stay, because its property `gc.enabled` is false.
    pub keeps_files: bool,
}

/// A table that is to go, with its connector if it has one.
pub(super) struct RemovalTarget {
    table: String,
    connector: Option<String>,
}

impl Removal {
    /// Finds the sink of a topic or a table. `overrides` are settings of the catalog that override the connector's.
    ///
    /// The successor of an unfinished rebuild goes with it.
    pub async fn of_sink(all: &Sinks, name: &str, overrides: Settings) -> Result<Self, Error> {
        let sink = all.sole_writer(name)?;
        let table = sink.table();

        let mut settings = sink.settings.clone();
        settings.extend(overrides);
        let tables = Tables::open(&settings)?;
        // A catalog that cannot be reached shows before the connector is stopped.
        tables.marks(&table).await?;

        // The successor goes first, because it is found only by way of the table's own connector.
        let mut left = vec![RemovalTarget::of(sink)];
        left.extend(
            all.of_connector(&sink.rebuild_connector())
                .map(RemovalTarget::of),
        );
        Ok(Self {
            tables,
            table,
            left,
        })
    }

    /// Finds a table that no connector writes, by its name or its topic's, in the catalog of these settings.
    pub async fn without_sink(all: &Sinks, name: &str, catalog: &Settings) -> Result<Self, Error> {
        let tables = Tables::open(catalog)?;
        let is_table = name.contains('.') && tables.marks(name).await?.is_some();
        let table = if is_table {
            name.to_owned()
        } else {
            table_name(DEFAULT_TABLE, name)
        };

        // Topics whose names differ only in dots and dashes have the same default table.
        let marks = tables.marks(&table).await?;
        let is_meant = marks.is_some_and(|marks| is_table || marks.contains_key(name));
        if !is_meant || !all.named(&table).is_empty() {
            return Err(Error::NoTable(name.to_owned()));
        }

        let left = vec![RemovalTarget {
            table: table.clone(),
            connector: None,
        }];
        Ok(Self {
            tables,
            table,
            left,
        })
    }

    /// Returns the table's name.
    pub fn table(&self) -> &str {
        &self.table
    }

    /// Removes one table. `None` once all are gone.
    pub async fn remove_next(
        &mut self,
        api: &dyn ConnectApi,
    ) -> Result<Option<RemovedTable>, Error> {
        match self.left.pop() {
            Some(doomed) => doomed.remove(api, &self.tables).await.map(Some),
            None => Ok(None),
        }
    }
}

impl RemovalTarget {
    pub(super) fn of(sink: &Sink) -> Self {
        Self {
            table: sink.table(),
            connector: Some(sink.status.connector.clone()),
        }
    }

    pub(super) async fn remove(
        self,
        api: &dyn ConnectApi,
        tables: &Tables,
    ) -> Result<RemovedTable, Error> {
        let Self { table, connector } = self;
        if let Some(connector) = &connector {
            connectors::stop(api, connector).await?;
        }

        let keeps_files = !tables.remove(&table).await?;

        // The connector goes last, so that a removal that was interrupted finds the table again.
        if let Some(connector) = &connector {
            delete_connector(api, connector).await?;
        }
        Ok(RemovedTable {
            table,
            connector,
            keeps_files,
        })
    }
}

//! Reads, replaces and drops whole tables, for `klamm table rebuild` and `drop`. No connector may write them meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_connect_api::{Error, config};

use crate::catalog::{Catalog, TableName};
use crate::sink::outgrown::{self, Needs};
use crate::sink::settings::Settings;
use crate::table::Target;
use crate::table::mark::{self, Mark};
use crate::upkeep::removal;
use crate::waiter::{Job, Owner, Waiter};

/// The tables of a catalog. Their names are `NAMESPACE.TABLE`.
pub(crate) struct Tables {
    settings: Settings,
    catalog: Arc<dyn Catalog>,
    waiter: Waiter,
    _owner: Owner,
}

/// The next offset of each partition, by the topics that have records in a table.
pub(crate) type Marks = BTreeMap<String, BTreeMap<i32, i64>>;

impl Tables {
    /// Opens the catalog that the settings of an `iceberg-sink` name, without contacting it.
    pub(crate) fn open(settings: &config::Settings) -> Result<Self, Error> {
        let settings = Settings::parse(settings)?;
        let (waiter, _owner) = Waiter::new();
        Ok(Self {
            catalog: settings.open_catalog(&waiter)?,
            settings,
            waiter,
            _owner,
        })
    }

    /// `None` if the table does not exist.
    pub(crate) async fn marks(&self, table: &str) -> Result<Option<Marks>, Error> {
        let target = self.target(table)?;
        let work = move || {
            let Some(table) = target.open_unchecked()? else {
                return Ok(None);
            };

            let topics = table
                .metadata
                .properties
                .keys()
                .filter_map(|name| name.strip_prefix(mark::PREFIX));
            let marks = topics.map(|topic| {
                Ok((
                    topic.to_owned(),
                    Mark::stored(&table.metadata, topic)?.offsets,
                ))
            });
            marks.collect::<Result<Marks, Error>>().map(Some)
        };
        Job::start(work).outcome().await?
    }

    /// Returns the types that the table's records have outgrown its columns for.
    pub(crate) async fn needs(&self, table: &str) -> Result<Needs, Error> {
        let target = self.target(table)?;
        let work = move || {
            let table = target.open_unchecked()?;
            Ok(table.map_or_else(Needs::new, |table| outgrown::stored(&table.metadata)))
        };
        Job::start(work).outcome().await?
    }

    /// Gives the table `successor` the name `table`. The table that has this name, if there is one, becomes `kept`.
    pub(crate) async fn replace(
        &self,
        table: &str,
        successor: &str,
        kept: &str,
    ) -> Result<(), Error> {
        let table = TableName::parse(table)?;
        let successor = TableName::parse(successor)?;
        let kept = TableName::parse(kept)?;
        let catalog = Arc::clone(&self.catalog);
        Job::start(move || catalog.replace(&table, &successor, &kept))
            .outcome()
            .await?
    }

    /// Removes a table, if it exists. Returns false if its files stay, because its property `gc.enabled` is false.
    pub(crate) async fn remove(&self, table: &str) -> Result<bool, Error> {
        let target = self.target(table)?;
        let work = move || removal::remove(&target);
        Job::start(work).outcome().await?
    }

    fn target(&self, table: &str) -> Result<Target, Error> {
        Ok(Target {
            name: TableName::parse(table)?,
            ..self.settings.target("", &self.catalog, &self.waiter)
        })
    }
}

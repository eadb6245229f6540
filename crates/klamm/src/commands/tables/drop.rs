//! `klamm table drop`: removes a table with its files and its connector.

use std::path::PathBuf;

use clap::Args;
use klamm_connect::config::Settings;
use klamm_iceberg::table_name;
use klamm_iceberg::unstable::Tables;

use super::options::read_settings;
use super::queries::Catalog;
use super::sinks::{self, DEFAULT_TABLE, REBUILD_PREFIX, Sink, Sinks};
use crate::commands::connect::Api;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::Consent;

const EXAMPLES: &str = "\
Examples:
  klamm table drop orders
  # a table without a connector, such as the one that a rebuild has replaced
  klamm table drop default.orders_before_20261229_093000";

/// Remove a table with its files and its connector; the topic stays
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DropTable {
    /// The topic, or NAMESPACE.TABLE
    name: String,

    #[command(flatten)]
    catalog: Catalog,

    /// A properties file with settings of the catalog, which override the connector's
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    #[command(flatten)]
    api: Api,

    #[command(flatten)]
    consent: Consent,
}

impl DropTable {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let given = self
            .config
            .as_deref()
            .map(read_settings)
            .transpose()?
            .unwrap_or_default();
        let all = Sinks::read(&self.api).await?;
        if all.named(&self.name).is_empty() {
            return self.without_connector(&all, given, output).await;
        }
        let sink = all.only(&self.name)?;
        all.check_alone(sink)?;
        let tables = Tables::open(&sink.settings.clone().into_iter().chain(given).collect())?;
        // A catalog that cannot be reached shows before the connector is stopped.
        tables.marks(&sink.table()).await?;
        self.confirm(&sink.table())?;
        let rebuild = all.of_connector(&format!("{REBUILD_PREFIX}{}", sink.status.connector));
        for sink in rebuild.into_iter().chain([sink]) {
            let has_no_files = discard(&self.api, &tables, sink).await?;
            output.line(format!(
                "deleted connector {}, and {}",
                sink.status.connector,
                dropped(&sink.table(), has_no_files)
            ))?;
        }
        Ok(())
    }

    async fn without_connector(
        &self,
        all: &Sinks,
        mut settings: Settings,
        output: &mut Output,
    ) -> Result<(), Failure> {
        if let Some((name, value)) = self.catalog.setting_beside(&settings).await? {
            settings.insert(name.to_owned(), value);
        }
        let tables = Tables::open(&settings)?;
        let is_table = self.name.contains('.') && tables.marks(&self.name).await?.is_some();
        let table = if is_table {
            self.name.clone()
        } else {
            table_name(DEFAULT_TABLE, &self.name)
        };
        // Topics whose names differ only in dots and dashes have the same default table.
        let marks = tables
            .marks(&table)
            .await?
            .filter(|marks| is_table || marks.contains_key(&self.name));
        if marks.is_none() || !all.named(&table).is_empty() {
            return Err(sinks::no_table(&self.name));
        }
        self.confirm(&table)?;
        output.line(dropped(&table, tables.remove(&table).await?))
    }

    fn confirm(&self, table: &str) -> Result<(), Failure> {
        self.consent.confirm(|| {
            format!("The table {table} will be removed with all of its rows and files.")
        })
    }
}

/// Removes a connector with its table. Returns false if the table's files stay.
pub(super) async fn discard(api: &Api, tables: &Tables, sink: &Sink) -> Result<bool, Failure> {
    // The connector goes last, so that a command that was interrupted finds the table again.
    sinks::stop(api, &sink.status.connector).await?;
    let has_no_files = tables.remove(&sink.table()).await?;
    sinks::delete(api, &sink.status.connector)
        .await
        .map(|()| has_no_files)
}

fn dropped(table: &str, has_no_files: bool) -> String {
    let rest = if has_no_files {
        ""
    } else {
        "; its files stay, because its property gc.enabled is false"
    };
    format!("dropped table {table}{rest}")
}

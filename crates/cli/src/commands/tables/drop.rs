//! `klamm table drop`: removes a table with its files and its connector.

use std::path::PathBuf;

use clap::Args;
use klamm_connect::config::Settings;
use klamm_iceberg::unstable::{Removal, RemovedTable, Sinks};

use super::options::read_settings;
use super::queries::Catalog;
use crate::commands::connect::Api;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::Caution;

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
    caution: Caution,
}

impl DropTable {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let given = self
            .config
            .as_deref()
            .map(read_settings)
            .transpose()?
            .unwrap_or_default();
        let mut removal = self.find(given).await?;

        self.caution.confirm(|| {
            format!(
                "The table {} will be removed with all of its rows and files.",
                removal.table()
            )
        })?;
        while let Some(removed) = removal.remove_next(&self.api).await? {
            output.line(sentence(&removed))?;
        }
        Ok(())
    }

    async fn find(&self, mut settings: Settings) -> Result<Removal, Failure> {
        let all = Sinks::read(&self.api).await?;
        if !all.named(&self.name).is_empty() {
            return Ok(Removal::of_sink(&all, &self.name, settings).await?);
        }

        // No connector names the table's catalog, so the options do.
        if let Some((name, value)) = self.catalog.setting_beside(&settings, &self.api).await? {
            settings.insert(name.to_owned(), value);
        }
        Ok(Removal::without_sink(&all, &self.name, &settings).await?)
    }
}

fn sentence(removed: &RemovedTable) -> String {
    let mut sentence = match &removed.connector {
        Some(connector) => format!(
            "deleted connector {connector}, and dropped table {}",
            removed.table
        ),
        None => format!("dropped table {}", removed.table),
    };
    if removed.keeps_files {
        sentence.push_str("; its files stay, because its property gc.enabled is false");
    }
    sentence
}

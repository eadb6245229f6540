//! `klamm config describe`.

use clap::Args;
use klamm_client::{ConfigEntry, ConfigResource};
use serde_json::{Value, json};

use crate::commands::config::resource::{Resource, is_own, name_of, shown_value, source_text};
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  # the topic's overrides
  klamm config describe --topic orders
  # all settings, with their sources
  klamm config describe --topic orders --all
  klamm config describe --broker 1 log.dirs num.partitions
  klamm config describe --cluster";

/// Show overridden settings, or all settings
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
#[command(
    override_usage = "klamm config describe [OPTIONS] <--topic <NAME>|--cluster|…> [NAME]..."
)]
pub(crate) struct Describe {
    /// Settings to show [default: all overridden settings]
    #[arg(value_name = "NAME")]
    names: Vec<String>,

    /// Include settings that have their default value
    #[arg(short, long)]
    all: bool,

    /// Print JSON, with synonyms
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    resource: Resource,

    #[command(flatten)]
    connection: Connection,
}

impl Describe {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let resource = self.resource.resource();
        let outcomes = self
            .connection
            .admin()?
            .describe_configs(&[resource], self.json)
            .await?;
        let (described, refused) = sort_out(outcomes, name_of);
        refused?;

        let mut output = Output::stdout();
        for (resource, mut entries) in described {
            self.check_names(&resource, &entries)?;
            entries.retain(|entry| self.is_wanted(&resource, entry));
            entries.sort_by(|a, b| a.name.cmp(&b.name));
            self.print(&mut output, &resource, &entries)?;
        }
        output.flush()
    }

    fn is_wanted(&self, resource: &ConfigResource, entry: &ConfigEntry) -> bool {
        if self.names.is_empty() {
            self.all || is_own(resource, entry)
        } else {
            self.names.contains(&entry.name)
        }
    }

    fn check_names(
        &self,
        resource: &ConfigResource,
        entries: &[ConfigEntry],
    ) -> Result<(), Failure> {
        let unknown = self
            .names
            .iter()
            .find(|name| entries.iter().all(|entry| entry.name != **name));
        if let Some(name) = unknown {
            return Err(Failure::new(format!(
                "{} has no setting {name}; --all shows all of its settings",
                name_of(resource)
            )));
        }
        Ok(())
    }

    fn print(
        &self,
        output: &mut Output,
        resource: &ConfigResource,
        entries: &[ConfigEntry],
    ) -> Result<(), Failure> {
        if self.json {
            return output.json(&entries.iter().map(as_json).collect());
        }
        if entries.is_empty() {
            return output.line(format!(
                "{} has no overridden settings; --all also shows the defaults",
                name_of(resource)
            ));
        }

        let mut table = Table::new(&["NAME", "VALUE", "FROM"]);
        for entry in entries {
            table.row([
                entry.name.clone(),
                shown_value(entry).to_owned(),
                source_text(entry.source).to_owned(),
            ]);
        }
        output.bytes(table.render().as_bytes())
    }
}

fn as_json(entry: &ConfigEntry) -> Value {
    let synonyms = entry.synonyms.iter().map(|synonym| {
        json!({ "name": synonym.name, "value": synonym.value, "from": source_text(synonym.source) })
    });
    json!({
        "name": entry.name,
        "value": entry.value,
        "from": source_text(entry.source),
        "sensitive": entry.is_sensitive,
        "read_only": entry.is_read_only,
        "synonyms": synonyms.collect::<Value>(),
        "doc": entry.documentation,
    })
}

//! `klamm config delete`.

use clap::Args;

use crate::commands::config::alter::alter;
use crate::commands::config::deletion::check_deleted;
use crate::commands::config::resource::{self, Resource};
use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::question::Consent;

const EXAMPLES: &str = "\
Examples:
  klamm config delete --topic orders retention.ms
  klamm config delete --broker 1 max.connections";

/// Reset settings to their defaults
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
#[command(override_usage = "klamm config delete [OPTIONS] <--topic <NAME>|--cluster|…> <NAME>...")]
pub(crate) struct Delete {
    /// Names of the settings
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,

    /// Only check whether the change would be accepted
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    resource: Resource,

    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let resource = self.resource.resource();
        check_deleted(&admin, &resource, &self.names).await?;
        let changes = self
            .names
            .iter()
            .map(|name| resource::delete(name))
            .collect();
        alter(&admin, resource, changes, self.dry_run, self.consent).await
    }
}

//! `klamm config set`.

use clap::Args;

use crate::commands::config::alter::alter;
use crate::commands::config::resource::{self, Resource};
use crate::connection::Connection;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::Failure;
use crate::terminal::question::Consent;

const EXAMPLES: &str = "\
Examples:
  klamm config set --topic orders retention.ms=7d cleanup.policy=delete
  klamm config set --cluster log.retention.ms=86400000
  klamm config set --broker 1 max.connections=5000";

/// Change settings on a running cluster; other settings are left unchanged
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
#[command(
    override_usage = "klamm config set [OPTIONS] <--topic <NAME>|--cluster|…> <NAME=VALUE>..."
)]
pub(crate) struct Set {
    /// Settings and their new values; times and sizes may have a unit, such as 7d or 1GiB
    #[arg(required = true, value_name = "NAME=VALUE", value_parser = key_value)]
    settings: Vec<(String, String)>,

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

impl Set {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let resource = self.resource.resource();
        let set = |(name, value): &(String, String)| resource::set(resource.kind, name, value);
        let changes = self.settings.iter().map(set).collect();
        alter(
            &self.connection.admin()?,
            resource,
            changes,
            self.dry_run,
            self.consent,
        )
        .await
    }
}

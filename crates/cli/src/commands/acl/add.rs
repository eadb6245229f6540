//! `klamm acl add`.

use clap::Args;

use super::list::print;
use super::rules::Rules;
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

/// Add ACLs for every combination of the given principals, operations and resources
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm acl add --allow alice --producer --topic orders
  klamm acl add --allow bob --consumer --topic orders --group billing")]
pub(crate) struct Add {
    #[command(flatten)]
    rules: Rules,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Add {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let acls = self.rules.acls()?;
        let outcomes = self.connection.admin()?.create_acls(&acls).await?;
        let (added, result) = sort_out(outcomes, |acl| {
            format!("{} on {}", acl.operation.name(), acl.resource_name)
        });
        if !added.is_empty() {
            print(output, added.iter().map(|(acl, ())| acl), self.json)?;
        }
        result
    }
}

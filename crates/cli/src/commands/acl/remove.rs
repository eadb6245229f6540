//! `klamm acl remove`.

use clap::Args;
use klamm_client::AclFilter;
use klamm_operations::logins::acl_lockout;

use super::list::{find, print};
use super::rules::Rules;
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;

/// Remove ACLs; an omitted option matches any value
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  # show all ACLs that allow bob something, and then remove them
  klamm acl remove --allow bob
  klamm acl remove --allow bob --execute")]
pub(crate) struct Remove {
    #[command(flatten)]
    rules: Rules,

    /// Remove the matching ACLs; without this option they are only listed
    #[arg(long)]
    execute: bool,

    /// Remove the ACLs even if the brokers need them; implies --execute
    #[arg(long)]
    force: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Remove {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let filters = self.rules.filters()?;
        let admin = self.connection.admin()?;
        let mut acls = find(&admin, &filters).await?;
        acls.retain(|acl| self.rules.selects(acl));
        if acls.is_empty() {
            return Err(Failure::new(
                "no matching ACLs; klamm acl list shows all ACLs",
            ));
        }

        if !self.force
            && let Some(reason) = acl_lockout(&admin, &acls, /* added */ &[]).await?
        {
            return Err(Failure::new(format!(
                "{reason}; select fewer ACLs, or add --force"
            )));
        }

        if !self.execute && !self.force {
            print(output, acls.iter(), self.json)?;
            note("nothing was changed; --execute removes these ACLs");
            return Ok(());
        }

        let outcomes = admin
            .delete_acls(&acls.iter().map(AclFilter::from).collect::<Vec<_>>())
            .await?;
        let (removed, result) = sort_out(outcomes, |filter| {
            filter.resource_name.clone().unwrap_or_default()
        });
        print(output, removed.iter().flat_map(|(_, acls)| acls), self.json)?;
        result
    }
}

//! `klamm group delete`.

use clap::Args;
use klamm_client::ErrorCode;

use crate::connection::Connection;
use crate::terminal::advice::{explain_code, sort_out};
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::{Caution, listed};

/// Delete empty groups and their offsets
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm group delete billing")]
pub(crate) struct Delete {
    /// Names of the groups
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        if self.caution.dry_run {
            for name in &self.groups {
                if !admin.describe_group(name).await?.members.is_empty() {
                    let reason = explain_code(ErrorCode::NON_EMPTY_GROUP);
                    return Err(Failure::new(format!("group {name}: {reason}")));
                }
            }
        }
        self.caution.confirm(|| {
            format!(
                "These groups will be deleted with their offsets:{}",
                listed(&self.groups)
            )
        })?;

        let outcomes = admin.delete_groups(&self.groups).await?;
        let (deleted, result) = sort_out(outcomes, |name| format!("group {name}"));
        let mut output = Output::stdout();
        for (name, ()) in &deleted {
            output.line(format!("deleted {name}"))?;
        }
        output.flush()?;
        result
    }
}

//! `klamm group delete`.

use clap::Args;

use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::{Consent, listed};

/// Delete groups without members, and their offsets
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm group delete billing")]
pub(crate) struct Delete {
    /// Names of the groups
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        self.consent.confirm(|| {
            format!(
                "These groups are deleted with their offsets:{}",
                listed(&self.groups)
            )
        })?;

        let outcomes = self.connection.admin()?.delete_groups(&self.groups).await?;
        let (deleted, result) = sort_out(outcomes, |name| format!("group {name}"));
        let mut output = Output::stdout();
        for (name, ()) in &deleted {
            output.line(format!("deleted {name}"))?;
        }
        output.flush()?;
        result
    }
}

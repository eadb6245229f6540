//! `klamm topic delete`.

use clap::Args;
use klamm_client::Refusal;
use klamm_operations::topic_rules;
use klamm_protocol::ErrorCode;

use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::{Consent, listed};
use crate::terminal::topic_patterns::users_topics_matching;

/// Delete topics and all their records
#[derive(Args, Debug)]
#[command(after_help = "\
klamm topic undelete brings a topic back, by default within one minute.

Examples:
  klamm topic delete orders
  # list the topics that a pattern would delete
  klamm topic delete '^test-' --dry-run")]
pub(crate) struct Delete {
    /// Names of the topics, or ^PATTERN
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,

    /// Skip topics that do not exist, without an error
    #[arg(long)]
    if_exists: bool,

    /// Only list the topics that would be deleted
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let topics = users_topics_matching(&admin, &self.topics).await?;
        if self.dry_run {
            let found = admin.describe_topics(&topics).await?;
            let existing = found.iter().filter(|(_, outcome)| outcome.is_ok());
            let existing: Vec<_> = existing.map(|(name, _)| name.clone()).collect();
            topic_rules::check_deletion(&admin, &existing).await?;
            return self.report(found, "would delete");
        }

        self.consent.confirm(|| {
            format!(
                "These topics will be deleted with all their records:{}",
                listed(&topics)
            )
        })?;
        self.report(admin.delete_topics(&topics).await?, "deleted")
    }

    fn report<T>(
        &self,
        mut outcomes: Vec<(String, Result<T, Refusal>)>,
        verb: &str,
    ) -> Result<(), Failure> {
        let mut output = Output::stdout();
        if self.if_exists {
            outcomes.retain(|(_, outcome)| !is_missing(outcome));
        }

        let (deleted, result) = sort_out(outcomes, |name| format!("topic {name}"));
        for (name, _) in &deleted {
            output.line(format!("{verb} {name}"))?;
        }
        output.flush()?;
        result
    }
}

fn is_missing<T>(outcome: &Result<T, Refusal>) -> bool {
    outcome
        .as_ref()
        .is_err_and(|refusal| refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
}

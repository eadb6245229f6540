//! `klamm connect`: a Connect worker, and commands for the REST API of any worker.

mod api;
mod change;
mod offsets;
mod show;
mod worker;

use clap::{Args, Subcommand};

use self::api::NamedConnectors;
use self::worker::WorkerOptions;
pub(crate) use self::worker::plugins_for;
pub(crate) use self::{api::Api, change::validate};
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::{Caution, listed};

const EXAMPLES: &str = "\
Examples:
  # a worker on 127.0.0.1:8083; workers with the same group.id share the work
  klamm connect
  # use an existing Kafka Connect worker configuration
  klamm connect --config connect-distributed.properties
  klamm connect create lines.properties
  klamm connect list
  # standalone: connectors from files, until Ctrl-C
  klamm connect run lines.properties copy.json";

/// Run and manage connectors between topics and other systems
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub(crate) struct Connect {
    #[command(subcommand)]
    command: Option<ConnectCommand>,

    #[command(flatten)]
    worker: WorkerOptions,
}

#[derive(Subcommand, Debug)]
enum ConnectCommand {
    Run(worker::Run),
    List(show::List),
    Describe(show::Describe),
    Plugins(show::Plugins),
    Create(change::Create),
    Validate(change::Validate),
    Edit(change::Edit),
    /// Pause connectors; their tasks stay assigned
    #[command(after_help = "Examples:\n  klamm connect pause lines")]
    Pause(NamedConnectors),
    /// Resume paused or stopped connectors
    #[command(after_help = "Examples:\n  klamm connect resume lines")]
    Resume(NamedConnectors),
    /// Stop connectors and remove their tasks, so that their offsets can be changed
    #[command(after_help = "Examples:\n  klamm connect stop lines")]
    Stop(NamedConnectors),
    Restart(change::Restart),
    Offsets(offsets::Offsets),
    /// Delete connectors; their offsets are kept
    #[command(after_help = "Examples:\n  klamm connect delete lines")]
    Delete {
        #[command(flatten)]
        caution: Caution,

        #[command(flatten)]
        named: NamedConnectors,
    },
}

impl Connect {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let runtime = crate::runtime::on_all_cores()?;
        let mut output = Output::stdout();
        let outcome = runtime.block_on(self.dispatch(&mut output));
        // A source may be blocked in a read of standard input.
        runtime.shutdown_background();
        outcome.and(output.flush())
    }

    async fn dispatch(&self, output: &mut Output) -> Result<(), Failure> {
        let Some(command) = &self.command else {
            let standalone = None;
            return self.worker.serve(standalone).await;
        };

        // `each` sends a request to a path below each named connector, and prints the given word for it.
        let no_query = "";
        match command {
            ConnectCommand::Run(command) => command.run().await,
            ConnectCommand::List(command) => command.run(output).await,
            ConnectCommand::Describe(command) => command.run(output).await,
            ConnectCommand::Plugins(command) => command.run(output).await,
            ConnectCommand::Create(command) => command.run(output).await,
            ConnectCommand::Validate(command) => command.run(output).await,
            ConnectCommand::Edit(command) => command.run(output).await,
            ConnectCommand::Restart(command) => command.run(output).await,
            ConnectCommand::Offsets(command) => command.run(output).await,
            ConnectCommand::Pause(named) => {
                named
                    .each("PUT", &["pause"], no_query, "paused", output)
                    .await
            }
            ConnectCommand::Resume(named) => {
                named
                    .each("PUT", &["resume"], no_query, "resumed", output)
                    .await
            }
            ConnectCommand::Stop(named) => {
                named
                    .each("PUT", &["stop"], no_query, "stopped", output)
                    .await
            }
            ConnectCommand::Delete { caution, named } => {
                // An unknown name fails here, before a question or a dry run lists it. `confirm` ends a dry run.
                if caution.dry_run || caution.consent.asks() {
                    for name in &named.names {
                        named.api.get(&["connectors", name]).await?;
                    }
                }
                caution.confirm(|| {
                    format!(
                        "These connectors will be deleted with their settings:{}",
                        listed(&named.names)
                    )
                })?;
                named.each("DELETE", &[], no_query, "deleted", output).await
            }
        }
    }
}

impl From<klamm_connect::Error> for Failure {
    fn from(error: klamm_connect::Error) -> Self {
        Self::new(error.to_string())
    }
}

//! The commands of the `klamm` binary. The items of this crate may change in any release.
//!
//! This file only wires. `commands` has Klamm's own commands, `kafka_tools` stands in for the scripts of Kafka
//! and Confluent with their help, and both talk to people through `terminal`.
//!
//! A command reaches clusters through `klamm-client`, files through `klamm-log`, and settings through
//! `klamm-config`. Plans and the work on a cluster are in libraries such as `klamm-operations`, and running a node is
//! in `klamm-node`.
//!
//! Parsing and formatting are pure functions, each with a table of cases beside it.

mod catalog_file;
mod cli;
mod commands;
mod connection;
mod features;
mod files;
mod gate;
mod kafka_tools;
mod logging;
mod runtime;
mod signals;
mod terminal;

use std::io::IsTerminal;
use std::process::ExitCode;

use crate::cli::{Cli, Command};
pub use crate::commands::manual::Page;
use crate::commands::topic::TopicCommand;
use crate::kafka_tools::{Invocation, translation};
use crate::runtime::{block_on, noting_delay};
use crate::terminal::failure::{Failure, note};
use crate::terminal::leading_options::moved_behind_command;

/// The facts that the binary's build script collects.
pub struct Build {
    /// `None` if the sources were not in a git checkout.
    pub commit: Option<&'static str>,
    /// False for the build of `cargo run`.
    pub is_optimised: bool,
    /// The pages of the manual, in the order of its summary.
    pub manual: &'static [Page],
}

/// Runs the command line of this process, and returns its exit status.
pub fn main(build: &Build) -> ExitCode {
    if let Some(commit) = build.commit {
        klamm_broker::set_commit(commit);
    }
    let _log = logging::DrainGuard;
    // A node's notices go to the terminal, and not to its log.
    klamm_node::notices::show_with(note);
    spare_users_the_invariants();

    let result = match kafka_tools::invocation(std::env::args_os().collect()) {
        Invocation::Own(arguments) => {
            // `klamm -b HOST topic --describe --topic orders` is read as `klamm topic describe orders -b HOST`.
            let arguments = translation::translate(moved_behind_command(arguments));
            Cli::read(arguments).and_then(|cli| {
                logging::start(cli.verbose);
                if !build.is_optimised {
                    note_unoptimised_build(&cli.command);
                }
                run(&cli.command, cli.verbose, build)
            })
        }
        Invocation::Tool(tool, arguments) => {
            logging::start(/* verbose */ 0);
            tool.run(&arguments)
        }
        // As the entry point of Bitnami's image, this process replaces itself with the program that it was given.
        Invocation::Other(words) => kafka_tools::hand_over(&words),
        Invocation::Refused(failure) => Err(failure),
    };

    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            tell(&failure);
            ExitCode::from(failure.exit_code())
        }
    }
}

/// Keeps people from judging Klamm's speed by the build of `cargo run`.
fn note_unoptimised_build(command: &Command) {
    let is_noted = match command {
        Command::Dev(_) => true,
        // Programs that start a node take its first line for the one that says that it is ready.
        Command::Start(_) => std::io::stderr().is_terminal(),
        _ => false,
    };
    if is_noted {
        note(
            "this build is not optimised, and several times slower; for real work, run cargo install --locked --path crates/klamm",
        );
    }
}

/// `cargo run` builds the same binary as the tests do, which can check invariants. People try Klamm
/// with it, so it does without the checks unless a test asks for them.
fn spare_users_the_invariants() {
    if std::env::var_os("KLAMM_CHECK_INVARIANTS").is_none() {
        klamm_invariants::set_mode(klamm_invariants::Mode::Off);
    }
}

/// Runs one of Klamm's own commands. Those with `noting_delay` tell the waiting user if the cluster takes long.
fn run(command: &Command, verbose: u8, build: &Build) -> Result<(), Failure> {
    match command {
        Command::Dev(command) => command.run(),
        Command::Start(command) => command.run(),
        // The links are the paths of the scripts that this binary stands in for in an image.
        Command::Container(command) => command.run(kafka_tools::links),
        Command::Format(command) => command.run(),
        // A copy shows its own progress.
        Command::Topic(command @ TopicCommand::Copy(_)) => block_on(command.run()),
        Command::Topic(command) => block_on(noting_delay(command.run())),
        Command::Produce(command) => block_on(command.run()),
        Command::Consume(command) => block_on(command.run()),
        Command::Schema(command) => block_on(noting_delay(command.run())),
        Command::Queue(command) => block_on(command.run()),
        Command::Schedule(command) => block_on(command.run()),
        Command::Connect(command) => command.run(),
        Command::Database(command) => block_on(command.run()),
        #[cfg(feature = "iceberg")]
        Command::Table(command) => block_on(noting_delay(command.run())),
        #[cfg(not(feature = "iceberg"))]
        Command::Table { .. } => Err(features::missing("Iceberg tables")),
        Command::Backup(command) => block_on(command.run()),
        Command::Restore(command) => block_on(command.run()),
        Command::Mirror(command) => command.run(),
        Command::Migrate(command) => block_on(command.run()),
        Command::Group(command) => block_on(noting_delay(command.run())),
        Command::Streams(command) => block_on(noting_delay(command.run())),
        Command::Transaction(command) => block_on(noting_delay(command.run())),
        Command::Config(command) => block_on(noting_delay(command.run())),
        Command::User(command) => block_on(noting_delay(command.run())),
        Command::Acl(command) => block_on(noting_delay(command.run())),
        Command::Quota(command) => block_on(noting_delay(command.run())),
        Command::Export(command) => block_on(noting_delay(command.run())),
        Command::Apply(command) => block_on(command.run()),
        Command::Doctor(command) => block_on(command.run()),
        Command::Top(command) => block_on(command.run()),
        Command::Fault(command) => block_on(command.run()),
        Command::Token(command) => block_on(noting_delay(command.run())),
        Command::Cluster(command) => command.run(verbose),
        Command::Features(command) => block_on(command.run()),
        Command::Quorum(command) => block_on(noting_delay(command.run())),
        Command::Partition(command) => block_on(command.run()),
        Command::Broker(command) => block_on(command.run()),
        Command::Trash(command) => block_on(command.run()),
        Command::Registry(command) => block_on(command.run()),
        Command::Rest(command) => block_on(command.run()),
        Command::Console(command) => block_on(command.run()),
        Command::Log(command) => command.run(),
        Command::Cert(command) => command.run(),
        Command::Profile(command) => command.run(),
        Command::Manual(command) => command.run(build.manual),
        Command::Settings(command) => command.run(),
        Command::RandomUuid(command) => command.run(),
        Command::Completions(command) => command.run(Cli::definition()),
        Command::CompleteNames(command) => block_on(command.run(Cli::definition())),
    }
}

fn tell(failure: &Failure) {
    if !matches!(failure, Failure::OutputClosed | Failure::DryRun) {
        note(&failure.to_string());
    }
}

//! `klamm`: the broker and its tools in one binary.
//!
//! This file only wires. A subcommand is the file or folder of its name. It reaches clusters through
//! `klamm-client`, files through `klamm-log`, and settings through `klamm-config`. Plans and the work on a cluster
//! are in `klamm-operations`, and running a node in `klamm-node`.
//!
//! Parsing and formatting are pure functions, each with a table of cases beside it.

mod acl;
mod advice;
mod arguments;
mod backup;
mod broker;
mod catalog_file;
mod cert;
mod cli;
mod cluster;
mod completions;
mod config;
mod connect;
mod connection;
mod console;
mod consume;
mod container;
mod count;
mod definitions;
mod dev;
mod doctor;
mod escapes;
mod failure;
mod features;
mod format;
mod group;
mod help;
mod kafka_flags;
mod kafka_tools;
mod log;
mod logging;
mod migrate;
mod mirror;
mod output;
mod partition;
mod printable;
mod produce;
mod progress_line;
mod question;
mod quorum;
mod quota;
mod random_uuid;
mod registry;
mod remote_catalog;
mod rest;
mod schedule;
mod settings;
mod signals;
mod start;
mod streams;
mod table;
#[cfg(feature = "iceberg")]
mod tables;
mod token;
mod top;
mod topic;
mod transaction;
mod user;

use std::future::Future;
use std::io::IsTerminal;
use std::pin::{Pin, pin};
use std::process::ExitCode;
use std::time::Duration;

use clap::CommandFactory;
use klamm_operations::units;

use crate::cli::{Cli, Command};
use crate::failure::{Context, Failure, note};
use crate::kafka_tools::Invocation;
use crate::progress_line::ProgressLine;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// After which a command that only asks and answers says that it still waits.
const DELAY_NOTED: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    option_env!("KLAMM_BUILT_FROM")
        .into_iter()
        .for_each(klamm_broker::set_commit);
    klamm_node::notices::show_with(note);
    let result = match kafka_tools::invocation(std::env::args_os().collect()) {
        Invocation::Own(arguments) => {
            let cli = Cli::read(kafka_flags::translate(arguments));
            logging::start(cli.verbose);
            note_unoptimised_build(&cli.command);
            run(&cli.command, cli.verbose)
        }
        Invocation::Tool(tool, arguments) => {
            logging::start(0);
            tool.run(&arguments)
        }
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
    if is_noted && env!("KLAMM_OPT_LEVEL") == "0" {
        note(
            "this build is not optimised, and several times slower; for real work, run cargo install --locked --path crates/klamm",
        );
    }
}

fn run(command: &Command, verbose: u8) -> Result<(), Failure> {
    match command {
        Command::Dev(command) => command.run(),
        Command::Start(command) => command.run(),
        Command::Container(command) => command.run(),
        Command::Format(command) => command.run(),
        Command::Topic(command) => block_on(noting_delay(command.run())),
        Command::Produce(command) => block_on(command.run()),
        Command::Consume(command) => block_on(command.run()),
        Command::Schedule(command) => block_on(command.run()),
        Command::Connect(command) => command.run(),
        #[cfg(feature = "iceberg")]
        Command::Table(command) => block_on(noting_delay(command.run())),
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
        Command::Token(command) => block_on(noting_delay(command.run())),
        Command::Cluster(command) => command.run(verbose),
        Command::Features(command) => block_on(command.run()),
        Command::Quorum(command) => block_on(noting_delay(command.run())),
        Command::Partition(command) => block_on(command.run()),
        Command::Broker(command) => block_on(command.run()),
        Command::Registry(command) => block_on(command.run()),
        Command::Rest(command) => block_on(command.run()),
        Command::Console(command) => block_on(command.run()),
        Command::Log(command) => command.run(),
        Command::Cert(command) => command.run(),
        Command::Settings(command) => command.run(),
        Command::RandomUuid(command) => command.run(),
        Command::Completions(command) => command.run(Cli::command()),
        Command::CompleteNames(command) => block_on(command.run()),
    }
}

/// Client commands run on one thread: they wait more than they compute.
fn block_on(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    block_on_erased(pin!(command))
}

/// The runtime's loop is generic over its future. This way it is compiled once, and not for each command.
#[inline(never)]
fn block_on_erased(
    command: Pin<&mut dyn Future<Output = Result<(), Failure>>>,
) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context(|| "cannot start the runtime".to_owned())?;
    runtime.block_on(command)
}

/// Tells a person who waits that it is the cluster that takes so long.
fn noting_delay<'a, T: 'a>(
    command: impl Future<Output = Result<T, Failure>> + 'a,
) -> impl Future<Output = Result<T, Failure>> {
    noting_delay_erased(Box::pin(command))
}

async fn noting_delay_erased<T>(
    mut command: Pin<Box<dyn Future<Output = Result<T, Failure>> + '_>>,
) -> Result<T, Failure> {
    let mut line = ProgressLine::new(true);
    loop {
        tokio::select! {
            result = &mut command => return result,
            () = tokio::time::sleep(DELAY_NOTED) => line.show(|| "waiting for the cluster; Ctrl-C gives up".to_owned()),
        }
    }
}

fn tell(failure: &Failure) {
    if !matches!(failure, Failure::OutputClosed) {
        note(&failure.to_string());
    }
}

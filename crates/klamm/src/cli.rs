//! The command line as a whole: the list of commands, and the options that all of them have.

use std::ffi::OsString;

use clap::{ArgAction, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::commands::acl::AclCommand;
use crate::commands::backup::{Backup, Restore};
use crate::commands::broker::BrokerCommand;
use crate::commands::cert::CertCommand;
use crate::commands::cluster::ClusterCommand;
use crate::commands::completions::{CompleteNames, Completions};
use crate::commands::config::ConfigCommand;
use crate::commands::connect::Connect;
use crate::commands::console::Console;
use crate::commands::consume::Consume;
use crate::commands::container::ContainerCommand;
use crate::commands::database::DatabaseCommand;
use crate::commands::definitions::{Apply, Export};
use crate::commands::dev::Dev;
use crate::commands::doctor::Doctor;
use crate::commands::features::Features;
use crate::commands::format::Format;
use crate::commands::group::GroupCommand;
use crate::commands::log::LogCommand;
use crate::commands::manual::Manual;
use crate::commands::migrate::Migrate;
use crate::commands::mirror::Mirror;
use crate::commands::partition::PartitionCommand;
use crate::commands::produce::Produce;
use crate::commands::queue::QueueCommand;
use crate::commands::quorum::QuorumCommand;
use crate::commands::quota::QuotaCommand;
use crate::commands::random_uuid::RandomUuid;
use crate::commands::registry::Registry;
use crate::commands::rest::Rest;
use crate::commands::schedule::ScheduleCommand;
use crate::commands::settings::Settings;
use crate::commands::start::Start;
use crate::commands::streams::StreamsCommand;
use crate::commands::token::TokenCommand;
use crate::commands::top::Top;
use crate::commands::topic::TopicCommand;
use crate::commands::transaction::TransactionCommand;
use crate::commands::trash::TrashCommand;
use crate::commands::user::UserCommand;
use crate::terminal::help;

const EXAMPLES: &str = "\
Examples:
  # broker, schema registry, Connect and console, with a sample
  klamm dev --sample
  # only a broker on 127.0.0.1:9092, data in ./klamm-data
  klamm start
  # create a topic
  klamm topic create greetings --partitions 3
  # write a record for each line
  echo hello | klamm produce greetings
  # read the records
  klamm consume greetings --from-beginning
  # a command's options and examples, and whether it only plans or acts
  klamm help consume

The flags of Kafka's own tools work too: klamm topic --describe --topic orders";

/// Apache Kafka, rebuilt: a broker and its tools in one binary.
#[derive(Debug, Parser)]
#[command(name = "klamm", version = env!("KLAMM_VERSION"), after_help = EXAMPLES, max_term_width = 110)]
pub(crate) struct Cli {
    /// Log more to standard error, -vv and -vvv still more; RUST_LOG overrides it.
    #[arg(short, long, global = true, action = ArgAction::Count, help_heading = "Every command")]
    pub(crate) verbose: u8,

    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Parses the arguments. Prints the help or the usage error and exits, if that is the result.
    pub(crate) fn read(arguments: Vec<OsString>) -> Self {
        let mut matches = help::arrange(Self::command()).get_matches_from(arguments);
        if help::asks_for_change(&matches) {
            crate::terminal::output::outlive_reader();
        }
        Self::from_arg_matches_mut(&mut matches).unwrap_or_else(|error| error.exit())
    }
}

// `terminal/help/table.rs` gives each of these its heading in the help.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Dev(Dev),
    Start(Start),
    #[command(subcommand)]
    Container(ContainerCommand),
    Format(Format),
    #[command(subcommand)]
    Topic(TopicCommand),
    Produce(Produce),
    Consume(Consume),
    #[command(subcommand)]
    Queue(QueueCommand),
    #[command(subcommand)]
    Schedule(ScheduleCommand),
    Connect(Connect),
    #[command(subcommand)]
    Database(DatabaseCommand),
    #[cfg(feature = "iceberg")]
    #[command(subcommand)]
    Table(crate::commands::tables::TableCommand),
    Mirror(Mirror),
    Backup(Backup),
    Restore(Restore),
    Migrate(Migrate),
    #[command(subcommand)]
    Group(GroupCommand),
    #[command(subcommand)]
    Streams(StreamsCommand),
    #[command(subcommand)]
    Transaction(TransactionCommand),
    #[command(subcommand)]
    Config(ConfigCommand),
    #[command(subcommand)]
    User(UserCommand),
    #[command(subcommand)]
    Acl(AclCommand),
    #[command(subcommand)]
    Quota(QuotaCommand),
    #[command(subcommand)]
    Token(TokenCommand),
    #[command(subcommand)]
    Cluster(ClusterCommand),
    Features(Features),
    #[command(subcommand)]
    Quorum(QuorumCommand),
    #[command(subcommand)]
    Partition(PartitionCommand),
    #[command(subcommand)]
    Broker(BrokerCommand),
    #[command(subcommand)]
    Trash(TrashCommand),
    Doctor(Doctor),
    Top(Top),
    Export(Export),
    Apply(Apply),
    Registry(Registry),
    Rest(Rest),
    Console(Console),
    #[command(subcommand)]
    Log(LogCommand),
    #[command(subcommand)]
    Cert(CertCommand),
    Manual(Manual),
    Settings(Settings),
    RandomUuid(RandomUuid),
    Completions(Completions),
    #[command(hide = true)]
    CompleteNames(CompleteNames),
}

//! The command line as a whole: the list of commands, and the options that all of them have.

use std::ffi::OsString;
use std::sync::LazyLock;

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
use crate::commands::fault::FaultCommand;
use crate::commands::features::Features;
use crate::commands::format::Format;
use crate::commands::group::GroupCommand;
use crate::commands::log::LogCommand;
use crate::commands::manual::Manual;
use crate::commands::migrate::Migrate;
use crate::commands::mirror::Mirror;
use crate::commands::partition::PartitionCommand;
use crate::commands::produce::Produce;
use crate::commands::profile::ProfileCommand;
use crate::commands::queue::QueueCommand;
use crate::commands::quorum::QuorumCommand;
use crate::commands::quota::QuotaCommand;
use crate::commands::random_uuid::RandomUuid;
use crate::commands::registry::Registry;
use crate::commands::rest::Rest;
use crate::commands::schedule::ScheduleCommand;
use crate::commands::schema::SchemaCommand;
use crate::commands::settings::Settings;
use crate::commands::start::Start;
use crate::commands::streams::StreamsCommand;
use crate::commands::token::TokenCommand;
use crate::commands::top::Top;
use crate::commands::topic::TopicCommand;
use crate::commands::transaction::TransactionCommand;
use crate::commands::trash::TrashCommand;
use crate::commands::user::UserCommand;
use crate::gate;
use crate::terminal::failure::Failure;
use crate::terminal::{help, other_tools};

const EXAMPLES: &str = "\
Examples:
  # start a broker, schema registry, Connect and console with sample data
  klamm dev --sample
  # start only a broker on 127.0.0.1:9092, with data in ./klamm-data
  klamm start
  # create a topic
  klamm topic create greetings --partitions 3
  # produce one record per line
  echo hello | klamm produce greetings
  # read the records
  klamm consume greetings --from-beginning
  # show a command's options and examples, and whether it changes anything
  klamm help consume

The flags of Kafka's own tools work too: klamm topic --describe --topic orders";

static VERSION: LazyLock<String> = LazyLock::new(klamm_broker::version);

/// Apache Kafka, rebuilt: a broker and its tools in one binary.
#[derive(Debug, Parser)]
#[command(name = "klamm", version = VERSION.as_str(), after_help = EXAMPLES, max_term_width = 110)]
pub(crate) struct Cli {
    /// Increase log verbosity on standard error (-v, -vv, -vvv); RUST_LOG overrides this
    #[arg(short, long, global = true, action = ArgAction::Count, help_heading = "Every command")]
    pub(crate) verbose: u8,

    /// Use the cluster addresses and credentials of this profile; see klamm profile [env: KLAMM_PROFILE]
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        help_heading = "Every command"
    )]
    profile: Option<String>,

    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Returns all commands and options, as they are parsed.
    pub(crate) fn definition() -> clap::Command {
        help::arrange(Self::command())
    }

    /// Parses the arguments, and fails if the gate refuses them. Prints the help or the usage error and exits, if
    /// that is the result.
    pub(crate) fn read(arguments: Vec<OsString>) -> Result<Self, Failure> {
        let mut definition = Self::definition();
        let matches = definition.try_get_matches_from_mut(&arguments);
        let mut matches = matches.unwrap_or_else(|error| {
            let words = arguments
                .iter()
                .skip(1)
                .map(|word| word.to_string_lossy().into_owned());
            other_tools::with_equivalent(error, &words.collect::<Vec<_>>()).exit()
        });
        gate::admit(&definition, &matches)?;
        Ok(Self::from_arg_matches_mut(&mut matches).unwrap_or_else(|error| error.exit()))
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
    Schema(SchemaCommand),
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
    /// Keep topics as Apache Iceberg tables (not in this build)
    #[cfg(not(feature = "iceberg"))]
    #[command(hide = true, disable_help_flag = true)]
    Table {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        _arguments: Vec<OsString>,
    },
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
    Fault(FaultCommand),
    Export(Export),
    Apply(Apply),
    Registry(Registry),
    Rest(Rest),
    Console(Console),
    #[command(subcommand)]
    Log(LogCommand),
    #[command(subcommand)]
    Cert(CertCommand),
    #[command(subcommand)]
    Profile(ProfileCommand),
    Manual(Manual),
    Settings(Settings),
    RandomUuid(RandomUuid),
    Completions(Completions),
    #[command(hide = true)]
    CompleteNames(CompleteNames),
}

//! `klamm produce`: records from standard input or files into a topic.

mod chunk;
mod deliver;
mod destination;
mod input;
pub(crate) mod json;
pub(crate) mod placement;
pub(crate) mod record;
mod schedule;
mod schema;
mod source;
pub(crate) mod text;

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use clap::Args;
use klamm_backlog::time;
use klamm_client::{Producer, TransactionError};

use crate::commands::produce::deliver::Deliverer;
use crate::commands::produce::input::Delimiter;
use crate::commands::produce::placement::PartitionerChoice;
use crate::commands::produce::record::{Defaults, Header};
use crate::commands::produce::source::Format;
use crate::commands::produce::text::TextFormat;
use crate::connection::Connection;
use crate::runtime::noting_delay;
use crate::signals::asked_to_stop;
use crate::terminal::count::counted;
use crate::terminal::escapes::{separator, unescape};
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use klamm_node::random_uuid;

const EXAMPLES: &str = "\
Examples:
  echo hello | klamm produce greetings
  echo 'alice:hello' | klamm produce greetings --key-separator :
  printf 'trace=1,lang=en|alice:hello\\n' |
      klamm produce greetings --headers-separator '|' --key-separator :
  echo | klamm produce users --key 42 --null-marker ''  # a tombstone
  echo | klamm produce users --key 42 --null-marker '' --partitioner auto
  echo '{\"id\": 1}' | klamm produce orders --schema order.avsc
  echo remind | klamm produce mails --delay 10m
  klamm produce pictures --whole-files a.png b.png
  klamm produce orders --transactional orders.txt  # all of it, or nothing

To copy a topic, use klamm topic copy. It skips aborted records, keeps each key
in one partition, and copies the schemas.

With --json, every line is an object. All fields are optional, and binary
values go in value_base64. The output of kcat -J works too.
  {\"key\": \"k\", \"value\": \"v\", \"headers\": {\"h\": \"1\"}, \"partition\": 0}";

/// Write each line of standard input or of files to a topic
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Produce {
    /// The topic to write to
    topic: String,

    /// Files to read, one after the other [default: standard input]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,

    #[command(flatten)]
    input: InputArgs,

    #[command(flatten)]
    record: RecordArgs,

    #[command(flatten)]
    delivery: DeliveryArgs,

    #[command(flatten)]
    schedule: schedule::ScheduleArgs,

    #[command(flatten)]
    schema: schema::SchemaArgs,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "Input format")]
struct InputArgs {
    /// The record delimiter, matched exactly; supports the escapes \n \t \0 \xHH [default: a Unix or Windows line
    /// ending]
    #[arg(short = 'D', long, value_name = "TEXT", value_parser = separator)]
    delimiter: Option<Bytes>,

    /// The separator between key and value; without it records have no key
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = separator)]
    key_separator: Option<Bytes>,

    /// The separator after the headers, which then come first, as name=value,name=value
    #[arg(long, value_name = "TEXT", value_parser = separator)]
    headers_separator: Option<Bytes>,

    /// Treat a key, value or header value that equals this text as null; pass '' to make empty values null
    #[arg(short = 'Z', long, value_name = "TEXT", value_parser = unescape)]
    null_marker: Option<Bytes>,

    /// Read each line as a JSON object that describes a record; see below
    #[arg(short = 'J', long, conflicts_with_all = ["key_separator", "headers_separator", "null_marker", "whole_files"])]
    json: bool,

    /// Send each file as the value of one record
    #[arg(long, requires = "files", conflicts_with_all = ["delimiter", "key_separator", "headers_separator"])]
    whole_files: bool,
}

/// An argument that stands for bytes; named, so that clap does not take it for a list.
type Bytes = Vec<u8>;

#[derive(Args, Debug)]
#[command(next_help_heading = "For every record")]
struct RecordArgs {
    /// The key for records that have none in the input
    #[arg(short, long, value_name = "TEXT")]
    key: Option<String>,

    /// A header to add before those in the input; may be repeated. A name without a value gives a null header
    #[arg(short = 'H', long, value_name = "NAME=VALUE", value_parser = text::header_argument)]
    header: Vec<Header>,

    /// The partition for records that have none in the input; by default the key determines it
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,

    /// The partitioner that maps keys to partitions [default: murmur2]
    #[arg(long, value_name = "NAME", value_parser = placement::choice_parser(), conflicts_with_all = ["partition", "due"])]
    partitioner: Option<PartitionerChoice>,

    /// The timestamp for records that have none in the input: a datetime, milliseconds since 1970, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = |text: &str| time::parse_time(text, time::now_ms()))]
    timestamp: Option<i64>,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "How records are sent")]
struct DeliveryArgs {
    /// Compress batches with none, gzip, snappy, lz4 or zstd [default: none]
    #[arg(short = 'z', long, value_name = "CODEC")]
    compression: Option<String>,

    /// The replicas that must acknowledge a record: none (0), the leader (1), or all in-sync replicas (all) [default:
    /// all]
    #[arg(long, value_name = "0|1|all")]
    acks: Option<String>,

    /// Write all input in one transaction: read_committed consumers see all of it at the end, or none of it
    #[arg(long, conflicts_with = "acks")]
    transactional: bool,

    /// Print the partition and offset of every record written
    #[arg(long)]
    print_offsets: bool,

    /// Create the topic if it does not exist, even if another has a similar name
    #[arg(long)]
    create: bool,
}

impl Produce {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let config = self.connection.producer_config(&self.delivery.settings())?;
        let producer = Producer::new(config).map_err(|error| Failure::new(error.to_string()))?;
        let admin = producer.admin();

        // Delayed records are written to a scheduler's topic, `route.topic`, and reach `route.target` later. Otherwise
        // both are the named topic. `noting_delay` only tells the user if the cluster is slow.
        let route = noting_delay(
            self.schedule
                .route(&admin, &self.topic, self.delivery.create),
        )
        .await?;
        // A missing topic is created with `--create`. Without it, a name that resembles an existing one is refused.
        let exists = noting_delay(destination::check(
            &admin,
            &route.topic,
            self.delivery.create,
        ))
        .await?;
        let producer = match self.record.partitioner {
            None => producer,
            Some(PartitionerChoice::Given(partitioner)) => {
                producer.with_partitioner(partitioner.function())
            }
            Some(PartitionerChoice::Detected) => {
                let partitioner = noting_delay(placement::detect(&admin, &route.topic)).await?;
                producer.with_partitioner(partitioner.function())
            }
        };
        let encoding = self.schema.encoding(&route.target).await?;
        self.schema.warn_of_unused_schemas(&route.target).await;

        let is_transactional = self.delivery.transactional;
        if is_transactional {
            producer
                .init_transactions()
                .await
                .map_err(transaction_failure)?;
            producer.begin_transaction().map_err(transaction_failure)?;
        }

        let mut defaults = self.record.defaults();
        defaults.headers.extend(self.schedule.headers());
        // A thread reads, parses and encodes the input.
        let chunks = source::start(self.files.clone(), self.input.format(), defaults, encoding)?;
        let output = self.delivery.print_offsets.then(Output::stdout);
        let is_typed = self.files.is_empty() && io::stdin().is_terminal();
        let mut deliverer =
            Deliverer::new(&producer, &route.topic, output, is_typed, is_transactional);
        // JSON lines may name their partitions, so the user is warned if that would split a key.
        if self.input.json && self.record.partition.is_none() {
            deliverer.watch_placement();
        }
        if exists && self.record.partitioner.is_none() {
            deliverer.check_partitioner();
        }
        if is_typed && io::stderr().is_terminal() {
            note(&format!(
                "type the records for {}, one per line; press Ctrl-D to finish",
                route.topic
            ));
        }

        let delivered = tokio::select! {
            biased;
            // An open transaction would hold up read_committed consumers until its time-out.
            Ok(()) = asked_to_stop(), if is_transactional => {
                Err(Failure::new(format!("interrupted (nothing was written to {})", route.topic)))
            }
            delivered = deliverer.deliver_all(chunks) => delivered,
        };

        if is_transactional {
            match &delivered {
                Ok(_) => producer
                    .commit_transaction()
                    .await
                    .map_err(transaction_failure)?,
                // The user needs to see the original failure. If the abort fails too, the cluster
                // aborts the transaction by itself.
                Err(_) => drop(producer.abort_transaction().await),
            }
        }
        let written = delivered?;

        // Delayed records get a note if no scheduler runs to deliver them.
        self.schedule.note_unserved(&admin, &route).await;
        producer.close().await;

        if written > 0 && !exists && !self.delivery.create {
            note(&format!(
                "created the topic {}, which did not exist",
                route.topic
            ));
        }
        if !is_typed && io::stderr().is_terminal() {
            note(&format!(
                "{} written to {}",
                counted(written, "record"),
                route.topic
            ));
        }
        Ok(())
    }
}

/// Sends each line of standard input, and waits until all are written.
pub(crate) async fn send_standard_input(
    producer: Producer,
    topic: &str,
    format: TextFormat,
) -> Result<(), Failure> {
    let format = Format::Text {
        delimiter: Delimiter::LineEnd,
        format,
    };
    let chunks = source::start(
        Vec::new(),
        format,
        Defaults::default(),
        schema::Encoding::default(),
    )?;
    Deliverer::new(&producer, topic, None, io::stdin().is_terminal(), false)
        .deliver_all(chunks)
        .await?;
    producer.close().await;
    Ok(())
}

fn transaction_failure(error: TransactionError) -> Failure {
    match error {
        TransactionError::Request(error) => error.into(),
        error => Failure::new(error.to_string()),
    }
}

impl InputArgs {
    fn format(&self) -> Format {
        let delimiter = self
            .delimiter
            .clone()
            .map_or(Delimiter::LineEnd, Delimiter::Bytes);
        match (self.whole_files, self.json) {
            (true, _) => Format::WholeFiles,
            (_, true) => Format::Json { delimiter },
            _ => Format::Text {
                delimiter,
                format: TextFormat {
                    headers_separator: self.headers_separator.clone(),
                    key_separator: self.key_separator.clone(),
                    null_marker: self.null_marker.clone(),
                    header_signs: None,
                },
            },
        }
    }
}

impl RecordArgs {
    fn defaults(&self) -> Defaults {
        Defaults {
            key: self.key.clone().map(String::into_bytes),
            headers: self.header.clone(),
            partition: self.partition,
            timestamp_ms: self.timestamp,
        }
    }
}

impl DeliveryArgs {
    /// Returns the client settings that these options stand for.
    fn settings(&self) -> Vec<(&'static str, String)> {
        // The id is random, so two of these commands do not fence each other.
        let id = self
            .transactional
            .then(|| format!("klamm-produce-{}", random_uuid()));
        let options = [
            ("compression.type", &self.compression),
            ("acks", &self.acks),
            ("transactional.id", &id),
        ];
        options
            .into_iter()
            .filter_map(|(name, value)| Some((name, value.clone()?)))
            .collect()
    }
}

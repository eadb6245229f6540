//! `klamm consume`: records from topics to standard output.

pub(crate) mod assignment;
mod change;
mod format;
mod json;
mod latest;
pub(crate) mod position;
pub(crate) mod printer;
mod progress;
pub(crate) mod reader;
pub(crate) mod record;
pub(crate) mod schema;
pub(crate) mod selection;
mod share_reader;
mod share_window;

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Args;
use klamm_backlog::time;
use klamm_client::{Admin, Consumer, IsolationLevel, ShareConsumer, TopicPartition};
use klamm_reader::Boundary;

use crate::commands::consume::format::Format;
use crate::commands::consume::position::Position;
use crate::commands::consume::printer::{Printer, Style};
use crate::commands::consume::progress::Progress;
use crate::commands::consume::reader::Reader;
use crate::connection::Connection;
use crate::runtime::noting_delay;
use crate::terminal::arguments::partition_list;
use crate::terminal::escapes::{separator, unescape};
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::topic_patterns::topics_matching;

const EXAMPLES: &str = "\
Examples:
  # new records, until Ctrl-C
  klamm consume greetings
  # all existing records
  klamm consume greetings --from-beginning --until-end
  # the last ten of every partition
  klamm consume greetings --from -10 -e
  # the topic as a table: the last value of each key
  klamm consume users --latest
  # the records of the last two hours
  klamm consume greetings --from 2h --format '%p:%o %k = %s\\n'
  klamm consume orders --from 2h --until 1h
  klamm consume orders --from 2026-03-31T18:00:00Z --json | jq .value
  # records are decoded on a terminal; in a pipe, add --decode
  klamm consume orders -e --decode | jq .amount
  klamm consume orders -e --schema-file order.proto --message Order
  # filter by decoded fields
  klamm consume orders -e --filter 'amount > 100 and country = \"DE\"'
  # as a member of a group, committing offsets
  klamm consume orders payments --group billing
  # as a queue: each record goes to one member, and is redelivered if needed
  klamm consume jobs --share workers

Conditions of --filter, joined by and, or, not and parentheses:
  FIELD = != < <= > >= VALUE    FIELD in (1, 2)    FIELD exists
  FIELD contains \"text\"         FIELD matches 'regular expression'
  Fields: customer.country  items[0].sku  `odd name`  @value  @key  @key.id
          @header.NAME  @partition  @offset  @timestamp

Tokens of --format (as kcat's):
  %s value    %S its length, -1 for null    %R its length as 4 bytes
  %k key      %K its length                 %h headers
  %t topic    %p partition                  %o offset
  %% a %      %T timestamp in ms            and \\n \\t \\0 \\xHH";

/// Print the records of topics
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Consume {
    /// The topics to read; ^PATTERN selects all topics that currently match
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,

    #[command(flatten)]
    range: RangeArgs,

    #[command(flatten)]
    selection: selection::SelectionArgs,

    #[command(flatten)]
    output: OutputArgs,

    #[command(flatten)]
    schema: schema::SchemaArgs,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "Which records")]
struct RangeArgs {
    /// Where to start: beginning, end, an offset, -N for the last N records of each partition, or a time such as
    /// 2h, a datetime, or @ followed by ms since 1970 [default: end, or beginning with --until-end or --until]
    #[arg(
        short = 'o',
        long,
        value_name = "WHERE",
        allow_hyphen_values = true,
        value_parser = Position::parse
    )]
    from: Option<Position>,

    /// The same as --from beginning
    #[arg(long, conflicts_with = "from")]
    from_beginning: bool,

    /// Stop at the end offsets that the partitions had when the command started
    #[arg(short = 'e', long)]
    until_end: bool,

    /// Stop before this offset, or before each partition's first record at or after this time, or at the current end
    /// if that comes first
    #[arg(long, value_name = "WHERE", value_parser = Position::parse_boundary)]
    until: Option<Boundary>,

    /// Read all committed records, and print each key with its latest value; keys whose latest value is null are
    /// omitted
    #[arg(long, conflicts_with_all = ["group", "share", "timeout"])]
    latest: bool,

    /// Stop after this many records
    #[arg(short = 'n', long, value_name = "N")]
    max_count: Option<u64>,

    /// Stop if no record arrives for this long, such as 5s
    #[arg(long, value_name = "DURATION", value_parser = time::parse_duration)]
    timeout: Option<i64>,

    /// Only these partitions, such as 0,2-4
    #[arg(short, long, value_name = "LIST", value_parser = partition_list, conflicts_with = "group")]
    partitions: Option<Partitions>,

    /// Consume as a member of this consumer group, and commit offsets; --from applies only to partitions without a
    /// committed offset
    #[arg(short, long, value_name = "NAME")]
    group: Option<String>,

    /// Consume as a member of this share group: each record goes to one member, which acknowledges it once it is
    /// printed; the start position is a group setting
    #[arg(
        long,
        value_name = "GROUP",
        conflicts_with_all = ["group", "partitions", "from", "from_beginning", "until_end", "until", "read_committed"]
    )]
    share: Option<String>,

    /// The rebalance protocol: partitions are assigned by the group leader (classic) or by the coordinator (consumer)
    /// [default: classic]
    #[arg(long, value_name = "PROTOCOL", requires = "group", value_parser = ["classic", "consumer"])]
    group_protocol: Option<String>,

    /// Skip records of aborted and open transactions (isolation.level=read_committed)
    #[arg(long)]
    read_committed: bool,
}

/// Named, so that clap does not take it for an option that repeats.
type Partitions = Vec<i32>;

#[derive(Args, Debug)]
#[command(next_help_heading = "Output format")]
struct OutputArgs {
    /// Print each record in this format; see below
    #[arg(short, long, conflicts_with_all = ["json", "key_separator", "headers_separator", "delimiter"])]
    format: Option<String>,

    /// Print each record as a JSON object on its own line
    #[arg(short = 'J', long, conflicts_with_all = ["key_separator", "headers_separator", "delimiter", "null_marker"])]
    json: bool,

    /// Print the key before the value, followed by this separator
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = separator)]
    key_separator: Option<Bytes>,

    /// Print the headers first, followed by this separator
    #[arg(long, value_name = "TEXT", value_parser = separator)]
    headers_separator: Option<Bytes>,

    /// The record delimiter; supports the escapes \n \t \0 \xHH
    #[arg(short = 'D', long, value_name = "TEXT", default_value = "\\n", value_parser = unescape)]
    delimiter: Bytes,

    /// The text that is printed for null
    #[arg(short = 'Z', long, value_name = "TEXT", default_value = "NULL", value_parser = unescape)]
    null_marker: Bytes,
}

/// An argument that stands for bytes; named, so that clap does not take it for a list.
type Bytes = Vec<u8>;

impl Consume {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let printer = self.printer().await?;
        if let Some(group) = &self.range.share {
            return self.run_shared(group, printer).await;
        }

        let mut config = self
            .connection
            .consumer_config(&self.range.settings(time::now_ms())?)?;
        if self.range.latest {
            // `--latest` reads fixed ranges of existing records, without a group.
            config = assignment::for_scanning(config);
        } else if self.range.group.is_none() {
            // With the group.id of an application's file, a look at a topic would move that application's offsets.
            config.group_id = None;
            config.enable_auto_commit = false;
        }
        let consumer =
            Consumer::new(config.clone()).map_err(|error| Failure::new(error.to_string()))?;

        let admin = consumer.admin();
        // `noting_delay` tells the user if the cluster takes long to answer.
        let topics = noting_delay(topics_matching(&admin, &self.topics)).await?;
        let partitions = assignment::partitions(&admin, &topics, self.range.partitions.as_deref());
        let partitions = noting_delay(partitions).await?;
        let position = self.range.position();
        let until = self.range.until.unwrap_or(Boundary::End);
        position.check_before(until)?;
        if self.range.latest {
            let ranges = assignment::ranges(&admin, &config, &partitions, position, until).await?;
            assignment::note_open_transactions(&admin, &partitions).await?;
            return latest::print(consumer, &ranges, printer).await;
        }

        if self.range.has_end() && self.range.read_committed {
            assignment::note_open_transactions(&admin, &partitions).await?;
        }

        // A member gets no starts, since it begins at its group's offsets.
        let starts = match &self.range.group {
            Some(group) => noting_delay(find_coordinator(&admin, group))
                .await
                .map(|()| None)?,
            None => Some(
                noting_delay(assignment::starts(
                    &admin,
                    &config,
                    &partitions,
                    position,
                    until,
                ))
                .await?,
            ),
        };

        // `progress` has the ends at which `--until-end` stops. `--from -N` keeps the ends that it has counted back
        // from. Other ends are found after the starts, so that none lies before its start.
        let progress = match starts
            .as_ref()
            .and_then(|starts| starts.counted_ends.clone())
        {
            Some(ends) => self.range.has_end().then(|| Progress::towards(ends)),
            None => {
                self.range
                    .progress(&admin, &partitions, config.isolation_level)
                    .await?
            }
        };
        let begun = match starts {
            Some(starts) => consumer.assign(starts.partitions),
            None => consumer.subscribe(&topics),
        };
        begun.map_err(|error| Failure::new(error.to_string()))?;

        Reader {
            consumer,
            printer,
            progress,
            is_member: self.range.group.is_some(),
            timeout: self.range.timeout(),
        }
        .read()
        .await
    }

    async fn run_shared(&self, group: &str, printer: Printer) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let topics = topics_matching(&admin, &self.topics).await?;
        noting_delay(find_coordinator(&admin, group)).await?;

        let config = self
            .connection
            .consumer_config(&[("group.id", group.to_owned())])?;
        let consumer =
            ShareConsumer::new(config).map_err(|error| Failure::new(error.to_string()))?;
        consumer.subscribe(&topics);
        share_reader::read(consumer, printer, self.range.timeout()).await
    }

    /// Only a person at a terminal gets decoded records without asking. Scripts get the stored bytes.
    async fn printer(&self) -> Result<Printer, Failure> {
        let format = self.output.format(self.range.latest)?;
        let is_for_people = io::stdout().is_terminal()
            && !self.schema.raw
            && format.as_ref().is_some_and(|format| !format.has_lengths());
        let summarises = is_for_people && !self.schema.decode && self.output.format.is_none();
        let style = match format {
            Some(format) if summarises => Style::Summary(format),
            Some(format) => Style::Text(format),
            None if self.schema.decode => Style::DecodedJson,
            None => Style::Json,
        };

        let selection = self.selection.selection(self.range.has_end());
        let decoding = self
            .schema
            .decoding(is_for_people, selection.as_ref())
            .await?;
        let printer = Printer::new(style, decoding, Output::stdout(), self.range.max_count);
        Ok(printer.selecting(selection).awaiting(self.range.awaited()))
    }
}

impl RangeArgs {
    fn position(&self) -> Position {
        let is_all = self.from_beginning || self.has_end();
        self.from.unwrap_or(if is_all {
            Position::Beginning
        } else {
            Position::End
        })
    }

    fn has_end(&self) -> bool {
        self.until_end || self.until.is_some() || self.latest
    }

    /// Returns the line that says what the command waits for while no record comes.
    fn awaited(&self) -> &'static str {
        match self.position() {
            _ if self.has_end() => "waiting for the cluster; Ctrl-C cancels",
            _ if self.group.is_some() || self.share.is_some() => {
                "waiting for records that the group has not read; Ctrl-C stops"
            }
            Position::End => "waiting for new records; -e prints the existing ones, Ctrl-C stops",
            _ => "waiting for more records; -e stops at the end, Ctrl-C stops now",
        }
    }

    fn timeout(&self) -> Option<Duration> {
        self.timeout
            .map(|ms| Duration::from_millis(ms.unsigned_abs()))
    }

    /// Returns the client settings that these options stand for.
    fn settings(&self, now_ms: i64) -> Result<Vec<(&'static str, String)>, Failure> {
        let mut settings = vec![
            ("allow.auto.create.topics", "false".to_owned()),
            ("enable.partition.eof", self.has_end().to_string()),
        ];
        if self.read_committed || self.latest {
            settings.push(("isolation.level", "read_committed".to_owned()));
        }
        if let Some(group) = &self.group {
            settings.push(("group.id", group.clone()));
            settings.push(("auto.offset.reset", offset_reset(self.position(), now_ms)?));
            if let Some(protocol) = &self.group_protocol {
                settings.push(("group.protocol", protocol.clone()));
            }
        } else if self.position() != Position::End {
            // If the log start overtakes the consumer, the default would skip all remaining records.
            settings.push(("auto.offset.reset", "earliest".to_owned()));
        }
        Ok(settings)
    }

    async fn progress(
        &self,
        admin: &Admin,
        partitions: &[TopicPartition],
        isolation_level: IsolationLevel,
    ) -> Result<Option<Progress>, Failure> {
        let ends = match self.until {
            Some(until) => {
                let ranges = klamm_reader::ranges(
                    admin,
                    partitions,
                    isolation_level,
                    Boundary::Beginning,
                    until,
                )
                .await?;
                ranges
                    .into_iter()
                    .map(|(partition, range)| (partition, range.end))
                    .collect()
            }
            None if self.until_end => assignment::ends(admin, partitions, isolation_level).await?,
            None => return Ok(None),
        };
        Ok(Some(Progress::towards(ends)))
    }
}

impl OutputArgs {
    /// `None` for JSON. With `needs_key`, the default format has the key too.
    fn format(&self, needs_key: bool) -> Result<Option<Format>, Failure> {
        let key_separator = self
            .key_separator
            .as_deref()
            .or(needs_key.then_some(b"\t".as_slice()));
        match (&self.format, self.json) {
            (_, true) => Ok(None),
            (Some(text), _) => Format::parse(text, &self.null_marker)
                .map(Some)
                .map_err(Failure::usage),
            (None, _) => Ok(Some(Format::of_parts(
                self.headers_separator.as_deref(),
                key_separator,
                &self.delimiter,
                &self.null_marker,
            ))),
        }
    }
}

/// Fails with the reason if a group has no coordinator. A member would wait for one silently,
/// without a limit.
async fn find_coordinator(admin: &Admin, group: &str) -> Result<(), Failure> {
    admin.find_group_coordinator(group).await?;
    Ok(())
}

/// Returns `auto.offset.reset` for a member of a group, which applies where the group has no
/// committed offset.
fn offset_reset(position: Position, now_ms: i64) -> Result<String, Failure> {
    match position {
        Position::Beginning => Ok("earliest".to_owned()),
        Position::End => Ok("latest".to_owned()),
        Position::Time(ms) => {
            let age_ms = now_ms.saturating_sub(ms).max(1);
            Ok(format!(
                "by_duration:PT{}.{:03}S",
                age_ms / 1_000,
                age_ms % 1_000
            ))
        }
        Position::Offset(_) | Position::BeforeEnd(_) => Err(Failure::usage(
            "--from cannot be an offset with --group: a group starts at its committed offsets, or \
             otherwise at beginning, end or a time",
        )),
    }
}
